"""The DAV rows of docs/reference/bad-inputs.tsv: each is refused with its precondition, and changes nothing."""

import base64
import re
from pathlib import Path
from urllib.parse import urlencode

import pytest
from harness.davclient import DavClient, card, document, event, prop
from harness.jmapclient import equal

SAMPLES = Path(__file__).resolve().parents[3] / "store/vobject/samples"
MIB = 1024 * 1024


class Account(DavClient):
    """A new account with one event and one contact."""

    def __init__(self, server):
        self.user = server.user()
        super().__init__(server.site, self.user.address)
        self.event, self.card = self.calendar + "kept.ics", self.address_book + "kept.vcf"
        self.put(self.event, event("kept")).expect(201)
        self.put(self.card, card("kept")).expect(201)

    def state(self):
        name = self.property(self.calendar, "d:displayname").text
        return name, self.members(self.calendars), self.sync(self.calendar), self.sync(self.address_book)

    def refuses(self, method, path, body, expected, **headers):
        """`expected` is a status, or the precondition of a 403."""
        before = self.state()
        response = self.put(path, body) if method == "PUT" else self.request(method, path, body, **headers)
        if isinstance(expected, int):
            response.expect(expected)
        else:
            equal(response.expect(403).condition(), expected, response.text)
        equal(self.state(), before)
        return response.text

    def starts(self, start, end):
        """The starts of all events' occurrences between two dates."""
        found = self.request("REPORT", self.calendar, expansion(start, end), depth=1).resources()
        return sorted(re.findall(r"DTSTART\S*:(\w+)", "".join(it["c:calendar-data"].text for it in found.values())))

    def import_file(self, kind, content):
        query = urlencode({"kind": kind, "id": f"{self.address}/default"})
        return self.user.browser().http("POST", f"/mail/api/collections/import?{query}", content)


def query(inner, data=""):
    rule = f'<c:filter><c:comp-filter name="VCALENDAR">{inner}</c:comp-filter></c:filter>'
    return document("c:calendar-query", f"<d:prop><c:calendar-data>{data}</c:calendar-data></d:prop>{rule}")


def expansion(start, end):
    bounds = f'start="{start}T000000Z" end="{end}T000000Z"'
    return query(f'<c:comp-filter name="VEVENT"><c:time-range {bounds}/></c:comp-filter>', f"<c:expand {bounds}/>")


def rename(name, entities=""):
    body = document("d:propertyupdate", f"<d:set><d:prop><d:displayname>{name}</d:displayname></d:prop></d:set>")
    return body.replace("?>", f"?><!DOCTYPE x [{entities}]>", 1) if entities else body


pytestmark = pytest.mark.site(nodes=1, users=1)


@pytest.fixture
def account(server):
    return Account(server)


def test_dav_xml_entity_bomb(account):
    entities = '<!ENTITY e0 "ha">' + "".join(f'<!ENTITY e{n + 1} "{f"&e{n};" * 10}">' for n in range(12))
    for method in ("PROPPATCH", "PROPFIND", "REPORT"):
        account.refuses(method, account.calendar, rename("&e12;", entities), "d:no-external-entities", depth=0)


def test_dav_xml_external_entity(account):
    path = account.site.dir / "entity.txt"
    path.write_text("not for clients")
    body = rename("&file;", f'<!ENTITY file SYSTEM "{path.as_uri()}">')
    assert "not for clients" not in account.refuses("PROPPATCH", account.calendar, body, "d:no-external-entities")


def test_dav_xml_depth_bomb(account):
    body = rename("<x:a>" * 100_000 + "</x:a>" * 100_000)
    assert "too many elements: over 32 " in account.refuses("PROPPATCH", account.calendar, body, 400)
    filters = '<c:comp-filter name="VEVENT">' * 10_000 + "</c:comp-filter>" * 10_000
    account.refuses("REPORT", account.calendar, query(filters), 400, depth=1)


def test_dav_xml_many_elements(account):
    body = document("d:propfind", prop(*(f"x:p{number}" for number in range(200_000))))
    assert "too many elements: over 500 " in account.refuses("PROPFIND", account.calendar, body, 400, depth=1)
    body = document("c:calendar-multiget", "<d:href/>" * 110_000)
    assert "too many elements: over 110000 " in account.refuses("REPORT", account.calendar, body, 400, depth=1)


def test_dav_component_depth_bomb(account):
    nested = ["BEGIN:X-A"] * 100_000 + ["END:X-A"] * 100_000
    account.refuses("PUT", account.event, event("kept", "Deep", *nested), "c:valid-calendar-data")
    account.refuses("PUT", account.card, card("kept", "Deep", *nested), "a:valid-address-data")


