"""The binary starts on data directories of a released format version, and everything in them is there.

The fixture, node/fixtures/*/data.tar.xz, is written by write_data.py. Node 3 holds an island that is not
merged, and node 1 holds a spooled message. Queue entries expire and old spooled mail is held, so the nodes run under
libfaketime, one hour after the fixture's time.
"""

import contextlib
import imaplib
import json
import signal

import pytest
from harness.cluster import FIXTURES, assert_same, read_queue
from harness.parameters import Parameters
from harness.waiting import wait_for
from testsite import check_stored, need, ok, run_program

from compatibility.fixture_cluster import (
    FIXTURE_TIME,
    FixtureCluster,
    assert_no_repairs,
    known_keys,
)

NODES = (1, 2, 3)
PARAMS = Parameters(fixtures=FIXTURES)  # the directory with data.tar.xz and data.json
EXPECTED = json.loads((PARAMS.fixtures / "data.json").read_text())
pytestmark = [pytest.mark.site(kind=FixtureCluster), pytest.mark.story, pytest.mark.configured_engine]


@pytest.fixture(scope="module")
def expected():
    return EXPECTED


def test_the_nodes_start(cluster, fixtures=PARAMS.fixtures):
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


def test_island_merges(cluster):
    wait_for("the merge", lambda: not cluster.files(3, "islands/*.journal"), 60, 0.2)
    assert cluster.files(3, "islands/*.merged")
    cluster.wait_status(3, "the end of survivor mode", lambda status: not any("alone" in of for of in status["groups"]))


def test_spool_drains(cluster, expected):
    cluster.wait_status(1, "an empty spool", lambda status: status["spool"] == 0)
    wait_for("the spooled message", lambda: len(read_queue(cluster)) <= len(expected["queue"]), 60, 0.2)


def test_passwords_mail_uids_and_flags_are_there_on_every_node(cluster, expected):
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


@pytest.mark.skipif("pending_password" not in EXPECTED, reason="the fixture has none")
def test_a_password_that_was_set_without_a_quorum_works(cluster, expected):
    for node in NODES:

        def works(node=node):
            with contextlib.suppress(imaplib.IMAP4.error):
                return cluster.login(node, *expected["pending_password"]).logout()

        wait_for(f"the new password on node {node}", works, 60, 1)


def test_a_replaced_password_is_refused(cluster, expected):
    try:
        cluster.login(2, *expected["replaced_password"])
    except imaplib.IMAP4.error as error:
        assert "AUTHENTICATIONFAILED" in str(error), error
    else:
        raise AssertionError("a password that was replaced is accepted")


def test_directory_is_there(cluster, expected):
    for noun, rows in cluster.read_directory().items():
        missing = [row for row in expected["directory"][noun] if row not in rows]
        # A newer binary may list more settings.
        assert not missing and (noun == "setting" or len(rows) == len(expected["directory"][noun])), (missing, rows)
    for address, access in expected.get("access", {}).items():
        found = cluster.json("account", "show", address)["access"]
        assert_same({key: found[key] for key in access}, access, address)
    for command, output in expected.get("outputs", {}).items():
        assert_same(known_keys(cluster.json(*command.split()), output), output, command)


def test_the_queue_is_there_and_is_sent(cluster, expected):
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


def test_an_alias_takes_new_mail(cluster, expected):
    alias = expected["directory"]["alias"][0]
    cluster.send_to(alias["address"], "new", node=2)
    for address in alias["targets"]:
        with cluster.login(3, address, expected["accounts"][address]["password"]) as client:
            ok(client.select("INBOX"))
            uids = ok(client.uid("SEARCH", "HEADER", "X-E2E-Id", "new"))[0].split()
            uid_next = expected["accounts"][address]["mailboxes"]["INBOX"]["uidnext"]
            assert len(uids) == 1 and int(uids[0]) >= uid_next, (address, uids)


def test_the_check_is_clean_and_nothing_was_quarantined(cluster):
    cluster.wait_clean()
    for node in NODES:
        assert_no_repairs(cluster, node)


def test_upgrade(cluster, expected):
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
