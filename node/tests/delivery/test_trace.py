"""The message trace, the log lines and the metrics of two sites with one node each.

Users 1 and 3 live at the first site (node 1), users 2 and 4 at the second (node 2). Outbound mail goes to a server in
this module.
"""

import contextlib
import imaplib
import poplib
import re
import smtplib
import socket
import urllib.request
from pathlib import Path

import pytest
from harness.mocks import SmtpHandler, TcpServer
from harness.waiting import wait_for
from testsite import DOMAIN, message, need, run_program

LOGS = Path(__file__).resolve().parents[3] / "docs/reference/logs.md"
LIST = f"all@{DOMAIN}"
BODY = ["BODY=8BITMIME"]


class Remote(SmtpHandler):
    hello, accepted = b"250 ok", b"250 2.0.0 taken as REMOTE1"


def trace(site, node, *options):
    return site.json("trace", *options, node=node)


def steps(traced):
    return {(event["event"], event.get("account", event.get("recipient"))) for event in traced["events"]}


def followed(site, node, key, *expected):
    """The one message with this key, once it has these steps."""

    def complete():
        found = trace(site, node, *key)["messages"]
        return found if found and set(expected) <= steps(found[0]) else None

    (traced,) = wait_for(f"{expected} of {key}", complete, 30, 0.2)
    return traced


def first(traced, kind):
    return next(event for event in traced["events"] if event["event"] == kind)


def submit(site, recipients, ident, node=1):
    with site.submission(node, site.user(1)) as client:
        client.sendmail(site.user(1), recipients, message(ident), BODY)


pytestmark = pytest.mark.site(nodes=1, sites=2)


@pytest.fixture(scope="module", autouse=True)
def smart_host(site):
    with TcpServer(Remote, taken=[]) as remote:
        site.ask(1, "route", "set", "*", f"smtp://127.0.0.1:{remote.port}")
        yield


def test_list_across_sites(site):
    site.ask(1, "list", "add", LIST, "--owner", site.user(3), "--post", "anyone", site.user(1), site.user(2))
    with contextlib.closing(site.smtp(1)) as client:
        client.mail("Bounce-7@Customer.test", BODY)
        client.rcpt(LIST)
        _, reply = client.data(message("list"))
    delivered = [("delivered", site.user(1)), ("delivered", site.user(2))]
    whole = followed(site, 2, ["--message-id", "LIST@outside.test"], ("accepted", LIST), ("expanded", LIST), *delivered)
    assert whole["sender"] == "Bounce-7@customer.test" and whole["events"][0]["event"] == "accepted", whole
    for key in (
        ["--message-id", "<list@outside.test>"],
        ["--from", "bounce-7@customer.test", "--to", site.user(2)],
        ["--from", "customer.test", "--since", "2h"],
        ["--from", "sender@outside.test"],
        ["--queue-id", reply.split()[-1].decode()],
        ["--queue-id", whole["events"][0]["id"][:8]],
    ):
        assert trace(site, 1, *key) == {"messages": [whole], "truncated": False, "incomplete": []}, key
    lines = [line for line in site.log_path(1).read_text().splitlines() if "message taken" in line]
    assert 'sender="Bounce-7@customer.test"' in lines[0] and 'message_id="<list@outside.test>"' in lines[0], lines


def test_forward_from_the_other_site(site):
    site.ask(2, "account", "forward", site.user(4), "--to", "home@remote.test", "--keep-copy")
    site.deliver(2, [4], message("forward").decode().encode("ascii", "replace"))
    expected = [("expanded", site.user(4)), ("delivered", site.user(4)), ("relayed", "home@remote.test")]
    relayed = first(followed(site, 1, ["--to", "@remote.test"], *expected), "relayed")
    assert (relayed["reply"], relayed["tls"]) == ("250 2.0.0 taken as REMOTE1", "no"), relayed
    assert (relayed["node"], relayed["site"]) == ("node-2", "site-2"), relayed


def test_bounce_with_its_report(site):
    submit(site, ["gone@remote.test"], "bounce")

    def reported():
        found = trace(site, 2, "--from", "<>")["messages"]
        return [each for each in found if ("delivered", site.user(1)) in steps(each["derived"][0])]

    (traced,) = wait_for("the report", reported, 30, 0.2)
    assert traced["message_id"] == "<bounce@outside.test>" and first(traced, "accepted")["user"] == site.user(1), traced
    assert first(traced, "bounced")["reply"] == "550 5.1.1 nobody here", traced
    text = site.ask(2, "trace", "--to", "gone@remote.test")
    assert "without TLS: 550 5.1.1 nobody here" in text and "Report from <>" in text, text


def test_deferred_and_dropped(site):
    submit(site, ["busy@remote.test"], "dropped")
    key = ["--to", "busy@remote.test"]
    queue_id = first(followed(site, 1, key, ("deferred", "busy@remote.test")), "deferred")["queue_id"]
    site.ask(1, "queue", "drop", queue_id, "--yes")
    followed(site, 2, ["--queue-id", queue_id], ("accepted", "busy@remote.test"), ("dropped", "busy@remote.test"))


