"""A client's retry at another node, after a command was answered with NO although it took effect."""

import contextlib
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.waiting import retry
from testsite import message, ok

from replication.support import injected

# Enough for node 1 to lead the group of some of them.
USERS = range(1, 9)
SENT = message("retried")
OUTAGES_MAX = 10

pytestmark = pytest.mark.own_site(users=len(USERS))


@contextlib.contextmanager
def others_frozen(site):
    pids = [site.node(node)["pid"] for node in (2, 3)]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@contextlib.contextmanager
def other_disks_stalled(site):
    """The nodes still pass a read barrier, which a COPY begins with."""
    with contextlib.ExitStack() as stack:
        for node in 2, 3:
            stack.enter_context(injected(site, node, "fsync,fdatasync", "delay_enter=600s"))
        time.sleep(2)
        yield


def append(client):
    return client.append("Archive", None, None, SENT)


def copy(client):
    return client.uid("COPY", "1", "Archive")


def count(site, user):
    return retry(lambda: len(site.messages(2, user, "Archive")), (AssertionError, OSError), 90)


def fail_commands(site, clients, command, outage):
    """Runs the command in each session during an outage. Returns whether one took effect in spite of its NO."""
    with outage(site), ThreadPoolExecutor(len(USERS)) as pool:
        answers = list(pool.map(command, clients))
    assert all(status == "NO" and b"[UNAVAILABLE]" in text for status, [text] in answers), answers
    site.wait_equal(120)
    return any(count(site, user) for user in USERS)


def check_retry(site, command, outage):
    site.ask(1, "setting", "set", "survivor_after", "never")
    site.deliver(1, USERS, SENT)
    site.wait_equal()
    clients = [site.imap(1, user, select="INBOX") for user in USERS]
    # An outage can also stop every command before its entry is written.
    took_effect = (fail_commands(site, clients, command, outage) for _ in range(OUTAGES_MAX))
    assert any(took_effect), "no command took effect"
    # Only the first request after the last NO is a retry.
    for expected, node in enumerate([2, 2, 1], 1):
        for user in USERS:
            with site.imap(node, user, select="INBOX") as client:
                ok(command(client))
        assert [count(site, user) for user in USERS] == [expected] * len(USERS)


def test_a_retried_append_stores_no_second_copy(site):
    check_retry(site, append, others_frozen)


def test_a_retried_copy_stores_no_second_copy(site):
    check_retry(site, copy, other_disks_stalled)
