"""One domain on Everpost and on Postfix; a backup MX; domain aliases and footers as another server sees them."""

import contextlib
import email
import email.message
import email.policy
import itertools
import socketserver

import pytest
from harness.messages import GTUBE, parse
from harness.mocks import TcpServer
from harness.signers import Signers, txt
from harness.waiting import wait_for
from harness.webadmin import console
from outside import NameServer, Postfix
from testsite import DOMAIN, message, need, run_program

OLD, PRIMARY, PICKY, SERVED = "127.0.9.1", "127.0.9.2", "127.0.9.3", "127.0.9.4"
SERVED_PORT = 5354
STRANGER = "sender@outside.test"
ZONE = [
    f"old A {OLD}",
    f"far A {PRIMARY}",
    "moving MX 10 old.test.",
    txt("moving.test", "v=spf1 mx include:b.test -all"),
    "served MX 10 old.test.",
    txt("served.test", "v=spf1 mx include:b.test -all"),
]


class World:
    def __init__(self, site, stack):
        self.site, self.idents = site, (f"id{number}" for number in itertools.count())
        stack.callback(NameServer(site, ZONE).stop)
        # The old server has user2 and Olga. It sends mail for Lost to the new server, which does not know him either.
        routes = {DOMAIN: "virtual:", f"lost@{DOMAIN}": "smtp:[{}]:{}".format(*site.address(1, "smtp"))}
        self.old = stack.enter_context(
            Postfix(site, "old.test", [DOMAIN], OLD, ["olga", "user2", "lost"], routes=routes)
        )
        self.far = stack.enter_context(Postfix(site, "far.test", ["far.test"], PRIMARY, ["anna"]))
        code, _, error = site.everpost("route", "set", DOMAIN, f"smtp://{OLD}:{site.relay_port}", check=False)
        assert code == 0 and "warning" not in error, error
        site.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8")

    def letter(self):
        return message(next(self.idents))

    def receive(self, recipient, ending=b""):
        text = self.letter() + ending
        self.site.send(STRANGER, [recipient], text, ["BODY=8BITMIME"])
        return text

    def reply(self, recipient, sender=STRANGER):
        with contextlib.closing(self.site.smtp(1)) as client:
            client.mail(sender)
            return client.rcpt(recipient)[0]


def arrived(messages, text):
    return wait_for("the message", lambda: [it for it in messages() if it.endswith(text)], 60, 0.2)[0]


pytestmark = pytest.mark.site(
    nodes=1, users=2, outside=True, variables={"EVERPOST_LISTEN__DNS": f"{SERVED}:{SERVED_PORT}"}
)


@pytest.fixture(scope="module")
def world(site, stack):
    return World(site, stack)


def test_the_outside_starts(world):
    """The fixture waits until its servers answer."""


def test_unknown_recipients_reach_the_old_server(world):
    stored = arrived(lambda: world.old.mail("olga"), world.receive(f"olga@{DOMAIN}"))
    assert stored.startswith(f"Return-Path: <{STRANGER}>".encode()), stored[:200]
    text = world.letter()
    world.site.submit(1, [f"olga@{DOMAIN}", world.site.user(2)], text)
    arrived(lambda: world.old.mail("olga"), text)
    arrived(lambda: world.site.messages(1, 2), text)
    assert world.reply(f"nobody@{DOMAIN}") == 550
    assert world.site.json("route", "test", f"olga@{DOMAIN}")["route_of"] == DOMAIN
    assert world.site.everpost("route", "test", f"nobody@{DOMAIN}", check=False)[0] == 1


def test_an_account_is_cut_over_in_the_console(world):
    user = world.site.user(2)
    world.site.everpost("route", "accounts", "--away", user)
    text = world.receive(user)
    arrived(lambda: world.old.mail("user2"), text)
    assert not any(it.endswith(text) for it in world.site.messages(1, 2))
    web = console(world.site, "root")
    web.get(f"/domains/split?domain={DOMAIN}").expect(200, user)
    web.submit("/domains/split", accounts=user, routed="").expect(200, "All accounts get their mail here")
    assert world.site.json("route", "accounts") == []
    arrived(lambda: world.site.messages(1, 2), world.receive(user))


class Picky(socketserver.StreamRequestHandler):
    """A server without enhanced codes, which has only Olga and refuses the null sender at RCPT."""

    def handle(self):
        self.wfile.write(b"220 picky\r\n")
        is_null = False
        for line in self.rfile:
            verb, reply = line[:4].upper(), b"250 OK"
            if verb == b"MAIL":
                is_null = b"<>" in line
            elif verb == b"RCPT" and (is_null or b"<olga@" not in line):
                reply = b"550 Administrative prohibition"
            elif verb == b"DATA":
                self.wfile.write(b"354 go on\r\n")
                if b".\r\n" not in self.rfile:
                    return
            self.wfile.write(reply + b"\r\n")


def test_a_server_that_refuses_the_null_sender_costs_no_mail(world):
    with TcpServer(Picky, PICKY, world.site.relay_port):
        world.site.everpost("domain", "add", "picky.test")
        world.site.everpost("route", "set", "picky.test", f"smtp://{PICKY}:{world.site.relay_port}")
        asked = [("olga", ""), ("olga", STRANGER), ("nobody", STRANGER)]
        replies = [world.reply(f"{name}@picky.test", sender) for name, sender in asked]
    assert replies == [550, 250, 550], replies


def test_a_loop_ends_with_one_bounce(world):
    world.site.submit(1, [f"lost@{DOMAIN}"], world.letter())
    wait_for("the bounce", lambda: [it for it in world.site.messages(1, 1) if b"Status: 5.4.6" in it], 90, 0.5)
    assert world.old.log().count(f"to=<lost@{DOMAIN}>, relay=") == 2, world.old.log()


