"""What verifying and signing cost: the delivery rate with each, as a share of the rate without, within one run.

In: smtp-source sends a message with an RSA and an Ed25519 signature, checked and exempt in turn. Out: it sends from a
trusted network until the queue is empty, with dkim.sign on and off in turn. The goal is a ratio of at least 0.67; the
program only reports it. Use an optimised binary.
"""

import pytest
from harness.messages import message_from
from harness.parameters import Parameters
from harness.signers import ALGORITHMS, PARTNER, Signers, txt
from harness.waiting import wait_for
from outside import NameServer, Sink
from testsite import ok

from performance.throughput import SINK, USERS, compare, pour

PARAMS = Parameters(messages=3000, size=10_000, sessions=48, rounds=3)


def start_outside(site, stack):
    signers = Signers(site.outside, PARTNER)
    zone = [f"domain{user} 300 MX 10 mx.sink" for user in range(1, USERS + 1)] + [f"mx.sink 300 A {SINK}"]
    zone += [txt(PARTNER, "v=spf1 ip4:127.0.0.0/8 -all"), txt(f"_dmarc.{PARTNER}", "v=DMARC1; p=reject")]
    stack.enter_context(NameServer(site, zone + signers.records()))
    return signers, stack.enter_context(Sink(site, SINK, backlog=1000))


pytestmark = pytest.mark.site(users=USERS, outside=True)


@pytest.fixture(scope="module")
def outside(site, stack):
    return start_outside(site, stack)


def test_the_outside_starts(outside):
    """The fixture waits until its servers answer."""


def test_verifying(site, outside):
    signers, _ = outside
    text = message_from(f"ann@{PARTNER}", "in", PARAMS.size)
    for algorithm in ALGORITHMS:
        text = signers.dkimpy_sign(text, algorithm, "relaxed/relaxed")

    def work(is_on):
        def check():
            with site.imap(1, 1, select="INBOX") as client:
                header = ok(client.fetch("*", "(BODY.PEEK[HEADER])"))[0][1]
            assert header.count(b"dkim=pass") == 2 * is_on, header

        pour(site, PARAMS, text, f"ann@{PARTNER}", site.user)
        return check

    exempt = "checks.exempt_networks"
    compare(site, PARAMS, "verifying", (("set", exempt, "127.0.0.0/8"), ("clear", exempt)), work)


def test_signing(site, outside):
    _, sink = outside
    text = message_from(site.user(1), "out", PARAMS.size)
    site.everpost("setting", "set", "relay.trusted_networks", "127.0.0.0/8")

    def work(is_on):
        start = sink.file.stat().st_size if sink.file.exists() else 0

        def check():
            found = sink.file.read_bytes()[start:].count(b"\nDKIM-Signature: ")
            assert found == 2 * is_on * (PARAMS.messages // USERS * USERS), found

        pour(site, PARAMS, text, site.user(1), lambda user: f"bob@domain{user}.test")
        wait_for("an empty queue", lambda: not site.queued(), 600, 0.2)
        return check

    compare(site, PARAMS, "signing", (("set", "dkim.sign", "off"), ("set", "dkim.sign", "on")), work)
