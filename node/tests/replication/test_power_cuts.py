"""Power cuts of real nodes under load, also during a merge and a rebuild.

Each node has an ext4 file system of its own on a loop device. A cut shuts it down without a flush, so whatever was not
synced is lost. Afterwards everything that was acknowledged must be there, and no UID may name a second message.
"""

import contextlib
import fcntl
import imaplib
import itertools
import os
import random
import shutil
import signal
import struct
import time
from pathlib import Path

import pytest
import timing
from harness.waiting import in_background, wait_for, wait_for_network
from testsite import fetch_all, message, need, ok, run_program

from replication.support import ident, wait_healthy

pytestmark = [pytest.mark.own_mounts, pytest.mark.own_site(users=4)]
NODES = (1, 2, 3)
USERS = (1, 2, 3, 4)
# _IOR('X', 125, __u32), and its argument that flushes neither the journal nor data.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2
UNSYNCED = b"never synced"


class Disk:
    """A node's data directory, moved to an image file."""

    def __init__(self, site, node):
        self.path = Path(site.node(node)["dir"])
        self.image = site.dir / f"disk-{node}.img"
        run_program(need("mkfs.ext4"), "-q", self.image, "1G")

        saved = self.path.rename(site.dir / f"saved-{node}")
        self.path.mkdir()
        self.mount()
        site.servers.callback(run_program, "umount", "--lazy", self.path)
        run_program("cp", "-a", f"{saved}/.", self.path)
        run_program("sync", "--file-system", self.path)
        shutil.rmtree(saved)

    def mount(self):
        """The kernel picks a free loop device, and frees it again with the mount."""
        run_program("mount", "-t", "ext4", "-o", "loop", self.image, self.path)

    def cut(self):
        (self.path / "unsynced").write_bytes(UNSYNCED)
        folder = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            # The ioctl hits whichever file system has the folder.
            device = os.fstat(folder).st_dev
            backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
            assert self.image.samefile(backing.read_text().strip())
            fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(folder)

    def power_on(self):
        run_program("umount", self.path)
        self.mount()
        with contextlib.suppress(FileNotFoundError):
            assert (self.path / "unsynced").read_bytes() != UNSYNCED, "the cut has kept unsynced data"
            (self.path / "unsynced").unlink()


