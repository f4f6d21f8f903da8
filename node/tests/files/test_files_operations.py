"""Virus scan, undelete, purge, legal hold, audit, export, backup, account move and mirrors of files, on three sites."""

import io
import itertools
import json
import os
import struct
import subprocess
import zipfile
from functools import cached_property
from urllib.parse import quote

import pytest
from console.pages import rows
from filtering.scanner_daemons import EICAR, VIRUS, clamd
from groupware.dav.sharing import browser
from harness.filesclient import FilesClient
from harness.jmapclient import equal
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import add_administrator, token
from harness.webclient import WebClient
from outside import NameServer
from testsite import DOMAIN, PASSWORD

MIB = 1 << 20
NUMBERS = itertools.count(10)
FILM, PLAN = "Work/film.bin", "Work/Ажил/plan.txt"


class User(FilesClient):
    def __init__(self, site, number=None, home="site-1"):
        super().__init__(site, number or next(NUMBERS))
        self.address = self.dav.address
        if not number:
            site.ask(1, "account", "add", self.address, "--password", PASSWORD, "--site", home)

    def fill(self):
        """The film has two blobs."""
        self.files = {"Work/": None, "Work/Ажил/": None, "Empty/": None, "nothing": b""}
        self.files |= {FILM: os.urandom(11 * MIB), PLAN: os.urandom(100)}
        self.create(self.files)
        return self

    @cached_property
    def webmail(self):
        return browser(self.dav)

    def post(self, route, path, **fields):
        url = f"/mail/api/drive/{route}?path={quote(path)}"
        return self.webmail.http("POST", url, json.dumps(fields), {"Content-Type": "application/json"}).expect(200)

    def share(self, colleague):
        """Shares the folder Work, and returns a link to the plan."""
        self.post("shares", "Work", grantee=colleague.address, rights="read")
        return self.post("links", PLAN).json()["token"]

    def visit(self, link):
        return self.dav.get(f"/s/{link}?download=1", authorization=None)

    def plan_of(self, owner):
        return self.dav.get(owner.root + quote(PLAN))

    def owners(self):
        return [it["address"] for it in self.webmail.http("GET", "/mail/api/drive/overview").json()["owners"]]

    def delete(self, path):
        self.request("DELETE", path).expect(204)

    def deleted(self, *options):
        found = self.site.json("undelete", self.address, "--list", *options)["messages"]
        return sorted(it["message_id"] for it in found)


def same(found, expected):
    equal(sorted(found), sorted(expected))
    equal([path for path in found if found[path] != expected[path]], [])


def on_disk(root):
    paths = {str(path.relative_to(root)): path for path in root.rglob("*")}
    return dict((name + "/", None) if path.is_dir() else (name, path.read_bytes()) for name, path in paths.items())


pytestmark = [pytest.mark.site(nodes=1, sites=3, users=3, outside=True), pytest.mark.usefixtures("empty_dns")]


