"""The loss of a whole site under load, and the way back by the commands of the restore guide.

The backups and the cold tier are in SeaweedFS, and the nodes encrypt their disks.
"""

import contextlib
import http.client
import imaplib
import itertools
import re
import shlex
import shutil
import signal
import time
from typing import NamedTuple

import pytest
from harness.cluster import Cluster
from harness.davclient import event
from harness.filesclient import FilesClient
from harness.guides import blocks
from harness.seaweed import CREDENTIALS, Seaweed
from harness.site import running_site
from harness.waiting import in_background, wait_for
from mbsync import Mbsync
from storage.tiers import COLD, OLD, apply_until, files
from testsite import DOMAIN, ok, run_program

from backup.disasters import NewMachine, offer, settings

NODES = (1, 2, 3)
KINDS = ("mail", "flag", "event", "file")
BEHIND_SECONDS, SURVIVOR_BEHIND_SECONDS = 60, 15
PAUSE_SECONDS = 0.25


class Ack(NamedTuple):
    site: Cluster
    kind: str
    ident: str
    time: float


class Load:
    """One client for each kind of change. `servers` is the site and the nodes that they use."""

    def __init__(self, site):
        self.servers, self.acks, self.replies = (site, NODES), [], []

    @contextlib.contextmanager
    def running(self):
        with contextlib.ExitStack() as stack:
            for kind in KINDS:
                stack.enter_context(in_background(lambda done, kind=kind: self.repeat(kind, done)))
            yield

    def repeat(self, kind, done):
        for number in itertools.count():
            if done.wait(PAUSE_SECONDS):
                return
            site, nodes = self.servers
            with contextlib.suppress(OSError, imaplib.IMAP4.error, http.client.HTTPException, AssertionError):
                if ident := getattr(self, kind)(site, nodes[number % len(nodes)], f"{kind}-{number}"):
                    self.acks.append(Ack(site, kind, ident, time.monotonic()))

    def mail(self, site, node, ident):
        # The postmaster is the first user.
        address = f"postmaster@{DOMAIN}" if ident.endswith("0") else site.user(1)
        code = offer(site, node, address, ident)
        self.replies.append((site, code))
        return code == 250 and ident

    def flag(self, site, node, _):
        with site.imap(node, 1, select="INBOX") as client:
            for uid in ok(client.uid("SEARCH", "UNFLAGGED"))[0].decode().split()[-1:]:
                header = ok(client.uid("FETCH", uid, "(BODY.PEEK[HEADER])"))
                ok(client.uid("STORE", uid, "+FLAGS", r"\Flagged"))
                return ident_of(b"".join(part[1] for part in header if isinstance(part, tuple)))
        return None

    def event(self, site, node, ident):
        dav = drive(site, node).dav
        return dav.put(f"{dav.calendar}{ident}.ics", event(ident, ident)).status == 201 and ident

    def file(self, site, node, ident):
        return drive(site, node).request("PUT", ident, content_of(ident)).status == 201 and ident

    def acked(self, site, kind, before=float("inf")):
        return {it.ident for it in self.acks if it.site is site and it.kind == kind and it.time < before}


def drive(site, node):
    client = FilesClient(site, 1, node)
    client.dav.host = site.host(node)
    return client


def content_of(ident):
    return ident.encode() * 500


def ident_of(text):
    return re.search(rb"X-E2E-Id: (\S+)", text)[1].decode()


def guide(text):
    (found,) = [it for it in blocks("operations/restore") if text in it]
    return found


def build(site, server):
    """Three nodes that encrypt. The first user has old mail in the cold tier, and the second has logged in once."""
    key = site.dir / "data.key"
    run_program(site.binary, "key", "generate", key)
    site.top_level_keys, site.variables = f'encryption_key_file = "{key}"\n', CREDENTIALS
    site.add_nodes(len(NODES))
    site.wait_clean(timeout=120)

    site.add_domain([1, 2])
    site.everpost("setting", "set", "postmaster", site.user(1))
    site.imap(1, 2).logout()
    with site.imap(1, 1) as client:
        for text in COLD:
            ok(client.append("INBOX", None, OLD, text))

    site.everpost("storage", "set", DOMAIN, "--tier", server.url("cold"), "--after", "30d")
    apply_until(site, NODES, "the move to the tier", lambda node: len(files(site, node, "cold")) == len(COLD))


