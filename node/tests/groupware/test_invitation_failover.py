"""Invitations outlast the absence of the attendee's site and the death of the nodes that acknowledged them."""

import pytest
from harness.davclient import DavClient
from harness.jmapclient import equal
from harness.waiting import wait_for

from groupware.dav.sharing import grant
from groupware.invitation_support import LATER, Person, answered, has, imip, meeting, parameters, unfold

OLGA = "olga@outside.test"
pytestmark = [pytest.mark.site(sites=2, nodes=3, users=1, outside=True), pytest.mark.story]


@pytest.fixture(scope="module", autouse=True)
def people(server):
    homes = {"ann": (1, 3), "bob": (2, 4), "cat": (1, 3), "dan": (1, 3), "host": (2, 4)}
    return {name: Person(server, "--site", f"site-{home}", node=node) for name, (home, node) in homes.items()}


@pytest.fixture(scope="module")
def ann(people):
    return people["ann"]


@pytest.fixture(scope="module")
def bob(people):
    return people["bob"]


@pytest.fixture(scope="module")
def cat(people):
    return people["cat"]


@pytest.fixture(scope="module")
def dan(people):
    return people["dan"]


@pytest.fixture(scope="module")
def host(people):
    return people["host"]


def test_across_sites(site, ann, bob, cat):
    DavClient(site, ann.address, 5).put(ann.calendar + "a.ics", meeting("a", ann, [bob, cat], title="First")).expect(
        201
    )
    bob.save(answered(bob.sees("a"), bob, "ACCEPTED"))
    cat.sees_answers("a", bob, "ACCEPTED")
    bob.mail("Invitation: First")


def test_a_meeting_in_the_other_sites_calendar(dan, host):
    grant(host, host.calendar, dan, "d:write").expect(200)
    text = meeting("h", dan, [("SCHEDULE-AGENT=CLIENT", OLGA)])
    dan.put(f"{dan.calendars}{host}~default/h.ics", text).expect(201)


def test_a_survivor_delivers_them_in_order(site, ann, bob, cat, dan):
    site.kill(4, 5, 6)
    # The meeting is out of reach until this node is dead.
    site.send(OLGA, dan.address, imip(OLGA, "REPLY", meeting("h", dan, [("PARTSTAT=ACCEPTED", OLGA)])))
    first = ann.on(1)
    first.put(ann.calendar + "b.ics", meeting("b", ann, [bob, cat])).expect(201)
    first.put(ann.calendar + "b.ics", meeting("b", ann, [bob, cat], start=LATER)).expect(204)
    cat.sees("b", LATER)
    ann.sees_answers("b", bob, "1.0", name="SCHEDULE-STATUS")
    first.delete(ann.calendar + "b.ics").expect(204)
    site.kill(1, 2)
    wait_for("survivor mode", lambda: ann.get(ann.calendar + "a.ics").status == 200, 120)
    cat.sees("b", "STATUS:CANCELLED")
    site.restart_nodes(4, 5, 6)
    wait_for("the attendee's site", lambda: bob.get(bob.calendar + "none.ics").status == 404, 120)
    has(bob.sees("b", "STATUS:CANCELLED"), LATER)


def test_a_survivor_applies_the_reply_that_a_dead_node_has_delivered(host):
    def answers():
        return parameters(unfold(host.get(host.calendar + "h.ics").text), OLGA)

    wait_for("the outsider's answer", lambda: answers() == ["ACCEPTED"], 180)


def test_nothing_arrives_twice(site, bob, cat):
    site.restart_nodes(1, 2)
    site.wait_equal(180)
    site.retry_queue()
    for guest in bob, cat:
        for topic in "Invitation", "Updated invitation", "Canceled":
            guest.mail(f"{topic}: Planning")
        equal(len(guest.members(guest.calendar)), 2)
        has(guest.read("b"), "STATUS:CANCELLED")
