"""Three sites of two nodes: any of them may be lost, and accounts are made and passwords refused as before.

Users live at the sites in turn: user 1 at the first one (nodes 1 and 2), user 2 at the second one, user 3 at the third one.
"""

import imaplib
import json
import time
from pathlib import Path

from testsite import PASSWORD, Run, message, ok, wait_for


class Story:
    def __init__(self, site):
        self.site = site

    def directory(self, node):
        groups = json.loads(self.site.ask(node, "--json", "group", "list"))
        return next(group for group in groups if group["group"] == 0)

    def stands_everywhere(self):
        """Voters of the directory at all three sites."""
        spread = lambda: {(node + 1) // 2 for node in self.directory(1)["voters"]} == {1, 2, 3}
        wait_for("a voter at each site", spread, 60, 0.5)

    def a_site_is_lost(self):
        """The one whose node leads the directory."""
        leader = self.directory(1)["leader"]
        self.lost = [leader, leader + 1 if leader % 2 else leader - 1]
        first, second = (node for node in (1, 3, 5) if node not in self.lost)
        begin = time.monotonic()
        self.site.kill(*self.lost)
        self.made = "late@example.test"
        wait_for("an account", lambda: self.make(first), 60, 0.2)
        print(f"        an account is made {time.monotonic() - begin:.1f} s after the site was lost", flush=True)
        wait_for("a login at the third site", lambda: self.login(second, self.made), 10, 0.1)
        try:
            self.login(second, self.made, "wrong")
        except imaplib.IMAP4.error as error:
            assert "AUTHENTICATIONFAILED" in str(error), error
        else:
            raise AssertionError("a wrong password was taken")
        with self.site.smtp(first) as client:
            client.mail("sender@outside.test")
            code, text = client.rcpt("nobody@example.test")
            assert code == 550, (code, text)
        # The lost site has to come back without it.
        self.site.ask(first, "site", "rotate-key")
        self.left = first

    def make(self, node):
        code, _, _ = self.site.ask(node, "account", "add", self.made, "--password", PASSWORD, check=False)
        return code == 0

    def login(self, node, user, password=PASSWORD):
        client = imaplib.IMAP4(*self.site.address(node, "imap"), timeout=60)
        try:
            client.login(user, password)
            return True
        except imaplib.IMAP4.error as error:
            if password == PASSWORD and "UNAVAILABLE" in str(error):
                return False
            raise
        finally:
            client.shutdown()

    def it_comes_back(self):
        for node in self.lost:
            self.site.restart(node)
        wait_for("a login there", lambda: self.login(self.lost[0], self.made), 30, 0.2)
        for node in (1, 3, 5):
            self.site.deliver(node, [1, 2, 3], message(f"from-{node}"))
        for user in (1, 2, 3):
            wait_for(f"the mail of user {user}", lambda: self.count(user) == 3, 60, 0.5)
        self.site.wait_equal()
        keys = lambda node: (Path(self.site.node(node)["dir"]) / "seal.keys").read_bytes()
        wait_for("the new key there", lambda: keys(self.lost[0]) == keys(self.left), 10, 0.2)

    def lost_for_good(self):
        """The third site, without a mirror: user 3 lives there, and user 1 was to go there."""
        self.site.kill(5, 6)
        ask = lambda *words: self.site.ask(1, *words, check=False, timeout=120)
        stays, lost = self.site.user(1), self.site.user(3)
        wait_for("the directory", lambda: ask("account", "move", stays, "--site", "site-3", "--no-wait")[0] == 0, 60, 0.5)
        assert ask("account", "move", stays, "--stop", "--no-wait")[0] == 0
        code, _, told = ask("site", "remove", "site-3", "--force", "--yes")
        assert code != 0 and "1 accounts live there" in told, told
        code, _, told = ask("account", "remove", lost, "--force", "--yes")
        assert code == 75 and "may be restarting" in told, told
        wait_for("the forced removal", lambda: ask("account", "remove", lost, "--force", "--yes")[0] == 0, 330, 10)
        code, _, told = ask("site", "remove", "site-3", "--force", "--yes")
        assert code == 0, told
        self.site.ask(1, "account", "add", lost, "--password", PASSWORD)
        self.site.deliver(3, [1, 3], message("afterwards"))
        wait_for("the mail of user 1", lambda: self.count(1) == 4, 60, 0.5)
        wait_for("the mail of user 3", lambda: self.count(3, 1) == 1, 60, 0.5)

    def count(self, user, node=None):
        with self.site.imap(node or 2 * user - 1, user) as client:
            return int(ok(client.select("INBOX"))[0])


def main():
    run = Run(__doc__)
    run.parse()
    with run.site(sites=3, nodes=2, users=3) as site:
        if site:
            story = Story(site)
            run.case("the directory stands at all sites", story.stands_everywhere)
            run.case("the site that leads it is lost", story.a_site_is_lost)
            run.case("it comes back", story.it_comes_back)
            run.case("a site without a mirror is lost for good, and removed", story.lost_for_good)
    run.finish()


if __name__ == "__main__":
    main()
