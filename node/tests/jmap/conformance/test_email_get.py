"""Email/get and Email/parse (RFC 8621 4.1, 4.2 and 4.9)."""

import base64

from harness.jmapclient import equal, message
from testsite import ok

from jmap.conformance.parts import FIELDS, TO, has, multipart, part

METADATA = ["id", "blobId", "threadId", "mailboxIds", "keywords", "size", "receivedAt"]
BODY = ["hasAttachment", "preview", "bodyValues", "textBody", "htmlBody", "attachments"]
HEADER = (
    b"From: =?iso-8859-1?Q?Zo=EB?= <zoe@example.net>\r\n"
    b"Sender: robot@example.net\r\n"
    b'To: " Lee, \\"A\\"" <a@example.org>, Team:\r\n "b b"@example.org, c@example.org (Cy);, d@example.org\r\n'
    b"Cc: nobody:;\r\n"
    b"Bcc: e@example.org\r\n"
    b"Reply-To: =?iso-8859-1?Q?Zo=EB?= <zoe@example.net>\r\n"
    b"Subject:  =?utf-8?Q?Cafe=CC=81=00?=\r\n now\r\n"
    b"Date: Tue, 4 Mar 2025 05:06:07 -0330\r\n"
    b"Message-ID: (not <this>) <m@example.net>\r\n"
    b"In-Reply-To: <r2@example.net>\r\n"
    b"References: <r1@example.net>\r\n\t<r2@example.net>\r\n"
    b"List-Post: <mailto:l@example.net> (or <not>),\r\n <https://example.net/a_(b)>\r\n"
    b"X-Twice: \xff one\r\n"
    b"x-twice:two\r\n"
)


def encoded(kind, body, **fields):
    return part(kind, base64.encodebytes(body).replace(b"\n", b"\r\n"), Transfer_Encoding="base64", **fields)


def test_email_get_properties(server):
    user, raw = server.user(), HEADER + b"\r\nHello,\r\n  you.\r\n"
    email = user.append(raw, flags=r"(\Seen \Answered $MDNSent)", date='"05-Mar-2025 01:00:00 +0100"')
    found = user.get("Email", email)
    equal(set(found), {*METADATA, *FIELDS, *BODY})
    equal(user.download(found["blobId"]).body, raw)
    equal(user.get("Thread", found["threadId"])["emailIds"], [email])
    has(user, email, {"threadId": found["threadId"], "mailboxIds": {user.mailbox("inbox"): True}, "size": len(raw)})
    has(user, email, {"keywords": {"$seen": True, "$answered": True, "$mdnsent": True}})
    has(user, email, {"receivedAt": "2025-03-05T00:00:00Z", "preview": "Hello, you.", "bodyValues": {}, **FIELDS})
    has(user, user.append(b"From: a@example.net\r\n\r\n"), {name: None for name in FIELDS if name != "from"})
    ids = [f"{number}@example.net" for number in range(150)]
    references = "".join(f" <{it}>\r\n" for it in ids)
    repeated = user.append(f"Subject: first\r\nSubject: last\r\nReferences:{references}\r\n".encode())
    has(user, repeated, {"subject": "last"})
    has(user, repeated, {"references": ids})


def test_email_get_ids(server):
    user, other = server.user(), server.user()
    first, second, private = (user.append(message(), mailbox) for mailbox in ("INBOX", "INBOX", "Sent"))
    deleted = user.append(message(), flags=r"(\Deleted)")
    got = user.call("Email/get", ids=[second, deleted, first, "x"], properties=[])
    equal((got["list"], got["notFound"]), ([{"id": second}, {"id": first}], [deleted, "x"]))
    equal({it["id"] for it in user.call("Email/get", ids=None)["list"]}, {first, second, private})
    equal(user.error("Email/get", ids=[str(number) for number in range(1001)]), "requestTooLarge")
    user.share("INBOX", other, "lr")
    user.call("Email/set", update={first: {f"mailboxIds/{user.mailbox('sent')}": True}})
    shared = other.call("Email/get", accountId=user.account_id, ids=[first, private])
    equal((list(shared["list"][0]["mailboxIds"]), shared["notFound"]), ([user.mailbox("inbox")], [private]))
    equal(other.call("Email/parse", accountId=user.account_id, blobIds=[private])["notFound"], [private])


