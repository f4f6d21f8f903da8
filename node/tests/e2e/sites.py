"""Two sites of three nodes: people use either, mail goes from one to the other, and each goes on when the other is gone.

User 1 and 3 live at the first site (nodes 1 to 3), user 2 and 4 at the second one (nodes 4 to 6), until user 4 moves.
"""

import contextlib
import imaplib
import json
import os
import poplib
import re
import signal
import threading
import time

import timing
from survivor import Idle
from testsite import PASSWORD, Run, check_stored, message, ok, wait_for

HERE, THERE = 1, 4


def bodies(site, node, user, mailbox="INBOX"):
    """The UIDVALIDITY, and what each UID of a mailbox says of itself."""
    with site.imap(node, user) as client:
        return listing(client, mailbox)


def listing(client, mailbox="INBOX"):
    ok(client.select(mailbox))
    validity = client.response("UIDVALIDITY")[1][0]
    found = {}
    for part in ok(client.uid("FETCH", "1:*", "(FLAGS BODY.PEEK[HEADER.FIELDS (X-E2E-ID)])")):
        if isinstance(part, tuple):
            uid = int(re.search(rb"UID (\d+)", part[0])[1])
            found[uid] = (re.search(rb"Id: (\S+)", part[1])[1].decode(), b"\\Flagged" in part[0])
    return validity, found


