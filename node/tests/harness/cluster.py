"""A cluster that is set up node by node, in which each node can run a different binary and a shifted clock.

Every node has a loopback address of its own, so any number of nodes fits into one locked port range.
"""

import contextlib
import json
import os
import re
import signal
import tempfile
from pathlib import Path

from load import fetch_flags
from outside import NameServer, Sink
from testsite import DOMAIN, PASSWORD, fetch_all, free_base, ok, run_program

from .certificates import unverified_context
from .site import Site
from .waiting import NotYet, wait_for

FIXTURES = Path(__file__).resolve().parents[2] / "fixtures" / "v1"
PORTS = {"smtp": 25, "submission": 587, "lmtp": 24, "imap": 143, "pop3": 110, "metrics": 80}
# The mail servers of the outside: `world.test` accepts mail, `busy.test` defers it.
WORLD, BUSY = "127.0.6.101", "127.0.6.102"


class Cluster(Site):
    """Nodes that are child processes, with a DNS server and two mail servers. It starts without nodes.

    A node gets the `variables` of the moment at which it starts, and the `top_level_keys` of when it is added.
    """

    def __init__(self, binary, hosts="127.0.6.{}", listeners=()):
        """`hosts` is the pattern of the nodes' addresses. `listeners` adds to `PORTS`."""
        self.binary, self.sites, self.hosts, self.listeners = binary, 1, hosts, PORTS | dict(listeners)
        self.dir = Path(tempfile.mkdtemp(prefix="everpost-e2e-"))
        self.outside = self.dir / "outside"
        self.outside.mkdir()
        # smtp-sink does not run as root.
        self.dir.chmod(0o755)
        self.lock, self.base = free_base(1)
        self.cluster_port = self.base + 1433
        self.pids, self.children, self.info = set(), {}, {"nodes": []}
        self.variables, self.top_level_keys = {}, ""
        self.servers = contextlib.ExitStack()

    def start_outside(self):
        zone = ["world MX 10 mx.world", f"mx.world A {WORLD}", "busy MX 10 mx.busy", f"mx.busy A {BUSY}"]
        self.servers.enter_context(NameServer(self, zone))
        self.world = self.servers.enter_context(Sink(self, WORLD))
        self.busy = self.servers.enter_context(Sink(self, BUSY, "-r", "RCPT"))

    def stop_deferring(self):
        """Makes `busy.test` accept mail."""
        self.busy.stop()
        self.busy = self.servers.enter_context(Sink(self, BUSY))

    def host(self, number):
        return self.hosts.format(number)

    def configure(self, extra=""):
        """Writes the configuration file of one more node, with `extra` at its end, and returns the node's number."""
        number = self.count + 1
        data_dir = self.dir / f"node-{number}"
        services = {name: f"{self.host(number)}:{self.base + 1000 + port}" for name, port in self.listeners.items()}
        listen = "".join(f'{name} = "{address}"\n' for name, address in services.items())
        self.config(number).write_text(
            f'{self.top_level_keys}data_dir = "{data_dir}"\nhostname = "mx{number}.{DOMAIN}"\n'
            f'[listen]\ncluster = "{self.host(number)}:{self.cluster_port}"\n{listen}'
            f'[relay]\ndns = ["127.0.0.1:{self.dns_port}"]\nport = {self.relay_port}\nallow_private = true\n'
            f"[password]\nmemory_kib = 64\npasses = 1\n{extra}"
        )
        self.info["nodes"].append({"dir": str(data_dir), "pid": 0, **services})
        return number

    def add_node(self, site="site-1", mailbox_groups=2, extra=""):
        """Bootstraps the cluster or joins it, and starts the node."""
        number = self.configure(extra)
        if number == 1:
            command = ["cluster", "init", "--name", "mx1", "--site", site, "--mailbox-groups", mailbox_groups]
        else:
            command = ["node", "join", "--token", self.json("site", "token", site, f"mx{number}")["token"]]
        run_program(self.binary, *command, "--config", self.config(number), env={**os.environ, **self.environment()})
        self.start(number)
        self.wait_for_leaders(number)
        if number == 1:
            # A released binary may not know this setting.
            self.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8", check=False)

    def add_nodes(self, count):
        for _ in range(count):
            self.add_node()

    def add_domain(self, users, *options):
        """Adds `DOMAIN` with its first users."""
        self.everpost("domain", "add", DOMAIN)
        self.add_users(users, *options)

    def add_users(self, users, *options):
        for user in users:
            self.everpost("account", "add", self.user(user), "--password", PASSWORD, *options)

    def everpost(self, *arguments, timeout=60, check=True, node=1):
        return self.ask(node, *arguments, timeout=timeout, check=check)

    def tls_context(self):
        """The nodes' certificates are self-signed."""
        return unverified_context()

    def read_mail(self, node, address, password):
        with self.login(node, address, password) as client:
            return read_account(client)

    def wait_status(self, number, what, condition):
        """Waits until the status of a node meets the condition."""

        def met():
            assert not self.is_dead(number), f"node {number} exited with {self.children[number].poll()}"
            return condition(self.status(number))

        wait_for(f"{what} on node {number}", met, 60, 0.2, ignore=[RuntimeError])

    def wait_for_leaders(self, number):
        def led(status):
            return status["groups"] and all(group["leader"] for group in status["groups"])

        self.wait_status(number, "a leader of every group", led)

    def wait_clean(self, node=1, timeout=60):
        """Waits until `everpost check` exits with 0 and every mailbox group survives the loss of a node."""

        def clean():
            code, out, error = self.ask(node, "--json", "check", check=False)
            if code != 0 or not all(group["bears_losses"] for group in json.loads(out)["groups"][1:]):
                raise NotYet(f"exit {code}\n{out}{error}")
            return True

        wait_for(f"a clean check on node {node}", clean, timeout, 0.5)

    def stop(self):
        for number in self.children:
            self.end(number, signal.SIGKILL)
        self.servers.close()


