"""An account's protocols, send-only and end date; scopes of app passwords; subaddresses and temporary aliases."""

import re
import time
from datetime import UTC, datetime

import pytest
import timing
from groupware.support import bring_back, leave_alone
from harness.davclient import DavClient
from harness.jmapclient import equal
from harness.waiting import wait_for
from logins.credentials import Session, self_service, sessions
from logins.web_sessions import administrator
from testsite import PASSWORD, message

from policies.support import Customer, Page, accepting, change, delivered, rcpt, served

BY_APP_PASSWORD = {"imap", "pop3", "smtp", "sieve", "jmap", "calendars", "files"}
ALL = BY_APP_PASSWORD | {"web", "webmail"}

pytestmark = pytest.mark.site(nodes=3, users=1)


@pytest.fixture
def acme(server):
    return Customer(server)


def limit(site, user, *options):
    change(site, "account", "policy", user.address, *options)


def in_seconds(seconds):
    end = int(time.time()) + seconds
    return end, datetime.fromtimestamp(end, UTC).isoformat()


def test_each_protocol_opens_only_itself(site, acme):
    ann = acme.user("ann")
    app_password = site.add_app_password(ann.address, "all")
    equal(accepting(site, ann.address), ALL)
    wider = {"webmail": {"web", "webmail"}, "dav": {"calendars", "files"}, "none": set(), "all": ALL}
    for name in *sorted(ALL), "dav", "none", "all":
        limit(site, ann, "--protocols", name)
        equal(accepting(site, ann.address), wider.get(name, {name}), name)
    limit(site, ann, "--protocols", "pop3,files")
    equal(accepting(site, ann.address, app_password), {"pop3", "files"})
    with Session(site, "imap", "PLAIN", f"\0{ann.address}\0{PASSWORD}") as session:
        assert "may not use IMAP" in session.reply, session.reply
    site.expect_exit(2, "account", "policy", ann.address, "--protocols", "ftp", error="imap, pop3")


def test_only_the_sessions_of_a_withdrawn_protocol_end(site, acme):
    ann = acme.user("ann")
    page = Page(ann)
    events = page.browser.connect()
    url = re.sub(r"^https://[^/]+|\?.*", "", page.browser.session["eventSourceUrl"])
    events.request("GET", url + "?types=*&closeafter=no&ping=0", headers=page.browser.credentials)
    stream = events.getresponse()
    equal(stream.status, 200)
    with sessions(site, ann.address, PASSWORD) as (imap, pop3, smtp, sieve):
        limit(site, ann, "--protocols", "pop3,smtp,web,webmail")
        assert "no longer use this protocol" in imap.file.read().decode()
        sieve.file.read()
        assert pop3.say("NOOP").startswith("+OK") and smtp.say("NOOP").startswith("250")
        page.api("preferences").expect(200)
        page.api("drive/folder", path="").expect(403)
    limit(site, ann, "--protocols", "web")
    stream.read()
    page.api("preferences").expect(401)
    equal(page.browser.web.get("/account/vacation").expect().path, "/account/vacation")
    limit(site, ann, "--protocols", "imap")
    assert "login" in page.browser.web.get("/account/vacation").path


def test_an_app_password_for_calendars_opens_no_files(site, acme):
    ann = acme.user("ann").address
    for scope, expected in ("calendars", {"calendars"}), ("files", {"files"}), ("dav", {"calendars", "files"}):
        password = site.add_app_password(ann, scope, "--protocols", scope)
        equal(accepting(site, ann, password), expected, scope)
    site.expect_exit(2, "app-password", "add", ann, "browser", "--protocols", "webmail")
    web = self_service(site, ann)
    assert 'name="protocols" value="dav"' not in web.get("/account/app-passwords").html
    web.submit("/account/app-passwords", name="phone", protocols=["calendars"], current=PASSWORD).expect()
    web.get("/account/clients")
    web.submit("/account/clients/apple", name="iPhone", current=PASSWORD).expect()
    scopes = {it["name"]: it["protocols"] for it in site.json("app-password", "list", ann)}
    equal([scopes["phone"], scopes["iPhone"]], [["calendars"], ["imap", "pop3", "smtp", "calendars"]])


