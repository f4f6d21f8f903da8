"""The three offices of docs/guides/isp-lines.md, set up with its commands.

mx1 and mx2 are connected to both lines. Unless a test asks for another shape, mx3 has no uplinks, and only the LAN with
the first line's router.
"""

import functools
import itertools
import re

from harness import mail
from harness.node import create_cluster
from harness.servers import RESOLVER, SMART_HOST_PASSWORD
from harness.waiting import NotYet, wait_for_network

EDGE = "192.0.2.101"
MAIL_PORTS = (25, 80, 443, 465, 587, 993)
# The floating address of each line is SUBNET.10.
FLOATING = 10
HOTSPOT = {"uplink add mobile usb0 --metered": "--uplink mobile=usb0,metered"}
# Only a sample of this length includes the slow polls, as the manual's figures do.
FULL_IDLE_SAMPLE_SECONDS = 3600
# The names with which Postfix signs a Received field.
DIRECT, RELAYED = "mx.other.example", "smtp.provider.example"


class Office:
    """`uplinks` maps each `uplink add` command to the same option of `setup`, which saves a restart."""

    def __init__(
        self, internet, first, second, second_device, uplinks, resolver=RESOLVER, after_setup=False, nodes=3, gateways=2
    ):
        self.internet, self.first, self.second = internet, first, second
        devices = {"eth0": first, second_device: second}
        self.nodes = [
            internet.node(f"mx{number}", 10 + number, resolver, **(devices if number <= gateways else {"eth0": first}))
            for number in range(1, nodes + 1)
        ]
        self.gateways = self.nodes[:gateways]
        # The node that is never killed. It is neither the founder nor the first to send alerts or update DNS.
        self.survivor = self.nodes[min(1, nodes - 1)]
        self.everpost = self.survivor.everpost
        if after_setup:
            create_cluster(*self.nodes)
            for node, command in itertools.product(self.gateways, uplinks):
                node.everpost(command)
        else:
            create_cluster(*self.nodes, options=dict.fromkeys(self.gateways, " ".join(uplinks.values())))
        self.everpost("setting set alerts.to oncall@other.example")
        self.everpost("setting set alerts.webhook https://chat.example.net/hooks/SECRET")

    def publish(self, *addresses):
        self.survivor.write("/var/everpost.key", self.internet.dns.key)
        self.everpost("domain nsupdate example.org --server ns1.example.net --key-file everpost.key --yes")
        self.wait_for_dns(*addresses)

    def settle(self, address, server):
        """Waits until the cluster is healthy, and each node has sent a message that way."""
        expected = ["FEW_COPIES"] if len(self.nodes) < 3 else []
        for node in self.nodes:
            is_clean = functools.partial(_require_no_warning, node, expected)
            wait_for_network(f"a clean status at {node.name}", is_clean, 90, pause=1)
            self.send(node, address, server)

    def keep_nodes(self, count):
        """With a count of one, the other nodes lose power."""
        if count == 1:
            for node in self.nodes:
                if node is not self.survivor:
                    node.power_off()
            self.nodes = [self.survivor]

    def holder(self, line):
        """The node that has a line's floating address."""
        address = f"{line.subnet}.{FLOATING}/"
        (node,) = [node for node in self.nodes if address in node.run("ip address").stdout]
        return node

    def send(self, node, address, server, **message):
        """A user sends mail through the node. It must reach that server from that address."""
        subject = wait_for_network(f"submission at {node.name}", lambda: node.submit(**message))
        hop = self.internet.postfix.last_hop(subject)
        assert hop == (address, server), f"mail from {node.name} took {hop}"

    def receive(self, address):
        """Mail from outside is delivered to the public address, and a roaming user reads it there."""
        outside = self.internet.postfix.host

        def deliver():
            return mail.deliver(outside, address, mail.compose(mail.PARTNER, mail.USER))

        def read():
            with mail.inbox(outside, address) as client:
                return mail.find(client, subject)

        subject = wait_for_network(f"SMTP at {address}", deliver)
        header = wait_for_network(f"IMAP at {address}", read)
        assert f"[{outside.address}]" in header, f"the sender's address is lost:\n{header}"

    def receive_by_mx(self):
        message = mail.compose(mail.PARTNER, mail.USER)
        self.internet.postfix.send(message)
        self.survivor.wait_for_mail(message["Subject"])

    def wait_for_dns(self, *addresses):
        """Waits until both the MX hosts and the clients' host name have exactly these addresses."""

        def are_published():
            found = self.internet.dns.mx_addresses(), set(self.internet.dns.lookup("mail.example.org"))
            if found != (set(addresses), set(addresses)):
                raise NotYet(found)
            return True

        wait_for_network(f"{addresses} in DNS", are_published, pause=1)

    def wait_for_check(self, code):
        """Returns the message, once `status` has the code at every running node."""
        for node in self.nodes:
            messages = wait_for_network(f"{code} at {node.name}", lambda node=node: node.checks(code), 120, pause=2)
        return "\n".join(messages)

    def wait_for_alert(self, receiver):
        """Waits until Postfix or the webhook has an alert that names the first line."""
        name = self.first.router.name
        wait_for_network("an alert", lambda: any(name in text for text in receiver.received("UPLINK_DOWN")), 130)


