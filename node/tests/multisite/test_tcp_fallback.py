"""Two sites whose firewall blocks UDP: they join and exchange mail over TCP, and return to UDP when it is allowed.

Node 2 accepts no connections. It reaches node 1 only through a proxy in this module.
"""

import contextlib
import json
import socket
import subprocess
import threading
from pathlib import Path

import pytest
import timing
from harness.mocks import TcpServer
from harness.site import Machines
from harness.waiting import wait_for
from isps import PUBLIC, Isp, Isps
from machines import ip
from testsite import message, ok

UPLINK_PORT, PUBLIC_PORT = 7434, 7500
# A second address of node 2, which only its uplink uses.
UPLINK_SOURCE = "10.90.2.102"
PREFACE = b"everpost-tcp/1\n"
HANDSHAKES_PER_ADDRESS = 16


class Proxy(TcpServer):
    """A forwarded TCP port."""

    def __init__(self, public: tuple[str, int], private: tuple[str, int]) -> None:
        self.private = private
        self.clients: dict[socket.socket, str] = {}
        super().__init__(None, *public)

    def finish_request(self, client: socket.socket, source: tuple[str, int]) -> None:
        self.clients[client] = source[0]
        with contextlib.suppress(OSError), client, socket.create_connection(self.private) as server:
            replies = threading.Thread(target=self.copy, args=(server, client), daemon=True)
            replies.start()
            self.copy(client, server)
            replies.join()
        del self.clients[client]

    @staticmethod
    def copy(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Sites(Machines):
    """Node N and user N are at site N."""

    def __init__(self, binary: Path) -> None:
        ip("link", "set", "lo", "up")
        ip("route", "add", "local", PUBLIC, "dev", "lo")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("0")
        self.isps, self.isp = Isps(), Isp(1)
        self.isp.loss, self.isp.lets_in = 0, False
        self.uplink = (self.host(1), UPLINK_PORT)
        self.public = self.isps.line(self.isp, self.uplink, PUBLIC_PORT)
        self.isps.defaults = {self.host(2): self.isp, UPLINK_SOURCE: self.isp}
        self.proxy = Proxy((self.isp.address, PUBLIC_PORT), self.uplink)
        super().__init__(binary, nodes=2, users=2, mailbox_groups=1)

    def lan(self, number: int) -> tuple[str, str]:
        return f"switch{number}", f"10.90.{number}"

    def size_of_site(self, _number: int) -> int:
        return 1

    def wire(self, number: int) -> None:
        super().wire(number)
        net = self.lan(number)[1]
        for command in (f"route add default via {net}.254", f"address add {net}.102/24 dev eth0"):
            subprocess.run([*self.inside(number), "ip", *command.split()], check=True)

    def settings(self, number: int) -> str:
        uplink = '[[uplink]]\nname = "isp"\ndevice = "eth0"\n'
        if number == 1:
            return f'{uplink}listen = "{self.host(1)}:{UPLINK_PORT}"\nadvertised = "{self.public}"\n'
        # Another service of the node has the TCP port of `listen.cluster`.
        return f'metrics = "0.0.0.0:7433"\n{uplink}listen = "{UPLINK_SOURCE}:{UPLINK_PORT}"\n'

    def token(self, _number: int) -> str:
        wait_for("the uplink's address", lambda: self.public in self.everpost("uplink", "list"), 30, 0.5)
        self.everpost("site", "add", "site-2", "--mailbox-groups", 1)
        return json.loads(self.everpost("--json", "site", "token", "site-2", "mx2"))["token"]

    def add_user(self, user: int) -> None:
        self.wait_equal()
        super().add_user(user, "--site", f"site-{user}")

    def wait_for_link(self, *, tcp: bool) -> None:
        def is_used() -> bool:
            nodes = json.loads(self.everpost("--json", "uplink", "list"))
            return [way["tcp"] for node in nodes for way in node["ways"] if way["state"] == "used"] == [tcp, tcp]

        wait_for(f"both ends to use {'TCP' if tcp else 'UDP'}", is_used, 120, 0.5)

    def exchange_mail(self, name: str, size: int = 2000) -> None:
        text = message(name, size)
        for node, user in ((1, 2), (2, 1)):
            with self.imap(user, user, select="INBOX") as client:
                count = int(ok(client.select("INBOX"))[0]) + 1
                self.deliver(node, [user], text)
                wait_for(name, lambda count=count: int(ok(client.select("INBOX"))[0]) == count, 120, 0.5)
                assert ok(client.fetch(str(count), "(BODY.PEEK[])"))[0][1].endswith(text)


pytestmark = [pytest.mark.site(kind=Sites), pytest.mark.own_network]


def test_a_site_joins_and_gets_mail_over_tcp_from_its_uplinks_address(site: Sites) -> None:
    site.wait_for_link(tcp=True)
    site.exchange_mail("large", 3_000_000)
    assert "(TCP)" in site.everpost("status", "--wan")
    assert set(site.proxy.clients.values()) == {UPLINK_SOURCE}


def is_closed(client: socket.socket, seconds: float) -> bool:
    client.settimeout(seconds)
    try:
        while client.recv(65536):
            pass
    except TimeoutError:
        return False
    except ConnectionError:
        pass
    return True


def test_idle_and_malformed_connections_are_closed(site: Sites) -> None:
    with contextlib.ExitStack() as stack:
        idle = [stack.enter_context(socket.create_connection(site.uplink)) for _ in range(HANDSHAKES_PER_ADDRESS + 1)]
        assert is_closed(idle.pop(), timing.limit(30))
        assert not is_closed(idle[0], 0.01)
        assert all(is_closed(client, timing.limit(30)) for client in idle)
    site.exchange_mail("after-idle")
    flood = (b"\1\0" + bytes(256)) * 257
    for data in (b"GET / HTTP/1.0\r\n\r\n", PREFACE + b"\0\0", PREFACE + b"\xff\xff", PREFACE + flood):
        with socket.create_connection(site.uplink) as earlier, socket.create_connection(site.uplink) as client:
            client.sendall(data)
            assert is_closed(client, timing.limit(30))
            assert not is_closed(earlier, 0.01), "it only timed out"


def test_a_broken_tcp_connection_is_replaced(site: Sites) -> None:
    for client in list(site.proxy.clients):
        client.shutdown(socket.SHUT_RDWR)
    site.exchange_mail("reconnected")


def test_returns_to_udp(site: Sites) -> None:
    site.isp.lets_in = True
    site.wait_for_link(tcp=False)
    site.exchange_mail("udp")
    wait_for("the TCP connection to close", lambda: not site.proxy.clients, 120, 0.5)


def test_udp_is_blocked_while_it_is_in_use(site: Sites) -> None:
    site.isp.lets_in = False
    site.wait_for_link(tcp=True)
    site.exchange_mail("blocked")


def test_a_node_starts_while_its_tcp_port_is_taken_and_listens_later(site: Sites) -> None:
    site.kill(1)
    holder = f"import socket, sys; port = socket.create_server({site.uplink}); print(flush=True); sys.stdin.read()"
    command = [*site.inside(1), "python3", "-c", holder]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        assert other.stdout.readline()
        site.restart(1)
        assert "cannot listen for the TCP fallback" in site.log(1)
    site.wait_for_link(tcp=True)


def test_all_copies_agree(site):
    site.wait_equal()
