"""Debian's clamd, clamav-milter, rspamd, spamd and Amavis as scanners: working, killed and hung.

It needs root, for a network namespace that has only loopback.
"""

import base64
import contextlib
import itertools
import json
import signal
import smtplib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import timing
from harness.mocks import TcpServer, relay
from harness.site import running_site
from harness.waiting import wait_for
from installation.fresh_machines import SetupCluster
from outside import NameServer
from testsite import DOMAIN, PASSWORD, message

from filtering import scanner_daemons as daemons

IDENTS = (f"scan-{number:03}" for number in itertools.count())
DIRECTIONS = ("inbound", "outbound")
SPAMMY = b"X-E2E-Spammy: yes\r\n"
TRIP = b"X-E2E-Trip"
# Each test of a hung daemon waits four times for this timeout.
SCAN_SECONDS = min(timing.limit(8), 15)
DEFAULT_SCAN_SECONDS = 30
RETURN = ("--return", daemons.PORTS["amavis"] + 1)


class Proxy(TcpServer):
    """Forwards connections to a daemon, and signals it when `TRIP` passes: in the middle of a message."""

    def __init__(self, daemon):
        super().__init__(None)
        self.daemon, self.signal, self.address = daemon, None, f"127.0.0.1:{self.port}"

    def finish_request(self, client, _):
        with self.daemon.connect() as server:
            relay(client, server, self.inspect)

    def inspect(self, _source, data):
        if self.signal and TRIP in data:
            self.daemon.signal(self.signal)
            self.signal = None


def attachment(ident, content, name="file.txt"):
    head = message(ident).split(b"Content-Type")[0].decode()
    head += f"Content-Type: application/octet-stream; name={name}\r\nContent-Transfer-Encoding: base64\r\n\r\n"
    return head.encode() + base64.encodebytes(content).replace(b"\n", b"\r\n")


def send(site, direction, text, node=1):
    """Sends to the second user, and returns the reply to the end of data."""
    is_outbound = direction == "outbound"
    sender = site.user(1) if is_outbound else "sender@outside.test"
    with contextlib.closing(site.smtp(node, "submission" if is_outbound else "smtp")) as client:
        if is_outbound:
            client.starttls()
            client.login(sender, PASSWORD)
        try:
            client.sendmail(sender, [site.user(2)], text.replace(b"sender@outside.test", sender.encode(), 1))
        except smtplib.SMTPDataError as error:
            return f"{error.smtp_code} {error.smtp_error.decode()}"
    return "250"


def delivered(site, direction, extra=b"", mailbox="INBOX", node=1):
    """Sends a message, which must arrive with its body and below our Received field. Returns its header."""
    ident = next(IDENTS)
    text = extra + message(ident)
    assert (reply := send(site, direction, text, node)) == "250", reply
    header, body = site.find_message(2, 2, ident, mailbox).split(b"\r\n\r\n", 1)
    assert body == text.split(b"\r\n\r\n", 1)[1], body
    assert b"(amavis" not in header.split(b"\r\nReceived: ")[1].split(b";")[0], header
    assert b"X-Everpost-Scan" not in header, header
    return header


def wait_traced(site, ident, *texts):
    def traced():
        trace = site.everpost("--json", "trace", "--message-id", f"{ident}@outside.test", check=False)[1]
        return all(text in trace for text in texts)

    wait_for(f"{texts} in the trace of {ident}", traced, 20, 0.5)


@contextlib.contextmanager
def scanner(site, protocol, address, *options):
    """Adds the scanner `it`, which must pass the test on all nodes. Gives what the test says."""
    tested = json.loads(site.everpost("--json", "scanner", "add", protocol, address, "--name", "it", *options))
    try:
        assert [node["result"] for node in tested["nodes"]] == ["ok"] * site.count, tested
        # Listing waits until the node's replica is current.
        for node in range(1, site.count + 1):
            assert address in site.ask(node, "scanner", "list")
        yield tested["nodes"][0]["detail"]
    finally:
        site.everpost("scanner", "remove", "it", "--yes")


def finds_viruses(site, protocol, address, field=b""):
    with scanner(site, protocol, address) as detail:
        assert "NOT" not in detail, detail
        for direction in DIRECTIONS:
            header = delivered(site, direction)
            assert field in header and b"Unscanned" not in header, header
            ident = next(IDENTS)
            before = refused_viruses(site)
            reply = send(site, direction, attachment(ident, daemons.EICAR))
            assert reply.startswith("55") and daemons.VIRUS in reply, reply
            wait_traced(site, ident, daemons.VIRUS)
            assert refused_viruses(site) == before + 1


