"""The results: medians, ratios and verdicts, as Markdown and as JSON."""

import statistics
from dataclasses import dataclass, field


@dataclass
class Row:
    key: str
    title: str
    # A rate ends in "/s", and more is better. For any other unit, less is better, unless there is a `figure_min`.
    unit: str
    # The least ratio to the reference server, or the greatest figure, that meets the requirement.
    ratio_min: float | None = None
    figure_max: float | None = None
    # By server.
    samples: dict[str, list[float]] = field(default_factory=dict)
    errors: dict[str, str] = field(default_factory=dict)
    # A second peer. If it took part, the least ratio applies to it too.
    rival: str | None = None
    # The peer of its ratios, if that is not the first server. Such rows have a table of their own.
    reference: str | None = None
    # The least figure that meets the requirement.
    figure_min: float | None = None

    def figure(self, label: str) -> float | None:
        """The median. A server that failed in any round has none."""
        return None if label in self.errors or label not in self.samples else statistics.median(self.samples[label])

    def ratio(self, label: str, reference: str) -> float | None:
        """Above 1, `label` is better than `reference`."""
        ours, theirs = self.figure(label), self.figure(reference)
        if not ours or not theirs:
            return None
        return ours / theirs if self.unit.endswith("/s") or self.figure_min else theirs / ours

    def rivals(self) -> list[str]:
        return [peer for peer in {**self.samples, **self.errors} if peer == self.rival]

    def met(self, label: str, reference: str) -> bool | None:
        """None if the row has no requirement."""
        if self.ratio_min is not None:
            ratios = [self.ratio(label, peer) for peer in (reference, *self.rivals())]
            return all(ratio is not None and ratio >= self.ratio_min for ratio in ratios)
        figure = self.figure(label)
        if self.figure_max is not None:
            return figure is not None and figure <= self.figure_max
        if self.figure_min is not None:
            return figure is not None and figure >= self.figure_min
        return None


def tables(rows: list[Row], labels: list[str]) -> str:
    """A table for each reference, with a column for each server that took part in one of its rows."""
    texts = []
    for reference in dict.fromkeys(row.reference or labels[0] for row in rows):
        own = [row for row in rows if (row.reference or labels[0]) == reference]
        present = {label for row in own for label in (*row.samples, *row.errors)}
        texts.append(markdown(own, [label for label in labels if label in (reference, *present)]))
    return "\n\n".join(texts)


def markdown(rows: list[Row], labels: list[str]) -> str:
    """The first server is the reference of all ratios, and the requirements apply to the last."""
    reference, *others = labels
    headings = ["Workload", "Unit", reference, *(cell for label in others for cell in (label, "Ratio"))]
    lines = []
    for row in rows:
        cells = [row.title, row.unit, figure_text(row, reference)]
        for label in others:
            cells += [figure_text(row, label), ratio_text(row.ratio(label, reference))]
        required = f"at most {row.figure_max:g}" if row.figure_max else f"{row.ratio_min or ''}"
        required += f"at least {row.figure_min:g}" if row.figure_min else ""
        required += "".join(f", also to {rival}" for rival in row.rivals())
        lines.append([*cells, required, {True: "yes", False: "no", None: ""}[row.met(labels[-1], reference)]])
    return layout([*headings, "Required", "Met"], lines)


def layout(headings: list[str], body: list[list[str]]) -> str:
    lines = [headings, ["---"] * len(headings), *body]
    return "\n".join(f"| {' | '.join(cells)} |".replace("  ", " ") for cells in lines)


def figure_text(row: Row, label: str) -> str:
    figure = row.figure(label)
    if figure is None:
        return "failed" if label in row.errors else ""
    return number_text(figure)


def number_text(figure: float) -> str:
    return f"{figure:,.{0 if figure >= 100 else 1 if figure >= 10 else 2}f}"


def ratio_text(ratio: float | None) -> str:
    return "" if ratio is None else f"{ratio:.{2 if ratio >= 0.1 else 3}f}"


def as_json(row: Row, labels: list[str]) -> dict[str, object]:
    reference = row.reference or labels[0]
    return {
        **vars(row),
        "figures": {label: row.figure(label) for label in labels},
        "ratios": {label: row.ratio(label, reference) for label in labels[1:]},
        "met": row.met(labels[-1], reference),
    }
