"""Debian's Roundcube with its managesieve plugin, in headless Chromium.

It uses IMAP at node 1 and ManageSieve at node 2, and mail arrives at node 3. Roundcube sorts and searches by itself
where a server lacks an extension, so the cases also read its protocol log.
"""

import pytest
from harness.messages import parse
from harness.site import on_failure
from harness.waiting import wait_for
from harness.webdriver import ENTER, Browser
from testsite import PASSWORD, fetch_all, ok

from imap.roundcube import DRIVER_PORT, WEB_PORT, letter, start_roundcube

# In the order of arrival: subject, day of the Date field, the number of the parent, body.
MAIL = (
    ("Budget", 2, None, "the first figures"),
    ("Ärger im Zug", 4, None, "Verspätung in Köln"),
    ("Re: Budget", 3, 0, "more figures"),
    ("Conference", 1, None, "会議の資料です"),
)
SUBJECTS = "#messagelist tbody tr:not([style*='none']) span.subject a"


class Webmail:
    """Roundcube in front of the site, and a browser."""

    def __init__(self, site, stack):
        self.dir = site.outside / "roundcube"
        port = site.base + WEB_PORT
        start_roundcube(
            stack,
            self.dir,
            port,
            imap_host=site.node(1)["imap"],
            imap_debug=True,
            smtp_host=site.node(1)["submission"],
            plugins=["managesieve"],
            managesieve_host=site.node(2)["managesieve"],
            managesieve_default="",
            managesieve_vacation=1,
            managesieve_debug=True,
        )
        self.url = f"http://127.0.0.1:{port}/"
        self.browser = stack.enter_context(Browser(self.dir, site.base + DRIVER_PORT))

    def open(self, query):
        self.browser.open(f"{self.url}?{query}")
        self.wait_idle()

    def wait_idle(self):
        self.browser.wait("Roundcube is idle", lambda: self.browser.script("return !rcmail.busy && !$.active"), True)

    def expect_list(self, *subjects):
        self.browser.wait("the list", lambda: self.browser.texts(SUBJECTS), list(subjects))
        self.wait_idle()

    def set_list_options(self, **options):
        self.browser.click("#layout-list a.options")
        for name, value in options.items():
            self.browser.click(f".ui-dialog select[name='{name}'] option[value='{value}']")
        self.browser.click(".ui-dialog button.mainaction")

    def expect_confirmation(self):
        self.browser.wait("a confirmation", lambda: bool(self.browser.texts("#messagestack .confirmation")), True)

    def log(self, name):
        path = self.dir / f"{name}.log"
        return path.read_text(errors="replace") if path.exists() else ""


pytestmark = pytest.mark.site(users=2, outside=True)


@pytest.fixture(scope="module")
def webmail(site, stack):
    webmail = Webmail(site, stack)
    logs = ("errors", "imap", "sieve")
    with on_failure(lambda: print(*(webmail.log(name)[-3000:] for name in logs), sep="\n---\n")):
        yield webmail


def test_roundcube_starts(webmail):
    """The fixture waits until its servers answer."""


def test_logs_in_and_lists(site, webmail):
    for number, (subject, day, parent, body) in enumerate(MAIL):
        fields = [f"Date: {day} Jan 2024 12:00:00 +0000", f"Message-ID: <{number}@outside.test>"]
        fields += [] if parent is None else [f"References: <{parent}@outside.test>"]
        site.deliver(3, [1], letter("sender@outside.test", site.user(1), subject, body, *fields))
    webmail.open("_task=login")
    webmail.browser.type("#rcmloginuser", site.user(1))
    webmail.browser.type("#rcmloginpwd", PASSWORD + ENTER)
    webmail.expect_list("Conference", "Re: Budget", "Ärger im Zug", "Budget")


def test_searches(site, webmail):
    for query, *subjects in (
        ("budget", "Re: Budget", "Budget"),
        ("body:köln", "Ärger im Zug"),
        ("body:資料", "Conference"),
    ):
        webmail.open("_task=mail&_mbox=INBOX")
        webmail.browser.type("#mailsearchform", query + ENTER)
        webmail.expect_list(*subjects)


def test_sorts(site, webmail):
    webmail.open("_task=mail&_mbox=INBOX")
    webmail.set_list_options(sort_col="subject", sort_ord="ASC")
    webmail.expect_list("Ärger im Zug", "Budget", "Re: Budget", "Conference")
    webmail.set_list_options(sort_col="date", sort_ord="DESC")
    webmail.expect_list("Ärger im Zug", "Re: Budget", "Budget", "Conference")
    assert "UID SORT (SUBJECT)" in webmail.log("imap")


def test_threads(site, webmail):
    webmail.open("_task=mail&_mbox=INBOX")
    webmail.set_list_options(sort_col="date", sort_ord="DESC", mode="threads")
    # THREAD=REFS orders threads by their last arrival, not by the Date field.
    webmail.expect_list("Conference", "Budget", "Ärger im Zug")
    webmail.browser.click("#messagelist div.collapsed")
    webmail.expect_list("Conference", "Budget", "Re: Budget", "Ärger im Zug")
    assert "THREAD REFS" in webmail.log("imap")


def test_a_filter_files_a_delivery(site, webmail):
    browser = webmail.browser
    webmail.open("_task=settings&_action=plugin.managesieve")
    browser.click("#layout-content .toolbar a.create")
    browser.enter_frame("#filter-box")
    browser.type("#_name", "Rechnungen")
    browser.type("#rule_target0_list input", "Gebühr")
    browser.click("select[name='_action_type[0]'] option[value='fileinto']")
    browser.click("select[name='_action_mailbox[0]'] option[value='Archive']")
    browser.click(".formbuttons button.submit")
    browser.leave_frame()
    webmail.expect_confirmation()
    # The list comes from the stored script.
    webmail.open("_task=settings&_action=plugin.managesieve")
    assert browser.texts("#filterslist td") == ["Rechnungen"]

    for subject in ("Die Gebühr für Mai", "Something else"):
        site.deliver(3, [1], letter("sender@outside.test", site.user(1), subject, "text"))
    webmail.open("_task=mail&_mbox=Archive")
    webmail.expect_list("Die Gebühr für Mai")


def test_out_of_office_replies_once(site, webmail):
    browser = webmail.browser
    webmail.open("_task=settings&_action=plugin.managesieve-vacation")
    browser.type("#vacation_subject", "Außer Haus")
    browser.type("#vacation_reason", "Zurück am Montag.\nGrüße")
    browser.click("#vacation_status option[value='on']")
    browser.click(".formbuttons button.submit")
    webmail.expect_confirmation()

    for node in (3, 1):
        text = letter(site.user(2), site.user(1), "A question", "text", f"Message-ID: <question{node}@outside.test>")
        site.submit(2, [site.user(1)], text, node)
        wait_for("an empty queue", lambda: not site.queued(), 60, 0.5)

    def replies():
        with site.imap(2, 2, select="INBOX") as client:
            return ok(client.search(None, "ALL"))[0] and fetch_all(client)

    ((_, stored),) = wait_for("the reply", replies, 60, 0.5)
    reply = parse(stored)
    assert (reply["Subject"], reply["Auto-Submitted"].split()[0].rstrip(";")) == ("Außer Haus", "auto-replied"), stored
    assert reply.get_body().get_content().split() == ["Zurück", "am", "Montag.", "Grüße"], stored


def test_logs_no_error(site, webmail):
    errors = [line for line in webmail.log("errors").splitlines() if "Error:" in line]
    assert not errors, errors
    assert " BAD " not in webmail.log("imap")
