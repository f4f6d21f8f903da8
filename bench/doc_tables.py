"""The manual's tables of measured figures. Each function takes the rows of one file in bench/measured."""

import math
from collections.abc import Callable, Sequence
from pathlib import Path

from comparison import table
from comparison.overview import ONE_NODE_RATIO, overview_workloads
from comparison.search import Searches
from comparison.servers import CYRUS, DOVECOT, ONE_NODE
from comparison.stack import STACK
from comparison.workloads import Bench
from figures import Columns, Rows

# Guides and runbooks show the next of these bounds, so that noise does not change them.
BOUNDS = (1, 2, 5, 10, 15, 20, 30, 60, 90, 120, 300)
# A figure close to a bound gets the next one, because another run could exceed it.
HEADROOM = 1.1

# Fault, time without mail and remedy. A name in braces stands for the bound of that row of outages.json.
OUTAGES = [
    ("One node is killed", "{one-node-killed}", "Nothing. [Start or replace it](runbook-node-down.md)."),
    (
        "One disk is nearly or completely full",
        "{one-disk-full}",
        "Nothing. [Free some space](runbook-disk-damaged.md#full-disks).",
    ),
    (
        "One node or disk is slow, or a disk hangs",
        "{one-node-slow}",
        "Nothing. [Find the cause](runbook-disk-damaged.md#slow-and-read-only-nodes).",
    ),
    (
        "One disk is read-only",
        "{one-disk-read-only}",
        "Nothing. [Repair the disk](runbook-disk-damaged.md#slow-and-read-only-nodes).",
    ),
    (
        "Two nodes are killed",
        "{two-nodes-killed}",
        "Nothing. New mail has one copy until [another node returns](runbook-quorum-lost.md).",
    ),
    ("Two disks are nearly full", "{two-disks-full}", "Nothing. Free some space."),
    (
        "Two disks are out of space, or one is and another node is dead",
        "{two-out-of-space}",
        "Nothing. New mail has one copy until you free some space.",
    ),
    ("One node is dead, and another is slow or hangs", "{one-dead-one-slow}", "Nothing. Repair either node."),
    (
        "All disks are nearly full",
        "New mail is deferred until you act",
        "[Enlarge the disks, or purge deleted mail](runbook-disk-damaged.md#full-disks).",
    ),
    ("A power cut, and all nodes boot", "{power-cut-all-boot}", "Nothing."),
    (
        "A power cut, and only one node boots",
        "{power-cut-one-boots}, or {power-cut-wait-ended} if you end the wait",
        "Nothing, or [`everpost cluster stop-waiting`](runbook-quorum-lost.md#if-the-other-nodes-can-come-back).",
    ),
    (
        "All nodes go back to snapshots, taken one by one",
        "{snapshots}",
        "[Start all nodes together](runbook-snapshots.md#snapshots-of-running-nodes).",
    ),
    (
        "All nodes go back to cold copies or simultaneous snapshots",
        "{cold-copies}",
        "[`everpost cluster restored`](runbook-snapshots.md#cold-copies)",
    ),
    ("The link between two sites fails", "{link-fails}", "Nothing. Mail for the other site waits for the link."),
    ("The link flaps after a failover, and then returns", "{link-flaps}", "Nothing."),
    (
        "A site with a mirror is lost",
        "{site-lost}",
        "[`everpost site fail-over`](runbook-site-lost.md#with-a-mirror), and point its host name at the mirror.",
    ),
    (
        "All nodes and their disks are lost",
        "{all-nodes-lost} for 1,000 messages",
        "[Restore a backup](restore.md#after-a-disaster) into new nodes. Later mail is lost.",
    ),
]
# The same for lines.json.
LINES = [
    (
        "The second line",
        "{second-line-outbound}; later messages {second-line-later}",
        "DNS follows in {second-line-dns}",
        "{second-line-alert}",
    ),
    (
        "A hotspot, with a smart host",
        "{smart-host-outbound}",
        "None; `status` says so in {smart-host-status}",
        "{smart-host-alert}",
    ),
    ("A hotspot, with an edge", "{edge-outbound}", "{edge-inbound}", "{edge-alert}"),
    ("Nothing", "{no-line-outbound} after a line returns", "None; `status` shows an error in {no-line-status}", "None"),
]
LINES_BETWEEN_SITES = [
    ("The first line fails", "{between-sites}"),
    ("Two nodes crash at the same moment", "{between-sites-two-killed}"),
]
# The same for hotspot.json.
HOTSPOT = [
    ("A single site", "{one-site}"),
    ("A single site with an edge", "{edge}"),
    ("A site with an edge, and with a mirror at a second site", "{edge-and-mirror}"),
]

