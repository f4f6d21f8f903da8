"""Webmail behind HAProxy: the node that serves the browser is killed while a draft is being typed.

The configuration of HAProxy is the one in the webmail guide. Needs chromium, chromium-driver and haproxy.
"""

import csv
import random
import re
import socket
from pathlib import Path

import pytest
from harness.jmapclient import equal, message
from harness.waiting import wait_for
from harness.webdriver import CONTROL
from outside import Program, listens
from testsite import need

from webmail.composing import Writer, files_of, mail_in, text_of

GUIDE = Path(__file__).resolve().parents[3] / "docs/guides/webmail.md"
PROXY_SOURCE = "127.0.6.71"
ATTACHMENT = random.Random(1).randbytes(150_000)
LINES = ["Saved before the crash.", "Typed just before it.", "Typed during the failover.", "Typed afterwards."]


class Proxy(Program):
    def __init__(self, site):
        self.port, self.socket = site.base + 1998, site.dir / "haproxy.sock"
        text = re.search(r"    listen webmail\n(        .*\n)+", GUIDE.read_text())[0]
        text = text.replace("bind :443", f"bind 127.0.0.1:{self.port}")
        text, count = re.subn(
            r"server mx(\d) \S+",
            lambda it: f"server mx{it[1]} {site.node(int(it[1]))['https']} source {PROXY_SOURCE}",
            text,
        )
        equal(count, text.count(" server mx"))
        (site.dir / "haproxy.cfg").write_text(f"global\n  maxconn 200\n  stats socket {self.socket}\n{text}")
        super().__init__([need("haproxy"), "-db", "-f", site.dir / "haproxy.cfg"], site.dir / "haproxy.log")

    def serving(self):
        """The nodes that have connections of the browser."""
        with socket.socket(socket.AF_UNIX) as stream, stream.makefile() as lines:
            stream.connect(str(self.socket))
            stream.sendall(b"show stat\n")
            servers = [row for row in csv.DictReader(lines) if row["svname"].startswith("mx")]
        return [int(row["svname"][2:]) for row in servers if int(row["scur"])]


class Story:
    def __init__(self, site, proxy, browser):
        self.site, self.proxy, self.browser = site, proxy, browser
        self.ann, self.bob = browser.server.user(), browser.server.user()

    def kill_serving_node(self):
        [killed] = self.proxy.serving()
        self.site.kill(killed)
        self.ann, self.bob = (user.on(killed % 3 + 1) for user in (self.ann, self.bob))

    def check(self, user, mailbox):
        [mail] = mail_in(user, mailbox)
        equal(text_of(mail).splitlines(), LINES)
        equal(files_of(mail), {"minutes.bin": ATTACHMENT})


pytestmark = [
    pytest.mark.site(nodes=3, users=1, variables={"EVERPOST_LISTEN__PROXIES": PROXY_SOURCE}),
    pytest.mark.story,
]


@pytest.fixture(scope="module")
def story(site, stack, server):
    proxy = stack.enter_context(Proxy(site))
    return Story(site, proxy, stack.enter_context(Writer(server, port=proxy.port)))


def test_a_draft_is_begun(story):
    wait_for("HAProxy", lambda: listens("127.0.0.1", story.proxy.port))
    story.browser.log_in(story.ann)
    story.browser.script("window.isFirstLoad = true")
    story.browser.begin(story.bob.address, "Minutes", LINES[0])
    story.browser.attach("minutes.bin", ATTACHMENT)
    story.browser.shows(".compose-attachments small", "B")
    story.browser.status("saved")


def test_one_draft_holds_all_text(story):
    story.browser.write("\n" + LINES[1])
    story.kill_serving_node()
    story.browser.write("\n" + LINES[2])
    story.browser.keys("s", CONTROL)
    story.browser.write("\n" + LINES[3])
    story.browser.status("saved")
    story.check(story.ann, "Drafts")


def test_push_resumes(story):
    story.ann.deliver(message("After the crash"))
    story.browser.shows("main", "After the crash")
    assert story.browser.script("return window.isFirstLoad")


def test_the_message_arrives_once(story):
    story.browser.send()
    wait_for("the message", lambda: mail_in(story.bob), 120)
    story.check(story.bob, "INBOX")
    story.check(story.ann, "Sent")
    equal(mail_in(story.ann, "Drafts"), [])
    equal(len(story.ann.call("EmailSubmission/query")["ids"]), 1)
    assert story.browser.script("return window.isFirstLoad")
