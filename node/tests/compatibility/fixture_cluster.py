"""A cluster at the addresses and the time of a released fixture."""

import fcntl
import tempfile
import time
from pathlib import Path

from harness.cluster import Cluster
from harness.site import shifted_clock

# The time at which the fixture begins, in seconds since 1970.
FIXTURE_TIME = 1_750_000_000
# The directory stores the nodes' cluster addresses, so this UDP port is fixed. It is below `testsite.BASES`.
CLUSTER_PORT = 8433
# The command's output and the keys of its rows that are compared.
DIRECTORY = {
    "domain": ("domain", "catch_all"),
    "account": ("address", "id", "group", "quota_bytes", "forwarding"),
    "alias": ("address", "targets"),
    "list": ("address", "owner", "posting", "members"),
    "route": ("domain", "route"),
    "setting": ("name", "value"),
    "node": ("node", "name", "site", "address"),
}


class FixtureCluster(Cluster):
    """A cluster at the fixture's addresses. A second one waits until the first has ended."""

    fixed_port = CLUSTER_PORT
    redb_nodes = ()

    def __init__(self, binary, **options):
        self.port_lock = open(Path(tempfile.gettempdir()) / f"everpost-e2e-{self.fixed_port}.lock", "w")
        fcntl.flock(self.port_lock, fcntl.LOCK_EX)
        super().__init__(binary, **options)
        self.cluster_port = self.fixed_port

    def configure(self, extra=""):
        """A node keeps the index engine of its data directory."""
        number = super().configure(extra)
        if number in self.redb_nodes or self.files(number, "index/index.redb"):
            self.edit_config(number, "", 'index_engine = "redb"\n')
        return number

    def set_clock(self, seconds):
        """Nodes that start from now on have a wall clock that shows this time now."""
        self.variables = shifted_clock(f"{seconds - int(time.time()):+d}") | {"NO_FAKE_STAT": "1"}

    def read_directory(self):
        return {
            noun: [{key: row[key] for key in keys} for row in self.json(noun, "list")]
            for noun, keys in DIRECTORY.items()
        }

    def files(self, node, pattern):
        return list(Path(self.node(node)["dir"]).glob(pattern))

    def close(self, keep):
        super().close(keep)
        # libfaketime leaves these behind when its process is killed.
        for pid in self.pids:
            for name in (f"faketime_shm_{pid}", f"sem.faketime_sem_{pid}"):
                Path("/dev/shm", name).unlink(missing_ok=True)
        self.port_lock.close()


def known_keys(found, expected):
    """`found` without the JSON keys that a newer binary has added."""
    if isinstance(found, dict) and isinstance(expected, dict):
        return {key: known_keys(value, expected[key]) for key, value in found.items() if key in expected}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return list(map(known_keys, found, expected))
    return found


def assert_no_repairs(cluster, node):
    """A file that cannot be decoded is quarantined and rebuilt, which would hide a format change."""
    patterns = ("quarantine/*", "**/*.damaged", "**/*.repair", "index.damaged-*", "index.replaced-*")
    quarantined = [path for pattern in patterns for path in cluster.files(node, pattern)]
    assert not quarantined, quarantined
    errors = [check for check in cluster.status(node)["checks"] if check["severity"] == "error"]
    assert not errors, errors
    logged = [line for line in cluster.log_since(node, 0).splitlines() if " ERROR " in line]
    assert not logged, logged
