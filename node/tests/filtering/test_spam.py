"""The filter's policy and actions, GTUBE, outbound mail, survivor mode and a cut-off site. Needs bind9 and postfix."""

import contextlib
import json
import os
import signal

import pytest
from harness.waiting import wait_for
from outside import NameServer, Sink
from testsite import DOMAIN, check_stored, message, ok

from filtering.samples import assert_refused, executable, places, spam

SINK, FAR = "127.0.8.1", "bob@far.test"


def scam(ident):
    """Spam by the content rules alone."""
    return message(ident).split(b"Content-Type")[0] + (
        b"Content-Type: text/html\r\n\r\n<html><body>Dear friend, you have won the lottery! Your account has been\r\n"
        b"suspended. Act now to verify your account and claim your prize of one million dollars, 100% free.\r\n"
        b'<a href="http://192.0.2.7/login">https://www.bank.example/login</a>\r\n'
        b'<a href="http://www.bank.example@evil.test/">Click here</a> for cheap viagra, no prescription.\r\n'
        b'<form action="http://192.0.2.7/"><input type="password"></form><script>go()</script></body></html>\r\n'
    )


def event(site, ident, kind, **fields):
    """Waits for an event of a message's trace."""

    def find():
        traced = json.loads(site.everpost("--json", "trace", "--message-id", f"{ident}@outside.test"))["messages"]
        events = (event for each in traced for event in each["events"])
        return next((event for event in events if {"event": kind, **fields}.items() <= event.items()), None)

    return wait_for(f"{kind} {fields} of {ident}", find, 30, 0.3)


def submit(site, user, recipients, text, node=1):
    with site.submission(node, site.user(user)) as client:
        text = text.replace(b"sender@outside.test", site.user(user).encode(), 1)
        refused = client.sendmail(site.user(user), recipients, text, ["BODY=8BITMIME"])
        assert not refused, refused


def held(site):
    return json.loads(site.everpost("--json", "hold", "list"))["messages"]


@contextlib.contextmanager
def policy(site, key, value, *scope):
    site.everpost("filter", "set", key, value, *scope)
    site.wait_equal()
    try:
        yield
    finally:
        site.everpost("filter", "unset", key, *scope)
        site.wait_equal()


pytestmark = pytest.mark.site(outside=True)


@pytest.fixture(scope="module")
def sink(site, stack):
    return start_outside(site, stack)


def test_the_outside_starts(sink):
    """The fixture waits until its servers answer."""


def test_clean_mail_is_unchanged(site):
    text = message("clean")
    site.deliver(1, [1], text)
    check_stored(site.find_message(1, 1, "clean"), text)
    assert float(event(site, "clean", "filtered", action="accept")["score"]) < 5


def test_gtube_goes_to_junk(site):
    for service in ("smtp", "lmtp"):
        site.deliver(1, [1], spam(service), service)
        assert b"\r\nX-Spam-Flag: YES\r\n" in site.find_message(1, 1, service, "Junk")
    assert "GTUBE" in event(site, "smtp", "filtered", action="junk", cause="spam", direction="inbound")["rules"]
    text = site.everpost("trace", "--message-id", "smtp@outside.test")
    assert text.startswith("Message from") and "junk (spam); score 1000.0" in text, text
    _, metrics = site.monitoring(1, "/metrics")
    assert b'everpost_filter_decisions_total{direction="inbound",action="junk",cause="spam"}' in metrics


def test_each_recipient_has_its_own_policy(site):
    with contextlib.ExitStack() as stack:
        stack.enter_context(policy(site, "refuse", 100, "--domain", DOMAIN))
        assert_refused("as spam", site.deliver, 2, [1, 2], spam("refused"))
        event(site, "refused", "filtered", action="refuse")
        for user, key in ((2, "hold"), (3, "discard")):
            stack.enter_context(policy(site, "refuse", "never", "--account", site.user(user)))
            stack.enter_context(policy(site, key, 100, "--account", site.user(user)))
        shown = json.loads(site.everpost("--json", "filter", "show", "--account", site.user(2)))["values"]
        assert {"key": "hold", "values": ["100"], "source": "account"} in shown, shown
        site.deliver(2, [1, 2, 3], spam("mixed"))
    assert [places(site, user, "mixed") for user in (1, 2, 3)] == [["Junk"], [], []]
    event(site, "mixed", "discarded", account=site.user(3))
    (entry,) = held(site)
    assert (entry["reason"], entry["recipients"]) == ("spam", [site.user(2)]), entry
    site.everpost("hold", "release", entry["id"])
    wait_for("the released message", lambda: places(site, 2, "mixed") == ["INBOX"], 30, 0.3)


def test_bad_values_are_refused(site):
    for words, expected in ((["junk", "high"], 2), (["colour", "5"], 2), (["junk", "5", "--domain", "no.test"], 67)):
        code, _, error = site.everpost("filter", "set", *words, check=False)
        assert code == expected, (words, code, error)


def test_executables_are_refused(site):
    assert_refused("setup.exe", site.deliver, 1, [1], executable("exe"))
    assert_refused("setup.exe", submit, site, 1, [FAR], executable("exe"))
    with policy(site, "attachments", "none", "--account", site.user(1)):
        site.deliver(1, [1], executable("exe"))
    assert places(site, 1, "exe") == ["INBOX"]


