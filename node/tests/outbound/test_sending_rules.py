"""Every sending rule at every door, on one node. With `-m cluster`, the daily limit on three."""

import base64
import contextlib
import smtplib
import socket
import subprocess
import time
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest
from groupware.invitation_support import answered, meeting, with_lines
from harness.davclient import DavClient
from harness.jmapclient import Server, User, equal, message
from harness.messages import GTUBE_TEXT, parse, zipped
from harness.waiting import wait_for
from jmap.jmap_outbox import REMOTE, envelope, identity, inbox, refusal, remote, send, subjects, update
from testsite import DOMAIN, PASSWORD

from outbound.sending import activate, drain, exported, queued, submit

PROGRAM = 'text/plain; name="setup.exe"'
DELAY = 10
JOURNALED, ARCHIVE = "journaled.test", f"archive@{REMOTE}"

SUBMITTED = {"smtp", "jmap", "receipt", "invitation", "answer"}
PASSED_ON = {"forwarding", "redirect"}
VACATIONS = {"vacation", "setting"}
# `delayed` is accepted before the rule applies, and released afterwards.
DOORS = SUBMITTED | PASSED_ON | VACATIONS | {"delayed", "calendar", "notify", "reject"}
WITH_FILES = DOORS - {"receipt", "answer", "setting", "notify", "reject"}
COUNTED = SUBMITTED | {"notify", "reject"}

# The rule, the doors that it closes, its command, and the options of `Row`.
TABLE = [
    ("no-send", DOORS, "account restrict {} --no-send", {}),
    ("no-send, to a colleague", DOORS, "account restrict {} --no-send", {"is_local": True}),
    ("disabled", DOORS - VACATIONS - {"reject"}, "account disable {}", {}),
    ("stopped", DOORS, "filter set stop-after 1 --account {}", {"first": GTUBE_TEXT}),
    ("control", set(), "", {}),
    ("control, to a colleague", set(), "", {"is_local": True}),
    ("five-minute limit", COUNTED, "setting set submission.recipients_per_5min.{} 1", {}),
    ("daily limit", COUNTED, "filter set daily-limit 1 --account {}", {}),
    ("forwarding limit", PASSED_ON | VACATIONS, "filter set daily-forward-limit 1 --account {}", {"gets_mail": True}),
    ("no external forwarding", PASSED_ON | {"notify"}, "filter set external-forwarding off --account {}", {}),
    ("internal forwarding", set(), "filter set external-forwarding off --account {}", {"is_local": True}),
    ("spam", DOORS, "filter set stop-after never --account {}", {"text": GTUBE_TEXT}),
    ("sender's attachment rules", WITH_FILES, "", {"has_file": True}),
    (
        "recipient's attachment rules",
        WITH_FILES,
        "filter set attachments none --account {}",
        {"has_file": True, "is_local": True},
    ),
    ("legal hold", set(), "legal-hold add {}", {}),
    ("journal", set(), f"journal set {JOURNALED} {ARCHIVE}", {"domain": JOURNALED}),
]


def forward(user, *targets, **fields):
    """The user saves the self-service form."""
    web = user.browser().web
    web.get("/account/forwarding")
    return web.submit("/account/forwarding", to="\n".join(targets), **fields)


def policy(user, key, value):
    user.server.admin("filter", "set", key, value, "--account", user.address)


def marked_doors(mails):
    texts = b" ".join([*mails, *(part.get_payload(decode=True) or b"" for raw in mails for part in parse(raw).walk())])
    return {door for door in DOORS if f"door-{door}".encode() in texts}


def archive_with(name):
    """An archive with a text file of this name, in base64."""
    return base64.b64encode(zipped({name: "hello"}, zipfile.ZIP_STORED)).decode()


