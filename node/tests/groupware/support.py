"""Imports and node outages for the tests of calendars and files."""

from harness.davclient import event
from harness.waiting import wait_for

from groupware.dav.sharing import browser


def post(user, path, body, kind="application/json"):
    return browser(user).http("POST", f"/mail/api/collections/{path}", body, {"Content-Type": kind})


def import_events(user, name, count):
    text = "".join(event(f"e{n}", f"Event {n}") for n in range(count))
    return post(user, f"import?kind=calendar&id={user.address}/{name}", text, "text/calendar")


def leave_alone(site):
    site.wait_equal(120)
    site.kill(1, 2)
    wait_for("survivor mode", lambda: all("alone" in group for group in site.status(3)["groups"][1:]), 90, 0.5)


def bring_back(site, *nodes):
    site.restart_nodes(*nodes)
    wait_for("the merge", lambda: not any("alone" in group for group in site.status(3)["groups"]), 180, 0.5)
    site.wait_equal(180)
