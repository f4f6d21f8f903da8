"""`everpost cluster restart`: nodes take up a new binary one at a time while mail flows, and tell a service manager."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import shutil
import signal
import smtplib
import socket
import threading
import time

from cluster import Cluster, run_steps
from testsite import DOMAIN, Run, fetch_all, message, wait_for

NODES = (1, 2, 3)


class Machines(Cluster):
    """Each node has a binary and a notification socket of its own."""

    def __init__(self, binary):
        super().__init__(binary)
        self.notices = []

    def program(self, number):
        return self.dir / f"everpost-{number}"

    def install(self, number, source):
        """Replaces the file as a package manager does."""
        shutil.copy(source, self.dir / "new")
        os.rename(self.dir / "new", self.program(number))

    def start(self, number):
        self.install(number, self.binary)
        listener = self.servers.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        listener.bind(str(self.dir / f"notify-{number}"))

        def receive():
            with contextlib.suppress(OSError):
                while True:
                    self.notices.append((number, listener.recv(1000).decode().splitlines()[0]))

        threading.Thread(target=receive, daemon=True).start()
        super().start(number, self.program(number), NOTIFY_SOCKET=listener.getsockname(), WATCHDOG_USEC="2000000")

    def runs_installed(self, number):
        return os.path.samefile(f"/proc/{self.node(number)['pid']}/exe", self.program(number))

    def states(self):
        return [notice for notice in self.notices if notice[1] in ("READY=1", "RELOADING=1", "STOPPING=1")]

    def restart_command(self, *options, expect=0):
        code, out, err = self.ask(1, "--json", "cluster", "restart", *options, check=False, timeout=600)
        assert code == expect, f"exit {code}\n{out}{err}"
        return json.loads(out)


def a_single_node_restarts_only_by_force(site):
    site.start_outside()
    site.add_node()
    wait_for("readiness", site.states, 60)
    assert "--force" in site.restart_command("--yes", expect=77)["error"]["message"]
    assert site.restart_command("--yes", "--force")["outage"]
    assert site.states() == [(1, "READY=1"), (1, "RELOADING=1"), (1, "READY=1")], site.states()
    site.add_node()
    site.add_node()
    site.everpost("domain", "add", DOMAIN)
    site.add_users([1])
    site.wait_clean(timeout=180)


def nothing_restarts_if_a_node_would_not_start(site):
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


def deliver_until(site, done):
    """Like a sender that knows all MX hosts, and tries each once. Returns the acknowledged messages."""
    sent = []
    while not done.is_set():
        text, errors = message(f"restart-{len(sent)}"), []
        for number in NODES:
            try:
                site.deliver((number + len(sent)) % 3 + 1, [1], text, "lmtp")
                break
            except (OSError, smtplib.SMTPException) as error:
                errors.append(error)
        assert len(errors) < 2, f"two nodes failed to take one message: {errors}"
        sent.append(text)
        time.sleep(0.1)
    return sent


def nodes_take_up_a_new_binary_one_at_a_time_under_load(site):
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
        with site.imap(2, 1, select="INBOX") as client:
            texts = [text for _, text in fetch_all(client)]
        return all(any(text.endswith(sent) for text in texts) for sent in load.result())

    assert len(load.result()) >= 3
    wait_for("every acknowledged message", stored, 60, 1)
    site.notices.clear()
    wait_for("the watchdog", lambda: all(site.notices.count((node, "WATCHDOG=1")) >= 2 for node in NODES), 30)


def request(site, number, method, path, body=None):
    """Calls the admin API of a node. Returns the status and the decoded answer."""
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(site.dir / f"node-{number}" / "admin.sock"))
    with contextlib.closing(connection):
        connection.request(method, path, body and json.dumps(body), {"content-type": "application/json"})
        response = connection.getresponse()
        return response.status, json.load(response)


def two_nodes_never_restart_together(site):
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


def nothing_restarts_while_another_node_is_down(site):
    site.end(3, signal.SIGKILL)
    site.notices.clear()
    error = site.restart_command("--yes", "--node", "mx2", "--timeout", "1s", expect=75)["error"]["message"]
    assert "node 3" in error and error.endswith("everpost cluster restart --node 2"), error
    assert site.states() == []


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(Machines) as site:
        if site:
            cases = (
                a_single_node_restarts_only_by_force,
                nothing_restarts_if_a_node_would_not_start,
                nodes_take_up_a_new_binary_one_at_a_time_under_load,
                two_nodes_never_restart_together,
                nothing_restarts_while_another_node_is_down,
            )
            run_steps(run, [(case.__name__.replace("_", " "), case, site) for case in cases])
    run.finish()


if __name__ == "__main__":
    main()