def test_a_send_only_account_receives_nothing_by_any_name(site, acme):
    robot, bob, at = acme.user("robot"), acme.user("bob"), f"@{acme.domain}"
    site.ask(1, "alias", "set", "both" + at, robot.address, bob.address)
    site.ask(1, "list", "add", "all" + at, "--owner", bob.address, "--post", "anyone", robot.address, bob.address)
    site.ask(1, "domain", "set", acme.domain, "--catch-all", bob.address)
    limit(site, robot, "--send-only")
    equal([rcpt(site, name + at) for name in ("robot", "ROBOT+x", "anybody")], [550, 550, 250])
    for name in "both", "all":
        equal(delivered(site, name + at, robot, bob), [bob], name)
    site.send(robot.address, [bob.address], f"From: {robot.address}\r\n".encode() + b"Subject: hi\r\n\r\n.", login=True)
    wait_for("the robot's mail", lambda: len(bob.call("Email/query")["ids"]) == 3)
    equal(robot.call("Email/query")["ids"], [])
    limit(site, robot, "--send-only", "off")
    equal(delivered(site, robot.address, robot, bob), [robot])


def test_an_end_date_acts_as_a_disabled_account_until_it_is_moved(site, acme):
    ann, bob = acme.user("ann"), acme.user("bob")
    page = Page(ann)
    urls = page.link(), page.feed()
    site.ask(1, "share", "add", ann.address, bob.address)

    def is_listed():
        dav = DavClient(site, bob.address, 3)
        return ann.address in dav.get(dav.address_books + "global/").expect(200).text

    with sessions(site, ann.address, PASSWORD) as opened:
        end, text = in_seconds(timing.limit(6))
        limit(site, ann, "--end-date", text)
        assert opened[0].say("a NOOP").startswith("a OK") and is_listed()
        assert "end date" in opened[0].file.read().decode()
        assert 0 <= time.time() - end < timing.limit(3)
        for session in opened[1:]:
            session.file.read()
    equal(accepting(site, ann.address), set())
    equal((page.api("preferences").status, served(site, *urls)), (401, [404, 404]))
    equal((len(bob.on(3).session["accounts"]), is_listed()), (1, False))
    equal((site.json("account", "show", ann.address)["state"], rcpt(site, ann.address)), ("ended", 250))
    site.expect_exit(0, "account", "enable", ann.address, error="ended at")
    limit(site, ann, "--end-date", "90d")
    equal((accepting(site, ann.address), served(site, *urls)), (ALL, [200, 200]))
    equal(len(bob.on(3).session["accounts"]), 2)
    for text in "20310517", "17.05.2031", "2031-02-30":
        site.expect_exit(2, "account", "policy", ann.address, "--end-date", text, error="2031-05-17")


def test_a_restore_keeps_the_policy_that_an_account_had_at_its_removal(site, acme):
    ann, target = acme.user("ann"), site.dir / "backup"
    site.ask(1, "backup", "create", "--to", target, "--domain", acme.domain)
    limit(site, ann, "--protocols", "smtp", "--end-date", "2999-01-01")
    before = site.json("account", "policy", ann.address)
    site.ask(1, "account", "remove", ann.address, "--yes")
    site.ask(1, "backup", "restore", "--from", target, "--account", ann.address, "--yes")
    equal(site.json("account", "policy", ann.address), before)


def test_the_console_and_an_import_set_the_policy(site, acme):
    ann, file = f"ann@{acme.domain}", site.dir / "accounts.csv"
    file.write_text(f"address,password,protocols,send-only,end-date\n{ann},{PASSWORD},imap smtp,yes,2999-05-17\n")
    site.ask(1, "account", "import", file)
    stored = site.json("account", "policy", ann)
    equal((stored["protocols"], stored["send_only"]), (["imap", "smtp"], True))
    file.write_text(f"address,active,protocols,end-date\n{ann},yes,,2001-01-01\n")
    site.ask(1, "account", "import", file, "--update")
    equal(site.json("account", "policy", ann), stored | {"ends": 978_393_600_000})
    assert "end_date" not in "".join(site.expect_exit(0, "account", "import", file))
    console = administrator(site, f"{acme.name}-desk", "--tenant", acme.name, "--role", "user-admin")
    console.get(f"/accounts/show?address={ann}").expect(200, "end date has passed")
    assert 'value="2001-01-01"' in console.get(f"/accounts/access?address={ann}").html
    console.submit("/accounts/policy", end_date="soon").expect(400, "end date")
    console.submit("/accounts/policy", protocols=["jmap"], send_only=[], end_date="").expect()
    equal(site.json("account", "policy", ann), {"protocols": ["jmap"], "send_only": False, "ends": None})


