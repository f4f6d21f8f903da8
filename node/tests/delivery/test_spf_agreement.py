"""A node and pyspf give the same SPF results for generated records, senders and clients.

It runs in a network namespace of its own, since the reverse lookup of a loopback address never reaches DNS.
"""

import collections
import ipaddress
import json
import random
import re
import smtplib
import socketserver
import struct
import subprocess
from pathlib import Path

import pytest
from harness.mocks import UdpServer, dns_question
from harness.parameters import Parameters
from harness.signers import PYTHON
from testsite import Skipped, message, run_program

TYPES = {1: "A", 12: "PTR", 15: "MX", 16: "TXT", 28: "AAAA"}
NEAR = {"A": ["192.0.2.1"], "AAAA": ["2001:db8::1"]}
FAR = {"A": ["192.0.2.130"], "AAAA": ["2001:db8:0:1::cb01"]}
CLIENTS = {host[kind][0]: name for name, host in (("near.test", NEAR), ("mx.far.test", FAR)) for kind in host}
ZONE = {
    "near.test": {**NEAR, "MX": ["mx.far.test"], "TXT": ["v=spf1 a -all"]},
    "far.test": {**FAR, "MX": ["near.test", "mx.far.test"], "TXT": ["v=spf10 +all"]},
    "mx.far.test": FAR,
    "a:b/c.test": {**NEAR, "MX": ["a:b/c.test"], "TXT": ["V=SPF1 mx", "other"]},
    "many.test": {**FAR, "MX": [f"{n}.many.test" for n in range(11)], "TXT": ["v=spf1", "v=spf1 +all"]},
    "any.test": {"A": NEAR["A"] + FAR["A"], "AAAA": NEAR["AAAA"], "MX": ["near.test"], "TXT": ["v=spf1 +all"]},
    **{ipaddress.ip_address(client).reverse_pointer: {"PTR": [name]} for client, name in CLIENTS.items()},
}
LOCAL_PARTS = ["ann", "bounces+41", "SRS0=a/b=c", "Strong-Bad.x_y", "o'neil~%", "-a--b", "x" * 60]
MODIFIERS = ["x.y-z_w=a:b/c", "x=", "ra=%{l}", "exp=near.test"]
MALFORMED = """
    all:a.test all/8 +-all a: a/33 a//129 a/032 a/24/64 a:test a:a.123 a:a.-b a:a.test:25 ptr/0 include include:
    include:a.test/24 exists ip4 ip4:1.2.3 ip4:1.2.3.4/33 ip4:1.2.3.4//32 ip6:::1/129 ip6:1.2.3.4 redirect= exp=-all
    redirect:a.test =x 1x=y x=%a a:%{x}.test a:%{c}.test a:%(d).test a:ä.test moo
""".split()
PARAMS = Parameters(
    seed=1,
    count=1000,  # how many messages are checked
)


class Generator(random.Random):
    def __init__(self, seed):
        super().__init__(seed)
        self.zone, self.has_redirects = dict(ZONE), False

    def macro(self):
        if self.random() < 0.2:
            return self.choice(["%%", "%_", "%-", "_spf", "a+b"])
        letter = self.choice("sllodiphvSLH")
        # Against RFC 7208 7.3, pyspf rejoins the parts of the other macros with their delimiters instead of dots.
        delimiters = ["", "-", "+", ".=/", "_,"] if letter in "slSL" else ["", ".", "+"]
        return "%{" + letter + "".join(map(self.choice, (["", "", "1", "2", "127"], ["", "r"], delimiters))) + "}"

    def target(self, depth):
        draw = self.random()
        if draw < 0.3:
            return self.choice([".", ".", "-"]).join(self.macro() for _ in range(self.randint(1, 4))) + ".any.test"
        if draw < 0.6 and depth < 2:
            return self.domain(depth + 1)
        if draw < 0.7:
            # pyspf caches answers, and so counts a repeated void lookup only once.
            return f"void{self.getrandbits(32)}.test"
        return self.choice(["near.test", "NEAR.test.", "far.test", "a:b/c.test", "many.test", "broken.test"])

    def directive(self, depth):
        name = self.choice(["a", "mx", "ptr", "ip4", "ip6", "include", "exists"])
        ipv4, ipv6 = self.choice(["", "", "/0", "/24", "/25", "/32"]), self.choice(["", "", "/0", "/63", "/64", "/128"])
        if name == "ip4":
            rest = f":192.0.2.{self.choice([0, 1, 130])}{ipv4}"
        elif name == "ip6":
            rest = f":{self.choice(['2001:DB8::1', '2001:db8:0:1::', '::ffff:192.0.2.1'])}{ipv6}"
        else:
            rest = f":{self.target(depth)}" if name in ("include", "exists") or self.random() < 0.7 else ""
            rest += ipv4 + ipv6.replace("/", "//") if name in ("a", "mx") else ""
        return self.choice(["", "", "+", "-", "~", "?"]) + self.choice([name, name.upper()]) + rest

    def domain(self, depth=0):
        """Publishes a record under a new name."""
        terms = [self.directive(depth) for _ in range(self.randint(0, 4))]
        if self.random() < 0.1:
            voids = [f"a:void{self.getrandbits(32)}.test" for _ in range(self.randint(1, 3))]
            terms[:0] = self.choice([voids, [] if self.has_redirects else ["ptr:other.test"] * self.randint(8, 11)])
        terms.append(self.choice(["", "-all", "~all", "?all", "all"]))
        for chance, extra in ((0.2, MODIFIERS), (0.1, MALFORMED), (0.5 * self.has_redirects, None)):
            if self.random() < chance:
                term = self.choice(extra) if extra else f"redirect={self.target(depth)}"
                terms.insert(self.randint(0, len(terms)), term)
        name = f"mail-{len(self.zone)}.example.test"
        version = "v=spf1" if self.random() < 0.97 else "v=spf1x"
        self.zone[name] = {**self.choice([NEAR, FAR]), "MX": ["near.test"], "TXT": [" ".join([version, *terms])]}
        return name

    def case(self):
        """A client, a sender and an EHLO name."""
        # pyspf also counts a redirect that is never evaluated, so these cases stay away from the limit of ten terms.
        self.has_redirects = self.random() < 0.4
        client, domain = self.choice(list(CLIENTS)), self.domain()
        if self.random() < 0.1:
            return client, "", domain
        return client, f"{self.choice(LOCAL_PARTS)}@{domain}", "out-1.hello.test"


