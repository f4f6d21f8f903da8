"""Credentials, restrictions, shares, tenants and feeds."""

import base64
import json
import os
from pathlib import Path

from harness.davclient import card, document, event, prop
from harness.jmapclient import basic, equal
from logins.credentials import turn_on_totp

from groupware.dav.sharing import browser, grant
from groupware.dav.support import JANUARY, multiget, names, new_user, query, refused


def privileges(user, path):
    return names(user.property(path, "d:current-user-privilege-set"), "*/*")


def reads(user, path):
    """The statuses of all ways to read the object `a` of a calendar."""
    responses = [
        user.get(path),
        user.get(path + "a"),
        user.propfind(path, "d:getetag", depth=1),
        query(user, path=path),
        multiget(user, path, path + "a"),
        user.report(path, "d:sync-collection", prop("d:getetag")),
        user.request("COPY", path + "a", destination=user.calendar + "copy"),
    ]
    return {response.status for response in responses}


def writes(user, path):
    move = user.request("MOVE", path + "a", destination=user.calendar + "copy")
    return {move.status, user.put(path + "a", event("a", "Changed")).status, user.delete(path + "a").status}


def test_passwords_and_tokens_log_in_but_no_cookie(site):
    user = new_user(site)
    session = browser(user)
    challenge = user.get(user.calendar, authorization=None, **session.credentials).expect(401)
    assert challenge.headers["WWW-Authenticate"].startswith("Basic ")
    user.get("/dav", authorization=None).expect(301)
    created = site.json("app-password", "add", user.address, "Phone")
    turn_on_totp(session.web)
    user.get(user.calendar).expect(401)
    for authorization in basic(user.address, created["password"]), f"Bearer {created['token']}":
        user.get(user.calendar, authorization=authorization).expect(200)
    site.ask(1, "ban", "clear", "--all")


def test_restrictions_and_the_switch_hold(site):
    user = new_user(site)
    path = user.calendars + "work/"
    user.request("MKCALENDAR", path).expect(201)
    site.ask(1, "account", "restrict", user.address, "--no-delete")
    user.put(path + "a", event("a")).expect(201)
    equal({user.delete(path + "a").status, user.delete(path).status}, {403})
    site.ask(1, "account", "restrict", user.address, "--read-only")
    equal(writes(user, path), {403})
    user.request("MKCALENDAR", user.calendars + "new/").expect(403)
    user.proppatch(path, "<d:displayname>x</d:displayname>").expect(403)
    assert "d:write-content" not in privileges(user, path)
    site.ask(1, "setting", "set", "dav.enabled", "off")
    try:
        assert "dav.enabled" in user.get(path).expect(403).text
    finally:
        site.ask(1, "setting", "set", "dav.enabled", "on")
    equal(user.objects(path), {path + "a": event("a")})
    site.ask(1, "account", "disable", user.address)
    user.get(path).expect(403)


def test_each_right_gives_no_more_than_it_names(site):
    owner, user = new_user(site), new_user(site)
    shared = f"{user.calendars}{owner.address}~default/"
    owner.put(owner.calendar + "a", event("a", "Plans")).expect(201)
    owner.put(owner.calendar + "p", event("p", "Doctor", "CLASS:PRIVATE")).expect(201)
    equal((reads(user, shared) | reads(user, owner.calendar), user.members(owner.calendars)), ({404}, []))
    user.request("MKCALENDAR", owner.calendars + "new/").expect(403)

    grant(owner, owner.calendar, user, "c:read-free-busy").expect(200)
    equal(reads(user, shared) | writes(user, shared), {403})
    busy = user.report(shared, "c:free-busy-query", f"<c:time-range {JANUARY}/>").expect(200).text
    assert "20300107T090000Z/" in busy and "Plans" not in busy and shared not in user.members(user.calendars)

    grant(owner, owner.calendar, user, "d:read").expect(200)
    equal((reads(user, shared), writes(user, shared)), ({200, 201, 207}, {403}))
    seen = user.objects(shared)
    busy = seen.pop(shared + "p")
    assert "20300107T090000Z" in busy and "Doctor" not in busy, busy
    equal(seen, {shared + "a": event("a", "Plans")})
    by_title = '<c:prop-filter name="SUMMARY"><c:text-match>Doctor</c:text-match></c:prop-filter>'
    equal(query(user, by_title, path=shared).resources(), {})
    equal(user.property(shared, "d:displayname").text, f"Calendar ({owner.address})")
    assert shared in user.members(user.calendars) and "d:write" not in privileges(user, shared)
    user.proppatch(shared, "<d:displayname>Theirs</d:displayname>").expect(207)
    equal(user.property(shared, "d:displayname").text, "Theirs")
    equal(owner.property(owner.calendar, "d:displayname").text, "Calendar")
    equal(owner.property(owner.calendar, "d:acl")[1][0][0].text, user.principal)
    equal((user.property(shared, "d:acl"), user.property(shared, "d:quota-used-bytes")), (None, None))

    grant(owner, owner.calendar, user, "d:write").expect(200)
    assert "d:write" in privileges(user, shared)
    user.put(shared + "b", event("b")).expect(201)
    assert user.put(shared + "p", event("p")).status >= 400
    user.get(owner.inbox).expect(404)
    refused(grant(user, shared, user, "d:write"), "d:need-privileges")
    user.delete(shared).expect(204)
    equal((reads(user, shared), len(owner.members(owner.calendar))), ({404}, 3))

    book = f"{user.address_books}{owner.address}~default/"
    grant(owner, owner.address_book, user, "d:write").expect(200)
    user.put(book + "a", card("a")).expect(201)
    owner.request("ACL", owner.address_book, document("d:acl")).expect(200)
    user.get(book + "a").expect(404)