def test_a_hyphen_starts_a_subaddress_where_the_policy_says_so(site, acme):
    anne, marie, at = acme.user("anne"), acme.user("anne-marie"), f"@{acme.domain}"
    equal(rcpt(site, "anne-shop" + at), 550)
    acme.set("--hyphen-subaddresses on", domain=True)
    equal(rcpt(site, site.user(1).replace("@", "-shop@")), 550)
    for name, user in ("Anne-shop", anne), ("anne-marie", marie), ("anne-marie-a-b", marie), ("anne+x-marie", anne):
        equal(delivered(site, name + at, anne, marie), [user], name)
    script = site.dir / "detail.sieve"
    script.write_text(
        'require ["envelope", "subaddress", "fileinto", "mailbox"];\n'
        'if allof (envelope :user "to" "anne-marie", envelope :detail "to" "web-shop") { fileinto :create "Shop"; }'
    )
    site.ask(1, "sieve", "put", "detail", script, "--account", marie.address, "--activate")
    delivered(site, "anne-marie-web-shop" + at, marie)
    equal(len(marie.call("Email/query", filter={"inMailbox": marie.mailbox("Shop")})["ids"]), 1)
    with site.submission(3, anne.address) as client:
        client.ehlo()
        for name, code in ("anne-shop", 250), ("anne-marie", 553), ("anne-marie-x", 553):
            equal(client.mail(name + at)[0], code, name)
            client.rset()


def test_users_make_temporary_aliases_where_the_policy_says_so(site, acme):
    ann, bob = acme.user("ann"), acme.user("bob")
    web = self_service(site, ann.address)
    assert "/account/aliases" not in web.get("/account/").links
    site.expect_exit(77, "temporary-alias", "add", ann.address, error="are off")
    acme.set("--temporary-aliases on")
    web.get("/account/")
    web.follow("/account/aliases")
    page = web.submit("/account/aliases", note="<b>shop</b>", days="7").expect(200, "<b>shop</b>")
    alias = re.search(rf"[a-z]{{12}}@{acme.domain}", page.html)[0]
    web.submit("/account/aliases", days="366").expect(400, "365d")
    change(site, "policy", "show")
    equal(delivered(site, alias.upper(), ann, bob), [ann])
    site.send(ann.address, [bob.address], f"From: {alias}\r\n\r\nHello".encode(), login=True)
    site.expect_exit(67, "temporary-alias", "remove", bob.address, alias)
    acme.set("--temporary-aliases off")
    equal(rcpt(site, alias), 550)
    acme.set("--temporary-aliases on")
    web.get("/account/aliases")
    web.submit("/account/aliases/remove").expect(200, "no temporary addresses")
    wait_for("the removal", lambda: rcpt(site, alias) == 550, 10)
    short = change(site, "temporary-alias", "add", ann.address, "--valid-for", f"{timing.limit(5)}s").strip()
    left = change(site, "temporary-alias", "add", bob.address).strip()
    equal(rcpt(site, short), 250)
    site.ask(1, "account", "remove", bob.address, "--yes")
    acme.user("bob")
    wait_for("the ends", lambda: [rcpt(site, short), rcpt(site, left)] == [550, 550], 15, 0.5)
    for _ in range(50):
        site.ask(1, "temporary-alias", "add", ann.address)
    site.expect_exit(77, "temporary-alias", "add", ann.address, error="50")


def test_a_refused_alias_adds_no_domain(site, acme):
    site.ask(1, "domain", "add", "first.test", "--alias-of", "example.test")
    for target in "nowhere.test", "first.test", acme.domain, "second.test":
        assert site.ask(1, "domain", "add", "second.test", "--alias-of", target, check=False)[0] != 0
    domains = {it["domain"]: it.get("alias_of") for it in site.json("domain", "list")}
    assert domains["first.test"] == "example.test" and "second.test" not in domains, domains


def test_an_end_date_and_a_policy_hold_on_a_survivor(site, acme):
    ann, bob = acme.user("ann"), acme.user("bob")
    page = Page(bob)
    link = page.link()
    acme.set("--links off")
    end, text = in_seconds(timing.limit(60))
    limit(site, ann, "--end-date", text)
    leave_alone(site)
    with Session(site, "imap", "PLAIN", f"\0{ann.address}\0{PASSWORD}") as imap:
        assert imap.is_accepted and time.time() < end, imap.reply
        equal(served(site, link), [404])
        time.sleep(max(0, end - time.time() - 5))
        assert "end date" in imap.file.read().decode()
        assert 0 <= time.time() - end < timing.limit(3)
    assert not site.can_log_in(3, ann.address) and site.can_log_in(3, bob.address)
    site.send("someone@elsewhere.example", [ann.address], message("still-received"), node=3)
    bring_back(site, 1, 2)
    assert not site.can_log_in(1, ann.address)
