"""Remembered devices and password recovery wait for `cluster upgrade`, and then for the administrator."""

import pytest
from logins.devices import DAY, SECURITY, Device

from compatibility.released_lists import RELEASES
from compatibility.released_node import USER1, FixtureNode

FORGOT = "/account/login/forgot"
SETTINGS = {"login.remember_for": "30d", "login.password_recovery": "on"}
pytestmark = [pytest.mark.site(kind=FixtureNode), pytest.mark.configured_engine]


def assert_both_are_off(node):
    device = Device(node)
    assert FORGOT not in device.get("/account/login").links and "Stay logged in" not in device.page.text
    device.get(FORGOT).expect(404)
    assert device.enter(USER1, remember=True).kept is None
    assert "Recovery address" not in device.get(SECURITY).expect().text
    return device


def test_both_begin_after_the_upgrade(node):
    node.open(RELEASES[1])
    assert node.json("cluster", "upgrade", "--dry-run")["level"] == 7
    for name, value in {**SETTINGS, "console.offer_setup": "off", "dns.smart_host_spf.*": "none"}.items():
        code, _, error = node.ask(1, "setting", "set", name, value, check=False)
        assert code != 0 and "cluster upgrade" in error, (name, error)
    earlier, other = assert_both_are_off(node), Device(node).enter(USER1)
    assert earlier.others() == []

    node.ask(1, "cluster", "upgrade", "--yes")
    assert earlier.is_in() and other.is_in()
    assert_both_are_off(node)
    for name, value in SETTINGS.items():
        node.ask(1, "setting", "set", name, value)
    device = Device(node).enter(USER1, remember=True)
    assert device.kept == 30 * DAY and "Recovery address" in device.get(SECURITY).text
    assert FORGOT in Device(node).get("/account/login").links
    device.submit(f"{SECURITY}/sessions/end-others").expect(200, "Logged out.")
    assert not earlier.is_in(), "a session from before the upgrade is not listed, but it ends with the others"