class Row:
    """A user who sends a marked text through each door to one address, and an event to a colleague's calendar."""

    def __init__(
        self, server, colleague, command, text="", first="", is_local=False, has_file=False, gets_mail=False, domain=""
    ):
        self.server, self.text, self.has_file = server, text, has_file
        self.user = server.user(address=f"ann@{domain}") if domain else server.user()
        self.peer = server.user() if is_local else None
        self.to = self.peer.address if is_local else remote(server).address()
        self.dav = DavClient(server.site, self.user.address)
        self.colleague = DavClient(server.site, server.user(address=f"bob@{domain}").address) if domain else colleague
        self.prepare()
        self.by_jmap("delayed", HOLDFOR=str(DELAY))
        self.released = time.monotonic() + DELAY
        if command:
            server.admin(*command.format(self.user.address).split())
        if first:
            submit(self.user, [self.to], message(body=first, sender=self.user.address))
            wait_for("the stop", lambda: self.user.address in server.admin("filter", "show"), pause=0.2)
        if gets_mail:
            self.user.deliver(message(), "")
        self.try_doors()

    def mark(self, door):
        return f"door-{door} {self.text}"

    def letter(self, door, sender, to, body=None):
        headers = {"Content-Type": PROGRAM} if self.has_file and door in WITH_FILES - VACATIONS else {}
        return message(door, body or self.mark(door), sender, to, headers)

    def prepare(self):
        user = self.user
        self.identity = identity(user)
        self.asking = user.append(message(to=user.address, headers={"Disposition-Notification-To": self.to}))
        forward(user, self.to).expect()
        equal(update(user, "VacationResponse", "singleton", isEnabled=True, textBody=self.mark("setting")), None)
        kind = PROGRAM.replace('"', "") if self.has_file else "text/plain"
        actions = {
            "redirect": f'addheader "X-Mark" "door-redirect"; redirect "{self.to}";',
            "notify": f'notify "mailto:{self.to}?body={self.mark("notify").replace(" ", "%20")}";',
            # A reason that is not ASCII cannot be an SMTP reply, and is mailed.
            "reject": f'reject "é {self.mark("reject")}";',
            "vacation": f'vacation :mime "Content-Type: {kind}\r\n\r\n{self.mark("vacation")}";',
        }
        rules = "".join(f'if header :is "subject" "{door}" {{ {action} }}\r\n' for door, action in actions.items())
        activate(user, f'require ["editheader", "enotify", "reject", "vacation"];\r\n{rules}')

    def by_jmap(self, door, **parameters):
        user = self.user
        new = {
            "blobId": user.upload(self.letter(door, user.address, self.to)),
            "mailboxIds": {user.mailbox("drafts"): True},
        }
        email = user.call("Email/import", emails={"new": new})["created"]["new"]["id"]
        new = {"identityId": self.identity, "emailId": email, "envelope": envelope(user.address, self.to, **parameters)}
        user.call("EmailSubmission/set", create={"new": new})

    def send_receipt(self):
        disposition = {"actionMode": "manual-action", "sendingMode": "mdn-sent-manually", "type": "displayed"}
        mdn = {"forEmailId": self.asking, "disposition": disposition, "textBody": self.mark("receipt")}
        sent = {"#r": {"keywords/$mdnsent": True}}
        self.user.call("MDN/send", identityId=self.identity, send={"r": mdn}, onSuccessUpdateEmail=sent)

    def save_event(self, door, organizer, attendee):
        text = meeting(f"{door}-{self.user.address}", organizer, [attendee], title=self.mark(door))
        if self.has_file and door in WITH_FILES:
            file = ";X-FILENAME=setup.exe:aGVsbG8=" if door == "calendar" else f":{archive_with('setup.exe')}"
            text = with_lines(text, f"ATTACH;ENCODING=BASE64;VALUE=BINARY{file}")
        if door == "answer":
            text = answered(text, attendee, "ACCEPTED")
        self.dav.put(f"{self.dav.calendar}{door}.ics", text)

    def try_doors(self):
        """Refusals are ignored: what counts is what arrives, and the control rows show that each door works."""
        own = self.user.address
        submit(self.user, [self.to], self.letter("smtp", own, self.to))
        for door in (lambda: self.by_jmap("jmap"), self.send_receipt):
            with contextlib.suppress(AssertionError):
                door()
        self.save_event("calendar", own, self.colleague.address)
        self.save_event("invitation", own, self.to)
        self.save_event("answer", self.to, own)
        for door in ("setting", "vacation", "notify", "reject", "redirect", "forwarding"):
            body = {"forwarding": self.mark(door), "redirect": f"Hello. {self.text}"}.get(door, "Hello.")
            raw = self.letter(door, self.to, own, body)
            with contextlib.suppress(smtplib.SMTPDataError):
                submit(self.peer, [own], raw) if self.peer else self.user.deliver(raw, self.to)

    def open_doors(self, events):
        mails = inbox(self.peer) if self.peer else [data for _, data in remote(self.server).received(self.to)]
        return marked_doors(mails) | ({"calendar"} if f"calendar-{self.user.address}" in events else set())


