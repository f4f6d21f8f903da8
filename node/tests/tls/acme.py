"""A cluster that gets its certificates from Pebble."""

import contextlib
import hashlib
import http.client
import json
import signal
import socket
import ssl
import threading

import timing
from harness.cluster import Cluster
from harness.mocks import TcpServer, relay
from harness.waiting import wait_for
from outside import NameServer, Program, listens
from testsite import DOMAIN, need, run_program

MAIL, AUTOCONFIG, EXTRA = (f"{label}.{DOMAIN}" for label in ("mail", "autoconfig", "extra"))
OTHERS = [f"mta-sts.{DOMAIN}", f"autodiscover.{DOMAIN}"]
# The public address of the cluster; the address of the CA, and that of Pebble behind it.
PUBLIC, CA, PEBBLE = "127.0.6.50", "127.0.6.60", "127.0.6.61"
NODES = (1, 2, 3)


class Forwarder(TcpServer):
    """Passes each connection on to `target()`. It can leave one unanswered."""

    def __init__(self, address, target):
        self.target, self.countdown, self.stalled = target, None, threading.Event()
        super().__init__(None, *address)

    def stall_after(self, connections):
        self.stalled.clear()
        self.countdown = connections

    def finish_request(self, client, _):
        if self.countdown == 0:
            self.countdown = None
            self.stalled.set()
            while client.recv(4096):
                pass
            return
        self.countdown = self.countdown and self.countdown - 1
        with socket.create_connection(self.target(), timing.limit(10)) as server:
            relay(client, server)


class AcmeCluster(Cluster):
    ca_name = "ca.test"

    def __init__(self, binary, listeners=None):
        super().__init__(binary, listeners=listeners or {"imaps": 993, "https": 444, "http": 81})

    def dns_server(self):
        return f"127.0.0.1:{self.dns_port}"

    def configure(self, extra=""):
        number = super().configure(extra)
        self.edit_config(number, "[relay]\n", f'[relay]\nca = "{self.authority.certificate}"\n')
        return number

    def start_all(self):
        zone = [f"ca A {CA}", *(f"{name}. A {PUBLIC}" for name in (MAIL, *OTHERS))]
        self.dns = self.servers.enter_context(NameServer(self, zone))
        self.gate = self.servers.enter_context(Forwarder((CA, self.base + 55), lambda: (PEBBLE, self.base + 55)))
        self.servers.enter_context(
            Forwarder((PUBLIC, self.base + 1081), lambda: self.address(self.bystander(), "http"))
        )
        self.start_pebble(lifetime=90)
        self.add_nodes(len(NODES))
        self.wait_clean()
        self.everpost("domain", "add", DOMAIN)

    def start_pebble(self, lifetime, **options):
        """Each start has a new root certificate, and knows no account. `options` go into its configuration."""
        certificate, key = self.authority.issue(self.ca_name)
        settings = {
            "listenAddress": f"{PEBBLE}:{self.base + 55}",
            "managementListenAddress": f"{PEBBLE}:{self.base + 56}",
            "certificate": str(certificate),
            "privateKey": str(key),
            "httpPort": self.base + 1081,
            "tlsPort": self.base + 1444,
            "certificateValidityPeriod": lifetime,
            **options,
        }
        config = self.outside / "pebble.json"
        config.write_text(json.dumps({"pebble": settings}))
        environment = ["env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0"]
        command = [*environment, need("pebble"), "-config", config, "-dnsserver", self.dns_server()]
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
            socket.create_connection(self.address(number, service), timing.limit(30)) as plain,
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


def key_hash(certificate):
    public = run_program("openssl", "x509", "-inform", "DER", "-noout", "-pubkey", input=certificate)
    return hashlib.sha256(run_program("openssl", "pkey", "-pubin", "-outform", "DER", input=public)).hexdigest()
