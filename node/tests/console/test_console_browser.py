"""The console in headless Chromium, against three nodes: the wizard, held mail, a lost node and survivor mode.

Needs chromium, chromium-driver and bind9.
"""

import imaplib
from pathlib import Path

import pytest
import timing
from filtering.holding import copies, send
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webdriver import ENTER, TAB
from outside import NameServer
from testsite import fetch_all, message, ok

from console.browser import Console

PASSWORD = "correct horse battery"
# A busy machine can miss a toast, which shows for two seconds.
RECORD_TOASTS = """const toast = document.getElementById('toast');
    window.toasts = [];
    new MutationObserver(() => toasts.push(toast.textContent)).observe(toast, {childList: true})"""
PARAMS = Parameters(screenshots=Path)  # a folder for pictures of the pages
pytestmark = [pytest.mark.site(users=2, outside=True), pytest.mark.story]


@pytest.fixture(scope="module")
def browser(site, stack):
    records = ["office MX 10 old-provider.test.", '_dmarc.office TXT "v=DMARC1; p=reject"']
    stack.callback(NameServer(site, records).stop)
    return stack.enter_context(Console(site, PARAMS.screenshots))


def test_the_wizard_ends_with_a_delivered_message(site, browser):
    browser.open(site.info["admin_link"])
    browser.type("[name=password]", PASSWORD)
    browser.type("[name=repeat]", PASSWORD + ENTER)
    browser.click("main a[href='/setup']")
    browser.type("[name=domain]", " Office.Test " + ENTER)
    browser.click("[name=check] ~ button")
    browser.shows("tr:has(.badge.good)", "_dmarc.office.test")
    browser.shows("tr:has(.badge.bad)", "old-provider.test")
    browser.capture("dns")
    browser.script(RECORD_TOASTS)
    browser.click(".copy button")
    browser.wait("the toast", lambda: "Copied" in browser.script("return toasts.join()"), True)
    browser.click("main a.primary")
    browser.type("[name=address]", "anna")
    browser.click("[action='/accounts/add'] summary")
    browser.type("[name=password]", f"{PASSWORD}{TAB}5 GB{ENTER}")
    browser.shows("main li", "anna@office.test")
    browser.capture("wizard")
    browser.click("[action='/setup/postmaster'] button")
    browser.shows(".notice", "Saved")
    browser.shows("main a.primary[href='/go-live?domain=office.test']")
    browser.visit(1, "/setup/test?domain=office.test")
    browser.click("[action='/setup/test'] button")
    browser.shows(".verdict", "was delivered")
    browser.capture("delivered")
    with imaplib.IMAP4(*site.address(3, "imap"), timeout=timing.limit(60)) as client:
        client.login("anna@office.test", PASSWORD)
        ok(client.select("INBOX"))
        assert [b"Subject: Test message" in body for _, body in fetch_all(client)] == [True]
    browser.visit(1, "/")
    browser.shows(".verdict", "Mail with the Internet is not tested yet")
    browser.shows("main a.primary[href='/setup/dns?domain=office.test']")
    assert "POSTMASTER_MISSING" not in browser.texts(".problem code")


def test_a_spreadsheet_is_imported_and_a_removal_asks_first(site, browser):
    browser.visit(1, "/accounts/import")
    browser.type("[name=file]", str(Path(__file__).resolve().with_name("accounts.xlsx")))
    browser.click("main button.primary")
    browser.shows("td", "olga@example.test")
    browser.capture("import")
    browser.click("main button.primary")
    browser.shows("h1", "Accounts")
    browser.capture("accounts")
    browser.click("a[href*='olga']")
    browser.click("[action='/accounts/remove'] > button")
    browser.shows(":popover-open", "with all its mail")
    browser.capture("account")
    assert "olga@" in site.ask(1, "account", "list")
    browser.keys(TAB + ENTER)
    browser.shows(".notice", "Removed")
    assert "olga@" not in site.ask(1, "account", "list")


def test_a_group_is_added_at_360_pixels(site, browser):
    browser.resize(360, 1100)
    browser.visit(1, "/user-groups")
    browser.type("[name=name]", "Front desk")
    browser.click("[name=members][value='anna@office.test']")
    browser.capture("groups")
    browser.click("[action='/user-groups/add'] button")
    browser.shows("h1", "Front desk@")
    assert browser.script("return document.documentElement.scrollWidth") <= 360
    browser.capture("group")
    assert [it["members"] for it in site.json("user-group", "list")] == [["anna@office.test"]]
    for path, name in ("/shares/item", "share-item"), ("/shares", "shares"):
        browser.visit(1, path)
        browser.shows("[name=users]")
        assert browser.script("return document.documentElement.scrollWidth") <= 360
        browser.capture(name)
    browser.resize(1280, 960)


