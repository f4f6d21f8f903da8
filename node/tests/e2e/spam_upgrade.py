"""A cluster that a released binary created only tags spam and executables, until `filter.enforce` is set."""

import signal
from pathlib import Path

from cluster import Cluster
from spam import assert_refused, executable, places, spam, stored
from testsite import DOMAIN, Run, wait_for


def only_tags(cluster, released):
    binary, cluster.binary = cluster.binary, released
    cluster.add_node()
    cluster.everpost("domain", "add", DOMAIN)
    cluster.add_users([1])
    cluster.end(1, signal.SIGTERM)
    cluster.binary = binary
    cluster.start(1)
    wait_for("the new version", lambda: cluster.is_serving(1), 60, 0.2)
    cluster.everpost("setting", "set", "checks.exempt_networks", "127.0.0.0/8")
    for ident, text in (("spam", spam("spam")), ("exe", executable("exe"))):
        cluster.deliver(1, [1], text)
        assert b"\r\nX-Spam-Flag: YES\r\n" in stored(cluster, 1, ident)
    cluster.everpost("setting", "set", "filter.enforce", "on")
    cluster.deliver(1, [1], spam("enforced"))
    assert places(cluster, 1, "enforced") == ["Junk"]
    assert_refused("setup.exe", cluster.deliver, 1, [1], executable("refused"))


def main():
    run = Run(__doc__)
    run.parser.add_argument("--released", type=Path, required=True, help="a binary of version 0.4 or older")
    released = run.parse().released.resolve()
    with run.site(Cluster) as cluster:
        if cluster:
            run.case("an upgraded cluster only tags", only_tags, cluster, released)
    run.finish()


if __name__ == "__main__":
    main()
