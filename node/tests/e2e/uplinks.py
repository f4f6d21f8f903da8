"""Two sites with two ISPs each: whatever happens to the lines, mail goes on, and nothing is lost or comes twice.

Nodes 1 and 2 of each site have both uplinks. Node 3 has none: others reach it through them. The second site does not know its addresses;
the first one sees them.
"""

import contextlib
import json
import re
import threading
import time
import urllib.request

from isps import Isp, Isps
from sites import HERE, THERE, bodies
from testsite import Run, Site, message, ok, wait_for

# Beside the ports of `testsite.SERVICES`.
PORTS = (434, 435)


class UplinkedSite(Site):
    """Two sites that reach each other by ISPs only."""

    def __init__(self, binary, **options):
        self.isps = Isps()
        self.lines = {site: [Isp(10 * site + 1), Isp(10 * site + 2)] for site in (1, 2)}
        super().__init__(binary, sites=2, **options)
        try:
            # One site after the other: on one machine they would see each other's own addresses first.
            for nodes, uplinks in ((range(1, THERE), 4), (range(THERE, 7), 8)):
                self.everpost("quickstart", "stop")
                for number in nodes:
                    self.connect(number)
                self.restart_all()
                wait_for("all uplinks", lambda: self.is_connected(uplinks), 60, 0.5)
                self.wait_equal()
        except Exception:
            self.show_logs()
            self.stop()
            self.close(False)
            raise

    def connect(self, number):
        """Gives a node its uplinks."""
        base = self.base + 1000 * number
        site = 1 if number < THERE else 2
        own = ("127.0.0.1", base + 433)
        if number % 3 == 0:
            # It gets out as everything does that stands behind a router.
            self.isps.line(self.lines[site][0], own, base + 433)
            return
        text = ""
        for isp, port in zip(self.lines[site], PORTS):
            public = self.isps.line(isp, ("127.0.0.1", base + port), base + port)
            known = public if site == 1 else f":{base + port}"
            text += f'\n[[uplink]]\nname = "isp-{isp.number}"\nlisten = "127.0.0.1:{base + port}"\nadvertised = "{known}"\n'
        with open(self.dir / f"node-{number}.toml", "a") as config:
            config.write(text)

    def uplinks(self):
        return json.loads(self.everpost("--json", "uplink", "list"))

    def is_connected(self, count):
        uplinks = [uplink for node in self.uplinks() for uplink in node["uplinks"]]
        return len(uplinks) == count and all(uplink["state"] == "works" and uplink["address"] for uplink in uplinks)

    def used(self):
        """The ISPs of the first site that carry anything now."""
        ways = [way for node in self.uplinks() for way in node["ways"] if node["node"] < THERE and way["state"] == "used"]
        return {way["uplink"] for way in ways if way["uplink"]}

    def stop(self):
        super().stop()
        self.isps.stop()


