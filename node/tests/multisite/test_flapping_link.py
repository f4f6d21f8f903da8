"""Two sites lose their link, and the mirror takes over. The home site serves through every flap and loses nothing."""

import imaplib
import time

import pytest
from harness.stopwatch import let_finish
from harness.waiting import wait_for
from mirrors import NODES, Sites
from replication.restores import Restores
from testsite import DOMAIN, PASSWORD, ok

HOME, MIRROR = NODES[1], NODES[2]


class Flaps(Restores):
    def shows(self, node, user, name):
        """Whether the last message is this one. A merge can renumber it, so the others are read if it is not."""
        try:
            with self.site.imap(node, user, select="INBOX") as client:
                for _ in range(10):
                    last = ok(client.uid("FETCH", "*", "(BODY.PEEK[])"))[0]
                    if isinstance(last, tuple) and last[1].endswith(self.sent[user][name]):
                        return True
                    time.sleep(0.2)
                    ok(client.noop())
        except (AssertionError, imaplib.IMAP4.error, OSError):
            return False
        return name in (self.inbox(node, user) or {})

    def round_trip(self, node, user=1):
        """Seconds until a new message can be read at the node that accepted it."""
        name, begin = f"m{len(self.sent[user])}-for-{user}", time.monotonic()
        self.send(node, user, name)
        wait_for(f"{name} at node {node}", lambda: self.shows(node, user, name), 60, 0.1)
        return time.monotonic() - begin

    def longest_wait(self, seconds, clients=((1, 1), (2, 1), (3, 1))):
        deadline, waits = time.monotonic() + seconds, []
        while time.monotonic() < deadline:
            waits.append(self.round_trip(*clients[len(waits) % len(clients)]))
            time.sleep(0.5)
        return max(waits)

    def has_heard(self):
        return any("NOT_HANDED_IN" in self.checks(node) for node in HOME)

    def until_mirrored(self):
        self.until(1, 1, state="current", late_nodes=[])
        count = len(self.sent[1]) + len(self.sent[2])
        wait_for("the copy", lambda: all(len(self.site.blob_files(node)) >= count for node in MIRROR), 60, 0.5)

    def fail_over(self):
        self.until(4, 1, state="silent")
        self.ask(4, "site", "fail-over", "site-1", "--yes")
        self.round_trip(4)


pytestmark = [pytest.mark.site(kind=Sites, nodes=6), pytest.mark.own_network, pytest.mark.story]


@pytest.fixture(scope="module")
def story(site):
    return Flaps(site)


def test_the_home_site_goes_back_to_snapshots_and_its_mirror_has_the_rest(story):
    story.round_trip(1)
    story.ask(1, "mirror", "set", "--site", "site-1", "--at", "site-2")
    story.until(1, 1, state="current", late_nodes=[])
    story.nodes = HOME
    story.take_snapshots(HOME)
    story.until_mirrored()
    story.in_images = story.sent[1]
    # For the mirror's nodes to learn that the logs have advanced.
    let_finish(3)
    story.put_back()
    story.returns()


def test_both_sites_work_without_the_link(site, story, record_property):
    story.until_mirrored()
    site.cut(HOME, MIRROR)
    record_property("outages/link-fails", story.longest_wait(15, ((1, 1), (4, 2))))


def test_after_a_failover_the_home_site_serves_over_a_flapping_link(site, story, record_property):
    story.fail_over()
    site.heal()
    wait_for("the first contact", story.has_heard, 60)
    waits = []
    for seconds in (1, 3, 5):
        site.cut(HOME, MIRROR)
        waits.append(story.longest_wait(6))
        site.heal()
        waits.append(story.longest_wait(seconds))
    site.cut(HOME, MIRROR)
    waits.append(story.longest_wait(10))
    record_property("outages/link-flaps", max(waits))
    story.warns(1, "NOT_HANDED_IN")


def test_it_also_does_after_a_restart(site, story):
    site.kill(*HOME)
    for node in HOME:
        site.restart(node)
    story.longest_wait(3)
    story.ask(1, "account", "add", f"user3@{DOMAIN}", "--password", PASSWORD, "--site", "site-1")
    with site.imap(2, 1, select="INBOX") as client:
        ok(client.store("1", "+FLAGS", r"(\Flagged)"))


def test_the_link_returns_and_everything_is_merged(site, story, record_property):
    assert story.inbox(1, 1) and story.inbox(4, 1), "the UIDs of both sides are recorded"
    site.heal()
    record_property("outages/link-flaps", story.longest_wait(35))
    for node in HOME + MIRROR:
        story.has_all(node, 1)
    with site.imap(5, 1, select="INBOX") as client:
        assert ok(client.search(None, "FLAGGED")) == [b"1"]
    assert "user3@" in site.ask(5, "account", "list")
    story.until(4, 1, late_nodes=[])
    story.ask(4, "site", "fail-back", "site-1")
    story.round_trip(1)


def test_the_home_site_is_lost_fails_over_and_starts_again(site, story, record_property):
    story.until_mirrored()
    site.kill(*HOME)
    begin = time.monotonic()
    story.fail_over()
    record_property("outages/site-lost", time.monotonic() - begin)
    for node in HOME:
        site.restart(node)
    for node in HOME:
        story.has_all(node, 1)
    story.until(4, 1, late_nodes=[])
