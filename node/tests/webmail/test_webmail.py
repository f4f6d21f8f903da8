"""The webmail's login, folders, list, search and commands in a browser.

Needs a browser, oathtool and `npm install --prefix target/clients axe-core`.
"""

import gzip
import json
import re
from pathlib import Path

import pytest
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webdriver import DOWN, END, ENTER, ESCAPE, HOME, SHIFT
from logins.credentials import totp
from logins.web_sessions import enrol
from testsite import ok

from webmail import webmail_sample
from webmail.composing import files_of, mail_in, text_of
from webmail.listing import DATES, DRAG, Mail, add, folder, row, subjects

SOURCE = Path(__file__).resolve().parents[3] / "web/webmail"
# The scripts that were asked for before the list's request had its answer.
FIRST_SCRIPTS = """const all = performance.getEntriesByType("resource");
    const {responseEnd} = all.find(it => it.name.endsWith("/jmap/api"));
    const paths = all.filter(it => it.startTime < responseEnd).map(it => new URL(it.name).pathname);
    return [...new Set(paths)].filter(it => it.endsWith(".js"))"""
# Stands in for a mailbox that would take too long to fill.
MILLION = """const real = fetch, total = 1e6;
window.fetch = async (url, options) => {
    if (!/"(Email|Thread)\\//.test(options.body)) return real(url, options);
    let ids = [];
    const methodResponses = JSON.parse(options.body).methodCalls.map(([name, it, callId]) => {
        const position = it.anchor ? Number(it.anchor) + it.anchorOffset : it.position ?? 0;
        if (it.limit) ids = Array.from({length: Math.min(it.limit, total - position)}, (_, at) => `${position + at}`);
        const rest = {keywords: {}, mailboxIds: {}, receivedAt: "2024-01-01T00:00:00Z"};
        const list = (it.ids ?? ids).map(id => ({id, threadId: id, subject: id, emailIds: [id], ...rest}));
        return [name, {ids, position, list, ...(it.calculateTotal && {total})}, callId];
    });
    return Response.json({methodResponses});
}"""
PAGE_CLASS = Mail
pytestmark = pytest.mark.site(nodes=1, users=1)


def test_login_with_a_second_factor_returns_to_the_wanted_view(page, user):
    add(user, "Wanted")
    add(user, "Other")
    page.click("#settings")
    page.click("#view-side [data-section=security]")
    page.click("#apps [data-app=mail]")
    page.lists("Other", "Wanted")
    page.click(".logout button")
    page.shows("[name=password]")
    secret, _, _ = enrol(user.browser().web, user.password, "/account")
    page.open(f"{page.origin}/?q=wanted")
    page.type("[name=name]", user.address)
    page.type("[name=password]", user.password + ENTER)
    page.shows("[name=code]")
    equal(page.script("return fetch('/jmap/session').then(it => it.status)"), 401)
    page.type("[name=code]", totp(secret, 30) + ENTER)
    page.lists("Wanted")


def test_read_and_reply_with_an_attachment(page, user):
    friend = page.server.user()
    page.shows("#first-steps", "No mail yet")
    user.deliver(message("<b>Roof</b>", "It leaks.", to=user.address, headers={"Reply-To": friend.address}))
    page.lists("<b>Roof</b>")
    page.has("[data-role=inbox] .count", "1")
    page.click(".row.unread")
    page.shows(".message-body", "It leaks.")
    page.lacks(".row.unread, [data-role=inbox] .count")
    page.keys("r")
    page.shows(".composer.ready")
    page.write("See the estimate")
    page.attach("estimate.bin", bytes(range(256)))
    page.send()
    [answer] = wait_for("the message", lambda: mail_in(friend))
    assert text_of(answer).startswith("See the estimate")
    equal(files_of(answer), {"estimate.bin": bytes(range(256))})
    page.has(".row-count", "2")