def test_a_list_is_judged_once(site):
    site.everpost("alias", "set", f"all@{DOMAIN}", site.user(1), site.user(2))
    site.wait_equal()
    with contextlib.closing(site.smtp(1)) as client:
        client.sendmail("sender@outside.test", [f"all+{number}@{DOMAIN}" for number in range(20)], spam("many"))
    assert [places(site, user, "many") for user in (1, 2)] == [["Junk"], ["Junk"]]
    event(site, "many", "filtered", action="junk")
    text = site.everpost("trace", "--message-id", "many@outside.test")
    assert text.count(f"junk for {site.user(1)}, {site.user(2)} (spam)") == text.count("(spam)") == 1, text


def test_spam_can_be_reported_as_an_attachment(site):
    assert_refused("as spam", submit, site, 1, [FAR], scam("scam"))
    head = message("report").split(b"Content-Type")[0] + b"Content-Type: multipart/mixed; boundary=b\r\n\r\n"
    start = head + b"--b\r\n\r\nIs this real?\r\n--b\r\nContent-Type: message/rfc822\r\n\r\n"
    report = start + scam("scam") + b"--b--\r\n"
    site.deliver(1, [3], report)
    assert places(site, 3, "report") == ["Junk"]
    submit(site, 1, [site.user(2), FAR], report)
    assert b"X-Spam" not in site.find_message(1, 2, "report")
    assert float(event(site, "report", "filtered", direction="outbound")["score"]) < 2
    assert_refused("as spam", submit, site, 1, [FAR], start + spam("inner") + b"--b--\r\n")


def test_only_tagged_spam_is_forwarded(site, sink):
    site.everpost("account", "forward", site.user(4), "--to", FAR)
    site.wait_equal()
    site.deliver(1, [4], spam("kept"))
    assert places(site, 4, "kept") == ["Junk"]
    with policy(site, "junk", "never", "--account", site.user(4)):
        site.deliver(1, [4], spam("forwarded"))
    wait_for("the message", lambda: any(b"X-Spam-Flag: YES" in text for _, text in sink.transactions()), 60, 0.3)
    with policy(site, "refuse", 100, "--account", site.user(4)), contextlib.closing(site.smtp(1)) as client:
        assert_refused("as spam", client.sendmail, "sender@outside.test", [f"user4+x@{DOMAIN}"], spam("plus"))


def test_a_spamming_account_is_stopped(site):
    site.everpost("alias", "set", f"techadmin@{DOMAIN}", site.user(1))
    site.wait_equal()
    for number in range(10):
        assert_refused("as spam", submit, site, 2, [FAR], spam(f"out-{number}"))
    for node in (1, 2, 3):
        wait_for("the health check", lambda node=node: "ACCOUNT_STOPPED" in site.codes(node), 30, 0.3)
        assert_refused("was stopped", submit, site, 2, [FAR], message("stopped"), node)

    def reports():
        with site.imap(1, 1, select="INBOX") as client:
            return ok(client.search(None, "SUBJECT", '"was stopped"'))[0].split()

    assert len(wait_for("the report", reports, 30, 0.3)) == 1
    # The node that stopped it gives way to the directory's record.
    wait_for("the record", lambda: site.user(2) in site.everpost("filter", "show"), 30, 0.3)
    site.everpost("filter", "resume", site.user(2))
    site.wait_equal()
    submit(site, 2, [FAR], message("resumed"))
    assert "ACCOUNT_STOPPED" not in site.codes(1)


def test_a_newsletter_has_no_rate_limit(site):
    with policy(site, "newsletter", "on", "--account", site.user(3)):
        submit(site, 3, [f"reader{number}@far.test" for number in range(90)], message("news"))


def test_survivor_mode(site):
    with policy(site, "stop-after", 2), policy(site, "hold", 100, "--account", site.user(2)):
        site.kill(2, 3)
        try:
            site.deliver(1, [1], message("alone"))
            site.deliver(1, [1, 2], spam("alone-spam"))
            wait_for("Junk", lambda: places(site, 1, "alone-spam") == ["Junk"], 60, 0.5)
            for number in range(2):
                assert_refused("as spam", submit, site, 3, [site.user(1)], spam(f"alone-{number}"))
            assert_refused("was stopped", submit, site, 3, [site.user(1)], message("stopped"))
        finally:
            site.restart_nodes(2, 3)
        wait_for("the stop on node 2", lambda: "ACCOUNT_STOPPED" in site.codes(2), 90, 0.5)
        wait_for("the merge", lambda: places(site, 1, "alone-spam", 2) == ["Junk"], 90, 0.5)
        wait_for("the held message", lambda: [it["recipients"] for it in held(site)] == [[site.user(2)]], 90, 0.5)


@pytest.mark.own_site(nodes=1, sites=2, outside=True)
def test_a_cut_off_site(site):
    """Users with odd numbers live at the first site."""
    away = site.node(1)["pid"]
    os.kill(away, signal.SIGSTOP)
    try:
        site.deliver(2, [1, 2], spam("cut"))
        assert places(site, 2, "cut", 2) == ["Junk"]
    finally:
        os.kill(away, signal.SIGCONT)
    wait_for("Junk at the other site", lambda: places(site, 1, "cut") == ["Junk"], 180, 0.5)


def start_outside(site, stack):
    stack.enter_context(NameServer(site, ["far MX 10 mx.far", f"mx.far A {SINK}"]))
    return stack.enter_context(Sink(site, SINK))
