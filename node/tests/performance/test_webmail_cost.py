"""A benchmark: the first page of a large INBOX, in JMAP and on the screen, beside Roundcube on Dovecot. It needs root.

docs/development/benchmarks.md has the method.
"""

import contextlib
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.jmapclient import Server, User, equal, message, ref
from harness.parameters import Parameters
from harness.waiting import wait_for
from harness.webdriver import ENTER, Browser
from imap.roundcube import DRIVER_PORT, WEB_PORT, start_roundcube
from outside import Program
from testsite import PASSWORD, is_free, memory, run_program

ROUNDS, PAGE = 9, 50
DOVECOT_CONFIG = Path(__file__).resolve().parents[3] / "bench/peers/dovecot.conf"
PROPERTIES = ["threadId", "mailboxIds", "keywords", "from", "subject", "receivedAt", "preview", "hasAttachment"]
# Notes the time from the start of the navigation to the end of the first frame that has ten rows, of either program.
STOPWATCH = """
new MutationObserver((_, observer) => {
  if (document.querySelectorAll("#messagelist tbody tr.message, .row[data-id]").length < 10) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => { window.painted = performance.now(); }));
}).observe(document, { childList: true, subtree: true });
"""
SCRIPT_BYTES = """
return performance.getEntriesByType("resource")
  .filter((it) => it.name.includes(".js") && it.startTime < window.painted)
  .reduce((sum, it) => sum + it.encodedBodySize, 0);
"""
# Jumps to ten places, and then scrolls by 60 pixels in each of 600 frames.
SCROLLING = """
const list = document.getElementById("list"), frame = () => new Promise(requestAnimationFrame);
const isFilled = () => {
  const {left, top, bottom} = list.getBoundingClientRect();
  return [top + 5, (top + bottom) / 2, bottom - 5].every((y) =>
    document.elementFromPoint(left + 100, y)?.closest(".row[data-id]"));
};
return (async () => {
  const jumps = [], frames = [];
  let blank = 0;
  for (const tenths of [10, 3, 7, 1, 9, 5, 2, 8, 4, 6]) {
    const begin = performance.now();
    list.scrollTop = list.scrollHeight * tenths / 10;
    do await frame(); while (!isFilled());
    jumps.push(performance.now() - begin);
  }
  for (let last = await frame(); frames.length < 600; ) {
    list.scrollTop += 60;
    const now = await frame();
    frames.push(now - last);
    blank += !isFilled();
    last = now;
  }
  return {jumps, frames, blank, total: Number(list.querySelector(".row[data-id]").ariaSetSize)};
})();
"""
PARAMS = Parameters(messages=100_000)


def start_dovecot(stack, directory, port):
    (directory / "mail").mkdir(parents=True)
    (directory / "mail").chmod(0o777)
    (directory / "users").write_text(f"user1:{{PLAIN}}{PASSWORD}::::::\n")
    config = DOVECOT_CONFIG.read_text().replace("imap pop3 lmtp", "imap")
    for name, value in {"here": directory, "imap": port, "pop3": 0, "lmtp": 0}.items():
        config = config.replace(f"@{name}@", str(value))
    (directory / "config").write_text(config)
    stack.enter_context(Program(["/usr/sbin/dovecot", "-F", "-c", directory / "config"], directory / "output"))
    wait_for("Dovecot", lambda: not is_free(port), 60)
    return f"127.0.0.1:{port}"


def fill(site, address, count):
    login = [f"--imap={address}", f"--user={site.user(1)}", f"--password={PASSWORD}", "--timeout=300"]
    options = ["--count", count, "--mailbox", "INBOX", "--sizes", "small", "--connections", 8]
    run_program(site.binary.with_name("everpost-bench"), *login, "workload", "fill", *options, timeout=3600)


def is_indexed(site, node):
    status = site.json("search", "status", node=node)
    return status["state"] == "ready" and status["pending"] == 0


def page_time(user, inbox, position=0, sort="receivedAt", **conditions):
    """One request, as in RFC 8621 4.10: the conversations, their total, and the list properties of their messages."""
    query = {"filter": {"inMailbox": inbox, **conditions}, "sort": [{"property": sort, "isAscending": False}]}
    query |= {"collapseThreads": True, "calculateTotal": True, "position": position, "limit": PAGE}
    begin = time.monotonic()
    _, _, threads, emails = user.calls(
        ("Email/query", query),
        ("Email/get", {"#ids": ref(0, "Email/query", "/ids"), "properties": ["threadId"]}),
        ("Thread/get", {"#ids": ref(1, "Email/get", "/list/*/threadId")}),
        ("Email/get", {"#ids": ref(2, "Thread/get", "/list/*/emailIds"), "properties": PROPERTIES}),
    )
    milliseconds = (time.monotonic() - begin) * 1000
    equal(len(threads[1]["list"]), PAGE)
    equal(len(emails[1]["list"]), sum(len(thread["emailIds"]) for thread in threads[1]["list"]))
    return milliseconds