three_nodes = pytest.mark.site(nodes=3, users=1)
pytestmark = [pytest.mark.site(nodes=1, users=1), pytest.mark.usefixtures("closed_connections")]


@pytest.fixture(scope="module")
def server(site):
    server = Server(site)
    remote(server)
    return server


def test_every_rule_holds_at_every_door(server):
    colleague = DavClient(server.site, server.user().address)
    server.admin("domain", "add", JOURNALED)
    with ThreadPoolExecutor(4) as pool:
        rows = list(pool.map(lambda it: Row(server, colleague, it[2], **it[3]), TABLE))
    time.sleep(max(0, max(row.released for row in rows) + 1 - time.monotonic()))

    def faults():
        colleagues, found = {row.colleague for row in rows}, []
        events = "".join(text for it in colleagues for text in it.objects(it.calendar).values())
        for (rule, closed, _, _), row in zip(TABLE, rows, strict=True):
            opened = row.open_doors(events)
            found += [f"{rule}: {door} is open" for door in sorted(opened & closed)]
            found += [f"{rule}: {door} is closed" for door in sorted(DOORS - closed - opened)]
        return found

    with contextlib.suppress(AssertionError, TimeoutError):
        wait_for("the allowed mail", lambda: not any(it.endswith("closed") for it in faults()), 30, 0.5)
    drain(server)
    assert not faults(), "\n".join(["", *faults()])
    held = {it["from"] for it in queued(server)}
    for (rule, closed, _, _), row in zip(TABLE, rows, strict=True):
        if rule == "disabled":
            server.admin("account", "enable", row.user.address)
        elif rule == "legal hold":
            copies = [it.encode() for it in exported(row.user, "mail/.Legal hold/*/*")]
            equal(DOORS - marked_doors(copies + inbox(row.user)), set(), "the doors that the hold misses")
        elif rule == "journal":
            reports = [data for _, data in remote(server).received(ARCHIVE)]
            # A redirected message is journaled as it arrives, without its mark.
            equal(DOORS - marked_doors(reports), {"redirect"}, "the doors that the journal misses")
            equal(sum(b"\nSubject: redirect\r\n" in it for it in reports), 1)
        if not row.text and not row.has_file:
            equal("redirect" in subjects(row.user), "redirect" in closed, f"{rule}: what is not redirected is kept")
            equal(row.user.address in held, "delayed" in closed, f"{rule}: what is not released is held")


