"""The webmail's Files page, links for outsiders and large attachments, in a browser and on three nodes."""

import json
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from email.message import EmailMessage
from urllib.parse import urlencode

import pytest
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webclient import WebClient
from harness.webdriver import DOWN, ENTER, ESCAPE, TAB

from webmail.composing import Writer, files_of, mail_in, text_of

DATA = random.Random(1).randbytes(300_000)
LARGE = random.Random(2).randbytes(18_000_001)
ODD = "План & <b> #1 100% a+b.zip"
SECRET = " pässword+1 "
TOP = "dialog:last-of-type"
LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'


class Drive:
    """A user's files through the page's routes, on another node than the browser's."""

    def __init__(self, user):
        self.user, self.client = user, user.on(2).browser()

    def request(self, route, body=None, headers=None, **query):
        body = json.dumps(body) if isinstance(body, dict) else body
        url = f"/mail/api/drive/{route}?{urlencode(query)}"
        return self.client.http("GET" if body is None else "POST", url, body, headers)

    def put(self, path, content=DATA):
        self.request("file", content, path=path, replace="true").expect(200)

    def mkdir(self, *paths):
        for path in paths:
            self.request("folder", {}, path=path).expect(200)

    def read(self, path):
        return self.request("file", path=path).expect(200).body

    def names(self, path=""):
        return sorted(it["name"] for it in self.request("folder", path=path).expect(200).json()["members"])

    def link(self, path, **options):
        return "/s/" + self.request("links", options, path=path).expect(200).json()["token"]

    def visit(self, url, **headers):
        return self.client.http("GET", url, headers={"Cookie": None, "X-CSRF-Token": None, **headers})


class FilesPage(Writer):
    def lists(self, *names):
        self.lacks("dialog, .drive-body .late")
        self.wait("the rows", lambda: self.texts(".drive-rows bdi"), list(names))

    def choose(self, name, action):
        self.click(f"[data-name='{name}'] [data-tool=more]")
        self.click(f".popup [data-action={action}]")

    def enter(self, name, text):
        self.replace(f"{TOP} [name={name}]", text + ENTER)

    def upload(self, name, content=b"", size=None):
        path = self.server.site.dir / name
        with path.open("wb") as file:
            file.write(content)
            file.truncate(size)
        self.type("[name=upload]", str(path))

    def downloaded(self, content):
        def is_there():
            files = self.finished_downloads()
            return any(it.stat().st_size == len(content) and it.read_bytes() == content for it in files)

        wait_for("the download", is_there)

    def value(self, selector):
        self.shows(selector)
        return self.script("return document.querySelector(arguments[0]).value", selector)

    def outsider(self, node=3, cookies=()):
        return WebClient(self.server.port("https", node), cookies)

    def switch(self, setting, value):
        self.server.admin("setting", "set", setting, value)


PAGE_CLASS = FilesPage
pytestmark = pytest.mark.site(nodes=3, users=1, variables={"EVERPOST_LOG__FILTER": "info,openraft=error,web=debug"})


@pytest.fixture
def drive(page):
    return Drive(page.user)


def test_files_are_uploaded_arranged_and_downloaded(page, drive):
    loaded = page.script("return performance.getEntriesByType('resource').map(it => it.name)")
    equal([url for url in loaded if "/drive/" in url], [])
    page.click("#apps [data-app=files]")
    page.shows(".drive", "This folder is empty")
    page.upload(ODD, DATA)
    page.lists(ODD)
    page.upload("empty")
    page.lists("empty", ODD)
    page.click(f"[data-name='{ODD}'] a")
    page.downloaded(DATA)
    page.click(".drive .toolbar [data-action=add]")
    for name, refusal in ("..", "not allowed"), ("empty", "is taken"), ("a/b", "not allowed"):
        page.enter("name", name)
        page.shows(f"{TOP} [role=alert]", refusal)
    page.enter("name", "Reports")
    page.lists("Reports", "empty", ODD)
    page.audit("drive")
    page.choose("empty", "edit")
    page.enter("name", "void")
    page.lists("Reports", "void", ODD)
    page.click(".drive-selector input")
    page.click("[data-name=Reports] input")
    page.click(".drive .toolbar [data-action=move]")
    page.click(".files [value=Reports]")
    page.confirm()
    page.lists("Reports")
    page.click("[data-name=Reports] a")
    page.lists("void", ODD)
    page.click(".drive .toolbar [data-action=sort]")
    page.click("[data-action=size]")
    page.lists(ODD, "void")
    page.click(".drive .toolbar [data-action=device]")
    equal(page.user.http("GET", page.value("dialog input") + "void").expect(200).body, b"")
    equal(drive.read(f"Reports/{ODD}"), DATA)


