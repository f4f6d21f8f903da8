"""The world outside of a site, on loopback: a DNS server (BIND), Postfix, smtp-sink, and certificates for them.

Every mail server has an address of its own in 127.0.0.0/8, and all have the same port, which the site uses in place of 25. The programs
run from directories of the test; what the machine itself may have of them is not touched.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import smtplib
import socket
import socketserver
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import timing
from submit import send
from testsite import DOMAIN, PASSWORD, Site, Skipped, alive, need, run_program, wait_for

# Beside the ports of `testsite.SERVICES`, below those of the first node.
RELAY_PORT, DNS_PORT, POLICY_PORT = 26, 53, 54


class OutsideSite(Site):
    """A site that knows the world outside: its DNS server, its port for mail, and its certificate authority."""

    def __init__(self, binary, settings=None, **options):
        """`settings` are more of the nodes' own, as environment variables."""
        self.outside = Path(tempfile.mkdtemp(prefix="everpost-outside-"))
        # Postfix's own user has to get through.
        self.outside.chmod(0o755)
        self.settings = settings or {}
        self.authority = Authority(self.outside / "ca")
        super().__init__(binary, **options)

    def environment(self):
        return {
            "EVERPOST_RELAY__DNS": f'["127.0.0.1:{self.dns_port}"]',
            "EVERPOST_RELAY__PORT": str(self.relay_port),
            "EVERPOST_RELAY__ALLOW_PRIVATE": "true",
            "EVERPOST_RELAY__CA": str(self.authority.certificate),
            **self.settings,
        }

    @property
    def relay_port(self):
        return self.base + RELAY_PORT

    @property
    def dns_port(self):
        return self.base + DNS_PORT

    def submit(self, user, recipients, text, node=1, mail=(), rcpt=()):
        """Hands a message over as a mail program does, with what MAIL and RCPT say besides."""
        with contextlib.closing(self.smtp(node, "submission")) as client:
            client.starttls()
            client.login(self.user(user), PASSWORD)
            send(client, self.user(user), recipients, text, ["BODY=8BITMIME", *mail], rcpt)
            client.quit()

    def queue(self, recipient=None):
        """The entries that wait, of all or of one recipient; at most a thousand."""
        filters = ["--recipient", recipient] if recipient else []
        return json.loads(self.everpost("--json", "queue", "list", "--limit", 1000, *filters))["entries"]

    def queued(self):
        """How many entries wait."""
        return json.loads(self.everpost("--json", "queue", "list", "--limit", 1))["total"]

    def retry_queue(self):
        """Everything that waits is tried now. Each entry is a change of its group."""
        self.everpost("queue", "retry", "--all", timeout=60 + self.queued() / 100)

    def close(self, keep):
        super().close(keep)
        if keep:
            print(f"        kept: {self.outside}")
        else:
            shutil.rmtree(self.outside, ignore_errors=True)


class Authority:
    """A certificate authority of the outside."""

    def __init__(self, directory):
        self.dir = directory
        self.dir.mkdir()
        self.certificate, self.key = self.dir / "ca.pem", self.dir / "ca.key"
        new = [*"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30".split(), "-subj", "/CN=Outside"]
        run_program(need("openssl"), *new, "-keyout", self.key, "-out", self.certificate)

    def issue(self, name, *aliases):
        """A certificate for a host; the paths of its chain and its key."""
        certificate, key, request = (self.dir / f"{name}.{kind}" for kind in ("pem", "key", "csr"))
        new = [*"req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes".split(), "-subj", f"/CN={name}"]
        run_program("openssl", *new, "-addext", "subjectAltName=DNS:" + ",DNS:".join([name, *aliases]), "-keyout", key, "-out", request)
        sign = [*"x509 -req -days 30 -copy_extensions copy".split(), "-CA", self.certificate, "-CAkey", self.key]
        run_program("openssl", *sign, "-in", request, "-out", certificate)
        return certificate, key


