"""The edge: pairing, revocation, trust, secrecy and cost. test_failover.py has the times of its failover."""

import base64
import contextlib
import http.client
import json
import re
import resource
import smtplib
import socket
import time

import pytest
import timing
from harness import mail
from harness.certificates import unverified_context
from harness.node import create_cluster
from harness.stopwatch import let_finish
from harness.waiting import wait_for_network

STATE = "/var/lib/everpost-edge"
GREETING_SECONDS = timing.limit(15)


class Edge:
    def __init__(self, internet, number):
        self.name, self.address = f"edge{number}", f"192.0.2.{100 + number}"
        self.host = internet.rented_server(f"{self.name}.example.org", self.address)
        self.start()

    def start(self):
        started = json.loads(self.host.everpost("edge setup --json"))
        self.code, self.pid = started["code"], started["pid"]

    def add_command(self):
        return f"edge add {self.name} {self.address} --hostname {self.name}.example.org --code {self.code}"

    def megabytes(self, kind):
        status = self.host.path(f"/proc/{self.pid}/status").read_text()
        return int(re.search(rf"{kind}:\s*(\d+)", status)[1]) * 1024 / 1e6


@pytest.fixture
def line(internet):
    return internet.line("mobile", "203.0.113.200", "192.168.3", carrier_nat=True)


@pytest.fixture
def node(internet, line):
    node = internet.node("mx1", 11, eth0=line)
    create_cluster(node)
    return node


@pytest.fixture
def edge(internet, node):
    edge = Edge(internet, 1)
    node.everpost(edge.add_command())
    return edge


def connect(host, edge, port, source=""):
    with host.network():
        return socket.create_connection((edge.address, port), timing.limit(20), (source, 0))


def greeting(internet, edge):
    with connect(internet.postfix.host, edge, 25) as client:
        return client.recv(3).decode()


def receive(internet, node, edge):
    """Delivers a message through the edge, and returns its header."""
    return node.wait_for_mail(mail.deliver(internet.postfix.host, edge.address, inbound(), GREETING_SECONDS))


def inbound():
    return mail.compose(mail.PARTNER, mail.USER)


def connected(node):
    return [[entry["node"] for entry in edge["nodes"]] for edge in node.json("edge list")]


def test_pairing_and_revocation(internet, line, node):
    edge = Edge(internet, 1)
    assert greeting(internet, edge) == "421"
    for right, wrong, error in [
        (edge.code, edge.code[:-5], "malformed"),
        (edge.code, edge.code[:-8] + "A" * 8, "wrong or was used"),
        (edge.address, line.gateway, "must be public"),
        (edge.address, internet.postfix.host.address, "does not answer"),
    ]:
        assert error in node.run(f"everpost {edge.add_command().replace(right, wrong)}", check=False).stderr
    node.everpost(edge.add_command())
    (seen,) = node.json("edge list")[0]["nodes"]
    assert (seen["address"], seen["transport"]) == (line.address, "quic")
    assert f"[{internet.postfix.host.address}]" in receive(internet, node, edge)

    edge.host.run(f"kill {edge.pid}")
    wait_for_network("the report", lambda: node.checks("EDGE_DOWN"), 90)
    wait_for_network("the end of the process", lambda: not edge.host.path(f"/proc/{edge.pid}").exists())
    spent = edge.add_command()
    edge.start()
    assert edge.code is None
    wait_for_network("the node to reconnect", lambda: greeting(internet, edge) == "220", 25)

    with connect(internet.postfix.host, edge, 25) as client:
        assert client.recv(1000).startswith(b"220")
        node.everpost("edge remove edge1 --yes")
        assert client.recv(1000) == b""
    assert (greeting(internet, edge), connected(node)) == ("421", [])
    assert "wrong or was used" in node.run(f"everpost {spent}", check=False).stderr
    edge.start()
    node.everpost(edge.add_command())
    assert greeting(internet, edge) == "220"

    node.power_off()
    assert greeting(internet, edge) == "421"


def test_nodes_that_join_and_leave(internet, line, node, edge):
    others = [internet.node(f"mx{number}", 10 + number, eth0=line) for number in (2, 3)]
    for other in others:
        other.everpost(f"setup --domain example.org --join {node.json(f'node add {other.name}')['token']}")
    wait_for_network("all nodes at the edge", lambda: connected(node) == [[1, 2, 3]])
    node.everpost("node remove mx3 --force --yes")
    stored = edge.host.path(f"{STATE}/edge.json")
    wait_for_network(
        "the edge to forget the node", lambda: "3" not in json.loads(stored.read_text())["state"]["members"]
    )
    assert connected(node) == [[1, 2]]


