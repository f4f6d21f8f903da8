"""Full, slow and read-only nodes with default settings. Records the seconds without mail for each fault.

Each data directory is a tmpfs, and strace injects the delays and errors of the disk.
"""

import contextlib
import imaplib
import itertools
import os
import shutil
import signal
import smtplib
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import timing
from harness.site import running_site
from harness.stopwatch import let_finish
from harness.waiting import in_background, wait_for
from testsite import message, ok, run_program

from replication.support import injected

NODES = (1, 2, 3)
USERS = (1, 2, 3, 4)
IDS = itertools.count(1000)
# The wait for a state that a quiet machine has already reached.
GRACE_SECONDS = 0 if timing.IS_QUIET else 20


def disk(site, node):
    return site.dir / f"node-{node}"


def move_to_small_disks(site):
    site.everpost("quickstart", "stop")
    for node in NODES:
        saved = disk(site, node).rename(site.dir / f"saved-{node}")
        disk(site, node).mkdir()
        run_program("mount", "-t", "tmpfs", "-o", "size=900m", "tmpfs", disk(site, node))
        site.servers.callback(run_program, "umount", "--lazy", disk(site, node))
        run_program("cp", "-a", f"{saved}/.", disk(site, node))
    site.restart_all()


@contextlib.contextmanager
def full(site, node, free_mib=150):
    ballast = disk(site, node) / "ballast"
    with ballast.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(ballast).free - (max(free_mib, 1) << 20))
    with contextlib.suppress(OSError), ballast.open("ab", buffering=0) as file:
        while not free_mib:
            file.write(bytes(4096))
    yield
    ballast.unlink()


def out_of_space(site, node):
    return full(site, node, 30)


def no_space(site, node):
    return full(site, node, 0)


def slow_disk(site, node):
    return injected(site, node, "fsync,fdatasync,syncfs", "delay_enter=300ms")


def stalling_disk(site, node):
    return injected(site, node, "fsync,fdatasync,syncfs", "delay_enter=600ms")


def hung_disk(site, node):
    return injected(site, node, "fsync,fdatasync,syncfs", "delay_enter=600s")


def read_only(site, node):
    return injected(site, node, "pwrite64", "error=EROFS")


@contextlib.contextmanager
def immutable(site, node):
    """Files that are open stay writable, so the node keeps running."""
    paths = [disk(site, node), disk(site, node) / "disk-probe", site.blob_dir(node)]
    run_program("chattr", "+i", *paths)
    yield
    run_program("chattr", "-i", *paths)


def slow_process(site, *nodes):
    def stutter(done):
        while not done.is_set():
            for how, seconds in ((signal.SIGSTOP, 0.7), (signal.SIGCONT, 0.1)):
                for node in nodes:
                    os.kill(site.node(node)["pid"], how)
                time.sleep(seconds)

    return in_background(stutter)


@contextlib.contextmanager
def dead(site, node):
    site.kill(node)
    yield
    site.restart(node)


def leaders(site, node):
    return {group["leader"] for group in site.status(node)["groups"]}


def reported(site, node, about):
    return {check["code"] for check in site.status(node)["checks"] if check.get("subject") == f"node/{about}"}


def readiness(site):
    return [site.monitoring(node, "/readyz", timeout=timing.limit(30))[0] for node in NODES]


def wait_spread(site):
    wait_for("leaders on every node", lambda: leaders(site, 1) == set(NODES), 150, 1)


def shows(client, ident):
    ok(client.noop())
    return ok(client.uid("SEARCH", "HEADER", "X-E2E-Id", ident))[0].split()


class Mail:
    """Delivers to every account through one node, and reads the mail there."""

    def __init__(self, site, node):
        self.site, self.node, self.accepted = site, node, []
        self.clients = {user: site.imap(node, user, select="INBOX") for user in USERS}

    def send(self, user):
        ident = f"mail-{next(IDS)}"
        with contextlib.suppress(smtplib.SMTPException):
            self.site.deliver(self.node, [user], message(ident))
            self.accepted.append((user, ident))
            return ident
        return None

    def has(self, user, ident):
        with contextlib.suppress(AssertionError, imaplib.IMAP4.error):
            client = self.clients.pop(user, None) or self.site.imap(self.node, user, select="INBOX")
            found = shows(client, ident)
            self.clients[user] = client
            return found
        return None

    def round_trip(self, user):
        begin = time.monotonic()
        ident = wait_for("acceptance", lambda: self.send(user), 60, 0.2)
        wait_for(ident, lambda: self.has(user, ident), 60, 0.1)
        return time.monotonic() - begin

    def measure(self, seconds):
        """The slowest account's time in each round."""
        end, times = time.monotonic() + seconds, []
        with ThreadPoolExecutor(len(USERS)) as pool:
            while time.monotonic() < end:
                times.append(max(pool.map(self.round_trip, USERS)))
                time.sleep(0.3)
        return times

    def verify(self):
        """After the fault: node 1 leads again, and has each message once."""
        wait_spread(self.site)
        self.site.wait_equal(180)
        clients = {user: self.site.imap(1, user, select="INBOX") for user in USERS}
        for user, ident in self.accepted:
            assert len(shows(clients[user], ident)) == 1, ident


