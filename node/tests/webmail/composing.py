"""Drives the webmail's composer, and reads the resulting mail by IMAP."""

import base64

from harness.messages import parse
from harness.webdriver import CONTROL
from testsite import fetch_all, ok

from webmail.webmail_support import Page

TRANSFER = """
const [type, selector, strings, files] = arguments, data = new DataTransfer();
Object.entries(strings).forEach(([format, text]) => data.setData(format, text));
for (const [name, type, content] of files) {
    data.items.add(new File([Uint8Array.from(atob(content), it => it.charCodeAt())], name, {type}));
}
const event = new Event(type, {bubbles: true, cancelable: true});
// Firefox's ClipboardEvent takes no DataTransfer.
Object.assign(event, {clipboardData: data, dataTransfer: data, clientX: -1, clientY: -1});
(selector ? document.querySelector(selector) : body).dispatchEvent(event)"""


class Writer(Page):
    def prepare(self):
        self.prefer(undoSeconds=0)

    def prefer(self, **values):
        self.call_module("preferences.js", "setPreferences", values)

    def call_module(self, module, function, argument):
        """Firefox gives the script its own instances of the modules, with the preferences that the page came with."""
        source = """const [module, name, argument] = arguments;
            const main = document.querySelector("script[type=module]").src;
            return import(new URL(module, main)).then(it => it[name](argument))"""
        self.script(source, module, function, argument)

    def begin(self, to="", subject="", text=""):
        self.click("#compose")
        self.shows(".composer.ready")
        if to:
            self.keys(to)
            self.type("[name=subject]", subject)
            self.write(text)

    def respond(self, owner, email_id, mode):
        """Opens the composer as the buttons of a message do."""
        self.call_module("lazy.js", "compose", {"mode": mode, "accountId": owner.account_id, "emailId": email_id})
        self.shows(".composer.ready")

    def settings(self):
        self.open(f"{self.origin}/?app=settings&section=writing")
        self.shows(".compose-settings form:not([aria-busy]) [name=identity] option")

    def tool(self, name):
        self.click(f".composer [data-tool={name}]")

    def confirm(self):
        self.click("dialog[open] .primary")
        self.lacks("dialog[open]")

    def in_editor(self, source, *arguments):
        prelude = """const frame = document.querySelector('.compose-editor iframe');
            const body = frame.contentDocument.getElementById('text') ?? frame.contentDocument.body;"""
        return self.script(prelude + source, *arguments)

    def write(self, text):
        self.in_editor("""const plain = document.querySelector('.compose-editor textarea:not([hidden])');
            if (!plain) frame.contentWindow.focus();
            (plain ?? body).focus()""")
        self.keys(text)

    def edits(self, text):
        self.wait(f"{text!r} in the editor", lambda: text in self.in_editor("return body.innerText"), True)

    def shows_image(self):
        self.wait("the image", lambda: self.in_editor("return body.querySelector('img').naturalWidth > 0"), True)

    def transfer(self, kind, selector, strings=None, files=()):
        """Pastes or drops, without a selector into the editor. Files are (name, type, content)."""
        encoded = [(*labels, base64.b64encode(content).decode()) for *labels, content in files]
        self.in_editor(TRANSFER, kind, selector, strings or {}, encoded)

    def attach(self, name, content):
        path = self.server.site.dir / name
        path.write_bytes(content)
        self.type("[name=files]", str(path))

    def status(self, state):
        self.shows(f".compose-status[data-state={state}]")

    def saved_draft(self):
        self.lacks(".composer progress")
        self.keys("s", CONTROL)
        self.status("saved")
        [draft] = mail_in(self.user, "Drafts")
        return draft

    def stored_drafts(self):
        entries = self.script("""return Array.from({length: sessionStorage.length}, (_, index) =>
            [sessionStorage.key(index), sessionStorage.getItem(sessionStorage.key(index))])""")
        return [value for name, value in entries if name.startswith("compose:")]

    def send(self):
        self.tool("send")
        self.lacks(".composer")


def mail_in(user, mailbox="INBOX"):
    with user.connect_imap() as client:
        found = fetch_all(client) if int(ok(client.select(mailbox, readonly=True))[0]) else []
    return [parse(raw) for _, raw in found]


def text_of(mail, subtype="plain"):
    return mail.get_body([subtype]).get_content().replace("\r\n", "\n").rstrip()


def files_of(mail):
    return {part.get_filename(): part.get_payload(decode=True) for part in mail.walk() if part.get_filename()}
