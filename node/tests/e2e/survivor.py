"""Two of three nodes are killed under load: the third goes on by itself, and all of it is there on all nodes afterwards.

The bounds are those of docs/survivor-mode.md. `timing.limit` widens them on a busy machine.
"""

import contextlib
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import timing
from load import Load, fetch_flags, fetch_ids
from mbsync import Mbsync
from outside import NameServer, OutsideSite, Sink
from testsite import PASSWORD, Run, ok, wait_for

# `survivor_after` of a new cluster.
ALONE_AFTER = 10.0
EARLY_TAKEOVER_AFTER = 3.0
TAKES_OVER_WITHIN = 15.0
MERGED_WITHIN = 10.0
WORLD = "127.0.5.1"


def message(number):
    return f"From: a@outside.test\r\nSubject: number {number}\r\nX-E2E-Id: {number}\r\n\r\nbody {number}\r\n".encode()


def listed(client):
    """UIDVALIDITY, and the id of the message of each UID of the selected mailbox."""
    ok(client.noop())
    told = client.response("UIDVALIDITY")[1][0]
    # It is told once, when the mailbox is selected.
    client.validity = int(told) if told else client.validity
    return client.validity, dict(fetch_ids(client))


def view(site, node, user=1):
    with site.imap(node, user, select="INBOX") as client:
        return listed(client)


def held(load, node, delay=ALONE_AFTER):
    """New clients of a node that has lost the others just now: a delivery and an APPEND are held, and accepted when it goes on alone."""

    def accepted(kind):
        begin = time.monotonic()
        load.once(node, kind, f"held-{kind}")
        assert f"held-{kind}" in load.acknowledged, load.failures[node][-1]
        return time.monotonic() - begin

    with ThreadPoolExecutor() as clients:
        smtp, imap = clients.map(accepted, ("deliver", "append"))
    print(f"        SMTP is held for {smtp:.1f} s, APPEND for {imap:.1f} s, the bound is {TAKES_OVER_WITHIN:.0f} s", flush=True)
    # The others were last heard a little earlier. On a busy machine the clients may start much later than that.
    if timing.IS_QUIET:
        assert min(smtp, imap) > delay / 2, "something was accepted too early to be held"
    assert max(smtp, imap) < timing.limit(TAKES_OVER_WITHIN)


def wait_same(load, begin):
    """Waits until all nodes show the same: the same UIDs with the same flags in everybody's INBOX. `Load.check` says whose they are."""

    def shown(node, user):
        with load.site.imap(node, user, select="INBOX") as client:
            return client.response("UIDVALIDITY")[1], fetch_flags(client)

    def wait(user):
        same = lambda: shown(1, user) == shown(2, user) == shown(3, user)
        wait_for(f"the same INBOX of user {user} on all nodes", same, MERGED_WITHIN, 0.2)

    users = [*load.mail_users, *load.flag_user.values()]
    with ThreadPoolExecutor(len(users)) as clients:
        list(clients.map(wait, users))
    took = time.monotonic() - begin
    print(f"        the same on all nodes {took:.1f} s later, the bound is {MERGED_WITHIN:.0f} s", flush=True)
    assert took < timing.limit(MERGED_WITHIN)


class Idle:
    """A session that waits in IDLE all the time."""

    def __init__(self, address, user):
        self.socket = socket.create_connection(address, timeout=timing.limit(60))
        self.file = self.socket.makefile("rb")
        self.send(f"a LOGIN {user} {PASSWORD}", b"a OK")
        self.send("b SELECT INBOX", b"b OK")
        self.send("c IDLE", b"+")

    def send(self, line, until):
        """Sends a line; what was told before the answer."""
        self.socket.sendall(line.encode() + b"\r\n")
        told = []
        while not (answer := self.file.readline()).startswith(until):
            assert answer, f"the session ended: {told[-3:]}"
            told.append(answer)
        return told

    def end(self):
        """How many messages it was told of; nothing else may have been told."""
        told = self.send("DONE", b"c OK")
        counts = [int(number) for line in told for number in re.findall(rb"^\* (\d+) EXISTS", line)]
        others = [line for line in told if b"EXISTS" not in line and b"RECENT" not in line and b"Still" not in line]
        # The flag that another session set.
        assert all(b"FETCH (" in line for line in others), others
        assert counts == sorted(counts), counts
        self.socket.close()
        return counts[-1]


