#!/usr/bin/env python3
"""Times a month's query and an empty sync of one large calendar on Everpost and on Radicale.

It fails if their answers differ. docs/development/benchmarks.md has the method.
"""

import argparse
import base64
import contextlib
import http.client
import json
import random
import re
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from pathlib import Path
from xml.etree import ElementTree

import figures
from xml.sax.saxutils import escape

USER, PASSWORD = "user1@example.test", "secret"
CALDAV = "urn:ietf:params:xml:ns:caldav"
MONTH = f"""<calendar-query xmlns="{CALDAV}" xmlns:d="DAV:"><d:prop><d:getetag/><calendar-data/></d:prop>
<filter><comp-filter name="VCALENDAR"><comp-filter name="VEVENT">
<time-range start="20260301T000000Z" end="20260401T000000Z"/></comp-filter></comp-filter></filter></calendar-query>"""
SYNC = """<sync-collection xmlns="DAV:"><sync-token>{}</sync-token><sync-level>1</sync-level>
<prop><getetag/></prop></sync-collection>"""
HEAD = """BEGIN:VCALENDAR VERSION:2.0 PRODID:-//Everpost//Benchmark//EN BEGIN:VTIMEZONE TZID:Europe/Berlin
BEGIN:STANDARD DTSTART:19701025T030000 RRULE:FREQ=YEARLY;BYMONTH=10;BYDAY=-1SU TZOFFSETFROM:+0200 TZOFFSETTO:+0100
END:STANDARD
BEGIN:DAYLIGHT DTSTART:19700329T020000 RRULE:FREQ=YEARLY;BYMONTH=3;BYDAY=-1SU TZOFFSETFROM:+0100 TZOFFSETTO:+0200
END:DAYLIGHT END:VTIMEZONE""".split()
RESTARTS = 3
RULES = ["WEEKLY;COUNT=10", "WEEKLY;INTERVAL=2;COUNT=26", "DAILY;COUNT=5", "MONTHLY;COUNT=12", "WEEKLY", "YEARLY"]


def event(number: int) -> str:
    """One event of five years. A tenth of them last all day, and a twentieth recur."""
    source = random.Random(number)
    start = datetime(2022, 1, 1, source.randrange(8, 18)) + timedelta(days=source.randrange(5 * 365))
    if source.random() < 0.1:
        form, end = "VALUE=DATE:%Y%m%d", start + timedelta(days=1)
    else:
        form, end = "TZID=Europe/Berlin:%Y%m%dT%H%M%S", start + timedelta(hours=1)
    lines = [f"UID:event-{number}", "DTSTAMP:20220101T000000Z", f"DTSTART;{start:{form}}", f"DTEND;{end:{form}}"]
    lines += [f"SUMMARY:Meeting {number}", f"DESCRIPTION:{source.randbytes(100).hex()}"]
    if source.random() < 0.05:
        lines.append(f"RRULE:FREQ={source.choice(RULES)}")
    return "\r\n".join([*HEAD, "BEGIN:VEVENT", *lines, "END:VEVENT", "END:VCALENDAR", ""])


class Server(ABC):
    principal: str
    calendar: str

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def stop(self) -> None: ...

    @abstractmethod
    def connect(self) -> http.client.HTTPConnection: ...

    @abstractmethod
    def load(self, count: int) -> None: ...

    def request(self, method: str, path: str, body: str = "", depth: int = 0) -> tuple[float, bytes]:
        """The seconds from connecting to the last byte, and the response."""
        headers = {
            "Authorization": "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode(),
            "Content-Type": "text/calendar" if method == "PUT" else "application/xml",
            "Depth": str(depth),
        }
        with contextlib.closing(self.connect()) as connection:
            begin = time.perf_counter()
            connection.request(method, path, body.encode(), headers)
            response = connection.getresponse()
            content = response.read()
            seconds = time.perf_counter() - begin
        if response.status >= 300:
            sys.exit(f"{method} {path}: status {response.status}: {content[:500]!r}")
        return seconds, content

    def restart(self) -> None:
        """Empties the process's caches, and logs in without touching the calendar."""
        self.stop()
        self.start()
        self.request("PROPFIND", self.principal, '<propfind xmlns="DAV:"><prop><resourcetype/></prop></propfind>')

    def month(self) -> tuple[float, list[str]]:
        seconds, content = self.request("REPORT", self.calendar, MONTH, depth=1)
        texts = (data.text or "" for data in ElementTree.fromstring(content).iter(f"{{{CALDAV}}}calendar-data"))
        return seconds, sorted(uid for text in texts for uid in re.findall(r"^UID:(\S+)", text, re.MULTILINE))

    def sync(self, token: str) -> tuple[float, int, str]:
        """The seconds, the number of changed objects, and the next token."""
        seconds, content = self.request("REPORT", self.calendar, SYNC.format(escape(token)))
        root = ElementTree.fromstring(content)
        return seconds, len(root.findall(".//{DAV:}getetag")), root.findtext("{DAV:}sync-token", "")


