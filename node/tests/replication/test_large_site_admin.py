"""Administration from a node without mailbox replicas; adding groups and rebalancing accounts.

Node 2 is front-only. The first cluster has three store nodes. The second has one, a mirror, and the first one's backup.
"""

import json
import signal

import pytest
from filtering.holding import copies, held, send
from harness.cluster import Cluster
from harness.waiting import wait_for
from testsite import DOMAIN, message

FRONT = 2
USERS = range(1, 9)


def add_node(cluster, site="site-1", **settings):
    cluster.variables = {f"EVERPOST_{name.upper()}": value for name, value in settings.items()}
    cluster.add_node(site)
    cluster.variables = {}


def ask(cluster, *arguments):
    return cluster.json(*arguments, node=FRONT)


def queue(cluster, *options):
    return ask(cluster, "queue", "list", *options)


def homes(cluster):
    return {account["address"]: account["group"] for account in ask(cluster, "account", "list")}


def start(cluster):
    cluster.start_outside()
    add_node(cluster, failure_domain="rack-1")
    add_node(cluster, roles='["front"]')


new_cluster = pytest.mark.site("new cluster", kind=Cluster)
pytestmark = [pytest.mark.site(kind=Cluster), pytest.mark.story]


@pytest.fixture(scope="module")
def work(tmp_path_factory):
    return tmp_path_factory.mktemp("work")


def test_start(cluster):
    start(cluster)


def test_fill(cluster):
    add_node(cluster)
    add_node(cluster)
    cluster.wait_clean(FRONT, 180)
    ask(cluster, "domain", "add", DOMAIN)
    ask(cluster, "filter", "set", "hold", "100")
    cluster.add_users(USERS)
    for user in USERS:
        cluster.deliver(1, [user], message(f"inbox{user}"))
        cluster.submit(user, ["ann@busy.test"], message(f"queued{user}"))
    send(cluster, 1, "ann@world.test", 1, "spam")
    wait_for("the attempts", lambda: [entry["state"] for entry in cluster.queue()] == ["deferred"] * 8, 90, 0.5)


def test_the_status_covers_the_site(cluster):
    cluster.wait_status(FRONT, "the queue", lambda it: (it["queue"], it["queue_status"]["filter_held"]) == (8, 1))
    status = cluster.status(FRONT)
    assert [[group["group"] for group in status[key]] for key in ("groups", "remote_groups")] == [[0], [1, 2]], status
    assert "mailboxes are available" in cluster.ask(FRONT, "status")
    assert cluster.monitoring(FRONT, "/readyz")[0] == 200
    profiles = [(node["roles"], node["failure_domain"]) for node in ask(cluster, "node", "list")]
    assert profiles[:2] == [(["store", "front"], "rack-1"), (["front"], None)], profiles


def test_the_queue_is_listed_and_changed(cluster):
    ids = [entry["id"] for entry in cluster.queue()]
    first = queue(cluster, "--limit", 5)
    second = queue(cluster, "--after", first["next"])
    assert [entry["id"] for entry in first["entries"] + second["entries"]] == ids
    assert (first["total"], second["next"]) == (8, None)
    assert ask(cluster, "queue", "hold", "--all")["done"] == 8
    assert ask(cluster, "queue", "show", ids[0])[0]["state"] == "held"
    assert ask(cluster, "queue", "drop", ids[0], "--yes")["done"] == 1
    assert [entry["id"] for entry in cluster.queue()] == ids[1:]


def test_a_backup_is_made_and_held_mail_released(cluster, work):
    ask(cluster, "backup", "create", "--to", work / "backup")
    (entry,) = held(cluster, FRONT)["messages"]
    assert "This is spam." in cluster.ask(FRONT, "hold", "show", entry["id"])
    ask(cluster, "hold", "release", entry["id"])
    wait_for("the released message", lambda: copies(cluster, 1, 1, "spam") == 1, 60, 0.5)
    ask(cluster, "setting", "set", "daily_report.to", cluster.user(2))
    ask(cluster, "daily-report", "send")
    wait_for("the daily report", lambda: len(cluster.messages(1, 2)) == 2, 60, 0.5)


def test_a_new_group_takes_nothing_until_it_has_three_voters(cluster):
    cluster.end(4, signal.SIGTERM)
    cluster.expect_exit(2, "group", "add", "--count", 1023, node=FRONT, error="may have 1024")
    cluster.expect_exit(67, "group", "add", "--site", "nowhere", node=FRONT, error="no site")
    assert ask(cluster, "group", "add", "--count", 2) == {"groups": [3, 4]}
    cluster.wait_status(FRONT, "four groups", lambda it: sum(bool(one["leader"]) for one in it["remote_groups"]) == 4)
    cluster.add_users([9])
    for number in range(12):
        cluster.submit(9, ["bob@busy.test"], message(f"early{number}"), node=1 + number % 2)
    groups = [entry["group"] for entry in cluster.queue("bob@busy.test")]
    assert len(groups) == 12 and {*groups, *homes(cluster).values()} == {1, 2}, groups
    cluster.expect_exit(75, "account", "move", cluster.user(9), "--group", 3, node=FRONT, error="voters")
    ask(cluster, "account", "remove", cluster.user(9), "--yes")
    cluster.start(4)
    cluster.wait_clean(FRONT, 180)


