"""Renames, profiles, last logins, shared mailboxes and handovers, by command and in the console, on three nodes."""

import contextlib
import imaplib
import json
import os
import pty
import select
import socket
import socketserver
import subprocess
import termios
import threading

import pytest
import timing
from harness.davclient import DavClient, card, event
from harness.jmapclient import User
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import console
from testsite import DOMAIN, PASSWORD, fetch_all, ok, run_program

LEE = f"Ann.Lee@{DOMAIN}"
INFO = f"info@{DOMAIN}"


def inbox(site, address, node=1, name="INBOX"):
    """UIDVALIDITY, and the messages with their UIDs."""
    with site.login(node, address) as client:
        ok(client.select(name, readonly=True))
        return client.response("UIDVALIDITY")[1], fetch_all(client)


def has_ended(client):
    try:
        client.noop()
    except (imaplib.IMAP4.abort, OSError):
        return True
    return False


pytestmark = pytest.mark.site(users=6)


@pytest.fixture(scope="module", autouse=True)
def web(site, server):
    with server.connections:
        yield console(site, "anna")


def test_a_rename_keeps_mail_uids_shares_and_clients(site, server):
    old, colleague = site.user(1), site.user(2)
    site.send_to(old, "before")
    site.ask(1, "share", "add", old, colleague)
    site.ask(1, "legal-hold", "add", old, "--reason", "case")
    dav, user = DavClient(site, old), User(server, old)
    dav.put(dav.calendar + "a.ics", event("a")).expect(201)
    identity = user.call("Identity/get")["list"][0]["id"]
    user.call("Identity/set", update={identity: {"name": "Ann", "textSignature": "Regards"}})
    before, session = inbox(site, old), site.login(2, old)

    site.ask(1, "account", "rename", old, LEE)
    wait_for("the end of the old session", lambda: has_ended(session), 30)
    assert inbox(site, LEE, 3) == inbox(site, old, 2) == before
    assert inbox(site, colleague, name=f"Shared/{LEE}/INBOX")[1] == before[1]
    with site.login(1, colleague) as client:
        subscribed = b" ".join(ok(client.lsub())).decode()
    assert f"{LEE}/INBOX" in subscribed and old not in subscribed, subscribed
    assert [hold["address"] for hold in site.json("legal-hold", "list")] == [LEE.lower()]
    for client in dav, DavClient(site, LEE):
        listed = client.request("PROPFIND", client.calendar, depth=1).resources()
        assert client.calendar + "a.ics" in listed, listed
    main, *aliases = User(server, LEE).call("Identity/get")["list"]
    assert (main["email"], main["name"], main["textSignature"]) == (LEE, "Ann", "Regards")
    assert [it["textSignature"] for it in aliases if it["email"] == old] == ["Regards"], aliases
    site.send_to(old, "after")
    assert len(inbox(site, LEE)[1]) == 2
    with contextlib.closing(site.smtp(1, "submission")) as client:
        client.login(old, PASSWORD)
        assert client.mail(old)[0] == 250
    code, _, error = site.ask(1, "account", "rename", LEE, colleague, check=False)
    assert code != 0 and "already exists as an account" in error, error


def test_an_older_backup_is_restored_into_the_renamed_account(site):
    old, new, target = site.user(5), f"five@{DOMAIN}", site.dir / "backup"
    site.send_to(old, "lost")
    site.ask(1, "backup", "create", "--to", target)
    site.ask(1, "account", "rename", old, new)
    site.ask(1, "alias", "remove", old, "--yes")
    assert not site.can_log_in(1, old)
    site.ask(1, "account", "add", old, "--password", PASSWORD)
    with site.login(1, new) as client:
        ok(client.select("INBOX"))
        ok(client.store("1:*", "+FLAGS", "\\Deleted"))
        ok(client.expunge())
    site.ask(1, "backup", "restore", "--from", target, "--account", new, "--yes")
    site.ask(1, "backup", "restore", "--from", target, "--domain", DOMAIN, "--yes")
    assert [len(inbox(site, address)[1]) for address in (new, old)] == [1, 0]


@contextlib.contextmanager
def intercepted(site, text, action):
    """A directory whose admin socket leads to node 1. `action` runs before the first request that contains `text`."""
    directory, actions = site.dir / "proxy", [action]

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.socket(socket.AF_UNIX) as node, contextlib.suppress(ConnectionError):
                node.connect(f"{site.node(1)['dir']}/admin.sock")
                while data := (source := select.select([self.request, node], [], [])[0][0]).recv(65536):
                    if source is not node and text in data and actions:
                        actions.pop()()
                    (self.request if source is node else node).sendall(data)

    directory.mkdir(exist_ok=True)
    (directory / "admin.sock").unlink(missing_ok=True)
    with socketserver.ThreadingUnixStreamServer(str(directory / "admin.sock"), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever).start()
        try:
            yield directory
        finally:
            proxy.shutdown()
    assert not actions, f"no request had {text}"


