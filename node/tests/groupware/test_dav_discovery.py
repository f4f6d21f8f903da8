"""How clients find CalDAV and CardDAV: DNS (RFC 6764), autoconfig, the Apple profile and the self-service page."""

import plistlib
from urllib.parse import unquote

import pytest
from harness.davclient import DavClient
from harness.jmapclient import equal
from harness.waiting import wait_for
from harness.webclient import WebClient
from testsite import DOMAIN, PASSWORD


def records(site, service):
    listed = site.json("domain", "dns", DOMAIN)["records"]
    return {it["type"]: it["value"] for it in listed if it["name"] == f"_{service}._tcp.{DOMAIN}"}


def autoconfig(client):
    document = client.get(f"/mail/config-v1.1.xml?emailaddress={client.address}").expect(200).xml()
    return {it.get("type"): it.findtext("serverURL") for it in document[1:]}


def profile(client):
    content = plistlib.loads(client.get(f"/mail/apple.mobileconfig?emailaddress={client.address}").expect(200).body)
    return {it["PayloadType"]: it for it in content["PayloadContent"]}


def settings_page(client):
    web = WebClient(client.port)
    web.log_in(client.address, PASSWORD, "/account").expect()
    return web.get("/account/clients").expect().html


pytestmark = pytest.mark.site(nodes=1, users=1)


@pytest.fixture(scope="module", autouse=True)
def dns_records(site):
    wait_for("the records", lambda: site.everpost("domain", "dns", DOMAIN, check=False)[0] == 0, 60)


@pytest.fixture
def client(site):
    return DavClient(site, site.user(1))


def test_dns_leads_to_the_principal(site, client):
    for service in "caldavs", "carddavs":
        found = records(site, service)
        equal(found["SRV"], f"0 1 {client.port} mail.{DOMAIN}.")
        principal = client.property(found["TXT"].removeprefix("path="), "d:current-user-principal")
        equal(unquote(principal[0].text), client.principal)


def test_the_documents_name_the_server(client):
    url = f"{client.origin}/dav/"
    equal(autoconfig(client), {"caldav": url, "carddav": url})
    assert url in settings_page(client)
    accounts = profile(client)
    equal(len({it["PayloadUUID"] for it in accounts.values()}), 3)
    for protocol in "CalDAV", "CardDAV":
        account = accounts[f"com.apple.{protocol.lower()}.account"]
        values = [account[protocol + key] for key in ("HostName", "Port", "UseSSL", "Username")]
        equal(values, ["localhost", client.port, True, client.address])


def test_another_calendar_server_does_not_get_our_path(site):
    site.everpost("domain", "record", "add", DOMAIN, "_caldavs._tcp", "SRV", "0 1 443 cloud.test.")
    equal(records(site, "caldavs"), {"SRV": "0 1 443 cloud.test."})
    equal(set(records(site, "carddavs")), {"SRV", "TXT"})


def test_nothing_is_announced_while_it_is_off(site, client):
    site.everpost("setting", "set", "dav.enabled", "off")
    equal((records(site, "carddavs"), autoconfig(client), list(profile(client))), ({}, {}, ["com.apple.mail.managed"]))
    assert "/dav/" not in settings_page(client)
