"""Creating emails: Email/set, Email/copy and Email/import (RFC 8621 4.6 to 4.8)."""

from harness.jmapclient import equal, message

from jmap.conformance.parts import FIELDS, TO, address, has, multipart, part
from jmap.conformance.support import TEXT, create, import_, read


def test_email_create_headers(server):
    user = server.user()
    given = {
        **FIELDS,
        "cc": [address("unfinished"), address("a, b"), address("n@example.org", "Бат, Дорж " * 20 + "!")],
        "mailboxIds": {user.mailbox("drafts"): True, user.mailbox("inbox"): True},
        "keywords": {"$draft": True},
        "receivedAt": "2020-01-02T03:04:05Z",
        "header:X-Raw:all": [" a\r\n\tb", "c"],
        "header:X-Team:asGroupedAddresses": [{"name": "Tëam", "addresses": TO}, {"name": None, "addresses": TO}],
        "header:List-Post:asURLs": ["mailto:l@example.net", "https://example.net/"],
    }
    created = create(user, **given)
    equal(set(created), {"id", "blobId", "threadId", "size"})
    has(user, created["id"], {**given, **created})
    equal(read(user, created)["From"], "Zoë <zoe@example.net>")
    for subject in ("", "x" * 3000, "word " * 400 + "end", "Сайн уу 😀" * 150, "=?utf-8?Q?literal?="):
        equal(read(user, create(user, subject=subject))["Subject"], subject)
    created = create(user, to=[address("a@bücher.example")], cc=[], bcc=None)
    parsed = read(user, created)
    equal((parsed["To"], parsed["Cc"], parsed["MIME-Version"]), ("a@xn--bcher-kva.example", None, "1.0"))
    assert created["messageId"][0].endswith(f"@{server.domain}") and created["sentAt"], created
    has(user, created["id"], created)
    has(user, create(user, to=[address("бат@example.org")])["id"], {"to": [address("бат@example.org")]})


def test_email_create_bodies(server):
    user, data, name = server.user(), bytes(range(256)) * 4500, 'Тайлан "2025" ' * 9 + ".pdf"
    for text in ("", "a\n.\nb ", "long " * 400, "a longer line with ü \n= \t\nend ", "Сайн уу\n", "nul\0"):
        parsed = read(user, create(user, textBody=[TEXT], bodyValues={"t": {"value": text}}))
        equal(parsed.get_content(), text.replace("\n", "\r\n"))
    long = message(body="x" * 1200)
    files = [
        {"blobId": user.upload(data), "type": "application/pdf", "name": name, "size": 1},
        {"blobId": user.upload(b"png"), "type": "image/png", "cid": "logo", "disposition": "inline"},
        {"blobId": user.upload(message("inner").replace(b"\r", b"")), "type": "message/rfc822"},
        {"blobId": user.upload(long), "type": "message/rfc822"},
        {"blobId": user.upload(b"\xe4\n"), "type": "text/calendar; method=REPLY", "charset": "iso-8859-1"},
        {"blobId": user.upload(b""), "type": ""},
    ]
    created = create(user, textBody=[TEXT], htmlBody=[{**TEXT, "type": "text/html"}], attachments=files)
    parsed = read(user, created)
    tree = "mixed alternative plain related html png pdf rfc822 plain octet-stream calendar octet-stream"
    equal(" ".join(it.get_content_subtype() for it in parsed.walk()), tree)
    pdf, inner, opaque, calendar, empty = parsed.iter_attachments()
    equal((pdf.get_filename(), inner.get_content()["Subject"], calendar.get_param("method")), (name, "inner", "REPLY"))
    equal([it.get_content() for it in (pdf, opaque, calendar, empty)], [data, long, "ä\n", b""])
    stored = user.get("Email", created["id"])["attachments"][1]
    leaf = {"name": "n", "cid": "c", "language": ["de", "mn"], "location": "https://example.net/", "header:X-A": " b"}
    root = {"type": "multipart/mixed", "subParts": [{**TEXT, **leaf}, {**stored, "partId": None}]}
    again = create(user, bodyStructure=root)
    equal(user.get("Email", again["id"], bodyProperties=list(leaf))["textBody"], [leaf])
    equal([(it.get_filename(), it.get_content()) for it in read(user, again).iter_attachments()], [(name, data)])


