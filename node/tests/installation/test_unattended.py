"""Nodes that found or join a cluster from variables and a secret file."""

import os
import re
import secrets
import shutil
import signal
import subprocess
import time

import pytest
import timing
from harness.cluster import Cluster
from harness.waiting import wait_for
from testsite import DOMAIN, message, run_program

NODES = (1, 2, 3)


class Unattended(Cluster):
    def prepare(self, peers=NODES):
        self.secret = self.dir / "secret"
        self.secret.write_text(secrets.token_hex(32) + "\r\n")
        self.variables = {
            "EVERPOST_BOOTSTRAP__SECRET_FILE": self.secret,
            "EVERPOST_BOOTSTRAP__PEERS": ",".join(map(self.host, peers)),
            "EVERPOST_BOOTSTRAP__PORT": self.cluster_port + 2,
            "EVERPOST_BOOTSTRAP__DOMAIN": DOMAIN,
        }
        for _ in NODES:
            self.configure()

    def data(self, node):
        return self.dir / f"node-{node}"

    def wait_logged(self, node, text):
        wait_for(f"{text!r} from node {node}", lambda: text in self.log(node), 60)

    def stays_empty(self, *nodes):
        time.sleep(3)
        assert not [node for node in nodes if (self.data(node) / "identity").exists() or self.is_dead(node)]

    def lose_volume(self, node):
        self.end(node, signal.SIGKILL)
        shutil.rmtree(self.data(node))
        self.log_path(node).write_text("")

    def wait_whole(self):
        for node in NODES:
            self.wait_for_leaders(node)
        self.wait_clean(timeout=180)
        statuses = [self.status(node) for node in NODES]
        assert sorted(node["name"] for node in statuses[0]["nodes"]) == ["mx1", "mx2", "mx3"]
        [cluster] = {status["cluster"] for status in statuses}
        return cluster


pytestmark = pytest.mark.own_site(kind=Unattended)


def test_founding_waits_for_all_and_a_new_volume_joins(cluster):
    cluster.prepare()
    cluster.start(3)
    cluster.start(1)
    cluster.wait_logged(1, f"{cluster.host(2)}:{cluster.cluster_port + 2}: it does not answer")
    cluster.stays_empty(1, 3)
    cluster.start(2)
    founded = cluster.wait_whole()
    password = re.search(r"Password: +(\S+)", cluster.log(1))[1]
    assert cluster.can_log_in(3, f"admin@{DOMAIN}", password)
    cluster.add_users([1])
    cluster.deliver(2, [1], message("kept"))

    # The founder loses its volume while one peer is away and the other has no quorum.
    cluster.end(2, signal.SIGKILL)
    cluster.end(3, signal.SIGKILL)
    cluster.lose_volume(1)
    cluster.start(1)
    cluster.wait_logged(1, "it does not answer")
    cluster.start(3)
    cluster.stays_empty(1)
    cluster.start(2)
    wait_for("the new node", (cluster.data(1) / "identity").exists, 150, 1)
    assert cluster.wait_whole() == founded
    assert "Password" not in cluster.log(1)
    assert cluster.find_message(1, 1, "kept")
    assert "node 1 (mx1)" in cluster.checks(2, "NODE_REPLACED")[0]
    cluster.expect_exit(2, "node", "confirm-loss", "mx1", node=2, error="use --yes")
    cluster.ask(2, "node", "confirm-loss", "mx1", "--yes")
    assert "NODE_REPLACED" not in cluster.codes(2)


