"""Certificates from Pebble, an ACME server: issued and renewed while the ordering node is killed, and served by all."""

import contextlib
import hashlib
import http.client
import imaplib
import json
import select
import signal
import smtplib
import socket
import socketserver
import ssl
import threading

from cluster import Cluster, run_steps
from outside import Authority, NameServer, Program, listens
from testsite import DOMAIN, Run, need, run_program, wait_for

MAIL, AUTOCONFIG, EXTRA = (f"{label}.{DOMAIN}" for label in ("mail", "autoconfig", "extra"))
OTHERS = [f"mta-sts.{DOMAIN}", f"autodiscover.{DOMAIN}"]
# The public address of the cluster; the address of the CA, and that of Pebble behind it.
PUBLIC, CA, PEBBLE = "127.0.6.50", "127.0.6.60", "127.0.6.61"
NODES = (1, 2, 3)


class Forwarder(socketserver.ThreadingTCPServer):
    """Passes each connection on to `target()`. It can leave one unanswered."""

    allow_reuse_address = daemon_threads = True
    block_on_close = False

    def __init__(self, address, target):
        super().__init__(address, None)
        self.target, self.countdown, self.stalled = target, None, threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stall_after(self, connections):
        self.stalled.clear()
        self.countdown = connections

    def finish_request(self, client, _):
        with contextlib.suppress(OSError):
            if self.countdown == 0:
                self.countdown = None
                self.stalled.set()
                while client.recv(4096):
                    pass
                return
            self.countdown = self.countdown and self.countdown - 1
            with socket.create_connection(self.target(), 10) as server:
                while True:
                    source = select.select([client, server], [], [])[0][0]
                    data = source.recv(65536)
                    if not data:
                        return
                    (server if source is client else client).sendall(data)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class AcmeCluster(Cluster):
    ca_name = "ca.test"
    listeners = (("imaps", 993), ("https", 444), ("http", 81))

    def resolver(self):
        return f"127.0.0.1:{self.dns_port}"

    def configure(self, extra=""):
        number = super().configure(extra)
        services = {name: f"{self.host(number)}:{self.base + 1000 + port}" for name, port in self.listeners}
        listen = "".join(f'{name} = "{address}"\n' for name, address in services.items())
        text = self.config(number).read_text().replace("[listen]\n", f"[listen]\n{listen}")
        self.config(number).write_text(text.replace("[relay]\n", f'[relay]\nca = "{self.authority.certificate}"\n'))
        self.node(number).update(services)
        return number

    def start_all(self):
        self.authority = Authority(self.outside / "ca")
        zone = [f"ca A {CA}", *(f"{name}. A {PUBLIC}" for name in (MAIL, *OTHERS))]
        self.dns = self.servers.enter_context(NameServer(self, zone))
        self.gate = self.servers.enter_context(Forwarder((CA, self.base + 55), lambda: (PEBBLE, self.base + 55)))
        self.servers.enter_context(
            Forwarder((PUBLIC, self.base + 1081), lambda: self.address(self.bystander(), "http"))
        )
        self.start_pebble(lifetime=90)
        for _ in NODES:
            self.add_node()
        self.wait_clean()
        self.everpost("domain", "add", DOMAIN)

    def start_pebble(self, lifetime):
        """Each start has a new root certificate, and knows no account."""
        certificate, key = self.authority.issue(self.ca_name)
        settings = {
            "listenAddress": f"{PEBBLE}:{self.base + 55}",
            "managementListenAddress": f"{PEBBLE}:{self.base + 56}",
            "certificate": str(certificate),
            "privateKey": str(key),
            "httpPort": self.base + 1081,
            "tlsPort": self.base + 1444,
            "certificateValidityPeriod": lifetime,
        }
        config = self.outside / "pebble.json"
        config.write_text(json.dumps({"pebble": settings}))
        environment = ["env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0"]
        command = [*environment, need("pebble"), "-config", config, "-dnsserver", self.resolver()]
        self.pebble = self.servers.enter_context(Program(command, self.dir / "pebble.log"))
        wait_for("Pebble", lambda: all(listens(PEBBLE, self.base + port) for port in (55, 56)), 30)
        context = ssl.create_default_context(cafile=self.authority.certificate)
        context.check_hostname, context.verify_flags = False, ssl.VERIFY_DEFAULT
        with contextlib.closing(http.client.HTTPSConnection(PEBBLE, self.base + 56, context=context)) as client:
            client.request("GET", "/roots/0")
            self.trust = ssl.create_default_context(cadata=client.getresponse().read().decode())

    def publish(self, *records):
        with open(self.outside / "dns" / "test.zone", "a") as zone:
            zone.writelines(f"{record}\n" for record in records)
        loads = self.dns.log.read_text().count("zone test/IN: loaded")
        self.dns.child.send_signal(signal.SIGHUP)
        wait_for("the new records", lambda: self.dns.log.read_text().count("zone test/IN: loaded") > loads, 20)

    def live(self):
        return [number for number in self.children if not self.is_dead(number)]

    def listed(self):
        return {each["name"]: each for each in self.json("cert", "list", node=self.live()[0])["certificates"]}

    def bystander(self):
        """A node that is not ordering, so that it answers a challenge from the directory."""
        ordering = [each["ordering_node"] for each in self.listed().values()]
        return next(number for number in self.live() if number not in ordering)

    def wait_state(self, name, state, **differs):
        def reached():
            entry = self.listed()[name]
            return entry["state"] == state and all(entry[key] != value for key, value in differs.items()) and entry

        return wait_for(f"{name} to be {state}", reached, 90, 0.5)

    def wanted(self, kind):
        records = self.json("domain", "dns", DOMAIN)["records"]
        return {(each["name"].rstrip("."), each["value"].strip('"')) for each in records if each["type"] == kind}

    def served(self, number, service, name):
        """The certificate of a listener, if it is valid for the name."""
        with (
            contextlib.suppress(ssl.SSLCertVerificationError),
            socket.create_connection(self.address(number, service), 30) as plain,
        ):
            if service == "smtp":
                with plain.makefile("rb") as lines:
                    lines.readline()
                    plain.sendall(b"EHLO client.test\r\n")
                    while lines.readline().startswith(b"250-"):
                        pass
                    plain.sendall(b"STARTTLS\r\n")
                    lines.readline()
            with self.trust.wrap_socket(plain, server_hostname=name) as stream:
                return stream.getpeercert(binary_form=True)

    def wait_served(self, name, other_than=None):
        """The one certificate that all listeners of all nodes serve for a name."""

        def same():
            services = [service for service in ("smtp", "imaps", "https") if service in self.node(1)]
            found = {self.served(number, service, name) for number in NODES for service in services}
            return len(found) == 1 and other_than not in found and found.pop()

        return wait_for(f"all nodes to serve {name}", same, 30, 0.5)

    def warnings(self, number):
        return [check["message"] for check in self.status(number)["checks"] if check["code"] == "ACME_FAILING"]


