"""The webmail's editor: quotes, pasting, formats, images, templates, and replies below the message."""

import json
import random
import re
from email.message import EmailMessage

import pytest
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webdriver import BACKSPACE, CONTROL, ENTER, ESCAPE, TAB

from webmail.composing import Writer, files_of, mail_in, text_of
from webmail.reading_pane import png

EXCEL = """<html xmlns:x="urn:schemas-microsoft-com:office:excel"><head><style>
<!--table {mso-displayed-decimal-separator:"\\.";} @page {margin:.75in;}
td {padding:1px; font-size:11.0pt; font-weight:400; border:none; mso-pattern:auto; white-space:nowrap;}
.xl63 {border:.5pt solid windowtext; font-weight:700; background:yellow;}
.xl64 {border:.5pt solid windowtext; border-top:none; text-decoration:line-through;}
--></style></head><body link="#0563C1">
<table border=0 cellpadding=0 cellspacing=0 width=128 style='border-collapse:collapse;width:96pt'>
<!--StartFragment--><col width=64 span=2 style='width:48pt'>
<tr><td class=xl63 align=right>1200</td><td class=xl64>45-A</td></tr><tr><td>7</td><td></td></tr>
<!--EndFragment--></table></body></html>"""
WORD_ITEM = """<p class=MsoListParagraph style='text-indent:-18.0pt;mso-list:l0 level{} lfo1'><![if !supportLists]><span
style='mso-list:Ignore'>{}<span style='font:7.0pt "Times New Roman"'>&nbsp; </span></span><![endif]>{}<o:p></o:p></p>
"""
OUTLOOK = """<html><head><base href="https://intranet.example/a/"><style><!-- p.MsoNormal {margin:0cm;} --></style>
</head><body><div class=WordSection1><p class=MsoNormal>Dear Ann,<o:p></o:p></p><p class=MsoNormal><o:p>&nbsp;</o:p></p>
<p class=MsoNormal>May we buy it?</p><ol><li>One</li><li>Two</li></ol>
<table><tr><td>First<br>Second</td></tr></table><p class=MsoNormal><a href="b">Bob</a></p></div></body></html>"""
SELECT = """const [text, collapse] = arguments, page = body.ownerDocument, walker = page.createTreeWalker(body, 4);
while (!walker.nextNode().data.includes(text));
const node = walker.currentNode, start = node.data.indexOf(text), end = start + text.length;
frame.contentWindow.focus();
body.focus();
page.getSelection().setBaseAndExtent(node, collapse ? end : start, node, end);
return new Promise(done => setTimeout(done, 50))"""
STYLE = """const [text, names] = arguments;
const element = [...body.querySelectorAll('*')].findLast(it => it.textContent.includes(text));
return names.map(name => frame.contentWindow.getComputedStyle(element).getPropertyValue(name))"""


def noise(width, height, rows=None):
    """A PNG that repeats `rows` random rows."""
    lines = [b"\0" + random.Random(row).randbytes(3 * width) for row in range(rows or height)]
    return png(width, height, b"".join(lines[row % len(lines)] for row in range(height)))


def html_mail(sender, to, html, **headers):
    mail = EmailMessage()
    for name, value in {"From": sender, "To": to, "Subject": "Purchase", **headers}.items():
        mail[name.replace("_", "-")] = value
    mail.set_content(html, subtype="html")
    return mail.as_bytes().replace(b"\n", b"\r\n")


def sent(page, recipient):
    count = len(mail_in(recipient))
    page.send()
    return wait_for("the message", lambda: mail_in(recipient)[count:])[0]


def select(page, text, collapse=False):
    page.in_editor(SELECT, text, collapse)


def style_of(page, text, *names):
    return page.in_editor(STYLE, text, names)


def choose(page, tool, label):
    page.tool(tool)
    page.click(f'.popup [title="{label}"]')


