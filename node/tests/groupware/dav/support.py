"""What the tests of this folder share."""

import itertools

from harness.davclient import NS, DavClient, document, short
from harness.jmapclient import equal
from testsite import DOMAIN, PASSWORD

NUMBERS = itertools.count(100)
JANUARY = 'start="20300101T000000Z" end="20300201T000000Z"'


def new_user(site, domain=DOMAIN):
    address = f"dav{next(NUMBERS)}@{domain}"
    site.ask(1, "account", "add", address, "--password", PASSWORD)
    return DavClient(site, address)


def refused(response, condition, status=403):
    equal(response.expect(status).condition(), condition)


def names(element, path="*"):
    return {short(child.tag) for child in element.findall(path, NS)}


def create(user, method, path, properties):
    root = "d:mkcol" if method == "MKCOL" else "c:mkcalendar"
    return user.request(method, path, document(root, f"<d:set><d:prop>{properties}</d:prop></d:set>"))


def query(user, rule="", wanted="<d:getetag/>", component="VEVENT", path=None):
    rule = f'<c:comp-filter name="VCALENDAR"><c:comp-filter name="{component}">{rule}</c:comp-filter></c:comp-filter>'
    return user.report(
        path or user.calendar, "c:calendar-query", f"<d:prop>{wanted}</d:prop><c:filter>{rule}</c:filter>"
    )


def multiget(user, path, *hrefs):
    hrefs = "".join(f"<d:href>{href}</d:href>" for href in hrefs)
    return user.report(path, "c:calendar-multiget", f"<d:prop><c:calendar-data/></d:prop>{hrefs}")
