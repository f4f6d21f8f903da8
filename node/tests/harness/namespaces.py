"""Moves the test process into new Linux namespaces and back. Its later threads and children are in them too."""

import contextlib
import ctypes
import os
import signal
from pathlib import Path

from testsite import Skipped, run_program

from .host import LIBC

CLONE_FS = 0x200
CLONE_FLAGS = {"net": 0x40000000, "mnt": 0x20000}


@contextlib.contextmanager
def own_network(*addresses):
    """A network that has only a loopback interface, with these further addresses."""
    with _namespace("net"):
        run_program("ip", "link", "set", "lo", "up")
        for address in addresses:
            run_program("ip", "address", "add", address, "dev", "lo")
        yield


@contextlib.contextmanager
def own_mounts():
    """Mounts that no other process sees."""
    with _namespace("mnt"):
        run_program("mount", "--make-rprivate", "/")
        yield


@contextlib.contextmanager
def own_system():
    """A network, and a copy-on-write view of the folders that a guide's commands change."""
    with own_network(), own_mounts():
        run_program("mount", "-t", "tmpfs", "tmpfs", "/run")
        Path("/run/lock").mkdir()
        for directory in "/etc", "/var/lib", "/var/log", "/usr/local/sbin":
            upper, work = (Path(f"/run/{it}{directory}") for it in ("upper", "work"))
            upper.mkdir(parents=True)
            work.mkdir(parents=True)
            options = f"lowerdir={directory},upperdir={upper},workdir={work}"
            run_program("mount", "-t", "overlay", "-o", options, "overlay", directory)
        yield


@contextlib.contextmanager
def _namespace(kind):
    with open(f"/proc/self/ns/{kind}") as outer, contextlib.chdir("."):
        if LIBC.unshare(CLONE_FLAGS[kind]):
            raise Skipped(f"cannot create a {kind} namespace: {os.strerror(ctypes.get_errno())}; run as root")
        inner = os.readlink(f"/proc/self/ns/{kind}")
        try:
            yield
        finally:
            _kill_leftovers(kind, inner)
            # A thread that shares its working directory with others cannot change its mount namespace.
            if LIBC.unshare(CLONE_FS) or LIBC.setns(outer.fileno(), 0):
                raise OSError(ctypes.get_errno(), f"cannot leave the {kind} namespace")


def _kill_leftovers(kind, namespace):
    """Every other process in the namespace descends from the test: for example, a daemon that a guide started."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if int(process.name) != os.getpid() and os.readlink(process / "ns" / kind) == namespace:
                os.kill(int(process.name), signal.SIGKILL)
