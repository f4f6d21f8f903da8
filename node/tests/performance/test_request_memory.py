"""Many users make large requests at once: all finish, and the node's peak memory stays under 400 MB."""

import base64
import json
import quopri
import random
import re
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import pytest
import timing
from harness.davclient import DavClient, card, event, prop
from harness.jmapclient import Server, User, equal, message
from harness.parameters import Parameters
from harness.site import running_site
from harness.waiting import wait_for
from jmap.jmap_outbox import identity
from testsite import memory, ok

MB = 1_000_000
PEAK_MB = 400
CONTENT = ["blobId", "size", "subject", "replyTo", "htmlBody", "textBody", "attachments", "bodyValues"]
PARAMS = Parameters(
    users=20,
    scale=1.0,  # a factor for the sizes of the messages
    nodes=1,  # the first serves the clients, and is measured
)


class Office:
    """One node, and users who are logged in to the webmail."""

    def __init__(self, site, args):
        self.site, self.server, self.scale = site, Server(site), args.scale
        self.users = [self.server.user().browser() for _ in range(args.users)]
        self.pid = site.node(1)["pid"]

    def size(self, megabytes):
        return int(megabytes * MB * self.scale)

    def deliver(self, raw):
        with self.site.smtp(1) as client:
            client.sock.settimeout(600)
            client.sendmail("sender@example.net", [user.address for user in self.users], raw)

    def at_once(self, work, count=None):
        """Runs `work` for each user, and checks the peak of the resident set."""
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")
        before = memory(self.pid, "VmRSS") * 2**20 / MB
        with ThreadPoolExecutor(len(self.users)) as pool:
            results = list(pool.map(work, self.users[:count]))
        peak = memory(self.pid, "VmHWM") * 2**20 / MB
        print(f"        {len(results)} x {work.__name__}: {before:.0f} MB before, peak {peak:.0f} MB", flush=True)
        assert peak < PEAK_MB, f"the node took {peak:.0f} MB"
        return results

    def shrink_budget(self):
        config = self.site.config(1)
        config.write_text("request_memory_mib = 1\n" + config.read_text())
        self.site.kill(1)
        self.site.restart(1)
        equal(self.metric("limit_bytes"), 2**20)

    def metric(self, name):
        with urllib.request.urlopen(f"http://{self.site.node(1)['metrics']}/metrics", timeout=60) as page:
            return int(re.search(rf"^everpost_request_memory_{name} (\d+)", page.read().decode(), re.M)[1])


def retried(send):
    """Repeats a request for which the node has no memory, as the webmail does."""
    deadline = time.monotonic() + 900
    while (response := send()).status == 503 and time.monotonic() < deadline:
        time.sleep(int(response.headers["Retry-After"]))
    return response


def request(user, *calls):
    calls = [[method, {"accountId": user.account_id, **arguments}, "0"] for method, arguments in calls]
    return {"using": list(user.session["capabilities"]), "methodCalls": calls}


def call(user, method, **arguments):
    response = retried(lambda: user.post(request(user, (method, arguments))))
    name, result, _ = response.expect(200).json()["methodResponses"][0]
    equal(name, method, result)
    return result


def create(user, kind, properties, **arguments):
    result = call(user, f"{kind}/set", create={"new": properties}, **arguments)
    assert result["created"], result
    return result["created"]["new"]["id"]


def newest(user):
    order = [{"property": "receivedAt", "isAscending": False}]
    return call(user, "Email/query", filter={"inMailbox": user.mailbox("inbox")}, sort=order)["ids"][0]


def read(user, email_id, **arguments):
    return call(user, "Email/get", ids=[email_id], properties=CONTENT, fetchAllBodyValues=True, **arguments)["list"][0]


def with_attachment(content, kind="application/pdf"):
    part = f"Content-Type: {kind}\nContent-Disposition: attachment\nContent-Transfer-Encoding: base64\n\n"
    body = f"--b\n\nSee the file.\n--b\n{part}{base64.encodebytes(content).decode()}--b--"
    return message(body=body, headers={"Content-Type": "multipart/mixed; boundary=b"})


