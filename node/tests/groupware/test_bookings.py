"""A room's bookings follow the meetings, and a leaver's meetings pass on. Another domain stands for outsiders."""

import time

import pytest
from harness.davclient import event
from harness.jmapclient import equal
from harness.waiting import wait_for
from testsite import DOMAIN

from groupware.invitation_support import (
    LATER,
    START,
    Person,
    answered,
    calendar_of,
    has,
    meeting,
    parameters,
    unfold,
    with_lines,
    with_override,
)

OTHER, WEEKLY = "other.test", "RRULE:FREQ=WEEKLY;COUNT=3"
SECOND, THIRD = "20900109T090000Z", "20900116T090000Z"

pytestmark = pytest.mark.site(nodes=1, users=1, outside=True)


def alarm(trigger):
    return "BEGIN:VALARM", "ACTION:DISPLAY", "DESCRIPTION:Go", f"TRIGGER:{trigger}", "END:VALARM"


def is_busy(person, room, *starts):
    wait_for(f"{room} to be busy at {starts}", lambda: person.busy(room) == list(starts), 40)


def subjects(person):
    return sorted(it["Subject"] for it in person.mails())


@pytest.fixture(scope="module", autouse=True)
def other_domain(server):
    server.admin("domain", "add", OTHER)


@pytest.fixture
def room(server):
    address = f"room{next(server.numbers)}@{DOMAIN}"
    server.admin("account", "add", address, "--shared")
    server.admin("account", "resource", address, "room")
    return address


@pytest.fixture
def ann(server):
    return Person(server)


@pytest.fixture
def bob(server):
    return Person(server)


@pytest.fixture
def zoe(server, ann, bob, room):
    """The outsider in Ann's weekly meeting, which Bob and the room have accepted."""
    zoe = Person(server, domain=OTHER)
    ann.save(meeting("m", ann, [bob, room, zoe], WEEKLY))
    bob.save(with_lines(answered(bob.sees("m"), bob, "ACCEPTED"), *alarm("-PT5M")))
    for attendee in bob, room:
        ann.sees_answers("m", attendee, "ACCEPTED")
    zoe.mail("Invitation: Planning")
    return zoe


def test_a_split_keeps_the_room_and_the_alarms(ann, bob, zoe, room):
    third = meeting("m", ann, [("PARTSTAT=ACCEPTED", bob)], f"RECURRENCE-ID:{THIRD}", *alarm("-P1D"), start=THIRD)
    bob.save(with_override(bob.read("m"), third))
    tail = ann.change_in_webmail("event", ann.find("m")[0], {"title": "Later"}, following=SECOND)
    ann.sees_answers(tail, room, "ACCEPTED")
    is_busy(bob, room, START, SECOND, THIRD)
    has(bob.sees(tail), "TRIGGER:-PT5M", f"RECURRENCE-ID:{THIRD}", "TRIGGER:-P1D")
    equal({*parameters(ann.read(tail), bob), *parameters(bob.read(tail), bob)}, {"NEEDS-ACTION"})
    ann.mail("Accepted: Later")
    assert "Declined: Later" not in subjects(ann)


def test_an_import_books_the_room_and_a_deleted_calendar_frees_it(server, ann, bob, room):
    ann.request("MKCALENDAR", ann.calendars + "old/").expect(201)
    ann.import_file(meeting("a", ann, [("PARTSTAT=ACCEPTED", room)]), "old")
    is_busy(bob, room, START)
    bob.import_file(meeting("b", bob, [("PARTSTAT=ACCEPTED", room)]))
    bob.sees_answers("b", room, "DECLINED")
    has(bob.mail("Declined: Planning").get_body().get_content(), "already booked")
    ann.delete(ann.calendars + "old/").expect(204)
    is_busy(bob, room)
    server.admin("undelete", ann, "--yes")
    is_busy(bob, room, START)
    equal(subjects(ann), [])


def test_a_migration_follows_its_source_although_the_room_has_answered(server, ann, room, tmp_path):
    for start in START, LATER:
        (tmp_path / "work.ics").write_text(meeting("a", ann, [room], start=start))
        server.admin("import", "groupware", ann, "--path", tmp_path / "work.ics")
        is_busy(ann, room, start)
        calendars = [it for it in ann.members(ann.calendars) if it not in (ann.inbox, ann.outbox)]

        def answers(calendars=calendars):
            return [parameters(unfold(text), room) for it in calendars for text in ann.objects(it).values()]

        wait_for("the answer", lambda answers=answers: answers() == [["ACCEPTED"]], 30)


