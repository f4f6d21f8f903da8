"""Calendars and contacts on three nodes: racing writers, a lone survivor, and the merge, with vdirsyncer."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.davclient import DavClient, card, event
from harness.jmapclient import equal
from harness.waiting import wait_for

from groupware.dav.sharing import grant
from groupware.dav.support import create
from groupware.support import bring_back, leave_alone
from groupware.vdirsyncer import Device

PHOTO = "PHOTO;ENCODING=b:" + "A" * 200_000


def titles(texts):
    return sorted(re.findall(r"(?m)^(?:SUMMARY|FN):(.*?)\r?$", "".join(texts)))


def devices(user):
    """Two synchronised devices: one of node 1, and one of node 3, which survives."""
    both = [Device(user.on(node), f"{user.address}-{node}") for node in (1, 3)]
    for device in both:
        device.run("discover")
        device.run("sync")
    return both


def converge(laptop, phone):
    for device in laptop, phone:
        device.run("sync")
    equal([laptop.run("sync"), phone.run("sync")], [0, 0])
    equal(laptop.files(), phone.files())
    return titles(laptop.files().values())


pytestmark = [pytest.mark.site(outside=True), pytest.mark.usefixtures("empty_dns")]


def test_one_of_racing_writers_wins(site):
    user = DavClient(site, site.user(1))

    def race(requests, **headers):
        with ThreadPoolExecutor(6) as pool:
            puts = [
                pool.submit(user.on(n % 3 + 1).put, user.calendar + name, text, **headers)
                for n, (name, text) in enumerate(requests)
            ]
            return sorted(put.result().status for put in puts)

    for uid in "abcde":
        equal(race((f"{uid}{n}.ics", event(uid, f"Writer {n}")) for n in range(6)), [201] + [409] * 5)
    etag = user.put(user.calendar + "x.ics", event("x")).expect(201).headers["ETag"]
    equal(race((("x.ics", event("x", f"Edit {n}")) for n in range(6)), if_match=etag), [204] + [412] * 5)
    equal(race((f"n{n}.ics", event(f"n{n}")) for n in range(60)), [201] * 60)
    equal({len(user.on(node).members(user.calendar)) for node in (1, 2, 3)}, {66})


def test_every_node_sees_a_write_at_once(site):
    user = DavClient(site, site.user(1))
    book, ctags = user.address_book, set()
    _, token = user.sync(book)
    for n in range(9):
        etag = user.on(n % 3 + 1).put(book + "a.vcf", card("a", f"Name {n}")).headers["ETag"]
        changes, token = user.on((n + 1) % 3 + 1).sync(book, token)
        equal(changes, {book + "a.vcf": etag})
        ctags |= {user.on(node).property(book, "cs:getctag").text for node in (1, 2, 3)}
        equal(len(ctags), n + 1)
    user.put(user.calendar + "elsewhere.ics", event("elsewhere")).expect(201)
    assert user.property(book, "cs:getctag").text in ctags
    equal((user.sync(book, token)[0], user.sync(user.calendar, token)[0]), ({}, None))


def test_a_survivors_changes_are_kept(site):
    user, colleague = DavClient(site, site.user(2)), DavClient(site, site.user(1), 3)
    for uid in "kept", "changed", "deleted":
        user.put(f"{user.calendar}{uid}.ics", event(uid, uid)).expect(201)
    grant(user, user.calendar, colleague, "d:write").expect(200)
    laptop, phone = devices(user)
    _, before = user.sync(user.calendar)

    leave_alone(site)
    phone.write("caldav/default/changed.ics", event("changed", "changed alone"))
    phone.write("caldav/default/new.ics", event("new", "new"))
    phone.write("carddav/default/photo.vcf", card("photo", "photo", PHOTO))
    (phone.folder / "caldav/default/deleted.ics").unlink()
    equal(phone.run("sync"), 4)
    colleague.put(f"{colleague.calendars}{user.address}~default/shared.ics", event("shared", "shared")).expect(201)
    changes, alone = user.on(3).sync(user.calendar, before)
    equal(len(changes), 4)

    bring_back(site, 1, 2)
    found = [title for title in converge(laptop, phone) if "@" not in title]
    equal(found, ["changed alone", "kept", "new", "photo", "shared"])
    equal(user.on(2).get(user.address_book + "photo.vcf").text, card("photo", "photo", PHOTO))
    for node in 1, 2, 3:
        equal(user.on(node).sync(user.calendar, before)[0], changes)
        equal(user.on(node).sync(user.calendar, alone)[0], None)


def test_both_sides_changes_are_kept(site):
    user = DavClient(site, site.user(3))
    alone, calendar, book = user.on(3), user.calendar, user.address_book
    meeting = f"ORGANIZER:mailto:{user.address}", f"ATTENDEE:mailto:{site.user(4)}"
    for uid in "both", "same", "deleted-alone", "deleted-by-two":
        user.put(f"{calendar}{uid}.ics", event(uid)).expect(201)
    user.put(book + "card.vcf", card("card")).expect(201)
    for name in "alone", "by-two":
        create(user, "MKCALENDAR", f"{user.calendars}{name}/", "<d:displayname>Club</d:displayname>").expect(201)
        user.put(f"{user.calendars}{name}/old.ics", event(f"old-{name}")).expect(201)
    laptop, phone = devices(user)

    def change(client, side, other):
        client.put(calendar + "both.ics", event("both", f"both {side}", *meeting)).expect(204)
        client.put(calendar + "same.ics", event("same", "same")).expect(204)
        client.put(f"{calendar}twin-{side}.ics", event("twin", f"twin {side}")).expect(201)
        client.put(book + "card.vcf", card("card", f"card {side}", PHOTO)).expect(204)
        client.delete(f"{calendar}deleted-{side}.ics").expect(204)
        client.put(f"{calendar}deleted-{other}.ics", event(f"deleted-{other}", f"edited {side}")).expect(204)
        client.put(f"{user.calendars}{other}/new.ics", event(f"orphan-{side}", f"orphan {side}")).expect(201)

    leave_alone(site)
    change(alone, "alone", "by-two")
    phone.run("sync")
    alone.delete(user.calendars + "alone/").expect(204)
    site.kill(3)
    with ThreadPoolExecutor() as pool:
        list(pool.map(site.restart, (1, 2)))
    wait_for("a leader", lambda: user.get(calendar + "both.ics").status == 200, 90, 0.5)
    change(user, "by-two", "alone")
    laptop.run("sync")
    user.delete(user.calendars + "by-two/").expect(204)
    _, token = user.sync(calendar)

    bring_back(site, 3)
    wait_for("the merge", lambda: "both alone" in user.get(calendar + "both.ics").text, 120, 0.5)
    expected = ["same"] + [f"{what} {side}" for what in ("edited", "orphan") for side in ("alone", "by-two")]
    expected += [f"{what} {side}" for what in ("both", "card", "twin") for side in ("alone", "by-two (conflict copy)")]
    equal([title for title in converge(laptop, phone) if "@" not in title], sorted(expected))
    for name in "alone", "by-two":
        equal(user.property(f"{user.calendars}{name}/", "d:displayname").text, "Club")
    ((href, copy),) = [it for it in user.objects(calendar).items() if "both by-two" in it[1]]
    assert user.on(2).sync(calendar, token)[0][href] and not re.search("(?m)^(ORGANIZER|ATTENDEE|UID:both)", copy)
    user.put(href, copy.replace(" (conflict copy)", "")).expect(204)
    user.delete(href).expect(204)
    user.get(calendar + "both.ics").expect(200)
