"""A node serves an office in 256 MB.

The first of three nodes has the default configuration, and a /proc/meminfo that shows 256 MB. It serves logins, IMAP,
JMAP and a message of 40 MB, while mail arrives and is indexed. Its resident set must never exceed that memory.
The module needs root and an optimised binary.
"""

import contextlib
import signal

import pytest
from harness.jmapclient import Server, User, ref
from harness.metered import MeteredSite, end_idle, in_parallel
from harness.parameters import Parameters
from harness.waiting import in_background
from testsite import fetch_all, message, ok

MB = 1_000_000
PARAMS = Parameters(megabytes=256, nodes=3, groups=16, users=50, messages=5000)


def restart_small(site, megabytes):
    """Restarts the first node with this much memory, HTTPS and the default cost of password hashes."""
    site.end(1, signal.SIGTERM)
    https = site.node(1)["https"] = f"127.0.0.1:{site.base + 1443}"
    config = site.config(1).read_text().split("[password]")[0]
    site.config(1).write_text(config.replace("[listen]\n", f'[listen]\nhttps = "{https}"\n'))
    launcher, meminfo = site.dir / "launcher", site.dir / "meminfo"
    meminfo.write_text(f"MemTotal: {megabytes * MB // 1024} kB\n")
    script = f'mount --bind {meminfo} /proc/meminfo && exec "$0" "$@"'
    launcher.write_text(f"""#!/bin/sh\nexec unshare --mount sh -c '{script}' "{site.binary}" "$@"\n""")
    launcher.chmod(0o755)
    site.start(1, launcher)
    site.wait_for_leaders(1)


def read_by_imap(site, user):
    with site.imap(1, user, select="INBOX") as client:
        assert fetch_all(client)
        assert ok(client.search(None, "TEXT", "Message-ID"))[0]
        ok(client.store("1:*", "+FLAGS", r"(\Seen)"))


def read_by_jmap(server, user):
    get = {"#ids": ref(0, "Email/query", "/ids"), "fetchAllBodyValues": True}
    query = {"collapseThreads": True, "limit": 50}
    _, emails = User(server, server.site.user(user)).calls(("Email/query", query), ("Email/get", get))
    assert emails[1]["list"]


def large_message(site):
    sent = message("large", 40 * MB)
    site.deliver(1, ["large"], sent)
    assert site.find_message(1, "large", "large").endswith(sent)


@contextlib.contextmanager
def phase(site, name):
    """Prints the first node's peak of anonymous memory, which the kernel cannot reclaim, and of its resident set."""
    samples = []

    def sample(done):
        while not done.wait(0.02) and not site.is_dead(1):
            samples.append((site.memory_mib(1, "RssAnon"), site.memory_mib(1)))

    try:
        with in_background(sample):
            yield
    finally:
        assert not site.is_dead(1), f"the node exited with {site.children[1].poll()} during: {name}"
    anonymous, resident = (max(column) * 2**20 / MB for column in zip(*samples, strict=True))
    print(f"        {name}: peak {anonymous:.0f} MB anonymous, {resident:.0f} MB resident", flush=True)


pytestmark = [pytest.mark.site(kind=MeteredSite), pytest.mark.own_network]


def test_an_offices_load(site):
    site.grow(PARAMS.nodes, PARAMS.groups)
    restart_small(site, PARAMS.megabytes)
    users = range(PARAMS.users)
    server = Server(site)
    with phase(site, "accounts and logins"):
        site.add_accounts([*users, "large"])
        sessions = site.idle_sessions(1, 3 * list(users))
    with phase(site, f"{PARAMS.messages} deliveries"):
        site.workload("smtp", users, PARAMS.messages)
    with phase(site, "indexing"):
        site.wait_indexed()
    with phase(site, "IMAP, JMAP, new passwords, deliveries and a large message at once"), server.connections:
        jobs = [
            lambda: in_parallel(lambda user: read_by_imap(site, user), users, 4),
            lambda: in_parallel(lambda user: read_by_jmap(server, user), users, 4),
            lambda: site.add_accounts([f"new{user}" for user in users]),
            lambda: site.workload("smtp", users, PARAMS.messages // 4, "--seed", 2),
            lambda: large_message(site),
        ]
        in_parallel(lambda job: job(), jobs)
        site.wait_indexed()
    end_idle(sessions)
    peak = site.memory_mib(1, "VmHWM") * 2**20 / MB
    print(f"        peak resident set: {peak:.0f} MB")
    assert peak <= PARAMS.megabytes
