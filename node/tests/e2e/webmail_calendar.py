"""The webmail's calendar and tasks in headless Chromium, checked through CalDAV.

The browser is in Berlin, where the clocks change on 31 March 2030. In New York they change on 10 March.
Needs chromium, chromium-driver and `npm install --prefix target/clients axe-core`.
"""

import re

from calendar_support import (
    FORM,
    answers,
    begin_event,
    confirm,
    create_event,
    delete_event,
    edit_event,
    fill,
    open_event,
    save,
    show,
)
from davclient import DavClient, icalendar, task
from jmapclient import case, equal
from webmail_support import ESCAPE, Page, main

BERLIN, NEW_YORK = ";TZID=Europe/Berlin:", ";TZID=America/New_York:"
YEAR = 'start="20300101T000000Z" end="20310101T000000Z"'
REQUEST = """const base = document.querySelector('script[src*="main.js"]').src;
    return import(new URL('calendar/server.js', base))
        .then(server => server[arguments[0]](arguments[1], arguments[2])).catch(error => error.type)"""
BOX = "return document.querySelector(arguments[0]).getBoundingClientRect().toJSON()"


class Calendar(Page):
    def run(self, test):
        self.travel("Europe/Berlin")
        test(self)

    @property
    def dav(self):
        return DavClient(self.server.site, self.user.address)

    def travel(self, zone):
        self.devtools("Emulation.setTimezoneOverride", timezoneId=zone)

    def put(self, *items, name="a", calendar="default"):
        lines = [it for item in items for it in ("BEGIN:VEVENT", f"UID:{name}", *item, "END:VEVENT")]
        response = self.dav.put(f"{self.dav.calendars}{calendar}/{name}.ics", icalendar(*lines))
        assert response.status in (201, 204), response.text

    def stored(self, calendar="default"):
        """The content lines of all objects."""
        text = "".join(self.dav.objects(f"{self.dav.calendars}{calendar}/").values())
        return re.sub(r"\r?\n ", "", text).splitlines()

    def has(self, *lines, calendar="default"):
        self.wait("missing lines", lambda: [it for it in lines if it not in self.stored(calendar)], [])

    def occurrences(self):
        """Those of 2030 as CalDAV expands them: "MMDDThhmm title" in UTC."""
        data = f"<d:prop><c:calendar-data><c:expand {YEAR}/></c:calendar-data></d:prop>"
        query = data + '<c:filter><c:comp-filter name="VCALENDAR"/></c:filter>'
        found = self.dav.report(self.dav.calendar, "c:calendar-query", query).resources().values()
        events = [event for it in found for event in it["c:calendar-data"].text.split("BEGIN:VEVENT")[1:]]
        patterns = r"DTSTART.*:2030(\w{4,9})", r"SUMMARY:([^\r\n]*)"
        return sorted(" ".join(re.search(pattern, event)[1] for pattern in patterns) for event in events)

    def change(self, shown, date, scope=None, **values):
        edit_event(self, shown, date)
        fill(self, **values)
        save(self, scope)

    def request(self, method, path, **body):
        """The answer, or the type of the error."""
        return self.script(REQUEST, method, path, body)

    def target(self, name="a"):
        etag = self.dav.get(f"{self.dav.calendar}{name}.ics").headers["etag"].strip('"')
        return {"calendar": f"{self.user.address}/default", "name": f"{name}.ics", "etag": etag}

    def value(self, name):
        return self.script("return document.querySelector(arguments[0]).value", f"{FORM} [name={name}]")

    def point(self, day, hour):
        box = self.script(BOX, f'.calendar-column[data-day="{day}"]')
        return {"type": "pointerMove", "x": int(box["x"] + 30), "y": int(box["y"] + box["height"] * hour / 24)}

    def press(self, first, *moves):
        actions = [first, {"type": "pointerDown", "button": 0}, *moves, {"type": "pointerUp", "button": 0}]
        self.call("POST", "/actions", actions=[{"type": "pointer", "id": "mouse", "actions": actions}])


def item(title, start, *lines, zone=BERLIN, length="PT1H"):
    """`start` is "MMDDThhmm" or "MMDD" in 2030."""
    start = f"{zone}2030{start}00" if "T" in start else f";VALUE=DATE:2030{start}"
    return ["DTSTAMP:20260101T000000Z", f"SUMMARY:{title}", f"DTSTART{start}", f"DURATION:{length}", *lines]