class Program:
    """A server that runs in the foreground, as a child of the test."""

    def __init__(self, command, log):
        self.log = log
        with open(log, "ab") as file:
            self.child = subprocess.Popen([str(part) for part in command], stdin=subprocess.DEVNULL, stdout=file, stderr=file)

    def stop(self):
        if self.child.poll() is None:
            self.child.terminate()
            try:
                self.child.wait(10)
            except subprocess.TimeoutExpired:
                self.child.kill()
                self.child.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


class NameServer(Program):
    """BIND with the zone `test`. `broken.test` gives SERVFAIL, `silent.test` never gets an answer."""

    def __init__(self, site, records, names=None, zones=None, address="127.0.0.1"):
        """`records` are lines of the zone, with names relative to `test`; `names` are those of addresses in 192.0.2.0/24 (PTR)."""
        named = need("named")
        here = site.outside / "dns"
        here.mkdir()
        head = "$TTL 1\n@ SOA ns.test. admin.test. 1 3600 600 86400 1\n@ NS ns.test.\n"
        # The policy below comes into force a moment after the first answers, by which `silent.test` must not be a name that does not exist:
        # its mail would bounce. Nobody listens where it points to.
        (here / "test.zone").write_text(f"{head}ns A 127.0.0.1\n*.silent A 127.0.0.1\n" + "".join(f"{record}\n" for record in records))
        pointers = [f"{address.split('.')[-1]} PTR {name}.\n" for address, name in (names or {}).items()]
        (here / "names.zone").write_text(head + "".join(pointers))
        (here / "drop.zone").write_text(f"{head}silent.test CNAME rpz-drop.\n*.silent.test CNAME rpz-drop.\n")
        others = ""
        for name, lines in (zones or {}).items():
            (here / f"{name}.zone").write_text(head + "".join(f"{line}\n" for line in lines))
            others += f'zone "{name}" {{ type primary; file "{name}.zone"; }};\n'
        (here / "named.conf").write_text(
            f'options {{ directory "{here}"; pid-file none; session-keyfile "session.key"; recursion no; dnssec-validation no;\n'
            f"  listen-on port {site.dns_port} {{ {address}; }}; listen-on-v6 {{ none; }}; notify no; querylog no;\n"
            '  response-policy { zone "drop.rpz"; } recursive-only no qname-wait-recurse no; };\n'
            f"controls {{ }};\n{others}"
            'zone "test" { type primary; file "test.zone"; };\n'
            'zone "2.0.192.in-addr.arpa" { type primary; file "names.zone"; };\n'
            # Without its file a zone does not load, and every question for it fails.
            'zone "broken.test" { type primary; file "missing.zone"; };\n'
            'zone "drop.rpz" { type primary; file "drop.zone"; allow-query { none; }; };\n'
        )
        super().__init__([named, "-g", "-n", "1", "-c", here / "named.conf"], here / "named.log")
        wait_for("the DNS server", self.is_running, 20)

    def is_running(self):
        text = self.log.read_text(errors="replace")
        assert self.child.poll() is None and "zone test/IN: not loaded" not in text, text[-3000:]
        return "running\n" in text and "rpz: drop.rpz: reload done" in text


class Sink(Program):
    """smtp-sink, which keeps what it takes in one file."""

    def __init__(self, site, address, *options, dump=True, backlog=200):
        here = site.outside / f"sink-{address}"
        here.mkdir(exist_ok=True)
        self.file = here / "taken"
        if os.geteuid() == 0:
            shutil.chown(here, "nobody")
            options = ("-u", "nobody", *options)
        if dump:
            options = (*options, "-D", self.file)
        super().__init__([need("smtp-sink"), *options, f"{address}:{site.relay_port}", backlog], here / "log")
        wait_for(f"smtp-sink at {address}", lambda: self.is_listening(address, site.relay_port), 10)

    def is_listening(self, address, port):
        assert self.child.poll() is None, self.log.read_text()
        return listens(address, port)

    def transactions(self):
        """What was taken: for each transaction its recipients and its text."""
        found = []
        if not self.file.exists():
            return found
        for text in re.split(rb"(?m)^X-Client-Addr: ", self.file.read_bytes())[1:]:
            found.append((re.findall(rb"(?m)^X-Rcpt-Args: <([^>\n]*)>", text.split(b"\nReceived: ", 1)[0]), text))
        return found


