"""IMAP login referrals (RFC 2221) between two sites of one node, with Alpine as the client that follows them."""

import contextlib
import imaplib
import os
import pty
import select
import signal
import subprocess

import pytest
import timing
from harness.cluster import Cluster
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, message, need, ok

SETTING = "login.referrals"
HERE, BERLIN = 1, 2


def server(site, node):
    return site.node(node)["imap"]


def refer(site, value):
    site.everpost("setting", "set", SETTING, value)
    wait_for("the setting", lambda: value in site.ask(BERLIN, "setting", "list"), 30)


def log_in(site, node, user, password=PASSWORD, sasl=False):
    """Returns the refusal, or "served" once the inbox is open."""
    with imaplib.IMAP4(*site.address(node, "imap"), timeout=timing.limit(60)) as client:
        try:
            if sasl:
                client.authenticate("PLAIN", lambda _: f"\0{site.user(user)}\0{password}".encode())
            else:
                client.login(site.user(user), password)
        except imaplib.IMAP4.error as error:
            client.send(b"x SELECT INBOX\r\n")
            assert client.readline().startswith((b"x BAD", b"x NO"))
            return str(error)
        ok(client.select())
        return "served"


def referral(site, node, user):
    return f"[REFERRAL imap://{site.user(user).replace('@', '%40')};AUTH=*@{server(site, node)}/]"


def is_announced(site):
    with imaplib.IMAP4(*site.address(HERE, "imap"), timeout=timing.limit(60)) as client:
        return "LOGIN-REFERRALS" in client.capabilities


pytestmark = [pytest.mark.site(kind=Cluster), pytest.mark.story]


def test_start(site):
    site.add_node()
    site.everpost("site", "add", "berlin", "--mailbox-groups", 1)
    certificate, key = site.authority.issue(site.host(BERLIN))
    site.add_node("berlin", extra=f'[tls]\ncertificate = "{certificate}"\nkey = "{key}"\n')
    site.wait_status(BERLIN, "its group", lambda status: sum(bool(it["leader"]) for it in status["groups"]) > 1)
    site.add_domain([1], "--site", "site-1")
    site.add_users(range(2, 7), "--site", "berlin")


def test_off_by_default_and_after_bad_values(site):
    for code, value in (2, "on"), (2, "site-1=a.test, berlin=A.test"), (67, "rome=a.test"):
        result = site.everpost("setting", "set", SETTING, value, check=False)
        assert result[0] == code, result
    assert not is_announced(site) and log_in(site, HERE, 2) == "served"


def test_only_a_verified_user_of_a_named_site_is_referred(site):
    refer(site, f"berlin={server(site, BERLIN)}")
    assert is_announced(site)
    assert "AUTHENTICATIONFAILED" in log_in(site, HERE, 2, "wrong")
    assert referral(site, BERLIN, 2) in log_in(site, HERE, 2)
    assert referral(site, BERLIN, 3) in log_in(site, HERE, 3, sasl=True)
    assert [log_in(site, BERLIN, 2), log_in(site, BERLIN, 1), log_in(site, HERE, 1)] == ["served"] * 3


def test_a_client_that_comes_back_is_served(site):
    assert log_in(site, HERE, 2) == "served"


def run_alpine(home, address, user, expected):
    """Opens the inbox, and answers the prompts until the screen shows `expected`."""
    (home / ".pinerc").write_text(
        f"inbox-path={{{address}/notls/norsh/user={user}}}INBOX\nuser-domain={DOMAIN}\nlast-version-used=99\n"
        "rsh-open-timeout=0\nssh-open-timeout=0\nfeature-list=disable-password-file-saving\n"
    )
    terminal, its_end = pty.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), its_end)
    environment = {"HOME": str(home), "TERM": "vt100", "SSL_CERT_FILE": str(home / "ca" / "ca.pem")}
    child = subprocess.Popen([need("alpine"), "-i"], env=environment, **streams)
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, terminal)
        stack.callback(child.wait)
        stack.callback(child.kill)
        os.close(its_end)
        screen = b""
        while expected not in screen:
            assert select.select([terminal], [], [], timing.limit(60))[0], screen[-2000:]
            screen += os.read(terminal, 65536).replace(b"\0", b"")
            if b"PASSWORD" in screen:
                os.write(terminal, f"{PASSWORD}\r".encode())
                screen = b""


def test_alpine_follows_the_referral(site):
    site.deliver(BERLIN, [4], message("home", subject="FromBerlin"))
    run_alpine(site.outside, server(site, HERE), site.user(4), b"FromBerlin")
    for node, count in (HERE, 0), (BERLIN, 1):
        lines = [line for line in site.log(node).splitlines() if site.user(4) in line]
        assert sum('protocol="imap"' in line and 'outcome="ok"' in line for line in lines) == count, (node, lines)


def test_the_referral_follows_a_moved_account(site):
    refer(site, f"berlin={server(site, BERLIN)}, site-1={server(site, HERE)}")
    site.everpost("account", "move", site.user(5), "--site", "site-1", timeout=170)
    assert log_in(site, HERE, 5) == "served"
    wait_for("the referral", lambda: referral(site, HERE, 5) in log_in(site, BERLIN, 5), 30, 1)


def test_nobody_is_referred_to_a_site_that_is_down(site):
    site.end(BERLIN, signal.SIGKILL)
    with site.login(HERE, site.user(6), PASSWORD) as client:
        assert client.state == "AUTH"