@case
def an_event_is_created_dragged_moved_and_deleted(page):
    page.dav.request("MKCALENDAR", page.dav.calendars + "work/").expect(201)
    show(page, "week", "2030-03-05")
    page.press(page.point("2030-03-05", 10.6))
    page.shows(FORM)
    page.keys("<b>Plan</b>; A, B")
    fill(page, location="Өрөө 4", description="one\nEND:VEVENT", reminder=15)
    save(page)
    page.shows(".calendar-event", "<b>Plan</b>; A, B")
    page.has(r"SUMMARY:<b>Plan</b>\; A\, B", r"DESCRIPTION:one\nEND:VEVENT", "LOCATION:Өрөө 4", "TRIGGER:-PT15M")
    page.has(f"DTSTART{BERLIN}20300305T103000", f"DTEND{BERLIN}20300305T113000", "TZID:Europe/Berlin")
    page.press(page.point("2030-03-05", 10.85), *(page.point("2030-03-07", hour) for hour in (12, 13.8, 13.85)))
    page.has(f"DTSTART{BERLIN}20300307T133000", f"DTEND{BERLIN}20300307T143000")
    page.change("<b>", "2030-03-07", calendar=f"{page.user.address}/work", title="Work")
    page.has("SUMMARY:Work", "TRIGGER:-PT15M", calendar="work")
    equal(page.stored(), [])
    page.travel("Pacific/Auckland")
    open_event(page, "Work", "2030-03-08")
    page.shows(".calendar-details", "1:30")
    delete_event(page)
    equal(page.stored("work"), [])


@case
def all_day_events_keep_their_days_in_every_zone(page):
    begin_event(page, "Fair", "2030-03-30T09:00", "2030-04-01T10:00")
    page.click("[name=allDay]")
    save(page)
    page.has("DTSTART;VALUE=DATE:20300330", "DTEND;VALUE=DATE:20300402")
    for zone in "Europe/Berlin", "Pacific/Honolulu", "Asia/Ulaanbaatar":
        page.travel(zone)
        show(page, "agenda", "2030-03-25")
        equal([it.split(", ")[1] for it in page.texts(".calendar-agenda h3")], ["March 30", "March 31", "April 1"])
    show(page, "month", "2030-03-01")
    equal(page.texts(".calendar-event"), ["Fair", "Fair"])
    page.change("Fair", "2030-03-31", frequency="weekly", ending="until", until="2030-04-13")
    page.has("RRULE:FREQ=WEEKLY;UNTIL=20300413")
    page.change("Fair", "2030-04-06", "following", startDate="2030-04-07")
    equal(page.occurrences(), ["0330 Fair", "0407 Fair", "0414 Fair"])


@case
def a_new_series_has_the_browsers_zone_and_the_chosen_days(page):
    for zone, starts in ("UTC", ["0306T0200", "0311T0200"]), ("Asia/Calcutta", ["0305T2030", "0310T2030"]):
        page.travel(zone)
        begin_event(page, "A", "2030-03-04T02:00", "2030-03-04T03:00")
        fill(page, frequency="weekly", ending="count", count=2)
        page.click("[name=weekday][value='2']")
        # The arrow keys pass through Tuesday.
        fill(page, startDate="2030-03-05")
        fill(page, startDate="2030-03-06")
        save(page)
        equal(page.occurrences(), [f"{start} A" for start in starts])
        assert "DTSTART:20300306T020000" not in page.stored(), "a floating time"
        page.dav.delete(*page.dav.members(page.dav.calendar)).expect(204)