def test_a_new_cluster_gets_files_and_legal_holds(site):
    user, removed, colleague = User(site).fill(), User(site, home="site-2").fill(), User(site)
    link, target, key = user.share(colleague), site.dir / "whole", site.dir / "key"
    for each in user, removed:
        site.ask(1, "legal-hold", "add", each.address)
    site.ask(1, "account", "remove", removed.address, "--yes")
    user.delete(FILM)
    user.create({PLAN: b"edited"})
    user.dav.proppatch(user.root + "Work/", "<x:note>dead</x:note>").expect(207)
    check_hold(site, user, removed)
    site.json("backup", "create", "--to", target)
    key.write_text(os.urandom(32).hex())
    site.json("backup", "rotate-key", "--from", target, "--new-key-file", key, "--yes")
    restore = "backup", "restore", "--from", target, "--key-file", key, "--yes"
    with running_site(nodes=1, users=1, outside=True) as new, NameServer(new, []):
        early, restored = User(new, 1), User(new, user.user)
        early.create({"a": b"a"})
        equal(new.ask(1, *restore, check=False)[0], 73)
        early.delete("a")
        new.json(*restore)
        same(restored.tree(), user.tree())
        for field in "ETag", "Last-Modified":
            equal(*(it.request("HEAD", PLAN).headers[field] for it in (restored, user)))
        equal(restored.dav.property(user.root + "Work/", "x:note").text, "dead")
        equal((restored.visit(link).body, User(new, colleague.user).plan_of(user).body), (b"edited", b"edited"))
        check_hold(new, user, removed)
        for each in user, removed:
            new.ask(1, "undelete", each.address, "--yes")
            assert User(new, each.user).read(FILM) == each.files[FILM]

    # In a partial restore, the grantee gets a new id too.
    site.ask(1, "legal-hold", "remove", user.address, "--yes")
    for each in user, colleague:
        site.ask(1, "account", "remove", each.address, "--yes")
    site.json(*restore, "--domain", DOMAIN)
    equal((colleague.owners(), colleague.plan_of(user).body), ([user.address], b"edited"))
    equal(user.deleted(), ["/" + FILM, "/" + PLAN])
    for each in user, removed:
        site.ask(1, "legal-hold", "remove", each.address, "--yes")


def test_clamd_scans_uploads(site):
    user, archive = User(site, home="site-2").fill(), io.BytesIO()
    with zipfile.ZipFile(archive, "w") as members:
        members.writestr("padding", user.files[FILM])
        members.writestr("eicar.com", EICAR)
    site.dir.chmod(0o755)
    daemon = clamd(site.dir, "12M")
    try:
        site.ask(1, "scanner", "add", "clamd", daemon.address)
        for path, content in ("new.com", EICAR), (PLAN, archive.getvalue()):
            assert VIRUS in user.request("PUT", path, content).expect(403).text
        accepted = {"clean": user.files[FILM], "too large": os.urandom(14 * MIB)}
        user.create(accepted)
        daemon.kill()
        user.request("PUT", "later", b"text").expect(503)
        same(user.tree(), user.files | accepted)
        for options in ["--on-failure", "mark"], ["--max-size", "1K"], ["--direction", "inbound"]:
            site.ask(1, "scanner", "add", "clamd", daemon.address, "--replace", "--force", *options, check=False)
            user.create({options[0]: bytes(2000)})
        logs = "".join(path.read_text(errors="replace") for path in site.dir.rglob("node*.log"))
        equal((logs.count("file refused"), logs.count("file not scanned")), (3, 3))
    finally:
        daemon.kill()
        site.ask(1, "scanner", "remove", "clamd", "--yes")


def test_undelete_brings_back_files_folders_and_accounts(site):
    user, colleague = User(site).fill(), User(site)
    user.create({PLAN: b"second"})
    user.files[PLAN] = b"second"
    for path in PLAN, "Work/", "nothing", "Empty/":
        user.delete(path)
    equal(user.deleted("--mailbox", "Files/Work"), ["/Work", "/" + PLAN])
    equal(user.deleted("--mailbox", "INBOX") + user.deleted("--before", "1h"), [])
    site.ask(1, "undelete", user.address, "--message-id", PLAN, "--yes")
    same(user.tree(), {"Work/": None, "Work/Ажил/": None, PLAN: b"second"})
    equal(site.json("undelete", user.address, "--yes", node=2)["messages"], 3)
    same(user.tree(), user.files)

    link = user.share(colleague)
    site.ask(1, "account", "remove", user.address, "--yes")
    equal((colleague.visit(link).status, colleague.plan_of(user).status), (404, 404))
    site.ask(1, "undelete", user.address, "--yes")
    same(user.tree(), user.files)
    equal((colleague.visit(link).body, colleague.plan_of(user).body), (b"second", b"second"))


def test_users_undelete_within_their_quota(site):
    user = User(site).fill()
    user.delete(FILM)
    web = WebClient(user.dav.port)
    web.log_in(user.address, PASSWORD, "/account").expect()
    for quota, status in ("1M", 404), ("20M", 200):
        site.ask(1, "account", "quota", user.address, quota)
        web.get("/account/undelete").expect(200, "film.bin")
        web.submit("/account/undelete/restore", id=rows(web)[0])
        user.request("HEAD", FILM).expect(status)


