"""Scheduling by CalDAV and by mail, on one node. Another domain of the node stands for an outside server."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta
from functools import partial

import pytest
from harness.davclient import NS, event, icalendar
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
    imip,
    meeting,
    parameters,
    verdict,
    with_lines,
    with_override,
)

OTHER, OLGA, MALLORY = "other.test", "olga@outside.test", "mallory@outside.test"
ALARM = ("BEGIN:VALARM", "ACTION:DISPLAY", "DESCRIPTION:Go", "TRIGGER:-PT5M", "END:VALARM")
WEEKLY, SECOND, THIRD, FOURTH = "RRULE:FREQ=WEEKLY;COUNT=6", "20900109T090000Z", "20900116T090000Z", "20900123T090000Z"
STATUS = "SCHEDULE-STATUS"


def people(server, count):
    return [Person(server) for _ in range(count)]


def mailed(person, sender, method, calendar, path=None, **fields):
    return verdict(person.site, lambda: person.user.deliver(imip(sender, method, calendar, **fields), path or sender))


def card(person, action, mail, **form):
    """Calls a route of the webmail's invitation card."""
    header = (
        mail.as_bytes(policy=mail.policy.clone(linesep="\r\n", refold_source="none")).split(b"\r\n\r\n")[0].decode()
    )
    form |= {"mail": {"header": header + "\r\n", "calendar": calendar_of(mail), "isJunk": False}, "zones": []}
    return person.user.browser().http("POST", f"/mail/api/invitation/{action}", json.dumps(form)).expect(200).json()


pytestmark = pytest.mark.site(nodes=1, users=1, outside=True)


@pytest.fixture(scope="module", autouse=True)
def other_domain(server):
    server.admin("domain", "add", OTHER)


def test_colleagues_invite_answer_move_and_cancel(server):
    ann, bob, cat = people(server, 3)
    created = ann.save(meeting("a", ann, [bob, cat], "LOCATION:Зал 1", *ALARM))
    assert "ETag" not in created.headers and created.headers["Schedule-Tag"], created.headers
    has(bob.sees("a"), "LOCATION:Зал 1", without=["VALARM", STATUS, "METHOD"])
    ann.sees_answers("a", bob, "1.2", name=STATUS)
    has(bob.mail("Invitation: Planning").get_body().get_content(), "2090-01-02 09:00 UTC to 2090-01-02 10:00", "Зал 1")
    has("".join(bob.objects(bob.inbox).values()), "METHOD:REQUEST")

    bob.save(with_lines(answered(bob.read("a"), bob, "ACCEPTED"), "SEQUENCE:7", *ALARM))
    ann.sees_answers("a", bob, "ACCEPTED")
    cat.sees_answers("a", bob, "ACCEPTED")
    has(calendar_of(ann.mail("Accepted: Planning")), "METHOD:REPLY", without=["VALARM", "SEQUENCE:7", cat.address])

    # The organizer's client has not seen the answer.
    tag = {"if_schedule_tag_match": created.headers["Schedule-Tag"]}
    ann.save(meeting("a", ann, [bob, cat], title="Budget"), **tag)
    ann.put(ann.find("a")[0], meeting("a", ann, [bob]), **tag).expect(412)
    equal([parameters(it.sees("a", "Budget"), bob) for it in (ann, bob)], [["ACCEPTED"]] * 2)

    ann.save(ann.read("a").replace(START, LATER))
    has(bob.sees("a", LATER), "SEQUENCE:1", "VALARM")
    equal([parameters(it.read("a"), bob) for it in (ann, bob)], [["NEEDS-ACTION"]] * 2)

    ann.save(meeting("a", ann, [bob], title="Budget", start=LATER))
    cat.sees("a", "STATUS:CANCELLED")
    has(bob.sees("a", "SEQUENCE:2"), without=[cat.address, "CANCELLED"])
    ann.remove("a")
    bob.sees("a", "STATUS:CANCELLED")
    has(calendar_of(bob.mail("Canceled: Budget")), "METHOD:CANCEL", "SEQUENCE:3")
    wait_for("the fourth mail", lambda: len(bob.mails()) == 4)

    ann.save(meeting("a", ann, [bob], title="Again"))
    has(bob.sees("a", "Again"), without=["CANCELLED"])