def test_email_create_adds_no_field(server):
    user, evil = server.user(), "a\r\nBcc: spy@example.net"
    body = {**TEXT, "name": evil, "disposition": "inline", "location": evil, "language": [evil]}
    created = create(user, subject=evil, to=[address("a@example.org>, <b@example.org", evil)], bodyStructure=body)
    parsed = read(user, created)
    equal((parsed["Bcc"], parsed["Subject"], len(parsed["To"].addresses)), (None, "a Bcc: spy@example.net", 1))
    refused = [{"to": [address(evil)]}, {"messageId": [evil]}, {"header:X:asURLs": [evil]}, {"header:X\r\nY": "a"}]
    refused += [{"header:X": it} for it in (evil, "a\nb: c", "a\rb", "a\r\n", "a\r\n\r\n b", "\0", "x" * 999)]
    refused += [{"bodyStructure": {**TEXT, name: evil}} for name in ("type", "cid", "disposition")]
    for properties in refused:
        equal(create(user, **properties).get("type"), "invalidProperties", properties)


def test_email_create_constraints(server):
    user = server.user()
    blob, state = user.upload(b"x"), user.state("Email")
    for name, value, others in (
        ("headers", [{"name": "X-A", "value": " b"}], {}),
        ("subject", 1, {}),
        ("receivedAt", "yesterday", {}),
        ("mailboxIds", {}, {}),
        ("mailboxIds", {"Fnone": True}, {}),
        ("keywords", {"a b": True}, {}),
        ("header:from", " a@example.org", {"from": TO}),
        ("header:From:asDate", "2020-01-02T03:04:05Z", {}),
        ("header:Content-Type", " text/plain", {}),
        ("bodyStructure", TEXT, {"attachments": [{"blobId": blob}]}),
        ("bodyStructure", {**TEXT, "header:Subject": " a"}, {"subject": "b"}),
        ("textBody", [TEXT, TEXT], {}),
        ("textBody", [{**TEXT, "type": "text/html"}], {}),
        ("htmlBody", [{**TEXT, "type": "text/plain"}], {}),
        ("bodyValues", {"t": {"value": "", "isTruncated": True}}, {}),
        ("bodyValues", {"t": {"value": "", "isEncodingProblem": True}}, {}),
    ):
        error = create(user, **others, **{name: value})
        equal((error.get("type"), error.get("properties")), ("invalidProperties", [name]), value)
    for name, value, others in (
        ("partId", "t", {"subParts": [TEXT]}),
        ("partId", "other", {}),
        ("partId", None, {}),
        ("headers", [{"name": "X-A", "value": " b"}], {}),
        ("type", "multipart/mixed", {}),
        ("type", "text/plain", {"header:Content-Type": " text/html"}),
        ("header:Content-Transfer-Encoding", " base64", {}),
    ):
        equal(create(user, bodyStructure={**TEXT, **others, name: value}).get("properties"), [f"bodyStructure/{name}"])
    foreign = server.user().append(message())
    error = create(user, attachments=[{"blobId": it} for it in (foreign, blob, "Unone")])
    equal(error, {"type": "blobNotFound", "notFound": [foreign, "Unone"]})
    equal(create(user, attachments=[TEXT] * 1000)["type"], "tooLarge")
    equal(create(user, attachments=[{"blobId": user.upload(bytes(38 << 20))}])["type"], "tooLarge")
    equal(create(user, keywords={f"k{number}": True for number in range(100)})["type"], "tooManyKeywords")
    server.admin("account", "quota", user.address, "100B")
    equal(create(user)["type"], "overQuota")
    equal(user.state("Email"), state)


