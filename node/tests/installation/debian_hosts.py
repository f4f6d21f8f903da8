"""Debian machines that boot systemd and sshd, each in its own namespaces on an overlay of one folder. Needs root."""

import contextlib
import subprocess
from pathlib import Path

from harness.waiting import wait_for
from machines import ip
from testsite import run_program

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "container": "everpost-test"}
# As systemd's container interface asks: the kernel's settings are read-only, and there are no real devices.
BOOT = r"""
mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
cd root
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666,gid=5 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
exec setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-syslog,-audit_control,-audit_read /lib/systemd/systemd
"""
MASKED = "getty.target timers.target systemd-binfmt.service e2scrub_reap.service"


class Host:
    """One machine, wired to the bridge `switch`. Root logs in with `public_key`."""

    def __init__(self, system, folder, address, public_key):
        self.name, self.address, self.folder, self.system = folder.name, address, folder, system
        for path in "work", "root", "upper/etc/systemd/system", "upper/root/.ssh":
            (folder / path).mkdir(parents=True)
        for path, text in {
            "etc/hostname": self.name,
            "etc/hosts": f"127.0.0.1 localhost\n{address} {self.name}",
            "etc/resolv.conf": "nameserver 127.0.0.1\noptions timeout:1 attempts:1",
            "root/.ssh/authorized_keys": public_key,
        }.items():
            (folder / "upper" / path).write_text(text + "\n")
        for unit in MASKED.split():
            (folder / "upper/etc/systemd/system" / unit).symlink_to("/dev/null")

    @contextlib.contextmanager
    def booted(self):
        mount = run_program("findmnt", "-nft", "cgroup2", "-o", "TARGET").decode().strip()
        own = Path("/proc/self/cgroup").read_text().split("0::/")[1].strip()
        cgroup = Path(mount, own, f"{self.folder.parent.name}-{self.name}")
        cgroup.mkdir()
        enter = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', cgroup]
        unshare = ["unshare", "--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child"]
        command = [*enter, *unshare, "sh", "-ec", BOOT, "boot", self.system]
        process = subprocess.Popen(command, cwd=self.folder, env=ENVIRONMENT, stdin=subprocess.DEVNULL)
        try:
            init = cgroup / "init.scope/cgroup.procs"
            self.pid = wait_for("systemd", lambda: init.exists() and init.read_text().split(), 60)[0]
            ip("link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.pid)
            ip("link", "set", self.name, "master", "switch", "up")
            self.run(f"ip address add {self.address}/24 dev eth0 && ip link set eth0 up")
            wait_for("sshd", lambda: self.run("systemctl is-active ssh || true") == "active", 120, 0.5)
            yield self
        finally:
            process.kill()
            process.wait()
            wait_for("the machine's end", lambda: "populated 0" in (cgroup / "cgroup.events").read_text(), 120)
            run_program("find", cgroup, "-type", "d", "-delete")

    def enter(self):
        return ["nsenter", "--target", self.pid, "--mount", "--net", "--pid", "--uts", "--ipc"]

    def run(self, script):
        return run_program(*self.enter(), "sh", "-ec", script, env=ENVIRONMENT, timeout=300).decode().strip()