def test_shared_calendars_are_listed_without_reading_their_objects(site):
    owner, user = new_user(site), new_user(site)
    shared, costs, ctags = f"{user.calendars}{owner.address}~default/", [], set()
    grant(owner, owner.calendar, user, "d:read").expect(200)

    def bytes_read():
        return sum(int(Path(f"/proc/{site.node(n + 1)['pid']}/io").read_text().split()[1]) for n in range(site.count))

    for uid in "abc":
        token, data = user.property(shared, "d:sync-token").text, base64.b64encode(os.urandom(2**20)).decode()
        owner.put(owner.calendar + uid, event(uid, "Large", f"ATTACH;ENCODING=BASE64:{data}")).expect(201)
        before = bytes_read()
        ctags.add(user.propfind(user.calendars, "cs:getctag", depth=1).resources()[shared]["cs:getctag"].text)
        costs.append(bytes_read() - before)
        equal(list(user.sync(shared, token)[0]), [shared + uid])
    assert len(ctags) == 3 and min(costs) < 2**19, (ctags, costs)


def test_thunderbird_and_macos_get_what_they_can_handle(site):
    owner, user = new_user(site), new_user(site)
    for path in owner.calendar, owner.address_book:
        grant(owner, path, user, "d:read").expect(200)
    user.request("MKCOL", user.address_books + "club/").expect(201)

    def seen_by(agent):
        body = document("d:propfind", prop("d:sync-token", "d:current-user-privilege-set"))
        books, calendars = (
            user.request("PROPFIND", home, body, depth=1, user_agent=agent).resources()
            for home in (user.address_books, user.calendars)
        )
        shared = calendars[f"{user.calendars}{owner.address}~default/"]
        assert "d:sync-token" in shared and user.address_book in books
        may_rename = "d:write-properties" in names(shared["d:current-user-privilege-set"], "*/*")
        return len(books) - 1, sum("d:sync-token" in book for book in books.values()), may_rename

    wanted = {
        "iOS/17.5 (21F79) dataaccessd/1.0": (4, 4, True),
        "macOS/14.5 (23F79) AddressBookCore/2695": (2, 2, True),
        "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Thunderbird/128.5.2": (4, 0, False),
    }
    equal({agent: seen_by(agent) for agent in wanted}, wanted)


def test_tenants_do_not_see_each_other(site):
    for tenant in "red", "blue":
        site.ask(1, "tenant", "add", tenant)
        site.ask(1, "domain", "add", f"{tenant}.test")
        site.ask(1, "tenant", "assign", f"{tenant}.test", tenant)
    user, colleague, stranger = (new_user(site, f"{tenant}.test") for tenant in ("red", "red", "blue"))
    for each in user, stranger:
        each.put(each.calendar + "a", event("a")).expect(201)
    refused(grant(stranger, stranger.calendar, user, "d:read"), "d:recognized-principal")
    shared = f"{user.calendars}{stranger.address}~"
    for path in (
        stranger.principal,
        stranger.calendars,
        stranger.calendar + "a",
        stranger.address_books + "global/",
        shared + "default/",
    ):
        for method in "OPTIONS", "PROPFIND", "GET", "PUT", "DELETE", "MKCOL":
            real, unknown = (user.request(method, it) for it in (path, path.replace(stranger.address, "no@blue.test")))
            assert real.status >= 400 and (real.status, real.body) == (unknown.status, unknown.body), (method, path)
    equal(list(multiget(user, user.calendar, stranger.calendar + "a").resources().values()), [404])
    user.request("MOVE", user.calendar + "a", destination=stranger.calendar + "a").expect(409)
    everyone = user.report("/dav/", "d:principal-property-search", prop("d:displayname"))
    equal(sorted(everyone.resources()), [user.principal, colleague.principal])
    book = user.address_books + "global/"
    cards = user.objects(book)
    assert len(cards) == 2 and all("@red.test" in text for text in cards.values()), cards
    equal({user.put(book + "a", card("a")).status, user.delete(min(cards)).status, user.delete(book).status}, {403})


def test_a_feed_needs_only_its_link(site):
    user = new_user(site)
    session = browser(user)

    def set_feed(enabled):
        form = json.dumps({"kind": "calendar", "id": f"{user.address}/default", "enabled": enabled})
        return session.http("POST", "/mail/api/collections/feed", form, {"Content-Type": "application/json"}).json()[
            "feed"
        ]

    link = set_feed(True)
    etag = user.get(link, authorization=None).expect(200).headers["ETag"]
    user.get(link, authorization=None, if_none_match=etag).expect(304)
    user.put(user.calendar + "a", event("a", "Concert")).expect(201)
    user.put(user.calendar + "p", event("p", "Doctor", "CLASS:PRIVATE")).expect(201)
    text = user.get(link, authorization=None, if_none_match=etag).expect(200).text
    assert "Concert" in text and "Doctor" not in text, text
    user.put(link, event("b")).expect(405)
    user.get(link[:-5] + ".ics").expect(404)
    set_feed(False)
    user.get(link).expect(404)
