"""What a user can set up by each protocol is in the audit log, and `account secure` revokes it. On three nodes."""

import json
import re
from urllib.parse import quote

import pytest
from groupware.dav.sharing import grant
from harness.davclient import DavClient
from harness.jmapclient import User, equal, message
from harness.waiting import wait_for
from harness.webadmin import console
from jmap.devices import GET, Device
from jmap.jmap_outbox import REMOTE, identity, remote, send
from jmap.push_service import HOST, push_service_of, resolve_push_host
from testsite import PASSWORD, ok

from logins.credentials import turn_on_totp

THIEF, BUSY, NEW_PASSWORD = f"thief@{REMOTE}", f"busy@{REMOTE}", "quite another long phrase"


def put(name, script):
    return f'PUTSCRIPT "{name}" {{{len(script)}+}}\r\n{script}'


def collections(browser, verb, name="default", **fields):
    body = json.dumps({"kind": "calendar", "id": f"{browser.address}/{name}", **fields})
    return browser.http("POST", f"/mail/api/collections/{verb}", body, {"Content-Type": "application/json"}).expect(200)


def feed(browser, name="default"):
    return re.search(r'/dav/feeds/[^"]+', json.dumps(collections(browser, "feed", name, enabled=True).json()))[0]


def vacation(user, enabled):
    assert user.call("VacationResponse/set", update={"singleton": {"isEnabled": enabled, "textBody": "Away"}})[
        "updated"
    ]


def message_link(user):
    user.append(message())
    url = f"imap://{quote(user.address)}@localhost/INBOX/;uid=1;urlauth=authuser"
    ok(user.imap().xatom("GENURLAUTH", f'"{url}"', "INTERNAL"))


def entries(user):
    found = user.server.json("audit", "--object", user.address)
    return [it for it in found if it["action"] != "login"]


def secure(user, *options, code=0, node=1):
    result = user.server.admin("--json", "account", "secure", user.address, *options, node=node, check=False)
    equal(result[0], code, result)
    return {it["kind"]: it for it in json.loads(result[1])["exposures"] if it["state"] != "absent"}


pytestmark = [
    pytest.mark.site(users=1, outside=True, resolve=resolve_push_host),
    pytest.mark.usefixtures("closed_connections"),
]


@pytest.fixture(scope="module", autouse=True)
def service(site, server):
    server.admin("setting", "set", "jmap.push_allow_private", "on")
    remote(server)
    return push_service_of(site)


def test_each_change_has_one_entry(server):
    user, other = server.user(), server.user()
    browser, dav, to = user.browser(), DavClient(server.site, user.address), DavClient(server.site, other.address)
    long_script, links = "# padding\r\n" * 1000 + f'redirect "{THIEF}";', []
    dav.request("MKCALENDAR", dav.calendars + "team/").expect(201)
    ok(user.imap().create("Team"))
    user.share("Team", other, "lra")
    for protocol, action, text, act in [
        ("managesieve", "sieve.put", THIEF, lambda: user.managesieve(put("a", long_script), put("a", long_script))),
        ("managesieve", "sieve.activate", '"a"', lambda: user.managesieve('SETACTIVE "a"')),
        ("managesieve", "sieve.rename", '"b"', lambda: user.managesieve('RENAMESCRIPT "a" "b"')),
        ("managesieve", "sieve.deactivate", '"b"', lambda: user.managesieve('SETACTIVE ""')),
        ("managesieve", "sieve.remove", THIEF, lambda: user.managesieve('DELETESCRIPT "b"')),
        ("jmap", "sieve.put", "keep;", lambda: user.create("SieveScript", name="c", blobId=user.upload(b"keep;"))),
        ("jmap", "account.vacation", "Away", lambda: vacation(user, True)),
        ("webmail", "account.vacation", "Away", lambda: vacation(browser, False)),
        ("imap", "share.set", '"INBOX": "lr"', lambda: user.share("INBOX", other, "lr")),
        ("imap", "share.set", '"INBOX": "lr"', lambda: ok(user.imap().deleteacl("INBOX", other.address))),
        ("jmap", "share.set", "Team/A", lambda: user.create("Mailbox", name="A", parentId=user.mailbox("Team"))),
        ("imap", "urlauth.add", "uid=1", lambda: message_link(user)),
        ("imap", "urlauth.reset", "*", lambda: ok(user.imap().xatom("RESETKEY"))),
        ("dav", "share.set", "contacts/default", lambda: grant(dav, dav.address_book, to, "d:read").expect(200)),
        (
            "webmail",
            "share.set",
            other.address,
            lambda: collections(browser, "share", grantee=to.address, rights="read"),
        ),
        ("webmail", "feed.add", "calendars/team", lambda: links.append(feed(browser, "team"))),
        ("dav", "feed.remove", "calendars/team", lambda: dav.delete(dav.calendars + "team/").expect(204)),
        (
            None,
            "sieve.remove",
            "keep;",
            lambda: server.admin("sieve", "remove", "c", "--account", user.address, "--yes"),
        ),
        (None, "share.add", "user1@", lambda: server.admin("share", "add", user.address, server.site.user(1))),
    ]:
        before = entries(user)
        act()
        new = [it for it in entries(user) if it not in before]
        equal([(it.get("protocol"), it["action"], it["outcome"]) for it in new], [(protocol, action, "ok")])
        assert text in json.dumps([new[0]["old"], new[0]["new"]]), new
        assert not protocol or (new[0]["actor"], new[0]["address"]) == (user.address, "127.0.0.1"), new
    ok(other.imap().setacl(f'"Other Users/{user.address}/Team"', other.address, "lrwa"))
    equal(entries(user)[0]["actor"], other.address)
    assert links[0][-24:-4] not in json.dumps(entries(user)) and ":internal:" not in json.dumps(entries(user))


