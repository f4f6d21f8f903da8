"""Survivor mode with real processes: early takeover, a full disk, a replica that is ahead, and an outdated peer."""

import contextlib
import os
import shutil
import signal
import time

import pytest
from harness.site import GrowingSite, running_site
from harness.waiting import wait_for
from survivor import view
from testsite import alive, run_program

from replication.support import paused, wait_healthy, wait_inbox


def wait_current(site):
    wait_healthy(site)
    # A replica counts as current after its next check of the quorum.
    time.sleep(3)


def end(site, nodes, how):
    pids = [site.node(node)["pid"] for node in nodes]
    for pid in pids:
        os.kill(pid, how)
    wait_for("the end of the processes", lambda: not any(map(alive, pids)), 60)


def users_group(site):
    number = site.json("account", "list")[0]["group"]
    return next(group for group in site.groups() if group["group"] == number)


pytestmark = pytest.mark.own_mounts


@pytest.fixture
def site(nodes):
    with running_site(GrowingSite, room=4, nodes=nodes, users=1) as site:
        yield site


@pytest.mark.parametrize("nodes", [2, 3])
def test_stopped_peers(site):
    user, others, names = site.user(1), range(2, site.count + 1), []
    for how in (signal.SIGKILL, signal.SIGTERM):
        wait_current(site)
        before = site.log(1).count("early takeover")
        end(site, others, how)
        begin = time.monotonic()
        names.append(how.name)
        site.send_to(user, how.name)
        print(f"        {how.name}: mail is accepted after {time.monotonic() - begin:.1f} s", flush=True)
        wait_inbox(site, 1, user, names)
        assert site.log(1).count("early takeover") > before
        shown = view(site, 1)
        site.restart_nodes(*others)
        wait_current(site)
        assert view(site, 2) == shown, "the UIDs changed"


@pytest.mark.parametrize("nodes", [2])
def test_full_disk(site):
    user, data, saved = site.user(1), site.dir / "node-1", site.dir / "saved"
    end(site, [1], signal.SIGTERM)
    data.rename(saved)
    data.mkdir()
    run_program("mount", "-t", "tmpfs", "-o", "size=600m", "tmpfs", data)
    try:
        shutil.copytree(saved, data, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.sock"))
        site.restart(1)
        site.send_to(user, "before")
        wait_inbox(site, 1, user, ["before"])
        time.sleep(3)
        site.kill(2)
        with contextlib.suppress(OSError), (data / "filler").open("wb", buffering=0) as filler:
            while True:
                filler.write(bytes(1 << 20))
        assert shutil.disk_usage(data).free == 0
        # Longer than the interval of the index's checkpoints.
        for _ in range(9):
            wait_inbox(site, 1, user, ["before"])
            time.sleep(5)
        (data / "filler").unlink()
        site.restart(2)
        site.send_to(user, "after", node=2)
        wait_inbox(site, 2, user, ["before", "after"])
    finally:
        site.stop()
        run_program("umount", "--lazy", data)


@pytest.mark.parametrize("nodes", [4])
def test_learner_ahead(site):
    site.wait_even()
    wait_current(site)
    user, (survivor, *others) = site.user(1), users_group(site)["voters"]
    [learner] = site.members - {survivor, *others}
    with paused(site, survivor):
        site.send_to(user, "missed", node=learner)
        wait_inbox(site, learner, user, ["missed"])
        site.kill(*others)
    wait_for("the switch", lambda: site.log(learner).count("ahead of the survivor"), 90, 1)
    site.send_to(user, "forwarded", node=learner)
    wait_inbox(site, learner, user, ["forwarded"])
    site.restart_nodes(*others)
    wait_inbox(site, learner, user, ["missed", "forwarded"])


@pytest.mark.parametrize("nodes", [3])
def test_outdated_peer(site):
    # Long enough for node 3 to start and refuse node 4 first.
    site.ask(1, "setting", "set", "survivor_after", "40")
    group = users_group(site)["group"]
    site.kill(3)
    site.add()
    site.ask(1, "group", "move", "--group", group, "--from", 3, "--to", 4)
    time.sleep(3)
    site.kill(1, 2)
    site.restart(3)
    wait_for("survivor mode", lambda: "GROUP_ALONE" in site.codes(4), 120, 1)
    site.send_to(site.user(1), "alone", node=4)
    wait_inbox(site, 4, site.user(1), ["alone"])
