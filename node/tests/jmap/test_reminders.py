"""Reminders by mail and by push on three nodes: each is sent once, with the leader killed and on a survivor."""

import time

import pytest
import timing
from groupware.invitation_support import Person, answered, has, meeting
from harness.davclient import event
from harness.jmapclient import equal
from harness.waiting import wait_for

from jmap import webpush
from jmap.alarms import alarm, utc
from jmap.devices import NEW_MAIL, Device
from jmap.outages import leader_of
from jmap.push_service import push_service_of, resolve_push_host

REMINDER = "everpost:Reminder"
# The other nodes act 3 s after the leader.
STANDBY = 5


class Reminded(Person):
    """A person with a push subscription."""

    def __init__(self, server, types=(REMINDER,)):
        super().__init__(server)
        self.device = Device(push_service_of(server.site), self.user, keys=webpush.KEYS, types=list(types)).confirm()

    def remind(self, title, seconds, *alarms, node=1):
        """Returns when it is due."""
        due = int(time.time()) + seconds
        text = event(title, title, *(alarms or (*alarm("EMAIL"), *alarm("DISPLAY"))), start=utc(due + 600))
        self.on(node).put(f"{self.calendar}{title}.ics", text).expect(201)
        return due

    def pushed(self):
        """The type of the next push."""
        headers, body = self.device.posts.get(timeout=120)
        is_reminder = REMINDER.encode() in webpush.decrypt(body)
        equal((headers["Topic"], headers["TTL"]), ("reminder", "3600") if is_reminder else ("mail", "86400"))
        return REMINDER if is_reminder else NEW_MAIL

    def has_only(self, *titles):
        time.sleep(STANDBY)
        equal([it["Subject"] for it in self.mails()], [f"Reminder: {it}" for it in titles])
        equal(self.device.posts.qsize(), 0)


pytestmark = [
    pytest.mark.site(users=1, outside=True, resolve=resolve_push_host),
    pytest.mark.usefixtures("closed_connections"),
]


@pytest.fixture(scope="module", autouse=True)
def private_push(server):
    server.admin("setting", "set", "jmap.push_allow_private", "on")


def test_a_reminder_comes_on_time_and_only_to_the_owner(server):
    ann, bob = Reminded(server, [NEW_MAIL, REMINDER]), Person(server)
    ann.remind("Old", -7200)
    due = ann.remind("Lunch", 5, *alarm("EMAIL", f"ATTENDEE:mailto:{bob}"), *alarm("DISPLAY"), node=2)
    equal({ann.pushed(), ann.pushed()}, {NEW_MAIL, REMINDER})
    assert time.time() >= due
    has(ann.mail("Reminder: Lunch").get_content(), time.strftime("When: %Y-%m-%d %H:%M", time.gmtime(due + 600)))
    ann.has_only("Lunch")
    equal(bob.mails(), [])


def test_an_accepted_invitation_gets_the_default_that_a_client_has_set(server):
    ann, bob = Person(server), Person(server)
    name, text = "c:default-alarm-vevent-datetime", "&#13;\n".join(alarm("DISPLAY", "UID:1", "DESCRIPTION:A &amp; B"))
    bob.proppatch(bob.calendars, f"<{name}>{text}</{name}>").expect(207)
    for uid, answer in ("yes", "ACCEPTED"), ("no", "DECLINED"):
        ann.save(meeting(uid, ann, [bob]))
        has(bob.sees(uid), without=["VALARM"])
        bob.save(answered(bob.read(uid), bob, answer))
        ann.sees_answers(uid, bob, answer)
        has(ann.read(uid), without=["VALARM"])
    has(bob.read("yes"), "TRIGGER:-PT10M", "DESCRIPTION:A & B", without=["UID:1"])
    has(bob.read("no"), without=["VALARM"])


def test_it_is_sent_once_with_the_leader_killed(server):
    ann, site, titles = Reminded(server), server.site, []
    for title, delay in ("Before", -timing.limit(1)), ("After", 1.5):
        leader = leader_of(server, ann.user)
        due = ann.remind(title, timing.limit(5))
        time.sleep(max(0, due + delay - time.time()))
        if delay > 0:
            equal(ann.pushed(), REMINDER)
            # A push that is not noted yet is repeated.
            time.sleep(timing.limit(1))
        site.kill(leader)
        ann.user = ann.user.on(leader % 3 + 1)
        if delay < 0:
            equal(ann.pushed(), REMINDER)
        titles.append(title)
        ann.mail(f"Reminder: {title}")
        site.restart(leader)
        site.wait_equal()
        ann.has_only(*titles)


def test_a_survivor_sends_it_and_the_others_do_not_repeat_it(server):
    ann, site = Reminded(server), server.site
    ann.remind("Stored", 12)
    site.wait_equal()
    site.kill(2, 3)
    equal(ann.pushed(), REMINDER)
    ann.mail("Reminder: Stored")
    wait_for("survivor mode", lambda: ann.get(ann.calendar + "Stored.ics").status == 200, 120)
    ann.remind("Alone", 2)
    equal(ann.pushed(), REMINDER)
    ann.mail("Reminder: Alone")
    site.restart_nodes(2, 3)
    site.wait_equal(180)
    ann.has_only("Stored", "Alone")
