"""Runs axe-core on the page that a browser shows."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
AXE = ROOT / "target/clients/node_modules/axe-core/axe.min.js"
AUDIT = """
return axe.run({resultTypes: ['violations']}).then(({violations}) => [
    ...violations.map(it => `${it.id}: ${it.nodes[0].html.slice(0, 160)}`),
    ...(document.documentElement.scrollWidth > document.documentElement.clientWidth ? ['wider than the window'] : []),
])"""


def violations(browser):
    """Loads axe-core only into a page that lacks it, because it is half a megabyte of script."""
    found = browser.script("if (typeof axe === 'undefined') return null;" + AUDIT)
    return browser.script(AXE.read_text() + ";" + AUDIT) if found is None else found
