"""An office behind carrier NAT goes live through an edge and its own DNS server, or sends through a relay.

Needs what the network tests need, chromium, chromium-driver and axe-core.
"""

from pathlib import Path

from harness import mail
from harness.parameters import Parameters
from harness.servers import NAME_SERVER, SMART_HOST_PASSWORD

from console.office import DOMAIN, Office

PARAMS = Parameters(screenshots=Path)
EDGE = {"hostname": "edge1.example.org", "addresses": "192.0.2.101"}


def test_an_edge_and_dns_updates_cure_carrier_nat(internet):
    internet.dns.set(DOMAIN, "MX", "10 mx.other.example.")
    office = Office(internet, PARAMS.screenshots, carrier_nat=True)
    browser = office.browser
    office.log_in()
    office.check()
    browser.step_is("dns", "Failed", "knows no address")
    browser.submit("/go-live/message", outside=f"admin@{DOMAIN}")
    browser.shows("form", "not one of this server")
    browser.submit("/go-live/message", outside=mail.PARTNER)
    browser.step_is("outbound", "Failed", "blocks port 25")

    code = internet.rented_server(*EDGE.values()).json("edge setup")["code"]
    browser.submit("/go-live/edge", **EDGE | {"addresses": "edge"}, code=code)
    browser.shows("form", "Enter an IP address")
    browser.examine("edge-form")
    browser.submit("/go-live/edge", **EDGE, code=code)
    browser.step_is("reverse_dns", "Passed", EDGE["hostname"])
    browser.step_is("dns", "Failed", f"{DOMAIN} (MX)")

    browser.click("details:has([action='/setup/provider']) > summary")
    browser.click("[name=provider] [value=rfc2136]")
    browser.submit("/setup/provider", key=" ".join(internet.dns.key.split()), server=NAME_SERVER)
    browser.shows(".notice", "moves to this server at once")
    browser.shows("td", "mx.other.example")
    browser.examine("provider-preview")
    assert internet.dns.lookup(DOMAIN, "MX") == ["10 mx.other.example."]
    browser.submit("/setup/provider")
    browser.step_is("dns", "Failed", "computers in the office cannot reach")
    office.node.everpost("setting set dns.office off")
    office.check()
    browser.step_is("dns", "Passed")

    browser.submit("/go-live/message")
    assert internet.postfix.last_hop("Test message from")[0] == EDGE["addresses"]
    internet.postfix.send(mail.compose(sender=mail.PARTNER, to=f"admin@{DOMAIN}"))
    browser.step_is("inbound", "Passed", mail.PARTNER)
    browser.step_is("outbound", "Passed")


def test_a_corrected_password_of_the_relay_counts_at_once(internet):
    office = Office(internet, PARAMS.screenshots, carrier_nat=True)
    browser, relay = office.browser, {"host": "smtp.provider.example:465", "user": "office"}
    office.log_in()
    office.check()
    browser.submit("/go-live/message", outside=mail.PARTNER)
    browser.submit("/relay", password="wrong", **relay)
    assert browser.steps()["outbound"] == ["Failed", "The relay does not take the message."]
    browser.submit("/relay", password=SMART_HOST_PASSWORD, **relay)
    assert browser.steps()["outbound"][0] == "Not tested"
    browser.submit("/go-live/message")
    assert browser.steps()["outbound"][0] == "Passed"
    assert internet.postfix.last_hop("Test message from")[1] == "smtp.provider.example"
