"""A site with mail grows beyond five nodes: each group keeps five replicas, and the other nodes delete theirs.

Then a node is killed, one is drained while it is down with the only copy of a message, and one becomes front-only.
The binary needs the feature `failpoints`, which shortens the grace time of garbage collection.
"""

import time
from pathlib import Path

import pytest
from grow import USERS
from harness.parameters import Parameters
from harness.site import GrowingSite
from harness.waiting import retry, wait_for
from testsite import message, ok

REPLICAS = 5
RACKS = 3
TIMEOUT = 400
PARAMS = Parameters(nodes=7)  # to how many nodes the site grows: 7 to 12


class LargeSite(GrowingSite):
    """A site whose nodes stand in three racks, and the messages that it has accepted."""

    def __init__(self, binary, room, **options):
        self.sent = {user: [] for user in range(1, USERS + 1)}
        self.front_only = set()
        super().__init__(binary, room, **options)

    def configure(self, number):
        path = self.config(number)
        lines = [line for line in path.read_text().splitlines() if not line.startswith(("roles", "failure_domain"))]
        roles = ["front"] if number in self.front_only else ["store", "front"]
        path.write_text("\n".join([f"roles = {roles}", f"failure_domain = 'rack-{number % RACKS}'", *lines, ""]))

    def start_extra(self, number):
        self.configure(number)
        super().start_extra(number)

    def reconfigure(self, number):
        self.kill(number)
        self.configure(number)
        self.restart(number)

    def send_next(self, node, user):
        body = message(f"large-{user}-{len(self.sent[user])}")
        self.deliver(node, [user], body)
        self.sent[user].append(body)

    def mailbox_groups(self):
        return {group["group"]: group for group in self.groups() if group["group"]}

    def homes(self):
        """The group of each user."""
        accounts = self.json("account", "list", node=self.any())
        groups = {account["address"]: account["group"] for account in accounts}
        return {user: groups[self.user(user)] for user in self.sent}


def replicas(group):
    return set(group["voters"] + group["learners"])


def eventually(check, *arguments):
    return retry(lambda: check(*arguments), (AssertionError, RuntimeError), TIMEOUT, pause=2)


def check_placement(site, without=()):
    stores = site.members - site.front_only - set(without)
    groups = site.groups()
    for group in groups:
        assert set(group["voters"]) == set(group["wanted"]) <= stores, group
        assert len({node % RACKS for node in group["voters"]}) == RACKS, group
    for group in groups[1:]:
        assert len(replicas(group)) == REPLICAS and replicas(group) <= stores, group
    assert set().union(*map(replicas, groups[1:])) == stores, groups


def check_files(site):
    """Each node has the manifests and blobs of its groups, and no files of others."""
    groups, homes = site.mailbox_groups(), site.homes()
    for node in site.members:
        held = {0} | {number for number, group in groups.items() if node in replicas(group)}
        folder = Path(site.node(node)["dir"])
        manifests = {int(path.name.split(".")[0]) for path in folder.glob("manifest/*.tsv")}
        snapshots = {int(path.name.split("-")[0]) for path in folder.glob("snapshots/*.snap")}
        assert manifests == held and snapshots <= held, (node, held, manifests, snapshots)
        expected = sum(len(sent) for user, sent in site.sent.items() if homes[user] in held)
        assert len(site.blob_files(node)) == expected, (node, held, len(site.blob_files(node)), expected)


def check_inbox(site, node, user):
    stored = site.messages(node, user)
    counts = [sum(body.endswith(sent) for body in stored) for sent in site.sent[user]]
    assert counts == [1] * len(stored), (node, user, counts)


def check_mail(site):
    for node in site.members:
        for user in site.sent:
            eventually(check_inbox, site, node, user)


pytestmark = [
    pytest.mark.site(kind=LargeSite, users=USERS, room=PARAMS.nodes),
    pytest.mark.story,
    pytest.mark.environment(FAILPOINTS_SCALE="collect"),
]


def test_each_group_has_five_replicas_and_votes_in_three_racks(site, nodes=PARAMS.nodes):
    for node in sorted(site.members):
        site.reconfigure(node)
    for user in list(site.sent) * 4:
        site.send_next(1, user)
    sessions = [(user, site.imap(node, user, select="INBOX")) for node in site.members for user in site.sent]
    while len(site.members) < nodes:
        number = site.add()
        eventually(site.status, number)
    eventually(check_placement, site)
    for user in site.sent:
        site.send_next(nodes, user)

    def sees_all(user, client):
        ok(client.noop())
        assert len(ok(client.search(None, "ALL"))[0].split()) == len(site.sent[user])

    # Some of these sessions have lost their local replica.
    for user, client in sessions:
        eventually(sees_all, user, client)
        client.logout()


def files_leave(site):
    eventually(check_files, site)
    counts = {node: len(site.blob_files(node)) for node in sorted(site.members)}
    print(f"        blobs per node, of {sum(map(len, site.sent.values()))}: {counts}", flush=True)
    check_mail(site)


def test_the_other_nodes_delete_its_files_and_still_serve_its_mail(site):
    files_leave(site)


def test_a_node_without_the_group_outlasts_the_death_of_its_leader(site):
    home = site.homes()[1]
    group = wait_for("a leader", lambda: (row := site.mailbox_groups()[home])["leader"] and row, TIMEOUT, 1)
    outsider = min(site.members - replicas(group))
    site.kill(group["leader"])
    start = time.monotonic()
    site.send_next(outsider, 1)
    eventually(check_inbox, site, outsider, 1)
    print(f"        delivered and read {time.monotonic() - start:.1f} s after the kill", flush=True)
    site.restart(group["leader"])
    eventually(site.ask, site.any(), "check")


def test_a_survivor_that_is_drained_while_it_is_down_merges_first(site):
    home = site.homes()[1]
    eventually(check_placement, site)
    group = wait_for("a leader", lambda: (row := site.mailbox_groups()[home])["leader"] and row, TIMEOUT, 1)
    survivor = group["leader"]
    others = sorted(replicas(group) - {survivor})
    site.kill(*others)
    eventually(check_inbox, site, survivor, 1)
    # APPEND cannot go through the spool or another group's queue.
    body = message("only-on-the-island")
    with site.imap(survivor, 1) as client:
        ok(client.append("INBOX", None, None, body))
    site.sent[1].append(body)
    site.kill(survivor)
    site.members.remove(survivor)
    for node in others:
        # Not `restart`, which waits for a quorum.
        site.extra.setdefault(node, site.node(node))
        site.start_extra(node)
    eventually(site.ask, site.any(), "node", "drain", survivor, "--no-wait")

    def is_replaced_and_still_listed():
        group = site.mailbox_groups()[home]
        assert survivor in group["learners"] and len(replicas(group)) == REPLICAS + 1, group

    eventually(is_replaced_and_still_listed)
    site.extra.setdefault(survivor, site.node(survivor))
    site.start_extra(survivor)
    site.members.add(survivor)
    eventually(check_placement, site, [survivor])
    files_leave(site)
    site.ask(site.any(), "node", "drain", survivor)
    site.drained = survivor


def test_it_gets_replicas_again_when_the_drain_is_undone(site):
    site.ask(site.any(), "node", "drain", site.drained, "--undo")
    eventually(check_placement, site)
    eventually(check_files, site)


def test_a_node_that_becomes_front_only_gives_up_its_votes_and_replicas(site):
    site.front_only.add(4)
    site.kill(4)
    site.start_extra(4)
    eventually(check_placement, site)
    files_leave(site)
    eventually(site.ask, site.any(), "check")