def listens(address, port):
    """Whether somebody listens there, without a connection that the server would see."""
    wanted = "{:08X}:{:04X}".format(int.from_bytes(socket.inet_aton(address), "little"), port)
    return any(line.split()[1:4:2] == [wanted, "0A"] for line in Path("/proc/net/tcp").read_text().splitlines()[1:])


class MuteHost:
    """A host where one can connect, and nobody says a word."""

    BACKLOG = 1000

    def __init__(self, site, address):
        self.sockets = [socket.socket()]
        self.address = (address, site.relay_port)
        self.sockets[0].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.sockets[0].bind(self.address)
        self.sockets[0].listen(self.BACKLOG)

    def stop(self):
        for each in self.sockets:
            each.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


class DeafHost(MuteHost):
    """A host that answers no attempt to connect: the queue of its listener is full, and the kernel lets further ones wait."""

    BACKLOG = 0

    def __init__(self, site, address):
        super().__init__(site, address)
        for _ in range(2):
            self.sockets.append(socket.socket())
            self.sockets[-1].setblocking(False)
            self.sockets[-1].connect_ex(self.address)


class Babbler(MuteHost):
    """A host whose greeting has no end."""

    def __init__(self, site, address):
        super().__init__(site, address)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.sockets[0].accept()
                threading.Thread(target=self.talk, args=(client,), daemon=True).start()

    @staticmethod
    def talk(client):
        with contextlib.suppress(OSError), client:
            while True:
                client.sendall(b"220-There is more to say about this server.\r\n" * 100)

    def stop(self):
        # Closing alone does not wake the thread that waits for a client.
        with contextlib.suppress(OSError):
            self.sockets[0].shutdown(socket.SHUT_RDWR)
        super().stop()


MAIN_CF = """
compatibility_level = 3.6
queue_directory = {here}/queue
data_directory = {here}/data
command_directory = /usr/sbin
daemon_directory = /usr/lib/postfix/sbin
maillog_file_prefixes = {here}
maillog_file = {here}/mail.log
inet_interfaces = loopback-only
inet_protocols = ipv4
myhostname = {name}
mydestination =
mynetworks =
alias_maps =
local_recipient_maps =
virtual_mailbox_domains = {domains}
virtual_mailbox_base = {here}/mail
virtual_mailbox_maps = inline:{{ {users} }}
virtual_uid_maps = static:{uid}
virtual_gid_maps = static:{gid}
transport_maps = inline:{{ {routes} }}
smtpd_tls_chain_files = {key}, {certificate}
smtpd_tls_security_level = may
smtpd_tls_received_header = yes
smtp_tls_security_level = may
smtp_tls_loglevel = 1
smtpd_tls_loglevel = 1
smtputf8_enable = yes
smtpd_delay_reject = no
smtpd_relay_restrictions = reject_unauth_destination
smtpd_peername_lookup = no
disable_dns_lookups = yes
minimal_backoff_time = 5s
maximal_backoff_time = 10s
queue_run_delay = 5s
"""

MASTER_CF = """
pickup unix n - n 60 1 pickup
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
verify unix - - n - 1 verify
flush unix n - n 1000? 0 flush
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
plain unix - - n - - smtp -o smtp_tls_security_level=none
gone unix - n n - - pipe user=nobody argv=/bin/sh -c {exit 67}
error unix - - n - - error
retry unix - - n - - error
discard unix - - n - - discard
virtual unix - n n - - virtual
anvil unix - - n - 1 anvil
scache unix - - n - 1 scache
postlog unix-dgram n - n - 1 postlogd
"""


