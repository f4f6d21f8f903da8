"""Mail to other domains leaves by an uplink that passes its tests, under that uplink's name and address; also that of a site that has none.

Two sites of one node. Node 2 has the uplinks; their public addresses (192.0.2.0/24) are not their own, as behind a router. Port 25 is
open at that of `fibre` only.
"""

import contextlib
import json
import re
import time

from machines import ip, own_network
from outside import NameServer, OutsideSite, Sink
from testsite import Run, message, wait_for

SERVER = "127.0.4.1"
# The preferred one first, with its source address. That of `dead` is none of this machine's, so that nothing leaves by it.
UPLINKS = {"nameless": "127.0.5.1", "dead": "192.0.2.200", "fibre": "127.0.5.3", "dsl": "127.0.5.4"}
PUBLIC = {name: f"192.0.2.{number}" for number, name in enumerate(UPLINKS, 1)}


def tested_exits(said):
    """The rows of `uplink test` but that of the link between the sites, which has one once the other site answers."""
    rows = json.JSONDecoder().raw_decode(said)[0]
    link = [(one["reached"], one["troubles"], one["inbound"]) for one in rows if one["uplink"] == "sites"]
    assert link in ([], [("other sites", [], None)]), said
    return [one for one in rows if one["uplink"] != "sites"]


class Story:
    def __init__(self, site, stack):
        self.site, self.count = site, 0
        records = [f"other MX 10 mx.other\nmx.other A {SERVER}", *(f"{name} A {address}" for name, address in PUBLIC.items())]
        names = {address: f"{name}.test" for name, address in PUBLIC.items()} | {PUBLIC["nameless"]: "pool-1.isp.test"}
        stack.enter_context(NameServer(site, records, names))
        self.sink = stack.enter_context(Sink(site, SERVER))
        stack.enter_context(Sink(site, PUBLIC["fibre"]))

    def submit(self, node, size=1500):
        self.count += 1
        self.site.submit(node, ["somebody@other.test"], message(f"m{self.count}", size), node=node)

    def taken(self):
        return [text for _, text in self.sink.transactions() if f"X-E2E-Id: m{self.count}\n".encode() in text]

    def arrives(self, by, size=1500):
        wait_for("the message", lambda: self.taken() and len(self.taken()[0]) > size * 0.9, 60, 0.1)
        (text,) = self.taken()
        seen = text.split()[0].decode(), re.search(rb"X-Helo-Args: (\S+)", text)[1].decode()
        assert seen == (UPLINKS[by], f"{by}.test"), seen

    def told(self, node, code):
        return [check["message"] for check in self.site.status(node)["checks"] if check["code"] == code]

    def drain(self, uplink, *options):
        self.site.ask(2, "uplink", "drain", uplink, "--node", 2, "--force", *options)

    def names_are_tested(self):
        port = self.site.base + 2434
        text = f'\n[[uplink]]\nname = "sites"\nlisten = "127.0.0.1:{port}"\nadvertised = "127.0.0.1:{port}"\n'
        for name, source in UPLINKS.items():
            text += f'\n[[uplink]]\nname = "{name}"\nlisten = "{source}:{port}"\nhostname = "{name}.test"\n'
        with open(self.site.dir / "node-2.toml", "a") as config:
            config.write(text)
        self.site.kill(2)
        self.site.restart(2)
        wait_for("the other site to know", lambda: ["pool-1.isp.test" in text for text in self.told(1, "PTR_MISMATCH")] == [True], 60, 0.3)
        code, said, _ = self.site.ask(1, "--json", "uplink", "test", "other.test", check=False)
        found = {one["uplink"]: (bool(one["reached"]), len(one["troubles"])) for one in tested_exits(said)}
        assert code == 1 and found == {"nameless": (True, 1), "dead": (False, 1), "fibre": (True, 0), "dsl": (True, 0)}, said

    def mail_gets_in(self):
        found = {name: {"open": name == "fibre", "address": address, "seen_by": 1} for name, address in PUBLIC.items()}
        listed = lambda: json.loads(self.site.ask(2, "--json", "uplink", "list"))[1]["uplinks"]
        wait_for("the findings", lambda: {one["name"]: one["inbound"] for one in listed()} == found | {"sites": None}, 60, 0.3)
        assert f"closed at {PUBLIC['dsl']} to node 1" in self.site.ask(2, "uplink", "list")
        closed = self.told(2, "INBOUND_CLOSED")
        assert len(closed) == 3 and not any("fibre" in text for text in closed), closed
        # A test is made now, and by the other site, wherever it is asked for.
        with Sink(self.site, PUBLIC["dsl"]):
            found["dsl"]["open"] = True
            for node in (1, 2):
                said = self.site.ask(node, "--json", "uplink", "test", "other.test", check=False)[1]
                assert {one["uplink"]: one["inbound"] for one in tested_exits(said)} == found, said

    def by_the_first_good_one(self):
        self.submit(2)
        self.arrives("fibre")
        wait_for("a word of the dead one", lambda: ["dead" in text for text in self.told(2, "UPLINK_BLOCKED")] == [True], 10, 0.2)

    def through_another_site(self):
        self.submit(1, 3_000_000)
        begin = time.monotonic()
        self.arrives("fibre", 3_000_000)
        print(f"        3 MB after {time.monotonic() - begin:.1f} s", flush=True)

    def one_is_drained(self):
        self.drain("fibre")
        for node in (2, 1):
            self.submit(node)
            self.arrives("dsl")

    def none_is_left(self):
        """It waits, and does not leave under an address that others would refuse."""
        self.drain("dsl")
        self.drain("dead")
        self.submit(2)
        waits = lambda: "passes its tests" in self.site.ask(2, "--json", "queue", "list")
        wait_for("an attempt", waits, 30, 0.2)
        assert self.told(2, "SEND_NO_GOOD_UPLINK") and not self.taken()
        self.drain("fibre", "--undo")
        self.site.ask(2, "queue", "retry", "--all")
        self.arrives("fibre")


def main():
    # The nodes connect to the public addresses.
    own_network()
    ip("link", "set", "lo", "up")
    for address in PUBLIC.values():
        ip("address", "add", f"{address}/32", "dev", "lo")
    run = Run(__doc__)
    run.parse()
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(run.site(OutsideSite, sites=2, nodes=1, users=2))
        story = site and run.case("the outside starts", Story, site, stack)
        if story:
            for test in (story.names_are_tested, story.mail_gets_in, story.by_the_first_good_one, story.through_another_site, story.one_is_drained, story.none_is_left):
                run.case(test.__name__.replace("_", " "), test)
    run.finish()


if __name__ == "__main__":
    main()
