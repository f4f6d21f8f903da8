"""The webmail's server side without a browser: the page, its scripts, and one round trip through each application."""

import json
import re

import pytest
from harness.davclient import DavClient, card, event

pytestmark = [pytest.mark.site(nodes=1, users=1), pytest.mark.usefixtures("closed_connections")]


@pytest.fixture
def session(server):
    return server.user().browser()


@pytest.fixture
def dav(site, session):
    return DavClient(site, session.address)


def api(session, path, body=None, **headers):
    body = json.dumps(body) if isinstance(body, dict) else body
    headers["Content-Type"] = "application/json"
    return session.http("GET" if body is None else "POST", f"/mail/api/{path}", body, headers)


def test_the_page_has_a_policy_and_its_scripts_are_served(session):
    page = session.http("GET", "/").expect(200)
    assert "script-src 'self';" in page.headers["Content-Security-Policy"]
    scripts = re.findall(r'<script[^>]* src="([^"]+)"', page.body.decode())
    assert scripts
    for script in scripts:
        assert "javascript" in session.http("GET", script).expect(200).headers["Content-Type"]
    assert session.http("GET", "/mail/texts").expect(200).json()


def test_preferences_are_merged_and_need_the_session(session):
    api(session, "preferences", {"layout": "list"}).expect(200)
    api(session, "preferences", {"density": "compact"}).expect(200)
    api(session, "preferences", {"layout": "below"}, **{"X-CSRF-Token": None}).expect(403)
    api(session, "preferences", Cookie=None).expect(401)
    assert api(session, "preferences").expect(200).json() == {"layout": "list", "density": "compact"}


def test_an_edit_of_an_event_reaches_caldav(session, dav):
    path = dav.calendar + "lunch.ics"
    dav.put(path, event("lunch", "Lunch")).expect(201)
    target = {
        "calendar": f"{session.address}/default",
        "name": "lunch.ics",
        "etag": dav.get(path).headers["etag"][1:-1],
    }
    write = {"zone": ["UTC"], "target": target, "scope": "all", "spareName": "new.ics", "changes": {"title": "Dinner"}}
    api(session, "calendar/event", write).expect(200)
    assert b"SUMMARY:Dinner" in dav.get(path).expect(200).body
    api(session, "calendar/event", write).expect(409)


def test_a_contact_from_carddav_is_listed_only_for_its_owner(server, session, dav):
    dav.put(dav.address_book + "cy.vcf", card("cy", "Cy Okafor")).expect(201)
    listing = f"contacts/changes?book={session.address}/default"
    assert b"Cy Okafor" in api(session, listing).expect(200).body
    api(server.user().browser(), listing).expect(404)


def test_an_uploaded_file_is_listed_and_reaches_webdav(session, dav):
    api(session, "drive/file?path=plan.txt", b"The plan.").expect(200)
    assert [it["name"] for it in api(session, "drive/folder?path=").expect(200).json()["members"]] == ["plan.txt"]
    assert dav.get(f"/dav/files/{session.address}/plan.txt").expect(200).body == b"The plan."
