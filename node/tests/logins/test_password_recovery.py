"""Resetting a forgotten password with a link to a confirmed second address."""

import email
import email.policy
import re
from urllib.parse import urlencode, urlsplit

import pytest
from groupware.support import bring_back, leave_alone
from harness.jmapclient import Server, User
from harness.site import running_site
from harness.waiting import wait_for
from harness.webadmin import add_administrator
from testsite import DOMAIN, PASSWORD, ok

from logins.credentials import totp
from logins.web_sessions import enrol, is_logged_in

SECURITY, ADDRESS = "/account/security", "/account/security/address"
FORGOT, RESET = "/account/login/forgot", "/account/login/reset"
NEW = "tulip anvil orbit meadow"

pytestmark = pytest.mark.site(nodes=1, users=1)


def texts(user, subject):
    """Of the messages with this in their subject."""
    with user.connect_imap() as client:
        client.select("INBOX")
        numbers = ok(client.search(None, "SUBJECT", f'"{subject}"'))[0].split()
        raw = [ok(client.fetch(number, "(BODY[])"))[0][1] for number in numbers]
    return [email.message_from_bytes(it, policy=email.policy.default).get_content() for it in raw]


def arrives(user, subject, count=1):
    return wait_for(subject, lambda: texts(user, subject)[count - 1 :])[0]


def ask_for_code(web, address):
    web.get(SECURITY)
    web.follow(ADDRESS)
    return web.submit(ADDRESS, address=address, current=PASSWORD)


def forget(site, name, node=1):
    web = site.web_client("https", node)
    web.get("/account/login")
    web.follow(FORGOT)
    return web.submit(FORGOT, name=name).expect(200, "a link is on its way")


def link_in(text):
    url = urlsplit(re.search(r"https://\S+", text)[0])
    return f"{url.path}?{url.query}"


@pytest.fixture
def people(server):
    """A user, the mailbox of the user's confirmed second address, and the user's browser."""
    server.admin("setting", "set", "login.password_recovery", "on")
    user, home = server.user(), server.user()
    web = user.browser().web
    ask_for_code(web, home.address).expect(200, "Enter the code")
    code = re.search(r"\b\d{8}\b", arrives(home, "Confirm"))[0]
    web.submit(f"{ADDRESS}/confirm", code="00000000").expect(400, "The code is wrong")
    web.submit(f"{ADDRESS}/confirm", code=code).expect(200, home.address)
    return user, home, web


def test_it_is_off_until_the_administrator_turns_it_on(site, server):
    web = server.user().browser().web
    assert "Recovery address" not in web.get(SECURITY).text
    web.get(ADDRESS).expect(404)
    anonymous = site.web_client("https")
    assert FORGOT not in anonymous.get("/account/login").links
    anonymous.get(FORGOT).expect(404)


def test_a_link_sets_a_new_password_once(site, people):
    user, home, old_session = people
    assert home.address in arrives(user, "new recovery address")
    app_password = site.add_app_password(user.address, "Phone")
    assert forget(site, f"nobody@{DOMAIN}").text == forget(site, user.address.upper()).text
    text = arrives(home, "Choose a new password")
    assert f"https://localhost:{site.address(1, 'https')[1]}{RESET}?" in text
    web, link = site.web_client("https"), link_in(text)
    web.get(link[:-1]).expect(410)
    web.get(link).expect(200, user.address)
    web.submit(RESET, password="short", repeat="short").expect(400, "at least")
    assert site.can_log_in(1, user.address)
    web.submit(RESET, password=NEW, repeat=NEW).expect(200, user.address)
    assert is_logged_in(web, "/account") and home.address in web.page.text and not is_logged_in(old_session, "/account")
    assert [site.can_log_in(1, user.address, it) for it in (NEW, PASSWORD, app_password)] == [True, False, False]
    web.get(link).expect(410)
    user.password = NEW
    assert "tell your administrator" in arrives(user, "was reset")


