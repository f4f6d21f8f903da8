"""Draws the README's chart from the ratios of the comparison, for bench/update_docs.py."""

import math
from html import escape

from figures import Rows

# Under each heading, the rows of bench/measured/comparison.json with their labels in the chart.
GROUPS = {
    "Against Postfix, rspamd and two replicating Dovecots": {
        "stack/rate": "Receiving mail",
    },
    "Against one Postfix and Dovecot that only store mail": {
        "smtp-8": "Receiving mail",
        "smtp-defaults": "Receiving mail, with Sieve filters",
        "submission": "Sending mail",
        "append-8": "Uploading by IMAP",
        "login": "Logging in",
        "folder-10k/list": "Listing 10,000 messages",
        "folder-10k/search-subject": "Searching their subjects",
        "folder-10k/bodies": "Downloading them",
        "folder-10k/store-add": "Flagging them all",
    },
}
WIDTH, LINE, EQUAL_X, PIXELS_PER_DOUBLING = 760, 26, 470, 60
FASTER, SLOWER = "#2166ac", "#c2620a"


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


def draw(comparison: Rows) -> str:
    shapes, y = [], 0
    for heading, rows in GROUPS.items():
        y += LINE + 6
        shapes.append(text(16, y, heading, weight="bold"))
        for workload, label in rows.items():
            y += LINE
            shapes += bar(y, label, comparison[workload]["ratio"])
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
