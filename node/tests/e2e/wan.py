"""Three sites of machines that reach each other by ISPs only, and a capture of what leaves them.

Each machine has a network of its own, and each site a switch. This program's network is the routers and the Internet: it forwards nothing but
by `isps`. Nodes 1 to 3 are the first site and 4 to 6 the second one; the first two of each have both of its uplinks, and the third one is
reached through them. The second site does not know its addresses. Node 7 is the witness, with one ISP. User N lives at site N.
"""

import json
import select
import socket
import struct
import subprocess
import threading
import time
from pathlib import Path

from isps import PUBLIC, Isp, Isps
from machines import Machines, ip
from testsite import wait_for

SITES = {1: (1, 2, 3), 2: (4, 5, 6), 3: (7,)}
GATEWAYS = (1, 2, 4, 5, 7)
# Of Linux; Python has no names for them.
ETH_P_IP, SO_RCVBUFFORCE, SOL_PACKET, PACKET_STATISTICS = 0x0800, 33, 263, 6


def site_of(node):
    return next(site for site, nodes in SITES.items() if node in nodes)


class Wan(Machines):
    """Sites that were joined over the Internet, as docs/sites.md says."""

    def __init__(self, binary):
        ip("link", "set", "lo", "up")
        ip("route", "add", "local", PUBLIC, "dev", "lo")
        # A new network has it as the machine's own has.
        Path("/proc/sys/net/ipv4/ip_forward").write_text("0")
        self.isps = Isps()
        self.lines = {1: [Isp(11), Isp(12)], 2: [Isp(21), Isp(22)], 3: [Isp(31)]}
        super().__init__(binary, nodes=7, users=2)

    def lan(self, number):
        return f"switch{site_of(number)}", f"10.90.{site_of(number)}"

    def size_of_site(self, number):
        return len(SITES[site_of(number)])

    def wire(self, number):
        super().wire(number)
        subprocess.run([*self.inside(number), "ip", "route", "add", "default", "via", f"{self.lan(number)[1]}.254"], check=True)
        self.isps.defaults[self.host(number)] = self.lines[site_of(number)][0]

    def settings(self, number):
        text = 'metrics = "0.0.0.0:9100"\n'
        for port, isp in enumerate(self.lines[site_of(number)] if number in GATEWAYS else [], 7434):
            public = self.isps.line(isp, (self.host(number), port), 7500 + number)
            known = f":{7500 + number}" if site_of(number) == 2 else public
            text += f'\n[[uplink]]\nname = "isp-{isp.number}"\nlisten = "{self.host(number)}:{port}"\nadvertised = "{known}"\n'
        return text

    def found(self, config):
        super().found(config, "--mailbox-groups", 4)

    def token(self, number):
        site = site_of(number)
        if number == SITES[site][0]:
            self.everpost("site", "add", f"site-{site}", "--mailbox-groups", 4)
        return json.loads(self.everpost("--json", "site", "token", f"site-{site}", f"mx{number}"))["token"]

    def add_user(self, user):
        self.wait_connected()
        self.wait_equal()
        super().add_user(user, "--site", f"site-{user}")

    def uplinks(self):
        return json.loads(self.everpost("--json", "uplink", "list"))

    def wait_connected(self):
        def is_connected():
            nodes = self.uplinks()
            good = [uplink for node in nodes for uplink in node["uplinks"] if uplink["state"] == "works" and uplink["address"]]
            return len(good) == 9 and not any(node["unanswered"] for node in nodes)

        wait_for("all uplinks", is_connected, 90, 0.5)

    def busiest(self, site):
        """The ISP of a site that carries most now."""
        before = {isp: isp.bytes for isp in self.lines[site]}
        time.sleep(1)
        return max(before, key=lambda isp: isp.bytes - before[isp])

    def stop(self):
        super().stop()
        self.isps.stop()


class Capture:
    """Every packet that a machine hands to its router for an address outside of its LAN, by whatever socket, and whether it arrives or not."""

    def __init__(self, wan):
        self.taps = {}
        for switch, net in {wan.lan(nodes[0]) for nodes in SITES.values()}:
            tap = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
            tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
            tap.bind((switch, ETH_P_IP))
            self.taps[tap] = socket.inet_aton(f"{net}.0")[:3]
        self.octets = bytearray()
        self.running = True
        self.thread = threading.Thread(target=self.listen)

    def listen(self):
        while (ready := select.select(self.taps, [], [], 0.05 if self.running else 0)[0]) or self.running:
            for tap in ready:
                packet = tap.recv(1 << 17)
                if packet[16:19] != self.taps[tap]:
                    self.octets += packet

    def __enter__(self):
        self.begin = time.monotonic()
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.running = False
        self.thread.join()
        self.seconds = time.monotonic() - self.begin
        for tap in self.taps:
            with tap:
                _, missed = struct.unpack("II", tap.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
                assert not missed, f"the capture missed {missed} packets"