def test_the_second_factor_comes_before_the_new_password(site, people):
    user, home, web = people
    secret, *_ = enrol(web, PASSWORD, "/account")
    forget(site, user.address)
    other, link = site.web_client("https"), link_in(arrives(home, "Choose a new password"))
    other.get(link).expect(200, "has a second factor")
    assert other.submit(RESET, password=NEW, repeat=NEW).path.startswith("/account/login/verify")
    other.submit("/account/login/verify", code="000000").expect(403)
    assert is_logged_in(web, "/account"), "nothing has changed"
    web.get(link).expect(200, "has a second factor")

    other.submit("/account/login/verify", code=totp(secret, 30)).expect(200, "New password")
    assert not is_logged_in(other, "/account"), "the link and the code alone open no session"
    other.get(link)
    other.submit(RESET, password=NEW, repeat=NEW).expect()
    assert is_logged_in(other, "/account") and "Authenticator app\nTOTP" in other.page.text


def test_only_a_confirmed_address_of_somebody_else_counts(site, server, people):
    user, home, web = people
    typo, alias = server.user(), f"alias-{user.address}"
    server.admin("alias", "set", alias, user.address)
    for address in user.address, alias:
        ask_for_code(web, address).expect(400, "comes to this account")
    for address in "home", f"nobody@{DOMAIN}", f"{typo.address}\r\nBcc: {home.address}":
        ask_for_code(web, address).expect(400, "address of a person")
    web.submit(ADDRESS, address=typo.address, current="wrong").expect(403)
    for status in 200, 200, 429:
        ask_for_code(web, typo.address).expect(status)
    forget(site, user.address)
    link = link_in(arrives(home, "Choose a new password"))
    assert texts(typo, "Choose a new password") == []
    web.get(SECURITY)
    web.post(f"{ADDRESS}/remove", {"_csrf": web.page.forms[1][1]["_csrf"]}).expect()
    web.get(link).expect(410)
    assert user.address in arrives(home, "no longer")


def test_the_link_has_the_configured_host_and_is_limited(site, people):
    user, home, _ = people
    web = site.web_client("https")
    web.host = "other.example.test"
    for count in range(1, 5):
        web.get(FORGOT)
        web.submit(FORGOT, name=user.address).expect()
        arrives(home, "Choose a new password", min(count, 3))
    links = texts(home, "Choose a new password")
    assert len(links) == 3 and not any(web.host in text for text in links)
    for text in links:
        web.get(link_in(text)).expect(200, "New password")
    site.ask(1, "setting", "set", "login.password_recovery", "off")
    web.get(link_in(links[0])).expect(410)
    web.get(f"{RESET}?{urlencode({'token': '..' * 500})}").expect(410)


def test_the_address_stays_with_the_users_password_change_and_not_with_the_administrators(site, people):
    user, home, web = people
    change = {"current": PASSWORD, "password": NEW, "repeat": NEW, "keep_address": home.address}
    web.submit(f"{SECURITY}/password", **change).expect(200, home.address)
    site.ask(1, "account", "passwd", user.address, "--password", PASSWORD)
    assert home.address not in user.browser().web.get(SECURITY).expect(200, "Add a recovery address").text


def test_a_new_address_goes_with_the_old_password_unless_it_is_ticked(people):
    _, home, web = people
    web.page.expect(200, f"Keep {home.address}")
    page = web.submit(f"{SECURITY}/password", current=PASSWORD, password=NEW, repeat=NEW)
    assert home.address not in page.expect(200, "Add a recovery address").text


@pytest.mark.own_site(nodes=1, users=1)
def test_a_link_works_for_an_hour_and_an_old_address_is_kept(site, people):
    user, home, _ = people
    forget(site, user.address)
    link = link_in(arrives(home, "Choose a new password"))
    for hours, status in (0.9, 200), (1.1, 410):
        site.travel(hours)
        site.web_client("https").get(link).expect(status)
    site.travel(8 * 24)
    web = site.web_client("https")
    web.log_in(user.address, PASSWORD, "/account")
    web.get(SECURITY)
    web.submit(f"{SECURITY}/password", current=PASSWORD, password=NEW, repeat=NEW).expect(200, home.address)


