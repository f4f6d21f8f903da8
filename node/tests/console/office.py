"""An office on the small Internet: one server behind a router, and a PC with a browser."""

import json
import select
import socket
import socketserver
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import timing
from harness import providers
from harness.axe import violations
from harness.host import SHARED, Host
from harness.internet import Internet
from harness.mocks import TcpServer
from harness.servers import RESOLVER
from harness.site import adjustable_clock
from harness.waiting import NotYet, wait_for, wait_for_network
from harness.webdriver import ENTER, Browser, BrowserError
from webmail.composing import Writer

PUBLIC, DOMAIN, HOSTNAME = "198.51.100.7", "example.org", "mail.example.org"
ACME, CONSOLE_PASSWORD = "https://acme.example.net/dir", "correct horse battery"
DRIVER_PORT = 24999
CLOCK_FILE = "/var/clock"
STEPS = """return Object.fromEntries([...document.querySelectorAll('.step')].map(step =>
    [step.id.slice(5), [step.querySelector('.badge').textContent, step.querySelector('p').textContent.trim()]]))"""


def start_authority(internet: Internet, name: str, address: str, is_trusted: bool) -> Host:
    """An ACME server at https://NAME.example.net/dir. Only the nodes that start after it can trust its root."""
    authority = internet.public_host(name, address)
    internet.dns.name(f"{name}.example.net", address)
    options = {"listenAddress": ":443", "managementListenAddress": ":15000", "httpPort": 80}
    options |= {"certificate": f"{SHARED}/server.pem", "privateKey": f"{SHARED}/server.key"}
    authority.write("/var/pebble.json", json.dumps({"pebble": options}))
    authority.environment |= {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}
    authority.spawn(f"pebble -config pebble.json -dnsserver {RESOLVER}:53")
    wait_for_network("Pebble", lambda: "Listening on" in authority.log("pebble"))
    if is_trusted:
        fetch = f"curl -sS --cacert {SHARED}/ca.pem --retry 5 --retry-connrefused"
        root = authority.run(f"{fetch} https://{name}.example.net:15000/roots/0").stdout
        with authority.path(f"{SHARED}/ca.pem").open("a") as roots:
            roots.write(root)
    return authority


class Office:
    """`everpost setup` has run. The router forwards the mail and web ports, unless the line has carrier NAT.

    With `can_skip_time`, the server runs under libfaketime.
    """

    def __init__(
        self, internet: Internet, screenshots: Path | None, carrier_nat: bool = False, can_skip_time: bool = False
    ) -> None:
        self.internet = internet
        self.line = internet.line("fibre", PUBLIC, "192.168.1", carrier_nat)
        self.node = internet.node("mx1", 11, eth0=self.line)
        self.pc = internet.host("pc")
        self.line.attach(self.pc, "eth0", 50)
        if not carrier_nat:
            self.line.forward(11, 25, 80, 443, 465, 993, hairpin=True)
        self.provider = providers.Cloudflare(internet)
        options = f"--domain {DOMAIN} --hostname {HOSTNAME} --mailbox-groups 3 --console-from lan"
        clock = adjustable_clock(CLOCK_FILE) if can_skip_time else {}
        self.node.write(CLOCK_FILE, "+0\n")
        with mock.patch.dict(self.node.environment, clock):
            self.link = self.node.json(f"setup {options}")["admin_link"]
        self.console = "https://" + urlsplit(self.link).netloc
        proxy = internet.enter_context(TcpServer(Socks, pc=self.pc, dns=internet.dns))
        self.browser = internet.enter_context(Desk(internet.directory, proxy.port, screenshots))

    def skip_minutes(self, minutes: int) -> None:
        """Sets the server's clock to so many minutes after the real time."""
        self.node.write(f"{CLOCK_FILE}.new", f"+{minutes}m\n")
        self.node.run(f"mv {CLOCK_FILE}.new {CLOCK_FILE}")

    def log_in(self) -> None:
        self.browser.open(self.link)
        self.browser.note_page()
        self.browser.type("[name=password]", CONSOLE_PASSWORD)
        self.browser.type("[name=repeat]", CONSOLE_PASSWORD + ENTER)
        self.browser.shows("h1", "Overview")

    def check(self) -> None:
        self.browser.open(f"{self.console}/go-live?domain={DOMAIN}")