def test_single_occurrences(server):
    ann, bob, cat = people(server, 3)
    ann.save(meeting("s", ann, [bob], WEEKLY))
    bob.save(with_lines(answered(bob.sees("s"), bob, "ACCEPTED"), f"EXDATE:{SECOND}"))
    ann.sees_answers("s", bob, "ACCEPTED", "DECLINED")

    moved = meeting("s", ann, [("PARTSTAT=ACCEPTED", bob), cat], f"RECURRENCE-ID:{THIRD}", start="20900116T150000Z")
    ann.save(with_override(ann.read("s"), moved))
    has(cat.sees("s"), f"RECURRENCE-ID:{THIRD}", without=["RRULE"])
    has(calendar_of(bob.mail("Updated invitation: Planning")), f"RECURRENCE-ID:{THIRD}", without=["RRULE"])
    bob.sees_answers("s", bob, "ACCEPTED", "DECLINED", "NEEDS-ACTION")

    ann.save(with_lines(ann.read("s"), f"EXDATE:{FOURTH}"))
    has(calendar_of(bob.mail("Canceled: Planning")), f"RECURRENCE-ID:{FOURTH}", without=["RRULE"])
    bob.sees("s", f"EXDATE:{FOURTH}")
    ann.save(ann.read("s").replace("COUNT=6", "COUNT=5"))
    equal(parameters(bob.sees("s", "COUNT=5"), bob), ["ACCEPTED", "DECLINED", "NEEDS-ACTION"])
    wait_for("the mail", lambda: len(cat.mails()) == 1)


def test_clients_decide_what_is_sent(server):
    ann, bob, cat, dan = people(server, 4)
    own = meeting("own", ann, [("SCHEDULE-AGENT=CLIENT", bob), ("SCHEDULE-AGENT=NONE", cat)])
    assert ann.save(own).headers["ETag"]
    equal(ann.get(ann.find("own")[0]).text, own)
    ann.save(meeting("old", ann, [("PARTSTAT=ACCEPTED", bob)], start="20200101T090000Z", title="Old"))
    ann.save(meeting("c", ann, [bob, cat, ("PARTSTAT=ACCEPTED", dan)]))
    equal([parameters(it.sees("c"), it) for it in (bob, cat, dan)], [["NEEDS-ACTION"]] * 3)
    bob.remove("c", schedule_reply="F")
    cat.remove("c")
    ann.sees_answers("c", cat, "DECLINED")
    equal((parameters(ann.read("c"), bob), bob.members(bob.calendar)), (["NEEDS-ACTION"], []))
    ann.save(ann.read("c").replace(f":mailto:{bob}", f";SCHEDULE-FORCE-SEND=REQUEST:mailto:{bob}"))
    bob.mail("Updated invitation: Planning")
    has(bob.sees("c") + ann.read("c"), without=["FORCE-SEND"])
    wait_for("the mails", lambda: [len(it.mails()) for it in (bob, dan)] == [2, 1])


def test_an_uploaded_meeting_is_not_sent_again(server):
    ann, bob = people(server, 2)
    created, modified = "CREATED:20200101T090000Z", "LAST-MODIFIED:20200101T090000Z"
    accepted = [("PARTSTAT=ACCEPTED", bob)]
    ann.save(meeting("unchanged", ann, [bob], modified))
    ann.save(meeting("answered", ann, accepted, created))
    ann.save(meeting("asked", ann, [bob]), schedule_reply="F")
    ann.save(meeting("asked", ann, [bob], start=LATER), schedule_reply="F")
    bob.save(meeting("unchanged", ann, accepted, modified))
    bob.save(meeting("asked", ann, accepted), schedule_reply="F")
    bob.save(meeting("answered", ann, accepted, created).replace("ORGANIZER:", f"ORGANIZER;{STATUS}=1.2:"))
    # An old event that gets attendees is news, and so is a deletion that is undone.
    ann.save(event("own", "Own", created, modified, start=START))
    ann.save(meeting("own", ann, [bob], created, modified, title="Own"))
    bob.mail("Invitation: Own")
    ann.remove("own")
    bob.mail("Canceled: Own")
    ann.save(meeting("own", ann, [bob], created, modified, "SEQUENCE:2", title="Again"))
    bob.mail("Invitation: Again")
    equal((len(bob.mails()), ann.mails(), parameters(ann.read("asked"), bob, STATUS)), (3, [], [None]))


