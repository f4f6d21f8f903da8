"""Unbound validates the cluster's zone from its DS record, and Postfix keeps delivering while an ISP and nodes fail.

One site of three nodes has two ISPs. Each node has an address at each ISP, with source routing. This module's network
is the Internet: a root name server (BIND) that delegates the domain, Unbound, and Postfix. It has no route elsewhere.
"""

import contextlib
import json
import re
import socket
import struct
import tempfile
import time
from pathlib import Path

import pytest
import timing
from harness.site import Machines, on_failure, running_site
from harness.waiting import wait_for
from machines import ip
from outside import Postfix, Program
from testsite import DOMAIN, fetch_all, message, need, run_program

from zones.queries import BOUND, UNBOUND_SERVER, addresses, dig, is_secure, start_bind

ISPS = {"a": "198.18.1", "b": "198.18.2"}
ROOT, RESOLVER, SENDER = "198.19.0.1", "127.0.0.53", "127.0.0.25"
HOST = f"mail.{DOMAIN}"
UNBOUND_CONF = """
    interface: {address}
    access-control: 0.0.0.0/0 allow
    root-hints: "hints"
    trust-anchor-file: "ds"
"""


class Office(Machines):
    relay_port = 25

    def __init__(self, binary):
        ip("link", "set", "lo", "up")
        ip("address", "add", f"{ROOT}/32", "dev", "lo")
        for isp, net in ISPS.items():
            ip("link", "add", f"isp-{isp}", "address", "02:00:00:00:00:fd", "type", "bridge")
            ip("address", "add", f"{net}.254/24", "dev", f"isp-{isp}")
            ip("link", "set", f"isp-{isp}", "up")
        super().__init__(binary, nodes=3, users=1, mailbox_groups=1)

    def wire(self, number):
        super().wire(number)
        commands = []
        for table, (isp, net) in enumerate(ISPS.items(), 101):
            port, pid = f"line-{isp}{number}", self.networks[number].pid
            ip("link", "add", port, "type", "veth", "peer", "name", f"wan-{isp}", "netns", pid)
            ip("link", "set", port, "master", f"isp-{isp}", "up")
            commands += [
                f"address add {net}.{number}/24 dev wan-{isp}",
                f"link set wan-{isp} up",
                f"route add default via {net}.254 table {table}",
                f"rule add from {net}.{number} table {table}",
            ]
        # The default route leads into the ISP that will fail.
        commands.append(f"route add default via {ISPS['a']}.254")
        run_program(*self.inside(number), "ip", "-batch", "-", input="\n".join(commands).encode())

    def settings(self, number):
        uplinks = "".join(f'[[uplink]]\nname = "{isp}"\nlisten = "{net}.{number}:7434"\n' for isp, net in ISPS.items())
        return f'dns = 53\n[relay]\ndns = "{ROOT}"\n{uplinks}'

    def line(self, isp, works):
        """A cut ISP drops what it should deliver. The nodes' interfaces stay up."""
        if works:
            run_program("tc", "qdisc", "delete", "dev", f"isp-{isp}", "root")
        else:
            run_program("tc", "qdisc", "add", "dev", f"isp-{isp}", "root", "pfifo", "limit", "0")


def of(isps, nodes):
    return {f"{ISPS[isp]}.{node}" for isp in isps for node in nodes}


class Story:
    def __init__(self, site, stack):
        self.site, self.stack = site, stack
        self.unbound = self.postfix = None

    def at_every_node(self, name, text):
        servers = of("b", (1, 2, 3))
        wait_for(f"{text} of {name}", lambda: all(text in dig(one, name, "A", "+dnssec") for one in servers), 30, 0.5)

    def restart_unbound(self):
        if self.unbound:
            self.unbound.stop()
        here = self.site.outside
        self.unbound = Program([need("unbound"), "-d", "-c", here / "unbound.conf"], here / "unbound.log")
        wait_for("Unbound", lambda: "status: NOERROR" in dig(RESOLVER, "localhost", "A"), 20, 0.2)

    def follows(self, expected, nodes):
        begin = time.monotonic()

        def answers():
            return [addresses(dig(server, HOST, "A")) for server in of("b", nodes)]

        with contextlib.suppress(TimeoutError):
            wait_for("the answers", lambda: answers() == [expected] * len(nodes), BOUND, 0.5)
        assert answers() == [expected] * len(nodes), answers()
        print(f"        {len(expected)} addresses after {time.monotonic() - begin:.1f} s (bound {BOUND})", flush=True)

    def delivers(self, ident, expected):
        """Unbound starts with an empty cache, and so has to find a name server that still answers."""
        self.restart_unbound()
        wait_for("a validated MX", lambda: is_secure(dig(RESOLVER, DOMAIN, "MX")), 60, 0.2)
        answer = wait_for("validated addresses", lambda: is_secure(text := dig(RESOLVER, HOST, "A")) and text, 60, 0.2)
        assert addresses(answer) == expected, answer
        self.postfix.submit("anna@postfix.test", [self.site.user(1)], message(ident))

        def has_arrived():
            with contextlib.suppress(Exception), self.site.imap(3, 1, select="INBOX") as client:
                return any(f"X-E2E-Id: {ident}\r\n".encode() in text for _, text in fetch_all(client))

        wait_for(f"the message {ident}", has_arrived, 90, 1)
        log = self.postfix.log()
        assert "connect to" not in log and re.findall(r"relay=\S+\[(\S+)\]:25.*status=sent", log)[-1] in expected, log[
            -3000:
        ]