@pytest.mark.own_site(nodes=3, users=1)
def test_a_survivor_spends_no_link_and_it_works_afterwards(site, people):
    user, home, _ = people
    forget(site, user.address)
    link, web = link_in(arrives(home, "Choose a new password")), site.web_client("https", 3)
    web.get(link).expect(200, "New password")
    leave_alone(site)
    web.submit(RESET, password=NEW, repeat=NEW).expect(503)
    forget(site, user.address, 3)
    assert site.can_log_in(3, user.address) and not site.can_log_in(3, user.address, NEW)
    bring_back(site, 1, 2)
    wait_for("the quorum", lambda: web.get(link).status == 200)
    web.submit(RESET, password=NEW, repeat=NEW).expect(200, user.address)
    wait_for("the new password", lambda: site.can_log_in(1, user.address, NEW))


@pytest.mark.own_site(nodes=1, users=1)
def test_a_restore_keeps_the_address_and_a_restored_account_no_spent_link(site, people, tmp_path):
    user, home, _ = people
    forget(site, user.address)
    link, web = link_in(arrives(home, "Choose a new password")), site.web_client("https")
    site.ask(1, "backup", "create", "--to", tmp_path)
    web.get(link)
    web.submit(RESET, password=NEW, repeat=NEW).expect()
    restore = "backup", "restore", "--from", tmp_path, "--yes"
    site.ask(1, *restore, "--account", user.address)
    web.get(link).expect(410)
    with running_site(nodes=1, users=0) as new:
        new.ask(1, *restore)
        web, server = new.web_client("https"), Server(new)
        with server.connections:
            assert home.address in User(server, user.address).browser().web.get(SECURITY).text
            forget(new, user.address)
            web.get(link_in(arrives(User(server, home.address), "Choose a new password", 2)))
        web.submit(RESET, password=NEW, repeat=NEW).expect(200, user.address)
        assert new.can_log_in(1, user.address, NEW)


@pytest.mark.own_site(nodes=1, users=1)
def test_no_link_that_was_used_after_a_backup_works_in_the_restored_cluster(site, people, tmp_path):
    user, home, _ = people
    forget(site, user.address)
    links = {
        "recovery": ("https", link_in(arrives(home, "Choose a new password"))),
        "invitation": ("https", site.json("account", "invite", home.address)[0]["path"]),
        "administrator": ("admin", add_administrator(site, "anna")),
    }
    site.ask(1, "backup", "create", "--to", tmp_path)
    for service, link in links.values():
        web = site.web_client(service)
        web.get(link).expect()
        web.submit(link.partition("?")[0], password=NEW, repeat=NEW).expect()
    with running_site(nodes=1, users=0) as new:
        new.ask(1, "backup", "restore", "--from", tmp_path, "--yes")
        statuses = {name: new.web_client(service).get(link).status for name, (service, link) in links.items()}
        assert statuses == dict.fromkeys(links, 410)
        new.web_client("admin").use_link(new.json("admin", "reset", "anna")["path"], NEW).expect()


def test_a_restored_account_gets_no_recovery_address_that_was_removed(site, people, tmp_path):
    user, home, web = people
    site.ask(1, "backup", "create", "--to", tmp_path, "--account", user.address)
    web.get(SECURITY)
    web.post(f"{ADDRESS}/remove", {"_csrf": web.page.forms[1][1]["_csrf"]}).expect()
    site.ask(1, "account", "remove", user.address, "--yes")
    site.ask(1, "backup", "restore", "--from", tmp_path, "--yes", "--account", user.address)
    web = site.web_client("https")
    web.log_in(user.address, PASSWORD, "/account")
    assert home.address not in web.get(SECURITY).expect(200, "Add a recovery address").text
