"""Two sites that mirror each other, and a witness: one is cut off and goes on, its mirror takes over, it comes back; then one is lost for good.

User 1 lives at site-1 (nodes 1 to 3, group 1), user 2 at site-2 (nodes 4 to 6, group 2); site-3 is node 7.
"""

import imaplib
import json
import re
import time

from machines import Machines, own_network
from testsite import DOMAIN, PASSWORD, Run, alive, check_stored, fetch_all, message, ok, wait_for

NODES = {1: [1, 2, 3], 2: [4, 5, 6], 3: [7]}


class Sites(Machines):
    def found(self, config):
        super().found(config, "--mailbox-groups", 1)

    def token(self, number):
        site = f"site-{(number + 2) // 3}"
        if number % 3 == 1:
            self.everpost("site", "add", site, "--mailbox-groups", 1)
        return json.loads(self.everpost("--json", "site", "token", site, f"mx{number}"))["token"]

    def add_user(self, user):
        self.everpost("domain", "set", DOMAIN, "--site", f"site-{user}")
        add = lambda: self.everpost("account", "add", self.user(user), "--password", PASSWORD, check=False)[0] == 0
        wait_for(f"user {user}", add, 60, 0.5)

    def size_of_site(self, number):
        return len(NODES[(number + 2) // 3])


class Story:
    def __init__(self, site):
        self.site = site
        self.sent = {1: {}, 2: {}}
        # What each (user, UID) has ever meant, at whichever node.
        self.meant = {}
        self.validity = {}

    def ask(self, node, *arguments):
        return json.loads(self.site.ask(node, "--json", *arguments))

    def refused(self, node, words, *arguments):
        code, _, told = self.site.ask(node, *arguments, check=False)
        assert code != 0 and words in told, (code, told)

    def send(self, node, user, name, size=2000):
        self.sent[user][name] = message(name, size)
        self.site.deliver(node, [user], self.sent[user][name])

    def inbox(self, node, user):
        """UIDs by name; None while it cannot be read."""
        try:
            with self.site.imap(node, user) as client:
                ok(client.select("INBOX", readonly=True))
                found = fetch_all(client)
                validity = client.response("UIDVALIDITY")[1]
        except (AssertionError, imaplib.IMAP4.error, OSError):
            return None
        assert self.validity.setdefault(user, validity) == validity
        uids = {}
        for uid, stored in found:
            name = re.search(rb"X-E2E-Id: (\S+)", stored)[1].decode()
            check_stored(stored, self.sent[user][name])
            assert name not in uids, f"{name} is there twice"
            assert self.meant.setdefault((user, uid), name) == name, f"UID {uid} means two messages"
            uids[name] = uid
        return uids

    def has_all(self, node, user):
        complete = lambda: (uids := self.inbox(node, user)) and uids.keys() == self.sent[user].keys() and uids
        return wait_for(f"all mail of user {user} at node {node}", complete, 180, 0.5)

    def mirror(self, node, group):
        return next(row for row in self.ask(node, "mirror", "list") if row["group"] == group)

    def until(self, node, group, **wanted):
        wait_for(f"mirror {group}: {wanted}", lambda: wanted.items() <= self.mirror(node, group).items(), 90, 0.5)

    def voters(self, node, group):
        return next(row["voters"] for row in self.site.status(node)["groups"] if row["group"] == group)

    def warns(self, node, code):
        wait_for(code, lambda: any(check["code"] == code for check in self.site.status(node)["checks"]), 30, 0.5)

    def copied(self):
        self.send(1, 1, "early", 1_500_000)
        self.send(4, 2, "other")
        with self.site.imap(1, 1) as client:
            for name in ("News/Home", "News/Mirror", "News/Kept"):
                ok(client.create(name))
                ok(client.subscribe(name))
        self.refused(1, "home", "mirror", "set", "--site", "site-1", "--at", "site-1")
        self.ask(1, "mirror", "set", "--account", self.site.user(1), "--at", "site-2")
        self.ask(1, "mirror", "set", "--site", "site-2", "--at", "site-1")
        self.send(5, 1, "by-the-mirror")
        self.before = self.has_all(5, 1)
        for group in (1, 2):
            self.until(1, group, late_nodes=[])
        wait_for("all bytes everywhere", lambda: all(len(self.site.blob_files(node)) == 3 for node in range(1, 7)), 60, 0.5)
        wait_for("a voter at each site", lambda: len({(node + 2) // 3 for node in self.voters(1, 0)}) == 3, 60, 0.5)
        self.refused(4, "not gone", "site", "fail-over", "site-1", "--yes")

    def renamed(self):
        """At the mirror's site. The later cases use the old address, at every site and after each fail-over."""
        self.ask(4, "account", "rename", self.site.user(1), f"renamed@{DOMAIN}")
        for node in range(1, 8):
            listed = lambda node=node: f"renamed@{DOMAIN}" in self.site.ask(node, "account", "list")
            wait_for(f"the new address at node {node}", listed, 60, 0.5)
        for node in 1, 4:
            with imaplib.IMAP4(*self.site.address(node, "imap"), timeout=60) as client:
                client.login(f"renamed@{DOMAIN}", PASSWORD)
                ok(client.select("INBOX", readonly=True))
                assert [uid for uid, _ in fetch_all(client)] == sorted(self.before.values())

    def read_only(self):
        self.site.cut(NODES[1], NODES[2] + NODES[3])
        self.send(2, 1, "behind-the-cut")
        self.send(6, 1, "waits")
        self.warns(1, "MIRROR_LAG")
        time.sleep(5)
        assert wait_for("a readable mirror", lambda: self.inbox(4, 1), 0, 0.5) == self.before
        with self.site.imap(4, 1) as client:
            try:
                client.select("INBOX")
                raise AssertionError("a mirror passes for writable")
            except client.readonly:
                assert any(b"as of" in line for line in client.untagged_responses["OK"]), client.untagged_responses
            client.untagged_responses.clear()
            answer = client.create("Never")
            assert answer[0] == "NO" and b"UNAVAILABLE" in answer[1][0], answer
        assert not self.mirror(4, 1)["failed_over"], "nobody has allowed that"

    def takes_over(self):
        begin = time.monotonic()
        self.ask(4, "mirror", "set", "--site", "site-1", "--at", "site-2", "--fail-over-after", "10s")
        self.until(4, 1, site="site-2")
        self.send(4, 1, "at-the-mirror")
        wait_for("new mail", lambda: "at-the-mirror" in (self.inbox(4, 1) or {}), 60, 0.2)
        print(f"        new mail is shown {time.monotonic() - begin:.1f} s after the take-over was allowed", flush=True)
        wait_for("three voters", lambda: self.voters(4, 1) == NODES[2], 60, 0.5)
        self.warns(4, "SITE_FAILED_OVER")
        self.refused(4, "does not have all", "site", "fail-back", "site-1")
        self.refused(4, "needed", "mirror", "remove", "--site", "site-1", "--yes")
        # The old home knows nothing of it.
        self.send(3, 1, "unnoticed", 1_200_000)
        self.send(3, 2, "queued-at-the-old-home")
        with self.site.imap(1, 1, select="INBOX") as client:
            ok(client.uid("STORE", str(self.before["early"]), "+FLAGS", r"(\Flagged)"))
            ok(client.unsubscribe("News/Home"))
        with self.site.imap(4, 1) as client:
            ok(client.unsubscribe("News/Mirror"))
        self.inbox(1, 1)

    def merged(self):
        highest = max(uid for user, uid in self.meant if user == 1)
        begin = time.monotonic()
        self.site.heal()
        uids = self.first_merged = self.has_all(5, 1)
        print(f"        all is there {time.monotonic() - begin:.1f} s after the cut", flush=True)
        assert self.before.items() <= uids.items(), "old mail keeps its numbers"
        assert min(uids["unnoticed"], uids["behind-the-cut"]) > highest, "who goes by the highest UID misses nothing"
        with self.site.imap(6, 1, select="INBOX") as client:
            assert ok(client.uid("SEARCH", "FLAGGED")) == [b"%d" % uids["early"]]
            subscribed = ok(client.lsub('""', "News/*"))
            assert len(subscribed) == 1 and b"News/Kept" in subscribed[0], subscribed
        self.has_all(4, 2)
        self.until(4, 1, late_nodes=[])
        self.send(1, 1, "at-a-site-without-groups")
        self.has_all(2, 1)

    def fails_back(self):
        before, begin = self.has_all(1, 1), time.monotonic()
        with self.site.imap(1, 1, select="INBOX") as home, self.site.imap(4, 1, select="INBOX") as away:
            self.ask(4, "site", "fail-back", "site-1")
            print(f"        the group is at home after {time.monotonic() - begin:.1f} s", flush=True)
            self.send(1, 1, "home-again")
            self.has_all(1, 1)
            for client in (home, away):
                ok(client.noop())
                assert len(fetch_all(client)) == len(before) + 1
        wait_for("voters at home", lambda: self.voters(1, 1) == NODES[1], 60, 0.5)
        assert self.first_merged.items() <= before.items() <= self.has_all(1, 1).items()

    def witness_removed(self):
        self.refused(7, "ask one of a site that stays", "site", "remove", "site-3", "--yes")
        self.ask(7, "mirror", "remove", "--site", "site-2", "--yes")
        groups = lambda node: [row["group"] for row in self.site.status(node)["groups"]]
        wait_for("the end of the mirror", lambda: all(groups(node) == [0, 1] for node in NODES[1]), 30, 0.5)
        self.ask(7, "mirror", "set", "--site", "site-2", "--at", "site-1")
        self.send(7, 2, "last-of-the-witness")
        self.ask(1, "site", "remove", "site-3", "--yes")
        wait_for("the end of its node", lambda: not alive(self.site.node(7)["pid"]), 60, 0.2)
        self.has_all(4, 2)
        self.warns(1, "WITNESS_MISSING")

    def lost_for_good(self):
        """The one that has the directory's majority."""
        lost = 1 if sum(node in NODES[1] for node in self.voters(1, 0)) > 1 else 2
        left = NODES[3 - lost]
        self.until(1, lost, late_nodes=[])
        count = len(self.sent[1]) + len(self.sent[2])
        wait_for("all bytes", lambda: len(self.site.blob_files(left[0])) == count, 60, 0.5)
        self.site.kill(*NODES[lost])
        self.until(left[1], lost, state="silent")
        begin = time.monotonic()
        self.ask(left[1], "site", "fail-over", f"site-{lost}", "--yes")
        print(f"        by hand, with the directory: {time.monotonic() - begin:.1f} s", flush=True)
        self.ask(left[1], "site", "remove", f"site-{lost}", "--force", "--yes")
        for user in (1, 2):
            self.send(left[0], user, f"after-{user}")
            self.has_all(left[2], user)
        codes = lambda: {check["code"] for node in left for check in self.site.status(node)["checks"]}
        wait_for("a site that is well", lambda: codes() <= {"POSTMASTER_MISSING"}, 60, 0.5)


def main():
    run = Run(__doc__)
    run.parse()
    own_network()
    with run.site(Sites, nodes=7) as site:
        story = Story(site)
        for name, case in [
            ("old and new mail is copied", story.copied),
            ("its user is renamed", story.renamed),
            ("the home is cut off: its mirror can be read", story.read_only),
            ("the witness agrees, and the mirror takes over", story.takes_over),
            ("what the home did meanwhile is merged", story.merged),
            ("it gets its group back, under open sessions", story.fails_back),
            ("a mirror ends and begins again; the witness's site is removed", story.witness_removed),
            ("one of two sites is lost for good", story.lost_for_good),
        ]:
            # Each goes on where the one before has ended.
            if not run.failed:
                run.case(name, case)
    run.finish()


if __name__ == "__main__":
    main()
