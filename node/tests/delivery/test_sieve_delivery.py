"""Sieve scripts and vacation replies on different nodes, in survivor mode and after the merge.

Redirects and replies go to a sink for the domain world.test.
"""

import contextlib
import smtplib

import pytest
from harness.messages import GTUBE_TEXT
from harness.waiting import wait_for
from outside import NameServer, Sink
from testsite import DOMAIN, ok

WORLD = "127.0.5.1"
REQUIRE = 'require ["fileinto", "mailbox", "copy", "vacation", "ereject", "duplicate", "include"];\n'
FORWARD = 'redirect :copy "friend@world.test"; vacation "Away."; fileinto :create "Kept";'


def put(site, node, name, script, *options, check=True):
    path = site.outside / "script.sieve"
    path.write_text(REQUIRE + script)
    return site.ask(node, "sieve", "put", name, path, *options, check=check)


def activate(site, node, user, script):
    put(site, node, "main", script, "--account", site.user(user), "--activate")


def send(site, node, user, ident, sender="ann@world.test"):
    header = f"From: {sender}\r\nTo: {site.user(user)}\r\nSubject: {ident}\r\nMessage-ID: <{ident}@world.test>\r\n"
    site.send(sender, [site.user(user)], f"{header}X-E2E-Id: {ident}\r\n\r\nHello.\r\n", node=node)


def copies(site, node, user, mailbox, ident):
    with site.imap(node, user) as client:
        if client.select(mailbox)[0] != "OK":
            return 0
        return len(ok(client.uid("SEARCH", "HEADER", "X-E2E-Id", f'"{ident}"'))[0].split())


def taken(sink, recipient, ident):
    """The messages to a recipient that are the one with this id, or answer it."""
    wanted = f"<{ident}@world.test>".encode()
    return [text for to, text in sink.transactions() if to == [recipient.encode()] and wanted in text]


def drain(site, node):
    def is_empty():
        return site.json("queue", "list", "--limit", 1, node=node)["total"] == 0

    wait_for("an empty queue", is_empty, 60, 0.3)


pytestmark = pytest.mark.site(outside=True)


@pytest.fixture(scope="module")
def sink(site, stack):
    stack.enter_context(NameServer(site, ["world MX 10 mx.world", f"mx.world A {WORLD}"]))
    return stack.enter_context(Sink(site, WORLD))


def test_a_script_applies_at_once_on_every_node(site, sink):
    for number in range(6):
        activate(site, 1 + number % 3, 1, f'fileinto :create "Box{number}";')
        send(site, 1 + (number + 1) % 3, 1, f"box-{number}")
        assert copies(site, 1 + (number + 2) % 3, 1, f"Box{number}", f"box-{number}") == 1
        if number % 2:
            site.ask(1, "sieve", "deactivate", "main", "--account", site.user(1))
    send(site, 2, 1, "plain")
    assert copies(site, 3, 1, "INBOX", "plain") == 1


def test_errors_are_shown_and_keep_the_message(site, sink):
    code, _, error = put(site, 1, "main", "keap;", "--account", site.user(1), check=False)
    assert code == 2 and "line 2" in error, (code, error)
    activate(site, 1, 1, 'discard; include "missing";')
    send(site, 2, 1, "failed")
    assert copies(site, 3, 1, "INBOX", "failed") == 1
    command = "trace", "--message-id", "failed@world.test"
    wait_for("the error", lambda: "cannot include" in site.ask(3, *command), 30, 0.3)


def test_the_user_is_warned_and_told_once(site, sink):
    code, _, error = put(site, 1, "main", 'fileinto "Renamed";', "--account", site.user(1), "--activate", check=False)
    assert code == 0 and "warning: line 2" in error and "Renamed" in error, (code, error)
    for node in 1, 2, 3:
        send(site, node, 1, "misfiled")
    assert copies(site, 1, 1, "INBOX", "misfiled") == 3
    with site.imap(2, 1) as client:
        ok(client.select("INBOX"))
        assert len(ok(client.uid("SEARCH", "FROM", "postmaster", "BODY", "Renamed"))[0].split()) == 1


def test_each_script_sees_its_recipient_in_one_stored_message(site, sink):
    recipients = {user: site.user(user).replace("@", f"+tag{user}@") for user in (1, 2)}
    for user, to in recipients.items():
        test = f'allof (header "Delivered-To" "{to}", header "X-Original-To" "{to}")'
        activate(site, 1, user, f'if {test} {{ fileinto :create "Blind"; }}')

    def last(user):
        with site.imap(3, user) as client:
            ok(client.select("Blind"))
            return ok(client.fetch("*", "(BODY.PEEK[])"))[0][1]

    message = "From: ann@world.test\r\nSubject: blind\r\n\r\nHello.\r\n"
    with contextlib.closing(site.smtp(2)) as client:
        client.sendmail("ann@world.test", list(recipients.values()), message)
        (shared,) = {last(user).replace(f"Delivered-To: {to}\r\n".encode(), b"") for user, to in recipients.items()}
        assert shared != last(1) and b"+tag" not in shared
        client.sendmail("ann@world.test", [recipients[1]], message)
        assert f"\r\nDelivered-To: {recipients[1]}\r\n".encode() in last(1)


def test_a_redirect_has_the_new_subject(site, sink):
    edits = 'deleteheader "Subject"; addheader "Subject" "[work]";'
    activate(site, 1, 1, f'require "editheader"; {edits} redirect "friend@world.test";')
    send(site, 2, 1, "edited")
    wait_for("the redirect", lambda: taken(sink, "friend@world.test", "edited"), 30)
    (text,) = taken(sink, "friend@world.test", "edited")
    assert b"Subject: [work]" in text and b"DKIM-Signature:" not in text, text


