"""Certificates from Pebble, an ACME server: issued and renewed while the ordering node is killed, and served by all."""

import imaplib
import signal
import smtplib

import pytest
import timing
from harness.certificates import unverified_context
from harness.waiting import wait_for
from testsite import DOMAIN, need, run_program

from tls.acme import AUTOCONFIG, EXTRA, MAIL, NODES, OTHERS, PEBBLE, PUBLIC, AcmeCluster, key_hash


class ServingCluster(AcmeCluster):
    """It has no web listeners, and serves its zone. Pebble and the nodes resolve through the last node."""

    ca_name = f"ca.{DOMAIN}"

    def dns_server(self):
        return f"{self.host(NODES[-1])}:{self.base + 1053}"

    def start_serving(self):
        self.variables = {"EVERPOST_RELAY__DNS": self.dns_server()}
        self.start_pebble(lifetime=90 * 24 * 3600)
        self.add_nodes(len(NODES))
        self.everpost("domain", "add", DOMAIN)
        self.everpost("domain", "record", "add", DOMAIN, "ca", "A", PEBBLE)
        self.wait_clean()
        wait_for("the zone", lambda: PEBBLE in self.dig(self.ca_name, "A"), 30, 0.5)

    def dig(self, name, kind):
        host, port = self.address(NODES[-1], "dns")
        return run_program(need("dig"), "-r", "+short", "+nosplit", f"@{host}", "-p", port, name, kind).decode().lower()


def kill_the_ordering_node(cluster, expires):
    """Returns when another node has the certificate, and the killed one runs again."""
    assert cluster.gate.stalled.wait(timing.limit(90)), cluster.listed()
    victim = cluster.listed()[MAIL]["ordering_node"]
    cluster.end(victim, signal.SIGKILL)
    entry = cluster.wait_state(MAIL, "valid", expires=expires)
    cluster.start(victim)
    cluster.wait_for_leaders(victim)
    return entry


served_zone = pytest.mark.site(kind=ServingCluster, listeners={"imaps": 993, "dns": 53})
pytestmark = [pytest.mark.site(kind=AcmeCluster), pytest.mark.story]


def test_start_all(cluster):
    cluster.start_all()


def test_issued_and_renewed_while_the_ordering_node_is_killed(cluster):
    cluster.everpost("setting", "set", "acme.skip_names", ",".join([AUTOCONFIG, *OTHERS]))
    # These steps follow one order at a time. The served zone below has both certificates.
    cluster.everpost("setting", "set", "acme.rsa", "off")
    # Each request is a connection. After six, the order is placed and its certificate is not fetched.
    cluster.gate.stall_after(6)
    url = f"https://ca.test:{cluster.base + 55}/dir"
    cluster.everpost("cert", "enable", "--directory", url, "--contact", f"admin@{DOMAIN}")
    entry = kill_the_ordering_node(cluster, None)
    cluster.gate.stall_after(6)
    first = cluster.wait_served(MAIL)
    # Nobody asks for this renewal: the certificate lasts 90 s.
    kill_the_ordering_node(cluster, entry["expires"])
    second = cluster.wait_served(MAIL, other_than=first)
    assert key_hash(first) == key_hash(second) == entry["key_sha256"]


def test_a_forgotten_account_is_registered_again(cluster):
    cluster.pebble.stop()
    cluster.start_pebble(lifetime=90 * 24 * 3600)
    cluster.everpost("cert", "renew")
    certificate = cluster.wait_served(MAIL)
    # These clients connect to an address, so they send no server name.
    with imaplib.IMAP4_SSL(*cluster.address(2, "imaps"), ssl_context=unverified_context()) as client:
        assert client.sock.getpeercert(binary_form=True) == certificate
    with smtplib.SMTP(*cluster.address(3, "submission")) as client:
        client.starttls(context=unverified_context())
        assert client.sock.getpeercert(binary_form=True) == certificate


