"""Desktops that sync with Nextcloud's `nextcloudcmd`, in Debian 12's version 3.7 or in a current one."""

import contextlib
import itertools
import os
import re
import sqlite3
import subprocess
import time
from pathlib import Path
from urllib.parse import unquote

from harness.filesclient import SyncClient
from harness.jmapclient import equal
from harness.site import Machines
from testsite import PASSWORD, Skipped, need, run_program

CLIENTS = ["3.7", "current"]
# A Debian system with the current client, as `.ci/need current_nextcloudcmd` makes it.
SYSTEM = Path(os.environ.get("NEXTCLOUD_SYSTEM", Path(__file__).parents[3] / "target/nextcloud-system"))
# Longer than a request takes on a busy machine.
SILENCE_SECONDS_MAX = 330
# The client sees an edit by the file's size and its time in seconds.
TIMES = itertools.count(1_700_000_000)


def program(client, directory):
    """The start of the command line of a client that works in `directory`."""
    if client == "3.7":
        return [need("nextcloudcmd")]
    if not (SYSTEM / "usr/bin/nextcloudcmd").exists():
        raise Skipped(f"there is no current nextcloudcmd in {SYSTEM}")
    # The mounts end with the client.
    enter = 'mount -t tmpfs tmpfs "$0/tmp" && mount --rbind /dev "$0/dev" && mount --mkdir --bind "$1" "$0$1"'
    enter += ' && shift && exec chroot "$0" nextcloudcmd "$@"'
    return ["unshare", "--mount", "sh", "-c", enter, SYSTEM, directory]


class Desktop:
    """A folder and its client. The client ties its database to the server's address, so that moves between nodes."""

    numbers = itertools.count(101)

    def __init__(self, site, user, node, client="3.7"):
        self.site, self.user, self.node, number = site, user, None, next(self.numbers)
        self.client = client
        self.dir, self.log = site.dir / f"desktop-{number}", site.dir / f"{number}.log"
        self.dir.mkdir()
        if isinstance(site, Machines):
            self.server = site.host(number)
            self.use(node)
        else:
            self.server = f"127.0.0.1:{site.address(node, 'https')[1]}"

    def use(self, node):
        for verb, number in ("delete", self.node), ("add", node):
            if number:
                run_program(*self.site.inside(number), "ip", "address", verb, f"{self.server}/32", "dev", "eth0")
        run_program("ip", "neighbour", "flush", self.server)
        self.node = node

    def start(self, **variables):
        command = [*program(self.client, self.site.dir), "--trust", "--non-interactive"]
        command += ["--user", self.site.user(self.user), "--password", PASSWORD, self.dir, f"https://{self.server}"]
        # Without the limit, the client leaves a file alone for a while after an error.
        variables |= {"HOME": str(self.site.dir), "LANG": "C.UTF-8", "OWNCLOUD_BLACKLIST_TIME_MAX": "0"}
        variables["OWNCLOUD_BLACKLIST_TIME_MIN"] = "0"
        with self.log.open("w") as log:
            return subprocess.Popen(command, env=os.environ | variables, stdout=log, stderr=log)

    def sync(self, may_fail=False, **variables):
        """Returns the URLs of its requests."""
        with self.start(**variables) as process:
            try:
                code = self._wait(process)
            finally:
                process.kill()
        lines = self.log.read_text(errors="replace").splitlines()
        assert may_fail or code == 0, "\n".join([line for line in lines if " warning " in line][-20:] + lines[-10:])
        return [unquote(it[1]) for line in lines if (it := re.search(r'accessmanager.*"(https://\S+)" has X-', line))]

    def _wait(self, process):
        """The client logs each request, so one that stays silent is stuck."""
        while time.time() - self.log.stat().st_mtime < SILENCE_SECONDS_MAX:
            with contextlib.suppress(subprocess.TimeoutExpired):
                return process.wait(1)

        last_lines = self.log.read_text(errors="replace").splitlines()[-60:]
        raise AssertionError("\n".join(["the client is stuck after:", *last_lines]))

    def forget_errors(self):
        """As the app's "Sync now" does. The client otherwise waits an hour before it repeats what was forbidden."""
        with contextlib.closing(sqlite3.connect(next(self.dir.glob(".sync_*.db")))) as journal, journal:
            journal.execute("DELETE FROM blacklist")

    def write(self, items):
        for name, content in items.items():
            path = self.dir / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
            os.utime(path, (next(TIMES),) * 2)

    def tree(self):
        paths = (path for path in self.dir.rglob("*") if not path.name.startswith((".sync_", "._sync_")))
        return {str(path.relative_to(self.dir)): path.read_bytes() for path in paths if path.is_file()}


def settle(*desktops):
    """Returns the files that all have. The names of conflict copies lose their times and numbers."""
    for desktop in desktops * 2:
        desktop.sync()
    first = desktops[0]
    for other in desktops[1:]:
        equal(other.tree(), first.tree())
    equal({path: it for path, it in SyncClient(first.site, first.user).tree().items() if it is not None}, first.tree())
    return {re.sub(r"\(conflict[^)]*\)", "(conflict)", path): content for path, content in first.tree().items()}
