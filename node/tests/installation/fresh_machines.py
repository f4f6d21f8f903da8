"""Machines on which `everpost setup` runs."""

import re
import shlex
import subprocess

from harness.cluster import Cluster
from testsite import DOMAIN, need


class SetupCluster(Cluster):
    """Each machine is a loopback address and a directory."""

    def __init__(self, binary):
        super().__init__(binary, hosts="127.0.28.{}")

    def setup(self, number, *arguments, expect=0, stdin="", typed=None):
        """Runs `everpost setup`, with the options that keep the machines apart. `typed` is input at a terminal."""
        command = [self.binary, *arguments, "--config", self.config(number), "--data-dir", self.dir / f"node-{number}"]
        command += ["--hostname", f"mx{number}.{DOMAIN}", "--listen", self.host(number), "--port-offset", self.base]
        command += ["--resolver", f"127.0.0.1:{self.dns_port}"]
        if typed:
            command, stdin = [need("script"), "-qec", shlex.join(map(str, command)), "/dev/null"], typed
        done = subprocess.run([str(part) for part in command], input=stdin, capture_output=True, text=True, timeout=400)
        for pid in re.findall(r"\(pid (\d+)\)", done.stderr + done.stdout):
            self.pids.add(int(pid))
            self.info["nodes"][number - 1 : number] = [{"dir": str(self.dir / f"node-{number}"), "pid": int(pid)}]
        assert done.returncode == expect, f"exit {done.returncode}\n{done.stdout}{done.stderr}"
        return done

    def stop(self):
        self.end_all()
        self.servers.close()
