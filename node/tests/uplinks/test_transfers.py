"""Backups and the cold tier over several lines, and the traffic that each line shows."""

import time
from pathlib import Path

import pytest
import timing
from harness import mail
from harness.bucket import Bucket, Proxy
from harness.node import create_cluster
from harness.stopwatch import let_finish
from harness.waiting import wait_for_network

RELEASED_BACKUP = Path(__file__).parents[2] / "fixtures/0.12/backup.tar.xz"
TARGET = "s3://mail/{}?endpoint=s3.example.net"
UPLINKS = "--uplink fibre=eth0 --uplink dsl=eth1 --uplink mobile=usb0,metered"


class Office:
    """One node with two lines and a hotspot, and a bucket."""

    def __init__(self, internet, resolver=None):
        self.fibre = internet.line("fibre", "198.51.100.7", "192.168.1")
        self.dsl = internet.line("dsl", "203.0.113.9", "192.168.2")
        self.mobile = internet.line("mobile", "203.0.113.200", "192.168.3", carrier_nat=True)
        resolvers = [resolver] if resolver else []
        self.node = internet.node("mx1", 11, *resolvers, eth0=self.fibre, eth1=self.dsl, usb0=self.mobile)
        self.node.environment.update(AWS_ACCESS_KEY_ID="office", AWS_SECRET_ACCESS_KEY="secret")
        self.bucket = internet.enter_context(Bucket(internet))

    def start(self):
        create_cluster(self.node, options={self.node: UPLINKS})
        self.node.wait_for_uplinks(fibre="works", dsl="works", mobile="idle")
        return self

    def leave_only_the_hotspot(self):
        self.fibre.fail("silent")
        self.dsl.fail("silent")
        self.node.wait_for_uplinks(fibre="down", dsl="down", mobile="works")
        self.bucket.clients.clear()

    def schedule_backup(self, prefix):
        self.node.everpost(f"setting set backup.target {TARGET.format(prefix)}")

    def expect_waiting_backup(self):
        wait_for_network(
            "the reason", lambda: "waits for an unmetered" in str(self.node.checks("BACKUP_FAILED")), pause=1
        )
        assert not self.bucket.clients

    def wait_for_backup(self, prefix, client):
        wait_for_network("the backup", lambda: f"in s3://mail/{prefix}:" in self.node.log(), 90)
        assert self.bucket.clients == {client}
        wait_for_network("the end of the warning", lambda: not self.node.checks("BACKUP_FAILED"))

    def store_cold_message(self):
        node = self.node
        message = mail.compose()
        with mail.inbox(node, node.address, greeting_seconds=timing.limit(3)) as client:
            client.append("INBOX", None, '"17-May-2019 08:30:00 +0000"', message.as_bytes())
        # An indexer that came later would leave the message in the cache of downloads.
        wait_for_network("the index", self.has_indexed_all, pause=1)
        node.everpost(f"storage set example.org --tier {TARGET.format('cold')} --after 30d")
        wait_for_network("a cold message", lambda: node.json("storage apply")["cold"], pause=2)
        return message

    def has_indexed_all(self):
        status = self.node.json("search status")
        return status["indexed"] and status["state"] == "ready"

    def traffic(self, name):
        (uplink,) = [one for one in self.node.json("uplink list")[0]["uplinks"] if one["name"] == name]
        return uplink["sent_bytes"] + uplink["received_bytes"]


def test_backups_fail_over_and_wait_on_a_metered_line(internet):
    office = Office(internet).start()
    office.leave_only_the_hotspot()
    office.schedule_backup("first")
    office.expect_waiting_backup()
    office.dsl.restore()
    office.wait_for_backup("first", office.dsl.address)

    office.leave_only_the_hotspot()
    office.schedule_backup("second")
    office.expect_waiting_backup()
    office.node.everpost("setting set backup.metered on")
    office.wait_for_backup("second", office.mobile.address)
    assert all(uplink["sent_bytes"] > 1000 for uplink in office.node.json("uplink list")[0]["uplinks"][1:])


def test_upgraded_cluster_backs_up_over_a_metered_line_only_if_it_has_the_default_route(internet):
    office = Office(internet)
    office.node.everpost(f"setup --domain example.org --mailbox-groups 3 {UPLINKS}")
    # The cluster gets the settings of a release that did not have `backup.metered`.
    office.node.path("/var/backup.tar.xz").write_bytes(RELEASED_BACKUP.read_bytes())
    office.node.run("tar -xf backup.tar.xz")
    office.node.everpost("backup restore --from /var/backup --yes")
    office.node.wait_for_uplinks(fibre="works", dsl="works", mobile="idle")
    office.leave_only_the_hotspot()
    office.schedule_backup("first")
    office.expect_waiting_backup()
    office.node.ip(f"route prepend default via {office.mobile.gateway}")
    office.wait_for_backup("first", office.mobile.address)


