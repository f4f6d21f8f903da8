"""Shared mailboxes, at two sites with three nodes each.

Users 1 and 3 live at the first site (nodes 1 to 3), users 2 and 4 at the second (nodes 4 to 6).
"""

import imaplib
import re
import shutil
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.waiting import retry, wait_for
from mbsync import Mbsync
from testsite import fetch_all, message, ok

from imap.wire import PROMPT_SECONDS

MOVED = 200
# Messages that an interrupted MOVE may leave in both mailboxes.
STEP = 20
# How a command fails while the cluster cannot serve it.
UNAVAILABLE = (AssertionError, imaplib.IMAP4.error, OSError)


def other(site, owner, mailbox):
    return f'"Other Users/{site.user(owner)}/{mailbox}"'


def listed(client, pattern="*"):
    return b"\n".join(line for line in ok(client.list('""', pattern)) if line).decode()


def count(client, mailbox):
    return int(re.search(rb"MESSAGES (\d+)", ok(client.status(mailbox, "(MESSAGES)"))[0])[1])


def idents(site, node, user, mailbox):
    with site.imap(node, user) as client:
        bodies = fetch_all(client) if int(ok(client.select(mailbox, readonly=True))[0]) else []
    return Counter(re.search(rb"X-E2E-Id: (\S+)", body)[1].decode() for _, body in bodies)


pytestmark = pytest.mark.site(nodes=3, sites=2)


def test_a_user_shares_across_groups_and_sites(site):
    sent = message("plan")
    with site.imap(1, 1) as owner:
        ok(owner.create("Team"))
        ok(owner.append("Team", None, None, sent))
        for user, node in (3, 2), (2, 5), (4, 3):
            with site.imap(node, user) as guest:
                assert "Other Users" not in listed(guest)
                ok(owner.setacl("Team", site.user(user), "lrs"))
                team = other(site, 1, "Team")
                ok(guest.select(team))
                assert [body for _, body in fetch_all(guest)] == [sent]
                assert team in listed(guest) and other(site, 1, "INBOX") not in listed(guest)
                assert ok(guest.myrights(team))[0].endswith(b" lrs")
                assert b"NOPERM" in guest.append(team, None, None, sent)[1][0]
                assert b"NONEXISTENT" in guest.status(other(site, 1, "INBOX"), "(MESSAGES)")[1][0]


def test_revoking_ends_an_idle_session_at_the_other_site(site):
    with site.imap(1, 1) as owner:
        ok(owner.create("News"))
        ok(owner.setacl("News", site.user(2), "lrs"))
        guest = site.imap(6, 2, select=other(site, 1, "News"))
        guest.sock.settimeout(PROMPT_SECONDS)
        guest.send(b"i IDLE\r\n")
        assert guest.readline().startswith(b"+")
        ok(owner.append("News", None, None, message("news")))
        assert b"1 EXISTS" in guest.readline()
        ok(owner.deleteacl("News", site.user(2)))
        assert b"* BYE" in b"".join(iter(guest.readline, b""))
        guest.sock.close()


def test_the_administrator_shares_an_account_and_mbsync_syncs_it(site):
    site.deliver(1, [3], message("inquiry"))
    root = f"Shared/{site.user(3)}"
    assert site.ask(1, "share", "add", site.user(3), "nobody@example.test", check=False)[0] == 67
    assert "write" in site.ask(4, "share", "add", site.user(3), site.user(4), "--access", "write")
    (share,) = site.json("share", "list", site.user(3), node=2)
    assert (share["user"], share["mailbox"], share["rights"]) == (site.user(4), None, "lrswipkxte"), share
    with site.imap(4, 4) as guest:
        assert any(f"{root}/INBOX".encode() in line for line in ok(guest.lsub()))
        assert "\\Sent" not in listed(guest, '"Shared/*"')

    sync = Mbsync(site.address(4, "imap"), site.user(4))
    try:
        config = sync.root / "mbsyncrc"
        config.write_text(config.read_text().replace("Patterns INBOX", "Patterns Shared/*"))
        sync.run()
        inbox = sync.root / "mail" / root / "INBOX"
        (fetched,) = [*inbox.glob("new/*"), *inbox.glob("cur/*")]
        assert b"X-E2E-Id: inquiry" in fetched.read_bytes()
        (inbox / "new" / "1.local").write_bytes(message("note").replace(b"\r\n", b"\n"))
        sync.run()
    finally:
        shutil.rmtree(sync.root, ignore_errors=True)
    assert idents(site, 2, 3, "INBOX") == {"inquiry": 1, "note": 1}

    assert "no shares" in site.ask(4, "share", "remove", site.user(3), site.user(4))
    with site.imap(4, 4) as guest:
        assert guest.select(f"{root}/INBOX")[0] == "NO"


def move_with_a_node_killed(site, victim):
    """User 2 moves mail through node 4 into a mailbox of user 1."""
    name = f"Move{victim}"
    all_sent = {f"{name}-{number}" for number in range(MOVED)}
    with site.imap(1, 1) as owner, site.imap(4, 2) as mover:
        ok(owner.create(name))
        ok(owner.setacl(name, site.user(2), "lrswi"))
        ok(mover.create(name))
        for ident in sorted(all_sent):
            ok(mover.append(name, None, None, message(ident)))

    def move(node):
        with site.imap(node, 2, timeout=240, select=name) as client:
            ok(client.uid("MOVE", "1:*", other(site, 1, name)))

    def check():
        # The source first: a message that has left it must be in the target by then.
        source = retry(lambda: idents(site, 5, 2, name), UNAVAILABLE, 90)
        target = retry(lambda: idents(site, 3, 1, name), UNAVAILABLE, 90)
        assert set(source + target) == all_sent, all_sent - set(source + target)
        assert (source + target).total() <= MOVED + STEP, (source, target)
        return source

    with ThreadPoolExecutor() as pool, site.imap(3, 1) as watcher:
        moving = pool.submit(move, 4)
        wait_for("the first copies", lambda: count(watcher, name) > STEP, 120, 0.02)
        assert not moving.done(), "the move ended before the kill"
        site.kill(victim)
        moving.exception()
    try:
        if check():
            retry(lambda: move(5), UNAVAILABLE, 90)
        assert not check()
    finally:
        site.restart(victim)
        site.wait_equal(120)


def test_a_move_loses_nothing_when_a_node_of_the_target_dies(site):
    move_with_a_node_killed(site, 1)


def test_a_move_loses_nothing_when_its_own_node_dies(site):
    move_with_a_node_killed(site, 4)


def test_a_survivor_serves_shared_mail_and_list_outlasts_the_owners_site(site):
    team = other(site, 1, "Alone")
    with site.imap(1, 1) as owner:
        ok(owner.create("Alone"))
        ok(owner.append("Alone", None, None, message("alone")))
        ok(owner.setacl("Alone", "anyone", "lrs"))
    site.wait_equal(120)
    site.kill(2, 3)
    assert retry(lambda: idents(site, 1, 3, team), UNAVAILABLE, 90) == {"alone": 1}
    site.kill(1)
    with site.imap(4, 2, timeout=10) as guest:
        names = listed(guest)
        assert '"INBOX"' in names and f'"Other Users/{site.user(1)}"' in names, names
