"""The login policy at every entry point, app passwords for some protocols, HSTS, and credentials after a restore.

Needs chromium, chromium-driver, gsasl and oathtool.
"""

import json
import os
import re
import signal
import ssl
from base64 import b64encode

import pytest
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webclient import WebClient
from harness.webdriver import Browser
from testsite import PASSWORD, need, run_program

from logins.credentials import PAGE, Session, expect_end, self_service, sessions, totp, turn_on_totp
from logins.gsasl import SCRAM, gsasl, is_offered, set_scram
from logins.web_sessions import LONG, administrator, enrol, invite, press, shows

SERVICES = {"imap": "imap", "pop3": "pop3", "smtp": "submission", "sieve": "managesieve"}
ALL = {*SERVICES, "jmap", "dav"}
ENROL = "Set up a second factor"
PARAMS = Parameters(nodes=3)


def accepting(site, user, password):
    """The protocols that take a password."""
    site.ask(1, "ban", "clear", "--all")
    found = set()
    for protocol, service in SERVICES.items():
        with Session(site, service, "PLAIN", f"\0{user}\0{password}") as session:
            found |= {protocol} if session.is_accepted else set()
    headers = {"Authorization": "Basic " + b64encode(f"{user}:{password}".encode()).decode(), "Depth": "0"}
    for protocol, method, path in ("jmap", "GET", "/jmap/session"), ("dav", "PROPFIND", "/dav/"):
        status = site.web_client("https", site.count).request(method, path, headers=headers).status
        assert status in (200, 207, 401), status
        found |= {protocol} if status != 401 else set()
    return found


def tenant(site, name):
    """Adds a tenant with a domain. Returns its user."""
    domain = name.replace("/", "-") + ".test"
    site.add_tenant(name, domain)
    site.ask(1, "account", "add", f"saruul@{domain}", "--password", PASSWORD)
    return f"saruul@{domain}"


def policy(site, name, options):
    site.ask(1, "login-policy", "set", "--tenant", name, *options.split())


def effective(site, name):
    rows = site.json("login-policy", "show", "--tenant", name, node=site.count)
    return {row["role"]: row["effective"] for row in rows}


def offer_scram(site):
    set_scram(site, "on")
    wait_for("the offer", lambda: is_offered(site, site.count), 10)


pytestmark = pytest.mark.site(nodes=PARAMS.nodes, users=1)


def test_weak_passwords_are_refused_on_pages_and_a_warning_elsewhere(site):
    user = tenant(site, "weak")
    web, console, invited = self_service(site, user), administrator(site, "weak"), site.web_client("admin")
    web.get("/account/security")
    for weak, why in ("Password1!", "common password"), (user, "name or"), ("12345678", "sequence"), ("x", "8 char"):
        web.submit("/account/security/password", current=PASSWORD, password=weak, repeat=weak).expect(400, why)
        console.get(f"/accounts/show?address={user}")
        console.submit("/accounts/password", password=weak).expect(400, why)
    console.get("/security")
    console.submit("/security/password", current=LONG, password="iloveyou", repeat="iloveyou").expect(400, "common")
    link = invite(site, "tsetseg")["path"]
    invited.use_link(link, "Tsetseg99").expect(400, "your name")
    for verb, password, warns in ("add", "1", True), ("passwd", "password", True), ("passwd", LONG, False):
        code, _, said = site.ask(1, "account", verb, "new@weak.test", "--password", password, check=False)
        assert code == 0 and ("is weak" in said) == warns, said
    site.ask(1, "setting", "set", "login.refuse_weak_on_web", "off")
    invited.use_link(link, "Tsetseg99").expect()
    site.ask(1, "setting", "set", "login.refuse_weak_on_web", "on")


def test_a_policy_refuses_passwords_from_every_source(site):
    user, file = tenant(site, "strict"), site.dir / "accounts.csv"
    policy(site, "strict", "--min-length 12 --weak-passwords refuse --block Gobi,Хаан")
    web, link = self_service(site, user), invite(site, "strict", "--tenant", "strict")["path"]
    web.get("/account/security").expect(text="at least 12")
    refused = {
        "xK7#qz2m-vb": "12 char",
        "password1234": "common",
        "sand of the G0BI": "block",
        "их ХААН ирлээ": "block",
    }
    for password, why in refused.items():
        file.write_text(f"address,password\nnew@strict.test,{password}\n")
        option = ["--password", password]
        for command in ["add", "new@strict.test", *option], ["passwd", user, *option], ["import", file]:
            code, out, said = site.ask(1, "account", *command, check=False)
            assert code != 0 and why in out + said and password not in out + said, (command, out, said)
        web.submit("/account/security/password", current=PASSWORD, password=password, repeat=password).expect(400, why)
        site.web_client("admin").use_link(link, password).expect(400, why)
    assert accepting(site, user, PASSWORD) == ALL
    site.ask(1, "account", "passwd", user, "--password", "xK7#qz2m-vbw")
    policy(site, "strict", "--min-length none --weak-passwords warn --unblock GOBI")
    site.ask(1, "account", "passwd", user, "--password", "gobi")