@case
def a_series_is_changed_in_part_and_whole_across_a_clock_change(page):
    begin_event(page, "A", "2030-03-12T10:00", "2030-03-12T11:00")
    fill(page, frequency="weekly", ending="count", count=6)
    save(page)
    equal(page.occurrences()[2:4], ["0326T0900 A", "0402T0800 A"])
    page.change("A", "2030-04-09", "this", title="Own")
    open_event(page, "A", "2030-03-19")
    delete_event(page, "this")
    page.change("A", "2030-04-02", "all", title="B", startDate="2030-04-03", startTime="12:00")
    equal(page.occurrences(), ["0313T1100 B", "0327T1100 B", "0403T1000 B", "0410T1000 Own", "0417T1000 B"])
    page.change("B", "2030-03-27", "following", title="C", startTime="08:00")
    equal(page.occurrences(), ["0313T1100 B", "0327T0700 C", "0403T0600 C", "0410T0600 Own", "0417T0600 C"])
    open_event(page, "Own", "2030-04-10")
    delete_event(page, "following")
    open_event(page, "B", "2030-03-13")
    delete_event(page, "this")
    equal(page.occurrences(), ["0327T0700 C", "0403T0600 C"])
    equal(len(page.dav.members(page.dav.calendar)), 1)
    page.change("C", "2030-04-03", "all", frequency="daily", interval=3, until="2030-04-06")
    equal(page.occurrences(), ["0328T0700 C", "0331T0600 C", "0403T0600 C", "0406T0600 C"])
    page.change("C", "2030-04-03", "all", frequency="never")
    equal(page.occurrences(), ["0403T0600 C"])


@case
def other_programs_rules_move_with_their_exceptions(page):
    """Each row moves all or the following events by giving the second one a new start."""
    show(page, "agenda", "2030-03-01")
    for start, rule, excluded, scope, moved, expected in [
        ("0312T1000", "MONTHLY;BYDAY=TU;BYSETPOS=2;COUNT=4", "0514", "all", "04-10T10:00", "0313T09 0410T08 0612T08"),
        ("0329T1000", "MONTHLY;BYDAY=-1FR;COUNT=3", "0531", "all", "04-25T10:00", "0328T09 0425T08"),
        ("0115T1000", "MONTHLY;BYMONTHDAY=15;COUNT=4", "0315", "all", "03-01T10:00", "0201T09 0301T09 0501T08"),
        ("0304T1000", "WEEKLY;BYDAY=MO,WE;COUNT=4", "0311", "all", "03-07T10:00", "0304T09 0307T09 0314T09"),
        ("0304T1000", "DAILY;UNTIL=20300307T090000Z", "0306", "all", "03-05T23:00", "0304T22 0305T22 0307T22"),
        ("0329T1000", "DAILY;UNTIL=20300401T080000Z", "0331", "all", "03-30", "0329 0330 0401"),
        ("0131T1000", "MONTHLY;BYMONTHDAY=-1;COUNT=4", "0331", "following", "02-28T12:00", "0131T09 0228T11 0430T10"),
        ("0131T1000", "MONTHLY;BYMONTHDAY=-1;COUNT=4", "0331", "all", "02-27T10:00", None),
        ("0330T0200", "DAILY;COUNT=4", "0401", "following", None, "0330T01 0331T01 0402T00"),
    ]:
        page.put(item("A", start, f"RRULE:FREQ={rule}", f"EXDATE{BERLIN}2030{excluded}{start[4:]}00"))
        found = page.request("get", "events", calendar=page.target()["calendar"], start="2030-01-01", end="2031-01-01")
        end = moved and (moved[:-2] + "30" if "T" in moved else "03-31")
        changes = {"period": {"start": f"2030-{moved}", "end": f"2030-{end}"}} if moved else {"title": "B"}
        before, target = page.stored(), found["items"][1]["target"]
        result = page.request("post", "event", target=target, scope=scope, changes=changes, spareName="b.ics")
        assert isinstance(result, dict) if expected else (result, page.stored()) == ("invalid", before), (rule, result)
        if expected:
            equal([it.split()[0][:7] for it in page.occurrences()], expected.split(), rule)
        page.dav.delete(page.dav.calendar + "b.ics")


@case
def an_edit_keeps_the_zone_and_what_the_form_does_not_know(page):
    alarm = ["BEGIN:VALARM", "ACTION:AUDIO", "TRIGGER;RELATED=END:-PT7M", "END:VALARM"]
    kept = ["RRULE:FREQ=WEEKLY;COUNT=2", "CATEGORIES:a,b", 'X-ROOM;X-WING="a;b":4', *alarm]
    page.put(item("Call", "0305T0900", "DESCRIPTION:old", "X-ALT-DESC:<p>old", *kept, zone=NEW_YORK))
    show(page, "agenda", "2030-03-01")
    equal([it[:4] for it in page.texts(".calendar-event time")], ["3:00", "2:00"])
    page.change("Call", "2030-03-12", "all", startTime="15:00", description="new", reminder=60)
    page.has(*kept, f"DTSTART{NEW_YORK}20300305T100000", "DESCRIPTION:new", "TRIGGER:-PT60M")
    assert "X-ALT-DESC:<p>old" not in page.stored()


