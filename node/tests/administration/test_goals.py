"""Whatever breaks, `status` names the goal that fails within two minutes, and an alert goes out.

Each way breaks a cluster of its own, and they mostly wait, so `-n 8` runs them side by side. Needs root.
"""

import contextlib
import os
import resource
import shutil
import signal
import smtplib
import time
from pathlib import Path

import pytest
from harness.certificates import server_context
from harness.mocks import TcpServer
from harness.site import running_site
from harness.waiting import NotYet, wait_for
from testsite import DOMAIN

from .watched import FAR_DOMAINS, FAR_HOST, FarServer, WatchedSite

NAMED_SECONDS = 120
ALERT_SECONDS = 90


@pytest.fixture
def site():
    """The mark `own_site` would give all ways one cluster."""
    with running_site(WatchedSite) as site:
        site.silent, site.keep_trying = [], lambda: None
        yield site


def scanner(action, *options):
    return lambda site: site.add_scanner(action, *options)


def firewall(service, action):
    return lambda site: site.servers.enter_context(site.firewall(2, service, action))


def policy(*arguments):
    return lambda site: site.everpost("filter", "set", *arguments)


def write_to_all(site):
    for domain in FAR_DOMAINS[:3]:
        site.submit(f"pat@{domain}")


def refusal(command, reply):
    def refuse(site):
        site.far.replies[command] = reply
        write_to_all(site)

    return refuse


def strict_domain_loses_a_node(site):
    """The domain has no postmaster, who usually gets the probe."""
    site.everpost("setting", "clear", "postmaster")
    site.everpost("storage", "set", DOMAIN, "--durability", "strict")
    site.kill(3)