def test_a_copy_of_an_old_meeting_invites_its_attendees(server):
    ann, bob = people(server, 2)
    old, now = "20200101T090000Z", time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    # A copy, or the rest of a series that was split, has a new UID but keeps the answers and one of the dates.
    for title, created, modified in [("Split", old, now), ("Copy", now, old)]:
        dates = f"CREATED:{created}", f"LAST-MODIFIED:{modified}"
        ann.save(meeting(title, ann, [("PARTSTAT=ACCEPTED", bob)], *dates, title=title))
        bob.mail(f"Invitation: {title}")


def test_a_copy_with_only_old_dates_invites_at_its_first_change(server):
    ann, bob = people(server, 2)
    dates = "CREATED:20200101T090000Z", "LAST-MODIFIED:20200101T090000Z"
    ann.save(meeting("copy", ann, [bob], *dates))
    ann.save(meeting("copy", ann, [bob], *dates, start=LATER))
    bob.sees("copy", LATER)
    wait_for("the mail", lambda: len(bob.mails()) == 1)


def test_every_cancellation_can_be_undone(server):
    ann, bob = people(server, 2)
    old = meeting("old", ann, [bob], "LAST-MODIFIED:20200101T090000Z", title="Old")
    ann.save(old)
    ann.remove("old")
    bob.mail("Canceled: Old")
    for number in range(25):
        ann.save(event(f"e{number}"))
        ann.remove(f"e{number}")
    ann.save(old.replace("SUMMARY", "SEQUENCE:2\r\nSUMMARY"))
    bob.mail("Invitation: Old")


def test_a_repeated_upload_invites_nobody(server):
    ann, bob = people(server, 2)
    for _ in range(2):
        ann.request("MKCALENDAR", f"{ann.calendars}upload/").expect(201)
        ann.put(f"{ann.calendars}upload/m.ics", meeting("m", ann, [bob], "LAST-MODIFIED:20200101T090000Z")).expect(201)
        ann.delete(f"{ann.calendars}upload/").expect(204)
    ann.save(meeting("new", ann, [bob], title="New"))
    bob.mail("Invitation: New")
    equal(len(bob.mails()), 1)


def test_a_late_answer_to_an_old_invitation_is_sent(server):
    ann, bob = people(server, 2)
    text = meeting("late", ann, [("PARTSTAT=ACCEPTED", bob)], "LAST-MODIFIED:20200101T090000Z", title="Late")
    bob.save(text.replace("DTSTAMP:20260101T000000Z", time.strftime("DTSTAMP:%Y%m%dT%H%M%SZ", time.gmtime())))
    ann.mail("Accepted: Late")


def test_aliases_are_their_accounts(server):
    ann, bob = people(server, 2)
    chief, robert = f"chief@{DOMAIN}", f"Robert@{DOMAIN}"
    server.admin("alias", "set", chief, ann)
    server.admin("alias", "set", robert.lower(), bob)
    ann.save(meeting("l", chief, [ann, robert]))
    bob.save(answered(bob.sees("l"), robert, "TENTATIVE"))
    ann.sees_answers("l", robert, "TENTATIVE")
    equal(ann.mail("Tentative: Planning")["From"], robert.lower())
    equal(len(ann.mails()), 1)


def test_simultaneous_answers_to_a_large_event_all_count(server):
    ann, *guests = people(server, 6)
    ann.save(meeting("big", ann, guests, "DESCRIPTION:" + "agenda " * 12_000))
    texts = [answered(guest.sees("big"), guest, "ACCEPTED") for guest in guests]
    with ThreadPoolExecutor(len(guests)) as pool:
        list(pool.map(Person.save, guests, texts))
    for guest in guests:
        ann.sees_answers("big", guest, "ACCEPTED")


def test_another_tenant_gets_only_mail(server):
    ann, zoe = Person(server), Person(server, domain=OTHER)
    ann.save(meeting("t", ann, [zoe], WEEKLY))
    ann.sees_answers("t", zoe, "1.1", name=STATUS)
    invitation = zoe.mail("Invitation: Planning")
    equal(card(zoe, "describe", invitation)["state"], "new")
    equal(zoe.members(zoe.calendar) + zoe.members(zoe.inbox), [])
    card(zoe, "apply", invitation, response="ACCEPTED")
    ann.sees_answers("t", zoe, "ACCEPTED")
    # This raises the SEQUENCE of the series, of which the attendee does not hear.
    ann.save(with_lines(ann.read("t"), f"EXDATE:{SECOND}"))
    has(zoe.sees("t", "STATUS:CANCELLED"), f"RECURRENCE-ID:{SECOND}")
    card(zoe, "apply", invitation, response="DECLINED")
    ann.sees_answers("t", zoe, "DECLINED")