def test_a_meeting_that_is_migrated_into_a_teams_calendar_books_its_room(server, ann, room, tmp_path):
    server.admin("account", "add", team := f"team{next(server.numbers)}@{DOMAIN}", "--shared")
    for start in START, LATER:
        (tmp_path / "team.ics").write_text(meeting("t", ann, [("PARTSTAT=ACCEPTED", room)], start=start))
        server.admin("import", "groupware", team, "--path", tmp_path / "team.ics")
        is_busy(ann, room, start)
    server.admin("account", "remove", team, "--yes")
    is_busy(ann, room)


@pytest.mark.parametrize("way", ["imported", "organizer_removed"])
def test_a_room_is_freed_with_the_account_whose_calendar_has_the_meeting(server, ann, bob, room, way):
    cat = Person(server)
    server.admin("share", "add", cat, ann, "--calendar", "default", "--access", "write")
    text = meeting("h", ann, [room])
    if way == "imported":
        ann.webmail(f"collections/import?kind=calendar&id={cat}/default", text).expect(200)
    else:
        ann.put(f"{ann.calendars}{cat}~default/h.ics", text).expect(201)
    cat.sees_answers("h", room, "ACCEPTED")
    # The answer has asked for another check, which would free the room if it were still waiting.
    time.sleep(2)
    if way == "organizer_removed":
        server.admin("account", "remove", ann, "--yes")
    is_busy(bob, room, START)

    server.admin("account", "remove", cat, "--yes")
    is_busy(bob, room)


def team_with(server, text, tmp_path):
    """A new shared account, into whose calendar an administrator has imported a meeting."""
    server.admin("account", "add", team := f"team{next(server.numbers)}@{DOMAIN}", "--shared")
    (tmp_path / "team.ics").write_text(text)
    server.admin("import", "groupware", team, "--path", tmp_path / "team.ics")
    return team


def stays_busy(person, room, *starts):
    # Nothing shows that a check has run and changed nothing.
    time.sleep(3)
    is_busy(person, room, *starts)


def test_a_room_stays_booked_after_the_transfer_of_an_imported_meeting(server, ann, bob, room, tmp_path):
    team = team_with(server, meeting("t", ann, [room]), tmp_path)
    is_busy(ann, room, START)
    server.admin("account", "hand-over", team, bob, "--transfer")
    server.admin("account", "remove", team, "--yes")
    stays_busy(ann, room, START)

    # A change asks for a check, as the daily review does.
    calendars = [it for it in bob.members(bob.calendars) if it not in (bob.inbox, bob.outbox)]
    ((path, text),) = (found for it in calendars for found in bob.objects(it).items())
    bob.put(path, unfold(text).replace(START, LATER)).expect(204)
    is_busy(ann, room, LATER)

    server.admin("account", "remove", bob, "--yes")
    is_busy(ann, room)


def test_a_room_stays_booked_until_the_last_imported_copy_is_gone(server, ann, bob, room):
    cat = Person(server)
    # The booking follows the higher SEQUENCE, whose copy is deleted first.
    for host, sequence in (bob, 0), (cat, 1):
        server.admin("share", "add", host, ann, "--calendar", "default", "--access", "write")
        text = meeting("h", ann, [room], f"SEQUENCE:{sequence}")
        ann.webmail(f"collections/import?kind=calendar&id={host}/default", text).expect(200)
        host.sees_answers("h", room, "ACCEPTED")
    stays_busy(ann, room, START)
    cat.remove("h")
    stays_busy(ann, room, START)

    bob.remove("h")
    is_busy(ann, room)


def test_an_imported_copy_does_not_keep_the_room_of_a_canceled_meeting(server, ann, room, tmp_path):
    ann.save(meeting("m", ann, [room]))
    ann.sees_answers("m", room, "ACCEPTED")
    team_with(server, ann.read("m"), tmp_path)
    stays_busy(ann, room, START)
    ann.remove("m")
    is_busy(ann, room)
    stays_busy(ann, room)


def test_an_imported_copy_does_not_keep_the_room_of_a_deleted_calendar(server, ann, room, tmp_path):
    ann.request("MKCALENDAR", ann.calendars + "old/").expect(201)
    text = meeting("m", ann, [("PARTSTAT=ACCEPTED", room)])
    ann.import_file(text, "old")
    is_busy(ann, room, START)
    team_with(server, text, tmp_path)
    stays_busy(ann, room, START)

    ann.delete(ann.calendars + "old/").expect(204)
    is_busy(ann, room)
    stays_busy(ann, room)


def test_a_successor_moves_and_cancels_in_the_leavers_name(server, ann, bob, zoe, room):
    cat = Person(server)
    server.admin("account", "hand-over", ann, cat, "--access", "write")
    path = f"{cat.calendars}{ann}~default/m.ics"
    cat.put(path, cat.get(path).text.replace(START, LATER)).expect(204)
    bob.sees("m", LATER)
    is_busy(bob, room, *(it.replace("T09", "T14") for it in (START, SECOND, THIRD)))
    cat.delete(path, schedule_reply="F").expect(204)
    is_busy(bob, room)
    bob.sees("m", "STATUS:CANCELLED")
    mail = zoe.mail("Canceled: Planning")
    has(mail["From"], cat.address)
    has(calendar_of(mail), f'SENT-BY="mailto:{cat}":mailto:{ann}')


