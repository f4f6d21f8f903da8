"""Posts through mlmmj by authors with p=reject, DMARC overrides, and ARC against dkimpy in both directions."""

import contextlib
import itertools
import json
import re
import smtplib
from pathlib import Path

import pytest
from harness.messages import message_from
from harness.signers import PYTHON, Signers, txt
from harness.waiting import wait_for
from outside import NameServer, Sink
from testsite import DOMAIN, find_message, need, ok, run_program

ANN, LIST, REJECTED = "ann@firm.test", "team@lists.test", "550 5.7.1"
FOOTER = b"To leave the list, write to its owner."
PEER = Path(__file__).parents[1] / "peers" / "arc_peer.py"
PASSED = "dmarc=pass header.from=firm.test"
ZONE = [
    "lists MX 10 mx.lists",
    "mx.lists A 127.0.7.1",
    txt("lists.test", "v=spf1 ip4:127.0.0.0/8 -all"),
    txt("firm.test", "v=spf1 -all"),
    txt("lame.firm.test", "v=spf1 include:broken.test -all"),
    txt("_dmarc.firm.test", "v=DMARC1; p=reject"),
    txt(f"_dmarc.{DOMAIN}", "v=DMARC1; p=reject"),
]


class World:
    def __init__(self, site, stack):
        self.site, self.numbers, self.ident = site, itertools.count(1000), None
        self.signers = Signers(site.outside, "firm.test")
        self.keys = {key["name"]: key["value"] for key in site.json("dkim", "list", DOMAIN)}
        for domain in ("firm.test", "relay.test", "other.test"):
            self.keys[f"rsa._domainkey.{domain}"] = self.signers.keys["rsa._domainkey.firm.test"]
        stack.enter_context(NameServer(site, [*ZONE, *itertools.starmap(txt, self.keys.items())]))
        self.sink = stack.enter_context(Sink(site, "127.0.7.1"))
        site.everpost("setting", "clear", "checks.exempt_networks")
        site.everpost("alias", "set", f"away@{DOMAIN}", "home@lists.test")
        site.everpost("alias", "set", f"postmaster@{DOMAIN}", site.user(1))

    def letter(self, author=ANN, size=0):
        """A new message, which the other methods then look for."""
        self.ident = f"post-{next(self.numbers)}"
        text = message_from(author, self.ident, size)
        return text.replace(f"somebody@{DOMAIN}".encode(), LIST.encode(), 1)

    def signed(self, size=0):
        return self.signers.dkimpy_sign(self.letter(size=size), "rsa", "relaxed/relaxed")

    def seal(self, text, domain, results):
        return run_program(PYTHON, PEER, "seal", domain, self.signers.dir / "rsa.key", results, input=text)

    def chain(self, text):
        return run_program(PYTHON, PEER, "verify", json.dumps(self.keys), input=text).decode().split()

    def post(self, text, author=ANN, fields="List-Id: <team.lists.test>\n"):
        """mlmmj distributes the message to two users. Returns where each finds it."""
        here = self.site.outside / self.ident
        for name in ("incoming", "queue/discarded", "archive", "bounce", "control", "subscribers.d", "requeue"):
            (here / name).mkdir(parents=True)
        host, port = self.site.address(1, "smtp")
        control = {"listaddress": LIST, "relayhost": host, "smtpport": port, "smtphelo": "mx.lists.test"}
        for name, value in {**control, "prefix": "[team]", "footer": FOOTER.decode()}.items():
            (here / "control" / name).write_text(f"{value}\n")
        if fields:
            (here / "control/customheaders").write_text(fields)
        (here / "subscribers.d/u").write_text(f"{self.site.user(1)}\n{self.site.user(2)}\n")
        text = f"Return-Path: <{author}>\n".encode() + text.replace(b"\r\n", b"\n")
        run_program(need("mlmmj-receive"), "-L", here, input=text)
        wait_for("the post", lambda: self.find(1) and self.find(2), 20, 0.2)
        assert b"Subject: [team] " in self.stored and FOOTER in self.stored, self.stored[:3000]
        return [self.find(1), self.find(2)]

    def find(self, user):
        """The mailbox that has the message and the reason for its override, as one text."""
        for mailbox in ("INBOX", "Junk"):
            with self.site.imap(1, user, select=mailbox) as client:
                if ok(client.uid("SEARCH", "HEADER", "X-E2E-Id", self.ident))[0]:
                    self.stored = find_message(client, self.ident)
                    reason = re.search(rb'\tdmarc=\w+ (?:\(.*\) )?reason="(.*)"', self.stored)
                    return f"{mailbox}: {reason and reason[1].decode()}"
        return None

    def send(self, text, *recipients, sender=ANN):
        """The refusal, or where the first user finds the message."""
        with contextlib.closing(self.site.smtp(1)) as client:
            try:
                client.sendmail(sender, recipients or [self.site.user(1)], text, ["BODY=8BITMIME"])
            except smtplib.SMTPDataError as error:
                return f"{error.smtp_code} {error.smtp_error.decode().split()[0]}"
        return self.find(1)

    def left(self):
        """The message as the other server got it."""

        def found():
            return next((text for _, text in self.sink.transactions() if self.ident.encode() in text), None)

        wait_for("the message at the other server", lambda: found() and not self.site.queued(), 30, 0.2)
        return found()[found().index(b"Received: ") :].replace(b"\n", b"\r\n")

    @contextlib.contextmanager
    def allowing(self, *arguments):
        self.site.everpost("sender", "allow", *arguments)
        try:
            yield
        finally:
            self.site.everpost("sender", "remove", *arguments)


