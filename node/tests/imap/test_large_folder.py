"""IMAP commands on a whole large folder, while another account of the same mailbox group is served.

Prints the time of each command, the other account's longest wait and the nodes' memory.
"""

import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from harness.parameters import Parameters
from testsite import memory, ok

# Seconds. A large command reports progress every 10 s, so clients with this timeout stay connected.
SILENCE_MAX = 60
SUBJECTS = 4
# One more than the mailbox groups of a quickstart.
USERS = 5
PARAMS = Parameters(messages=500_000, nodes=3)


class Folders:
    """The account with the large folder, and its neighbour."""

    def __init__(self, site, size):
        self.site, self.size = site, size
        users, groups = {site.user(user): user for user in range(1, USERS + 1)}, {}
        for account in site.json("account", "list"):
            if account["address"] in users:
                groups.setdefault(account["group"], []).append(users[account["address"]])
        owner, neighbour = max(groups.values(), key=len)[:2]
        self.client = site.imap(1, owner, SILENCE_MAX)
        self.neighbour = site.imap(site.count, neighbour, SILENCE_MAX)
        ok(self.neighbour.append("INBOX", None, None, b"Subject: neighbour\r\n\r\nhello\r\n"))
        ok(self.neighbour.select("INBOX"))

    def timed(self, name, command, *arguments):
        """Runs a command while the neighbour changes flags. Returns the command's data."""
        begin, waits = time.monotonic(), []
        with ThreadPoolExecutor(1) as pool:
            answer = pool.submit(command, *arguments)
            while True:
                asked = time.monotonic()
                ok(self.neighbour.store("1", "-FLAGS" if len(waits) % 2 else "+FLAGS", r"(\Seen)"))
                waits.append(time.monotonic() - asked)
                if wait([answer], 0.1).done:
                    break
        nodes = ", ".join(f"{memory(node['pid'], 'VmRSS'):.0f}" for node in self.site.info["nodes"])
        peak = max(memory(node["pid"], "VmHWM") for node in self.site.info["nodes"])
        print(
            f"        {name}: {time.monotonic() - begin:.1f} s; the neighbour got {len(waits)} answers, each within "
            f"{max(waits):.2f} s; nodes use {nodes} MiB, peak {peak:.0f} MiB",
            flush=True,
        )
        return ok(answer.result())

    def status(self, mailbox, item):
        return int(ok(self.client.status(mailbox, f"({item})"))[0].split()[-1].rstrip(b")"))

    def select(self, mailbox):
        """Selects a mailbox that must have all messages, and returns their UIDs."""
        assert int(ok(self.client.select(mailbox))[0]) == self.size
        uids = [int(uid) for uid in ok(self.client.uid("SEARCH", "ALL"))[0].split()]
        assert len(uids) == self.size and uids == sorted(set(uids))
        return uids

    def samples(self):
        """The subjects of some messages all over the selected mailbox."""
        numbers = ",".join(map(str, [*range(1, self.size, self.size // 50 | 1), self.size]))
        parts = ok(self.client.fetch(numbers, "(BODY.PEEK[HEADER.FIELDS (SUBJECT)])"))
        return [part[1] for part in parts if isinstance(part, tuple)]

    def assert_emptied(self, mailbox):
        assert len(self.client.response("EXPUNGE")[1]) == self.size
        assert self.status(mailbox, "MESSAGES") == 0


def expand(uid_set):
    ranges = [[int(uid) for uid in part.split(b":")] for part in uid_set.split(b",")]
    return [uid for ends in ranges for uid in range(ends[0], ends[-1] + 1)]


pytestmark = [pytest.mark.site(nodes=PARAMS.nodes, users=USERS), pytest.mark.story]


@pytest.fixture(scope="module")
def folders(site):
    return Folders(site, PARAMS.messages)


def test_fill(folders):
    client = folders.client
    count = min(SUBJECTS, folders.size)
    for number in range(count):
        ok(client.append("INBOX", None, None, b"Subject: %d\r\n\r\nhello\r\n" % number))
    ok(client.select("INBOX"))
    while count < folders.size:
        more = min(count, folders.size - count)
        ok(client.copy(f"1:{more}", "INBOX"))
        count += more
    folders.select("INBOX")


def transfer(folders, command, source, target):
    uids, samples = folders.select(source), folders.samples()
    folders.timed(command, folders.client.uid, command, "1:*", target)
    validity, old, new = folders.client.response("COPYUID")[1][-1].split()
    if command == "MOVE":
        folders.assert_emptied(source)
    else:
        assert folders.select(source) == uids
    assert int(validity) == folders.status(target, "UIDVALIDITY")
    assert expand(old) == uids and expand(new) == folders.select(target)
    assert folders.samples() == samples


def test_copy(folders):
    transfer(folders, "COPY", "INBOX", "Archive")


def test_move(folders):
    transfer(folders, "MOVE", "Archive", "Trash")


def test_store(folders):
    uids = folders.select("Trash")
    assert len(folders.timed("STORE", folders.client.store, "1:*", "+FLAGS", r"(\Seen \Deleted old)")) == folders.size
    assert folders.status("Trash", "UNSEEN") == 0
    assert folders.select("Trash") == uids


def test_keywords(folders):
    """Uses up the mailbox's keywords, so that the next one makes the server read all messages."""
    for number in range(255):
        ok(folders.client.store("1", "FLAGS", rf"(\Deleted k{number})"))
    folders.timed("STORE at the keyword limit", folders.client.store, "1", "FLAGS", r"(\Deleted new)")
    folders.select("Trash")
    flags = folders.client.response("FLAGS")[1][-1].strip(b"()").split()
    assert {flag for flag in flags if not flag.startswith(b"\\")} == {b"old", b"k254", b"new"}, flags


def test_expunge(folders):
    assert len(folders.timed("EXPUNGE", folders.client.expunge)) == folders.size
    assert folders.status("Trash", "MESSAGES") == 0


def test_rename(folders):
    folders.select("INBOX")
    samples, before = folders.samples(), [folders.status("INBOX", item) for item in ("UIDVALIDITY", "UIDNEXT")]
    folders.timed("RENAME", folders.client.rename, "INBOX", "Old")
    folders.assert_emptied("INBOX")
    assert [folders.status("INBOX", item) for item in ("UIDVALIDITY", "UIDNEXT")] == before
    folders.select("Old")
    assert folders.samples() == samples


def test_delete(folders):
    ok(folders.client.select("INBOX"))
    folders.timed("DELETE", folders.client.delete, "Old")
    ok(folders.client.create("Old"))
    assert folders.status("Old", "MESSAGES") == 0


def test_all_copies_agree(site):
    site.wait_equal(1200)
