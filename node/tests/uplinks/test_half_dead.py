"""The first line lies or half works, in an office of one node and in one of three. Times count from the fault."""

import time

import pytest
from harness import mail
from harness.servers import RESOLVER
from harness.stopwatch import Stopwatch
from harness.waiting import in_background, wait_for_network
from uplinks.layouts import DIRECT, two_lines

NOTICE_PAGE = "192.0.2.99"
ROUTER = "192.168.1.1"
# With base64, the message has 6 MB.
LARGE_ATTACHMENT_BYTES = 4_400_000
OWN_NAMES = ["mail.example.org", "fibre.example.org", "dsl.example.org"]

pytestmark = pytest.mark.parametrize("nodes", [1, 3], ids=["one_node", "three_nodes"])


def offline_router(line, stack):
    line.fail("silent")
    line.run_dnsmasq(f"--address=/#/{NOTICE_PAGE}")


def private_answers(line, stack):
    line.run_dnsmasq("--address=/#/10.0.0.1")


def denials(line, stack):
    line.run_dnsmasq("--address=/#/", intercepts=True)


def portal_with_dns(line, stack):
    line.run_dnsmasq(f"--address=/#/{NOTICE_PAGE}", intercepts=True)
    stack.enter_context(line.captive_portal())


def portal_that_lets_dns_pass(line, stack):
    stack.enter_context(line.captive_portal())


def require_no_bounce(office):
    with mail.inbox(office.survivor, office.survivor.address, greeting_seconds=30) as client:
        assert client.search(None, "BODY", '"Action: failed"')[1] == [b""]


def wait_until_named(office, *codes, nodes=1):
    """Waits until the status has one of these codes for the first line, from at least so many nodes."""

    def is_named():
        checks = office.survivor.json("status")["checks"]
        return sum(check["code"] in codes and "fibre" in check["message"] for check in checks) >= nodes

    wait_for_network(f"one of {codes}", is_named, 120, pause=2)


@pytest.mark.parametrize(
    ("lie", "resolver"),
    [
        (offline_router, ROUTER),
        (private_answers, ROUTER),
        (denials, RESOLVER),
        (portal_with_dns, RESOLVER),
        (portal_that_lets_dns_pass, ROUTER),
    ],
    ids=lambda value: getattr(value, "__name__", "router" if value == ROUTER else "public"),
)
def test_line_lies(internet, nodes, lie, resolver, record_property):
    office = two_lines(internet, resolver=resolver, nodes=nodes)
    # No node has this domain in its cache.
    internet.dns.set("new.other.example", "MX", "10 mx.other.example.")
    true_addresses = {office.first.address, office.second.address}

    def watch_dns():
        # Longer than the records' TTL.
        for _ in range(20):
            published = {address for name in OWN_NAMES for address in internet.dns.lookup(name)}
            assert published and published <= true_addresses
            time.sleep(2)

    def send(node):
        subject = wait_for_network("submission", lambda: node.submit(to="pat@new.other.example"))
        # A router's false answers do not spoil the line itself.
        allowed = true_addresses if lie is private_answers else {office.second.address}
        assert internet.postfix.last_hop(subject)[0] in allowed

    lie(office.first, internet)
    with Stopwatch(record_property) as watch:
        for node in office.nodes:
            watch.expect(f"outbound from {node.name}", 30, send, node)
        watch.expect("nothing false is published", 120, watch_dns)

    require_no_bounce(office)
    wait_until_named(office, "UPLINK_DOWN", "UPLINK_DNS_FALSE", "UPLINK_STALLS")
    wait_for_network("an alert", lambda: any("fibre" in text for text in internet.webhook.received("UPLINK_")), 130)


@pytest.mark.parametrize("fault", [{"mtu": 1492}, {"mute_after": 200_000}], ids=["mtu", "mute"])
def test_transfer_stalls(internet, nodes, fault, record_property):
    office = two_lines(internet, nodes=nodes)
    vars(office.first.cable).update(fault)

    def send(node):
        internet.postfix.last_hop(node.submit(attachment_bytes=LARGE_ATTACHMENT_BYTES), timeout=120)

    with Stopwatch(record_property) as watch:
        # The last of three has no uplinks.
        watch.expect("6 MB have left", 90, send, office.nodes[-1])
    wait_until_named(office, "UPLINK_STALLS")

    if "mtu" in fault:
        inbound = mail.compose(mail.PARTNER, mail.USER, attachment_bytes=100_000)
        office.survivor.wait_for_mail(mail.deliver(internet.postfix.host, office.first.address, inbound, 30))
        tested = office.survivor.run("everpost uplink test other.example", check=False)
        assert tested.returncode == 1 and "MTU" in tested.stdout


@pytest.mark.parametrize("code", ["UPLINK_LOSSY", "UPLINK_FLAPPING"], ids=["loss", "flapping"])
def test_steady_line_takes_over(internet, nodes, code, record_property):
    office = two_lines(internet, nodes=nodes)
    cable = office.first.cable

    def disturb(done):
        cable.loss = 0.25 if code == "UPLINK_LOSSY" else 0
        while code == "UPLINK_FLAPPING" and not done.is_set():
            cable.is_cut = not cable.is_cut
            done.wait(20)

    def wait_for_gateways():
        # Each judges by its own probes, and chance decides which of them are lost.
        wait_until_named(office, code, nodes=len(office.gateways))

    with in_background(disturb):
        with Stopwatch(record_property) as watch:
            watch.expect("status names the line", 120, wait_for_gateways)

        # The node without uplinks hears of it from the gateways. The flapping line is up for a part of this time.
        time.sleep(15)
        for _ in range(3):
            for node in office.nodes:
                office.send(node, office.second.address, DIRECT)
            time.sleep(10)
    require_no_bounce(office)
