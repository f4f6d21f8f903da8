"""Two sites of three machines with two ISPs each, and a witness: whatever happens to the lines, mail goes on, and nothing is lost or comes twice.

`wan.py` says what stands where. Times are printed with their bounds. `timing.limit` widens those on a busy machine.
"""

import collections
import contextlib
import itertools
import json
import math
import re
import threading
import time
import urllib.request

import timing
from machines import own_network
from testsite import Run, alive, fetch_all, message, ok, wait_for
from wan import GATEWAYS, SITES, Capture, Wan, site_of

# The gateway that dies. No client is sent there.
VICTIM = 4
# Where each user is at home, and abroad: one at a gateway, and one at a node without uplinks.
HOME, ABROAD = {1: 1, 2: 5}, {1: 6, 2: 2}
CUTS = ("line", "gateway", "site")
# What a cut makes of an ISP.
KINDS = {
    "dead": {"lets_in": False, "lets_out": False},
    "nothing out": {"lets_out": False},
    "nothing in": {"lets_in": False},
    "30 % lost": {"loss": 0.3},
}
# Seconds: until new calls to another site go on, until all do, of anything within a site, and the same while one of its nodes dies.
NEW, ALL, LOCAL, ELECTION = 1, 3, 1, 3
# Sessions of each user abroad that take turns, so that new calls begin while others wait.
CALLERS, TURN = 12, 0.2


class Step:
    """One thing that a client did."""

    def __init__(self, kind, user):
        self.kind, self.user = kind, user
        self.begin, self.end, self.error = time.monotonic(), math.inf, None


class Book:
    """What was acknowledged, and what the mailboxes have."""

    def __init__(self, site):
        self.site = site
        self.numbers = itertools.count()
        self.acknowledged = {user: set() for user in HOME}
        self.seen = {user: {} for user in HOME}

    def deliver(self, node, users, size):
        ident = f"u{next(self.numbers)}"
        text = message(ident, size)
        self.site.deliver(node, users, text)
        for user in users:
            self.acknowledged[user].add(ident)
        return text

    def append(self, client, user):
        ident = f"u{next(self.numbers)}"
        ok(client.append("INBOX", None, None, message(ident)))
        self.acknowledged[user].add(ident)

    def has_all(self, user):
        seen = self.seen[user]
        with self.site.imap(HOME[user], user, select="INBOX") as client:
            for part in ok(client.uid("FETCH", f"{max(seen, default=1)}:*", "(BODY.PEEK[HEADER.FIELDS (X-E2E-ID)])")):
                if isinstance(part, tuple):
                    seen[int(re.search(rb"UID (\d+)", part[0])[1])] = re.search(rb"Id: (\S+)", part[1])[1].decode()
        twice = [ident for ident, count in collections.Counter(seen.values()).items() if count > 1]
        assert not twice, f"twice: {twice}"
        return self.acknowledged[user] <= set(seen.values())

    def all_there(self):
        for user in HOME:
            wait_for(f"the mail of user {user}", lambda: self.has_all(user), 120, 0.5)

    def all_still_there(self):
        self.seen = {user: {} for user in HOME}
        assert all(map(self.has_all, HOME))
        print(f"        {sum(map(len, self.acknowledged.values()))} messages", flush=True)


class Load:
    """At both sites mail comes for both, somebody writes at home, and somebody reads and writes abroad."""

    def __init__(self, site, book):
        self.site, self.book = site, book
        self.steps, self.threads, self.clients = [], [], []
        self.stopped = threading.Event()
        for user in HOME:
            self.of_user(user)

    def of_user(self, user):
        doors = itertools.cycle(node for node in SITES[user] if node != VICTIM)
        home, abroad = self.session(HOME[user], user), self.session(ABROAD[user], user)
        ok(home.select("INBOX"))
        self.add("local", user, 0.5, lambda: self.book.deliver(next(doors), [1, 2], 20_000))
        self.add("local", user, 0.5, lambda: (self.book.append(home, user), ok(home.noop())))
        self.add("write", user, 0.5, lambda: self.book.append(abroad, user))
        for turn in range(CALLERS):
            client = self.session(ABROAD[user], user)
            self.add("call", user, CALLERS * TURN, lambda client=client: ok(client.status("INBOX", "(UIDNEXT)")), turn * TURN)

    def session(self, node, user):
        self.clients.append(self.site.imap(node, user, timeout=120))
        return self.clients[-1]

    def add(self, kind, user, period, work, offset=0):
        def repeat():
            while not self.stopped.wait((offset - time.monotonic()) % period):
                step = Step(kind, user)
                self.steps.append(step)
                try:
                    work()
                except Exception as error:
                    step.error = f"{kind} of user {user}: {error!r}"
                step.end = time.monotonic()

        self.threads.append(threading.Thread(target=repeat, daemon=True))

    def since(self, begin, kinds):
        """The steps that were under way at any time since then, once they have ended."""
        steps = [step for step in self.steps if step.kind in kinds and step.end > begin]
        wait_for("the clients", lambda: all(step.end < math.inf for step in steps), 130)
        return steps

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join(timing.limit(130))
        for client in self.clients:
            with contextlib.suppress(OSError):
                client.shutdown()


