"""A bucket of SeaweedFS, with versions and object locks."""

import base64
import hashlib
import urllib.parse
from xml.etree import ElementTree

from harness.seaweed import CREDENTIALS, HOST
from testsite import need, run_program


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