def use_own_resolver(stack):
    """Postfix reads /etc/resolv.conf, which only this module's mount namespace has changed."""
    file = stack.enter_context(tempfile.NamedTemporaryFile("w"))
    file.write(f"nameserver {RESOLVER}\noptions trust-ad\n")
    file.flush()
    Path(file.name).chmod(0o644)
    run_program("mount", "--bind", file.name, "/etc/resolv.conf")


pytestmark = [pytest.mark.own_network, pytest.mark.own_mounts]


@pytest.fixture(scope="module")
def story():
    with contextlib.ExitStack() as programs:
        use_own_resolver(programs)
        story = Story(programs.enter_context(running_site(Office)), programs)
        with on_failure(lambda: print(story.unbound.log.read_text()[-3000:])):
            yield story


def test_the_domain_is_delegated(story):
    """Does at the parent zone what `domain ds` says. Unbound knows only the root's address and the DS record."""
    site, here = story.site, story.site.outside
    delegation = {}

    def has_all_glue():
        delegation.update(json.loads(site.everpost("--json", "domain", "ds", DOMAIN)))
        glue = {record["value"] for record in delegation["name_servers"] if record["type"] == "A"}
        return glue == of("ab", (1, 2, 3))

    # Nodes exchange their addresses every two seconds.
    wait_for("glue for all six addresses", has_all_glue, 30, 0.5)
    records = "".join("{name}. {type} {value}\n".format(**record) for record in delegation["name_servers"])
    head = "$TTL 3600\n@ SOA ns.root.test. admin.test. 1 3600 600 86400 1\n@ NS ns.root.test.\n"
    (here / "root.zone").write_text(f"{head}test. NS ns.root.test.\nns.root.test. A {ROOT}\n")
    (here / "test.zone").write_text(f"{head}ns.root.test. A {ROOT}\n{records}{DOMAIN}. DS {delegation['ds']}\n")
    zones = 'zone "." { type primary; file "root.zone"; };\nzone "test" { type primary; file "test.zone"; };\n'
    start_bind(story.stack, here, ROOT, zones, "test")
    (here / "ds").write_text(site.everpost("domain", "ds", DOMAIN))
    (here / "hints").write_text(f". 3600 NS ns.root.test.\nns.root.test. 3600 A {ROOT}\n")
    (here / "unbound.conf").write_text((UNBOUND_SERVER + UNBOUND_CONF).format(address=RESOLVER, here=here))
    story.at_every_node(HOST, "RRSIG")
    story.follows(of("ab", (1, 2, 3)), (1, 2, 3))
    story.stack.callback(lambda: story.unbound and story.unbound.stop())
    story.restart_unbound()


def test_unbound_validates_every_record_and_every_denial(story):
    def add(*record):
        story.site.everpost("domain", "record", "add", DOMAIN, *record)

    add("*.wild", "TXT", "any")
    add("big", "TXT", "x" * 3000)
    add("@", "CAA", '0 issue "ca.test"')
    add("www", "CNAME", "mail")
    story.at_every_node(f"www.{DOMAIN}", HOST)
    for record in json.loads(story.site.everpost("--json", "domain", "dns", DOMAIN))["records"]:
        answer = dig(RESOLVER, record["name"].replace("*", "a.b"), record["type"], "+nosplit")
        assert is_secure(answer) and record["value"].lower() in answer.replace('" "', "").lower(), (record, answer)
    for name, kind, status in (
        ("nothing", "A", "NXDOMAIN"),
        ("zzz", "A", "NXDOMAIN"),
        ("a.b.mail", "A", "NXDOMAIN"),
        ("mail", "TXT", "NOERROR"),
        ("_tcp", "SRV", "NOERROR"),
        ("wild", "TXT", "NOERROR"),
        ("x.wild", "A", "NOERROR"),
        ("mail", "DS", "NOERROR"),
    ):
        answer = dig(RESOLVER, f"{name}.{DOMAIN}", kind)
        assert is_secure(answer, status) and "ANSWER: 0" in answer, answer
    assert is_secure(dig(RESOLVER, f"www.{DOMAIN}", "A"))


