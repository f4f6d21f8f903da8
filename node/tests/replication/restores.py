"""Nodes that go back to snapshots of their disks."""

import os
import shutil
import signal
import subprocess
import time

from harness.stopwatch import let_finish
from harness.waiting import wait_for
from mirrors import Story
from testsite import run_program


class Restores(Story):
    def __init__(self, site):
        super().__init__(site)
        self.nodes = list(range(1, site.count + 1))
        self.count = 0

    def send_next(self, node):
        self.count += 1
        self.send(node, 1, f"m{self.count}")
        return self.has_all(node, 1)

    def copy(self, *nodes):
        for node in nodes:
            image = self.site.dir / f"image-{node}"
            shutil.rmtree(image, ignore_errors=True)
            run_program("cp", "-a", self.site.node(node)["dir"], image)
        self.in_images = dict(self.sent[1])

    def take_snapshots(self, *rounds):
        """The nodes of a round are copied at one instant. Mail arrives after each round."""
        for nodes in rounds:
            # A node reports its position within two seconds, and its peers save it within two more.
            let_finish(5)
            for node in nodes:
                os.kill(self.site.node(node)["pid"], signal.SIGSTOP)
            self.copy(*nodes)
            for node in nodes:
                os.kill(self.site.node(node)["pid"], signal.SIGCONT)
            self.send_next(nodes[0])

    def put_back(self):
        self.site.kill(*self.nodes)
        for node in self.nodes:
            shutil.rmtree(self.site.node(node)["dir"])
            run_program("cp", "-a", self.site.dir / f"image-{node}", self.site.node(node)["dir"])
        self.sent[1] = dict(self.in_images)

    def boot(self, nodes):
        site, self.booted = self.site, time.monotonic()
        for node in nodes:
            command = [*site.inside(node), site.binary, "run", "--config", site.dir / f"node-{node}.toml"]
            with open(site.dir / f"node-{node}.log", "ab") as log:
                site.processes[node] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            site.node(node)["pid"] = site.processes[node].pid

    def serves(self, nodes):
        """Returns the seconds without mail. Reading the inbox fails the case if a UID has meant another message."""
        first = wait_for("any node", lambda: next((node for node in nodes if self.inbox(node, 1)), None), 120, 0.2)
        self.send_next(first)
        seconds = time.monotonic() - self.booted
        for node in nodes:
            self.has_all(node, 1)
        print(f"        {seconds:.0f} s without mail; every node serves after {time.monotonic() - self.booted:.0f} s")
        return seconds

    def checks(self, node):
        try:
            return {check["code"]: check["message"] for check in self.site.status(node)["checks"]}
        except RuntimeError:
            return {"NO_STATUS": ""}

    def is_repaired(self):
        codes = {"NO_STATUS", "SITE_ROLLED_BACK", "REPLICA_REPAIRING", "NOT_HANDED_IN", "MAIL_SALVAGED"}
        if any(codes & self.checks(node).keys() for node in self.nodes):
            return False
        return self.site.count < 3 or self.site.ask(1, "check", check=False)[0] == 0

    def returns(self):
        """Returns the seconds without mail."""
        self.boot(self.nodes)
        seconds = self.serves(self.nodes)
        wait_for("a repaired site", self.is_repaired, 180, 1)
        return seconds