def file_for(message_bytes):
    return b"%PDF-1.4\n" + random.Random(message_bytes).randbytes(message_bytes * 57 // 78)


def table(size):
    row = "<tr>" + '<td class="n">1,234.56</td>' * 8 + "</tr>\n"
    return f"<table>\n{row * (size // len(row))}</table><p>The end</p>"


def prose(size):
    paragraph = "<p>" + "Some words of a long report.\n" * 30 + "</p>\n"
    return f"{paragraph * (size // len(paragraph))}<p>The end</p>"


@pytest.fixture
def office():
    with running_site(nodes=PARAMS.nodes, users=1) as site:
        yield Office(site, PARAMS)


def test_rules_content_is_the_same_across_pieces(office):
    user, piece = office.users[0], 256 << 10

    def attach(blob, kind):
        parts = [{"blobId": blob, "type": kind}]
        email_id = create(user, "Email", {"mailboxIds": {user.mailbox("drafts"): True}, "attachments": parts})
        (part,) = read(user, email_id)["attachments"]
        return part["type"], user.download(part["blobId"]).body

    lines = b"Subject: s\r\n\r\n" + (b"y" * 98 + b"\r\n") * 3000
    for before, after, kind in [
        (b"x" * 998 + b"\r", b"\n", "message/rfc822"),
        (b"x" * 500, b"x" * 498 + b"\r\n", "message/rfc822"),
        (b"x" * 500, b"x" * 499 + b"\r\n", "application/octet-stream"),
        (b"x\r", b"x\r\n", "application/octet-stream"),
    ]:
        file = lines[: piece - len(before) - 2] + b"\r\n" + before + after
        assert attach(user.upload(file), "message/rfc822") == (kind, file), (before[-3:], len(after))
    text = ("Grüße = " * 20 + "end\n").encode() * 8000
    fields = {"Content-Type": "application/octet-stream", "Content-Transfer-Encoding": "quoted-printable"}
    stored = user.append(message(body=quopri.encodestring(text).decode(), headers=fields))
    assert attach(f"{stored}-0", "application/octet-stream")[1] == text.replace(b"\n", b"\r\n")


def opening_html(office, make, megabytes, count=None):
    office.deliver(message(body=make(office.size(megabytes)), headers={"Content-Type": "text/html"}))

    def show(user):
        (part,) = read(user, newest(user), maxBodyValueBytes=2**20)["htmlBody"]
        page = retried(lambda: user.http("GET", f"/jmap/html/{user.account_id}/{part['blobId']}")).expect(200)
        assert (b"<p>The end</p>" if megabytes < 4 else b"The end") in page.body[-100:]

    def reply(user):
        (text,) = read(user, newest(user))["bodyValues"].values()
        quoted = retried(lambda: user.http("POST", "/jmap/sanitize", text["value"].encode())).expect(200)
        assert "The end" in quoted.json()["html"][-100:]

    office.at_once(show, count)
    office.at_once(reply, count)


def test_rules_reads_end_and_writes_finish_when_a_client_leaves(office):
    user = office.users[0]
    reads = [("Email/parse", {"blobIds": [user.append(with_attachment(file_for(20 * MB)))]})] * 60

    def write(name):
        return "Mailbox/set", {"create": {"new": {"name": name}}}

    for calls in [*reads, write("never")], [write("first"), *reads, write("last")]:
        connection = start(user, "/jmap/api", json.dumps(request(user, *calls)).encode())
        wait_for("the start of the work", lambda: office.metric("reserved_bytes") > MB)
        connection.close()
        wait_for("the end of the work", lambda: office.metric("reserved_bytes") == 0, 600)
    names = {mailbox["name"] for mailbox in call(user, "Mailbox/get")["list"]}
    equal(names & {"never", "first", "last"}, {"first", "last"})


def test_rules_slow_clients_hold_up_nobody(office):
    office.shrink_budget()
    slow, other = (user.on(1) for user in office.users[:2])
    html = prose(12 * MB).encode()

    def is_served():
        return b"The end" in other.http("POST", "/jmap/sanitize", html).expect(200).body

    unread = start(slow, "/jmap/sanitize", html)
    assert is_served()
    assert b"The end" in unread.getresponse().read()
    stalled = [start(slow, "/jmap/sanitize", html[:600_000], len(html)) for _ in range(14)]
    wait_for("a queue", lambda: office.metric("waiting") > 5)
    assert slow.mailbox("inbox") and is_served()
    assert office.metric("waiting") > 0, "the other user has waited for the whole queue"
    wait_for("a refusal and an eviction", lambda: office.metric("refused_total") and office.metric("evicted_total"))
    with ThreadPoolExecutor(len(stalled)) as pool:
        response = next(as_completed([pool.submit(it.getresponse) for it in stalled])).result()
        equal((response.status, json.load(response)["type"]), (503, "urn:everpost:error:busy"))
        assert response.headers["Retry-After"]
    for connection in stalled:
        connection.close()
    wait_for("the release of all memory", lambda: office.metric("reserved_bytes") == 0)


def test_rules_a_draft_that_gets_no_memory_is_refused_or_leaves_with_its_client(office):
    office.shrink_budget()
    user = office.users[0].on(1)
    parts = [{"blobId": user.upload(file_for(2 * MB)), "type": "application/pdf"}]
    draft = {"mailboxIds": {user.mailbox("drafts"): True}, "attachments": parts}
    save = json.dumps(request(user, ("Email/set", {"create": {"new": draft}}))).encode()
    patient = User(office.server, user.address)
    page = patient.append(message(body=prose(12 * MB), headers={"Content-Type": "text/html"}))
    # Each of these holds the whole budget until it counts as slow, since nobody reads its response.
    stalled = [patient.connect() for _ in range(12)]
    for connection in stalled:
        connection.request("GET", f"/jmap/html/{user.account_id}/{page}-0", headers=patient.credentials)
    wait_for("a queue", lambda: office.metric("waiting") >= 10)
    abandoned, waiting = start(user, "/jmap/api", save), start(user, "/jmap/api", save)
    time.sleep(2)
    abandoned.close()
    wait_for("the end of the abandoned request", lambda: office.metric("refused_total") == 1, 15)
    response = waiting.getresponse()
    equal((response.status, json.load(response).get("type")), (503, "urn:everpost:error:busy"))
    for connection in stalled:
        connection.close()
    wait_for("the release of all memory", lambda: office.metric("reserved_bytes") == 0)
    equal(call(user, "Email/query")["ids"], [page])
    assert user.post(save).expect(200).json()["methodResponses"][0][1]["created"]


def test_rules_a_response_is_reserved_while_it_grows(office):
    user = office.users[0]
    email_id = user.append(message(subject="\n ".join(["a " * 300] * 10)))
    snippets = "SearchSnippet/get", {"filter": {"subject": "a"}, "emailIds": [email_id] * 1000}
    connection = start(user, "/jmap/api", json.dumps(request(user, snippets)).encode())
    deadline = time.monotonic() + timing.limit(60)
    while not MB < office.metric("reserved_bytes") < 30 * MB:
        assert time.monotonic() < deadline, "the response was built without a reservation"
    connection.close()


def start(user, path, body, length=None):
    """Sends a request, or its start, and reads no response."""
    connection = user.connect()
    fields = {**user.credentials, "Content-Type": "application/json", "Content-Length": length or len(body)}
    connection.request("POST", path, body, fields)
    return connection


@pytest.mark.parametrize("as_attachment", [False, True], ids=["inline", "attached"])
def test_forwarding_40_mb(office, as_attachment):
    content, recipient = file_for(office.size(40)), office.server.user()
    office.deliver(with_attachment(content))

    def save(user, part):
        file = {"blobId": part["blobId"], "type": part["type"], "name": "file", "disposition": "attachment"}
        draft = {
            "mailboxIds": {user.mailbox("drafts"): True},
            "from": [{"email": user.address}],
            "to": [{"email": recipient.address}],
            "subject": "Fwd: A message",
            "bodyStructure": {"type": "multipart/mixed", "subParts": [{"partId": "t", "type": "text/plain"}, file]},
            "bodyValues": {"t": {"value": "For you."}},
        }
        email_id = create(user, "Email", draft)
        (saved,) = call(user, "Email/get", ids=[email_id], properties=["bodyStructure"])["list"]
        return email_id, saved["bodyStructure"]["subParts"][-1]

    def forward(user):
        original = read(user, newest(user))
        part = {**original, "type": "message/rfc822"} if as_attachment else original["attachments"][0]
        autosaved, part = save(user, part)
        final, _ = save(user, part)
        call(user, "Email/set", destroy=[autosaved])
        filed = {"#new": {"mailboxIds": {user.mailbox("sent"): True}}}
        create(user, "EmailSubmission", {"emailId": final, "identityId": identity(user)}, onSuccessUpdateEmail=filed)
        while not call(recipient, "Email/query", filter={"from": user.address})["ids"]:
            assert time.monotonic() < deadline, "the message has not arrived"
            time.sleep(1)

    deadline = time.monotonic() + 900
    office.at_once(forward)
    (part,) = read(recipient, newest(recipient))["attachments"]
    if as_attachment:
        equal(part["type"], "message/rfc822")
        (part,) = call(recipient, "Email/parse", blobIds=[part["blobId"]])["parsed"][part["blobId"]]["attachments"]
    assert recipient.download(part["blobId"]).body == content


def test_3_mb_of_html(office):
    opening_html(office, table, 3.3)


@pytest.mark.parametrize("make", [table, prose])
def test_29_mb_of_html(office, make):
    opening_html(office, make, 29, 5)


def test_an_encoded_message_in_a_message(office):
    content = file_for(office.size(29))
    inner = with_attachment(content, "application/octet-stream")
    office.deliver(with_attachment(inner, "application/octet-stream"))

    def parse_download_copy_and_import(user):
        blob = read(user, newest(user))["attachments"][0]["blobId"]
        (part,) = call(user, "Email/parse", blobIds=[blob])["parsed"][blob]["attachments"]
        assert retried(lambda: user.download(part["blobId"])).expect(200).body == content
        assert call(user, "Blob/copy", fromAccountId=user.account_id, blobIds=[blob])["copied"]
        equal(call(user, "MDN/parse", blobIds=[blob])["notParsable"], [blob])
        emails = {"new": {"blobId": blob, "mailboxIds": {user.mailbox("drafts"): True}}}
        equal(call(user, "Email/import", emails=emails)["created"]["new"]["size"], len(inner))

    office.at_once(parse_download_copy_and_import, 10)


def test_imap(office):
    content = file_for(office.size(40))
    office.deliver(with_attachment(content))

    def binary_and_catenate(user):
        with user.connect_imap() as client:
            ok(client.select())
            uid = ok(client.uid("SEARCH", "ALL"))[0].split()[-1].decode()
            assert ok(client.uid("FETCH", uid, "(BINARY.PEEK[2])"))[0][1] == content
            ok(client._simple_command("APPEND", f'Drafts CATENATE (URL "/INBOX/;UID={uid}")'))

    office.at_once(binary_and_catenate)


def test_contacts(office):
    photo = "PHOTO;ENCODING=b;TYPE=JPEG:" + "ABCD" * (office.size(9) // 4)
    cards = [card(f"c{number}", "A contact", photo) for number in range(3)]

    def put_import_multiget_and_export(user):
        book = f"/dav/addressbooks/{user.address}/default/"
        client, query = DavClient(office.site, user.address), f"kind=addressbook&id={user.address}/default"
        retried(lambda: client.put(book + "c0.vcf", cards[0])).expect(201)
        file = "".join(cards[1:]).encode()
        imported = retried(lambda: user.http("POST", f"/mail/api/collections/import?{query}", file))
        equal(imported.expect(200).json()["created"], 2)
        wanted = prop("a:address-data") + "".join(f"<d:href>{href}</d:href>" for href in client.members(book))
        equal(retried(lambda: client.report(book, "a:addressbook-multiget", wanted)).body.count(b"END:VCARD"), 3)
        exported = retried(lambda: user.http("GET", f"/mail/api/collections/export?{query}"))
        equal(exported.body.count(b"END:VCARD"), 3)

    office.at_once(put_import_multiget_and_export)


def test_expanding_a_series_to_25_mb(office):
    series = event("daily", "Daily", "RRULE:FREQ=DAILY;COUNT=1000", "DESCRIPTION:" + "x" * (office.size(25) // 1000))
    expand = '<c:expand start="20300101T000000Z" end="20330101T000000Z"/>'
    query = f'<d:prop><c:calendar-data>{expand}</c:calendar-data></d:prop><c:filter><c:comp-filter name="VCALENDAR"/>'

    def expand_a_series(user):
        client = DavClient(office.site, user.address)
        client.put(client.calendar + "daily.ics", series).expect(201)
        found = client.report(client.calendar, "c:calendar-query", query + "</c:filter>").expect(207)
        equal(found.body.count(b"END:VEVENT"), 1000)

    office.at_once(expand_a_series)
