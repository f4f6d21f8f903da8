"""Each problem gives one alert and one all-clear at Debian's Postfix and at a webhook, with the default timing.

The scenarios mostly wait, and each has a cluster of its own, so `-n 8` runs them side by side. Needs root.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import time

import pytest
import timing
from harness.certificates import server_context
from harness.cluster import Cluster
from harness.messages import parse
from harness.mocks import HttpHandler, TcpServer
from harness.waiting import wait_for
from outside import NameServer, Postfix
from testsite import DOMAIN, message, ok, run_program

SECRET = "t0ken@in-the-path"
OPERATOR = "anna@postfix.test"
PROMISE_SECONDS = 120
# Longer than a new coordinator takes to send what it thinks is due.
QUIET_SECONDS = 70
# The coordinator notes a sent alert within this time. If it is killed earlier, the alert is repeated.
NOTING_SECONDS = timing.limit(5)
HEARTBEAT_SECONDS = 60


class Handler(HttpHandler):
    def do_POST(self):
        payload = json.loads(self.read_body())
        self.server.attempts.append(time.monotonic())
        if self.server.status is None:
            try:
                self.rfile.read()
            finally:
                self.server.was_abandoned = True
            return
        if (self.server.status, self.path, self.headers["Content-Type"]) == (200, f"/{SECRET}", "application/json"):
            self.server.payloads.append(payload)
        self.reply(self.server.status)

    def do_GET(self):
        self.server.attempts.append(time.monotonic())
        self.reply(self.server.status)


class Receiver(TcpServer):
    """A webhook or a heartbeat monitor. With `status = None` it never answers."""

    def __init__(self, site, tls):
        super().__init__(Handler, tls=server_context(*site.authority.issue("chat.test")) if tls else None)
        self.status, self.attempts, self.payloads = 200, [], []
        self.was_abandoned = False
        self.url = f"{'https' if tls else 'http'}://chat.test:{self.port}/{SECRET}"
        site.servers.callback(self.close)


def events(texts):
    return sorted(re.findall(r"(?:WARNING|ERROR|REMINDER|RESOLVED) [A-Z_]+(?: \(node \d+\))?", "\n".join(texts)))


class AlertingSite(Cluster):
    def prepare(self, nodes, small_disks=False):
        self.expected = []
        self.variables = {"EVERPOST_RELAY__CA": str(self.authority.certificate)}
        zone = ["postfix MX 10 mx.postfix", "mx.postfix A 127.0.2.1", "chat A 127.0.0.1"]
        self.servers.enter_context(NameServer(self, zone))
        for number in range(1, nodes + 1):
            # The share of free space on the machine's own disk must not raise an alert.
            disk = self.dir / f"node-{number}"
            disk.mkdir()
            run_program("mount", "-t", "tmpfs", "-o", f"size={'800m' if small_disks else '8g'},mode=700", "tmpfs", disk)
            self.servers.callback(run_program, "umount", "--lazy", disk)
            self.add_node()
        self.postfix = Postfix(self, "mx.postfix.test", ["postfix.test"], "127.0.2.1", ["anna"])
        self.servers.enter_context(self.postfix)
        self.webhook = Receiver(self, tls=True)
        self.set("dns.check", "off")
        self.add_domain([1, 2])
        self.set("postmaster", self.user(1))
        if nodes > 1:
            self.wait_clean(timeout=180)
        else:
            self.set("alerts.ignore", "few_copies")
        assert self.everpost("alert", "test", check=False)[0] == 67
        self.set("alerts.to", f"{OPERATOR}; {self.user(1)}")
        self.set("alerts.webhook", self.webhook.url)

    def set(self, name, value, check=True):
        return self.everpost("setting", "set", name, value, check=check)

    def inbox(self, user, node=1):
        return [parse(raw) for raw in self.messages(node, user)]

    def mailed(self):
        return events(parse(raw).get_content() for raw in self.postfix.mail("anna"))

    def posted(self):
        return events(payload["text"] for payload in self.webhook.payloads)

    def expect(self, *new):
        """Waits until Postfix and the webhook have these events, besides the earlier ones and no others."""
        self.expected, begun = sorted([*self.expected, *new]), time.monotonic()
        with contextlib.suppress(TimeoutError):
            wait_for(new, lambda: self.mailed() == self.posted() == self.expected, PROMISE_SECONDS, 1)
        assert self.mailed() == self.posted() == self.expected, (self.mailed(), self.expected, self.webhook.payloads)
        print(f"        {', '.join(new)} after {time.monotonic() - begun:.0f} s", flush=True)

    def expect_silence(self):
        time.sleep(QUIET_SECONDS)
        assert self.mailed() == self.posted() == self.expected, (self.mailed(), self.expected, self.webhook.payloads)

    def fill(self, number):
        disk = self.dir / f"node-{number}"
        with open(disk / "ballast", "wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - (100 << 20))


pytestmark = pytest.mark.own_site(kind=AlertingSite)


def test_killed_nodes(site):
    site.prepare(3)
    monitor = Receiver(site, tls=False)
    site.set("alerts.heartbeat", monitor.url)
    wait_for("a heartbeat", lambda: monitor.attempts, 60, 1)
    site.end(1, signal.SIGKILL)
    site.deliver(2, [2], message("under-replicated"))
    site.expect("WARNING NODE_UNREACHABLE (node 1)")
    # Node 3 takes over as a survivor, and reports the lost quorum by raising the first alert to an error.
    time.sleep(NOTING_SECONDS)
    site.end(2, signal.SIGKILL)
    monitor.attempts.clear()
    cleared = time.monotonic()
    site.expect("WARNING NODE_UNREACHABLE (node 2)", "ERROR NODE_UNREACHABLE (node 1)")
    if timing.IS_QUIET:
        assert 1 <= len(monitor.attempts) <= 2, monitor.attempts
    wait_for("the survivor's heartbeat", lambda: monitor.attempts, HEARTBEAT_SECONDS, 1)
    assert len(monitor.attempts) <= 2 + (time.monotonic() - cleared) // HEARTBEAT_SECONDS, monitor.attempts
    wait_for("both alerts in the survivor's inbox", lambda: len(site.inbox(1, node=3)) >= 2, 30, 1)
    site.start(1)
    site.start(2)
    site.expect("RESOLVED NODE_UNREACHABLE (node 1)", "RESOLVED NODE_UNREACHABLE (node 2)")
    site.expect_silence()
    assert events(mail.get_content() for mail in site.inbox(1)) == site.expected


def test_frozen_node_and_power_cut(site):
    site.prepare(3)
    time.sleep(20)
    site.children[1].send_signal(signal.SIGSTOP)
    site.expect("WARNING NODE_UNREACHABLE (node 1)")
    site.children[1].send_signal(signal.SIGCONT)
    site.expect("RESOLVED NODE_UNREACHABLE (node 1)")
    time.sleep(NOTING_SECONDS)
    for number in (1, 2, 3):
        site.end(number, signal.SIGKILL)
    site.start(3)
    site.expect("ERROR NODE_UNREACHABLE (node 1)", "WARNING NODE_UNREACHABLE (node 2)")
    site.expect_silence()


def test_full_disks(site):
    site.prepare(3, small_disks=True)
    site.fill(1)
    site.expect("ERROR DISK_LOW (node 1)")
    wait_for("the alert in the inbox", lambda: site.inbox(1, node=2), 60, 1)
    site.fill(2)
    site.fill(3)
    site.expect("ERROR DISK_LOW (node 2)", "ERROR DISK_LOW (node 3)")
    for number in (1, 2, 3):
        (site.dir / f"node-{number}/ballast").unlink()
    site.expect(*(f"RESOLVED DISK_LOW (node {number})" for number in (1, 2, 3)))
    site.expect_silence()


def test_failed_backup(site):
    site.prepare(1)
    target = site.dir / "not-mounted"
    site.set("backup.target", target)
    site.expect("WARNING BACKUP_FAILED")
    time.sleep(NOTING_SECONDS)
    site.end(1, signal.SIGKILL)
    site.start(1)
    site.expect_silence()
    site.set("alerts.remind_after", "80s")
    site.expect("REMINDER BACKUP_FAILED")
    site.set("alerts.remind_after", "never")
    target.mkdir()
    site.everpost("backup", "create")
    site.expect("RESOLVED BACKUP_FAILED")
    site.expect_silence()


def test_bad_input(site):
    site.prepare(1)
    for name, value, code in [
        ("to", "anna", 2),
        ("to", ",", 2),
        ("to", site.user(9), 67),
        ("ignore", "DISK_FULL", 2),
        ("webhook", f"chat.test/{SECRET}", 2),
        ("webhook", f"https://chat.test:99999/{SECRET}", 2),
        ("heartbeat", f"https://me:p/w@chat.test/{SECRET}", 2),
    ]:
        result = site.set(f"alerts.{name}", value, check=False)
        assert result[0] == code and SECRET not in str(result), result
    assert site.everpost("alert", "test").count("accepted") == 3
    (test,) = map(parse, wait_for("the test alert", lambda: site.postfix.mail("anna"), 30))
    assert test["Subject"] == site.inbox(1)[0]["Subject"] == f"[Everpost {DOMAIN}] TEST"
    assert f"d={DOMAIN}" in test["DKIM-Signature"]
    assert [list(payload) for payload in site.webhook.payloads] == [["text"]]
    site.webhook.status = 500
    failed = site.everpost("alert", "test", check=False)
    assert failed[0] == 1 and "500" in failed[1], failed

    site.webhook.status, site.webhook.attempts = None, []
    site.everpost("setting", "clear", "alerts.ignore")
    (hanging,) = wait_for("the webhook's request", lambda: site.webhook.attempts, PROMISE_SECONDS)
    site.deliver(1, [2], message("meanwhile"))
    wait_for("the alert by mail", site.mailed, 10)
    assert time.monotonic() - hanging < timing.limit(10)
    assert not site.webhook.was_abandoned, "the mail has waited for the webhook's timeout"
    site.webhook.status = 503
    time.sleep(90)
    if not timing.IS_QUIET:
        wait_for("the third attempt", lambda: len(site.webhook.attempts) >= 3, 30, 1)
    assert 3 <= len(site.webhook.attempts) <= 4, site.webhook.attempts
    site.set("alerts.webhook_format", "json")
    time.sleep(timing.limit(12))
    site.webhook.status = 200
    site.expect("WARNING FEW_COPIES")
    (alert,) = site.webhook.payloads[-1]["alerts"]
    assert (alert["code"], alert["state"], alert["severity"]) == ("FEW_COPIES", "firing", "warning"), alert
    shown = [site.json("setting", "list"), site.json("worker", "list"), site.everpost("--json", "audit")]
    assert SECRET not in str([shown, failed, site.log_since(1, 0)])


def test_filling_mailbox(site):
    def expect(*percents):
        def warned():
            return re.findall(r"is (\d+)% full", str([mail["Subject"] for mail in site.inbox(2)]))

        wait_for(f"warnings at {percents}", lambda: warned() == [str(percent) for percent in percents], 100, 3)

    site.prepare(1)
    site.everpost("account", "quota", site.user(2), 1_000_000)
    site.deliver(1, [2], message("most", 820_000))
    expect(82)
    site.end(1, signal.SIGKILL)
    site.start(1)
    time.sleep(QUIET_SECONDS)
    site.deliver(1, [2], message("more", 140_000))
    expect(82, 96)
    with site.imap(1, 2, select="INBOX") as client:
        ok(client.store("1", "+FLAGS", "\\Deleted"))
        ok(client.expunge())
    time.sleep(QUIET_SECONDS)
    site.deliver(1, [2], message("again", 700_000))
    expect(82, 96, 84)


def test_failing_destination(site):
    site.prepare(1)
    monitor = Receiver(site, tls=False)
    monitor.status = 404
    site.set("alerts.heartbeat", monitor.url)
    wait_for("seven failures", lambda: len(monitor.attempts) >= 7, 420, 1)
    assert not site.posted()
    site.expect("WARNING ALERTS_FAILING")
    assert "404" in site.webhook.payloads[-1]["text"] and SECRET not in str(site.webhook.payloads)
    monitor.status = 200
    site.expect("RESOLVED ALERTS_FAILING")


def test_no_destination(site):
    site.prepare(1)
    for name, is_last in ("alerts.to", False), ("alerts.webhook", True):
        site.everpost("setting", "clear", name)
        for command in ["status"], ["daily-report", "show", "--today"]:
            text = site.everpost(*command, check=False)[1]
            assert text and ("alerts.to" in text) == is_last, text
