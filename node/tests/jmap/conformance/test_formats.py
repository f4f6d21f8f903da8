"""Messages whose content is not in plain MIME: winmail.dat, signed S/MIME, charsets in HTML, related parts."""

import re

from harness.jmapclient import equal

from jmap.wrapped_mail import embedded, file, html, leaf, multipart, opaque, outlook, rtf, signed, tnef

HEAD = b"From: ann@example.net\r\nSubject: Plans\r\nMIME-Version: 1.0\r\n"
TEXT = "Привет, here are the plans"
WINMAIL = tnef(
    html(f"<p>{TEXT}</p><img src='cid:logo@x'>"),
    file("logo.png", b"the logo", "logo@x"),
    file("Смета на ремонт крыши 📈.txt", b"zinc gutters"),
    embedded(tnef({0x37: "Older", 0x5D01: "bob@example.net", 0x1000: "Inner text"}, file("a.bin", b"deep"))),
)
PARTS = ["textBody", "htmlBody", "attachments", "bodyValues", "bodyStructure", "preview", "hasAttachment"]


def read(user, entity):
    email_id = user.append(HEAD + entity)
    email = user.get("Email", email_id, properties=["blobId", *PARTS], fetchAllBodyValues=True)
    row = user.get("Email", email_id, properties=["preview", "hasAttachment"])
    equal({name: email[name] for name in row}, row, "a list shows the same")
    equal(email_id in found(user, hasAttachment=True), email["hasAttachment"], "the filter agrees")
    return email


def found(user, **condition):
    return user.call("Email/query", filter=condition)["ids"]


def values(email, rendition):
    return [email["bodyValues"][part["partId"]]["value"] for part in email[rendition]]


def names(email):
    return [part["name"] for part in email["attachments"]]


def content(user, part):
    body = user.download(part["blobId"]).expect(200).body
    equal(len(body), part["size"])
    return body


def document(user, email):
    [part] = email["htmlBody"]
    return user.http("GET", f"/jmap/html/{user.account_id}/{part['blobId']}?images=local").expect(200).body.decode()


def images(user, email):
    return [user.http("GET", url).expect(200).body for url in re.findall(r'src="([^"]+)"', document(user, email))]


def test_winmail_dat_shows_its_body_and_files(server):
    user, entity = server.user(), outlook(TEXT + " <<logo>>", WINMAIL)
    email = read(user, entity)
    equal(names(email), ["logo.png", "Смета на ремонт крыши 📈.txt", "Older.eml"])
    equal(values(email, "textBody"), [TEXT + " <<logo>>"])
    assert TEXT in document(user, email) and email["hasAttachment"]
    equal(images(user, email), [b"the logo"])
    _, notes, message = email["attachments"]
    equal(content(user, notes), b"zinc gutters")
    [inner] = user.call("Email/parse", blobIds=[message["blobId"]], fetchTextBodyValues=True)["parsed"].values()
    equal((inner["subject"], inner["from"][0]["email"]), ("Older", "bob@example.net"))
    equal((values(inner, "textBody"), content(user, inner["attachments"][0])), (["Inner text"], b"deep"))

    equal(user.download(email["blobId"] + "-2").body, WINMAIL, "the id of the stored part")
    equal(user.download(email["blobId"]).body, HEAD + entity)
    user.download(email["blobId"] + "-99").expect(404)
    server.user().download(notes["blobId"]).expect(404)
    user.imap().select("INBOX")
    structure = str(user.imap().fetch("1", "(BODYSTRUCTURE)")).lower()
    assert "winmail.dat" in structure and "logo.png" not in structure, structure


def test_files_of_winmail_dat_can_be_forwarded(server):
    user = server.user()
    email = read(user, outlook(TEXT, WINMAIL))
    files = [{name: part[name] for name in ("blobId", "name", "type")} for part in email["attachments"]]
    files.append({"blobId": email["blobId"], "name": "All.eml", "type": "message/rfc822"})
    draft = user.get("Email", user.create("Email", mailboxIds={user.mailbox("drafts"): True}, attachments=files))
    equal([content(user, part) for part in draft["attachments"][:2]], [b"the logo", b"zinc gutters"])
    assert b"Subject: Older" in content(user, draft["attachments"][2])
    [whole] = user.call("Email/parse", blobIds=[draft["attachments"][3]["blobId"]])["parsed"].values()
    equal((names(whole), images(user, whole)), (names(email), [b"the logo"]))


def test_the_body_of_winmail_dat_is_shown_once_and_hides_no_other_text(server):
    user = server.user()
    source = rb"{\rtf1\ansicpg1251\fromhtml1{\*\htmltag0 <i>}\'c4\'e0, at noon{\*\htmltag0 </i>}}"
    for body, shown in (rtf(source), "<i>Да, at noon</i>"), ({0x1000: "Да, at noon"}, "Да, at noon"):
        for text, before in ("\r\n", []), ("Да, at noon", []), ("Can you open this?", ["Can you open this?"]):
            email = read(user, outlook(text, tnef(body)))
            equal(values(email, "htmlBody"), [*before, shown])
            equal((email["preview"], email["hasAttachment"], names(email)), ([*before, "Да, at noon"][0], False, []))
    alone = read(user, leaf("application/ms-tnef", tnef(rtf(rb"{\rtf1 Only {\b this}}"))))
    assert "Only <b>this</b>" in document(user, alone) and alone["preview"] == "Only this", alone