pytestmark = pytest.mark.own_mounts


@pytest.fixture
def site(request):
    """Each test has a new site, with small disks unless its parameter says otherwise."""
    options = getattr(request, "param", {"small_disks": True})
    with running_site(variables=options.get("variables", ())) as site:
        if options.get("small_disks"):
            move_to_small_disks(site)
        wait_spread(site)
        yield site


@pytest.mark.parametrize(
    ("fault", "code", "figure"),
    [
        pytest.param(full, "DISK_LOW", "one-disk-full", id="full"),
        pytest.param(no_space, "DISK_LOW", "one-disk-full", id="no_space"),
        pytest.param(slow_process, "NODE_SLOW", "one-node-slow", id="slow_process"),
        pytest.param(slow_disk, "NODE_SLOW", "one-node-slow", id="slow_disk"),
        pytest.param(hung_disk, "NODE_SLOW", "one-node-slow", id="hung_disk"),
        pytest.param(immutable, "DISK_READ_ONLY", "one-disk-read-only", id="immutable"),
        pytest.param(read_only, "NODE_UNREACHABLE", "one-disk-read-only", id="read_only"),
    ],
)
def test_one_sick(site, fault, code, figure, record_property):
    mail = Mail(site, 2)
    before = statistics.median(mail.measure(3))
    with fault(site, 1):
        outage = max(mail.measure(12))
        record_property(f"outages/{figure}", outage)

        # Longer than the interval at which leaders are spread.
        later = mail.measure(12)
        after = statistics.median(later)
        print(f"        {outage:.1f} s without mail; a delivery took {before:.2f} s, now {after:.2f} s", flush=True)
        assert max(outage, *later) <= timing.limit(5), later
        if timing.IS_QUIET:
            assert after < 2 * before + 0.15

        wait_for("no leader on the sick node", lambda: leaders(site, 2) <= {2, 3}, GRACE_SECONDS, 1)
        for node in (2, 3):
            wait_for(f"{code} on node {node}", lambda node=node: code in reported(site, node, 1), 20, 1)
        if fault is not read_only:
            wait_for("only the others to be ready", lambda: readiness(site) == [503, 200, 200], GRACE_SECONDS, 1)
            own = Mail(site, 1)
            print(f"        a delivery through the sick node takes {max(own.measure(2)):.1f} s", flush=True)
            ok(own.clients[1].append("INBOX", None, None, message("appended")))
            mail.accepted += own.accepted
    mail.verify()
    wait_for("the all-clear", lambda: code not in reported(site, 2, 1), 30, 1)


@pytest.mark.parametrize(
    ("first", "second", "figure"),
    [
        pytest.param(full, full, "two-disks-full", id="both_full"),
        pytest.param(out_of_space, out_of_space, "two-out-of-space", id="both_out_of_space"),
        pytest.param(no_space, dead, "two-out-of-space", id="no_space-dead"),
        pytest.param(slow_disk, dead, "one-dead-one-slow", id="slow_disk-dead"),
        pytest.param(stalling_disk, dead, "one-dead-one-slow", id="stalling_disk-dead"),
        pytest.param(slow_process, dead, "one-dead-one-slow", id="slow_process-dead"),
        pytest.param(hung_disk, dead, "one-dead-one-slow", id="hung_disk-dead"),
    ],
)
def test_one_healthy(site, first, second, figure, record_property):
    mail = Mail(site, 2)
    mail.measure(3)
    with first(site, 1), second(site, 3):
        times = mail.measure(35)
        if not timing.IS_QUIET:
            # The outage itself may have been the last round.
            times += mail.measure(1)
        record_property(f"outages/{figure}", max(times))

        print(f"        {max(times):.1f} s without mail; the last delivery took {times[-1]:.2f} s", flush=True)
        assert max(times) <= timing.limit(30), times
        assert times[-1] <= timing.limit(5), times
    mail.verify()


def assert_never_sick(site):
    """Other load can starve one node more than the others, which then rightly counts as sick."""
    if timing.IS_QUIET:
        for node in NODES:
            assert "node is sick" not in site.log(node)