def test_dropped_files_and_folders_are_uploaded(page, drive):
    page.open_app("files")
    page.lists()
    page.script("""const dataTransfer = new DataTransfer();
        dataTransfer.items.add(new File(["text"], "note"));
        document.querySelector(".drive").dispatchEvent(Object.assign(new Event("drop"), {dataTransfer}))""")
    page.lists("note")
    equal(drive.read("note"), b"text")
    # Only Chromium's driver can drop what is on the disk.
    if page.name == "chromium":
        folder = page.server.site.dir / "Photos/2030"
        folder.mkdir(parents=True)
        for number in range(101):
            (folder / str(number)).write_text(str(number))
        data = {"items": [], "files": [str(folder.parent)], "dragOperationsMask": 1}
        for kind in "dragEnter", "dragOver", "drop":
            page.devtools("Input.dispatchDragEvent", type=kind, x=700, y=500, data=data)
        wait_for("the upload", lambda: "101 files were uploaded." in page.texts(".toast"), 300)
        equal((len(drive.names("Photos/2030")), drive.read("Photos/2030/100")), (101, b"100"))


def test_replaced_and_deleted_files_are_restored(page, drive):
    drive.put("plan.txt", b"one")
    link = drive.link("plan.txt")
    page.open_app("files")
    for button, count, content in ("[type=button]", 0, b"one"), (".primary", 1, b"two"):
        page.upload("plan.txt", b"two")
        page.shows("dialog", "plan.txt already exists")
        page.click(f"dialog {button}")
        page.shows(".toast", "1 file was uploaded." if count else "No file was uploaded.")
        equal(drive.read("plan.txt"), content)
    page.choose("plan.txt", "clock")
    page.click("[data-name='/plan.txt'] button")
    page.confirm()
    page.shows(".toast", "Saved as /plan.txt")
    equal((drive.names(), drive.visit(link + "?download=1").body), (["plan.txt"], b"one"))
    page.click(".drive-side a")
    page.choose("plan.txt", "trash")
    page.confirm()
    page.lists()
    page.click(".drive-side [href$=deleted]")
    page.lists("plan.txt")
    page.audit("drive-deleted")
    page.click(".drive-rows button")
    page.lists()
    equal(drive.read("plan.txt"), b"one")
    drive.visit(link).expect(404)


def test_refused_and_cancelled_uploads_leave_nothing(page, drive):
    page.open_app("files")
    page.lists()
    with page.latency(1000):
        page.upload("cancelled", size=1 << 30)
        page.shows(".drive-uploads progress[value]")
        page.click(".drive-uploads button")
    page.shows(".toast", "No file was uploaded.")
    page.upload("huge", size=(2 << 30) + 1)
    page.shows(".drive-uploads .bad", "huge: A file can have at most 2 GB")
    page.server.admin("account", "quota", page.user.address, 1 << 20)
    wait_for("the quota", lambda: drive.request("overview").json()["limit"])
    page.upload("film", size=2 << 30)
    page.shows(".drive-uploads .bad", "film: The account has no room")
    page.shows(".drive-side .quota", "of 1 MB used")
    drive.request("file", b"x", path="../x").expect(400)
    drive.request("file", b"x", {"X-CSRF-Token": None}, path="x").expect(403)
    drive.request("folder", headers={"Cookie": None}).expect(401)
    equal(drive.names(), [])


def test_an_interrupted_upload_is_repeated(page, drive):
    page.open_app("files")
    page.lists()
    with page.latency(4000):
        page.upload("film", LARGE)
        page.shows(".drive-uploads progress[value]")
        with page.offline():
            page.lacks(".drive-uploads progress[value]")
    page.lists("film")
    assert drive.read("film") == LARGE


