"""The HTTPS listener with curl: client autoconfiguration and the MTA-STS policy. The PROXY protocol with HAProxy."""

import contextlib
import imaplib
import json
import plistlib
import re
import smtplib
import socket
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree
from xml.sax.saxutils import escape

import pytest
import timing
from harness.certificates import unverified_context
from harness.cluster import Cluster
from harness.waiting import wait_for
from outside import Program, listens
from testsite import DOMAIN, PASSWORD, message, need, run_program

PROXY = "127.0.6.70"
# HAProxy presents a client from 127.0.6.N as the address beside it.
CLIENTS = {81: "192.0.2.7", 82: "198.51.100.7", 83: "203.0.113.7"}
ODD = f'"<b>&amp;"@{DOMAIN}'


def curl(*arguments):
    return run_program(need("curl"), "-q", "--silent", "--show-error", "--noproxy", "*", "--fail", *arguments)


def fetch(site, path, *options):
    port = site.address(1, "https")[1]
    return curl("--cacert", site.ca, *options, f"https://127.0.0.1:{port}{path}")


pytestmark = pytest.mark.site(nodes=1, users=1)


def test_thunderbird_logs_in_as_told(site):
    assert site.address(1, "https")[1] == site.base + 1444
    document = fetch(site, f"/mail/config-v1.1.xml?emailaddress={site.user(1)}")
    assert document == fetch(site, "/.well-known/autoconfig/mail/config-v1.1.xml")
    servers = [element for element in ElementTree.fromstring(document)[0] if element.tag.endswith("Server")]
    services = ("imaps", "imap", "pop3s", "pop3", "submissions", "submission")
    assert [int(server.findtext("port")) for server in servers] == [site.address(1, name)[1] for name in services]
    imap, smtp = ((server.findtext("hostname"), int(server.findtext("port"))) for server in (servers[0], servers[5]))
    context = site.tls_context()
    with imaplib.IMAP4_SSL(*imap, ssl_context=context) as client:
        client.login(site.user(1), PASSWORD)
    with smtplib.SMTP(*smtp) as client:
        client.starttls(context=context)
        client.login(site.user(1), PASSWORD)


def test_an_odd_address_stays_text(site):
    request = f"<Autodiscover><Request><EMailAddress>{escape(ODD)}</EMailAddress></Request></Autodiscover>"
    response = ElementTree.fromstring(fetch(site, "/autodiscover/autodiscover.xml", "--data-binary", request))
    protocols = response.findall(".//{*}Protocol")
    found = [
        (each.findtext("{*}Type"), int(each.findtext("{*}Port")), each.findtext("{*}LoginName")) for each in protocols
    ]
    services = {"IMAP": "imaps", "POP3": "pop3s", "SMTP": "submissions"}
    assert found == [(kind, site.address(1, name)[1], ODD) for kind, name in services.items()], found
    profile = plistlib.loads(fetch(site, f"/mail/apple.mobileconfig?emailaddress={urllib.parse.quote(ODD)}"))
    [account, calendars, contacts] = profile["PayloadContent"]
    assert calendars["CalDAVUsername"] == contacts["CardDAVUsername"] == ODD, profile
    assert account["EmailAddress"] == account["IncomingMailServerUsername"] == ODD, account
    assert account["OutgoingMailServerPortNumber"] == site.address(1, "submissions")[1], account


def test_the_policy_follows_the_setting(site):
    site.everpost("setting", "set", "mta_sts.served_mode", "enforce")
    policy = fetch(site, "/.well-known/mta-sts.txt", "--header", f"Host: mta-sts.{DOMAIN}").decode()
    assert policy.split("\r\n")[:3] == ["version: STSv1", "mode: enforce", f"mx: mail.{DOMAIN}"], policy


def test_an_older_quickstart_gets_https(site):
    site.everpost("quickstart", "stop")
    config, summary = site.config(1), site.dir / "quickstart.json"
    text = re.sub(r"(?m)^https = .*\n", "", config.read_text())
    config.write_text(text)
    older = json.loads(summary.read_text())
    del older["nodes"][0]["https"]
    summary.write_text(json.dumps(older))
    site.restart_all()
    assert b"<clientConfig" in fetch(site, "/mail/config-v1.1.xml")
    site.kill(1)
    site.restart(1)
    assert b"<clientConfig" in fetch(site, "/mail/config-v1.1.xml")
    assert config.read_text() == text, "an older version would refuse the key after a rollback"
    site.kill(1)
    config.write_text(text.replace("[listen]\n", "[listen]\nhttps = []\n"))
    site.restart(1)
    assert "https" not in site.node(1) and not listens("127.0.0.1", site.base + 1444)


