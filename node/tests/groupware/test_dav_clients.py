"""vdirsyncer, the caldav library and caldav-server-tester, against three store nodes and a front-only one.

Run it with the Python of a virtual environment that has caldav, caldav-server-tester and vobject.
"""

import ast
import json
import os
import re
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest
from harness.davclient import DavClient, card, event, task
from harness.jmapclient import equal
from testsite import PASSWORD, Skipped, need, run_program

from groupware.vdirsyncer import Device

FRONT = 4
CONFORMANCE = Path(__file__).parents[3] / "docs/reference/conformance.md"
pytestmark = [pytest.mark.site(nodes=3, front_nodes=1, outside=True), pytest.mark.usefixtures("empty_dns")]


def test_vdirsyncer_syncs_two_devices(site):
    user = DavClient(site, site.user(1))
    laptop, phone = Device(user, "laptop"), Device(user.on(FRONT), "phone")
    for number in range(20):
        laptop.write(f"caldav/default/e{number}.ics", event(f"e{number}", f"Уулзалт <{number}> & co"))
        phone.write(f"carddav/default/c{number}.vcf", card(f"c{number}", f"Contact {number}"))
    laptop.write("caldav/chores/t.ics", task("t"))
    laptop.write("carddav/club/p.vcf", card("p", "Portrait", "PHOTO;ENCODING=b:" + "A" * 400_000))
    written = laptop.files() | phone.files()
    for device in laptop, phone:
        device.run("discover")
        device.run("sync")
    equal([laptop.run("sync"), laptop.run("sync"), phone.run("sync")], [20, 0, 0])
    assert laptop.files() == phone.files() and written.items() < phone.files().items()

    _, token = user.on(2).sync(user.calendar)
    phone.write("caldav/default/e1.ics", event("e1", "Moved"))
    (phone.folder / "caldav/default/e2.ics").unlink()
    laptop.write("carddav/default/c1.vcf", card("c1", "Renamed"))
    equal([device.run("sync") for device in (phone, laptop, phone, laptop, phone)], [2, 3, 1, 0, 0])
    equal(laptop.files(), phone.files())
    etag = user.get(user.calendar + "e1.ics").headers["ETag"]
    for node in 3, FRONT:
        equal(
            user.on(node).sync(user.calendar, token)[0],
            {user.calendar + "e1.ics": etag, user.calendar + "e2.ics": None},
        )

    laptop.write("caldav/chores/color", "#336699")
    for device in laptop, phone:
        device.run("metasync")
    equal((phone.folder / "caldav/chores/color").read_text(), "#336699")


def connection(site, user, node):
    url = DavClient(site, site.user(user), node).origin + "/dav/"
    return {
        "url": url,
        "username": site.user(user),
        "password": PASSWORD,
        "ssl_verify_cert": site.ca,
        "enable_rfc6764": False,
    }


def test_caldav_syncs_through_two_nodes(site):
    try:
        import caldav
    except ImportError:
        raise Skipped("caldav is not installed") from None
    one, other = (caldav.DAVClient(**connection(site, 2, node)).principal() for node in (2, FRONT))
    calendars = one.make_calendar(name="Team"), other.calendar(name="Team")
    for uid, (writer, reader) in enumerate([calendars, calendars[::-1]]):
        copy = reader.get_objects_by_sync_token(load_objects=True, disable_fallback=True)
        saved = writer.add_event(event(f"u{uid}", "Standup", "RRULE:FREQ=WEEKLY"))
        equal([list(map(len, copy.sync())) for _ in range(2)], [[1, 0], [0, 0]])
        days = {"start": datetime(2030, 1, 9, tzinfo=UTC), "end": datetime(2030, 2, 1, tzinfo=UTC)}
        equal(len(reader.search(**days, event=True, server_expand=True)), 3)
        saved.delete()
        equal([list(map(len, copy.sync())) for _ in range(2)], [[0, 1], [0, 0]])
    calendars[0].add_todo(summary="Agenda")
    calendars[1].get_todos()[0].complete()
    equal([len(calendars[0].get_todos(include_completed=every)) for every in (False, True)], [0, 1])


def test_the_testers_findings_are_documented(site):
    tester = need(str(Path(sys.executable).with_name("caldav-server-tester")))
    accounts = {"one": connection(site, 3, FRONT), "two": connection(site, 4, 3)}
    config = site.dir / "caldav.json"
    config.write_text(json.dumps({name: {f"caldav_{key}": it[key] for key in it} for name, it in accounts.items()}))
    environment = {"PATH": os.environ["PATH"], "HOME": str(site.dir), "CALDAV_CONFIG_FILE": str(config)}
    sections = [f"--config-section={name}" for name in accounts]
    report = run_program(tester, *sections, "--format=hints", env=environment, cwd=site.dir, timeout=900)
    features = ast.literal_eval(report.decode())
    found = {(name, it["support"]) for name, it in features.items() if it.get("support", "full") != "full"}
    section = CONFORMANCE.read_text().split("\n## CalDAV and CardDAV\n")[1].split("\n## ")[0]
    equal(sorted(found), sorted(re.findall(r"(?m)^\| `(\S+)` \| (\w+) \|", section)))
    assert f"{len(features) - len(found)} of the {len(features)} features" in section, len(features)
