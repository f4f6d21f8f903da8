"""External account binding and profiles, against Pebble.

Debian 12's Pebble has no profiles, so only the error is tested with it. A later one on the path also issues by profile.
"""

import base64
import http.client
import json
import ssl
import time
from contextlib import closing

import pytest
from harness.waiting import wait_for
from outside import NameServer
from testsite import DOMAIN

from tls.acme import AUTOCONFIG, MAIL, OTHERS, PEBBLE, AcmeCluster

DAY = 24 * 3600
KEYS = {name: base64.urlsafe_b64encode(name.encode() + b"\xfb\xff" * 15).decode().rstrip("=") for name in ("k1", "k2")}
PROFILES = {
    "classic": {"description": "90 days", "validityPeriod": 90 * DAY},
    "shortlived": {"description": "6 days", "validityPeriod": 6 * DAY},
}

pytestmark = [pytest.mark.site(kind=AcmeCluster), pytest.mark.story]


def wait_error(cluster, text):
    """Nobody asks for the order: a change of the settings ends the pause after a failure."""
    wait_for(text, lambda: text in (cluster.listed()[MAIL]["error"] or ""), 60, 0.5)


def renew(cluster):
    """The days for which the new certificate is valid."""
    before = cluster.listed()[MAIL]["expires"]
    time.sleep(1)
    cluster.everpost("cert", "renew")
    return round((cluster.wait_state(MAIL, "valid", expires=before)["expires"] / 1000 - time.time()) / DAY)


def has_profiles(cluster):
    context = ssl.create_default_context(cafile=cluster.authority.certificate)
    context.check_hostname, context.verify_flags = False, ssl.VERIFY_DEFAULT
    with closing(http.client.HTTPSConnection(PEBBLE, cluster.base + 55, context=context)) as client:
        client.request("GET", "/dir", headers={"User-Agent": "test"})
        return "profiles" in json.load(client.getresponse())["meta"]


def test_an_authority_that_demands_a_binding_names_the_remedy(cluster):
    host = cluster.host(1)
    cluster.servers.enter_context(NameServer(cluster, [f"ca A {PEBBLE}", f"{MAIL}. A {host}"]))
    options = {"externalAccountBindingRequired": True, "externalAccountMACKeys": KEYS, "profiles": PROFILES}
    cluster.start_pebble(90 * DAY, **options)
    cluster.add_node()
    cluster.everpost("domain", "add", DOMAIN)
    cluster.everpost("setting", "set", "acme.skip_names", ",".join([AUTOCONFIG, *OTHERS]))
    cluster.everpost("setting", "set", "acme.rsa", "off")
    cluster.everpost("cert", "enable", "--directory", f"https://ca.test:{cluster.base + 55}/dir")
    wait_error(cluster, "everpost cert enable --eab-key-id")


def test_half_a_binding_and_a_wrong_key_name_the_settings(cluster):
    cluster.everpost("setting", "set", "acme.eab_key_id", "k1")
    wait_error(cluster, "`acme.eab_mac_key` is not")
    _, said = cluster.expect_exit(2, "setting", "set", "acme.eab_mac_key", f"{KEYS['k1']}!", error="base64")
    assert KEYS["k1"] not in said
    assert KEYS["k2"] not in cluster.everpost("setting", "set", "acme.eab_mac_key", KEYS["k2"])
    wait_error(cluster, "are from this authority")


def test_the_right_key_gets_a_certificate(cluster):
    path = cluster.dir / "mac.key"
    path.write_text(f"{KEYS['k1']}==\r\n")
    cluster.everpost("cert", "enable", "--eab-key-id", "k1", "--eab-mac-key-file", path)
    cluster.wait_state(MAIL, "valid")
    wait_for("the certificate", lambda: cluster.served(1, "imaps", MAIL), 30, 0.5)


def test_another_key_id_registers_again_and_the_account_outlasts_its_key(cluster):
    cluster.everpost("setting", "set", "acme.eab_key_id", "k2")
    cluster.everpost("cert", "renew")
    wait_error(cluster, "are from this authority")
    cluster.everpost("setting", "set", "acme.eab_mac_key", KEYS["k2"])
    cluster.wait_state(MAIL, "valid")
    shown = [cluster.json(*command) for command in (["setting", "list"], ["cert", "list"])]
    shown = str([shown, cluster.everpost("--json", "audit"), cluster.log(1)])
    assert "acme.eab_mac_key" in shown and not any(key in shown for key in KEYS.values())
    for name in "acme.eab_key_id", "acme.eab_mac_key":
        cluster.everpost("setting", "clear", name)
    assert renew(cluster) in (6, 90)


def test_a_profile_is_ordered_only_if_the_authority_lists_it(cluster):
    cluster.everpost("cert", "enable", "--profile", "eternal")
    cluster.everpost("cert", "renew")
    if not has_profiles(cluster):
        wait_error(cluster, "offers no profiles: clear `acme.profile`")
        cluster.everpost("setting", "clear", "acme.profile")
        cluster.wait_state(MAIL, "valid")
        return
    wait_error(cluster, "one of classic, shortlived")
    cluster.everpost("cert", "enable", "--profile", "classic")
    cluster.wait_state(MAIL, "valid")
    # Without a profile in the order, Pebble picks one at random.
    for name, days in [("shortlived", 6), ("classic", 90)] * 2:
        cluster.everpost("cert", "enable", "--profile", name)
        assert renew(cluster) == days
