"""MDN/send and MDN/parse (RFC 9007)."""

from harness.jmapclient import equal, message
from harness.messages import parse

from jmap.jmap_outbox import draft, identity, inbox, received, remote, send, settled

DISPLAYED = {"actionMode": "manual-action", "sendingMode": "mdn-sent-manually", "type": "displayed"}
AUTOMATIC = {"actionMode": "automatic-action", "sendingMode": "mdn-sent-automatically", "type": "processed"}
ASK = "Disposition-Notification-To"


def arguments(user, ident, **properties):
    mdn = {"forEmailId": ident, "disposition": DISPLAYED, **properties}
    return {
        "identityId": identity(user),
        "send": {"r": mdn},
        "onSuccessUpdateEmail": {"#r": {"keywords/$mdnsent": True}},
    }


def answer(user, ident, owner=None, **properties):
    """The type of the SetError, or None."""
    call = {"accountId": (owner or user).account_id, **arguments(user, ident, **properties)}
    response = user.calls(("MDN/send", call))[0][1]
    return None if response["sent"] else response["notSent"]["r"]["type"]


def asking(user, to, flags="", **headers):
    return user.append(message(to=user.address, headers={ASK: to, **headers}), flags=flags)


def test_mdn_round_trip(server):
    author, reader = server.user(), server.user()
    original = draft(
        author, reader.address, headers={ASK: author.address, "Original-Recipient": "rfc822;r@example.org"}
    )
    author.create("EmailSubmission", identityId=identity(author), emailId=original)
    received(reader)
    (ident,) = reader.call("Email/query")["ids"]
    given = {
        "subject": "Прочитано: " + "длинная тема " * 9 + "!",
        "textBody": "Grüße\nzwei",
        "reportingUA": "pc.example.org; Mail 1",
        "includeOriginalMessage": True,
        "extensionFields": {"X-Ticket": "7"},
    }
    first, second = reader.calls(("MDN/send", arguments(reader, ident, **given)))
    derived = {
        "finalRecipient": f"rfc822; {reader.address}",
        "originalRecipient": "rfc822;r@example.org",
        "originalMessageId": f"<{author.get('Email', original)['messageId'][0]}>",
        "mdnGateway": None,
        "error": None,
    }
    equal((first[1]["sent"], first[1]["notSent"], second[0]), ({"r": derived}, None, "Email/set"))
    equal(reader.get("Email", ident)["keywords"], {"$mdnsent": True})
    receipt = parse(received(author))
    equal((receipt["Return-Path"], receipt["Subject"], receipt.defects), ("<>", given["subject"], []))
    kinds = [part.get_content_type() for part in receipt.iter_parts()]
    equal(kinds, ["text/plain", "message/disposition-notification", "message/rfc822"])
    blob = author.upload(received(author))
    wanted = {"forEmailId": original, "disposition": DISPLAYED, **given, **derived}
    equal(author.call("MDN/parse", blobIds=[blob])["parsed"], {blob: wanted})
    equal(answer(reader, ident), "mdnAlreadySent")
    # As if the node had died before it set the keyword.
    settled(reader, send(reader, reader.address))
    reader.call("Email/set", update={ident: {"keywords": {}}})
    equal(answer(reader, ident), None)
    settled(reader, send(reader, reader.address))
    equal(len(inbox(author)), 1)


