"""Email/set: updating and destroying (RFC 8621 4.6)."""

from concurrent.futures import ThreadPoolExecutor

from harness.jmapclient import equal, message
from harness.waiting import wait_for
from testsite import ok

from jmap.conformance.parts import has
from jmap.conformance.support import create


def update(user, email, patch, **arguments):
    """The type of the error, if any."""
    response = user.call("Email/set", update={email: patch}, **arguments)
    return response["notUpdated"][email]["type"] if response["notUpdated"] else response["updated"][email]


def within(*mailboxes):
    return {"mailboxIds": dict.fromkeys(mailboxes, True)}


def imap_flags(user, mailbox):
    ok(user.imap().select(mailbox))
    lines = filter(None, ok(user.imap().uid("FETCH", "1:*", "FLAGS")))
    return [set(line.decode().split("FLAGS (")[1].split(")")[0].split()) - {r"\Recent"} for line in lines]


def test_email_update_keywords(server):
    user = server.user()
    email = user.append(message(), flags=r"(\Draft Work)")
    added = {f"keywords/{name}": True for name in ("$seen", "$forwarded", "$mdnsent", "$junk", "a~1b")}
    equal(update(user, email, {**added, "keywords/work": None, f"mailboxIds/{user.mailbox('sent')}": True}), None)
    equal(imap_flags(user, "Sent"), [{r"\Draft", r"\Seen", "$Forwarded", "$MDNSent", "$Junk", "a/b"}])
    equal(update(user, email, {**user.get("Email", email), "keywords": {"$Flagged": True}}), None)
    equal(imap_flags(user, "INBOX") + imap_flags(user, "Sent"), [{r"\Flagged"}] * 2)
    state = user.state("Email")
    for patch, error in (
        ({"keywords/$flagged": True}, None),
        ({"keywords/\\Deleted": True}, "invalidProperties"),
        ({"keywords": {"a": 1}}, "invalidProperties"),
        ({"keywords/a": True, "subject": "new"}, "invalidProperties"),
        ({"keywords/a": True, "mailboxIds": {}}, "invalidProperties"),
        ({"mailboxIds/Fnone": True}, "invalidProperties"),
        ({"keywords/a/b": True}, "invalidPatch"),
        ({"keywords": {}, "keywords/a": True}, "invalidPatch"),
        ({f"keywords/k{number}": True for number in range(100)}, "tooManyKeywords"),
    ):
        equal(update(user, email, patch, ifInState=state), error, patch)
    equal((update(user, "Mnone", {}), user.state("Email")), ("notFound", state))
    equal(user.error("Email/set", ifInState="old", destroy=[email]), "stateMismatch")


def test_email_update_mailboxes(server):
    user = server.user()
    inbox, sent, trash, junk = map(user.mailbox, ("inbox", "sent", "trash", "junk"))
    email = user.append(message())
    for mailboxes in ([sent], [inbox, trash], [sent, junk, trash], [inbox], [inbox, sent]):
        equal(update(user, email, within(*mailboxes)), None)
        has(user, email, within(*mailboxes))
    ok(user.imap().select("Sent"))
    ok(user.imap().store("1", "+FLAGS", "OnlyHere"))
    equal(update(user, email, {f"mailboxIds/{sent}": None}), None)
    equal((imap_flags(user, "INBOX"), imap_flags(user, "Sent")), ([{"OnlyHere"}], []))
    server.admin("account", "quota", user.address, "100B")
    equal(update(user, email, {**within(sent, trash), "keywords": {}}), "overQuota")
    has(user, email, {**within(inbox), "keywords": {"onlyhere": True}})
    equal(update(user, email, within(trash)), None)


def test_email_set_loses_nothing_when_a_step_fails(server):
    user = server.user()
    inbox, sent = user.mailbox("inbox"), user.mailbox("sent")
    # The mailbox with the higher id is written last. It gets as many keywords as a mailbox can have.
    first, full = sorted([user.mailbox("archive"), user.mailbox("trash")])
    for row in range(8):
        user.create("Email", **within(full), keywords={f"k{row}-{column}": True for column in range(32)})
    email = user.create("Email", **within(inbox, sent), keywords={"more": True})
    equal(update(user, email, within(full)), "tooManyKeywords")
    has(user, email, within(inbox, sent))
    equal(create(user, **within(first, full), keywords={"more": True})["type"], "tooManyKeywords")
    equal(user.get("Mailbox", first)["totalEmails"], 0)