def test_backups_reach_a_proxy_over_the_second_line(internet):
    office, proxy = Office(internet), internet.enter_context(Proxy(internet))
    office.node.environment["HTTPS_PROXY"] = f"http://{proxy.address}:3128"
    office.start().fibre.fail("silent")
    office.schedule_backup("first")
    office.wait_for_backup("first", proxy.address)
    assert proxy.clients == {office.dsl.address}


@pytest.mark.parametrize("resolver", [None, "192.168.1.1"], ids=["public_resolver", "router"])
def test_backup_command_takes_the_second_line_and_not_the_hotspot(internet, resolver):
    office = Office(internet, resolver)
    create_cluster(office.node, options={office.node: UPLINKS})
    command = f"everpost backup create --to {TARGET.format('manual')}"
    office.fibre.fail("silent")
    office.node.run(command)
    assert office.bucket.clients == {office.dsl.address}

    office.dsl.fail("silent")
    office.bucket.clients.clear()
    assert office.node.run(command, check=False).returncode
    assert not office.bucket.clients


def test_cold_tier_serves_clients_over_a_hotspot_and_nothing_else(internet):
    office = Office(internet).start()
    node = office.node
    message = office.store_cold_message()

    office.leave_only_the_hotspot()
    assert "metered" in node.run("everpost storage apply --verify", check=False).stderr
    assert "metered" in node.run("everpost storage apply --erase-key 0123456789abcdef --yes", check=False).stderr
    node.everpost("storage set example.org --tier off")
    assert "metered" in node.run("everpost storage apply", check=False).stderr
    assert not office.bucket.clients
    with mail.inbox(node, node.address, greeting_seconds=timing.limit(3)) as client:
        assert message["Subject"].encode() in client.fetch("1", "BODY.PEEK[]")[1][0][1]
    assert office.bucket.clients == {office.mobile.address}

    office.dsl.restore()
    node.wait_for_uplinks(fibre="down", dsl="works", mobile="idle")
    wait_for_network("the recall", lambda: not node.json("storage apply")["cold"], pause=2)


def test_search_index_reads_no_cold_mail_over_a_hotspot(internet):
    office = Office(internet).start()
    office.store_cold_message()
    office.leave_only_the_hotspot()
    office.node.everpost("search rebuild")
    let_finish(5)
    assert not office.bucket.clients

    office.dsl.restore()
    wait_for_network("the download", lambda: office.bucket.clients, 90)
    assert office.bucket.clients == {office.dsl.address}


def test_filing_downloads_no_cold_mail(internet):
    office = Office(internet).start()
    office.store_cold_message()
    requests = []
    office.bucket.fault = lambda method, key: requests.append((method, key))
    with mail.inbox(office.node, office.node.address, greeting_seconds=timing.limit(3)) as client:
        assert client.create("Projects")[0] == "OK"
        assert client.uid("MOVE", "1:*", "Projects")[0] == "OK"
    let_finish(5)
    assert [key for method, key in requests if method == "GET" and key not in ("", "cold/everpost-tier")] == []


def test_deletions_in_the_cold_tier_wait_on_a_hotspot(internet):
    office = Office(internet).start()
    node = office.node
    office.store_cold_message()
    office.bucket.fault = lambda method, _key: 403 if method == "DELETE" else None
    node.everpost("storage set example.org --tier off")
    wait_for_network("the recall", lambda: not node.json("storage apply")["cold"], pause=2)

    office.leave_only_the_hotspot()
    # A request that was under way when its line failed may first run into its timeout.
    wait_for_network("the reason", lambda: "metered" in str(node.checks("STORAGE_POLICY_FAILING")), 180, pause=1)
    office.bucket.fault = lambda _method, _key: None
    office.dsl.restore()
    wait_for_network("the deletion", lambda: list(office.bucket.objects) == ["cold/everpost-tier"], 90)


def test_traffic_of_a_line_is_what_its_cable_carries(internet, record_property):
    office = Office(internet)
    office.dsl.forward(11, 25)
    office.start()

    def counted_share(action, *arguments):
        carried, counted = office.dsl.cable.carried_bytes, office.traffic("dsl")
        action(*arguments)
        return (office.traffic("dsl") - counted) / (office.dsl.cable.carried_bytes - carried)

    message = mail.compose(mail.PARTNER, mail.USER, attachment_bytes=1_000_000)
    inbound = counted_share(mail.deliver, internet.postfix.host, office.dsl.address, message, 30)
    probes = counted_share(time.sleep, 30)
    record_property("counted share of inbound mail; of probes", f"{inbound:.2f}; {probes:.2f}")
    assert 0.85 < inbound <= 1
    assert probes > 0
    # The two counts cover the same seconds only if the command that reads one of them is quick.
    if timing.IS_QUIET:
        assert 0.6 < probes < 1.4
