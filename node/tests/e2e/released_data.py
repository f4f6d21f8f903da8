"""The binary starts on data directories of a released format version, and everything in them is there.

The fixture, node/fixtures/*/data.tar.xz, is written by released_data_write.py. Node 3 holds an island that is not
merged, and node 1 holds a spooled message. Queue entries expire and old spooled mail is held, so the nodes run under
libfaketime, one hour after the fixture's time.
"""

import contextlib
import fcntl
import imaplib
import json
import signal
import tempfile
import time
from pathlib import Path

from cluster import FIXTURES, Cluster, assert_same, read_queue, run_steps
from testsite import Run, Skipped, check_stored, message, need, ok, run_program, wait_for

NODES = (1, 2, 3)
# The time at which the fixture begins, in seconds since 1970.
FIXTURE_TIME = 1_750_000_000
# The directory stores the nodes' cluster addresses, so this UDP port is fixed. It is below `testsite.BASES`.
CLUSTER_PORT = 8433
# The command's output and the keys of its rows that are compared.
DIRECTORY = {
    "domain": ("domain", "catch_all"),
    "account": ("address", "id", "group", "quota_bytes", "forwarding"),
    "alias": ("address", "targets"),
    "list": ("address", "owner", "posting", "members"),
    "route": ("domain", "route"),
    "setting": ("name", "value"),
    "node": ("node", "name", "site", "address"),
}