def test_failures_are_reported(server):
    ann, bob = people(server, 2)
    ann.save(meeting("f", ann, [f"nobody@{DOMAIN}", bob], title="One\\nBcc: x"))
    ann.sees_answers("f", f"nobody@{DOMAIN}", "3.7", name=STATUS)
    has(ann.mail("Not delivered: One Bcc: x").get_content(), f"nobody@{DOMAIN}: No such user")
    equal(bob.mail("Invitation: One Bcc: x")["Bcc"], None)
    server.admin("account", "restrict", ann, "--no-send")
    ann.save(meeting("g", ann, [bob]))
    ann.sees_answers("g", bob, "3.8", name=STATUS)
    equal(bob.read("g"), "")


def test_colleagues_cannot_forge(server):
    ann, bob, eve = people(server, 3)
    ann.save(meeting("real", ann, [bob]))
    ann.sees_answers("real", bob, "1.2", name=STATUS)
    before = [it.objects(it.calendar) for it in (ann, bob)]
    eve.save(meeting("fake", ann, [bob]))
    eve.save(meeting("real", ann, [("PARTSTAT=DECLINED", bob), ("PARTSTAT=ACCEPTED", eve)]))
    # Whether someone joins who was not invited is the organizer's decision.
    equal(
        [card(ann, "describe", ann.mail("Accepted: Planning"))[it] for it in ("state", "isUnverified")],
        ["pending", True],
    )
    eve.remove("real", schedule_reply="F")
    eve.save(meeting("real", eve, [ann, bob], "SEQUENCE:9", start=LATER))
    for victim in ann, bob:
        eve.sees_answers("real", victim, "3.8", name=STATUS)

    cancel = meeting("real", ann, [bob], "SEQUENCE:9")
    equal(mailed(bob, ann.address, "CANCEL", cancel), "unauthenticated")
    server.admin("setting", "set", "submission.check_from", "off")
    with server.site.submission(1, eve.address) as client:
        for author, wanted in (eve, "forged"), (ann, "unauthenticated"):
            send = partial(client.sendmail, eve.address, bob.address, imip(author, "CANCEL", cancel))
            equal(verdict(server.site, send), wanted)
    server.admin("setting", "set", "submission.check_from", "on")

    attendee_change = "allowed-attendee-scheduling-object-change"
    second = meeting("real", eve, [bob], f"RECURRENCE-ID:{SECOND}", start=SECOND)
    for person, text, condition in (
        (bob, meeting("real", ann, [bob], start=LATER), attendee_change),
        (bob, meeting("real", bob, [ann]), attendee_change),
        (ann, meeting("real", eve, [bob]), "allowed-organizer-scheduling-object-change"),
        (ann, with_override(meeting("real", ann, [bob], WEEKLY), second), "same-organizer-in-all-components"),
        (ann, meeting("real", ann, [f"guest{it}@{DOMAIN}" for it in range(1001)]), "max-attendees-per-instance"),
    ):
        equal(person.put(person.find("real")[0], text).expect(403).condition(), f"c:{condition}")
    ann.request("MKCALENDAR", ann.calendars + "second/").expect(201)
    other = ann.read("real").replace(START, LATER)
    equal(ann.put(ann.calendars + "second/x.ics", other).condition(), "c:unique-scheduling-object-resource")
    equal([it.objects(it.calendar) for it in (ann, bob)], before)


def test_too_many_occurrences_are_refused(server):
    ann, bob = people(server, 2)
    ann.save(meeting("x", ann, [bob], "RRULE:FREQ=DAILY"))
    days = ",".join(f"{date(2090, 1, 3) + timedelta(it):%Y%m%d}T090000Z" for it in range(3000))
    equal(ann.put(ann.find("x")[0], with_lines(ann.read("x"), f"EXDATE:{days}")).condition(), "c:max-instances")


