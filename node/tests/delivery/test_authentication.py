"""DKIM against dkimpy and OpenDKIM in both directions, DMARC policies, key rotation and SRS, with BIND as DNS."""

import contextlib
import itertools
import json
import re
import signal
import smtplib
import time

import pytest
import timing
from harness.messages import message_from
from harness.signers import ALGORITHMS, PARTNER, Signers, split_signatures, txt
from harness.waiting import wait_for
from limits import LARGE_EXTRA_MIB_MAX, peaks, reset_peaks
from outside import Sink
from testsite import DOMAIN

SINKS = {"modern": ("127.0.7.1",), "old": ("127.0.7.2", "-8")}
ZONE = [
    "modern MX 10 mx.modern",
    "mx.modern A 127.0.7.1",
    "old MX 10 mx.old",
    "mx.old A 127.0.7.2",
    txt("modern.test", "v=spf1 ip4:127.0.0.0/8 -all"),
    txt(f"_dmarc.{PARTNER}", "v=DMARC1; p=reject"),
    txt("_dmarc.shop.test", "v=DMARC1; p=quarantine"),
]


class World:
    def __init__(self, site, stack):
        self.site, self.idents = site, (f"auth-{number}" for number in itertools.count())
        self.signers = Signers(site.outside, PARTNER)
        self.sinks = {name: stack.enter_context(Sink(site, *options)) for name, options in SINKS.items()}
        self.publish()
        site.everpost("setting", "clear", "checks.exempt_networks")
        site.everpost("alias", "set", f"away@{DOMAIN}", "home@old.test")
        site.wait_equal()

    def keys(self, state=None, verb="list"):
        keys = json.loads(self.site.everpost("--json", "dkim", verb, DOMAIN))
        return {key["name"]: key["value"] for key in keys if state in (None, key["state"])}

    def publish(self):
        """Starts DNS with the records that `dkim list` prints."""
        ours = [line for line in self.site.everpost("dkim", "list", DOMAIN).splitlines() if " IN TXT " in line]
        self.site.serve_dns([*ZONE, *self.signers.records(), *ours])

    def send(self, sender, recipient, text, node=1):
        self.site.send(sender, [recipient], text, ["BODY=8BITMIME"], node=node)

    def receive(self, ident, text, sender=f"ann@{PARTNER}", mailbox="INBOX"):
        """Delivers a message to the first user, and returns our Authentication-Results."""
        self.send(sender, self.site.user(1), text)
        stored = self.site.find_message(2, 1, ident, mailbox)
        assert stored.endswith(text)
        return re.search(rb"(?s)\r\nAuthentication-Results: (.*?)\r\nReceived: ", stored)[1].decode()

    def arrived(self, sink, ident):
        def found():
            texts = (text for _, text in self.sinks[sink].transactions())
            return next((text for text in texts if f"X-E2E-Id: {ident}\n".encode() in text), None)

        # smtp-sink has written all of it once it has answered.
        wait_for(f"{ident} at {sink}", lambda: found() and not self.site.queued(), 60, 0.2)
        return found()

    def submit(self, sink):
        ident = next(self.idents)
        self.site.submit(1, [f"bob@{sink}.test"], message_from(self.site.user(1), ident), node=2)
        return self.arrived(sink, ident)

    def assert_signed(self, text):
        """Each program verifies each signature by itself with the active keys, and notices a change."""
        keys, (fields, rest) = self.keys("active"), split_signatures(text)
        assert [re.search(rb"a=(\w+)-sha256", field)[1].decode() for field in fields] == list(ALGORITHMS), fields
        verifiers = (self.signers.dkimpy_verifies, self.signers.opendkim_verifies)
        for field, verifies in itertools.product(fields, verifiers):
            assert verifies(field + rest, keys), (verifies.__name__, field, rest)
            assert not verifies(field + rest + b"more\r\n", keys), verifies.__name__


pytestmark = pytest.mark.site(users=3, outside=True)


@pytest.fixture(scope="module")
def world(site, stack):
    return World(site, stack)


def test_the_outside_starts(world):
    """The fixture waits until its servers answer."""


def test_they_verify_what_we_sign(world):
    text = world.submit("modern")
    assert not text.isascii()
    world.assert_signed(text)


def test_they_verify_it_in_seven_bits(world):
    text = world.submit("old")
    assert text.isascii() and b"quoted-printable" in text
    world.assert_signed(text)


def test_a_bounce_is_signed(world):
    ident = next(world.idents)
    world.site.everpost("alias", "set", f"lost@{DOMAIN}", "nobody@nowhere.test")
    world.site.wait_equal()
    world.send("ann@modern.test", f"lost@{DOMAIN}", message_from("ann@modern.test", ident))
    world.assert_signed(world.arrived("modern", ident))


def test_they_verify_it_after_a_rotation(world):
    old = world.keys("active")
    new = world.keys("pending", "rotate")
    assert len(new) == 2 and world.keys("active", "rotate") == old
    world.assert_signed(world.submit("modern"))
    world.publish()
    wait_for("the new keys", lambda: world.keys("active", "rotate") == new, 60, 1)
    assert world.keys("retired") == old
    world.site.wait_equal()
    world.assert_signed(world.submit("modern"))