class Office:
    """A site on such disks, and what its clients were told."""

    def __init__(self, site):
        self.site = site
        self.numbers = itertools.count()
        self.delivered = {user: {} for user in USERS}
        self.flagged = {user: set() for user in USERS}
        # For each user, UIDVALIDITY and UID, the messages that a client has seen under it.
        self.named = {}

        site.everpost("quickstart", "stop")
        self.disks = {node: Disk(site, node) for node in NODES}
        site.restart_all()

    def cut(self, *nodes):
        """The nodes are suspended first, so that none can react to its disk's end."""
        for node in nodes:
            os.kill(self.site.node(node)["pid"], signal.SIGSTOP)
        for node in nodes:
            self.disks[node].cut()
        self.site.kill(*nodes)
        for node in nodes:
            self.disks[node].power_on()

    def boot(self, *nodes):
        for node in nodes:
            self.site.start(node)

    def deliver(self, node, user):
        name = f"m{next(self.numbers)}"
        # Small messages travel in the log, and large ones in the blob journal or as files.
        text = message(name, random.choice((2_000, 2_000, 100_000, 1_500_000)))
        self.site.deliver(node, [user], text)
        self.delivered[user][name] = text

    def flag_newest(self, node, user):
        with self.session(node, user) as (client, validity):
            uid = ok(client.uid("SEARCH", "ALL"))[0].split()[-1].decode()
            for part in ok(client.uid("FETCH", uid, "(BODY.PEEK[HEADER])")):
                if isinstance(part, tuple):
                    name = ident(part[1])
                    self.named.setdefault((user, validity, int(uid)), set()).add(name)
                    # A merge may have renumbered the message meanwhile. Then no FETCH response confirms the flag.
                    responses = ok(client.uid("STORE", uid, "+FLAGS", "\\Flagged"))
                    if any(f"UID {uid} ".encode() in line and b"\\Flagged" in line for line in filter(None, responses)):
                        self.flagged[user].add(name)

    @contextlib.contextmanager
    def session(self, node, user):
        client = self.site.imap(node, user)
        try:
            ok(client.select("INBOX"))
            yield client, client.response("UIDVALIDITY")[1][0]
        finally:
            with contextlib.suppress(OSError):
                client.shutdown()

    def load(self, *nodes):
        """Clients work at these nodes while the block runs. What fails was not acknowledged."""

        def work(done):
            while not done.wait(0.02):
                user = random.choice(USERS)
                with contextlib.suppress(OSError, imaplib.IMAP4.error, AssertionError, IndexError):
                    self.deliver(random.choice(nodes), user)
                    self.flag_newest(random.choice(nodes), user)

        return in_background(work)

    def wait_for_progress(self, count=10):
        def flagged_count():
            return sum(map(len, self.flagged.values()))

        goal = flagged_count() + count
        wait_for("acknowledged mail and flags", lambda: flagged_count() >= goal, 180)

    def watch_logs(self, text):
        """Returns a function that waits until a node logs the text from now on."""

        def count():
            return sum(self.site.log(node).count(text) for node in NODES)

        before = count()
        return lambda: wait_for(f"'{text}' in a log", lambda: count() > before, 180, 0.005)

    def read(self, node, user):
        """Each message's name and text, and whether it is flagged."""
        with self.session(node, user) as (client, validity):
            found = fetch_all(client)
            flagged_uids = set(map(int, ok(client.uid("SEARCH", "FLAGGED"))[0].split()))
        for uid, text in found:
            self.named.setdefault((user, validity, uid), set()).add(ident(text))
        return [(ident(text), text, uid in flagged_uids) for uid, text in found]

    def verify(self):
        wait_healthy(self.site)
        self.site.wait_equal(180)
        for node, user in itertools.product(NODES, USERS):
            found = self.wait_for_mail(node, user)
            assert len({name for name, _, _ in found}) == len(found), "a message is there twice"
            assert all(text.endswith(self.delivered[user].get(name, b"")) for name, text, _ in found)
            assert self.flagged[user] <= {name for name, _, is_flagged in found if is_flagged}
        assert not {uid: names for uid, names in self.named.items() if len(names) > 1}
        print(f"        {sum(map(len, self.delivered.values()))} messages under {len(self.named)} UIDs")

    def wait_for_mail(self, node, user):
        """Mail that was accepted into the spool reaches its mailbox a little later."""

        def complete():
            found = self.read(node, user)
            missing = self.delivered[user].keys() - {name for name, _, _ in found}
            assert not missing, f"user {user} at node {node} lacks {sorted(missing)}"
            return [found]

        return wait_for("all acknowledged mail", complete, 120, 1, (OSError, imaplib.IMAP4.error, AssertionError))[0]


@pytest.fixture
def office(site):
    return Office(site)


def test_all_nodes_at_once(office):
    for _ in range(3):
        with office.load(*NODES):
            office.wait_for_progress()
            time.sleep(random.uniform(0, 3))
            office.cut(*NODES)
        office.boot(*NODES)
        office.verify()


def test_during_a_merge(office):
    site = office.site
    with office.load(1):
        office.wait_for_progress()
        office.cut(2, 3)
        wait_for("survivor mode", lambda: "GROUP_ALONE" in site.codes(1), 120, 0.5)
        office.wait_for_progress()

        # More than 1,024 changes are merged in steps, which takes long enough to be hit.
        with site.imap(1, 1) as client:
            ok(client.append("Archive", None, None, message("archived")))
            for _ in range(12):
                ok(client.select("Archive"))
                ok(client.copy("1:*", "Archive"))

        wait_for_merge = office.watch_logs("a large account is being merged in steps")
        office.boot(2, 3)
        wait_for_merge()
        time.sleep(random.uniform(0, 0.1))
        office.cut(*NODES)
    # On a busy machine the cut can come too late. The mail must be there either way.
    if timing.IS_QUIET:
        assert list(office.disks[1].path.glob("islands/*.journal")), "the merge had ended"

    office.boot(*NODES)
    office.verify()

    def archived_count():
        with site.imap(2, 1) as client:
            kind, data = client.select("Archive")
            return kind == "OK" and int(data[0])

    assert wait_for_network("the archive", archived_count) == 1 << 12


def test_during_a_rebuild(office):
    with office.load(1, 2):
        office.wait_for_progress(30)
        office.cut(3)
        shutil.rmtree(office.disks[3].path / "log")

        wait_for_rebuild = office.watch_logs("adding a replica")
        office.boot(3)
        wait_for_rebuild()
        time.sleep(random.uniform(0, 0.3))
        office.cut(*NODES)
    office.boot(*NODES)
    office.verify()
