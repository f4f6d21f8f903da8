"""The webmail on a phone of 360 px with a slow server: a day's jobs, Back, typing ahead, and HTML mail.

`--param newsletters=DIR` also measures the first 50 HTML messages among the `.eml` files of a folder.
See `webmail_support.py` for what it needs.
"""

from pathlib import Path

import pytest
from harness.davclient import event
from harness.jmapclient import equal
from harness.messages import parse
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webdriver import ENTER, ESCAPE, TAB

from webmail import newsletters
from webmail.calendar_support import FORM, open_event
from webmail.composing import mail_in, text_of
from webmail.listing import Mail, add, row
from webmail.reading_pane import ReadingPane, attach, mail, picture

PARAMS = Parameters(newsletters=Path)
WIDTH, HEIGHT, ABOVE_KEYBOARD = 360, 740, 400
SLOW_MS = 400
AT_EIGHT = ["at", "eight", "sharp"]
# Firefox has no Layout Instability API, so each frame compares the places of the composer's parts.
WATCH = """
const parts = '.compose-header, .compose-actions button, .compose-row, .compose-toolbar, .compose-editor iframe';
const places = () => [...document.querySelectorAll(parts)].map(it => it.getBoundingClientRect())
    .map(({x, y}) => `${x},${y}`).join(' ');
const before = places(), look = () => { if (places() !== before) shifts.add(places()); requestAnimationFrame(look) };
window.shifts = new Set();
look();
if (PerformanceObserver.supportedEntryTypes.includes('layout-shift')) {
    // The notice about the connection is at the bottom, so its own top moves when its text gets shorter.
    const note = ({sources}) => sources.filter(({node}) => !node?.matches?.('.connection-copy'))
        .forEach(({node}) => shifts.add(node?.outerHTML?.slice(0, 99) ?? 'text'));
    new PerformanceObserver(list => list.getEntries().forEach(note)).observe({type: 'layout-shift'});
}"""
OUTSIDE = """return [...document.querySelectorAll('#reading, #list, dialog, .composer, .compose-form, .view > *')]
    .filter(it => it.scrollWidth > it.clientWidth + 1 && it.checkVisibility({visibilityProperty: true}))
    .map(it => it.id || it.className)"""
RESTYLINGS = """let count = 0;
    new MutationObserver(() => count++).observe(inner.head, {subtree: true, childList: true});
    return new Promise(resolve => setTimeout(() => resolve(count), 1000))"""
COLORS = """const style = getComputedStyle(inner.getElementById(arguments[1]));
    const lightness = color => Math.max(...color.match(/\\d+/g).slice(0, 3).map(Number));
    return [style.backgroundColor, style.color].map(it => lightness(it) > 150 ? 'light' : 'dark')"""

pytestmark = pytest.mark.site(nodes=1, users=1)


class Phone(Mail, ReadingPane):
    def phone(self, theme="light", language="en"):
        self.look(WIDTH, theme, language)
        self.resize(WIDTH, HEIGHT)

    def back(self):
        self.call("POST", "/back")

    def check(self, name):
        self.audit(name)
        equal(self.script(OUTSIDE), [], name)

    def value(self, selector):
        return self.script("return document.querySelector(arguments[0])?.value", selector)

    def holds(self, selector, text):
        self.wait(selector, lambda: self.value(selector), text)


PAGE_CLASS = Phone


def newsletter(subject, html):
    letter = mail(subject, html=html, List_Unsubscribe="<mailto:leave@example.net>")
    letter.get_body().add_related(picture(640, 160), "image", "png", cid="<banner@example.net>")
    return letter


