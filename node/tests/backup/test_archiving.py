"""Legal holds, journals, the cap of deleted mail and `--no-delete` at every door. With `-m cluster`, on a survivor."""

import contextlib
import smtplib
import time

import pytest
from groupware.invitation_support import meeting
from groupware.support import bring_back, import_events, leave_alone
from harness.davclient import DavClient, card, event
from harness.jmapclient import Server, User, equal, message
from harness.messages import GTUBE_TEXT, parse
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import console
from jmap.jmap_outbox import REMOTE, cancel, identity, inbox, refusal, remote, send, subjects, update
from outbound.sending import activate, drain, exported, queued, submit
from testsite import ok

CAP = "retention.deleted_mail_cap"


def held_user(server):
    user = server.user()
    server.admin("legal-hold", "add", user.address)
    return user


def deleted(user, *options):
    return user.server.json("undelete", user.address, "--list", *options, node=user.node)["messages"]


def kept(user):
    return sorted(it["subject"] for it in deleted(user))


def used(user):
    return next(it["used_bytes"] for it in user.server.json("account", "list") if it["address"] == user.address)


def journaled(server, domain, *names):
    """A new tenant's journal account and users."""
    server.site.add_tenant(domain, domain)
    users = [server.user(address=f"{name}@{domain}") for name in ("journal", *names)]
    server.admin("journal", "set", domain, users[0].address)
    return users


def envelope_of(raw):
    report = parse(raw)
    text, original = report.iter_parts()
    assert "X-MS-Journal-Report" in report and original.get_content_type() == "message/rfc822"
    sender, subject, ident, *recipients = text.get_content().splitlines()
    equal(ident, f"Message-Id: {original.get_content()['Message-ID'].strip()}")
    return subject.removeprefix("Subject: "), {sender, *recipients}


def reports(journal, count):
    wait_for("the reports", lambda: len(inbox(journal)) >= count)
    drain(journal.server)
    found = [envelope_of(raw) for raw in inbox(journal)]
    equal(len(found), count, str(found))
    return dict(found)


def send_by_every_door(user, to):
    """Five messages, and the one that causes the vacation reply."""
    equal(submit(user, [to, f"bcc@{REMOTE}"], message("by-smtp", sender=user.address, to=to)), "250")
    send(user, to, subject="by-jmap")
    equal(cancel(user, send(user, to, subject="canceled", HOLDFOR="600")), None)
    asking = user.append(message(to=user.address, headers={"Disposition-Notification-To": to}))
    disposition = {"actionMode": "manual-action", "sendingMode": "mdn-sent-manually", "type": "displayed"}
    mdn = {"r": {"forEmailId": asking, "disposition": disposition, "subject": "by-receipt"}}
    user.call("MDN/send", identityId=identity(user), send=mdn, onSuccessUpdateEmail={"#r": {"keywords/$mdnsent": True}})
    dav = DavClient(user.server.site, user.address)
    dav.put(dav.calendar + "m.ics", meeting("m", user.address, [to], title="by-invitation")).expect(201)
    equal(update(user, "VacationResponse", "singleton", isEnabled=True, subject="by-vacation", textBody="away"), None)
    user.deliver(message("question", sender=to, to=user.address), to)
    wait_for("the sent mail", lambda: len(remote(user.server).received(to)) == 5)


def check_doors(titles):
    doors = sorted(title.split("by-")[-1].split()[0] for title in titles)
    equal(doors, ["invitation", "jmap", "receipt", "smtp", "vacation"])


two_sites = pytest.mark.site(nodes=1, sites=2, users=1)
pytestmark = [pytest.mark.site(nodes=1, sites=1, users=1), pytest.mark.usefixtures("closed_connections")]


@pytest.fixture(scope="module")
def server(site):
    server = Server(site)
    remote(server)
    return server