def test_no_recursion_no_transfer_and_a_rate_limit(story):
    server = f"{ISPS['b']}.1"
    assert "status: REFUSED" in dig(server, "other.test", "A", "+recurse")
    assert "Transfer failed" in dig(server, DOMAIN, "AXFR")
    answer = dig(server, f"big.{DOMAIN}", "TXT", "+ignore", "+bufsize=4096")
    assert re.search(r"flags:[a-z ]* tc[ ;]", answer) and "malformed" not in answer, answer
    labels = b"".join(bytes([len(label)]) + label.encode() for label in DOMAIN.split("."))
    query = struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack("!BHH", 0, 15, 1)
    responses = []

    def receive():
        """Reads what has arrived, and returns the number of full responses so far."""
        with contextlib.suppress(BlockingIOError):
            while True:
                responses.append(client.recv(2000, socket.MSG_DONTWAIT))
        return sum(len(response) > len(query) for response in responses)

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.connect((server, 53))
        begin = time.monotonic()
        for junk in (b"", b"\xff" * 600, query[:-3]):
            client.send(junk)
        for _ in range(50):
            for _ in range(20):
                client.send(query)
            time.sleep(0.005)
            receive()
        wait_for("full and truncated responses", lambda: receive() >= 50 and any(it[2] & 2 for it in responses), 0)
        full = receive()
    # The limit is 100 a second, and on a busy machine the queries take longer.
    assert full <= 300 + (0 if timing.IS_QUIET else 100 * (time.monotonic() - begin)), (full, len(responses))
    assert not any(response[3] & 15 for response in responses), "garbage was answered"
    assert addresses(dig(server, HOST, "A", "+tcp"))
    assert not any("hickory_server" in log.read_text() for log in story.site.dir.glob("node-*.log"))


def test_postfix_starts(story):
    relay = {"mynetworks": "127.0.0.0/8", "smtpd_relay_restrictions": "permit_mynetworks, reject"}
    settings = {"disable_dns_lookups": "no", "smtp_dns_support_level": "dnssec", "transport_maps": ""}
    postfix = Postfix(
        story.site,
        "mx.postfix.test",
        ["postfix.test"],
        "127.0.0.24",
        ["anna"],
        [(SENDER, relay)],
        None,
        SENDER,
        settings,
    )
    story.postfix = story.stack.enter_context(postfix)


def test_postfix_delivers(story):
    story.delivers("ordinary", of("ab", (1, 2, 3)))


def test_one_of_two_isps_is_cut(story):
    logs = list(story.site.dir.glob("node-*.log"))
    wait_for("the probe targets", lambda: any("are probed against" in log.read_text() for log in logs), 60, 0.5)
    story.site.line("a", works=False)
    story.follows(of("b", (1, 2, 3)), (1, 2, 3))
    story.delivers("one-isp", of("b", (1, 2, 3)))


def test_two_of_three_nodes_are_killed_as_well(story):
    story.site.kill(1, 2)
    story.follows(of("b", (3,)), (3,))
    story.delivers("survivor", of("b", (3,)))
    spf = dig(RESOLVER, DOMAIN, "TXT")
    assert all(f"ip4:{address} " in spf for address in of("ab", (1, 2, 3))), spf


def test_the_survivor_restarts(story):
    story.site.kill(3)
    story.site.restart(3)
    story.follows(of("b", (3,)), (3,))
    story.delivers("restarted", of("b", (3,)))


def test_the_last_addresses_stay(story):
    story.site.line("b", works=False)
    try:
        lan, both = story.site.host(3), of("ab", (3,))
        wait_for("both public addresses", lambda: addresses(dig(lan, HOST, "A", "+norecurse")) == both, BOUND, 0.5)
        assert addresses(dig(lan, HOST, "A")) == {lan}
    finally:
        story.site.line("b", works=True)


def test_everything_returns(story):
    story.site.line("a", works=True)
    story.site.restart_nodes(1, 2)
    story.follows(of("ab", (1, 2, 3)), (1, 2, 3))