class FixtureCluster(Cluster):
    """A cluster at the fixture's addresses. A second one waits until the first has ended."""

    fixed_port = CLUSTER_PORT
    redb_nodes = ()

    def __init__(self, binary):
        self.port_lock = open(Path(tempfile.gettempdir()) / f"everpost-e2e-{self.fixed_port}.lock", "w")
        fcntl.flock(self.port_lock, fcntl.LOCK_EX)
        super().__init__(binary)
        self.cluster_port = self.fixed_port

    def configure(self, extra=""):
        """A node keeps the index engine of its data directory."""
        number = super().configure(extra)
        if number in self.redb_nodes or self.files(number, "index/index.redb"):
            self.config(number).write_text('index_engine = "redb"\n' + self.config(number).read_text())
        return number

    def set_clock(self, seconds):
        """Nodes that start from now on have a wall clock that shows this time now."""
        libraries = sorted(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        if not libraries:
            raise Skipped("libfaketime is not installed")
        self.node_environment = {
            "LD_PRELOAD": str(libraries[0]),
            "FAKETIME": f"{seconds - int(time.time()):+d}",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "NO_FAKE_STAT": "1",
        }

    def read_directory(self):
        return {
            noun: [{key: row[key] for key in keys} for row in self.json(noun, "list")]
            for noun, keys in DIRECTORY.items()
        }

    def files(self, node, pattern):
        return list(Path(self.node(node)["dir"]).glob(pattern))

    def close(self, keep):
        super().close(keep)
        # libfaketime leaves these behind when its process is killed.
        for pid in self.pids:
            for name in (f"faketime_shm_{pid}", f"sem.faketime_sem_{pid}"):
                Path("/dev/shm", name).unlink(missing_ok=True)
        self.port_lock.close()


def start(cluster, fixtures):
    cluster.set_clock(FIXTURE_TIME + 3600)
    cluster.start_outside()
    run_program(need("tar"), "-C", cluster.dir, "--no-same-owner", "-xJf", fixtures / "data.tar.xz")
    for _ in NODES:
        cluster.configure()
    assert (
        cluster.files(3, "islands/*.journal") and cluster.files(1, "spool/*") and cluster.files(2, "snapshots/*.snap")
    )
    for node in NODES:
        cluster.start(node)
    for node in NODES:
        cluster.wait_for_leaders(node)


def island_merges(cluster):
    wait_for("the merge", lambda: not cluster.files(3, "islands/*.journal"), 60, 0.2)
    assert cluster.files(3, "islands/*.merged")
    cluster.wait_status(3, "the end of survivor mode", lambda status: not any("alone" in of for of in status["groups"]))


def spool_drains(cluster, expected):
    cluster.wait_status(1, "an empty spool", lambda status: status["spool"] == 0)
    wait_for("the spooled message", lambda: len(read_queue(cluster)) <= len(expected["queue"]), 60, 0.2)


def mail_is_there(cluster, expected):
    spooled = expected["spooled"]
    for node in NODES:
        for address, account in expected["accounts"].items():
            found = cluster.read_mail(node, address, account["password"])
            if address == spooled["to"]:
                inbox = found["INBOX"]
                uid = max(inbox["messages"], key=int)
                check_stored(inbox["messages"].pop(uid)["text"].encode(), spooled["text"].encode())
                assert inbox["uidnext"] > int(uid) >= account["mailboxes"]["INBOX"]["uidnext"], (uid, inbox["uidnext"])
            # A merge or a delivery may raise UIDNEXT; nothing may lower it.
            for name, mailbox in account["mailboxes"].items():
                if name in found:
                    found[name]["uidnext"] = min(found[name]["uidnext"], mailbox["uidnext"])
            assert_same(found, account["mailboxes"], f"node {node}: {address}")


def pending_password_is_merged(cluster, expected):
    for node in NODES:

        def works(node=node):
            with contextlib.suppress(imaplib.IMAP4.error):
                return cluster.login(node, *expected["pending_password"]).logout()

        wait_for(f"the new password on node {node}", works, 60, 1)


def old_password_is_refused(cluster, expected):
    try:
        cluster.login(2, *expected["replaced_password"])
    except imaplib.IMAP4.error as error:
        assert "AUTHENTICATIONFAILED" in str(error), error
    else:
        raise AssertionError("a password that was replaced is accepted")


def known_keys(found, expected):
    """`found` without the JSON keys that a newer binary has added."""
    if isinstance(found, dict) and isinstance(expected, dict):
        return {key: known_keys(value, expected[key]) for key, value in found.items() if key in expected}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return list(map(known_keys, found, expected))
    return found


def directory_is_there(cluster, expected):
    for noun, rows in cluster.read_directory().items():
        missing = [row for row in expected["directory"][noun] if row not in rows]
        # A newer binary may list more settings.
        assert not missing and (noun == "setting" or len(rows) == len(expected["directory"][noun])), (missing, rows)
    for address, access in expected.get("access", {}).items():
        found = cluster.json("account", "show", address)["access"]
        assert_same({key: found[key] for key in access}, access, address)
    for command, output in expected.get("outputs", {}).items():
        assert_same(known_keys(cluster.json(*command.split()), output), output, command)


def queue_is_sent(cluster, expected):
    found = read_queue(cluster)
    # A merge converts an island's expiry to the group's time, which differs by moments.
    for key, entry in expected["queue"].items():
        if key in found and entry["recipients"] == ["island@busy.test"]:
            assert abs(found[key]["expires"] - entry["expires"]) < 60_000, (found[key], entry)
            found[key]["expires"] = entry["expires"]
    assert_same(found, expected["queue"], "queue")
    cluster.stop_deferring()
    cluster.everpost("queue", "release", "--state", "held")

    def is_empty():
        cluster.retry_queue()
        return cluster.queued() == 0

    wait_for("an empty queue", is_empty, 60, 0.5)
    sent = cluster.busy.transactions()
    assert sorted(recipients[0].decode() for recipients, _ in sent) == sorted(expected["relayed"]), sent
    for recipients, text in sent:
        assert expected["relayed"][recipients[0].decode()].replace("\r\n", "\n") in text.decode(), text


def alias_takes_mail(cluster, expected):
    alias = expected["directory"]["alias"][0]
    with cluster.smtp(2) as client:
        client.sendmail("sender@outside.test", [alias["address"]], message("new"))
    for address in alias["targets"]:
        with cluster.login(3, address, expected["accounts"][address]["password"]) as client:
            ok(client.select("INBOX"))
            uids = ok(client.uid("SEARCH", "HEADER", "X-E2E-Id", "new"))[0].split()
            uid_next = expected["accounts"][address]["mailboxes"]["INBOX"]["uidnext"]
            assert len(uids) == 1 and int(uids[0]) >= uid_next, (address, uids)


def nothing_was_repaired(cluster):
    cluster.wait_clean()
    for node in NODES:
        assert_no_repairs(cluster, node)


def assert_no_repairs(cluster, node):
    """A file that cannot be decoded is quarantined and rebuilt, which would hide a format change."""
    patterns = ("quarantine/*", "**/*.damaged", "**/*.repair", "index.damaged-*", "index.replaced-*")
    quarantined = [path for pattern in patterns for path in cluster.files(node, pattern)]
    assert not quarantined, quarantined
    errors = [check for check in cluster.status(node)["checks"] if check["severity"] == "error"]
    assert not errors, errors
    logged = [line for line in cluster.log_since(node, 0).splitlines() if " ERROR " in line]
    assert not logged, logged


def upgrade(cluster, expected):
    def read_all():
        return [cluster.read_mail(1, address, account["password"]) for address, account in expected["accounts"].items()]

    before = read_all()
    cluster.end(3, signal.SIGTERM)
    plan = cluster.json("cluster", "upgrade", "--dry-run")
    if plan["level"] < plan["target_level"]:
        code, _, error = cluster.ask(1, "cluster", "upgrade", "--yes", check=False)
        assert code == 77 and "node 3 (mx3) does not answer" in error, (code, error)
    cluster.start(3)
    cluster.wait_for_leaders(3)
    cluster.wait_clean()
    versions = cluster.json("cluster", "upgrade", "--yes")
    assert versions["level"] == versions["target_level"] > 1, versions

    def is_marked(node):
        return [path.read_text() for path in cluster.files(node, "format")] == [f"{versions['level']}\n"]

    wait_for("marked data directories", lambda: all(map(is_marked, NODES)), 30)
    cluster.end(1, signal.SIGTERM)
    cluster.start(1)
    cluster.wait_for_leaders(1)
    cluster.wait_clean()
    assert read_all() == before
    assert [worker["errors"] for worker in cluster.json("worker", "list") if worker["name"] == "feature-level"] == [0]


def main():
    run = Run(__doc__)
    run.parser.add_argument(
        "--fixtures", type=Path, default=FIXTURES, help="the directory with data.tar.xz and data.json"
    )
    fixtures = run.parse().fixtures
    expected = json.loads((fixtures / "data.json").read_text())
    with run.site(FixtureCluster) as cluster:
        pending = ("a password that was set without a quorum works", pending_password_is_merged, cluster, expected)
        steps = [
            ("the nodes start", start, cluster, fixtures),
            ("the island merges", island_merges, cluster),
            ("the spool drains", spool_drains, cluster, expected),
            ("passwords, mail, UIDs and flags are there on every node", mail_is_there, cluster, expected),
            *([pending] if "pending_password" in expected else []),
            ("a replaced password is refused", old_password_is_refused, cluster, expected),
            ("the directory is there", directory_is_there, cluster, expected),
            ("the queue is there, and is sent", queue_is_sent, cluster, expected),
            ("an alias takes new mail", alias_takes_mail, cluster, expected),
            ("the check is clean, and nothing was quarantined", nothing_was_repaired, cluster),
            ("`cluster upgrade` needs every node, and changes no mail", upgrade, cluster, expected),
        ]
        run_steps(run, steps)
    run.finish()


if __name__ == "__main__":
    main()
