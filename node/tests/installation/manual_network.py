"""The Internet as the manual names it, on one address of a network without a route: DNS, ACME, S3 and mail servers."""

import json
import signal
import ssl
import time
import urllib.request

from harness.seaweed import Seaweed
from harness.waiting import wait_for
from machines import ip
from migration.old_office import OldOffice
from outside import Authority, NameServer, Program, Sink, listens
from testsite import need
from tls.acme import Forwarder

NET = "192.0.2"
SERVERS, CA, S3, OTHER = (f"{NET}.{number}" for number in (1, 2, 3, 4))
CA_NAME = "acme-v02.api.letsencrypt.org"


class Network:
    dns_port, relay_port = 53, 25

    def __init__(self, folder, stack):
        self.outside, self.start, self.authority = folder, stack.enter_context, Authority(folder / "ca")
        ip("link", "set", "lo", "up")
        ip("link", "add", "switch", "address", "02:00:00:00:00:fe", "type", "bridge")
        for address in SERVERS, CA, S3, OTHER:
            ip("address", "add", f"{address}/24", "dev", "switch")
        ip("link", "set", "switch", "up")
        zones = {"org": [], "example.org": [], CA_NAME: [f"@ A {CA}"]}
        zones["example.net"] = [f"s3 A {S3}", f"backups.s3 A {S3}"]
        zones["other.example"] = ["@ MX 10 @", f"@ A {OTHER}", '@ TXT "v=spf1 +all"']
        names = {f"{NET}.1{number}": f"mx{number}.example.org" for number in (1, 2, 3)}
        self.dns = self.start(NameServer(self, [], names, zones, SERVERS))
        self.zone = folder / "dns/example.org.zone"
        self.empty_zone = self.zone.read_text()
        self.other_server = self.start(Sink(self, OTHER))

    def address(self, number, _):
        return f"{NET}.1{number}", 25

    def publish(self, records):
        """Replaces the records of example.org."""

        def loads():
            return self.dns.log.read_text().count("zone example.org/IN: loaded")

        before = loads()
        self.zone.write_text(self.empty_zone + "".join(f"{record}\n" for record in records))
        self.dns.child.send_signal(signal.SIGHUP)
        wait_for("the new records", lambda: loads() > before, 30)
        # Resolvers keep the zone's answers, also the negative ones, for a second.
        time.sleep(2)

    def proxy(self, name, address, backend, aliases=()):
        """HAProxy, with a certificate that the machines trust."""
        pem, config = self.outside / f"{name}.pem", self.outside / f"{name}.cfg"
        pem.write_text("".join(file.read_text() for file in self.authority.issue(name, *aliases)))
        config.write_text(f"global\nmaxconn 200\nlisten web\nmode http\nbind {address}:443 ssl crt {pem}\n{backend}\n")
        self.start(Program([need("haproxy"), "-f", config], self.outside / "haproxy.log"))
        wait_for("HAProxy", lambda: listens(address, 443), 30)

    def start_acme(self):
        """Pebble in the place of Let's Encrypt. Returns its root certificate."""
        certificate, key = self.authority.issue("localhost")
        settings = {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000"}
        settings |= {"certificate": str(certificate), "privateKey": str(key), "httpPort": 80, "tlsPort": 443}
        config = self.outside / "pebble.json"
        config.write_text(json.dumps({"pebble": settings}))
        command = ["env", "PEBBLE_VA_NOSLEEP=1", need("pebble"), "-config", config, "-dnsserver", f"{SERVERS}:53"]
        self.start(Program(command, self.outside / "pebble.log"))
        wait_for("Pebble", lambda: listens("127.0.0.1", 14000) and listens("127.0.0.1", 15000), 60)
        rewrite = "http-request replace-path ^/directory$ /dir"
        self.proxy(CA_NAME, CA, f"{rewrite}\nserver pebble 127.0.0.1:14000 ssl verify none")
        context = ssl.create_default_context(cafile=self.authority.certificate)
        context.verify_flags = ssl.VERIFY_DEFAULT
        with urllib.request.urlopen("https://localhost:15000/roots/0", context=context) as response:
            return response.read().decode()

    def start_s3(self):
        server = self.start(Seaweed(self.outside / "s3", "backups", ["-s3.domainName=s3.example.net"]))
        self.proxy("s3.example.net", S3, f"server s3 127.0.0.1:{server.port}", ["*.s3.example.net"])

    def start_old_server(self, users):
        old = self.start(OldOffice(self, users, "example.org"))
        self.start(Forwarder((SERVERS, 25), lambda: old.smtp))
        for port, service in (993, "imaps"), (4190, "sieve"), (5232, "dav"):
            self.start(Forwarder((SERVERS, port), lambda service=service: ("127.0.0.1", old.ports[service])))
        return old
