"""The image of `packaging/release` under Docker Compose and podman, with the commands of the manual. Needs root."""

import contextlib
import itertools
import json
import re
import shutil
import smtplib
import subprocess
import time
from urllib.parse import urlsplit

import pytest
import timing
from harness.guides import ROOT
from harness.mocks import HttpHandler, TcpServer
from harness.parameters import Parameters
from harness.waiting import in_background, wait_for, wait_for_network
from harness.webclient import WebClient
from testsite import message, run_program

from installation.other_versions import renumber, version_of
from installation.release_files import FIRST_MAIL_SECONDS, commands, read_all, running_engines, send, shell

pytestmark = pytest.mark.own_system
PARAMS = Parameters()
PAGE, ADMIN, NODES = "containers", "admin@example.test", (1, 2, 3)


class Project:
    """The folder of a Compose file."""

    def __init__(self, folder):
        self.folder = folder

    def run(self, script, **environment):
        return shell(script, self.folder, **environment).decode()

    def follow(self, text, **environment):
        return self.run(commands(PAGE, text), **environment)

    def remove(self):
        print(self.run("docker compose ps --all; docker compose logs --timestamps --tail 60"))
        self.run("docker compose down --volumes --timeout 0")


class Trial(Project):
    password = None

    def __init__(self, folder):
        super().__init__(folder)
        self.acknowledged, self.numbers = [], itertools.count()

    def json(self, node, command):
        return json.loads(self.run(f"docker compose exec -T mx{node} everpost --json {command}"))

    def wait_until_whole(self):
        def is_whole():
            self.run("docker compose exec -T mx3 everpost check")
            return [it["state"] != "unreachable" for it in self.json(3, "status")["nodes"]] == [True] * 3

        wait_for("three nodes that agree", is_whole, 240, 2, [AssertionError])

    def keep_sending(self, done):
        while not done.wait(0.3):
            number = next(self.numbers)
            content = message(f"trial-{number}")
            with contextlib.suppress(OSError, smtplib.SMTPException):
                send(11025 + 1000 * (number % 3), ADMIN, content)
                self.acknowledged.append(content)

    def wait_for_more_mail(self):
        count = len(self.acknowledged) + 5
        wait_for("five more acknowledged messages", lambda: len(self.acknowledged) >= count, 180)

    def check_nothing_is_lost(self):
        def has_all(node):
            stored = read_all(10993 + 1000 * node, ADMIN, self.password)
            return all(any(it.endswith(sent) for it in stored) for sent in self.acknowledged)

        for node in NODES:
            wait_for_network(f"all acknowledged mail on mx{node}", lambda node=node: has_all(node), 120, 2)


@pytest.fixture(scope="module")
def engines(surroundings):
    with running_engines() as engines:
        engines.binary = engines.stripped(PARAMS.binary)
        engines.files = engines.release(engines.binary, "files", "--only", "image")
        engines.image = f"localhost/everpost:{version_of(engines.binary)}"
        engines.start_docker()
        yield engines


@pytest.fixture(scope="module")
def trial(engines):
    trial = Trial(engines.files)
    yield trial
    trial.remove()


@pytest.fixture
def cleanup():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.mark.story
def test_the_first_mail_takes_two_minutes_at_most(trial, record_property):
    start = time.monotonic()
    trial.follow("docker load")
    shown = trial.follow("Is anybody there?")
    seconds = time.monotonic() - start
    record_property("seconds from the archive to the first mail", round(seconds))
    assert "Is anybody there?" in shown
    assert seconds < timing.limit(FIRST_MAIL_SECONDS)
    trial.password = trial.run("docker compose exec -T mx2 cat /run/secrets/admin-password").strip()
    assert len(trial.password) == 40


@pytest.mark.story
def test_the_console_and_the_webmail_answer_on_loopback_only(trial):
    link = urlsplit(re.search(r"https://\S+", trial.follow("compose logs mx1"))[0])
    assert link.netloc == "localhost:11443"
    path = link.geturl().removeprefix("https://localhost:11443")
    WebClient(link.port).use_link(path, "correct horse battery").expect(200, "example.test")
    reset = re.search(r"`(docker compose exec mx1 .* reset .*)`", (ROOT / f"docs/start/{PAGE}.md").read_text())[1]
    webmail = WebClient(12444)
    webmail.log_in(ADMIN, trial.password, "/account").expect(200, ADMIN)
    assert "<script" in webmail.get("/").expect().html
    ports = trial.run("docker compose ps --quiet | xargs -n 1 docker port").splitlines()
    assert ports and all("-> 127.0.0.1:" in it for it in ports), ports
    assert "https://" in trial.run(reset.replace("exec", "exec -T"))