def fill_all_disks(site):
    for number in site.running():
        directory = site.node(number)["dir"]
        with open(f"{directory}/ballast", "wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(directory).free - (20 << 20))


def exhaust_descriptors(site):
    """The node keeps what it has open, and its admin socket takes no more connections either."""
    resource.prlimit(site.node(2)["pid"], resource.RLIMIT_NOFILE, (3, 3))
    site.silent = [2]


def lose_the_quorum(site):
    site.set("survivor_after", "never")
    site.kill(2, 3)


def delete_message_files(site):
    for user in (1, 2):
        site.send_to(site.user(user), f"doomed-{user}")

    def files(number):
        return list(Path(site.node(number)["dir"], "blobs").rglob("*.eml*"))

    wait_for("the files", lambda: all(len(files(number)) >= 2 for number in site.running()), 60)

    site.kill(1, 2, 3, how=signal.SIGTERM)
    for number in (1, 2, 3):
        for file in files(number):
            file.unlink()
        site.start(number)


def freeze_a_node(site):
    os.kill(site.node(3)["pid"], signal.SIGSTOP)
    site.silent = [3]


def relay_refuses_the_login(site):
    certificate, key = site.authority.issue("relay.test")
    replies = {"AUTH": "535 5.7.8 Authentication credentials invalid"}
    context = server_context(certificate, key)
    relay = site.serve(TcpServer(FarServer, FAR_HOST, tls=context, replies=replies, accepted=0))
    password = site.dir / "password"
    password.write_text("outdated\n")

    route = f"smtps://office@{FAR_HOST}:{relay.port}"
    site.everpost("route", "set", "*", route, "--password-file", password, "--certificate", certificate)
    site.submit(f"pat@{FAR_DOMAINS[0]}")


def block_port_25(site):
    site.far.close()
    write_to_all(site)


def break_dns(site):
    site.has_dns = False
    write_to_all(site)


def scanner_defers_submissions(site):
    site.add_scanner("soft reject", "--direction", "outbound")

    def submit():
        with contextlib.suppress(smtplib.SMTPDataError):
            site.submit(f"pat@{FAR_DOMAINS[0]}")

    site.keep_trying = submit


def schedule_backups(site):
    target = site.dir / "backups"
    target.mkdir()
    site.set("backup.target", target)
    wait_for("the first backup", lambda: site.status(1).get("backup", {}).get("last"), 120, 1)
    site.wait_until_ok()
    site.webhook.texts.clear()
    return target


def unmount_the_backups(site):
    target = schedule_backups(site)
    target.rename(site.dir / "unmounted")
    target.mkdir()


def corrupt_the_backups(site):
    site.send_to(site.user(1), "backed-up")
    for file in schedule_backups(site).rglob("*"):
        if file.is_file() and file.stat().st_size > 600:
            with open(file, "r+b") as opened:
                opened.seek(300)
                opened.write(b"rot")
    assert site.everpost("backup", "verify", check=False)[0] != 0


# The name, the goal that fails, how to break it, and what the status then quotes.
# No check knows the cause of those that are marked `unforeseen`.
WAYS = [
    ("unforeseen-scanner_defers", "receive", scanner("soft reject"), "cannot be scanned now"),
    ("unforeseen-scanner_rejects", "receive", scanner("reject"), "550"),
    ("unforeseen-scanner_discards", "receive", scanner("discard"), "discards"),
    ("scanner_hangs", "receive", scanner(None, "--on-failure", "defer", "--timeout", "5s"), "cannot be scanned now"),
    ("unforeseen-policy_refuses", "receive", policy("refuse", "0"), DOMAIN),
    ("unforeseen-smtp_hangs", "receive", firewall("smtp", "hang"), "node 2 does not serve clients on smtp"),
    ("unforeseen-smtp_dropped", "receive", firewall("smtp", "drop"), "no answer"),
    ("unforeseen-descriptors", "receive", exhaust_descriptors, "node 2"),
    ("strict_domain", "receive", strict_domain_loses_a_node, "strict durability"),
    ("full_disks", "receive", fill_all_disks, "DISK_LOW"),
    ("unforeseen-imap_hangs", "read", firewall("imap", "hang"), "imap"),
    ("unforeseen-pop3_rejected", "read", firewall("pop3", "reject with tcp reset"), "pop3"),
    ("quorum_lost", "read", lose_the_quorum, "GROUP_NO_LEADER"),
    ("files_deleted", "read", delete_message_files, f"@{DOMAIN}, INBOX"),
    ("block_list", "send", refusal("RCPT", "554 5.7.1 Client host [192.0.2.7] blocked using Spamhaus"), "Spamhaus"),
    ("authentication", "send", refusal("DATA", "550 5.7.515 Access denied, sending domain"), "SPF, DKIM or DMARC"),
    ("unforeseen-all_bounces", "send", refusal("DATA", "554 5.7.0 Not today"), "Not today"),
    ("relay_login", "send", relay_refuses_the_login, "refuses our login"),
    ("port_25_blocked", "send", block_port_25, "no connection"),
    ("dns_broken", "send", break_dns, "DNS"),
    ("unforeseen-submission_hangs", "send", firewall("submission", "hang"), "submission"),
    ("unforeseen-outbound_scanner", "send", scanner_defers_submissions, "does not accept mail from users"),
    ("node_killed", "copies", lambda site: site.kill(3), "NODE_UNREACHABLE"),
    ("node_frozen", "copies", freeze_a_node, "NODE_UNREACHABLE"),
    ("backups_unmounted", "restore", unmount_the_backups, "BACKUP_MISSING"),
    ("backups_corrupt", "restore", corrupt_the_backups, "BACKUP_CORRUPT"),
]


def names_goal(site, goal, quoted):
    site.keep_trying()
    for number in set(site.running()) - set(site.silent):
        text = site.ask(number, "status")
        if f"{goal} FAILING" not in text or quoted not in text or ": OK (" in text:
            raise NotYet(text)
    return True


@pytest.mark.parametrize(("goal", "way", "quoted"), [pytest.param(*row, id=name) for name, *row in WAYS])
def test_a_failing_goal_is_named_on_every_node_and_alerts(site, goal, way, quoted, record_property):
    site.prepare(disk="2g")

    way(site)
    begun = time.monotonic()
    wait_for(f"the goal {goal}", lambda: names_goal(site, goal, quoted), NAMED_SECONDS, 3, ignore=[RuntimeError])
    record_property("named", f"{time.monotonic() - begun:5.1f} s")

    wait_for("an alert", lambda: site.keep_trying() or site.webhook.texts, ALERT_SECONDS, 3)
    record_property("alert", f"{time.monotonic() - begun:5.1f} s")


def test_one_cause_gives_one_alert_and_one_all_clear(site):
    site.prepare()
    deferring = site.add_scanner("soft reject")
    wait_for("the goal", lambda: names_goal(site, "receive", DOMAIN), NAMED_SECONDS, 3)
    wait_for("an alert", lambda: site.webhook.texts, ALERT_SECONDS, 1)

    deferring.action = "no action"
    site.wait_until_ok(timeout=20)
    wait_for("the all-clear", lambda: len(site.webhook.texts) > 1, ALERT_SECONDS, 1)
    first, second = site.webhook.texts
    assert first.count("MAIL_NOT_ACCEPTED") == 1 and "RESOLVED MAIL_NOT_ACCEPTED" in second, (first, second)


def test_probes_leave_no_trace(site):
    site.prepare(nodes=1)
    assert site.status(1)["goals"]["send"] == "unknown"
    log_size = len(site.log(1))

    wait_for("a probe", lambda: site.status(1)["goals"]["receive"] == "ok", NAMED_SECONDS, 3)
    status = site.status(1)
    assert (status["health"], status["goals"]["read"], status["goals"]["restore"]) == ("ok", "ok", "unknown")
    assert status["blobs"]["count"] + status["blobs"]["journal_backlog"] == 0
    assert "postmaster" not in site.log(1)[log_size:]

    metrics = site.monitoring(1, "/metrics")[1]
    metrics = metrics.decode() if isinstance(metrics, bytes) else metrics
    counted = [line for line in metrics.splitlines() if line.startswith("everpost_connections") and "smtp" in line]
    assert counted and all(line.endswith(" 0") for line in counted), counted
    assert site.messages(1, 1) == []