def test_a_long_script_from_the_api_shows_its_redirects(server):
    user, file = server.user(), server.site.dir / "long.sieve"
    for end in "keep;", f'redirect "{THIEF}";':
        file.write_text("# padding\n" * 1000 + end)
        server.admin("sieve", "put", "long", file, "--account", user.address, "--activate")
    assert THIEF in json.dumps(entries(user)[0]["new"])


def test_shares_that_deliveries_inherit_are_summarized(server):
    user, other = server.user(), server.user()
    ok(user.imap().create("Team"))
    user.share("Team", other, "lr")
    script = 'require ["fileinto", "mailbox", "variables"]; if header :matches "subject" "*" {'
    user.managesieve(put("main", script + 'fileinto :create "Team/${1}"; }'), 'SETACTIVE "main"')
    for number in range(20):
        user.deliver(message(f"Folder{number}"))

    def counts():
        return [it["count"] for it in entries(user) if it["actor"] == "system:node"]

    wait_for("all shares", lambda: sum(counts()) == 20, 120)
    assert len(counts()) < 20, counts()


def test_an_account_shows_its_redirects(server):
    user, inner = server.user(), f'require "enotify"; redirect "{THIEF}"; notify "mailto:{BUSY}?body=private";'
    user.managesieve(put("inner", inner), put("main", 'require "include"; include :optional "inner";'))
    assert THIEF not in server.admin("account", "show", user.address)
    user.managesieve('SETACTIVE "main"')
    assert re.search(f"Forwarding: .*{THIEF}", server.admin("account", "show", user.address, node=2))
    equal(server.json("account", "show", user.address)["redirects"], [f"mailto:{BUSY}", THIEF])


