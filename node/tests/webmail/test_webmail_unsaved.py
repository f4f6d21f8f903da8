"""Typed text is not lost without a question, in any form of the webmail."""

import pytest
from harness.jmapclient import equal
from harness.webdriver import ENTER, ESCAPE

from webmail.webmail_support import Page

ASKS = "return !dispatchEvent(new Event('beforeunload', {cancelable: true}))"
AWAY = "Back on Monday"
TOP = "dialog:last-of-type"


class Forms(Page):
    def section(self, name):
        self.open(f"{self.origin}/?app=settings&section={name}")
        self.shows(".account-page")

    def value(self, selector):
        self.shows(selector)
        return self.script("return document.querySelector(arguments[0]).value", selector)


PAGE_CLASS = Forms
pytestmark = pytest.mark.site(nodes=1, users=1)


def test_an_out_of_office_text_waits_while_one_looks_at_the_calendar(page):
    page.section("vacation")
    assert not page.script(ASKS)
    page.type("[name=text]", AWAY)
    page.click("#apps [data-app=calendar]")
    page.shows(".toast", "“Out of office” is not saved")
    # A toast stays while the pointer is on it, however long the audit takes.
    page.hover(".toast")
    page.shows(".calendar-body[aria-busy=false]")
    assert page.script(ASKS)
    page.audit("unsaved-left")

    page.click(".toast .undo")
    equal(page.value("[name=text]"), AWAY)
    page.click("nav [data-section=forwarding]")
    page.lacks("[name=text]")
    page.call("POST", "/back")
    equal(page.value("[name=text]"), AWAY)
    page.audit("unsaved-back")
    page.resize(360)
    page.audit("unsaved-back-phone")

    page.click("form:has([name=text]) [type=submit]")
    page.shows(".toast", "Saved")
    equal(page.user.get("VacationResponse", "singleton")["textBody"].strip(), AWAY)
    assert not page.script(ASKS)


def test_a_text_that_was_set_aside_can_be_discarded(page):
    page.section("vacation")
    page.type("[name=text]", AWAY)
    page.click("nav [data-section=vacation]")
    page.click("[data-action=discard]")
    page.wait("the stored text", lambda: page.value("[name=text]"), "")
    assert not page.script(ASKS)


def test_a_refused_text_is_still_unsaved(page):
    page.section("vacation")
    page.type("[name=text]", AWAY)
    for name, day in ("from", "2099-02-01"), ("until", "2099-01-01"):
        page.script("document.querySelector(arguments[0]).value = arguments[1]", f"[name={name}]", day)
    page.click("form:has([name=text]) [type=submit]")
    page.shows(".account-page :is([aria-invalid], [role=alert])")
    assert page.script(ASKS)


def test_sending_one_form_keeps_the_text_of_its_neighbour(page):
    page.section("senders")
    page.type("[name=senders]", "spam.test" + ENTER)
    page.click(".settings [data-select-all]")
    page.type("[name=senders]", "next.test")
    page.script("document.querySelector('form[action$=\"senders/remove\"]').requestSubmit()")
    page.shows(".settings .empty")
    equal(page.value("[name=senders]"), "next.test")


@pytest.mark.parametrize(("app", "field"), [("contacts", "note"), ("calendar", "description"), ("tasks", "title")])
def test_a_dialog_asks_before_its_text_is_discarded(page, app, field):
    page.open_app(app)
    page.click("#create")
    page.type(f"dialog [name={field}]", AWAY)
    assert page.script(ASKS)
    ways_out = (
        lambda: page.keys(ESCAPE),
        lambda: page.keys(ESCAPE),
        lambda: page.click("dialog .inline:has(> .primary) > [type=button]"),
        lambda: page.call("POST", "/back"),
    )
    for leave in ways_out:
        leave()
        page.shows(TOP, "Discard your changes?")
        page.keys(ENTER)
        page.wait("the form alone", lambda: len(page.texts("dialog")), 1)
        equal(page.value(f"dialog [name={field}]"), AWAY)

    page.keys(ESCAPE)
    page.click(f"{TOP} [value=yes]")
    page.lacks("dialog")
    assert not page.script(ASKS)


def test_the_account_pages_outside_the_webmail_ask_too(page):
    page.open(f"{page.origin}/account/vacation")
    assert not page.script(ASKS)
    page.type("[name=text]", AWAY)
    assert page.script(ASKS)
