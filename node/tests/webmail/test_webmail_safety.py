"""The webmail changes and sends only what the user meant, while other clients work and responses are late or lost.

Needs chromium and chromium-driver.
"""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.davclient import event
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webdriver import CONTROL

from webmail.composing import Writer, files_of, mail_in
from webmail.listing import subjects
from webmail.reading_pane import picture

THREAD = {"References": "<roof@example.net>"}
HOLD_RESPONSES = """const [text] = arguments, real = fetch, released = new Promise(it => (window.release = it));
window.fetch = async (url, options) => {
    const response = await real(url, options);
    if (String(options?.body).includes(text)) await (window.isHeld = true, released);
    return response;
}"""
# The first node dies before it answers, and the second has no JMAP.
FAIL_OVER = """const real = fetch, statuses = [502, 404];
window.fetch = async (url, options) => {
    const status = String(options?.body).includes("EmailSubmission/set") && statuses.shift();
    if (status === 502) await (await real(url, options)).text();
    return status ? new Response("", {status}) : real(url, options);
}"""
# The node dies after it has copied one of the messages.
COPY_ONE = """const real = fetch;
window.fetch = async (url, options) => {
    if (!String(options?.body).includes("Email/copy")) return real(url, options);
    window.fetch = real;
    const request = JSON.parse(options.body), [[, copy]] = request.methodCalls;
    copy.create = Object.fromEntries(Object.entries(copy.create).slice(-1));
    await (await real(url, {...options, body: JSON.stringify(request)})).text();
    return new Response("", {status: 502});
}"""
SET_HIDDEN = """Object.defineProperty(document, "hidden", {value: arguments[0], configurable: true});
    document.dispatchEvent(new Event("visibilitychange"))"""


def check(page, email_id):
    page.click(f".row[data-id={email_id}] .row-check")


PAGE_CLASS = Writer
pytestmark = pytest.mark.site(nodes=1, users=1)


def test_typing_before_the_composer_opens_runs_no_command(page, ann, bob):
    page.click(f".row[data-id={ann.append(message())}]")
    page.shows(".message-body")
    page.script(HOLD_RESPONSES, "Identity/get")
    page.keys("rSee?")
    equal(len(page.texts("dialog")), 0)
    page.script("release()")
    page.shows(".composer.ready")
    equal(len(mail_in(ann)), 1)


def test_removing_an_attachment_keeps_keys_in_the_composer(page, ann, bob):
    page.begin()
    page.attach("a.bin", b"a")
    page.shows(".compose-attachments small")
    page.click(".compose-attachments button")
    page.keys("?")
    equal(len(page.texts("dialog")), 0)


def test_select_all_leaves_mail_that_arrives_later(page, ann, bob):
    page.shows(f".row[data-id={ann.append(message('Old'))}]")
    page.script(HOLD_RESPONSES + "; release()", '"collapseThreads":false')
    page.click("#select-all")
    page.wait("the selected ids", lambda: page.script("return window.isHeld"), True)
    _, chosen = (ann.append(message(subject)) for subject in ("New", "Chosen"))
    page.shows(".row[aria-selected=false]", "Chosen")
    check(page, chosen)
    page.click(".list-pane [data-action=delete]")
    page.shows(".toast", "Moved")
    equal(subjects(ann, "Trash"), ["Chosen", "Old"])


def test_rows_that_left_a_filter_are_not_deleted(page, ann, bob):
    page.open("about:blank")
    *_, unwanted, read = [ann.append(message(f"No. {it}"), date=1_700_000_000 + it) for it in range(45)]
    page.go("/?filter=unread")
    check(page, read)
    page.click(".list-pane [data-action=read]")
    page.shows(".toast")
    page.lacks(f".row[data-id={read}]")
    check(page, unwanted)
    page.click(".list-pane [data-action=delete]")
    page.shows(".toast", "Moved")
    equal(subjects(ann, "Trash"), ["No. 43"])


def test_rows_that_another_client_takes_out_of_a_long_filter_are_deselected(page, ann, bob):
    page.open("about:blank")
    oldest, *_, unwanted, read = [ann.append(message(f"No. {it}"), date=1_700_000_000 + it) for it in range(120)]
    page.go("/?filter=unread")
    page.shows(".row[aria-setsize='120']")
    check(page, read)
    check(page, unwanted)
    page.script("document.getElementById('list').scrollTop = 1e6")
    page.shows(f".row[data-id={oldest}]")
    ann.call("Email/set", update={read: {"keywords/$seen": True}})
    page.shows(".total", "1 selected")
    page.click(".list-pane [data-action=delete]")
    page.shows(".toast", "Moved")
    equal(subjects(ann, "Trash"), ["No. 118"])


def test_mail_restored_during_the_question_is_not_destroyed(page, ann, bob):
    wanted = ann.append(message("Wanted"), "Trash")
    page.go("/?q=wanted")
    check(page, wanted)
    page.click(".list-pane [data-action=delete]")
    page.shows("dialog", "permanently")
    ann.call("Email/set", update={wanted: {"mailboxIds": {ann.mailbox("inbox"): True}}})
    page.confirm()
    page.shows(".toast")
    equal(subjects(ann, "INBOX"), ["Wanted"])