def test_everything_is_listed_and_revoked(server, service):
    user, other, site = server.user(), server.user(), server.site
    dav, to, browser = DavClient(site, user.address), DavClient(site, other.address), user.browser()
    server.admin("share", "add", user.address, site.user(1))
    server.admin("account", "forward", user.address, "--to", BUSY)
    server.admin("sender", "block", "bank.example", "--account", user.address)
    user.deliver(message())
    for sender in user, other:
        send(sender, BUSY)
    wait_for("the queued mail", lambda: len(site.queue(BUSY)) == 3)
    delayed, link = send(user, THIEF, HOLDFOR="3600"), feed(browser)
    user.managesieve(put("main", f'redirect "{THIEF}";'), 'SETACTIVE "main"')
    vacation(user, True)
    user.share("INBOX", other, "lr")
    grant(dav, dav.address_book, to, "d:read").expect(200)
    message_link(user)
    user.call("Identity/set", update={identity(user): {"name": "Boss", "bcc": [{"email": THIEF}]}})
    turn_on_totp(browser.web)
    phone = User(server, user.address, server.admin("app-password", "add", user.address, "phone").strip())
    Device(service, phone).verify()
    connection = phone.imap()
    expected = {"password": "", "sessions": "", "message-links": "", "app-passwords": "phone", "second-factors": "TOTP"}
    expected |= {"forwarding": BUSY, "scripts": THIEF, "vacation": "Away", "identities": THIEF, "senders": "bank"}
    expected |= {"mailbox-shares": other.address, "collection-shares": other.address, "push-subscriptions": HOST}
    expected |= {"delayed-mail": THIEF, "queued-mail": BUSY}
    equal(server.admin("account", "secure", user.address, check=False)[0], 2)
    for option, state in ("--dry-run", "found"), ("--yes", "revoked"):
        to.get(link).expect(200)
        ok(connection.noop())
        found = secure(user, option, node=2)
        if state == "revoked" and "push-subscriptions" not in found:
            # It also ends with its app password, which is revoked a moment before the command looks for it.
            del expected["push-subscriptions"]
        equal({kind: it["state"] for kind, it in found.items()}, dict.fromkeys(expected, state))
        assert all(text in str(found[kind]["items"]) for kind, text in expected.items()), found
        assert link[-24:-4] not in str(found) and "token=" not in str(found), found
    equal(set(secure(user, "--dry-run")), {"password", "sessions", "message-links"})
    assert b"BYE" in connection.readline()
    for client in user, phone:
        client.http("GET", "/jmap/session").expect(401)
    assert "/login" in browser.web.get("/account/security").path
    for path in link, f"{to.address_books}{user.address}~default/":
        to.get(path).expect(404)
    equal([it["user"] for it in server.json("share", "list", user.address)], [site.user(1)])
    equal([it["from"] for it in site.queue(BUSY) if not it["held"]], [other.address])
    server.admin("account", "passwd", user.address, "--password", NEW_PASSWORD)
    user = User(server, user.address, NEW_PASSWORD)
    equal(user.get("EmailSubmission", delayed)["undoStatus"], "canceled")
    equal([(it["name"], it["isActive"]) for it in user.call("SieveScript/get")["list"]], [("main", False)])
    equal(user.get("Identity", identity(user))["bcc"], None)
    recorded = {"account.secure", "account.forward", "sieve.deactivate", "share.set", "feed.remove", "identity.remove"}
    wait_for(
        "the audit entries",
        lambda: recorded <= {it["action"] for it in entries(user) if it["node"] == 2 and it["source"] == "socket"},
    )


def test_a_push_subscription_is_revoked_though_its_password_is_kept(server, service):
    user = server.user()
    Device(service, user).verify()

    found = secure(user, "--yes", "--keep", "password", "--keep", "sessions")["push-subscriptions"]

    equal(found["state"], "revoked")
    assert HOST in str(found["items"]) and "token=" not in str(found), found
    equal(user.call(GET)["list"], [])


def test_the_console_revokes_what_is_not_kept(server):
    user, web = server.user(), console(server.site, "anna", "user-admin")
    user.managesieve(put("<b>", f'redirect "{THIEF}";'), 'SETACTIVE "<b>"')
    vacation(user, True)
    web.get(f"/accounts/show?address={user.address}").expect(200, THIEF)
    assert "<b>" not in web.follow("/accounts/secure").expect(200, "<b>").html
    web.submit("/accounts/secure", vacation="on").expect(200, "Nobody knows the password")
    equal(set(secure(user, "--dry-run")), {"password", "sessions", "vacation"})
    (entry,) = [it for it in entries(user) if it["action"] == "account.secure"]
    equal(entry["new"], {"failed": [], "kept": ["vacation"], "revoked": ["password", "sessions", "scripts"]})


def test_a_survivor_revokes_what_it_can(server):
    user, site = server.user(), server.site
    link, reader = feed(user.browser()), DavClient(site, site.user(1))
    user.managesieve(put("main", f'redirect "{THIEF}";'), 'SETACTIVE "main"')
    server.admin("account", "forward", user.address, "--to", THIEF)
    site.kill(2, 3)
    wait_for("survivor mode", lambda: all("alone" in it for it in site.status(1)["groups"][1:]), 180)
    wait_for("a change", lambda: user.imap().create("Probe")[0] == "OK", 180)
    states = {kind: it["state"] for kind, it in secure(user, "--yes", code=75).items()}
    revoked = dict.fromkeys(["password", "sessions", "scripts", "collection-shares"], "revoked")
    equal(states, revoked | {"forwarding": "failed"})
    assert user.http("GET", "/jmap/session").status != 200
    reader.get(link).expect(404)
    server.admin("account", "passwd", user.address, "--password", NEW_PASSWORD)
    site.restart_all()
    wait_for("the merge", lambda: not any("alone" in it for it in site.status(1)["groups"]), 180)
    site.wait_equal(180)
    states = {kind: it["state"] for kind, it in secure(user, "--yes", "--keep", "password,sessions", node=3).items()}
    equal(states, {"password": "kept", "sessions": "kept", "forwarding": "revoked"})
    for password, status in (NEW_PASSWORD, 200), (PASSWORD, 401):
        DavClient(site, user.address, 1, password).get("/dav/").expect(status)
    server.admin("audit", "--verify")
