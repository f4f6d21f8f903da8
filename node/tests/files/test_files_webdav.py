"""Files by WebDAV on three nodes: litmus, the requests of Windows and macOS, ranges, locks and bad input."""

import random
import re
import socket
import unicodedata
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.filesclient import FilesClient
from harness.jmapclient import basic, equal
from harness.waiting import wait_for
from testsite import PASSWORD, need, run_program

NAMES = [
    "~$Budget 2031.xlsx",
    ".~lock.plan.odt#",
    "._photo.jpg",
    ".DS_Store",
    "Icon\r",
    "50% + 1 (copy) #2; a=b & c's [x] {y}.txt",
    "%2e%2e%2f",
    'what? <a> "b" c:d|e*\\f',
    " trailing dot. ",
    "Screenshot at 9.41.07\u202fAM.png",
    "Тайлан 報告 🎉.pdf",
    "a~conflict-0000000000000001-1",
    "я" * 255,
]
pytestmark = [pytest.mark.site(outside=True), pytest.mark.usefixtures("empty_dns")]


def test_litmus_passes(site):
    tests = "TESTS=basic copymove props locks"
    command = ["env", tests, need("litmus"), "-k", FilesClient(site, 4).url, site.user(4), PASSWORD]
    output = run_program(*command, cwd=site.dir, timeout=600).decode(errors="replace")
    summaries = re.findall(r"summary for `(\w+)': of (\d+) tests run: \2 passed", output)
    assert len(summaries) == 4 and "SKIPPED" not in output, output
    print(f"        {dict(summaries)}; warnings: {re.findall('WARNING: (.*)', output)}")


def test_names_of_windows_and_macos_work(site):
    user = FilesClient(site, 1)
    items = {f"names/{name}": name.encode() for name in NAMES}
    user.create({"names/": None, **items})
    equal(user.on(2).tree("names/"), items)
    decomposed = unicodedata.normalize("NFD", "Büro/")
    user.create({decomposed: None, decomposed + "a": b"from macOS"})
    equal(user.tree("Büro/"), {"Büro/a": b"from macOS"})
    equal(user.tree(decomposed), {decomposed + "a": b"from macOS"})
    equal(user.dav.members("/dav/files/"), [user.root])


def test_a_copy_keeps_its_time_and_its_lock_holds_on_every_node(site):
    user, time = FilesClient(site, 1), "Tue, 02 Mar 2021 10:20:30 GMT"
    for path in "/", user.root:
        assert "2" in user.dav.request("OPTIONS", path, authorization=None).expect(200).headers["DAV"].split(", ")
    user.request("PUT", "copied", b"").expect(201)
    token = user.lock("copied", timeout="Second-3600").expect(200).headers["Lock-Token"]
    user.on(2).request("PUT", "copied", b"other").expect(423)
    user.on(3).request("PUT", "copied", iter([b"con", b"tent"]), x_expected_entity_length=7, IF=f"({token})").expect(
        204
    )
    user.on(2).request("UNLOCK", "copied", lock_token=token).expect(204)
    change = f'<Win32LastModifiedTime xmlns="urn:schemas-microsoft-com:">{time}</Win32LastModifiedTime>'
    user.dav.proppatch(user.root + "copied", change).expect(207)
    response = user.request("GET", "copied")
    equal((response.body, response.headers["Last-Modified"]), (b"content", time))
    user.lock("copied", timeout="Second-1").expect(200)
    wait_for("the lock to expire", lambda: user.request("DELETE", "copied").status == 204, 30, 0.5)


def test_one_of_racing_clients_wins(site):
    user = FilesClient(site, 1)

    def race(request):
        with ThreadPoolExecutor(6) as pool:
            return sorted(pool.map(lambda n: request(user.on(n % 3 + 1), str(n)).status, range(6)))

    equal(race(lambda client, n: client.request("PUT", "race", f"new {n}", if_none_match="*")), [201] + [412] * 5)
    etag = user.request("HEAD", "race").headers["ETag"]
    equal(race(lambda client, n: client.request("PUT", "race", n, if_match=etag)), [204] + [412] * 5)
    equal(race(lambda client, n: client.move("race", f"race{n}")), [201] + [404] * 5)
    equal(race(lambda client, _: client.lock("race")), [201] + [423] * 5)