def test_a_hold_keeps_what_rules_and_forwarding_drop(server):
    user, other = held_user(server), server.user()
    other.share("INBOX", user, "lrip")
    actions = {
        "discard": "discard;",
        "edit": 'deleteheader "date";',
        "redirect": f'redirect "{other.address}";',
        "reject": 'reject "no";',
        "shared": f'fileinto "Other Users/{other.address}/INBOX";',
    }
    rules = "".join(f'if header :is "subject" "{name}" {{ {action} }}' for name, action in actions.items())
    activate(user, f'require ["editheader", "fileinto", "reject"]; {rules}')
    for subject in "plain", *actions:
        with contextlib.suppress(smtplib.SMTPDataError):
            user.deliver(message(subject))
    drain(server)
    before = subjects(user), used(user)
    server.admin("account", "forward", user.address, "--to", other.address)
    server.admin("list", "add", f"all@{server.domain}", user.address, "--owner", other.address)
    user.deliver(message("forward"))
    send(other, f"all@{server.domain}", subject="list")
    wait_for("the list's mail", lambda: "list" in subjects(other))
    drain(server)
    # A redirected message is both received and sent.
    equal(kept(user), sorted([*actions, "redirect", "forward", "list"]))
    equal(server.json("undelete", user.address, "--yes")["messages"], 0)
    equal((subjects(user), used(user)), before)
    user.browser().web.get("/account/undelete").expect(200, "No deleted messages")
    server.admin("legal-hold", "remove", user.address, "--yes")
    user.deliver(message("afterwards"))
    equal(server.json("purge", user.address, "--yes", "--wait", 0)["messages"], 8)


def test_a_hold_keeps_sent_mail_with_its_envelope(server):
    user, to = held_user(server), remote(server).address()
    send_by_every_door(user, to)
    drain(server)
    check_doors(it["subject"] for it in deleted(user) if it["mailbox"] == "Legal hold")
    server.admin("account", "quota", user.address, "1K")
    equal(submit(user, [to], message("over quota", sender=user.address)), "250")
    server.admin("account", "remove", user.address, "--yes")
    copies = exported(user, "mail/.Legal hold/*/*")
    equal([copy.startswith(f"X-Envelope-To: {to}\n") for copy in copies], [True] * 6)
    equal([f"X-Envelope-To: bcc@{REMOTE}\n" in copy for copy in copies if "by-smtp" in copy], [True])


def test_a_hold_keeps_what_a_delegate_sends_under_its_address(server):
    boss, assistant, to = held_user(server), server.user(), remote(server).address()
    server.admin("account", "send-as", assistant.address, "--grant", boss.address)
    equal(submit(assistant, [to], message("delegated", sender=boss.address), sender=boss.address), "250")
    # A stranger cannot add to the record.
    assistant.deliver(message("forged", sender=boss.address), boss.address)
    drain(server)
    equal(kept(boss), ["delegated"])
    equal([copy.startswith(f"X-Envelope-To: {to}\n") for copy in exported(boss, "mail/.Legal hold/*/*")], [True])


def test_a_hold_keeps_earlier_versions_also_in_a_backup(server):
    user = held_user(server)
    dav = DavClient(server.site, user.address)
    server.admin("account", "quota", user.address, "150K")
    for title in "one", "two", "two":
        assert dav.put(dav.calendar + "e.ics", event("e0", title)).status < 300
    equal(import_events(dav, "default", 1).json()["updated"], 1)
    for name in "Ann", "Bob", "Cat":
        assert dav.put(dav.address_book + "c.vcf", card("c", name, "NOTE:" + "x" * 100_000)).status < 300
    dav.delete(dav.address_book + "c.vcf").expect(204)
    equal(submit(user, [remote(server).address()], message("sent", sender=user.address)), "250")
    drain(server)
    target = server.site.dir / "backup"
    server.admin("backup", "create", "--to", target, "--account", user.address)
    with running_site(nodes=1, users=1) as new:
        new.ask(1, "backup", "restore", "--from", target, "--account", user.address, "--yes")
        for each in user, User(Server(new), user.address):
            equal(kept(each), ["Ann", "Bob", "Cat", "one", "sent", "two"])
            equal(len(deleted(each, "--mailbox", "Legal hold")), 1)
            equal(["SUMMARY:one" in text for text in exported(each, "*/*.ics")], [True, False])
            assert used(each) < 2000


