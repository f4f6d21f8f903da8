"""An ISP line: a NAT router with source filtering, and a cable with delay to the Internet's backbone."""

import collections
import contextlib
import fcntl
import os
import random
import select
import socket
import struct
import threading
import time

from .host import ADD_BRIDGE
from .mocks import HttpHandler, TcpServer
from .servers import RESOLVER
from .waiting import wait_for_network

ROUND_TRIP_SECONDS = 0.030
CABLE_NICENESS = -15
# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000

RULES = """
table ip router {{
    chain prerouting {{
        type nat hook prerouting priority dstnat
        ip daddr {subnet}.1 meta l4proto {{ tcp, udp }} th dport 53 dnat to {resolver}
    }}
    chain postrouting {{
        type nat hook postrouting priority srcnat
        oifname wan masquerade {ports}
        ip saddr {subnet}.0/24 ct status dnat masquerade
    }}
    chain input {{
        type filter hook input priority filter
        iifname wan drop
    }}
    chain forward {{
        type filter hook forward priority filter
        ct state invalid drop
        oifname wan ip saddr != {subnet}.0/24 drop
    }}
}}
"""


class Line:
    """The router is `SUBNET.1`, where it also forwards DNS queries. Carrier NAT randomises ports and blocks port 25."""

    def __init__(self, router, backbone, address, subnet, carrier_nat):
        self.router, self.address, self.subnet = router, address, subnet
        self.gateway = f"{subnet}.1"
        self._backbone = backbone
        self.cable = Cable(_open_tun(router, "wan"), _open_tun(backbone, router.name))
        backbone.ip(f"link set {router.name} up", f"route add {address} dev {router.name}")
        router.ip(ADD_BRIDGE, f"address add {self.gateway}/24 dev lan")
        router.ip(f"address add {address} dev wan")
        router.run("sysctl --ignore net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=0")
        ports = "fully-random" if carrier_nat else ""
        router.run("nft -f -", input=RULES.format(subnet=subnet, resolver=RESOLVER, ports=ports))
        if carrier_nat:
            self.block("tcp dport 25")
        self.restore()

    def attach(self, host, device, number):
        """Gives the host the address `SUBNET.number`. The host's first line is its LAN and has its default route."""
        host.plug(device, self.router, f"{self.subnet}.{number}", self.gateway)

    def forward(self, number, *ports, hairpin=False):
        """Forwards TCP and UDP ports to `SUBNET.number`; with `hairpin`, also for clients in the LAN."""
        origin = f"fib daddr type local ip daddr != {self.gateway}" if hairpin else "iifname wan"
        match = f"{origin} meta l4proto {{ tcp, udp }} th dport {{ {', '.join(map(str, ports))} }}"
        self.router.run(f"nft insert rule router prerouting {match} dnat to {self.subnet}.{number}")

    def block(self, match):
        """The ISP drops outgoing packets that match an nftables expression."""
        self.router.run(f"nft add rule router forward oifname wan {match} drop")

    def fail(self, how):
        """`silent` loses every packet. With `down`, the router answers "network unreachable"."""
        assert how in ("down", "silent"), how
        self.cable.is_cut = True
        if how == "down":
            self.router.ip("link set wan down")

    def run_dnsmasq(self, options, intercepts=False):
        """The router answers DNS itself. If it `intercepts`, it also takes the UDP queries for other servers."""
        self.router.run("nft insert rule router input ct state established accept")
        self.router.spawn(f"dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts {options}")
        wait_for_network("dnsmasq", lambda: "started" in self.router.log("dnsmasq"))
        match = "iifname lan udp" if intercepts else f"ip daddr {self.gateway} meta l4proto {{ tcp, udp }} th"
        self.router.run(f"nft insert rule router prerouting {match} dport 53 redirect")

    @contextlib.contextmanager
    def captive_portal(self):
        """The router takes every TCP connection that leaves the LAN, and waits for an HTTP request."""

        class Portal(HttpHandler):
            def do_GET(self):
                self.reply(302, headers={"Location": "http://portal.example/"})

        with self.router.network():
            portal = TcpServer(Portal, self.gateway, 8080)
        match = f"iifname lan ip daddr != {self.subnet}.0/24 meta l4proto tcp"
        self.router.run(f"nft insert rule router prerouting {match} redirect to :8080")
        self.block("meta l4proto tcp")
        with portal:
            yield

    def restore(self):
        self.router.ip("link set wan up", "route replace default dev wan")
        self.cable.is_cut = False

    def renumber(self, address):
        """The ISP assigns another public address, which ends the line's connections."""
        self._backbone.ip(f"route del {self.address}", f"route add {address} dev {self.router.name}")
        self.router.ip(f"address add {address} dev wan", f"address del {self.address}/32 dev wan")
        self.address = address


class Cable:
    """Carries packets between two tun devices, with delay. Unlike netem, it needs no optional part of the kernel."""

    def __init__(self, one, other):
        self.is_cut = False
        # Larger packets vanish, without an ICMP error.
        self.mtu = 1500
        # The share of packets that is lost in each direction.
        self.loss = 0.0
        # The bytes after which a TCP connection carries nothing more.
        self.mute_after = None
        self._flows = collections.Counter()
        self._random = random.Random(1)
        # Of IP packets in both directions, as a carrier bills them.
        self.carried_bytes = 0
        self._opposite = {one: other, other: one}
        self._is_closed = False
        self._thread = threading.Thread(target=self._carry, daemon=True)
        self._thread.start()

    def close(self):
        self._is_closed = True
        self._thread.join()
        for end in self._opposite:
            os.close(end)

    def _passes(self, packet):
        if self.is_cut or len(packet) > self.mtu or self._random.random() < self.loss:
            return False
        if self.mute_after is None or packet[9] != socket.IPPROTO_TCP:
            return True

        ports = frozenset(struct.unpack_from(">2H", packet, 4 * (packet[0] & 15)))
        self._flows[ports] += len(packet)
        return self._flows[ports] <= self.mute_after

    def _carry(self):
        # A cable stands for hardware, so busy processors should not add to its delay.
        with contextlib.suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), CABLE_NICENESS)

        in_flight = collections.deque()
        while not self._is_closed:
            timeout = max(0, in_flight[0][0] - time.monotonic()) if in_flight else 0.2
            for end in select.select(list(self._opposite), [], [], timeout)[0]:
                packet = os.read(end, 65536)
                # The lines have no IPv6, but the kernel solicits routers on them.
                if packet[0] >> 4 == 4 and self._passes(packet):
                    self.carried_bytes += len(packet)
                    in_flight.append((time.monotonic() + ROUND_TRIP_SECONDS / 2, self._opposite[end], packet))
            while in_flight and in_flight[0][0] <= time.monotonic():
                _, end, packet = in_flight.popleft()
                # A device that is down refuses the packet.
                with contextlib.suppress(OSError):
                    os.write(end, packet)


def _open_tun(host, name):
    with host.network():
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    host.ip(f"link set {name} txqueuelen 10000")
    return device
