"""The server keeps what the capabilities for mail promise (RFC 8621 1.3)."""

from harness.jmapclient import CORE, equal, message

from jmap.conformance.support import MAIL, create


def offered(user, account_id=None):
    return user.session["accounts"][account_id or user.account_id]["accountCapabilities"]


def test_mail_capability_limits(server):
    user = server.user()
    mail = offered(user)[MAIL]
    depth, longest = mail["maxMailboxDepth"], "x" * mail["maxSizeMailboxName"]
    assert len(longest) >= 100
    new = {f"m{n:02}": {"name": "x", "parentId": f"#m{n - 1:02}" if n else None} for n in range(depth + 1)}
    done = user.call("Mailbox/set", create={**new, "fits": {"name": longest}, "long": {"name": longest + "x"}})
    equal(set(done["notCreated"]), {"long", f"m{depth}"})
    everywhere = dict.fromkeys(user.call("Mailbox/query")["ids"], True)
    email = user.create("Email", mailboxIds=everywhere)
    equal((mail["maxMailboxesPerEmail"], user.get("Email", email)["mailboxIds"]), (None, everywhere))
    assert "receivedAt" in mail["emailQuerySortOptions"]
    for name in mail["emailQuerySortOptions"]:
        equal(user.call("Email/query", sort=[{"property": name, "keyword": "$seen"}])["ids"], [email], name)
    size = mail["maxSizeAttachmentsPerEmail"]
    assert create(user, attachments=[{"blobId": user.upload(bytes(size))}])["size"] > size


def test_capabilities_of_a_shared_account(server):
    user, owner = server.user(), server.user()
    email = owner.append(message())
    owner.share("INBOX", user, "lrk")
    user = user.on(1)
    for account, is_own in (user.account_id, True), (owner.account_id, False):
        found = offered(user, account)
        created = user.call("Mailbox/set", accountId=account, create={"a": {"name": "Top"}})["created"]
        equal([found[MAIL]["mayCreateTopLevelMailbox"], bool(created)], [is_own] * 2)
        for name, method in ("submission", "Identity/get"), ("vacationresponse", "VacationResponse/get"):
            uri, answer = f"urn:ietf:params:jmap:{name}", user.calls((method, {"accountId": account}))[0][0]
            equal((user.session["capabilities"][uri], uri in found, answer == method), ({}, is_own, is_own))
    copy = {"a": {"id": email, "mailboxIds": {user.mailbox("inbox"): True}}}
    equal(list(user.call("Email/copy", fromAccountId=owner.account_id, create=copy)["created"]), ["a"])


def test_vendor_extensions_are_opt_in(server):
    user, name = server.user(), "everpost:senderAuthentication"
    email = user.append(message())
    get = "Email/get", {"ids": [email], "properties": [name]}
    equal(user.calls(get, using=[CORE, MAIL])[0][1].get("type"), "invalidArguments")
    response = user.calls(get, using=[CORE, MAIL, "urn:everpost:params:jmap:display"])[0][1]
    equal(response["list"], [{"id": email, name: None}])