def reply_to(page, email_id):
    page.click(f".row[data-id={email_id}]")
    page.click(".message-actions .reply")
    page.shows(".reply-slot .composer.ready")


def click_image(page):
    page.enter_frame(".compose-editor iframe")
    page.click("img")
    page.leave_frame()


def image_tag(mail):
    [tag] = re.findall("<img[^>]*>", text_of(mail, "html"))
    return tag


PAGE_CLASS = Writer
pytestmark = pytest.mark.site(nodes=1, users=1)


def test_an_answer_inside_a_quote_is_not_quoted(page, ann, bob):
    reply_to(page, ann.append(html_mail(bob.address, ann.address, OUTLOOK)))
    equal(style_of(page, "Dear Ann", "margin-top", "margin-bottom"), ["0px", "0px"])
    for line, answer in ("buy it?", "\n\nYes, approved."), ("One", "\nThis one."), ("First", "\nIn a cell."):
        select(page, line, collapse=True)
        page.keys(answer)
    select(page, "Dear", collapse=True)
    page.keys("\n")
    page.keys("z", CONTROL)
    mail = sent(page, bob)
    lines = ["> Dear Ann,", ">", "> May we buy it?", "", "Yes, approved.", "> 1. One", "This one.", "> 2. Two"]
    lines += ["> First", "In a cell.", "> Second", "> Bob <https://intranet.example/a/b>"]
    equal(text_of(mail).split("wrote:\n")[1].splitlines(), lines)
    unquoted = re.sub("<blockquote.*?</blockquote>", "", text_of(mail, "html"), flags=re.S)
    assert "Yes, approved." in unquoted.replace("&nbsp;", " ") and "buy" not in unquoted, unquoted


def test_excel_and_word_are_pasted(page, ann, bob):
    page.begin(bob.address, "Figures", "Table:\n")
    cells = {"text/html": EXCEL, "text/plain": "1200\t45-A"}
    page.transfer("paste", None, cells, [("cells.png", "image/png", noise(2, 2))])
    page.edits("45-A")
    equal(style_of(page, "1200", "border-top-style", "font-weight"), ["solid", "700"])
    equal(style_of(page, "1200", "background-color"), ["rgb(255, 255, 0)"])
    names = "border-top-style", "border-left-style", "text-decoration-line"
    equal(style_of(page, "45-A", *names), ["none", "solid", "line-through"])
    page.keys("List:\n")
    items = "".join(WORD_ITEM.format(*it) for it in [(1, "1.", "Plan"), (2, "o", "Roof"), (1, "2.", "Build")])
    picture = '<p class=MsoNormal>End<img width=20 height=20 src="file:///C:/Temp/clip_image001.png"></p>'
    rtf = r"{\rtf1{\*\shppict{\pict\pngblip " + noise(4, 4).hex() + "}}}"
    page.transfer("paste", None, {"text/html": items + picture, "text/rtf": rtf, "text/plain": "Plan"})
    page.shows_image()
    page.audit("pasted")
    page.transfer("paste", None, {"text/html": picture, "text/plain": "End"})
    page.shows(".compose-errors", "1 image could not be pasted")
    mail = sent(page, bob)
    equal(text_of(mail), "Table:\n1200\t45-A\n7\nList:\n1. Plan\n  - Roof\n2. Build\nEndEnd")
    equal(files_of(mail), {"image.png": noise(4, 4)})
    html = text_of(mail, "html")
    assert re.search("<ol[^>]*><li>Plan</li><ul><li>Roof</li></ul><li>Build", html) and "solid" in html, html