class Story:
    def __init__(self, site, world):
        self.site = site
        self.world = world
        self.load = Load(site, "survivor", pause=0.1)
        self.load.timeout = 60

    def begins(self):
        self.load.start()
        wait_for("the first successes", lambda: self.load.works((1, 2, 3), 0), 30)
        # Clients that stay with the third node.
        self.stays = self.site.imap(3, 1, select="INBOX")
        self.idle = Idle(self.site.address(3, "imap"), self.site.user(1))
        self.copy = Mbsync(self.site.address(3, "imap"), self.site.user(1))
        self.copy.run()
        self.before = listed(self.stays)

    def takes_over(self):
        begin = time.monotonic()
        self.site.kill(1)
        # The two that are left agree on something again, so the third lacks nothing of what they have.
        wait_for("successes without the first node", lambda: self.load.works((2, 3), begin), 30)
        time.sleep(1)
        self.site.kill(2)
        self.left = time.monotonic()
        held(self.load, 3, EARLY_TAKEOVER_AFTER)
        wait_for("successes of all clients", lambda: self.load.works([3], self.left + 1), 30)

    def goes_on(self, seconds):
        load = self.load
        known = len(load.acknowledged)
        time.sleep(seconds)
        load.hold()
        gap, where = load.longest_gap(self.left, time.monotonic(), [3])
        print(f"        {len(load.acknowledged)} messages acknowledged, the last {len(load.acknowledged) - known} by one node alone")
        print(f"        its clients waited {gap:.1f} s at most, at {where}", flush=True)
        assert gap < timing.limit(TAKES_OVER_WITHIN)
        self.refused_nothing()
        taken = set(list(load.acknowledged)[known:])
        there = {ident for user in load.mail_users for ident in view(self.site, 3, user)[1].values()}
        assert taken <= there, sorted(taken - there)
        with self.site.imap(3, 1, select="INBOX") as client:
            uids = sorted(listed(client)[1])
            ok(client.create('"Made alone"'))
            ok(client.uid("COPY", str(uids[-1]), '"Made alone"'))
            ok(client.uid("STORE", str(uids[0]), "+FLAGS", r"(\Flagged)"))
        codes = [check["code"] for check in self.site.status(3)["checks"]]
        assert "GROUP_ALONE" in codes, codes
        self.alone = self.still_has(self.before)
        self.copy.run()
        self.files = self.copy.names()
        assert len(self.files) == len(self.alone[1])

    def refused_nothing(self):
        refused = [text for moment, text in self.load.failures.get(3, []) if moment > self.left]
        assert not refused, refused[:5]

    def still_has(self, before):
        """What the session that stays sees now: all that it saw before, under the same numbers."""
        validity, now = listed(self.stays)
        assert validity == before[0]
        assert before[1].items() <= now.items(), sorted(before[1].items() - now.items())[:10]
        assert len(set(now.values())) == len(now), "a message came twice"
        return validity, now

    def sends(self):
        self.site.submit(1, ["somebody@world.test"], message("to the world"), node=3)
        wait_for("a message that was submitted to the survivor", self.world.transactions, 15, 0.1)

    def merges(self):
        self.site.restart(1)
        begin = time.monotonic()
        self.site.restart(2)
        wait_same(self.load, begin)
        # The others have added nothing but what was on its way when they were killed: nothing else is new to those who stayed.
        _, now = self.still_has(self.alone)
        print(f"        {len(now) - len(self.alone[1])} messages came from the others")
        assert self.idle.end() == len(now)
        for node in (3, 1):
            self.copy.use(self.site.address(node, "imap"))
            self.copy.run()
            names = self.copy.names()
            assert set(self.files) <= set(names) and len(names) == len(now), "mbsync fetched something again"
        for node in (1, 2, 3):
            with self.site.imap(node, 1, select='"Made alone"') as client:
                assert len(listed(client)[1]) == 1

    def together(self):
        self.load.finish((1, 2, 3))
        self.refused_nothing()
        # The others know that it has left.
        wait_for("an empty queue", lambda: self.site.queued() == 0, 30, 0.5)
        assert len(self.world.transactions()) == 1


def main():
    run = Run(__doc__)
    run.parser.add_argument("--seconds", type=float, default=10, help="how long the third node is alone, once it has taken over")
    run.parse()
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(run.site(OutsideSite, users=Load.users(3)))
        if site:
            stack.enter_context(NameServer(site, ["world MX 10 mx.world", f"mx.world A {WORLD}"]))
            story = Story(site, stack.enter_context(Sink(site, WORLD)))
            run.case("three nodes under load", story.begins)
            run.case("two are killed, the third takes over", story.takes_over)
            run.case("it goes on", story.goes_on, run.args.seconds)
            run.case("it sends mail to the world", story.sends)
            run.case("the others come back", story.merges)
            run.case("everything acknowledged is there once, at every node", story.together)
            run.case("all copies agree", site.wait_equal)
    run.finish()


if __name__ == "__main__":
    main()