def test_email_update_follows_a_concurrent_move(server):
    user = server.user()
    email, mailboxes = user.append(message()), [user.mailbox("sent"), user.mailbox("inbox")]
    with ThreadPoolExecutor(2) as pool:
        for number in range(20):
            moved, tagged = within(mailboxes[number % 2]), {"keywords": {f"k{number}": True}}
            equal(list(pool.map(lambda patch: update(user, email, patch), (moved, tagged))), [None, None])
            has(user, email, {**moved, **tagged})


def test_email_destroy(server):
    user = server.user()
    draft = within(user.mailbox("inbox"), user.mailbox("sent"))
    email, state = user.create("Email", **draft), user.state("Email")
    done = user.call("Email/set", create={"new": draft}, update={email: {}}, destroy=[email, "#new", "Mnone"])
    equal(set(done["destroyed"]), {email, done["created"]["new"]["id"]})
    equal((done["notUpdated"][email]["type"], done["notDestroyed"]["Mnone"]["type"]), ("willDestroy", "notFound"))
    equal((done["oldState"], done["newState"]), (state, user.state("Email")))
    equal(imap_flags(user, "INBOX") + imap_flags(user, "Sent"), [])


def test_email_set_rights(server):
    owner, user = server.user(), server.user()
    inbox, sent, hidden = map(owner.mailbox, ("inbox", "sent", "archive"))
    email, shared = owner.create("Email", **within(inbox, hidden)), {"accountId": owner.account_id}
    owner.share("INBOX", user, "lr")
    equal(user.error("Email/set", destroy=[email], **shared), "accountReadOnly")
    for source, target, patch, error in (
        ("lrs", "lr", {"keywords/$seen": True}, None),
        ("lrs", "lr", {"keywords": {"$flagged": True}}, "forbidden"),
        ("lrs", "lr", within(inbox, hidden), "invalidProperties"),
        ("lrste", "lrs", within(sent), "forbidden"),
        ("lrste", "lri", within(sent), "forbidden"),
        ("lrst", "lris", within(sent), "forbidden"),
        ("lrste", "lris", within(sent), None),
    ):
        owner.share("INBOX", user, source)
        owner.share("Sent", user, target)
        equal(update(user, email, patch, **shared), error, (source, target, patch))
    has(owner, email, {**within(sent, hidden), "keywords": {"$seen": True}})
    done = user.call("Email/set", create={"new": within(inbox, sent)}, destroy=[email], **shared)
    equal((done["notCreated"]["new"]["type"], done["notDestroyed"][email]["type"]), ("forbidden", "forbidden"))
    owner.share("Sent", user, "lrte")
    equal(user.call("Email/set", destroy=[email], **shared)["destroyed"], [email])
    has(owner, email, within(hidden))
    server.admin("account", "restrict", owner.address, "--no-delete")
    equal(update(owner, email, within(inbox)), None)
    equal(owner.call("Email/set", destroy=[email])["notDestroyed"][email]["type"], "forbidden")


def test_email_update_trains_the_spam_filter(server):
    user = server.user()
    moved, tagged = (user.append(message(name, f"{name} casino bonus pills for you")) for name in ("one", "two"))
    user.call("Email/set", update={moved: within(user.mailbox("junk")), tagged: {"keywords/$junk": True}})
    wait_for("training", lambda: server.json("classifier", "show", user.address)["spam"] == 2)


def test_concurrent_updates_never_remove_the_last_copy(server):
    user = server.user()
    mailboxes = [user.mailbox("inbox"), user.mailbox("archive")]
    emails = [user.create("Email", **within(*mailboxes)) for _ in range(10)]
    with ThreadPoolExecutor(2) as pool:
        for email in emails:
            list(pool.map(update, [user] * 2, [email] * 2, map(within, mailboxes)))
    equal(user.call("Email/get", ids=emails, properties=["id"])["notFound"], [])
    assert not any(imap_flags(user, "INBOX") + imap_flags(user, "Archive"))
