"""Encryption at rest: mail survives crashes, no file shows it, and only the right key opens a node.

Node 1 (sled) and node 2 (redb) are encrypted. Node 3 is not, which shows that the search for plaintext finds it.
"""

import contextlib
import hashlib
import itertools
import json
import os
import shutil
import signal
import smtplib
import subprocess
import threading
from pathlib import Path

import pytest
import timing
from harness.cluster import Cluster, read_account
from harness.waiting import wait_for
from testsite import DOMAIN, message, ok

from storage import tiers

SUBJECT, KEYWORD = "zq7subjectmarker", "zq7keywordmarker"
MAGIC = b"EVPCRYP1"
ENCRYPTED = (1, 2)


def everpost(site, *arguments):
    command = [str(argument) for argument in (site.binary, *arguments)]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=120)


def refused(site, code, text, *arguments):
    done = everpost(site, *arguments)
    assert done.returncode == code and text in done.stderr.decode(), (arguments, done.returncode, done.stderr)


def files(site, node):
    """The contents of a node's files, by their relative paths."""
    root, found = Path(site.node(node)["dir"]), {}
    for path in root.rglob("*"):
        if path.is_file():
            found[str(path.relative_to(root))] = path.read_bytes()
    return found


def bodies(site, node):
    with site.imap(node, 1) as client:
        return [mail["text"].encode() for mail in read_account(client)["INBOX"]["messages"].values()]


def assert_has_all(site, node):
    stored = bodies(site, node)
    for sent in site.sent:
        assert any(body.endswith(sent) for body in stored), f"node {node} lacks {sent[:200]!r}"


def add_node(site, top_level_keys):
    site.top_level_keys = top_level_keys
    site.add_node()


pytestmark = [pytest.mark.site(kind=Cluster), pytest.mark.story, pytest.mark.configured_engine]


@pytest.fixture(scope="module", autouse=True)
def outside(site):
    site.start_outside()


def test_keys_are_generated(site):
    site.key, site.other_key = site.dir / "data.key", site.dir / "other.key"
    site.key_id = json.loads(everpost(site, "--json", "key", "generate", site.key).stdout)["key_id"]
    assert everpost(site, "key", "generate", site.other_key).returncode == 0
    before = site.key.read_text()
    assert site.key.stat().st_mode & 0o777 == 0o600 and before != site.other_key.read_text()
    refused(site, 73, str(site.key), "key", "generate", site.key)
    assert site.key.read_text() == before


def test_a_mixed_cluster_serves_mail(site):
    setting = f'encryption_key_file = "{site.key}"\n'
    for lines in (setting, setting + 'index_engine = "redb"\n'):
        add_node(site, lines)
    site.everpost("setting", "set", "encryption.plain_nodes", "mx3")
    add_node(site, "")
    site.everpost("domain", "add", "example.test")
    site.add_users([1])
    site.wait_clean(timeout=120)
    site.sent = [message(f"first-{size}", size, SUBJECT) for size in (500, 2000, 70_000, 1_200_000)]
    for node, mail in zip(itertools.cycle(ENCRYPTED), site.sent):
        site.deliver(node, [1], mail, "lmtp")
    with site.imap(2, 1, select="INBOX") as client:
        ok(client.store("1:*", "+FLAGS", KEYWORD))
    for node in (1, 2, 3):
        assert_has_all(site, node)

        def is_indexed(node=node):
            return site.json("search", "status", node=node)["indexed"] == len(site.sent)

        wait_for(f"the search index of node {node}", is_indexed, 90, 0.5)
        with site.imap(node, 1, select="INBOX") as client:
            assert ok(client.search(None, "BODY", "first-70000")) == [b"3"]