def test_a_member_shares_a_teams_folder_with_a_group(page):
    server, bob = page.server, Drive(page.server.user())
    team, group = f"desk@{server.domain}", f"Sales, East@{server.domain}"
    server.admin("account", "add", team, "--shared")
    server.admin("share", "add", team, page.user.address, "--folder", "Offers")
    server.admin("share", "add", team, page.user.address, "--access", "full")
    server.admin("user-group", "add", group, bob.user.address)
    server.site.wait_equal()
    page.open_app("files")
    page.click(".drive-side [href*=owner]")
    page.choose("Offers", "person")
    page.type("[name=grantee]", "east")
    page.wait("the group", lambda: page.script("return colleagues.options[0]?.value"), f"group:{group}")
    page.enter("grantee", f"group:{group}")
    page.shows(".shares", f"{group} (group)")
    page.audit("files-share-group")
    wait_for("the share", lambda: bob.request("overview").json()["owners"])
    equal([it["folders"] for it in bob.request("overview").json()["owners"]], [["/Offers"]])


def test_a_folder_is_shared_and_its_owner_ends_a_lock(page, drive):
    ann, bob = page.user, Drive(page.server.user())
    drive.mkdir("Team", "Private")
    drive.put("Team/plan")
    drive.put("Private/diary")
    bob.put("mine")
    page.open_app("files")
    page.choose("Team", "person")
    page.enter("grantee", bob.user.address)
    page.shows(".shares", bob.user.address)
    owner = ann.account_id[1:]
    bob.request("file", b"x", owner=owner, path="Team/new").expect(403)
    page.click(f"[data-grantee='{bob.user.address}'] [value=write]")
    wait_for("the right to write", lambda: bob.request("folder", owner=owner, path="Team").json()["mayWrite"])
    bob.request("file", owner=owner, path="Private/diary").expect(404)
    for route, body in ("links", {}), ("links", None), ("shares", None):
        bob.request(route, body, owner=owner, path="Team").expect(403)
    for who, name in (drive, "Team/by Ann"), (bob, "Team/by Bob"):
        drive.put(name)
        who.request("delete", {}, owner=owner, path=name).expect(200)
    deleted = bob.request("deleted", owner=owner, path="Team").expect(200).json()["items"]
    equal([it["path"] for it in deleted], ["/Team/by Bob"])
    bob.user.http("LOCK", f"/dav/files/{ann.address}/Team/plan", LOCK).expect(200)
    page.keys(ESCAPE)
    page.click(".drive-side [href$=shares]")
    page.click("[data-name='/Team'] a")
    page.choose("plan", "trash")
    page.click("dialog .primary")
    page.shows("dialog [role=alert]", "Someone is working on this file")
    page.keys(ESCAPE)
    page.choose("plan", "lock")
    page.confirm()
    drive.put("Team/plan", b"unlocked")
    page.log_in(bob.user)
    page.open_app("files")
    page.choose("mine", "move")
    page.click(f".files option[value='{owner}']")
    page.click(".files [value=Team]")
    page.confirm()
    page.click(".drive-shared a")
    page.lists("mine", "plan")
    page.audit("drive-shared")
    equal((drive.read("Team/mine"), bob.names()), (DATA, []))


def test_one_file_is_shared_replaced_and_revoked(page, drive):
    ann, bob = page.user, Drive(page.server.user())
    owner = ann.account_id[1:]
    drive.mkdir("Work")
    drive.put("Work/plan.txt", b"first")
    drive.put("Work/diary")
    page.open_app("files", "&path=/Work")
    page.choose("plan.txt", "person")
    page.enter("grantee", bob.user.address)
    page.click(f"[data-grantee='{bob.user.address}'] [value=write]")
    page.audit("drive-share-file")
    wait_for("the share", lambda: [it for it in bob.request("overview").json()["owners"] if it["files"][0]["mayWrite"]])
    bob.request("file", owner=owner, path="Work/diary").expect(404)
    bob.request("delete", {}, owner=owner, path="Work/plan.txt").expect(403)
    drive.request("move", {}, path="Work", to="Done").expect(200)
    equal(bob.user.http("GET", f"/dav/files/{ann.address}/Done/plan.txt").expect(200).body, b"first")

    page.log_in(bob.user)
    page.shows(".row", "has shared the file “plan.txt”")
    page.open_app("files")
    page.click(".drive-shared a")
    page.lists("plan.txt")
    page.audit("drive-received")
    page.resize(360)
    page.audit("drive-received-phone")
    page.click("[data-name='plan.txt'] a")
    page.shows("dialog", "first")
    page.keys(ESCAPE)
    # The browser's own dialog for files cannot be worked.
    page.script("HTMLInputElement.prototype.click = () => {}")
    page.choose("plan.txt", "upload")
    version = page.server.site.dir / "other name.txt"
    version.write_bytes(b"second")
    page.type("[name=version]", str(version))
    page.confirm()
    wait_for("the new version", lambda: drive.read("Done/plan.txt") == b"second")

    page.resize(1280)
    page.log_in(ann)
    page.open_app("files", "&view=shares")
    page.audit("drive-shares-file")
    page.click("[data-name='/Done/plan.txt'] [data-tool=edit]")
    page.click(f"[data-grantee='{bob.user.address}'] [data-tool=close]")
    wait_for("the revocation", lambda: not bob.request("overview").json()["owners"])
    bob.request("file", owner=owner, path="Done/plan.txt").expect(404)