def test_a_tenant_only_tightens(site):
    for name in "top", "top/low", "topaz":
        site.ask(1, "tenant", "add", name)
    unset = effective(site, "top/low")
    policy(site, "top", "--role users --second-factor required --min-length 12 --idle-timeout 1h --block one")
    console = administrator(site, "low", "--tenant", "top/low")
    stale = console.get("/login-policy?role=users").expect()
    console.submit("/login-policy/save", idle="30").expect(400, "60 to")
    console.submit("/login-policy/save", tenant="top", idle="").expect(403)
    console.page = stale
    console.submit(
        "/login-policy/save", min_length="8", idle="2h", session="8h", blocked="Two", ldap_cache="90d"
    ).expect()
    console.page = stale
    console.submit("/login-policy/save").expect(409)
    users = {"second_factor": "required", "min_length": 12, "refuse_weak": False, "blocked_words": ["one", "two"]}
    users |= {"session_seconds": 8 * 3600, "idle_seconds": 3600, "ldap_cache_seconds": 30 * 86400}
    assert effective(site, "top/low") == {**unset, "users": users}
    assert effective(site, "topaz") == unset
    wait_for("the audit entry", lambda: "session_seconds" in console.get("/audit").text, 30, 0.5)
    policy(site, "topaz", "--min-length 20")
    site.ask(1, "tenant", "remove", "topaz", "--yes")
    site.ask(1, "tenant", "add", "topaz")
    assert effective(site, "topaz") == unset


def test_a_mandatory_factor_closes_everything_to_the_main_password(site):
    offer_scram(site)
    user, other = tenant(site, "factor"), tenant(site, "free")
    phone, web = site.add_app_password(user, "Phone"), self_service(site, user)
    page = web.get(PAGE)
    web.get("/jmap/session").expect()
    assert accepting(site, user, PASSWORD) == ALL and gsasl(site, 1, "imap", SCRAM, user, PASSWORD)
    with sessions(site, user, PASSWORD) as opened, sessions(site, other, PASSWORD) as kept:
        policy(site, "factor", "--role users --second-factor unless-sso")
        expect_end(opened, "app password")
        assert kept[0].say("b CREATE Kept").startswith("b OK")
        site.ask(1, "tenant", "assign", "free.test", "factor")
        expect_end(kept, "app password")
    assert not accepting(site, user, PASSWORD) and not gsasl(site, 1, "imap", SCRAM, user, PASSWORD)
    assert accepting(site, user, phone) == ALL
    web.page = page
    web.submit(PAGE, name="Thief", current=PASSWORD).expect(text=ENROL)
    assert "Thief" not in site.ask(1, "app-password", "list", user)
    for path in "/", "/account/forwarding", "/account/security/recovery":
        web.get(path).expect(text=ENROL)
    web.get("/jmap/session").expect(401)
    turn_on_totp(web)
    web.get("/jmap/session").expect()
    site.ask(site.count, "second-factor", "reset", user, "--yes")
    assert not accepting(site, user, PASSWORD)
    self_service(site, user).page.expect(text=ENROL)


def test_an_owner_who_loses_the_factor_gets_back_in(site):
    site.ask(1, "tenant", "add", "owned")
    owner = administrator(site, "chief", "--tenant", "owned")
    helper = administrator(site, "helper", "--tenant", "owned", "--role", "user-admin")
    owner.get("/login-policy?role=owner")
    owner.submit("/login-policy/save", second_factor="required").expect(text=ENROL)
    assert helper.get("/accounts").path == "/accounts"
    enrol(owner, LONG)
    owner.use_link(site.json("admin", "reset", "chief")["path"], LONG).expect(text=ENROL)
    enrol(owner, LONG)
    assert owner.get("/accounts").expect().path == "/accounts"