def test_images_fit_and_are_sized(page, ann, bob):
    page.begin(bob.address, "Photo", "Before")
    page.transfer("paste", None, files=[("wide.png", "image/png", noise(1200, 200, 2))])
    page.shows_image()
    tag = image_tag(page.saved_draft())
    assert 'width="600"' in tag and "max-width: 100%" in tag, tag
    click_image(page)
    page.audit("image")
    for size, width in ("original", 1200), ("small", 240):
        page.tool(size)
        assert f'width="{width}"' in image_tag(page.saved_draft())
    click_image(page)
    page.enter_frame(".compose-editor iframe")
    page.drag(".squire-resize-handle-e", 30, 0)
    page.leave_frame()
    draft = page.saved_draft()
    assert 'width="300"' in image_tag(draft) and "squire" not in text_of(draft, "html"), text_of(draft, "html")
    click_image(page)
    page.keys(BACKSPACE)
    equal((text_of(page.saved_draft()), page.in_editor("return body.querySelector('img')")), ("Before", None))
    page.keys("z", CONTROL)
    page.shows_image()
    page.transfer("paste", None, files=[("broken.png", "image/png", b"no image")])
    page.shows(".compose-attachments small", "B")
    equal(files_of(sent(page, bob)), {"image.png": noise(1200, 200, 2), "broken.png": b"no image"})


def test_signature_images_are_scaled_down(page, ann, bob):
    page.settings()
    page.write("Ann")
    page.transfer("paste", None, files=[("a.txt", "text/plain", b"a"), ("logo.png", "image/png", noise(900, 300))])
    page.shows(".compose-errors", "a.txt cannot be shown")
    page.shows_image()
    page.click(".compose-settings .primary")
    page.shows(".toast", "Settings saved")
    page.transfer("paste", None, {"text/plain": "Long. " * 30_000})
    page.edits("Long.")
    page.click(".compose-settings .primary")
    page.shows(".compose-errors", "This signature is too large to save")
    page.go()
    page.begin(bob.address, "Signed", "Hello")
    mail = sent(page, bob)
    [logo] = files_of(mail).values()
    assert len(logo) <= 60_000 and 'width="300"' in image_tag(mail) and "cid:" in image_tag(mail), image_tag(mail)


def test_typed_addresses_become_links(page, ann, bob):
    page.begin(bob.address, "Links", "See https://docs.example/plan ok\nword\nwww.example.org")
    equal(page.in_editor("return [...body.querySelectorAll('a')].map(it => it.href)"), ["https://docs.example/plan"])
    select(page, "word")
    page.transfer("paste", None, {"text/plain": "https://a.example/"})
    page.shows(".compose-context", "https://a.example/")
    page.keys("k", CONTROL)
    page.shows("dialog[open]")
    page.keys("b.example" + ENTER)
    page.shows(".compose-context", "https://b.example")
    mail = sent(page, bob)
    equal(text_of(mail), "See https://docs.example/plan ok\nword <https://b.example>\nwww.example.org")
    links = ["https://docs.example/plan", "https://b.example", "http://www.example.org"]
    equal(re.findall('href="(.*?)"', text_of(mail, "html")), links)


def test_each_block_has_its_direction(page, ann, bob):
    page.begin(bob.address, "Directions", "שלום, Ann!\nHello\n")
    page.tool("bullets")
    page.keys("אחד\n\nLast")
    page.saved_draft()
    page.tool("close")
    page.lacks(".composer")
    [draft] = ann.call("Email/query", filter={"inMailbox": ann.mailbox("drafts")})["ids"]
    page.respond(ann, draft, "draft")
    select(page, "Last", collapse=True)
    page.keys("\nمرحبا\nForced")
    choose(page, "align", "Right to left")
    blocks = re.findall(r'<(\w+) dir="(\w+)">(?:<li>)?(\w+)', text_of(sent(page, bob), "html"))
    wanted = ["div rtl שלום", "div ltr Hello", "ul rtl אחד", "div ltr Last", "div rtl مرحبا", "div rtl Forced"]
    equal([" ".join(it) for it in blocks], wanted)


