"""Real IMAP clients synchronise at one node, the mailbox changes at a second, and they resynchronise at a third.

Needs mbsync, offlineimap, neomutt and node. imapclient is found by PYTHONPATH, imapflow by NODE_PATH.
"""

import contextlib
import itertools
import json
import mailbox
import os
import pty
import select
import shutil
import subprocess
import time
from pathlib import Path

import pytest
import timing
from mbsync import Mbsync
from testsite import PASSWORD, Skipped, message, need, ok, run_program

# After `change`: the id of each message, and whether it is flagged.
CHANGED = {"2": True, "3": False, "4": False}


def fill(site, user):
    with site.imap(2, user) as client:
        for ident in "123":
            ok(client.append("INBOX", None, None, message(ident)))
        ok(client.create("Entw&APw-rfe"))


def change(site, user):
    with site.imap(2, user, select="INBOX") as client:
        ok(client.uid("STORE", "2", "+FLAGS", r"(\Flagged)"))
        ok(client.uid("MOVE", "1", "Trash"))
        ok(client.append("INBOX", None, None, message("4")))


def read_maildir(path):
    return {each["X-E2E-Id"]: "F" in each.get_flags() for each in mailbox.Maildir(path, create=False)}


USERS = itertools.count(1)
# Each test takes one of the users.
pytestmark = pytest.mark.site(users=5)


@pytest.fixture
def user(site):
    user = next(USERS)
    fill(site, user)
    return user


def test_mbsync(site, user):
    copy = Mbsync(site.address(1, "imap"), site.user(user))
    try:
        copy.run()
        change(site, user)
        copy.use(site.address(3, "imap"))
        copy.run()
        assert read_maildir(copy.inbox) == CHANGED, copy.names()
    finally:
        shutil.rmtree(copy.root)


def test_offlineimap(site, user):
    program, home = need("offlineimap"), site.dir / "offlineimap"
    home.mkdir()

    def sync(node):
        (home / "rc").write_text(
            f"[general]\naccounts = a\nmetadata = {home}/state\n[Account a]\nlocalrepository = near\n"
            f"remoterepository = far\n[Repository near]\ntype = Maildir\nlocalfolders = {home}/mail\n"
            f"[Repository far]\ntype = IMAP\nremotehost = 127.0.0.1\nremoteport = {site.address(node, 'imap')[1]}\n"
            f"remoteuser = {site.user(user)}\nremotepass = {PASSWORD}\nssl = no\nstarttls = no\nusecompression = yes\n"
        )
        run_program(program, "-c", home / "rc", "-o", "-u", "basic", env={"PATH": "/usr/bin", "HOME": str(home)})

    sync(1)
    change(site, user)
    (home / "mail/INBOX/new/written").write_bytes(message("5").replace(b"\r\n", b"\n"))
    sync(3)
    assert read_maildir(home / "mail/INBOX") == {**CHANGED, "5": False}
    with site.imap(1, user) as client:
        assert ok(client.select("INBOX")) == [b"4"]


def test_neomutt(site, user):
    program, home = need("neomutt"), site.dir / "neomutt"
    (home / "cache").mkdir(parents=True)

    def save_all(node):
        """Its header cache goes by the server's address, so a tunnel leads one address to each node."""
        saved = home / f"saved{node}"
        mailbox.Maildir(saved)
        tunnel = f"{need('socat')} - TCP:127.0.0.1:{site.address(node, 'imap')[1]}"
        (home / "rc").write_text(
            f'set tunnel="{tunnel}" tunnel_is_secure=no ssl_starttls=no ssl_force_tls=no\n'
            f"set imap_user={site.user(user)} imap_pass={PASSWORD} folder=imap://localhost/ spoolfile=+INBOX\n"
            f"set header_cache={home}/cache imap_condstore imap_qresync confirmappend=no mark_old=no\n"
            "set sleep_time=0\n"
            f'push "<tag-pattern>~A<enter><tag-prefix><copy-message><kill-line>{saved}<enter><quit>"\n'
        )
        run_in_terminal([program, "-n", "-F", home / "rc", "-d", "2", "-l", home / f"log{node}"], home)
        return read_maildir(saved), "".join(path.read_text(errors="replace") for path in home.glob(f"log{node}*"))

    assert len(save_all(1)[0]) == 3
    change(site, user)
    saved, log = save_all(3)
    assert saved == CHANGED, saved
    # The log has what neomutt did with the responses, not their text.
    for step in "(CHANGEDSINCE ", "Handling VANISHED", "Expunging message UID 1\n":
        assert step in log, (step, log[-3000:])