def test_only_the_organizers_mail_changes_an_event(server):
    bob = Person(server)
    first, update = meeting("m", OLGA, [bob], "SEQUENCE:1"), meeting("m", OLGA, [bob], "SEQUENCE:2", start=LATER)
    equal((mailed(bob, OLGA, "REQUEST", first), bob.read("m")), ("unknown", ""))
    bob.save(first)
    script = server.site.dir / "junk.sieve"
    script.write_text('require "fileinto"; if header :is "Subject" "Spam" { fileinto "Junk"; }')
    server.admin("sieve", "put", "main", script, "--account", bob, "--activate")
    bob.user.append(f"Return-Path: <{OLGA}>\r\n".encode() + imip(OLGA, "CANCEL", update))
    for method in "REQUEST", "CANCEL":
        equal(mailed(bob, MALLORY, method, update), "forged")
        equal(mailed(bob, MALLORY, method, update.replace(OLGA, MALLORY)), "forged")
        equal(
            mailed(bob, OLGA, method, update, path="x@elsewhere.test", Authentication_Results="gw; dmarc=pass"),
            "unauthenticated",
        )
        equal(mailed(bob, OLGA, method, update, Authentication_Results="gw; dmarc=fail"), "unauthenticated")
        equal(mailed(bob, OLGA, method, update, Subject="Spam"), "junk")
        equal(mailed(bob, OLGA, method, update.replace("SEQUENCE:2", "SEQUENCE:0")), "stale")
    has(
        mailed(bob, OLGA, "REQUEST", update.replace(f"DTSTART:{LATER}", "DTSTART;TZID=Nowhere:20900102T090000")),
        "time zone",
    )
    equal((bob.read("m"), bob.members(bob.inbox)), (first, []))
    equal(mailed(bob, OLGA, "REQUEST", with_lines(update, *ALARM)), "applied")
    has(bob.read("m"), LATER, without=["VALARM"])
    equal(mailed(bob, OLGA, "CANCEL", update.replace("DTSTAMP:2026", "DTSTAMP:2027")), "applied")
    equal(mailed(bob, OLGA, "REQUEST", update), "stale")
    has(bob.read("m"), "STATUS:CANCELLED")


def test_an_outsiders_occurrences_outlast_an_update_of_the_series(server):
    """Modelled on Exchange, which names a whole day by its local midnight."""
    bob = Person(server)
    series = meeting("d", OLGA, [bob], WEEKLY).replace(f":{START}", ";VALUE=DATE:20900102").replace("PT1H", "P1D")
    bob.save(series)
    day = series.replace(WEEKLY, "RECURRENCE-ID;TZID=W. Europe Standard Time:20900109T000000\r\nSEQUENCE:1")
    equal(mailed(bob, OLGA, "CANCEL", day), "applied")
    equal(mailed(bob, OLGA, "REQUEST", series.replace("Planning", "Renamed")), "applied")
    has(bob.read("d"), "Renamed", "RECURRENCE-ID;VALUE=DATE:20900109", "STATUS:CANCELLED")


def test_only_the_attendees_mail_changes_an_answer(server):
    ann = Person(server)
    stored = meeting("r", ann, [("SCHEDULE-AGENT=CLIENT", it) for it in (OLGA, "oleg@outside.test")], "SEQUENCE:1")
    ann.save(stored)
    reply = meeting(
        "r", ann, [("PARTSTAT=ACCEPTED", it) for it in (OLGA, "oleg@outside.test")], "SEQUENCE:1", start=LATER
    )
    equal(mailed(ann, MALLORY, "REPLY", reply), "forged")
    equal(mailed(ann, MALLORY, "REPLY", reply.replace(OLGA, MALLORY)), "uninvited")
    equal(mailed(ann, OLGA, "REQUEST", reply), "forged")
    equal(mailed(ann, OLGA, "REPLY", reply.replace("SEQUENCE:1", "SEQUENCE:0")), "stale")
    equal(ann.read("r"), stored)
    equal(mailed(ann, OLGA, "REPLY", reply), "applied")
    equal(
        mailed(ann, OLGA, "REPLY", answered(reply, OLGA, "DECLINED").replace("DTSTAMP:2026", "DTSTAMP:2025")), "stale"
    )
    equal([parameters(ann.sees("r", START), it) for it in (OLGA, "oleg@outside.test")], [["ACCEPTED"], [None]])


def offered(person, sender, method, calendar):
    """Delivers a mail that changes nothing by itself. Returns it, and its card's state and warning."""
    subject, before = f"Mail {len(person.mails())}", person.objects(person.calendar)
    mailed(person, sender, method, calendar, Subject=subject)
    equal(person.objects(person.calendar), before)
    mail = person.mail(subject)
    shown = card(person, "describe", mail)
    return mail, (shown["state"], shown["isUnverified"])


