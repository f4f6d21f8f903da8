"""Writing mail in a browser, checked by the MIME that arrives."""

import base64
import email.policy
import random
import select
import socket
from email.message import EmailMessage
from urllib.parse import quote

import pytest
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webdriver import CONTROL, DOWN, END, ENTER, ESCAPE, HOME, SHIFT
from testsite import DOMAIN

from webmail.composing import Writer, files_of, mail_in, text_of

PNG = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
)
DATA = random.Random(1).randbytes(5000)
A, B = "a@example.com", "b@example.com"
LOAD_SCRIPT = """const page = body.ownerDocument, script = page.createElement("script");
return new Promise(done => {
    script.onload = script.onerror = event => done(event.type);
    page.head.append(Object.assign(script, {src: page.scripts[0].src}));
})"""
LOSE_RESPONSES = """
const [text, count] = arguments, real = window.fetch;
window.lost = 0;
window.fetch = async (url, options) => {
    const response = await real(url, options);
    if (!String(options?.body).includes(text) || window.lost >= count) return response;
    await response.text();
    window.lost++;
    throw new TypeError("Failed to fetch");
}"""


def received(user):
    [mail] = wait_for("the message", lambda: mail_in(user))
    return mail


def illustrated(sender, to, html='<p>See <b>this</b>: <img src="cid:dot@example.net"></p>', **headers):
    mail = EmailMessage(email.policy.SMTP)
    for name, value in {"From": sender, "To": to, "Subject": "Plan", **headers}.items():
        mail[name.replace("_", "-")] = value
    mail.set_content("See this")
    mail.add_alternative(html, subtype="html")
    mail.get_payload()[1].add_related(PNG, "image", "png", cid="<dot@example.net>", filename="dot.png")
    mail.add_attachment(DATA, "application", "pdf", filename="план.pdf")
    return mail.as_bytes()


def check_inline_image(mail):
    [related] = [part for part in mail.walk() if part.get_content_type() == "multipart/related"]
    html, image = related.get_payload()
    assert f'src="cid:{image["Content-ID"][1:-1]}"' in html.get_content(), html.get_content()
    equal(image.get_content(), PNG)


PAGE_CLASS = Writer
pytestmark = pytest.mark.site(nodes=1, users=1)


@pytest.fixture
def browser(page):
    return page


def test_addresses_are_read_as_people_paste_them(browser, ann, bob):
    browser.begin()
    browser.transfer("paste", "[name=to]", {"text/plain": f"Doe, Ann\t{A}\nБат\tb@bücher.example\nhalf a"})
    draft = browser.saved_draft()
    found = [(it.display_name, it.addr_spec) for it in draft["To"].addresses]
    equal(found, [("Doe, Ann", A), ("Бат", "b@xn--bcher-kva.example"), ("", "half_a")])


def test_html_mail_with_files_bcc_and_receipt(browser, ann, bob):
    hidden = ann.server.user()
    browser.begin(f"Öl, Bob <{bob.address}>", "Сайн уу <b>", "1 < 2 ")
    browser.tool("bold")
    browser.write("bold")
    browser.tool("bold")
    browser.write("\n")
    browser.tool("numbers")
    browser.write("one\ntwo\n\n")
    browser.tool("link")
    browser.type("dialog[open] input", "example.org/a" + ENTER)
    browser.edits("example.org/a")
    browser.transfer("paste", None, files=[("dot.png", "image/png", PNG)])
    browser.shows_image()
    browser.attach("отчёт 1.bin", DATA)
    browser.transfer("drop", ".compose-form", files=[("empty.bin", "", b"")])
    browser.transfer("drop", None, files=[("old.csv", "text/csv", b"\xe4;1\n\xf6;2\r\n")])
    browser.tool("bcc")
    browser.keys(hidden.address)
    browser.tool("receipt")
    browser.saved_draft()
    browser.write("!")
    browser.keys(ENTER, CONTROL)
    mail = received(bob)
    equal((mail["Subject"], mail["To"].addresses[0].display_name), ("Сайн уу <b>", "Öl, Bob"))
    assert ann.address in mail["Disposition-Notification-To"]
    equal(text_of(mail), "1 < 2 bold\n1. one\n2. two\nexample.org/a <https://example.org/a>[dot.png]!")
    assert "<b>bold</b>" in text_of(mail, "html")
    equal(files_of(mail), {"image.png": PNG, "отчёт 1.bin": DATA, "empty.bin": b"", "old.csv": b"\xe4;1\n\xf6;2\r\n"})
    check_inline_image(mail)
    equal((mail["Bcc"], received(hidden)["Bcc"]), (None, None))
    browser.lacks(".composer")
    equal(([it["Bcc"] for it in mail_in(ann, "Sent")], mail_in(ann, "Drafts")), ([hidden.address], []))