def test_a_link_with_a_password_is_made_used_and_revoked(page, drive):
    drive.put(ODD)
    page.open_app("files")
    page.choose(ODD, "link")
    page.enter("secret", SECRET)
    url = page.value(".drive-links input")
    page.shows(".drive-links", "Available until")
    page.audit("drive-links")
    page.open("about:blank")
    page.clear_cookies()
    page.open(url)
    assert "План" not in page.texts("html")[0]
    page.type("[name=password]", "wrong" + ENTER)
    page.shows("main", "The password is wrong")
    page.audit("link-password")
    page.type("[name=password]", SECRET + ENTER)
    page.shows("h1", ODD)
    page.audit("link-file")
    page.click("main .primary")
    page.downloaded(DATA)
    page.log_in(page.user)
    page.open_app("files", "&view=links")
    page.click(".drive-rows [data-tool=trash]")
    page.confirm()
    page.lists()
    page.open(url)
    page.shows("h1", "This link does not work")


def test_the_proof_of_a_password_holds_on_every_node_and_guesses_are_limited(page, drive):
    drive.put("note", b"confidential")
    link, other = (drive.link("note", password=SECRET) for _ in range(2))
    visitor, guesser = page.outsider(), page.outsider()
    visitor.get(link + "?download=1").expect(200, "needs a password")
    visitor.get(link)
    visitor.submit(link, password=SECRET).expect(200, "Download")
    for node in 1, 2:
        equal(page.outsider(node, visitor.cookies).get(link + "?download=1").html, "confidential")
    visitor.get(other + "?download=1").expect(200, "needs a password")
    guesser.get(link)
    equal([guesser.submit(link, password=str(guess)).status for guess in range(11)], [403] * 10 + [429])
    guesser.submit(link, password=SECRET).expect(429, "Too many")
    visitor.get(link).expect(200, "Download")


def test_a_link_opens_its_folder_and_nothing_else(page, drive):
    drive.mkdir("Public", "Public/Sub")
    drive.put(f"Public/Sub/{ODD}")
    drive.put("Public2")
    link, revoked, expires = drive.link("Public"), drive.link("Public"), int(time.time()) + 10
    expired = drive.link("Public", expires=expires)
    drive.request("links", {"expires": 1}, path="Public").expect(400)
    drive.request("revoke", {"token": revoked[3:]}).expect(200)
    page.open(page.origin + link)
    page.click("td a")
    page.shows("td", ODD)
    page.audit("link-folder")
    download = page.script("return document.querySelector('td a').href")
    equal(drive.visit(download, Range="bytes=5-9").expect(206).body, DATA[5:10])
    wait_for("the expiry", lambda: time.time() > expires)
    guessed = [link[:-1] + ("1" if link.endswith("0") else "0"), link[:-33], "/s/x", "/s/" + "a-" * 2000]
    outside = [f"{link}?download=1&path={path}" for path in ("../Public2", "2", "/Public2", "%00", "Sub")]
    pages = [page.outsider().get(url).expect(404, "does not work") for url in [revoked, expired, *guessed, *outside]]
    equal(len({it.text for it in pages}), 1)
    for url in link, download, revoked:
        headers = drive.visit(url).headers
        equal((headers["Referrer-Policy"], headers["X-Robots-Tag"]), ("no-referrer", "noindex, nofollow"))
    logs = "".join(path.read_text(errors="replace") for path in page.server.site.dir.rglob("*.log"))
    assert "/s/" in logs
    assert link[-32:] not in logs


