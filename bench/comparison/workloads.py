"""The workloads and their requirements. Each runs `everpost-bench workload`, which verifies the server's answers."""

import json
import os
import signal
import statistics
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from . import filing, jmap
from .processes import (
    Failure,
    cpu_seconds,
    listens,
    note,
    processor_speed,
    proportional_megabytes,
    resident_megabytes,
    run,
    sampled,
    wait_for,
    wait_until_idle,
)
from .servers import CYRUS, DOMAIN, DOVECOT, PASSWORD, Everpost, NextHop, Server
from .slow_sync import SlowSync
from .stack import STACK, Stack
from .table import Row

Figures = dict[str, float]
LARGE_STORE = "Large store"
# A server may put off work for this long after a write. A quiet Everpost takes its checkpoint within 11 s.
DEFERRAL_SECONDS = 12
# Messages of the large store between two progress lines.
FILL_PIECE = 50_000
# The steps of `everpost-bench workload folder`, in their order: title, and required ratio for 10,000 messages.
FOLDER_STEPS: dict[str, tuple[str, float | None]] = {
    "select": ("SELECT", 1.0),
    "envelope": ("ENVELOPE", 2.0),
    "list": ("list view", 1.0),
    "structure": ("BODYSTRUCTURE", 1.0),
    "bodies": ("bodies", 1.0),
    "search-subject": ("SEARCH SUBJECT", 1.0),
    "search-since": ("SEARCH SENTSINCE", 1.0),
    "search-header": ("SEARCH HEADER", 1.0),
    "store-add": ("STORE on all, adding flags", 0.5),
    "store-remove": ("STORE on all, removing them", 0.5),
    "store-each": ("STORE one by one, on up to 1,000", 0.2),
    "store-again": ("the same STOREs, changing nothing", 0.2),
    "copy": ("COPY", None),
    "expunge": ("STORE and EXPUNGE of up to 1,000", 0.7),
    "expunge-all": ("STORE and EXPUNGE of all", 0.7),
}
BIG_FOLDER_STEPS: dict[str, float | None] = {
    "select": 2.0,
    "envelope": None,
    "list": 2.0,
    "search-subject": 2.0,
    "store-add": 0.05,
    "store-remove": 0.05,
}
ORDER_STEPS = {"sort-date": "SORT by date", "sort-subject": "SORT by subject", "thread": "THREAD"}
# The workloads that measure IMAP's extensions, Sieve and the index, with the one that they are compared to.
EXTENSIONS = ["smtp-8", "order-10k", "order-100k", "qresync", "search-text", "smtp-defaults"]


@dataclass(frozen=True)
class Folder:
    """A filled mailbox that several workloads use."""

    name: str
    user: int
    count: int
    is_big: bool

    @property
    def options(self) -> list[str]:
        return ["--sizes", "small" if self.is_big else "mixed"]


@dataclass
class Workload:
    name: str
    rows: list[Row]
    # Takes the server and the round's number, and returns figures by the keys of the rows.
    measure: Callable[[Server, int], Figures]
    prepare: Callable[[Server], object] = lambda server: None
    rounds_max: int | None = None
    # The servers that take part beside Everpost.
    peers: tuple[str, ...] = (DOVECOT,)
    # Whether its turns only read, so that a server has nothing to put off.
    only_reads: bool = False
    # The Everposts that do not take part.
    without: tuple[str, ...] = ()

    def includes(self, server: Server) -> bool:
        if isinstance(server, Everpost):
            return server.label not in self.without
        return server.label in self.peers


