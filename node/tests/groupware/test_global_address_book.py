"""The global address book through CardDAV on three nodes: who is in it, who sees it, and its sync tokens."""

import re

import pytest
from harness.davclient import DavClient, card
from harness.jmapclient import Server, User, equal
from harness.waiting import wait_for
from testsite import PASSWORD


def new_domain(server, domain, tenant=None):
    """Returns the client of its first account."""
    server.admin("domain", "add", domain)
    if tenant:
        server.admin("tenant", "assign", domain, tenant)
    server.admin("account", "add", f"ann@{domain}", "--password", PASSWORD)
    return DavClient(server.site, f"ann@{domain}")


def book(client):
    return client.address_books + "global/"


def values(client, name="EMAIL"):
    return sorted(re.findall(rf"^{name}\b.*?:(.*?)\r?$", "".join(client.objects(book(client)).values()), re.MULTILINE))


pytestmark = pytest.mark.site(nodes=3, users=1)


@pytest.fixture
def server(site):
    return Server(site)


def test_only_the_domains_of_one_tenant_see_each_other(server):
    for tenant in "acme", "acme/sales", "acme2":
        server.admin("tenant", "add", tenant)
    tenants = ["acme", "acme", "acme/sales", "acme2", None, None]
    one, two, *others = (new_domain(server, f"d{n}.example", tenant) for n, tenant in enumerate(tenants))
    for client in one, two:
        equal(values(client), [one.address, two.address])
    for client in others:
        equal(values(client), [client.address])
        assert client.propfind(book(one), "d:getetag", depth=1).status in (403, 404)
    server.admin("setting", "set", "global_address_book.exclude_domains", "d4.example, D1.example")
    equal(two.members(two.address_books), [two.address_book])
    equal(values(one), [one.address])
    server.admin("setting", "set", "global_address_book.exclude_domains", "d4.example")
    equal(values(two), [one.address, two.address])
    server.admin("tenant", "assign", "d1.example", "acme2")
    equal(values(two), [two.address, others[1].address])
    equal(values(one), [one.address])


def test_it_follows_the_directory_equally_on_every_node(server):
    ann = new_domain(server, "sync.example")
    known, token = ann.sync(book(ann))

    def follow(*names):
        nonlocal known, token
        for node in 1, 2, 3:
            wait_for(f"{names} on node {node}", lambda node=node: values(ann.on(node), "FN") == list(names))
        changes, token = ann.on(2).sync(book(ann), token)
        if changes is None:
            known, (changes, token) = {}, ann.on(2).sync(book(ann))
        known = {path: etag for path, etag in (known | changes).items() if etag}
        for node in 1, 3:
            equal(ann.on(node).sync(book(ann)), (known, token))
            equal(ann.on(node).sync(book(ann), token), ({}, token))

    server.admin("account", "add", "bob@sync.example", "--password", PASSWORD)
    for name, posting in ("all", "domains"), ("board", "members"):
        server.admin("list", "add", f"{name}@sync.example", "--owner", ann.address, "--post", posting, ann.address)
    follow("all@sync.example", ann.address, "bob@sync.example")
    bob = User(server, "bob@sync.example")
    [identity] = bob.call("Identity/get")["list"]
    bob.call("Identity/set", update={identity["id"]: {"name": "Дорж, Бат"}})
    follow("all@sync.example", ann.address, "Дорж\\, Бат")
    server.admin("account", "disable", bob.address)
    follow("all@sync.example", ann.address)
    new_domain(server, "unrelated.example")
    equal(ann.sync(book(ann), token), ({}, token))


def test_it_is_read_only_and_can_be_switched_off(server):
    ann = new_domain(server, "switch.example")
    [path] = ann.members(book(ann))
    ann.put(book(ann) + "new.vcf", card("new")).expect(403)
    ann.delete(path).expect(403)
    ann.delete(book(ann)).expect(403)
    for value, status in ("off", 404), ("on", 200):
        server.admin("setting", "set", "global_address_book.enabled", value)
        ann.get(path).expect(status)


def test_a_hidden_account_is_left_out_and_still_sees_the_others(server):
    ann = new_domain(server, "hidden.example")
    server.admin("account", "add", "bob@hidden.example", "--shared")
    server.admin("account", "set", ann.address, "--hidden")
    server.admin("account", "set", ann.address, "--name", "Ann")
    equal(values(ann), ["bob@hidden.example"])
    server.admin("account", "set", ann.address, "--listed")
    equal(values(ann), sorted([ann.address, "bob@hidden.example"]))