def test_a_volume_that_was_only_unmounted_rejoins_and_merges_its_mail(cluster):
    cluster.prepare()
    for node in NODES:
        cluster.start(node)
    wait_for("the founding", lambda: "Password:" in cluster.log(1), 120, 1)
    cluster.wait_whole()
    cluster.add_users([1])
    cluster.wait_clean()
    former = cluster.status(3)["node"]
    cluster.end(1, signal.SIGKILL)
    cluster.end(2, signal.SIGKILL)
    cluster.wait_status(3, "survivor mode", lambda status: all("alone" in group for group in status["groups"][1:]))
    cluster.deliver(3, [1], message("only here"))
    cluster.end(3, signal.SIGKILL)

    volume = cluster.data(3).rename(cluster.dir / "volume")
    for node in NODES:
        cluster.start(node)
    wait_for("the stand-in", (cluster.data(3) / "identity").exists, 150, 1)
    cluster.wait_whole()
    stand_in = cluster.status(3)["node"]
    assert f"node {former} (mx3)" in cluster.checks(1, "NODE_REPLACED")[0]
    assert not cluster.messages(1, 1)
    assert f"confirm-loss {former}" in cluster.ask(1, "check", check=False)[2]

    cluster.lose_volume(3)
    volume.rename(cluster.data(3))
    cluster.start(3)
    wait_for("the rejoin", lambda: "joined the cluster" in cluster.log(3), 150, 1)
    cluster.wait_whole()
    assert cluster.status(3)["node"] == former
    assert cluster.find_message(1, 1, "only here")
    [alert] = cluster.checks(1, "NODE_REPLACED")
    assert f"node {stand_in} (mx3)" in alert


def test_another_secret_or_list_founds_nothing(cluster):
    cluster.prepare()
    (cluster.dir / "other").write_text(secrets.token_hex(32))
    cluster.start(1)
    cluster.start(3)
    cluster.start(2, EVERPOST_BOOTSTRAP__SECRET_FILE=str(cluster.dir / "other"))
    cluster.wait_logged(1, "it has another secret")
    cluster.end(2, signal.SIGTERM)
    assert cluster.children[2].returncode == 0
    cluster.start(2, EVERPOST_BOOTSTRAP__PEERS=f"{cluster.host(2)},{cluster.host(3)}")
    cluster.wait_logged(1, "it has another list")
    cluster.stays_empty(*NODES)


def test_one_server_is_founded_by_hand_and_grows(cluster):
    cluster.prepare(peers=[1])
    cluster.start(1)
    cluster.wait_logged(1, "everpost cluster init")
    cluster.stays_empty(1)
    cluster.end(1, signal.SIGTERM)
    run_program(
        cluster.binary, "cluster", "init", "--name", "mx1", "--mailbox-groups", 2, "--config", cluster.config(1)
    )
    (cluster.dir / "password").write_text("a password from a file\n")
    cluster.start(1, EVERPOST_BOOTSTRAP__ADMIN_PASSWORD_FILE=str(cluster.dir / "password"))
    cluster.wait_logged(1, "Administrator:")
    assert cluster.can_log_in(1, f"admin@{DOMAIN}", "a password from a file")
    assert "from a file" not in cluster.log(1)
    cluster.start(2, EVERPOST_BOOTSTRAP__NAME="mx1")
    cluster.wait_logged(2, "the name mx1 belongs to the node at")
    cluster.end(2, signal.SIGTERM)
    cluster.start(2)
    cluster.start(3)
    cluster.wait_whole()
    cluster.lose_volume(3)
    cluster.start(3, EVERPOST_BOOTSTRAP__NAME="other")
    cluster.wait_logged(3, "the name mx3 belongs to the node at")
    cluster.stays_empty(3)


def test_wrong_input_is_named_without_a_file(cluster):
    cluster.prepare()
    variables = {"EVERPOST_DATA_DIR": str(cluster.dir), "EVERPOST_LISTEN__CLUSTER": "127.0.0.1:7433"}

    def refusal(user=None, **section):
        section = {f"EVERPOST_BOOTSTRAP__{key.upper()}": str(value) for key, value in section.items()}
        options = {"capture_output": True, "text": True, "timeout": timing.limit(20), "user": user, "check": False}
        result = subprocess.run([cluster.binary, "run"], env=os.environ | variables | section, **options)
        assert result.returncode == 78, result.stderr
        return result.stderr

    (cluster.dir / "short").write_text("secret\n")
    assert "fewer than 32" in refusal(secret_file=cluster.dir / "short")
    assert "cannot read" in refusal(secret_file=cluster.dir / "missing")
    assert "needs bootstrap.secret_file" in refusal(peers="mx1,mx2")
    assert "bootstrap.admin" in refusal(domain=DOMAIN, admin="ann@other.test")
    assert "chown -R 10001" in refusal(user=10001)