@pytest.mark.parametrize(("language", "theme"), [("de", "light"), ("ru", "dark")])
def test_a_day_on_a_phone(page, user, bob, language, theme):
    def step(name):
        page.check(f"day-{language}-{name}")

    page.phone(theme, language)
    page.shows("#first-steps button")
    step("new")
    question = mail("Angebot für die Dachsanierung", "Wann können Sie kommen?", From=bob.address, To=user.address)
    attach(question, "Dach.png", "image/png", picture(640, 400))
    html = newsletters.LAYOUTS["columns"] + '<img src="https://example.net/pixel" alt="">'
    asked, news = user.append(bytes(question)), user.append(bytes(newsletter("Осенние новости сада", html)))
    page.server.admin("account", "vacation", user.address, "--text", "Away")
    page.reload()
    with page.latency(SLOW_MS):
        page.shows("[data-notice=away]")
        step("list")
        page.click(row(news))
        assert newsletters.is_readable(newsletters.measure(page))
        step("newsletter")
        page.click(".reading-pane [data-action=archive]")
        page.shows(".conversation h2", "Angebot")
        page.click(".attachments button.file")
        page.shows(".viewer img")
        step("picture")
        page.back()
        page.lacks(".viewer")
        page.click(".message [data-tool=more]")
        step("menu")
        page.back()
        page.click(".message [data-tool=reply]")
        page.shows(".composer.ready")
        page.resize(WIDTH, ABOVE_KEYBOARD)
        page.write("Am Montag. ")
        page.script(WATCH)
        page.status("saved")
        step("saved")
        with page.offline():
            page.write("Или во вторник.")
            page.status("offline")
            page.shows(".composer .connection-copy")
            page.capture(f"day-{language}-offline")
        page.status("saved")
        equal(page.script("return [...shifts]"), [])
        page.resize(WIDTH, HEIGHT)
        page.send()
        page.back()
        page.shows("body:not(.is-reading)")
        page.click("#drawer")
        step("folders")
        page.back()
        page.type("#search", "Angebot" + ENTER)
        page.shows(row(asked))
        step("search")
        page.click("#compose")
        page.shows(".composer.ready")
        step("compose")
        page.back()
        for app in "calendar", "tasks", "contacts":
            page.click(f"#apps [data-app={app}]")
            page.shows(".view > *")
            page.click("#create")
            page.shows("dialog[open] input")
            step(app)
            page.back()
            page.lacks("dialog[open]")
    [answer] = wait_for("the answer", lambda: mail_in(bob))
    assert text_of(answer).startswith("Am Montag. Или во вторник."), text_of(answer)


def test_back_closes_what_is_open_and_then_goes_back(page, user):
    first = add(user, "First")
    page.phone()
    page.click(row(first))
    page.click(".message [data-tool=reply]")
    page.shows(".composer.ready")
    page.write("Kept")
    page.tool("trash")
    page.shows("dialog[open]")
    page.back()
    page.lacks("dialog[open]")
    page.shows(".composer[data-covers]")
    page.back()
    page.lacks(".composer")
    assert text_of(mail_in(user, "Drafts")[0]).startswith("Kept")
    page.has(".conversation h2", "First")
    # What was closed by other means costs no press.
    page.click(".message [data-tool=more]")
    page.keys(ESCAPE)
    page.back()
    page.shows("body:not(.is-reading)")
    page.call("POST", "/forward")
    page.shows(".is-reading .conversation h2", "First")
    page.click("#apps [data-app=calendar]")
    page.click("#create")
    page.type(f"{FORM} [name=title]", "Lunch")
    page.back()
    page.shows("dialog[open] + dialog[open]", "Discard")
    page.back()
    page.lacks("dialog[open] + dialog[open]")
    page.holds(f"{FORM} [name=title]", "Lunch")
    page.back()
    page.click("dialog[open] + dialog[open] .primary")
    page.lacks("dialog[open]")
    page.click("#drawer")
    page.back()
    page.lacks(":popover-open")
    page.back()
    page.shows(".is-reading:not(.in-view) .conversation h2", "First")


def test_back_keeps_a_message_that_cannot_be_saved(page, user):
    page.phone()
    page.begin("ann@example.net", "Roof", "It leaks.")
    with page.offline():
        page.back()
        page.shows(".toast", "The draft was not saved")
        page.shows(".composer.minimized")
        page.capture("back-offline")
    equal(text_of(wait_for("the draft", lambda: mail_in(user, "Drafts"), 60)[0]), "It leaks.")


def test_no_key_is_lost_while_a_form_opens(page, user):
    user.create("Mailbox", name="Zebras")
    first = add(user, "First")
    page.lists("First")
    with page.latency(1500):
        page.keys(f"cann@example.net{TAB}Dessert{TAB}See you ✓ ")
        page.edits("See you ✓")
        equal((page.value("[name=subject]"), page.texts(".compose-chip")), ("Dessert", ["ann@example.net"]))
        page.transfer("paste", None, {"text/html": "<b>at eight</b>", "text/plain": "at eight"})
        page.keys(" sharp")
        page.wait("the order", lambda: page.in_editor("return body.innerText.split(/\\s+/).slice(3, 6)"), AT_EIGHT)
    page.tool("close")
    page.lacks(".composer")
    with page.latency(1500):
        page.click(row(first))
        page.keys("rsee #3")
        page.edits("see #3")
    page.tool("close")
    page.lacks(".composer")
    with page.latency(1500):
        page.click("[data-tool=add-label]")
        page.keys("Receipts")
        page.holds("dialog[open] input", "Receipts")
        page.keys(ESCAPE)
        page.click("#apps [data-app=contacts]")
        page.keys("cElse")
        page.holds("dialog[open] :focus", "Else")
        page.keys(ESCAPE)
        page.shows("dialog:last-of-type", "Discard your changes?")
        page.click("dialog:last-of-type [value=yes]")
        page.click("#apps [data-app=mail]")
        page.type("#search", "First" + ENTER)
        page.keys("jvzeb\n")
    wait_for("the move", lambda: mail_in(user, "Zebras"), 60)


