"""The public servers of the test Internet: BIND, Postfix and a webhook receiver."""

import ipaddress
import re
import smtplib

import timing

from .certificates import server_context
from .host import SHARED
from .mocks import HttpHandler, TcpServer
from .waiting import wait_for_network

RESOLVER, NAME_SERVER, MX, SMART_HOST, WEBHOOK = (f"192.0.2.{number}" for number in (53, 54, 25, 26, 80))
SMART_HOST_PASSWORD = "relay-secret"
# Unsigned zones below a signed root. A zone comes before its parent.
ZONES = ["example.org", "org", "net", "example", "arpa"]

NAMED_CONF = """
options {
    directory "/var/lib"; pid-file none; session-keyfile none; listen-on-v6 { none; };
    allow-recursion { any; }; dnssec-validation no; notify no; querylog yes; max-cache-size 2m;
    empty-zones-enable no;
};
controls { };
include "/var/lib/update.key";
zone "." { type primary; file "root.signed"; };
"""
ZONE_HEAD = "$TTL 30\n@ SOA ns1.example.net. hostmaster.example.net. 1 3600 600 86400 30\n@ NS ns1.example.net.\n"

MAIN_CF = f"""
compatibility_level = 3.6
myhostname = mx.other.example
mydestination =
mynetworks = 127.0.0.0/8
inet_protocols = ipv4
alias_maps =
maillog_file = /var/log/mail.log
message_size_limit = 50000000
virtual_mailbox_domains = other.example new.other.example
virtual_mailbox_base = /var/spool/mail
virtual_mailbox_maps = static:all/
virtual_uid_maps = static:65534
virtual_gid_maps = static:65534
smtp_bind_address = {MX}
smtp_tls_security_level = may
smtpd_tls_security_level = may
smtpd_tls_chain_files = {SHARED}/server.key, {SHARED}/server.pem
smtpd_sasl_local_domain = provider.example
cyrus_sasl_config_path = /etc/postfix/sasl
"""
MASTER_CF = f"""
127.0.0.1:25 inet n - n - - smtpd
{MX}:25 inet n - n - - smtpd
{SMART_HOST}:465 inet n - n - - smtpd -o smtpd_tls_wrappermode=yes -o smtpd_sasl_auth_enable=yes
  -o smtpd_client_restrictions=permit_sasl_authenticated,reject -o myhostname=smtp.provider.example
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
error unix - - n - - error
retry unix - - n - - error
virtual unix - n n - - virtual
anvil unix - - n - 1 anvil
scache unix - - n - 1 scache
postlog unix-dgram n - n - 1 postlogd
"""


class Bind:
    """The public resolver, and as ns1.example.net the primary of every zone. `key` allows RFC 2136 updates."""

    def __init__(self, host):
        self.host = host
        host.ip(f"address add {NAME_SERVER}/24 dev eth0")
        self.key = host.run("tsig-keygen everpost").stdout
        host.write("/var/lib/update.key", self.key)
        glue = f"ns1.example.net. A {NAME_SERVER}\n"
        contents = {"net": glue, "org": "example NS ns1.example.net.\n"}
        conf = NAMED_CONF
        for zone in ZONES:
            host.write(f"/var/lib/{zone}", ZONE_HEAD + contents.get(zone, ""))
            conf += f'zone "{zone}" {{ type primary; file "{zone}"; allow-update {{ key everpost; }}; }};\n'
        delegations = "".join(f"{zone} NS ns1.example.net.\n" for zone in ZONES if "." not in zone)
        host.write("/var/lib/root", ZONE_HEAD + glue + delegations)
        key = host.run("dnssec-keygen -K /var/lib -a ECDSAP256SHA256 -f KSK -L 30 .").stdout.strip()
        host.run("dnssec-signzone -S -z -K /var/lib -d /var/lib -o . /var/lib/root")
        host.run(f"cp /var/lib/{key}.key {SHARED}/root.key")
        host.write("/etc/bind/named.conf", conf)
        host.spawn("named -g -n 1")
        wait_for_network("BIND", lambda: re.search(r" running$", host.log("named"), re.M))

    def set(self, name, kind, *values):
        """Replaces the records of one name and type."""
        zone = next(zone for zone in ZONES if f".{name}".endswith(f".{zone}"))
        lines = [f"server {NAME_SERVER}", f"zone {zone}", f"delete {name} {kind}"]
        lines += [f"add {name} 30 {kind} {value}" for value in values]
        self.host.run("nsupdate -k /var/lib/update.key", input="\n".join([*lines, "send\n"]))

    def name(self, name, address):
        """Publishes matching forward and reverse records."""
        self.set(name, "A", address)
        self.set(ipaddress.ip_address(address).reverse_pointer, "PTR", f"{name}.")

    def lookup(self, name, kind="A"):
        return self.host.run(f"dig +short @{RESOLVER} {name} {kind}").stdout.splitlines()

    def mx_addresses(self, domain="example.org"):
        return {address for record in self.lookup(domain, "MX") for address in self.lookup(record.split()[1])}