def test_a_damaged_winmail_dat_stays_a_file(server):
    user = server.user()
    appointment = tnef({0x1A: "IPM.Appointment"}, file("agenda.txt", b"x"))
    for winmail, readable in [
        (b"not TNEF", []),
        (WINMAIL[:30], []),
        (tnef({}), []),
        (appointment, ["agenda.txt"]),
        (WINMAIL[:-20], ["logo.png", "Смета на ремонт крыши 📈.txt"]),
    ]:
        email = read(user, outlook(TEXT, winmail))
        equal((names(email), email["hasAttachment"]), ([*readable, "winmail.dat"], True))
        equal((content(user, email["attachments"][-1]), values(email, "textBody")), (winmail, [TEXT]))


def test_a_large_winmail_dat_is_read(server):
    user, data = server.user(), bytes(range(256)) * 80_000
    email = read(user, outlook("", tnef({0x1000: "The film"}, file("film.bin", data))))
    equal((email["preview"], email["hasAttachment"]), ("The film", True))
    assert content(user, email["attachments"][0]) == data


def test_opaque_signed_mail_is_unwrapped(server):
    user, text = server.user(), leaf("text/plain; charset=utf-8", TEXT.encode())
    email = read(user, opaque(text))
    equal((values(email, "textBody"), email["preview"], email["hasAttachment"]), ([TEXT], TEXT, False))
    equal(email["bodyStructure"]["type"], "multipart/signed")
    equal(content(user, email["bodyStructure"]["subParts"][1]), signed(text))
    nested = read(user, opaque(outlook("", WINMAIL)))
    equal((images(user, nested), nested["preview"], nested["hasAttachment"]), ([b"the logo"], TEXT, True))
    for kind, data in ("signed-data", signed(text)[:90]), ("signed-data", signed(b"%PDF-")), ("enveloped-data", b"0"):
        email = read(user, leaf(f"application/pkcs7-mime; smime-type={kind}; name=smime.p7m", data))
        equal((names(email), content(user, email["attachments"][0])), (["smime.p7m"], data))


def test_wrapped_text_is_found(server):
    user = server.user()
    ids = [user.append(HEAD + entity) for entity in (outlook("", WINMAIL), opaque(outlook("", WINMAIL)))]
    for words in "привет", "gutters", "Смета", "Inner text":
        equal(sorted(found(user, body=words)), sorted(ids), words)
    equal(found(user, body="absent") + found(user, body="multipart/related"), [])
    for snippet in user.call("SearchSnippet/get", emailIds=ids, filter={"body": "gutters"})["list"]:
        equal(snippet["preview"], "zinc <mark>gutters</mark>")


def test_html_names_its_own_charset(server):
    user, text = server.user(), "<meta charset=windows-1251><p>Заказ готов</p>"
    for kind, data in ("text/html", text.encode("cp1251")), ("text/html; charset=us-ascii", text.encode("utf-16")):
        email = read(user, leaf(kind, data))
        equal((values(email, "htmlBody"), email["preview"]), ([text], "Заказ готов"))
        assert "Заказ готов" in document(user, email) and email["id"] in found(user, body="заказ")


def test_related_parts_come_in_any_order(server):
    user = server.user()
    body = leaf(
        "text/html",
        b"<img src='cid:a@x'><img src=b.png><img src='http://example.net/c.png'><img src=d.png>",
        "Content-ID: <body@x>",
        "Content-Location: http://example.net/index.html",
    )
    pictures = [
        leaf("image/png", b"a", "Content-ID: <a@x>"),
        leaf("image/png", b"b", "Content-Location: http://example.net/b.png"),
        leaf("image/png", b"c", "Content-Location: http://example.net/\r\n c.png"),
        leaf("image/png", b"d", "Content-Location: d.png"),
    ]
    frame = leaf("text/html", b"<p>A frame</p>", "Content-ID: <frame@x>")
    for entity in (
        multipart("related", *pictures, body),
        multipart('related; start="<body@x>"', frame, *pictures, body),
        multipart("related", *pictures, multipart("alternative", leaf("text/plain", b"Text"), body)),
    ):
        email = read(user, entity)
        equal((images(user, email), email["hasAttachment"]), ([b"a", b"b", b"c", b"d"], False))


def test_the_fields_of_a_report_are_no_attachment(server):
    user, status = server.user(), b"Content-Type: message/delivery-status\r\n\r\nStatus: 5.1.1\r\n"
    email = read(user, multipart("report", leaf("text/plain", b"Failed"), status, leaf("text/rfc822-headers", HEAD)))
    equal((email["hasAttachment"], content(user, email["attachments"][0])), (False, b"Status: 5.1.1\r\n"))
