"""Sites of real nodes on the loopback interface, and the logs that a failed test shows."""

import contextlib
import socketserver
import threading
from pathlib import Path

import testsite

from .parameters import options

# Functions that print the logs of what is running now.
log_printers = []


class Site(testsite.Site):
    """The nodes of `everpost quickstart`, with more environment variables. A value may be a function of the site."""

    def __init__(self, binary, variables=(), **layout):
        self.variables = dict(variables)
        super().__init__(binary, **layout)

    def environment(self):
        return {name: value(self) if callable(value) else value for name, value in self.variables.items()}

    def restart_with(self, **variables):
        self.everpost("quickstart", "stop")
        self.variables = variables
        self.restart_all()

    def travel(self, hours):
        """Sets the clock to so many hours after the real time."""
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
        if not library:
            raise testsite.Skipped("libfaketime is not installed")
        self.restart_with(LD_PRELOAD=str(library), FAKETIME=f"+{hours}h", FAKETIME_DONT_FAKE_MONOTONIC="1")


@contextlib.contextmanager
def running_site(kind=Site, binary=None, **layout):
    """Starts a site. In the end it stops the nodes and removes their data, unless `--keep` is given."""
    site = kind(binary or options.binary, **layout)
    try:
        with on_failure(site.show_logs):
            yield site
    except Exception:
        site.show_logs()
        raise
    finally:
        site.stop()
        site.close(options.keep)


@contextlib.contextmanager
def on_failure(print_logs):
    """Adds what the function prints to the report of each test that fails meanwhile."""
    log_printers.append(print_logs)
    try:
        yield
    finally:
        log_printers.remove(print_logs)


def start_resolver(handler):
    """Answers DNS queries with a `socketserver` handler. Returns the variable that makes nodes ask it."""
    resolver = socketserver.UDPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=resolver.serve_forever, daemon=True).start()
    return {"EVERPOST_RELAY__DNS": f'["127.0.0.1:{resolver.server_address[1]}"]'}