def test_held_mail_is_released_and_deleted(site, browser):
    site.ask(1, "filter", "set", "hold", "100")
    for name in ("wanted", "unwanted"):
        send(site, 1, f"{name}@outside.test", 1, name)
    assert copies(site, 1, 1, "wanted") == 0
    browser.visit(1, "/hold")
    row = ["unwanted@" in text for text in browser.texts("tbody tr")].index(False)
    browser.click(f"tr:nth-child({row + 1}) td.select input")
    browser.capture("hold")
    browser.click(".bulk form > button.primary")
    wait_for("the released message", lambda: copies(site, 2, 1, "wanted") == 1, 60, 0.5)
    browser.wait("the rows", lambda: len(browser.texts("td.select")), 1)
    browser.click("[data-select-all]")
    browser.click(".bulk form > button.danger")
    browser.click(":popover-open .primary")
    browser.wait("an empty list", lambda: len(browser.texts(".table .empty")), 1)
    assert copies(site, 1, 1, "unwanted") == 0


def test_language_theme_and_menu_work_at_320_pixels(browser):
    def choose(value, attribute):
        browser.click("[popovertarget=preferences]")
        browser.click(f"#preferences [value={value}]")
        browser.wait(value, lambda: len(browser.texts(f"html[{attribute}={value}]")), 1)

    browser.resize(320, 960)
    choose("mn", "lang")
    choose("dark", "data-theme")
    browser.click(".menu")
    browser.click("#navigation a[href='/']")
    browser.shows("h1", "Тойм")
    assert browser.script("return document.documentElement.scrollWidth") <= 320
    browser.capture("phone")
    browser.resize(1280, 960)
    choose("ru", "lang")
    browser.capture("dark")
    choose("en", "lang")
    choose("light", "data-theme")
    browser.shows(".legend li", "Held 2")
    browser.resize(1280, browser.script("return document.documentElement.scrollHeight"))
    browser.capture("overview")
    browser.resize(1280, 960)


def test_a_killed_node_is_seen_and_another_serves_the_console(site, browser):
    assert not browser.texts(".nodes > .bad")
    site.kill(1)
    browser.shows("#toast", "does not answer")
    browser.visit(2, "/")
    browser.shows(".nodes > .bad", "Unreachable")
    browser.shows(".problem", "Check that the machine is on")
    browser.shows(".verdict", "needs attention")
    browser.capture("node-down")
    browser.click("#navigation a[href='/aliases']")
    browser.type("[name=address]", "info@office.test")
    browser.type("[name=targets]", "anna@office.test")
    browser.click("[action='/aliases/add'] button")
    browser.shows("td", "info@office.test")
    wait_for("the alias on node 3", lambda: "info@office.test" in site.ask(3, "alias", "list"), 30)


def test_the_console_is_readable_in_survivor_mode(site, browser):
    browser.visit(2, "/")
    browser.script("document.querySelector('.nodes a').focus()")
    site.kill(3)
    site.deliver(2, [1], message("alone"))
    # No reload: the page refreshes itself.
    browser.shows(".verdict", "survivor mode")
    browser.wait("unreachable nodes", lambda: len(browser.texts(".nodes > .bad")), 2)
    assert browser.texts("main a:focus") == ["node-1"]
    browser.capture("survivor")
    for path, text in [
        ("/accounts", "anna@office.test"),
        ("/accounts/show?address=anna@office.test", "/ 5 GB"),
        ("/accounts/access?address=anna@office.test", "Restrictions"),
        ("/aliases/show?address=info@office.test", "anna@office.test"),
        ("/domains/show?domain=office.test", "v=spf1"),
        ("/domains/dkim?domain=office.test", "v=DKIM1"),
        ("/domains/delegation?domain=office.test", "Your other records"),
        ("/domains/settings?domain=office.test", "Catch-all"),
    ]:
        browser.visit(2, path)
        browser.shows(".card", text)


def test_no_script_failed_and_the_csp_blocked_nothing(browser):
    log = browser.call("POST", "/se/log", type="browser")
    assert not [entry for entry in log if entry["source"] in ("javascript", "security")], log
