"""The floating address of three machines: one live node has it, down to the last one, and clients are told where it is.

The bounds are those of docs/sites.md. `timing.limit` widens them on a busy machine.
"""

import imaplib
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from machines import NET, Machines, ip, own_network
from testsite import PASSWORD, Run, run_program, wait_for

ADDRESS = f"{NET}.100"


class Floating(Machines):
    without_rights = False

    def settings(self, number):
        return f'floating = "{ADDRESS}"\n'

    def found(self, config):
        super().found(config, "--mailbox-groups", 1)

    def inside(self, number):
        return super().inside(number) + (["setpriv", "--bounding-set=-net_admin", "--inh-caps=-net_admin"] if self.without_rights else [])

    def holders(self):
        has = lambda network: f" {ADDRESS}\n" in Path(f"/proc/{network.pid}/net/fib_trie").read_text()
        return [number for number, network in self.networks.items() if has(network)]


class Story:
    def __init__(self, site):
        self.site = site
        self.holder = None

    def moves(self, bound):
        def other():
            holders = self.site.holders()
            return len(holders) == 1 and holders != [self.holder] and holders[0]

        begin = time.monotonic()
        self.holder, before = wait_for("another holder, and no second one", other, bound), self.holder
        if before:
            print(f"        from node {before} to node {self.holder} after {time.monotonic() - begin:.1f} s, the bound is {bound} s", flush=True)
            # Nothing was sent there meanwhile: only an announcement can have told this machine.
            mac = run_program(*self.site.inside(self.holder), "ip", "-brief", "link", "show", "eth0").split()[2]
            wait_for("the announcement", lambda: mac in run_program("ip", "neighbour", "show", ADDRESS), 5)
        with imaplib.IMAP4(ADDRESS, timeout=60) as client:
            client.login(self.site.user(1), PASSWORD)

    def told(self, node):
        return " ".join(check["message"] for check in self.site.status(node)["checks"] if check["code"] == "FLOATING_UNUSABLE")

    def wire_is_pulled(self):
        pulled = self.holder
        ip("link", "set", f"port{pulled}", "down")
        self.moves(3)
        wait_for("a check", lambda: "no network device" in self.told(pulled), 20, 0.2)
        ip("link", "set", f"port{pulled}", "up")
        wait_for("its end", lambda: not self.told(pulled), 20, 0.2)

    def is_isolated(self):
        isolated = self.holder
        self.site.cut([isolated], [number for number in self.site.networks if number != isolated])
        try:
            self.moves(20)
        finally:
            self.site.heal()
        self.site.wait_equal()
        assert self.site.holders() == [self.holder]

    def stops(self):
        stopped = self.holder
        self.site.processes[stopped].terminate()
        assert self.site.processes[stopped].wait(60) == 0
        assert stopped not in self.site.holders()
        self.moves(3)

    def is_killed(self):
        self.killed = self.holder
        self.site.kill(self.killed)
        self.moves(6)

    def restarts_at_once(self):
        log = self.site.dir / f"node-{self.holder}.log"
        self.site.kill(self.holder)
        start = len(log.read_text())
        # A node without its peers starts more slowly than a lease expires, so the lease is kept until it serves.
        renew = ["ip", "address", "replace", f"{ADDRESS}/32", "dev", "eth0", "valid_lft", "3", "preferred_lft", "3"]
        with ThreadPoolExecutor() as pool:
            restarted = pool.submit(self.site.restart, self.holder)
            while not restarted.done():
                run_program(*self.site.inside(self.holder), *renew)
                time.sleep(0.3)
            restarted.result()

        wait_for("a new lease", lambda: "floating address acquired" in log.read_text()[start:], 20, 0.1)
        assert "cannot acquire the floating address" not in log.read_text()[start:]
        assert self.site.holders() == [self.holder]

    def may_not(self):
        self.site.without_rights = True
        self.site.restart(self.killed)
        wait_for("a check", lambda: "not permitted" in self.told(self.killed), 20, 0.2)
        wait_for("the same holder", lambda: self.site.holders() == [self.holder], 20, 0.2)
        # The holder passes on the other node's check, and has none of its own.
        wait_for("that check alone", lambda: re.findall(r"(\w+ \w+) cannot hold", self.told(self.holder)) == [f"node {self.killed}"], 20, 0.2)


def main():
    own_network()
    run = Run(__doc__)
    run.parse()
    with run.site(Floating, users=1) as site:
        if site:
            story = Story(site)
            run.case("one node has the address", story.moves, 3)
            run.case("it reaches clients, but no other node", story.is_isolated)
            run.case("its wire is pulled", story.wire_is_pulled)
            run.case("the next one stops in order", story.stops)
            run.case("the next one is killed, and one is left", story.is_killed)
            run.case("it restarts before its lease has expired", story.restarts_at_once)
            run.case("a node that may not hold it says so", story.may_not)
    run.finish()


if __name__ == "__main__":
    main()