def test_discarding_leaves_what_another_client_sent_or_filed(page, ann, bob):
    sent = {"mailboxIds": {ann.mailbox("sent"): True}, "keywords": {}}
    copied = {f"mailboxIds/{ann.create('Mailbox', name='Templates')}": True}
    for mailbox, patch in ("Sent", sent), ("Templates", copied):
        draft = ann.append(message("Offer"), "Drafts", r"\Draft")
        page.respond(ann, draft, "draft")
        ann.call("Email/set", update={draft: patch})
        page.write("More")
        page.saved_draft()
        page.tool("trash")
        page.confirm()
        wait_for("the discarded draft", lambda: not mail_in(ann, "Drafts"))
        equal(subjects(ann, mailbox), ["Offer"])


def test_an_http_error_after_a_lost_response_is_no_refusal(page, ann, bob):
    page.begin(bob.address, "Once", "Text")
    page.script(FAIL_OVER)
    page.tool("send")
    page.shows(".toast, .compose-errors p")
    equal(page.texts(".compose-errors p"), [])
    equal(len(ann.call("EmailSubmission/query")["ids"]), 1)


def test_changing_the_format_during_a_save_swaps_no_files(page, ann, bob):
    page.begin(bob.address, "Files")
    page.attach("a.bin", b"a")
    page.transfer("paste", None, files=[("dot.png", "image/png", picture(2, 2))])
    page.shows_image()
    before = files_of(page.saved_draft())
    page.script(HOLD_RESPONSES, '"create":{"draft"')
    page.write("x")
    page.keys("s", CONTROL)
    page.wait("the save", lambda: page.script("return window.isHeld"), True)
    page.tool("format")
    page.confirm()
    page.shows("[data-tool=format][aria-pressed=false]")
    page.script("release()")
    page.send()
    equal(files_of(mail_in(ann, "Sent")[0]), before)


def test_the_reply_key_answers_the_search_result_and_skips_junk(page, ann, bob):
    for at, (name, mailbox) in enumerate([("first", "INBOX"), ("second", "INBOX"), ("forger", "Junk")]):
        ann.append(message("Re: Roof", sender=f"{name}@example.net", headers=THREAD), mailbox, date=1_700_000_000 + at)
    for path, name in ("/", "second"), ("/?q=from:first", "first"):
        page.go(path)
        page.click(".row[data-id]")
        page.shows(".message-body")
        page.keys("r")
        page.shows(".composer.ready")
        equal(page.texts(".compose-chip"), [f"{name}@example.net"])
        equal(page.texts(".message:has(.message-content[hidden]) .message-folder:not([hidden])"), ["Junk"])


def test_an_answer_stays_unread_in_a_hidden_tab(page, ann, bob):
    page.click(f".row[data-id={ann.append(message('Roof', headers=THREAD))}]")
    page.shows(".message-body")
    page.script(SET_HIDDEN, True)
    answers = []
    for text in "First answer", "Second answer":
        answers.append(ann.append(message("Re: Roof", text, headers=THREAD)))
        page.shows(".message-body", text)
    equal(ann.keywords(answers[0]), set())
    page.script(SET_HIDDEN, False)
    wait_for("the read marks", lambda: all(ann.keywords(it) == {"$seen"} for it in answers))


def test_drafts_of_a_conversation_are_deleted_singly(page, ann, bob):
    starred = ann.append(message("Roof", headers=THREAD), flags=r"\Flagged")
    _, unwanted = (
        ann.append(message("Re: Roof", headers=THREAD), "Drafts", r"\Draft", 1_700_000_000 + it) for it in range(2)
    )
    for query, email_id in (f"mailbox={ann.mailbox('drafts')}", unwanted), ("label=$flagged", starred):
        page.go(f"/?{query}")
        page.shows(".folder", "Drafts")
        check(page, email_id)
        page.click(".list-pane [data-action=delete]")
        page.shows(".toast", "Moved")
        equal(subjects(ann, "Drafts"), ["Re: Roof"], query)


def test_a_selected_row_off_the_screen_leaves_a_later_reply(page, ann, bob):
    page.open("about:blank")
    oldest, *_ = [ann.append(message(f"No. {it}"), date=1_700_000_000 + it) for it in range(90)]
    *_, newest = [ann.append(message("Roof", headers=THREAD), date=1_700_001_000 + it) for it in range(2)]
    page.go()
    page.shows(".row-count", "2")
    page.shows(".row[aria-setsize='91']")
    check(page, newest)
    page.script("document.getElementById('list').scrollTop = 1e6")
    page.shows(f".row[data-id={oldest}]")
    ann.append(message("Re: Roof", headers=THREAD))
    page.click(".list-pane [data-action=delete]")
    page.shows(".toast", "Moved")
    equal(subjects(ann, "Trash"), ["Roof", "Roof"])


