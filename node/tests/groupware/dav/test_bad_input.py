"""Bad XML, paths and objects get an error and change nothing."""

from harness.davclient import card, document, event
from harness.jmapclient import equal

from groupware.dav.support import JANUARY, multiget, new_user, query, refused


def test_xml_is_bounded(site):
    user = new_user(site)
    laughs = "".join(f'<!ENTITY e{n} "{f"&e{n + 1};" * 10}">' for n in range(12)) + '<!ENTITY e12 "ha">'
    for entities in laughs, f'<!ENTITY e0 SYSTEM "file://{site.dir}/quickstart.json">':
        body = f'<!DOCTYPE a [{entities}]><propfind xmlns="DAV:">&e0;</propfind>'
        refused(user.request("PROPFIND", user.calendar, body), "d:no-external-entities")
    attributes = " ".join(f'a{n}=""' for n in range(20_000))
    for value in (
        "<a>" * 40 + "</a>" * 40,
        "<a>" * 200_000,
        "<a/>" * 600,
        f"<a {attributes}/>",
        "&e;",
        "<y:a/>",
        "<a&b/>",
    ):
        user.proppatch(user.calendar, f"<x:note>{value}</x:note>").expect(400)
    user.proppatch(user.calendar, f"<x:note>{'x' * 100_000}</x:note>").expect(507)
    equal(user.property(user.calendar, "x:note"), None)
    for body in b"\xff", "text", document("d:propfind")[:-13], document("d:propfind") + "<a/>", document("d:other"):
        user.request("PROPFIND", user.calendar, body).expect(400)
    user.request("REPORT", user.calendar, b" " * (2**24 + 1)).expect(413)
    multiget(user, user.calendar, *["a"] * 110_000).expect(400)
    equal(len(multiget(user, user.calendar, *range(10_000)).resources()), 10_000)
    cycle = ""
    for _ in range(7):
        cycle = "".join(f'<d:property name="{name}">{cycle}</d:property>' for name in ("owner", "principal-URL"))
    refused(user.report(user.principal, "d:expand-property", cycle), "d:number-of-matches-within-limits", 507)


def test_bad_paths_and_objects_change_nothing(site):
    user = new_user(site)
    path = user.calendar + "a.ics"
    user.put(path, event("a")).expect(201)
    for name in "..", "../default/a.ics", "%2e%2E/", ".", "a%00", "a%0d%0ab", "%ff":
        user.put(user.calendar + name, event("b")).expect(400)
        user.delete(user.calendar + name).expect(400)
        user.request("MOVE", path, destination=user.calendar + name).expect(400)
    user.put(user.calendar + "x" * 2000, event("b")).expect(403)
    for body, condition in {
        "": "c:valid-calendar-data",
        event("a")[:-30]: "c:valid-calendar-data",
        event("a", "Two", "END:VEVENT", "BEGIN:VEVENT", "UID:b"): "c:valid-calendar-object-resource",
        event("a", start="20300107T090000").replace("DTSTART", "DTSTART;TZID=Mars/Olympus"): "c:valid-timezone",
    }.items():
        refused(user.put(path, body), condition)
    refused(user.put(user.address_book + "a", "<html>"), "a:valid-address-data")
    huge = card("a", "A", "PHOTO;ENCODING=b:" + "A" * 11 * 2**20).encode()
    for body in huge, iter([huge]):
        refused(user.put(user.address_book + "a", body), "a:max-resource-size")
    equal((user.objects(user.calendar), user.objects(user.address_book)), ({path: event("a")}, {}))


def test_an_endless_rule_is_not_expanded_forever(site):
    user = new_user(site)
    user.put(user.calendar + "a", event("a", "Daily", "RRULE:FREQ=DAILY")).expect(201)
    expand = '<c:calendar-data><c:expand start="20300101T000000Z" end="99990101T000000Z"/></c:calendar-data>'
    refused(query(user, wanted=expand), "c:max-instances")
    equal(len(query(user, f"<c:time-range {JANUARY}/>").resources()), 1)