def test_mailto_and_switching_formats(browser, ann, bob):
    uri = f"mailto:{bob.address}?Subject=1+1%0D%0AX:%20y&body=%3Cb%3E%20%20a%0D%0A%3E%20b&from={A}"
    browser.go(f"/?compose={quote(uri)}")
    for is_html in "false", "true", "false":
        browser.tool("format")
        browser.shows(f"[data-tool=format][aria-pressed={is_html}]", "")
    browser.send()
    mail = received(bob)
    equal((mail.get_content_type(), mail["Subject"], mail["From"]), ("text/plain", "1+1 X: y", ann.address))
    equal(text_of(mail), "<b>  a\n> b")


def test_reply_and_reply_all(browser, ann, bob):
    alias, carol = f"sales@{DOMAIN}", ann.server.user()
    ann.server.admin("alias", "set", alias, ann.address)
    references = [f"<{number}@example.net>" for number in range(31)]
    headers = {"References": " ".join(references[:-1]), "Message_ID": references[-1], "Subject": "AW: RE: Plan"}
    copies = f"{ann.address}, {carol.address}, {bob.address}"
    original = ann.append(illustrated(A, alias.upper(), Reply_To=bob.address, Cc=copies, **headers))
    browser.respond(ann, original, "reply")
    equal(browser.texts(".compose-chip"), [bob.address])
    browser.tool("close")
    browser.lacks(".composer")
    equal(mail_in(ann, "Drafts"), [])
    browser.respond(ann, original, "replyAll")
    browser.shows_image()
    browser.keys("Agreed.")
    browser.send()
    mail = received(carol)
    equal([mail[name] for name in ("From", "To", "Cc", "Subject")], [alias, bob.address, carol.address, "Re: Plan"])
    equal((mail["In-Reply-To"], mail["References"].split()), (references[-1], references[:1] + references[-19:]))
    assert text_of(mail).startswith("Agreed.\n\nOn ") and text_of(mail).endswith(f"{A} wrote:\n> See this:")
    equal(list(files_of(mail)), ["dot.png"])
    check_inline_image(mail)
    assert "$answered" in ann.get("Email", original)["keywords"]
    [own] = ann.call("Email/query", filter={"inMailbox": ann.mailbox("sent")})["ids"]
    browser.respond(ann, own, "reply")
    equal(browser.texts(".compose-chip, [name=from] :checked"), [alias, bob.address])


def test_a_quote_is_split_cut_and_pasted(browser, ann, bob):
    html = '<div>One?</div><div>Two?<img src="cid:dot@example.net"></div>'
    browser.look(theme="dark")
    browser.click(f".row[data-id={ann.append(illustrated(bob.address, ann.address, html))}]")
    browser.click("#reading [data-tool=reply]")
    browser.shows(".composer.ready")
    browser.shows_image()
    browser.keys(DOWN * 3 + END + "\nYes.")
    browser.keys(HOME, SHIFT)
    browser.keys("xv", CONTROL)
    browser.edits("Yes.")
    browser.keys("axv", CONTROL)
    browser.shows_image()
    browser.attach("a.bin", DATA)
    browser.send()
    mail = received(bob)
    equal(text_of(mail).split("wrote:\n")[1], "> One?\nYes.\n> Two?")
    assert "color" not in text_of(mail, "html"), text_of(mail, "html")
    equal(files_of(mail), {"dot.png": PNG, "a.bin": DATA})
    check_inline_image(mail)


