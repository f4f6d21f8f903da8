"""A machine on which Everpost is installed, and the steps of docs/start/production.md."""

import contextlib
import json
import re

from . import mail
from .host import SHARED, Host
from .waiting import wait_for_network


class Node(Host):
    """Uses the standard paths and ports. `setup` starts the server as the user `everpost`, with redb."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.environment["EVERPOST_RELAY__TRUST_ANCHOR"] = f"{SHARED}/root.key"
        self.run("rm -rf /etc/everpost")
        if self.run("id everpost", check=False).returncode:
            self.run("useradd --system --user-group everpost")
        # The default of systemd.
        self.run("sysctl net.ipv4.conf.all.rp_filter=2")

    def everpost(self, command, **options):
        """Runs `everpost COMMAND`, and returns its standard output."""
        return self.run(f"everpost {command}", **options).stdout

    def json(self, command):
        result = self.run(f"everpost --json {command}", check=False)
        assert result.stdout, f"{command} on {self.name}: {result.stderr}"
        return json.loads(result.stdout)

    def checks(self, code):
        """The messages with this health code in `status`."""
        return [check["message"] for check in self.json("status")["checks"] if check["code"] == code]

    def wait_for_uplinks(self, **expected):
        """Waits until the first node's uplinks have these states."""

        def states():
            return {uplink["name"]: uplink["state"] for uplink in self.json("uplink list")[0]["uplinks"]}

        wait_for_network(f"the uplinks {expected}", lambda: states() == expected, pause=1)

    def kill(self):
        """Kills the server. Unlike after `power_off`, the machine then refuses its peers' packets."""
        pid = self.run("pgrep --oldest --exact everpost").stdout.strip()
        self.run(f"kill -KILL {pid}")

    @contextlib.contextmanager
    def stopped(self):
        """Kills the server, and starts it again after the block."""
        self.kill()
        yield
        self.spawn("everpost run --config /etc/everpost/everpost.toml")
        wait_for_network("the server", lambda: "checks" in self.json("status"), 120, pause=1)

    def submit(self, **message):
        """Sends a message through this node as a user in the office, and returns the subject."""
        return mail.submit(self, self.address, mail.compose(**message))

    def wait_for_mail(self, subject, user=mail.USER):
        """Returns the header of a message, once this node shows it in the user's INBOX."""
        with mail.inbox(self, self.address, user, greeting_seconds=30) as client:
            return wait_for_network(f"{subject} at {self.name}", lambda: mail.find(client, subject))


def create_cluster(*nodes, options=None):
    """Sets up one site for example.org with the account `mail.USER`. `options` maps nodes to options of `setup`."""
    first, role = nodes[0], f"--name {nodes[0].name} --mailbox-groups 3"
    for node in nodes:
        output = node.everpost(f"setup --domain example.org {role} {(options or {}).get(node, '')}")
        role = f"--join {_join_token(output)}"
    first.everpost(f"account add {mail.USER}", input=mail.PASSWORD)
    if len(nodes) >= 3:
        wait_for_voters(first)


def wait_for_voters(node):
    def have_three_voters():
        return all(len(group["voters"]) >= 3 for group in node.json("status")["groups"])

    wait_for_network("three voters in every group", have_three_voters, 120, pause=1)


def add_site(member, site, node, options=""):
    """Sets `node` up as the first one of a new site."""
    member.everpost(f"site add {site} --mailbox-groups 2")
    token = _join_token(member.everpost(f"site token {site} {node.name}"))
    node.everpost(f"setup --domain example.org --join {token} {options}")


def _join_token(output):
    return re.search(r"everpost-join\S+", output)[0]