def screen_time(browser, url):
    browser.open(url)
    milliseconds = wait_for(url, lambda: browser.script("return window.painted"), 300, 0.5)
    browser.open("about:blank")
    # Lets the server finish what the page has begun.
    time.sleep(2)
    return milliseconds


def report(title, times):
    first, *later = times
    print(f"{title:48} first {first:7.1f}   median {statistics.median(later):7.1f}   slowest {max(later):7.1f} ms")
    sys.stdout.flush()


def measure_requests(site, node):
    user = User(Server(site), site.user(1), node=node)
    inbox = user.mailbox("inbox")
    report("JMAP, first page", [page_time(user, inbox) for _ in range(ROUNDS + 1)])
    report("JMAP, last page", [page_time(user, inbox, -PAGE) for _ in range(ROUNDS + 1)])
    report("JMAP, first page by sender", [page_time(user, inbox, sort="from") for _ in range(ROUNDS + 1)])
    report("JMAP, first page with a filter", [page_time(user, inbox, notKeyword="$flagged") for _ in range(ROUNDS + 1)])
    after_delivery = [user.deliver(message()) or page_time(user, inbox) for _ in range(ROUNDS + 1)]
    report("JMAP, first page after a delivery", after_delivery)


def measure_scrolling(browser, url):
    browser.open(url)
    wait_for("the total", lambda: browser.texts(".row[data-id]:not([aria-setsize='-1'])"), 60)
    print(f"Compressed script before the first screen: {browser.script(SCRIPT_BYTES):,} bytes")
    result = browser.script(SCROLLING)
    report(f"Jump in {result['total']:,} conversations", result["jumps"])
    report(f"Frame while scrolling, {result['blank']} of 600 not filled", result["frames"])


def measure_screens(site, stack, dovecot, node):
    port = site.base + WEB_PORT
    start_roundcube(stack, site.outside / "roundcube", port, imap_host=dovecot)
    server = site.address(node, "https")
    browser = stack.enter_context(Browser(site.outside, site.base + DRIVER_PORT, hosts=["localhost"], trusted=server))
    browser.devtools("Network.enable")
    browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=STOPWATCH)
    ours = f"https://localhost:{server[1]}/"
    # Each logs in at a page that does not list mail.
    pages = {
        "Everpost, conversations": (ours, "account"),
        "Roundcube, plain list": (f"http://127.0.0.1:{port}/", "?_task=settings"),
    }
    for url, login in pages.values():
        browser.open(url + login)
        browser.type("#rcmloginuser, [autocomplete~=username]", site.user(1))
        browser.type("[type=password]", PASSWORD + ENTER)
        browser.wait("the login", lambda: browser.texts("[type=password]"), [])
    browser.open(ours)
    browser.click("#welcome [type=button]")
    browser.wait("the end of the first login's question", lambda: browser.texts("#welcome"), [])
    for cache in "empty", "filled":
        browser.devtools("Network.setCacheDisabled", cacheDisabled=cache == "empty")
        rounds = [[screen_time(browser, url) for url, _ in pages.values()] for _ in range(ROUNDS + 1)]
        for title, times in zip(pages, zip(*rounds, strict=True), strict=True):
            report(f"Cache {cache}: {title}", times)
    measure_scrolling(browser, ours)


pytestmark = pytest.mark.site(users=1, outside=True)


def test_the_first_page(site, count=PARAMS.messages):
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
        dovecot = start_dovecot(stack, site.outside / "dovecot", site.base + WEB_PORT + 2)
        list(pool.map(lambda address: fill(site, address, count), (dovecot, site.node(1)["imap"])))
        wait_for("the full-text indexes", lambda: all(is_indexed(site, node) for node in (1, 2, 3)), 3600, 2)
        measure_screens(site, stack, dovecot, 2)
        before = memory(site.node(3)["pid"], "VmRSS")
        measure_requests(site, 3)
        print(f"Memory of that node: {before:.0f} MiB before, {memory(site.node(3)['pid'], 'VmRSS'):.0f} MiB after")