def run_in_terminal(command, home):
    ours, theirs = pty.openpty()
    environment = {"HOME": str(home), "TERM": "vt100", "LANG": "C.UTF-8", "PATH": os.environ["PATH"]}
    terminal = {"stdin": theirs, "stdout": theirs, "stderr": theirs}
    child = subprocess.Popen(command, **terminal, env=environment, start_new_session=True)
    screen, deadline = b"", time.monotonic() + timing.limit(60)
    try:
        while child.poll() is None:
            assert time.monotonic() < deadline, screen[-2000:]
            if select.select([ours], [], [], 0.1)[0]:
                screen += os.read(ours, 65536)
        assert child.returncode == 0, screen[-2000:]
    finally:
        child.kill()
        os.close(ours)
        os.close(theirs)


def test_imapclient(site, user):
    try:
        from imapclient import IMAPClient
    except ImportError as error:
        raise Skipped("imapclient is not installed") from error

    @contextlib.contextmanager
    def session(node):
        with IMAPClient(*site.address(node, "imap"), ssl=False, timeout=timing.limit(60)) as client:
            client.login(site.user(user), PASSWORD)
            assert client.enable("CONDSTORE") == [b"CONDSTORE"]
            yield client, client.select_folder("INBOX")[b"HIGHESTMODSEQ"]

    with session(1) as (_, modseq):
        change(site, user)
    site.everpost("account", "quota", site.user(user), "1MiB")
    with session(3) as (client, highest):
        changed = client.fetch([2, 3, 4], ["FLAGS"], modifiers=[f"CHANGEDSINCE {modseq}"])
        assert {str(uid): b"\\Flagged" in data[b"FLAGS"] for uid, data in changed.items()} == {"2": True, "4": False}
        found = client.search(["MODSEQ", modseq + 1])
        assert (found, found.modseq) == ([2, 4], highest)
        sizes = [data[b"RFC822.SIZE"] for data in client.fetch([2, 3, 4], ["RFC822.SIZE", "SAVEDATE"]).values()]
        assert client.folder_status("INBOX", ["SIZE"]) == {b"SIZE": sum(sizes)}
        assert [(quota.resource, quota.limit) for quota in client.get_quota("INBOX")] == [("STORAGE", 1024)]


def test_imapflow(site, user):
    program = need("node")
    if subprocess.run([program, "-e", "require('imapflow')"], capture_output=True, check=False).returncode:
        raise Skipped("imapflow is not installed")

    def sync(node, *earlier):
        script = Path(__file__).with_name("imapflow_resync.js")
        port = site.address(node, "imap")[1]
        return json.loads(run_program(program, script, port, site.user(user), PASSWORD, *earlier))

    site.everpost("account", "quota", site.user(user), "1MiB")
    first = sync(1)
    assert {"QRESYNC", "UTF8=ACCEPT"} <= set(first["enabled"]) and first["compressed"], first
    assert "Entwürfe" in first["names"] and first["quota"]["limit"] == 1 << 20, first
    change(site, user)
    second = sync(3, json.dumps(first))
    assert second["vanished"] == [1] and second["flags"].keys() == {"2", "4"}, second
    assert "\\Flagged" in second["flags"]["2"] and second["unseen"] == [2, 3, 4], second
    assert second["ids"][:2] == first["ids"][1:] and len(set(second["ids"])) == 3, second
    third = sync(2, json.dumps(second))
    assert not third["vanished"] and not third["flags"], third
