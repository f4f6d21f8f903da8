"""Forwarding, aliases, lists and redirects: what leaves, what stays, and who is told. dkimpy verifies what leaves."""

import contextlib
import email
import email.policy
import json
import re
from pathlib import Path

import pytest
from harness.messages import GTUBE, message_from, parse
from harness.signers import PYTHON, Signers, split_signatures, txt
from harness.waiting import wait_for
from outside import NameServer, Sink
from testsite import DOMAIN, PASSWORD, fetch_all, ok, run_program

PEER = Path(__file__).parents[1] / "peers" / "arc_peer.py"
# Ann and Bob pass SPF, and Bob's domain has p=reject. The victim fails SPF, and the stranger has no record.
ANN, BOB, VICTIM, STRANGER = "ann@good.test", "bob@strict.test", "victim@victim.test", "sam@shop.test"
FAR, CLOSED = "home@far.test", "home@closed.test"
ZONE = [
    *(f"{name} A 127.0.7.1" for name in ("far", "good", "strict", "victim", "shop")),
    "closed A 127.0.7.2",
    *(txt(name, "v=spf1 ip4:127.0.0.0/8 -all") for name in ("good.test", "strict.test")),
    txt("victim.test", "v=spf1 -all"),
    txt("_dmarc.strict.test", "v=DMARC1; p=reject"),
    txt("_dmarc.deals.shop.test", "v=DMARC1; p=quarantine"),
]
FORWARDS, COPIES, REDIRECTS, OWNER, POSTMASTER = USERS = range(1, 6)
ALIAS, CATCH_ALL, LIST, TO_USER, LIST_TO_USER = (
    f"{name}@{DOMAIN}" for name in ("away", "any", "staff", "desk", "team")
)


def letter(author=ANN, fields=""):
    return fields.encode() + message_from(author, "post", 0)


def equal(found, expected):
    assert found == expected, (found, expected)


class World:
    def __init__(self, site, stack):
        self.site, self.signers = site, Signers(site.outside, "strict.test")
        self.sink = stack.enter_context(Sink(site, "127.0.7.1"))
        stack.enter_context(Sink(site, "127.0.7.2", "-f", "RCPT"))
        stack.enter_context(NameServer(site, [*ZONE, *self.signers.records()]))
        keys = wait_for("the keys", lambda: site.json("dkim", "list", DOMAIN), 60)
        self.keys = {key["name"]: key["value"] for key in keys} | self.signers.keys
        self.clients = {user: stack.enter_context(site.imap(1, user)) for user in USERS}
        for client in self.clients.values():
            client.create("Junk")
        site.everpost("setting", "clear", "checks.exempt_networks")
        site.everpost("alias", "set", f"postmaster@{DOMAIN}", site.user(POSTMASTER))
        site.everpost("alias", "set", TO_USER, site.user(FORWARDS))
        for address, member in ((LIST, FAR), (LIST_TO_USER, site.user(FORWARDS))):
            site.everpost("list", "add", address, "--owner", site.user(OWNER), "--post", "anyone", member)
        self.target, self.seen, self.left, self.stored = FAR, 0, [], []
        # Each way out, with the account on it.
        self.ways = {site.user(user): user for user in (FORWARDS, COPIES, REDIRECTS)}
        self.ways |= {TO_USER: FORWARDS, LIST_TO_USER: FORWARDS, ALIAS: None, CATCH_ALL: None, LIST: None}

    def lead_to(self, target):
        site = self.site
        site.everpost("account", "forward", site.user(FORWARDS), "--to", target)
        site.everpost("account", "forward", site.user(COPIES), "--to", target, "--keep-copy")
        self.script(f'redirect "{target}";')
        site.everpost("alias", "set", ALIAS, target)
        site.everpost("domain", "set", DOMAIN, "--catch-all", ALIAS)
        if target != self.target:
            site.everpost("list", "members", LIST, "--add", target, "--remove", self.target)
        self.target = target

    def script(self, text):
        path, account = self.site.outside / "script", ("--account", self.site.user(REDIRECTS))
        path.write_text(text)
        self.site.everpost("sieve", "put", "main", path, *account)
        self.site.everpost("sieve", "activate", "main", *account)

    def send(self, sender, recipient, text, *options):
        self.site.send(sender, [recipient], text, ["BODY=8BITMIME"], options)
        return self.collect()

    def collect(self):
        """Where mail has arrived since the last call: outside addresses, then (user, mailbox)."""
        wait_for("an empty queue", lambda: not self.site.queued(), 60, 0.1)
        taken = self.sink.transactions()[self.seen :]
        self.seen += len(taken)
        self.left, self.stored = [text[text.index(b"X-Mail-Args") :] for _, text in taken], []
        places = [address.decode() for recipients, _ in taken for address in recipients]
        for user, client in self.clients.items():
            for mailbox in ("INBOX", "Junk"):
                if ok(client.select(mailbox)) != [b"0"]:
                    texts = [text for _, text in fetch_all(client)]
                    places += [(user, mailbox)] * len(texts)
                    self.stored += texts
                    ok(client.store("1:*", "+FLAGS", "\\Deleted"))
                ok(client.close())
        return places

    def settle_held(self, verb):
        (entry,) = self.site.json("hold", "list")["messages"]
        self.site.everpost("hold", verb, entry["id"], "--yes")

    def verified(self):
        """The message that left with our seal, and the domains of its valid signatures."""
        (text,) = self.left
        chain = run_program(PYTHON, PEER, "verify", json.dumps(self.keys), input=text.replace(b"\n", b"\r\n"))
        equal(chain.decode().split(), ["pass", DOMAIN])
        return parse(text), self.signed_by(text)

    def signed_by(self, text):
        domains = set()
        while b"DKIM-Signature:" in text:
            fields, rest = split_signatures(text)
            domains |= {
                re.search(rb"\bd=([\w.]+)", it)[1].decode()
                for it in fields
                if self.signers.dkimpy_verifies(it + rest, self.keys)
            }
            text = rest.replace(b"\r\n", b"\n")
        return domains