def switch_backups_on(site, server, safe):
    """Runs the guide's commands in the folder `safe`, which then has the recovery file."""
    key = site.dir / "backup.key"
    run_program(site.binary, "key", "generate", key)

    commands = guide("backup recovery-file").replace("/etc/everpost/backup.key", str(key))
    commands = re.sub(r"s3://[^']+", server.url("mail"), commands)
    script = f'everpost() {{ {shlex.join(site.command_line())} "$@"; }}\n{commands}'
    run_program("bash", "-ec", script, cwd=safe, input=(":".join(CREDENTIALS.values()) + "\n").encode())
    wait_for("the first backup", lambda: site.json("backup", "list"), 120, 1, ignore=[RuntimeError])


def lose(site, nodes):
    site.kill(*nodes, how=signal.SIGKILL)
    for node in nodes:
        shutil.rmtree(site.node(node)["dir"])


def holdings(site):
    """The ids that the first user has, by kind."""
    with site.imap(1, 1, select="INBOX") as client:
        idents = [ident_of(text) for text in site.messages(1, 1)]
        flagged = {idents[int(number) - 1] for number in ok(client.search(None, "FLAGGED"))[0].split()}
    assert len(idents) == len(set(idents)), "a message is there twice"

    client = drive(site, 1)
    events = {re.search(r"SUMMARY:(\S+)", text)[1] for text in client.dav.objects(client.dav.calendar).values()}
    whole_files = {name for name, content in client.tree().items() if content == content_of(name)}
    return {"mail": set(idents), "flag": flagged, "event": events, "file": whole_files}


@pytest.mark.parametrize("is_survivor", [False, True], ids=["three_nodes", "survivor"])
def test_a_lost_site_comes_back_on_an_empty_machine(is_survivor, work):
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(Seaweed(work / "s3"))
        old = stack.enter_context(running_site(Cluster, listeners={"https": 443}))
        new = stack.enter_context(running_site(NewMachine))
        build(old, server)
        switch_backups_on(old, server, work)
        last_login = old.json("account", "show", old.user(2))["last_login"]
        cache = Mbsync(old.address(3, "imap"), old.user(1))
        stack.callback(shutil.rmtree, cache.root)

        load = Load(old)
        with load.running():
            time.sleep(40)
            if is_survivor:
                load.servers = old, (3,)
                lose(old, (1, 2))
                old.wait_status(3, "survivor mode", lambda status: all("alone" in it for it in status["groups"][1:]))
            outage = time.monotonic()
            time.sleep(45)

            cache.run()
            disaster = time.monotonic()
            lose(old, (3,) if is_survivor else NODES)
            for name in "data.key", "backup.key":
                (old.dir / name).unlink()

            load.servers = new, (1,)
            _, *command, name = shlex.split(guide("setup --restore"))
            plan = new.set_up(*command, work / name).stderr
            wait_for("new mail", lambda: load.acked(new, "mail"))

        assert server.url("mail") in plan and "go to the cold tier" in plan, plan
        assert {code for _, code in load.replies if code and code >= 500} == set()
        assert (new, 451) in load.replies, "no sender came during the restore"

        found = holdings(new)
        for kind in KINDS:
            behind = SURVIVOR_BEHIND_SECONDS if is_survivor and kind == "mail" else BEHIND_SECONDS
            due = load.acked(old, kind, before=disaster - behind)
            assert due, f"the load has no {kind} that is old enough"
            assert (due | load.acked(new, kind)) - found[kind] == set(), kind
        if is_survivor:
            assert load.acked(old, "mail", disaster - SURVIVOR_BEHIND_SECONDS) > load.acked(old, "mail", outage)

        cache.use(new.address(1, "imap"))
        cache.run()
        cached = [(ident_of(path.read_bytes()), "F" in path.name.partition(":2,")[2]) for path in cache.files()]
        assert sorted(cached) == sorted((ident, ident in found["flag"]) for ident in found["mail"])

        check_new_cluster(new, server, last_login)


def check_new_cluster(site, server, last_login):
    """The machine has no access key but those from the recovery file."""
    assert last_login and site.json("account", "show", site.user(2))["last_login"] == last_login

    assert settings(site)["encryption.required"] == "on"
    stored = [path for path in site.blob_dir(1).parent.rglob("*") if path.is_file()]
    for path in stored:
        with contextlib.suppress(FileNotFoundError):
            assert b"X-E2E-Id" not in path.read_bytes(), path

    apply_until(site, [1], "the cold mail", lambda node: len(files(site, node, "cold")) == len(COLD))
    assert site.messages(1, 1)[: len(COLD)] == COLD

    assert settings(site)["backup.target"] == server.url("mail")
    own = site.status(1)["cluster"]
    wait_for("a backup of the new cluster", lambda: own in site.ask(1, "--json", "backup", "list"), 120, 1)