def read_account(client, only_selectable=False):
    """Everything that an IMAP client sees of an account, as JSON values."""
    subscribed = {line.decode().split(' "/" ')[1] for line in ok(client.lsub()) if line}
    mailboxes = {}
    for line in ok(client.list()):
        if only_selectable and re.search(rb"(?i)\\(Noselect|NonExistent)", line):
            continue
        name = line.decode().split(' "/" ')[1]
        count = int(ok(client.select(name, readonly=True))[0])
        mailbox = {key.lower(): int(client.response(key)[1][0]) for key in ("UIDVALIDITY", "UIDNEXT")}
        mailbox |= {"subscribed": name in subscribed, "messages": {}}
        flags = fetch_flags(client) if count else {}
        for uid, text in fetch_all(client) if count else []:
            date = re.search(rb'INTERNALDATE "([^"]*)"', ok(client.uid("FETCH", str(uid), "(INTERNALDATE)"))[0])[1]
            mailbox["messages"][str(uid)] = {"flags": sorted(flags[uid]), "date": date.decode(), "text": text.decode()}
        mailboxes[name.strip('"')] = mailbox
    return mailboxes


def read_queue(cluster, node=1):
    """The queue entries by id, without what a delivery attempt changes."""
    kept = ("group", "blob", "from", "destination", "size", "created", "expires")
    return {
        entry["id"]: {
            **{key: entry[key] for key in kept},
            "recipients": [recipient["address"] for recipient in entry["recipients"]],
            "held": entry["state"] == "held",
        }
        for entry in cluster.json("queue", "list", "--limit", 1000, node=node)["entries"]
    }


def assert_same(found, expected, where):
    """Compares JSON values and names the first path at which they differ."""
    if isinstance(found, dict) and isinstance(expected, dict):
        assert found.keys() == expected.keys(), f"{where}: {sorted(found)}, expected {sorted(expected)}"
        for key in expected:
            assert_same(found[key], expected[key], f"{where}/{key}")
    else:
        assert found == expected, f"{where}: {found!r}, expected {expected!r}"
