"""Builds the manual as a searchable site with mdBook, and fails if a link in it is broken.

The site has the repository's layout, so the pages' relative links stay as they are. docs/README.md gives the table of
contents. A file outside docs/ is included if a page links to it.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[1]
FRONT, CONTENTS = Path("README.md"), Path("docs/README.md")
# The target of a relative link, without its fragment.
LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")


def resolve(page: Path, link: str) -> Path:
    return Path(os.path.normpath(page.parent / unquote(link)))


def collect(source: Path) -> dict[Path, str]:
    """Copies the manual and all that it links to. Returns the title of each page."""
    titles: dict[Path, str] = {}
    waiting = [FRONT, *(it.relative_to(ROOT) for it in (ROOT / "docs").rglob("*.md"))]

    def follow(page: Path, link: str) -> str:
        path = resolve(page, link)
        if path.parts[:1] == ("..",) or not (ROOT / path).exists():
            return link
        if (ROOT / path).is_file():
            waiting.append(path)
            return link
        waiting.append(path / "README.md")
        return f"{link.rstrip('/')}/README.md"

    while waiting:
        path = waiting.pop()
        if (source / path).exists():
            continue
        (source / path).parent.mkdir(parents=True, exist_ok=True)
        if path.suffix != ".md":
            shutil.copyfile(ROOT / path, source / path)
            continue
        text = (ROOT / path).read_text() if (ROOT / path).exists() else listing(path.parent)
        pieces = [follow(path, link) for link in LINK.findall(text)]
        (source / path).write_text("".join(a + b for a, b in zip(LINK.split(text), [*pieces, ""], strict=True)))
        heading = re.search(r"(?m)^# (.+)", text)
        titles[path] = heading[1] if heading else str(path)
    return titles


def listing(folder: Path) -> str:
    """The page that stands for a link to a folder."""
    files = sorted(it.relative_to(ROOT / folder) for it in (ROOT / folder).rglob("*") if it.is_file())
    shown = (it for it in files if not any(part.startswith((".", "__")) for part in it.parts))
    return f"# {folder}\n\n" + "".join(f"- [`{it}`]({it})\n" for it in shown)


def summary(titles: dict[Path, str]) -> str:
    left = dict(sorted(titles.items()))
    lines = [f"[{left.pop(page)}]({page})" for page in (FRONT, CONTENTS)]

    def add(page: Path, depth: int) -> None:
        lines.append(f"{'  ' * depth}- [{left.pop(page)}]({page})")
        if page.name == "README.md":
            for child in [it for it in left if it.parent == page.parent]:
                add(child, depth + 1)

    depth = 0
    contents = (ROOT / CONTENTS).read_text()
    for line in contents[contents.index("\n## ") :].splitlines():
        if line.startswith("## "):
            lines.append(f"\n# {line[3:]}\n")
            depth = 0
        elif line.startswith("### "):
            lines.append(f"- [{line[4:]}]()")
            depth = 1
        for page in (resolve(CONTENTS, link) for link in LINK.findall(line)):
            if page in left:
                add(page, depth)
    lines.append("- [Other files]()")
    while left:
        add(next(iter(left)), 1)
    return "\n".join(lines) + "\n"


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name in ("id", "href", "src"):
                (self.anchors if name == "id" else self.links).add(value)


def broken_links(site: Path) -> list[str]:
    pages = {it.relative_to(site): Page(it) for it in site.rglob("*.html")}
    broken = []
    for path, page in pages.items():
        for link in map(urlsplit, page.links):
            if link.scheme or link.path == "/":
                continue
            target = resolve(path, link.path) if link.path else path
            no_anchor = link.fragment and target in pages and unquote(link.fragment) not in pages[target].anchors
            if no_anchor or not (site / target).is_file():
                broken.append(f"{path}: {link.geturl()}")
    return sorted(broken)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("site", type=Path, help="a new directory")
    site = parser.parse_args().site.resolve()
    # mdBook would delete what is in it.
    if site.exists():
        sys.exit(f"{site} exists; name a new directory")
    if not shutil.which("mdbook"):
        sys.exit("mdbook is not installed; conda-forge has it")
    with tempfile.TemporaryDirectory() as book:
        source = Path(book, "src")
        contents = summary(collect(source))
        (source / "SUMMARY.md").write_text(contents)
        shutil.copy(ROOT / "packaging/book.toml", book)
        if subprocess.run(["mdbook", "build", "--dest-dir", site, book]).returncode:
            sys.exit("mdbook cannot build the manual")
    if broken := broken_links(site):
        sys.exit("\n  ".join(["the manual has broken links:", *broken]))


if __name__ == "__main__":
    main()
