"""Passwords, tokens, the session cookie, CORS, and what the administrator can forbid."""

import re

from harness.jmapclient import basic, equal, message
from harness.waiting import wait_for
from logins.credentials import turn_on_totp

from jmap.conformance.support import EMPTY

FOREIGN = "https://other.example.org"


def status(user, authorization):
    found = user.post(EMPTY, {"Authorization": authorization}).status
    if found != 200:
        # Failures delay the next ones.
        user.server.admin("ban", "clear", "--all")
    return found


def logged(user, outcome):
    line = f'protocol="jmap" client=127.0.0.1 outcome="{outcome}" user="{user.address}"'
    return sum(path.read_bytes().count(line.encode()) for path in user.server.site.dir.rglob("*.log"))


def test_basic_authentication(server):
    user, password = server.user(), "pässword: 1"
    for method, path in ("GET", "session"), ("POST", "api"), ("POST", "upload/a"), ("GET", "download/a/b/c"):
        response = user.http(method, f"/jmap/{path}", headers={"Authorization": None}).expect(401)
        equal([challenge.split()[0] for challenge in response.headers.get_all("WWW-Authenticate")], ["Basic", "Bearer"])
    server.admin("account", "passwd", user.address, "--password", password)
    for refused in user.authorization, "Basic", "Basic !", "Basic YQ==", "Digest x", "Bearer x":
        equal(status(user, refused), 401, refused)
    for charset in "utf-8", "latin-1":
        equal(status(user, basic(user.address.upper(), password, charset).replace("Basic", "basic")), 200)
    wait_for("the log entry", lambda: logged(user, "bad_credentials"))
    equal(logged(user, "ok"), 1)


def test_app_passwords_and_tokens(server):
    user = server.user()
    created = server.json("app-password", "add", user.address, "Script")
    web = user.browser().web
    web.get("/account/app-passwords")
    shown = re.search(r"epapp_\S+", web.submit("/account/app-passwords", name="Phone", current=user.password).text)[0]
    credentials = basic(user.address, created["password"]), f"Bearer {created['token']}", f"Bearer {shown}"
    equal([status(user, each) for each in credentials], [200, 200, 200])
    server.admin("app-password", "revoke", user.address, "Script", "--yes")
    equal([status(user, each) for each in credentials], [401, 401, 200])


def test_a_second_factor_locks_out_the_password(server):
    user = server.user()
    token = server.json("app-password", "add", user.address, "Script")["token"]
    web = user.browser().web
    turn_on_totp(web)
    equal([status(user, user.authorization), status(user, f"Bearer {token}")], [401, 200])
    web.cookies.clear()
    assert "/login/verify" in web.log_in(user.address, user.password, "/account").path
    web.cookies["__Host-user-session"] = web.cookies["__Host-user-challenge"]
    web.get("/jmap/session").expect(401)


def test_the_cookie_needs_the_csrf_token(server):
    user = server.user()
    browser, other = user.browser(), user.browser()
    assert "csrfToken" not in user.session
    browser.post(EMPTY, {"Origin": f"https://localhost:{server.port('https')}"}).expect(200)
    tokens = [{"X-CSRF-Token": token} for token in (None, "", other.session["csrfToken"])]
    for fields in *tokens, {"Origin": FOREIGN}, {"Origin": "null"}:
        equal(browser.post(EMPTY, fields).expect(403).json()["type"], "urn:everpost:error:csrf")
        browser.http("POST", f"/jmap/upload/{user.account_id}", b"x", fields).expect(403)
    browser.http("GET", "/jmap/session", headers={"Origin": FOREIGN}).expect(403)
    browser.web.post("/account/logout", {"_csrf": browser.session["csrfToken"]}).expect()
    equal(browser.post(EMPTY).expect(401).headers.get_all("WWW-Authenticate"), ['Bearer realm="JMAP"'])
    other.post(EMPTY).expect(200)


def test_cors_without_cookies(server):
    user = server.user()
    preflight = user.http("OPTIONS", "/jmap/api", headers={"Authorization": None, "Origin": FOREIGN}).expect(204)
    assert "authorization" in preflight.headers["Access-Control-Allow-Headers"]
    for response in preflight, user.post(EMPTY, {"Origin": FOREIGN}).expect(200), user.post(b"").expect(400):
        equal(response.headers["Access-Control-Allow-Origin"], "*")
        equal(response.headers["Access-Control-Allow-Credentials"], None)


def test_restrictions_hold(server):
    user = server.user()
    email, before = user.append(message(sender=user.address, to=user.address)), user.browser()
    submission = {"emailId": email, "identityId": user.call("Identity/get")["list"][0]["id"]}
    server.admin("account", "restrict", user.address, "--no-send", "--no-delete")
    before.post(EMPTY).expect(401)
    for client in user, user.browser():
        equal(client.call("Email/set", destroy=[email])["notDestroyed"][email]["type"], "forbidden")
        equal(
            client.call("EmailSubmission/set", create={"a": submission})["notCreated"]["a"]["type"], "forbiddenToSend"
        )
    server.admin("account", "restrict", user.address, "--read-only")
    browser = user.browser()
    for client in user, browser:
        equal(client.error("Email/set", destroy=[email]), "accountReadOnly")
        client.http("POST", f"/jmap/upload/{user.account_id}", b"x").expect(403)
    server.admin("account", "disable", user.address)
    equal([user.post(EMPTY).status, browser.post(EMPTY).status], [403, 401])


def test_jmap_and_webmail_have_switches(server):
    user = server.user()
    browser = user.browser()
    for switch, wanted in {"jmap.enabled": [403, 200, "/"], "webmail.enabled": [200, 403, "/account"]}.items():
        server.admin("setting", "set", switch, "off")
        try:
            equal([user.post(EMPTY).status, browser.post(EMPTY).status, browser.web.get("/").expect().path], wanted)
        finally:
            server.admin("setting", "set", switch, "on")


def test_a_login_returns_to_the_webmail(server):
    browser = server.user().browser()
    web, form = browser.web, {"name": browser.address, "password": browser.password}
    web.post("/account/logout", {"_csrf": browser.session["csrfToken"], "next": "/"})
    equal(web.submit("/account/login", **form).expect().path, "/")
    web.cookies.clear()
    web.get("/")
    equal(web.submit("/account/login", **form).expect().path, "/")
