"""Staying logged in, import and export, rules on existing mail, and what Files and Contacts share with Mail."""

import base64
import json
import re
import zipfile
from urllib.parse import quote

import pytest
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webdriver import ENTER

from webmail.webmail_support import Page, stretched

PNG = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
)
SCROLLED = """return [...document.querySelectorAll('.settings, .drive-body, .scroll, dialog[open]')]
    .filter(it => it.scrollWidth > it.clientWidth + 1).map(it => it.className)"""
LEFT = "return document.querySelector(arguments[0]).getBoundingClientRect().left"
LOOKS = [(1280, "light", "en"), (360, "light", "de"), (360, "dark", "ru")]


class SelfHelp(Page):
    def section(self, name):
        self.open(f"{self.origin}/?app=settings&section={quote(name)}")
        self.shows(".settings h1")

    def send(self, action, **fields):
        for name, text in fields.items():
            self.type(f"form[action='/account/{action}'] [name={name}]", text)
        self.click(f"form[action='/account/{action}'] [type=submit]")

    def check(self, name):
        self.audit(name)
        equal(self.script(SCROLLED), [], name)
        assert "⟦" not in self.script("return document.body.innerHTML"), name

    def session_cookie(self):
        return next(it for it in self.call("GET", "/cookie") if it["name"].endswith("user-session"))

    def import_files(self, files):
        for name, content in files.items():
            (self.server.site.dir / name).write_bytes(content)
        self.script("document.querySelector('[name=files]').value = ''")
        self.type("[name=files]", "\n".join(str(self.server.site.dir / name) for name in files))
        self.click(".settings [type=submit]")

    def store(self, files):
        client = self.user.browser()
        for name, content in files.items():
            client.http("POST", f"/mail/api/drive/file?path=/{quote(name)}", content).expect(200)

    def add_contact(self, name, address):
        self.open_app("contacts")
        self.click("#create")
        self.type("dialog [name=given]", name)
        self.type("dialog [data-field=email] input", address + ENTER)
        self.shows(".contact-card", name)


PAGE_CLASS = SelfHelp
pytestmark = pytest.mark.site(nodes=1, users=1)


def mbox(*subjects):
    return b"".join(b"From - Mon Jan  1 00:00:00 2024\n" + message(subject) + b"\n" for subject in subjects)


def counts(user):
    return {it["name"]: it["totalEmails"] for it in user.call("Mailbox/get")["list"] if it["totalEmails"]}


def test_my_own_device_stays_logged_in_until_another_logs_it_out(page):
    assert "expiry" not in page.session_cookie()
    page.section("device")
    page.click("[name=isOwn]")
    page.wait("the cookie", lambda: "expiry" in page.session_cookie(), True)
    page.shows("[name=isRemembered]:checked")
    page.shows(".device", "30 days")
    page.click("[name=isOwn]")
    page.wait("the cookie", lambda: "expiry" in page.session_cookie(), False)
    page.click("[name=isRemembered]")
    page.wait("the cookie", lambda: "expiry" in page.session_cookie(), True)
    other = page.user.browser()
    page.section("security")
    page.shows("tr", "Stays logged in")
    page.send("security/sessions/end")
    page.shows(".toast", "Logged out.")
    other.http("GET", "/jmap/session").expect(401)


def test_mail_is_imported_and_an_export_fills_another_account(page):
    page.section("transfer")
    page.import_files({"Old.mbox": mbox(*map(str, range(205))), "one.eml": message("One"), "photo.png": PNG})
    page.wait("the import", lambda: page.texts(".settings .notice.warning") != [], True)
    page.shows(".settings .notice", "206 messages were added.1 item was left out")
    parent = page.user.create("Mailbox", name="Größe")
    page.user.create("Mailbox", name="Child", parentId=parent)
    page.user.append(message("Deep"), "Gr&APYA3w-e/Child")
    page.click("#export")
    file = page.downloads / f"{page.user.address}.zip"
    wait_for("the download", lambda: file.exists() and zipfile.is_zipfile(file))
    wanted = counts(page.user)

    page.log_in(page.server.user())
    page.section("transfer")
    page.import_files({"all.zip": file.read_bytes()})
    page.shows(".settings .notice.good", "207 messages were added.")
    equal(counts(page.user), wanted)
    with zipfile.ZipFile(file, "w") as archive:
        for name, content in ("New", mbox("1")), ("New.msf", "index"), ("old.pst", "!BDN"):
            archive.writestr(name, content)
    page.import_files({"mixed.zip": file.read_bytes()})
    page.shows(".settings .notice.warning", "1 message was added.1 item was left out")
    page.import_files({"broken.zip": file.read_bytes()[:-30]})
    page.shows(".settings .notice.bad", "broken.zip cannot be read")