def equal(found, expected):
    assert found == expected, f"{found!r} instead of {expected!r}"


pytestmark = pytest.mark.site(nodes=1, users=2, outside=True)


@pytest.fixture(scope="module")
def world(site, stack):
    return World(site, stack)


def test_the_outside_starts(world):
    """The fixture waits until its servers answer."""


def test_a_post_of_an_unknown_list_goes_to_junk(world):
    equal(world.post(world.signed()), ["Junk: mailing list"] * 2)
    equal(world.post(world.signed(), fields=""), ["Junk: mailing list"] * 2)
    command = ("trace", "--message-id", f"{world.ident}@outside.test")
    wait_for("the trace", lambda: "policy applied: quarantine (mailing list)" in world.site.everpost(*command), 30, 0.5)


def test_a_post_of_an_allowed_list_goes_to_the_inbox(world):
    with world.allowing("127.0.0.0/8"):
        equal(world.post(world.signed(size=200_000)), ["INBOX: allowed sender"] * 2)
    with world.allowing("lists.test", "--domain", DOMAIN):
        equal(world.post(world.signed()), ["INBOX: allowed sender"] * 2)
    with world.allowing(LIST, "--account", world.site.user(1)):
        equal(world.post(world.signed()), ["INBOX: allowed sender", "Junk: mailing list"])
        first = world.send(world.letter(), world.site.user(1), world.site.user(2), sender=LIST)
        equal([first, world.find(2)], [f"{mailbox}: waived for some recipients" for mailbox in ("INBOX", "Junk")])


def test_an_own_post_comes_back(world):
    author = world.site.user(1)
    world.site.submit(1, [LIST], world.letter(author))
    equal(world.post(world.left(), author), ["INBOX: own post", "Junk: mailing list"])


def test_a_forgery_reaches_only_the_postmaster(world):
    with world.allowing(ANN, "firm.test", LIST):
        equal(world.send(f"List-Post: <mailto:{LIST}>\r\n".encode() + world.letter()), REJECTED)
    equal(world.send(world.letter(), f"postmaster@{DOMAIN}"), "Junk: mail to postmaster or abuse")


def test_an_allowed_client_is_not_deferred_for_the_dns_of_the_author(world):
    equal(world.send(world.letter(), sender="ann@lame.firm.test"), "451 4.7.5")
    with world.allowing("127.0.0.1"):
        equal(world.send(world.letter(), sender="ann@lame.firm.test"), "INBOX: allowed sender")


def test_a_trusted_sealer_overrides_the_policy(world):
    def sealed(results=PASSED):
        return world.seal(world.letter(), "relay.test", results)

    trusted, untrusted = "INBOX: trusted ARC sealer relay.test", "Junk: untrusted ARC sealer"
    equal(world.send(sealed()), untrusted)
    world.site.everpost("setting", "set", "dmarc.trusted_sealers", "Relay.test,unused.test")
    equal(world.send(sealed()), trusted)
    equal(world.send(world.seal(sealed(), "other.test", "arc=pass")), trusted)
    equal(world.send(world.seal(sealed() + b"more\r\n", "other.test", "arc=pass")), untrusted)
    equal(world.send(sealed() + b"more\r\n"), REJECTED)
    equal(world.send(sealed("dmarc=fail header.from=firm.test")), REJECTED)


def test_dkimpy_verifies_our_seals(world):
    def forward(text):
        equal(world.send(text, f"away@{DOMAIN}"), None)
        return world.left()

    first = forward(world.signed())
    equal(world.chain(first), ["pass", DOMAIN])
    equal(world.chain(first + b"more\r\n")[0], "fail")
    second = world.seal(world.seal(world.signed(size=300_000), "relay.test", PASSED), "other.test", "arc=pass")
    equal(world.chain(forward(second)), ["pass", DOMAIN, "other.test", "relay.test"])
    broken = world.seal(world.signed(), "relay.test", PASSED).replace(b"dmarc=pass", b"dmarc=none")
    equal(world.chain(forward(broken))[:2], ["ended", DOMAIN])