def test_forwarding_is_counted_and_loses_nothing(server):
    user, other, far = server.user(), server.user(), remote(server)
    targets = [far.address() for _ in range(11)]
    forward(user, *targets).expect(403, "at most 10 addresses")
    forward(user, *targets[:3], keep_copy=[]).expect()
    server.admin("setting", "set", f"submission.recipients_per_5min.{user.address}", 5)
    policy(user, "daily-forward-limit", 3)
    for number in 1, 2:
        equal(submit(user, [user.address], message(f"own {number}", sender=user.address)), "250")
        user.deliver(message(f"incoming {number}"))
    # The limit of one account does not cost another one its mail.
    forward(other, targets[0], keep_copy=[]).expect()
    server.admin("alias", "set", f"both@{DOMAIN}", user.address, other.address)
    equal(submit(server.user(), [f"both@{DOMAIN}"]), "250")
    drain(server)
    equal([len(far.received(it)) for it in targets[:3]], [3, 2, 2])
    equal(subjects(user), ["A message", "incoming 2", "own 2"])


def test_a_full_account_keeps_the_list_mail_that_it_may_not_forward(server):
    user, owner, far, club = server.user(), server.user(), remote(server), f"news@{DOMAIN}"
    user.append(message("old", "x" * 2000))
    forward(user, far.address(), far.address(), keep_copy=[]).expect()
    policy(user, "daily-forward-limit", 1)
    server.admin("account", "quota", user.address, "1K")
    server.admin("list", "add", club, user.address, "--owner", owner.address, "--post", "anyone")
    server.site.send("sender@example.net", [club], message("post"))
    drain(server)
    equal((subjects(user), subjects(owner)), (["old", "post"], []))


def test_forwarded_dsns_are_counted(server):
    user, colleague, far = server.user(), server.user(), remote(server)
    targets = [far.address(), far.address()]
    forward(user, *targets, keep_copy=[]).expect()
    policy(user, "daily-forward-limit", 2)
    for _ in range(3):
        send(user, {"email": colleague.address, "parameters": {"NOTIFY": "SUCCESS"}})
    wait_for("the messages", lambda: len(inbox(colleague)) == 3)
    drain(server)
    equal(([len(far.received(it)) for it in targets], len(inbox(user))), ([1, 1], 2))


def test_a_scanner_outage_uses_up_no_daily_limit(server):
    user, to = server.user(), remote(server).address()
    policy(user, "daily-limit", 2)
    with socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        server.admin("scanner", "add", "clamd", f"127.0.0.1:{down.getsockname()[1]}", "--force")
        try:
            codes = [submit(user, [to])[:3] for _ in range(3)]
        finally:
            server.admin("scanner", "remove", "clamd", "--yes")
    equal(codes + [submit(user, [to])[:3] for _ in range(3)], ["451"] * 3 + ["250", "250", "450"])


@pytest.fixture
def no_pacing(server):
    """Mail over the five-minute limit is refused, which shows what has been counted."""
    server.admin("setting", "set", "submission.pacing", "off")
    yield
    server.admin("setting", "set", "submission.pacing", "on")


@pytest.mark.usefixtures("no_pacing")
def test_a_large_alias_counts_up_to_the_list_weight(server):
    user, far, alias = server.user(), remote(server), f"club@{DOMAIN}"
    members = [far.address() for _ in range(70)]
    server.admin("alias", "set", alias, *members)
    equal([submit(user, [alias])[:3] for _ in range(7)], ["250"] * 6 + ["450"])
    strict = server.user()
    policy(strict, "list-weight", "unlimited")
    equal([submit(strict, [alias])[:3] for _ in range(2)], ["250", "450"])
    drain(server)
    equal({len(far.received(it)) for it in members}, {7})


@pytest.mark.usefixtures("no_pacing")
def test_a_colleagues_own_targets_count_in_full(server):
    user, helpers, far = server.user(), [server.user(), server.user()], remote(server)
    for helper in helpers:
        forward(helper, *(far.address() for _ in range(10))).expect()
    equal([submit(user, [it.address for it in helpers])[:3] for _ in range(4)], ["250"] * 3 + ["450"])