def test_acknowledged_mail_survives_kill_nine(site):
    def send():
        with contextlib.suppress(OSError, smtplib.SMTPException):
            for number in itertools.count():
                # Small messages travel in the log, and large ones through the blob journal.
                mail = message(f"load-{number}", (700, 700, 255_000)[number % 3] + 37 * number, SUBJECT)
                site.deliver(1, [1], mail, "lmtp")
                site.sent.append(mail)

    # Manifests are written in the background, and the files at the kill must include them.
    manifests = Path(site.node(3)["dir"]) / "manifest"
    search = ["grep", "-rqF", "-e", SUBJECT, "-e", KEYWORD, manifests]
    wait_for("the plain node's manifest", lambda: subprocess.run(search).returncode == 0, 90, 0.5)
    for node in ENCRYPTED:
        folder = Path(site.node(node)["dir"]) / "manifest"
        wait_for(f"a manifest of node {node}", lambda folder=folder: any(folder.rglob("*.*")), 90, 0.5)
    sender = threading.Thread(target=send)
    sender.start()
    try:
        wait_for("25 acknowledged messages", lambda: len(site.sent) >= 25, 90)
    finally:
        for node in (1, 2, 3):
            os.kill(site.node(node)["pid"], signal.SIGKILL)
        for child in site.children.values():
            child.wait(timing.limit(30))
        sender.join()
    site.killed = {node: files(site, node) for node in (1, 2, 3)}
    offsets = {node: site.log_size(node) for node in ENCRYPTED}
    for node in ENCRYPTED:
        # Without this file the start verifies the whole index, as after a power failure.
        (Path(site.node(node)["dir"]) / "index/clean").unlink()
        site.start(node)
    for node in ENCRYPTED:
        site.wait_serving(node, 120)
        assert_has_all(site, node)
        log = site.log_since(node, offsets[node])
        assert "verifying it" in log and "corrupt" not in log, log
    site.start(3)
    site.wait_clean(timeout=120)


def test_no_file_shows_the_mail(site):
    def leaks(node):
        markers = (SUBJECT.encode(), KEYWORD.encode())
        return {name for name, data in site.killed[node].items() if any(marker in data for marker in markers)}

    assert {"log", "index", "manifest"} <= {name.split("/")[0] for name in leaks(3)}, leaks(3)
    for node in ENCRYPTED:
        assert not leaks(node), (node, leaks(node))
        written = {name: data for name, data in site.killed[node].items() if data and not name.startswith("index/")}
        plain = {name for name, data in written.items() if not data.startswith(MAGIC)}
        assert plain <= {"format"}, (node, plain)
        folders = {name.split("/")[0] for name in written}
        assert {"identity", "log", "blobs", "blobs.journal", "manifest", "search", "trace"} <= folders, folders


def test_a_corrupt_blob_is_fetched_again(site):
    path = max(site.blob_files(1).values(), key=lambda path: path.stat().st_size)
    with path.open("r+b") as file:
        file.write(bytes(512))
    site.end(1, signal.SIGTERM)
    site.start(1)
    site.wait_serving(1, 120)
    assert_has_all(site, 1)

    def is_repaired():
        with contextlib.suppress(FileNotFoundError):
            return path.read_bytes().startswith(MAGIC)

    wait_for("the repair", is_repaired, 60, 0.2)


def test_only_the_right_key_starts_a_node(site):
    for node in (1, 2, 3):
        site.end(node, signal.SIGTERM)
    garbage, inside = site.dir / "garbage.key", Path(site.node(1)["dir"]) / "data.key"
    garbage.write_text("a password\n")
    shutil.copy(site.key, inside)

    def state(node):
        return {name: hashlib.sha256(data).digest() for name, data in files(site, node).items()}

    before = {node: state(node) for node in (1, 3)}
    for node, key, text in (
        (1, None, f"encrypted with the key {site.key_id}, but no key"),
        (1, site.other_key, f"encrypted with the key {site.key_id}, but the key file holds"),
        (1, site.dir / "missing.key", "missing.key: No such file"),
        (1, garbage, "garbage.key: expected 64 hexadecimal digits"),
        (1, inside, "inside the data directory"),
        (3, site.key, "it is not encrypted"),
    ):
        lines = [line for line in site.config(node).read_text().splitlines() if "encryption_key_file" not in line]
        config = site.dir / "changed.toml"
        config.write_text("\n".join([f'encryption_key_file = "{key}"' if key else "", *lines]))
        refused(site, 78, text, "run", "--config", config)
        refused(site, 78, text, "config", "check", "--config", config)
    assert before == {node: state(node) for node in (1, 3)}
    inside.unlink()