def test_search_has_operators_snippets_and_filters(page, user):
    add(user, "Garden", body="Filler words. " * 40 + "The <apples> & pears", sender="ann@example.net")
    add(user, "Apples sold", "Sent", r"\Seen", to="bob@example.org")
    bill = webmail_sample.letter(user.address, 0, "Shop", "Счёт", "Pay", ["a.pdf"])
    user.append(bill, flags=r"\Seen \Flagged", date=1_600_000_000)
    for name, found in ("unread", "Garden"), ("flagged", "Счёт"):
        page.click(f".chip[data-key={name}]")
        page.lists(found)
    for text, *found in [
        ("From: ann", "Garden"),
        ("to:bob@example.org", "Apples sold"),
        ("has:attachment", "Счёт"),
        ("subject:“apples sold”", "Apples sold"),
        ('"sold apples"',),
        ("is:unread", "Garden"),
        ("before:31.12.2020", "Счёт"),
        ("after:2021/1/1 -pears", "Apples sold"),
        ("счёт", "Счёт"),
        ("apples", "Apples sold", "Garden"),
    ]:
        page.fill_in("#search", text)
        page.lists(*found)
        page.lacks(".list-status .bad")
    page.has(".row mark", "Apples", "apples")
    page.shows(".row-preview", "<apples> & pears")
    page.has(".row-folder", "Sent", "Inbox")
    page.audit("search")
    page.click("[data-key=scope]")
    page.keys("inb\n")
    page.lists("Garden")
    page.fill_in("#search", "before:2023-02-30")
    page.shows(".list-status", "2023-02-30 is not a date")


def test_moving_a_conversation_leaves_sent_mail_and_can_be_undone(page, user):
    thread = {"References": "<roof@example.net>"}
    work = user.create("Mailbox", name="Work")
    *_, last = [add(user, "Re: Roof", mailbox, headers=thread) for mailbox in ("INBOX", "Sent", "INBOX")]
    add(user, "Other")
    for action, mailbox in ("archive", "Archive"), ("junk", "Junk"), ("delete", "Trash"), ("move", "Work"):
        page.click(f"{row(last)} .row-check")
        page.command(action)
        if action == "move":
            page.click(f".choices [value={work}]")
        page.lists("Other")
        page.shows(".toast", "Moved")
        equal((subjects(user, mailbox), subjects(user, "Sent")), (["Re: Roof"] * 2, ["Re: Roof"]))
        equal("$junk" in user.keywords(last), action == "junk")
        page.undo(f"Moved to {mailbox}")
        page.lists("Other", "Re: Roof")
        equal((subjects(user, mailbox), user.keywords(last)), ([], set()))
    assert page.script(DRAG, row(last), "[data-role=trash]")
    page.lists("Other")
    page.shows(".toast", "Moved")
    page.click("[data-role=trash] a")
    page.right_click(row(last))
    page.click(".popup [data-action=delete]")
    page.shows("dialog", "permanently")
    equal(len(subjects(user, "Trash")), 2)
    page.confirm()
    page.lists()
    page.shows(".toast", "Deleted permanently")
    equal((subjects(user, "Trash"), subjects(user, "Sent")), ([], ["Re: Roof"]))


def test_folders_are_created_renamed_moved_emptied_and_deleted(page, user):
    for name in "Work", "Счета <i>", "Work":
        page.click("#folders [data-tool=add]")
        page.fill_in("dialog input", name)
        page.shows(".folder", name)
    page.shows(".toast", "already exists")
    work, bills = user.mailbox("Work"), user.mailbox("Счета <i>")
    page.folder_menu(bills, "rename")
    page.fill_in("dialog input", "Bills")
    page.shows(".folder", "Bills")
    page.folder_menu(bills, "move")
    page.keys("work\n")
    page.has(".trees ul ul bdi", "Bills")
    assert not page.script(DRAG, f"{folder(work)} a", folder(bills))
    add(user, "Bill", "Work/Bills")
    page.has(f"{folder(bills)} .count", "1")
    page.folder_menu(bills, "read_all")
    page.lacks(".folder .count")
    page.folder_menu(bills, "delete")
    page.confirm()
    page.lacks(folder(bills))
    kept = add(user, "Kept")
    add(user, "Rubbish", "Trash")
    user.call("Email/set", update={kept: {f"mailboxIds/{user.mailbox('trash')}": True}})
    page.folder_menu(user.mailbox("trash"), "empty")
    page.confirm()
    page.shows(".toast", "Deleted permanently")
    equal((subjects(user, "Trash"), subjects(user)), ([], ["Kept"]))


