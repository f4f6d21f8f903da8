"""A benchmark: the time of every page of the console and of self-service, with 100 accounts and then with many."""

import statistics
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from administration.tenant_site import Customer, TenantSite
from console.crawl import crawl
from harness.parameters import Parameters
from harness.webadmin import console
from testsite import PASSWORD

GIB = 2**30
FEW = 100
PARAMS = Parameters(accounts=50_000, nodes=3)


def milliseconds(web, path):
    begin = time.monotonic()
    web.get(path).expect()
    return (time.monotonic() - begin) * 1000


def add_accounts(site, customer, numbers):
    def add(number):
        address = customer.at(f"u{number}")
        site.root("import_account", address=address, quota_bytes=GIB)
        if number % 10 == 0:
            site.root("set_alias", address=customer.at(f"alias{number}"), targets=[address])

    with ThreadPoolExecutor(32) as pool:
        list(pool.map(add, numbers))


pytestmark = pytest.mark.site(kind=TenantSite, nodes=PARAMS.nodes, users=1)


def test_benchmark(site, count=PARAMS.accounts):
    site.prepare()
    customer = Customer(site, "acme", "acme")
    add_accounts(site, customer, range(FEW))
    user = site.web_client("https")
    user.log_in(customer.ann, PASSWORD, "/account").expect()
    clients = {"owner": console(site, "anna"), "tenant": console(site, "boris", tenant="acme"), "user": user}
    searches = ["/accounts?query=99%40", "/aliases?query=90%40", "/audit?text=nothing", f"/trace?to={customer.ann}"]
    pages = [
        (who, page.path)
        for who, web in clients.items()
        for page in (crawl(web, "/account") if web is user else crawl(web, "/", *searches))
    ]

    def measure():
        return {(who, path): [milliseconds(clients[who], path) for _ in range(5)] for who, path in pages}

    few = measure()
    add_accounts(site, customer, range(FEW, count))
    many = measure()
    assert site.root("usage", tenant="acme")["rows"][0]["accounts"] >= count
    print(f"        {len(pages)} pages, the slowest first. In ms: the median with {FEW}; median and worst with {count}")
    for page in sorted(pages, key=lambda page: -max(many[page])):
        before, after = statistics.median(few[page]), statistics.median(many[page])
        print(f"        {before:5.0f} {after:5.0f} {max(many[page]):5.0f} {after / before:5.1f}x", *page)
