"""Locking someone out, restrictions, sender checks and bans, on three nodes.

Loopback is never banned, so the program runs in a network namespace of its own, where clients have other addresses.
"""

import concurrent.futures
import contextlib
import http.client
import smtplib
import socket
import time

import pytest
import timing
from harness.jmapclient import basic
from harness.waiting import wait_for
from testsite import DOMAIN, PASSWORD, message, ok

OFFICE, NEIGHBOUR, SCANNER = "192.0.2.1", "192.0.2.2", "198.51.100.1"


def sessions(site, user):
    """An IMAP session in IDLE, a POP3 and a submission session, each on another node, with its last words."""
    imap = site.imap(1, user, select="INBOX")
    imap.send(b"i IDLE\r\n")
    assert imap.readline().startswith(b"+")
    pop = socket.create_connection(site.address(2, "pop3"), timeout=timing.limit(30)).makefile("rwb")
    pop.write(f"USER user{user}\r\nPASS {PASSWORD}\r\n".encode())
    pop.flush()
    assert all(pop.readline().startswith(b"+OK") for _ in range(3))
    smtp = site.smtp(3, "submission")
    smtp.login(f"user{user}", PASSWORD)
    return [(imap.sock.makefile("rb"), b"* BYE "), (pop, b"-ERR "), (smtp.sock.makefile("rb"), b"421 4.7.0 ")], smtp


def ends_sessions(site, user, verb, *options):
    streams, _keep_open = sessions(site, user)
    site.ask(2, "account", verb, site.user(user), *options)
    begin = time.monotonic()
    for stream, words in streams:
        rest = stream.read()
        assert rest.startswith(words), rest
    assert time.monotonic() - begin < timing.limit(5)


def submit(site, user, sender, author):
    """The code of the reply that ends the attempt."""
    with contextlib.closing(site.smtp(2, "submission")) as client:
        try:
            client.login(site.user(user), PASSWORD)
            client.sendmail(sender, [site.user(6)], f"From: {author}\r\n\r\ntext\r\n")
        except smtplib.SMTPResponseException as error:
            return error.smtp_code
    return 250


pytestmark = [pytest.mark.site(users=6), pytest.mark.own_network(OFFICE, NEIGHBOUR, SCANNER)]


@pytest.fixture(scope="module", autouse=True)
def default_domain(site):
    site.ask(1, "setting", "set", "login.default_domain", DOMAIN)


def test_a_new_password_ends_sessions(site):
    ends_sessions(site, 1, "passwd", "--password", "new")


def test_a_kick_ends_sessions(site):
    ends_sessions(site, 2, "kick")


def test_a_removal_ends_sessions(site):
    ends_sessions(site, 5, "remove", "--yes")


def test_disabling(site):
    user = site.user(3)
    ends_sessions(site, 3, "disable")
    assert submit(site, 3, user, user) == 535
    site.deliver(1, [3], message("while-disabled"))
    shown = site.json("account", "show", user, node=3)
    assert shown["state"] == "disabled" and shown["access"]["disabled"], shown
    site.ask(1, "account", "enable", user)
    assert ok(site.imap(3, 3).select("INBOX")) == [b"1"]


def test_restrictions(site):
    user = site.user(4)
    ends_sessions(site, 4, "restrict", "--read-only", "--no-send")
    assert "read-only, no send" in site.ask(1, "account", "show", user)
    assert site.imap(3, 4).create("box")[0] == "NO"
    assert submit(site, 4, user, user) == 550
    site.ask(2, "account", "restrict", user, "--none")
    assert submit(site, 4, user, user) == 250


def test_senders(site):
    user, boss = site.user(4), site.user(6)
    assert (submit(site, 4, boss, user), submit(site, 4, user, boss)) == (553, 550)
    assert boss in site.ask(1, "account", "send-as", user, "--grant", boss)
    assert submit(site, 4, boss, boss) == 250
    site.ask(2, "account", "send-as", user, "--revoke", boss)
    assert submit(site, 4, user, boss) == 550


def test_trusted_networks(site):
    def rcpt(service, source):
        with smtplib.SMTP(*site.address(1, service), timeout=timing.limit(30), source_address=(source, 0)) as client:
            client.ehlo()
            code = client.mail("scanner@" + DOMAIN)[0]
            return client.rcpt("somebody@outside.test")[0] if code == 250 else code

    assert site.ask(1, "setting", "set", "relay.trusted_networks", "0.0.0.0/0", check=False)[0] == 2
    site.ask(1, "setting", "set", "relay.trusted_networks", SCANNER)
    codes = [rcpt(service, source) for source in (SCANNER, OFFICE) for service in ("smtp", "submission")]
    assert codes == [250, 250, 550, 530], codes


def log_in(site, node, source, user, password=PASSWORD):
    """The first line of the answer to an IMAP login."""
    context = site.tls_context()
    context.check_hostname = False
    plain = socket.create_connection(site.address(node, "imaps"), timeout=120, source_address=(source, 0))
    with context.wrap_socket(plain) as client, client.makefile("rb") as lines:
        lines.readline()
        client.sendall(f"a LOGIN {site.user(user)} {password}\r\n".encode())
        return lines.readline().decode()


def jmap_status(site, source, user):
    options = {"context": site.tls_context(), "source_address": (source, 0), "timeout": 120}
    options["context"].check_hostname = False
    with contextlib.closing(http.client.HTTPSConnection(*site.address(1, "https"), **options)) as client:
        client.request("GET", "/jmap/session", headers={"Authorization": basic(site.user(user), PASSWORD)})
        return client.getresponse().status


def test_bans(site):
    def banned():
        return [(ban["network"], ban["node"]) for ban in site.json("ban", "list", node=3)["bans"]]

    assert log_in(site, 1, OFFICE, 6).startswith("a OK")
    saved, network = site.blob_dir(2).parent / "logins", socket.inet_aton(OFFICE)[:3]
    wait_for("node 2 to save the login", lambda: saved.exists() and network in saved.read_bytes(), 30)
    # Only node 2 can still know of it, and only from its disk.
    site.kill(1, 2, 3)
    for node in (1, 3):
        (site.blob_dir(node).parent / "logins").unlink(missing_ok=True)
    site.restart_all()
    with concurrent.futures.ThreadPoolExecutor(120) as pool:
        list(pool.map(lambda number: log_in(site, 1, (OFFICE, NEIGHBOUR)[number % 2], 6, f"x{number}"), range(110)))
    assert banned() == [("192.0.2.0/24", "node-1")]
    assert log_in(site, 1, NEIGHBOUR, 6).startswith("a OK")
    assert log_in(site, 1, OFFICE, 4).startswith("* BYE Too many")
    assert (jmap_status(site, OFFICE, 6), jmap_status(site, OFFICE, 4)) == (200, 429)
    site.ask(1, "setting", "set", "login.allowed_networks", OFFICE)
    assert log_in(site, 1, OFFICE, 4).startswith("a OK")
    assert log_in(site, 1, NEIGHBOUR, 3).startswith("* BYE Too many")
    assert "192.0.2.0/24" in site.ask(2, "ban", "clear", NEIGHBOUR)
    assert not banned()
    assert log_in(site, 1, NEIGHBOUR, 3).startswith("a OK")
