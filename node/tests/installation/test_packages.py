"""The Debian package in a fresh Debian system, and `cargo install` from a git URL, each outside the checkout.

The tests of the package need root. Their commands run in mount, PID and network namespaces of their own.
The test of `cargo install` compiles the last commit in release mode.
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from harness.parameters import Parameters
from harness.site import Site
from testsite import Skipped, message, need, run_program

SOURCE = Path(__file__).resolve().parents[3]

# Stands in for systemd, which test_playbook.py boots. It runs the command of the installed unit as the unit's user.
SYSTEMCTL = r"""#!/bin/bash
unit=/usr/lib/systemd/system/everpost.service
case $* in
    *LoadState*) echo loaded ;;
    show*) sed -n "s/^$4=//p" $unit ;;
    "enable --now --no-block everpost.service")
        user=$(sed -n 's/^User=//p' $unit)
        setpriv --reuid $user --regid $user --init-groups --inh-caps=+net_bind_service \
            --ambient-caps=+net_bind_service $(sed -n 's/^ExecStart=//p' $unit) &>/tmp/journal.log &
        echo $! >/tmp/pid ;;
    *) exit 1 ;;
esac
"""
SETUP = """
everpost setup --domain example.test --hostname mx1.example.test --advertise 127.0.0.1 --mailbox-groups 2 &>/tmp/out ||
    { cat /tmp/out /var/log/everpost.log /tmp/journal.log; exit 1; }
serves() {
    curl -sSk --user "admin@example.test:$(sed -n 's/^Password: *//p' /tmp/out)" imaps://127.0.0.1 | grep INBOX
    grep -P "^Uid:\\t$(id -u everpost)\\t" /proc/$1/status
    grep -P '^CapEff:\\t0+400$' /proc/$1/status
    test -z "$(find /var/lib/everpost ! -user everpost)"
}
"""
PARAMS = Parameters(
    mirror=str,  # the Debian mirror (default: debootstrap's)
    system=str,  # a folder that debootstrap has filled as this module would; it is copied
)


def inside(root, script):
    """Runs a script in the system. Its processes end with it."""
    enter = 'ip link set lo up && mount -t proc proc "$0/proc" && exec chroot "$0" bash -euxo pipefail -c "$1"'
    command = ["unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-c", enter, root, script]
    environment = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=600, env=environment)
    assert done.returncode == 0, f"exit {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


@pytest.fixture(scope="module")
def root():
    with tempfile.TemporaryDirectory(prefix="everpost-package-") as scratch:
        yield Path(scratch) / "root"


@pytest.mark.story
def test_the_package_installs(root):
    if os.geteuid() != 0:
        raise Skipped("debootstrap needs root")
    if PARAMS.system:
        run_program("cp", "-a", PARAMS.system, root, timeout=600)
    else:
        suite = run_program("sh", "-c", '. /etc/os-release && echo "$VERSION_CODENAME"').decode().strip()
        options = ["--variant=minbase", "--include=ca-certificates,curl,procps", suite, root]
        run_program(need("debootstrap"), *options, *filter(None, [PARAMS.mirror]), timeout=1200)
    (root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:1 attempts:1\n")
    build = [SOURCE / "packaging/build-deb", "--binary", PARAMS.binary, "--output", root / "tmp"]
    run_program(*build, timeout=600, env={**os.environ, "DPKG_DEB_COMPRESSOR_TYPE": "none"})
    script = """
        dpkg -i /tmp/everpost_*.deb
        getent passwd everpost | grep nologin
        test -z "$(dpkg --verify everpost)"
        zgrep -F 'domain example.org' /usr/share/man/man1/everpost-setup.1.gz
        test -s /usr/share/zsh/vendor-completions/_everpost -a -s /usr/share/fish/vendor_completions.d/everpost.fish
        set +eux
        . /usr/share/bash-completion/completions/everpost
        COMP_WORDS=(everpost cluster rest) COMP_CWORD=2
        _everpost everpost rest cluster
        echo "completed: $COMPREPLY"
    """
    assert "completed: restart" in inside(root, script)


@pytest.mark.story
def test_systemd_accepts_the_unit(root):
    analyze = [need("systemd-analyze"), f"--root={root}"]
    verify = ["verify", "--man=no", "--recursive-errors=no", "everpost.service"]
    (root / "usr/lib/systemd/system/sysinit.target").write_text("[Unit]\nDefaultDependencies=no\n")
    run_program(*analyze, *verify)
    run_program(*analyze, "security", "--offline=true", "--threshold=20", "everpost.service")


@pytest.mark.story
def test_the_package_runs_the_quickstart(root):
    script = r"""
        cd /srv
        everpost quickstart --password secret --detach
        printf 'From: me@outside.test\r\nSubject: hello\r\n\r\nIs anybody there?\r\n' |
            curl -sS smtp://127.0.0.1:11025 --mail-from me@outside.test --mail-rcpt user1@example.test -T -
        curl -sS --user user1@example.test:secret 'imap://127.0.0.1:12143/INBOX;UID=1'
        everpost quickstart stop
    """
    assert "Is anybody there?" in inside(root, script)


@pytest.mark.story
def test_setup_drops_root_without_systemd_and_an_update_waits_for_the_restart(root):
    script = r"""
        pid=$(sed -n 's/.*(pid \(.*\))/\1/p' /tmp/out)
        serves $pid
        everpost account list | grep admin@example.test
        everpost account list --dir everpost-data && exit 1
        dpkg -i /tmp/everpost_*.deb | grep 'cluster restart'
        readlink /proc/$pid/exe | grep deleted
        everpost cluster restart --force --yes
        test "$(readlink /proc/$pid/exe)" = /usr/bin/everpost
        serves $pid
    """
    inside(root, SETUP + script)


@pytest.mark.story
def test_setup_starts_the_unit_and_a_purge_keeps_the_mail(root):
    shutil.rmtree(root / "var/lib/everpost")
    (root / "etc/everpost/everpost.toml").unlink()
    (root / "usr/local/bin/systemctl").write_text(SYSTEMCTL)
    (root / "usr/local/bin/systemctl").chmod(0o755)
    elsewhere = "everpost setup --domain example.test --advertise 127.0.0.1 --data-dir /srv/mail 2>&1 || true"
    assert "ReadWritePaths=/srv/mail" in inside(root, elsewhere)
    script = """
        grep 'systemd runs' /tmp/out
        serves $(cat /tmp/pid)
        dpkg --purge everpost
        test ! -e /usr/bin/everpost -a ! -e /etc/everpost -a -s /var/lib/everpost/identity
    """
    inside(root, SETUP + script)


def test_cargo_install_runs_the_quickstart(tmp_path):
    root = tmp_path
    # The checkout may be a linked worktree or have a detached HEAD.
    repository = root / "everpost.git"
    run_program("git", "clone", "--quiet", "--bare", SOURCE, repository)
    install = ["install", "--locked", "--git", repository.as_uri(), "everpost", "--root", root]
    run_program(need("cargo"), *install, cwd=root, timeout=3600)
    assert [path.name for path in (root / "bin").iterdir()] == ["everpost"]
    os.chdir(root)
    site = Site(root / "bin/everpost", users=1)
    try:
        site.deliver(1, [1], message("installed"))
        assert b"This is installed." in site.find_message(2, 1, "installed")
    finally:
        site.stop()
        site.close(False)