def test_email_header_forms(server):
    user = server.user()
    email = user.append(HEADER + b"\r\n")
    groups = [(None, TO[:1]), ("Team", TO[1:]), (None, FIELDS["to"][3:])]
    wanted = {
        "header:REFERENCES": " <r1@example.net>\r\n\t<r2@example.net>",
        "header:X-Twice:asRaw": "two",
        "header:X-Twice:all": [" \ufffd one", "two"],
        "header:subject:asText:all": ["Café now"],
        "header:To:asAddresses": FIELDS["to"],
        "header:To:asGroupedAddresses": [{"name": name, "addresses": members} for name, members in groups],
        "header:References:asMessageIds": FIELDS["references"],
        "header:Date:asDate": FIELDS["sentAt"],
        "header:List-Post:asURLs": ["mailto:l@example.net", "https://example.net/a_(b)"],
        "header:Missing": None,
        "header:Missing:all": [],
        **{f"header:X-Twice:as{form}": None for form in ("Date", "URLs", "MessageIds")},
    }
    has(user, email, wanted)
    fields = user.get("Email", email, properties=["headers"])["headers"]
    equal("".join(f"{it['name']}:{it['value']}\r\n" for it in fields), HEADER.decode(errors="replace"))
    for subject in (b"Fr\xf6sche", b"=?iso-8859-1?Q?Fr\xf6sche?="):
        has(user, user.append(b"Subject: " + subject + b"\r\n\r\n"), {"subject": "Frösche"})
    for bad in ("From:asDate", "Received:asText", "Subject:asURLs", "X:all:asText", "X:asOther", "", "a b"):
        equal(user.error("Email/get", properties=[f"header:{bad}"]), "invalidArguments", bad)
    for bad in ({"properties": ["partId"]}, {"bodyProperties": ["from"]}, {"maxBodyValueBytes": -1}):
        equal(user.error("Email/get", **bad), "invalidArguments", bad)


def test_email_body_lists(server):
    user = server.user()

    def check(raw, *wanted):
        found = user.get("Email", user.append(raw))
        lists = ("".join(it["cid"] for it in found[name]) for name in ("textBody", "htmlBody", "attachments"))
        equal((*lists, found["hasAttachment"]), wanted)

    a, b, d, k = (part("text/plain", ID=f"<{name}>") for name in "ABDK")
    c, f, e = part("image/jpeg", ID="<C>"), part("image/jpeg", ID="<F>"), part("text/html", ID="<E>")
    g, h = part("image/jpeg", ID="<G>", Disposition="attachment"), part("application/x-excel", ID="<H>")
    j = part("message/rfc822", message(), ID="<J>")
    # The example in RFC 8621 4.1.4.
    renditions = multipart("alternative", multipart("mixed", b, c, d), multipart("related", e, f))
    check(multipart("mixed", a, multipart("mixed", renditions, g, h, j), k), "ABCDK", "AEK", "CFGHJ", True)
    check(multipart("alternative", multipart("related", e, f)), "E", "E", "F", False)
    check(multipart("alternative", a), "A", "A", "", False)
    check(multipart("mixed", a, part("text/plain; name=n.txt", ID="N")), "A", "A", "N", True)
    check(multipart("signed", a, part("application/pgp-signature", ID="S")), "A", "A", "S", False)
    check(h, "", "", "H", True)


def test_email_body_parts(server):
    user, data = server.user(), bytes(range(256)) * 5000
    fields = {"ID": "<c@example.net>", "Language": "de, mn", "Location": "https://example.net/\r\n a"}
    file = encoded("Application/PDF; name=no", data, Disposition="Attachment; filename*=utf-8''%C3%BC.pdf", **fields)
    email = user.append(multipart("mixed", file, part("text/plain; name==?utf-8?Q?=C3=A4?=", b"last")))
    root = user.get("Email", email, properties=["bodyStructure"])["bodyStructure"]
    equal((root["type"], root["partId"], root["blobId"]), ("multipart/mixed", None, None))
    first, last = root["subParts"]
    equal(user.download(first.pop("blobId")).body, data)
    wanted = {"partId": "1", "size": len(data), "name": "ü.pdf", "type": "application/pdf", "charset": None}
    wanted |= {"disposition": "attachment", "cid": "c@example.net", "language": ["de", "mn"]}
    equal(first, {**wanted, "location": "https://example.net/a"})
    equal((last["charset"], last["name"], last["size"]), ("us-ascii", "ä", 4))
    wanted = {"subParts": None, "header:content-type:asText": "text/plain; name=ä"}
    wanted["headers"] = [{"name": "Content-Type", "value": " text/plain; name==?utf-8?Q?=C3=A4?="}]
    equal(user.get("Email", email, bodyProperties=list(wanted))["attachments"][1], wanted)


