"""Adding and removing lines, and source routing."""

import contextlib
import socket
import time

import pytest
import timing
from harness import mail
from harness.node import add_site, create_cluster
from harness.waiting import wait_for_network

CONFIG = "/etc/everpost/everpost.toml"
FIBRE, DSL = "198.51.100.7", "203.0.113.7"


@pytest.fixture
def office(internet):
    """A machine with strict reverse-path filtering on two lines. Only the first has a default route."""
    fibre, dsl = internet.line("fibre", FIBRE, "192.168.1"), internet.line("dsl", DSL, "192.168.2")
    node = internet.node("mx1", 11, eth0=fibre, eth1=dsl)
    node.run("sysctl net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.default.rp_filter=1")
    node.run("sysctl net.ipv4.conf.eth0.rp_filter=1 net.ipv4.conf.eth1.rp_filter=1")
    for line in fibre, dsl:
        line.forward(11, 25)
    return node, fibre, dsl


def greets(client, address, source=None, seconds=2):
    with contextlib.suppress(OSError), client.network():
        with socket.create_connection((address, 25), seconds, source and (source, 0)) as stream:
            return stream.recv(3) == b"220"
    return False


def wait_for_greetings(internet, *addresses):
    def all_greet():
        return all(greets(internet.postfix.host, address, seconds=timing.limit(2)) for address in addresses)

    wait_for_network(f"SMTP at {addresses}", all_greet, 30)


def test_one_command_adds_a_second_line_and_one_removes_it(internet, office):
    node, _, _ = office
    create_cluster(node)
    original = "# Ask Ann first.\n" + node.path(CONFIG).read_text()
    node.write(CONFIG, original)
    assert not greets(internet.postfix.host, DSL)
    for arguments, code, text in [
        ("add dsl eth1 --dry-run", 0, "router 192.168.2.1"),
        ("add dsl 192.168.2.1", 2, "eth1 (192.168.2.11)"),
        ("add dsl 192.168.2.11/24", 2, "expected a device or an address"),
        ("add dsl eth1 --gateway 10.0.0.1", 2, "in the subnet"),
        ("add dsl eth1 --port 7434", 2, "in use"),
        ("add dsl eth0 --gateway 192.168.1.2", 73, "a second address"),
        ("add 'd l' eth1", 78, "without spaces"),
        ("remove dsl --yes", 67, "no uplink"),
    ]:
        result = node.run(f"everpost uplink {arguments}", check=False)
        assert (result.returncode, text in result.stderr) == (code, True), result
        assert node.path(CONFIG).read_text() == original

    _, added = node.json("uplink add dsl eth1")["uplinks"]
    assert (added["listen"], added["dns"]) == ("0.0.0.0:7441", ["192.168.2.1:53"])
    wait_for_greetings(internet, FIBRE, DSL)
    node.wait_for_uplinks(main="works", dsl="works")
    assert not node.checks("UPLINK_ROUTING")
    assert "dev eth0" in node.run("ip route get 192.168.1.50 from 192.168.2.11").stdout

    node.everpost("uplink add fibre 192.168.1.11")
    node.ip("route del default")
    wait_for_greetings(internet, FIBRE, DSL)
    node.wait_for_uplinks(fibre="works", dsl="works")

    node.everpost("uplink remove fibre --yes --no-restart")
    node.everpost("uplink remove dsl --yes")
    assert node.path(CONFIG).read_text() == original
    assert "table 744" not in node.run("ip route show table all").stdout
    assert "proto 74" not in node.run("ip rule").stdout


def test_the_first_uplink_of_two_sites_must_be_reachable(internet):
    one, other = (internet.rented_server(f"mx{number}.example.org", f"192.0.2.10{number}") for number in (1, 2))
    create_cluster(one)
    add_site(one, "berlin", other)
    result = one.run("everpost uplink add fibre eth0", check=False)
    assert result.returncode == 77 and "--advertised" in result.stderr
    one.everpost(f"uplink add fibre eth0 --advertised {one.address}:7440")
    wait_for_network("the other site", lambda: other.run("everpost site ping site-1", check=False).returncode == 0)


def test_a_device_may_be_missing_and_return_with_another_address(internet, office):
    node, _, _ = office
    options = "--uplink fibre=eth0 --uplink phone=usb0"
    create_cluster(node, options={node: options})
    for number in 3, 4:
        node.wait_for_uplinks(fibre="works", phone="down")
        line = internet.line(f"phone{number}", f"203.0.113.{number}", f"192.168.{number}")
        line.attach(node, "usb0", 20 + number)
        line.forward(20 + number, 25)
        if number == 4:
            # As a DHCP client may, which takes the default route away from the first line.
            node.ip(f"route prepend default via {line.gateway}")
        wait_for_greetings(internet, FIBRE, line.address)
        node.wait_for_uplinks(fibre="works", phone="works")
        node.ip("link del usb0")
    node.everpost(f"setup --domain example.org {options}")


