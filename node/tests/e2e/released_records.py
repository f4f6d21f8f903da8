"""The binary opens a released data directory with calendars, contacts and other records, and restores its backup.

released_records_write.py writes the fixtures. Both nodes must show what the release showed, and accept the passwords,
tokens and links that it issued. The cluster has one node, so no replica can repair what the binary fails to read.
"""

import copy
import itertools
import json
import signal
from pathlib import Path

from cluster import assert_same, run_steps
from davclient import card
from released_data import FIXTURE_TIME, assert_no_repairs, known_keys
from released_node import RELEASES, USER1, USER2, USER3, FixtureNode, read_views
from testsite import DOMAIN, PASSWORD, Run, ok, wait_for
from webadmin import ADMIN_PASSWORD, Api

# A restore leaves out deleted data, the outbox, the audit log, and what describes the old cluster.
NOT_RESTORED = (
    "audit ",
    "undelete ",
    "webmail drive/deleted",
    "target list",
    "JMAP EmailSubmission",
    "records added-groups",
    "records job-targets",
    "records removed-",
)
# It chooses new groups, frees the quota of what it leaves out, knows no logins, and restarts the expiry of held mail.
CHANGED_BY_RESTORE = {"account": ("group", "used_bytes", "last_login"), "hold": ("group", "expires")}


def assert_views(found, expected):
    for name, view in expected.items():
        if name.startswith("filter show"):
            # A newer binary may list more keys, after the released ones.
            del found[name]["values"][len(view["values"]) :]
        assert_same(known_keys(found.get(name), view), view, name)


def data_is_there(node, expected):
    assert_views(read_views(node, expected["level"]), expected["views"])


def data_is_restored(node, expected):
    found = read_views(node, expected["level"], NOT_RESTORED)
    views = {name: copy.deepcopy(view) for name, view in expected["views"].items() if not name.startswith(NOT_RESTORED)}
    for name, view in views.items():
        rows = view if isinstance(view, list) else [view]
        for row, key in itertools.product(rows, CHANGED_BY_RESTORE.get(name.split()[0], ())):
            row.pop(key, None)
    # A restore raises UIDNEXT beyond the UIDs that the old cluster may have given out after the backup.
    for name, mailbox in views["IMAP mail"].items():
        assert found["IMAP mail"][name]["uidnext"] > mailbox.pop("uidnext"), name
    assert_views(found, views)


def credentials_work(node, expected):
    node.login(1, USER1, expected["app_password"]).logout()
    node.login(1, f"imported@{DOMAIN}", PASSWORD).logout()
    # The LDAP server is down, so this takes the cached password.
    node.login(1, f"synced@{DOMAIN}", PASSWORD).logout()
    assert Api(node.address(1, "admin")[1], expected["token"]).call("GET", "/v1/domains")
    console = node.web("admin")
    console.log_in("owner", ADMIN_PASSWORD).expect()
    console.get("/tenants").expect(200, "acme")
    web = node.web()
    assert web.log_in(USER3, PASSWORD, "/account").path.startswith("/account/login/verify"), web.page.path
    web.submit("/account/login/verify", code=expected["recovery_code"]).expect()
    web.get("/account/forwarding").expect(200, USER2)
    node.web().get(expected["feed"]).expect(200, "UID:weekly")
    with node.login(1, USER2, PASSWORD) as client:
        ok(client.xatom("URLFETCH", expected["imap_url"]))
        assert b"This is Work." in client.response("URLFETCH")[1][0][1]
    if expected["level"] >= 7:
        assert node.web().get(f"/s/{expected['file_link']}?download=1").expect().html == "second"
        assert node.dav(USER2).get(node.drive(1).root + "Work/plan.txt").expect(200).body == b"second"
        node.web().get(expected["invitation"]).expect(200, f"invited@{DOMAIN}")
        node.login(1, f"former@{DOMAIN}", PASSWORD).logout()


def clients_resume(node, expected):
    client = node.dav(USER1)
    path = client.address_book + "new.vcf"
    client.put(path, card("new")).expect(201)
    changes, _ = client.sync(client.address_book, expected["sync_token"])
    assert list(changes or ()) == [path], changes
    assert node.jmap(USER1).download(expected["upload"]).expect(200).body == b"uploaded"


def timed_mail_arrives(node, subjects):
    """`subjects` has the user who gets each message a day after the fixture's time."""

    def count(subject):
        with node.imap(1, subjects[subject], select="INBOX") as client:
            return len(ok(client.search(None, "SUBJECT", subject))[0].split())

    assert not any(map(count, subjects))
    node.end(1, signal.SIGTERM)
    node.set_clock(FIXTURE_TIME + 86400 + 3600)
    node.start(1)
    node.wait_for_leaders(1)
    for subject in subjects:
        wait_for(f"one message {subject!r}", lambda subject=subject: count(subject) == 1, 60, 0.3)


def restore(node, fixtures):
    node.unpack(fixtures / "backup.tar.xz")
    node.add_node(mailbox_groups=1)
    node.everpost("backup", "verify", "--from", node.dir / "backup")
    node.everpost("backup", "restore", "--from", node.dir / "backup", "--yes", timeout=240)


def main():
    run = Run(__doc__)
    run.parser.add_argument("--fixtures", type=Path, default=RELEASES[-1], help="the directory with records.json")
    fixtures = run.parse().fixtures
    expected = {"level": 6} | json.loads((fixtures / "records.json").read_text())
    timed = {"Snoozed": 1, "Reminder": 1} if expected["level"] >= 7 else {}
    with run.site(FixtureNode) as node:
        steps = [
            ("the node starts", node.open, fixtures),
            ("mail, calendars, contacts and records are there", data_is_there, node, expected),
            ("passwords, tokens and links work", credentials_work, node, expected),
            ("a sync token and an upload are still valid", clients_resume, node, expected),
            ("nothing was quarantined", assert_no_repairs, node, 1),
            ("timed mail arrives when it is due", timed_mail_arrives, node, {"Scheduled": 2, **timed}),
        ]
        run_steps(run, steps)
    with run.site(FixtureNode) as node:
        steps = [
            ("the backup is restored into a new cluster", restore, node, fixtures),
            ("mail, calendars, contacts and records are restored", data_is_restored, node, expected),
            ("restored passwords, tokens and links work", credentials_work, node, expected),
            *([("restored snoozes and reminders fall due", timed_mail_arrives, node, timed)] if timed else []),
        ]
        run_steps(run, steps)
    run.finish()


if __name__ == "__main__":
    main()