def test_a_reported_address_is_not_trusted(internet, line):
    outside, node, edge = internet.postfix.host, internet.node("mx1", 11, eth0=line), Edge(internet, 1)
    node.environment["EVERPOST_LISTEN__SELF_SERVICE_NETWORKS"] = outside.address
    node.environment["EVERPOST_PLAIN_LOGIN"] = "always"
    create_cluster(node)
    node.everpost(edge.add_command())
    line.forward(11, 25, 443, 587)

    def accepts(address, port, recipient):
        with outside.network(), smtplib.SMTP(address, port, "mx.other.example", 20) as client:
            client.ehlo()
            return client.mail(mail.PARTNER)[0] == 250 and client.rcpt(recipient)[0] == 250

    def offers_plain_login(address):
        with outside.network(), smtplib.SMTP(address, 587, "mx.other.example", 20) as client:
            return b"PLAIN" in client.ehlo()[1]

    def shows_pages(address):
        client = http.client.HTTPSConnection(address, timeout=20, context=unverified_context())
        with outside.network(), contextlib.closing(client):
            client.request("GET", "/.well-known/jmap")
            return client.getresponse().status != 403

    def skips_checks(address):
        return "spf=" not in node.wait_for_mail(mail.deliver(outside, address, inbound(), GREETING_SECONDS))

    def only_directly(privilege, *arguments):
        return privilege(line.address, *arguments) and not privilege(edge.address, *arguments)

    assert only_directly(offers_plain_login)
    assert only_directly(shows_pages)
    node.everpost(f"setting set checks.exempt_networks {outside.address}")
    assert only_directly(skips_checks)
    node.everpost("sender block 192.0.2.0/24")
    node.everpost(f"sender allow {outside.address}")
    assert only_directly(accepts, 25, mail.USER)
    node.everpost("sender remove 192.0.2.0/24")
    node.everpost(f"setting set relay.trusted_networks {outside.address}")
    assert only_directly(accepts, 25, mail.PARTNER)
    assert only_directly(accepts, 587, mail.PARTNER)


def test_disk_and_capture_hold_no_mail_or_secret(internet, node):
    edge = Edge(internet, 1)
    edge.host.spawn("tcpdump -i eth0 -Z root --immediate-mode -U -w /var/capture")
    wait_for_network("the capture to start", lambda: "listening" in edge.host.log("tcpdump"))
    node.everpost(edge.add_command())
    outside = internet.postfix.host
    received = mail.deliver(outside, edge.address, inbound(), GREETING_SECONDS)
    sent = mail.submit(outside, edge.address, mail.compose())
    assert edge.address in internet.postfix.last_hop(sent)
    with mail.inbox(outside, edge.address, greeting_seconds=GREETING_SECONDS) as client:
        wait_for_network("the message", lambda: mail.find(client, received))

    everything = b"".join(file.read_bytes() for file in edge.host.directory.rglob("*") if file.is_file())
    assert b"ehlo mx.other.example" in everything and b"EHLO edge1.example.org" in everything
    login = base64.b64encode(f"\0{mail.USER}\0{mail.PASSWORD}".encode()).decode()
    for secret in (received, sent, mail.USER, mail.PARTNER, mail.PASSWORD, login):
        assert secret.encode() not in everything, secret
    # The node's private key follows this prefix of PKCS#8.
    identity = node.path("/var/lib/everpost/identity").read_bytes()
    key = identity.split(bytes.fromhex("2b657004220420"))[1][:32]
    assert key not in everything and ",".join(map(str, key)).encode() not in everything
    assert [file.name for file in edge.host.path(STATE).iterdir() if file.stat().st_size] == ["edge.json"]


def test_memory_with_a_thousand_connections(internet, edge, record_property, pytestconfig):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    crowd, sources = internet.public_host("crowd", "192.0.2.149"), [f"192.0.2.{150 + n}" for n in range(50)]
    crowd.ip(*(f"address add {source}/24 dev eth0" for source in sources))
    idle = edge.megabytes("RssAnon")
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect(crowd, edge, 25, source)) for source in sources * 20]
        for client in clients:
            assert client.recv(1000).startswith(b"220")
            client.sendall((b"NOOP " + b"x" * 490 + b"\r\n") * 10)
        assert all(client.recv(3) == b"250" for client in clients)
        megabytes, code = edge.megabytes("RssAnon"), edge.megabytes("RssFile")
    record_property("memory of the edge", f"{megabytes:.1f} MB ({idle:.1f} idle), and {code:.1f} MB of code")
    assert megabytes < 27
    # The code of a debug build is several times as large.
    if pytestconfig.getoption("--binary").parent.name == "release":
        assert megabytes + code < 40


def test_two_edges_back_each_other_up(internet, node, edge, record_property):
    second = Edge(internet, 2)
    node.everpost(second.add_command())
    hop = internet.postfix.last_hop(node.submit())
    used, spare = (edge, second) if edge.address in hop else (second, edge)
    used.host.power_off()
    begun = time.monotonic()
    assert spare.address in internet.postfix.last_hop(node.submit())
    seconds = time.monotonic() - begun
    record_property("outbound by the other edge", f"{seconds:.1f} s")
    assert seconds < timing.limit(15)
    receive(internet, node, spare)


@pytest.mark.parametrize("transport", ["quic", "tcp"])
def test_mail_and_idle_cost_on_a_hotspot(internet, line, transport, record_property):
    if transport == "tcp":
        line.block("udp dport != 53")
    node, edge = internet.node("mx1", 11, usb0=line), Edge(internet, 1)
    create_cluster(node, options={node: "--uplink mobile=usb0,metered"})
    node.everpost(edge.add_command())
    (seen,) = node.json("edge list")[0]["nodes"]
    assert (seen["transport"], seen["metered"]) == (transport, True)
    receive(internet, node, edge)
    assert edge.address in internet.postfix.last_hop(node.submit())

    let_finish(10)
    for direction in ("saddr", "daddr"):
        line.router.run(f"nft insert rule router forward ip {direction} {edge.address} counter")
    time.sleep(60)
    counted = re.findall(r"bytes (\d+)", line.router.run("nft list chain router forward").stdout)
    daily_megabytes = sum(map(int, counted)) * 1440 / 1e6
    record_property("an idle session", f"{daily_megabytes:.2f} MB a day")
    # Three nodes and two edges may cost 10 MB. On a busy machine, late acknowledgements cause retransmissions.
    assert 0 < daily_megabytes * 6 < (10 if timing.IS_QUIET else 30)
