"""Reading, writing, copying and moving objects."""

import gzip
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from harness.davclient import card, document, event
from harness.jmapclient import equal

from groupware.dav.support import multiget, new_user, refused


def test_objects_keep_their_bytes_and_cannot_run(site):
    user, text = new_user(site), "<script>alert(1)</script> & ]]> Өглөө"
    for parent, kind, body in (
        (user.calendar, "text/calendar", event("a", text, "x-odd;a=b:c")),
        (user.address_book, "text/vcard", card("a", text, "PHOTO;ENCODING=b:" + "A" * 600_000).replace("\r", "")),
    ):
        path = parent + "a.html"
        etag = user.put(path, body, content_type="text/html").expect(201).headers["ETag"]
        got = user.get(path).expect(200)
        equal((got.text, got.headers["ETag"], got.headers.get_content_type()), (body, etag, kind))
        assert (
            "sandbox" in got.headers["Content-Security-Policy"] and got.headers["X-Content-Type-Options"] == "nosniff"
        )
        assert got.headers.get_filename().endswith((".ics", ".vcf"))
        equal(user.request("HEAD", path).headers["Content-Length"], str(len(got.body)))
        equal(user.objects(parent), {path: body})
        assert text in user.get(parent).expect(200).text
        user.get(path, if_none_match=f'"x", W/{etag}').expect(304)
        user.delete(path).expect(204)
        equal([user.request(method, path).status for method in ("GET", "DELETE", "PROPFIND")], [404] * 3)


def test_a_repaired_object_gets_no_etag(site):
    user = new_user(site)
    sent = event("a", "One\x0bTwo").replace("VERSION", "METHOD:PUBLISH\r\nVERSION")
    assert "ETag" not in user.put(user.calendar + "a", sent).expect(201).headers
    equal(user.get(user.calendar + "a").text, event("a", "One\\nTwo"))
    for name, status in ("First", 201), ("Second", 204):
        response = user.put(user.address_book + "a", card("a", name).replace("UID:a\r\n", "")).expect(status)
        assert "ETag" not in response.headers and "\nUID:" in user.get(user.address_book + "a").text


def test_cards_come_in_the_version_that_the_client_reads(site):
    user = new_user(site)
    path, old = user.address_book + "a", card("a", "Desk", "TEL:+1555")
    new = old.replace("3.0", "4.0").replace("TEL:", "TEL;VALUE=uri:tel:")
    user.put(path, new).expect(201)
    for accept, wanted in {
        "*/*": new,
        'text/vcard; version="3.0"': old,
        "text/vcard;version=4.0;q=0.5, text/vcard;version=3.0": old,
        "text/vcard;version=4.0, text/vcard;version=3.0": new,
    }.items():
        equal(user.get(path, accept=accept).text, wanted, accept)
    for attribute, agent, wanted in (
        ("", "Any", new),
        ('version="3.0"', "Any", old),
        ("", "iOS/17 dataaccessd/1.0", old),
    ):
        body = document("a:addressbook-query", f"<d:prop><a:address-data {attribute}/></d:prop>")
        found = user.request("REPORT", user.address_book, body, user_agent=agent).resources()
        equal(found[path]["a:address-data"].text, wanted)


def test_listings_are_compressed(site):
    user = new_user(site)
    body = document("a:addressbook-query", "<d:prop><a:address-data/></d:prop>")
    for size in 5000, 600_000:
        user.put(f"{user.address_book}{size}", card(size, "Desk", "NOTE:" + "x" * size)).expect(201)
        plain, packed = (
            user.request("REPORT", user.address_book, body, accept_encoding=it) for it in ("gzip;q=0", "gzip")
        )
        equal((packed.headers["Content-Encoding"], gzip.decompress(packed.body)), ("gzip", plain.body))


def test_the_calendar_for_invitations_can_be_chosen(site):
    user, name = new_user(site), "c:schedule-default-calendar-URL"
    work = user.calendars + "work/"
    user.request("MKCALENDAR", work).expect(201)
    for path in work, user.address_book, user.inbox, user.calendars + "none/":
        response = user.proppatch(user.inbox, f"<{name}><d:href>{path}</d:href></{name}>").expect(207)
        equal(
            ("valid-schedule-default" in response.text, user.property(user.inbox, name)[0].text), (path != work, work)
        )
    user.delete(work).expect(204)
    equal(user.property(user.inbox, name)[0].text, user.calendar)


def test_conditions_guard_writes(site):
    user = new_user(site)
    path, (_, stale) = user.calendar + "a.ics", user.sync(user.calendar)
    user.put(path, event("a"), if_match="*").expect(412)
    etag = user.put(path, event("a"), if_none_match="*").expect(201).headers["ETag"]
    failing = [("if_none_match", "*"), ("if_match", '"x"'), ("if_match", f"W/{etag}"), ("if_schedule_tag_match", '"x"')]
    for name, value in *failing, ("if", f"(Not [{etag}])"), ("if", f"<{user.calendar}> (<{stale}>)"):
        user.put(path, event("a", "Lost"), **{name: value}).expect(412)
        user.delete(path, **{name: value}).expect(412)
    for value in f'(["x"]) ([{etag}])', f"<{user.calendar}> (<{{}}>)":
        user.put(path, event("a"), **{"if": value.format(user.sync(user.calendar)[1])}).expect(204)
    with ThreadPoolExecutor(12) as pool:
        statuses = list(pool.map(lambda n: user.put(path, event("a", n), if_match=f'"x", {etag}').status, range(12)))
    equal(sorted(statuses), [204] + [412] * 11)
    equal(user.get(path).text, event("a", statuses.index(204)))
    conflict = user.put(user.calendar + "b.ics", event("a"))
    refused(conflict, "c:no-uid-conflict", 409)
    equal(conflict.xml()[0][0].text, path)


def test_odd_names_round_trip(site):
    user = new_user(site)
    for uid, name in enumerate(["a b+c@d.ics", "100%25?#.ics", "<&\"'>", "үйл.ics", "../a/b", "...", "x" * 300]):
        path = user.calendar + quote(name, safe="")
        user.put(path, event(uid)).expect(201)
        assert user.calendar + name in user.members(user.calendar), name
        found = multiget(user, user.calendar, user.origin + path)
        assert f">{user.origin}{path}<" in found.text and f"UID:{uid}" in found.text, found.text


def test_objects_are_copied_and_moved(site):
    user = new_user(site)
    source, other = user.calendar + "a.ics", user.calendars + "other/"
    user.put(source, event("a")).expect(201)
    user.request("MOVE", source, destination=other + "b.ics").expect(409)
    user.request("MKCALENDAR", other).expect(201)
    for destination in source, user.address_book + "a.vcf", user.inbox + "a.ics", other:
        user.request("MOVE", source, destination=destination).expect(403)
    user.request("COPY", source, destination=user.origin + other + "b.ics").expect(201)
    for method in "COPY", "MOVE":
        user.request(method, source, destination=other + "b.ics", overwrite="F").expect(412)
        refused(user.request(method, source, destination=other + "c.ics"), "c:no-uid-conflict", 409)
    user.request("MOVE", source, destination=other + "b.ics").expect(204)
    moved = user.request("MOVE", other + "b.ics", destination=other + "c.ics").expect(201)
    equal(moved.headers["Schedule-Tag"], user.property(other + "c.ics", "c:schedule-tag").text)
    equal((user.objects(user.calendar), user.objects(other)), ({}, {other + "c.ics": event("a")}))
