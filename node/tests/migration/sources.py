"""The mail of an old server, and comparisons with it."""

import hashlib
import imaplib
import json
import os
import re

from testsite import DOMAIN, PASSWORD, need, ok, run_program

LOCATIONS = {
    "old": "maildir:~/old",
    "small": "maildir:~/small:LAYOUT=fs",
    "boxes": "mbox:~/boxes",
    "maildir": f"maildir:~/maildirs/user1@{DOMAIN}",
    "mbox": f"mbox:~/mboxes/user1@{DOMAIN}:DIRNAME=messages.mbox:INDEX=~/index"
    f":INBOX=~/mboxes/user1@{DOMAIN}/INBOX/messages.mbox",
}


def login(address, user):
    client = imaplib.IMAP4(*address, timeout=300)
    client.login(user, PASSWORD)
    return client


def names(response):
    lines = [line.decode() for line in ok(response) if line and b"\\noselect" not in line.lower()]
    return {line.split('"/" ', 1)[1].strip('"') for line in lines}


def contents(address, user):
    """For each mailbox: UIDVALIDITY, UIDNEXT, its subscription, and each message's UID, flags, date and hash."""
    found = {}
    with login(address, user) as client:
        subscribed = names(client.lsub())
        for name in names(client.list()):
            count = int(ok(client.select(f'"{name}"', readonly=True))[0])
            validity, following = (int(client.response(code)[1][0]) for code in ("UIDVALIDITY", "UIDNEXT"))
            messages = []
            for part in ok(client.uid("FETCH", "1:*", "(UID FLAGS INTERNALDATE BODY.PEEK[])")) if count else []:
                if isinstance(part, tuple):
                    flags = sorted(set(imaplib.ParseFlags(part[0])) - {b"\\Recent"})
                    uid, date = int(re.search(rb"UID (\d+)", part[0])[1]), imaplib.Internaldate2tuple(part[0])
                    messages.append((uid, flags, tuple(date), hashlib.sha256(part[1]).hexdigest()))
            assert len(messages) == count
            found[name] = validity, following, name in subscribed, messages
    return found


def assert_kept(source, copy):
    """The copy may have further empty mailboxes and subscriptions, and a higher UIDNEXT."""
    for name, (validity, following, is_subscribed, messages) in source.items():
        assert name in copy, (name, sorted(copy))
        assert copy[name][0] == validity and copy[name][1] >= following, (name, source[name][:3], copy[name][:3])
        assert copy[name][2] or not is_subscribed, f"{name} is not subscribed"
        assert copy[name][3] == messages, (name, len(messages), len(copy[name][3]), messages[:3], copy[name][3][:3])
    assert not [name for name in copy if name not in source and copy[name][3]]


def mbsync(root, address, user):
    """Synchronises the copy in `root`; its files."""
    (root / "mail").mkdir(parents=True, exist_ok=True)
    (root / "rc").write_text(
        "FSync no\n\n"
        f"IMAPStore far\nHost {address[0]}\nPort {address[1]}\nUser {user}\nPass {PASSWORD}\nSSLType None\n"
        f"AuthMechs LOGIN\nTimeout 300\n\nMaildirStore near\nPath {root}/mail/\nInbox {root}/mail/INBOX\n"
        "SubFolders Verbatim\n\nChannel all\nFar :far:\nNear :near:\nPatterns *\nCreate Near\nExpunge Both\n"
        "SyncState *\n"
    )
    run_program(need("mbsync"), "-c", root / "rc", "all", env={**os.environ, "HOME": str(root)}, timeout=900)
    return sorted(path.relative_to(root) for path in root.rglob("*") if path.parent.name in ("cur", "new"))


def run_json(site, *arguments, exit_code=0):
    return json.loads(site.expect_exit(exit_code, "--json", *arguments, timeout=1800)[0])["accounts"]


def total(account, key):
    return sum(mailbox[key] for mailbox in account["mailboxes"])


def write(root, files):
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)
    return root
