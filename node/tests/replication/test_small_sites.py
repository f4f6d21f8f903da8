"""What docs/start/small-sites.md promises: two nodes, two and a store-only third, and strict durability."""

import contextlib
import re
import smtplib
from pathlib import Path

import pytest
from harness.jmapclient import Server, User
from harness.waiting import wait_for
from jmap.jmap_outbox import creation
from testsite import DOMAIN, PASSWORD, is_free, message, ok

from replication.support import injected, wait_healthy, wait_inbox

OTHER = "ann@other.test"


def add_domain(site, node, name):
    return site.ask(node, "domain", "add", name, check=False)[0] == 0


def set_durability(site, value):
    return site.ask(1, "storage", "set", DOMAIN, "--durability", value, check=False)


def reply_to(site, recipients, name, service="smtp"):
    """The reply code after the data."""
    with contextlib.closing(site.smtp(1, service)) as client:
        if service == "submission":
            client.login(site.user(1), PASSWORD)
        try:
            client.sendmail(site.user(1) if service == "submission" else "a@outside.test", recipients, message(name))
        except smtplib.SMTPDataError as error:
            return error.smtp_code
    return 250


pytestmark = pytest.mark.own_site(nodes=3, users=1)


@pytest.mark.own_site(nodes=2, users=1)
def test_two_nodes(site):
    user, names = site.user(1), ["both"]
    code, _, error = set_durability(site, "strict")
    assert code != 0 and "would refuse all mail" in error, error
    assert "FEW_COPIES" in site.codes(1)
    site.send_to(user, "both")
    for dead, survivor in ((1, 2), (2, 1)):
        wait_healthy(site)
        site.kill(dead)
        names.append(f"without-{dead}")
        site.send_to(user, names[-1], node=survivor)
        wait_inbox(site, survivor, user, names)
        assert not add_domain(site, survivor, f"without-{dead}.test")
        site.restart(dead)
        wait_inbox(site, dead, user, names)
    wait_healthy(site)
    site.kill(1)
    wait_for("survivor mode", lambda: "GROUP_ALONE" in site.codes(2), 120, 1)
    wait_for("the recovery", lambda: site.ask(2, "cluster", "recover", "--yes", check=False)[0] == 0, 120, 1)
    assert add_domain(site, 2, "recovered.test")
    wait_inbox(site, 2, user, names)


def test_store_only_third(site):
    site.kill(3)
    path = site.config(3)
    config = path.read_text().replace('["store", "front"]', '["store"]')
    path.write_text(re.sub(r"(?m)^(smtp|submissions?|lmtp|imaps?|pop3s?|managesieve|https) = .*\n", "", config))
    site.restart(3)
    assert is_free(site.address(3, "smtp")[1]) and is_free(site.address(3, "imap")[1])
    user, names = site.user(1), []
    for dead, node in (((1,), 2), ((3,), 1), ((2, 3), 1)):
        wait_healthy(site)
        site.kill(*dead)
        names.append(f"mail-{len(names)}")
        site.send_to(user, names[-1], node=node)
        wait_inbox(site, node, user, names)
        assert add_domain(site, node, f"{names[-1]}.test") == (len(dead) == 1)
        site.restart_nodes(*dead)
    wait_healthy(site)
    # Both full nodes are lost. The third has all mail, and serves it once it has listeners.
    site.kill(1, 2, 3)
    path.write_text(config.replace('["store"]', '["store", "front"]'))
    site.restart(3)
    wait_for("the recovery", lambda: site.ask(3, "cluster", "recover", "--yes", check=False)[0] == 0, 120, 1)
    wait_inbox(site, 3, user, names)


def test_check_waits_for_a_lagging_node(site):
    # Replicas keep a digest every 64 entries, so the lagging one still has one in common with the others.
    for number in range(64):
        site.send_to(site.user(1), f"early-{number}")
    wait_healthy(site)
    follower = 2 if site.status(1)["groups"][1]["leader"] == 3 else 3
    log = Path(site.node(follower)["dir"]).glob("log/*.seg")

    def applied(node):
        return site.status(node)["groups"][1]["applied"]

    def lags():
        site.send_to(site.user(1), "late")
        return applied(1) > applied(follower) + 5

    with injected(site, follower, "fsync,fdatasync", "delay_enter=600s", log):
        wait_for("a lagging follower", lags, 60)
        committed = applied(1)
        code, output, _ = site.ask(1, "check", check=False)
        assert code != 0 or applied(follower) >= committed, output
    wait_healthy(site)


@pytest.mark.own_site(nodes=4, users=1)
def test_strict_durability(site):
    user = site.user(1)
    assert add_domain(site, 1, "other.test")
    site.ask(1, "account", "add", OTHER, "--password", PASSWORD)
    assert set_durability(site, "strict")[0] == 0
    domains = site.json("storage", "show")["domains"]
    assert {row["domain"]: row["policy"]["durability"] for row in domains} == {DOMAIN: "strict", "other.test": "normal"}
    lists = {"team@other.test": user, f"team@{DOMAIN}": OTHER}
    for address, member in lists.items():
        site.ask(1, "list", "add", address, "--owner", OTHER, "--post", "anyone", member)
    sender = User(Server(site), user)
    submission = creation(sender, user)
    site.kill(4)
    assert reply_to(site, [user], "three-of-four") == 250
    site.kill(3)
    for service in ("smtp", "lmtp"):
        assert reply_to(site, [user], "refused", service) == 451
    assert reply_to(site, [OTHER, user], "refused-for-both") == 451
    assert reply_to(site, [OTHER], "refused-from-strict", "submission") == 451
    for address in lists:
        assert reply_to(site, [OTHER, address], "refused-with-list") == 451
    assert reply_to(site, [OTHER], "normal") == 250
    wait_inbox(site, 1, user, ["three-of-four"])
    answer = sender.call("EmailSubmission/set", create={"new": submission})
    assert answer["notCreated"]["new"]["type"] == "serverUnavailable", answer
    with contextlib.closing(site.imap(1, 1, select="INBOX")) as client:
        status, [text] = client.append("INBOX", None, None, message("appended"))
        assert status == "NO" and b"[UNAVAILABLE]" in text, text
        ok(client.store("1", "+FLAGS", "\\Seen"))
    site.restart(3)
    wait_for("the retry", lambda: reply_to(site, [OTHER, user], "retried") == 250, 60, 1)
    wait_inbox(site, 2, user, ["three-of-four", "retried"])
    wait_inbox(site, 2, OTHER, ["normal", "retried"])
    sender.create("EmailSubmission", **submission)
