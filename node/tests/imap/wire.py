"""Raw IMAP commands with literals."""

import re
import socket

import timing
from testsite import PASSWORD

# The wait for an unsolicited response: well below the minute of the periodic scan, even on a busy machine.
PROMPT_SECONDS = min(timing.limit(20), 40)


class Wire:
    """An IMAP session without a library, since imaplib sends one literal per command."""

    def __init__(self, site, node, user):
        self.socket = socket.create_connection(site.address(node, "imap"), timeout=90)
        self.lines = self.socket.makefile("rb")
        self.lines.readline()
        self.ok(f"LOGIN {site.user(user)} {PASSWORD}".encode())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.lines.close()
        self.socket.close()

    def answer(self):
        """The untagged responses, and the tagged one without its tag."""
        untagged = b""
        while not (line := self.lines.readline()).startswith(b"a "):
            assert line, f"closed after {untagged[-300:]!r}"
            size = re.search(rb"\{(\d+)\}\r\n$", line)
            untagged += line + (self.lines.read(int(size[1])) if size else b"")
        return untagged, line[2:]

    def ask(self, command):
        self.socket.sendall(b"a " + command + b"\r\n")
        return self.answer()

    def ok(self, command):
        untagged, tagged = self.ask(command)
        assert tagged.startswith(b"OK"), (command[:200], tagged)
        return untagged + tagged


def literals(texts):
    return b"".join(b" {%d+}\r\n%s" % (len(text), text) for text in texts)