def test_a_tenant_only_tightens_its_rules(server):
    site, far, domain = server.site, remote(server), ["--domain", "acme.test"]
    for command in (
        "tenant add acme",
        "domain add acme.test",
        "tenant assign acme.test acme",
        "admin add acme --role owner --tenant acme",
    ):
        server.admin(*command.split())
    token, script = site.dir / "acme.token", site.dir / "acme.sieve"
    token.write_text(server.admin("token", "add", "acme", "--admin", "acme"))

    def tenant(*words):
        api = ["--url", f"https://127.0.0.1:{server.port('admin')}", "--token-file", token, "--api-ca", site.ca]
        return subprocess.run([site.binary, *api, *words], capture_output=True, timeout=60, check=False).returncode == 0

    def may_forward():
        return tenant("account", "forward", "bob@acme.test", "--to", far.address())

    for name in "ann", "bob":
        server.admin("account", "add", f"{name}@acme.test", "--password", PASSWORD)
    ann, archive = User(server, "ann@acme.test"), far.address()
    assert tenant("alias", "set", "all@acme.test", *(far.address() for _ in range(70)))
    policy(ann, "daily-limit", 70)
    equal(submit(ann, ["all@acme.test"]), "250")
    assert "70 recipients a day" in submit(ann, [far.address()])
    stranger = server.user()
    equal([submit(stranger, [to]) for to in ("all@acme.test", far.address())], ["250"] * 2)
    script.write_text(f'redirect "{archive}";')
    assert tenant("sieve", "put", "copy", script, "--before", *domain)
    equal(submit(ann, [ann.address]), "250")
    drain(server)
    equal((far.received(archive), subjects(ann)), ([], ["A message"]))
    assert not tenant("filter", "set", "list-weight", "0", *domain)

    switch, bob = ["filter", "set", "external-forwarding"], ["--account", "bob@acme.test"]
    equal([tenant(*switch, "off", *domain), may_forward()], [True, False])
    equal([tenant(*switch, "on", *bob), may_forward()], [True, True])
    for scope in [], domain:
        server.admin(*switch, "off", *scope)
        equal([tenant(*switch, "on", *domain), tenant(*switch, "on", *bob), may_forward()], [False] * 3)
        server.admin(*switch, "on", *scope)


def test_an_administrators_arrangements_outlast_a_departure(server):
    user, far = server.user(), remote(server)
    successor, customer = far.address(), far.address()
    forward(user, far.address()).expect()
    server.admin("account", "disable", user.address)
    server.admin("account", "restrict", user.address, "--no-send")
    server.admin("account", "forward", user.address, "--to", successor, "--keep-copy")
    server.admin("account", "vacation", user.address, "--text", "Has left.")
    user.deliver(message(sender=customer, to=user.address), customer)
    far.wait(successor)
    assert b"Has left." in far.wait(customer)[1]


def test_forbidden_settings_are_refused_with_a_reason(server):
    user, target = server.user(), remote(server).address()
    script = activate(user, f'redirect "{target}"; redirect "a{target}";')
    forward(user, target, keep_copy=[]).expect()
    policy(user, "external-forwarding", "off")
    user.deliver(message("kept"))
    wait_for("the kept message", lambda: subjects(user) == ["kept"])
    forward(user, target).expect(403, "switched off")
    assert "external-forwarding" in server.admin("account", "forward", user.address, "--to", target, check=False)[2]
    source = f'redirect "{target}";'.encode()
    error = refusal(user, "SieveScript", name="new", blobId=user.upload(source))
    equal((error["type"], target in error["description"]), ("forbidden", True))
    equal(update(user, "SieveScript", script, blobId=user.upload(source)), None, "old rules can go one by one")
    with socket.create_connection(server.site.address(1, "managesieve"), 60) as client, client.makefile("rb") as lines:
        login = base64.b64encode(f"\0{user.address}\0{PASSWORD}".encode())
        for command in (
            b"",
            b'AUTHENTICATE "PLAIN" "%s"\r\n' % login,
            b'PUTSCRIPT "new" {%d+}\r\n%s\r\n' % (len(source), source),
        ):
            client.sendall(command)
            answer = next(line for line in lines if line.startswith((b"OK", b"NO")))
    assert answer.startswith(b'NO "Forwarding to external'), answer
    for command in "tenant add other", "domain add other.test", "tenant assign other.test other":
        server.admin(*command.split())
    server.admin("account", "add", "zoe@other.test", "--password", PASSWORD)
    forward(user, "zoe@other.test").expect(403, "switched off")
    server.admin("account", "restrict", user.address, "--no-send")
    equal(update(user, "VacationResponse", "singleton", isEnabled=True), "forbidden")