def refused_viruses(site):
    return json.loads(site.everpost("--json", "daily-report", "show", "--today"))["counts"].get("refused_virus", 0)


def finds_spam(site, protocol, address):
    with scanner(site, protocol, address) as detail:
        assert "NOT" not in detail, detail
        assert b"X-Spam" not in delivered(site, "inbound")
        assert b"X-Spam-Flag: YES" in delivered(site, "inbound", SPAMMY, "Junk")
        ident = next(IDENTS)
        send(site, "outbound", SPAMMY + message(ident))
        wait_traced(site, ident, "SCANNER(it)", "outbound")


def survives(site, protocol, daemon, number, *options):
    """The daemon gets a signal in the middle of a scan, with each policy and in each direction."""
    proxy = Proxy(daemon)
    for policy, direction in itertools.product(("defer", "mark"), DIRECTIONS):
        with scanner(site, protocol, proxy.address, "--timeout", f"{SCAN_SECONDS}s", "--on-failure", policy, *options):
            proxy.signal, began = number, time.monotonic()
            try:
                if policy == "defer":
                    reply = send(site, direction, TRIP + b": 1\r\n" + message(next(IDENTS)))
                    assert reply.startswith("451"), reply
                else:
                    assert b"X-Everpost-Unscanned: it" in delivered(site, direction, TRIP + b": 1\r\n")
                assert proxy.signal is None and time.monotonic() - began < DEFAULT_SCAN_SECONDS
                assert "scanner it at" in site.checks(1, "SCANNER_FAILING")[0]
            finally:
                daemon.kill()
                daemon.start()
            assert b"Unscanned" not in delivered(site, direction)
            assert not site.checks(1, "SCANNER_FAILING")


each_outage = pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP], ids=["is_killed", "hangs"])
pytestmark = [pytest.mark.site(users=2, outside=True), pytest.mark.own_network]


@pytest.fixture(scope="module")
def start(site, stack):
    def start(launch, *arguments):
        daemon = launch(site.outside, *arguments)
        stack.callback(daemon.kill)
        return daemon

    return start


@pytest.fixture(scope="module")
def clamd(start):
    return start(daemons.clamd)


@pytest.fixture(scope="module")
def milter(start, clamd):
    return start(daemons.clamav_milter, clamd)


@pytest.fixture(scope="module")
def terse_milter(start, clamd):
    return start(daemons.clamav_milter, clamd, "terse-milter", "")


@pytest.fixture(scope="module")
def amavis(start, clamd):
    return start(daemons.amavis, clamd)


@pytest.fixture(scope="module")
def rspamd(start):
    return start(daemons.rspamd)


@pytest.fixture(scope="module")
def spamd(start):
    return start(daemons.spamd)


def test_clamd_starts(clamd):
    """The fixture waits until the daemon answers."""


def test_clamd_finds_viruses(site, clamd):
    finds_viruses(site, "clamd", clamd.address)


def test_mistakes_are_explained(site, clamd):
    for arguments, exit_code, text in (
        (("add", "clamd", clamd.dir / "missing"), 1, "start the scanner"),
        (("add", "spamd", clamd.address, "--timeout", "3s"), 1, "speaks this protocol"),
        (("add", "milter"), 2, "HOST:PORT"),
        (("add", "clamd", clamd.address, "--timeout", "1h"), 2, "1 to 120 seconds"),
        (("test", "nothing"), 67, "scanner list"),
        (("remove", "nothing", "--yes"), 67, "scanner list"),
    ):
        code, out, err = site.everpost("scanner", *arguments, check=False)
        assert code == exit_code and text in out + err, (arguments, code, out, err)
    assert json.loads(site.everpost("--json", "scanner", "list")) == []


def test_too_large_for_clamd_is_refused(site, clamd):
    """More often than would stop an account that sends spam."""
    with scanner(site, "clamd", clamd.address):
        for direction in ("inbound", *["outbound"] * 11):
            ident = next(IDENTS)
            reply = send(site, direction, message(ident, 1_200_000))
            assert reply.startswith("550") and "too large" in reply, reply
        wait_traced(site, ident, '"refuse"', "too large")
        delivered(site, "outbound")
        assert not site.checks(1, "SCANNER_FAILING")