class ServingCluster(AcmeCluster):
    """It has no web listeners, and serves its zone. Pebble and the nodes resolve through the last node."""

    ca_name = f"ca.{DOMAIN}"
    listeners = (("imaps", 993), ("dns", 53))

    def resolver(self):
        return f"{self.host(NODES[-1])}:{self.base + 1053}"

    def start_serving(self):
        self.authority = Authority(self.outside / "ca")
        self.node_environment = {"EVERPOST_RELAY__DNS": self.resolver()}
        self.start_pebble(lifetime=90 * 24 * 3600)
        for _ in NODES:
            self.add_node()
        self.everpost("domain", "add", DOMAIN)
        self.everpost("domain", "record", "add", DOMAIN, "ca", "A", PEBBLE)
        self.wait_clean()
        wait_for("the zone", lambda: PEBBLE in self.dig(self.ca_name, "A"), 30, 0.5)

    def dig(self, name, kind):
        host, port = self.address(NODES[-1], "dns")
        return run_program(need("dig"), "-r", "+short", "+nosplit", f"@{host}", "-p", port, name, kind).decode().lower()


def key_hash(certificate):
    public = run_program("openssl", "x509", "-inform", "DER", "-noout", "-pubkey", input=certificate)
    return hashlib.sha256(run_program("openssl", "pkey", "-pubin", "-outform", "DER", input=public)).hexdigest()


def kill_the_ordering_node(cluster, expires):
    """Returns when another node has the certificate, and the killed one runs again."""
    assert cluster.gate.stalled.wait(90), cluster.listed()
    victim = cluster.listed()[MAIL]["ordering_node"]
    cluster.end(victim, signal.SIGKILL)
    entry = cluster.wait_state(MAIL, "valid", expires=expires)
    cluster.start(victim)
    cluster.wait_for_leaders(victim)
    return entry


