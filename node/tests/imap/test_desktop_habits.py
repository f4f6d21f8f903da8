"""What desktop clients do: deleting, moving, naming folders, redirecting, serial letters and searching."""

import base64
import imaplib
import poplib
import re
import unicodedata

import pytest
import timing
from harness.jmapclient import User, equal, message
from harness.messages import parse
from harness.waiting import wait_for
from jmap.jmap_outbox import REMOTE, Remote
from outbound.sending import queued, submit
from testsite import DOMAIN, fetch_all, ok

pytestmark = [pytest.mark.site(nodes=1, users=1), pytest.mark.usefixtures("closed_connections")]


def utf7(name):
    return "&" + base64.b64encode(name.encode("utf-16-be"), b"+,").decode().rstrip("=") + "-"


def learned(user):
    shown = user.server.json("classifier", "show", user.address)
    return shown["spam"], shown["ham"]


def move_by_append(client, source, target, deletes_first=False):
    """Moves the last message, and changes its bytes as mbsync does."""
    ok(client.select(source))
    raw = b"X-TUID: " + target.encode() + b"\r\n" + fetch_all(client)[-1][1]
    steps = [
        lambda: ok(client.append(target, None, None, raw)),
        lambda: (ok(client.store("*", "+FLAGS", r"(\Deleted)")), ok(client.expunge())),
    ]
    for step in reversed(steps) if deletes_first else steps:
        step()


def inbox(user):
    ok(user.imap().select())
    return [raw for _, raw in fetch_all(user.imap())]


def test_a_full_account_can_delete_within_a_margin(server):
    user, raw = server.user(), message(body=("x" * 70 + "\n") * 1000)
    server.admin("account", "quota", user.address, "300KB")
    client = user.imap()
    for _ in range(4):
        ok(client.append("INBOX", None, None, raw))
    ok(client.create("Papierkorb"))
    ok(client.select())
    assert b"OVERQUOTA" in client.copy("1", "Archive")[1][0]
    assert b"OVERQUOTA" in client.append("Archive", None, None, raw)[1][0]
    assert b"COPYUID" in ok(client.copy("1:2", "Trash"))[0]
    ok(client.append("Trash", None, None, raw))
    ok(client.copy("3", "Papierkorb"))
    assert b"OVERQUOTA" in client.copy("4", "Trash")[1][0]
    assert b"OVERQUOTA" in client.append("Trash", None, None, raw)[1][0]
    original = ok(client.fetch("1", "(EMAILID)"))
    equal(ok(client.select("Trash")), [b"3"])
    equal(ok(client.fetch("1", "(EMAILID)")), original)


def test_a_multiappend_to_trash_has_the_margin(server):
    user, raw = server.user(), message(body=("x" * 70 + "\n") * 1000)
    server.admin("account", "quota", user.address, "100KB")
    client = user.imap()

    def append(mailbox, count):
        client.send(b"m APPEND " + mailbox + (b" {%d+}\r\n%b" % (len(raw), raw)) * count + b"\r\n")
        return next(line for line in iter(client.readline, b"") if line.startswith(b"m "))

    assert b"OVERQUOTA" in append(b"Archive", 2) and b"OVERQUOTA" in append(b"Trash", 3)
    assert re.search(rb"APPENDUID \d+ 1[:,]2", append(b"Trash", 2))
    equal(ok(client.select("Trash")), [b"2"])


@pytest.mark.parametrize("deletes_first", [False, True])
@pytest.mark.parametrize("headers", [{}, {"Message-ID": None}], ids=["id", "no-id"])
def test_a_move_by_append_trains_the_filter(server, deletes_first, headers):
    user = server.user()
    client = user.imap()
    ok(client.append("INBOX", None, None, message("Prize", "Claim your casino bonus", headers=headers)))
    move_by_append(client, "INBOX", "Junk", deletes_first)
    wait_for("spam", lambda: learned(user) == (1, 0))
    ok(client.append("Junk", None, None, message("Minutes", "The minutes of Monday", headers=headers)))
    move_by_append(client, "Junk", "INBOX", deletes_first)
    wait_for("ham", lambda: learned(user) == (1, 1))


def test_deleting_spam_teaches_nothing(server):
    user = server.user()
    client = user.imap()
    for trash in utf7("Удалённые"), utf7("ゴミ箱"), utf7("垃圾箱"), "Trash/old":
        ok(client.create(trash))
        for _ in range(2):
            ok(client.append("Junk", None, None, message()))
        move_by_append(client, "Junk", trash)
        ok(client.uid("MOVE", "1:*", trash))
    # Lessons are taken in order, so this one comes last.
    ok(client.append("INBOX", None, None, message()))
    move_by_append(client, "INBOX", "Junk")
    equal(wait_for("the last lesson", lambda: any(it := learned(user)) and it), (1, 0))


