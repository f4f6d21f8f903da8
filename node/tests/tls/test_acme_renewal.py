"""ACME renewal information (RFC 9773) and RSA certificates. Debian's Pebble lacks the former, so a proxy adds it."""

import base64
import contextlib
import datetime
import http.client
import http.server
import json
import ssl
import time

import pytest
from harness.certificates import server_context, unverified_context
from harness.mocks import HttpHandler, TcpServer
from harness.waiting import wait_for
from outside import NameServer
from testsite import DOMAIN, run_program

from tls.acme import AUTOCONFIG, CA, MAIL, OTHERS, PEBBLE, AcmeCluster, key_hash
from tls.support import RSA_ONLY, served

DAY = 24 * 3600
EXPLANATION = "https://ca.test/incident"
OWN_FIELDS = ("Content-Length", "Transfer-Encoding", "Date")


class Handler(HttpHandler):
    def answer(self):
        proxy, body = self.server, self.read_body()
        if self.path.startswith("/renewal-info/"):
            name = self.path.rpartition("/")[2]
            proxy.checks.append(name)
            start = time.time() + (-2 if name in proxy.revoked else 40) * DAY
            start, end = (datetime.datetime.fromtimestamp(at, datetime.UTC).isoformat() for at in (start, start + DAY))
            info = {"suggestedWindow": {"start": start, "end": end}, "explanationURL": EXPLANATION}
            return self.reply(500 if proxy.is_broken else 200, json.dumps(info).encode(), [("Retry-After", "60")])
        added = {"renewalInfo": f"https://{self.headers['Host']}/renewal-info"} if self.path == "/dir" else {}
        if self.path == "/order-plz":
            added["replaces"] = json.loads(base64.urlsafe_b64decode(json.loads(body)["payload"] + "==")).get("replaces")
            proxy.orders.append(added["replaces"])
            if added["replaces"] and proxy.is_broken:
                return self.reply(409, b'{"type": "urn:ietf:params:acme:error:alreadyReplaced", "status": 409}')
        with contextlib.closing(
            http.client.HTTPSConnection(PEBBLE, proxy.port, context=unverified_context())
        ) as client:
            client.request(self.command, self.path, body, dict(self.headers))
            response = client.getresponse()
            body = json.dumps(json.load(response) | added).encode() if added else response.read()
        fields = [field for field in response.getheaders() if field[0] not in OWN_FIELDS]
        return self.reply(response.status, body, fields)

    do_GET = do_HEAD = do_POST = answer


pytestmark = [pytest.mark.site(kind=AcmeCluster), pytest.mark.story]


def test_start(cluster):
    cluster.servers.enter_context(NameServer(cluster, [f"ca A {CA}", f"{MAIL}. A {cluster.host(1)}"]))
    tls = server_context(*cluster.authority.issue("ca.test"))
    proxy = cluster.proxy = cluster.servers.enter_context(TcpServer(Handler, CA, cluster.base + 55, tls))
    proxy.checks, proxy.orders, proxy.revoked, proxy.is_broken = [], [], set(), False
    cluster.start_pebble(lifetime=90 * DAY)
    cluster.add_node()
    cluster.everpost("domain", "add", DOMAIN)
    cluster.everpost("setting", "set", "acme.skip_names", ",".join([AUTOCONFIG, *OTHERS]))
    cluster.everpost("cert", "enable", "--directory", f"https://ca.test:{cluster.base + 55}/dir")
    cluster.wait_state(MAIL, "valid")


def identifier(certificate):
    command = "openssl x509 -inform DER -noout -ext authorityKeyIdentifier -serial".split()
    *_, key, serial = run_program(*command, input=certificate).decode().split()
    serial = int(serial.removeprefix("serial="), 16)
    parts = bytes.fromhex(key.replace(":", "")), serial.to_bytes(serial.bit_length() // 8 + 1)
    return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


def both(cluster):
    return [served(cluster, options, "imaps") for options in ("", RSA_ONLY)]


def wait_for_renewal_in(cluster, days):
    def reached():
        listed = cluster.json("cert", "list")
        times = [each["next_order"] / 1000 for each in listed["certificates"] + listed.get("rsa_certificates", [])]
        return all(abs((at - time.time()) / DAY - days) < 0.6 for at in times)

    wait_for(f"renewals in {days} days", reached, 60, 0.5)


def test_the_authority_decides_the_time_of_renewal(cluster):
    wait_for_renewal_in(cluster, 40.5)
    assert set(cluster.proxy.checks) == set(map(identifier, both(cluster)))
    assert set(cluster.proxy.orders) == {None}
    _, table, notes = cluster.everpost("cert", "list", check=False)
    assert f"{MAIL} (RSA)" in table and EXPLANATION in notes, (table, notes)


def test_the_rsa_certificate_is_trusted_and_has_a_tlsa_record(cluster):
    cluster.trust.maximum_version = ssl.TLSVersion.TLSv1_2
    cluster.trust.set_ciphers("aRSA")
    assert {cluster.served(1, service, MAIL) for service in ("smtp", "imaps", "https")} == {both(cluster)[1]}
    records = {value for _, value in cluster.wanted("TLSA")}
    assert len(records) == 4 and records > {f"3 1 1 {key_hash(each)}" for each in both(cluster)}, records


def test_a_window_in_the_past_replaces_the_certificate(cluster):
    proxy, (ecdsa, rsa) = cluster.proxy, both(cluster)
    proxy.revoked.add(identifier(rsa))
    wait_for("the renewal", lambda: both(cluster)[1] != rsa, 120, 2)
    assert both(cluster)[0] == ecdsa and key_hash(both(cluster)[1]) == key_hash(rsa)
    assert proxy.orders[-1] == identifier(rsa) and proxy.checks.count(identifier(rsa)) == 2


def test_failures_of_the_extension_prevent_no_renewal(cluster):
    proxy, old = cluster.proxy, both(cluster)
    proxy.is_broken, proxy.orders = True, []
    cluster.everpost("cert", "renew")
    wait_for("the renewals", lambda: not set(both(cluster)) & set(old), 60, 1)
    assert set(proxy.orders) == {None, *map(identifier, old)}
    wait_for("the log line", lambda: "HTTP status 500" in cluster.log_since(1, 0), 30)
    wait_for_renewal_in(cluster, 60)
    assert not cluster.checks(1, "ACME_FAILING")