def test_forward_from_a_shared_account(browser, ann, bob):
    owner = ann.server.user()
    original = owner.append(illustrated(A, owner.address))
    owner.share("INBOX", ann, "lr")
    browser.reload()
    browser.respond(owner, original, "forward")
    browser.keys(bob.address)
    browser.send()
    mail = received(bob)
    equal((mail["Subject"], mail["From"], mail["In-Reply-To"]), ("Fwd: Plan", ann.address, None))
    assert f"From: {A}" in text_of(mail) and "<b>this</b>" in text_of(mail, "html")
    equal(files_of(mail), {"dot.png": PNG, "план.pdf": DATA})
    check_inline_image(mail)


def test_forward_as_attachment(browser, ann, bob):
    original = ann.append(illustrated(A, ann.address))
    browser.respond(ann, original, "forwardAsAttachment")
    browser.keys(bob.address)
    browser.saved_draft()
    browser.send()
    [part] = received(bob).iter_attachments()
    equal((part.get_content_type(), part.get_filename()), ("message/rfc822", "Plan.eml"))
    equal(files_of(part.get_content()), {"dot.png": PNG, "план.pdf": DATA})
    assert "$forwarded" in ann.get("Email", original)["keywords"]


def test_an_imap_draft_is_resumed(browser, ann, bob):
    parent = "<parent@example.net>"
    original = ann.append(message("Plan", headers={"Message-ID": parent}))
    raw = illustrated(ann.address, bob.address, In_Reply_To=parent, References=parent)
    browser.respond(ann, ann.append(raw, "Drafts", r"\Draft"), "draft")
    browser.write("More. ")
    equal(text_of(browser.saved_draft()), "More. See this:")
    browser.send()
    mail = received(bob)
    equal((mail["In-Reply-To"], files_of(mail)), (parent, {"dot.png": PNG, "план.pdf": DATA}))
    check_inline_image(mail)
    equal(mail_in(ann, "Drafts"), [])
    assert "$answered" in ann.get("Email", original)["keywords"]


def test_hostile_html_runs_and_fetches_nothing(browser, ann, bob):
    with socket.create_server(("127.0.0.1", 0)) as trap:
        url = f"https://127.0.0.1:{trap.getsockname()[1]}/"
        html = f"""<p style="background:url({url})">Bait</p><style>@import "{url}"; .composer {{display:none}}</style>
            <script>top.ran = 1</script><img src="{url}" onerror="top.ran = 1"><svg onload="top.ran = 1"></svg>
            <link rel="stylesheet" href="{url}"><video poster="{url}"></video><a href="javascript:top.ran = 1">x</a>"""
        ann.call("Identity/set", update={ann.call("Identity/get")["list"][0]["id"]: {"htmlSignature": html}})
        for mailbox, mode, count in ("INBOX", "reply", 3), ("Drafts", "draft", 2):
            browser.respond(ann, ann.append(illustrated(A, B, html), mailbox), mode)
            browser.transfer("paste", None, {"text/html": html})
            browser.wait("the paste", lambda: browser.in_editor("return body.innerText").count("Bait"), count)
            saved = text_of(browser.saved_draft(), "html")
            assert not any(it in saved for it in ("top.ran", "<style", "<link", "url(")), saved
            equal(saved.count(f' src="{url}"'), count)
            equal(browser.errors(), [])
            # The frame holds even without the sanitiser. Not even a script of ours is loaded.
            browser.in_editor("body.innerHTML = arguments[0]", html)
            browser.wait("the image", lambda: browser.in_editor("return body.querySelector('img').complete"), True)
            equal(browser.in_editor(LOAD_SCRIPT), "error")
            browser.tool("trash")
            browser.confirm()
            wait_for("the discarded draft", lambda: not mail_in(ann, "Drafts"))
            assert browser.errors()
        equal((browser.script("return window.ran"), select.select([trap], [], [], 0)[0]), (None, []))