def test_html_and_svg_are_saved_and_never_run(page, drive):
    script = "<script>localStorage.ran = 1</script>"
    for name, markup in ("a.html", script), ("a.svg", f'<svg xmlns="http://www.w3.org/2000/svg">{script}</svg>'):
        drive.put(name)
        for url in f"/mail/api/drive/file?path={name}", drive.link(name) + "?download=1":
            content = f"{markup}<!-- {len(url)} -->".encode()
            drive.put(name, content)
            headers = drive.client.http("GET", url).headers
            equal(headers["Content-Type"], "application/octet-stream")
            assert "sandbox" in headers["Content-Security-Policy"]
            page.open(page.origin + "/s/x")
            page.script("location.assign(arguments[0])", url)
            page.downloaded(content)
    page.go()
    equal(page.script("return localStorage.getItem('ran')"), None)


def test_an_attachment_is_saved_and_attached_again(page, drive):
    mail, bob = EmailMessage(), page.server.user()
    mail.add_attachment(DATA, "application", "zip", filename=ODD)
    page.user.append(mail.as_bytes())
    page.click(".row .row-subject")
    page.click(".attachments [data-tool=files]")
    page.confirm()
    equal(drive.read(ODD), DATA)
    drive.put("film", LARGE)
    page.begin(bob.address, "Both", "Here")
    page.tool("files")
    for name in ODD, "film":
        page.click(f".files [value='{name}']")
    page.click("dialog .primary")
    page.shows("dialog", "Send as a link")
    page.confirm()
    page.send()
    [mail] = wait_for("the message", lambda: mail_in(bob))
    equal(files_of(mail), {ODD: DATA})
    equal([part.get_content_type() for part in mail.iter_attachments()], ["application/zip"])
    assert b"<h1>film</h1>" in drive.visit(re.search(r"https://\S+", text_of(mail))[0]).body
    equal(drive.names(), ["film", ODD])


def test_a_large_attachment_is_sent_as_a_link(page, drive):
    for number, is_plain in enumerate((False, True)):
        bob, content = page.server.user(), LARGE + bytes(number)
        page.respond(page.user, page.user.append(message(body="Quoted", sender=bob.address)), "reply")
        if is_plain:
            page.tool("format")
        page.write("See the attachment")
        page.attach("film.mp4", content)
        page.shows("dialog", "Attach anyway")
        page.audit("drive-large")
        page.confirm()
        page.tool("send")
        [mail] = wait_for("the message", lambda bob=bob: mail_in(bob), 240)
        pattern = r"See the attachment\s+film.mp4 \(18 MB\) · Available until .*\n(https://\S+)\n[\s\S]*> Quoted"
        found = re.match(pattern, text_of(mail))
        assert found, text_of(mail)
        assert is_plain or f'href="{found[1]}"' in text_of(mail, "html")
        assert drive.visit(found[1] + "?download=1").body == content
        equal(files_of(mail), {})
        page.lacks(".composer")
    equal(drive.names("Attachments"), ["film (2).mp4", "film.mp4"])


def test_a_large_file_is_attached_anyway(page, drive):
    page.begin(page.user.address, "Film", "Here")
    page.attach("film.mp4", LARGE)
    page.click("dialog [value=attach]")
    page.shows(".compose-attachments", "18 MB")
    page.tool("send")
    [mail] = wait_for("the message", lambda: mail_in(page.user), 240)
    assert files_of(mail) == {"film.mp4": LARGE}
    equal(drive.names(), [])
    page.lacks(".composer")


def test_a_link_that_failed_stops_the_message(page, drive):
    page.server.admin("account", "quota", page.user.address, 1 << 20)
    wait_for("the quota", lambda: drive.request("overview").json()["limit"])
    page.begin(page.user.address, "Film", "Here")
    page.attach("film.mp4", LARGE)
    page.confirm()
    page.shows(".compose-errors", "The account has no room")
    page.tool("send")
    page.shows(".compose-errors", "The server does not have film.mp4")
    page.click(".compose-attachments button")
    page.send()


