"""A machine with its own network, processes, host name, /etc, /run and /var.

A host has no link to the real network. Its first process reads a pipe from the test, so the kernel ends all of the
host's processes when the test ends, however that happens.
"""

import contextlib
import ctypes
import os
import shlex
import subprocess
from pathlib import Path

import timing

# Where every host sees the binary under test, the certificate authority and the root zone's key.
SHARED = "/run/shared"
NAMESPACES = ["--net", "--mount", "--uts", "--pid"]
BOOT = f"""
mount -t tmpfs -o mode=755 run /run
mkdir /run/etc /run/work {SHARED}
mount --bind "$2" {SHARED}
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work etc /etc
mount -t sysfs sys /sys
mkdir -p lib log spool
mount --bind . /var
hostname "$1"
ip link set lo up
echo booted
exec env --ignore-signal=CHLD cat
"""
# Without an address of its own, a bridge changes it as ports come and go.
ADD_BRIDGE = "link add lan up address 02:00:00:00:00:01 type bridge"
LIBC = ctypes.CDLL(None, use_errno=True)


class Host:
    def __init__(self, name, directory, shared):
        self.name = name
        self.address = None
        # The host's /var.
        self.directory = directory
        self.environment = {"PATH": f"{SHARED}:/usr/sbin:/usr/bin:/sbin:/bin", "SSL_CERT_FILE": f"{SHARED}/ca.pem"}
        self._daemons = []
        directory.mkdir()
        command = ["unshare", *NAMESPACES, "--kill-child", "--mount-proc", "sh", "-ec", BOOT, "boot", name, shared]
        self._init = subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._init.stdout.readline() == b"booted\n", f"cannot create the namespaces of {name}; run as root"
        self.pid = int(subprocess.check_output(["pgrep", "--parent", str(self._init.pid)]))
        self.write("/etc/hosts", "127.0.0.1 localhost\n")

    def run(self, command, input="", check=True, timeout=180):
        """Runs a command line in /var without a shell, and returns the `CompletedProcess`."""
        timeout = timing.limit(timeout)
        result = subprocess.run(
            self._enter(command), env=self.environment, input=input, text=True, capture_output=True, timeout=timeout
        )
        transcript = f"{self.name}# {command}\n{result.stdout}{result.stderr}"
        with open(self.directory / "log/commands.log", "a") as log:
            log.write(transcript)
        assert not check or result.returncode == 0, f"exit code {result.returncode} of {transcript}"
        return result

    def spawn(self, command):
        """Starts a daemon, whose output goes to the host's /var/log/PROGRAM.log."""
        with open(self.directory / f"log/{command.split()[0]}.log", "a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self._daemons.append(subprocess.Popen(self._enter(command), env=self.environment, **streams))

    def ip(self, *commands):
        self.run("ip -batch -", input="\n".join(commands) + "\n")

    def plug(self, device, router, address, gateway):
        """Connects a new device to the router's bridge `lan`. Only the host's first device gets a default route."""
        port = f"port{address.split('.')[-1]}"
        with router.network():
            command = f"ip link add {port} up master lan type veth peer name {device} netns {self.pid}"
            subprocess.run(command.split(), check=True)
        self.ip(f"address add {address}/24 dev {device}", f"link set {device} up")
        if self.address is None:
            self.address = address
            self.ip(f"route add default via {gateway}")

    def path(self, path):
        """The path by which the test reaches a file of the running host."""
        return Path(f"/proc/{self.pid}/root{path}")

    def write(self, path, text):
        file = self.path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        # A symbolic link would lead out of the host.
        file.unlink(missing_ok=True)
        file.write_text(text)

    def log(self, program="everpost"):
        return (self.directory / f"log/{program}.log").read_text(errors="replace")

    @contextlib.contextmanager
    def network(self):
        """Sockets that this thread opens within the block belong to the host, also afterwards."""
        with open("/proc/thread-self/ns/net") as before, open(f"/proc/{self.pid}/ns/net") as own:
            _set_namespace(own)
            try:
                yield
            finally:
                _set_namespace(before)

    def power_off(self):
        """Ends the host for good. Its links go first, so that no peer gets a reset."""
        self.ip("link set group default down")
        self.close()

    def close(self):
        self._init.stdin.close()
        self._init.stdout.close()
        for process in [*self._daemons, self._init]:
            process.wait()

    def _enter(self, command):
        assert self._init.poll() is None, f"{self.name} is off"
        return ["nsenter", "--target", str(self.pid), *NAMESPACES, "env", "--chdir=/var", *shlex.split(command)]


def _set_namespace(file):
    if LIBC.setns(file.fileno(), 0):
        raise RuntimeError(f"cannot enter {file.name}: {os.strerror(ctypes.get_errno())}")