class Desk(Writer):
    """The PC's browser. `pages` has the path of each page on which the test has looked or acted."""

    screenshot_prefix = "go-live"

    def __init__(self, directory: Path, proxy_port: int, screenshots: Path | None) -> None:
        Browser.__init__(self, directory, DRIVER_PORT, ["localhost"], proxy_port)
        self.screenshots, self.pages = screenshots, set[str]()
        self.resize(1280, 900)

    def stop(self) -> None:
        Browser.stop(self)

    def wait(self, what: str, look, expected: object, seconds: int = 60) -> None:
        def is_so() -> bool:
            if (seen := look()) != expected:
                raise NotYet(seen)
            return self.note_page()

        try:
            wait_for(what, is_so, seconds, 0.3, ignore=[BrowserError])
        except TimeoutError as error:
            raise AssertionError(f"{error}. The page shows:\n{self.script('return document.body.innerText')}") from None

    def note_page(self) -> bool:
        self.pages.add(self.script("return location.host + location.pathname"))
        return True

    def submit(self, action: str, **fields: str) -> None:
        """Unfolds the first form with this action, fills it in, sends it, and waits for the next page."""
        form = f"form[action='{action}']"
        self.shows(form)
        if self.script("return !!document.querySelector(arguments[0]).closest('details:not([open])')", form):
            self.click(f"details:has({form}) > summary")
        for name, value in fields.items():
            self.replace(f"{form} [name='{name}']", value)
        self.script("window.isOld = true")
        self.click(f"{form} > button[type=submit]")
        self.wait("the next page", lambda: self.script("return !window.isOld && document.readyState"), "complete")

    def steps(self) -> dict[str, list[str]]:
        """The state and the cause of each step."""
        return self.script(STEPS)

    def step_is(self, name: str, state: str, cause: str = "", reload=None) -> None:
        """Waits for the page to refresh itself, or calls `reload` before each look."""

        def look() -> object:
            if reload:
                reload()
            seen = self.steps().get(name, ["", ""])
            return seen[0] == state and cause in seen[1] or seen

        self.wait(f"{name}: {state}, {cause}", look, True, 240)

    def examine(self, name: str) -> None:
        """Takes a picture of the whole page, which must have no accessibility violation."""
        width = self.script("return innerWidth")
        self.resize(width, self.script("return document.documentElement.scrollHeight"))
        self.capture(name)
        assert violations(self) == []
        self.resize(width, 900)


class Socks(socketserver.BaseRequestHandler):
    """A SOCKS5 proxy (RFC 1928) that connects from the PC, and only to the office's server."""

    def handle(self) -> None:
        def read(count: int) -> bytes:
            return self.request.recv(count, socket.MSG_WAITALL).ljust(count, b"\0")

        read(read(2)[1])
        self.request.sendall(b"\5\0")
        host = read(read(1)[0]).decode() if read(4)[3] == 3 else socket.inet_ntoa(read(4))
        port = int.from_bytes(read(2))
        addresses = self.server.dns.lookup(host) if host == HOSTNAME else [host] * (host == "192.168.1.11")
        if not addresses:
            return self.request.sendall(b"\5\5\0\1" + bytes(6))
        with self.server.pc.network():
            server = socket.create_connection((addresses[0], port), timing.limit(30))
        self.request.sendall(b"\5\0\0\1" + bytes(6))
        other = {server: self.request, self.request: server}
        with server:
            while data := (source := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[source].sendall(data)