def test_completion_offers_correspondents(browser, ann, bob):
    ann.append(message(to=f"Zoe Old <{A}>"), "Sent")
    ann.append(message(sender=f"=?utf-8?q?Zo=C3=AB?= <{B}>"))
    ann.append(message(sender="Zoe Spam <spam@example.net>"), "Junk")
    browser.begin()
    browser.keys("zoe")
    browser.wait("suggestions", lambda: browser.texts(".composer [role=option]"), [f"Zoe Old {A}", f"Zoë {B}"])
    browser.audit("completion")
    browser.keys(DOWN + ENTER + "old")
    browser.click(".composer [role=option]")
    browser.keys(ESCAPE)
    browser.lacks(".composer")
    equal([it["To"] for it in mail_in(ann, "Drafts")], [f"Zoë <{B}>, Zoe Old <{A}>"])


def test_identities_and_signatures(browser, ann, bob):
    browser.settings()
    browser.click(".compose-settings [name=name]")
    browser.keys("a", CONTROL)
    browser.keys("Ann")
    browser.write("Private")
    browser.click("[name=identity] [value='']")
    browser.type(".compose-settings [name=email]:enabled", A + ENTER)
    browser.shows(".compose-settings [role=alert]", "You may not send from this address")
    browser.keys("a", CONTROL)
    browser.keys(ann.address)
    browser.type(".compose-settings [name=name]", "Support")
    browser.type(".compose-settings [name=replyTo]", B)
    browser.write("Office")
    browser.audit("identities")
    browser.click(".compose-settings .primary")
    browser.shows("body", "Settings saved")
    browser.go()
    browser.begin(bob.address, "Signed", "Hello")
    equal(text_of(browser.saved_draft()), "Hello\n\n-- \nPrivate")
    browser.click("[name=from] :last-child")
    browser.edits("Office")
    browser.send()
    mail = received(bob)
    equal((mail["From"], mail["Reply-To"], text_of(mail)), (f"Support <{ann.address}>", B, "Hello\n\n-- \nOffice"))
    browser.settings()
    browser.click("[name=format] [value=text]")
    browser.shows(".toast", "Saved")
    browser.go()
    browser.begin(bob.address, "Plain", "Hi")
    browser.click("[name=from] :last-child")
    browser.wait("text", lambda: browser.script("return document.querySelector('textarea').value"), "Hi\n\n-- \nOffice")


def test_refusals_name_their_cause(browser, ann, bob):
    # A page that is loaded while Files are on offers a link for a large attachment.
    ann.server.admin("setting", "set", "files.enabled", "off")
    browser.reload()
    ann.server.admin("setting", "set", "files.enabled", "on")
    browser.begin(f"{bob.address};nobody@{DOMAIN};oops", "Refused", "Text")
    browser.tool("send")
    browser.shows(".compose-errors", "“oops” is not an email address")
    browser.click(".compose-chip.bad [data-tool=close]")
    browser.tool("send")
    browser.shows(".compose-errors", f"nobody@{DOMAIN}")
    equal(browser.texts(".compose-chip.bad"), [f"⚠ nobody@{DOMAIN}"])
    browser.audit("refused")
    equal((mail_in(ann, "Sent"), len(mail_in(ann, "Drafts"))), ([], 1))
    browser.attach("film.bin", bytes(ann.session["capabilities"]["urn:ietf:params:jmap:core"]["maxSizeUpload"] + 1))
    browser.shows(".compose-errors", "was not attached: the attachments of a message may total")
    browser.click(".compose-chip.bad [data-tool=close]")
    browser.send()
    equal(files_of(received(bob)), {})


def test_a_lost_attachment_stops_sending_but_not_saving(browser, ann, bob):
    original = ann.append(illustrated(A, B, "<p>Old</p>"))
    browser.respond(ann, original, "forward")
    ann.call("Email/set", destroy=[original])
    browser.keys(bob.address)
    browser.tool("send")
    browser.shows(".compose-errors", "attach it again")
    equal(([it["To"] for it in mail_in(ann, "Drafts")], mail_in(ann, "Sent")), ([bob.address], []))