@case
def a_concurrent_change_is_kept_and_so_is_typed_text(page):
    page.put(item("First", "0305T0900"))
    edit_event(page, "First", "2030-03-05")
    fill(page, title="Mine", description="Long notes")
    page.put(item("Theirs", "0305T0900", "LOCATION:Roof"))
    page.click("[data-action=save]")
    page.shows(f"{FORM} .notice", "Title: Theirs")
    page.audit("calendar-conflict")
    page.has("SUMMARY:Theirs")
    page.keys(ESCAPE)
    page.shows("dialog h2", "Discard")
    page.keys(ESCAPE)
    equal([page.value(it) for it in ("title", "location", "description")], ["Mine", "Roof", "Long notes"])
    save(page)
    page.has("SUMMARY:Mine", "LOCATION:Roof", "DESCRIPTION:Long notes")

    open_event(page, "Mine", "2030-03-05")
    page.put(item("Newer", "0305T0900"))
    page.click("[data-tool=trash]:is(dialog *)")
    confirm(page)
    page.shows(".calendar-event", "Newer")

    edit_event(page, "Newer", "2030-03-05")
    fill(page, title="Rescued")
    page.devtools("Network.enable")
    page.devtools("Network.setBlockedURLs", urls=["*/calendar/event?*"])
    page.click("[data-action=save]")
    page.shows(f"{FORM} .notice.bad")
    page.devtools("Network.setBlockedURLs", urls=[])
    page.dav.delete(page.dav.calendar + "a.ics").expect(204)
    page.click("[data-action=save]")
    page.shows(f"{FORM} .notice", "deleted")
    save(page)
    equal(page.occurrences(), ["0305T0800 Rescued"])

    page.put(item("Series", "0306T0900", "RRULE:FREQ=DAILY;COUNT=2"))
    edit_event(page, "Series", "2030-03-07")
    fill(page, title="Renamed")
    page.put(item("Series", "0306T1200", "RRULE:FREQ=DAILY;COUNT=2"))
    page.click("[data-action=save]")
    confirm(page, "all")
    page.shows(f"{FORM} .notice", "12:00")
    save(page, "all")
    equal(page.occurrences()[1:], ["0306T1100 Renamed", "0307T1100 Renamed"])


@case
def attendees_are_completed_checked_and_answer(page):
    guest, host = page.user, page.server.user()
    create_event(page, "Dentist", "2030-03-05T10:00", "2030-03-05T11:00")
    card = f"BEGIN:VCARD\r\nVERSION:3.0\r\nUID:g\r\nFN:Gerel Bat\r\nEMAIL:{guest.address}\r\nEND:VCARD\r\n"
    page.log_in(host)
    page.dav.put(page.dav.address_book + "g.vcf", card).expect(201)
    begin_event(page, "Review", "2030-03-05T10:30", "2030-03-05T11:30")
    page.type("[name=attendees]", "Gere")
    page.click(f"{FORM} [role=option]")
    page.shows(".calendar-availability .badge", "Busy")
    fill(page, startTime="11:00", frequency="weekly", ending="count", count=3)
    page.shows(".calendar-availability .badge", "Free")
    page.audit("calendar-attendees")
    save(page)

    page.log_in(guest)
    page.has("SUMMARY:Review")
    for date, answer, scope in ("2030-03-05", "ACCEPTED", "all"), ("2030-03-12", "DECLINED", "this"):
        open_event(page, "Review", date)
        page.audit("calendar-invited")
        page.click(f"[data-action={answer}]")
        confirm(page, scope)
        page.shows(".toast", answer.title())
    page.change("Review", "2030-03-05", "all", reminder=30)
    page.has("TRIGGER:-PT30M")

    page.log_in(host)
    page.wait("the replies", lambda: "DECLINED" in "".join(page.stored()), True)
    for date, answer in ("2030-03-05", "ACCEPTED"), ("2030-03-12", "DECLINED"):
        open_event(page, "Review", date)
        equal(answers(page), {guest.address: answer})
    page.change("Review", "2030-03-19", "following", startTime="15:00")
    open_event(page, "Review", "2030-03-19")
    equal(answers(page), {guest.address: "NEEDS-ACTION"})
    page.log_in(guest)
    page.wait("the split", lambda: page.occurrences()[2:], ["0312T1000 Review", "0319T1400 Review"])