def test_a_draft_sent_in_another_tab_needs_a_confirmation(page, ann, bob):
    draft = ann.append(message("Offer", sender=ann.address, to=bob.address), "Drafts", r"\Draft")
    page.respond(ann, draft, "draft")
    first = page.call("GET", "/window")
    page.call("POST", "/window", handle=page.call("POST", "/window/new", type="window")["handle"])
    page.go()
    page.respond(ann, draft, "draft")
    page.send()
    page.call("DELETE", "/window")
    page.call("POST", "/window", handle=first)
    page.write("More")
    page.saved_draft()
    page.tool("send")
    page.shows("dialog[open]", "elsewhere")
    equal(subjects(ann, "Sent"), ["Offer"])
    page.confirm()
    page.lacks(".composer")
    equal(subjects(ann, "Sent"), ["Offer", "Offer"])


def test_an_interrupted_move_between_accounts_is_finished(page, ann, bob):
    # Only their bodies tell the messages apart.
    raw = message("Order", "Item 0")
    for text in b"Item 1", b"Item 2":
        bob.append(raw.replace(b"Item 0", text), date=1_700_000_000)
    bob.share("INBOX", ann, "lrswite")
    page.go(f"/?account={bob.account_id}&mailbox={bob.mailbox('inbox')}")
    page.shows(".row[data-id]")
    page.shows(".total", "2 unread")
    page.script(COPY_ONE)
    page.click("#select-all")
    page.click(".list-pane [data-action=delete]")
    page.shows(".toast", "Moved")
    equal(sorted(it.get_content().strip() for it in mail_in(ann, "Trash")), ["Item 1", "Item 2"])
    equal(mail_in(bob), [])


def test_closing_the_tab_during_a_move_between_accounts_leaves_no_duplicate(page, ann, bob):
    bob.append(message("Order"))
    bob.share("INBOX", ann, "lrswite")
    page.go(f"/?account={bob.account_id}&mailbox={bob.mailbox('inbox')}")
    page.shows(".total", "1 unread")
    page.script(HOLD_RESPONSES, "Email/copy")
    page.click("#select-all")
    page.click(".list-pane [data-action=delete]")
    page.wait("the copy", lambda: page.script("return window.isHeld"), True)
    equal((subjects(ann, "Trash"), mail_in(bob)), (["Order"], []))
    page.script("release()")
    page.shows(".toast", "Moved")


def test_a_message_that_stays_in_another_folder_does_not_hold_up_the_move_of_others(page, ann, bob):
    bob.append(message("Order"))
    filed = {f"mailboxIds/{bob.mailbox('sent')}": True}
    bob.call("Email/set", update={bob.append(message("Offer")): filed})
    for mailbox in "INBOX", "Sent":
        bob.share(mailbox, ann, "lrswite")
    page.go(f"/?account={bob.account_id}&mailbox={bob.mailbox('inbox')}")
    page.shows(".total", "2 unread")
    page.script(HOLD_RESPONSES, "Email/copy")
    page.click("#select-all")
    page.click(".list-pane [data-action=delete]")
    page.wait("the copy", lambda: page.script("return window.isHeld"), True)
    equal((subjects(ann, "Trash"), subjects(bob, "INBOX")), (["Order"], ["Offer"]))
    page.script("release()")
    page.shows(".toast", "Moved")
    equal((sorted(subjects(ann, "Trash")), mail_in(bob), subjects(bob, "Sent")), (["Offer", "Order"], [], ["Offer"]))


def test_a_series_is_split_in_one_write(page, ann, bob):
    dav, watcher = (page.dav_of(ann) for _ in range(2))
    lines = "RRULE:FREQ=DAILY;COUNT=9", f"ORGANIZER:mailto:{ann.address}", f"ATTENDEE:mailto:{bob.address}"
    session, third_day = ann.browser(), 1_894_179_600

    def split(name):
        etag = dav.get(dav.calendar + name).headers["etag"].strip('"')
        target = {"calendar": f"{ann.address}/default", "name": name, "etag": etag, "occurrence": third_day}
        write = {"zone": ["UTC"], "target": target, "scope": "following", "spareName": f"new-{name}"}
        body = json.dumps(write | {"changes": {"title": "New"}})
        response = session.http("POST", "/mail/api/calendar/event", body, {"Content-Type": "application/json"})
        # The invitation's delivery changes the ETag.
        return split(name) if response.status == 409 else response.expect(200)

    with ThreadPoolExecutor() as pool:
        for uid in "abcde":
            dav.put(f"{dav.calendar}{uid}.ics", event(uid, "Old", *lines)).expect(201)
            splitting = pool.submit(split, f"{uid}.ics")
            while not splitting.done() and watcher.get(f"{dav.calendar}new-{uid}.ics").status == 404:
                pass
            old = watcher.get(f"{dav.calendar}{uid}.ics").text
            splitting.result()
            assert "COUNT=9" not in old, "both series had the later events"
    equal(len(dav.members(dav.calendar)), 10)
