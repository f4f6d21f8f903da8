"""Backup commands and their catalogs."""

import json

from testsite import message, ok


def backup(site, *arguments):
    return site.json("backup", *arguments)


def refused(site, code, text, *arguments):
    site.expect_exit(code, "backup", *arguments, error=str(text))


def fill(site, user, mailbox, count, size=500):
    """Appends messages with MULTIAPPEND."""
    with site.imap(1, user, timeout=300) as client:
        client.create(mailbox)
        for start in range(0, count, 100):
            texts = [message(f"{mailbox}-{n}", size) for n in range(start, min(count, start + 100))]
            literals = b"".join(b" {%d+}\r\n%s" % (len(text), text) for text in texts)
            ok(client.xatom("APPEND", mailbox.encode() + literals))


def catalog(target, name):
    return json.loads((target / "catalog" / name[:2] / f"{name}.json").read_bytes())


def mailboxes(target, snapshot, address):
    account = catalog(target, catalog(target, snapshot["index"])["accounts"][address])
    return {
        mailbox["info"]["name"]: [entry for page in mailbox["pages"] for entry in catalog(target, page)]
        for mailbox in account["mailboxes"]
    }
