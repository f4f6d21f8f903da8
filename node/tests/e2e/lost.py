"""Two of three nodes are lost for good, as it seems: the third is recovered alone, takes a new node in, and the lost ones come back.

What they had taken while the third one stood still is there in the end, once, and all copies agree.
"""

import contextlib
import imaplib
import json
import os
import re
import signal
import time

from grow import GrowingSite
from survivor import message, view
from testsite import PASSWORD, Run, ok, wait_for

THEIRS = "theirs@example.test"
# Given on both sides.
TWICE = "twice@example.test"


class LostSite(GrowingSite):
    """Numbers of nodes jump when the directory is recovered, and ports do not."""

    def add(self):
        token = self.ask(3, "node", "add", "node-4").strip()
        text = (self.dir / "node-1.toml").read_text().replace("node-1", "node-4")
        move = lambda found: f"127.0.0.1:{int(found[1]) + 3000}"
        config = self.dir / "node-4.toml"
        config.write_text(re.sub(r"127\.0\.0\.1:(\d+)", move, text))
        said = self.everpost("node", "join", "--token", token, "--config", config)
        number = int(re.search(r"node (\d+) now", said)[1])
        entry = {key: re.sub(r":(\d+)$", lambda found: f":{int(found[1]) + 3000}", value) if isinstance(value, str) else value
                 for key, value in self.node(1).items()}
        self.extra[4] = entry | {"id": 4, "dir": str(self.dir / "node-4")}
        self.start_extra(4)
        self.read()
        return number


class Story:
    def __init__(self, site):
        self.site = site
        self.sent = []

    def deliver(self, node):
        number = len(self.sent) + 1
        self.site.deliver(node, [1], message(number))
        self.sent.append(str(number))

    def there(self, node):
        return sorted(view(self.site, node)[1].values(), key=int)

    def lost(self):
        for node in (1, 2, 3):
            self.deliver(node)
        self.site.wait_equal()
        wait_for("a blob file at the third node", lambda: self.site.blob_files(3), 60, 0.2)
        # The third one stands still, and does not hear of what the others take.
        third = self.site.node(3)["pid"]
        os.kill(third, signal.SIGSTOP)
        for node in (1, 2, 1):
            self.deliver(node)
        for address in (THEIRS, TWICE):
            self.site.ask(1, "account", "add", address, "--password", PASSWORD)
        with contextlib.closing(self.site.smtp(2)) as client:
            assert not client.sendmail("sender@outside.test", [THEIRS, TWICE], message(99))
        self.site.kill(1, 2)
        os.kill(third, signal.SIGCONT)
        # Bytes that nobody has any more keep no new node from voting.
        next(iter(self.site.blob_files(3).values())).unlink()
        time.sleep(3)
        exit_code, _, told = self.site.ask(3, "account", "add", "late@example.test", "--password", "x", check=False)
        assert exit_code in (69, 75), (exit_code, told)

    def recovered(self):
        plan = json.loads(self.site.ask(3, "--json", "cluster", "recover", "--dry-run"))
        groups = {group["group"]: group for group in plan["groups"]}
        assert set(groups) == {0, 1, 2, 3, 4}, groups
        assert all(group["answering"] == [3] and not group["unusable"] for group in groups.values()), groups
        exit_code, _, told = self.site.ask(3, "group", "recover", "--group", "1", "--yes", check=False)
        assert exit_code == 77 and "directory" in told, (exit_code, told)
        exit_code, _, told = self.site.ask(3, "cluster", "recover", check=False)
        assert exit_code == 2 and "--yes" in told, (exit_code, told)
        begin = time.monotonic()
        done = json.loads(self.site.ask(3, "--json", "cluster", "recover", "--yes"))
        assert [group["group"] for group in done] == [0, 1, 2, 3, 4], done
        self.site.deliver(3, [1], message(7))
        print(f"        mail is taken {time.monotonic() - begin:.1f} s after the command")
        # It may have heard of messages whose bytes it never got.
        with self.site.imap(3, 1, select="INBOX") as client:
            uids = ok(client.uid("SEARCH", "ALL"))[0].split()
            assert 4 <= len(uids) <= 7, uids
        self.site.ask(3, "account", "add", TWICE, "--password", "x")
        assert THEIRS not in self.site.ask(3, "account", "list")
        assert "nothing to recover" in self.site.ask(3, "group", "recover", "--all", "--yes")
        self.sent.append("7")

    def grows(self):
        number = self.site.add()
        assert number > 100, number

        def votes():
            groups = json.loads(self.site.ask(3, "--json", "group", "list"))
            return all(number in group["voters"] for group in groups)

        wait_for("the new node in every group", votes, 90, 0.5)
        self.site.deliver(4, [1], message(8))
        self.sent.append("8")

    def come_back(self):
        self.site.restart(1)
        self.site.restart(2)
        begin = time.monotonic()

        def all_there():
            # A node that is just being given the directory refuses who logs in, and what he asks for next.
            try:
                return all(self.there(node) == self.sent for node in (1, 2, 3, 4))
            except imaplib.IMAP4.error:
                return False
            except AssertionError as error:
                if "[UNAVAILABLE]" not in str(error):
                    raise
                return False

        wait_for("all mail on all nodes", all_there, 90, 0.5)
        print(f"        all of it is there {time.monotonic() - begin:.1f} s after the lost ones came back")
        beside = re.findall(r"recovered-twice-\w+@example.test", self.site.ask(3, "account", "list"))
        assert len(beside) == 1, beside

        def has_its_mail(node, address):
            with contextlib.closing(imaplib.IMAP4(*self.site.address(node, "imap"), timeout=60)) as client:
                client.login(address, PASSWORD)
                return client.select("INBOX") == ("OK", [b"1"])

        for node in (1, 3, 4):
            for address in (THEIRS, *beside):
                # Groups are handed in one after the other.
                wait_for(f"the mail of {address}, of which the survivor had never heard", lambda: has_its_mail(node, address), 30, 0.5)
        codes = lambda: [check["code"] for node in (1, 2, 3, 4) for check in self.site.status(node)["checks"]]
        wait_for("nothing left to hand in", lambda: "NOT_HANDED_IN" not in codes(), 60, 0.5)
        self.site.wait_equal(timeout=120)


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(LostSite, users=2, room=4) as site:
        if site:
            story = Story(site)
            run.case("two nodes are lost", story.lost)
            run.case("the third goes on for good", story.recovered)
            run.case("a new node comes in", story.grows)
            run.case("the lost ones come back", story.come_back)
    run.finish()


if __name__ == "__main__":
    main()