class Postfix:
    """Debian's Postfix, from a directory of the test. Its users have a Maildir each, for their addresses in all its domains."""

    def __init__(self, site, name, domains, address, users, listeners=(), routes=None, submission=None, settings=None):
        """`listeners` are (address, settings) beside the first one; `submission` is the one that relays for its users, `routes` are ways
        to other recipients than by the site's first node."""
        if os.geteuid() != 0:
            raise Skipped("Postfix needs root")
        self.program = need("postfix")
        self.here = site.outside / name
        self.port, self.submission = site.relay_port, submission
        for directory in ("etc", "queue", "data", "mail"):
            (self.here / directory).mkdir(parents=True)
        shutil.chown(self.here / "data", "postfix")
        shutil.chown(self.here / "mail", "nobody", "nogroup")
        nobody = os.stat(self.here / "mail")
        certificate, key = site.authority.issue(name)
        routes = {DOMAIN: "smtp:[{}]:{}".format(*site.address(1, "smtp")), **(routes or {})}
        mailboxes = {f"{user}@{domain}": f"{user}/" for user in users for domain in domains}
        values = {
            "here": self.here, "name": name, "domains": " ".join(domains), "uid": nobody.st_uid, "gid": nobody.st_gid, "key": key,
            "certificate": certificate, "routes": inline(routes), "users": inline(mailboxes),
        }
        more = "".join(f"{key} = {value}\n" for key, value in (settings or {}).items())
        # Each daemon warns about a repeated key, and Postfix can hang if that fills its log socket during the start.
        defaults = [line for line in MAIN_CF.format(**values).splitlines(True) if line.split(" =")[0] not in (settings or {})]
        (self.here / "etc" / "main.cf").write_text("".join(defaults) + more)
        services = [(address, {}), *listeners]
        lines = [
            f"{where}:{self.port} inet n - n - - smtpd" + "".join(f"\n  -o {{ {key} = {value} }}" for key, value in options.items())
            for where, options in services
        ]
        (self.here / "etc" / "master.cf").write_text("\n".join(lines) + MASTER_CF)
        self.run("start")
        wait_for("Postfix", lambda: all(listens(where, self.port) for where, _ in services), 20)

    def submit(self, sender, recipients, text):
        """Hands a message over as one of its users does."""
        with contextlib.closing(smtplib.SMTP(self.submission, self.port, timeout=timing.limit(30))) as client:
            refused = client.sendmail(sender, recipients, text, ["BODY=8BITMIME"])
            assert not refused, refused
            client.quit()

    def run(self, command):
        run_program(self.program, "-c", self.here / "etc", command)

    def log(self):
        path = self.here / "mail.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def mail(self, user):
        """The messages of a user, with CRLF."""
        new = self.here / "mail" / user / "new"
        return [path.read_bytes().replace(b"\n", b"\r\n") for path in sorted(new.iterdir())] if new.is_dir() else []

    def delivered(self):
        """How many messages its users have."""
        return sum(len(os.listdir(new)) for new in (self.here / "mail").glob("*/new"))

    def stop(self):
        master = self.here / "queue" / "pid" / "master.pid"
        pid = int(master.read_text()) if master.exists() else None
        with contextlib.suppress(AssertionError):
            self.run("stop")
        if pid and alive(pid):
            with contextlib.suppress(TimeoutError):
                wait_for("the end of Postfix", lambda: not alive(pid), 10)
            if alive(pid):
                os.kill(pid, signal.SIGKILL)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


def inline(table):
    """The entries of an inline table of Postfix."""
    return " ".join(f"{{ {name} = {value} }}" for name, value in table.items())


class Greylist:
    """A policy service for Postfix (SMTPD_POLICY_README) that defers each pair of sender and recipient until it has tried before."""

    def __init__(self, site, again_after=1.0):
        first_seen = self.first_seen = {}

        class Handler(socketserver.StreamRequestHandler):
            def handle(self):
                while True:
                    asked = {}
                    while (line := self.rfile.readline()) not in (b"\n", b""):
                        name, _, value = line.decode(errors="replace").rstrip("\n").partition("=")
                        asked[name] = value
                    if not asked:
                        return
                    now = time.monotonic()
                    first = first_seen.setdefault((asked["sender"], asked["recipient"]), now)
                    answer = "dunno" if now - first > again_after else "450 4.2.0 Greylisted, please try again later"
                    self.wfile.write(f"action={answer}\n\n".encode())

        class Server(socketserver.ThreadingTCPServer):
            allow_reuse_address = daemon_threads = True

        self.address = f"inet:127.0.0.1:{site.base + POLICY_PORT}"
        self.server = Server(("127.0.0.1", site.base + POLICY_PORT), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()
