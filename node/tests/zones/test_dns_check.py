"""`domain check` compares TLSA records with each node's certificate, and glue with the cluster's addresses.

Two nodes serve the zone, each with certificate files of its own. BIND has the parent zone, and Unbound is the nodes'
resolver. All run in this module's network, which has no route elsewhere. The domain is not a reserved name, because
those raise no warning.
"""

import hashlib
import json
import signal

import pytest
from harness.site import Machines
from harness.waiting import wait_for
from machines import NET, ip
from outside import Authority, Program
from testsite import need, run_program

from zones.queries import UNBOUND_SERVER, addresses, dig, start_bind

ZONE, HOST = "office.org", "mail.office.org"
TLSA = f"_25._tcp.{HOST}"
# Nothing listens at OLD, which stands for a former address of the cluster.
PARENT, RESOLVER, OLD = (f"{NET}.{number}" for number in (254, 253, 252))
NODES = [f"{NET}.{number}" for number in (1, 2)]
ROOT = f"$TTL 1\n@ SOA ns.parent. admin.parent. 1 3600 600 86400 1\n@ NS ns.parent.\nns.parent. A {PARENT}\n"


class Office(Machines):
    def settings(self, number):
        if number == 1:
            self.issuer, self.files = Authority(self.outside / "issuer"), {}
        chain, key = self.files[number] = self.issuer.issue(f"mx{number}.{ZONE}", HOST)
        chain.write_text(chain.read_text() + self.issuer.certificate.read_text())
        relay = f'[relay]\ndns = "{RESOLVER}"\nallow_private = true\n'
        return f'dns = 53\n{relay}[tls]\ncertificate = "{chain}"\nkey = "{key}"\n'


pytestmark = [pytest.mark.site(kind=Office, nodes=2, users=0, mailbox_groups=1), pytest.mark.own_network]


def set_glue(*glue):
    lines = [f"server {PARENT}", "zone org"]
    for number, address in enumerate(glue, 1):
        server = f"ns{number}.{ZONE}"
        lines += [f"add {ZONE} 1 NS {server}", f"delete {server} A", f"add {server} 1 A {address}"]
    run_program(need("nsupdate"), input="\n".join([*lines, "send\n"]).encode())


@pytest.fixture(scope="module")
def resolver(site, stack):
    here = site.dir / "bind"
    here.mkdir()
    for address in (RESOLVER, OLD):
        ip("address", "add", f"{address}/24", "dev", "switch")
    (here / "root.zone").write_text(f"{ROOT}org. NS ns.parent.\n")
    (here / "org.zone").write_text(ROOT.rsplit("ns.parent. A", 1)[0])
    zone = 'zone "{}" {{ type primary; file "{}.zone"; allow-update {{ any; }}; }};\n'
    start_bind(stack, here, PARENT, zone.format(".", "root") + zone.format("org", "org"), "org")
    set_glue(*NODES)
    site.everpost("domain", "add", ZONE)
    site.everpost("setting", "set", "hostname", HOST)
    # A recursive query from the nodes' own network would get the answer for the office.
    for node in NODES:
        wait_for("the zone", lambda node=node: addresses(dig(node, HOST, "A", "+norecurse")) == set(NODES), 60, 0.5)
    (here / "hints").write_text(f". NS ns.parent.\nns.parent. A {PARENT}\n")
    options = [f"interface: {RESOLVER}", f"access-control: {NET}.0/24 allow", 'root-hints: "hints"']
    options += ['module-config: "iterator"', "cache-max-ttl: 1", "cache-max-negative-ttl: 1"]
    (here / "unbound.conf").write_text(UNBOUND_SERVER.format(here=here) + "".join(f"    {it}\n" for it in options))
    unbound = stack.enter_context(Program([need("unbound"), "-d", "-c", here / "unbound.conf"], here / "unbound.log"))
    wait_for("a clean check", lambda: check(site)[0] == 0, 60, 1)
    return unbound


def check(site, node=1):
    code, out, _ = site.everpost("--json", "domain", "check", ZONE, check=False, node=node, timeout=90)
    return code, {(one["name"], one["type"]): one for one in json.loads(out)["findings"]}


def warning(site):
    return "".join(site.checks(1, "DNS_RECORDS_WRONG"))


def key_digest(certificate):
    public = run_program(need("openssl"), "x509", "-in", certificate, "-pubkey", "-noout")
    return hashlib.sha256(run_program("openssl", "pkey", "-pubin", "-outform", "DER", input=public)).hexdigest()


