"""Debian's Roundcube with its managesieve plugin, in headless Chromium.

It uses IMAP at node 1 and ManageSieve at node 2, and mail arrives at node 3. Roundcube sorts and searches by itself
where a server lacks an extension, so the cases also read its protocol log.
"""

import contextlib
import email
import email.policy
import json
import sqlite3
from email.header import Header
from pathlib import Path

from outside import OutsideSite, Program
from testsite import PASSWORD, Run, Skipped, fetch_all, is_free, need, ok, wait_for
from webdriver import ENTER, Browser

ROUNDCUBE = Path("/var/lib/roundcube")
# Above the base of the site's ports, below those of its first node.
WEB_PORT, DRIVER_PORT = 80, 81
# In the order of arrival: subject, day of the Date field, the number of the parent, body.
MAIL = (
    ("Budget", 2, None, "the first figures"),
    ("Ärger im Zug", 4, None, "Verspätung in Köln"),
    ("Re: Budget", 3, 0, "more figures"),
    ("Conference", 1, None, "会議の資料です"),
)
SUBJECTS = "#messagelist tbody tr:not([style*='none']) span.subject a"


def letter(sender, recipient, subject, body, *fields):
    head = [f"From: {sender}", f"To: {recipient}", f"Subject: {Header(subject).encode()}", *fields]
    head += ["MIME-Version: 1.0", "Content-Type: text/plain; charset=utf-8", "Content-Transfer-Encoding: 8bit"]
    return "\r\n".join([*head, "", body, ""]).encode()


def start_roundcube(stack, directory, port, **settings):
    """Roundcube under PHP's own web server, with its configuration, database and logs in a new directory."""
    if not (ROUNDCUBE / "plugins/managesieve").exists():
        raise Skipped("roundcube-core or roundcube-plugins is not installed")
    directory.mkdir()
    (directory / "defaults.inc.php").symlink_to(ROUNDCUBE / "config/defaults.inc.php")
    with contextlib.closing(sqlite3.connect(directory / "db")) as database:
        database.executescript((ROUNDCUBE / "SQL/sqlite.initial.sql").read_text())
    config = {
        "db_dsnw": f"sqlite:///{directory}/db",
        "log_dir": str(directory),
        "temp_dir": str(directory),
        "des_key": "a key of twenty-four oct",
        "language": "en_US",
        "enable_spellcheck": False,
        **settings,
    }
    (directory / "config.inc.php").write_text(f"<?php $config = json_decode('{json.dumps(config)}', true);")
    php = [need("php"), "-d", f"sys_temp_dir={directory}", "-S", f"127.0.0.1:{port}", "-t", ROUNDCUBE]
    stack.enter_context(Program(["env", f"ROUNDCUBE_CONFIG_DIR={directory}", *php], directory / "php.log"))
    wait_for("PHP", lambda: not is_free(port), 60)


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


def logs_in_and_lists(site, webmail):
    for number, (subject, day, parent, body) in enumerate(MAIL):
        fields = [f"Date: {day} Jan 2024 12:00:00 +0000", f"Message-ID: <{number}@outside.test>"]
        fields += [] if parent is None else [f"References: <{parent}@outside.test>"]
        site.deliver(3, [1], letter("sender@outside.test", site.user(1), subject, body, *fields))
    webmail.open("_task=login")
    webmail.browser.type("#rcmloginuser", site.user(1))
    webmail.browser.type("#rcmloginpwd", PASSWORD + ENTER)
    webmail.expect_list("Conference", "Re: Budget", "Ärger im Zug", "Budget")


def searches(site, webmail):
    for query, *subjects in (
        ("budget", "Re: Budget", "Budget"),
        ("body:köln", "Ärger im Zug"),
        ("body:資料", "Conference"),
    ):
        webmail.open("_task=mail&_mbox=INBOX")
        webmail.browser.type("#mailsearchform", query + ENTER)
        webmail.expect_list(*subjects)


def sorts(site, webmail):
    webmail.open("_task=mail&_mbox=INBOX")
    webmail.set_list_options(sort_col="subject", sort_ord="ASC")
    webmail.expect_list("Ärger im Zug", "Budget", "Re: Budget", "Conference")
    webmail.set_list_options(sort_col="date", sort_ord="DESC")
    webmail.expect_list("Ärger im Zug", "Re: Budget", "Budget", "Conference")
    assert "UID SORT (SUBJECT)" in webmail.log("imap")


def threads(site, webmail):
    webmail.open("_task=mail&_mbox=INBOX")
    webmail.set_list_options(sort_col="date", sort_ord="DESC", mode="threads")
    # THREAD=REFS orders threads by their last arrival, not by the Date field.
    webmail.expect_list("Conference", "Budget", "Ärger im Zug")
    webmail.browser.click("#messagelist div.collapsed")
    webmail.expect_list("Conference", "Budget", "Re: Budget", "Ärger im Zug")
    assert "THREAD REFS" in webmail.log("imap")


def a_filter_files_a_delivery(site, webmail):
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


def out_of_office_replies_once(site, webmail):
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
    reply = email.message_from_bytes(stored, policy=email.policy.default)
    assert (reply["Subject"], reply["Auto-Submitted"].split()[0].rstrip(";")) == ("Außer Haus", "auto-replied"), stored
    assert reply.get_body().get_content().split() == ["Zurück", "am", "Montag.", "Grüße"], stored


def logs_no_error(site, webmail):
    errors = [line for line in webmail.log("errors").splitlines() if "Error:" in line]
    assert not errors, errors
    assert " BAD " not in webmail.log("imap")


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(OutsideSite, users=2) as site, contextlib.ExitStack() as stack:
        if webmail := site and run.case("Roundcube starts", Webmail, site, stack):
            for case in (
                logs_in_and_lists,
                searches,
                sorts,
                threads,
                a_filter_files_a_delivery,
                out_of_office_replies_once,
                logs_no_error,
            ):
                run.case(case.__name__.replace("_", " "), case, site, webmail)
            if run.failed:
                print(*(webmail.log(name)[-3000:] for name in ("errors", "imap", "sieve")), sep="\n---\n")
    run.finish()


if __name__ == "__main__":
    main()