def test_a_rebalance_is_resumed_and_keeps_the_mail(cluster):
    before, mail = homes(cluster), [cluster.messages(1, user) for user in USERS]
    plan = ask(cluster, "group", "rebalance", "--dry-run")
    assert len(plan["moves"]) == 4 and sum(group["before"]["recent_messages"] for group in plan["groups"]) == 10, plan
    cluster.expect_exit(2, "group", "rebalance", node=FRONT, error="--yes")
    assert homes(cluster) == before
    # As an interrupted command leaves it.
    ask(cluster, "account", "move", plan["moves"][0]["address"], "--group", plan["moves"][0]["to"], "--no-wait")
    ask(cluster, "group", "rebalance", "--yes")
    assert sorted(homes(cluster).values()) == [1, 1, 2, 2, 3, 3, 4, 4]
    assert [cluster.messages(1, user) for user in USERS] == mail
    assert ask(cluster, "group", "rebalance", "--yes")["moves"] == []


def test_a_survivor_is_named(cluster):
    cluster.kill(3, 4)
    cluster.wait_status(FRONT, "a survivor", lambda it: [one.get("through") for one in it["remote_groups"]] == [1] * 4)
    assert queue(cluster)["total"] == 19
    advice = "group 4 has no replica on this node: run the command on node 1"
    cluster.expect_exit(0, "cluster", "recover", "--dry-run", node=FRONT, error=advice)


def test_unreachable_groups_are_named(cluster, work):
    cluster.kill(1)
    wait_for("the node to be unready", lambda: cluster.monitoring(FRONT, "/readyz")[0] == 503, 60, 0.5)
    assert "group 4 is not served" in json.dumps(cluster.status(FRONT)["checks"])
    assert queue(cluster)["unconfirmed_groups"] == held(cluster, FRONT)["unconfirmed_groups"] == [1, 2, 3, 4]
    cluster.expect_exit(69, "queue", "retry", "--all", node=FRONT, error="groups 1 2 3 4")
    cluster.expect_exit(69, "queue", "show", "0" * 8, node=FRONT, error="groups 1 2 3 4")
    cluster.expect_exit(69, "backup", "create", "--to", work / "partial", node=FRONT, error="is not available")


@new_cluster
def test_start_again(cluster):
    start(cluster)


@new_cluster
def test_the_backup_restores_mail_queue_and_held_mail(cluster, work):
    ask(cluster, "backup", "restore", "--from", work / "backup", "--yes")
    assert (len(cluster.queue()), held(cluster, 1)["total"]) == (7, 1)
    assert [copies(cluster, 1, user, f"inbox{user}") for user in USERS] == [1] * 8


@new_cluster
def test_mail_is_imported_undeleted_and_purged(cluster, work):
    (work / "mbox").write_bytes(b"From ann@world.test Thu Jan  1 00:00:00 2026\n" + message("imported"))
    ask(cluster, "import", "mbox", cluster.user(3), work / "mbox", "--mailbox", "INBOX")
    for command in "undelete", "purge":
        cluster.expunge_inbox(1, 3)
        report = ask(cluster, command, cluster.user(3), "--yes")
        assert report["messages"] == 2, report
    assert report["done"], report


@new_cluster
def test_accounts_keep_their_mirror(cluster):
    ask(cluster, "site", "add", "away", "--mailbox-groups", 1)
    add_node(cluster, "away")
    ask(cluster, "mirror", "set", "--account", cluster.user(1), "--at", "away")
    assert ask(cluster, "group", "add") == {"groups": [4]}
    mirrored = homes(cluster)[cluster.user(1)]
    moves = cluster.json("group", "rebalance", "--site", "site-1", "--dry-run", node=3)["moves"]
    assert {(move["from"], move["to"]) for move in moves} == {(3 - mirrored, 4)}, moves
    ask(cluster, "mirror", "set", "--site", "site-1", "--at", "away")
    ask(cluster, "group", "add")
    ask(cluster, "group", "rebalance", "--yes")
    assert sorted(homes(cluster).values()) == [1, 1, 2, 2, 4, 4, 5, 5]
    assert 5 in [group["group"] for group in cluster.status(3)["groups"]]
