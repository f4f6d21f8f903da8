"""The recipes of the guide, with the real nginx, Caddy and Traefik in front of one of two nodes."""

import contextlib
import http.client
import os
import shutil
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import timing
from harness.certificates import unverified_context
from harness.cluster import Cluster
from harness.davclient import DavClient, event
from harness.guides import ROOT, block
from harness.jmapclient import CORE, Server, basic, message
from harness.waiting import wait_for
from harness.webclient import WebClient
from jmap.jmap_streams import EventSource, WebSocket
from outside import Program, listens
from testsite import PASSWORD, need, run_program

OFFICE, GUESSER, OUTSIDER = "192.0.2.7", "203.0.113.7", "198.51.100.7"
# Longer than the nodes take to exchange their bans.
EXCHANGE_SECONDS = timing.limit(3)
STREAM = "stream { server { listen 143; proxy_pass %s:%d; proxy_bind 127.0.0.9; proxy_protocol on; } }"


class Proxied(Cluster):
    def address(self, number, service):
        return ("127.0.0.1", 443) if service == "https" else super().address(number, service)

    def recipe(self, text, name):
        directory = self.dir / "proxy"
        text = block("reverse-proxy", text).replace("mail.example.org", "localhost")
        for path in "/etc/traefik", "/etc/ssl/mail":
            text = text.replace(path, str(directory))
        (directory / name).write_text(text)
        return directory / name


pytestmark = [pytest.mark.own_network, pytest.mark.site(kind=Proxied)]


