"""Lockouts, new passwords and shares at a site or survivor without the directory's quorum, and their merge.

Odd users live at the first site, which has the directory's voters. The sides take turns, so neither hears the other.
Needs gsasl, chromium and chromium-driver.
"""

import imaplib
import json
import time
from pathlib import Path

import pytest
import timing
from harness.davclient import DavClient, event
from harness.jmapclient import Server, User
from harness.waiting import wait_for
from harness.webadmin import console
from logins.gsasl import SCRAM, gsasl
from testsite import PASSWORD, ok
from webmail.webmail_support import Page

FIRST, SECOND = (1, 2), (3, 4)


def logs_in(site, node, user, password=PASSWORD):
    """True, or False for a permanent refusal, or None."""
    with imaplib.IMAP4(*site.address(node, "imap"), timeout=90) as client:
        try:
            client.login(site.user(user), password)
        except imaplib.IMAP4.error as error:
            return None if "UNAVAILABLE" in str(error) else False
    return True


def account(site, node, verb, user, *options):
    """Runs an account command; whether its change waits for a quorum."""
    code, _, notes = site.ask(node, "account", verb, site.user(user), *options, check=False)
    assert code == 0, notes
    return "no quorum" in notes


def start(site, nodes):
    site.restart_nodes(*nodes)


def wait_quorum(site, node):
    change = ("alias", "set", "probe@example.test", site.user(1))
    wait_for("a quorum", lambda: site.ask(node, *change, check=False)[0] == 0, 90, 1)


def wait_merged(site, nodes):
    files = [Path(site.node(node)["dir"]) / "pending-logins" for node in nodes]
    wait_for("the merge", lambda: not any(file.exists() for file in files), 120, 0.5)


pytestmark = pytest.mark.own_site(nodes=2, sites=2, users=8)


def test_shares(site):
    owner, guest, newcomer = (DavClient(site, site.user(user), node) for user, node in ((1, 1), (2, 3), (4, 3)))
    owner.put(owner.calendar + "a.ics", event("a")).expect(201)

    def rename(name):
        owner.proppatch(owner.calendar, f"<d:displayname>{name}</d:displayname>").expect(207)

    rename("Team")
    browser = User(Server(site), owner.address).browser()
    for kind, user, rights in [
        ("calendar", 2, "write"),
        ("addressbook", 2, "read"),
        ("calendar", 4, "read"),
        ("calendar", 6, "free-busy"),
    ]:
        form = {"kind": kind, "id": f"{owner.address}/default", "grantee": site.user(user), "rights": rights}
        browser.http("POST", "/mail/api/collections/share", json.dumps(form)).expect(200)
    rename("Renamed")
    site.ask(1, "share", "add", owner.address, guest.address, "--access", "write")
    site.wait_equal()

    def shared(client, home):
        found = client.propfind(home, "d:displayname", depth=1).resources()
        return [it["d:displayname"].text for path, it in found.items() if "~" in path]

    def listings(node):
        with site.imap(node, 2) as client:
            folders = ok(client.list())
        return shared(guest.on(node), guest.calendars), shared(guest.on(node), guest.address_books), folders

    before = listings(3)
    assert before[:2] == ([f"Renamed ({owner.address})"], [f"Contacts ({owner.address})"]), before
    assert any(b"example.test/INBOX" in line for line in before[2]), before
    site.kill(*FIRST)
    assert listings(4) == before
    assert shared(newcomer, newcomer.calendars) == [f"Team ({owner.address})"]
    busy = DavClient(site, site.user(6), 3)
    assert shared(busy, busy.calendars) == []
    webmail = User(Server(site), guest.address, node=3).browser()
    listed = webmail.http("GET", "/mail/api/collections?kind=calendar").expect(200).json()["collections"]
    assert [(it["name"], it["mayWrite"]) for it in listed if it["owner"]] == [("Renamed", True)]
    path, begin = f"{guest.calendars}{owner.address}~default/", time.monotonic()
    guest.propfind(path, "d:getetag", depth=1).expect(503)
    assert time.monotonic() - begin < timing.limit(10)
    with Page(Server(site), port=guest.port) as page:
        page.log_in(guest)
        page.open_app("calendar")
        page.shows(".collections", "Renamed")
        page.go()
        page.shows("body", "Temporarily unavailable")
        start(site, FIRST)
        wait_for("the event", lambda: guest.get(path + "a.ics").status == 200, 90, 1)
        wait_for("the folders", lambda: "Temporarily unavailable" not in page.texts("body")[0], 60, 1)


