"""An arm64 binary, given with --binary, is packed and then delivers a message under qemu-user."""

import imaplib
import subprocess

import pytest
from harness.parameters import Parameters
from harness.waiting import wait_for, wait_for_network
from testsite import PASSWORD, fetch_all, message, need, ok, run_program

from installation.release_files import release, send

pytestmark = pytest.mark.own_network
PARAMS = Parameters(cpu="aarch64")
USER = "ann@example.test"
CONFIG = """
data_dir = "{}"
hostname = "mx1.example.test"
[listen]
cluster = "127.0.0.1:7433"
smtp = "127.0.0.1:25"
imap = "127.0.0.1:143"
[relay]
dns = ["127.0.0.1"]
"""


def test_the_package_delivers_a_message(tmp_path):
    options = ["--target", f"{PARAMS.cpu}-unknown-linux-gnu", "--only", "package", "--output", tmp_path]
    done = release("--binary", PARAMS.binary, *options, DPKG_DEB_COMPRESSOR_TYPE="none")
    assert done.returncode == 0, done.stderr
    (package,) = tmp_path.glob("*.deb")
    fields = run_program("dpkg-deb", "--field", package, "Architecture", "Depends").decode()
    assert {"aarch64": "arm64", "x86_64": "amd64"}[PARAMS.cpu] in fields
    assert "libc6 (" in fields and "-cross" not in fields
    run_program("dpkg-deb", "--extract", package, tmp_path / "root")
    assert (tmp_path / "root/usr/share/man/man1/everpost-setup.1.gz").exists()

    (tmp_path / "everpost.toml").write_text(CONFIG.format(tmp_path / "data"))
    libraries = f"/usr/{PARAMS.cpu}-linux-gnu"
    everpost = [need(f"qemu-{PARAMS.cpu}"), "-L", libraries, "-E", f"LD_LIBRARY_PATH={libraries}/lib"]
    everpost += [tmp_path / "root/usr/bin/everpost", "--config", tmp_path / "everpost.toml"]
    run_program(*everpost, "cluster", "init", "--mailbox-groups", "1", timeout=600)

    def add_domain():
        assert node.poll() is None, f"the node exited with {node.returncode}"
        return subprocess.run([*everpost, "domain", "add", "example.test"], capture_output=True).returncode == 0

    def inbox():
        with imaplib.IMAP4("127.0.0.1", timeout=300) as client:
            ok(client.login(USER, PASSWORD))
            return ok(client.select()) != [b"0"] and fetch_all(client)

    with subprocess.Popen([*everpost, "run"]) as node:
        try:
            wait_for("the domain", add_domain, 600, 2)
            run_program(*everpost, "account", "add", USER, input=PASSWORD.encode(), timeout=600)
            content = message("arm64")
            wait_for_network("the delivery", lambda: send(25, USER, content) is None, 300, 2)
            assert wait_for_network("the message", inbox, 300, 2)[0][1].endswith(content)
        finally:
            node.kill()