def test_mdn_send_errors(server):
    user, other = server.user(), server.user()
    ident = asking(user, other.address)
    for change in [
        {"onSuccessUpdateEmail": {"#r": {"keywords/$seen": True}}},
        {"identityId": "I0"},
        {"accountId": "A0"},
    ]:
        equal(user.error("MDN/send", **{**arguments(user, ident), **change}), "invalidArguments")
    for properties in [
        {"disposition": {**DISPLAYED, "type": "eaten"}},
        {"reportingUA": "a\r\nb: c"},
        {"extensionFields": {"Final-Recipient": "x"}},
        {"originalMessageId": "<a@example.org>"},
    ]:
        equal(answer(user, ident, **properties), "invalidProperties")
    equal((answer(user, "Mnone"), answer(user, user.append(message()))), ("notFound", "notFound"))
    equal(answer(user, ident, finalRecipient=f"rfc822; {other.address}"), "forbiddenFrom")
    equal(answer(user, ident, disposition=AUTOMATIC), "forbidden")
    equal(answer(user, asking(user, other.address, "\\Draft")), "forbidden")
    equal(
        answer(user, asking(user, other.address, **{"Disposition-Notification-Options": "x=required,1"})), "forbidden"
    )
    equal(answer(user, asking(user, other.address, "$MDNSent")), "mdnAlreadySent")
    equal(answer(user, ident, subject="x" * 1_000_000), "tooLarge")
    equal(user.get("Email", ident)["keywords"], {})


def test_mdn_automatic_and_rate_limit(server):
    user, far = server.user(), remote(server)
    address, final = far.address(), "rfc822; " + user.address.replace("@", "+x@")
    server.admin("setting", "set", f"submission.recipients_per_5min.{user.address}", "1")
    ident = asking(user, address, **{"Return-Path": f"<{address}>"})
    equal(answer(user, ident, disposition=AUTOMATIC, finalRecipient=final), None)
    commands, data = far.wait(address)
    assert commands.startswith("MAIL FROM:<>") and b"Auto-Submitted: auto-replied" in data, (commands, data)
    assert f"Final-Recipient: {final}".encode() in data and b"message/rfc822" not in data, data
    equal(answer(user, asking(user, address)), "rateLimit")


def test_mdn_in_a_shared_mailbox(server):
    owner, user, author = server.user(), server.user(), server.user()
    ident = asking(owner, author.address)
    owner.share("Trash", user, "lrsw")
    equal(answer(user, ident, owner), "notFound")
    owner.share("INBOX", user, "lrs")
    equal(answer(user, ident, owner), "forbidden")
    owner.share("INBOX", user, "lrsw")
    equal(answer(user, ident, owner), None)
    equal(owner.get("Email", ident)["keywords"], {"$mdnsent": True})
    assert f"Final-Recipient: rfc822; {user.address}".encode() in received(author)


def test_mdn_parse(server):
    user = server.user()
    report = (
        b"Content-Type: multipart/report; boundary=b\n\n--b\nContent-Type: text/html\n\n<b>Gone</b>\n--b\n"
        b"Content-Type: message/disposition-notification\n\nMDN-Gateway: dns; gw.example.org\nError: one\nError: two\n"
        b"Original-Message-ID: <unknown@example.org>\n"
        b"DISPOSITION: Automatic-Action/MDN-Sent-Automatically;\n Processed/error\n\n--b--\n"
    )
    blob, plain = user.upload(report), user.upload(message())
    response = user.call("MDN/parse", blobIds=[blob, plain, "Bnone"])
    equal((response["notParsable"], response["notFound"]), ([plain], ["Bnone"]))
    found = response["parsed"][blob]
    equal(
        (found["disposition"], found["error"], found["mdnGateway"]), (AUTOMATIC, ["one", "two"], "dns; gw.example.org")
    )
    equal((found["forEmailId"], found["textBody"], found["includeOriginalMessage"]), (None, "Gone", False))
    equal(user.error("MDN/parse", blobIds=[f"B{n}" for n in range(101)]), "requestTooLarge")
    equal(user.error("MDN/parse", accountId="A0", blobIds=[]), "invalidArguments")


def test_mdn_from_a_full_account(server):
    user, author = server.user(), server.user()
    ident = asking(user, author.address)
    server.admin("account", "quota", user.address, "100B")
    equal(answer(user, ident), None)
    assert b"Disposition: manual-action/MDN-sent-manually; displayed" in received(author)