class Postfix:
    """The MX of other.example, which accepts any local part, and the smart host smtp.provider.example."""

    def __init__(self, host, dns):
        self.host = host
        host.ip(f"address add {SMART_HOST}/24 dev eth0")
        dns.name("mx.other.example", MX)
        dns.name("smtp.provider.example", SMART_HOST)
        dns.set("other.example", "MX", "10 mx.other.example.")
        dns.set("other.example", "TXT", '"v=spf1 mx -all"')
        host.write("/etc/postfix/main.cf", MAIN_CF)
        host.write("/etc/postfix/master.cf", MASTER_CF)
        host.write("/etc/postfix/sasl/smtpd.conf", "mech_list: PLAIN LOGIN\nsasldb_path: /var/lib/sasldb\n")
        host.run("saslpasswd2 -p -c -f /var/lib/sasldb -u provider.example office", input=SMART_HOST_PASSWORD)
        host.run("chown postfix /var/lib/sasldb")
        host.run("install -d /var/spool/postfix")
        host.run("install -d -o 65534 /var/spool/mail")
        # Postfix waits until its configuration is a few seconds old.
        host.run("touch -d yesterday /etc/postfix/main.cf /etc/postfix/master.cf")
        host.run("postfix start")

    def received(self, text):
        """The delivered messages that contain the text."""
        messages = (path.read_text() for path in self.host.directory.glob("spool/mail/all/new/*"))
        return [message for message in messages if text in message]

    def last_hop(self, subject, timeout=60):
        """The client address and the server name with which a message arrived. There must be exactly one copy."""
        (message,) = wait_for_network(f"{subject} at Postfix", lambda: self.received(subject), timeout, 0.1)
        return re.search(r"Received: from \S+ \(\S+ \[([\d.]+)\]\).*?\sby (\S+)", message, re.S).groups()

    def send(self, message):
        """Queues a message, which Postfix delivers by the MX records."""
        with self.host.network(), smtplib.SMTP("127.0.0.1", 25, "localhost", timing.limit(30)) as client:
            client.send_message(message)

    def blocklist(self, *addresses):
        """The MX refuses these clients at RCPT. The restart ends sessions that would still accept them."""
        reply = "554 5.7.1 Service unavailable; Client host [{}] blocked using list.example"
        self.host.write("/etc/postfix/listed", "".join(f"{address} {reply.format(address)}\n" for address in addresses))
        self.host.run("postconf 'smtpd_client_restrictions = check_client_access texthash:/etc/postfix/listed'")
        self.host.run("postfix stop")
        self.host.run("postfix start")


class Webhook(TcpServer):
    """Records the bodies that are posted to `URL`. As ip.example.net, it tells clients their address."""

    URL = "https://chat.example.net/hooks/SECRET"

    class Handler(HttpHandler):
        def do_POST(self):
            self.server.bodies.append(self.read_body().decode())
            self.reply(204)

        def do_GET(self):
            self.reply(200, self.client_address[0])

    def __init__(self, host, dns):
        dns.name("chat.example.net", WEBHOOK)
        dns.set("ip.example.net", "A", WEBHOOK)
        self.bodies = []
        with host.network():
            super().__init__(self.Handler, WEBHOOK, 443, public_context(host))

    def received(self, text):
        return [body for body in self.bodies if text in body]


def public_context(host):
    """The TLS context of a public server."""
    return server_context(host.path(f"{SHARED}/server.pem"), host.path(f"{SHARED}/server.key"))


def issue_certificates(host):
    """Creates the authority that all hosts trust, and one certificate for the public servers."""
    new = f"env -C {SHARED} openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
    host.run(f"{new} -subj /CN=authority -keyout ca.key -out ca.pem")
    names = "DNS:mx.other.example,DNS:smtp.provider.example,DNS:*.example.net"
    extensions = f"-addext basicConstraints=CA:FALSE -addext subjectAltName={names}"
    host.run(f"{new} -subj /CN=server -CA ca.pem -CAkey ca.key {extensions} -keyout server.key -out server.pem")
