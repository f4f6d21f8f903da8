"""Old mail, and its move to a cold tier."""

from harness.waiting import wait_for
from testsite import message, ok

OLD = '"17-May-2019 08:30:00 +0000"'
# Only these may move: `fresh` is new, and another domain has `shared` too.
COLD = [message("old-large", 2_500_000), *(message(f"old{number}") for number in range(20))]
FRESH, SHARED = message("fresh"), message("shared")
ALL = [*COLD, SHARED, FRESH]


def files(site, node, suffix):
    return sorted(site.blob_dir(node).glob(f"??/??/*.{suffix}"))


def assert_readable(site, node, expected=ALL):
    assert site.messages(node, 1) == expected, f"node {node} serves other bytes"


def refused(site, exit_code, text, *arguments, node=1):
    site.expect_exit(exit_code, "storage", *arguments, node=node, error=text)


def apply_until(site, nodes, what, condition):
    """Another node may learn of a policy a moment later, and has to write its journal out first."""

    def done():
        for node in nodes:
            site.ask(node, "storage", "apply", check=False)
        return all(condition(node) for node in nodes)

    wait_for(what, done, 90, 0.5)


def move(site, nodes, count):
    def moved(node):
        return len(files(site, node, "cold")) == count and len(files(site, node, "zst")) == len(ALL) - count

    apply_until(site, nodes, "the move to the tier", moved)


def fill(site):
    site.add_domain([1])
    with site.imap(1, 1) as client:
        for each in ALL:
            ok(client.append("INBOX", None, None if each is FRESH else OLD, each))