def test_email_import(server):
    user = server.user()
    raw = b"Received: by b; 2 Jan 2020 03:04:05 +0100\r\nReceived: by a; 1 Jan 2020 00:00:00 +0000\r\n" + message()
    unix, ids = raw.replace(b"\r", b""), set()
    for file in (raw, unix, b"\xef\xbb\xbf" + raw, b"From a@example.net Thu Jan  2 03:04:05 2020\n" + unix):
        created = import_(user, file)
        equal(user.download(created["blobId"]).body, raw)
        has(user, created["id"], {**created, "receivedAt": "2020-01-02T02:04:05Z", "keywords": {}})
        ids.add(created["id"])
    equal(len(ids), 4)
    binary = import_(user, multipart("mixed", part("application/zip", b"\0\n\r", Transfer_Encoding="binary")))
    equal(user.download(user.get("Email", binary["id"])["attachments"][0]["blobId"]).body, b"\0\n\r")
    given = {"mailboxIds": {user.mailbox("sent"): True}, "keywords": {"a": True}, "receivedAt": "2001-02-03T04:05:06Z"}
    emails, state = {"new": {"blobId": created["blobId"], **given}}, user.state("Email")
    done = user.call("Email/import", emails=emails, ifInState=state)
    equal((done["accountId"], done["oldState"], done["newState"]), (user.account_id, state, user.state("Email")))
    has(user, done["created"]["new"]["id"], given)
    equal(user.error("Email/import", emails=emails, ifInState=state), "stateMismatch")
    for file in (b"", b"%PDF-1.7\n", b'{"a": 1}', raw.decode().encode("utf-16"), raw.replace(b"\n", b"")):
        equal(import_(user, file).get("type"), "invalidEmail", file)
    for name, value in (("blobId", "Unone"), ("blobId", None), ("mailboxIds", None), ("keywords", []), ("other", 1)):
        equal(import_(user, raw, **{name: value}).get("properties"), [name])
    server.admin("account", "quota", user.address, "100B")
    equal(user.call("Email/import", emails=emails)["notCreated"]["new"]["type"], "overQuota")


def test_email_copy(server):
    owner, user, raw = server.user(), server.user(), message()
    email = owner.append(raw, flags=r"(\Flagged)", date='"05-Mar-2025 00:00:00 +0000"')
    same = {"id": email, "mailboxIds": {user.mailbox("inbox"): True}}
    arguments = {"fromAccountId": owner.account_id, "create": {"same": same}}
    equal(user.error("Email/copy", **arguments), "fromAccountNotFound")
    owner.share("INBOX", user, "lrite")
    equal(user.error("Email/copy", fromAccountId=user.account_id, create={}), "invalidArguments")
    for name in ("ifInState", "ifFromInState"):
        equal(user.error("Email/copy", **arguments, **{name: "old"}), "stateMismatch")
    arguments["onSuccessDestroyOriginal"] = True
    copied, destroyed = user.calls(("Email/copy", {**arguments, "destroyFromIfInState": "old"}))
    equal(destroyed[1]["type"], "stateMismatch")
    created = copied[1]["created"]["same"]
    has(user, created["id"], {**created, "keywords": {"$flagged": True}, "receivedAt": "2025-03-05T00:00:00Z"})
    changes = {"keywords": {"$seen": True}, "receivedAt": "2001-02-03T04:05:06Z"}
    arguments["create"] = {
        "changed": {**same, **changes},
        "hidden": {**same, "id": owner.append(raw, "Sent")},
        "edited": {**same, "id": owner.append(raw), "subject": "new"},
    }
    states = {"ifInState": user.state("Email"), "ifFromInState": user.state("Email", accountId=owner.account_id)}
    (_, copied, _), (name, destroyed, _) = user.calls(("Email/copy", {**arguments, **states}))
    equal((copied["fromAccountId"], copied["accountId"]), (owner.account_id, user.account_id))
    equal((copied["oldState"], copied["newState"]), (states["ifInState"], user.state("Email")))
    equal([copied["notCreated"][key]["type"] for key in ("hidden", "edited")], ["notFound", "invalidProperties"])
    equal((name, destroyed["accountId"], destroyed["destroyed"]), ("Email/set", owner.account_id, [email]))
    has(user, copied["created"]["changed"]["id"], changes)
    equal(user.download(created["blobId"]).body, raw)
    back = {"accountId": owner.account_id, "fromAccountId": user.account_id}
    back["create"] = {"back": {"id": created["id"], "mailboxIds": {owner.mailbox("inbox"): True}}}
    equal(user.call("Email/copy", **back)["created"]["back"]["keywords"], {})
    server.admin("account", "quota", owner.address, "100B")
    equal(user.call("Email/copy", **back)["notCreated"]["back"]["type"], "overQuota")