def test_a_purge_erases_the_blobs(site):
    def stored():
        wait_for("the journal", lambda: not site.status(1)["blobs"]["journal_backlog"], 60, 0.3)
        return set(site.blob_files(1))

    before = stored()
    user, removed = User(site).fill(), User(site).fill()
    user.create({PLAN: b"a version"})
    blobs = stored() - before
    equal(len(blobs), 7)
    user.delete("Work/")
    refused = site.ask(1, "purge", user.address, "--message-id", f"/{PLAN}", "--yes", "--wait", 0, check=False)
    assert refused[0] and "with the folder /Work" in refused[2], refused
    site.ask(1, "account", "remove", removed.address, "--yes")
    site.ask(1, "purge", removed.address, "--yes", "--wait", 0)
    equal(site.json("purge", user.address, "--yes", "--wait", 0, node=2)["messages"], 2)
    equal(user.deleted(), [])
    wait_for("the erasure", lambda: not blobs & set(site.blob_files(1)), 240, 1)


def test_shares_and_links_are_audited_and_locked_down(site):
    user, colleague, seen = User(site).fill(), User(site), []

    def recorded():
        entries = site.json("audit", "--object", user.address)
        new = [it for it in entries if it not in seen and it["action"].startswith(("share.", "link."))]
        seen.extend(new)
        assert all("/Work" in json.dumps([it["old"], it["new"]]) for it in new), new
        return sorted((it["action"], it.get("protocol"), it["actor"] == user.address) for it in new)

    link = user.share(colleague)
    equal(recorded(), [("link.add", "webmail", True), ("share.set", "webmail", True)])
    user.post("revoke", "", token=link)
    equal(recorded(), [("link.remove", "webmail", True)])
    user.share(colleague)
    equal(recorded(), [("link.add", "webmail", True)])
    user.delete("Work/")
    equal(recorded(), [("link.remove", "dav", True), ("share.set", "dav", True)])
    site.ask(1, "undelete", user.address, "--yes")
    link = user.share(colleague)
    recorded()
    for option, state, status in ("--dry-run", "found", 200), ("--yes", "revoked", 404):
        exposures = site.json("account", "secure", user.address, option)["exposures"]
        (found,) = (it for it in exposures if it["kind"] == "file-shares")
        equal((found["state"], found["items"]), (state, [f"/Work → {colleague.address}", f"/{PLAN} → https://***"]))
        equal((colleague.visit(link).status, colleague.plan_of(user).status), (status, status))
    equal(recorded(), [("link.remove", None, False), ("share.set", None, False)])
    assert link[-16:] not in json.dumps(seen)


def test_an_export_takes_any_name(site):
    user, target, long = User(site).fill(), site.dir / "export", "ж" * 250
    odd = {"..\\up": b"1", "Icon\r": b"2", "x" * 255: b"3"}
    user.create(odd | {f"{long}/": None, f"{long}/{long}a.txt": b"a", f"{long}/{long}b.txt": b"b"})
    report = site.json("export", "maildir", "--account", user.address, "--to", target, node=2)["accounts"][0]
    equal((report["files"], len(report["warnings"])), (8, 3))
    found = on_disk(target / "files" / user.address)
    same({path: content for path, content in found.items() if path[0] != "ж"}, user.files | odd)
    equal(sorted(path.read_bytes() for path in target.glob("files/*/ж*/ж*.txt")), [b"a", b"b"])


