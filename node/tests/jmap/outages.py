"""JMAP calls while nodes are down."""

import contextlib

from harness.jmapclient import MethodError
from harness.waiting import NotYet, retry, wait_for


def eventually(call):
    """Repeats a call while the account's group has no leader."""

    def attempt():
        try:
            return call()
        except MethodError as error:
            if error.type.startswith("server"):
                raise NotYet(error) from error
            raise

    return retry(attempt, [NotYet], 120)


def leader_of(server, user):
    accounts = server.json("account", "list")
    group = next(it["group"] for it in accounts if it["address"] == user.address)
    return wait_for(
        "a leader", lambda: next(it["leader"] for it in server.site.status(1)["groups"] if it["group"] == group)
    )


@contextlib.contextmanager
def without(site, *nodes):
    site.kill(*nodes)
    try:
        yield
    finally:
        site.restart_nodes(*nodes)
        site.wait_equal(120)