def test_folders_follow_their_subscriptions(page, user):
    work = user.create("Mailbox", name="Work")
    page.shows(".folder", "Work")
    page.folder_menu(work, "unsubscribe")
    page.lacks(folder(work))
    page.click("#folders .revealer")
    page.folder_menu(work, "subscribe")
    page.lacks("#folders .revealer")
    page.shows(".folder", "Work")


def test_a_shared_folder_follows_its_rights(page, user):
    owner = page.server.user()
    order, shared, own = add(owner, "Order", flags=r"\Flagged"), owner.mailbox("inbox"), user.mailbox("inbox")
    owner.share("INBOX", user, "lr")
    page.click(f"{folder(shared)} a")
    page.click(row(order))
    page.shows(".message-body", "Hello.")
    page.has(".bar [data-action]", "Forward", "Print", "More")
    assert not page.script(DRAG, row(order), folder(own))
    owner.share("INBOX", user, "lrswite")
    page.shows(".bar [data-action=move]")
    assert page.script(DRAG, row(order), folder(own))
    page.lists()
    page.shows(".toast", "Moved")
    equal((subjects(owner), subjects(user)), ([], ["Order"]))
    page.undo("Moved to Inbox")
    page.has(".flagged .row-subject", "Order")
    equal((subjects(owner), subjects(user)), (["Order"], []))
    page.click(".row")
    page.shows(".message-body")
    ok(owner.imap().deleteacl("INBOX", user.address))
    page.lacks(f"{folder(shared)}, .row, .conversation")


def test_shortcuts_work_on_any_layout_and_can_be_turned_off(page, user):
    _, second, third = [add(user, name, flags=r"\Seen") for name in ("One", "Two", "Three")]
    page.lists("Three", "Two", "One")
    page.keys("js")
    page.has(".flagged .row-subject", "Three")
    page.keys("x")
    page.keys(DOWN, SHIFT)
    page.has(".total", "2 selected")
    page.keys("u", SHIFT)
    page.has(".unread .row-subject", "Three", "Two")
    page.keys("z")
    page.lacks(".row.unread")
    page.shows(".toast", "Undone")
    equal([user.keywords(second), user.keywords(third)], [{"$seen"}, {"$seen", "$flagged"}])
    page.keys(ESCAPE + ENTER)
    page.has(".conversation h2", "Two")
    page.script("dispatchEvent(new KeyboardEvent('keydown', {key: 'о', code: 'KeyJ'}))")
    page.has(".conversation h2", "One")
    page.keys("e")
    page.lists("Three", "Two")
    page.has(".conversation h2", "Two")
    page.shows(".toast", "Moved")
    page.keys("gfarch\n")
    page.lists("One")
    for expected in "", "e":
        page.click("#settings")
        page.click("[data-action=help]")
        page.click("dialog [type=checkbox]")
        page.keys(ESCAPE)
        page.lacks("dialog")
        page.click("#apps [data-app=mail]")
        page.keys("/e")
        equal(page.script("return document.getElementById('search').value"), expected)


