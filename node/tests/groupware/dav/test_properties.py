"""Discovery, collections and their properties."""

import contextlib
import http.client

from harness.davclient import NS, card, document, event, prop, task
from harness.jmapclient import Response, equal

from groupware.dav.support import create, names, new_user, refused


def test_discovery_leads_to_the_first_collections(site):
    user = new_user(site)
    for path in "/.well-known/caldav", "/.well-known/carddav", "/":
        equal(user.request("PROPFIND", path, authorization=None).expect(301).headers["Location"], "/dav/")
    for path in "/dav", "/dav/", user.calendar.replace("@", "%40")[:-1]:
        equal(user.property(path, "d:current-user-principal")[0].text, user.principal)
    links = {
        "c:calendar-home-set": user.calendars,
        "a:addressbook-home-set": user.address_books,
        "a:directory-gateway": user.address_books + "global/",
        "c:schedule-inbox-URL": user.inbox,
        "c:schedule-outbox-URL": user.outbox,
        "c:calendar-user-address-set": f"mailto:{user.address}",
    }
    response = user.propfind(user.principal, *links, "x:unknown")
    equal({name: value[0].text for name, value in response.resources()[user.principal].items()}, links)
    equal(list(response.resources(404)[user.principal]), ["x:unknown"])
    equal(user.members(user.calendars), [user.calendar, user.inbox, user.outbox])
    equal(user.members(user.address_books), [user.address_book, user.address_books + "global/"])
    equal(names(user.property(user.calendar, "d:resourcetype")), {"d:collection", "c:calendar"})
    equal(user.property(user.inbox, "c:schedule-default-calendar-URL")[0].text, user.calendar)
    classes = user.request("OPTIONS", user.calendar).expect(200).headers["DAV"].split(", ")
    assert {"1", "calendar-access", "addressbook"} <= set(classes) and "2" not in classes
    assert "PROPFIND" in user.request("LOCK", user.calendar).expect(405).headers["Allow"]
    refused(user.propfind(user.calendars, "d:getetag", depth="infinity"), "d:propfind-finite-depth")


def test_redirects_and_challenges_keep_the_connection(site):
    user = new_user(site)
    with contextlib.closing(http.client.HTTPSConnection("localhost", user.port, context=user.tls)) as connection:
        for path, status in [("/", 301), ("/.well-known/caldav", 301), ("/dav/", 401)] * 5:
            connection.request("PROPFIND", path, document("d:propfind", " " * 60_000))
            Response(connection.getresponse()).expect(status)
            assert connection.sock, path


def test_collections_are_created_and_deleted(site):
    user = new_user(site)
    tasks, book = user.calendars + "tasks/", user.address_books + "club/"
    only = '<c:supported-calendar-component-set><c:comp name="VTODO"/></c:supported-calendar-component-set>'
    create(user, "MKCALENDAR", tasks, only + "<d:getetag>x</d:getetag>").expect(403)
    create(user, "MKCALENDAR", tasks, only + "<d:displayname>Дела &amp; &lt;b></d:displayname>").expect(201)
    equal(user.property(tasks, "d:displayname").text, "Дела & <b>")
    refused(user.request("MKCALENDAR", tasks), "d:resource-must-be-null", 405)
    refused(user.put(tasks + "a.ics", event("a")), "c:supported-calendar-component")
    user.put(tasks + "a.ics", task("a")).expect(201)
    for misplaced in tasks + "nested/", book:
        refused(user.request("MKCALENDAR", misplaced), "c:calendar-collection-location-ok")
    user.request("MKCALENDAR", user.calendars + "a~b/").expect(403)
    user.request("MKCALENDAR", user.calendars + "a/b/").expect(409)
    create(user, "MKCOL", book, "<d:resourcetype><d:collection/><c:calendar/></d:resourcetype>").expect(403)
    create(user, "MKCOL", book, "<d:resourcetype><d:collection/><a:addressbook/></d:resourcetype>").expect(201)
    user.put(book + "a.vcf", card("a")).expect(201)
    user.delete(tasks, if_match='"stale"').expect(412)
    user.delete(tasks).expect(204)
    user.put(tasks + "a.ics", task("a")).expect(409)
    user.request("MKCALENDAR", tasks).expect(201)
    equal(user.members(tasks), [])
    for fixed in user.calendar, user.calendars, user.inbox, user.principal:
        user.delete(fixed).expect(403)


def test_properties_are_set_all_or_none(site):
    user = new_user(site)
    path, colour = user.calendar, '<i:calendar-color symbolic-color="red">#FF0000FF</i:calendar-color>'
    for bad in "<cs:getctag>1</cs:getctag>", "<c:calendar-timezone>Mars</c:calendar-timezone>":
        equal(list(user.proppatch(path, colour + bad).resources(424)[path]), ["i:calendar-color"])
    equal(user.property(path, "i:calendar-color"), None)
    dead = '<x:note xml:lang="mn">a<b xmlns="urn:a&amp;b" x:c="&quot;"/>&#x4e9;<![CDATA[<]]></x:note>'
    equal(len(user.proppatch(path, colour + dead + "<i:calendar-order>3</i:calendar-order>").resources()[path]), 3)
    user.proppatch(user.calendars, "<c:default-alarm-vevent-date>alarm</c:default-alarm-vevent-date>").expect(207)
    equal(user.property(user.calendars, "c:default-alarm-vevent-date").text, "alarm")
    found = user.request("PROPFIND", path, depth=0).resources()[path]
    equal([found[name].text for name in ("i:calendar-color", "i:calendar-order", "x:note")], ["#FF0000FF", "3", "a"])
    inner = found["x:note"][0]
    equal((inner.tag, inner.attrib, inner.tail), ("{urn:a&b}b", {"{urn:example:test}c": '"'}, "ө<"))
    assert "c:default-alarm-vevent-date" not in found
    user.proppatch(path, "<x:note/>", "d:remove").expect(207)
    found = user.request("PROPFIND", path, document("d:propfind", "<d:propname/>").encode("utf-16")).resources()[path]
    assert "x:note" not in found and found["d:sync-token"].text is None


def test_quota_is_reported_and_enforced(site):
    user = new_user(site)
    site.ask(1, "account", "quota", user.address, "5000")
    user.put(user.calendar + "a.ics", event("a")).expect(201)
    used, left = (int(user.property(user.calendars, f"d:quota-{name}-bytes").text) for name in ("used", "available"))
    assert used >= len(event("a")) and used + left == 5000, (used, left)
    refused(user.put(user.calendar + "b.ics", event("b", "x" * 6000)), "d:quota-not-exceeded", 507)


def test_principals_are_found(site):
    user, other = new_user(site), new_user(site)
    terms = [("cs:email-address-set", other.address.upper()), ("d:displayname", "nobody")]
    search = "".join(
        f"<d:property-search>{prop(name)}<d:match>{text}</d:match></d:property-search>" for name, text in terms
    )
    for test, wanted in ('test="anyof"', [other.principal]), ("", []):
        equal(list(user.report("/dav/principals/", "d:principal-property-search", search, test).resources()), wanted)
    equal(list(user.report("/dav/principals/", "d:principal-match", "<d:self/>").resources()), [user.principal])
    searchable = user.report("/dav/principals/", "d:principal-search-property-set", "").expect(200).xml()
    assert "d:displayname" in names(searchable, "*/d:prop/*")
    nested = '<d:property name="owner"><d:property name="displayname"/></d:property>'
    equal(
        user.report(user.calendar, "d:expand-property", nested).xml().findtext(".//d:displayname", "", NS), user.address
    )