@case
def bad_requests_and_strangers_change_nothing(page):
    page.put(item("A", "0305T0900"))
    page.put(item("Dense", "0305T0900", "RRULE:FREQ=MINUTELY;COUNT=2000"), name="dense")
    page.put(item("Secret", "0306T0900", "CLASS:PRIVATE"), name="secret")
    show(page, "month", "2030-03-01")
    equal(page.texts(".calendar-title"), ["A", "Secret"])
    page.shows(".calendar > .notice:not([hidden])")
    owner, target, before = page.user, page.target(), page.stored()
    for changes in (
        {"period": {"start": "2030-03-05T10:00", "end": "2030-03-05T09:00"}},
        {"period": {"start": "2030-02-30", "end": "2030-03-05"}},
        {"attendees": [{"email": f"{owner.address}\r\nX:y"}]},
        {"repeat": {"frequency": "secondly"}},
    ):
        equal(page.request("post", "event", target=target, changes=changes), "invalid", changes)
    equal(page.request("post", "event", target={**target, "occurrence": 2**53 - 1}, changes={}), "notFound")
    equal(page.request("post", "delete", target={**target, "etag": None}), "conflict")
    reader, stranger = page.server.user(), page.server.user()
    grant = {"kind": "calendar", "id": target["calendar"], "grantee": reader.address, "rights": "read"}
    page.request("post", "../collections/share", **grant)
    for user, titles, error in (stranger, [], "notFound"), (reader, ["A", "Busy"], "forbidden"):
        page.log_in(user)
        found = page.request("get", "events", calendar=target["calendar"], start="2030-03-01", end="2030-04-01")
        equal([it["title"] for it in found["items"]], titles)
        secret = page.request("get", "event", calendar=target["calendar"], name="secret.ics")
        assert secret == "notFound" if user is stranger else secret["values"]["title"] == "Busy", secret
        equal(page.request("post", "event", target=target, changes={"title": "B"}), error)
        equal(page.request("post", "delete", target=target), error)
    open_event(page, "A", "2030-03-05")
    equal(page.texts("dialog [data-tool=edit]"), [])
    page.log_in(owner)
    equal(page.stored(), before)


@case
def a_task_is_added_edited_completed_and_deleted(page):
    page.open_app("tasks")
    page.type("[name=task]", "Pay rent\n")
    page.click("[data-group=undated] .task-open")
    fill(page, dueDate="2020-03-05", priority=1)
    save(page)
    page.has("BEGIN:VTODO", "SUMMARY:Pay rent", "DUE;VALUE=DATE:20200305", "PRIORITY:1")
    page.click("[data-group=overdue] input")
    page.has("STATUS:COMPLETED", "PERCENT-COMPLETE:100")
    page.lacks(".task")
    page.click("[data-action=show-done]")
    page.click("[data-group=done] input")
    page.has("STATUS:NEEDS-ACTION")
    page.click("[data-group=overdue] [data-tool=trash]")
    confirm(page)
    page.lacks(".task")
    equal(page.stored(), [])