# Each title with the units and the rows of large-store.json that it shows.
LARGE_STORE = [
    (
        "An idle hour of a node: CPU; files opened",
        [("s", "An idle hour, CPU s per node"), ("", "An idle hour, files opened per node")],
    ),
    ("Memory of an idle node", [("MB", "Resident memory after it, MB")]),
    ("A node's start, until it serves", [("s", "Start, until serving, s")]),
    (
        "CPU until the node is idle again: after a stop; after a kill",
        [("s", "Start, until idle, CPU s"), ("s", "Start after a kill, until idle, CPU s")],
    ),
    ("Backup of 1,000 new messages", [("s", "Backup of 1,000 new messages, s")]),
    (
        "Import on one node, per message: CPU; written",
        [("ms", "Import, CPU ms per message"), ("kB", "Import, kB written per message")],
    ),
    ("`cluster restart`", [("s", "`cluster restart`, s")]),
    ("`check`", [("s", "`check`, s")]),
    ("Whole restore, into one node", [("s", "Whole restore, s")]),
    (
        "Fill of a new node over 100 Mbit/s: idle cores; busy cores",
        [("s", "Fill, s"), ("s", "Fill with busy cores, s")],
    ),
    ("Disk of a node", [("GB", "Disk of a node, GB")]),
]
SMALL_STORE_MESSAGES, LARGE_STORE_MESSAGES, OFFICE_MESSAGES = 100_000, 1_000_000, 5_000_000


def outages(rows: Rows) -> str:
    return _with_bounds(["Fault", "Time without mail", "What you must do"], OUTAGES, rows, "s")


def lines(rows: Rows) -> str:
    headings = ["Only this works", "Outbound mail", "Inbound mail, and IMAP from outside", "Alert"]
    return _with_bounds(headings, LINES, rows, "s")


def lines_between_sites(rows: Rows) -> str:
    return _with_bounds(["Fault", "Mail between sites moves to the second line in"], LINES_BETWEEN_SITES, rows, "s")


def hotspot(rows: Rows) -> str:
    return _with_bounds(["The hotspot is the only line of", "Idle traffic in a day"], HOTSPOT, rows, "MB")


def stack(rows: Rows) -> str:
    return _comparison(rows, [STACK], reference=STACK)


def single_copy(rows: Rows) -> str:
    return _comparison(rows, [DOVECOT, CYRUS], reference=None)


def overview(rows: Rows) -> str:
    body = []
    for workload in overview_workloads(Bench(Path(), scale=1)):
        for row in workload.rows:
            columns = rows[row.key]
            cells = [row.title, row.unit, _figure(columns, row.reference or DOVECOT)]
            for server, ratio in (ONE_NODE, ONE_NODE_RATIO), ("Everpost", "ratio"):
                cells += [_figure(columns, server), table.ratio_text(columns.get(ratio))]
            body.append(cells)

    return table.layout(["Workload", "Unit", "Dovecot", "One node", "Ratio", "Three nodes", "Ratio"], body)


def growth(rows: Rows) -> str:
    [workload] = Searches(Bench(Path(), scale=1)).growth()
    measured = [row for row in workload.rows if rows[row.key]]
    body = [[row.title, row.unit, _figure(rows[row.key], "Everpost")] for row in measured]
    return table.layout(["Workload", "Unit", "One node"], body)


def cold_node(rows: Rows) -> str:
    body = []
    for title, key in ("SELECT", "cold/select"), ("SORT by date", "cold/sort-date"):
        row = rows[key]
        ours = table.number_text(row["Everpost"])
        theirs = table.number_text(row[CYRUS])
        body.append([title, f"{ours} ms", f"Cyrus, {theirs} ms", f"{table.ratio_text(row['ratio'])} times as fast"])

    for title, key in ("JMAP page", "cold/jmap"), ("List view", "cold/list"):
        cold, warm, ratio = (table.number_text(rows[key + suffix]["Everpost"]) for suffix in ("", "-warm", "-ratio"))
        body.append([title, f"{cold} ms", f"Warm, {warm} ms", f"{ratio} times as long"])

    return table.layout(["First request", "Everpost", "Compared with", "Result"], body)


