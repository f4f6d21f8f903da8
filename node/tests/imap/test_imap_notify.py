"""NOTIFY and METADATA: changes through one node reach a client of another, also across survivor mode and sites."""

import re
import socket
import time

import pytest
from harness.waiting import wait_for
from testsite import PASSWORD, message

from imap.wire import PROMPT_SECONDS

NOTIFY = (
    "NOTIFY SET STATUS (SELECTED (MessageNew (UID RFC822.SIZE) MessageExpunge FlagChange)) "
    "(PERSONAL (MessageNew MessageExpunge FlagChange MailboxName SubscriptionChange "
    "MailboxMetadataChange ServerMetadataChange))"
)


class Session:
    def __init__(self, site, node):
        self.socket = socket.create_connection(site.address(node, "imap"), timeout=90)
        self.buffer, self.unread = b"", []
        self.ok(f"LOGIN {site.user(1)} {PASSWORD}")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def line(self, deadline):
        while b"\r\n" not in self.buffer:
            self.socket.settimeout(max(deadline - time.monotonic(), 0.001))
            data = self.socket.recv(65536)
            assert data, f"closed after {self.unread[-3:]}"
            self.buffer += data
        line, self.buffer = self.buffer.split(b"\r\n", 1)
        return line.decode()

    def ok(self, command):
        self.socket.settimeout(90)
        self.socket.sendall(f"a {command}\r\n".encode())
        lines, deadline = [], time.monotonic() + 90
        while not (line := self.line(deadline)).startswith("a "):
            lines.append(line)
        assert line.startswith("a OK"), f"{command}: {line}"
        return "\n".join([*lines, line])

    def expect(self, pattern, timeout=PROMPT_SECONDS):
        """Waits for an unsolicited response."""
        deadline = time.monotonic() + timeout
        while True:
            for index, line in enumerate(self.unread):
                if re.match(pattern, line):
                    return self.unread.pop(index)
            try:
                self.unread.append(self.line(deadline))
            except TimeoutError:
                raise AssertionError(f"no {pattern} in {self.unread}") from None


def every_event(site, watching, writing):
    with Session(site, watching) as watcher, Session(site, writing) as writer:
        watcher.ok("SELECT INBOX")
        assert '* STATUS "Sent" (MESSAGES 0 ' in watcher.ok(NOTIFY)
        site.deliver(writing, [1], message("notified"))
        watcher.expect(r"\* 1 EXISTS")
        watcher.expect(r"\* 1 FETCH \(UID \d+ RFC822.SIZE \d+\)")
        writer.ok("SELECT INBOX")
        for command, *events in [
            ("STORE 1 +FLAGS (\\Flagged)", r"\* 1 FETCH \(UID \d+ FLAGS \(\\Flagged"),
            ("CREATE Lists", r'\* LIST \(\\HasNoChildren\) "/" "Lists"$'),
            ("MOVE 1 Lists", r"\* 1 EXPUNGE", r'\* STATUS "Lists" \(MESSAGES 1 '),
            ('SETMETADATA Lists (/shared/comment "all lists")', r'\* METADATA "Lists" /shared/comment$'),
            ('SETMETADATA "" (/private/comment "mine")', r'\* METADATA "" /private/comment$'),
            ("RENAME Lists Old", r'\* LIST .* "Old" \("OLDNAME" \("Lists"\)\)'),
            ("SUBSCRIBE Old", r'\* LIST \(.*\\Subscribed\) "/" "Old"$'),
        ]:
            writer.ok(command)
            for event in events:
                watcher.expect(event)
        listed = watcher.ok('LIST "" * RETURN (METADATA (/shared/comment))')
        assert '* METADATA "Old" (/shared/comment "all lists")' in listed, listed
        writer.ok("DELETE Old")
        watcher.expect(r'\* LIST \(\\NonExistent.* "Old"$')
        watcher.ok('SETMETADATA Sent (/private/comment "written here")')
        assert "written here" in writer.ok("GETMETADATA Sent /private/comment")


def only(site, *nodes):
    """Returns when the first of `nodes` takes writes."""
    site.run_only(*nodes)

    def writes():
        try:
            with Session(site, nodes[0]) as session:
                return session.ok('SETMETADATA "" (/private/probe "x")')
        except AssertionError as error:
            assert "UNAVAILABLE" in str(error), error
            return None

    wait_for(f"a write at node {nodes[0]}", writes, 120, 0.5)


pytestmark = pytest.mark.site(users=1)


def test_every_event_through_another_node(site):
    every_event(site, 1, 2)


def test_recent_on_one_node(site):
    with Session(site, 1) as one, Session(site, 2) as two, Session(site, 3) as three:
        one.ok("CREATE Recent")
        sessions = [one, two, three]
        for session in sessions:
            session.ok("SELECT Recent")
        for turn in range(3):
            with Session(site, 1) as writer:
                writer.ok("APPEND Recent {14+}\r\nSubject: a\r\n\r\n")
            for session in sessions[turn:] + sessions[:turn]:
                session.ok("NOOP")
        for number, session in enumerate(sessions, 1):
            found = re.findall(r"\* SEARCH([ \d]*)", session.ok("SEARCH RECENT"))
            assert found == [f" {number}"], (number, found)
    for node in 1, 2, 3:
        with Session(site, node) as session:
            assert "(RECENT 0)" in session.ok("STATUS Recent (RECENT)")


def test_across_survivor_mode(site):
    """Both watchers stay connected and send nothing after NOTIFY."""
    with Session(site, 1) as at_majority, Session(site, 3) as at_survivor:
        at_majority.ok(NOTIFY)
        at_survivor.ok(NOTIFY)
        for side, nodes, watcher in (("island", (3,), at_survivor), ("trunk", (1, 2), at_majority)):
            only(site, *nodes)
            with Session(site, nodes[-1]) as writer:
                writer.ok(f"CREATE {side}")
                writer.ok("APPEND Drafts {1+}\r\nx")
                writer.ok(f'SETMETADATA Drafts (/private/{side} "x" /private/both "{side}")')
            watcher.expect(rf'\* LIST \(\\HasNoChildren\) "/" "{side}"', 50)
            watcher.expect(r'\* STATUS "Drafts" \(MESSAGES 1 ', 50)
            watcher.expect(rf'\* METADATA "Drafts" /private/{side}', 50)
        only(site, 1, 2, 3)
        for watcher, side in ((at_majority, "island"), (at_survivor, "trunk")):
            watcher.expect(rf'\* LIST \(\\HasNoChildren\) "/" "{side}"', 120)
            watcher.expect(r'\* STATUS "Drafts" \(MESSAGES 2 ', 50)
            watcher.expect(rf'\* METADATA "Drafts" /private/{side}', 50)
    site.wait_equal()
    with Session(site, 2) as reader:
        merged = reader.ok("GETMETADATA (DEPTH 1) Drafts /private")
    for entry in ('/private/both "island"', '/private/island "x"', '/private/trunk "x"'):
        assert entry in merged, merged


@pytest.mark.own_site(nodes=1, sites=2, users=1)
def test_every_event_at_another_site(site):
    every_event(site, 2, 1)