def test_a_backup_notices_a_reused_address(site):
    for name, request, problem in (
        ("early", b"/mail ", "went to another account"),
        ("late", b"/mail/list", "belongs to another account"),
    ):
        old = f"{name}@{DOMAIN}"
        site.ask(1, "account", "add", old, "--password", PASSWORD)
        site.send_to(old, "own")

        def reuse(old=old):
            site.ask(1, "account", "rename", old, f"was-{old}")
            site.ask(1, "alias", "remove", old, "--yes")
            site.ask(1, "account", "add", old, "--password", PASSWORD)
            site.send_to(old, "newcomer")

        with intercepted(site, request, reuse) as directory:
            command = [site.binary, "--dir", directory, "--json", "backup", "create", "--to", site.dir / name]
            done = subprocess.run([*command, "--account", old], capture_output=True, timeout=240, check=False)
        result = json.loads(done.stdout)
        assert result["messages"] == 0 and problem in str(result["problems"]), result


def test_a_restore_names_the_account_that_a_rename_displaced(site):
    gone, other, target = f"gone@{DOMAIN}", f"other@{DOMAIN}", site.dir / "displaced"
    for address in gone, other:
        site.ask(1, "account", "add", address, "--password", PASSWORD)
    site.ask(1, "backup", "create", "--to", target)
    site.ask(1, "account", "remove", gone, "--yes")
    site.ask(1, "account", "rename", other, gone)
    for part, is_named in (
        (["--domain", DOMAIN], True),
        (["--account", gone], True),
        (["--account", site.user(2)], False),
    ):
        notes = site.json("backup", "restore", "--from", target, *part, "--dry-run")["notes"]
        assert (f"{gone} is left out" in str(notes)) == is_named, (part, notes)


def test_colleagues_see_names_and_phone_numbers(site, server, web):
    address, name = site.user(2), "Bob <b>O'Neil</b>"
    site.ask(1, "account", "set", address, "--name", name, "--phone", "+1 202 555 0100")
    assert User(server, address).call("Identity/get")["list"][0]["name"] == name
    web.get(f"/accounts/person?address={address}").expect()
    web.submit("/accounts/person", mobile="+1 202 555 0199").expect()
    web.get("/accounts").expect(200, name)
    dav = DavClient(site, site.user(3))
    paths = dav.request("PROPFIND", dav.address_books + "global/", depth=1).resources()
    cards = [dav.get(path).text for path in paths if path.endswith(".vcf")]
    (lines,) = [card.splitlines() for card in cards if address in card]
    assert {f"FN:{name}", "TEL;TYPE=WORK:+1 202 555 0100", "TEL;TYPE=CELL:+1 202 555 0199"} <= set(lines), lines


def test_every_node_learns_the_last_login(site):
    def last_login(node):
        return site.json("account", "show", site.user(6), node=node)["last_login"]

    assert last_login(1) is None
    with contextlib.suppress(imaplib.IMAP4.error), imaplib.IMAP4(*site.address(1, "imap")) as client:
        client.login(site.user(6), "wrong password")
    assert last_login(1) is None
    site.login(1, site.user(6)).logout()
    assert wait_for("the login on another node", lambda: last_login(3), 120, 0.5) == last_login(1)


def test_a_shared_mailbox_has_users_but_no_password(site, web):
    site.ask(1, "account", "add", INFO, "--shared")
    assert not site.can_log_in(1, INFO)
    site.send_to(INFO, "question")
    web.get("/shares").expect()
    web.submit("/shares/add", owner=INFO, users=site.user(3), rights="lr").expect(200, site.user(3))
    assert len(inbox(site, site.user(3), name=f"Shared/{INFO}/INBOX")[1]) == 1
    web.submit("/shares/remove", owner=INFO).expect()
    assert site.json("share", "list", INFO) == []
    web.submit("/shares/mailbox", address=f"desk@{DOMAIN}").expect()
    web.get(f"/accounts/person?address=desk@{DOMAIN}").expect()
    web.submit("/accounts/rename", to="reception").expect(200, f"reception@{DOMAIN}")