def test_a_journal_gets_each_message_once(server):
    journal, ann, bob = journaled(server, "once.test", "ann", "bob")
    activate(journal, "discard;")
    server.admin("account", "quota", journal.address, "1K")
    to = remote(server).address()
    send_by_every_door(ann, to)
    found = reports(journal, 6)
    equal(found.pop("question"), {f"Sender: {to}", f"Recipient: {ann.address}"})
    equal(found["by-smtp"], {f"Sender: {ann.address}", f"To: {to}", f"Bcc: bcc@{REMOTE}"})
    check_doors(found)
    server.admin("domain", "add", "twice.test")
    server.admin("tenant", "assign", "twice.test", "once.test")
    server.admin("journal", "set", "twice.test", journal.address)
    cat = server.user(address="cat@twice.test")
    activate(cat, f'redirect "{to}";')
    submit(bob, [cat.address, bob.address, f"gone@{REMOTE}"], message("internal", sender=bob.address))
    assert {"Sender: <>", f"Recipient: {bob.address}"} in reports(journal, 8).values()
    server.admin("filter", "set", "hold", "100", "--account", bob.address)
    bob.deliver(message("=?utf-8?q?spam=0ATo:_x@y.test?=", GTUBE_TEXT))
    equal(len(reports(journal, 9)["spam To: x@y.test"]), 2)
    server.admin("journal", "remove", "once.test")
    bob.deliver(message())
    reports(journal, 9)


def test_a_journal_names_no_recipients_of_another_tenant(server):
    (ours, ann), (theirs, bob, cat) = journaled(server, "a.test", "ann"), journaled(server, "b.test", "bob", "cat")
    server.admin("alias", "set", "sales@b.test", bob.address)
    server.admin("account", "forward", bob.address, "--to", cat.address)
    with server.site.smtp(1) as client:
        client.sendmail("x@example.net", [ann.address, cat.address], message("both"))
        client.sendmail(ann.address, [cat.address], message("forged"))
    submit(ann, ["sales@b.test", f"bcc@{REMOTE}"], message("across", sender=ann.address, to="sales@b.test"))
    found = reports(ours, 2)
    equal(found["both"], {"Sender: x@example.net", "Recipient: ann@a.test"})
    equal(found["across"], {"Sender: ann@a.test", "To: sales@b.test", f"Bcc: bcc@{REMOTE}"})
    assert not any(b"cat@" in raw for raw in inbox(ours))
    lines = "sales@b.test", "bob@b.test, Expanded: sales@b.test", "cat@b.test, Forwarded: bob@b.test"
    equal(reports(theirs, 3)["across"], {"Sender: ann@a.test", *(f"Recipient: {line}" for line in lines)})