def test_a_phone_has_a_drawer_and_a_working_back_button(page, user):
    add(user, "Here")
    sent = add(user, "There", "Sent")
    page.resize(320, 600)
    page.click("#drawer")
    page.click("[data-role=sent] a")
    for _ in range(2):
        page.click(row(sent))
        page.click("[data-tool=back]")
    page.click(row(sent))
    page.has(".conversation h2", "There")
    page.call("POST", "/back")
    page.edge_is("There")
    page.call("POST", "/back")
    page.edge_is("Here")
    page.click(".row")
    page.click("#settings")
    page.click("#main [data-section=general]")
    page.click("select[name=language] [value=ru]")
    page.shows("[lang=ru] select[name=language]")
    for _ in range(2):
        page.call("POST", "/back")
    page.has("[lang=ru] .conversation h2", "Here")


def test_a_long_list_stays_in_place_while_mail_arrives(page, user):
    page.open("about:blank")
    for number in range(520):
        ok(user.imap().append("INBOX", None, next(DATES), message(f"No. {number}")))
    page.go()
    page.has(".total", "520 unread of 520")
    page.shows(".row[aria-setsize='520']")
    page.script("document.getElementById('list').scrollTop = 300 * document.querySelector('.row').offsetHeight")
    page.edge_is("No. 219")
    for number in range(3):
        add(user, f"New {number}")
    page.has(".total", "523 unread of 523")
    page.edge_is("No. 219")
    page.type("#list", END)
    page.edge_is("No. 0", bottom=True)
    page.keys(HOME, SHIFT)
    page.has(".total", "523 selected")
    page.keys(ESCAPE + "*ax")
    page.has(".total", "522 selected")
    page.keys("e")
    page.lists("New 2")
    page.undo("Moved to Archive")
    page.has(".total", "523 unread of 523")


def test_a_million_rows_scroll_to_their_end(page):
    page.lists()
    page.script(MILLION)
    page.click(".chip[data-key=unread]")
    page.has(".total", "1,000,000 conversations")
    page.script("document.getElementById('list').scrollTop = 1e9")
    page.edge_is("999999", bottom=True)
    assert len(page.texts(".row")) < 40
    page.type("#list", HOME)
    page.edge_is("0")


def test_push_reaches_more_tabs_than_there_are_connections(page, user):
    tabs = [page.call("GET", "/window")]
    for _ in range(6):
        tabs.append(page.call("POST", "/window/new", type="window")["handle"])
        page.call("POST", "/window", handle=tabs[-1])
        page.go()
        page.lists()
    for count, tab in enumerate(reversed(tabs), 1):
        add(user, "News")
        for handle in tabs[0], tab:
            page.call("POST", "/window", handle=handle)
            page.lists(*["News"] * count)
        if tab != tabs[0]:
            page.call("DELETE", "/window")


def test_a_command_outlasts_an_outage_and_an_ended_session_is_shown(page, user):
    page.click(f"{row(add(user, 'Patient'))} .row-check")
    page.clear_cache()
    page.server.site.kill(1)
    try:
        page.keys("#")
        page.shows("#connection", "Reconnecting")
        page.audit("offline")
    finally:
        page.server.site.restart(1)
    page.lists()
    wait_for("the move", lambda: subjects(user, "Trash") == ["Patient"])
    page.lacks(".toast.working")
    page.has("#connection", "")
    page.clear_cookies()
    page.click("[data-role=trash] a")
    page.click("#connection a")
    page.type("[name=name]", user.address)
    page.type("[name=password]", user.password + ENTER)
    page.lists("Patient")