def two_lines(internet, **options):
    fibre = internet.line("fibre", "198.51.100.7", "192.168.1")
    dsl = internet.line("dsl", "203.0.113.9", "192.168.2")
    fibre.forward(FLOATING, *MAIL_PORTS)
    dsl.forward(FLOATING, *MAIL_PORTS)
    internet.dns.name("fibre.example.org", fibre.address)
    internet.dns.name("dsl.example.org", dsl.address)
    uplinks = {
        "uplink add fibre eth0 --hostname fibre.example.org --floating 192.168.1.10": (
            "--uplink fibre=eth0,hostname=fibre.example.org,floating=192.168.1.10"
        ),
        "uplink add dsl eth1 --hostname dsl.example.org --floating 192.168.2.10": (
            "--uplink dsl=eth1,hostname=dsl.example.org,floating=192.168.2.10"
        ),
    }
    office = Office(internet, fibre, dsl, "eth1", uplinks, **options)
    office.publish(fibre.address, dsl.address)
    office.settle(fibre.address, DIRECT)
    office.everpost("uplink test other.example")
    return office


def dynamic_address(internet, **options):
    dsl = internet.line("dsl", "203.0.113.9", "192.168.1")
    dsl.forward(FLOATING, *MAIL_PORTS)
    option = "--uplink dsl=eth0,advertised=:7440,floating=192.168.1.10"
    uplinks = {"uplink add dsl eth0 --advertised :7440 --floating 192.168.1.10": option} | HOTSPOT
    office = Office(internet, dsl, _hotspot(internet), "usb0", uplinks, **options)
    office.everpost("route set '*' smtps://office@smtp.provider.example", input=SMART_HOST_PASSWORD)
    office.everpost("setting set dns.address_lookup https://ip.example.net/")
    office.publish(dsl.address)
    office.settle(dsl.address, RELAYED)
    return office


def carrier_nat(internet, **options):
    cable = internet.line("cable", "198.51.100.200", "192.168.1", carrier_nat=True)
    uplinks = {"uplink add cable eth0 --floating 192.168.1.10": "--uplink cable=eth0,floating=192.168.1.10"} | HOTSPOT
    office = Office(internet, cable, _hotspot(internet), "usb0", uplinks, **options)
    office.edge = internet.rented_server("edge1.example.org", EDGE)
    code = re.search(r"--code (\S+)", office.edge.everpost("edge setup"))[1]
    office.everpost("edge add edge1 192.0.2.101 --hostname edge1.example.org --code CODE".replace("CODE", code))
    office.publish(EDGE)
    office.settle(EDGE, DIRECT)
    assert "edge1" in office.everpost("edge list")
    return office


def _hotspot(internet):
    return internet.line("mobile", "203.0.113.200", "192.168.3", carrier_nat=True)


def _require_no_warning(node, expected):
    checks = [check for check in node.json("status")["checks"] if check["code"] not in expected]
    if warnings := [check for check in checks if check["severity"].lower() != "ok"]:
        raise NotYet([(check["code"], check["message"]) for check in warnings])
    return True
