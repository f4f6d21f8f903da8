"""One server and one ISP line are enough. The line and the nodes fail at the same moment, and times count from it."""

import re
import time

import pytest
from harness import mail
from harness.stopwatch import Stopwatch
from harness.waiting import wait_for_network
from uplinks.layouts import DIRECT, EDGE, RELAYED, carrier_nat, dynamic_address, two_lines

pytestmark = [
    pytest.mark.parametrize("nodes", [3, 1], ids=["three_nodes", "one_node"]),
    pytest.mark.parametrize("how", ["down", "silent"]),
]


def lose_first_line(office, how, nodes, record_property, layout):
    office.keep_nodes(nodes)
    office.first.fail(how)
    watch = Stopwatch(record_property)
    for way, receiver in ("webhook", office.internet.webhook), ("mail", office.internet.postfix):
        watch.expect(f"alert by {way}", 120, office.wait_for_alert, receiver, figure=f"lines/{layout}-alert")
    return watch


def expect_outbound(watch, office, address, server, layout):
    for node in office.nodes:
        figure = f"lines/{layout}-outbound"
        watch.expect(f"outbound from {node.name}", 15, office.send, node, address, server, figure=figure)


def test_second_line(internet, how, nodes, record_property):
    office = two_lines(internet)
    dsl = office.second.address
    office.receive(office.first.address)
    office.receive(dsl)

    with lose_first_line(office, how, nodes, record_property, "second-line") as watch:
        expect_outbound(watch, office, dsl, DIRECT, "second-line")
        watch.expect("DNS follows", 30, office.wait_for_dns, dsl, figure="lines/second-line-dns")
        watch.expect("inbound and IMAP", 30, office.receive, dsl)

    # Later messages do not try the dead line first.
    assert re.search(r"fibre.* down", office.everpost("uplink list"), re.I)
    for node in office.nodes:
        with Stopwatch(record_property) as watch:
            figure = "lines/second-line-later"
            watch.expect(f"later message from {node.name}", 3, office.send, node, dsl, DIRECT, figure=figure)
    office.receive_by_mx()


def test_hotspot_with_smart_host(internet, how, nodes, record_property):
    office = dynamic_address(internet)

    with lose_first_line(office, how, nodes, record_property, "smart-host") as watch:
        expect_outbound(watch, office, office.second.address, RELAYED, "smart-host")
        figure = "lines/smart-host-status"
        watch.expect("status says no mail comes in", 120, office.wait_for_check, "INBOUND_IMPOSSIBLE", figure=figure)

    assert "mobile" in office.wait_for_check("INBOUND_IMPOSSIBLE")
    assert office.second.address not in internet.dns.mx_addresses()


def test_hotspot_with_edge(internet, how, nodes, record_property):
    office = carrier_nat(internet)
    office.receive(EDGE)
    serial = internet.dns.lookup("example.org", "SOA")

    with lose_first_line(office, how, nodes, record_property, "edge") as watch:
        expect_outbound(watch, office, EDGE, DIRECT, "edge")
        watch.expect("inbound and IMAP", 15, office.receive, EDGE, figure="lines/edge-inbound")

    office.receive_by_mx()
    assert internet.dns.lookup("example.org", "SOA") == serial, "the zone has changed"
    assert not office.survivor.checks("INBOUND_IMPOSSIBLE")


def test_no_line(internet, how, nodes, record_property):
    office = two_lines(internet)
    office.keep_nodes(nodes)
    office.first.fail(how)
    office.second.fail(how)

    def send_locally(node):
        node.wait_for_mail(wait_for_network("local submission", lambda: node.submit(to=mail.USER)))

    with Stopwatch(record_property) as watch:
        watch.expect("local mail", 5 if nodes == 3 else 30, send_locally, office.survivor)
        watch.expect("status is not OK", 120, office.wait_for_check, "INTERNET_DOWN", figure="lines/no-line-status")
        subjects = {node: wait_for_network("submission", node.submit) for node in office.nodes}
    assert ": ERROR " in office.everpost("status").splitlines()[0]
    # Long enough for the first attempts to fail, so that the messages wait for their retry time.
    time.sleep(20)
    assert office.everpost("queue list").count(mail.PARTNER) >= nodes

    office.second.restore()
    with Stopwatch(record_property) as watch:
        for node, subject in subjects.items():
            figure = "lines/no-line-outbound"
            watch.expect(f"queued mail from {node.name} leaves", 30, internet.postfix.last_hop, subject, figure=figure)