def test_a_restore_adds_what_an_account_lacks(site):
    user, colleague, target = User(site).fill(), User(site), site.dir / "account"
    link = user.share(colleague)
    user.lock("nothing").expect(200)
    user.create({"gone": os.urandom(MIB)})
    user.delete("gone")
    create = "backup", "create", "--to", target, "--account", user.address
    restore = "backup", "restore", "--from", target, "--account", user.address
    equal(site.json(*create, node=2)["new_bytes"] // MIB, 11)
    user.files[FILM] += b"more"
    user.create({FILM: user.files[FILM]})
    equal(site.json(*create)["new_bytes"] // MIB, 1)
    site.json("backup", "prune", "--from", target, "--keep-last", 1, "--yes")
    equal(len(list(target.glob("files/*/*"))), 3)
    site.json("backup", "verify", "--from", target)

    user.create({PLAN: b"edited"})
    for path in FILM, "Empty/":
        user.delete(path)
    options = ["--dry-run"], ["--mailbox", "INBOX", "--yes"], ["--yes"], ["--yes"]
    equal([site.json(*restore, *it, node=2)["files"] for it in options], [1, 0, 1, 0])
    same(user.tree(), user.files | {PLAN: b"edited"})

    site.ask(1, "account", "remove", user.address, "--yes")
    site.json(*restore, "--yes")
    same(user.tree(), user.files)
    equal((colleague.owners(), colleague.plan_of(user).status, user.visit(link).status), ([user.address], 200, 404))
    user.create({"nothing": b""})

    # A renamed folder keeps its share and is not missing. A deleted one comes back without its share.
    user.move("Work/", "Old/").expect(201)
    colleague.dav.get(user.root + "Old/film.bin").expect(200)
    equal(site.json(*restore, "--dry-run")["files"], 0)
    user.request("DELETE", "Old/").expect(204)
    max(target.glob("files/*/*"), key=lambda path: path.stat().st_size).write_text("corrupt")
    assert site.ask(1, "backup", "verify", "--from", target, check=False)[0]
    for options, status in ([], 404), (["--skip-corrupt"], 200):
        assert FILM in site.ask(1, *restore, "--yes", *options, check=False)[2]
        equal([user.request("GET", path).status for path in (PLAN, FILM)], [status, 404])
    colleague.plan_of(user).expect(404)


def test_an_interrupted_restore_shows_no_partial_file(site):
    user, target, content = User(site), site.dir / "interrupted", os.urandom(45 * MIB)
    user.create({"large": content})
    site.json("backup", "create", "--to", target, "--account", user.address)
    site.ask(1, "account", "remove", user.address, "--yes")
    site.ask(1, "account", "add", user.address, "--password", PASSWORD, "--site", "site-3")
    restore, before = ["backup", "restore", "--from", target, "--account", user.address, "--yes"], site.blob_files(3)
    with subprocess.Popen(site.command_line(*restore, node=3), stderr=subprocess.DEVNULL) as child:
        wait_for("the first blob", lambda: site.blob_files(3).keys() - before.keys(), 120, 0.005)
        child.kill()
    assert user.tree() in ({}, {"large": content})
    site.json(*restore)
    same(user.tree(), {"large": content})


def test_many_files_are_saved_in_pages(site):
    user, target = User(site), site.dir / "many"
    user.create({"Many/": None, "Many/0/": None} | {f"Many/0/{n}": b"%d" % n for n in range(300)})
    for n in range(1, 10):
        user.request("COPY", "Many/0/", destination=f"{user.url}Many/{n}/").expect(201)
    create = "backup", "create", "--to", target, "--account", user.address
    first = site.json(*create)["new_bytes"]
    user.create({"Many/5/5": b"5"})
    assert site.json(*create)["new_bytes"] < first / 2
    site.ask(1, "account", "remove", user.address, "--yes")
    equal(site.json("backup", "restore", "--from", target, "--account", user.address, "--yes")["files"], 3000)
    site.ask(1, "legal-hold", "add", user.address)
    user.delete("Many/")
    site.json("export", "legal-hold", "--account", user.address, "--to", site.dir / "many-held")
    paths = list(site.dir.glob(f"many-held/legal-hold/{user.address}/deleted-files/*/Many/*/*"))
    equal((len(paths), [path for path in paths if path.read_text() != path.name]), (3000, []))
    site.ask(1, "legal-hold", "remove", user.address, "--yes")


def check_hold(site, user, removed):
    target = site.dir / "held"
    site.json("export", "legal-hold", "--domain", DOMAIN, "--to", target)
    for path in FILM, PLAN:
        (kept,) = target.glob(f"legal-hold/{user.address}/deleted-files/*/{path}")
        assert kept.read_bytes() == user.files[path]
    same(on_disk(*target.glob(f"legal-hold/{removed.address}.*/files")), removed.files)
    equal(site.ask(1, "purge", user.address, "--yes", check=False)[0], 77)


def test_a_successor_gets_the_files(site):
    user, successor, colleague = User(site).fill(), User(site, home="site-2"), User(site)
    link = user.share(colleague)
    for access, status in ("read", 403), ("write", 201):
        site.ask(1, "account", "hand-over", user.address, successor.address, "--access", access)
        assert successor.dav.get(user.root + FILM).body == user.files[FILM]
        successor.dav.put(user.root + "new", "text").expect(status)
    equal((successor.owners(), colleague.plan_of(user).status, user.visit(link).status), ([user.address], 404, 404))


def test_a_tenant_reads_only_the_blobs_of_the_account(site):
    user, other = User(site), User(site)
    user.create({"a": b"private"})
    site.ask(1, "tenant", "add", "acme")
    site.ask(1, "tenant", "assign", DOMAIN, "acme")
    add_administrator(site, "acme", tenant="acme")
    api = token(site, "acme")
    (record,) = api.call("POST", f"/v1/accounts/{user.address}/files/list", {})["records"]
    body = json.dumps({"blobs": [[json.loads(record["value"]["text"])["blobs"][0], 7]]})
    user.dav.port = api.port
    for each, expected in (user, struct.pack(">I", 7) + b"private"), (other, b"\xff" * 4):
        path = f"/v1/accounts/{each.address}/mail/read"
        equal(user.dav.request("POST", path, body, authorization=f"Bearer {api.token}").body, expected)


def test_expiry_spares_a_legal_hold(site):
    held, user = User(site).fill(), User(site).fill()
    site.ask(1, "legal-hold", "add", held.address)
    for each in held, user:
        each.delete("Work/")
    equal(user.deleted(), ["/Work"])
    site.ask(1, "setting", "set", "retention.deleted_mail", "10s")
    wait_for("the expiry", lambda: not user.deleted(), 120, 1)
    site.ask(1, "setting", "set", "retention.deleted_mail", "14d")
    site.ask(1, "undelete", held.address, "--yes")
    same(held.tree(), held.files)


# Last, since it ends a site.
def test_moved_and_mirrored_files_outlive_their_site(site):
    moved, colleague = User(site, home="site-2").fill(), User(site)
    link = moved.share(colleague)
    moved.delete(FILM)
    site.ask(1, "account", "move", moved.address, "--site", "site-3")
    mirrored = User(site, home="site-2").fill()
    site.ask(1, "mirror", "set", "--site", "site-2", "--at", "site-1")
    before, later = set(site.blob_files(2)), {"later": os.urandom(11 * MIB)}
    mirrored.on(2).create(later)
    blobs = set(site.blob_files(2)) - before

    def is_current():
        return blobs <= set(site.blob_files(1)) and {it["state"] for it in site.json("mirror", "list")} == {"current"}

    wait_for("the mirror", is_current, 120, 1)
    site.kill(2)
    wait_for("the failover", lambda: not site.ask(1, "site", "fail-over", "site-2", "--yes", check=False)[0], 120, 2)
    wait_for("a write", lambda: mirrored.request("PUT", "after", b"after").status < 300, 120, 1)
    same(mirrored.tree(), mirrored.files | later | {"after": b"after"})
    site.ask(1, "undelete", moved.address, "--yes")
    for node in 3, 1:
        same(moved.on(node).tree(), moved.files)
    equal((colleague.plan_of(moved).body, moved.visit(link).body), (moved.files[PLAN],) * 2)
