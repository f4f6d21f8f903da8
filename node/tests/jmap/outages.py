"""JMAP calls while nodes are down."""

import contextlib
import json

from harness.jmapclient import MethodError, until
from harness.retry import retry


def eventually(call):
    """Repeats a call while the account's group has no leader."""
    return retry(call, MethodError, 120, is_temporary=lambda error: error.type.startswith("server"))


def leader_of(server, user):
    accounts = json.loads(server.admin("--json", "account", "list"))
    group = next(it["group"] for it in accounts if it["address"] == user.address)
    return until(
        lambda: next(it["leader"] for it in server.site.status(1)["groups"] if it["group"] == group), "a leader"
    )


@contextlib.contextmanager
def without(site, *nodes):
    site.kill(*nodes)
    try:
        yield
    finally:
        for node in nodes:
            site.restart(node)
        site.wait_equal(120)
