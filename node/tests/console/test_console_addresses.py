"""The console's forms for domains, accounts, aliases, lists and spreadsheets, checked against the command line."""

import io
import zipfile
from pathlib import Path

import pytest
from administration.imported_accounts import logs_in
from harness.webadmin import console
from testsite import DOMAIN

from console.pages import upload

# Written by openpyxl: a sheet of notes, then one with a title, Russian headings and a number for a password.
WORKBOOK = Path(__file__).with_name("accounts.xlsx")


def listed(site, kind, name):
    return next((row for row in site.json(kind, "list") if row["address"] == f"{name}@{DOMAIN}"), None)


def workbook_with(rows):
    """The workbook with more XML after the last row of accounts."""
    output = io.BytesIO()
    with zipfile.ZipFile(WORKBOOK) as source, zipfile.ZipFile(output, "w", zipfile.ZIP_DEFLATED) as target:
        for name in source.namelist():
            more = rows.encode() if name.endswith("sheet2.xml") else b""
            target.writestr(name, source.read(name).replace(b"</sheetData>", more + b"</sheetData>"))
    return output.getvalue()


pytestmark = pytest.mark.site(
    nodes=1, users=2, outside=True, variables={"EVERPOST_LISTEN__DNS": lambda site: f"127.0.0.1:{site.base + 1053}"}
)


@pytest.fixture(scope="module")
def web(site):
    return console(site, "owner")


def test_domains(site, web):
    web.get("/domains")
    assert 'value="no domain"' in web.submit("/domains/add", domain="no domain").expect(400).html
    web.submit("/domains/add", domain="Почта.test").expect(200, "v=spf1")
    web.follow("/domains/dkim")
    web.submit("/domains/dkim").expect(200, "Waiting for DNS")
    web.follow("/domains/delegation")
    web.submit("/domains/delegation").expect(200, site.json("domain", "ds", "почта.test")["ds"])
    web.submit("/domains/records/add", name="www", type="A", value="192.0.2.7").expect(200, "192.0.2.7")
    assert "192.0.2.7" not in web.submit("/domains/records/remove").expect().text
    web.follow("/domains/settings")
    web.submit("/domains/settings", catch_all=site.user(1)).expect(200, "Saved")
    assert site.user(1) in site.ask(1, "domain", "list")
    web.submit("/domains/remove").expect(200, "Removed")
    assert [row["domain"] for row in site.json("domain", "list")] == [DOMAIN]


def test_accounts(site, web):
    web.get("/accounts/add")
    web.submit("/accounts/add", address="Anna", password="first one", quota="5").expect(400, "Enter a size")
    web.submit("/accounts/add", address="anna", password="first one", quota="5 ГБ").expect(200, "/ 5 GB")
    web.submit("/accounts/password", password="second one").expect(200, "Saved")
    assert logs_in(site, 1, "anna", "second one")
    site.ask(1, "account", "quota", f"anna@{DOMAIN}", "1234567891")
    web.submit("/accounts/quota", quota="1 GB").expect(409, "Someone else")
    web.submit("/accounts/quota").expect(200, "Saved")
    assert listed(site, "account", "anna")["quota_bytes"] == 1234567891
    web.submit("/accounts/test").expect(200, "was delivered")
    assert site.json("test-message", f"anna@{DOMAIN}")["delivered"]
    assert listed(site, "account", "anna")["messages"] == 2
    web.submit("/accounts/forwarding", to=f"User One <{site.user(1)}>").expect()
    assert listed(site, "account", "anna")["forwarding"] == {"to": [site.user(1)], "keep_copy": True}
    web.submit("/accounts/forwarding", to="").expect()
    assert not listed(site, "account", "anna")["forwarding"]
    web.follow("/accounts/access")
    web.submit("/accounts/send-as", send_as=site.user(2)).expect(200, site.user(2))
    assert site.user(2) not in web.submit("/accounts/send-as", send_as="").expect().text
    web.submit("/accounts/access", disabled="on").expect()
    assert not logs_in(site, 1, "anna", "second one")
    assert site.user(1) not in web.get("/accounts?query=ANN").expect(200, "anna@").text


def test_aliases_and_lists(site, web):
    one, two = site.user(1), site.user(2)
    web.get("/aliases")
    web.submit("/aliases/add", address=f"info@{DOMAIN}", targets=one).expect(200, "Added")
    web.submit("/aliases/add", address=f"Info@{DOMAIN}", targets=two).expect(400, "This alias exists")
    web.follow("/aliases/show?address=info")
    web.submit("/aliases/show", targets=f"{one};\r\n{two}").expect()
    assert listed(site, "alias", "info")["targets"] == [one, two]
    web.submit("/aliases/remove").expect()
    web.get("/lists")
    web.submit("/lists/add", address=f"all@{DOMAIN}", owner=one, members=one).expect(200, "Added")
    web.follow("/lists/show")
    web.submit("/lists/show", members=two, posting="anyone").expect()
    assert [listed(site, "list", "all")[key] for key in ("members", "posting")] == [[two], "anyone"]
    web.submit("/lists/remove").expect()
    assert not listed(site, "alias", "info") and not listed(site, "list", "all")


def test_spreadsheets(site, web):
    added = site.json("account", "import", WORKBOOK, "--domain", DOMAIN, "--dry-run")["added"]
    assert [row["quota_bytes"] for row in added] == [1_500_000_000, None]
    upload(web, WORKBOOK.read_bytes()).expect(200, f"olga@{DOMAIN}")
    assert not listed(site, "account", "olga")
    web.submit("/accounts/import/run").expect()
    assert logs_in(site, 1, "olga", "20481024")
    text = "Логин;Квота\r\n" + "".join(f"staff{number:02};2,5 ГБ\r\n" for number in range(60))
    upload(web, text.encode("cp1251"), encoding="windows-1251").expect(200, "2500 MB")
    while web.page.path != "/accounts":
        web.submit("/accounts/import/run").expect()
    assert "staff59@" not in web.page.text
    web.follow("/accounts?after=").expect(200, "staff59@")


def test_bad_spreadsheets(web):
    page = upload(web, b"address\nnew\nNew\nx@other.test\n").expect(200, "also on line 2").expect(200, "not local")
    assert "/accounts/import/run" not in dict(page.forms)
    upload(web, b"").expect(400, "not empty")
    upload(web, b"address\n" + b"a\n" * 10_000).expect(400, "more than 10000 lines")
    upload(web, WORKBOOK.read_bytes()[:999]).expect(400, "not an Excel workbook")
    upload(web, workbook_with(" " * 40_000_000)).expect(400, "too large")
    upload(web, workbook_with('<row r="1048576"><c r="XFD1048576"><v>1</v></c></row>')).expect(200, "1048576")
    error = '<row r="9"><c r="B9"><v>1</v></c><c r="C9" t="e"><v>#REF!</v></c></row>'
    upload(web, workbook_with(error)).expect(200, "formula's error")


def test_roles(site, web):
    site.ask(1, "tenant", "add", "acme")
    page = console(site, "customer", tenant="acme").get("/").expect(200, "Get started")
    assert DOMAIN not in page.text and "/nodes" not in page.links
    assert "/nodes" in web.get("/").links
    page = console(site, "reader", "read-only").get(f"/accounts/show?address={site.user(1)}").expect()
    assert 'type="submit"' not in page.html
    assert 'type="submit"' in web.get(page.path).html
