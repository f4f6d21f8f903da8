"""Simultaneous conditional writes have exactly one winner, on one node and across three."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.jmapclient import message
from harness.parameters import Parameters

PARAMS = Parameters(races=200)
pytestmark = pytest.mark.site(nodes=3, users=1)


@pytest.fixture(params=[(1, 1, 1), (1, 2, 3)], ids=["one_node", "three_nodes"])
def clients(request, server):
    user = server.user()
    return [user.on(node) for node in request.param]


def race(clients, attempt):
    """The results of `attempt(number, client)`, which start at the same moment."""
    barrier = threading.Barrier(len(clients))

    def run(number):
        barrier.wait()
        return attempt(number, clients[number])

    with ThreadPoolExecutor(len(clients)) as pool:
        return list(pool.map(run, range(len(clients))))


def changes_of(user, kind):
    """A function from a unique text to the arguments of a `/set` that stores it."""
    if kind == "Email":
        email = user.append(message())
        return lambda text: {"update": {email: {"keywords": {text: True}}}}
    if kind == "Mailbox":
        mailbox = user.create("Mailbox", name="first")
        return lambda text: {"update": {mailbox: {"name": text}}}
    if kind == "Identity":
        identity = user.call("Identity/get")["list"][0]["id"]
        return lambda text: {"update": {identity: {"name": text}}}
    if kind == "VacationResponse":
        return lambda text: {"update": {"singleton": {"subject": text}}}
    script = user.create("SieveScript", name="first", blobId=user.upload(b"keep;"))
    return lambda text: {"update": {script: {"name": text}}}


@pytest.mark.parametrize("kind", ["Email", "Mailbox", "Identity", "VacationResponse", "SieveScript"])
def test_of_the_changes_in_one_state_one_wins(clients, kind):
    change = changes_of(clients[0], kind)
    for number in range(PARAMS.races):
        state = clients[0].state(kind)

        def attempt(index, client, number=number, state=state):
            # A mailbox has a limited number of keywords.
            return client.calls((f"{kind}/set", {"ifInState": state, **change(f"t{number % 2}x{index}")}))[0][1]

        results = race(clients, attempt)
        winners = [result for result in results if result.get("updated")]
        assert len(winners) == 1, (number, results)
        assert [result.get("type") for result in results].count("stateMismatch") == 2, results
        assert (winners[0]["oldState"], winners[0]["newState"]) == (state, clients[0].state(kind))


def test_a_mailbox_is_deleted_or_gets_its_message(clients):
    blob = clients[0].upload(message())
    for number in range(PARAMS.races):
        mailbox = clients[0].create("Mailbox", name=f"box{number}")

        def attempt(index, client, mailbox=mailbox):
            if index == 0:
                return bool(client.call("Mailbox/set", destroy=[mailbox])["destroyed"])
            email = {"blobId": blob, "mailboxIds": {mailbox: True}}
            return bool(client.call("Email/import", emails={"new": email})["created"])

        assert sorted(race(clients[:2], attempt)) == [False, True], number


@pytest.mark.parametrize("method", ["MKCOL", "PUT", "MOVE"])
def test_of_the_requests_for_one_name_one_wins(clients, method):
    root = f"/dav/files/{clients[0].address}/"
    for number in range(PARAMS.races):
        url = f"{root}{number}"
        if method == "MOVE":
            clients[0].http("MKCOL", url).expect(201)

        def attempt(index, client, url=url):
            headers = {"PUT": {"If-None-Match": "*"}, "MOVE": {"Destination": f"{url}-{index}"}}.get(method)
            return client.http(method, url, b"text" if method == "PUT" else None, headers).status

        loser = {"MKCOL": 405, "PUT": 412, "MOVE": 404}[method]
        assert sorted(race(clients, attempt)) == [201, loser, loser], number


def test_simultaneous_grants_all_succeed(server):
    owner, reader = server.user(), server.user()
    for number in range(30):
        owner.create("Mailbox", name=f"box{number}")

    def grant(index, client):
        with client.connect_imap() as imap:
            return {imap.setacl(f"box{number}", reader.address, "lr")[0] for number in range(index, 30, 6)}

    assert race([owner] * 6, grant) == [{"OK"}] * 6


def test_renaming_a_folder_writes_as_much_for_many_files_as_for_few(server):
    user = server.user()
    root = f"/dav/files/{user.address}/"

    def request(method, path, to=None):
        user.http(method, root + path, b"x" if method == "PUT" else None, to and {"Destination": root + to}).expect(201)

    def applied():
        return sum(group["applied"] or 0 for group in server.json("status")["groups"] if group["group"])

    request("MKCOL", "10")
    for number in range(10):
        request("PUT", f"10/{number}")
    for size in 10, 100, 1000:
        request("MKCOL", f"{size * 10}")
        for number in range(10):
            request("COPY", f"{size}", f"{size * 10}/{number}")
    for size in 10, 10_000:
        before, start = applied(), time.monotonic()
        for number in range(10):
            request("MOVE", f"{size}" + "x" * number, f"{size}" + "x" * (number + 1))
        print(f"{size} files: {(time.monotonic() - start) * 100:.1f} ms for a rename")
        # Background work may add an entry.
        assert applied() - before <= 15