pytestmark = pytest.mark.site(nodes=1, users=len(USERS), outside=True)


@pytest.fixture(scope="module")
def world(site, stack):
    return World(site, stack)


@pytest.fixture(autouse=True)
def far_target(world):
    world.lead_to(FAR)


def test_the_outside_starts(world):
    """The fixture waits until its servers answer."""


def test_every_way_out_is_sealed(world):
    for address, user in world.ways.items():
        equal(world.send(ANN, address, letter()), [FAR] + [(COPIES, "INBOX")] * (user == COPIES))
        sent, signers = world.verified()
        equal((sent["From"], signers), (ANN, {DOMAIN} if address in (LIST, LIST_TO_USER) else set()))


def test_a_list_has_its_own_fields(world):
    owner = world.site.user(OWNER)
    world.site.everpost("list", "members", LIST, "--add", owner)
    places = world.send(BOB, LIST, letter(BOB, "List-Id: <a.other.test>\r\nList-Archive: <https://other.test>\r\n"))
    world.site.everpost("list", "members", LIST, "--remove", owner)
    equal(places, [FAR, (OWNER, "INBOX")])
    remote, local = (email.message_from_bytes(text) for text in (*world.left, *world.stored))
    expected = [
        ("List-Id", f"<staff.{DOMAIN}>"),
        ("List-Post", f"<mailto:{LIST}>"),
        ("List-Help", f"<mailto:{owner}>"),
        ("List-Owner", f"<mailto:{owner}>"),
        ("List-Unsubscribe", f"<mailto:{owner}?subject=unsubscribe%20staff%40{DOMAIN}>"),
    ]
    for copy in (remote, local):
        equal([field for field in copy.items() if field[0].startswith("List-")], expected)
    equal(local["From"], BOB)
    world.site.submit(OWNER, [LIST], letter(owner))
    equal(world.collect(), [FAR])
    equal((email.message_from_bytes(world.left[0])["From"], world.signed_by(world.left[0])), (owner, {DOMAIN}))


def test_from_is_rewritten_where_dmarc_needs_it(world):
    def signed(fields=""):
        return world.signers.dkimpy_sign(letter(BOB, fields), "rsa", "relaxed/relaxed")

    equal(world.send(BOB, LIST, signed()), [FAR])
    sent, signers = world.verified()
    equal((sent["From"], sent["Reply-To"], signers), (BOB, None, {DOMAIN, "strict.test"}))
    for text, name, reply_to in (
        (letter(BOB), "bob", BOB),
        (signed("List-Id: <a.strict.test>\r\n"), "bob", BOB),
        (letter(f'"Ray, \\"Bob\\"" <{BOB}>', f"Reply-To: {ANN}\r\n"), 'Ray, "Bob"', ANN),
        (letter(f"=?utf-8?q?B=C3=B6b=0D=0ABcc=3A_x?= <{BOB}>", f"Reply-To: {BOB}\r\n"), "Böb Bcc: x", BOB),
    ):
        equal(world.send(BOB, LIST, text), [FAR])
        sent, signers = world.verified()
        (author,) = sent["From"].addresses
        equal((author.display_name, author.addr_spec, signers), (f"{name} via staff", LIST, {DOMAIN}))
        equal((sent.get_all("Reply-To"), sent["Bcc"]), ([reply_to], None))


def test_a_refused_forward_is_kept_without_backscatter(world):
    world.lead_to(CLOSED)
    for sender in (ANN, VICTIM, STRANGER):
        for address, user in world.ways.items():
            is_list, text = address in (LIST, LIST_TO_USER), letter(sender)
            keeper = user or (None if is_list or sender == ANN else POSTMASTER)
            expected = [ANN] * (sender == ANN and not is_list) + [(keeper, "INBOX")] * (2 if keeper else 0)
            equal(world.send(sender, address, text), expected + [(OWNER, "INBOX")] * is_list)
            if keeper:
                notice, kept = sorted(world.stored[:2], key=lambda it, text=text: it.endswith(text))
                assert kept.endswith(text) and CLOSED.encode() in notice and b"500 5.3.0" in notice, world.stored
    for sender in ("", ANN):
        places = world.send(sender, TO_USER, letter(), "NOTIFY=NEVER", f"ORCPT=rfc822;{world.site.user(OWNER)}")
        equal(places, [(FORWARDS, "INBOX")] * 2)
    world.script(f'redirect "{CLOSED}"; redirect "other@closed.test"; keep;')
    equal(world.send(VICTIM, world.site.user(REDIRECTS), letter(VICTIM)), [(REDIRECTS, "INBOX")] * 3)