@pytest.mark.story
def test_two_containers_are_killed_and_the_founder_loses_its_volume(trial, record_property):
    trial.wait_until_whole()
    before = {it["name"]: it["node"] for it in trial.json(3, "status")["nodes"]}
    with in_background(trial.keep_sending):
        trial.wait_for_more_mail()
        trial.run("docker compose kill mx1 mx2")
        trial.wait_for_more_mail()
        trial.run("docker compose rm --force mx1 && docker volume rm everpost-trial_mx1")
        # The empty node returns first, while the others have no quorum.
        trial.run("docker compose up --detach mx1")
        wait_for("mx1 to wait", lambda: "this node waits" in trial.run("docker compose logs mx1"), 60, 1)
        trial.run("docker compose up --detach --wait")
        trial.wait_for_more_mail()
    trial.wait_until_whole()
    after = {it["name"]: it["node"] for it in trial.json(1, "status")["nodes"]}
    assert after.pop("mx1") != before.pop("mx1") and after == before
    trial.check_nothing_is_lost()
    record_property("acknowledged messages", len(trial.acknowledged))


@pytest.mark.story
def test_the_image_changes_node_by_node(engines, trial, record_property):
    version = renumber(engines.binary, engines.dir / "newer", 1)
    files = engines.release(engines.dir / "newer", "newer-files", "--only", "image")
    trial.run(f"docker load --input {files}/*.image.tar.gz")
    with in_background(trial.keep_sending):
        for node in NODES:
            trial.run(f"docker compose up --detach --wait --no-deps mx{node}", IMAGE=f"localhost/everpost:{version}")
            trial.wait_for_more_mail()
            trial.wait_until_whole()
    for node in NODES:
        assert version in trial.run(f"docker compose exec -T mx{node} everpost --version")
    trial.check_nothing_is_lost()
    record_property("acknowledged messages", len(trial.acknowledged))
    trial.follow("down --volumes")
    assert trial.run("docker volume ls --quiet") == ""


def test_a_real_node_sees_the_address_of_the_sender(engines, cleanup):
    node = Project(engines.dir / "node")
    shutil.copytree(ROOT / "packaging/compose/node", node.folder, ignore=shutil.ignore_patterns(".env", "secrets"))
    node.run(f"docker load --input {engines.files}/*.image.tar.gz")
    node.follow("cp example.env")
    cleanup.callback(node.remove)
    node.run("sed -i /PEERS/d .env && ip address add 192.168.1.11 dev lo && ip address add 192.0.2.25 dev lo")
    node.follow("compose run --rm everpost")
    printed = wait_for("the password", lambda: re.search(r"Password: +(\S+)", node.run("docker compose logs")), 60, 1)
    assert "mx1" in node.follow("everpost everpost status")
    content = message("from-outside")
    send(25, "admin@example.org", content, source="192.0.2.25")
    (stored,) = wait_for_network("the message", lambda: read_all(993, "admin@example.org", printed[1]))
    assert stored.endswith(content) and b"[192.0.2.25]" in stored
    process = node.run("docker compose exec -T everpost cat /proc/1/status")
    assert "Uid:\t10001\t10001" in process and "CapPrm:\t0000000000000400" in process
    private = {it for it in node.run("ss -Hltn").split() if it.endswith((":7434", ":9080"))}
    assert private == {"127.0.0.1:7434", "127.0.0.1:9080"}

    node.run(commands(PAGE, "compose.override.yaml").replace("/srv/backup", str(engines.dir / "backup")))
    node.follow("key generate /keys/backup.key")
    node.follow("job start backup")
    snapshots = engines.dir / "backup/mail/snapshots"
    wait_for("the backup", lambda: list(snapshots.glob("*")), 120, 1)


def test_the_image_runs_under_podman(engines, cleanup):
    folder = Project(engines.files)
    folder.run(f"podman rmi --force {engines.image} localhost/everpost:latest")
    cleanup.callback(folder.run, "podman logs --tail 60 everpost >&2; podman rm --force --time 0 everpost")
    script = commands(PAGE, "podman load").replace("podman run", f"podman run --cgroup-parent {engines.cgroup}")
    folder.run(script)
    # Without systemd, nothing runs the check by itself.
    healthy = ["podman", "healthcheck", "run", "everpost"]
    wait_for("the health check", lambda: subprocess.run(healthy, capture_output=True).returncode == 0, 120, 1)
    printed = wait_for(
        "the password", lambda: re.search(r"Password: +(\S+)", folder.run("podman logs everpost")), 60, 1
    )
    content = message("podman")
    send(2525, "admin@example.org", content)
    (stored,) = wait_for_network("the message", lambda: read_all(9993, "admin@example.org", printed[1]))
    assert stored.endswith(content)
    run_program("podman", "stop", "everpost", timeout=200)
    assert folder.run("podman inspect --format '{{.State.ExitCode}}' everpost").strip() == "0"


@pytest.mark.parametrize("address", ["19080", "0.0.0.0:19080", "127.0.0.1:19080"])
@pytest.mark.parametrize("status", [200, 503, None])
def test_the_health_check_follows_readyz(address, status, cleanup):
    class Handler(HttpHandler):
        def do_GET(self):
            self.reply(status if self.path == "/readyz" else 404)

    if status:
        cleanup.enter_context(TcpServer(Handler, port=19080))
    check = ["env", f"EVERPOST_LISTEN__METRICS={address}", "bash", ROOT / "packaging/container/ready"]
    assert subprocess.run(check, capture_output=True).returncode == (0 if status == 200 else 1)