class Story:
    def __init__(self, site):
        self.site = site
        self.book = Book(site)
        self.load, self.wrong = None, []

    @contextlib.contextmanager
    def under_load(self):
        """Afterwards everything is healed, and all that was acknowledged has to be there once."""
        # One trouble after the other: a line needs some seconds until it is used again.
        self.site.wait_connected()
        self.wrong = []
        with Load(self.site, self.book) as self.load:
            try:
                yield
            finally:
                self.heal()
        self.book.all_there()
        assert not self.wrong, self.wrong[:10]

    def heal(self):
        for isp in itertools.chain(*self.site.lines.values()):
            isp.heal()
        if not alive(self.site.node(VICTIM)["pid"]):
            self.site.restart(VICTIM)

    def measure(self, name, happen, seconds, has_link=True, local=LOCAL):
        """Has something happen, and judges what the clients saw from then on. Without a good link nothing is asked of those abroad."""
        begin = time.monotonic()
        happen()
        time.sleep(seconds)
        # On a busy machine the clients may not have had a turn yet.
        wanted = {(kind, user) for kind in (("local", "call") if has_link else ("local",)) for user in HOME}
        begun = lambda: {(step.kind, step.user) for step in self.load.steps if step.begin > begin + 0.02}
        wait_for("a new step of each client", lambda: wanted <= begun(), 130)
        steps = self.load.since(begin, ("local", "call", "write") if has_link else ("local",))
        longest = lambda *kinds: max(step.end - max(step.begin, begin) for step in steps if step.kind in kinds)
        found = [("within a site", longest("local"), local)]
        if has_link:
            # Not those that may have got through while it happened.
            new = [step for step in steps if step.kind == "call" and step.begin > begin + 0.02]
            first = max(min((step.end for step in new if step.user == user), default=math.inf) for user in HOME)
            found += [("new calls after", first - begin, NEW), ("the longest call", longest("call", "write"), ALL)]
        print(f"        {name}: " + ", ".join(f"{what} {took:.2f} s (bound {bound})" for what, took, bound in found), flush=True)
        self.wrong += [f"{name}: {what} {took:.2f} s" for what, took, bound in found if took > timing.limit(bound)]
        self.wrong += [f"{name}: {step.error}" for step in steps if step.error]

    def ordinary(self):
        directory = lambda: next(group for group in json.loads(self.site.everpost("--json", "group", "list")) if group["group"] == 0)
        wait_for("a voter of the directory at each site", lambda: sorted(map(site_of, directory()["voters"])) == [1, 2, 3], 90, 0.5)
        with self.under_load():
            self.measure("nothing is cut", lambda: None, 3)
        # Connections from before the uplinks were known are given up after half a minute.
        ways = lambda: [way for node in self.site.uplinks() if node["node"] in GATEWAYS for way in node["ways"] if way["node"] in GATEWAYS]
        wait_for("everything to go by the uplinks", lambda: all(way["uplink"] for way in ways() if way["state"] == "used"), 60, 1)
        told = self.site.everpost("status", "--wan")
        assert re.search(r"^site-1 +- +[A-Z]+ +[A-Z]+$", told, re.M) and re.search(r" ms +\d+\.\d % +\d+$", told, re.M), told

    def local_stays(self):
        """What leaves is encrypted, so it is its size that tells: none of these messages can be packed into less than 480,000 octets."""
        with Capture(self.site) as idle:
            time.sleep(2)
        with Capture(self.site) as local:
            texts = [self.book.deliver(node, [user], 1_000_000) for user in HOME for node in SITES[user]]
            for user in HOME:
                with self.site.imap(SITES[user][-1], user, select="INBOX") as client:
                    fetch_all(client)
            time.sleep(2)
        # That the capture would have seen it.
        with Capture(self.site) as crossing:
            texts.append(self.book.deliver(1, [2], 1_000_000))
            self.book.all_there()
        rate = len(idle.octets) / idle.seconds
        stayed, crossed = (len(capture.octets) - rate * capture.seconds for capture in (local, crossing))
        print(f"        octets beyond the {rate:.0f} of each idle second: {stayed:.0f} with 6 MB of local mail, {crossed:.0f} with 1 MB that crosses", flush=True)
        assert stayed < 400_000 and crossed > 200_000
        for clear in (b"X-E2E-Id", b"sender@outside.test", b"user1@", b"user2@", *(text[-40:] for text in texts)):
            assert clear not in local.octets and clear not in crossing.octets, clear

    def cuts(self, order, kind, at=2, seconds=4):
        """One after the other, each on top of those before: the ISP of a site that carries most, a gateway, both ISPs."""
        cut = lambda isps: [vars(isp).update(KINDS[kind]) for isp in isps]
        with self.under_load():
            for count, what in enumerate(order, 1):
                has_link = "site" not in order[:count]
                if what == "gateway":
                    self.measure(what, lambda: self.site.kill(VICTIM), seconds, has_link, ELECTION)
                else:
                    isps = [self.site.busiest(at)] if what == "line" else self.site.lines[at]
                    self.measure(what, lambda: cut(isps), seconds, has_link)
                    if has_link and kind == "dead":
                        wait_for("the check at a node without uplinks", lambda: "UPLINK_DOWN" in self.codes(SITES[at][-1]), 30, 0.5)
            if not has_link:
                self.witness_decides()
            if not has_link and kind == "dead":
                self.seen_isolated()
            healed = time.monotonic()
            self.measure("healed", lambda: (self.heal(), self.site.wait_connected()), 0.5, has_link, ELECTION if "gateway" in order else LOCAL)
        print(f"        all uplinks work and all mail is there {time.monotonic() - healed:.1f} s after the healing", flush=True)

    def seen_isolated(self):
        """The first site says that it does not reach the second one, and that mail waits for it."""
        def is_told():
            told = self.site.everpost("status", "--wan")
            return re.search(r"^site-1 +- +DOWN ", told, re.M) and re.search(r"^site-1 +site-2 +- +- +- +[1-9]\d*$", told, re.M)

        wait_for("the matrix to show it", is_told, 30, 0.5)
        wait_for("the check at a node without uplinks", lambda: "SITE_ISOLATED" in self.codes(SITES[2][-1]), 30, 0.5)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.site.host(1)}:9100/metrics") as answer:
            metrics = answer.read().decode()
        values = lambda name: [int(value) for value in re.findall(rf"^everpost_{name}{{.*}} (\d+)$", metrics, re.M)]
        assert len(values("uplink_up")) == 2 and 4 in values("link_state") and sum(values("site_waiting_recipients")) > 0, metrics

    def codes(self, node):
        return [check["code"] for check in self.site.status(node)["checks"]]

    def witness_decides(self):
        """With the witness the first site has the directory's majority."""
        domain = f"d{next(self.book.numbers)}.test"
        is_made = lambda: self.site.everpost("domain", "add", domain, check=False)[0] in (0, 73)
        self.measure("the directory changes", lambda: wait_for("a new domain", is_made, 60, 0.5), 0.5, False)

    def addresses_change(self):
        """First one of the second site, then one at each end at once."""
        lines, move = self.site.lines, self.site.isps.move

        def is_known(isp):
            addresses = [uplink["address"] or "" for node in self.site.uplinks() for uplink in node["uplinks"]]
            return sum(address.startswith(f"{isp.address}:") for address in addresses) == 2

        with self.under_load():
            for name, isps in (("at one end", [lines[2][0]]), ("at both ends", [lines[2][1], lines[1][1]])):
                self.measure(name, lambda: (list(map(move, isps)), wait_for("the new address", lambda: is_known(isps[0]), 90, 1)), 1)

    def rehearsal(self):
        """An administrator takes the line that carries most out of use; it comes back by itself."""
        def drill():
            told = self.site.everpost("site", "drill", "--fail", f"isp-{used.number}", "--for", "8s", timeout=90)
            assert "used again" in told, told

        with self.under_load():
            used = self.site.busiest(1)
            self.measure("drill", drill, 1)


def main():
    own_network()
    run = Run(__doc__)
    run.parser.add_argument("--every-order", action="store_true", help="the three cuts in each order and of each kind, and nothing else")
    run.parse()
    with run.site(Wan) as site:
        if site:
            story = Story(site)
            run.case("mail between the sites", story.ordinary)
            if run.args.every_order:
                for order, kind in itertools.product(itertools.permutations(CUTS), KINDS):
                    run.case(f"{kind}: {', '.join(order)}", story.cuts, order, kind)
            else:
                run.case("local mail stays local", story.local_stays)
                run.case("a line, a gateway and then a whole site are cut", story.cuts, CUTS, "dead")
                run.case("a line is cut one way", story.cuts, ["line"], "nothing out", 1)
                run.case("a line loses a third", story.cuts, ["line"], "30 % lost", 1, 12)
                run.case("addresses change", story.addresses_change)
                run.case("a rehearsal", story.rehearsal)
            run.case("everything acknowledged is there once", story.book.all_still_there)
            run.case("all copies agree", site.wait_equal)
    run.finish()


if __name__ == "__main__":
    main()