def publish(site, name, *values):
    """Replaces the administrator's TLSA records, and waits until the resolver has them."""
    site.everpost("domain", "record", "remove", ZONE, name, "TLSA", "--yes", check=False)
    for value in values:
        site.everpost("domain", "record", "add", ZONE, name, "TLSA", value)

    def has_them(server):
        found = dig(server, name, "TLSA", "+short", "+nosplit")
        return set(found.lower().splitlines()) == set(values)

    for server in (*NODES, RESOLVER):
        wait_for("the TLSA records", lambda server=server: has_them(server), 30, 0.3)


def test_a_tlsa_record_must_match_the_certificate_of_every_node(site, resolver):
    first, second = (f"3 1 1 {key_digest(site.files[number][0])}" for number in (1, 2))
    for values, cause in (
        ([f"3 1 1 {'0' * 64}"], "no TLSA record matches"),
        ([first], "the node mx2."),
        ([first, second, f"3 1 2 {'0' * 128}"], "SHA-512"),
    ):
        publish(site, TLSA, *values)
        code, findings = check(site)
        found = findings[TLSA, "TLSA"]
        assert (code, found["state"], found["required"]) == (1, "wrong", True) and cause in found["why"], found
        assert f"{TLSA} TLSA" in warning(site)
    for values in ([first, second], [f"2 1 1 {key_digest(site.issuer.certificate)}"]):
        publish(site, TLSA, *values)
        code, findings = check(site)
        assert (code, findings[TLSA, "TLSA"]["state"], warning(site)) == (0, "ok", ""), findings
    publish(site, TLSA)


def test_the_tlsa_record_of_another_server_is_not_compared(site, resolver):
    name = f"_25._tcp.backup.{ZONE}"
    site.everpost("domain", "record", "add", ZONE, "backup", "A", OLD)
    publish(site, name, f"3 1 1 {'0' * 64}")
    code, findings = check(site)
    assert (code, findings[name, "TLSA"]["state"]) == (0, "ok"), findings


def test_a_shared_tlsa_record_is_compared_behind_its_alias(site, resolver):
    shared = f"tlsa.{ZONE}"
    publish(site, TLSA)
    site.everpost("domain", "record", "add", ZONE, TLSA, "CNAME", shared)
    for digest, expected in (("0" * 64, 1), (key_digest(site.issuer.certificate), 0)):
        publish(site, shared, f"2 1 1 {digest}")
        wait_for(f"exit code {expected}", lambda expected=expected: check(site)[0] == expected, 20, 1)
    site.everpost("domain", "record", "remove", ZONE, TLSA, "CNAME", "--yes")


def test_outdated_glue_raises_a_warning(site, resolver):
    set_glue(NODES[0], OLD)
    code, findings = check(site)
    assert code == 1 and f"{ZONE} glue" in warning(site), findings
    glue = findings[ZONE, "glue"]
    assert f"ns2.{ZONE} {OLD}" in glue["found"] and f"ns2.{ZONE} {NODES[1]}" in glue["wanted"], glue
    assert f"does not serve DNS at {OLD}" in site.everpost("domain", "check", ZONE, check=False)[1]
    # One fixed address may serve as the glue of both names.
    set_glue(NODES[0], NODES[0])
    wait_for("a clean check", lambda: check(site)[0] == 0, 60, 1)
    assert not warning(site)


def test_a_firewall_before_the_parent_does_not_fail_the_check(site, resolver):
    rule = f"ip daddr {PARENT} tcp dport 53 reject with tcp reset"
    run_program(need("nft"), f"add table ip wall {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")
    try:
        code, findings = check(site)
    finally:
        run_program("nft", "delete table ip wall")
    assert (code, findings[ZONE, "glue"]["state"]) == (0, "unknown"), findings


def test_a_dead_resolver_neither_raises_nor_clears_the_warning(site, resolver):
    def check_without_resolver():
        resolver.child.send_signal(signal.SIGSTOP)
        try:
            # The node has its own cache.
            wait_for("no answer", lambda: check(site)[1][ZONE, "glue"]["state"] == "unknown", 120, 1)
        finally:
            resolver.child.send_signal(signal.SIGCONT)

    check_without_resolver()
    assert not warning(site)
    # The resolver can no longer resolve any name in the zone.
    set_glue(OLD, OLD)
    code, findings = check(site)
    assert code == 1 and "no longer resolves" in findings[ZONE, "glue"]["why"], findings
    check_without_resolver()
    assert f"{ZONE} glue" in warning(site)