class Bench:
    """Builds the workloads for one scale."""

    def __init__(self, generator: Path, scale: float) -> None:
        self.generator, self.scale = generator, scale
        self.users = min(100, max(12, round(100 * scale)))
        # The remaining accounts hold the filled mailboxes.
        self.recipients = range(1, self.users - max(4, self.users // 10) + 1)
        self.next_hop: NextHop | None = None
        self.slow_sync: SlowSync | None = None
        # For each server, the last mailbox that was filled: its user, name and number of messages.
        self.filled: dict[str, tuple[int, str, int]] = {}
        self.filled_folders: set[tuple[str, Folder]] = set()
        # The servers that have had no load since their background work ended.
        self.settled: set[str] = set()

    def standard(self, big: bool, cyrus: bool) -> list[Workload]:
        everyone = self.recipients
        small = Folder("folder-10k", self.users - 1, self.scaled(10_000), False)
        large = Folder("folder-100k", self.users, self.scaled(100_000), True)
        folders = [small, large] if big else [small]
        workloads = [
            # First, because it measures memory, and the stack has no other workload.
            self.stack(),
            self.rate("lmtp-1", "LMTP, 1 connection", "lmtp", 1, 250, 0.8, everyone),
            self.with_cpu(self.lmtp(), 1500, 0.5),
            self.rate("lmtp-32", "LMTP, 32 connections", "lmtp", 32, 1500, None, everyone),
            self.rate("lmtp-one-user", "LMTP, 8 connections to one user", "lmtp", 8, 600, None, [1]),
            self.rate("smtp-8", "SMTP until visible in IMAP, 8 connections", "smtp", 8, 1500, 1.8, everyone),
            self.rate("smtp-1", "SMTP until visible in IMAP, 1 connection", "smtp", 1, 250, None, everyone),
            self.rate("append-1", "APPEND, 1 connection", "append", 1, 250, None, [1]),
            self.append(),
            self.rate("login", "Login and SELECT, 8 connections", "login", 8, 500, 1.5, everyone),
            self.pop3(),
            self.order("order-10k", small),
            self.folder(small, {step: ratio for step, (_, ratio) in FOLDER_STEPS.items()}),
            self.submission(),
            self.memory("memory", "Memory of a node after all of this", 200, 300),
        ]
        if big:
            workloads += [
                self.order("order-100k", large),
                self.folder(large, BIG_FOLDER_STEPS),
                self.memory("memory-100k", "Memory of a node after that", 256),
                self.cold_sort(large, cyrus),
                self.cold_pages(large),
            ]
        # The last one installs Sieve scripts, and leaves them active.
        return [*workloads, self.qresync(folders), self.restart(3), self.search_text(folders[-1]), self.smtp_defaults()]

    def large(self) -> list[Workload]:
        """A full store against an empty one. "Within 20 %" is a ratio of 0.8 for a rate and 1/1.2 for a time."""
        owner, reader, small = self.users, self.users - 1, self.scaled(1000)
        complete: dict[str, bool] = {}

        def fill(server: Server) -> None:
            if server.label in complete:
                if not complete[server.label]:
                    raise Failure("the store could not be filled")
                return
            complete[server.label] = False
            self.fill(server, reader, "INBOX", small, "--sizes", "small")
            if server.label == LARGE_STORE:
                half = self.scaled(500_000)
                self.fill_in_pieces(server, self.recipients[:32], "Archive", half, 1000)
                self.fill_in_pieces(server, [owner], "INBOX", half, 100_000)
                self.filled[server.label] = owner, "INBOX", half
            complete[server.label] = True

        def select(server: Server, _: int) -> Figures:
            user, mailbox, count = self.filled[server.label]
            return {
                "select-small": self.select(server, reader, "INBOX", small, 9),
                "select-large": self.select(server, user, mailbox, count, 9),
            }

        def to_one(server: Server, turn: int) -> Figures:
            user, mailbox, before = self.filled[server.label]
            count = self.scaled(1500)
            rate = self.load(server, "lmtp", [user], count, "--seed", turn)["lmtp"]
            self.filled[server.label] = user, mailbox, before + count
            return {"lmtp-large": rate}

        selects = [
            Row("select-small", f"SELECT of {small:,} messages", "ms", 0.83),
            Row("select-large", f"SELECT of {self.scaled(500_000):,} messages, against {small:,}", "ms", 0.83),
        ]
        workloads = [
            Workload("select", selects, select),
            self.with_cpu(self.lmtp(), 1500, 0.83),
            Workload("lmtp-large", [Row("lmtp-large", "LMTP, 8 connections to that mailbox", "/s", 0.8)], to_one),
            self.memory("memory", "Memory of a node after all of this", 512),
            self.restart(10),
        ]
        # Whichever runs first fills the stores.
        for workload in workloads:
            workload.prepare = fill
        return workloads

    def lmtp(self) -> Workload:
        return self.rate("lmtp-8", "LMTP, 8 connections", "lmtp", 8, 1500, 0.8, self.recipients)

    def append(self) -> Workload:
        return self.rate("append-8", "APPEND, 8 connections", "append", 8, 1500, 0.5, self.recipients[:8])

    def rate(
        self, name: str, title: str, kind: str, connections: int, count: int, ratio: float | None, users: Sequence[int]
    ) -> Workload:
        def measure(server: Server, turn: int) -> Figures:
            options = ["--connections", connections, "--seed", turn]
            return {name: self.load(server, kind, users, self.scaled(count), *options)[kind]}

        return Workload(name, [Row(name, title, "/s", ratio)], measure, only_reads=kind == "login")

    def with_cpu(self, workload: Workload, count: int, ratio: float) -> Workload:
        """Adds the CPU time per delivery, which includes the work that a server defers."""
        key = f"{workload.name}/cpu"

        def measure(server: Server, turn: int) -> Figures:
            before = cpu_seconds(server.store_pids)
            figures = workload.measure(server, turn)
            self.settle(server)
            return {**figures, key: (cpu_seconds(server.store_pids) - before) * 1000 / self.scaled(count)}

        row = Row(key, "CPU time per delivery, all nodes", "ms", ratio)
        return Workload(workload.name, [*workload.rows, row], measure)

    def stack(self) -> Workload:
        """The whole service on both sides: filtered, authenticated, replicated and indexed."""
        count = self.scaled(1500)

        def prepare(server: Server) -> None:
            # Gives each recipient a mailbox and an index. rspamd compiles its rules at its start.
            wait_until_idle(server.pids, 0)
            self.load(server, "smtp", self.recipients, len(self.recipients), "--seed", 200)

        def measure(server: Server, turn: int) -> Figures:
            before = cpu_seconds(server.pids)
            with sampled(lambda: proportional_megabytes(server.pids)) as samples:
                rate = self.load(server, "smtp", self.recipients, count, "--seed", 200 + turn)["smtp"]
                self.settle(server)
            cpu = (cpu_seconds(server.pids) - before) * 1000 / count
            score = ["X-Spam-Status"] if isinstance(server, Stack) else []
            filing.verify(server, [f"user1@{DOMAIN}"], "INBOX", *score)
            if isinstance(server, Stack):
                server.verify_indexes(self.recipients)
            return {"stack/rate": rate, "stack/cpu": cpu, "stack/memory": max(samples)}

        rows = [
            Row("stack/rate", "SMTP until visible on the replicas, 8 connections", "/s", 2.0, reference=STACK),
            Row("stack/cpu", "CPU time per delivery, all processes", "ms", 1.0, reference=STACK),
            Row("stack/memory", "Memory of all processes under this load", "MB", 1.0, reference=STACK),
        ]
        return Workload("stack", rows, measure, prepare, peers=(STACK,))

    def sustained(self) -> list[Workload]:
        """Ten minutes of delivery without a pause, so that no work can be put off."""
        seconds = max(5, round(600 * self.scale))

        def measure(server: Server, _: int) -> Figures:
            before = cpu_seconds(server.pids)
            with sampled(processor_speed) as speeds:
                options = ["--seconds", seconds]
                figures = self.load(server, "sustained", self.recipients, 1, *options, timeout=seconds + 1800)
            tenth = max(1, len(speeds) // 10)
            figures["drift"] = statistics.mean(speeds[-tenth:]) / statistics.mean(speeds[:tenth])
            figures["backlog"] = self.settle(server)
            figures["cpu"] = (cpu_seconds(server.pids) - before) * 1000 / figures["messages"]
            figures["kept"] = figures["last"] / figures["first"] if figures["first"] else 0
            return {f"sustained/{name}": figure for name, figure in figures.items()}

        rows = [
            Row("sustained/rate", f"LMTP for {seconds} s, 8 connections", "/s"),
            Row("sustained/first", f"The first {seconds / 10:g} s", "/s"),
            Row("sustained/last", f"The last {seconds / 10:g} s", "/s"),
            Row("sustained/kept", "The last rate over the first", "times", figure_min=0.8),
            Row("sustained/drift", "The same for the speed of the processor", "times"),
            Row("sustained/wait-p99", "Wait for a delivery, 99th percentile", "ms"),
            Row("sustained/wait-max", "The longest wait", "ms"),
            Row("sustained/backlog", "Background work after the last delivery", "s"),
            Row("sustained/cpu", "CPU time per delivery, all nodes", "ms"),
        ]
        memory = self.memory("memory", "Memory of a node after that", None)
        return [Workload("sustained", rows, measure, rounds_max=1, peers=()), memory]

    def submission(self) -> Workload:
        count = self.scaled(3000)

        def measure(server: Server, _: int) -> Figures:
            next_hop = self.next_hop
            assert next_hop
            next_hop.arrivals()
            arrived: list[int] = []

            def complete() -> bool:
                arrived.extend(next_hop.arrivals())
                return len(arrived) >= count

            # Postfix relays for its own network without a login.
            login = ["--smtp-auth"] if isinstance(server, Everpost) else []
            begin = time.monotonic()
            self.load(server, "submit", self.recipients[:8], count, *login)
            wait_for("delivery to the next hop", complete, 300)
            seconds = time.monotonic() - begin
            if sorted(arrived) != list(range(count)):
                raise Failure(f"the next hop got {len(arrived)} messages, {len(set(arrived))} distinct, of {count}")
            return {"submission": count / seconds}

        title = "Submission until the next hop has it, 8 connections"
        return Workload("submission", [Row("submission", title, "/s", 0.9)], measure)

    def pop3(self) -> Workload:
        user, count = self.users - 2, self.scaled(500)
        return Workload(
            "pop3",
            [Row("pop3", "POP3 download", "MB/s", 1.0)],
            lambda server, _: self.load(server, "pop3", [user], count),
            lambda server: self.fill(server, user, "INBOX", count, "--connections", 1),
            only_reads=True,
        )

    def folder(self, folder: Folder, ratios: dict[str, float | None]) -> Workload:
        name = folder.name

        def measure(server: Server, _: int) -> Figures:
            return {f"{name}/{step}": figure for step, figure in self.steps(server, folder, *ratios).items()}

        title = f"{folder.count:,} messages"
        rows = [Row(f"{name}/{s}", f"{title}: {FOLDER_STEPS[s][0]}", "ms", r) for s, r in ratios.items()]
        return Workload(name, rows, measure, lambda server: self.fill_folders(server, folder))

    def order(self, name: str, folder: Folder) -> Workload:
        """The first round has rows of its own, because the median hides a cold cache."""
        first: dict[str, Figures] = {}

        def measure(server: Server, _: int) -> Figures:
            figures = {f"{name}/{step}": ms for step, ms in self.steps(server, folder, *ORDER_STEPS).items()}
            return figures | first.setdefault(server.label, {f"{key}-first": ms for key, ms in figures.items()})

        rows = [
            Row(f"{name}/{step}{suffix}", f"{folder.count:,} messages: {title}{remark}", "ms", 1.0, rival=CYRUS)
            for suffix, remark in (("-first", ", first use"), ("", ""))
            for step, title in ORDER_STEPS.items()
        ]
        return self.reading(name, rows, measure, [folder], DOVECOT, CYRUS)

    def cold_sort(self, folder: Folder, cyrus: bool) -> Workload:
        """Cyrus keeps nothing in memory between sessions, so it needs no restart."""

        def measure(server: Server, _: int) -> Figures:
            if isinstance(server, Everpost):
                self.make_cold(server, folder.user)
            return {f"cold/{step}": ms for step, ms in self.steps(server, folder, "select", "sort-date").items()}

        title, peer = f"{folder.count:,} messages on a cold node", CYRUS if cyrus else None
        rows = [
            Row("cold/select", f"{title}: first SELECT", "ms", reference=peer),
            Row("cold/sort-date", f"{title}: first SORT by date", "ms", 1.0 if cyrus else None, reference=peer),
        ]
        return self.reading("cold-sort", rows, measure, [folder], CYRUS)

    def cold_pages(self, folder: Folder) -> Workload:
        """Each request on a cold node, and then again."""

        def jmap_page(server: Everpost) -> list[float]:
            with closing(jmap.Client(server, folder.user)) as client:
                mailbox = client.mailbox_id(folder.name)
            self.make_cold(server, folder.user)
            with closing(jmap.Client(server, folder.user)) as client:
                return [client.first_page(mailbox) for _ in range(10)]

        def list_view(server: Everpost) -> list[float]:
            self.make_cold(server, folder.user)
            return [self.steps(server, folder, "list")["list"] for _ in range(4)]

        requests = {"jmap": ("JMAP page", jmap_page, 20), "list": ("list view", list_view, 8)}

        def measure(server: Server, _: int) -> Figures:
            assert isinstance(server, Everpost)
            figures: Figures = {}
            for key, (_title, times, _limit) in requests.items():
                cold, *later = times(server)
                warm = statistics.median(later)
                figures |= {f"cold/{key}": cold, f"cold/{key}-warm": warm, f"cold/{key}-ratio": cold / warm}
            return figures

        rows = [
            row
            for key, (title, _, limit) in requests.items()
            for row in (
                Row(f"cold/{key}", f"{folder.count:,} messages on a cold node: first {title}", "ms"),
                Row(f"cold/{key}-warm", f"The same {title}, warm", "ms"),
                Row(f"cold/{key}-ratio", f"The cold {title} over the warm one", "times", figure_max=limit),
            )
        ]
        return self.reading("cold-pages", rows, measure, [folder])

    def make_cold(self, server: Everpost, user: int) -> None:
        """Restarts the first node, and lets the user log in without opening a mailbox."""
        server.kill_first_node(signal.SIGTERM)
        server.start_first_node()
        wait_for("the restart of node 1", lambda: listens(server.addresses["imap"][0]), 300)
        server.wait_for_leaders()
        self.load(server, "login", [user], 1, "--connections", 1)
        self.settle(server, 0)

    def reading(
        self, name: str, rows: list[Row], measure: Callable[[Server, int], Figures], folders: list[Folder], *peers: str
    ) -> Workload:
        """A workload that only reads these mailboxes."""
        return Workload(name, rows, measure, lambda server: self.fill_folders(server, *folders), None, peers, True)

    def qresync(self, folders: list[Folder]) -> Workload:
        rows = [Row(f"qresync/{f.name}", f"{f.count:,} messages: QRESYNC with nothing new", "ms") for f in folders]
        if len(folders) > 1:
            title = "QRESYNC of the larger mailbox over that of the smaller"
            rows.append(Row("qresync/growth", title, "times", figure_max=1.5))

        def measure(server: Server, _: int) -> Figures:
            turns = [[self.steps(server, folder, "resync")["resync"] for folder in folders] for _ in range(9)]
            times = [statistics.median(each) for each in zip(*turns, strict=True)]
            return dict(zip((row.key for row in rows), [*times, times[-1] / times[0]], strict=False))

        return self.reading("qresync", rows, measure, folders, DOVECOT, CYRUS)

    def search_text(self, folder: Folder) -> Workload:
        def measure(server: Server, _: int) -> Figures:
            return self.steps(server, folder, "search-text")

        title = f"{folder.count:,} messages: SEARCH TEXT for a rare word, with Everpost's index"
        row = Row("search-text", title, "ms", 100 if folder.is_big else None)
        return self.reading("search-text", [row], measure, [folder], DOVECOT)

    def smtp_defaults(self) -> Workload:
        """The peer gets the same signed mail, and does nothing with it but store it."""
        addresses = [f"user{user}@{DOMAIN}" for user in self.recipients]

        def prepare(server: Server) -> None:
            if isinstance(server, Everpost):
                for address in addresses:
                    filing.install_script(server, address)

        def measure(server: Server, turn: int) -> Figures:
            options = ["--connections", 8, "--seed", 100 + turn]
            options += ["--filed-in", ",".join(filing.MAILBOXES)] if isinstance(server, Everpost) else []
            rate = self.load(server, "smtp", self.recipients, self.scaled(1500), *options)["smtp"]
            if isinstance(server, Everpost):
                filing.verify(server, addresses, "Archive")
            return {"smtp-defaults": rate}

        title = "SMTP until visible in IMAP, 8 connections, with Sieve scripts"
        return Workload("smtp-defaults", [Row("smtp-defaults", title, "/s", 1.5)], measure, prepare)

    def fill_folders(self, server: Server, *folders: Folder) -> None:
        for folder in folders:
            if (server.label, folder) not in self.filled_folders:
                self.filled_folders.add((server.label, folder))
                connections = 4 if folder.is_big else 1
                note(f"{folder.name}: filling {server.label} with {folder.count:,} messages")
                self.fill(server, folder.user, folder.name, folder.count, *folder.options, "--connections", connections)

    def steps(self, server: Server, folder: Folder, *steps: str) -> Figures:
        options = ["--mailbox", folder.name, "--steps", ",".join(steps), *folder.options]
        return self.load(server, "folder", [folder.user], folder.count, *options)

    def memory(self, name: str, title: str, limit: float | None, peak_limit: float | None = None) -> Workload:
        def measure(server: Server, _: int) -> Figures:
            return {name: memory(server), f"{name}/peak": memory(server, peak=True)}

        rows = [Row(name, title, "MB", figure_max=limit), Row(f"{name}/peak", "Its peak", "MB", figure_max=peak_limit)]
        return Workload(name, rows, measure, rounds_max=1, peers=(), only_reads=True)

    def restart(self, limit: float) -> Workload:
        def prepare(server: Server) -> None:
            if server.label not in self.filled:
                self.fill(server, self.users - 3, "INBOX", self.scaled(100))

        def measure(server: Server, _: int) -> Figures:
            assert isinstance(server, Everpost)
            refusal = "it does not listen"

            def serves() -> bool:
                nonlocal refusal
                try:
                    return listens(server.addresses["imap"][0]) and self.select(server, *self.filled[server.label]) > 0
                except Failure as failure:
                    refusal = str(failure)
                    return False

            server.kill_first_node()
            begin = time.monotonic()
            server.start_first_node()
            try:
                wait_for("the restart of node 1", serves, 300)
            except Failure as failure:
                raise Failure(f"{failure}: {refusal}") from None
            return {"restart": time.monotonic() - begin}

        row = Row("restart", "Serving again after `kill -9`", "s", figure_max=limit)
        return Workload("restart", [row], measure, prepare, rounds_max=1, peers=())

    def fill(self, server: Server, user: int, mailbox: str, count: int, *options: object) -> None:
        self.load(server, "fill", [user], count, "--mailbox", mailbox, *options)
        self.filled[server.label] = user, mailbox, count

    def fill_in_pieces(self, server: Server, users: Sequence[int], mailbox: str, count: int, seed: int) -> None:
        """Each piece has a seed of its own, so no two messages are alike."""
        for done in range(0, count, FILL_PIECE):
            piece = min(FILL_PIECE, count - done)
            options = ["--sizes", "small", "--connections", 32, "--seed", seed + done // FILL_PIECE]
            rate = self.load(server, "fill", users, piece, "--mailbox", mailbox, *options)["fill"]
            note(f"filling {mailbox}: {done + piece:,} of {count:,}, {rate:.0f}/s; node of {memory(server):.0f} MB")

    def select(self, server: Server, user: int, mailbox: str, count: int, times: int = 1) -> float:
        """The median time of SELECT at the first node."""
        options = ["--mailbox", mailbox, "--steps", "select"]
        return sorted(self.load(server, "folder", [user], count, *options)["select"] for _ in range(times))[times // 2]

    def load(
        self, server: Server, kind: str, users: Sequence[int], count: int, *options: object, timeout: float = 1800
    ) -> Figures:
        self.settled.discard(server.label)
        command: list[object] = [self.generator, "--json", "--timeout", 300, "--from", "sender@example.org"]
        addresses = dict(server.addresses)
        submission = addresses.pop("submission")
        if kind == "submit":
            addresses["smtp"] = submission
        command += [f"--{service}={address}" for service, each in addresses.items() for address in each]
        command += [f"--password={PASSWORD}", *(f"--user=user{user}@{DOMAIN}" for user in users)]
        command += ["workload", kind, "--count", count, "--pool", min(400, self.scaled(400)), *options]
        if kind == "smtp":
            # The senders' DMARC policy rejects unsigned mail.
            assert self.next_hop
            command += ["--dkim-key", self.next_hop.dkim_key]
        output = json.loads(run(*command, timeout=timeout + count / 20))
        return {figure["name"]: figure["value"] for figure in output["figures"]}

    def settle(self, server: Server, deferral: float = DEFERRAL_SECONDS) -> float:
        """Waits until a server's background work is done, and its data is on the disk. Returns how long it worked."""
        if server.label in self.settled:
            return 0
        begin = time.monotonic()
        if isinstance(server, Everpost):
            server.wait_for_index()
        indexing = time.monotonic() - begin
        least = deferral * min(1, self.scale) if server.defers_work else 0
        busy = wait_until_idle(server.pids, least - indexing)
        os.sync()
        self.settled.add(server.label)
        return indexing + busy

    def scaled(self, count: int) -> int:
        return max(20, round(count * self.scale))


def memory(server: Server, peak: bool = False) -> float:
    """The resident set of the largest node, now or at its peak."""
    return max(resident_megabytes(pid, peak) for pid in server.store_pids)
