"""A private Internet: a backbone with public servers, to which tests add lines and machines."""

import contextlib
import os
import shutil

from . import servers
from .host import ADD_BRIDGE, Host
from .line import Line
from .node import Node

BACKBONE = "192.0.2.1"


class Internet(contextlib.ExitStack):
    """Public servers are in 192.0.2.0/24. Lines take their addresses from 198.51.100.0/24 and 203.0.113.0/24."""

    def __init__(self, directory, binary):
        super().__init__()
        self.directory = directory
        self._shared = directory / "shared"
        self._shared.mkdir(parents=True)
        try:
            os.link(binary.resolve(), self._shared / "everpost")
        except OSError:
            shutil.copy(binary, self._shared / "everpost")
        self.callback(os.unlink, self._shared / "everpost")
        try:
            self._start()
        except BaseException:
            self.close()
            raise

    def host(self, name, kind=Host, resolver=servers.RESOLVER):
        """A machine without a network device."""
        host = kind(name, self.directory / name, self._shared)
        self.callback(host.close)
        host.write("/etc/resolv.conf", f"nameserver {resolver}\n")
        return host

    def public_host(self, name, address, kind=Host):
        host = self.host(name, kind)
        host.plug("eth0", self.backbone, address, BACKBONE)
        return host

    def rented_server(self, hostname, address, name=None):
        """A public machine with Everpost installed, and with forward and reverse DNS."""
        self.dns.name(hostname, address)
        return self.public_host(name or hostname.split(".")[0], address, Node)

    def node(self, name, number, resolver=servers.RESOLVER, **devices):
        """An office machine with Everpost installed, such as `node("mx1", 11, eth0=fibre, usb0=mobile)`."""
        node = self.host(name, Node, resolver)
        for device, line in devices.items():
            line.attach(node, device, number)
        return node

    def line(self, name, address, subnet, carrier_nat=False):
        line = Line(self.host(name), self.backbone, address, subnet, carrier_nat)
        self.callback(line.cable.close)
        return line

    def _start(self):
        self.backbone = self.host("backbone")
        self.backbone.ip(ADD_BRIDGE, f"address add {BACKBONE}/24 dev lan")
        self.backbone.ip("route add blackhole default")
        self.backbone.run("sysctl net.ipv4.ip_forward=1")
        servers.issue_certificates(self.backbone)
        self.dns = servers.Bind(self.public_host("bind", servers.RESOLVER))
        self.postfix = servers.Postfix(self.public_host("postfix", servers.MX), self.dns)
        self.webhook = servers.Webhook(self.public_host("webhook", servers.WEBHOOK), self.dns)
        self.callback(self.webhook.close)
