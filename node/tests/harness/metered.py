"""A site whose CPU time, memory, disk space and packets are measured, for the programs that report costs.

It runs in a network namespace of its own, so that only its packets are counted. Use the marker `own_network`.
"""

import collections
import contextlib
import json
import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import timing
from machines import ip
from testsite import DOMAIN, PASSWORD, memory, ok, run_program

from .cluster import Cluster
from .waiting import wait_for

SO_RCVBUFFORCE = 33


class MeteredSite(Cluster):
    """Starts without nodes."""

    def __init__(self, binary):
        assert len(run_program("ip", "-oneline", "link", "show", "up").splitlines()) == 1, (
            "not in a network namespace of its own"
        )
        ip("link", "set", "lo", "up")
        _, self.descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (self.descriptors, self.descriptors))
        super().__init__(binary)

    @property
    def numbers(self):
        return range(1, self.count + 1)

    def grow(self, nodes, groups):
        """Adds nodes until the site has this many, and waits until its replicas are placed."""
        if not self.count:
            self.start_outside()
            self.add_node(mailbox_groups=groups)
            self.everpost("domain", "add", DOMAIN)
        while self.count < nodes:
            self.add_node()
        if nodes >= 3:
            self.wait_clean(timeout=300)

    def cpu_seconds(self, number):
        """User and system time of a node, including threads that have ended."""
        # The clock id that clock_getcpuclockid(3) returns on Linux. /proc counts only in steps of 10 ms.
        return time.clock_gettime(~self.node(number)["pid"] << 3 | 2)

    def memory_mib(self, number, field="VmRSS"):
        return memory(self.node(number)["pid"], field)

    def disk_bytes(self, number, folder=""):
        total = 0
        for path in Path(self.node(number)["dir"], folder).rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_blocks * 512 if path.is_file() else 0
        return total

    @contextlib.contextmanager
    def packets(self):
        """After the block, the value has the sizes of the UDP packets that each node sent during it."""
        senders = {socket.inet_aton(self.host(number)): number for number in self.numbers}
        sizes = collections.defaultdict(list)
        with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP) as tap:
            tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 30)
            tap.setblocking(False)
            yield sizes
            with contextlib.suppress(BlockingIOError):
                while header := tap.recv(20):
                    if header[12:16] in senders:
                        sizes[senders[header[12:16]]].append(int.from_bytes(header[2:4]))
            assert Path("/proc/net/raw").read_text().split()[-1] == "0", "the capture dropped packets"

    def add_accounts(self, users, password=PASSWORD):
        """Adds accounts through the admin socket, many at a time."""

        def add(share):
            with contextlib.closing(self.admin_connection(1)) as connection:
                for user in share:
                    body = json.dumps({"address": self.user(user), "password": password}).encode()
                    connection.request("POST", "/v1/account-import", body, {"Content-Type": "application/json"})
                    response = connection.getresponse()
                    text = response.read()
                    assert response.status == 200, (user, response.status, text)

        in_parallel(add, [users[first::16] for first in range(min(16, len(users)))], 16)

    def idle_sessions(self, number, users):
        """A socket for each of these users, in IDLE on the INBOX."""

        def connect(user):
            session = socket.create_connection(self.address(number, "imap"), timeout=timing.limit(120))
            session.sendall(f"a LOGIN {self.user(user)} {PASSWORD}\r\nb SELECT INBOX\r\nc IDLE\r\n".encode())
            assert b"\r\nb OK" in read_until(session, b"+ idling\r\n")
            return session

        return in_parallel(connect, users)

    def workload(self, kind, users, count, *options):
        """Runs a workload of everpost-bench through all nodes."""
        target = [f"--{name}={self.node(number)[name]}" for name in ("smtp", "imap") for number in self.numbers]
        target += [f"--user={self.user(user)}" for user in users] + [f"--password={PASSWORD}"]
        command = [self.binary.with_name("everpost-bench"), *target, "workload", kind, "--count", count, *options]
        run_program(*command, timeout=1800)

    def read_inboxes(self, users):
        """Fetches each message and marks it as seen, through all nodes in turn. Returns their number and size."""

        def read(index):
            with self.imap(1 + index % self.count, users[index]) as client:
                count = int(ok(client.select("INBOX"))[0])
                return [len(ok(client.fetch(str(number + 1), "(BODY[])"))[0][1]) for number in range(count)]

        sizes = [size for inbox in in_parallel(read, range(len(users))) for size in inbox]
        return len(sizes), sum(sizes)

    def settle(self):
        """Waits for the indexers, and then long enough for files to be written and freed memory to be returned."""
        self.wait_indexed()
        time.sleep(3)

    def wait_indexed(self):
        for number in self.numbers:
            wait_for("the indexer", lambda node=number: not self.json("search", "status", node=node)["pending"], 600, 1)


def in_parallel(function, items, threads=8):
    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(function, items))


def read_until(session, text):
    received = b""
    while text not in received:
        more = session.recv(65536)
        assert more, f"the connection was closed after {received[-300:]!r}"
        received += more
    return received


def end_idle(sessions):
    """Checks that the sessions have stayed open, and closes them."""
    for session in sessions:
        session.sendall(b"DONE\r\n")
    for session in sessions:
        with session:
            read_until(session, b"c OK")