def test_lockouts(site):
    site.ask(1, "setting", "set", "login.scram", "on")
    phones = {user: site.add_app_password(site.user(user), "phone") for user in (2, 4, 6)}
    browser, web = console(site, "anna", node=3), site.web_client("https", 4)
    site.wait_equal()
    session = site.imap(4, 2, select="INBOX")
    web.log_in(site.user(4), PASSWORD, "/account").expect()
    assert "login" not in web.get("/account/security").path
    site.kill(*FIRST)

    begin = time.monotonic()
    assert account(site, 3, "disable", 2)
    print(f"        the lockout took {time.monotonic() - begin:.1f} s", flush=True)
    assert session.readline().startswith(b"* BYE")
    assert account(site, 3, "passwd", 4, "--password", "isolated")
    assert "login" in web.get("/account/security").path
    assert gsasl(site, 4, "imap", SCRAM, site.user(4), "isolated")
    assert not gsasl(site, 4, "imap", SCRAM, site.user(4), PASSWORD)
    DavClient(site, site.user(2), 4).propfind("/dav/", "d:resourcetype").expect(403)
    site.ask(4, "app-password", "revoke", site.user(6), "--all", "--yes")
    assert account(site, 4, "disable", 6) and account(site, 3, "enable", 6)
    browser.get(f"/accounts/access?address={site.user(1)}").expect()
    browser.submit("/accounts/access", disabled="on").expect(text="reachable from here")
    browser.get(f"/accounts/show?address={site.user(3)}").expect()
    browser.submit("/accounts/password", password="from the console").expect(text="reachable from here")
    user, chosen = site.web_client("https", 4), "chosen in the outage"
    user.log_in(site.user(8), PASSWORD, "/account")
    user.get("/account/security").expect()
    user.submit("/account/security/password", current=PASSWORD, password=chosen, repeat=chosen).expect()
    refused = [(8, PASSWORD), (1, PASSWORD), (2, PASSWORD), (4, PASSWORD), *phones.items()]

    def check(node):
        for user, password in refused:
            assert logs_in(site, node, user, password) is False, (node, user, password)
        assert logs_in(site, node, 4, "isolated") and logs_in(site, node, 6) and logs_in(site, node, 8, chosen)

    check(3)
    site.kill(*SECOND)
    start(site, SECOND)
    check(4)
    site.kill(*SECOND)

    start(site, FIRST)
    wait_quorum(site, 1)
    assert not account(site, 1, "disable", 2) and not account(site, 1, "enable", 2)
    account(site, 1, "restrict", 6, "--no-send")
    thief, stolen = site.web_client("https"), "chosen with the old one"
    thief.log_in(site.user(4), PASSWORD, "/account")
    thief.get("/account/security")
    thief.submit("/account/security/password", current=PASSWORD, password=stolen, repeat=stolen).expect()
    refused += [(4, stolen), (4, site.add_app_password(site.user(4), "other"))]

    # The node that took most of the changes is not needed for their merge.
    start(site, [4])
    wait_merged(site, (1, 2, 4))
    start(site, [3])
    check(1)
    assert logs_in(site, 2, 3, "from the console")
    assert "no send" in site.ask(2, "account", "show", site.user(6))
    wait_merged(site, SECOND)
    assert not account(site, 3, "enable", 2) and logs_in(site, 3, 2)
    site.wait_equal()


@pytest.mark.own_site(nodes=3, sites=1, users=8)
def test_recovery(site):
    site.kill(1)
    wait_quorum(site, 2)
    account(site, 2, "passwd", 2, "--password", "earlier")
    stale = site.add_app_password(site.user(2), "phone", node=2)
    account(site, 2, "enable", 3)
    account(site, 2, "disable", 1)
    site.kill(2, 3)
    site.restart(1)
    assert account(site, 1, "disable", 3) and logs_in(site, 1, 3) is False
    wait_for("the recovery", lambda: site.ask(1, "cluster", "recover", "--yes", check=False)[0] == 0, 90, 1)
    wait_merged(site, [1])
    account(site, 1, "kick", 1)
    account(site, 1, "passwd", 2, "--password", "later")
    start(site, (2, 3))
    wait_for("the lost nodes' lockout", lambda: logs_in(site, 1, 1) is False, 120, 1)
    assert [logs_in(site, 1, 2, password) for password in ("later", "earlier", stale)] == [True, False, False]
    assert logs_in(site, 1, 3) is False
