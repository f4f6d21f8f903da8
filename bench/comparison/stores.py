"""A cluster with a large store of generated mail, whose data stays on the disk between runs."""

import imaplib
import json
import random
import shutil
import signal
import smtplib
import subprocess
from concurrent.futures import ThreadPoolExecutor
from email.utils import formatdate
from pathlib import Path
from typing import Any

from .processes import Failure, note, run, start, wait_for
from .servers import DOMAIN, ENGINE, GROUPS, PASSWORD

USERS = 200
HOURS = 6 * 3600
LINES_PER_MESSAGE = 42


class Mail:
    """Messages of about 3 kB. Every fourth one answers the one before it."""

    def __init__(self) -> None:
        draw = random.Random(1)
        syllables = [first + second for first in "bcdfghklmnprstvwz" for second in "aeiou"]
        words = ["".join(draw.choices(syllables, k=draw.randint(1, 4))) for _ in range(20_000)]
        frequent = [words[int(len(words) ** draw.random()) - 1] for _ in range(200_000)]
        self.lines = [" ".join(draw.choices(frequent, k=11)) for _ in range(50_000)]

    def message(self, series: str, user: int, number: int) -> str:
        draw = random.Random(f"{series}-{user}-{number}")
        answered = f"In-Reply-To: <{series}.{user}.{number - 1}@firm.test>\n" if number % 4 == 3 else ""
        return (
            f"From: Colleague {draw.randrange(500)} <c{draw.randrange(500)}@firm.test>\nTo: {address(user)}\n"
            f"Subject: {draw.choice(self.lines)[:40]}\nDate: {formatdate(1_500_000_000 + number * 3600)}\n"
            f"Message-ID: <{series}.{user}.{number}@firm.test>\n{answered}\n"
            + "\n".join(draw.choices(self.lines, k=LINES_PER_MESSAGE))
            + "\n"
        )


def address(user: int) -> str:
    return f"user{user}@{DOMAIN}"


class Store:
    """Nodes with the engine and groups that `everpost setup` chooses. They listen on loopback and have no resolver."""

    def __init__(self, binary: Path, directory: Path, base_port: int) -> None:
        self.binary, self.directory, self.base_port = binary, directory, base_port
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes.values()]

    def data(self, node: int) -> Path:
        return self.directory / f"node-{node}"

    def nodes(self) -> list[int]:
        return [node for node in range(1, 5) if (self.data(node) / "identity").exists()]

    def port(self, node: int, standard: int) -> int:
        return self.base_port + 1000 * node + standard

    def command(self, *words: object, node: int = 1) -> list[object]:
        return [self.binary, "--dir", self.data(node), *words]

    def ask(self, *words: object, node: int = 1) -> Any:
        return json.loads(run(*self.command("--json", *words, node=node), timeout=HOURS))

    def configure(self, node: int) -> Path:
        ports = {"cluster": 433, "lmtp": 24, "imap": 143}
        listen = "".join(f'{name} = "127.0.0.1:{self.port(node, port)}"\n' for name, port in ports.items())
        self.directory.mkdir(parents=True, exist_ok=True)
        path = self.data(node).with_suffix(".toml")
        path.write_text(
            f'data_dir = "{self.data(node)}"\nhostname = "localhost"\nplain_login = "loopback"\n'
            f'index_engine = "{ENGINE}"\n[listen]\n{listen}admin = []\n[relay]\ndns = ["127.0.0.1:9"]\n'
        )
        return path

    def launch(self, node: int) -> None:
        log = self.data(node).with_suffix(".log")
        self.processes[node] = start(log, self.binary, "run", "--config", self.configure(node))

    def stop(self, node: int, number: signal.Signals = signal.SIGTERM) -> None:
        process = self.processes.pop(node)
        process.send_signal(number)
        process.wait()

    def stop_all(self) -> None:
        """Stops them together, or the last would enter survivor mode."""
        for process in self.processes.values():
            process.terminate()
        while self.processes:
            self.processes.popitem()[1].wait()

    def answers(self, node: int) -> bool:
        if self.processes[node].poll() is not None:
            raise Failure(f"node {node} has exited: see {self.data(node)}.log")
        try:
            groups = self.ask("status", node=node)["groups"]
        except Failure:
            return False
        return len(groups) == GROUPS + 1 and all(group["leader"] for group in groups)

    def start_all(self) -> None:
        for node in self.nodes():
            self.launch(node)
        wait_for("the start", lambda: all(map(self.answers, self.processes)), 600, 0.2)

    def found(self) -> None:
        """Starts a new cluster of one node, without accounts."""
        shutil.rmtree(self.directory, ignore_errors=True)
        run(self.binary, "cluster", "init", "--config", self.configure(1), "--mailbox-groups", GROUPS)
        self.start_all()

    def add_users(self) -> None:
        run(*self.command("domain", "add", DOMAIN))
        for user in range(USERS):
            run(*self.command("account", "add", address(user), "--password", PASSWORD))

    def load(self, mail: Mail, count: int) -> None:
        """Imports so many messages, evenly into the inboxes, and waits for the full-text index."""

        def load_one(user: int) -> None:
            path = self.directory / f"{user}.mbox"
            with path.open("w") as file:
                for number in range(count // USERS):
                    file.write(f"From c@firm.test Thu Jan  1 00:00:00 2015\n{mail.message('old', user, number)}\n")
            run(*self.command("import", "mbox", address(user), path, "--mailbox", "INBOX"), timeout=HOURS)
            path.unlink()
            if user % 20 == 19:
                note(f"{user + 1} of {USERS} accounts imported")

        with ThreadPoolExecutor(2) as pool:
            list(pool.map(load_one, range(USERS)))
        self.wait_for_index()

    def wait_for_index(self) -> None:
        def is_complete(node: int) -> bool:
            status = self.ask("search", "status", node=node)
            return bool(status["state"] == "ready" and status["pending"] == 0)

        wait_for("indexing", lambda: all(map(is_complete, self.processes)), HOURS, 2)

    def join(self, node: int) -> None:
        token = self.ask("node", "add", f"node-{node}")["token"]
        run(self.binary, "node", "join", "--config", self.configure(node), "--token", token)
        self.launch(node)

    def is_filled(self, node: int) -> bool:
        """Whether a node has every group's entries, and as many message files as node 1 had a moment before."""
        if not self.answers(node):
            return False
        source, status = self.ask("status"), self.ask("status", node=node)
        is_current = all(
            (own["applied"] or 0) >= other["applied"] - 10
            for own, other in zip(status["groups"], source["groups"], strict=True)
        )
        return is_current and status["blobs"]["count"] >= source["blobs"]["count"] - 10

    def remove(self, node: int) -> None:
        run(*self.command("node", "drain", f"node-{node}", "--yes"), timeout=HOURS)
        run(*self.command("node", "remove", f"node-{node}", "--yes"), timeout=HOURS)
        self.stop(node)
        shutil.rmtree(self.data(node))

    def serves(self, node: int) -> bool:
        try:
            with imaplib.IMAP4("127.0.0.1", self.port(node, 143), timeout=600) as imap:
                imap.login(address(0), PASSWORD)
                return imap.status("INBOX", "(MESSAGES)")[0] == "OK"
        except (OSError, imaplib.IMAP4.error):
            return False

    def deliver(self, mail: Mail, series: str, numbers: range) -> None:
        with smtplib.LMTP("127.0.0.1", self.port(1, 24), timeout=120) as lmtp:
            for number in numbers:
                lmtp.sendmail("c@firm.test", [address(number % USERS)], mail.message(series, number % USERS, number))
