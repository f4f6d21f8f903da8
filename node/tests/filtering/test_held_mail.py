"""Held mail and the daily report, at two sites with three nodes each.

Users 1 and 3 live at the first site (nodes 1 to 3), users 2 and 4 at the second (nodes 4 to 6).
"""

import contextlib
import imaplib
import smtplib
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.waiting import wait_for
from testsite import DOMAIN, message

from filtering.holding import all_mail_is_infected, copies, held, send


def events(site, ident):
    found = site.json("trace", "--message-id", f"{ident}@outside.test")["messages"]
    assert not any(traced["derived"] and traced["derived"][0]["sender"] == "" for traced in found), "a bounce"
    return [event for traced in found for event in traced["events"]]


def traced(site, ident, kind):
    return wait_for(f"{kind} of {ident}", lambda: [it for it in events(site, ident) if it["event"] == kind], 30, 0.3)


pytestmark = pytest.mark.site(nodes=3, sites=2)


@pytest.fixture(scope="module", autouse=True)
def hold_spam(site):
    site.ask(1, "filter", "set", "hold", "100")


def test_listed_shown_and_released_from_the_other_site(site):
    send(site, 1, "ann@one.test", 1, "first", "=?utf-8?q?Gr=C3=BC=C3=9Fe_=1B[2J?=")
    (entry,) = held(site, 4, "--sender", "one.test", "--domain", DOMAIN, "--since", "1h")["messages"]
    assert (entry["reason"], entry["recipients"]) == ("spam", [site.user(1)]), entry
    assert abs(entry["expires"] - entry["received"] - 30 * 86_400_000) < 60_000, entry
    for text in site.ask(4, "hold", "list"), site.ask(4, "hold", "show", entry["id"][:8]):
        assert "Grüße \\u{1b}[2J" in text and "\x1b" not in text, text
    assert "| This is first." in text, text

    site.ask(1, "queue", "release", "--all")
    assert site.status(1)["queue"] == 0
    wait_for("the count", lambda: site.status(1)["queue_status"]["filter_held"] == 1, 10, 0.3)
    assert copies(site, 1, 1, "first") == 0
    assert "1 message released" in site.ask(4, "hold", "release", entry["id"])
    wait_for("the delivery", lambda: copies(site, 1, 1, "first") == 1, 30, 0.3)
    assert site.ask(2, "hold", "release", entry["id"], check=False)[0] == 67
    assert len(traced(site, "first", "released")) == 1


def test_bulk_deletion_asks_first_and_bounces_nothing(site):
    for number in range(6):
        send(site, number + 1, site.user(3) if number == 0 else "bob@bulk.test", 1, f"bulk{number}")
    page = held(site, 2, "--limit", "4")
    assert (page["total"], len(held(site, 2, "--after", page["next"])["messages"])) == (6, 2), page
    for options in [], ["--all"], ["--before", "7", "--yes"], ["--reason", "junk", "--yes"]:
        assert site.ask(2, "hold", "delete", *options, check=False)[0] == 2, options
    site.ask(2, "hold", "delete", "--all", "--dry-run")
    assert "5 messages deleted" in site.ask(2, "hold", "delete", "--sender", "bob@bulk.test", "--yes")
    assert "1 message deleted" in site.ask(2, "hold", "delete", "--all", "--yes")
    traced(site, "bulk0", "dropped")
    assert site.messages(1, 3) == []


def test_only_an_explicit_release_delivers_a_virus(site):
    send(site, 1, "ann@mixed.test", 1, "wanted")
    site.ask(1, "filter", "set", "on-virus", "hold")
    with all_mail_is_infected(site):
        send(site, 1, "ann@mixed.test", 1, "infected")
    (virus,) = held(site, 1, "--reason", "virus")["messages"]
    code, _, error = site.ask(1, "queue", "hold", virus["id"], check=False)
    assert code == 2 and "malware" in error, (code, error)
    outcome = site.json("hold", "release", "--sender", "mixed.test", "--yes", node=2)
    assert (outcome["done"], outcome["skipped_viruses"]) == (1, 1), outcome
    site.ask(2, "queue", "release", "--all")
    assert "skipping 1 message" in site.ask(2, "hold", "release", "--all", "--yes", check=False)[2]
    wait_for("the wanted message", lambda: copies(site, 1, 1, "wanted") == 1, 30, 0.3)
    assert [entry["id"] for entry in held(site, 1)["messages"]] == [virus["id"]]
    site.ask(2, "hold", "release", "--reason", "virus", "--yes")
    wait_for("the virus", lambda: copies(site, 1, 1, "infected") == 1, 30, 0.3)