def test_from_is_checked_below_local_domains_and_optionally_elsewhere(server):
    user = server.user()
    authors = [user.address, f"boss@hr.{DOMAIN}", f"boss@not{DOMAIN}"]

    def codes():
        return [submit(user, [user.address], message(sender=it))[:3] for it in authors]

    equal(codes(), ["250", "550", "250"])
    policy(user, "foreign-from", "off")
    equal(codes(), ["250", "550", "550"])
    server.admin("account", "send-as", user.address, "--grant", authors[1], "--grant", authors[2])
    equal(codes(), ["250"] * 3)


def test_the_defaults_can_be_switched_off(server):
    def limits():
        values = {it["key"]: it["values"][0] for it in server.json("filter", "show")["values"]}
        return [values[key] for key in ("daily-limit", "daily-forward-limit", "list-weight", "forward-targets")]

    equal(limits(), ["1000", "5000", "10", "10"])
    server.admin("setting", "set", "submission.safe_defaults", "off")
    equal(limits(), ["unlimited", "unlimited", "0", "unlimited"])
    user = server.user()
    equal(submit(user, [user.address], message(sender=f"cron@host.{DOMAIN}")), "250")
    targets = [remote(server).address() for _ in range(2)]
    server.admin("setting", "set", f"submission.recipients_per_5min.{user.address}", 1)
    forward(user, *targets).expect()
    equal(submit(user, [user.address]), "250")
    drain(server)
    equal([len(remote(server).received(it)) for it in targets], [1, 1], "the user's own message is forwarded")


@three_nodes
@pytest.mark.cluster
def test_the_daily_limit_holds_across_nodes_restarts_and_an_outage(server):
    site, user, far = server.site, server.user(), remote(server)
    policy(user, "daily-limit", 5)
    site.wait_equal()

    def send(node, count):
        return submit(user, [far.address() for _ in range(count)], node=node)[: len(full)]

    full = "450 4.7.1 You may send to 5 recipients a day"
    equal([send(1, 2), send(2, 2), send(3, 2)], ["250", "250", full])
    site.kill(1, 2, 3)
    site.restart_all()
    site.wait_equal()
    equal(send(2, 2), full)
    site.kill(2, 3)
    wait_for("survivor mode", lambda: all("alone" in it for it in site.status(1)["groups"] if it["group"]), 120, 0.5)
    equal([send(1, 1), send(1, 1)], ["250", full])
    site.restart_nodes(2, 3)
    site.wait_equal(120)
    equal(send(3, 1), full)


@three_nodes
@pytest.mark.cluster
def test_retries_under_strict_durability_use_up_no_daily_limit(server):
    site, user, to = server.site, server.user(), remote(server).address()
    policy(user, "daily-limit", 2)
    server.admin("storage", "set", DOMAIN, "--durability", "strict")
    site.wait_equal()
    site.kill(3)
    try:
        codes = [submit(user, [to], node=1)[:3] for _ in range(3)]
    finally:
        site.restart(3)
        site.wait_equal(120)
        server.admin("storage", "set", DOMAIN, "--durability", "normal")
    equal(codes + [submit(user, [to], node=1)[:3] for _ in range(3)], ["451"] * 3 + ["250", "250", "450"])