def test_a_failing_journal_is_reported_and_loses_nothing(server):
    (_, ann), archive = journaled(server, "failing.test", "ann"), remote(server).address()
    equal(server.admin("journal", "set", "failing.test", "nobody@failing.test", check=False)[0], 67)
    web = console(server.site, "olga", tenant="failing.test")
    web.get("/undelete/journals")
    web.submit("/undelete/journals", domain="failing.test", address=f"gone@{REMOTE}").expect(200, f"gone@{REMOTE}")
    submit(ann, [ann.address], message("note", sender=ann.address))
    wait_for("the health check", lambda: "MAIL_JOURNAL_FAILING" in str(server.site.status(1)), pause=0.3)
    server.admin("journal", "set", "failing.test", archive)
    server.admin("queue", "retry", "--all")
    commands, report = remote(server).wait(archive)
    assert "MAIL FROM:<>" in commands and "NOTIFY=NEVER" in commands and "MAILER" not in commands, commands
    equal((envelope_of(report)[0], subjects(ann)), ("note", ["note"]))
    wait_for("the end of the health check", lambda: "MAIL_JOURNAL_FAILING" not in str(server.site.status(1)), pause=0.3)
    ann.deliver(message())
    _, report = wait_for("another report", lambda: remote(server).received(archive)[1:])[0]
    # The archive forwards the report to the domain, and a stranger imitates one.
    for raw, count in (report, 2), (report.replace(b"<journal.", b"<journal.0"), 3):
        ann.deliver(raw, "")
        drain(server)
        equal(len(remote(server).received(archive)), count)
    web.submit("/undelete/journals/remove").expect(409, "Someone else")
    web.get("/undelete/journals")
    web.submit("/undelete/journals/remove").expect(200, "No journals")
    assert f"gone@{REMOTE}" in server.admin("--json", "audit", "failing.test")


def test_deleted_mail_is_capped_unless_it_is_held(server):
    def churn(user, rounds, count=1, date=None, folder="INBOX"):
        client = user.imap()
        for _ in range(rounds):
            client.create(folder)
            for _ in range(count):
                ok(client.append(folder, r"(\Deleted)", date, message("old" if date else "loop", "x\n" * 3000)))
            if folder == "INBOX":
                ok(client.select())
            ok(client.close() if folder == "INBOX" else client.delete(folder))

    def size(user):
        return sum(it["size"] for it in deleted(user))

    held, user, other = held_user(server), server.user(), server.user()
    for each in held, user, other:
        server.admin("account", "quota", each.address, 100_000)
    churn(held, 30)
    churn(user, 1, count=10, date=time.time() - 86400)
    churn(user, 30)
    churn(other, 30, folder="Gone")
    wait_for("the cap", lambda: max(size(user), size(other)) <= 200_000, 30, 0.5)
    equal((kept(user).count("old"), len(kept(held))), (10, 30))
    server.admin("legal-hold", "remove", held.address, "--yes")
    wait_for("the cap after the hold", lambda: size(held) <= 200_000, 30, 0.5)
    for value in "2", "-1", "0G", "much", "5000000":
        equal(server.admin("setting", "set", "--", CAP, value, check=False)[0], 2, value)
    server.admin("setting", "set", CAP, "50kB")
    wait_for("the fixed cap", lambda: 0 < size(user) <= 50_000, 30, 0.5)
    server.admin("setting", "set", CAP, "200%")


def test_no_delete_holds_for_scripts(server):
    user = server.user()
    actions = {"discard": "discard;", "redirect": f'redirect "a@{REMOTE}";', "reject": 'reject "no";'}
    rules = "".join(f'if header :is "subject" "{name}" {{ {action} }}' for name, action in actions.items())
    activate(user, f'require "reject"; {rules}')
    server.admin("account", "restrict", user.address, "--no-delete")
    for name, action in actions.items():
        user.deliver(message(name))
        blob = user.upload(f'require "reject"; {action}'.encode())
        assert "may not delete" in refusal(user, "SieveScript", name=name, blobId=blob)["description"]
    drain(server)
    equal(subjects(user), list(actions))
    user.create("SieveScript", name="copy", blobId=user.upload(f"{actions['redirect']} keep;".encode()))
    web = user.browser().web
    web.get("/account/rules")
    web.submit("/account/rules", part="subject", text="urgent", then="flag").expect()


def test_no_delete_holds_for_occurrences(server):
    dav = DavClient(server.site, server.user().address)
    server.admin("account", "restrict", dav.address, "--no-delete")
    path, rule = dav.calendar + "e.ics", "RRULE:FREQ=DAILY;COUNT=50"
    dav.put(path, event("e0", "series", rule)).expect(201)
    dav.put(path, event("e0", "series", "RRULE:FREQ=DAILY;COUNT=1")).expect(403)
    dav.put(path, event("e0", "series", rule, "EXDATE:20300108T090000Z")).expect(403)
    import_events(dav, "default", 1).expect(403)
    dav.put(path, event("e0", "moved", rule, start="20300201T100000Z")).expect(204)


