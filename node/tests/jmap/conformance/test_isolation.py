"""No method shows or changes what an owner has not shared, even to a user who knows its ids."""

from harness.jmapclient import equal, message
from testsite import ok

SECRET = "confidential"


def responses(user, owner, email, states):
    """The responses to calls that aim at an email and its mailbox."""
    (hidden,), key, text = email["mailboxIds"], email["id"], {"text": SECRET}
    source = {"fromAccountId": owner.account_id, "accountId": user.account_id}
    shared, own = ({"mailboxIds": {each.mailbox("inbox"): True}} for each in (owner, user))
    calls = [
        ("Email/get", {"ids": [key]}),
        ("Email/parse", {"blobIds": [key]}),
        ("Email/query", {"filter": text}),
        ("Email/query", {"filter": {"inMailbox": hidden}}),
        ("Email/set", {"create": {"a": {**shared, "attachments": [{"blobId": key}]}}, "update": {key: shared}}),
        ("Email/set", {"create": {"b": {"mailboxIds": {hidden: True}}}, "destroy": [key]}),
        ("Email/import", {"emails": {"c": {**shared, "blobId": key}}}),
        ("Email/copy", {**source, "create": {"d": {**own, "id": key}}}),
        ("Blob/copy", {**source, "blobIds": [key]}),
        ("Thread/get", {"ids": [email["threadId"]]}),
        ("SearchSnippet/get", {"emailIds": [key], "filter": text}),
        ("MDN/parse", {"blobIds": [key]}),
        ("Mailbox/get", {"ids": [hidden]}),
        ("Mailbox/query", {"filter": {"name": SECRET}}),
        ("Mailbox/set", {"create": {"e": {"name": "e", "parentId": hidden}}, "update": {hidden: {"name": "f"}}}),
        ("Mailbox/set", {"destroy": [hidden], "onDestroyRemoveEmails": True}),
        *((f"{kind}/changes", {"sinceState": state}) for kind, state in states.items()),
        *((f"{kind}/get", {}) for kind in ("Identity", "EmailSubmission", "VacationResponse", "SieveScript")),
    ]
    return user.calls(*((name, {"accountId": owner.account_id, **arguments}) for name, arguments in calls))


def with_results(all_responses):
    names = "list", "ids", "parsed", "notParsable", "copied", "created", "updated", "destroyed"
    return {name for name, response, _ in all_responses if any(map(response.get, names))}


def test_a_hidden_mailbox_is_out_of_reach(server):
    user, owner = server.user(), server.user()
    states = {kind: owner.state(kind) for kind in ("Email", "Thread")}
    ok(owner.imap().create(SECRET))
    aim = user, owner, owner.get("Email", owner.append(message(SECRET, SECRET), SECRET)), states
    errors = {response.get("type") for _, response, _ in responses(*aim)}
    # RFC 9007 2.2 asks for invalidArguments.
    equal(errors, {"accountNotFound", "fromAccountNotFound", "invalidArguments"})
    owner.share("INBOX", user, "lrswipkxtea")
    equal(with_results(responses(*aim)), set())
    owner.share(SECRET, user, "l")
    equal(with_results(responses(*aim)), {"Mailbox/get", "Mailbox/query"})
    owner.share(SECRET, user, "lr")
    readable = responses(*aim)
    equal({name for name, _, _ in readable} - with_results(readable), {"Mailbox/set", "error"})