def test_a_file_is_decrypted_by_hand(site):
    path = max(site.blob_files(1).values(), key=lambda path: path.stat().st_size)
    plain = site.blob_files(3)[path.name]
    assert everpost(site, "key", "decrypt", path, "--key-file", site.key).stdout == plain.read_bytes()
    out = site.dir / "decrypted"
    refused(site, 78, site.key_id, "key", "decrypt", path, "--key-file", site.other_key, "--to", out)
    refused(site, 1, "not encrypted", "key", "decrypt", plain, "--key-file", site.key, "--to", out)
    assert not out.exists()
    done = everpost(site, "--json", "key", "decrypt", path, "--config", site.config(1), "--to", out)
    assert json.loads(done.stdout)["bytes"] == plain.stat().st_size and out.read_bytes() == plain.read_bytes()
    refused(site, 73, str(out), "key", "decrypt", path, "--key-file", site.key, "--to", out)


def mail_is_recovered_with_the_key(site, node=2):
    out = site.dir / f"recovered-{node}"
    command = ("recover", "mail", "--from-blobs", site.node(node)["dir"], "--to", out)
    refused(site, 78, site.key_id, *command)
    done = everpost(site, *command, "--key-file", site.key)
    assert done.returncode == 0, done.stderr
    recovered = [path.read_bytes() for path in out.rglob("cur/*")]
    for sent in site.sent:
        assert any(body.endswith(sent) for body in recovered), sent[:200]


def test_mail_is_recovered_with_the_key(site):
    mail_is_recovered_with_the_key(site)


def test_a_plain_node_is_replaced(site):
    """The guide's steps for an existing node."""
    for node in (1, 2, 3):
        site.start(node)
    for node in (1, 2, 3):
        site.wait_serving(node, 120)
    site.wait_clean(timeout=120)
    config = site.config(3).read_text()
    site.config(3).write_text(f'encryption_key_file = "{site.key}"\n{config}')
    refused(site, 78, "it is not encrypted", "--dir", site.node(1)["dir"], "cluster", "restart", "--yes")
    site.config(3).write_text(config)
    add_node(site, f'encryption_key_file = "{site.key}"\n')
    site.everpost("node", "drain", 3, timeout=200)
    site.everpost("node", "remove", 3, "--yes", timeout=200)
    site.wait_clean(timeout=120)
    assert site.children[3].wait(timing.limit(60)) == 77
    assert_has_all(site, 4)
    site.end(4, signal.SIGTERM)
    assert not any(SUBJECT.encode() in data for data in files(site, 4).values())
    mail_is_recovered_with_the_key(site, 4)


@pytest.mark.own_site(kind=Cluster)
def test_a_plain_node_needs_consent_and_uploads_nothing(site):
    key, tier, count = site.dir / "data.key", site.dir / "tier", len(tiers.ALL) - 1
    assert everpost(site, "key", "generate", key).returncode == 0
    add_node(site, f'encryption_key_file = "{key}"\n')
    assert {"name": "encryption.required", "value": "on"} in site.json("setting", "list")
    tiers.fill(site)

    site.top_level_keys = ""
    config = site.config(site.configure())
    join = ("node", "join", "--token", site.json("node", "add", "mx2")["token"], "--config", config)
    refused(site, 77, "add mx2 to the cluster's setting `encryption.plain_nodes`", *join)
    site.everpost("setting", "set", "encryption.plain_nodes", "mx2")
    assert everpost(site, *join).returncode == 0
    site.start(2)
    site.wait_for_leaders(2)

    def is_warned():
        return "NODE_NOT_ENCRYPTED" in [check["code"] for check in site.status(1)["checks"]]

    def is_listed():
        return [node.get("encrypted") for node in site.json("node", "list")] == [True, False]

    wait_for("both nodes' profiles", is_listed, 60, 0.5)
    assert "only on mx1" in site.ask(1, "status") and not is_warned()
    site.everpost("setting", "set", "encryption.plain_nodes", "mx9")
    assert is_warned()

    tier.mkdir()
    site.everpost("storage", "set", DOMAIN, "--tier", tier, "--after", "30d")
    tiers.move(site, [2], 0)
    tiers.move(site, [1], count)
    assert site.json("storage", "apply", node=2)["moved"] == 0
    assert len(list(tier.rglob("*.enc"))) == count and not list(tier.rglob("*.zst"))
    tiers.assert_readable(site, 2)

    foreign = tier / ("0" * 16)
    (foreign / "ab").mkdir(parents=True)
    (foreign / "ab" / f"{'ab' * 32}.eml.zst").write_text("another cluster's message")
    assert f"{foreign} (NOT encrypted)" in site.ask(1, "storage", "apply", "--erase-key", "none")
    assert site.json("storage", "apply", "--verify")["foreign_folders"] == [{"path": str(foreign), "encrypted": False}]
