"""schemathesis against /openapi.json: no request gets a 5xx, and every response fits the description. Needs root.

Generated host names and paths reach nothing: the network has only loopback, and the node runs as `nobody` in a root
directory that holds only its own files.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest
import timing
from harness.mocks import NXDOMAIN, DnsHandler, UdpServer
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webadmin import Api
from testsite import DOMAIN, PASSWORD, need, run_program

PORT = 7434
NOBODY = 65534
CONFIG = """data_dir = "/data"
[listen]
cluster = "127.0.0.1:7433"
[relay]
dns = "127.0.0.1"
[password]
memory_kib = 8
passes = 1
"""
# With these the cluster's owner restarts nodes and starts work in the background. A tenant's owner tries them.
NOT_AS_CLUSTER_OWNER = ("start_job", "search_backups", "set_target")
PARAMS = Parameters(
    schemathesis="schemathesis",  # the program, from PyPI
    examples=20,  # random requests for each endpoint
    phases="coverage,fuzzing",
    paths=".",  # a regular expression that selects endpoints
    seed=1,
)


@contextlib.contextmanager
def confined_node(binary, root):
    """Yields the admin API with a token of the cluster's owner."""
    for library in re.findall(r"\s/(\S+)", run_program("ldd", binary).decode()):
        (root / library).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(f"/{library}", root / library)
    shutil.copy(binary, root / "everpost")
    (root / "node.toml").write_text(CONFIG)
    for name in "proc", "dev":
        (root / name).mkdir()
    (root / "dev/null").touch()
    for path in root, root / "dev/null":
        os.chown(path, NOBODY, NOBODY)
    confined = [
        "unshare",
        "--pid",
        "--fork",
        "--mount-proc",
        f"--root={root}",
        f"--setuid={NOBODY}",
        f"--setgid={NOBODY}",
    ]
    confined += ["/everpost", "--config", "/node.toml"]
    run_program(*confined, "cluster", "init", "--mailbox-groups", 2)
    with (root / "log").open("w") as log:
        node = subprocess.Popen([*confined, "run"], stderr=log, start_new_session=True)
    try:
        wait_for("the node", (root / "data/admin.sock").exists, 60)
        run_program(*confined, "admin", "add", "fuzzer")
        yield Api(PORT, run_program(*confined, "token", "add", "fuzz", "--admin", "fuzzer").decode().strip())
    finally:
        os.killpg(node.pid, signal.SIGKILL)
        node.wait()
        print(*re.findall(r".*panicked.*\n.*\n", (root / "log").read_text())[:10], sep="", end="")


def fuzz(args, is_tenant):
    program = need(args.schemathesis)
    with tempfile.TemporaryDirectory(prefix="everpost-e2e-") as root, confined_node(args.binary, Path(root)) as api:
        api.call("POST", "/v1/domains", {"domain": DOMAIN})
        if is_tenant:
            api.call("POST", "/v1/tenants", {"name": "acme"})
            api.call("PUT", f"/v1/domains/{DOMAIN}/tenant", {"tenant": "acme"})
            api = Api(PORT, api.call("POST", "/v1/tokens", {"name": "acme", "tenant": "acme"})["secret"])
        api.call("POST", "/v1/accounts", {"address": f"user1@{DOMAIN}", "password": PASSWORD})
        settings = Path(root) / "schemathesis.toml"
        # With names from responses, the fuzzer would revoke its own token.
        phases = "coverage", "fuzzing"
        settings.write_text("".join(f"[phases.{name}.extra-data-sources]\nresponses = false\n" for name in phases))
        command = [os.path.abspath(program), "--config-file", settings, "run", f"https://127.0.0.1:{PORT}/openapi.json"]
        command += ["--tls-verify=false", "--header", f"Authorization: Bearer {api.token}"]
        command += [f"--request-timeout={timing.limit(60)}"]
        command += ["--checks=not_a_server_error,content_type_conformance,response_schema_conformance"]
        command += [f"--phases={args.phases}", f"--max-examples={args.examples}", f"--seed={args.seed}", "--no-shrink"]
        command += ["--suppress-health-check=all", "--warnings=off", f"--include-path-regex={args.paths}"]
        command += [f"--exclude-operation-id={name}" for name in NOT_AS_CLUSTER_OWNER if not is_tenant]
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment["SCHEMATHESIS_HOOKS"] = str(Path(__file__).resolve().with_name("openapi_hooks.py"))
        done = subprocess.run(command, cwd=root, env=environment, check=False)
        assert done.returncode == 0, "schemathesis reports failures"
        # The token and the objects lasted for the whole run.
        api.call("GET", f"/v1/accounts/user1@{DOMAIN}")


pytestmark = pytest.mark.own_network


@pytest.fixture(scope="module", autouse=True)
def resolver(surroundings):
    assert len(run_program("ip", "-oneline", "link", "show", "up").splitlines()) == 1, "more than loopback is up"
    with UdpServer(DnsHandler, port=53, resolve=lambda _name, _kind: NXDOMAIN):
        yield


def test_as_the_owner_of_the_cluster():
    fuzz(PARAMS, False)


def test_as_the_owner_of_a_tenant():
    fuzz(PARAMS, True)
