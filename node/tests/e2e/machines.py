"""A site of machines: each node has a network of its own, with one wire to a switch, and what leads from one to another can be cut.

Linux, as root, with iproute2 and util-linux. The program runs in a network of its own too ([`own_network`]); all of it is gone with it.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import timing
from testsite import DOMAIN, PASSWORD, Site, alive, wait_for

PORTS = {"smtp": 25, "submission": 587, "lmtp": 24, "imap": 143, "pop3": 110}
NET = "10.90.0"
# Nobody has it: what is sent there is lost on the way, as behind a cut.
NOBODY = "02:00:00:00:00:99"


def own_network():
    """Starts the program again in a network of its own, if it is not there yet."""
    if os.environ.get("E2E_OWN_NETWORK"):
        return
    if not shutil.which("unshare") or not shutil.which("ip"):
        print("FAILED  a network of its own takes iproute2 and util-linux")
        sys.exit(1)
    if subprocess.run(["unshare", "--net", "true"], stderr=subprocess.DEVNULL).returncode != 0:
        # Some containers allow none.
        print("skipped: this process may not have a network of its own; root may on most systems")
        sys.exit(0)
    os.environ["E2E_OWN_NETWORK"] = "1"
    os.execvp("unshare", ["unshare", "--net", sys.executable, *sys.argv])


def ip(*arguments):
    subprocess.run(["ip", *map(str, arguments)], check=True)


class Machines(Site):
    """Nodes that were set up one by one, as docs/operations.md says."""

    def __init__(self, binary, nodes=3, users=2):
        self.binary, self.sites = binary, 1
        self.dir = Path(tempfile.mkdtemp(prefix="everpost-e2e-"))
        self.lock = open(self.dir / "lock", "w")
        self.pids, self.networks, self.processes = set(), {}, {}
        self.info = {"nodes": []}
        begin = time.monotonic()
        ip("link", "set", "lo", "up")
        for switch, net in {self.lan(number) for number in range(1, nodes + 1)}:
            # With an address of its own: otherwise it changes with the wires.
            ip("link", "add", switch, "address", "02:00:00:00:00:fe", "type", "bridge")
            ip("address", "add", f"{net}.254/24", "dev", switch)
            ip("link", "set", switch, "up")
        try:
            for number in range(1, nodes + 1):
                self.set_up(number)
            self.everpost("setting", "set", "checks.exempt_networks", "10.0.0.0/8,127.0.0.0/8,198.18.0.0/16")
            self.everpost("domain", "add", DOMAIN)
            for user in range(1, users + 1):
                self.add_user(user)
            wait_for("the voters", self.has_voters, 60, 0.2)
            self.wait_equal()
        except Exception:
            self.show_logs()
            self.stop()
            self.close(False)
            raise
        print(f"        {nodes} machines, {users} users, {self.dir}, ready after {time.monotonic() - begin:.1f} s", flush=True)

    def has_voters(self):
        """A node that has joined is a learner at first. Until it votes, a cut leaves neither side a quorum."""
        groups = [group for group in self.status(1)["groups"] if group["group"] != 0 and group["role"] != "remote"]
        return all(len(group["voters"]) >= min(self.replica_count(1), 3) for group in groups)

    def lan(self, number):
        """The switch of a machine, and how the addresses there begin."""
        return "switch", NET

    def host(self, number):
        return f"{self.lan(number)[1]}.{number}"

    def settings(self, number):
        """What a node's file has besides, from the end of `[listen]` on."""
        return ""

    def found(self, config, *options):
        self.on(1, "cluster", "init", "--config", config, "--name", "mx1", *options)

    def token(self, number):
        return json.loads(self.everpost("--json", "node", "add", f"mx{number}"))["token"]

    def add_user(self, user, *options):
        self.everpost("account", "add", self.user(user), "--password", PASSWORD, *options)

    def set_up(self, number):
        self.wire(number)
        home = self.dir / f"node-{number}"
        config = self.dir / f"node-{number}.toml"
        listen = "".join(f'{service} = "0.0.0.0:{port}"\n' for service, port in PORTS.items())
        listen = listen.replace('lmtp = "0.0.0.0', f'lmtp = "{self.host(number)}')
        config.write_text(
            f'data_dir = "{home}"\nhostname = "mx{number}.{DOMAIN}"\nplain_login = "always"\n\n[listen]\n'
            f'cluster = "0.0.0.0:7433"\ncluster_advertised = "{self.host(number)}:7433"\n{listen}{self.settings(number)}\n'
            "[password]\nmemory_kib = 8\npasses = 1\n"
        )
        services = {service: f"{self.host(number)}:{port}" for service, port in PORTS.items()}
        if number == 1:
            self.found(config)
        else:
            self.on(number, "node", "join", "--token", self.token(number), "--config", config)
        self.info["nodes"].append({"dir": str(home), "pid": 0, **services})
        self.restart(number)

    def wire(self, number):
        """A network, which lives as long as the process in it."""
        holder = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
        self.networks[number] = holder
        own = os.readlink("/proc/self/ns/net")
        wait_for("a network", lambda: os.readlink(f"/proc/{holder.pid}/ns/net") != own, 10)
        ip("link", "add", f"port{number}", "type", "veth", "peer", "name", "eth0", "netns", holder.pid)
        ip("link", "set", f"port{number}", "master", self.lan(number)[0], "up")
        for command in (["link", "set", "lo", "up"], ["address", "add", f"{self.host(number)}/24", "dev", "eth0"], ["link", "set", "eth0", "up"]):
            subprocess.run([*self.inside(number), "ip", *command], check=True)

    def inside(self, number):
        return ["nsenter", "--net", "--target", str(self.networks[number].pid)]

    def on(self, number, *arguments):
        """Runs the program on a machine."""
        command = [*self.inside(number), str(self.binary), *map(str, arguments)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timing.limit(60))
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: exit {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-4000:]}")

    def everpost(self, *arguments, timeout=60, check=True, node=1):
        """Runs the program against a node; its standard output."""
        command = [str(self.binary), "--dir", self.node(node)["dir"], *map(str, arguments)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timing.limit(timeout))
        if check and done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: exit {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-4000:]}")
        return done.stdout if check else (done.returncode, done.stdout, done.stderr)

    def restart(self, number, timeout=60):
        log = open(self.dir / f"node-{number}.log", "ab")
        command = [*self.inside(number), str(self.binary), "run", "--config", str(self.dir / f"node-{number}.toml")]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        log.close()
        self.processes[number] = process
        self.node(number)["pid"] = process.pid
        self.pids.add(process.pid)

        def answers():
            assert process.poll() is None, f"node {number} ended with {process.returncode}"
            return self.everpost("status", check=False, node=number)[0] not in (69, 78)

        wait_for(f"node {number}", answers, timeout, 0.1)

    def kill(self, *numbers):
        for number in numbers:
            self.processes[number].kill()
            self.processes[number].wait(timing.limit(30))

    def cut(self, *sides):
        """Machines reach only those of their own side; the switch reaches all."""
        for side in sides:
            others = [number for other in sides if other is not side for number in other]
            for number in side:
                for other in others:
                    self.neighbour(number, other, "replace", "lladdr", NOBODY, "nud", "permanent")

    def heal(self):
        for number in self.networks:
            for other in self.networks:
                if number != other:
                    self.neighbour(number, other, "delete")

    def neighbour(self, number, other, verb, *more):
        command = [*self.inside(number), "ip", "neighbour", verb, self.host(other), *more, "dev", "eth0"]
        subprocess.run(command, check=verb != "delete", stderr=subprocess.DEVNULL)

    def stop(self):
        for process in self.processes.values():
            if alive(process.pid):
                process.terminate()
        for process in self.processes.values():
            try:
                process.wait(timing.limit(30))
            except subprocess.TimeoutExpired:
                process.kill()
        for holder in self.networks.values():
            holder.kill()
            holder.wait()
