"""Backups and the cold tier in SeaweedFS with versioning and Object Lock, and in a bucket that throttles."""

import contextlib
import time

import pytest
from harness.bucket import MockBucket
from harness.cluster import Cluster
from harness.seaweed import CREDENTIALS, HOST, Seaweed
from harness.waiting import wait_for
from storage import tiers
from testsite import DOMAIN

from backup.real_bucket import RealBucket
from backup.targets import backup


def prune(site, bucket, *options):
    return backup(site, "prune", "--from", bucket.target, "--yes", *options)


pytestmark = [pytest.mark.site(kind=Cluster), pytest.mark.environment(**CREDENTIALS, NO_PROXY=HOST)]


@pytest.fixture(scope="module", autouse=True)
def server(site, stack):
    server = stack.enter_context(Seaweed(site.dir / "s3"))
    site.add_node()
    tiers.fill(site)
    return server


def test_prune_erases_versions_once_they_are_unlocked(site, server):
    bucket = RealBucket(server, "versioned")
    first = backup(site, "create", "--to", bucket.target)
    second = backup(site, "create", "--to", bucket.target, "--full")
    bucket.request("PUT", "/mail/notes", "not ours")
    bucket.request("DELETE", "/mail/notes")
    assert "warning" not in prune(site, bucket, "--remove", first["id"])
    assert len(bucket.versions("/snapshots/")) == 1
    assert backup(site, "verify", "--from", bucket.target)["messages"] == len(tiers.ALL)
    held = bucket.versions("/messages/")[0]
    bucket.hold(*held, "ON")
    assert "refuses to erase 1 " in prune(site, bucket, "--remove", second["id"])["warning"]
    assert bucket.versions("/messages/") == [held]
    bucket.hold(*held, "OFF")
    last = prune(site, bucket)
    assert last["files"] == 0 and "warning" not in last, last
    assert bucket.versions("/messages/") == bucket.versions("/messages/", "DeleteMarker") == []
    assert len(bucket.versions("/notes")) == 1


def test_a_bucket_with_default_retention_takes_backups(site, server):
    bucket = RealBucket(server, "locked")
    rule = "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>"
    enabled = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    bucket.request("PUT", "?object-lock=", f"<ObjectLockConfiguration>{enabled}{rule}</ObjectLockConfiguration>")
    ids = [backup(site, "create", "--to", bucket.target)["id"] for _ in range(2)]
    assert "Object Lock" in prune(site, bucket, "--remove", ids[0])["warning"]
    assert [each["id"] for each in backup(site, "list", "--from", bucket.target)] == ids[1:]
    assert len(bucket.versions("/snapshots/")) == 2
    assert backup(site, "verify", "--from", bucket.target)["messages"] == len(tiers.ALL)


@contextlib.contextmanager
def cold(site, target):
    site.everpost("storage", "set", DOMAIN, "--tier", target, "--after", "30d")
    try:
        tiers.move(site, [1], len(tiers.ALL) - 1)
        yield
    finally:
        site.everpost("storage", "set", DOMAIN, "--tier", "off")
        tiers.move(site, [1], 0)


def test_the_tier_erases_versions(site, server):
    bucket = RealBucket(server, "cold")
    with cold(site, bucket.target):
        held = bucket.versions(".eml")[0]
        bucket.hold(*held, "ON")
    wait_for("only the locked version", lambda: bucket.versions(".eml") == [held], 30, 0.5)
    wait_for("the warning", lambda: "is not erased" in site.log(1), 10)
    tiers.assert_readable(site, 1)


def test_old_versions_stay_by_default(site, server):
    bucket = RealBucket(server, "safety", "")
    made = backup(site, "create", "--to", bucket.target)
    before = bucket.versions("/messages/")
    pruned = prune(site, bucket, "--remove", made["id"])
    assert before and bucket.versions("/messages/") == before
    assert "versions=erase" in pruned["warning"]

    def messages(kind="Version"):
        return [entry for entry in bucket.versions("cold/", kind) if ".eml" in entry[0]]

    with cold(site, bucket.target.replace("/mail?", "/cold?")):
        before = messages()
    wait_for("the deletions", lambda: len(messages("DeleteMarker")) >= len(before), 30, 0.5)
    assert before and messages() == before
    assert site.log(1).count("add the option versions=erase") == 1


def throttling(seconds):
    """Refuses the requests for messages for so long after the first one."""
    times = []

    def fault(_, key):
        if ".eml" in key:
            times.append(time.monotonic())
            return 503 if times[-1] - times[0] < seconds else None

    return fault


def test_throttling_is_waited_out(site):
    with MockBucket(host=HOST) as server:
        server.fault = throttling(10)
        endpoint = f"endpoint=http://{HOST}:{server.port}"
        assert backup(site, "create", "--to", f"s3://bucket/backup?{endpoint}")["messages"] == len(tiers.ALL)
        with cold(site, f"s3://bucket/cold?{endpoint}"):
            server.fault = throttling(5)
            site.ask(1, "storage", "apply", "--verify")