def test_no_delete_holds_for_shared_mail(server):
    user, owner = server.user(), server.user()
    server.admin("account", "restrict", user.address, "--no-delete")
    server.admin("share", "add", owner.address, user.address, "--access", "full")
    ident = owner.append(message())
    ok(user.imap().select(f"Shared/{owner.address}/INBOX"))
    for name in "Trash", "Junk":
        equal(user.imap().uid("MOVE", "1:*", f"Shared/{owner.address}/{name}")[0], "NO")
        move = {ident: {"mailboxIds": {owner.mailbox(name): True}}}
        assert user.call("Email/set", accountId=owner.account_id, update=move)["notUpdated"]
    equal(len(inbox(owner)), 1)
    ok(user.imap().uid("MOVE", "1:*", f"Shared/{owner.address}/Archive"))


@pytest.mark.own_site(nodes=3, sites=1, users=1)
@pytest.mark.cluster
def test_a_survivor_keeps_holds_and_journals(server):
    journal, ann, bob = (user.on(3) for user in journaled(server, "alone.test", "ann", "bob"))
    server.admin("legal-hold", "add", ann.address)
    server.admin("account", "forward", ann.address, "--to", bob.address)
    dav = DavClient(server.site, ann.address, node=3)
    dav.put(dav.calendar + "e.ics", event("e", "version")).expect(201)
    leave_alone(server.site)
    ann.deliver(message("forward"))
    equal(submit(ann, [bob.address], message("sent", sender=ann.address), node=3), "250")
    dav.put(dav.calendar + "e.ics", event("e", "edited")).expect(204)
    server.site.kill(3)
    server.site.restart(3)
    listing = "undelete", ann.address, "--list"
    wait_for("the survivor", lambda: not server.admin(*listing, node=3, check=False)[0], 120, 0.5)
    wait_for("the reports on the survivor", lambda: subjects(journal) == ["forward", "sent"], 120, 0.5)
    bring_back(server.site, 1, 2)
    wait_for("an empty queue", lambda: not queued(server), pause=0.3)
    equal((kept(ann.on(1)), subjects(ann)), (["forward", "sent", "version"], []))
    reports(journal.on(1), 2)


@two_sites
@pytest.mark.cluster
def test_a_hold_at_another_site_gets_its_copy_from_the_queue(server):
    user = held_user(server)
    server.admin("account", "forward", user.address, "--to", remote(server).address())
    for node in 1, 2:
        wait_for(
            "the directory", lambda node=node: REMOTE in server.admin("account", "forward", user.address, node=node)
        )
        user.on(node).deliver(message("forward"))
    wait_for("the copies", lambda: kept(user) == ["forward"] * 2, pause=0.3)
    equal(subjects(user), [])


@two_sites
@pytest.mark.cluster
def test_the_largest_message_is_archived(server):
    journal, ann = journaled(server, "large.test", "ann")
    server.admin("legal-hold", "add", ann.address)
    raw = message("large", ("x" * 998 + "\n") * 52_428, ann.address)
    equal(submit(ann, [f"ann+{number:050}@large.test" for number in range(90)], raw), "250")
    drain(server)
    target = server.site.dir / "backup"
    server.admin("backup", "create", "--to", target)
    with running_site(nodes=1, users=1) as new:
        new.ask(1, "backup", "restore", "--from", target, "--yes")
        restored = Server(new)
        equal(len(reports(User(restored, journal.address), 1)["large"]), 91)
        equal(kept(User(restored, ann.address)), ["large"])
        equal(restored.json("journal", "list"), [{"domain": "large.test", "address": journal.address}])