class Story:
    def __init__(self, site):
        self.site = site
        self.count = 0
        self.sent = {}

    def next(self):
        self.count += 1
        return f"m{self.count}"

    def arrives(self, ident, user, node, within=20):
        there = lambda: ident in [one for one, _ in bodies(self.site, node, user)[1].values()]
        begin = time.monotonic()
        wait_for(f"{ident} at user {user}", there, within, 0.1)
        return time.monotonic() - begin

    def mail_between(self):
        """One transaction, recipients at both sites, from each side."""
        for node in (HERE, THERE + 1):
            ident = self.next()
            self.sent[ident] = message(ident, 300_000)
            self.site.deliver(node, [1, 2, 3, 4], self.sent[ident])
            waits = [self.arrives(ident, user, THERE if user % 2 == 0 else HERE) for user in (1, 2, 3, 4)]
            print(f"        {ident}: with all after {max(waits):.2f} s", flush=True)
        self.site.wait_equal()
        for user in (1, 2, 3, 4):
            idents = [one for one, _ in bodies(self.site, HERE, user)[1].values()]
            assert sorted(idents) == ["m1", "m2"], (user, idents)

    def abroad(self):
        """A mail program of user 2 at a node of the other site can do all that it can at home, and both show the same."""
        with self.site.imap(HERE, 2) as client:
            ok(client.create("Trips/Rome"))
            ident = self.next()
            sent = message(ident, 1_500_000)
            ok(client.append("Trips/Rome", r"(\Seen)", None, sent))
            ok(client.select("Trips/Rome"))
            stored = ok(client.uid("FETCH", "1:*", "(BODY.PEEK[])"))[0][1]
            assert stored == sent, len(stored)
            ok(client.select("INBOX"))
            ok(client.store("1", "+FLAGS", r"(\Flagged)"))
            ok(client.copy("1", "Trips"))
            assert b"m1" in ok(client.fetch("1", "(ENVELOPE BODYSTRUCTURE)"))[0]
            assert ok(client.search(None, "FLAGGED")) == [b"1"]
            ok(client.subscribe("Trips/Rome"))
            ok(client.rename("Trips/Rome", "Rome"))
            assert client.select("Trips/Rome")[0] == "NO"
        for mailbox in ("INBOX", "Trips", "Rome"):
            assert bodies(self.site, HERE + 1, 2, mailbox) == bodies(self.site, THERE + 2, 2, mailbox), mailbox
        assert bodies(self.site, THERE, 2)[1][1][1], "the flag is there at home"
        with contextlib.closing(poplib.POP3(*self.site.address(HERE + 2, "pop3"), timeout=60)) as client:
            client.user(self.site.user(2))
            client.pass_(PASSWORD)
            there = client.stat()[0]
            stored = b"\r\n".join(client.retr(1)[1]) + b"\r\n"
            check_stored(stored, self.sent["m1"])
            client.dele(1)
            client.quit()
        assert len(bodies(self.site, THERE, 2)[1]) == there - 1

    def told_abroad(self):
        """An IDLE session abroad hears of mail at home."""
        idle = Idle(self.site.address(HERE, "imap"), self.site.user(4))
        time.sleep(1)
        before = len(bodies(self.site, THERE, 4)[1])
        idle.socket.settimeout(timing.limit(10))
        ident = self.next()
        begin = time.monotonic()
        self.site.deliver(THERE, [4], message(ident))
        while not (line := idle.file.readline()).startswith(b"*") or b"EXISTS" not in line:
            assert line, "the session ended"
        print(f"        told after {time.monotonic() - begin:.2f} s", flush=True)
        assert int(line.split()[1]) == before + 1, line
        idle.socket.close()

    def a_node_at_home_dies(self):
        """A session abroad goes on when the node dies that answers it."""
        with self.site.imap(HERE, 2, select="INBOX") as client:
            longest = 0.0
            for node in (4, 5):
                self.site.kill(node)
                for _ in range(20):
                    begin = time.monotonic()
                    ok(client.noop())
                    ok(client.append("INBOX", None, None, message(self.next())))
                    longest = max(longest, time.monotonic() - begin)
                self.site.restart(node)
                self.site.wait_equal()
            print(f"        the longest command took {longest:.2f} s", flush=True)
        idents = [one for one, _ in bodies(self.site, 6, 2)[1].values()]
        assert len(idents) == len(set(idents)) and len(idents) >= 40, idents

    def an_account_moves(self):
        """User 4 goes to the first site while mail comes and somebody works with it. Mail programs keep everything they know."""
        uidnext = lambda client: int(re.search(rb"UIDNEXT (\d+)", ok(client.status("INBOX", "(UIDNEXT)"))[0])[1])
        for _ in range(100):
            self.site.deliver(THERE, [4], message(self.next(), 3000))
        user, idents, moved = self.site.user(4), [], threading.Event()
        with self.site.imap(THERE, 4) as client, self.site.imap(HERE, 4) as abroad:
            validity, before = listing(client)
            ok(abroad.select("INBOX"))

            def move():
                begin = time.monotonic()
                self.site.everpost("account", "move", user, "--site", "site-1", timeout=120)
                print(f"        {len(before)} messages moved in {time.monotonic() - begin:.1f} s", flush=True)
                moved.set()

            mover = threading.Thread(target=move)
            mover.start()
            longest = 0.0
            while not moved.is_set():
                begin = time.monotonic()
                idents.append(self.next())
                ok(client.append("INBOX", None, None, message(idents[-1])))
                idents.append(self.next())
                self.site.deliver(THERE + 1, [4], message(idents[-1]))
                ok(abroad.noop())
                longest = max(longest, time.monotonic() - begin)
                assert mover.is_alive() or moved.is_set(), "the move failed"
            mover.join()
            print(f"        an APPEND, a delivery and a NOOP took {longest:.2f} s together at most", flush=True)
            there = lambda: set(idents) <= {one for one, _ in bodies(self.site, HERE, 4)[1].values()}
            wait_for("all mail", there, 30, 0.3)
            # The sessions that stood all the time, and new ones at either site.
            views = [listing(client), listing(abroad), bodies(self.site, HERE + 1, 4), bodies(self.site, THERE + 2, 4)]
            assert all(view == views[0] for view in views), "not everybody sees the same"
            after = {uid: one for uid, (one, _) in views[0][1].items()}
            assert views[0][0] == validity and all(after.get(uid) == one for uid, (one, _) in before.items()), "not as it was"
            assert sorted(after.values()) == sorted([one for one, _ in before.values()] + idents), "lost, or twice"
            assert uidnext(client) == uidnext(abroad) > max(after)
        accounts = json.loads(self.site.everpost("--json", "account", "list"))
        assert [one["site"] for one in accounts if one["address"] == user] == ["site-1"], accounts
        self.site.wait_equal()

    def the_other_site_is_gone(self):
        """Nothing pauses at the site that is left; mail for the other one is taken, and arrives once it is back."""
        away = [self.site.node(node)["pid"] for node in (4, 5, 6)]
        for pid in away:
            os.kill(pid, signal.SIGSTOP)
        longest, kept = 0.0, []
        with self.site.imap(HERE, 1, select="INBOX") as client:
            for round_number in range(30):
                ident = self.next()
                begin = time.monotonic()
                # Odd ones live here.
                self.site.deliver(HERE + round_number % 3, [1, 2] if round_number % 2 else [1], message(ident))
                ok(client.noop())
                longest = max(longest, time.monotonic() - begin)
                if round_number % 2:
                    kept.append(ident)
                time.sleep(0.2)
        print(f"        the longest delivery and look took {longest:.2f} s", flush=True)
        with self.site.imap(HERE + 1, 2) as client:
            kind, data = client.select("INBOX")
            assert kind == "NO" and b"UNAVAILABLE" in data[0], data
        # Nothing of who has moved here is missed.
        assert len(bodies(self.site, HERE, 4)[1]) > 100
        for pid in away:
            os.kill(pid, signal.SIGCONT)
        begin = time.monotonic()
        self.arrives(kept[-1], 2, 5, 90)
        wait_for("all mail", lambda: set(kept) <= {one for one, _ in bodies(self.site, 5, 2)[1].values()}, 60, 0.3)
        print(f"        all is there {time.monotonic() - begin:.1f} s after the site is back", flush=True)
        idents = [one for one, _ in bodies(self.site, 5, 2)[1].values()]
        assert len(idents) == len(set(idents)), "twice"
        assert longest < timing.limit(3), longest

    def starts_alone(self):
        """A site that reaches no other one starts, logs its people in, and takes and shows their mail."""
        self.site.kill(1, 2, 3, 4, 5, 6)
        begin = time.monotonic()
        for node in (4, 5, 6):
            self.site.restart(node)
        wait_for("a login", lambda: self.is_served(5, 2), 60, 0.2)
        print(f"        served {time.monotonic() - begin:.1f} s after the first start", flush=True)
        ident = self.next()
        self.site.deliver(6, [2, 4, 1], message(ident))
        self.arrives(ident, 2, 4)
        for node in (1, 2, 3):
            self.site.restart(node)
        for user in (1, 4):
            self.arrives(ident, user, 2, 90)
        self.site.wait_equal(90)

    def is_served(self, node, user):
        try:
            bodies(self.site, node, user)
            return True
        except (imaplib.IMAP4.error, OSError, AssertionError):
            return False

    def administration(self):
        sites = json.loads(self.site.everpost("--json", "site", "list"))
        assert [(one["name"], one["nodes"], one["state"]) for one in sites] == [
            ("site-1", [1, 2, 3], "active"), ("site-2", [4, 5, 6], "active")], sites
        pongs = json.loads(self.site.everpost("--json", "site", "ping", "site-2", "--count", 2))
        assert [pong["node"] for pong in pongs if pong["micros"]] == [4, 5, 6] * 2, pongs
        code, _, told = self.site.everpost("site", "remove", "site-2", "--yes", check=False)
        assert code == 73 or code == 77, (code, told)
        self.site.everpost("site", "add", "third", "--mailbox-groups", 2)
        self.site.everpost("site", "remove", "third", "--yes")
        self.site.everpost("account", "add", "new@example.test", "--site", "site-2", "--password", PASSWORD)
        with contextlib.closing(imaplib.IMAP4(*self.site.address(HERE, "imap"), timeout=60)) as client:
            client.login("new@example.test", PASSWORD)
            ok(client.select("INBOX"))
        self.site.everpost("account", "remove", "new@example.test", "--yes")
        self.site.wait_equal()
        assert "agree" in self.site.everpost("check", timeout=90)


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(sites=2) as site:
        if site:
            story = Story(site)
            run.case("mail between the sites", story.mail_between)
            run.case("a mail program at the other site", story.abroad)
            run.case("told at the other site", story.told_abroad)
            run.case("a node at home dies", story.a_node_at_home_dies)
            run.case("an account moves to the other site", story.an_account_moves)
            run.case("the other site is gone", story.the_other_site_is_gone)
            run.case("a site starts alone", story.starts_alone)
            run.case("administration", story.administration)
    run.finish()


if __name__ == "__main__":
    main()
