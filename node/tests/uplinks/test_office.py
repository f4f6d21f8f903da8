"""What an office needs besides a second line: floating addresses, an inside name, proved addresses and a spare."""

import re

import pytest
from harness import mail
from harness.node import create_cluster
from harness.servers import RESOLVER
from harness.stopwatch import Stopwatch
from harness.waiting import wait_for_network
from uplinks.layouts import DIRECT, EDGE, RELAYED, carrier_nat, dynamic_address, two_lines

ROUTER = "192.168.1.1"


def dns_step(node):
    return node.json("go-live example.org")["steps"][0]


def has_floating_address(node):
    return "192.168.1.10/" in node.run("ip address").stdout


@pytest.mark.parametrize("layout", [two_lines, dynamic_address])
def test_any_node_and_one_line_take_inbound_mail(internet, layout, record_property):
    office = layout(internet, gateways=3)
    line = office.second if layout is two_lines else office.first
    holder = office.holder(line)
    office.survivor = next(node for node in reversed(office.nodes) if node is not holder)

    office.keep_nodes(1)
    if line is office.second:
        office.first.fail("silent")
    with Stopwatch(record_property) as watch:
        watch.expect("inbound and IMAP", 60, office.receive, line.address)
        watch.expect("DNS follows", 60, office.wait_for_dns, line.address)
    office.receive_by_mx()


def test_status_warns_while_a_router_may_forward_to_a_dead_node(internet):
    fibre = internet.line("fibre", "198.51.100.7", "192.168.1")
    internet.dns.name("fibre.example.org", fibre.address)
    nodes = [internet.node(f"mx{number}", 10 + number, eth0=fibre) for number in (1, 2, 3)]
    create_cluster(*nodes, options=dict.fromkeys(nodes, "--uplink fibre=eth0,hostname=fibre.example.org"))
    assert not nodes[1].checks("INBOUND_UNCERTAIN")

    nodes[0].power_off()
    assert "fibre" in wait_for_network("the warning", lambda: nodes[1].checks("INBOUND_UNCERTAIN"), pause=1)[0]


def test_office_clients_need_no_internet(internet):
    office = two_lines(internet, resolver=ROUTER, nodes=1)
    node, pc = office.survivor, internet.node("pc", 50, ROUTER, eth0=office.first)
    step = wait_for_network("the records", lambda: (it := dns_step(node))["cause"] != "records_wrong" and it, pause=2)
    assert (step["cause"], step["state"], step["values"]["address"]) == ("office_offline", "failed", "192.168.1.10")

    office.first.run_dnsmasq(f"--server={RESOLVER} --host-record=mail.example.org,192.168.1.10")
    wait_for_network("go-live", lambda: dns_step(node)["cause"] == "dns_correct", pause=2)
    # The inside entry hides the public record from the node's resolver, once its cache has expired.
    with node.stopped():
        # The killed server's lease must not pass for the new one's.
        wait_for_network("the end of the lease", lambda: not has_floating_address(node), 3)
    wait_for_network("the floating address", lambda: has_floating_address(node), 6)
    wait_for_network("the check", lambda: node.json("domain check example.org").get("ok"), pause=2)

    office.first.fail("silent")
    office.second.fail("silent")
    address = pc.run("getent ahostsv4 mail.example.org").stdout.split()[0]
    node.wait_for_mail(mail.submit(pc, address, mail.compose(to=mail.USER)))


def test_served_zone_gives_the_lan_its_own_address_and_the_internet_no_private_one(internet):
    fibre = internet.line("fibre", "198.51.100.7", "192.168.1")
    fibre.forward(11, 53)
    node, pc = internet.node("mx1", 11, eth0=fibre), internet.node("pc", 50, eth0=fibre)
    create_cluster(node)
    config = node.path("/etc/everpost/everpost.toml")

    def restart_with(key):
        with node.stopped():
            config.write_text(config.read_text().replace("[listen]\n", f"[listen]\n{key}\n"))

    def ask(host, server, options=""):
        return host.run(f"dig {options} @{server} mail.example.org", check=False).stdout

    restart_with("dns = 53")
    wait_for_network("the zone", lambda: ask(pc, node.address, "+short") == f"{node.address}\n")
    assert "SERVFAIL" in ask(internet.postfix.host, fibre.address)

    restart_with(f'public = "{fibre.address}"')
    wait_for_network("the zone", lambda: ask(internet.postfix.host, fibre.address, "+short") == f"{fibre.address}\n")
    assert ask(pc, node.address, "+short") == f"{node.address}\n"
    assert ask(pc, node.address, "+short +norecurse") == f"{fibre.address}\n"


def test_new_address_of_a_line_is_published_only_with_proof(internet):
    office = two_lines(internet, nodes=1)
    node, new = office.survivor, "198.51.100.77"

    internet.dns.set("fibre.example.org", "A", new)
    assert new in wait_for_network("the warning", lambda: node.checks("DNS_ADDRESS_UNPROVEN"), 90, pause=2)[0]
    assert new not in internet.dns.lookup("mail.example.org")

    # The router has no NAT loopback.
    office.first.renumber(new)
    internet.dns.name("fibre.example.org", new)
    assert new in wait_for_network("the notice", lambda: node.checks("DNS_ADDRESS_CHANGED"), 150, pause=2)[0]
    office.wait_for_dns(new, office.second.address)
    assert not node.checks("DNS_ADDRESS_UNPROVEN")


def test_edge_is_reinstalled_or_removed_without_a_private_address_in_dns(internet):
    office = carrier_nat(internet, nodes=1)
    office.edge.power_off()
    internet.backbone.run("ip neighbour flush all")
    edge = internet.rented_server("edge1.example.org", EDGE, name="reinstalled")
    code = re.search(r"--code (\S+)", edge.everpost("edge setup"))[1]
    office.everpost(f"edge add edge1 {EDGE} --hostname edge1.example.org --code {code}")
    office.receive(EDGE)
    office.send(office.survivor, EDGE, DIRECT)

    office.everpost("edge remove edge1 --yes")
    assert "public IPv4" in office.wait_for_check("DNS_UPDATE_FAILED")
    office.wait_for_dns(EDGE)
    assert "192.168." not in "".join(internet.dns.lookup("example.org", "TXT"))


def test_spare_is_tested_on_request_and_follows_a_new_subnet(internet, record_property):
    office = dynamic_address(internet, resolver=ROUTER, nodes=1)
    node = office.survivor
    assert re.search(r"mobile.*smtp.provider.example", office.everpost("uplink test other.example"))

    office.second.fail("silent")
    assert node.run("everpost uplink test other.example", check=False).returncode == 1
    assert "mobile" in office.wait_for_check("UPLINK_DOWN")

    phone = internet.line("phone", "203.0.113.201", "192.168.77", carrier_nat=True)
    node.ip("link del usb0")
    phone.attach(node, "usb0", 11)
    node.ip(f"route add default via {phone.gateway} metric 700")
    office.first.fail("silent")
    with Stopwatch(record_property) as watch:
        watch.expect("outbound", 30, office.send, node, phone.address, RELAYED)