def test_email_body_values(server):
    user = server.user()
    plain = encoded("text/plain; charset=koi8-r", "да\r\nнет".encode("koi8-r"))
    html = part("text/html", b"ab<a href=3Dx>=\r\nc", Transfer_Encoding="quoted-printable")
    raw = multipart("mixed", multipart("alternative", plain, html), part("text/csv", b"1,2"), part("image/png"))
    email = user.append(raw)

    def values(**arguments):
        found = user.get("Email", email, **arguments)["bodyValues"]
        parsed = user.call("Email/parse", blobIds=[email], **arguments)["parsed"][email]
        equal(parsed["bodyValues"], found)
        return [it["value"] + "…" * it["isTruncated"] + "!" * it["isEncodingProblem"] for it in found.values()]

    equal(values(fetchTextBodyValues=True), ["да\nнет"])
    equal(values(fetchHTMLBodyValues=True, maxBodyValueBytes=0), ["ab<a href=x>c"])
    equal(values(fetchAllBodyValues=True, maxBodyValueBytes=3), ["д…", "ab…", "1,2"])
    broken = (
        part("text/plain; charset=utf-8", b"\xff"),
        part("text/plain; charset=utf-8", "\ufffd".encode()),
        part("text/plain; charset=unheard-of"),
        part("text/plain", Transfer_Encoding="unheard-of"),
        part("text/plain", b"YW*Jj", Transfer_Encoding="base64"),
        encoded("text/plain; charset=utf-16", ("z" * 9000).encode("utf-16")),
    )
    email = user.append(multipart("mixed", *broken))
    equal(values(fetchAllBodyValues=True, maxBodyValueBytes=4), ["\ufffd!", "\ufffd", "x!", "x!", "abc!", "zzzz…"])


def test_email_get_bounds_its_response(server):
    user = server.user()
    email = user.append(multipart("mixed", *[part("text/plain")] * 500))
    names = [f"header:{number:0900}" for number in range(257)]
    equal(user.error("Email/get", ids=[email], bodyProperties=names[:256]), "requestTooLarge")
    equal(user.error("Email/get", ids=[email], bodyProperties=names), "invalidArguments")
    deep = part("text/plain")
    for _ in range(150):
        deep = multipart("mixed", deep)
    equal(len(user.get("Email", user.append(deep), properties=["bodyStructure", "attachments"])["attachments"]), 1)


def test_email_parse(server):
    user, inner = server.user(), HEADER + multipart("mixed", part("text/plain"), encoded("application/zip", b"\0zip"))
    email = user.append(multipart("mixed", part("text/plain"), part("message/rfc822", inner)))
    attached, image = user.get("Email", email)["attachments"][0]["blobId"], user.upload(b"\x89PNG\r\n\x1a\n\0")
    file = user.upload(b"\nFrom zoe@example.net Tue Mar  4 05:06:07 2025\n" + inner.replace(b"\r\n", b"\n"))
    got = user.call("Email/parse", blobIds=[attached, file, image, "Unone"])
    equal((set(got["parsed"]), got["notParsable"], got["notFound"]), ({attached, file}, [image], ["Unone"]))
    for parsed in got["parsed"].values():
        equal(parsed, {**FIELDS, **{name: parsed[name] for name in BODY}})
        equal(user.download(parsed["attachments"][0]["blobId"]).body, b"\0zip")
    got = user.call("Email/parse", blobIds=[attached], properties=[*METADATA, "textBody"], bodyProperties=["size"])
    known = {"blobId": attached, "size": len(inner), "threadId": user.get("Email", user.append(inner))["threadId"]}
    parsed = {attached: {**dict.fromkeys(METADATA), **known, "textBody": [{"size": 1}]}}
    equal(got, {"accountId": user.account_id, "parsed": parsed, "notParsable": None, "notFound": None})
    equal(user.error("Email/parse", blobIds=[file], properties=["header:From:asDate"]), "invalidArguments")


def test_jmap_html_preview(server):
    user = server.user()
    html = "<style>p{top:0}</style><script>alert(1)</script><!-- no --><img src=x onerror=alert(2)><p>" + "я" * 400
    has(user, user.append(part("text/html; charset=utf-8", html.encode())), {"preview": "я" * 256})


def test_mime_ct_twice_in_jmap(server):
    user = server.user()
    email = user.append(part("text/plain", b"<b>x</b>", Type="text/html"))
    ok(user.imap().select())
    assert b'"text" "plain"' in ok(user.imap().fetch("1", "BODYSTRUCTURE"))[0].lower()
    equal([it["type"] for it in user.get("Email", email)["htmlBody"]], ["text/plain"])
