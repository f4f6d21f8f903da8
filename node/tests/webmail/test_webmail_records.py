"""What the webmail stores survives a backup, and a cluster that is not upgraded refuses only what it cannot store."""

import json

import pytest
from backup.clusters import new_cluster, restore
from compatibility.released_lists import RELEASES
from compatibility.released_node import USER1, FixtureNode
from harness.jmapclient import Server, User, equal, message
from harness.waiting import wait_for
from jmap.jmap_later import after_setup, keywords, places, schedule, snooze

PREFERENCES = "/mail/api/preferences"
CHOICES = {"timeZone": "Asia/Tokyo", "density": "compact"}
LOCAL = {"hosts": "127.0.0.1", "listeners": {"https": 443}}


def choose(user):
    user.browser().http("POST", PREFERENCES, json.dumps(CHOICES), {"Content-Type": "application/json"}).expect(200)


pytestmark = [pytest.mark.site(kind=FixtureNode), pytest.mark.configured_engine]


def test_a_restore_keeps_preferences_and_timed_mail():
    with new_cluster(**LOCAL) as old, new_cluster(**LOCAL) as new:
        old.add_domain([1])
        user, when = User(Server(old), old.user(1)), after_setup(30)
        choose(user)
        snoozed = user.append(message(), flags="\\Seen work")
        snooze(user, snoozed, when)
        scheduled, _ = schedule(user, when, "far@world.test")
        old.everpost("backup", "create", "--to", old.dir / "backup")
        restore(new, old.dir / "backup", "--yes")
        user = User(Server(new), new.user(1))
        equal(user.browser().http("GET", PREFERENCES).json(), CHOICES)
        equal([places(user, it) for it in (snoozed, scheduled)], [["Snoozed"], ["Scheduled"]])
        wait_for("their time", lambda: [places(user, it) for it in (snoozed, scheduled)] == [["Inbox"], ["Sent"]], 90)
        equal(
            (keywords(user, snoozed), len(wait_for("the scheduled message", new.world.transactions))),
            (["$new", "work"], 1),
        )


def test_the_folders_of_timed_mail_wait_for_the_upgrade(site):
    site.open(RELEASES[0])
    user = site.jmap(USER1)
    choose(user)
    equal(user.browser().http("GET", PREFERENCES).json(), CHOICES)
    folders = {role: {"name": role.title(), "role": role} for role in ("snoozed", "scheduled")}
    refusals = user.call("Mailbox/set", create=folders)["notCreated"]
    equal(["cluster upgrade" in it["description"] for it in refusals.values()], [True, True], refusals)
    site.everpost("cluster", "upgrade", "--yes")
    wait_for("the folders", lambda: not user.call("Mailbox/set", create=folders)["notCreated"])
