"""Mail between sites while lines fail, and what an idle hotspot costs a cluster of several sites.

The head office has three nodes, of which mx3 has no uplinks. The branch has one node.
"""

import os
import re
import time

import pytest
import timing
from harness import mail
from harness.node import add_site, create_cluster
from harness.stopwatch import Stopwatch
from harness.waiting import wait_for_network
from uplinks.layouts import FULL_IDLE_SAMPLE_SECONDS

EVA, EDGE = "eva@example.org", "192.0.2.101"
IDLE_MB_PER_DAY_MAX = 50
SETTLE_SECONDS, SURVIVOR_SECONDS, REDIAL_SECONDS = 100, 15, 15
SAMPLE_SECONDS = int(os.environ.get("IDLE_SECONDS", 120 if timing.IS_QUIET else 60))
ATTACHMENT_BYTES = 2_000_000
# On a busy machine, late acknowledgements cause retransmissions. A second copy of the message still exceeds this.
CROSSINGS_MAX = 1.6 if timing.IS_QUIET else 2

each_failure = pytest.mark.parametrize("how", ["down", "silent"])
each_node_count = pytest.mark.parametrize("nodes", [3, 1], ids=["three_nodes", "one_node"])


class Company:
    """With `is_public`, other sites can dial mx1 over the first line. No other port is forwarded."""

    def __init__(self, internet, second_is_metered, is_public=False):
        self.internet = internet
        self.first = internet.line("fibre", "198.51.100.7", "192.168.1")
        self.second = internet.line("second", "203.0.113.200", "192.168.3", carrier_nat=second_is_metered)
        gateways = [internet.node(f"mx{number}", 10 + number, eth0=self.first, eth1=self.second) for number in (1, 2)]
        self.head = [*gateways, internet.node("mx3", 13, eth0=self.first)]
        uplinks = "--uplink fibre=eth0 --uplink second=eth1" + (",metered" if second_is_metered else "")
        options = dict.fromkeys(gateways, uplinks)
        if is_public:
            self.first.forward(11, 7440)
            options[gateways[0]] = uplinks.replace("eth0", f"eth0,advertised={self.first.address}:7440")
        create_cluster(*self.head, options=options)
        self.everpost = self.head[1].everpost
        self.everpost("setting set alerts.webhook https://chat.example.net/hooks/SECRET")
        self.cable = internet.line("cable", "198.51.100.200", "192.168.5", carrier_nat=True)
        self.branch = internet.node("mx4", 14, eth0=self.cable)

    def add_edge(self):
        output = self.internet.rented_server("edge1.example.org", EDGE).everpost("edge setup")
        code = re.search(r"--code (\S+)", output)[1]
        self.everpost(f"edge add edge1 {EDGE} --hostname edge1.example.org --code {code}")
        wait_for_network("nodes at the edge", lambda: len(self.head[1].json("edge list")[0]["nodes"]) >= 2)

    def add_branch(self, is_public=False):
        uplink = "--uplink cable=eth0"
        if is_public:
            self.cable.forward(14, 7440)
            uplink += f",advertised={self.cable.address}:7440"
        add_site(self.head[1], "berlin", self.branch, uplink)
        if is_public:
            wait_for_network(
                "the branch's address", lambda: f"{self.cable.address}:7440" in self.everpost("uplink list")
            )
        self.everpost(f"account add {EVA} --site berlin", input=mail.PASSWORD)
        self.to_branch(self.head[2])
        self.from_branch(self.head[2])

    def to_branch(self, node, **message):
        self.branch.wait_for_mail(wait_for_network("submission", lambda: node.submit(to=EVA, **message)), EVA)

    def from_branch(self, node):
        subject = wait_for_network("submission", lambda: self.branch.submit(sender=EVA, to=mail.USER))
        wait_for_network("the INBOX", lambda: node.wait_for_mail(subject))

    def move_traffic_to_first_line(self):
        """Of two equal lines, a gateway keeps the one that connected first. The failure must hit the one in use."""

        def pings_off_fibre():
            gateways = [node for node in self.head if node.name != "mx3"]
            pings = [node.everpost("site ping berlin --count 1", check=False) for node in gateways]
            return [ping for ping in pings if "by fibre" not in ping]

        # On a busy machine, one overdue acknowledgement rightly moves the traffic to the standby again.
        for _ in range(3 if timing.IS_QUIET else 6):
            self.second.fail("down")
            wait_for_network("paths over the first line", lambda: not pings_off_fibre())
            self.second.restore()
            time.sleep(REDIAL_SECONDS)
            if not (others := pings_off_fibre()):
                return
        pytest.fail(f"the traffic does not stay on the first line: {others}")

    def lose_two_nodes(self):
        self.head.pop().power_off()
        self.head.pop(0).power_off()

    def fail_first_line(self, how, nodes, limit_seconds, record_property, figure=None):
        if nodes == 1:
            self.lose_two_nodes()
        self.first.fail(how)
        with Stopwatch(record_property) as watch:
            for node in self.head:
                watch.expect(f"{node.name} reaches the branch", limit_seconds, self._ping, node, figure=figure)
            # A node that has just lost its peers stores no mail until it has entered survivor mode.
            limit_seconds = SURVIVOR_SECONDS if nodes == 1 else limit_seconds
            watch.expect("mail to the branch", limit_seconds, self.to_branch, self.head[-1], figure=figure)
            watch.expect("mail from the branch", limit_seconds, self.from_branch, self.head[-1], figure=figure)

    def check_idle_cost(self, record_property, figure=None):
        time.sleep(SETTLE_SECONDS)
        megabytes = self.hotspot_bytes(time.sleep, SAMPLE_SECONDS) / SAMPLE_SECONDS * 86400 / 1e6
        record_property("idle hotspot", f"{megabytes:.1f} MB a day")
        if figure and SAMPLE_SECONDS >= FULL_IDLE_SAMPLE_SECONDS:
            record_property(figure, megabytes)
        assert megabytes <= IDLE_MB_PER_DAY_MAX
        for node in (*self.head, self.branch):
            assert not node.checks("GROUP_NO_LEADER")

    def crossings(self, action, *arguments):
        """How often the attachment of the action's message crosses the hotspot, including all overhead."""
        return self.hotspot_bytes(action, *arguments, attachment_bytes=ATTACHMENT_BYTES) / ATTACHMENT_BYTES

    def hotspot_bytes(self, action, *arguments, **options):
        before = self.second.cable.carried_bytes
        action(*arguments, **options)
        return self.second.cable.carried_bytes - before

    @staticmethod
    def _ping(node):
        wait_for_network(
            "an answer", lambda: node.run("everpost site ping berlin --count 1", check=False).returncode == 0
        )