def test_text_is_formatted_by_buttons_and_keys(page, ann, bob):
    page.begin(bob.address, "Formats", "red marked serif large struck plain\nmiddle\n")
    page.keys("b", CONTROL)
    page.keys("bold")
    page.shows("[data-tool=bold][aria-pressed=true]")
    page.keys("b", CONTROL)
    page.keys("\n* one\n" + TAB + "two\n\n\n")
    page.keys("]", CONTROL)
    page.keys("quoted\nmore")
    page.keys("]", CONTROL)
    choices = [("red", "color", "Red"), ("marked", "highlight", "Yellow"), ("serif", "font", "Georgia")]
    for text, tool, label in [*choices, ("large", "size", "Large"), ("middle", "align", "Centre")]:
        select(page, text)
        choose(page, tool, label)
    select(page, "struck")
    page.tool("strike")
    select(page, "plain")
    page.tool("italic")
    page.tool("clear")
    page.tool("color")
    page.audit("formats")
    page.keys(ESCAPE)
    page.resize(390, 780)
    page.audit("formats-phone")
    mail = sent(page, bob)
    equal(text_of(mail), "red marked serif large struck plain\nmiddle\nbold\n- one\n  - two\n> quoted\n>> more")
    html = text_of(mail, "html")
    pieces = ['color:#d32f2f">red<', 'background-color:#fff176">marked<', "font-family: Georgia", '20px">large<']
    for piece in [*pieces, "<s>struck</s>", 'text-align: center;" dir="ltr">middle', "<b>bold</b>"]:
        assert piece in html, (piece, html)
    assert "<i>" not in html and "\u200b" not in html, html


def test_a_reply_is_written_below_its_message(page, ann, bob):
    carol = ann.server.user()
    other = ann.append(message("Other"))
    html = "<p>Hello Ann,</p><p>The roofers can start on Monday. May we buy the tiles?</p><p>Bob</p>"
    mail = html_mail(f"Bob Stone <{bob.address}>", ann.address, html, Cc=carol.address, Message_ID="<a@example.net>")
    original = ann.append(mail)
    page.resize(1440, 900)
    reply_to(page, original)
    page.click(f".row[data-id={other}]")
    page.lacks(".composer")
    reply_to(page, original)
    page.keys("One")
    page.tool("everyone")
    page.saved_draft()
    page.audit("inline-reply")
    page.click(f".row[data-id={other}]")
    page.shows(".compose-dock .composer.minimized", "Re: Purchase")
    page.click(f".row:not([data-id={other}])")
    page.shows(".reply-slot .composer")
    page.edits("One")
    select(page, "One", collapse=True)
    page.keys(" two")
    page.look(1440, "dark")
    page.shows(".reply-slot .composer.ready")
    page.edits("One two")
    page.audit("inline-reply-dark")
    page.tool("pop-out")
    page.shows(".compose-dock .composer:not(.minimized)")
    page.edits("One two")
    select(page, "two", collapse=True)
    page.keys(" three")
    equal(text_of(sent(page, carol)).splitlines()[0], "One two three")
    equal(mail_in(ann, "Drafts"), [])


def test_a_forgotten_attachment_is_noticed(page, ann, bob):
    reply_to(page, ann.append(html_mail(bob.address, ann.address, "<p>See the attached plan.</p>")))
    page.keys("Thanks")
    sent(page, bob)
    page.begin(bob.address, "Plan", "Отчёт во вложении")
    page.keys(ENTER, CONTROL)
    page.shows("dialog[open]", "You wrote “вложении”, but nothing is attached")
    page.keys(ESCAPE)
    page.lacks("dialog[open]")
    page.attach("plan.bin", b"plan")
    equal(files_of(sent(page, bob)), {"plan.bin": b"plan"})
    page.begin(bob.address, "Plan", "Anbei")
    page.tool("send")
    page.confirm()
    wait_for("the message", lambda: len(mail_in(bob)) == 3)


