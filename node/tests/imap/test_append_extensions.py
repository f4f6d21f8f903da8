"""MULTIAPPEND, CATENATE, REPLACE, URLAUTH and BURL, at two sites with three nodes each.

Users 1 and 3 live at the first site (nodes 1 to 3), users 2 and 4 at the second (nodes 4 to 6).
"""

import contextlib
import imaplib
import re
import time
from urllib.parse import quote

import pytest
from harness.messages import message_from
from harness.waiting import retry, wait_for
from testsite import fetch_all, message, ok

from imap.wire import Wire, literals


def letters(name, count):
    """More than a session holds in memory, if they are a hundred."""
    return [message(f"{name}{number}", 400_000 if number % 40 == 7 else 1500) for number in range(count)]


def stored(site, node, user, mailbox):
    def read():
        with site.imap(node, user) as client:
            return [text for _, text in fetch_all(client)] if int(ok(client.select(mailbox))[0]) else []

    return retry(read, (AssertionError, imaplib.IMAP4.error, OSError), 90)


def authorize(wire, site, path, access):
    rump = f"imap://{quote(site.user(1))}@mail.invalid/{path};URLAUTH={access}"
    return re.search(rb'GENURLAUTH "(.*)"', wire.ok(f'GENURLAUTH "{rump}" INTERNAL'.encode()))[1]


def burl(site, node, url):
    with site.submission(node, site.user(1)) as client:
        assert client.esmtp_features["burl"] == "imap"
        assert (client.mail(site.user(1))[0], client.rcpt(site.user(3))[0]) == (250, 250)
        return client.docmd("BURL", f"{url.decode()} LAST")[0]


pytestmark = pytest.mark.site(nodes=3, sites=2)


def test_many_messages_are_appended_at_either_site(site):
    for node in 1, 4:
        texts = letters(f"many{node}-", 100)
        with Wire(site, node, 1) as wire:
            offered = set(wire.ok(b"CAPABILITY").split())
            assert {b"MULTIAPPEND", b"REPLACE", b"CATENATE", b"URLAUTH", b"URL-PARTIAL"} <= offered, offered
            wire.ok(b"CREATE Many%d" % node)
            assert wire.ask(b"APPEND Many%d" % node + literals([*texts[:70], b""]))[1].startswith(b"NO")
            assert b" 1:100] " in wire.ok(b"APPEND Many%d" % node + literals(texts))
        assert stored(site, 2, 1, f"Many{node}") == texts


def test_a_draft_is_replaced_and_sent_without_a_download(site):
    draft = message_from(site.user(1), "draft", 300_000)
    with Wire(site, 1, 1) as wire:
        wire.ok(b"APPEND Drafts" + literals([draft]))
    with Wire(site, 5, 1) as wire:
        wire.ok(b"SELECT Drafts")
        answer = wire.ok(b'UID REPLACE 1 Sent CATENATE (URL "/Drafts/;UID=1" TEXT' + literals([b"PS\r\n"]) + b")")
        assert b"APPENDUID" in answer and b"* 1 EXPUNGE" in answer, answer
        submit = authorize(wire, site, "Sent/;UID=1", f"submit+{quote(site.user(1))}")
        part = authorize(wire, site, "Sent/;UID=1/;SECTION=TEXT/;PARTIAL=8.5", f"user+{quote(site.user(2))}")
    assert (stored(site, 2, 1, "Drafts"), stored(site, 2, 1, "Sent")) == ([], [draft + b"PS\r\n"])

    assert (burl(site, 3, submit), burl(site, 6, submit)) == (250, 250)
    wait_for("both copies", lambda: len(stored(site, 1, 3, "INBOX")) == 2, 60, 0.5)
    assert all(text.endswith(draft[-1000:] + b"PS\r\n") for text in stored(site, 1, 3, "INBOX"))
    with Wire(site, 4, 2) as named, Wire(site, 4, 4) as other, Wire(site, 2, 1) as issuer:
        fetch = b'URLFETCH "%s"' % part
        assert b"{5}\r\ndraft\r\n" in named.ok(fetch)
        assert b'" NIL' in other.ok(fetch)
        issuer.ok(b"RESETKEY Sent")
        assert b'" NIL' in named.ok(fetch)
    assert burl(site, 6, submit) == 554


def test_a_killed_node_leaves_all_messages_or_none(site):
    # Before the end of the command, and while the last blobs are stored and the op is committed.
    for node, (ending, delay) in enumerate([(b"", 1), (b"\r\n", 0.02), (b"\r\n", 0.3)], 1):
        texts, mailbox = letters(f"killed{node}-", 100), b"Killed%d" % node
        with Wire(site, node, 1) as wire:
            wire.ok(b"CREATE " + mailbox)
            wire.socket.sendall(b"a APPEND " + mailbox + literals(texts[:-1]) + b" {%d}\r\n" % len(texts[-1]))
            assert wire.lines.readline().startswith(b"+")
            wire.socket.sendall(texts[-1] + ending)
            time.sleep(delay)
            site.kill(node)
            is_acknowledged = False
            with contextlib.suppress(OSError):
                is_acknowledged = b"a OK" in wire.lines.read()
        found = stored(site, node % 3 + 1, 1, mailbox.decode())
        assert found in ([texts] if is_acknowledged else [[], texts] if ending else [[]]), len(found)
        site.restart(node)
        site.wait_equal(120)


def test_another_nodes_death_does_not_fail_the_command(site):
    texts = letters("spared", 100)
    with Wire(site, 1, 1) as wire:
        wire.ok(b"CREATE Spared")
        wire.socket.sendall(b"a APPEND Spared" + literals(texts[:-1]) + b" {%d}\r\n" % len(texts[-1]))
        assert wire.lines.readline().startswith(b"+")
        site.kill(2)
        wire.socket.sendall(texts[-1] + b"\r\n")
        assert b" 1:100] " in wire.answer()[1]
    site.restart(2)
    assert stored(site, 2, 1, "Spared") == texts
    site.wait_equal(120)


def test_a_survivors_appends_are_merged(site):
    texts = letters("alone", 4)
    with site.imap(3, 1) as client:
        ok(client.create("Alone"))
        ok(client.append("Alone", None, None, texts[0]))
    site.wait_equal(120)
    site.kill(1, 2)
    wait_for("survivor mode", lambda: all("alone" in group for group in site.status(3)["groups"][1:]), 90, 0.5)
    with Wire(site, 3, 1) as wire:
        wire.ok(b"SELECT Alone")
        wire.ok(b"APPEND Alone" + literals(texts[1:3]))
        wire.ok(b"REPLACE 1 Alone" + literals(texts[3:]))
        wire.ok(b"RESETKEY")
    site.restart_nodes(1, 2)
    wait_for("the merge", lambda: stored(site, 1, 1, "Alone") == texts[1:], 120, 1)
    site.wait_equal(120)
