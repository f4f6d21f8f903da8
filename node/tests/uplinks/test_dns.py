"""DNS follows the lines: providers' APIs, dynamic DNS, learned addresses, and the choice of the node that updates."""

import json
import re
import time

import pytest
import timing
from harness import providers
from harness.host import SHARED
from harness.node import add_site, create_cluster
from harness.servers import NAME_SERVER, RESOLVER
from harness.stopwatch import Stopwatch, let_finish
from harness.waiting import wait_for_network

FIBRE, DSL, NEW, NEWER = "198.51.100.7", "203.0.113.9", "203.0.113.10", "203.0.113.11"
LEARN = "setting set dns.address_lookup https://ip.example.net/"
APIS = [
    providers.Cloudflare,
    providers.Desec,
    providers.DigitalOcean,
    providers.Gandi,
    providers.Hetzner,
    providers.Route53,
]
FOREIGN = [
    "@ A 192.0.2.99",
    '@ TXT "site-verification=1"',
    "www CNAME example.org.",
    "autodiscover A 192.0.2.99",
    '_dmarc TXT "v=DMARC1; p=reject"',
]


def single_node(internet, options=f"--uplink dsl=eth0,advertised={DSL}:7440", carrier_nat=False):
    line = internet.line("dsl", DSL, "192.168.1", carrier_nat)
    node = internet.node("mx1", 11, eth0=line)
    create_cluster(node, options={node: options})
    return node, line


def three_gateways(internet):
    """Every node has two lines with dynamic addresses."""
    fibre, dsl = internet.line("fibre", FIBRE, "192.168.1"), internet.line("dsl", DSL, "192.168.2")
    nodes = [internet.node(f"mx{number}", 10 + number, eth0=fibre, eth1=dsl) for number in (1, 2, 3)]
    options = "--uplink fibre=eth0,advertised=:7440 --uplink dsl=eth1,advertised=:7441"
    create_cluster(*nodes, options=dict.fromkeys(nodes, options))
    nodes[0].everpost(LEARN)
    return nodes, fibre, dsl


def connect(node, provider, options="--yes", key=None, check=True):
    node.write("/var/token.txt", f"{key or provider.key}\n")
    command = f"everpost domain provider example.org {type(provider).__name__.lower()} --key-file token.txt"
    return node.run(f"{command} --endpoint {providers.URL} {options}", check=check)


def wait_for_addresses(provider, *addresses):
    wait_for_network(
        f"{addresses} at the provider", lambda: provider.faults or set(provider.values("mail", "A")) == {*addresses}
    )
    assert not provider.faults


@pytest.mark.parametrize("api", APIS)
def test_provider_gets_the_records_and_keeps_those_of_others(internet, api):
    node, _ = single_node(internet)
    provider = api(internet)
    provider.seed(*FOREIGN, "@ MX 10 mx.other.example.", "mail CNAME mx.other.example.", "old A 192.0.2.1")
    own = [
        "old A 192.0.2.1",
        "@ CAA 0 issue ca.example",
        "@ TXT 'a \"b\" <&>'",
        "*.all A 192.0.2.2",
        "x TLSA 3 1 1 12ab",
    ]
    for record in own:
        node.everpost(f"domain record add example.org {record}")

    refusal = connect(node, provider, key=f"x{provider.key}", check=False).stderr
    assert "does not accept the key" in refusal
    assert "does not have this zone" in connect(node, provider, "--zone org --yes", check=False).stderr
    plan = connect(node, provider, "--dry-run").stderr
    deletions = {line.split(None, 1)[1] for line in plan.splitlines() if line.startswith("  delete")}
    assert deletions == {"example.org MX 10 mx.other.example.", "mail.example.org CNAME mx.other.example."}
    assert f"add    mail.example.org A {DSL}" in plan
    assert "autodiscover.example.org CNAME is left out" in plan
    assert connect(node, provider, "", check=False).returncode == 2
    assert not provider.writes()

    connect(node, provider)
    wait_for_network("the MX record", lambda: provider.faults or provider.values("@", "MX") == ["10 mail.example.org."])
    wait_for_addresses(provider, DSL)
    wait_for_network("a clean check", lambda: node.json("domain check example.org")["ok"], pause=2)
    assert r'"a \"b\" <&>"' in internet.dns.lookup("example.org", "TXT")
    again = json.loads(connect(node, provider, "--dry-run --json").stdout)
    assert (again["delete"], again["add"]) == ([], [])

    let_finish(3)
    before = len(provider.writes())
    node.everpost("domain record remove example.org @ TXT --yes")
    wait_for_network("the deletion", lambda: len(internet.dns.lookup("example.org", "TXT")) == 2)
    assert len(provider.writes()) == before + 1
    assert set(FOREIGN) <= {f"{one.name} {one.kind} {one.value}" for one in provider.records.values()}
    assert not provider.faults
    shown = [refusal, plan, node.log(), node.everpost("--json audit"), node.everpost("domain dns example.org")]
    assert providers.TOKEN not in "".join(shown)