def test_a_phone_and_a_keyboard_reach_everything_in_each_language(page, drive):
    drive.mkdir("Folder")
    drive.put("Folder/" + "long" * 40)
    page.open_app("files")
    page.type("[data-name=Folder] a", ENTER)
    page.lists("long" * 40)
    page.keys(TAB * 3 + ENTER + DOWN * 3 + ENTER)
    page.shows("dialog", "Rename")
    page.keys("wide" * 20 + ENTER)
    page.lists("wide" * 20)
    page.keys(TAB + " ")
    page.shows(".drive-selector", "1 selected")
    page.keys(" ")
    page.lacks(".drive :checked")
    for language in "de", "es", "fr", "mn", "ru":
        page.look(360, "dark", language)
        page.lists("wide" * 20)
        page.capture(f"drive-phone-{language}")
        page.choose("wide" * 20, "link")
        page.shows("dialog")
        assert "⟦" not in page.texts("body")[0]
        source = "return [...document.querySelectorAll(arguments[0])].filter(it => it.scrollWidth > it.clientWidth)"
        equal(page.script(source, "#apps, #apps a, .drive, .drive-body, dialog"), [], language)
    page.keys(ESCAPE)
    page.audit("drive-phone")


def test_ten_thousand_files_are_browsed(page, drive):
    drive.mkdir("Scans")
    dav = f"/dav/files/{page.user.address}/Scans"
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda number: page.user.http("PUT", f"{dav}/scan{number}", b"").expect(201), range(10_000)))
    page.open_app("files", "&path=/Scans")
    page.shows("[data-key=more]", "9,800")
    page.click("[data-key=more]")
    page.lists(*(f"scan{number}" for number in range(400)))
    page.type("#search", "N9999" + ENTER)
    page.lists("scan9999")
    link = drive.link("Scans")
    page.outsider().get(link + "?page=200").expect(200, "scan9999")
    page.open(page.origin + link)
    page.type("[name=q]", "n7777" + ENTER)
    page.wait("the match", lambda: page.texts("td a"), ["scan7777"])


def test_links_follow_the_switch_of_files_but_not_that_of_the_webmail(page, drive):
    drive.put("note")
    link, visitor = drive.link("note"), page.outsider(1)
    try:
        page.switch("files.enabled", "off")
        page.go("/?app=files")
        equal(page.texts("#apps a"), ["Mail", "Calendar", "Tasks", "Contacts"])
        visitor.get(link).expect(404)
        wait_for("the refusal", lambda: drive.request("folder").status == 403)
        page.open("about:blank")
        page.switch("files.enabled", "on")
        page.switch("webmail.enabled", "off")
        sheet = re.search(r'stylesheet" href="([^"]+)', visitor.get(link).expect(200, "note").html)[1]
        assert visitor.get(sheet).headers["Content-Type"].startswith("text/css")
    finally:
        page.switch("files.enabled", "on")
        page.switch("webmail.enabled", "on")


def test_the_dialogs_follow_the_link_policy(page, drive):
    def policy(*options):
        page.server.admin("policy", "set", *options)

    drive.put("note")
    page.open_app("files")
    try:
        policy("--link-lifetime", "7d", "--link-password", "required")
        page.choose("note", "link")
        assert page.value("dialog [name=expires]") <= time.strftime("%F", time.gmtime(time.time() + 8 * 86400))
        page.shows("dialog [name=secret]:required")
        page.enter("secret", "password123")
        page.shows("dialog", "hard to guess")
        page.audit("drive-links-policy")
        page.enter("secret", "xK7#qz2m-vbw")
        page.shows(".drive-links", "Available until")
        page.keys(ESCAPE)
        policy("--links", "off")
        page.choose("note", "link")
        page.shows("dialog", "You may not publish links")
        page.shows(".drive-links", "Does not work")
        page.audit("drive-links-off")
        page.keys(ESCAPE)
        page.click("[data-app=mail]")
        for _ in "in the page that was open", "after loading it again":
            page.begin(page.user.address, "Film", "Here")
            page.attach("film.mp4", LARGE)
            page.shows(".compose-attachments", "18 MB")
            page.lacks("dialog")
            page.send()
            page.reload()
    finally:
        policy("--links", "inherit", "--link-lifetime", "inherit", "--link-password", "inherit")


def test_the_settings_have_temporary_addresses_where_the_policy_allows_them(page):
    page.open(f"{page.origin}/?app=settings")
    page.shows("[data-section=forwarding]")
    page.lacks("[data-section=aliases]")
    page.server.admin("policy", "set", "--temporary-aliases", "on")
    try:
        page.reload()
        page.click("[data-section=aliases]")
        page.type("[name=note]", "Shop" + ENTER)
        page.shows(".settings td", "Shop")
        page.audit("settings-aliases")
        page.look(360, "light", "de")
        page.shows(".settings td", "Shop")
        page.capture("settings-aliases-phone")
    finally:
        page.look()
        page.server.admin("policy", "set", "--temporary-aliases", "inherit")