class Proxied(Cluster):
    """One node, with HAProxy on the same ports of another address."""

    def start_all(self):
        self.start_outside()
        self.variables = {"EVERPOST_LISTEN__PROXIES": PROXY}
        self.add_node()
        self.add_domain([1])
        self.ports = {name: self.address(1, name)[1] for name in ("imaps", "https", "http", "smtp", "imap")}
        rules = "".join(
            f"  tcp-request connection set-src ipv4({shown}) if {{ src {self.host(real)} }}\n"
            for real, shown in CLIENTS.items()
        )
        text = "global\n  maxconn 400\ndefaults\n  mode tcp\n"
        text += "  timeout connect 5s\n  timeout client 2m\n  timeout server 2m\n"
        for name, port in self.ports.items():
            text += f"listen {name}\n  bind {PROXY}:{port}\n{rules}"
            text += f"  server node {self.host(1)}:{port} source {PROXY} send-proxy-v2 proxy-v2-options crc32c\n"
        (self.outside / "haproxy.cfg").write_text(text)
        command = [need("haproxy"), "-db", "-f", self.outside / "haproxy.cfg"]
        self.servers.enter_context(Program(command, self.dir / "haproxy.log"))
        wait_for("HAProxy", lambda: all(listens(PROXY, port) for port in self.ports.values()), 10)

    def connect(self, client, service):
        return socket.create_connection((PROXY, self.ports[service]), timing.limit(60), (self.host(client), 0))

    def smtp_from(self, client):
        return smtplib.SMTP(PROXY, self.ports["smtp"], "client.test", timing.limit(60), (self.host(client), 0))

    def imaps_login(self, client, user, password):
        """The response to LOGIN."""
        with unverified_context().wrap_socket(self.connect(client, "imaps")) as stream, stream.makefile("rb") as lines:
            stream.sendall(f"a LOGIN {user} {password}\r\n".encode())
            return next((line for line in lines if line.startswith(b"a ")), b"")


proxied = pytest.mark.site(kind=Proxied, listeners={"imaps": 993, "https": 444, "http": 81})


@proxied
@pytest.mark.story
def test_start_all(cluster):
    cluster.start_all()


@proxied
@pytest.mark.story
def test_mail_and_trust_have_the_clients_address(cluster):
    cluster.everpost("setting", "set", "relay.trusted_networks", f"{CLIENTS[81]},{PROXY}")
    with cluster.smtp_from(81) as client:
        client.sendmail("sender@outside.test", [cluster.user(1)], message("proxied"))
    assert f"[{CLIENTS[81]}]".encode() in cluster.find_message(1, 1, "proxied")
    for number, may_relay in ((81, True), (82, False)):
        with cluster.smtp_from(number) as client:
            client.ehlo()
            assert client.mail("sender@outside.test")[0] == 250
            assert (client.rcpt("anna@world.test")[0] == 250) == may_relay, number
    with cluster.connect(81, "imap") as stream, stream.makefile("rb") as lines:
        lines.readline()
        stream.sendall(b"a CAPABILITY\r\n")
        assert b"LOGINDISABLED" in lines.readline(), "the proxy is on loopback, and its client is not"


@proxied
@pytest.mark.story
def test_http_redirects_to_https(cluster):
    name = f"autoconfig.{DOMAIN}"
    resolve = [word for each in ("http", "https") for word in ("--resolve", f"{name}:{cluster.ports[each]}:{PROXY}")]
    url = f"http://{name}:{cluster.ports['http']}/mail/config-v1.1.xml"
    assert b"clientConfig" not in curl(*resolve, url)
    document = ElementTree.fromstring(curl(*resolve, "--insecure", "--location", url))
    assert document.findtext(".//hostname") == f"mail.{DOMAIN}"


@proxied
@pytest.mark.story
def test_only_a_proxy_may_and_must_send_the_header(cluster):
    address = cluster.address(1, "smtp")
    with (
        socket.create_connection(address, timing.limit(30), (PROXY, 0)) as stream,
        contextlib.suppress(ConnectionResetError),
    ):
        stream.sendall(b"EHLO client.test\r\n")
        assert stream.recv(100) == b""
    wait_for("the warning", lambda: "no valid PROXY header" in cluster.log_since(1, 0), 10)
    with socket.create_connection(address, timing.limit(30), (cluster.host(82), 0)) as stream:
        assert stream.recv(100).startswith(b"220")


@proxied
@pytest.mark.story
def test_limits_and_bans_hit_one_client(cluster):
    with contextlib.ExitStack() as held:

        def greeting(client):
            return held.enter_context(cluster.connect(client, "smtp")).recv(100)[:3]

        assert [greeting(83) for _ in range(101)] == [b"220"] * 100 + [b"421"]
        assert greeting(82) == b"220"
    with ThreadPoolExecutor(60) as pool:
        list(pool.map(lambda number: cluster.imaps_login(83, f"nobody{number}@{DOMAIN}", "wrong"), range(120)))
    assert [ban["network"] for ban in cluster.json("ban", "list")["bans"]] == ["203.0.113.0/24"]
    assert re.search(rf"login failed .*client={re.escape(CLIENTS[83])}", cluster.log_since(1, 0))
    assert cluster.imaps_login(82, cluster.user(1), PASSWORD).startswith(b"a OK")