def test_special_folders_are_found_by_every_kind_of_list(server):
    client = server.user().imap()

    def uses(lines):
        found = (re.match(r'\((.*)\) "/" "(.*)"', line.decode()) for line in lines)
        return {it[2]: [word for word in it[1].split() if "Children" not in word] for it in found}

    ok(client.delete("Trash"))
    for name in "Papierkorb", "Spam", "Gesendete Elemente", "A", "A/B":
        ok(client.create(f'"{name}"'))
        ok(client.subscribe(f'"{name}"'))
    ok(client.delete("A"))
    expected = {"Papierkorb": [r"\Trash"], "Spam": [], "Gesendete Elemente": [r"\Sent"], "A": [r"\Noselect"]}
    ok(client.xatom("XLIST", '""', "*"))
    extended = uses(client.response("XLIST")[1])
    for found in uses(ok(client.list())), uses(ok(client.lsub())), extended:
        equal({name: found[name] for name in expected}, expected)
    equal([extended[name] for name in ("INBOX", "Junk", "Sent")], [[r"\Inbox"], [r"\Junk", r"\Spam"], []])


def test_a_colleagues_message_is_passed_on_under_the_users_address(server):
    author, user, target = server.user(), server.user(), server.user()
    equal(submit(author, [user.address], message("Order", "Ten, please.", f"Bob <{author.address}>")), "250")
    (stored,) = wait_for("the message", lambda: inbox(user))
    resent = f"Resent-From: {user.address}\r\n".encode()
    meeting = {"Sender": user.address, "Content-Type": "text/calendar; method=REQUEST"}
    invitation = message("FW: Lunch", "BEGIN:VCALENDAR\nEND:VCALENDAR", f"Bob <{author.address}>", headers=meeting)
    for raw in resent + stored, invitation:
        equal(submit(user, [target.address], raw), "250")
    wait_for("both", lambda: len(inbox(target)) == 2)
    for raw in inbox(target):
        mail = parse(raw)
        (sender,) = mail.get_all("From")
        assert user.address in sender and author.address not in sender and "Bob via" in sender, sender
        assert author.address in mail["Reply-To"] and not mail["Sender"]
    assert inbox(target)[0].endswith(b"\r\n\r\nTen, please.\r\n")
    for forged in [
        stored,
        resent + message("Pay this", sender=author.address),
        message(sender=author.address, headers={"Sender": user.address}),
        f"Resent-From: {target.address}\r\n".encode() + stored,
        resent + f"From: {target.address}\r\n".encode() + stored,
    ]:
        assert submit(user, [target.address], forged).startswith("550 5.7.1"), forged


def delays(user):
    """The seconds for which the user's mail that was not tried yet has to wait."""
    own = [it for it in queued(user.server) if it["from"] == user.address and not it["attempts"]]
    return sorted(round((it["next_attempt"] - it["created"]) / 1000) for it in own)


def test_a_letter_to_many_is_paced(server):
    user, customers = server.user(), [f"customer{number}@{REMOTE}" for number in range(200)]
    equal(submit(user, customers), "250")
    later = [delay for delay in delays(user) if delay > 10]
    assert len(later) == 19 and all(abs(it - 50 * at) <= 5 for at, it in enumerate(later, 1)), later
    # Other mail does not wait for the letter, until it exceeds the limit itself.
    equal(submit(user, customers[:60]), "250")
    assert max(delays(user)) == later[-1]
    equal(submit(user, customers[:1]), "250")
    assert later[-1] < max(delays(user)) <= 1005
    assert "1000 recipients a day" in submit(user, [f"c{number}@{REMOTE}" for number in range(800)])
    server.admin("setting", "set", "submission.pacing", "off")
    assert submit(user, customers[:1]).startswith("450 4.7.1")
    server.admin("setting", "set", "submission.pacing", "on")
    wait_for("the second turn", lambda: later[0] not in delays(user), 180, 1)
    assert later[-1] in delays(user)


def test_a_tenants_letter_is_paced_only_if_the_owner_allows_it(server):
    server.admin("domain", "add", "customer.test")
    server.admin("tenant", "add", "customer")
    server.admin("tenant", "assign", "customer.test", "customer")
    user, customers = server.user(address="ann@customer.test"), [f"c{number}@{REMOTE}" for number in range(70)]
    equal(submit(user, customers[:60]), "250")
    assert submit(user, customers[:1]).startswith("450 4.7.1")
    server.admin("setting", "set", "tenants.pacing", "on")
    equal(submit(user, customers), "250")


def test_a_refused_letter_delays_no_other(server):
    user, customers = server.user(), [f"customer{number}@{REMOTE}" for number in range(100)]
    gtube = "XJS*C4JDBQADN1.NSBN3*2IDNEN*GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X"
    assert submit(user, customers, message(sender=user.address, body=gtube)).startswith("55")
    equal(submit(user, customers), "250")
    assert max(delays(user)) <= 455