def test_ereject_refuses_in_the_session(site, sink):
    activate(site, 1, 1, 'ereject "Not here";')
    try:
        send(site, 2, 1, "rejected")
    except smtplib.SMTPDataError as refusal:
        assert (refusal.smtp_code, refusal.smtp_error) == (550, b"5.7.1 Not here"), refusal
    else:
        raise AssertionError("the message was accepted")


def test_the_administrators_script_drops_duplicates(site, sink):
    put(site, 1, "once", "if duplicate { discard; }", "--domain", DOMAIN, "--before")
    try:
        listed = site.json("sieve", "list", "--domain", DOMAIN, node=2)
        assert [(script["name"], script["state"]) for script in listed] == [("once", "before")], listed
        for node in 1, 2, 3:
            send(site, node, 4, "thrice")
        assert copies(site, 1, 4, "INBOX", "thrice") == 1
    finally:
        site.ask(3, "sieve", "remove", "once", "--domain", DOMAIN, "--yes")


def test_the_vacation_setting_sends_one_signed_reply(site, sink):
    site.ask(1, "account", "vacation", site.user(4), "--text", "Back soon.", "--until", "2999-01-01")
    assert "is on" in site.ask(2, "account", "vacation", site.user(4))
    for node in 1, 2, 3:
        send(site, node, 4, "holiday")
    wait_for("the reply", lambda: taken(sink, "ann@world.test", "holiday"), 30)
    drain(site, 1)
    (reply,) = taken(sink, "ann@world.test", "holiday")
    assert all(part in reply for part in (b"X-Mail-Args: <>", b"DKIM-Signature:", b"Back soon.")), reply
    assert copies(site, 2, 4, "INBOX", "holiday") == 3
    assert site.json("account", "vacation", site.user(4), "--off", node=3) is None


def test_an_account_that_may_not_send_keeps_its_mail(site, sink):
    user = site.user(1)

    def check_kept(ident):
        site.wait_equal()
        send(site, 2, 1, ident)
        wait_for("the kept message", lambda: copies(site, 3, 1, "INBOX", ident) == 1, 30, 0.3)
        drain(site, 2)
        assert not taken(sink, "friend@world.test", ident) + taken(sink, "ann@world.test", ident)

    activate(site, 1, 1, 'redirect "friend@world.test"; vacation "Away.";')
    site.ask(1, "account", "restrict", user, "--no-send")
    check_kept("restricted")
    site.ask(1, "account", "restrict", user, "--none")
    site.ask(1, "filter", "set", "stop-after", 1, "--account", user)
    site.wait_equal()
    with contextlib.suppress(smtplib.SMTPDataError):
        site.submit(1, ["friend@world.test"], f"From: {user}\r\nSubject: offer\r\n\r\n{GTUBE_TEXT}\r\n".encode(), 1)
    wait_for("the stop", lambda: site.json("filter", "show", node=2)["stopped"], 30, 0.3)
    check_kept("stopped")
    site.ask(1, "filter", "resume", user)
    site.wait_equal()
    send(site, 2, 1, "resumed")
    wait_for("the redirect", lambda: taken(sink, "friend@world.test", "resumed"), 30)


def check_forwarded(site, sink, node, user, ident, sender):
    wait_for("the copy", lambda: copies(site, node, user, "Kept", ident), 60, 0.3)
    wait_for("the redirect", lambda: taken(sink, "friend@world.test", ident), 60)
    wait_for("the reply", lambda: taken(sink, sender, ident), 60)
    counts = [len(taken(sink, to, ident)) for to in ("friend@world.test", sender)]
    counts += [copies(site, node, user, mailbox, ident) for mailbox in ("Kept", "INBOX")]
    assert counts == [1, 1, 1, 0], counts


def test_one_redirect_and_one_reply_through_survivor_mode(site, sink):
    activate(site, 1, 2, FORWARD)
    send(site, 2, 2, "before", "early@world.test")
    check_forwarded(site, sink, 3, 2, "before", "early@world.test")
    drain(site, 3)
    site.wait_equal()
    site.kill(1, 2)

    # The first script of this account: the directory cannot learn of it.
    def is_activated():
        return put(site, 3, "main", FORWARD, "--account", site.user(3), "--activate", check=False)[0] == 0

    wait_for("a script stored at the survivor", is_activated, 90, 1)
    # Its group may take over a moment later.
    wait_for("user 2 at the survivor", lambda: copies(site, 3, 2, "Kept", "before"), 60, 0.5)
    sent = [(2, "alone-2", "late@world.test"), (3, "alone-3", "late@world.test")]
    for user, ident, sender in sent:
        send(site, 3, user, ident, sender)
        check_forwarded(site, sink, 3, user, ident, sender)
    site.restart_nodes(1, 2)
    site.wait_equal(120)

    for user in 2, 3:
        send(site, 1, user, f"merged-{user}", "late@world.test")
        wait_for("the redirect", lambda ident=f"merged-{user}": taken(sink, "friend@world.test", ident), 60)
    drain(site, 1)
    assert not taken(sink, "late@world.test", "merged-2") + taken(sink, "late@world.test", "merged-3")
    for user, ident, sender in [(2, "before", "early@world.test"), *sent]:
        check_forwarded(site, sink, 1, user, ident, sender)