def test_sending_is_undone(browser, ann, bob):
    browser.prefer(undoSeconds=600)
    original = ann.append(message(sender=bob.address))
    browser.respond(ann, original, "reply")
    browser.attach("a.bin", DATA)
    browser.write("Hasty")
    browser.send()
    browser.click(".toast .undo")
    browser.edits("Hasty")
    equal([it["undoStatus"] for it in ann.call("EmailSubmission/get")["list"]], ["canceled"])
    equal((mail_in(ann, "Sent"), len(mail_in(ann, "Drafts"))), ([], 1))
    assert "$answered" not in ann.get("Email", original)["keywords"]
    browser.prefer(undoSeconds=2)
    browser.write("Not ")
    browser.send()
    browser.open("about:blank")
    mail = received(bob)
    equal((text_of(mail).splitlines()[0], files_of(mail)), ("Not Hasty", {"a.bin": DATA}))


def test_lost_responses_duplicate_nothing(browser, ann, bob):
    browser.script(LOSE_RESPONSES, '"create":{"draft"', 2)
    browser.begin(bob.address, "Once", "Text")
    browser.saved_draft()
    equal(browser.script("return lost"), 2)
    browser.script(LOSE_RESPONSES, "EmailSubmission/set", 1000)
    browser.tool("send")
    browser.status("unconfirmed")
    assert "Message sent" not in browser.texts("body")[0]
    browser.reload()
    browser.shows("body", "Message sent")
    equal(len(ann.call("EmailSubmission/query")["ids"]), 1)
    equal((text_of(received(bob)), len(mail_in(ann, "Sent")), mail_in(ann, "Drafts")), ("Text", 1, []))


def test_large_drafts_are_saved_less_often(browser, ann, bob):
    browser.begin(bob.address, "Large")
    browser.attach("large.bin", DATA * 400)
    browser.saved_draft()
    browser.script("""const real = setTimeout.bind(window), delays = window.delays = [];
        window.setTimeout = (f, ms) => (delays.push(ms), real(f, ms))""")
    browser.write("Kept in the tab")
    equal(len([it for it in browser.script("return window.delays") if it and 80_000 < it < 100_000]), 1)
    browser.reload()
    browser.edits("Kept in the tab")
    browser.send()
    equal(files_of(received(bob)), {"large.bin": DATA * 400})


def test_text_and_uploads_outlast_an_outage(browser, ann, bob):
    browser.begin(bob.address, "Outage", "Before")
    browser.saved_draft()
    browser.clear_cache()
    ann.server.site.kill(1)
    try:
        browser.write(", during")
        browser.attach("a.bin", DATA)
        browser.status("offline")
        browser.shows(".compose-attachments progress", "")
    finally:
        ann.server.site.restart_all()
    browser.shows(".compose-attachments small", "B")
    browser.status("saved")
    equal([(text_of(it), files_of(it)) for it in mail_in(ann, "Drafts")], [("Before, during", {"a.bin": DATA})])


def test_text_outlasts_the_session_only_for_its_author(browser, ann, bob):
    def type_after_expiry():
        with browser.offline():
            browser.write("Secret")
            browser.clear_cookies()
        browser.status("offline")

    browser.begin(bob.address, "Expiry")
    type_after_expiry()
    [stored] = browser.stored_drafts()
    assert b"Secret" not in base64.b64decode(stored.split(",")[1])
    browser.log_in(ann)
    browser.edits("Secret")
    equal(text_of(browser.saved_draft()), "Secret")
    type_after_expiry()
    browser.log_in(bob)
    browser.wait("the stored draft", browser.stored_drafts, [])
    equal((browser.texts(".composer"), mail_in(bob, "Drafts")), ([], []))


def test_logging_out_saves_the_draft(browser, ann, bob):
    browser.begin(bob.address, "Logout", "Last words")
    browser.click(".logout button")
    browser.shows("[name=password]")
    equal(([text_of(it) for it in mail_in(ann, "Drafts")], browser.stored_drafts()), (["Last words"], []))


def test_the_composer_passes_axe(browser, ann, bob):
    browser.respond(ann, ann.append(illustrated(f"Bob Stone <{B}>", ann.address)), "forward")
    browser.keys(f"Ann Doe <{A}>;oops" + ENTER)
    browser.write("Here is the plan.")
    browser.saved_draft()
    for language, theme, width in ("mn", "light", 320), ("ru", "dark", 1280), ("en", "light", 1280):
        browser.look(width, theme, language)
        browser.edits("Here is the plan.")
        browser.audit(f"compose-{language}")