def test_a_late_bounce_reaches_only_an_authenticated_sender(world):
    for sender, address, expected in (
        (ANN, TO_USER, ANN),
        (VICTIM, TO_USER, (FORWARDS, "INBOX")),
        (STRANGER, ALIAS, (POSTMASTER, "INBOX")),
        (world.site.user(OWNER), ALIAS, (POSTMASTER, "INBOX")),
    ):
        equal(world.send(sender, address, letter()), [FAR])
        returns_to = re.match(rb"X-Mail-Args: <([^>]*)>", world.left[0])[1].decode()
        equal(world.send("", returns_to, letter("MAILER-DAEMON@far.test")), [expected])


def test_a_users_mail_to_an_srs_address_is_counted(world):
    site, user, codes = world.site, f"limited@{DOMAIN}", []
    site.everpost("account", "add", user, "--password", PASSWORD)
    site.everpost("domain", "set", DOMAIN, "--catch-all", user)
    equal(world.send(ANN, TO_USER, letter()), [FAR])
    returns_to = re.match(rb"X-Mail-Args: <([^>]*)>", world.left[0])[1].decode()
    site.everpost("filter", "set", "daily-limit", "1", "--account", user)
    for _ in range(2):
        with contextlib.closing(site.smtp(1, "submission")) as client:
            client.user, client.password = user, PASSWORD
            client.auth("PLAIN", client.auth_plain)
            client.mail("")
            client.rcpt(returns_to)
            codes.append(client.data(letter(user))[0])
    equal((codes, world.collect()), ([250, 450], [ANN]))


def test_a_forgery_gets_no_vacation_reply(world):
    world.script('require "vacation"; vacation "Away";')
    address = world.site.user(REDIRECTS)
    for sender, replies in ((VICTIM, []), (STRANGER, [STRANGER])):
        equal(world.send(sender, address, letter(sender, f"Cc: {address}\r\n")), [*replies, (REDIRECTS, "INBOX")])
    assert ANN not in world.send(ANN, address, letter(f"boss@sub.{DOMAIN}", f"Cc: {address}\r\n"))


def test_spam_and_forgeries_stay(world):
    forgeries = [letter(author) for author in (f"boss@{DOMAIN}", f"{ANN}, boss@sub.{DOMAIN}")]
    for text in (letter() + GTUBE, letter("sam@deals.shop.test"), *forgeries):
        for address, user in world.ways.items():
            places = world.send(ANN, address, text)
            if user is None:
                equal(places, [])
                world.settle_held("delete")
            elif text in forgeries and user != FORWARDS:
                # The account's own copy is filed by its score.
                equal([place[0] for place in places], [user])
            else:
                equal(places, [(user, "Junk")])


def test_released_mail_is_sealed_and_a_list_signs_no_forgery(world):
    for address, text, author in ((ALIAS, letter() + GTUBE, ANN), (LIST, letter(f"boss@{DOMAIN}"), LIST)):
        equal(world.send(ANN, address, text), [])
        world.settle_held("release")
        equal(world.collect(), [FAR])
        equal(world.verified()[0]["From"].addresses[0].addr_spec, author)


def test_forgeries_stay_with_the_filter_off(world):
    for name in ("filter.builtin", "filter.enforce"):
        world.site.everpost("setting", "set", name, "off")
    quarantined, forged = letter("sam@deals.shop.test"), letter(f"boss@{DOMAIN}")
    for text in (quarantined, forged):
        equal(world.send(ANN, TO_USER, text), [(FORWARDS, "Junk")])
    address = world.site.user(FORWARDS)
    world.site.everpost("sender", "allow", ANN, "--account", address)
    equal([world.send(ANN, address, text) for text in (quarantined, forged)], [[FAR], [(FORWARDS, "Junk")]])


def test_a_gateways_results_count_and_its_posts_are_rewritten(world):
    world.site.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
    for author, expected in ((ANN, ANN), (BOB, LIST)):
        equal(world.send(author, LIST, letter(author)), [FAR])
        assert expected in email.message_from_bytes(world.left[0])["From"], world.left
    world.lead_to(CLOSED)
    equal(world.send(ANN, ALIAS, letter()), [ANN])
    equal(
        world.send(ANN, ALIAS, letter(ANN, "Authentication-Results: gateway; spf=fail\r\n")),
        [(POSTMASTER, "INBOX")] * 2,
    )