@pytest.mark.parametrize("api", [providers.Cloudflare, providers.Hetzner])
def test_locked_records_are_left_out(internet, api):
    node, _ = single_node(internet)
    provider = api(internet)
    provider.seed("@ MX 10 mx.other.example.")
    provider.locked = {("@", "MX")}
    assert "example.org MX is left out" in connect(node, provider).stderr
    wait_for_network("the SPF record", lambda: provider.faults or provider.values("@", "TXT"))
    assert not provider.faults


def test_hetzner_keeps_the_comments_of_others(internet):
    node, _ = single_node(internet)
    provider = providers.Hetzner(internet)
    provider.seed('@ TXT "site-verification=1"')
    provider.comments = {'"site-verification=1"': "for the shop"}
    connect(node, provider)
    wait_for_network("the MX record", lambda: provider.values("@", "MX"))
    node.everpost("domain record add example.org @ TXT 'v=spf1 mx -all'")
    wait_for_network("the new SPF record", lambda: '"v=spf1 mx -all"' in provider.values("@", "TXT"))
    assert provider.comments['"site-verification=1"'] == "for the shop"


def test_throttling_of_route53_is_a_pause(internet):
    node, _ = single_node(internet)
    provider = providers.Route53(internet)
    provider.scripted = [(400, {}, providers.xml(ErrorResponse=providers.xml(Error=providers.xml(Code="Throttling"))))]
    assert "asks for a pause" in connect(node, provider, check=False).stderr


def test_long_ttl_fits_desec(internet):
    node, _ = single_node(internet)
    provider = providers.Desec(internet)
    node.everpost("domain record add example.org old A 192.0.2.1 --ttl 604800")
    connect(node, provider)
    wait_for_network("the record", lambda: provider.faults or provider.values("old", "A"))
    assert not provider.faults


def test_pause_of_a_provider_is_obeyed_and_stop_ends_the_updates(internet):
    node, _ = single_node(internet)
    provider = providers.Desec(internet)
    provider.scripted = [(200, {}, "<html>")]
    assert "not what its API describes" in connect(node, provider, check=False).stderr
    connect(node, provider)
    wait_for_network("the MX record", lambda: provider.values("@", "MX"))

    provider.scripted = [(429, {"Retry-After": 15}, "")]
    asked_at = time.monotonic()
    node.everpost("domain record add example.org a A 192.0.2.1")
    wait_for_network("the refusal", lambda: not provider.scripted)
    # On a busy machine, the test may notice the refusal late.
    refused_at = time.monotonic() if timing.IS_QUIET else asked_at
    node.everpost("domain record add example.org b A 192.0.2.1")
    wait_for_network("the update", lambda: provider.values("b", "A"))
    assert time.monotonic() - refused_at > 14

    node.everpost("domain provider example.org --stop")
    node.everpost("domain record add example.org c A 192.0.2.1")
    time.sleep(6)
    assert not provider.values("c", "A")