class Everpost(Server):
    principal, calendar = f"/dav/principals/{USER}/", f"/dav/calendars/{USER}/default/"

    def __init__(self, binary: Path, directory: Path, nodes: int, base_port: int) -> None:
        self.command, self.directory = [str(binary), "--dir", str(directory), "quickstart"], directory
        self.options = ["--nodes", str(nodes), "--users", "1", "--password", PASSWORD, "--base-port", str(base_port)]

    def start(self) -> None:
        subprocess.run([*self.command, *self.options, "--detach"], stdout=subprocess.DEVNULL, check=True)
        self.options = []
        site = json.loads((self.directory / "quickstart.json").read_text())
        self.port = int(site["nodes"][0]["https"].rpartition(":")[2])
        self.tls = ssl.create_default_context(cafile=site["ca"])

    def stop(self) -> None:
        subprocess.run([*self.command, "stop"], stdout=subprocess.DEVNULL)

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPSConnection("localhost", self.port, context=self.tls, timeout=600)

    def load(self, count: int) -> None:
        def put(number: int) -> None:
            self.request("PUT", f"{self.calendar}{number}.ics", event(number))

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(put, range(count)))


class Radicale(Server):
    principal, calendar = f"/{USER}/", f"/{USER}/default/"

    def __init__(self, program: str, directory: Path, port: int) -> None:
        self.directory, self.port = directory, port
        self.process: subprocess.Popen[bytes] | None = None
        self.command = [program, "--config=", f"--server-hosts=127.0.0.1:{port}", "--auth-type=none"]
        self.command += ["--logging-level=error", f"--storage-filesystem-folder={directory}"]
        self.command += ["--storage-use-mtime-and-size-for-item-cache"]

    def start(self) -> None:
        # Fails if another program has the port.
        socket.create_server(("127.0.0.1", self.port)).close()
        self.process = subprocess.Popen(self.command)
        while self.process.poll() is None:
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", self.port)):
                return
            time.sleep(0.05)
        sys.exit("Radicale did not start")

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=1800)

    def load(self, count: int) -> None:
        """Writes the files, which is far faster than PUT. The first sync then builds Radicale's cache on disk."""
        self.request("MKCALENDAR", self.calendar)
        for number in range(count):
            Path(f"{self.directory}/collection-root{self.calendar}{number}.ics").write_text(event(number))


def measure(server: Server, count: int, runs: int) -> tuple[dict[str, float], list[str]]:
    """The seconds of each request, and the UIDs of the month."""
    server.start()
    server.load(count)
    token, listed, changed = "", 0, 1
    while changed and listed <= count:
        _, changed, token = server.sync(token)
        listed += changed
    _, uids = server.month()
    months, syncs = [], []
    for _ in range(RESTARTS):
        server.restart()
        months += [server.month() for _ in range(1 + runs)]
        server.restart()
        syncs += [server.sync(token) for _ in range(1 + runs)]
    if listed != count or any(found != uids for _, found in months) or any(changed for _, changed, _ in syncs):
        sys.exit(f"{type(server).__name__} lists {listed} of {count} events, or its answers change")
    seconds: dict[str, float] = {}
    for name, results in (("A month's query", months), ("An empty sync", syncs)):
        times = [result[0] for result in results]
        cold, warm = times[:: 1 + runs], [it for number, it in enumerate(times) if number % (1 + runs)]
        seconds |= {f"{name}, cold": statistics.median(cold), f"{name}, warm": statistics.median(warm)}
    return seconds, uids


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, default="target/release/everpost")
    parser.add_argument("--radicale", default="radicale", help="the program from `pip install radicale`")
    parser.add_argument("--events", type=int, default=10_000)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--runs", type=int, default=9, help="warm requests after each restart")
    parser.add_argument("--base-port", type=int, default=28400)
    args = parser.parse_args()
    version = subprocess.check_output([args.radicale, "--version"], text=True).strip()
    results = []
    with tempfile.TemporaryDirectory(prefix="everpost-bench-") as directory:
        everpost = Everpost(args.binary.resolve(), Path(directory, "everpost"), args.nodes, args.base_port)
        for server in (everpost, Radicale(args.radicale, Path(directory, "radicale"), args.base_port)):
            try:
                results.append(measure(server, args.events, args.runs))
            finally:
                server.stop()
    (ours, our_uids), (theirs, their_uids) = results
    if our_uids != their_uids or not our_uids:
        sys.exit(f"the month is empty, or the servers differ in {sorted(set(our_uids) ^ set(their_uids))}")
    print(f"Both servers find the same {len(our_uids)} of {args.events} events in the month.\n")
    print(f"| Request | Everpost | Radicale {version} | Ratio |\n| --- | --- | --- | --- |")
    for name, seconds in ours.items():
        print(f"| {name} | {seconds * 1000:.1f} ms | {theirs[name] * 1000:.1f} ms | {theirs[name] / seconds:.1f} |")

    # The manual's table is for these.
    if (args.events, args.nodes, args.runs, version) == (10_000, 3, 9, "3.9.0"):
        for name, seconds in ours.items():
            columns = {"Everpost": seconds * 1000, "Radicale": theirs[name] * 1000, "ratio": theirs[name] / seconds}
            figures.record("calendars", name, columns, args.binary)


if __name__ == "__main__":
    main()