def test_a_successor_gets_old_and_new_mail(site, web):
    leaver, successor = site.user(4), site.user(3)
    site.send_to(leaver, "old")
    before, session = inbox(site, leaver)[1], site.login(2, leaver)
    own, heir = DavClient(site, leaver), DavClient(site, successor)
    own.put(own.calendar + "e.ics", event("e", "Audit")).expect(201)
    own.put(own.calendar + "p.ics", event("p", "Dentist", "CLASS:PRIVATE")).expect(201)
    own.put(own.address_book + "c.vcf", card("c", "Customer")).expect(201)

    def inherited(home):
        return [path for path in heir.members(home) if leaver.split("@")[0] in path]

    site.ask(1, "account", "hand-over", leaver, successor)
    [calendar], [book] = inherited(heir.calendars), inherited(heir.address_books)
    texts = "".join([*heir.objects(calendar).values(), *heir.objects(book).values()])
    assert "Audit" in texts and "Customer" in texts and "Dentist" not in texts, texts
    heir.put(book + "d.vcf", card("d")).expect(403)
    site.ask(1, "account", "hand-over", leaver, successor, "--access", "write")
    heir.put(book + "d.vcf", card("d")).expect(201)
    wait_for("the end of the leaver's session", lambda: has_ended(session), 30)
    assert not site.can_log_in(1, leaver)
    site.send_to(leaver, "new")
    assert inbox(site, successor, 2, f"Shared/{leaver}/INBOX")[1] == before
    assert len(inbox(site, successor)[1]) == 1
    web.get(f"/accounts/person?address={site.user(6)}").expect()
    web.submit("/accounts/hand-over", successor=successor, rights="lr", keep_copy="on").expect()
    site.send_to(site.user(6), "both")
    assert [len(inbox(site, successor, name=name)[1]) for name in ("INBOX", f"Shared/{site.user(6)}/INBOX")] == [2, 1]
    web.get("/accounts").expect(200, "Disabled")
    assert any("user6" in path for path in heir.members(heir.calendars))
    site.ask(1, "share", "remove", leaver, successor)
    assert inherited(heir.calendars) == []
    heir.get(calendar + "e.ics").expect(404)


def test_a_typed_password_is_not_shown(site):
    address, (terminal, its_end) = f"typed@{DOMAIN}", pty.openpty()
    command = site.command_line("account", "add", address)
    with subprocess.Popen(command, stdin=its_end, stdout=its_end, stderr=its_end) as child:
        assert os.read(terminal, 4096).startswith(b"Password")
        os.write(terminal, f"{PASSWORD}\n".encode())
    shown = os.read(terminal, 4096).decode()
    assert child.returncode == 0 and address in shown and PASSWORD not in shown, shown
    assert termios.tcgetattr(its_end)[3] & termios.ECHO
    assert site.can_log_in(1, address)


def test_a_typed_lifetime_without_a_unit_is_confirmed_first(site):
    def stored():
        return {row["name"]: row["value"] for row in site.json("setting", "list")}.get("hold.expire_after")

    before = stored()
    cases = ("30", "\n", before), ("6m", "no\n", before), ("90s", "", "90"), ("30", "yes\n", "30")
    for value, answer, expected in cases:
        terminal, its_end = pty.openpty()
        os.write(terminal, answer.encode())
        command = site.command_line("setting", "set", "hold.expire_after", value)
        code = subprocess.run(
            command, stdin=its_end, stdout=its_end, stderr=its_end, timeout=timing.limit(60)
        ).returncode
        shown = os.read(terminal, 4096).decode()
        assert (stored(), code == 0, "Type yes" in shown) == (expected, expected != before, bool(answer)), shown
    site.ask(1, "setting", "set", "hold.expire_after", "14d")


def test_a_renamed_account_is_restored_and_recovered(site):
    """A new cluster gets the former address, the hold and the held mail. The blobs alone name the new address."""
    old, new, target = f"maiden@{DOMAIN}", f"wedded@{DOMAIN}", site.dir / "renamed"
    site.ask(1, "account", "add", old, "--password", PASSWORD)
    site.ask(1, "legal-hold", "add", old, "--reason", "case")
    for ident in "deleted", "kept":
        site.send_to(old, ident)
    with site.login(1, old) as client:
        ok(client.select("INBOX"))
        ok(client.store("1", "+FLAGS", "\\Deleted"))
        ok(client.expunge())
    site.ask(1, "backup", "create", "--to", target)
    site.ask(1, "account", "rename", old, new)
    site.send_to(old, "later")
    site.ask(1, "backup", "create", "--to", target)
    with running_site(nodes=1, users=1) as other:
        other.ask(1, "backup", "restore", "--from", target, "--yes")
        assert inbox(other, old) == inbox(other, new) == inbox(site, new)
        holds = [hold["address"] for hold in other.json("legal-hold", "list")]
        assert new in holds and old not in holds, holds
        other.ask(1, "undelete", new, "--yes")
        assert len(inbox(other, new)[1]) == 3
        other.ask(1, "account", "rename", new, f"last@{DOMAIN}")
        other.stop()
        out = site.dir / "recovered"
        run_program(other.binary, "recover", "mail", "--from-blobs", other.node(1)["dir"], "--to", out)
    found = [str(path) for path in out.rglob("cur/*")]
    assert [sum(name in path for path in found) for name in ("maiden", "wedded", "last@")] == [0, 0, 3], found
