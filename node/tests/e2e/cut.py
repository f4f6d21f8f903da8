"""A cut through a site of three machines: both sides take mail into the same mailbox, and all of it is everywhere afterwards.

Each machine has a network of its own. The bounds are those of docs/survivor-mode.md. `timing.limit` widens them on a busy machine.
"""

import time

from load import Load, fetch_flags
from machines import Machines, own_network
from mbsync import Mbsync
from survivor import held, view, wait_same
from testsite import Run, ok, wait_for


class Story:
    def __init__(self, site):
        self.site = site
        self.load = Load(site, "cut", pause=0.1)
        self.load.timeout = 60
        # Both sides add mail, so some of it gets new UIDs.
        self.load.may_renumber = True

    def begins(self):
        self.load.start()
        wait_for("the first successes", lambda: self.load.works((1, 2, 3), 0), 30)
        # One mail program at each side.
        self.copies = {node: Mbsync(self.site.address(node, "imap"), self.site.user(1)) for node in (1, 3)}
        for copy in self.copies.values():
            copy.run()

    def both_sides(self, seconds):
        load = self.load
        old = min(view(self.site, 3)[1])
        self.site.cut([1, 2], [3])
        begin = time.monotonic()
        held(load, 3)
        alone = time.monotonic()
        wait_for("successes at both sides", lambda: load.works((1, 2, 3), alone), seconds)
        time.sleep(max(0, alone + seconds - time.monotonic()))
        load.hold()
        refused = [text for moment, text in load.failures.get(3, []) if moment > begin]
        assert not refused, refused[:5]
        sides = {node: set(view(self.site, node)[1].values()) for node in self.copies}
        assert sides[1] - sides[3] and sides[3] - sides[1]
        for (node, copy), flag in zip(self.copies.items(), (r"\Flagged", r"\Answered")):
            copy.run()
            assert idents(copy) == sides[node]
            with self.site.imap(node, 1, select="INBOX") as client:
                ok(client.uid("STORE", str(old), "+FLAGS", f"({flag})"))
        self.old = old
        codes = [check["code"] for check in self.site.status(3)["checks"]]
        assert "GROUP_ALONE" in codes, codes

    def merges(self):
        begin = time.monotonic()
        self.site.heal()
        wait_same(self.load, begin)
        with self.site.imap(2, 1, select="INBOX") as client:
            assert fetch_flags(client)[self.old] == {"\\Flagged", "\\Answered"}

    def together(self):
        self.load.finish((1, 2, 3))

    def programs(self):
        there = set(view(self.site, 2)[1].values())
        for copy in self.copies.values():
            copy.run()
            assert idents(copy) == there, sorted(idents(copy) ^ there)


def idents(copy):
    """The ids of the messages that a mail program has."""
    found = [path.read_bytes().split(b"X-E2E-Id: ")[1].split()[0].decode() for path in copy.files()]
    assert len(found) == len(set(found)), "a message came twice"
    return set(found)


def main():
    own_network()
    run = Run(__doc__)
    run.parser.add_argument("--seconds", type=float, default=5, help="how long both sides take mail, once the smaller one does")
    run.parse()
    with run.site(Machines, users=Load.users(3)) as site:
        if site:
            story = Story(site)
            run.case("three machines under load", story.begins)
            run.case("both sides take mail", story.both_sides, run.args.seconds)
            run.case("the sides are merged", story.merges)
            run.case("everything acknowledged is there once, at every node", story.together)
            run.case("mbsync at either side has all of it", story.programs)
            run.case("all copies agree", site.wait_equal)
    run.finish()


if __name__ == "__main__":
    main()
