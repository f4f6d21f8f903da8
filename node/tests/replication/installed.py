"""Nodes that run an installed binary, which a test can replace."""

import contextlib
import json
import os
import shutil
import smtplib
import socket
import threading
import time

from harness.cluster import Cluster
from testsite import message

NODES = (1, 2, 3)


class InstalledCluster(Cluster):
    """Each node has a binary and a notification socket of its own."""

    def __init__(self, binary):
        super().__init__(binary)
        self.notices = []

    def program(self, number):
        return self.dir / f"everpost-{number}"

    def install(self, number, source):
        """Replaces the file as a package manager does."""
        shutil.copy(source, self.dir / "new")
        os.rename(self.dir / "new", self.program(number))

    def start(self, number):
        self.install(number, self.binary)
        listener = self.servers.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        listener.bind(str(self.dir / f"notify-{number}"))

        def receive():
            with contextlib.suppress(OSError):
                while True:
                    self.notices.append((number, listener.recv(1000).decode().splitlines()[0]))

        threading.Thread(target=receive, daemon=True).start()
        super().start(number, self.program(number), NOTIFY_SOCKET=listener.getsockname(), WATCHDOG_USEC="2000000")

    def runs_installed(self, number):
        return os.path.samefile(f"/proc/{self.node(number)['pid']}/exe", self.program(number))

    def states(self):
        return [notice for notice in self.notices if notice[1] in ("READY=1", "RELOADING=1", "STOPPING=1")]

    def restart_command(self, *options, expect=0):
        return json.loads(self.expect_exit(expect, "--json", "cluster", "restart", *options, timeout=600)[0])


def deliver_until(site, done):
    """Like a sender that knows all MX hosts, and tries each once. Returns the acknowledged messages."""
    sent = []
    while not done.is_set():
        text, errors = message(f"restart-{len(sent)}"), []
        for number in NODES:
            try:
                site.deliver((number + len(sent)) % 3 + 1, [1], text, "lmtp")
                break
            except (OSError, smtplib.SMTPException) as error:
                errors.append(error)
        assert len(errors) < 2, f"two nodes failed to take one message: {errors}"
        sent.append(text)
        time.sleep(0.1)
    return sent
