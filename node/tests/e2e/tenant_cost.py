"""A benchmark: the time of account search, usage, quota checks and their pages for one large tenant."""

import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from tenant_site import TenantSite
from testsite import Run
from webadmin import console

GIB = 2**30
PAGES = ["/", "/domains", "/accounts", "/accounts/show?address=u1@large.test", "/tenants/show?tenant=large", "/usage"]


def measure(name, request):
    times = []
    for number in range(7):
        begin = time.monotonic()
        request(number)
        times.append((time.monotonic() - begin) * 1000)
    print(f"        {name:40} first {times[0]:5.0f} ms, median {statistics.median(times):5.0f} ms", flush=True)


def benchmark(site, count):
    site.prepare()
    root = site.root
    root("add_tenant", name="large", quota={"default_account_bytes": GIB})
    root("add_domain", domain="large.test")
    root("set_domain_tenant", "large.test", tenant="large")
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda number: root("import_account", address=f"u{number}@large.test"), range(count)))
    measure("usage", lambda _: root("usage"))
    root("set_tenant_quota", "large", accounts=count + 7, storage_bytes=(count + 7) * GIB)
    total = root("usage", tenant="large")["rows"][0]
    assert (total["accounts"], total["allocated_bytes"]) == (count, count * GIB), total
    measure("search", lambda number: root("search_accounts", query=f"{number}@"))
    measure(
        "new account under both quotas", lambda n: root("import_account", address=f"n{n}@large.test", quota_bytes=GIB)
    )
    measure(
        "refused by the storage quota", lambda _: root("set_quota", "u1@large.test", quota_bytes=GIB + 1, expect=409)
    )
    browser = console(site, "large", tenant="large")
    for path in PAGES:
        measure(path, lambda _, path=path: browser.get(path).expect())


def main():
    run = Run(__doc__)
    run.parser.add_argument("--accounts", type=int, default=50_000)
    run.parse()
    with run.site(TenantSite, nodes=1, users=1) as site:
        if site:
            run.case(f"{run.args.accounts} accounts", benchmark, site, run.args.accounts)
    run.finish()


if __name__ == "__main__":
    main()