def test_the_paced_mail_of_a_disabled_account_is_held(server):
    user, relay = server.user(), Remote()
    server.admin("route", "set", "reachable.example.net", f"smtp://127.0.0.1:{relay.port}")
    equal(submit(user, [f"customer{number}@reachable.example.net" for number in range(100)]), "250")
    server.admin("account", "disable", user.address)
    wait_for("the hold", lambda: any(it["held"] for it in queued(server) if it["from"] == user.address), 120, 1)


def test_a_letter_by_jmap_is_paced_too(server):
    user = server.user()
    email = user.append(message(sender=user.address, to=",\n ".join(f"c{it}@{REMOTE}" for it in range(100))))
    identity = user.call("Identity/get")["list"][0]["id"]
    user.create("EmailSubmission", emailId=email, identityId=identity)
    wait_for("the queue", lambda: len([delay for delay in delays(user) if delay > 10]) == 9)


@pytest.mark.parametrize("form", ["NFC", "NFD"])
def test_a_password_works_in_every_spelling(server, site, form):
    address, password = f"{form.lower()}@{DOMAIN}", "Grüße§vom-Rhein-7€"
    server.admin("account", "add", address, "--password", unicodedata.normalize(form, password))

    def log_in(octets):
        with imaplib.IMAP4(*site.address(1, "imap"), timeout=timing.limit(60)) as client:
            return client.authenticate("PLAIN", lambda _: b"\0" + address.encode() + b"\0" + octets)[0]

    for octets in password.encode("cp1252"), password.encode(), unicodedata.normalize("NFD", password).encode():
        equal(wait_for("the account", lambda octets=octets: log_in(octets)), "OK")
    pop = poplib.POP3(*site.address(1, "pop3"), timeout=timing.limit(60))
    pop.encoding = "cp1252"
    pop.user(address)
    assert pop.pass_(password).startswith(b"+OK")
    pop.quit()
    assert User(server, address, password).session
    with pytest.raises(imaplib.IMAP4.error):
        log_in(password.replace("ü", "u").encode("cp1252"))


TEXTS = [
    ("plain", "Jérôme, información", ["jerome", "informacion"]),
    ("plain", "Herr Müller", ["Herr Muller", "Herr Mueller"]),
    ("plain", "Frau Koehler", ["Köhler"]),
    ("plain", "счёт и отчет", ["счет", "отчёт"]),
    ("plain", "O’Brien and O'Neil", ["O'Brien", "O’Neil"]),  # noqa: RUF001
    ("plain", "先日の請求\n書です", ["請求書"]),
    ("html", "<span>2026</span><span>年</span><style>p { margin: 0 }</style>", ["2026年"]),
    ("html", "<p>Best&auml;tigung, I&#39;m</p><p>Order <b>47</b>11</p>", ["Bestätigung", "I'm", "Order 4711"]),
]


def test_imap_and_jmap_find_what_the_user_sees(server):
    user = server.user()
    kinds = {kind: {"Content-Type": f"text/{kind}; charset=utf-8"} for kind in ("plain", "html")}
    ids = [user.append(message(body=text, headers=kinds[kind])) for kind, text, _ in TEXTS]
    wanted = [(key, [at]) for at, (_, _, keys) in enumerate(TEXTS) for key in keys] + [("margin", []), ("span", [])]
    client = user.imap()
    ok(client.select())
    for is_indexed in False, True:
        if is_indexed:
            wait_for("the index", lambda: server.json("search", "status")["pending"] == 0)
        else:
            server.admin("search", "rebuild")
        for key, numbers in wanted:
            client.literal = key.encode()
            equal([int(it) - 1 for it in ok(client.search("UTF-8", "BODY"))[0].split()], numbers, key)
            found = user.call("Email/query", filter={"body": f"“{key}”"})["ids"]
            equal([ids.index(it) for it in found], numbers, key)


def test_threads_are_those_of_jmap(server):
    user = server.user()
    first = user.append(message("Plan", headers={"Message-ID": "<plan@example.net>"}))
    user.append(message("Other"))
    user.append(message("Re: Plan", headers={"In-Reply-To": "<plan@example.net>"}))
    thread = user.get("Email", first)["threadId"]
    ok(user.imap().select())
    equal(ok(user.imap().fetch("3", "(THREADID)")), [f"3 (THREADID ({thread}))".encode()])
    equal(ok(user.imap().search(None, "THREADID", thread)), [b"1 3"])


def test_marking_all_read_beside_deleted_mail_needs_no_resynchronisation(server):
    user = server.user()
    ids = [user.append(message()) for _ in range(4)]
    client = user.imap()
    ok(client.select())
    ok(client.store("1:2", "+FLAGS", r"(\Deleted)"))
    state = user.state("Email")
    ok(client.store("1:*", "+FLAGS", r"(\Seen)"))
    ok(client.store("2", "-FLAGS", r"(\Deleted)"))
    ok(client.store("3", "+FLAGS", r"(\Deleted)"))
    changes = user.call("Email/changes", sinceState=state)
    equal([changes[kind] for kind in ("created", "destroyed", "updated")], [[it] for it in ids[1:]])