def test_a_browser_is_led_through_the_enrolment_to_the_webmail(site):
    user = tenant(site, "browser")
    policy(site, "browser", "--second-factor required --idle-timeout 2m")
    browser = Browser(site.dir, site.base + 1999, hosts=["localhost"])
    try:
        browser.open(f"https://localhost:{site.address(1, 'https')[1]}/")
        press(browser, "/account/login", name=user, password=PASSWORD)
        shows(browser, ENROL)
        assert not browser.texts("#navigation")
        browser.click('main a[href*="/security/totp"]')
        shows(browser, "app password")

        def cookie():
            browser.call("POST", "/refresh")
            return browser.call("GET", "/cookie/__Host-user-session")["value"]

        # The secret must outlast a renewal of the cookie.
        secret, first = re.search(r"[A-Z2-7]{32}", browser.texts("main")[0])[0], cookie()
        wait_for("a renewed cookie", lambda: cookie() != first, 60, 1)
        press(browser, "/account/security/totp", code=totp(secret), current=PASSWORD)
        shows(browser, "Print or save")
        browser.click("main a.button")
        shows(browser, "Inbox")
    finally:
        browser.stop()


def test_an_app_password_opens_only_its_protocols(site):
    offer_scram(site)
    user = tenant(site, "scope")
    for protocol in ALL:
        created = json.loads(site.add_app_password(user, protocol, "--protocols", protocol, "--json"))
        assert accepting(site, user, created["password"]) == {protocol}
        for name in "imap", "smtp":
            assert gsasl(site, 1, SERVICES[name], SCRAM, user, created["password"], "--no-cb") == (name == protocol)
        bearer = {"Authorization": f"Bearer {created['token']}"}
        page = site.web_client("https").request("GET", "/jmap/session", headers=bearer)
        page.expect(200 if protocol == "jmap" else 401)
    web = self_service(site, user)
    web.get(PAGE)
    web.submit(PAGE, name="Laptop", protocols="ftp", current=PASSWORD).expect(400)
    page = web.submit(PAGE, name="Laptop", protocols=["smtp", "imap"], current=PASSWORD).expect()
    assert accepting(site, user, re.search(r"(?m)^([a-z]{4} ){5}[a-z]{4}$", page.text)[0]) == {"imap", "smtp"}
    assert "imap, smtp" in web.get(PAGE).text and "imap, smtp" in site.ask(1, "app-password", "list", user)


def test_a_restore_revives_no_credential(site):
    user, target = tenant(site, "restored"), site.dir / "backup"
    revoked = [PASSWORD, site.add_app_password(user, "Stolen")]
    site.ask(1, "backup", "create", "--to", target, "--account", user)
    # The first restore gives the account another id.
    for password in "the second password", "the third password":
        site.ask(1, "account", "passwd", user, "--password", password)
        current = [password, site.add_app_password(user, "Phone")]
        site.ask(1, "account", "remove", user, "--yes")
        site.ask(1, "backup", "restore", "--from", target, "--account", user, "--yes")
        assert [accepting(site, user, secret) for secret in current + revoked] == [ALL, ALL, set(), set()]
        revoked[0] = password


def test_a_purged_account_returns_without_app_passwords(site):
    user, target = tenant(site, "purged"), site.dir / "backup"
    phone = site.add_app_password(user, "Phone")
    site.ask(1, "backup", "create", "--to", target, "--account", user)
    site.ask(1, "account", "remove", user, "--yes")
    site.ask(1, "purge", user, "--yes")
    assert "change it again" in site.ask(1, "--json", "backup", "restore", "--from", target, "--account", user, "--yes")
    assert accepting(site, user, PASSWORD) == ALL and not accepting(site, user, phone)


def test_hsts_needs_a_real_name_and_certificate(site):
    def make(name, options=""):
        line = f"req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name} {options}"
        line += f" -keyout {name}.key -out {name}.pem -addext subjectAltName=DNS:mail.a.test,DNS:localhost,IP:127.0.0.1"
        run_program(need("openssl"), *line.split(), cwd=site.dir / "tls")

    def fields(host):
        pages = [WebClient(site.address(1, it)[1], host=host).get("/") for it in ("https", "admin")]
        return {page.headers["Strict-Transport-Security"] for page in pages}

    def serve(options):
        make("mail", options)
        os.kill(site.node(1)["pid"], signal.SIGHUP)
        issued = (site.dir / "tls/mail.pem").read_text()
        wait_for("the certificate", lambda: ssl.get_server_certificate(site.address(1, "https")) == issued, 90)

    serve("")
    assert fields("mail.a.test") == {None}
    make("issuer")
    serve("-CA issuer.pem -CAkey issuer.key")
    assert fields("Mail.a.test") == {"max-age=15552000"}
    assert fields("localhost") == fields("127.0.0.1") == fields("other.a.test") == {None}
    for value, expected in ("0", "max-age=0"), ("never", None):
        site.ask(1, "setting", "set", "https.hsts_max_age", value)
        assert fields("mail.a.test") == {expected}