@pytest.mark.skipif(not timing.IS_QUIET, reason="needs a quiet machine, and fills its cores")
@pytest.mark.parametrize("site", [{}], indirect=True, ids=["large_disks"])
def test_one_busy(site):
    end = time.monotonic() + 30

    def flood(user):
        while time.monotonic() < end:
            site.deliver(1, [user], message(f"mail-{next(IDS)}", 20_000))

    with ThreadPoolExecutor(32) as pool:
        list(pool.map(flood, USERS * 8))
    assert_never_sick(site)


def test_all_slow(site):
    mail = Mail(site, 2)
    with slow_process(site, *NODES):
        mail.measure(25)
    mail.measure(5)
    assert_never_sick(site)


def store_large_mail(site):
    client = site.imap(1, 1, select="INBOX")
    for number in range(5):
        ok(client.append("INBOX", None, None, message(f"large-{number}", 24 << 20)))
    site.wait_equal()
    assert all(site.blob_files(node) for node in NODES)
    return client


def test_all_full(site):
    client = store_large_mail(site)
    with full(site, 1), full(site, 2), full(site, 3, 40):
        let_finish(4)
        assert client.append("INBOX", None, None, message("refused"))[0] == "NO"
        ok(client.uid("MOVE", "1:*", "Trash"))
        ok(client.select("Trash"))
        ok(client.store("1:*", "+FLAGS", "\\Deleted"))
        ok(client.expunge())
        site.ask(1, "setting", "set", "retention.deleted_mail", "7d")
        site.ask(1, "node", "add", "spare")
        site.ask(1, "purge", site.user(1), "--yes")
        assert not any(site.blob_files(node) for node in NODES)
        Mail(site, 2).round_trip(1)


def has_closed(site):
    return "replica closed" in site.log(1)


def open_replicas(site, _client):
    assert not has_closed(site)


def closed_replicas(site, client):
    """Changes go on until the full node's memory cannot hold them."""
    wait_for("a closed replica", lambda: ok(client.copy("6:*", "INBOX")) and has_closed(site), 120, 1)


def purge_without_space(site, prepare):
    """Another program takes every byte of one disk. A second account keeps one of the purged messages."""
    store_large_mail(site)
    client = site.imap(2, 1, select="INBOX")
    shared = ok(client.fetch("1", "BODY.PEEK[]"))[0][1]
    ok(site.imap(2, 2).append("INBOX", None, None, shared))

    def large_files():
        return sum(path.stat().st_size > 1 << 20 for path in site.blob_files(1).values())

    assert large_files() == 5
    with no_space(site, 1):
        mail = Mail(site, 2)
        mail.measure(5)
        mail.accepted = [(user, ident) for user, ident in mail.accepted if user != 1]
        ok(client.noop())
        prepare(site, client)
        ok(client.store("1:5", "+FLAGS", "\\Deleted"))
        ok(client.expunge())
        with ThreadPoolExecutor(1) as pool:
            purge = pool.submit(site.ask, 2, "purge", site.user(1), "--yes", timeout=400)
            wait_for("free space", lambda: large_files() <= 1, 180, 1)
            time.sleep(2)
            assert large_files() == 1
            # The rewrite of the log needs more space than these files had.
            os.truncate(disk(site, 1) / "ballast", 0)
            assert "5 messages purged" in purge.result()
    mail.verify()


def roomy(_site, _node):
    return contextlib.nullcontext()


def test_purge_without_space_with_open_replicas(site):
    purge_without_space(site, open_replicas)


@pytest.mark.parametrize(
    "site", [{"small_disks": True, "variables": {"EVERPOST_CACHE_MIB": "16"}}], indirect=True, ids=["small_caches"]
)
def test_purge_without_space_with_closed_replicas(site):
    purge_without_space(site, closed_replicas)


@pytest.mark.parametrize("then", [roomy, full])
def test_purge_on_a_survivor(site, then):
    """Unequal disks fill up: two run out of space, and the third takes mail alone."""
    store_large_mail(site)
    mail = Mail(site, 2)
    with full(site, 1, 90), full(site, 3, 90):
        wait_for("survivor mode", lambda: max(mail.measure(1)) and "ALONE" in str(site.status(2)), 60, 1)
        mail.measure(5)
        client = site.imap(2, 1, select="INBOX")
        ok(client.store("1:5", "+FLAGS", "\\Deleted"))
        ok(client.expunge())
        with then(site, 2):
            let_finish(5)
            assert "5 messages purged" in site.ask(3, "purge", site.user(1), "--yes")
            assert all(shutil.disk_usage(disk(site, node)).free > 108 << 20 for node in NODES)
            mail.measure(1)
    mail.verify()