def test_a_name_without_dns_holds_up_no_other(cluster):
    assert {name for name, _ in cluster.wanted("CNAME")} == {AUTOCONFIG, *OTHERS}
    assert f"_mta-sts.{DOMAIN}" in dict(cluster.wanted("TXT"))
    cluster.everpost("setting", "clear", "acme.skip_names")
    error = cluster.wait_state(AUTOCONFIG, "failing")["error"]
    assert AUTOCONFIG in error, error
    for name in OTHERS:
        cluster.wait_served(name)
    assert not any(cluster.checks(number, "ACME_FAILING") for number in NODES), "the name is optional"
    cluster.everpost("setting", "set", "acme.extra_names", AUTOCONFIG)
    for number in NODES:
        [warning] = wait_for("the warning", lambda number=number: cluster.checks(number, "ACME_FAILING"), 20, 0.5)
        assert error.rstrip(".") in warning, warning
    cluster.everpost("setting", "clear", "acme.extra_names")
    cluster.publish(f"{AUTOCONFIG}. A {PUBLIC}")
    cluster.everpost("cert", "renew", AUTOCONFIG)
    cluster.wait_served(AUTOCONFIG)
    wait_for("no warning", lambda: not any(cluster.checks(number, "ACME_FAILING") for number in NODES), 20, 0.5)


def test_a_key_changes_only_behind_its_tlsa_record(cluster):
    name, old = f"_25._tcp.{MAIL}", cluster.wait_served(MAIL)
    before = cluster.wanted("TLSA")
    assert len(before) == 2 and (name, f"3 1 1 {key_hash(old)}") in before, before
    cluster.everpost("cert", "renew", MAIL, "--new-key")
    new = cluster.wait_served(MAIL, other_than=old)
    assert key_hash(new) != key_hash(old) and (name, f"3 1 1 {key_hash(new)}") in before
    cluster.publish(f"{name}. TLSA 3 1 1 {key_hash(new)}")
    cluster.everpost("cert", "renew", MAIL, "--new-key")
    error = cluster.wait_state(MAIL, "failing")["error"]
    assert f"{name} TLSA 3 1 1" in error and cluster.wait_served(MAIL) == new, error
    cluster.everpost("cert", "renew", MAIL)
    assert key_hash(cluster.wait_served(MAIL, other_than=new)) == key_hash(new)


def test_a_dns_challenge_is_among_the_domains_records(cluster):
    """The name has no address, so HTTP-01 cannot succeed."""
    cluster.everpost("cert", "enable", "--challenge", "dns-01")
    cluster.everpost("setting", "set", "acme.extra_names", EXTRA)

    def challenge():
        return dict(cluster.wanted("TXT")).get(f"_acme-challenge.{EXTRA}")

    cluster.publish(f'_acme-challenge.{EXTRA}. TXT "{wait_for("the challenge", challenge, 30, 0.5)}"')
    cluster.wait_state(EXTRA, "valid")
    cluster.wait_served(EXTRA)
    assert not challenge()


@served_zone
def test_start_serving(cluster):
    cluster.start_serving()


@served_zone
def test_a_served_zone_needs_no_port_80(cluster):
    cluster.everpost("cert", "enable", "--directory", f"https://{cluster.ca_name}:{cluster.base + 55}/dir")
    cluster.wait_state(MAIL, "valid")
    record = f"3 1 1 {key_hash(cluster.wait_served(MAIL))}"
    wait_for("the TLSA record", lambda: record in cluster.dig(f"_25._tcp.{MAIL}", "TLSA"), 30, 0.5)
    wait_for("those of RSA", lambda: cluster.dig(f"_25._tcp.{MAIL}", "TLSA").count("3 1 1") == 4, 90, 0.5)
    wait_for("the challenge to go", lambda: not cluster.dig(f"_acme-challenge.{MAIL}", "TXT"), 30, 0.5)
    assert list(cluster.listed()) == [MAIL], "without HTTPS, the web names need no certificate"
    assert not cluster.wanted("CNAME") and f"_mta-sts.{DOMAIN}" not in dict(cluster.wanted("TXT"))