def test_the_card_offers_what_a_service_sends_for_an_outsider(server):
    (ann, bob), service = people(server, 2), "noreply@service.test"

    def take(method, calendar, state="pending"):
        mail, shown = offered(bob, service, method, calendar)
        equal(shown, (state, True))
        equal(card(bob, "apply", mail)["state"], "current")

    take("REQUEST", meeting("v", OLGA, [bob]), "new")
    update = meeting("v", OLGA, [bob], "SEQUENCE:1", start=LATER)
    claimed = update.replace("ORGANIZER", f'ORGANIZER;SENT-BY="mailto:{MALLORY}"')
    for method, result in ("REQUEST", LATER), ("CANCEL", "STATUS:CANCELLED"):
        equal(offered(bob, MALLORY, method, claimed)[1], ("forged", False))
        take(method, update)
        has(bob.read("v"), result)

    shared = meeting("g", "team@group.calendar.google.com", [bob])
    bob.save(shared)
    take("CANCEL", shared)

    bob.save(meeting("w", bob, [("SCHEDULE-AGENT=CLIENT", it) for it in (OLGA, ann)]))
    take("REPLY", meeting("w", bob, [("PARTSTAT=ACCEPTED", OLGA)]))
    equal(parameters(bob.read("w"), OLGA), ["ACCEPTED"])
    equal(offered(bob, service, "REPLY", meeting("w", bob, [("PARTSTAT=ACCEPTED", ann)]))[1], ("forged", False))


def test_the_card_adds_no_meeting_that_sends_in_the_users_name(server):
    bob, zoe = Person(server), Person(server, domain=OTHER)
    card(bob, "apply", offered(bob, MALLORY, "PUBLISH", meeting("p", bob, [zoe], title="Spam"))[0])
    bob.remove("p")
    # Messages about one UID keep their order.
    bob.save(meeting("p", bob, [zoe]))
    zoe.mail("Invitation: Planning")
    equal([it["Subject"] for it in zoe.mails()], ["Invitation: Planning"])


def test_the_inbox_keeps_the_newest_messages(server):
    bob = Person(server)
    bob.save(meeting("i", OLGA, [bob]))
    equal(mailed(bob, OLGA, "REQUEST", meeting("i", OLGA, [bob])), "applied")
    (oldest,) = bob.members(bob.inbox)
    with server.site.smtp(1) as client:
        for number in range(200):
            request = meeting("i", OLGA, [bob]).replace("PRODID:", f"PRODID:{number}")
            client.sendmail(OLGA, bob.address, imip(OLGA, "REQUEST", request))
    wait_for("the removal", lambda: bob.get(oldest).status == 404)
    equal(len(bob.members(bob.inbox)), 200)


def test_free_busy_stays_inside_the_tenant(server):
    (ann, bob), zoe = people(server, 2), Person(server, domain=OTHER)
    bob.save(event("busy", "Secret", "CLASS:PRIVATE", start=START))
    bob.save(event("free", "Secret", "TRANSP:TRANSPARENT", start=SECOND))
    ann.save(meeting("open", ann, [bob], start=LATER))
    ann.save(meeting("no", ann, [bob], start=THIRD))
    bob.sees("open")
    bob.save(answered(bob.sees("no"), bob, "DECLINED"))

    def post(organizer, end="20900201T000000Z"):
        lines = [f"ORGANIZER:mailto:{organizer}", *(f"ATTENDEE:mailto:{it}" for it in (bob, zoe, f"nobody@{OTHER}"))]
        body = icalendar(
            "METHOD:REQUEST", "BEGIN:VFREEBUSY", "UID:q", f"DTSTART:{START}", f"DTEND:{end}", *lines, "END:VFREEBUSY"
        )
        return ann.request("POST", ann.outbox, body, content_type="text/calendar")

    responses = post(ann).expect(200).xml()
    equal([it.findtext("c:request-status", "", NS)[:3] for it in responses], ["2.0", "3.7", "3.7"])
    (data,) = responses.findall(".//c:calendar-data", NS)
    has(data.text, f"{START}/", f"BUSY-TENTATIVE:{LATER}/", without=["Secret", SECOND, THIRD])
    equal([post(bob).condition(), post(ann, START).condition()], ["c:valid-organizer", "c:valid-scheduling-message"])