def test_certificate_by_dns_01_at_a_provider(internet):
    node, _ = single_node(internet)
    provider = providers.Cloudflare(internet)
    provider.seed('_acme-challenge.mail TXT "of-another-client"')
    connect(node, provider)
    authority = internet.public_host("pebble", "192.0.2.82")
    internet.dns.name("acme.example.net", authority.address)
    settings = {"listenAddress": ":443", "certificate": f"{SHARED}/server.pem", "privateKey": f"{SHARED}/server.key"}
    authority.write("/var/pebble.json", json.dumps({"pebble": settings}))
    authority.environment["PEBBLE_VA_NOSLEEP"] = "1"
    authority.spawn(f"pebble -config pebble.json -dnsserver {RESOLVER}:53")
    wait_for_network("Pebble", lambda: "Listening on" in authority.log("pebble"))

    node.everpost("cert enable --directory https://acme.example.net/dir --challenge dns-01")
    wait_for_network("the TLSA records of a certificate", lambda: provider.values("_25._tcp.mail", "TLSA"), 150)
    wait_for_network(
        "the challenge to end", lambda: provider.values("_acme-challenge.mail", "TXT") == ['"of-another-client"']
    )
    assert not provider.faults


@pytest.mark.parametrize(("how", "killed"), [("down", 0), ("silent", 0), ("down", 2), ("silent", 2)])
def test_provider_follows_a_dead_line_and_a_new_address(internet, how, killed, record_property):
    nodes, fibre, dsl = three_gateways(internet)
    provider = providers.Cloudflare(internet)
    connect(nodes[0], provider)
    wait_for_addresses(provider, FIBRE, DSL)

    for node in nodes[:killed]:
        node.power_off()
    fibre.fail(how)
    with Stopwatch(record_property) as watch:
        watch.expect("DNS follows", 30, wait_for_addresses, provider, DSL)
    dsl.renumber(NEW)
    with Stopwatch(record_property) as watch:
        watch.expect("the new address", 55, wait_for_addresses, provider, NEW)


def test_dyndns2_repeats_nothing_when_another_node_takes_over(internet, record_property):
    nodes, fibre, _ = three_gateways(internet)
    service = providers.Dyndns2(internet)
    assert f"add    mail.example.org A {FIBRE}" in connect(nodes[1], service, "--dry-run").stderr
    connect(nodes[1], service)
    zone = nodes[1].everpost("domain dns example.org")
    assert "\nmail.example.org. 30 IN A" not in zone
    assert "v=spf1 a:mail.example.org mx ~all" in zone
    let_finish(5)

    for node in nodes[:2]:
        node.power_off()
    time.sleep(18)
    assert len(service.requests) == 1
    fibre.fail("silent")
    with Stopwatch(record_property) as watch:
        watch.expect("DNS follows", 30, wait_for_addresses, service, DSL)
    assert len(service.requests) == 2


@pytest.mark.parametrize(("code", "warning"), [("abuse", "has blocked the host"), ("911", "asks for a pause")])
def test_dyndns2_is_silent_after_a_refusal_even_across_a_restart(internet, code, warning):
    node, line = single_node(internet, options="")
    line.forward(11, 25, hairpin=True)
    service = providers.Dyndns2(internet)
    node.everpost(LEARN)
    assert "badauth" in connect(node, service, key="office:wrong", check=False).stderr
    connect(node, service)
    wait_for_addresses(service, DSL)

    def warns():
        return warning in str(node.checks("DNS_UPDATE_FAILED"))

    service.scripted = [(200, {}, code)]
    line.renumber(NEW)
    wait_for_network("the warning", warns, 90, pause=2)
    let_finish(3)
    line.renumber(NEWER)
    # This restarts the node.
    node.everpost("uplink add dsl eth0")
    wait_for_network("the warning after the restart", warns, pause=2)
    assert len(service.requests) == 3

    connect(node, service)
    wait_for_addresses(service, NEWER)
    wait_for_network("the warning to end", lambda: not warns(), pause=2)


