"""Every page of the console and of self-service passes axe-core, and fits its window, in each language and theme.

Needs chromium, chromium-driver and `npm install --prefix target/clients axe-core`.
"""

import contextlib
import re
from pathlib import Path

from console_browser import Console
from crawl import crawl
from tenant_site import ROLES, Customer, TenantSite
from testsite import PASSWORD, Run
from webadmin import add_administrator, console
from webclient import WebClient

ROOT = Path(__file__).resolve().parents[3]
AXE = ROOT / "target/clients/node_modules/axe-core/axe.min.js"
LOOKS = [("en", "light", 1280), ("mn", "dark", 320), ("ru", "dark", 768)]
AUDIT = """
return axe.run({resultTypes: ['violations']}).then(({violations}) => [
    ...violations.map(it => `${it.id}: ${it.nodes[0].html.slice(0, 160)}`),
    ...(document.documentElement.scrollWidth > document.documentElement.clientWidth ? ['wider than the window'] : []),
])"""


def violations(browser):
    return browser.script(AXE.read_text() + ";" + AUDIT)


def find_pages(site, customer):
    """The paths for each client."""
    owner = console(site, "anna")
    user = WebClient(site.address(1, "https")[1])
    user.log_in(customer.ann, PASSWORD, "/account").expect()
    # These are reached by a form.
    starts = ["/", f"/trace?to={customer.ann}", f"/jobs/show?id={customer.job}"]
    starts += [f"/setup/{step}?domain={customer.domain}" for step in ("dns", "accounts", "test")]
    return [
        (WebClient(owner.port), ["/login", add_administrator(site, "invited")]),
        (WebClient(user.port), ["/account/login"]),
        (owner, [page.path for page in crawl(owner, *starts)] + ["/nothing"]),
        (user, [page.path for page in crawl(user, "/account")]),
    ]


def roles_have_no_dead_links(site, customer):
    for role in ROLES:
        for prefix, tenant in ("cluster", None), ("tenant", customer.tenant):
            assert len(list(crawl(console(site, f"{prefix}-{role}", role, tenant), "/"))) > 5


def the_audit_finds_faults(browser):
    browser.visit(1, "/login")
    browser.script("document.querySelector('main').append(new Image(9, 9)); document.body.style.width = '200vw'")
    assert {it.split(":")[0] for it in violations(browser)} >= {"image-alt", "wider than the window"}


def audit(browser, pages, language, theme, width):
    browser.resize(width, 1000)
    found = []
    for web, paths in pages:
        browser.visit(1, "/login")
        browser.call("DELETE", "/cookie")
        for name, value in {**web.cookies, "language": language, "theme": theme}.items():
            browser.call("POST", "/cookie", cookie={"name": name, "value": value, "secure": True})
        for path in paths:
            browser.open(f"https://localhost:{web.port}{path}")
            assert browser.script("return location.pathname") == path.split("?")[0], path
            assert browser.texts(f"html[lang={language}][data-theme={theme}]"), path
            browser.capture(language + re.sub(r"\W", "-", path)[:50])
            browser.script("document.querySelectorAll('main details').forEach(it => it.open = true)")
            found += [f"{path}: {violation}" for violation in violations(browser)]
    log = browser.call("POST", "/se/log", type="browser")
    found += [entry["message"] for entry in log if entry["source"] in ("javascript", "security")]
    assert not found, "\n".join(found)
    print(f"        {sum(len(paths) for _, paths in pages)} pages")


def main():
    run = Run(__doc__)
    run.parser.add_argument("--screenshots", type=Path, help="a folder for pictures of the pages")
    args = run.parse()
    with run.site(TenantSite, nodes=1, users=2) as site, contextlib.ExitStack() as programs:
        if site:
            site.prepare()
            customer = Customer(site, "acme", "acme")
            run.case("no role is offered a link that fails", roles_have_no_dead_links, site, customer)
            pages = find_pages(site, customer)
            browser = Console(site, args.screenshots)
            programs.callback(browser.stop)
            run.case("the audit finds planted faults", the_audit_finds_faults, browser)
            for look in LOOKS:
                run.case("{}, {}, {} px".format(*look), audit, browser, pages, *look)
    run.finish()


if __name__ == "__main__":
    main()
