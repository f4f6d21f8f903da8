"""ISPs between sites: each public address is a UDP socket of this program, in front of one node's uplink.

What a node sends to a public address comes out of the sender's own one, as behind a router that always translates alike: later, not all
of it, and nothing while either ISP is cut. All of `PUBLIC` has to be local to the network of this program, so that addresses can change.
"""

import heapq
import itertools
import random
import selectors
import socket
import threading
import time

DELAY, LOSS = 0.03, 0.01
PUBLIC = "198.18.0.0/16"


class Isp:
    """One line of one site."""

    def __init__(self, number):
        self.number = number
        self.generation = 1
        self.bytes = 0
        self.heal()

    def heal(self):
        # Either may be cut alone.
        self.lets_out = self.lets_in = True
        self.loss = LOSS

    @property
    def address(self):
        return f"198.18.{self.number}.{self.generation}"


class Line:
    """A node's uplink: where it is behind the router, and its port before it."""

    def __init__(self, isp, private, port):
        self.isp, self.private, self.port = isp, private, port
        self.socket = None


class Isps:
    """The lines of all sites, and the thread that carries what crosses them."""

    def __init__(self):
        self.random = random.Random(1)
        self.lock = threading.RLock()
        self.selector = selectors.DefaultSelector()
        self.lines = {}
        # By which ISP a machine's other sockets get out, and the ports that they are given.
        self.defaults = {}
        self.ports = itertools.count(20000)
        self.late = []
        self.order = itertools.count()
        self.running = True
        self.thread = threading.Thread(target=self.carry, daemon=True)
        self.thread.start()

    def line(self, isp, private, port):
        """Puts a public address in front of `private`, and returns it."""
        line = Line(isp, private, port)
        with self.lock:
            self.lines[private] = line
            self.open(line)
        return f"{isp.address}:{port}"

    def open(self, line):
        if line.socket:
            self.selector.unregister(line.socket)
            line.socket.close()
        line.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        line.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
        line.socket.bind((line.isp.address, line.port))
        line.socket.setblocking(False)
        self.selector.register(line.socket, selectors.EVENT_READ, line)

    def move(self, isp):
        """The ISP gives all lines another address."""
        with self.lock:
            isp.generation += 1
            for line in self.lines.values():
                if line.isp is isp:
                    self.open(line)

    def carry(self):
        while self.running:
            wait = max(0, min(0.01, self.late[0][0] - time.monotonic())) if self.late else 0.01
            ready = self.selector.select(wait)
            with self.lock:
                for key, _ in ready:
                    self.take(key.data)
                now = time.monotonic()
                while self.late and self.late[0][0] <= now:
                    _, _, sender, to, datagram = heapq.heappop(self.late)
                    try:
                        sender.socket.sendto(datagram, to)
                    except OSError:
                        # Nobody is there, or the queue is full: a network does not say so.
                        pass

    def take(self, line):
        for _ in range(200):
            try:
                datagram, source = line.socket.recvfrom(65536)
            except OSError:
                return
            if source not in self.lines:
                self.line(self.defaults[source[0]], source, next(self.ports))
            sender = self.lines[source]
            lost = max(sender.isp.loss, line.isp.loss)
            if not sender.isp.lets_out or not line.isp.lets_in or self.random.random() < lost:
                continue
            sender.isp.bytes += len(datagram)
            line.isp.bytes += len(datagram)
            heapq.heappush(self.late, (time.monotonic() + DELAY, next(self.order), sender, line.private, datagram))

    def stop(self):
        self.running = False
        self.thread.join(5)
        for line in self.lines.values():
            line.socket.close()