def test_a_new_rule_is_applied_to_existing_mail(page):
    client = page.user.browser()
    url = f"/jmap/import/{client.account_id}/{client.mailbox('inbox')}"
    client.http("POST", url, mbox("Other", *(f"Offer {number}" for number in range(505)))).expect(200)
    page.section("rules")
    page.click("[name=part] [value=subject]")
    page.click("[name=then] [value=delete]")
    page.click("[name=existing]")
    page.send("rules", text="offer")
    page.shows(".settings h1", "existing mail")
    page.send("rules/apply")
    page.shows(".toast, .settings .notice", "matched 505 messages")
    equal(sorted(counts(page.user).values()), [1, 505])


def test_files_have_icons_by_type_and_pictures_open_in_the_page(page):
    page.store({"a.png": PNG, "b.txt": b"<b>Hello</b>", "c.xlsx": b"x", "d.zip": b"x", "e.svg": b"<svg/>", "f": b"x"})
    page.open_app("files")
    page.shows("[data-name=f]")
    icons = page.script("return [...document.querySelectorAll('.drive-rows a path')].map(it => it.getAttribute('d'))")
    equal(len(set(icons)), 5)
    assert page.script(LEFT, "[data-name=f] input") < page.script(LEFT, "[data-name=f] a")
    page.has(".drive .toolbar button:not([hidden])", "New folder", "Sort", "Other apps", "Roll back")
    page.click("[data-name='a.png'] a")
    page.wait("the picture", lambda: page.script("return document.querySelector('.viewer img')?.naturalWidth"), 1)
    page.click(".viewer [data-tool=right]")
    page.has(".viewer h2, .viewer pre", "b.txt", "<b>Hello</b>")
    page.click(".viewer a[download]")
    wait_for("the download", (page.downloads / "b.txt").exists)
    page.click(".viewer .close")
    page.click("[data-name='e.svg'] a")
    wait_for("the download", (page.downloads / "e.svg").exists)
    page.lacks(".viewer")


def test_a_contact_has_the_avatar_that_its_mail_has(page):
    look = """const it = document.querySelector(arguments[0]);
        return [it.dataset.initial, getComputedStyle(it).backgroundColor]"""
    page.user.append(message(sender="Ann Lee <ann@example.net>"))
    page.shows(".row .avatar")
    in_mail = page.script(look, ".row .avatar")
    page.add_contact("Ann", "ann@example.net")
    equal(page.script(look, ".contact-row .avatar"), in_mail)
    page.shows(".contact-tools [data-action=edit_title]", "Edit")


@pytest.mark.parametrize("button", ["#apps [data-app=calendar]", "#apps [data-app=contacts]", "#settings"])
def test_a_view_shows_that_it_is_loading(page, button):
    visible = """return [...document.querySelectorAll('#main .late')]
        .some(it => it.checkVisibility({visibilityProperty: true}))"""
    with page.latency(stretched(1500)):
        page.click(button)
        page.wait("the sign", lambda: page.script(visible), True)
        page.capture(f"loading-{re.sub('[^a-z]', '', button)}")
    page.shows("#main > .view")
    page.lacks("#main .late")


@pytest.mark.parametrize(("width", "theme", "language"), LOOKS)
def test_each_look(page, width, theme, language):
    page.server.admin("setting", "set", "login.password_recovery", "on")
    other, home, name = page.user.browser(), page.server.user(), f"{width}-{language}"
    other.http("POST", "/mail/api/device", json.dumps({"isRemembered": True})).expect(200)
    other.web.get("/account/rules")
    other.web.submit("/account/rules", text="Lieferantenrechnungen", then="move:INBOX").expect()
    page.store({"Urlaub.png": PNG, "Plan.xlsx": b"x", "Vertrag.pdf": b"x", "Rede.docx": b"x", "Lied.mp3": b"x"})
    page.add_contact("Ann", "ann@example.net")
    page.look(width, theme, language)
    page.shows(".contact-card")
    page.check(f"contact-{name}")
    for section in "security", "device", "rules", "rules/apply?index=0", "clients":
        page.section(section)
        page.check(f"{re.sub('[^a-z]', '', section)}-{name}")
    page.send("clients/apple", current=page.user.password)
    page.shows(".qr")
    page.check(f"apple-{name}")
    page.section("security/address")
    page.check(f"address-{name}")
    page.send("security/address", address=home.address, current=page.user.password)
    page.shows("[name=code]")
    page.check(f"code-{name}")
    page.section("transfer")
    page.import_files({"Alt.mbox": mbox("1", "2")})
    page.shows(".settings .notice.good")
    page.check(f"transfer-{name}")
    page.open_app("files")
    page.shows(".drive-rows")
    page.check(f"files-{name}")
    page.click("[data-name='Plan.xlsx'] input")
    page.check(f"files-selected-{name}")
    page.click("[data-name='Urlaub.png'] a")
    page.shows(".viewer img")
    page.check(f"viewer-{name}")
    for path in "/account/", "/account/login", "/account/login/forgot":
        page.open(page.origin + path)
        page.check(f"{path.strip('/').replace('/', '-')}-{name}")