@pytest.mark.parametrize("options", [("--meetings", "pass"), ("--transfer",)], ids=["pass", "transfer"])
def test_meetings_pass_to_a_successor(server, ann, bob, zoe, room, options):
    cat = Person(server)
    server.admin("account", "hand-over", ann, cat, *options)
    mail = zoe.mail("Updated invitation: Planning")
    has(mail["From"], cat.address)
    has(calendar_of(mail), "METHOD:REQUEST", f"ORGANIZER:mailto:{cat}", "SEQUENCE:1", without=[ann.address])
    has(bob.read("m"), f":mailto:{cat}", "TRIGGER:-PT5M", without=[ann.address])
    server.admin("account", "remove", ann, "--yes")
    calendars = [it for it in cat.members(cat.calendars) if it not in (cat.inbox, cat.outbox)]
    ((path, text),) = (found for it in calendars for found in cat.objects(it).items())
    equal([parameters(unfold(text), it) for it in (bob, room)], [["ACCEPTED"]] * 2)
    equal(bob.busy(room), [START, SECOND, THIRD])
    bob.save(answered(bob.read("m"), bob, "TENTATIVE"))
    cat.mail("Tentative: Planning")
    cat.put(path, unfold(cat.get(path).text).replace("COUNT=3", "COUNT=2")).expect(204)
    is_busy(bob, room, START, SECOND)
    has(bob.sees("m", "COUNT=2"), without=["CANCELLED"])


def test_an_administrator_cancels_a_leavers_meetings(server, ann, bob, zoe, room):
    server.admin("account", "hand-over", ann, bob, "--meetings", "cancel")
    mail = zoe.mail("Canceled: Planning")
    has(mail["From"], ann.address)
    has(calendar_of(mail), "METHOD:CANCEL", "SEQUENCE:1")
    bob.sees("m", "STATUS:CANCELLED")
    is_busy(bob, room)


@pytest.mark.parametrize("way", ["undelete", "restore"])
def test_meetings_go_and_come_back_with_their_account(server, ann, bob, zoe, room, tmp_path, way):
    server.admin("backup", "create", "--to", tmp_path / "backup", "--account", ann)
    server.admin("account", "remove", ann, "--yes")
    is_busy(bob, room)
    bob.sees("m", "STATUS:CANCELLED")
    if way == "undelete":
        server.admin("undelete", ann, "--yes")
    else:
        server.admin("backup", "restore", "--from", tmp_path / "backup", "--account", ann, "--yes")
    is_busy(bob, room, START, SECOND, THIRD)
    wait_for("the meeting", lambda: "CANCELLED" not in bob.read("m"), 30)
    equal(parameters(bob.read("m"), bob), ["ACCEPTED"])
    equal(subjects(zoe), ["Invitation: Planning"])


def test_a_room_answers_a_meeting_in_its_own_calendar(server, ann, bob, room):
    for person, answer in (ann, "ACCEPTED"), (bob, "DECLINED"):
        server.admin("share", "add", room, person, "--calendar", "default", "--access", "write")
        path = f"{person.calendars}{room}~default/{answer}.ics"
        person.put(path, meeting(answer, person, [room])).expect(201)
        person.mail(f"{answer.title()}: Planning")
        equal(parameters(unfold(person.get(path).text), room), [answer])


def test_whole_days_lie_in_the_rooms_time_zone(server, ann, bob, room):
    code, _, errors = server.admin("account", "resource", room, "room", "--time-zone", "Atlantis", check=False)
    equal((code, "not a time zone" in errors), (2, True))
    server.admin("account", "resource", room, "room", "--time-zone", "America/Los_Angeles")
    equal(server.json("account", "show", room)["resource"]["time_zone"], "America/Los_Angeles")
    has(server.admin("config", "export"), 'booking_time_zone = "America/Los_Angeles"')
    # It is 16:00 on the day before in Los Angeles.
    ann.save(meeting("a", ann, [room], start="20900103T000000Z"))
    ann.sees_answers("a", room, "ACCEPTED")
    text = event("b", "All day", f"ORGANIZER:mailto:{bob}", f"ATTENDEE:mailto:{room}", start="20900103")
    bob.save(text.replace("DTSTART:", "DTSTART;VALUE=DATE:").replace("PT1H", "P1D"))
    bob.sees_answers("b", room, "ACCEPTED")
    equal(bob.busy(room), ["20900103T000000Z", "20900103T080000Z"])