class Load:
    """Mail from each site to the other one, and somebody abroad, while something happens."""

    def __init__(self, site, count, away):
        self.site, self.count = site, count
        # Nobody is sent to a node that is down.
        self.doors = [node for node in range(1, 7) if node != away]
        self.longest = {}
        self.sent = {user: [] for user in (1, 2)}
        self.stopped = threading.Event()
        self.failures = []
        self.threads = [
            threading.Thread(target=self.work, args=(name, work))
            for name, work in (("delivery", self.deliver), ("command abroad", self.look), ("command at home", self.home))
        ]

    def work(self, name, work):
        try:
            for step in work():
                self.longest[name] = max(self.longest.get(name, 0), step)
                if self.stopped.wait(0.1):
                    return
        except Exception as error:
            self.failures.append(f"{name}: {error!r}")

    def deliver(self):
        while True:
            self.count += 1
            ident = f"u{self.count}"
            # User 1 lives at the first site, user 2 at the second.
            to = 1 + self.count % 2
            doors = [node for node in self.doors if (node < THERE) == (to == 2)]
            node = doors[self.count // 2 % len(doors)]
            begin = time.monotonic()
            self.site.deliver(node, [to], message(ident, 20_000))
            self.sent[to].append(ident)
            yield time.monotonic() - begin

    def look(self):
        yield from self.session(HERE + 1, 2, "abroad")

    def home(self):
        yield from self.session(HERE, 1, "home")

    def session(self, node, user, mailbox):
        with self.site.imap(node, user) as client:
            client.create(mailbox)
            ok(client.select(mailbox))
            while True:
                begin = time.monotonic()
                ok(client.append(mailbox, None, None, message("x")))
                ok(client.noop())
                yield time.monotonic() - begin

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        time.sleep(1)
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join(120)


class Story:
    def __init__(self, site):
        self.site = site
        self.count = 0
        self.sent = {1: [], 2: []}

    def under_load(self, happen, bound=3, away=None):
        """Has something happen under load; nothing may take longer than three times the bound, and all mail has to arrive once."""
        # One trouble after the other: a line needs some seconds until it is used again.
        wait_for("all uplinks", lambda: self.site.is_connected(8), 60, 0.5)
        with Load(self.site, self.count, away) as load:
            happen()
            time.sleep(3)
        longest = ", ".join(f"{name} {time:.2f} s" for name, time in sorted(load.longest.items()))
        print(f"        the longest {longest}; the bound is {bound} s", flush=True)
        self.count = load.count
        for user, idents in load.sent.items():
            self.sent[user] += idents
        assert not load.failures, load.failures
        assert max(load.longest.values()) <= 3 * bound, load.longest
        self.all_there()

    def all_there(self):
        for user, home in ((1, HERE), (2, THERE)):
            there = lambda: [ident for ident, _ in bodies(self.site, home, user)[1].values()]
            wait_for(f"the mail of user {user}", lambda: set(self.sent[user]) <= set(there()), 120, 0.5)
            idents = there()
            assert len(idents) == len(set(idents)), "twice"

    def ordinary(self):
        self.under_load(lambda: None)
        # Connections from before the uplinks were known are given up after half a minute.
        gateways = (1, 2, 4, 5)
        nodes = lambda: [node for node in self.site.uplinks() if node["node"] in gateways]
        used = lambda: [way for node in nodes() for way in node["ways"] if way["state"] == "used" and way["node"] in gateways]
        wait_for("everything to go by the uplinks", lambda: all(way["uplink"] for way in used()), 60, 1)
        told = self.site.everpost("status", "--wan")
        assert re.search(r"^\S+ +- +(UP|PROBATION)$", told, re.M) and re.search(r" ms +\d+\.\d % +\d+$", told, re.M), told

    def isp(self, name):
        return next(isp for lines in self.site.lines.values() for isp in lines if f"isp-{isp.number}" == name)

    def cut_used(self):
        """The line that carries most is dead: everything goes on by the other one."""
        used = self.isp(sorted(self.site.used())[0])

        def cut():
            used.lets_in = used.lets_out = False
            time.sleep(8)
            assert self.site.used() != {f"isp-{used.number}"}
            used.lets_in = used.lets_out = True

        self.under_load(cut)

    def rehearsal(self):
        """An administrator takes the line that carries most out of use; it comes back by itself."""
        name = sorted(self.site.used())[0]

        def drill():
            told = self.site.everpost("site", "drill", "--fail", name, "--for", "8s", timeout=90)
            assert "used again" in told, told

        self.under_load(drill)

    def cut_one_way(self):
        used = self.isp(sorted(self.site.used())[0])

        def cut():
            used.lets_out = False
            time.sleep(8)
            used.lets_out = True

        self.under_load(cut)

    def lossy(self):
        used = self.isp(sorted(self.site.used())[0])

        def lose():
            used.loss = 0.3
            time.sleep(20)
            print(f"        isp-{used.number} loses 30 %; used afterwards: {sorted(self.site.used())}", flush=True)
            used.loss = 0.01

        self.under_load(lose)

    def gateway_dies(self):
        """Somebody abroad is at node 2, which stays."""
        def die():
            self.site.kill(THERE)
            time.sleep(5)
            self.site.restart(THERE)

        self.under_load(die, 5, THERE)

    def addresses_change(self):
        """First those of the second site, then those of both at once, one ISP at each end."""
        def change():
            self.site.isps.move(self.site.lines[2][0])
            time.sleep(15)
            for site in (1, 2):
                self.site.isps.move(self.site.lines[site][1])
            time.sleep(15)

        self.under_load(change)

    def isolated(self):
        """All lines of a site are dead: nothing pauses within either, and what was sent arrives afterwards."""
        for isp in self.site.lines[2]:
            isp.lets_in = isp.lets_out = False
        time.sleep(3)
        longest, sent = 0.0, []
        with self.site.imap(HERE, 1, select="INBOX") as here, self.site.imap(THERE, 2, select="INBOX") as there:
            for _ in range(20):
                for node, client in ((HERE, here), (THERE, there)):
                    self.count += 1
                    ident = f"u{self.count}"
                    begin = time.monotonic()
                    self.site.deliver(node, [1, 2], message(ident))
                    ok(client.noop())
                    longest = max(longest, time.monotonic() - begin)
                    sent.append(ident)
        print(f"        the longest delivery and look took {longest:.2f} s, the bound is 1 s", flush=True)
        assert longest <= 3, longest
        self.seen_isolated(len(sent) // 2)
        for isp in self.site.lines[2]:
            isp.lets_in = isp.lets_out = True
        begin = time.monotonic()
        for user in (1, 2):
            self.sent[user] += sent
        self.all_there()
        print(f"        all is there {time.monotonic() - begin:.1f} s after the lines are back", flush=True)

    def seen_isolated(self, waiting):
        """The first site says that it does not reach the other one, and how much mail waits for that."""
        def is_told():
            told = self.site.everpost("status", "--wan")
            return re.search(r"^\S+ +(- +DOWN|DOWN +-)$", told, re.M) and re.search(rf"^\S+ +\S+ +- +- +- +{waiting}$", told, re.M)

        wait_for("the matrix to show it", is_told, 30, 0.5)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.site.base + 1080}/metrics") as answer:
            metrics = answer.read().decode()
        values = lambda name: [int(value) for value in re.findall(rf"^everpost_{name}{{.*}} (\d+)$", metrics, re.M)]
        assert values("uplink_up") == [0, 0] and 4 in values("link_state") and sum(values("site_waiting_recipients")) == waiting, metrics

    def local_stays(self):
        """Mail of a site for itself crosses no line."""
        lines = [isp for lines in self.site.lines.values() for isp in lines]
        time.sleep(2)
        before = sum(isp.bytes for isp in lines)
        for _ in range(5):
            self.count += 1
            self.site.deliver(HERE, [1], message(f"u{self.count}", 1_000_000))
            self.sent[1].append(f"u{self.count}")
        time.sleep(1)
        crossed = sum(isp.bytes for isp in lines) - before
        print(f"        {crossed} octets crossed the lines meanwhile", flush=True)
        assert crossed < 500_000, crossed


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(UplinkedSite, users=2) as site:
        if site:
            story = Story(site)
            run.case("mail between the sites", story.ordinary)
            run.case("local mail stays local", story.local_stays)
            run.case("the line in use is cut", story.cut_used)
            run.case("a line is cut one way", story.cut_one_way)
            run.case("a line loses a third", story.lossy)
            run.case("a gateway dies", story.gateway_dies)
            run.case("addresses change", story.addresses_change)
            run.case("all lines of a site are cut", story.isolated)
            run.case("a rehearsal", story.rehearsal)
            run.case("all copies agree", site.wait_equal)
    run.finish()


if __name__ == "__main__":
    main()