def counted(pieces):
    return b"".join(bytes([len(piece)]) + piece for piece in pieces)


def record_data(kind, value):
    if kind in ("A", "AAAA"):
        return ipaddress.ip_address(value).packed
    if kind == "TXT":
        return counted(re.findall(rb".{1,100}", value.encode()))
    return (b"\0\n" if kind == "MX" else b"") + counted(f"{value}.".encode().split(b"."))


class Dns(socketserver.BaseRequestHandler):
    """Answers from `server.zone`, whose names need not be host names."""

    def handle(self):
        query, channel = self.request
        name, number, question = dns_question(query)
        zone, kind = self.server.zone, TYPES.get(number)
        answers = [(number, record_data(kind, value)) for value in zone.get(name, {}).get(kind, [])]
        soa = [] if answers else [(6, bytes(22))]
        code = 2 if name == "broken.test" else 0 if name in zone else 3
        reply = query[:2] + struct.pack(">5H", 0x8180 | code, 1, len(answers), len(soa), 0) + question
        reply += b"".join(struct.pack(">3HIH", 0xC00C, rtype, 1, 0, len(data)) + data for rtype, data in answers + soa)
        channel.sendto(reply, self.client_address)


def ask_pyspf(zone, cases):
    if subprocess.run([PYTHON, "-c", "import spf"], capture_output=True).returncode:
        raise Skipped("python3-spf is not installed")
    oracle = Path(__file__).parents[1] / "peers" / "spf_oracle.py"
    return json.loads(run_program(PYTHON, "-I", oracle, input=json.dumps([zone, cases]).encode()))


def ask_node(site, zone, cases):
    site.everpost("setting", "set", "filter.builtin", "off")
    with UdpServer(Dns, port=site.dns_port, zone=zone):
        for number, (client, sender, hello) in enumerate(cases):
            with smtplib.SMTP(client, 25, hello, 60, (client, 0)) as session:
                session.sendmail(sender, [site.user(1)], message(f"spf-{number}", 300))
    return [re.search(rb"\tspf=(\w+)", text)[1].decode() for text in site.messages(1, 1)]


pytestmark = [
    pytest.mark.site(nodes=1, users=1, outside=True, variables={"EVERPOST_LISTEN__SMTP": "25"}),
    pytest.mark.own_network(*CLIENTS),
]


def test_results_agree(site, seed=PARAMS.seed, count=PARAMS.count):
    generator = Generator(seed)
    cases = [generator.case() for _ in range(count)]
    expected, zone = ask_pyspf(generator.zone, cases)
    found = ask_node(site, zone, cases)
    differences = [
        f"{case} {zone[case[1].partition('@')[2] or case[2]]['TXT']}: {ours}, but pyspf says {theirs}"
        for case, ours, theirs in zip(cases, found, expected, strict=True)
        if ours != theirs[0]
    ]
    assert not differences, f"{len(differences)} of {count} differ:\n" + "\n".join(differences[:20])
    totals = collections.Counter(found)
    print(f"        {dict(totals)}")
    assert len(totals) == 7, "a result never occurs"
