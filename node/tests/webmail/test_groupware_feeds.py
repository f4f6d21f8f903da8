"""Subscribed calendars in the webmail and by CalDAV, and the system's time zone database.

It runs in a network of its own, whose loopback interface has the feeds' address. Needs what test_webmail_contacts.py
needs.
"""

import contextlib
import struct
from collections.abc import Iterator
from typing import ClassVar

import pytest
from groupware.dav.support import create, query
from harness.davclient import DavClient, event, icalendar
from harness.jmapclient import equal
from harness.mocks import HttpHandler, TcpServer
from harness.site import Site
from harness.waiting import wait_for

from webmail.contacts_page import Contacts

# The address is one for documentation, which counts as public.
PUBLIC = "192.0.2.80"


class Feeds(HttpHandler):
    pages: ClassVar[dict[str, str]] = {}
    asked: ClassVar[list[str]] = []

    def do_GET(self) -> None:
        self.asked.append(self.path)
        body = self.pages.get(self.path, "").encode()
        self.reply(200 if body else 404, body)


@contextlib.contextmanager
def serving(address: str) -> Iterator[int]:
    with TcpServer(Feeds, address) as server:
        yield server.port


def newer_zones(site: Site) -> str:
    """Writes a database which says that Berlin is three hours ahead of UTC all year."""
    directory = site.outside / "zones"
    part = b"TZif2" + bytes(15) + struct.pack(">6I", 0, 0, 0, 0, 1, 4) + bytes(6) + b"UTC\0"
    (directory / "Europe").mkdir(parents=True, exist_ok=True)
    (directory / "Europe/Berlin").write_bytes(part * 2 + b"\n<+03>-3\n")
    (directory / "tzdata.zi").write_text("# version 2099a\nZ Europe/Berlin 3 - +03\n")
    return str(directory)


PAGE_CLASS = Contacts
pytestmark = [pytest.mark.site(nodes=1, users=1, variables={"TZDIR": newer_zones}), pytest.mark.own_network(PUBLIC)]


def test_a_feed_is_added_in_the_webmail_and_outlasts_a_broken_source(page: Contacts, dav: DavClient) -> None:
    holidays = event("a", "Naadam").replace("PRODID", "X-WR-CALNAME:Holidays\r\nPRODID")
    Feeds.pages.update({"/holidays.ics": holidays, "/login": "<html>Log in</html>"})
    with serving(PUBLIC) as port:
        page.open_app("calendar")
        page.click("[data-key=subscribe]")
        page.type("dialog [name=source]", "my holidays")
        page.click("dialog button[value=yes]")
        page.shows("dialog [role=alert]", "webcal")
        page.audit("collection-subscribe")
        page.replace("dialog [name=source]", f"webcal://{PUBLIC}:{port}/holidays.ics")
        page.accept()
        page.has(".collection", "Calendar", "Holidays")
        (path,) = set(dav.members(dav.calendars)) - {dav.calendar, dav.inbox, dav.outbox}
        assert "SUMMARY:Naadam" in dav.get(path).expect(200).text

        page.menu("Holidays", "edit")
        page.replace("dialog [name=source]", f"http://{PUBLIC}:{port}/login")
        page.accept()
        page.shows(".collection .failure", "not a valid calendar")
        page.menu("Holidays", "subscription")
        page.click("dialog [data-key=refresh]")
        page.shows(".subscription .warning", "BEGIN:VCALENDAR")
        page.audit("collection-subscription")
        page.dismiss()
        assert "SUMMARY:Naadam" in dav.get(path).expect(200).text


def test_a_client_subscribes_but_not_to_a_private_address(page: Contacts, dav: DavClient) -> None:
    Feeds.pages.update({"/public.ics": event("a"), "/private.ics": event("b")})
    with serving(PUBLIC) as public, serving("127.0.0.1") as private:
        for name, host in ("private", f"127.0.0.1:{private}"), ("public", f"{PUBLIC}:{public}"):
            source = f"<cs:source><d:href>http://{host}/{name}.ics</d:href></cs:source>"
            kind = "<d:resourcetype><d:collection/><cs:subscribed/></d:resourcetype>"
            create(dav, "MKCOL", f"{dav.calendars}{name}/", kind + source).expect(201)
        wait_for("the download", lambda: dav.members(dav.calendars + "public/"))
        page.open_app("calendar")
        page.shows(".collection .failure", "no public address")
    equal([Feeds.asked.count(path) for path in ("/public.ics", "/private.ics")], [1, 0])


def test_a_newer_time_zone_database_is_followed(dav: DavClient) -> None:
    lines = "UID:noon", "DTSTART;TZID=Europe/Berlin:20300107T120000", "DURATION:PT1H"
    dav.put(dav.calendar + "noon", icalendar("BEGIN:VEVENT", *lines, "END:VEVENT")).expect(201)
    ranges = (f'<c:time-range start="20300107T{hour}0000Z" end="20300107T{hour}3000Z"/>' for hour in ("09", "11"))
    equal([len(query(dav, it).resources()) for it in ranges], [1, 0])
    assert "TZOFFSETTO:+0300" in dav.get(dav.calendar).expect(200).text