def test_dav_object_malformed(account):
    for body in ("", event("kept")[:-20], event("kept") * 2, event("kept", "é").encode("latin-1"), card("kept")):
        account.refuses("PUT", account.event, body, "c:valid-calendar-data")


def test_dav_rule_too_dense(account):
    for rule in ("SECONDLY", "MINUTELY;UNTIL=99991231T000000Z", "DAILY;COUNT=4000000000"):
        account.refuses("PUT", account.event, event("kept", "Often", f"RRULE:FREQ={rule}"), "c:max-instances")


def test_dav_rule_never_matches(account):
    for frequency, condition in (("YEARLY", "c:valid-calendar-data"), ("SECONDLY", "c:max-instances")):
        body = event("kept", "Never", f"RRULE:FREQ={frequency};BYMONTH=2;BYMONTHDAY=30")
        account.refuses("PUT", account.event, body, condition)


def test_dav_rule_endless(account):
    account.put(account.event, event("kept", "Daily", "RRULE:FREQ=DAILY", start="19700101T090000Z")).expect(204)
    equal(account.starts("90000101", "90000103"), ["90000101T090000Z", "90000102T090000Z"])
    account.refuses("REPORT", account.calendar, expansion("19700101", "99990101"), "c:max-instances", depth=1)


def test_dav_zone_unknown(account):
    body = event("kept", start="20300107T090000").replace("DTSTART", "DTSTART;TZID=Mars/Olympus")
    assert "Mars/Olympus" in account.refuses("PUT", account.event, body, "c:valid-timezone")
    account.put(account.event, body.replace("Mars/Olympus", "Tokyo Standard Time")).expect(204)
    equal(account.starts("20300101", "20300201"), ["20300107T000000Z"])


def test_dav_photo_huge(account):
    def with_photo(size):
        return card("kept", "Photo", "PHOTO;ENCODING=b;TYPE=JPEG:" + base64.b64encode(bytes(size)).decode())

    account.refuses("PUT", account.card, with_photo(20 * MIB), "a:max-resource-size")
    account.refuses("PUT", account.card, iter([with_photo(20 * MIB).encode()]), "a:max-resource-size")
    account.put(account.card, with_photo(5 * MIB)).expect(204)
    equal(account.get(account.card).text, with_photo(5 * MIB))


def test_dav_path_dot_dot(account):
    other = Account(account.user.server)
    before = other.state()
    for dots in ("..", "%2e%2E"):
        path = f"{account.calendars}{dots}/{other.address}/default/kept.ics"
        for method in ("GET", "DELETE", "MKCALENDAR"):
            account.refuses(method, path, None, 400)
        account.refuses("PUT", path, event("kept", "Changed"), 400)
        account.refuses("MOVE", account.event, None, 400, destination=path)
        wanted = prop("c:calendar-data") + f"<d:href>{path}</d:href>"
        (status,) = account.report(account.calendar, "c:calendar-multiget", wanted).resources().values()
        assert status in (400, 404), status
    account.refuses("GET", f"{account.calendar}..%2F..%2F{other.address}%2Fdefault%2Fkept.ics", None, 404)
    equal(other.state(), before)


def test_dav_import_exports(account):
    for path in sorted(SAMPLES.iterdir()):
        kind, count = "calendar" if path.suffix == ".ics" else "addressbook", 1 if path.name == "outlook.vcf" else 2
        for content, outcome in ((path.read_bytes(), "created"), (path.read_text().encode("utf-16"), "unchanged")):
            result = account.import_file(kind, content).expect(200).json()
            equal((result[outcome], result["reasons"]), (count, []), path.name)
    outlook = ["20260115T013000Z", "20260323T080000Z", "20260330T070000Z", "20260414T120000Z"]
    others = ["20260203T020000Z", "20260217T020000Z", "20260531", "20260704T230000Z"]
    equal(account.starts("20260101", "20270101"), sorted(outlook + others))
    names = re.findall(r"\nFN:([^\r\n]*)", "".join(account.objects(account.address_book).values()))
    equal(sorted(names), ["+1 555 0100", "A contact", "Climbers", "René Roux", "Zoë Adams", "Иван Петров"])


def test_dav_import_wrong_file(account):
    before = account.state()
    for content in (b"", b"Subject,Start Date\r\n", bytes(range(256)), card("other").encode()):
        assert b"BEGIN:VCALENDAR" in account.import_file("calendar", content).expect(400).body
    equal(account.state(), before)


def test_dav_import_broken_entry(account):
    content = event("bad", "Typo", start="20300230T090000Z") + event("good", start="20300301T090000Z")
    (reason,) = account.import_file("calendar", content.encode()).expect(200).json()["reasons"]
    equal(reason, 'Typo (line 4): "20300230T090000Z" is not a valid DTSTART')
    equal(account.starts("20300201", "20300401"), ["20300301T090000Z"])