def test_we_verify_what_they_sign(world):
    signers = (world.signers.dkimpy_sign, world.signers.opendkim_sign)
    for sign, algorithm, form in itertools.product(signers, ALGORITHMS, ("relaxed/relaxed", "simple/simple")):
        if (sign, algorithm, form) == (world.signers.opendkim_sign, "ed25519", "simple/simple"):
            # In its test mode, OpenDKIM 2.11 makes a signature of this kind that neither it nor dkimpy verifies.
            form = "relaxed/simple"
        ident = next(world.idents)
        text = sign(message_from(f"ann@{PARTNER}", ident), algorithm, form)
        results = world.receive(ident, text)
        expected = f"dkim=pass header.d={PARTNER} header.s={algorithm}"
        assert expected in results and "dmarc=pass" in results, (sign.__name__, form, results)
        assert_rejected(world, text + b"more\r\n")


def assert_rejected(world, text):
    try:
        world.send(f"ann@{PARTNER}", world.site.user(1), text)
    except smtplib.SMTPDataError as error:
        assert error.smtp_code == 550 and b"5.7.1" in error.smtp_error and PARTNER.encode() in error.smtp_error, error
    else:
        raise AssertionError("a forged message was accepted")


def test_policies_are_applied_and_traced(world):
    assert_rejected(world, message_from(f"ann@{PARTNER}", "forged"))
    results = world.receive("junk", message_from("ann@shop.test", "junk"), "ann@modern.test", "Junk")
    assert "spf=pass smtp.mailfrom=modern.test" in results and "dmarc=fail" in results, results
    expected, command = "DMARC fail, policy applied: quarantine", ("trace", "--message-id", "junk@outside.test")
    wait_for("the trace", lambda: expected in world.site.everpost(*command), 30, 0.5)


def test_silent_dns_does_not_stop_mail(world):
    begin = time.monotonic()
    results = world.receive("silent", message_from("ann@silent.test", "silent"), "ann@silent.test")
    assert "spf=temperror" in results and "dmarc=temperror" in results, results
    assert time.monotonic() - begin < timing.limit(20)


def test_a_dead_resolver_delays_only_the_first_messages(world):
    def seconds():
        ident, begin = next(world.idents), time.monotonic()
        results = world.receive(ident, message_from(f"ann@{ident}.test", ident), f"ann@{ident}.test")
        assert "spf=temperror" in results, results
        return time.monotonic() - begin

    def is_logged(text):
        return text in world.site.log(1)

    world.site.name_server.child.send_signal(signal.SIGSTOP)
    try:
        wait_for("the outage", lambda: seconds() and is_logged("DNS does not answer"), 60)
        times = [seconds() for _ in range(5)]
        print(f"        {min(times):.2f} s for a message during the outage", flush=True)
        # A message that waits for the resolver takes 10 s, which the widened bound alone would pass.
        assert min(times) < 5 and max(times) < timing.limit(5), times
    finally:
        world.site.name_server.child.send_signal(signal.SIGCONT)
    wait_for("the end of the outage", lambda: is_logged("DNS responds again"), 30, 0.5)
    assert_rejected(world, message_from(f"ann@{PARTNER}", "forged"))


def test_forwarded_mail_is_rewritten_and_not_signed(world):
    world.send("ann@modern.test", f"away@{DOMAIN}", message_from("ann@modern.test", "forwarded"))
    text = world.arrived("old", "forwarded")
    assert b"DKIM-Signature" not in text
    sender = re.search(rb"X-Mail-Args: <([^>]*)>", text)[1].decode()
    assert re.fullmatch(rf"SRS0=\w+=\w\w=modern\.test=ann@{DOMAIN}", sender), sender
    world.send("", sender, message_from("MAILER-DAEMON@old.test", "returned"), node=3)
    assert b"X-Rcpt-Args: <ann@modern.test>" in world.arrived("modern", "returned")
    with contextlib.closing(world.site.smtp(1)) as client:
        client.mail("")
        assert client.rcpt(sender.replace("=ann@", "=bob@"))[0] == 550
        client.rset()
        client.mail("double-bounce@old.test")
        assert client.rcpt(sender)[0] == 250 and client.docmd("DATA")[0] == 550


def test_a_large_message_needs_little_memory(world):
    """The second one is changed at its very end, so that it is stored twice."""
    text = world.signers.opendkim_sign(message_from("ann@partner.test", "large", 45_000_000), "rsa", "relaxed/relaxed")
    world.site.everpost("setting", "set", "dmarc.enforce", "off")
    for user, sent, expected in ((2, text, b"dkim=pass"), (3, text + b"more\r\n", b"dkim=fail")):
        before = reset_peaks(world.site)
        with contextlib.closing(world.site.smtp(1, timeout=300)) as client:
            client.sendmail(f"ann@{PARTNER}", [world.site.user(user)], sent, ["BODY=8BITMIME"])
        shown, extra = peaks(world.site, before)
        print(f"        extra MiB at the nodes: {shown}", flush=True)
        assert extra < LARGE_EXTRA_MIB_MAX, shown
        stored = world.site.find_message(1, user, "large")
        assert stored.endswith(sent) and expected in stored[:1000], stored[:1000]
