"""`everpost cluster restart`: nodes take up a new binary one at a time while mail flows, and tell a service manager."""

import concurrent.futures
import json
import signal
import threading

import pytest
from harness.site import http_request
from harness.waiting import wait_for

from replication.installed import NODES, InstalledCluster, deliver_until

pytestmark = [pytest.mark.site(kind=InstalledCluster), pytest.mark.story]


def test_a_single_node_restarts_only_by_force(site):
    site.start_outside()
    site.add_node()
    wait_for("readiness", site.states, 60)
    assert "--force" in site.restart_command("--yes", expect=77)["error"]["message"]
    assert site.restart_command("--yes", "--force")["outage"]
    assert site.states() == [(1, "READY=1"), (1, "RELOADING=1"), (1, "READY=1")], site.states()
    site.add_node()
    site.add_node()
    site.add_domain([1])
    site.wait_clean(timeout=180)


def test_nothing_restarts_if_a_node_would_not_start(site):
    def refused(cause):
        error = site.restart_command("--yes", expect=78)["error"]["message"]
        assert "node 3" in error and cause in error, error

    site.notices.clear()
    text = site.config(3).read_text()
    site.config(3).write_text("colour = 1\n" + text)
    refused("colour")
    site.config(3).write_text(text)
    marker = site.dir / "node-3" / "format"
    level = marker.read_text()
    marker.write_text("99\n")
    refused("format version 99")
    marker.write_text(level)
    site.program(3).unlink()
    refused("cannot execute")
    site.install(3, site.binary)
    site.restart_command("--yes", "--node", 9, expect=67)
    site.restart_command(expect=2)
    assert [node["node"] for node in site.restart_command("--dry-run")["nodes"]] == [2, 3, 1]
    assert site.states() == []


def test_nodes_take_up_a_new_binary_one_at_a_time_under_load(site):
    for number in NODES:
        site.install(number, site.binary)
        assert not site.runs_installed(number)
    done = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(deliver_until, site, done)
        try:
            result = site.restart_command("--yes")
        finally:
            done.set()
    assert not result["outage"] and all(node["restarted"] for node in result["nodes"]), result
    assert site.states() == [(node, state) for node in (2, 3, 1) for state in ("RELOADING=1", "READY=1")], site.states()
    assert all(site.runs_installed(number) for number in NODES)

    def stored():
        texts = site.messages(2, 1)
        return all(any(text.endswith(sent) for text in texts) for sent in load.result())

    assert len(load.result()) >= 3
    wait_for("every acknowledged message", stored, 60, 1)
    site.notices.clear()
    wait_for("the watchdog", lambda: all(site.notices.count((node, "WATCHDOG=1")) >= 2 for node in NODES), 30)


def request(site, number, method, path, body=None):
    """Calls the admin API of a node. Returns the status and the decoded answer."""
    headers = {"content-type": "application/json"}
    status, answer = http_request(site.admin_connection(number), method, path, body and json.dumps(body), headers)
    return status, json.loads(answer)


def test_two_nodes_never_restart_together(site):
    """As if two commands had passed their checks at the same moment."""
    boots = {number: request(site, 1, "GET", f"/v1/nodes/{number}/process")[1]["boot"] for number in (2, 3)}

    def restart(number):
        return request(site, 1, "POST", f"/v1/nodes/{number}/restart", {"boot": boots[number]})

    def have_restarted():
        with concurrent.futures.ThreadPoolExecutor() as pool:
            answers = zip(boots.values(), pool.map(restart, boots), strict=True)
        # In step, both nodes could back off each time.
        restart(2)
        return all(status == 200 and answer["boot"] != boot for boot, (status, answer) in answers)

    site.notices.clear()
    wait_for("both restarts", have_restarted, 240, 0.5)
    assert [state for _, state in site.states()] == ["RELOADING=1", "READY=1"] * 2, site.states()
    site.wait_clean(timeout=180)


def test_nothing_restarts_while_another_node_is_down(site):
    site.end(3, signal.SIGKILL)
    site.notices.clear()
    error = site.restart_command("--yes", "--node", "mx2", "--timeout", "1s", expect=75)["error"]["message"]
    assert "node 3" in error and error.endswith("everpost cluster restart --node 2"), error
    assert site.states() == []
