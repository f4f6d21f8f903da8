"""The files of `packaging/release`, and the first mail from its tarball and its package in a fresh Debian system."""

import json
import re
import runpy
import shutil
import subprocess
import time
import tomllib

import pytest
import timing
from harness.guides import ROOT
from harness.parameters import Parameters
from testsite import need, run_program

from installation.other_versions import version_of
from installation.release_files import (
    BASE_ARCHIVE,
    FIRST_MAIL_SECONDS,
    commands,
    release,
    running_engines,
    shell,
)

pytestmark = pytest.mark.own_system
PARAMS = Parameters()
# The system's commands run in its folder, and curl outside. The nodes end with the PID namespace.
FIRST_MAIL = """
mount -t proc proc "$ROOT/proc"
inside() { chroot "$ROOT" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -eo pipefail -c "cd /srv; $1"; }
inside "$INSTALL"
inside "$START"
eval "$SEND"
eval "$READ"
"""


@pytest.fixture(scope="module")
def files(surroundings):
    with running_engines() as engines:
        yield engines.release(engines.stripped(PARAMS.binary), "files")


def one(folder, pattern):
    (found,) = folder.glob(pattern)
    return found


def test_every_file_is_there_with_its_checksum(files):
    version = version_of(PARAMS.binary)
    architecture = run_program("dpkg", "--print-architecture").decode().strip()
    endings = "tar.gz", "image.tar.gz", "cdx.json", "image.cdx.json", "notices.txt"
    names = {f"everpost-{version}-linux-{architecture}.{it}" for it in endings}
    names |= {f"everpost_{version}_{architecture}.deb", f"everpost-{version}-manual.tar.gz", "compose.yaml"}
    assert {it.name for it in files.iterdir()} == names | {"SHA256SUMS"}
    checked = shell("sha256sum --check --strict SHA256SUMS", files).decode().splitlines()
    assert set(checked) == {f"{name}: OK" for name in names}


@pytest.mark.parametrize("text", ["sha256sum", "apt install"], ids=["tarball", "package"])
def test_the_first_mail_takes_two_minutes_at_most(files, text, record_property):
    root = files.parent / "system"
    root.mkdir()
    try:
        run_program("tar", "-xf", BASE_ARCHIVE, "-C", root)
        run_program("cp", "-al", f"{files}/.", root / "srv")
        shutil.copy("/etc/resolv.conf", root / "etc")
        steps = {"START": "--detach", "SEND": "Subject: hello", "READ": "UID=1"}
        steps = {name: commands("quickstart", it) for name, it in steps.items()}
        steps |= {"INSTALL": commands("install", text), "ROOT": str(root), "SCRIPT": FIRST_MAIL}
        start = time.monotonic()
        shown = shell('unshare --mount --pid --kill-child bash -eo pipefail -c "$SCRIPT"', root, **steps)
        seconds = time.monotonic() - start
        record_property("seconds to the first mail", round(seconds))
        assert b"Is anybody there?" in shown
        assert seconds < timing.limit(FIRST_MAIL_SECONDS)
        prefix = root / ("usr/local" if text == "sha256sum" else "usr")
        assert (prefix / "share/doc/everpost/copyright").read_bytes() == one(files, "*.notices.txt").read_bytes()
        assert list(prefix.glob("share/man/man1/everpost-setup.1*"))
        assert (prefix / "share/everpost/compose/node/example.env").exists()
        assert (prefix / "share/everpost/helm/everpost/templates/statefulset.yaml").exists()
    finally:
        shutil.rmtree(root)


def test_the_notices_and_the_sbom_have_what_is_shipped(files):
    tree = run_program("cargo", "tree", "--locked", "-p", "everpost", "-e", "normal", "--prefix", "none", cwd=ROOT)
    # The workspace's own crates have a path after the version.
    crates = set(re.findall(r"(?m)^(\S+) v(\S+)(?: \(proc-macro\))?$", tree.decode()))
    components = json.loads(one(files, "*64.cdx.json").read_text())["components"]
    assert len(crates) > 300
    assert {(it["name"], it["version"]) for it in components if "pkg:cargo" in it.get("purl", "")} == crates
    assert {"htmx", "Squire", "EventCalendar"} <= {it["name"] for it in components}
    notices = one(files, "*.notices.txt").read_text()
    for it in components:
        title = f"{it['name']} {it.get('version', '')}".strip()
        assert f"\n{title}\nLicence: {it['licenses'][0]['expression']}\n" in notices
    # The MPL, a bundled script, and a C library inside a crate.
    for text in "Mozilla Public License Version 2.0", "Neil Jenkins", "For Zstandard software":
        assert text in notices
    packages = json.loads(one(files, "*.image.cdx.json").read_text())["components"]
    assert {"libc6", "xmlsec1"} <= {it["name"] for it in packages}


def test_every_bundled_file_is_declared():
    entries = tomllib.loads((ROOT / "packaging/bundled.toml").read_text())["component"]
    declared = {ROOT / path for it in entries for path in [*it.get("files", []), it.get("text")] if path}
    folders = [it for it in ROOT.iterdir() if it.is_dir() and it.name not in ("target", ".git")]
    found = {path for it in folders for pattern in ("*.LICENSE", "*.min.*") for path in it.rglob(pattern)}
    assert found and found <= declared
    assert all(it.exists() for it in declared)


def test_the_manual_has_every_page_and_a_search_index(files, tmp_path):
    run_program("tar", "-xf", one(files, "*-manual.tar.gz"), "--strip-components=1", "-C", tmp_path)
    for page in (ROOT / "docs").rglob("*.md"):
        assert (tmp_path / page.relative_to(ROOT).with_suffix(".html")).exists()
    assert "docs/start/containers.html#" in one(tmp_path, "searchindex*.js").read_text()
    broken_links = runpy.run_path(str(ROOT / "packaging/manual.py"))["broken_links"]
    (tmp_path / "new.html").write_text('<a href="gone.html"></a><a href="index.html#gone"></a><a href="index.html">')
    assert broken_links(tmp_path) == ["new.html: gone.html", "new.html: index.html#gone"]


@pytest.mark.parametrize(
    "options, code, text",
    [
        (["--output"], 2, "packaging/release [--target"),
        (["--only", "tarball,rpm"], 2, '"rpm" is none of'),
        (["--target", "x86_64-pc-windows-gnu"], 1, "cannot build for x86_64-pc-windows-gnu"),
        (["--only", "tarball", "--binary", ROOT / "README.md"], 1, "is not a program for"),
        (["--only", "tarball", "--binary", "/bin/true"], 1, "is not Everpost"),
    ],
)
def test_bad_options_make_nothing(options, code, text, tmp_path):
    done = release("--output", tmp_path / "files", *options)
    assert (done.returncode, text in done.stderr) == (code, True), done.stderr
    assert not (tmp_path / "files").exists()


def test_all_missing_programs_are_named_at_once(tmp_path):
    for program in "bash", "nice", "realpath", "dirname", "uname":
        (tmp_path / program).symlink_to(need(program))
    done = release(PATH=str(tmp_path))
    assert done.returncode == 1
    assert {"cargo", "python3", "dpkg-shlibdeps", "podman"} <= set(re.findall(r"(?m)^  (\S+) \(", done.stderr))


def test_the_workflows_pass_actionlint():
    workflows = sorted(ROOT.glob(".github/workflows/*.yml"))
    done = subprocess.run([ROOT / "target/release-tools/bin/actionlint", *workflows], capture_output=True, text=True)
    assert workflows and done.returncode == 0, done.stdout + done.stderr
