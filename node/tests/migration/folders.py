"""Changes and lists the folders of an account."""

import re

from testsite import ok

from migration.sources import names


def change(client, mailbox, ident, *command):
    """Runs a UID command on one message. Without one, deletes it."""
    ok(client.select(f'"{mailbox}"'))
    [uid] = ok(client.uid("SEARCH", "HEADER", "Message-ID", f"<{ident}@"))[0].decode().split()
    verb, *arguments = command or ("STORE", "+FLAGS", r"(\Deleted)")
    ok(client.uid(verb, uid, *arguments))
    if not command:
        ok(client.expunge())
    ok(client.select("INBOX", readonly=True))


def layout(client):
    """The messages of each mailbox that has some, with their flags."""
    found = {}
    for name in names(client.list()):
        if int(ok(client.select(f'"{name}"', readonly=True))[0]):
            for part in ok(client.fetch("1:*", "(FLAGS BODY.PEEK[HEADER.FIELDS (X-E2E-Id)])")):
                if isinstance(part, tuple):
                    flags = set(re.search(rb"FLAGS \((.*?)\)", part[0])[1].decode().split()) - {r"\Recent"}
                    found.setdefault(name, []).append(" ".join([part[1].split()[1].decode(), *sorted(flags)]))
    ok(client.select("INBOX", readonly=True))
    return {name: sorted(lines) for name, lines in found.items()}


def uses(client):
    found = (re.search(r'(\\(?:Sent|Trash|Junk|Drafts)).* "/" "?([^"]*)', line.decode()) for line in ok(client.list()))
    return sorted(match.groups() for match in found if match)