@case
def a_recurring_task_goes_on_after_it_is_completed(page):
    path, dates = page.dav.calendar + "t.ics", [f"DTSTART{BERLIN}20300326T080000", f"DUE{BERLIN}20300326T090000"]
    page.dav.put(path, task("t", "Water", *dates, "RRULE:FREQ=WEEKLY;COUNT=2", "PRIORITY:3")).expect(201)
    page.open_app("tasks")
    page.click(".task-open")
    fill(page, title="Plants")
    save(page)
    page.has(*dates, "SUMMARY:Plants", "RRULE:FREQ=WEEKLY;COUNT=2", "PRIORITY:3")
    page.click(".task [aria-label='Done: Plants']")
    page.shows(".task time", "Apr 2")
    page.has(f"DUE{BERLIN}20300402T090000", "RRULE:FREQ=WEEKLY;COUNT=1", "STATUS:NEEDS-ACTION")
    page.click(".task input")
    page.has("STATUS:COMPLETED")

    first = ["END:VTODO", "BEGIN:VTODO", "UID:t", f"RECURRENCE-ID{BERLIN}20300326T080000", *dates, "STATUS:COMPLETED"]
    page.dav.put(path, task("t", "Water", *dates, "RRULE:FREQ=WEEKLY", *first)).expect(204)
    page.reload()
    page.click(".task input")
    page.shows(".task time", "Apr 9")
    page.has(*first, f"RECURRENCE-ID{BERLIN}20300402T080000", "RRULE:FREQ=WEEKLY")


def add_samples(page):
    page.dav.request("MKCALENDAR", page.dav.calendars + "Team/").expect(201)
    samples = [
        item("Stand-up", "0304T0900", "RRULE:FREQ=WEEKLY;BYDAY=MO,WE,FR", length="PT15M"),
        item("Budget review", "0312T1000", "LOCATION:Room 4", "DESCRIPTION:See https://example.net/", length="PT2H"),
        item("Interview", "0312T1100", length="PT90M"),
        item("Trade fair", "0314", length="P5D"),
        item("Lunch with Saraa", "0314T1230", "LOCATION:Noodle bar"),
        item("Server move", "0315T2200", length="PT4H"),
        item("Office closed", "0308", length="P1D"),
        *(item("Customer call", f"0321T{hour}00") for hour in range(10, 16)),
    ]
    for number, sample in enumerate(samples):
        page.put(sample, name=f"e{number}", calendar=["default", "Team"][number % 2])
    for name, *lines in [
        ("a", "Send the annual report", "DUE;VALUE=DATE:20200305", "PRIORITY:1", "DESCRIPTION:With chapter two"),
        ("b", "Water the plants", "DTSTART:20900305T080000Z", "RRULE:FREQ=WEEKLY"),
        ("c", "Order chairs", "PRIORITY:9"),
    ]:
        page.dav.put(f"{page.dav.calendar}{name}.ics", task(name, *lines)).expect(201)


@case
def views_place_events_and_follow_keys_and_searches(page):
    add_samples(page)
    show(page, "month", "2030-03-12")
    page.click("[data-agenda='2030-03-21']")
    page.wait("a full day", lambda: len(page.texts("[data-date='2030-03-21'] li")), 6)
    page.keys("wk")
    page.shows("[aria-busy=false] .timed", "Budget")
    left, right = (page.script(BOX, f"[title^={title}]") for title in ("Budget", "Interview"))
    assert left["right"] <= right["left"] and left["top"] < right["top"] < left["bottom"], (left, right)
    equal(len(page.texts(".timed[title^=Server]")), 2)
    page.click(".collection[data-id$=Team] input")
    page.lacks("[title^=Budget]")
    page.type("#search", "NOODLE\n")
    page.wait("the results", lambda: page.texts(".listed .calendar-title"), ["Lunch with Saraa"])


@case
def each_look_is_accessible(page):
    add_samples(page)
    for width, theme, language in (1280, "light", "en"), (1280, "dark", "mn"), (360, "light", "ru"):
        page.look(width, theme, language)
        for view in "month", "week", "agenda":
            show(page, view, "2030-03-12")
            page.audit(f"calendar-{view}-{language}")
        page.click("[title^=Budget]")
        page.shows(".calendar-details a", "example.net")
        page.audit(f"calendar-event-{language}")
        page.click("dialog [data-tool=edit]")
        fill(page, frequency="monthly", monthly="weekday")
        page.audit(f"calendar-form-{language}")
        assert "⟦" not in page.texts("dialog")[0]
        page.keys(ESCAPE)
        confirm(page)
        page.lacks(FORM)
        page.open_app("tasks")
        page.shows(".task")
        page.audit(f"tasks-{language}")
        page.click(".task-open")
        page.shows(FORM)
        page.audit(f"task-form-{language}")


if __name__ == "__main__":
    main(__doc__, Calendar)