def lone_survivor(internet, api):
    """The last of three nodes, on a line whose address changes."""
    line = internet.line("dsl", DSL, "192.168.1")
    nodes = [internet.node(f"mx{number}", 10 + number, eth0=line) for number in (1, 2, 3)]
    create_cluster(*nodes, options=dict.fromkeys(nodes, "--uplink dsl=eth0,advertised=:7440"))
    nodes[0].everpost(LEARN)
    provider = api(internet)
    connect(nodes[0], provider)
    wait_for_addresses(provider, DSL)
    let_finish(5)
    for node in nodes[:2]:
        node.power_off()
    wait_for_network("survivor mode", lambda: nodes[2].submit(), pause=1)
    return nodes[2], line, provider


def test_restarted_survivor_knows_its_own_records(internet):
    node, line, provider = lone_survivor(internet, providers.Cloudflare)
    line.renumber(NEW)
    wait_for_network("the node's record", lambda: provider.values("mx3", "A") == [NEW], 90)
    let_finish(3)
    with node.stopped():
        line.renumber(NEWER)
    wait_for_network("the node's record after the restart", lambda: provider.values("mx3", "A") == [NEWER], 150)


def test_restarted_survivor_remembers_a_refusal(internet):
    node, line, service = lone_survivor(internet, providers.Dyndns2)

    def warns():
        return "has blocked the host" in str(node.checks("DNS_UPDATE_FAILED"))

    service.scripted = [(200, {}, "abuse")]
    line.renumber(NEW)
    wait_for_network("the warning", warns, 120, pause=2)
    requests = len(service.requests)
    with node.stopped():
        pass
    wait_for_network("the warning after the restart", lambda: len(service.requests) > requests or warns(), 150, pause=2)
    assert len(service.requests) == requests


@pytest.mark.parametrize("options", ["", "--uplink dsl=eth0"], ids=["no_uplink", "uplink"])
def test_carrier_nat_is_not_published(internet, options):
    node, _ = single_node(internet, options, carrier_nat=True)
    provider = providers.Cloudflare(internet)
    node.everpost(LEARN)

    assert DSL not in str(node.json("domain dns example.org"))
    assert f"is seen at {DSL}, but the cluster does not answer" in connect(node, provider, check=False).stderr
    assert not provider.requests


def test_dynamic_address_is_not_offered_as_a_fixed_record(internet):
    # Nodes do not resolve a reserved name.
    internet.dns.set("office.dyndns-example.net", "A", DSL)
    node, _ = single_node(internet, "--uplink dsl=eth0,advertised=office.dyndns-example.net:7440")
    advice = "setting set hostname office.dyndns-example.net"
    wait_for_network("the warning", lambda: advice in node.everpost("domain dns example.org"), pause=1)

    node.everpost(advice)
    records = [line for line in node.everpost("domain dns example.org").splitlines() if not line.startswith(";")]
    assert "example.org. 30 IN MX 10 office.dyndns-example.net." in records
    assert DSL not in str(records)


def two_sites(internet):
    """A head office with DSL and a hotspot, and a rented server."""
    dsl, mobile = internet.line("dsl", DSL, "192.168.1"), internet.line("mobile", "203.0.113.200", "192.168.3", True)
    dsl.forward(11, 25, 7440)
    head, branch = (
        internet.node("mx1", 11, eth0=dsl, usb0=mobile),
        internet.rented_server("mx2.example.net", "192.0.2.102"),
    )
    create_cluster(head, options={head: f"--uplink dsl=eth0,advertised={DSL}:7440 --uplink mobile=usb0,metered"})
    add_site(head, "rented", branch, f"--uplink wan=eth0,advertised={branch.address}:7440")
    provider = providers.Cloudflare(internet)
    connect(head, provider)
    wait_for_addresses(provider, DSL, branch.address)
    return head, branch, dsl, provider


