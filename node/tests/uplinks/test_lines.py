"""Resolvers, refusals, new addresses and the cost of a hotspot, in the offices of the guide."""

import os
import re
import time
from pathlib import Path

import pytest
import timing
from harness import mail
from harness.servers import SMART_HOST_PASSWORD
from harness.stopwatch import Stopwatch, let_finish
from harness.waiting import wait_for_network
from uplinks.layouts import DIRECT, EDGE, FULL_IDLE_SAMPLE_SECONDS, RELAYED, carrier_nat, dynamic_address, two_lines

IDLE_SAMPLE_SECONDS = int(os.environ.get("IDLE_SECONDS", 60))
# On a busy machine, late acknowledgements cause retransmissions. A second copy of the message still exceeds this.
CROSSINGS_MAX = 1.25 if timing.IS_QUIET else 1.7


def test_the_guide_has_only_commands_that_these_tests_run():
    here = Path(__file__).resolve().parent
    sources = "".join(path.read_text() for path in here.glob("*.py"))
    commands = re.findall(r"(?m)^ {4,}everpost (.+)", (here.parents[2] / "docs/guides/isp-lines.md").read_text())
    assert commands
    assert [command for command in commands if f'"{command}"' not in sources] == []


def test_resolver_is_the_router_of_the_dead_line(internet, record_property):
    office = two_lines(internet, resolver="192.168.1.1", after_setup=True)
    office.first.fail("silent")
    with Stopwatch(record_property) as watch:
        for node in office.nodes:
            watch.expect(f"outbound from {node.name}", 15, office.send, node, office.second.address, DIRECT)
        watch.expect("DNS follows", 30, office.wait_for_dns, office.second.address)
    assert re.search(r"fibre.* down", office.everpost("uplink list"), re.I)
    office.everpost("alert test")

    office.first.restore()
    office.wait_for_dns(office.first.address, office.second.address)
    office.receive(office.first.address)


def test_refused_addresses_lead_to_the_next_line_and_then_the_fallback_relay(internet):
    office = two_lines(internet)
    office.everpost("route set fallback smtps://office@smtp.provider.example", input=SMART_HOST_PASSWORD)
    office.send(office.survivor, office.first.address, DIRECT)

    internet.postfix.blocklist(office.first.address)
    for node in office.nodes:
        office.send(node, office.second.address, DIRECT)
    warnings = wait_for_network(
        "a warning", lambda: sum((node.checks("UPLINK_ADDRESS_REFUSED") for node in office.nodes), [])
    )
    assert "fibre" in warnings[0]

    internet.postfix.blocklist(office.first.address, office.second.address)
    for node in office.nodes:
        assert internet.postfix.last_hop(node.submit())[1] == RELAYED


def test_fallback_relay_takes_mail_when_the_last_line_blocks_port_25(internet, record_property):
    office = two_lines(internet)
    office.everpost("route set fallback smtps://office@smtp.provider.example", input=SMART_HOST_PASSWORD)
    office.second.block("tcp dport 25")
    office.first.fail("silent")
    # A blocked port looks like a slow server, so the direct attempt has to time out.
    with Stopwatch(record_property) as watch:
        for node in office.nodes:
            watch.expect(f"outbound from {node.name}", 30, office.send, node, office.second.address, RELAYED)


def test_dns_follows_a_new_address(internet, record_property):
    office = dynamic_address(internet)
    office.first.renumber("203.0.113.10")
    with Stopwatch(record_property) as watch:
        watch.expect("DNS follows", 60, office.wait_for_dns, "203.0.113.10")
    office.receive_by_mx()
    office.send(office.survivor, "203.0.113.10", RELAYED)


@pytest.mark.parametrize(("layout", "figure"), [(dynamic_address, "one-site"), (carrier_nat, "edge")])
def test_hotspot_cost(internet, layout, figure, record_property):
    office = layout(internet, after_setup=True)
    cable = office.second.cable

    def cost(action):
        before = cable.carried_bytes
        action()
        # Acknowledgements and any further copies follow.
        time.sleep(3)
        return cable.carried_bytes - before

    office.first.fail("silent")
    office.wait_for_alert(internet.postfix)
    let_finish(15)
    daily_megabytes = cost(lambda: time.sleep(IDLE_SAMPLE_SECONDS - 3)) * 86400 / IDLE_SAMPLE_SECONDS / 1e6
    record_property("idle", f"{daily_megabytes:5.1f} MB a day (limit 50)")
    if IDLE_SAMPLE_SECONDS >= FULL_IDLE_SAMPLE_SECONDS:
        record_property(f"hotspot/{figure}", daily_megabytes)

    mx3, postfix = office.nodes[2], internet.postfix
    outbound, inbound = mail.compose(attachment_bytes=10**6), mail.compose(mail.PARTNER, mail.USER, 10**6)
    costs = {"outbound": cost(lambda: postfix.last_hop(mail.submit(mx3, mx3.address, outbound)))}
    if layout is carrier_nat:
        costs["inbound"] = cost(lambda: mx3.wait_for_mail(mail.deliver(postfix.host, EDGE, inbound, 30)))
    for direction, carried in costs.items():
        crossings = carried / len(outbound.as_bytes())
        record_property(f"{direction} message", f"{crossings:5.2f} times its size")
        assert 0.7 < crossings < CROSSINGS_MAX
    assert daily_megabytes <= 50
