"""The example playbook, run by Ansible over SSH with the Debian package on three machines with systemd."""

import concurrent.futures
import contextlib
import imaplib
import json
import os
import re
import shutil
import smtplib
import subprocess
import tempfile
import threading
from pathlib import Path

import pytest
from harness.messages import message_from
from harness.parameters import Parameters
from harness.site import on_failure
from harness.waiting import wait_for
from machines import ip
from testsite import fetch_all, need, run_program

from installation.debian_hosts import Host
from installation.other_versions import renumber, version_of

PACKAGING = Path(__file__).resolve().parents[3] / "packaging"
ADMIN = "admin@example.org"
PARAMS = Parameters(system=Path("target/debian-system"))  # see need_debian_system


class Office:
    def __init__(self, args, stack):
        self.dir = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="everpost-playbook-")))
        self.binary = self.dir / "stripped"
        run_program("strip", "-o", self.binary, args.binary)
        shutil.copy(PACKAGING / "ansible/inventory.yml", self.dir)
        ip("link", "add", "switch", "address", "02:00:00:00:00:fe", "type", "bridge")
        ip("address", "add", "192.168.1.1/24", "dev", "switch")
        ip("link", "set", "switch", "up")
        run_program("ssh-keygen", "-t", "ed25519", "-N", "", "-f", self.dir / "key")
        system, key = args.system.resolve(), (self.dir / "key.pub").read_text()
        (self.dir / "known_hosts").write_text("* " + (system / "etc/ssh/ssh_host_ed25519_key.pub").read_text())
        hosts = [Host(system, self.dir / f"mx{n}", f"192.168.1.1{n}", key) for n in (1, 2, 3)]
        self.hosts = [stack.enter_context(host.booted()) for host in hosts]
        self.pack(self.binary)

    def pack(self, binary):
        build = [PACKAGING / "build-deb", "--binary", binary, "--output", self.dir]
        environment = {**os.environ, "DPKG_DEB_COMPRESSOR_TYPE": "none"}
        self.package = run_program(*build, timeout=600, env=environment).decode().strip()

    def release(self, step):
        version = renumber(self.binary, self.dir / "everpost", step)
        self.pack(self.dir / "everpost")
        return version

    def play(self, *options, error=None, **variables):
        variables |= {"everpost_package": self.package, "everpost_cluster_options": ["--mailbox-groups", "2"]}
        ssh = f"-F none -i key -o IdentitiesOnly=yes -o UserKnownHostsFile={self.dir}/known_hosts"
        environment = {
            "PATH": "/usr/bin:/bin",
            "LC_ALL": "C.UTF-8",
            "HOME": str(self.dir),
            "ANSIBLE_PIPELINING": "1",
            "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3",
            "ANSIBLE_SSH_ARGS": f"{ssh} -o ControlMaster=auto -o ControlPersist=10",
        }
        command = [need("ansible-playbook"), "-v", "-i", "inventory.yml", PACKAGING / "ansible/everpost.yml"]
        command += ["-e", json.dumps(variables), *options]
        done = subprocess.run(command, cwd=self.dir, env=environment, input="", capture_output=True, text=True)
        output = done.stdout + done.stderr
        assert done.returncode == (2 if error else 0) and (error or "") in output, output[-6000:]
        assert "everpost-join-" not in output
        return output

    def password(self):
        return (self.dir / "admin-password").read_text().strip()

    def running(self, *numbers):
        statuses = (self.hosts[n - 1].run("everpost --json status || true") for n in numbers or (1, 2, 3))
        return [json.loads(status).get("version") for status in statuses]

    def names(self):
        return [node["name"] for node in json.loads(self.hosts[0].run("everpost --json status || true"))["nodes"]]


pytestmark = [pytest.mark.story, pytest.mark.own_network]


@pytest.fixture(scope="module")
def office():
    with contextlib.ExitStack() as machines:
        office = Office(PARAMS, machines)
        journal = "journalctl --no-pager -n 20 -u everpost"
        with on_failure(lambda: print(*(host.run(journal) for host in office.hosts), sep="\n")):
            yield office


def test_new_machines_alone_create_no_cluster(office):
    office.play("--limit", "mx3", error="None of these machines is a node")
    office.hosts[2].run("test ! -e /usr/bin/everpost")


def test_a_machine_that_cannot_join_says_why(office):
    office.hosts[2].run("mkdir /var/lib/everpost && touch /var/lib/everpost/other")
    output = office.play(error="nothing was changed")
    assert office.password() not in output
    assert office.names() == ["mx1", "mx2"]
    office.hosts[2].run("rm -r /var/lib/everpost")


def test_the_next_run_joins_it(office):
    office.play()
    assert office.names() == ["mx1", "mx2", "mx3"]
    assert office.running() == [version_of(office.binary)] * 3
    for host in office.hosts:
        host.run("systemctl is-enabled everpost && systemctl is-active everpost")


def test_a_further_run_changes_nothing(office):
    assert re.findall(r"changed=(\d+)", office.play()) == ["0"] * 3


def submit_until(office, done):
    sent = []
    while not done.wait(3):
        text, errors = message_from(ADMIN, f"update-{len(sent)}"), []
        for host in office.hosts:
            try:
                with smtplib.SMTP_SSL(host.address, local_hostname="client.test", timeout=120) as client:
                    client.login(ADMIN, office.password())
                    client.sendmail(ADMIN, [ADMIN], text)
                break
            except OSError as error:
                errors.append(error)
        assert len(errors) < 2, errors
        sent.append(text.split(b"\r\n\r\n", 1)[1])
    return sent


def test_a_new_package_goes_into_service_while_mail_flows(office):
    version, done = office.release(1), threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(submit_until, office, done)
        try:
            office.play()
        finally:
            done.set()
    assert office.running() == [version] * 3

    def stored():
        with imaplib.IMAP4_SSL(office.hosts[2].address, timeout=120) as client:
            client.login(ADMIN, office.password())
            client.select()
            texts = [text for _, text in fetch_all(client)]
        return all(any(text.endswith(sent) for text in texts) for sent in load.result())

    assert len(load.result()) >= 3
    wait_for("every acknowledged message", stored, 60, 1)


def test_the_updated_service_has_gained_no_privilege(office):
    for host in office.hosts:
        assert host.run("systemctl show --value -p NRestarts -p ActiveState everpost").split() == ["0", "active"]
        status = host.run("cat /proc/$(systemctl show --value -p MainPID everpost)/status")
        for line in f"Uid:\t{host.run('id -u everpost')}\t", "CapEff:\t0000000000000400", "NoNewPrivs:\t1":
            assert line in status, status
        host.run("runuser -u everpost -- test ! -w /usr/bin/everpost")


def test_a_node_that_does_not_return_stops_the_update_and_is_rolled_back(office):
    before, package, second = office.running(), office.package, office.hosts[1]
    office.release(2)
    # The port is sshd's, which only a real start finds out.
    second.run("sed -i.good 's/^pop3s = .*/pop3s = 22/' /etc/everpost/everpost.toml")
    office.play(error="node 2 has not restarted", everpost_restart_options=["--timeout", "45s"])
    assert office.running(1, 3) == before[:2]
    office.package = package
    office.play("--skip-tags", "restart", everpost_allow_downgrade=True)
    second.run("mv /etc/everpost/everpost.toml.good /etc/everpost/everpost.toml && systemctl restart everpost")
    assert office.running() == before
