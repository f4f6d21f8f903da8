"""The backup that follows the changes, in SeaweedFS: its lag, its requests, an outage of the bucket, and a survivor.

The tests mostly wait for the product's own intervals, and each has a cluster of its own.
"""

import contextlib
import re
import socket
import socketserver
import time

import pytest
from harness.mocks import HttpHandler, TcpServer, relay
from harness.parameters import Parameters
from harness.seaweed import BUCKET, CREDENTIALS, HOST, Seaweed
from harness.waiting import wait_for
from testsite import message, ok

from backup.clusters import ids_of, new_cluster, read_mail, restore
from backup.web_requests import contact

pytestmark = pytest.mark.environment(**CREDENTIALS, NO_PROXY=HOST)

PARAMS = Parameters(outage_minutes=0)
LAG_SECONDS, SURVIVOR_LAG_SECONDS = 60, 15
# The lock on the bucket is kept for two minutes after the last point.
LOCK_SECONDS = 120


class _Relay(socketserver.BaseRequestHandler):
    def handle(self):
        def inspect(source, data):
            if self.server.is_away:
                raise ConnectionResetError
            if source is self.request and (line := re.match(rb"([A-Z]+) (/\S*) HTTP/1\.1\r\n", data)):
                self.server.requests.append((line[1].decode(), line[2].decode()))

        with socket.create_connection((HOST, self.server.bucket_port)) as bucket:
            relay(self.request, bucket, inspect)


class _Webhook(HttpHandler):
    def do_POST(self):
        self.server.texts.append(self.read_body().decode())
        self.reply(200)


class Line(TcpServer):
    """The way from the nodes to the bucket. It records their requests, and drops them while `is_away`."""

    def __init__(self, server):
        super().__init__(_Relay, bucket_port=server.port, requests=[], is_away=False)
        self.target = f"s3://{BUCKET}/mail?endpoint=http://{HOST}:{self.port}&region=us-east-1"
        # The test's own commands go round it.
        self.direct = server.url("mail")


@contextlib.contextmanager
def followed(work, nodes=1):
    """A cluster that has only been given a target."""
    with Seaweed(work / "s3") as server, Line(server) as line, new_cluster(nodes, listeners={"https": 443}) as site:
        site.add_domain([1, 2])
        site.everpost("setting", "set", "backup.target", line.target)
        wait_for("the first backup", lambda: state(site).get("verified"), 120, 0.5)
        wait_for("following", lambda: state(site).get("behind_seconds") == 0, 120, 0.5)
        yield site, line


def state(site, node=1):
    return site.status(node).get("backup") or {}


def newest(site, line, node=1):
    return site.json("backup", "list", "--from", line.direct, node=node)[-1]


def wait_for_copy(site, line, count, seconds, node=1):
    wait_for(f"{count} messages in the copy", lambda: newest(site, line, node)["messages"] == count, seconds, 0.5)


def audit_entries(site):
    return site.everpost("audit").count("backup-follow")


def test_changes_are_copied_within_a_minute_for_one_request_and_rest_costs_none(work):
    with followed(work) as (site, line):
        site.deliver(1, [1], message("first"))
        site.deliver(1, [2], message("other"))
        wait_for_copy(site, line, 2, LAG_SECONDS)
        assert newest(site, line)["point"]
        wait_for("the report", lambda: state(site)["behind_seconds"] == 0, LAG_SECONDS, 0.5)

        line.requests.clear()
        for number in range(20):
            site.deliver(1, [1], message(f"burst-{number}"))
        wait_for("the lag", lambda: state(site)["behind_seconds"], 10, 0.5)
        assert re.search(r"following, \d+ s behind", site.everpost("status", check=False)[1])
        wait_for_copy(site, line, 22, LAG_SECONDS)
        written = [path for method, path in line.requests if method == "PUT" and "/locks/" not in path]
        assert len(written) == len(set(written)), written
        assert sum("/messages/" in path for path in written) == 20
        others = [request for request in line.requests if request[0] != "PUT"]
        assert len(others) <= sum("/snapshots/" in path for path in written), others

        with site.imap(1, 2) as client:
            ok(client.select("INBOX"))
            ok(client.store("1", "+FLAGS", r"(\Flagged)"))
        contact(site, 2, "PUT")
        time.sleep(LAG_SECONDS)
        line.is_away = True
        with new_cluster() as new:
            assert restore(new, line.direct, "--yes")["objects"] == 1
            assert len(ids_of(read_mail(new, 1, new.user(1)))) == 21
            with new.imap(1, 2) as client:
                ok(client.select("INBOX"))
                assert ok(client.search(None, "FLAGGED")) == [b"1"]
        line.is_away = False

        time.sleep(LOCK_SECONDS + 10)
        line.requests.clear()
        for _ in range(10):
            site.imap(1, 1).logout()
            time.sleep(10)
        assert line.requests == []
        assert "following, up to date" in site.everpost("status", check=False)[1]
        assert b"\neverpost_backup_behind_seconds 0\n" in site.monitoring(1, "/metrics")[1]
        assert audit_entries(site) == 0


