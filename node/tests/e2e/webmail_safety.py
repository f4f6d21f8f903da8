"""The webmail changes and sends only what the user meant, while other clients work and responses are late or lost.

Needs chromium and chromium-driver.
"""

from composing import Writer, files_of, mail_in
from jmapclient import case, equal, message, until
from reading_pane import picture
from webmail_support import CONTROL, main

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
SET_HIDDEN = """Object.defineProperty(document, "hidden", {value: arguments[0], configurable: true});
    document.dispatchEvent(new Event("visibilitychange"))"""


def subjects(user, mailbox):
    return sorted(mail["Subject"] for mail in mail_in(user, mailbox))


def keywords(user, email_id):
    return set(user.get("Email", email_id, properties=["keywords"])["keywords"])


def check(page, email_id):
    page.click(f".row[data-id={email_id}] .row-check")


@case
def typing_before_the_composer_opens_runs_no_command(page, ann, bob):
    page.click(f".row[data-id={ann.append(message())}]")
    page.shows(".message-body")
    page.script(HOLD_RESPONSES, "Identity/get")
    page.keys("rSee?")
    equal(len(page.texts("dialog")), 0)
    page.script("release()")
    page.shows(".composer.ready")
    equal(len(mail_in(ann)), 1)


@case
def removing_an_attachment_keeps_keys_in_the_composer(page, ann, bob):
    page.begin()
    page.attach("a.bin", b"a")
    page.shows(".compose-attachments small")
    page.click(".compose-attachments button")
    page.keys("?")
    equal(len(page.texts("dialog")), 0)


@case
def select_all_leaves_mail_that_arrives_later(page, ann, bob):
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


@case
def rows_that_left_a_filter_are_not_deleted(page, ann, bob):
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


@case
def mail_restored_during_the_question_is_not_destroyed(page, ann, bob):
    wanted = ann.append(message("Wanted"), "Trash")
    page.go("/?q=wanted")
    check(page, wanted)
    page.click(".list-pane [data-action=delete]")
    page.shows("dialog", "permanently")
    ann.call("Email/set", update={wanted: {"mailboxIds": {ann.mailbox("inbox"): True}}})
    page.confirm()
    page.shows(".toast")
    equal(subjects(ann, "INBOX"), ["Wanted"])


@case
def discarding_leaves_what_another_client_sent_or_filed(page, ann, bob):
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
        until(lambda: not mail_in(ann, "Drafts"))
        equal(subjects(ann, mailbox), ["Offer"])


@case
def an_http_error_after_a_lost_response_is_no_refusal(page, ann, bob):
    page.begin(bob.address, "Once", "Text")
    page.script(FAIL_OVER)
    page.tool("send")
    page.shows(".toast, .compose-errors p")
    equal(page.texts(".compose-errors p"), [])
    equal(len(ann.call("EmailSubmission/query")["ids"]), 1)


@case
def changing_the_format_during_a_save_swaps_no_files(page, ann, bob):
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


@case
def the_reply_key_answers_the_search_result_and_skips_junk(page, ann, bob):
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


@case
def an_answer_stays_unread_in_a_hidden_tab(page, ann, bob):
    page.click(f".row[data-id={ann.append(message('Roof', headers=THREAD))}]")
    page.shows(".message-body")
    page.script(SET_HIDDEN, True)
    answers = []
    for text in "First answer", "Second answer":
        answers.append(ann.append(message("Re: Roof", text, headers=THREAD)))
        page.shows(".message-body", text)
    equal(keywords(ann, answers[0]), set())
    page.script(SET_HIDDEN, False)
    until(lambda: all(keywords(ann, it) == {"$seen"} for it in answers))


if __name__ == "__main__":
    main(__doc__, Writer)