def test_failing_updater_hands_over(internet, record_property):
    head, branch, _, provider = two_sites(internet)

    provider.refused = {DSL}
    head.everpost("domain record add example.org a A 192.0.2.1")
    with Stopwatch(record_property) as watch:
        watch.expect("another node updates", 20, wait_for_network, "the record", lambda: provider.values("a", "A"))

    provider.refused = {DSL, branch.address}
    head.everpost("domain record add example.org b A 192.0.2.1")
    wait_for_network("the warning", lambda: head.checks("DNS_UPDATE_FAILED"), pause=2)
    provider.refused = {branch.address}
    wait_for_network("the record", lambda: provider.values("b", "A"))
    wait_for_network(
        "no warning", lambda: not any(node.checks("DNS_UPDATE_FAILED") for node in (head, branch)), pause=2
    )


def test_site_on_a_hotspot_leaves_dns_and_returns(internet, record_property):
    _, branch, dsl, provider = two_sites(internet)

    dsl.fail("silent")
    with Stopwatch(record_property) as watch:
        watch.expect("DNS follows", 30, wait_for_addresses, provider, branch.address)
    let_finish(15)
    requests = len(provider.requests)
    # Longer than a report lives without polling.
    time.sleep(25)
    assert len(provider.requests) == requests
    assert "203.0.113.200" not in str(provider.records)
    dsl.restore()
    wait_for_addresses(provider, DSL, branch.address)


def test_edge_is_in_the_records_and_in_the_mta_sts_policy(internet):
    node, _ = single_node(internet, options="", carrier_nat=True)
    edge = internet.rented_server("edge1.example.org", "192.0.2.101")
    code = re.search(r"--code (\S+)", edge.everpost("edge setup"))[1]
    node.everpost(f"edge add edge1 {edge.address} --hostname edge1.example.org --code {code}")
    provider = providers.Cloudflare(internet)
    connect(node, provider)

    wait_for_addresses(provider, edge.address)
    assert set(wait_for_network("MX", lambda: provider.values("@", "MX"))) == {
        "5 edge1.example.org.",
        "10 mail.example.org.",
    }
    assert provider.values("@", "TXT") == [f'"v=spf1 ip4:{edge.address} mx ~all"']
    policy = internet.postfix.host.run("curl --insecure https://mta-sts.example.org/.well-known/mta-sts.txt").stdout
    assert "mx: edge1.example.org" in policy


def test_parent_zone_is_probed_without_uplinks_or_updates(internet):
    node, _ = single_node(internet, options="")
    node.everpost("domain add office-example.org")
    wait_for_network("the probe targets", lambda: f"parent zone servers=[{NAME_SERVER}:53]" in node.log())


def test_idle_hotspot_carries_no_lookups_or_updates(internet, record_property):
    dsl, mobile = internet.line("dsl", DSL, "192.168.1"), internet.line("mobile", "203.0.113.200", "192.168.3", True)
    node = internet.node("mx1", 11, eth0=dsl, usb0=mobile)
    create_cluster(node, options={node: "--uplink dsl=eth0,advertised=:7440 --uplink mobile=usb0,metered"})
    for rule in ("dport { 25, 443 }", "sport 443"):
        mobile.router.run(f"nft insert rule router forward tcp {rule} counter")

    def carried():
        return sum(map(int, re.findall(r"bytes (\d+)", mobile.router.run("nft list ruleset").stdout)))

    provider = providers.Cloudflare(internet)
    node.everpost(LEARN)
    connect(node, provider)
    wait_for_addresses(provider, DSL)
    assert carried() == 0
    dsl.fail("silent")
    wait_for_network("the lookup of the hotspot's address", carried)
    let_finish(20)
    before = carried()
    record_property("lookups at the failover", f"{before} bytes")
    time.sleep(70)
    assert carried() == before
    assert mobile.address not in str(provider.records)
