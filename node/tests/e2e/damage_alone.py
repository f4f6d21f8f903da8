"""What only one node has, damaged while it was down: mail in its spool that no group could take, and what it did as the survivor.

Nobody else can repair it. A survivor's journal is mended from its twin. Otherwise what the damage has not reached is delivered, once; of the rest nothing wrong is shown, a number that a client has
seen never means another message, and the node says what is wrong.
"""

import random
import re
import shutil
import signal
import threading
from pathlib import Path

import timing
from damage_matrix import damage
from processes import ProcessSite
from testsite import Run, check_stored, fetch_all, message, ok, wait_for

ALONE = 3
OTHERS = (1, 2)
# The setting is looked at every second.
SURVIVOR_AFTER = 5
SPOOL_WAYS = ("emptied", "cut", "bit flipped", "put back")
ISLAND_WAYS = ("cut", "bit flipped", "put back", "removed")


def ident_of(stored):
    return re.search(rb"X-E2E-Id: (\S+)", stored)[1].decode()


class Story:
    """A site, and what was sent to its first user."""

    def __init__(self, site, rng):
        self.site, self.rng = site, rng
        self.sent = {}

    def deliver(self, node, count=1):
        """Messages that are all on their way at the same time; their ids."""
        new = [f"m{len(self.sent) + number}" for number in range(count)]
        self.sent.update({ident: message(ident, self.rng.randrange(500, 5000)) for ident in new})
        done = []

        def one(ident):
            self.site.deliver(node, [1], self.sent[ident])
            done.append(ident)

        threads = [threading.Thread(target=one, args=(ident,), daemon=True) for ident in new]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(timing.limit(90))
        assert sorted(done) == sorted(new), f"{done} of {new} were taken"
        return new

    def shown(self, node):
        """UIDVALIDITY, and the message of each UID; all with their bytes."""
        with self.site.imap(node, 1, select="INBOX") as client:
            validity = client.response("UIDVALIDITY")[1][0]
            found = dict(fetch_all(client)) if int(ok(client.select("INBOX"))[0]) else {}
        idents = {uid: ident_of(stored) for uid, stored in found.items()}
        for uid, stored in found.items():
            check_stored(stored, self.sent[idents[uid]])
        assert len(set(idents.values())) == len(idents), f"something is there twice: {idents}"
        return validity, idents

    @property
    def directory(self):
        return Path(self.site.node(ALONE)["dir"])

    def lose_the_others(self):
        for number in OTHERS:
            self.site.end(number, signal.SIGKILL)

    def end_it(self):
        self.site.end(ALONE, self.rng.choice((signal.SIGTERM, signal.SIGKILL)))

    def start_all(self):
        for number in (ALONE, *OTHERS):
            self.site.start(number)
        for number in (ALONE, *OTHERS):
            self.site.wait_serving(number)
        self.site.wait_equal(60)

    def codes(self):
        return {check["code"] for check in self.site.status(ALONE)["checks"]}

    def wait_for_all_of(self, idents):
        wait_for(f"{len(idents)} messages", lambda: set(self.shown(1)[1].values()) >= set(idents), 60, 0.5)

    def spool(self, way):
        """One of three spooled messages is damaged; put back are those that have been delivered."""
        before = set(self.shown(1)[1].values())
        self.lose_the_others()
        new = self.deliver(ALONE, 3)
        self.end_it()
        image = self.site.dir / "spool"
        shutil.rmtree(image, ignore_errors=True)
        shutil.copytree(self.directory / "spool", image)
        assert len(list(image.iterdir())) == 3, list(image.iterdir())
        if way == "put back":
            self.start_all()
            self.wait_for_all_of(before | set(new))
            wait_for("an empty spool", lambda: not list((self.directory / "spool").iterdir()), 60, 0.5)
            self.end_it()
            shutil.copytree(image, self.directory / "spool", dirs_exist_ok=True)
            self.site.start(ALONE)
            self.site.wait_serving(ALONE)
            wait_for("an empty spool", lambda: not list((self.directory / "spool").iterdir()), 60, 0.5)
            self.wait_for_all_of(before | set(new))
            return
        print(f"        {damage(self.directory, None, 'spool/*', way, self.rng)}")
        self.start_all()
        wait_for("two of the three", lambda: len(set(self.shown(1)[1].values()) & set(new)) == 2, 60, 0.5)
        assert "SPOOL_DAMAGED" in self.codes(), self.codes()
        aside = list((self.directory / "spool").glob("*.damaged"))
        assert len(aside) == 1, aside
        # The message is there for whoever knows to whom it should go.
        blob = aside[0].name.split(".")[1]
        assert any(name.startswith(blob) for name in self.site.blob_files(ALONE)), f"{blob} is gone"
        aside[0].unlink()
        lost = set(new) - set(self.shown(1)[1].values())
        for ident in lost:
            del self.sent[ident]
            self.sent[f"lost-{ident}"] = b""

    def island(self, way):
        """The journal of what a survivor did."""
        validity, before = self.shown(1)
        self.lose_the_others()
        self.deliver(ALONE)
        image = self.site.dir / "island"
        shutil.rmtree(image, ignore_errors=True)
        shutil.copytree(self.directory / "islands", image / "islands")
        for _ in range(6):
            self.deliver(ALONE)
        alone = self.shown(ALONE)
        assert alone[0] == validity and len(alone[1]) == len(before) + 7, (alone, before)
        self.end_it()
        # That of the user's group.
        journal = max((self.directory / "islands").glob("*.journal"), key=lambda path: path.stat().st_size)
        print(f"        {damage(self.directory, image, f'islands/{journal.name}', way, self.rng)}")
        offset = self.site.log_size(ALONE)
        self.start_all()
        _, left = after = self.shown(1)
        assert all(self.shown(number) == after for number in (ALONE, *OTHERS))
        print(f"        {len(left) - len(before)} of 7 messages are left")
        assert "is mended from its twin" in self.site.log_since(ALONE, offset)
        assert set(left.values()) == set(alone[1].values()), (left, alone)
        assert set(before.values()) <= set(left.values()), "something from before is gone"
        self.deliver(1, 7)
        validity, now = self.shown(2)
        if validity == alone[0]:
            wrong = {uid: (alone[1][uid], ident) for uid, ident in now.items() if alone[1].get(uid, ident) != ident}
            assert not wrong, f"numbers that mean other messages now: {wrong}"


def main():
    run = Run(__doc__)
    run.parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    args = run.parse()
    print(f"        seed {args.seed}")
    rng = random.Random(args.seed)
    with run.site(ProcessSite, users=2) as site:
        if site:
            story = Story(site, rng)
            story.deliver(1, 3)
            site.everpost("setting", "set", "survivor_after", "never")
            site.wait_equal()
            for way in SPOOL_WAYS:
                run.case(f"spooled mail, {way}", story.spool, way)
            site.everpost("setting", "set", "survivor_after", SURVIVOR_AFTER)
            site.wait_equal()
            for way in ISLAND_WAYS:
                run.case(f"a survivor's journal, {way}", story.island, way)
            run.case("all copies agree", site.wait_equal)
    run.finish()


if __name__ == "__main__":
    main()
