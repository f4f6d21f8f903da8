"""The console shows the nodes' versions, rolls a new one through the cluster, and stops at the first unhealthy node.

It mounts a tmpfs, so it needs root.
"""

import concurrent.futures
import os
import re
import signal
import threading
from pathlib import Path

import pytest
import timing
from console.jobs import carry_out, finish, start
from harness.cluster import Cluster
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webadmin import console
from replication.installed import NODES, InstalledCluster, deliver_until
from testsite import run_program

from installation.other_versions import renumber, version_of

PAGE = "/nodes/upgrade"
PARAMS = Parameters(released=Path)  # the binary that creates the cluster, of 0.11 or later


class Office(InstalledCluster):
    def configure(self, extra=""):
        number = super().configure(extra)
        address = self.node(number)["admin"] = f"127.0.0.1:{self.base + 1500 + number}"
        self.edit_config(number, "[listen]\n", f'[listen]\nadmin = "{address}"\n')
        return number

    def install_everywhere(self, source):
        for number in NODES:
            self.install(number, source)
        self.notices.clear()

    def release(self, step):
        version = renumber(self.binary, self.dir / "release", step)
        self.install_everywhere(self.dir / "release")
        return version

    def revive(self, number):
        """Kills a node if it runs, and starts the installed binary as a service manager would."""
        self.end(number, signal.SIGKILL)
        Cluster.start(self, number, self.program(number), NOTIFY_SOCKET=str(self.dir / f"notify-{number}"))
        self.wait_for_leaders(number)

    def restarted(self):
        return [number for number, state in self.states() if state == "RELOADING=1"]

    def shown(self):
        """Each node's running and installed version, as on the page."""
        return re.findall(r"\nmx\d\n(.*)\n(.*)", self.web.get(PAGE).expect().text)

    def update(self, **fields):
        start(self.web, PAGE, text="restart in this order", **fields)
        self.web.submit("/jobs/confirm").expect()


def has_form(web):
    return any(target == "/jobs/start" for target, _ in web.get(PAGE).expect().forms)


pytestmark = [pytest.mark.site(kind=Office), pytest.mark.story, pytest.mark.own_mounts]


def test_a_cluster_starts(site, released=PARAMS.released):
    current, site.binary = site.binary, released or site.binary
    site.start_outside()
    disk = site.dir / "node-2"
    disk.mkdir()
    run_program("mount", "-t", "tmpfs", "-o", "size=900m,mode=700", "tmpfs", disk)
    site.servers.callback(run_program, "umount", "--lazy", disk)
    site.add_nodes(len(NODES))
    site.add_domain([1])
    site.wait_clean(timeout=300)
    site.web, site.old, site.binary = console(site, "anna"), version_of(site.binary), current


@pytest.mark.skipif(not PARAMS.released, reason="needs --param released=BINARY")
def test_the_command_updates_the_release_and_a_restart_rolls_it_back(site, released=PARAMS.released):
    for binary, options in (site.binary, ["--update"]), (released, []):
        site.install_everywhere(binary)
        site.restart_command("--yes", *options)
        assert [row["version"] for row in site.json("node", "list")] == [version_of(binary)] * 3


def test_the_new_version_completes_the_job_of_the_old(site):
    site.new = site.release(1)
    start(site.web, "/nodes/show?node=1")
    carry_out(site.web).expect(200, f"node 1: serving, version {site.new}").expect(200, "all replicas agree")


def test_only_the_outdated_nodes_restart(site):
    assert site.shown() == [(site.new, site.new), (site.old, site.new), (site.old, site.new)], site.web.page.text
    assert site.web.page.text.count("Needs a restart") == 2
    site.web.submit("/jobs/start", timeout="5").expect(400, "Add a unit")
    helper = console(site, "ben", "user-admin")
    assert not has_form(helper) and site.new in helper.page.text
    site.install(3, site.binary)
    start(site.web, PAGE, text="different versions installed")
    site.install(3, site.dir / "release")
    site.update()
    finish(site.web, text="2 nodes restarted")
    assert site.restarted() == [1, 2, 3]
    assert site.shown() == [(site.new, site.new)] * 3 and not has_form(site.web)


def test_an_update_passes_through_the_node_of_the_console_while_mail_flows(site):
    site.new, done = site.release(2), threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(deliver_until, site, done)
        try:
            site.update()
            finish(site.web, text="all replicas agree")
        finally:
            done.set()
    assert site.states() == [(node, state) for node in (2, 3, 1) for state in ("RELOADING=1", "READY=1")]
    assert site.shown() == [(site.new, site.new)] * 3

    def stored():
        texts = sorted(site.messages(2, 1))
        return all(any(text.endswith(sent) for text in texts) for sent in load.result())

    assert len(load.result()) >= 3
    wait_for("every acknowledged message", stored, 60, 1)


def test_a_package_that_does_not_start_stops_at_the_first_node(site):
    bad = site.dir / "bad"
    bad.write_text('#!/bin/sh\n[ "$1" = preflight ] && echo "everpost 99.0.0 can start this node"\n')
    bad.chmod(0o755)
    site.install_everywhere(bad)
    site.update(timeout=f"{timing.limit(20)}s")
    finish(site.web, "Failed", "node 2 has not restarted")
    assert site.shown() == [(site.new, "99.0.0"), ("Unknown", "Unknown"), (site.new, "99.0.0")], site.web.page.text
    start(site.web, PAGE, "Failed", "node 2 does not answer")
    assert site.restarted() == [2]
    site.deliver(3, [1], b"Subject: meanwhile\r\n\r\nMail flows.\r\n", "lmtp")
    site.install_everywhere(site.dir / "release")
    site.revive(2)
    site.wait_clean(timeout=180)


def test_a_truncated_binary_restarts_nothing(site):
    site.release(3)
    os.truncate(site.program(3), 100_000)
    assert site.shown()[2] == (site.new, "Would not start"), site.web.page.text
    start(site.web, PAGE, "Failed", "node 3 would not start again")
    assert site.restarted() == []
    site.install(3, site.dir / "release")


def crash_once_updated(site, number):
    site.update()
    path = site.web.page.path
    wait_for("the restart", lambda: (number, "READY=1") in site.states(), 240)
    wait_for("the watch", lambda: "watching" in site.web.get(path).text.partition(f"node {number}: serving")[2], 60, 1)
    site.revive(number)
    finish(site.web, "Failed", f"node {number} has stopped and started again")


def test_a_node_that_crashes_after_its_start_stops_the_update(site):
    crash_once_updated(site, 2)
    assert site.restarted() == [2]


def test_a_repeated_update_does_not_pass_an_unhealthy_node(site):
    def impairment():
        return site.status(1)["nodes"][1].get("impairment")

    # Nodes exchange their health only from level 7.
    site.everpost("cluster", "upgrade", "--yes")
    filler = site.dir / "node-2" / "filler"
    space = os.statvfs(filler.parent)
    run_program("fallocate", "--length", space.f_bavail * space.f_frsize - (150 << 20), filler)
    wait_for("the full disk", impairment, 120, 1)
    timeout = f"{timing.limit(5)}s"
    error = site.restart_command("--update", "--yes", "--timeout", timeout, expect=75)["error"]["message"]
    assert "node 2 takes no new mail" in error, error
    assert site.restarted() == [2]
    filler.unlink()
    wait_for("the free disk", lambda: not impairment(), 120, 1)


def test_a_crash_of_the_last_node_fails_the_job(site):
    crash_once_updated(site, 1)
    assert site.restarted() == [2, 3, 1]