def test_a_backup_mx_keeps_mail_while_the_primary_is_down(world):
    assert world.reply("anna@far.test") == 550
    world.site.everpost("route", "set", "far.test", "mx:", "--relay")
    assert world.reply("nobody@far.test") == 550
    world.far.stop()
    text = world.receive("anna@far.test")
    world.far.run("start")
    wait_for("the primary", lambda: world.site.everpost("route", "test", "anna@far.test", check=False)[0] == 0, 30)
    world.site.everpost("queue", "retry", "--all")
    arrived(lambda: world.far.mail("anna"), text)


def test_an_alias_domain_signs_its_mail_with_the_footer(world):
    site, sender = world.site, "user1@alias.test"
    site.everpost("domain", "add", "alias.test", "--alias-of", DOMAIN)
    arrived(lambda: world.site.messages(1, 1), world.receive(sender))
    web = console(site, "owner")
    web.get("/domains/settings?domain=alias.test").expect(200, "Alias of")
    web.get(f"/domains/footer?domain={DOMAIN}")
    web.submit("/domains/footer", text="Müller & Co").expect(200, "Müller")
    assert site.everpost("domain", "footer", DOMAIN) == "Müller & Co\n"
    letter = email.message.EmailMessage(email.policy.SMTP)
    letter["From"], letter["Subject"] = sender, "footer"
    letter.set_content("Grüße", charset="latin-1")
    letter.add_alternative("<html><body>Grüße</body></html>", subtype="html", cte="base64")
    letter.add_attachment(b"\0file", "application", "octet-stream", filename="a.bin")
    keys = wait_for(
        "the keys", lambda: {key["name"]: key["value"] for key in world.site.json("dkim", "list", "alias.test")}, 60
    )
    with site.submission(1, site.user(1)) as client:
        client.send_message(letter, sender, ["anna@far.test"])
    stored = wait_for("the message", lambda: [it for it in world.far.mail("anna") if b"Subject: footer" in it], 60)[0]
    assert b"d=alias.test" in stored and Signers(site.outside, "partner.test").dkimpy_verifies(stored, keys), stored
    leaves = [it for it in parse(stored).walk() if not it.is_multipart()]
    text, html, attachment = (it.get_content() for it in leaves)
    assert text.split() == ["Grüße", "Müller", "&", "Co"] and attachment == b"\0file", text
    assert "M&#252;ller &#38; Co</div>\r\n</body>" in html, html


def test_dns_keeps_the_old_senders(world):
    world.site.everpost("domain", "add", "moving.test")
    values = [it["value"] for it in world.site.json("domain", "dns", "moving.test")["records"]]
    (spf,) = (it.split() for it in values if it.startswith("v=spf1 "))
    assert {"a:old.test", "mx", "include:b.test"} <= set(spf) and spf[-1] == "-all", spf
    assert "v=DMARC1; p=none" in values, values
    checked = world.site.everpost("--json", "domain", "check", "moving.test", check=False)[1]
    assert "include:b.test" in checked and "p=quarantine" not in checked, checked


def test_a_served_zone_keeps_the_old_senders(world):
    world.site.everpost("domain", "add", "served.test")
    world.site.everpost("route", "set", "served.test", f"smtp://{OLD}:{world.site.relay_port}")

    def served():
        return run_program(need("dig"), "+short", f"@{SERVED}", "-p", str(SERVED_PORT), "TXT", "served.test").decode()

    wait_for("the old senders", lambda: "a:old.test mx include:b.test -all" in served(), 30, 0.5)
    world.site.everpost("route", "remove", "served.test", "--yes")
    world.site.everpost("domain", "record", "add", "served.test", "@", "TXT", "moved")
    wait_for("the end of the move", lambda: "moved" in served(), 30, 0.5)
    assert "include:b.test" in served(), "a newsletter service still sends after the move"

    world.site.everpost("domain", "record", "add", "served.test", "@", "TXT", "v=spf1 mx ~all")
    wait_for("the own record", lambda: "~all" in served() and "b.test" not in served(), 30, 0.5)


def test_spam_that_waited_for_a_cut_over_is_still_spam(world):
    site, user = world.site, world.site.user(2)
    site.everpost("route", "accounts", "--away", user)
    stored = arrived(lambda: world.old.mail("user2"), world.receive(user, GTUBE))
    assert b"X-Spam-Flag: YES" in stored, stored
    world.old.stop()
    try:
        spam, ham = world.receive(user, GTUBE), world.receive(user)
        world.receive(f"team@{DOMAIN}", GTUBE)
        site.everpost("account", "forward", user, "--to", "anna@far.test", "--keep-copy")
        site.everpost("alias", "set", f"team@{DOMAIN}", "x@partner.test")
        site.everpost("route", "accounts", "--here", user)

        def is_empty():
            site.everpost("queue", "retry", "--all", check=False)
            return not site.queue()

        wait_for("the queue", is_empty, 30, 0.5)
        arrived(lambda: world.site.messages(1, 2), ham)
        assert not any(it.endswith(spam) for it in world.site.messages(1, 2))
        arrived(lambda: world.site.messages(1, 2, "Junk"), spam)
        arrived(lambda: world.far.mail("anna"), ham)
        wait_for("the held message", lambda: "x@partner.test" in site.everpost("--json", "hold", "list"), 30, 0.3)
        assert not any(GTUBE.strip() in it for it in world.far.mail("anna"))
    finally:
        site.everpost("account", "forward", user, "--stop")
        world.old.run("start")
