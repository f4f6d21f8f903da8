"""A CalDAV and CardDAV client for tests."""

import contextlib
import http.client
from urllib.parse import unquote
from xml.etree import ElementTree
from xml.sax.saxutils import escape

import timing
from testsite import PASSWORD

from .jmapclient import Response, basic

NS = {
    "d": "DAV:",
    "c": "urn:ietf:params:xml:ns:caldav",
    "a": "urn:ietf:params:xml:ns:carddav",
    "cs": "http://calendarserver.org/ns/",
    "i": "http://apple.com/ns/ical/",
    "oc": "http://owncloud.org/ns",
    "nc": "http://nextcloud.org/ns",
    "x": "urn:example:test",
}


def document(root, content="", attributes=""):
    """An XML document in which the prefixes of `NS` are declared."""
    prefixes = " ".join(f'xmlns:{prefix}="{uri}"' for prefix, uri in NS.items())
    return f'<?xml version="1.0"?><{root} {prefixes} {attributes}>{content}</{root}>'


def prop(*names):
    return "<d:prop>" + "".join(f"<{name}/>" for name in names) + "</d:prop>"


def icalendar(*lines):
    return "\r\n".join(["BEGIN:VCALENDAR", "VERSION:2.0", "PRODID:-//Everpost//Tests//EN", *lines, "END:VCALENDAR", ""])


def event(uid, summary="An event", *lines, start="20300107T090000Z"):
    """An event of one hour, with any further content lines."""
    fixed = [f"UID:{uid}", "DTSTAMP:20260101T000000Z", f"DTSTART:{start}", "DURATION:PT1H", f"SUMMARY:{summary}"]
    return icalendar("BEGIN:VEVENT", *fixed, *lines, "END:VEVENT")


def task(uid, summary="A task", *lines):
    return icalendar("BEGIN:VTODO", f"UID:{uid}", "DTSTAMP:20260101T000000Z", f"SUMMARY:{summary}", *lines, "END:VTODO")


def card(uid, name="A contact", *lines):
    return "\r\n".join(
        ["BEGIN:VCARD", "VERSION:3.0", f"UID:{uid}", f"FN:{name}", f"N:{name};;;;", *lines, "END:VCARD", ""]
    )


def short(tag):
    """`{DAV:}href` as `d:href`."""
    uri, _, name = tag[1:].partition("}")
    return next((f"{prefix}:{name}" for prefix, known in NS.items() if known == uri), tag)


class DavResponse(Response):
    @property
    def text(self):
        return self.body.decode()

    def xml(self):
        return ElementTree.fromstring(self.body)

    def condition(self):
        """The failed precondition, such as `c:no-uid-conflict`."""
        return short(self.xml()[0].tag)

    def resources(self, status=200):
        """A multistatus as {decoded path: {name: element}}, with the properties that have this status.

        A resource that has a status of its own maps to that number.
        """
        found = {}
        for response in self.expect(207).xml().findall("d:response", NS):
            own = response.findtext("d:status", None, NS)
            groups = [
                it for it in response.findall("d:propstat", NS) if f" {status} " in it.findtext("d:status", "", NS)
            ]
            properties = {short(it.tag): it for group in groups for it in group.find("d:prop", NS)}
            found[unquote(response.findtext("d:href", "", NS))] = int(own.split()[1]) if own else properties
        return found


class DavClient:
    """One account's client of one node. `calendar` and `address_book` are the paths of its first collections."""

    def __init__(self, site, address, node=1, password=PASSWORD):
        self.site, self.address, self.password = site, address, password
        (host, self.port), self.tls = site.address(node, "https"), site.tls_context()
        self.host = "localhost" if host.startswith("127.") else host
        self.origin, self.principal = f"https://{self.host}:{self.port}", f"/dav/principals/{address}/"
        self.calendars, self.address_books = f"/dav/calendars/{address}/", f"/dav/addressbooks/{address}/"
        self.calendar, self.address_book = self.calendars + "default/", self.address_books + "default/"
        self.inbox, self.outbox = self.calendars + "inbox/", self.calendars + "outbox/"

    def on(self, node):
        return DavClient(self.site, self.address, node, self.password)

    def request(self, method, path, body=None, **headers):
        """`if_match="x"` sends `If-Match: x`. A field that is None is left out."""
        fields = {"authorization": basic(self.address, self.password), **headers}
        fields = {name.replace("_", "-"): str(value) for name, value in fields.items() if value is not None}
        connection = http.client.HTTPSConnection(self.host, self.port, context=self.tls, timeout=timing.limit(120))
        with contextlib.closing(connection):
            connection.request(method, path, body.encode() if isinstance(body, str) else body, fields)
            return DavResponse(connection.getresponse())

    def get(self, path, **headers):
        return self.request("GET", path, **headers)

    def put(self, path, body, **headers):
        kind = "text/calendar" if path.startswith("/dav/calendars/") else "text/vcard"
        return self.request("PUT", path, body, **{"content_type": kind, **headers})

    def delete(self, path, **headers):
        return self.request("DELETE", path, **headers)

    def propfind(self, path, *names, depth=0):
        return self.request("PROPFIND", path, document("d:propfind", prop(*names)), depth=depth)

    def property(self, path, name):
        """One property's element, or None."""
        (properties,) = self.propfind(path, name).resources().values()
        return properties.get(name)

    def proppatch(self, path, properties, action="d:set"):
        update = f"<{action}><d:prop>{properties}</d:prop></{action}>"
        return self.request("PROPPATCH", path, document("d:propertyupdate", update))

    def report(self, path, name, content, attributes="", depth=1):
        return self.request("REPORT", path, document(name, content, attributes), depth=depth)

    def members(self, path):
        """The paths in a home or collection."""
        return sorted(set(self.propfind(path, "d:getetag", depth=1).resources()) - {unquote(path)})

    def objects(self, path):
        """{path: text} of a whole collection."""
        if path.startswith("/dav/calendars/"):
            name, data, rule = (
                "c:calendar-query",
                "c:calendar-data",
                '<c:filter><c:comp-filter name="VCALENDAR"/></c:filter>',
            )
        else:
            name, data, rule = "a:addressbook-query", "a:address-data", "<a:filter/>"
        return {
            href: found[data].text for href, found in self.report(path, name, prop(data) + rule).resources().items()
        }

    def sync(self, path, token=""):
        """({path: ETag, or None if deleted}, the next token); (None, "") if the token is no longer valid."""
        content = f"<d:sync-token>{escape(token)}</d:sync-token><d:sync-level>1</d:sync-level>{prop('d:getetag')}"
        response = self.report(path, "d:sync-collection", content, depth=0)
        if response.status == 403 and response.condition() == "d:valid-sync-token":
            return None, ""
        changes = {href: None if it == 404 else it["d:getetag"].text for href, it in response.resources().items()}
        return changes, response.xml().findtext("d:sync-token", None, NS)