def calendars(rows: Rows) -> str:
    body = [
        [title, f"{_short(row['Everpost'])} ms", f"{_short(row['Radicale'])} ms", _short(row["ratio"])]
        for title, row in rows.items()
    ]
    return table.layout(["Request", "Everpost", "Radicale 3.9.0", "Ratio"], body)


def files(rows: Rows) -> str:
    body = []
    for key, title, unit in (
        ("large-up", "One file of 1 GiB, up", "MB/s"),
        ("large-down", "The same, down", "MB/s"),
        ("small-up", "10,000 files of 16 KiB, up", "files/s"),
        ("small-down", "The same, down", "files/s"),
    ):
        ours, theirs = rows[key]["Everpost"], rows[key]["Apache"]
        body.append([title, f"{ours:,.0f} {unit}", f"{theirs:,.0f} {unit}", table.ratio_text(ours / theirs)])

    return table.layout(["Transfer", "Everpost", "Apache 2.4 with mod_dav", "Ratio"], body)


def large_store(rows: Rows) -> str:
    body = []
    for title, parts in LARGE_STORE:
        columns: list[list[str]] = [[], [], []]
        for unit, name in parts:
            small = rows[name][str(SMALL_STORE_MESSAGES)]
            large = rows[name].get(str(LARGE_STORE_MESSAGES))
            office = _extrapolate(small, large, is_per_message=name.endswith("per message"))
            for column, value in zip(columns, (small, large, office), strict=True):
                if value is not None:
                    column.append(_quantity(value, unit))
        body.append([title, *("; ".join(column) for column in columns)])

    sizes = [f"{SMALL_STORE_MESSAGES:,} messages", f"{LARGE_STORE_MESSAGES:,}", f"{OFFICE_MESSAGES:,}"]
    return table.layout(["Work", *sizes], body)


def bound(value: float) -> int:
    for limit in BOUNDS:
        if value * HEADROOM <= limit:
            return limit
    raise ValueError(f"{value} is above all BOUNDS in bench/doc_tables.py")


def _with_bounds(headings: list[str], templates: Sequence[Sequence[str]], rows: Rows, unit: str) -> str:
    bounds = {name: f"under {bound(row['worst'])} {unit}" for name, row in rows.items()}

    def fill(template: str) -> str:
        text = template.format_map(bounds)
        return text[0].upper() + text[1:]

    return table.layout(headings, [[fill(template) for template in row] for row in templates])


def _comparison(rows: Rows, peers: list[str], reference: str | None) -> str:
    """The titles, the units and their order are those of the workloads."""
    servers = [*peers, "Everpost"]
    body = []
    for workload in Bench(Path(), scale=1).standard(True, True):
        for row in workload.rows:
            columns = rows.get(row.key)
            if not columns or row.key.startswith("cold/") or row.reference != reference:
                continue
            cells = [_figure(columns, server) for server in servers]
            body.append([row.title, row.unit, *cells, table.ratio_text(columns.get("ratio"))])

    return table.layout(["Workload", "Unit", *servers, "Ratio"], body)


def _figure(columns: Columns, server: str) -> str:
    return table.number_text(columns[server]) if server in columns else ""


def _extrapolate(small: float, large: float | None, is_per_message: bool) -> float:
    """The figure for OFFICE_MESSAGES, to two digits. docs/operations/sizing.md describes the rule."""
    if large is None:
        value = small * OFFICE_MESSAGES / SMALL_STORE_MESSAGES
    else:
        scale: Callable[[float], float] = math.log if is_per_message else float
        measured_span = scale(LARGE_STORE_MESSAGES) - scale(SMALL_STORE_MESSAGES)
        further_span = scale(OFFICE_MESSAGES) - scale(LARGE_STORE_MESSAGES)
        value = max(small, large + (large - small) * further_span / measured_span)
    return float(f"{value:.2g}")


def _quantity(value: float, unit: str) -> str:
    if unit == "s" and value >= 180:
        return _quantity(value / 60, "min")
    return f"{_short(value).removesuffix('.0')} {unit}".strip()


def _short(value: float) -> str:
    return f"{value:,.{0 if value >= 10 else 1}f}"
