"""rclone copies files up through one node and down through another, and the same with Apache's mod_dav.

It prints the rates, and fails if a file differs, a second run moves anything, or a node's memory grows too much.
"""

import contextlib
import hashlib
import json
import os
import random
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest
from harness.apache import Apache
from harness.filesclient import FilesClient
from harness.jmapclient import equal
from harness.mocks import free_ports
from harness.parameters import Parameters
from testsite import PASSWORD, memory, need, run_program

GROWTH_MB_MAX = 64
PARAMS = Parameters(
    files=10_000,  # the number of small files
    mib=1024,  # the size of the large file
)


class Remote:
    def __init__(self, site, url, vendor, authority):
        password = run_program(need("rclone"), "obscure", PASSWORD).decode().strip()
        self.options = [f"--webdav-url={url}", f"--webdav-vendor={vendor}", f"--ca-cert={authority}"]
        self.options += [f"--webdav-user={site.user(1)}", f"--webdav-pass={password}", "--config=/dev/null"]
        # By default rclone sends at most 100 requests a second, and hides failures by repeating them.
        self.options += ["--webdav-pacer-min-sleep=0", "--retries=1", "--low-level-retries=1"]

    def sync(self, source, target):
        """The number of files that were moved or deleted, and the seconds."""
        command = ["rclone", "sync", source, target, *self.options, "--use-json-log", "--stats-log-level=NOTICE"]
        begin = time.monotonic()
        done = subprocess.run(command, capture_output=True, text=True, timeout=1800)
        assert done.returncode == 0, done.stderr[-3000:]
        stats = json.loads(done.stderr.splitlines()[-1])["stats"]
        return stats["transfers"] + stats["deletes"], time.monotonic() - begin


@contextlib.contextmanager
def apache(site):
    with tempfile.TemporaryDirectory() as name, Apache(Path(name), free_ports("https")["https"]) as server:
        server.set_password(PASSWORD, site.user(1))
        yield Remote(site, f"{server.url}/ann/", "other", server.here / "ca.pem")


def remote_of(site, node):
    return Remote(site, FilesClient(site, 1, node).url, "owncloud", site.ca)


def write_files(folder, count, size):
    source = random.Random(count)
    for number in range(count):
        path = folder / f"Ordner {number // 100}" / f"Prüfung {number}.bin"
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            for start in range(0, size, 1 << 20):
                file.write(source.randbytes(min(size - start, 1 << 20)))


def round_trip(folder, count, up, down):
    """The seconds up and down."""
    copy, remote = folder.with_name("copy"), f":webdav:{folder.name}"
    os.sync()
    runs = [up.sync(folder, remote), down.sync(remote, copy), down.sync(folder, remote), up.sync(remote, copy)]
    equal([moved for moved, _ in runs], [count, count, 0, 0])
    run_program("diff", "--recursive", "--brief", folder, copy)
    shutil.rmtree(copy)
    return [seconds for _, seconds in runs[:2]]


def both_ways(site, peer, before, count, size, record_property):
    folder = site.dir / f"{count}-files"
    write_files(folder, count, size)
    ours = round_trip(folder, count, remote_of(site, 1), remote_of(site, 2))
    site.wait_equal(180)
    growth = [round((memory(pid, "VmHWM") - start) * 2**20 / 1e6) for pid, start in before.items()]
    kind, amount, unit = ("small", count, "files/s") if count > 1 else ("large", size / 1e6, "MB/s")
    for direction, own, other in zip(("up", "down"), ours, round_trip(folder, count, peer, peer), strict=True):
        print(f"        {direction}: {amount / own:.0f} {unit}, mod_dav {amount / other:.0f}, ratio {other / own:.2f}")
        record_property(f"files/{kind}-{direction}", {"Everpost": amount / own, "Apache": amount / other})
    shutil.rmtree(folder)
    assert max(growth) < GROWTH_MB_MAX, f"the nodes' memory grew by {growth} MB"
    print(f"        peak memory above the start: {growth} MB")


pytestmark = [pytest.mark.site(outside=True), pytest.mark.usefixtures("empty_dns")]


@pytest.fixture(scope="module", autouse=True)
def peer(site, stack):
    return stack.enter_context(apache(site))


@pytest.fixture(scope="module")
def before(site):
    return memory_now(site)


def test_changes_of_the_same_size_arrive(site):
    folder, copy, remote = site.dir / "changing", site.dir / "changed", ":webdav:changing"
    write_files(folder, 3, 100)
    equal(remote_of(site, 1).sync(folder, remote)[0], 3)
    edited, deleted, _ = sorted(folder.glob("*/*"))
    edited.write_bytes(bytes(100))
    os.utime(edited, (1e9, 1e9))
    deleted.unlink()
    equal([remote_of(site, 2).sync(folder, remote)[0], remote_of(site, 3).sync(remote, copy)[0]], [2, 2])
    run_program("diff", "--recursive", folder, copy)
    equal((copy / edited.relative_to(folder)).stat().st_mtime, 1e9)


def test_checksums_outlast_a_new_time(site):
    folder, remote = site.dir / "hashed", remote_of(site, 1)
    write_files(folder, 1, 100)
    (path,) = folder.glob("*/*")
    remote.sync(folder, ":webdav:hashed")
    os.utime(path, (1e9, 1e9))
    equal(remote.sync(folder, ":webdav:hashed")[0], 0)
    for name in "md5", "sha1":
        listed = run_program("rclone", "hashsum", name, ":webdav:hashed", *remote.options).decode()
        equal(listed.split()[0], hashlib.new(name, path.read_bytes()).hexdigest())


def memory_now(site):
    """Each node's resident memory, by process id. Its peak starts again from there."""
    pids = [node["pid"] for node in site.info["nodes"]]
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")
    return {pid: memory(pid, "VmRSS") for pid in pids}


def test_one_large_file(site, peer, before, record_property):
    both_ways(site, peer, before, 1, PARAMS.mib << 20, record_property)


def test_many_small_files(site, peer, before, record_property):
    both_ways(site, peer, before, PARAMS.files, 16384, record_property)
