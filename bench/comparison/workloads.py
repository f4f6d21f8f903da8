"""The workloads and their requirements. Each runs `everpost-bench workload`, which verifies the server's answers."""

import json
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from . import filing
from .processes import Failure, cpu_seconds, listens, note, resident_megabytes, run, wait_for
from .servers import CYRUS, DOMAIN, PASSWORD, Everpost, NextHop, Server
from .table import Row

Figures = dict[str, float]
LARGE_STORE = "Large store"
# Messages of the large store between two progress lines.
FILL_PIECE = 50_000
# The steps of `everpost-bench workload folder`, in their order: title, and required ratio for 10,000 messages.
FOLDER_STEPS: dict[str, tuple[str, float | None]] = {
    "select": ("SELECT", 1.0),
    "envelope": ("ENVELOPE", 2.0),
    "list": ("list view", 1.0),
    "structure": ("BODYSTRUCTURE", 1.0),
    "bodies": ("bodies", 0.8),
    "search-subject": ("SEARCH SUBJECT", 1.0),
    "search-since": ("SEARCH SENTSINCE", 1.0),
    "search-header": ("SEARCH HEADER", 1.0),
    "store-add": ("STORE on all, adding flags", 0.08),
    "store-remove": ("STORE on all, removing them", 0.08),
    "store-each": ("STORE one by one, on up to 1,000", 0.2),
    "store-again": ("the same STOREs, changing nothing", 0.2),
    "copy": ("COPY", None),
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
    everpost_only: bool = False
    with_cyrus: bool = False


class Bench:
    """Builds the workloads for one scale."""

    def __init__(self, generator: Path, scale: float) -> None:
        self.generator, self.scale = generator, scale
        self.users = min(100, max(12, round(100 * scale)))
        # The remaining accounts hold the filled mailboxes.
        self.recipients = range(1, self.users - max(4, self.users // 10) + 1)
        self.next_hop: NextHop | None = None
        # For each server, the last mailbox that was filled: its user, name and number of messages.
        self.filled: dict[str, tuple[int, str, int]] = {}
        self.filled_folders: set[tuple[str, Folder]] = set()

    def standard(self, big: bool) -> list[Workload]:
        everyone = self.recipients
        small = Folder("folder-10k", self.users - 1, self.scaled(10_000), False)
        large = Folder("folder-100k", self.users, self.scaled(100_000), True)
        folders = [small, large] if big else [small]
        workloads = [
            self.rate("lmtp-1", "LMTP, 1 connection", "lmtp", 1, 250, 0.8, everyone),
            self.with_cpu(self.rate("lmtp-8", "LMTP, 8 connections", "lmtp", 8, 1500, 1.0, everyone), 1500),
            self.rate("lmtp-32", "LMTP, 32 connections", "lmtp", 32, 1500, None, everyone),
            self.rate("lmtp-one-user", "LMTP, 8 connections to one user", "lmtp", 8, 600, None, [1]),
            self.rate("smtp-8", "SMTP until visible in IMAP, 8 connections", "smtp", 8, 1500, 2.5, everyone),
            self.rate("smtp-1", "SMTP until visible in IMAP, 1 connection", "smtp", 1, 250, None, everyone),
            self.rate("append-1", "APPEND, 1 connection", "append", 1, 250, None, [1]),
            self.rate("append-8", "APPEND, 8 connections", "append", 8, 1500, 0.6, everyone[:8]),
            self.rate("login", "Login and SELECT, 8 connections", "login", 8, 500, 1.5, everyone),
            self.pop3(),
            self.order("order-10k", small),
            self.folder(small, {step: ratio for step, (_, ratio) in FOLDER_STEPS.items()}),
            self.submission(),
            self.memory("memory", "Memory of a node after all of this", 200),
        ]
        if big:
            workloads += [
                self.order("order-100k", large),
                self.folder(large, BIG_FOLDER_STEPS),
                self.memory("memory-100k", "Memory of a node after that", 256),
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
            self.with_cpu(self.rate("lmtp-8", "LMTP, 8 connections", "lmtp", 8, 1500, 0.8, self.recipients), 1500),
            Workload("lmtp-large", [Row("lmtp-large", "LMTP, 8 connections to that mailbox", "/s", 0.8)], to_one),
            self.memory("memory", "Memory of a node after all of this", 512),
            self.restart(10),
        ]
        # Whichever runs first fills the stores.
        for workload in workloads:
            workload.prepare = fill
        return workloads

    def rate(
        self, name: str, title: str, kind: str, connections: int, count: int, ratio: float | None, users: Sequence[int]
    ) -> Workload:
        def measure(server: Server, turn: int) -> Figures:
            options = ["--connections", connections, "--seed", turn]
            return {name: self.load(server, kind, users, self.scaled(count), *options)[kind]}

        return Workload(name, [Row(name, title, "/s", ratio)], measure)

    def with_cpu(self, workload: Workload, count: int) -> Workload:
        """Adds the CPU time per delivery, which includes the work that a server defers."""
        key = f"{workload.name}/cpu"

        def measure(server: Server, turn: int) -> Figures:
            before = cpu_seconds(server.store_pids)
            figures = workload.measure(server, turn)
            self.settle(server)
            return {**figures, key: (cpu_seconds(server.store_pids) - before) * 1000 / self.scaled(count)}

        return Workload(workload.name, [*workload.rows, Row(key, "CPU time per delivery, all nodes", "ms")], measure)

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
        return Workload("submission", [Row("submission", title, "/s", 0.6)], measure)

    def pop3(self) -> Workload:
        user, count = self.users - 2, self.scaled(500)
        return Workload(
            "pop3",
            [Row("pop3", "POP3 download", "MB/s", 1.0)],
            lambda server, _: self.load(server, "pop3", [user], count),
            lambda server: self.fill(server, user, "INBOX", count, "--connections", 1),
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
        return Workload(name, rows, measure, lambda server: self.fill_folders(server, folder), with_cyrus=True)

    def qresync(self, folders: list[Folder]) -> Workload:
        rows = [Row(f"qresync/{f.name}", f"{f.count:,} messages: QRESYNC with nothing new", "ms") for f in folders]
        if len(folders) > 1:
            title = "QRESYNC of the larger mailbox over that of the smaller"
            rows.append(Row("qresync/growth", title, "times", figure_max=1.5))

        def measure(server: Server, _: int) -> Figures:
            turns = [[self.steps(server, folder, "resync")["resync"] for folder in folders] for _ in range(9)]
            times = [statistics.median(each) for each in zip(*turns, strict=True)]
            return dict(zip((row.key for row in rows), [*times, times[-1] / times[0]], strict=False))

        return Workload("qresync", rows, measure, lambda server: self.fill_folders(server, *folders), with_cyrus=True)

    def search_text(self, folder: Folder) -> Workload:
        def measure(server: Server, _: int) -> Figures:
            return self.steps(server, folder, "search-text")

        title = f"{folder.count:,} messages: SEARCH TEXT for a rare word, with Everpost's index"
        row = Row("search-text", title, "ms", 100 if folder.is_big else None)
        return Workload("search-text", [row], measure, lambda server: self.fill_folders(server, folder))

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
                filing.verify(server, addresses)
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

    def memory(self, name: str, title: str, limit: float) -> Workload:
        row = Row(name, title, "MB", figure_max=limit)
        return Workload(name, [row], lambda server, _: {name: memory(server)}, rounds_max=1, everpost_only=True)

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
        return Workload("restart", [row], measure, prepare, rounds_max=1, everpost_only=True)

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

    def load(self, server: Server, kind: str, users: Sequence[int], count: int, *options: object) -> Figures:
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
        output = json.loads(run(*command, timeout=1800 + count / 20))
        return {figure["name"]: figure["value"] for figure in output["figures"]}

    def settle(self, server: Server) -> None:
        """Waits until a server's background work is done, so that it does not fall into another server's turn."""
        if isinstance(server, Everpost):
            server.wait_for_index()
        pids = server.store_pids + server.mta_pids
        deadline = time.monotonic() + 10 * self.scale
        used = cpu_seconds(pids)
        while time.monotonic() < deadline:
            time.sleep(0.2)
            before, used = used, cpu_seconds(pids)
            if used - before < 0.025:
                return

    def scaled(self, count: int) -> int:
        return max(20, round(count * self.scale))


def memory(server: Server) -> float:
    """The resident set of the largest node."""
    return max(map(resident_megabytes, server.store_pids))
