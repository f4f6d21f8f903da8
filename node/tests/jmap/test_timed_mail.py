"""Snoozed and scheduled mail comes on time, and once, while nodes are dead."""

import time

import pytest
import timing
from harness.jmapclient import equal, message
from harness.waiting import wait_for

from jmap.jmap_later import after_setup, keywords, places, schedule, snooze, soon, team_of
from jmap.jmap_outbox import draft, envelope, identity, inbox, remote, subjects, update
from jmap.outages import eventually, leader_of, without

# Seconds. A node that does not lead the account's group waits 3 s, and the test asks from outside.
LATE_MAX = timing.limit(6)
# Longer than a standby node's wait and the pause between its attempts.
SETTLING = 6


def comes(what, when, condition):
    """Waits for something that is due at `when`."""
    wait_for(what, lambda: eventually(condition), when - time.time() + 60)
    late = time.time() - when
    print(f"        {what}: {late:.1f} s after its time")
    assert 0 <= late <= LATE_MAX, f"{what} came {late:.1f} s after its time"


def read_mail(user, subject):
    return user.append(message(subject=subject), flags="\\Seen")


pytestmark = pytest.mark.site(nodes=3, users=2)


def test_the_node_that_would_act_is_killed(server):
    user, local, far = server.user(), server.user(), remote(server)
    team, address, node = team_of(user), far.address(), leader_of(server, user)
    dying, other = user.on(node), user.on(node % 3 + 1)
    email, theirs = read_mail(user, "snoozed"), draft(user, address, sender=team.address)
    snooze(dying, email, when := after_setup(12))
    sent, _ = schedule(dying, when, local.address, address)
    held = envelope(team.address, local.address, HOLDFOR=str(timing.limit(8)))
    dying.create("EmailSubmission", identityId=identity(user), emailId=theirs, envelope=held)
    with without(server.site, node):
        comes("the snoozed message", when, lambda: places(other, email) == ["Inbox"])
        comes("the scheduled message", when, lambda: far.received(address) and places(other, sent) == ["Sent"])
        equal(keywords(other, email), ["$new"])
        equal(update(other, "Email", email, keywords={"$seen": True}), None)
    time.sleep(SETTLING)
    equal((subjects(user), keywords(user.on(node), email)), (["snoozed"], ["$seen"]))
    equal((subjects(local), len(far.received(address))), (["A message", "scheduled"], 1))
    equal([len(inbox(it.on(node), "Sent")) for it in (user, team)], [1, 1])


def test_two_of_three_are_killed(server):
    user, far = server.user(), remote(server)
    before, during = far.address(), far.address()
    old, new, pending = (read_mail(user, subject) for subject in ("old", "new", "pending"))
    snooze(user, old, when := after_setup(25))
    waiting, _ = schedule(user, when, before)
    server.site.wait_equal()
    with without(server.site, 2, 3):
        eventually(lambda: user.state("Email"))
        snooze(user, new, when)
        sent, _ = schedule(user, when, during)
        comes("the snoozed messages", when, lambda: [places(user, it) for it in (old, new)] == [["Inbox"]] * 2)
        comes("the survivor's own message", when, lambda: far.received(during) and places(user, sent) == ["Sent"])
        # The others may have canceled it, or may send it. It stays in Scheduled until the survivor takes over.
        equal((far.received(before), places(user, waiting)), ([], ["Scheduled"]))
        taken_over = time.time()
        server.admin("cluster", "stop-waiting")
        comes("the earlier message", taken_over, lambda: far.received(before) and places(user, waiting) == ["Sent"])
        filed = {"mailboxIds": {user.mailbox("archive"): True}, "keywords": {"$seen": True}}
        equal(update(user, "Email", old, **filed), None)
        equal(update(user, "Email", new, keywords={"$seen": True}), None)
        snooze(user, pending, soon(8))
    other = user.on(2)
    wait_for("the survivor's snooze", lambda: eventually(lambda: places(other, pending)) == ["Inbox"])
    time.sleep(SETTLING)
    equal((subjects(other), places(other, old)), (["new", "pending"], ["Archive"]))
    equal([keywords(other, it) for it in (old, new, pending)], [["$seen"], ["$seen"], ["$new"]])
    equal([len(it) for it in (far.received(before), far.received(during), inbox(other, "Sent"))], [1, 1, 2])


def test_all_are_down_at_the_time(server):
    user, far = server.user(), remote(server)
    email, address = read_mail(user, "snoozed"), far.address()
    snooze(user, email, when := after_setup(3))
    sent, _ = schedule(user, when, address)
    server.site.kill(1, 2, 3)
    time.sleep(max(0, when - time.time()))
    server.site.restart_all()
    wait_for("both", lambda: eventually(lambda: [places(user, it) for it in (email, sent)]) == [["Inbox"], ["Sent"]])
    time.sleep(SETTLING)
    equal((subjects(user), len(far.received(address))), (["snoozed"], 1))
