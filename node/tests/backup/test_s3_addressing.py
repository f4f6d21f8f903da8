"""Backups and the cold tier with virtual-hosted addressing: SeaweedFS behind a front that refuses path style."""

import http.client
from contextlib import closing
from pathlib import Path

import pytest
from harness.cluster import Cluster
from harness.mocks import HttpHandler, TcpServer
from harness.seaweed import CREDENTIALS, HOST, Seaweed
from storage import tiers
from testsite import DOMAIN

from backup.real_bucket import RealBucket
from backup.targets import backup

ENDPOINT, BUCKET = "s3.test", "hosted"

pytestmark = [
    pytest.mark.own_system,
    pytest.mark.site(kind=Cluster),
    pytest.mark.environment(**CREDENTIALS, NO_PROXY="*"),
]


class Front(HttpHandler):
    """Refuses as Alibaba OSS does. Other requests pass unchanged, so SeaweedFS checks their signatures."""

    def forward(self):
        body = self.read_body()
        if self.headers["Host"] != f"{BUCKET}.{ENDPOINT}:{self.server.port}":
            self.reply(403, "<Error><Code>SecondLevelDomainForbidden</Code></Error>")
            return
        with closing(http.client.HTTPConnection(HOST, self.server.behind)) as client:
            client.request(self.command, self.path, body, dict(self.headers))
            response = client.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())

    do_GET = do_HEAD = do_PUT = do_DELETE = forward


@pytest.fixture(scope="module")
def bucket(site, stack):
    """Its `options` lead to the front."""
    with Path("/etc/hosts").open("a") as hosts:
        hosts.write(f"\n{HOST} {ENDPOINT} {BUCKET}.{ENDPOINT}\n")
    server = stack.enter_context(Seaweed(site.dir / "s3", options=[f"-s3.domainName={ENDPOINT}"]))
    front = stack.enter_context(TcpServer(Front, behind=server.port))
    site.add_node()
    tiers.fill(site)
    bucket = RealBucket(server, BUCKET)
    bucket.options = f"endpoint=http://{ENDPOINT}:{front.port}&versions=erase"
    return bucket


def test_path_style_stays_the_default_and_its_refusal_names_the_option(site, bucket):
    for option in "", "&addressing=path":
        target = f"s3://{BUCKET}/mail?{bucket.options}{option}"
        for command in ["backup", "create", "--to"], ["storage", "set", DOMAIN, "--after", "30d", "--tier"]:
            code, _, said = site.everpost(*command, target, check=False)
            assert code != 0 and "add the option addressing=virtual" in said, said


def test_backups_are_written_read_and_erased(site, bucket):
    target = f"s3://{BUCKET}/mail?{bucket.options}&addressing=virtual"
    made = backup(site, "create", "--to", target)
    for each in target, bucket.target:
        assert backup(site, "verify", "--from", each)["messages"] == len(tiers.ALL)
    assert bucket.versions("/messages/")
    assert "warning" not in backup(site, "prune", "--from", target, "--yes", "--remove", made["id"])
    assert bucket.versions("/messages/") == []


def test_the_cold_tier_holds_mail(site, bucket):
    target = f"s3://{BUCKET}/cold?{bucket.options}&addressing=virtual"
    site.everpost("storage", "set", DOMAIN, "--tier", target, "--after", "30d")
    tiers.move(site, [1], len(tiers.ALL) - 1)
    assert any(".eml" in key for key, _ in bucket.versions("cold/")), bucket.versions("")
    tiers.assert_readable(site, 1)