@each_failure
@each_node_count
def test_second_line(internet, how, nodes, record_property):
    company = Company(internet, second_is_metered=False, is_public=True)
    company.add_branch(is_public=True)
    company.move_traffic_to_first_line()
    company.fail_first_line(how, nodes, 5, record_property, "lines/between-sites" if nodes == 3 else None)


@each_failure
def test_second_line_while_two_nodes_are_killed(internet, how, record_property):
    company = Company(internet, second_is_metered=False, is_public=True)
    company.add_branch(is_public=True)
    company.move_traffic_to_first_line()
    company.head.pop().kill()
    company.head.pop(0).kill()
    company.fail_first_line(how, None, 5, record_property, "lines/between-sites-two-killed")


@each_failure
def test_second_line_of_a_survivor(internet, how, record_property):
    company = Company(internet, second_is_metered=False, is_public=True)
    company.add_branch(is_public=True)
    company.lose_two_nodes()
    company.to_branch(company.head[0])
    company.from_branch(company.head[0])
    company.move_traffic_to_first_line()
    company.fail_first_line(how, None, 5, record_property)


@each_failure
@each_node_count
def test_both_behind_nat_with_an_edge(internet, how, nodes, record_property):
    company = Company(internet, second_is_metered=True)
    company.add_edge()
    company.add_branch()
    company.fail_first_line(how, nodes, 15, record_property)


def test_cost_with_an_edge_and_a_mirror(internet, record_property):
    company = Company(internet, second_is_metered=True)
    company.add_edge()
    company.add_branch()
    home = company.head[0].json("status")["nodes"][0]["site"]
    company.everpost(f"mirror set --site {home} --at berlin")

    def mirrors():
        return company.branch.json("mirror list")

    wait_for_network("a current mirror", lambda: {mirror["state"] for mirror in mirrors()} == {"current"}, pause=1)
    company.first.fail("silent")
    company.check_idle_cost(record_property, "hotspot/edge-and-mirror")

    def local_mail(**message):
        company.head[0].submit(to=mail.USER, **message)
        time.sleep(15)

    assert 1 < company.crossings(company.to_branch, company.head[2]) < CROSSINGS_MAX
    assert company.crossings(local_mail) < 0.2
    assert any(mirror["lacking"] for mirror in mirrors())
    company.everpost("setting set mirror.metered on")
    wait_for_network("the mirrored message", lambda: not any(mirror["lacking"] for mirror in mirrors()), 90, pause=1)

    def mirrored_mail(**message):
        company.to_branch(company.head[2], **message)
        time.sleep(15)

    crossings = company.crossings(mirrored_mail)
    record_property("crossings of mail for the mirror's site", f"{crossings:.2f}")
    assert 1 < crossings < CROSSINGS_MAX
    assert not any(mirror["lacking"] for mirror in mirrors())


def test_cost_with_a_public_front_only_site(internet, record_property):
    company = Company(internet, second_is_metered=True, is_public=True)
    front = internet.rented_server("front.example.org", "192.0.2.102")
    add_site(company.head[1], "rented", front, "--front-only")
    assert "mail works" in front.everpost("status", check=False)
    company.add_branch()
    company.fail_first_line("silent", 3, 15, record_property)
    company.check_idle_cost(record_property)

    def inbound(user, reader, **message):
        subject = mail.deliver(internet.postfix.host, front.address, mail.compose(mail.PARTNER, user, **message))
        reader.wait_for_mail(subject, user)

    company.head[2].wait_for_mail(company.branch.submit(sender=EVA, to=EVA), EVA)
    assert 1 < company.crossings(inbound, mail.USER, company.head[0]) < CROSSINGS_MAX
    for _ in range(4):
        assert company.crossings(inbound, EVA, company.branch) < 0.2