def test_a_tenants_webmail_is_branded_and_installable(page):
    name = "</script> Shop"
    page.server.admin("tenant", "add", "shop")
    page.server.admin("domain", "add", "shop.example.org")
    page.server.admin("tenant", "assign", "shop.example.org", "shop")
    page.server.admin("tenant", "brand", "shop", "--name", name, "--color", "#800040", "--header-color", "#ffdd00")
    page.log_in(page.server.user(address="ann@shop.example.org"))
    page.has("title", f"Inbox · {name}")
    color = "return getComputedStyle(document.querySelector(arguments[0])).backgroundColor"
    equal([page.script(color, it) for it in ("#compose", ".top")], ["rgb(128, 0, 64)", "rgb(255, 221, 0)"])
    page.audit("branded")
    manifest = page.script("return fetch(document.querySelector('[rel=manifest]').href).then(it => it.json())")
    equal(manifest["name"], name)
    if page.name == "chromium":
        equal(page.devtools("Page.getAppManifest")["errors"], [])
        equal(page.devtools("Page.getInstallabilityErrors")["installabilityErrors"], [])
    page.go(manifest["protocol_handlers"][0]["url"] % "mailto%3Abob%2Bx%40example.net")
    page.shows(".composer.ready", "bob+x@example.net")


def test_scripts_are_small_and_cached_by_version(page, user):
    base = page.script("return new URL('.', document.querySelector('script[src]').src).pathname")
    sizes = {}
    for path in (SOURCE / "assets").rglob("*.js"):
        url = base + str(path.relative_to(SOURCE / "assets"))
        response = user.http("GET", url, headers={"Accept-Encoding": "gzip"}).expect(200)
        assert "immutable" in response.headers["Cache-Control"] and gzip.decompress(response.body)
        sizes[url] = len(response.body)
    add(user, "First")
    page.go()
    page.lists("First")
    first = page.script(FIRST_SCRIPTS)
    assert f"{base}list.js" in first and not [url for url in first if "/" in url.removeprefix(base) and url in sizes]
    size = sum(sizes.get(url) or len(gzip.compress(user.http("GET", url).expect(200).body)) for url in first)
    print(f"        scripts before the first screen: {size} bytes; all: {sum(sizes.values())}")
    assert size <= 150_000
    equal(user.http("GET", "/mail/another/main.js").expect(200).headers["Cache-Control"], "no-store")
    policy = user.browser().http("GET", "/").expect(200).headers["Content-Security-Policy"]
    assert "script-src 'self';" in policy and "unsafe" not in policy


def test_every_text_that_scripts_use_exists(page):
    used = {key for path in SOURCE.glob("assets/**/*.js") for key in re.findall(r'\bt\("([\w.]+)"', path.read_text())}
    assert len(used) > 100
    later = page.user.http("GET", "/mail/texts").expect(200).json()
    known = [*json.loads(page.texts("#boot")[0])["texts"], *later]
    equal(used - {key.removesuffix("_other") for key in known}, set())


def test_every_view_passes_axe_in_each_look(page):
    user, colleague = (page.server.user(address=f"{name}@{page.server.domain}") for name in ("office", "support"))
    webmail_sample.fill(user, colleague)
    page.log_in(user)
    for look in (1280, "light", "en"), (390, "light", "en"), (1280, "dark", "ru"), (320, "dark", "mn"):
        name = "-".join(map(str, look))
        page.look(*look)
        page.has(".row-count", "3")
        page.shows(".tree-heading", colleague.address)
        page.shows(".quota", " 2 ")
        page.audit(f"{name}-list")
        page.click(".row:has(.row-count)")
        page.shows(".attachments", "Budget")
        page.audit(f"{name}-reading")
        if page.screenshots and name == "1280-light-en":
            page.resize(1440, 900)
            page.capture("wide")
            page.resize(1280)
        page.keys("u")
        for key, view in ("x", ".list-pane [data-action]"), ("v", ".choices"), ("?", ".shortcuts"):
            page.keys(key)
            page.shows(view)
            page.audit(name + re.sub(r"\W+", "-", view))
            assert "⟦" not in page.script("return document.body.innerHTML")
            page.keys(ESCAPE)
            page.lacks("dialog")
        page.click("[data-tool=sort]" if look[0] > 1000 else "#drawer")
        page.audit(f"{name}-menu")