def nginx(cluster, directory):
    for source, name in zip(cluster.authority.issue("localhost"), ("chain.pem", "key.pem"), strict=True):
        shutil.copy(source, directory / name)
    temporary = " ".join(f"{it}_temp_path {directory};" for it in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(
        f"load_module /usr/lib/nginx/modules/ngx_stream_module.so; daemon off; master_process off; user root;"
        f"pid {directory}/pid; events {{}} {STREAM % cluster.address(1, 'imap')}"
        f"http {{ access_log off; {temporary} include {cluster.recipe('proxy_pass', 'everpost.conf')}; }}"
    )
    return [need("nginx"), "-e", "stderr", "-c", directory / "nginx.conf"]


def caddy(cluster, directory):
    path = cluster.recipe("reverse_proxy", "Caddyfile")
    path.write_text("{\nadmin off\nlocal_certs\ndefault_sni localhost\nskip_install_trust\n}\n" + path.read_text())
    home = [f"{name}={directory}" for name in ("HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME")]
    return ["env", *home, need("caddy"), "run", "--config", path, "--adapter", "caddyfile"]


def traefik(cluster, _directory):
    cluster.recipe("loadBalancer", "everpost.yml")
    path = cluster.recipe("entryPoints", "traefik.yml")
    path.write_text(path.read_text() + "global:\n  checkNewVersion: false\n")
    return [need(str(ROOT / "target/traefik/bin/traefik")), "--configFile", path]


def status(source, path, address=None, password=PASSWORD, **fields):
    connection = http.client.HTTPSConnection(
        "localhost", context=unverified_context(), timeout=90, source_address=(source, 0)
    )
    with contextlib.closing(connection):
        fields = {name.replace("_", "-"): value for name, value in fields.items()}
        connection.request(
            "GET", path, headers=fields | ({"Authorization": basic(address, password)} if address else {})
        )
        return connection.getresponse().status


def set_up(cluster):
    for address in OFFICE, GUESSER, OUTSIDER:
        run_program("ip", "address", "add", address, "dev", "lo")
    keys = (line.split(" = ") for line in block("reverse-proxy", "proxied = ").splitlines() if " = " in line)
    cluster.variables = {f"EVERPOST_LISTEN__{key.upper()}": value for key, value in keys} | {
        "EVERPOST_LISTEN__SELF_SERVICE_NETWORKS": f"127.0.0.0/8,{OFFICE},{GUESSER}",
        "EVERPOST_LISTEN__PROXIES": "127.0.0.9",
    }
    cluster.add_node()
    cluster.variables = {"EVERPOST_PLAIN_LOGIN": "always"}
    cluster.add_node()
    cluster.add_domain([1])
    (cluster.dir / "proxy").mkdir()


@pytest.fixture(params=[nginx, caddy, traefik])
def proxy(cluster, request):
    if not cluster.count:
        set_up(cluster)
    with Program(request.param(cluster, cluster.dir / "proxy"), cluster.dir / f"{request.param.__name__}.log"):
        wait_for("the proxy", lambda: status(OFFICE, "/jmap/session", cluster.user(1)) == 200, 30, ignore=[OSError])
        server = Server(cluster)
        with server.connections:
            yield server
    wait_for("the end of the proxy", lambda: not listens("127.0.0.1", 443), 20)


def new_user(proxy):
    return proxy.user(address=proxy.site.user(int.from_bytes(os.urandom(3), "big")))


def test_webmail_push_uploads_and_calendars(cluster, proxy):
    user = new_user(proxy)
    assert user.session["apiUrl"] == "https://localhost/jmap/api"
    browser = user.browser()
    assert b"<script" in browser.http("GET", "/").expect(200).body
    events, push = EventSource(browser, types="Email"), WebSocket(browser, {"Origin": "https://localhost"})
    user.deliver(message())
    assert "Email" in events.changed()[user.account_id]
    assert len(browser.call("Email/query")["ids"]) == 1
    push.send("Request", using=[CORE], methodCalls=[["Core/echo", {"a": 1}, "0"]])
    assert push.receive()["methodResponses"][0][1] == {"a": 1}
    events.close()

    dav, content = DavClient(cluster, user.address), os.urandom(1 << 20) * 120
    path = f"/dav/files/{user.address}/large%20%2350%25%3B%3F"
    dav.request("PUT", path, content).expect(201)
    dav.request("MOVE", path, destination=f"https://localhost{path}.bin").expect(201)
    assert dav.get(f"{path}.bin").expect(200).body == content
    dav.put(dav.calendar + "a.ics", event("a")).expect(201)
    assert dav.members(dav.calendar) and b"UID:a" in dav.get(dav.calendar + "a.ics").body


def imap_login(address, source, user):
    with socket.create_connection(address, timing.limit(60), (source, 0)) as stream, stream.makefile("rb") as lines:
        lines.readline()
        stream.sendall(f"a LOGIN {user} {PASSWORD}\r\n".encode())
        return lines.readline().decode()


def test_lists_bans_and_the_audit_log_have_the_real_client(cluster, proxy):
    address = new_user(proxy).address
    forged = {"X_Forwarded_For": OFFICE, "Forwarded": f"for={OFFICE}"}
    assert status(OUTSIDER, "/jmap/session", address, **forged) == 403
    with ThreadPoolExecutor(120) as pool:
        list(pool.map(lambda it: status(GUESSER, "/jmap/session", address, f"guess {it}", **forged), range(120)))
    assert [ban["network"] for ban in cluster.json("ban", "list")["bans"]] == ["203.0.113.0/24"]
    assert [status(source, "/jmap/session", address) for source in (GUESSER, OFFICE)] == [429, 200]
    WebClient(443, source=OFFICE).log_in(address, PASSWORD, "/account").expect()
    wait_for("the audit log", lambda: OFFICE in cluster.ask(1, "--json", "audit", address), 20, 1)

    def second_node():
        return imap_login(cluster.address(2, "imap"), GUESSER, address)

    assert "Too many" in second_node()
    cluster.end(2, signal.SIGKILL)
    cluster.start(2)
    cluster.wait_for_leaders(2)
    time.sleep(EXCHANGE_SECONDS)
    assert "Too many" in second_node()
    cluster.ask(1, "ban", "clear", "--all")
    time.sleep(EXCHANGE_SECONDS)
    assert second_node().startswith("a OK")


@pytest.mark.parametrize("proxy", [nginx], indirect=True)
def test_plain_http_and_version_1_of_the_proxy_protocol(cluster, proxy):
    def plain(port, source):
        with contextlib.closing(http.client.HTTPConnection("localhost", port, 30, (source, 0))) as connection:
            connection.request("GET", "/")
            response = connection.getresponse()
            return response.status, response.headers["Location"]

    assert plain(80, OFFICE) == (302, "https://localhost/")
    assert [plain(8080, source)[0] for source in (OFFICE, "127.0.0.1")] == [403, 400]
    address = new_user(proxy).address
    # Only a client on loopback may log in without TLS.
    assert imap_login(("127.0.0.1", 143), "127.0.0.1", address).startswith("a OK")
    assert imap_login(("127.0.0.1", 143), OFFICE, address).startswith("a NO")