def test_without_the_bucket_mail_works_an_alert_goes_out_and_the_copy_catches_up(work):
    with followed(work) as (site, line), TcpServer(_Webhook, texts=[]) as webhook:
        site.everpost("setting", "set", "alerts.webhook", f"http://127.0.0.1:{webhook.port}/")
        line.is_away = True
        end = time.monotonic() + PARAMS.outage_minutes * 60
        for number in range(5):
            site.deliver(1, [1], message(f"away-{number}"))
        assert len(site.messages(1, 1)) == 5

        wait_for("the alert", lambda: "WARNING BACKUP_BEHIND" in "".join(webhook.texts), 360, 1)
        assert {code for code in site.codes(1) if code.startswith("BACKUP_")} == {"BACKUP_BEHIND"}
        assert state(site)["behind_seconds"] > 180 and state(site)["following"]["obstacle"]
        assert site.log(1).count("cannot follow the changes") == 1

        count = 5
        while time.monotonic() < end:
            site.deliver(1, [1], message(f"away-{count}"))
            count += 1
            time.sleep(20)
        assert len(site.messages(1, 1)) == count

        line.is_away = False
        wait_for_copy(site, line, count, 2 * LAG_SECONDS)
        wait_for("the all-clear", lambda: "RESOLVED BACKUP_BEHIND" in "".join(webhook.texts), 240, 1)
        assert site.json("backup", "verify", "--from", line.direct)["problems"] == []


def test_a_survivor_takes_over_and_copies_at_once(work):
    with followed(work, nodes=3) as (site, line):
        site.kill(1, 2)
        site.deliver(3, [1], message("alone"))
        wait_for("survivor mode", lambda: site.messages(3, 1), 120, 0.5, ignore=[Exception])
        wait_for_copy(site, line, 1, SURVIVOR_LAG_SECONDS, node=3)
        for count in range(2, 5):
            site.deliver(3, [2], message(f"alone-{count}"))
            wait_for_copy(site, line, count, SURVIVOR_LAG_SECONDS, node=3)

        site.kill(3)
        with new_cluster() as new:
            restore(new, line.direct, "--yes")
            assert ids_of(read_mail(new, 1, new.user(2))) == ["alone-2", "alone-3", "alone-4"]


def test_a_prune_gets_its_turn_and_deletes_in_bulk(work):
    with followed(work) as (site, line):
        for number in range(30):
            site.deliver(1, [1], message(f"doomed-{number}"))
        wait_for_copy(site, line, 30, LAG_SECONDS)
        site.expunge_inbox(1, 1)
        wait_for_copy(site, line, 0, LAG_SECONDS)

        pruned = site.json("backup", "prune", "--keep-last", 1, "--yes", timeout=300)
        assert pruned["files"] > 30
        assert [method for method, _ in line.requests].count("POST") == 1
        assert not [path for method, path in line.requests if method == "DELETE" and "/messages/" in path]

        site.deliver(1, [1], message("after"))
        wait_for_copy(site, line, 1, LAG_SECONDS)
        assert site.json("backup", "verify")["messages"] == 1
