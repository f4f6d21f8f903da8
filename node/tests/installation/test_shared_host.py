"""A node on a machine that has other users and programs: root's commands, a port that is taken, and a new host name."""

import os
import shutil
import signal
import smtplib
import socket
import subprocess
from pathlib import Path

import pytest
import timing
from harness.cluster import Cluster
from harness.guides import ROOT
from harness.parameters import Parameters
from testsite import DOMAIN, Skipped, need, run_program

PARAMS = Parameters()
NOBODY = 65534


@pytest.fixture
def site():
    """A node that is configured and has no data yet."""
    site = Cluster(PARAMS.binary)
    site.configure()
    try:
        yield site
    finally:
        site.stop()
        site.close(False)


@pytest.fixture
def data(site):
    """The node's empty data directory, which belongs to an ordinary user."""
    if os.geteuid() != 0:
        raise Skipped("changing the user needs root")
    # The build directory may be closed to an ordinary user.
    site.binary = Path(shutil.copy(site.binary, site.dir / "everpost"))
    site.config(1).chmod(0o644)
    data = Path(site.node(1)["dir"])
    data.mkdir()
    os.chown(data, NOBODY, NOBODY)
    return data


def command(site, *words, before=(), user=None):
    line = [*before, site.binary, *words, "--config", site.config(1)]
    return subprocess.run(line, capture_output=True, text=True, timeout=timing.limit(60), user=user)


def create(site):
    command(site, "cluster", "init", "--mailbox-groups", "1").check_returncode()


def serve(site):
    site.start(1)
    site.wait_for_leaders(1)


def files_of_root(data):
    return [path for path in data.rglob("*") if path.lstat().st_uid == 0]


def smtp_address(site):
    host, port = site.node(1)["smtp"].split(":")
    return host, int(port)


def test_root_leaves_no_files_in_the_directory_of_another_user(site, data):
    create(site)
    assert not files_of_root(data)

    serve(site)
    process = Path(f"/proc/{site.children[1].pid}/status").read_text()
    assert f"Uid:\t{NOBODY}\t{NOBODY}" in process and "CapEff:\t0000000000000400" in process
    site.end(1, signal.SIGTERM)
    assert not files_of_root(data)

    for words in ("recover", "mail", "--from-blobs", data, "--to", site.dir / "out"), ("cluster", "restored"):
        done = command(site, *words)
        assert done.returncode == 0 and not files_of_root(data), done


def test_root_is_refused_where_it_cannot_change_its_user(site, data):
    done = command(site, "cluster", "init", before=["setpriv", "--bounding-set=-setuid", "--inh-caps=-all"])
    assert done.returncode == 78 and "run the command as nobody" in done.stderr, done
    assert not list(data.iterdir())


def test_a_node_that_root_has_created_stays_with_root(site, data):
    os.chown(data, 0, 0)
    create(site)
    os.chown(data, NOBODY, NOBODY)

    done = command(site, "preflight")
    assert done.returncode == 0 and f"chown -R nobody {data}" in done.stderr, done
    serve(site)
    assert "Uid:\t0\t0" in Path(f"/proc/{site.children[1].pid}/status").read_text()


def test_preflight_and_the_start_name_a_file_of_root(site, data):
    create(site)
    (data / "notes").touch(0o600)
    done = command(site, "preflight")
    assert done.returncode == 0 and str(data / "notes") in done.stderr, done

    (data / "tmp").mkdir(0o700)
    for word, user, code in ("preflight", None, 78), ("preflight", NOBODY, 78), ("run", NOBODY, 1):
        done = command(site, word, user=user)
        assert done.returncode == code and f"{data}/tmp" in done.stderr, done
        assert f"chown -R nobody {data}" in done.stderr, done

    run_program("chown", "-R", "nobody", data)
    assert "can start this node" in command(site, "preflight").stdout
    serve(site)


def test_the_program_that_holds_a_port_is_named(site):
    need("ss")
    create(site)
    with socket.create_server(smtp_address(site)):
        done = command(site, "run")
    assert done.returncode == 78 and f"(pid {os.getpid()}) listens on {site.node(1)['smtp']}" in done.stderr, done


def test_the_self_signed_certificate_follows_the_host_name(site):
    def certificate():
        serve(site)
        with smtplib.SMTP(*smtp_address(site), "client.test") as client:
            client.starttls(context=site.tls_context())
            found = client.sock.getpeercert(True)
        site.end(1, signal.SIGTERM)
        return found

    create(site)
    assert f"mx1.{DOMAIN}".encode() in certificate()

    site.config(1).write_text(site.config(1).read_text().replace('"mx1.', '"post.'))
    renamed = certificate()
    assert f"post.{DOMAIN}".encode() in renamed and b"mx1." not in renamed
    assert certificate() == renamed


def test_config_check_needs_no_option(tmp_path):
    def check(*words):
        variables = {"EVERPOST_DATA_DIR": str(tmp_path / "data"), "EVERPOST_LISTEN__CLUSTER": "127.0.0.1:7433"}
        line = [PARAMS.binary, "config", "check", *words]
        return subprocess.run(line, cwd=tmp_path, env=variables, capture_output=True, text=True)

    assert "is valid" in check().stdout
    assert check("--dir", tmp_path).returncode == 2


def test_the_package_is_built_without_cargo_and_is_a_mail_transport_agent(tmp_path):
    need("dpkg-shlibdeps")
    variables = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DPKG_DEB_COMPRESSOR_TYPE": "none"}
    build = [ROOT / "packaging/build-deb", "--binary", PARAMS.binary, "--output", tmp_path]
    package = run_program(*build, env=variables, timeout=600).decode().strip()
    for field in "Provides", "Conflicts", "Replaces":
        assert run_program("dpkg-deb", "--field", package, field) == b"mail-transport-agent\n"

    run_program("dpkg-deb", "--extract", package, tmp_path / "root")
    usr = tmp_path / "root/usr"
    assert "\ntokio " in (usr / "share/doc/everpost/copyright").read_text()
    for link in "sbin/sendmail", "lib/sendmail", "bin/newaliases":
        assert (usr / link).resolve() == usr / "bin/everpost"
    run_program(usr / "bin/newaliases")
