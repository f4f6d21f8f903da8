"""Mail of which one node has the last copy, or that one node cannot place, is not lost.

Each story has a cluster of its own.
"""

import os
import shutil
import signal
import time
from pathlib import Path

import pytest
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, alive, need, run_program

from replication.support import ident, inbox, paused, wait_inbox

THEIRS = f"theirs@{DOMAIN}"
pytestmark = pytest.mark.own_site(users=2)


def test_corrupt_log(site):
    """A lost node returns with a corrupt log, and with an index that lacks the last two messages."""
    user, directory = site.user(1), Path(site.node(1)["dir"])
    site.send_to(user, "before")
    site.wait_equal()
    with paused(site, 3):
        site.ask(1, "account", "add", THEIRS, "--password", PASSWORD)
        site.send_to(THEIRS, "for-them")
        site.send_to(user, "indexed")
        pid = site.node(1)["pid"]
        os.kill(pid, signal.SIGTERM)
        wait_for("the end of node 1", lambda: not alive(pid), 60)
        shutil.copytree(directory / "index", site.dir / "index")
        site.restart(1)
        wait_inbox(site, 1, user, ["before", "indexed"])
        for name in ("by-hand", "by-node-2"):
            site.send_to(user, name)
        wait_inbox(site, 1, user, ["before", "indexed", "by-hand", "by-node-2"])
        site.kill(1, 2)
    shutil.rmtree(directory / "index")
    (site.dir / "index").rename(directory / "index")
    # What can still be read of a log is merged, so nothing of it is left.
    for segment in (directory / "log").glob("*.seg"):
        segment.write_bytes(bytes(segment.stat().st_size))
    site.ask(3, "cluster", "recover", "--yes")
    site.restart(1, timeout=120)

    wait_inbox(site, 3, user, ["before", "indexed"])
    wait_inbox(site, 3, THEIRS, ["for-them"])
    wait_for("the health check", lambda: "MAIL_SALVAGED" in site.codes(1), 90, 1)
    files = {ident(path.read_bytes()): path for path in (directory / "salvaged").iterdir()}
    assert sorted(files) == ["by-hand", "by-node-2"], files

    # The advice of the health check.
    url = f"smtp://{site.node(3)['smtp']}/localhost"
    run_program(need("curl"), "--noproxy", "*", url, "--mail-rcpt", user, "--upload-file", files["by-hand"])
    wait_inbox(site, 3, user, ["before", "indexed", "by-hand"])
    files["by-hand"].unlink()

    site.restart(2, timeout=120)
    wait_for("the end of the warning", lambda: not {"MAIL_SALVAGED", "NOT_HANDED_IN"} & site.codes(1), 90, 1)
    assert not files["by-node-2"].exists()
    wait_inbox(site, 3, user, ["before", "indexed", "by-hand", "by-hand", "by-node-2"])


def test_list_member(site):
    """A survivor expands a list whose member was created without it."""
    owner, member, everyone = site.user(1), site.user(2), f"all@{DOMAIN}"
    site.ask(1, "list", "add", everyone, "--owner", owner, "--post", "anyone", owner, member)
    site.ask(1, "account", "remove", member, "--yes")
    site.wait_equal()
    with paused(site, 3):
        site.ask(1, "account", "add", member, "--password", PASSWORD)
        site.kill(1, 2)
    wait_inbox(site, 3, owner, [])
    wait_for("survivor mode", lambda: sum("alone" in group for group in site.status(3)["groups"]) == 4, 60, 1)
    site.send_to(everyone, "to-all", node=3)
    assert len(inbox(site, 3, owner)) == 1, "the owner got a report"
    site.restart_nodes(1, 2)

    def has_arrived():
        site.ask(1, "queue", "retry", "--all", check=False)
        return inbox(site, 1, member)

    assert [ident(text) for text in wait_for("the member's copy", has_arrived, 90, 2)] == ["to-all"]
    wait_inbox(site, 1, owner, ["to-all"])


def test_last_body(site):
    """The voters lack a message body and do not know it yet, while the node that has it is removed."""
    site.send_to(site.user(1), "last")
    wait_for("three files", lambda: all(site.blob_files(node) for node in (1, 2, 3)), 60, 0.5)
    site.ask(1, "node", "drain", 3, "--force", "--yes", "--no-wait")

    def has_no_vote():
        return all(sorted(group["voters"]) == [1, 2] for group in site.json("group", "list"))

    wait_for("two voters", has_no_vote, 90, 0.5)
    # The voters verify their blobs once after the change.
    time.sleep(8)
    for node in (1, 2):
        for path in site.blob_files(node).values():
            path.unlink()
    site.ask(1, "node", "remove", 3, "--yes")
    wait_for("the files of the handed over copies", lambda: site.blob_files(1) and site.blob_files(2), 40, 0.5)
    wait_inbox(site, 1, site.user(1), ["last"])


@pytest.mark.own_site(users=2, sites=3, nodes=1)
def test_forced_removal(site):
    """`account remove --force` just after the account's site went silent, without a mirror and with one."""
    accounts = {account["site"]: account["address"] for account in site.json("account", "list")}
    address = accounts["site-2"]
    site.send_to(address, "mirrored", node=2)

    def refused(exit_code, words):
        code, _, told = site.ask(1, "account", "remove", address, "--force", "--yes", check=False)
        assert code == exit_code and words in told, (code, told)

    site.kill(2)
    time.sleep(8)
    refused(75, "may be restarting")
    site.restart(2)
    site.ask(1, "mirror", "set", "--site", "site-2", "--at", "site-1")

    def is_current():
        return all(mirror["state"] == "current" for mirror in site.json("mirror", "list"))

    wait_for("the mirror", is_current, 90, 1)
    site.kill(2)
    time.sleep(8)
    refused(77, "everpost site fail-over site-2")
    site.ask(1, "site", "fail-over", "site-2", "--yes")
    wait_inbox(site, 1, address, ["mirrored"])
    site.ask(1, "account", "remove", address, "--force", "--yes")