def test_a_node_without_the_capability_prints_commands_that_work(internet, office):
    node, _, _ = office
    create_cluster(node)
    text = node.path(CONFIG).read_text() + 'admin = "*:7434"\n'
    text += '[[uplink]]\nname = "fibre"\nlisten = "192.168.1.11:7434"\n'
    node.write(CONFIG, text + '[[uplink]]\nname = "dsl"\nlisten = "192.168.2.11:7435"\ndevice = "eth1"\n')
    result = node.run(f"everpost config check --config {CONFIG}", check=False)
    assert result.returncode == 78 and "shares port 7434 with listen.admin" in result.stderr
    node.everpost("cluster restart --force --yes")

    (message,) = wait_for_network("the warning", lambda: node.checks("UPLINK_ROUTING"))
    assert not greets(internet.postfix.host, DSL)
    node.run("sh -e", input=message.split("`")[1])
    wait_for_greetings(internet, FIBRE, DSL)
    wait_for_network("the end of the warning", lambda: not node.checks("UPLINK_ROUTING"))


def test_two_routers_on_one_lan_share_the_floating_address(internet):
    fibre, dsl = internet.line("fibre", FIBRE, "192.168.1"), internet.line("dsl", DSL, "192.168.1")
    dsl.router.ip("link del lan")
    dsl.router.address = "192.168.1.2"
    fibre.attach(dsl.router, "lan", 2)
    node = internet.node("mx1", 11, eth0=fibre)
    node.ip("address add 192.168.1.12/24 dev eth0")
    # With another file than the standard one, the node runs as root and may hold a floating address.
    path = "/etc/mail.toml"
    node.everpost(f"--config {path} setup --domain example.org --mailbox-groups 1")
    node.write(path, node.path(path).read_text() + 'floating = "192.168.1.9"\n')
    node.everpost(f"--config {path} uplink add dsl 192.168.1.12 --gateway 192.168.1.2")
    for first, second in (11, 12), (9, 9):
        fibre.forward(first, 25)
        dsl.forward(second, 25)
        wait_for_greetings(internet, FIBRE, DSL)
    node.everpost(f"--config {path} uplink remove dsl --yes")
    assert not node.run("nft list tables").stdout


def test_ipv6_replies_take_the_line_of_their_address(office):
    node, fibre, dsl = office
    for number, line in enumerate([fibre, dsl]):
        line.router.ip("address add fe80::1/64 dev lan nodad", f"address add 2001:db8:{number}::1/64 dev lan nodad")
        line.router.ip(f"address add 2001:db8:f::{number + 1} dev lo")
        node.ip(f"address add 2001:db8:{number}::11/64 dev eth{number} nodad")
        node.ip(f"route add ::/0 via fe80::1 dev eth{number} metric {100 + number}")
    create_cluster(node, options={node: "--uplink dsl=eth1"})
    assert "dev eth1" in node.run("ip route get 2001:db8:f::2 from 2001:db8:1::11").stdout
    wait_for_network("the first line", lambda: greets(fibre.router, "2001:db8::11", "2001:db8:f::1"))
    wait_for_network("the second line", lambda: greets(dsl.router, "2001:db8:1::11", "2001:db8:f::2"))
    node.everpost("uplink remove dsl --yes")
    assert "table 744" not in node.run("ip route show table all").stdout


def test_a_masquerading_router_is_reported_and_a_printer_is_not(internet, office):
    node, fibre, _ = office
    create_cluster(node)
    printer = internet.host("printer")
    fibre.attach(printer, "eth0", 50)
    mail.deliver(printer, node.address, mail.compose(mail.PARTNER, mail.USER), 30)
    mail.deliver(internet.postfix.host, FIBRE, mail.compose(mail.PARTNER, mail.USER), 30)
    fibre.router.run("nft add rule router postrouting oifname lan masquerade")
    node.everpost(f"setting set checks.exempt_networks {fibre.gateway}")
    mail.deliver(internet.postfix.host, FIBRE, mail.compose(mail.PARTNER, mail.USER), 30)
    time.sleep(3)
    assert not node.checks("INBOUND_MASQUERADED")

    node.everpost("setting clear checks.exempt_networks")
    mail.deliver(internet.postfix.host, FIBRE, mail.compose(mail.PARTNER, mail.USER), 30)
    (message,) = wait_for_network("the warning", lambda: node.checks("INBOUND_MASQUERADED"))
    assert f"{fibre.gateway} " in message
