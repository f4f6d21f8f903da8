"""Backups and the cold tier in SeaweedFS with versioning and Object Lock, and in a bucket that throttles."""

import base64
import contextlib
import hashlib
import os
import threading
import time
import urllib.parse
from xml.etree import ElementTree

import cold_tier
from backup import Bucket, BucketServer, backup
from cluster import Cluster
from seaweed import CREDENTIALS, HOST, Seaweed
from testsite import DOMAIN, Run, need, run_program, wait_for


class RealBucket:
    """A new bucket with versioning, in which objects can be locked."""

    def __init__(self, server, name, option="&versions=erase"):
        endpoint = f"http://{HOST}:{server.port}"
        self.url, self.target = f"{endpoint}/{name}", f"s3://{name}/mail?endpoint={endpoint}{option}"
        self.request("PUT", "", "", "-H", "x-amz-bucket-object-lock-enabled: true")

    def request(self, method, path, body="", *more):
        options = ["-sS", "--fail-with-body", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "-X", method]
        options += ["-u", ":".join(CREDENTIALS.values()), "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        if body:
            digest = base64.b64encode(hashlib.md5(body.encode()).digest()).decode()
            options += ["-H", f"Content-MD5: {digest}", "-H", "Content-Type: text/xml", "--data-binary", body]
        return run_program(need("curl"), *options, *more, self.url + path)

    def versions(self, part, kind="Version"):
        """The keys and version ids of the files whose keys contain `part`."""
        entries = ElementTree.fromstring(self.request("GET", "?versions=")).findall("{*}" + kind)
        found = [(entry.findtext("{*}Key"), entry.findtext("{*}VersionId")) for entry in entries]
        return sorted((key, version) for key, version in found if part in key and not key.endswith("/"))

    def hold(self, key, version, status):
        path = f"/{urllib.parse.quote(key)}?legal-hold=&versionId={version}"
        self.request("PUT", path, f"<LegalHold><Status>{status}</Status></LegalHold>")


def prune(site, bucket, *options):
    return backup(site, "prune", "--from", bucket.target, "--yes", *options)


def prune_erases_versions_once_they_are_unlocked(site, server):
    bucket = RealBucket(server, "versioned")
    first = backup(site, "create", "--to", bucket.target)
    second = backup(site, "create", "--to", bucket.target, "--full")
    bucket.request("PUT", "/mail/notes", "not ours")
    bucket.request("DELETE", "/mail/notes")
    assert "warning" not in prune(site, bucket, "--remove", first["id"])
    assert len(bucket.versions("/snapshots/")) == 1
    assert backup(site, "verify", "--from", bucket.target)["messages"] == len(cold_tier.ALL)
    held = bucket.versions("/messages/")[0]
    bucket.hold(*held, "ON")
    assert "refuses to erase 1 " in prune(site, bucket, "--remove", second["id"])["warning"]
    assert bucket.versions("/messages/") == [held]
    bucket.hold(*held, "OFF")
    last = prune(site, bucket)
    assert last["files"] == 0 and "warning" not in last, last
    assert bucket.versions("/messages/") == bucket.versions("/messages/", "DeleteMarker") == []
    assert len(bucket.versions("/notes")) == 1


def a_bucket_with_default_retention_takes_backups(site, server):
    bucket = RealBucket(server, "locked")
    rule = "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>"
    enabled = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    bucket.request("PUT", "?object-lock=", f"<ObjectLockConfiguration>{enabled}{rule}</ObjectLockConfiguration>")
    ids = [backup(site, "create", "--to", bucket.target)["id"] for _ in range(2)]
    assert "Object Lock" in prune(site, bucket, "--remove", ids[0])["warning"]
    assert [each["id"] for each in backup(site, "list", "--from", bucket.target)] == ids[1:]
    assert len(bucket.versions("/snapshots/")) == 2
    assert backup(site, "verify", "--from", bucket.target)["messages"] == len(cold_tier.ALL)


@contextlib.contextmanager
def cold(site, target):
    site.everpost("storage", "set", DOMAIN, "--tier", target, "--after", "30d")
    try:
        cold_tier.move(site, [1], len(cold_tier.ALL) - 1)
        yield
    finally:
        site.everpost("storage", "set", DOMAIN, "--tier", "off")
        cold_tier.move(site, [1], 0)


def the_tier_erases_versions(site, server):
    bucket = RealBucket(server, "cold")
    with cold(site, bucket.target):
        held = bucket.versions(".eml")[0]
        bucket.hold(*held, "ON")
    wait_for("only the locked version", lambda: bucket.versions(".eml") == [held], 30, 0.5)
    wait_for("the warning", lambda: "is not erased" in (site.dir / "node-1.log").read_text(), 10)
    cold_tier.assert_readable(site, 1)


def old_versions_stay_by_default(site, server):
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
    assert (site.dir / "node-1.log").read_text().count("add the option versions=erase") == 1


def throttling(seconds):
    """Refuses the requests for messages for so long after the first one."""
    times = []

    def fault(_, key):
        if ".eml" in key:
            times.append(time.monotonic())
            return 503 if times[-1] - times[0] < seconds else None

    return fault


def throttling_is_waited_out(site, _):
    with BucketServer((HOST, 0), Bucket) as server:
        server.objects, server.fault = {}, throttling(10)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        endpoint = f"endpoint=http://{HOST}:{server.server_port}"
        assert backup(site, "create", "--to", f"s3://bucket/backup?{endpoint}")["messages"] == len(cold_tier.ALL)
        with cold(site, f"s3://bucket/cold?{endpoint}"):
            server.fault = throttling(5)
            site.ask(1, "storage", "apply", "--verify")
        server.shutdown()


def main():
    run = Run(__doc__)
    run.parse()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(CREDENTIALS, NO_PROXY=HOST)
    with run.site(Cluster) as site, Seaweed(site.dir / "s3") as server:
        site.add_node()
        cold_tier.fill(site)
        for case in (
            prune_erases_versions_once_they_are_unlocked,
            a_bucket_with_default_retention_takes_backups,
            the_tier_erases_versions,
            old_versions_stay_by_default,
            throttling_is_waited_out,
        ):
            run.case(case.__name__.replace("_", " "), case, site, server)
    run.finish()


if __name__ == "__main__":
    main()
