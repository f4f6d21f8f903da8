"""Queries, multigets, synchronisation and busy time."""

from harness.davclient import NS, card, event, icalendar, prop, task
from harness.jmapclient import equal

from groupware.dav.support import JANUARY, multiget, new_user, query, refused


def found(response):
    return sorted(path.rsplit("/", 1)[1] for path in response.resources())


def test_calendar_queries_filter_and_expand(site):
    user = new_user(site)
    objects = {
        "once": event("once", "Lunch", "LOCATION;LANGUAGE=en:Canteen"),
        "weekly": event("weekly", "Review", "RRULE:FREQ=WEEKLY", start="20200106T120000Z"),
        "later": event("later", "Lunch", start="20310101T090000Z"),
        "task": task("task"),
    }
    for name, body in objects.items():
        user.put(user.calendar + name, body).expect(201)
    month, summary = (
        f"<c:time-range {JANUARY}/>",
        '<c:prop-filter name="SUMMARY"><c:text-match {}>lunch</c:text-match></c:prop-filter>',
    )
    for rule, wanted in {
        month: ["once", "weekly"],
        month + summary.format(""): ["once"],
        summary.format('negate-condition="yes"'): ["weekly"],
        summary.format('collation="i;octet"'): [],
        '<c:prop-filter name="RRULE"><c:is-not-defined/></c:prop-filter>': ["later", "once"],
        '<c:prop-filter name="LOCATION"><c:param-filter name="LANGUAGE"/></c:prop-filter>': ["once"],
    }.items():
        equal(found(query(user, rule)), wanted, rule)
    equal(found(query(user, component="VTODO")), ["task"])
    refused(query(user, summary.format('collation="i;other"')), "c:supported-collation")
    refused(query(user, '<c:time-range start="soon"/>'), "c:valid-filter")
    refused(query(user, path=user.address_book), "d:supported-report")
    text = query(user, month, f"<c:calendar-data><c:expand {JANUARY}/></c:calendar-data>").text
    equal((text.count("SUMMARY:Review"), text.count("RRULE")), (4, 0))
    part = '<c:comp name="VCALENDAR"><c:comp name="VEVENT"><c:prop name="UID"/></c:comp></c:comp>'
    text = query(user, month, f"<c:calendar-data>{part}</c:calendar-data>").text
    assert "UID:once" in text and "SUMMARY" not in text, text
    got = multiget(user, user.calendar, user.calendar + "task", user.calendar + "none").resources()
    equal((got[user.calendar + "task"]["c:calendar-data"].text, got[user.calendar + "none"]), (objects["task"], 404))


def test_address_book_queries_filter_and_limit(site):
    user = new_user(site)
    for uid, name, *lines in (
        ("a", "Өлзий", "EMAIL:a@example.org"),
        ("b", "Өлзийбат"),
        ("c", "Carol", "EMAIL:c@example.org"),
    ):
        user.put(user.address_book + uid, card(uid, name, *lines)).expect(201)

    def search(test, rest=""):
        name = '<a:prop-filter name="FN"><a:text-match match-type="starts-with">өЛЗ</a:text-match></a:prop-filter>'
        rule = f'<a:filter {test}>{name}<a:prop-filter name="EMAIL"/></a:filter>'
        data = '<d:prop><a:address-data><a:prop name="FN"/></a:address-data></d:prop>'
        return user.report(user.address_book, "a:addressbook-query", data + rule + rest)

    equal((found(search("")), found(search('test="allof"'))), (["a", "b", "c"], ["a"]))
    limited = search("", "<a:limit><a:nresults>2</a:nresults></a:limit>")
    equal((limited.text.count("FN:"), limited.text.count("EMAIL"), limited.resources()[user.address_book]), (2, 0, 507))


def test_sync_reports_each_change_once(site):
    user = new_user(site)
    path = user.calendar
    etags = {path + uid: user.put(path + uid, event(uid)).headers["ETag"] for uid in "abcde"}
    token, pages = "", []
    for more in 507, 507, None:
        content = (
            f"<d:sync-token>{token}</d:sync-token><d:limit><d:nresults>2</d:nresults></d:limit>{prop('d:getetag')}"
        )
        response = user.report(path, "d:sync-collection", content)
        page, token = response.resources(), response.xml().findtext("d:sync-token", None, NS)
        equal(page.pop(path, None), more)
        pages += page
    equal((sorted(pages), user.sync(path)[0]), (sorted(etags), etags))
    ctag = user.property(path, "cs:getctag").text
    user.put(user.address_book + "a", card("a")).expect(201)
    equal((user.sync(path, token)[0], user.property(path, "cs:getctag").text), ({}, ctag))
    etag = user.put(path + "a", event("a", "Changed")).headers["ETag"]
    user.delete(path + "b").expect(204)
    changes, token = user.sync(path, token)
    equal(changes, {path + "a": etag, path + "b": None})
    equal(user.property(path, "d:sync-token").text, token)
    assert user.property(path, "cs:getctag").text != ctag
    for invalid in "x", token + "x", user.sync(user.address_book)[1]:
        equal(user.sync(path, invalid)[0], None, invalid)


def test_the_outbox_answers_for_busy_time(site):
    user, other = new_user(site), new_user(site)
    other.put(other.calendar + "a", event("a", "Secret")).expect(201)
    times = "DTSTAMP:20260101T000000Z", "DTSTART:20300101T000000Z", "DTEND:20300201T000000Z"
    people = (
        f"ORGANIZER:mailto:{user.address}",
        f"ATTENDEE:mailto:{other.address}",
        f"ATTENDEE:mailto:no-{other.address}",
    )
    body = icalendar("METHOD:REQUEST", "BEGIN:VFREEBUSY", "UID:a", *times, *people, "END:VFREEBUSY")
    response = user.request("POST", user.outbox, body, content_type="text/calendar").expect(200)
    equal([it.text[:3] for it in response.xml().findall("*/c:request-status", NS)], ["2.0", "3.7"])
    assert "20300107T090000Z/" in response.text and "Secret" not in response.text, response.text
    refused(user.request("POST", user.outbox, body, content_type="text/plain"), "c:supported-calendar-data")
    user.request("POST", other.outbox, body, content_type="text/calendar").expect(404)
    refused(user.put(user.inbox + "a", event("a")), "d:need-privileges")
