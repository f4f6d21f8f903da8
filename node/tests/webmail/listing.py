"""What the browser tests of the webmail's list share."""

import itertools

from harness.jmapclient import message
from harness.webdriver import ELEMENT, ENTER

from webmail.composing import Writer, mail_in

DATES = itertools.count(1_700_000_000, 60)
SUBJECT_AT = """const box = document.getElementById("list").getBoundingClientRect();
    const row = document.elementFromPoint(box.x + 99, arguments[0] ? box.bottom - 30 : box.top + 30).closest(".row");
    return row?.querySelector(".row-subject")?.textContent"""
DRAG = """const [from, to] = [...arguments].map(it => document.querySelector(it));
    const options = {dataTransfer: new DataTransfer(), bubbles: true, cancelable: true};
    from.dispatchEvent(new DragEvent("dragstart", options));
    const isAccepted = !to.dispatchEvent(new DragEvent("dragover", options));
    if (isAccepted) to.dispatchEvent(new DragEvent("drop", options));
    return isAccepted"""


class Mail(Writer):
    def lists(self, *subjects):
        self.shows("#list[aria-busy=false]")
        self.has(".row-subject", *subjects)

    def edge_is(self, subject, bottom=False):
        self.wait("the row at the edge", lambda: self.script(SUBJECT_AT, bottom), subject)

    def fill_in(self, selector, text):
        self.replace(selector, text + ENTER)

    def folder_menu(self, mailbox_id, action):
        self.click(f"{folder(mailbox_id)} [data-tool=more]")
        self.click(f".popup [data-action={action}]")

    def command(self, action):
        """On the selection."""
        self.shows(f".list-pane [data-action={action}]")
        is_in_menu = self.texts(f".list-pane [data-action={action}][hidden]")
        self.click(f".list-pane [data-action={'more' if is_in_menu else action}]")
        if is_in_menu:
            self.click(f".popup [data-action={action}]")

    def undo(self, done):
        self.shows(".toast", done)
        self.click(".toast .undo")
        self.shows(".toast", "Undone")

    def right_click(self, selector):
        def press(element):
            steps = [{"type": "pointerMove", "origin": {ELEMENT: element}, "x": 0, "y": 0}]
            steps += [{"type": kind, "button": 2} for kind in ("pointerDown", "pointerUp")]
            self.act_with("mouse", *steps)

        self.act(selector, press)


def row(email_id):
    return f".row[data-id={email_id}]"


def folder(mailbox_id):
    return f".folder[data-id={mailbox_id}]"


def add(user, subject, mailbox="INBOX", flags="", **fields):
    return user.append(message(subject, **fields), mailbox, flags, next(DATES))


def subjects(user, mailbox="INBOX"):
    return sorted(str(mail["Subject"]) for mail in mail_in(user, mailbox))
