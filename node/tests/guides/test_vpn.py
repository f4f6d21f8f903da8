"""The guide to administration over WireGuard, with two nodes and the program's own network as the workstation.

It needs root, curl, wireguard-tools, and wireguard-go if the kernel has no WireGuard.
"""

import contextlib
import json
import subprocess
from pathlib import Path

import pytest
import timing
from harness.guides import Browser, GuideSite, block, fetch
from harness.jmapclient import equal
from harness.webadmin import ADMIN_PASSWORD
from testsite import PASSWORD, message

CONSOLE = "https://admin.example.org:7434"
WORKSTATION, NODES = 0, (1, 2)


def on(site, machine, commands):
    """Each machine has its own WireGuard files and sockets."""
    mounts = "".join(
        f"mkdir -p {it} {machine}{it}; mount --bind {machine}{it} {it}\n" for it in ("/etc/wireguard", "/run/wireguard")
    )
    return site.shell(mounts + commands, *(site.inside(machine) if machine else []), "unshare", "--mount")


def api_status(site, address, *options, machine=WORKSTATION):
    """The status of a request with a valid token, or 0 without a connection."""
    token = (site.work / "admin.token").read_text().strip()
    command = [*(site.inside(machine) if machine else []), "curl", "-s", "-o", "/dev/null", "-w", "%{http_code}"]
    command += ["--cacert", site.work / "ca/ca.pem", "--connect-timeout", "15", "--connect-to", f"::{address}:"]
    command += ["--oauth2-bearer", token, *options, f"{CONSOLE}/v1/accounts"]
    return int(subprocess.run(command, capture_output=True, timeout=timing.limit(60)).stdout)


pytestmark = [
    pytest.mark.site(kind=GuideSite, nodes=2, listen=block("vpn", "admin_networks")),
    pytest.mark.story,
    pytest.mark.own_system,
    pytest.mark.environment(no_proxy="*"),
]


def test_mail_works_without_the_tunnel(site):
    user = site.new_user("ann")
    site.deliver(1, [user], message("public"))
    site.find_message(1, user, "public")
    Browser("https://mail.example.org").log_in(user, PASSWORD, "/account").expect(200, user)


def test_the_tunnel_admits_the_workstation(site):
    site.keys = [on(site, it, block("vpn", "wg genkey")).strip() for it in (WORKSTATION, *NODES)]
    files = [block("vpn", "Endpoint").replace("MX1_KEY", site.keys[1]).replace("MX2_KEY", site.keys[2])]
    node = block("vpn", "ListenPort").replace("WORKSTATION_KEY", site.keys[0])
    files += [node.replace("10.8.0.1/", f"10.8.0.{it}/") for it in NODES]
    for machine, text in enumerate(files):
        (site.work / f"{machine}/etc/wireguard/admin.conf").write_text(text)
        on(site, machine, block("vpn", "wg-quick up"))
    with Path("/etc/hosts").open("a") as hosts:
        hosts.writelines(f"10.8.0.{it} admin.example.org\n" for it in NODES)
    Path("/etc/host.conf").write_text("multi on\n")
    link = json.loads(site.everpost("--json", "admin", "add", "root", "--role", "owner"))
    assert link["url"].startswith(CONSOLE), link
    site.browser = Browser(CONSOLE)
    site.browser.use_link(link["url"], ADMIN_PASSWORD).expect()
    site.browser.get("/accounts").expect(200, site.user("ann"))
    (site.work / "admin.token").write_text(site.everpost("token", "add", "vpn", "--admin", "root"))
    site.wait_equal()
    equal([api_status(site, f"10.8.0.{it}") for it in NODES], [200, 200])
    assert site.user("ann") in site.shell(block("vpn", "--url"))


def test_other_ways_are_refused(site):
    cookies = "; ".join(f"{it.name}={it.value}" for it in site.browser.jar.cookiejar)
    for node in NODES:
        equal(api_status(site, site.host(node)), 403)
        equal(api_status(site, site.host(node), "-H", "X-Forwarded-For: 10.8.0.129"), 403)
        equal([api_status(site, it, machine=node) for it in ("127.0.0.1", f"10.8.0.{node}")], [403, 403])
        for path in "/login", "/accounts", "/openapi.json":
            equal(fetch(f"https://mx{node}.example.org:7434{path}", headers={"Cookie": cookies}).status, 403, path)
        equal(fetch(f"https://mx{node}.example.org/v1/accounts").status, 404)


def test_a_survivor_is_reached(site):
    with contextlib.ExitStack() as cleanup:
        site.kill(1)
        cleanup.callback(site.restart, 1)
        on(site, 1, "wg-quick down admin")
        cleanup.callback(on, site, 1, block("vpn", "wg-quick up"))
        assert site.user("ann") in site.shell(block("vpn", "--url"))


def test_a_lost_workstation_is_shut_out(site):
    equal(api_status(site, "10.8.0.2"), 200)
    on(site, 2, block("vpn", "remove").replace("WORKSTATION_KEY", site.keys[0]))
    equal(api_status(site, "10.8.0.2"), 0)
    assert site.user("ann") in site.everpost("account", "list", node=2)
