"""`packaging/release` with a podman and a Docker daemon of the test's own. Modules need the marker `own_system`."""

import contextlib
import imaplib
import os
import signal
import smtplib
import subprocess
import tempfile
from pathlib import Path

import timing
from harness.certificates import unverified_context
from harness.guides import ROOT, blocks
from harness.mocks import DnsHandler, UdpServer
from harness.waiting import wait_for
from testsite import Skipped, fetch_all, need, ok, run_program

BASE, BASE_ARCHIVE = "localhost/base:latest", ROOT / "target/base-image/base.tar"
RESOLVER = "192.0.2.53"
# From the files to a message that was sent and read.
FIRST_MAIL_SECONDS = 120
# crun refuses hybrid cgroups. Without `dns_servers`, podman adds public resolvers.
CONTAINERS_CONF = f"""
[containers]
cgroups = "no-conmon"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
dns_servers = ["{RESOLVER}"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
"""


def release(*options, **environment):
    command = [str(it) for it in ("nice", ROOT / "packaging/release", *options)]
    return subprocess.run(command, capture_output=True, text=True, timeout=1200, env={**os.environ, **environment})


def shell(script, folder, **environment):
    return run_program("bash", "-eo", "pipefail", "-c", script, cwd=folder, timeout=600, env=os.environ | environment)


def commands(page, text):
    """The one code block of a page under docs/start that has this text."""
    (found,) = [it for it in blocks(f"start/{page}") if text in it]
    return found


def send(port, recipient, content, source="127.0.0.1"):
    with smtplib.SMTP("127.0.0.1", port, "mx.outside.test", timing.limit(30), (source, 0)) as client:
        client.sendmail("sender@outside.test", [recipient], content)


def read_all(port, user, password):
    """The messages in the inbox and in Junk."""
    with imaplib.IMAP4_SSL("127.0.0.1", port, ssl_context=unverified_context(), timeout=timing.limit(30)) as client:
        ok(client.login(user, password))
        filled = (name for name in ("INBOX", "Junk") if client.select(name)[1] != [b"0"] and client.state == "SELECTED")
        return [content for _ in filled for _, content in fetch_all(client)]


def resolve(name, kind):
    """Only the sender's domain exists, with an A record."""
    if not name.endswith("outside.test"):
        return 3
    return ["192.0.2.25"] if kind == 1 else []


class Engines:
    """podman and dockerd with their storage in a temporary folder, and the DNS server of their containers."""

    def __init__(self, stack):
        need("podman")
        if not BASE_ARCHIVE.exists():
            raise Skipped("there is no base image; run `.ci/need containers`")
        self.stack = stack
        self.dir = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="everpost-engines-")))
        # A relative parent keeps the containers within the limits of the test's own cgroup.
        self.cgroup = self.dir.name
        stack.callback(self._clean_up)
        run_program("mount", "--bind", self.dir, self.dir)
        run_program("ip", "address", "add", RESOLVER, "dev", "lo")
        stack.enter_context(UdpServer(DnsHandler, RESOLVER, 53, resolve=resolve))
        Path("/etc/resolv.conf").unlink()
        Path("/etc/resolv.conf").write_text(f"nameserver {RESOLVER}\n")
        (self.dir / "containers.conf").write_text(CONTAINERS_CONF)
        storage = f'[storage]\ndriver = "overlay"\ngraphroot = "{self.dir}/podman"\nrunroot = "/run/containers"\n'
        (self.dir / "storage.conf").write_text(storage)
        plugins = self.dir / "client/cli-plugins"
        plugins.mkdir(parents=True)
        (self.dir / "client/config.json").write_text("{}")
        (plugins / "docker-compose").symlink_to(ROOT / "target/compose/bin/docker-compose")
        os.environ.update(
            CONTAINERS_CONF=f"{self.dir}/containers.conf",
            CONTAINERS_STORAGE_CONF=f"{self.dir}/storage.conf",
            BUILDAH_ISOLATION="chroot",
            DOCKER_HOST=f"unix://{self.dir}/docker.sock",
            DOCKER_CONFIG=f"{self.dir}/client",
        )
        run_program("nice", "podman", "import", BASE_ARCHIVE, BASE, timeout=600)

    def start_docker(self):
        options = ["--host", os.environ["DOCKER_HOST"], "--data-root", self.dir / "docker", "--dns", RESOLVER]
        options += ["--exec-opt", "native.cgroupdriver=cgroupfs", "--cgroup-parent", self.cgroup]
        with open(self.dir / "dockerd.log", "w") as log:
            daemon = subprocess.Popen([need("dockerd"), *options], stdout=log, stderr=log)
        self.stack.callback(daemon.wait, 120)
        self.stack.callback(daemon.send_signal, signal.SIGTERM)

        def answers():
            assert daemon.poll() is None, (self.dir / "dockerd.log").read_text()[-3000:]
            return subprocess.run(["docker", "version"], capture_output=True).returncode == 0

        wait_for("dockerd", answers, 120, 0.5)

    def release(self, binary, name, *options):
        """Returns the folder with the files."""
        fast = {"GZIP": "-1", "DPKG_DEB_COMPRESSOR_LEVEL": "1"}
        done = release("--binary", binary, "--base", BASE, "--output", self.dir / name, *options, **fast)
        assert done.returncode == 0, done.stderr[-3000:]
        return self.dir / name

    def stripped(self, binary):
        run_program("strip", "-o", self.dir / "everpost", binary)
        return self.dir / "everpost"

    def _clean_up(self):
        subprocess.run(["umount", "--recursive", "--lazy", self.dir])
        ours = ["(", "-name", self.cgroup, "-o", "-path", f"*/{self.cgroup}/*", ")"]
        subprocess.run(["find", "/sys/fs/cgroup", "-depth", "-type", "d", *ours, "-delete"])


@contextlib.contextmanager
def running_engines():
    with contextlib.ExitStack() as stack:
        yield Engines(stack)