def test_ranges_are_served(site):
    user, content, border = FilesClient(site, 1), random.Random(1).randbytes(11 << 20), 10 << 20
    etag = user.request("PUT", "large", content).expect(201).headers["ETag"]
    for wanted, part in (f"{border - 2}-{border + 1}", content[border - 2 : border + 2]), ("-5", content[-5:]):
        equal(user.on(2).request("GET", "large", range=f"bytes={wanted}", if_range=etag).expect(206).body, part)
    assert user.request("GET", "large", range="bytes=0-1", if_range='"older"').expect(200).body == content
    user.request("GET", "large", range=f"bytes={len(content)}-").expect(416)
    user.request("GET", "large", if_none_match=etag).expect(304)
    equal(user.request("HEAD", "large").headers["Content-Length"], str(len(content)))


def test_active_content_is_only_an_attachment(site):
    user = FilesClient(site, 1)
    for name, kind in ("a.html", "text/html"), ("a.svg", "image/svg+xml"), ("a.js", "text/javascript"):
        user.request("PUT", name, "<script>alert(1)</script>", content_type=kind).expect(201)
        fields = user.request("GET", name).headers
        equal((fields["Content-Type"], fields["X-Content-Type-Options"]), ("application/octet-stream", "nosniff"))
        assert fields["Content-Disposition"].startswith("attachment") and "sandbox" in fields["Content-Security-Policy"]


def test_bad_input_is_refused_and_changes_nothing(site):
    user = FilesClient(site, 2)
    user.create({"kept": b"old"})
    for raw in "../x", "%2e%2e/x", "a%2Fb", "a%00", f"../{site.user(1)}/x":
        assert '".."' in user.dav.request("PUT", user.root + raw, "x").expect(400).text
        user.request("MOVE", "kept", destination=user.url + raw).expect(400)
    for path, status in ("%ff", 400), ("a" * 256, 400), ("a/" * 5000, 400), ("missing/a", 409), ("kept/a", 409):
        user.dav.request("PUT", user.root + path, "x").expect(status)
    user.request("PUT", "kept", "x", content_range="bytes 0-0/3").expect(400)
    user.request("PUT", "kept", iter([b"x"]), x_expected_entity_length=2).expect(400)
    assert "2 GiB" in user.request("PUT", "kept", content_length=(2 << 30) + 1, expect="100-continue").expect(413).text
    user.request("DELETE", "").expect(403)
    user.request("GET", "kept", authorization=None).expect(401)
    FilesClient(site, 3).dav.get(user.root + "kept").expect(404)
    site.everpost("account", "quota", site.user(2), "1M")
    for body in bytes(3 << 20), iter([bytes(3 << 20)]):
        equal(user.request("PUT", "kept", body).expect(507).condition(), "d:quota-not-exceeded")
    head = f"PUT {user.root}kept HTTP/1.1\r\nHost: localhost\r\nAuthorization: {basic(site.user(2), PASSWORD)}\r\n"
    for rest in "Content-Length: 9\r\n\r\npart", "Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\n":
        with user.dav.tls.wrap_socket(
            socket.create_connection(site.address(1, "https")), server_hostname="localhost"
        ) as connection:
            connection.sendall((head + rest).encode())
            connection.shutdown(socket.SHUT_WR)
            while connection.recv(4096):
                pass
    equal(user.tree(), {"kept": b"old"})


def test_the_switch_hides_files_and_keeps_them(site):
    user = FilesClient(site, 3)
    user.create({"kept": b"1"})
    site.everpost("setting", "set", "files.enabled", "off")
    assert "files.enabled" in user.request("GET", "kept").expect(403).text
    site.everpost("setting", "set", "files.enabled", "on")
    site.everpost("setting", "set", "dav.enabled", "off")
    equal(user.read("kept"), b"1")