def issued_and_renewed_while_the_ordering_node_is_killed(cluster):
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


def a_forgotten_account_is_registered_again(cluster):
    cluster.pebble.stop()
    cluster.start_pebble(lifetime=90 * 24 * 3600)
    cluster.everpost("cert", "renew")
    certificate = cluster.wait_served(MAIL)
    # These clients connect to an address, so they send no server name.
    with imaplib.IMAP4_SSL(*cluster.address(2, "imaps"), ssl_context=unverified()) as client:
        assert client.sock.getpeercert(binary_form=True) == certificate
    with smtplib.SMTP(*cluster.address(3, "submission")) as client:
        client.starttls(context=unverified())
        assert client.sock.getpeercert(binary_form=True) == certificate


def unverified():
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def a_name_without_dns_holds_up_no_other(cluster):
    assert {name for name, _ in cluster.wanted("CNAME")} == {AUTOCONFIG, *OTHERS}
    assert f"_mta-sts.{DOMAIN}" in dict(cluster.wanted("TXT"))
    cluster.everpost("setting", "clear", "acme.skip_names")
    error = cluster.wait_state(AUTOCONFIG, "failing")["error"]
    assert AUTOCONFIG in error, error
    for name in OTHERS:
        cluster.wait_served(name)
    for number in NODES:
        [warning] = wait_for("the warning", lambda number=number: cluster.warnings(number), 20, 0.5)
        assert error.rstrip(".") in warning, warning
    cluster.publish(f"{AUTOCONFIG}. A {PUBLIC}")
    cluster.everpost("cert", "renew", AUTOCONFIG)
    cluster.wait_served(AUTOCONFIG)
    wait_for("no warning", lambda: not any(cluster.warnings(number) for number in NODES), 20, 0.5)


def a_key_changes_only_behind_its_tlsa_record(cluster):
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


def a_dns_challenge_is_among_the_domains_records(cluster):
    """The name has no address, so HTTP-01 cannot succeed."""
    cluster.everpost("cert", "enable", "--challenge", "dns-01")
    cluster.everpost("setting", "set", "acme.extra_names", EXTRA)

    def challenge():
        return dict(cluster.wanted("TXT")).get(f"_acme-challenge.{EXTRA}")

    cluster.publish(f'_acme-challenge.{EXTRA}. TXT "{wait_for("the challenge", challenge, 30, 0.5)}"')
    cluster.wait_state(EXTRA, "valid")
    cluster.wait_served(EXTRA)
    assert not challenge()


def a_served_zone_needs_no_port_80(cluster):
    cluster.everpost("cert", "enable", "--directory", f"https://{cluster.ca_name}:{cluster.base + 55}/dir")
    cluster.wait_state(MAIL, "valid")
    record = f"3 1 1 {key_hash(cluster.wait_served(MAIL))}"
    wait_for("the TLSA record", lambda: record in cluster.dig(f"_25._tcp.{MAIL}", "TLSA"), 30, 0.5)
    wait_for("those of RSA", lambda: cluster.dig(f"_25._tcp.{MAIL}", "TLSA").count("3 1 1") == 4, 90, 0.5)
    wait_for("the challenge to go", lambda: not cluster.dig(f"_acme-challenge.{MAIL}", "TXT"), 30, 0.5)
    assert list(cluster.listed()) == [MAIL], "without HTTPS, the web names need no certificate"
    assert not cluster.wanted("CNAME") and f"_mta-sts.{DOMAIN}" not in dict(cluster.wanted("TXT"))


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(AcmeCluster) as cluster:
        if cluster:
            steps = (
                AcmeCluster.start_all,
                issued_and_renewed_while_the_ordering_node_is_killed,
                a_forgotten_account_is_registered_again,
                a_name_without_dns_holds_up_no_other,
                a_key_changes_only_behind_its_tlsa_record,
                a_dns_challenge_is_among_the_domains_records,
            )
            run_steps(run, [(step.__name__.replace("_", " "), step, cluster) for step in steps])
    with run.site(ServingCluster) as cluster:
        if cluster:
            steps = (ServingCluster.start_serving, a_served_zone_needs_no_port_80)
            run_steps(run, [(step.__name__.replace("_", " "), step, cluster) for step in steps])
    run.finish()


if __name__ == "__main__":
    main()
