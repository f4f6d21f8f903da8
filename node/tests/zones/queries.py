"""BIND as a parent zone, Unbound's settings, and queries with dig."""

import re
import subprocess

import timing
from harness.waiting import wait_for
from outside import Program
from testsite import need

# Seconds until an address that lets no mail in has left the answers.
BOUND = 30
NAMED_CONF = """
options {{
    directory "{here}"; pid-file none; session-keyfile "session.key"; recursion no; dnssec-validation no; notify no;
    listen-on {{ {address}; }}; listen-on-v6 {{ none; }};
}};
controls {{ }};
"""
# The start of unbound.conf. A test continues the section.
UNBOUND_SERVER = """
server:
    do-ip6: no
    username: ""
    chroot: ""
    pidfile: ""
    directory: "{here}"
    use-syslog: no
    val-log-level: 2
    local-zone: "test." nodefault
"""


def dig(server, name, kind, *options):
    command = [need("dig"), f"@{server}", name, kind, "+tries=1", f"+time={timing.limit(5)}", *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=timing.limit(30)).stdout


def start_bind(stack, here, address, zones, first_zone):
    (here / "named.conf").write_text(NAMED_CONF.format(here=here, address=address) + zones)
    stack.enter_context(Program([need("named"), "-g", "-n", "1", "-c", here / "named.conf"], here / "named.log"))
    wait_for("BIND", lambda: "status: NOERROR" in dig(address, first_zone, "SOA"), 20, 0.2)


def addresses(text):
    return set(re.findall(r"(?m)^[^;]\S*\s+\d+\s+IN\s+A\s+(\S+)$", text))


def is_secure(text, status="NOERROR"):
    return f"status: {status}" in text and re.search(r"flags:[a-z ]* ad[ ;]", text)
