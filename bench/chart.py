#!/usr/bin/env python3
"""Draws the README's chart from the ratios in docs/development/benchmarks.md."""

import math
from html import escape
from pathlib import Path

DOCS = Path(__file__).resolve().parents[1] / "docs"
PAGE, CHART = DOCS / "development/benchmarks.md", DOCS / "images/speed.svg"
# Under each heading, the rows of the page's tables with their labels in the chart.
GROUPS = {
    "Against Postfix, rspamd and two replicating Dovecots": {
        "SMTP until visible on the replicas, 8 connections": "Receiving mail",
    },
    "Against one Postfix and Dovecot that only store mail": {
        "SMTP until visible in IMAP, 8 connections": "Receiving mail",
        "SMTP until visible in IMAP, 8 connections, with Sieve scripts": "Receiving mail, with Sieve filters",
        "Submission until the next hop has it, 8 connections": "Sending mail",
        "APPEND, 8 connections": "Uploading by IMAP",
        "Login and SELECT, 8 connections": "Logging in",
        "10,000 messages: list view": "Listing 10,000 messages",
        "10,000 messages: SEARCH SUBJECT": "Searching their subjects",
        "10,000 messages: bodies": "Downloading them",
        "10,000 messages: STORE on all, adding flags": "Flagging them all",
    },
}
WIDTH, LINE, EQUAL_X, PIXELS_PER_DOUBLING = 760, 26, 470, 60
FASTER, SLOWER = "#2166ac", "#c2620a"


def ratio(page: str, workload: str) -> float:
    header: list[str] = []
    for line in page.splitlines():
        cells = [cell.strip() for cell in line.strip("|").split("|")]
        if cells[0] == "Workload":
            header = cells
        elif cells[0] == workload:
            return float(cells[header.index("Ratio")])
    raise SystemExit(f'{PAGE.name} has no row "{workload}"; restore it, or change GROUPS in bench/chart.py')


def text(x: int, y: int, content: str, anchor: str = "start", weight: str = "normal") -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" font-weight="{weight}">{escape(content)}</text>'


def bar(y: int, label: str, value: float) -> list[str]:
    """The scale is logarithmic, so that half the speed is as long a bar as twice the speed."""
    end = EQUAL_X + round(PIXELS_PER_DOUBLING * math.log2(value))
    color, gap, anchor = (FASTER, 6, "start") if value >= 1 else (SLOWER, -6, "end")
    return [
        text(28, y, label),
        f'<path d="M{EQUAL_X} {y - 5}H{end}" stroke="{color}" stroke-width="16"/>',
        f'<path d="M{EQUAL_X} {y - 18}v{LINE}" stroke="#555"/>',
        text(end + gap, y, f"{value:.1f}" if value >= 1 else f"{value:.2f}", anchor),
    ]


def draw(page: str) -> str:
    shapes, y = [], 0
    for heading, rows in GROUPS.items():
        y += LINE + 6
        shapes.append(text(16, y, heading, weight="bold"))
        for workload, label in rows.items():
            y += LINE
            shapes += bar(y, label, ratio(page, workload))
    y += LINE + 2
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + 16}" viewBox="0 0 {WIDTH} {y + 16}"',
        '  font-family="sans-serif" font-size="14" fill="#222">',
        '<rect width="100%" height="100%" fill="#fff"/>',
        *shapes,
        text(EQUAL_X - 16, y, "Everpost is slower", "end"),
        text(EQUAL_X, y, "1", "middle"),
        text(EQUAL_X + 16, y, "Everpost is faster (log scale)"),
        "</svg>\n",
    ]
    return "\n".join(lines)


if __name__ == "__main__":
    CHART.write_text(draw(PAGE.read_text()))