def test_templates_and_editing_as_new(page, ann, bob):
    def save_template():
        page.tool("template")
        page.click("[data-action=save-template]")
        page.click("dialog[open] .primary")

    ann.call("Identity/set", update={ann.call("Identity/get")["list"][0]["id"]: {"textSignature": "Ann"}})
    page.begin(bob.address, "Prices", "Old")
    page.attach("prices.bin", b"prices")
    save_template()
    page.shows(".toast", "Template saved")
    page.write(" and new")
    save_template()
    page.shows("dialog[open]", "Replace the template “Prices”?")
    page.confirm()
    page.wait("the template", lambda: [text_of(it) for it in mail_in(ann, "Templates")], ["Old and new"])
    page.tool("trash")
    page.confirm()
    page.begin()
    page.tool("template")
    page.audit("templates")
    page.click("[data-action=template]")
    page.edits("Old and new")
    mails = [sent(page, bob)]
    [box] = [it["id"] for it in ann.call("Mailbox/get")["list"] if it["name"] == "Templates"]
    page.go(f"/?mailbox={box}")
    page.click(".row[data-id]")
    page.shows(".composer.ready")
    mails.append(sent(page, bob))
    page.respond(ann, ann.call("Email/query", filter={"inMailbox": ann.mailbox("sent")})["ids"][0], "editAsNew")
    mails.append(sent(page, bob))
    equal([(mail["Subject"], text_of(mail)) for mail in mails], [("Prices", "Old and new\n\n-- \nAnn")] * 3)
    equal([files_of(mail) for mail in mails], [{"prices.bin": b"prices"}] * 3)
    equal(len({mail["Message-ID"] for mail in mails}), 3)
    equal([len(mail_in(ann, name)) for name in ("Templates", "Sent", "Drafts")], [1, 3, 0])


def test_early_keys_a_forwards_template_and_a_left_signature(page, ann, bob):
    page.click(f".row[data-id={ann.append(html_mail(bob.address, ann.address, '<p>Private</p>'))}]")
    page.shows(".message-actions .reply")
    with page.latency(300):
        page.keys("rSee you")
        page.wait("the text", lambda: page.in_editor("return body.innerText").split()[:2], ["See", "you"])
    page.tool("close")
    page.lacks(".composer")
    [draft] = ann.call("Email/query", filter={"inMailbox": ann.mailbox("drafts")})["ids"]
    for name, mode in ("A", "draft"), ("B", "forwardAsAttachment"):
        page.respond(ann, ann.append(message()) if name == "B" else draft, mode)
        page.tool("template")
        page.click("[data-action=save-template]")
        page.type("dialog[open] input", name + ENTER)
        page.shows(".toast", "Template saved")
        page.click(".toast [data-tool=close]")
        page.tool("close")
        page.lacks(".composer")
    equal([(text_of(it), files_of(it)) for it in mail_in(ann, "Templates")], [("See you", {}), ("", {})])
    page.settings()
    page.type(".compose-settings [name=replyTo]", "oops")
    page.write("Ann")
    assert page.script("return !dispatchEvent(new Event('beforeunload', {cancelable: true}))")
    page.click("[data-section=general]")
    wait_for("the signature", lambda: ann.call("Identity/get")["list"][0]["textSignature"] == "Ann")


def test_the_browsers_preferences_move_to_the_account(page, ann, bob):
    added = ann.call("Identity/set", create={"a": {"name": "Support", "email": ann.address}})["created"]["a"]["id"]
    key = f"compose-preferences:{ann.account_id}"
    page.script("localStorage.setItem(...arguments)", key, json.dumps({"format": "text", "identityId": added}))
    page.reload()
    page.wait("the old value", lambda: page.script("return localStorage.getItem(arguments[0])", key), None)
    page.log_in(ann)
    page.begin(bob.address, "Plain", "Text")
    mail = sent(page, bob)
    equal((mail.get_content_type(), mail["From"]), ("text/plain", f"Support <{ann.address}>"))