def test_unreachable_destination(site):
    """After the first failure the queue defers a destination's mail without trying it."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        site.ask(2, "route", "set", "down.test", f"smtp://127.0.0.1:{closed.getsockname()[1]}")
        for name in ("first", "second"):
            submit(site, [f"{name}@down.test"], name, node=2)
            deferred = first(followed(site, 2, ["--to", name], ("deferred", f"{name}@down.test")), "deferred")
            assert "no connection" in deferred.get("reply", deferred.get("reason")), deferred


def test_refusal(site):
    with contextlib.closing(site.smtp(2)) as client:
        client.mail("x@stranger.test")
        assert client.rcpt(f"typo@{DOMAIN}")[0] == 550
        assert client.docmd("RCPT", "TO:<\x1b[2J@x>")[0] >= 500
    refused = first(followed(site, 1, ["--to", f"Typo@{DOMAIN}"], ("refused", f"typo@{DOMAIN}")), "refused")
    assert refused["reply"].startswith("550 5.1.1") and refused["client"] == "127.0.0.1", refused
    assert "\x1b" not in site.ask(1, "trace", "--from", "stranger.test")


def test_limit_and_bad_options(site):
    code, out, err = site.ask(1, "trace", "--limit", 1, check=False)
    assert code == 0 and out.count("Message from") == 1 and "--limit" in err, (out, err)
    assert site.ask(1, "trace", "--to", "nowhere.test").startswith("no message matches")
    code, _, err = site.ask(1, "trace", "--since", "soon", check=False)
    assert code == 2 and "--since" in err and "2h" in err, err


def test_fail2ban_bans_the_real_client_only(site):
    forged = 'x INFO imap::log: login failed protocol="imap" client=192.0.2.66 outcome="bad_credentials"'
    with contextlib.suppress(imaplib.IMAP4.error), imaplib.IMAP4(*site.address(1, "imap"), timeout=60) as client:
        client.authenticate("PLAIN", lambda _: f'\0"\n2031-05-17T08:30:02.120417Z {forged[1:]}\0wrong'.encode())
    with contextlib.suppress(poplib.error_proto), contextlib.closing(poplib.POP3(*site.address(1, "pop3"))) as client:
        client.user(site.user(3))
        client.pass_("wrong")
    with contextlib.closing(site.smtp(1, "submission")) as client:
        client.starttls()
        client.ehlo()
        with contextlib.suppress(smtplib.SMTPAuthenticationError):
            client.auth("PLAIN", lambda: f"\0{forged}\0wrong")
    with contextlib.closing(site.smtp(1)) as client:
        client.docmd("MAIL", f"FROM:<{forged}>")
    text = site.log_path(1).read_text()
    assert text.count("192.0.2.66") == 3, text
    rule = site.dir / "everpost.conf"
    rule.write_text(re.search(r"```ini\n(\[Definition\].*?)```", LOGS.read_text(), re.DOTALL)[1])
    # As syslog stores the lines, and as fail2ban formats those of the journal.
    syslog = site.dir / "syslog"
    syslog.write_text("".join(f"May 17 08:30:02 mx1 everpost[7]: {line}\n" for line in text.splitlines()))
    for path in (site.log_path(1), syslog):
        found = run_program(need("fail2ban-regex"), "--out", "ip", path, rule).decode().split()
        assert found == ["127.0.0.1"] * 3, found


def test_metrics(site):
    with site.imap(1, 1), urllib.request.urlopen(f"http://{site.node(1)['metrics']}/metrics", timeout=30) as response:
        samples = dict(line.rsplit(" ", 1) for line in response.read().decode().splitlines() if line.startswith("e"))
    for name, value in {
        'everpost_connections{service="imap"}': 1,
        'everpost_connections_accepted_total{service="submission"}': 3,
        'everpost_logins_total{protocol="imap",outcome="ok"}': 1,
        'everpost_logins_total{protocol="pop3",outcome="bad_credentials"}': 1,
        'everpost_messages_accepted_total{protocol="submission"}': 2,
        'everpost_recipients_total{result="bounced"}': 1,
        "everpost_accept_duration_seconds_count": 3,
        'everpost_queue_delay_seconds_count{result="delivered"}': 2,
        "everpost_trace_dropped_events_total": 0,
    }.items():
        assert samples[name] == str(value), (name, samples[name])


def test_node_down_and_back(site):
    key = ["--message-id", "forward@outside.test"]
    before = trace(site, 1, *key)
    site.kill(2)
    code, out, err = site.ask(1, "trace", "--to", LIST, check=False)
    assert code == 0 and "accepted" in out and "node-2" in err and "does not answer" in err, (out, err)
    site.environment = lambda: {"EVERPOST_LOG__FILTER": "off"}
    site.restart(2)
    wait_for("the trace of node 2", lambda: trace(site, 1, *key) == before, 60, 0.5)
    site.deliver(2, [2], message("unlogged"))
    followed(site, 1, ["--message-id", "unlogged@outside.test"], ("accepted", site.user(2)))
    assert "unlogged" not in site.log_path(2).read_text()