def test_a_race_has_one_winner(site):
    for number in range(8):
        ident = f"race{number}"
        send(site, 1, "eve@race.test", 1, ident)
        (entry,) = held(site, 1, "--sender", "race.test")["messages"]
        verbs = ["release", "delete", "release", "delete"][:: 1 if number % 2 else -1]
        with ThreadPoolExecutor(4) as pool:
            commands = [(node, "hold", verb, entry["id"], "--yes") for node, verb in enumerate(verbs, 1)]
            codes = list(pool.map(lambda command: site.ask(*command, check=False)[0], commands))
        assert sorted(codes) == [0, 67, 67, 67], codes
        wait_for("an empty queue", lambda: site.status(1)["queue"] == 0, 30, 0.2)
        expected = int(verbs[codes.index(0)] == "release")
        wait_for("the winner's outcome", lambda i=ident, n=expected: copies(site, 1, 1, i) == n, 10, 0.2)


def test_a_help_desk_lists_without_reading(site):
    send(site, 2, "ann@desk.test", 1, "desk", "a private matter")
    desk = site.dir / "helpdesk" / "socket"
    desk.mkdir(parents=True)
    site.variables = {"EVERPOST_LISTEN__HOLD_LIST": str(desk)}
    # The second start finds the first one's socket.
    for _ in range(2):
        site.kill(3)
        site.restart(3)
    site.variables = {}
    site.info["nodes"].append({"dir": str(desk)})
    try:
        wait_for("the list", lambda: "desk.test" in site.ask(7, "hold", "list", check=False)[1], 30, 0.3)
        (entry,) = held(site, 7, "--sender", "desk.test")["messages"]
        assert (entry["subject"], entry["detail"]) == (None, None), entry
        for command in ["hold", "show", entry["id"]], ["hold", "release", entry["id"]], ["account", "list"]:
            assert site.ask(7, *command, check=False)[0] == 77, command
    finally:
        site.info["nodes"].pop()
    assert (desk / "admin.sock").stat().st_mode & 0o777 == 0o660


def test_expiry_spares_what_an_administrator_holds(site):
    send(site, 1, site.user(3), 1, "expiring")
    send(site, 1, "ann@kept.test", 1, "kept")
    (entry,) = held(site, 1, "--sender", "kept.test")["messages"]
    site.ask(1, "queue", "hold", entry["id"])
    site.ask(1, "setting", "set", "hold.expire_after", "10s")
    wait_for("the expiry", lambda: held(site, 1)["total"] == 0, 90, 1)
    assert "hold.expire_after" in traced(site, "expiring", "dropped")[0]["reason"]
    assert site.json("queue", "list", "--state", "held")["total"] == 1
    assert site.messages(1, 3) == []
    site.ask(1, "setting", "clear", "hold.expire_after")


def report(site, node):
    return site.json("daily-report", "show", "--today", node=node)


def test_the_daily_report_counts_all_nodes(site):
    before = report(site, 1)
    assert (before["to"], before["missing_nodes"]) == (f"postmaster@{DOMAIN}", []), before
    site.deliver(2, [1, 2], message("counted"))
    send(site, 5, "ann@one.test", 2, "counted-spam")
    with contextlib.closing(site.smtp(5)) as client, contextlib.suppress(smtplib.SMTPRecipientsRefused):
        client.sendmail("ann@one.test", [f"nobody@{DOMAIN}", "bob@elsewhere.test"], b"")
    with imaplib.IMAP4(*site.address(5, "imap")) as client, contextlib.suppress(imaplib.IMAP4.error):
        client.login(site.user(2), "wrong")
    counts = report(site, 1)["counts"]
    added = {name: count - before["counts"].get(name, 0) for name, count in counts.items()}
    expected = {"received": 2, "held": 1, "refused_unknown_recipient": 1, "refused_relay": 1, "failed_logins": 1}
    assert {name: count for name, count in added.items() if count} == expected, added

    site.kill(5)
    assert report(site, 1)["missing_nodes"] == ["node-5"]
    site.restart(5)
    wait_for("the counts after a restart", lambda: report(site, 1)["counts"] == counts, 60, 1)

    site.ask(1, "alias", "set", f"techadmin@{DOMAIN}", site.user(4))
    assert f"techadmin@{DOMAIN}" in site.ask(1, "daily-report", "send", "--today")
    (mail,) = wait_for("the report", lambda: site.messages(4, 4), 60, 0.5)
    assert b"Subject: Mail report for" in mail and b"No such recipient: 1" in mail, mail