def test_health_needs_no_mail(site, clamd):
    with scanner(site, "clamd", clamd.address):
        clamd.kill()
        try:
            wait_for(
                "the health check on all nodes",
                lambda: all(site.checks(node, "SCANNER_FAILING") for node in (1, 2, 3)),
                40,
                1,
            )
            code, out, _ = site.everpost("scanner", "test", check=False)
            assert code == 1 and out.count("cannot connect") == 3, out
        finally:
            clamd.start()
        wait_for(
            "the end of the health check",
            lambda: not any(site.checks(node, "SCANNER_FAILING") for node in (1, 2, 3)),
            40,
            1,
        )


@each_outage
def test_clamd_fails(site, clamd, number):
    survives(site, "clamd", clamd, number)


def test_clamav_milter_starts(milter):
    """The fixture waits until the daemon answers."""


def test_clamav_milter_finds_viruses(site, milter):
    finds_viruses(site, "milter", milter.address, b"Status: Clean")


@each_outage
def test_clamav_milter_fails(site, milter, number):
    survives(site, "milter", milter, number)


def test_clamav_milter_starts_without_reject_msg(terse_milter):
    """The fixture waits until the daemon answers."""


def test_clamav_milter_finds_viruses_without_reject_msg(site, terse_milter):
    finds_viruses(site, "milter", terse_milter.address)


def test_amavis_starts(amavis):
    """The fixture waits until the daemon answers."""


@pytest.mark.parametrize("protocol", ["smtp", "lmtp"])
def test_amavis_finds_viruses(site, amavis, protocol):
    finds_viruses(site, protocol, amavis.address, b"X-Virus-Scanned")


def test_swallowed_mail_is_traced(site, amavis):
    with scanner(site, "smtp", amavis.address):
        ident = next(IDENTS)
        assert send(site, "inbound", attachment(ident, b"text", "a.banned")) == "250"
        wait_traced(site, ident, '"discard"', "did not return the message", "BANNED")


def test_nodes_share_amavis(site, amavis):
    with scanner(site, "smtp", amavis.address), ThreadPoolExecutor(6) as pool:
        headers = pool.map(lambda node: delivered(site, "inbound", node=node), (1, 2, 3) * 4)
        assert all(b"X-Virus-Scanned" in header for header in headers)


@each_outage
def test_amavis_fails(site, amavis, number):
    survives(site, "smtp", amavis, number, *RETURN)


def test_rspamd_starts(rspamd):
    """The fixture waits until the daemon answers."""


def test_rspamd_finds_spam(site, rspamd):
    finds_spam(site, "rspamd", rspamd.address)


def test_rspamd_finds_spam_as_a_milter(site, rspamd):
    finds_spam(site, "milter", f"127.0.0.1:{daemons.PORTS['rspamd-milter']}")


def test_setup_turns_scanners_on(clamd, rspamd):
    with running_site(SetupCluster) as site, NameServer(site, ["outside A 127.0.0.1"]):
        first = ["setup", "--domain", DOMAIN, "--mailbox-groups", 1, "--rspamd", rspamd.address]
        told = site.setup(1, *first, typed=f"none\n\n{clamd.address}\n").stdout
        assert "rspamd: tested and turned on" in told and "clamd: tested and turned on" in told, told
        assert "rspamd: already configured" in site.setup(1, *first).stderr
        with smtplib.SMTP(site.host(1), site.base + 25, "mx.outside.test", timing.limit(60)) as client:
            client.sendmail("sender@outside.test", f"admin@{DOMAIN}", SPAMMY + message(next(IDENTS), 0))
        wait_for("rspamd's score", lambda: "SCANNER(rspamd)" in site.ask(1, "trace", "--to", f"admin@{DOMAIN}"), 30)


@each_outage
def test_rspamd_fails(site, rspamd, number):
    survives(site, "rspamd", rspamd, number)


def test_spamd_starts(spamd):
    """The fixture waits until the daemon answers."""


def test_spamd_finds_spam(site, spamd):
    finds_spam(site, "spamd", spamd.address)


@each_outage
def test_spamd_fails(site, spamd, number):
    survives(site, "spamd", spamd, number)