def test_no_key_is_lost_while_a_setting_is_saved(page):
    page.open(f"{page.origin}/?app=settings&section=senders")
    page.shows("[name=senders]")
    with page.latency(1500):
        page.type("[name=senders]", "one@example.net" + ENTER)
        page.keys("two@")
        page.shows(".account-page table", "one@example.net")
        page.keys("example.net")
        page.holds("[name=senders]", "two@example.net")
    page.settings()
    with page.latency(1500):
        page.replace("[name=name]", "Ann" + ENTER)
        page.keys(" Baker")
        page.shows(".toast", "Settings saved")
        page.holds("[name=name]", "Ann Baker")


def test_wide_layouts_are_reflowed(page):
    page.phone()
    for name, html in newsletters.LAYOUTS.items():
        page.read(newsletter(name, html))
        measured = newsletters.measure(page)
        page.capture(f"reflow-{name}")
        assert newsletters.is_readable(measured), (name, measured)
    cells = "return new Set([...inner.getElementById('prices').rows[0].cells].map(it => it.offsetTop)).size"
    equal(page.in_frame(cells), 1, "a table of data keeps its columns")
    page.wait("the end of the reflow", lambda: page.in_frame(RESTYLINGS), 0)
    page.resize(1700)
    page.read(newsletter("Wide", newsletters.LAYOUTS["columns"]))
    page.frame_has("return inner.querySelector('table').offsetWidth >= 600 && !inner.querySelector('[data-fit]')", True)


def test_mail_is_dark_in_the_dark_theme_with_a_switch(page):
    html = """<body bgcolor=white><p id=plain style="background:#fff; color:#222 !important">Plain
        <p id=button style="background:#036; color:#fff">Button
        <p id=picture style="background:#fff url(cid:banner@example.net); color:#000">On a picture"""
    wanted = {"plain": ["dark", "light"], "button": ["dark", "light"], "picture": ["light", "dark"]}

    def colors():
        return {name: page.in_frame(COLORS, argument=name) for name in wanted}

    page.phone("dark")
    page.read(newsletter("Colours", html))
    page.wait("the dark colours", colors, wanted)
    page.check("dark")
    page.click("button.colors")
    page.wait("the sender's colours", colors, {**wanted, "plain": ["light", "dark"]})
    page.check("dark-original")
    page.reload()
    page.shows(".paper iframe[style]")
    page.click("button.colors[aria-pressed=true]")
    page.wait("the dark colours", colors, wanted)
    page.phone("light")
    page.shows(".paper iframe[style]")
    page.shows("button.colors[hidden]")


def test_content_is_shown_as_its_sender_meant_it(page, user):
    url = "https://click.news.example/go/8915?t=1001&id=3923.10221165"
    page.read(mail("Offer", f"[ {url} ][IMG]\n\nThe market opens.", '<a href="www.shop.example/offer">Our offer</a>'))
    page.has(".row-preview", "The market opens.")
    page.frame_has("return inner.links[0]?.href", "https://www.shop.example/offer")
    description = r'DESCRIPTION:<b style="color:red">Agenda</b><br><a href="https://meet.example/a">Join</a>\nPIN 1<2'
    dav = page.dav_of(user)
    dav.put(f"{dav.calendar}meeting.ics", event("meeting", "Meeting", description)).expect(201)
    open_event(page, "Meeting", "2030-01-07")
    page.has(".calendar-fact .plain-text", "Agenda\nJoin <https://meet.example/a>\nPIN 1<2")
    page.shows(".calendar-fact a[href='https://meet.example/a']")


def test_real_newsletters_are_readable(page, user):
    if not PARAMS.newsletters:
        pytest.skip("needs --param newsletters=DIR")
    files = [path for path in sorted(PARAMS.newsletters.glob("*.eml")) if parse(path.read_bytes()).get_body(["html"])]
    page.phone("dark")
    failed = {}
    for path in files[:50]:
        page.visit(user.append(path.read_bytes().replace(b"\r\n", b"\n").replace(b"\n", b"\r\n")))
        measured = newsletters.measure(page)
        page.capture(f"real-{path.stem}")
        if measured["size"] is not None and not newsletters.is_readable(measured):
            failed[path.name] = measured
    print(f"{len(files[:50]) - len(failed)} of {len(files[:50])} are readable at {WIDTH} px. The others: {failed}")
    assert len(failed) <= 2, failed
