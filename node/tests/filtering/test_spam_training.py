"""Training by an IMAP client at one node decides deliveries at the others."""

import contextlib
import imaplib
import random
import time

from harness.waiting import wait_for
from testsite import ok

OFFERS = "painted garden gnomes ceramic ornaments lawn fountain catalogue statue wholesale frost pottery".split()
WORK = "budget meeting minutes agenda quarter review colleague draft schedule project figures board contract".split()
COUNT = 40
WORDS = random.Random(1)


def letter(ident, words):
    body = "\r\n".join(" ".join(WORDS.sample(words, 8)) for _ in range(6))
    subject = " ".join(WORDS.sample(words, 3))
    return (
        f"From: {words[1]}@{words[0]}.test\r\nTo: somebody@example.test\r\nSubject: {subject}\r\n"
        f"Message-ID: <{ident}@{words[0]}.test>\r\nX-E2E-Id: {ident}\r\n\r\n{body}\r\n"
    ).encode()


def fill(client, mailbox, words, flags):
    old = imaplib.Time2Internaldate(time.time() - 3 * 86400)
    for _ in range(COUNT):
        ok(client.append(mailbox, flags, old, letter(WORDS.getrandbits(64), words)))


def model(site, node, *address):
    return site.json("classifier", "show", *address, node=node)


def filed_in(site, node, user, words):
    """Delivers a new message, and returns its mailbox."""
    ident = f"probe-{WORDS.getrandbits(64):016x}"
    site.deliver(node, [user], letter(ident, words))
    with site.imap(node, user) as client:

        def find():
            for mailbox in ("Junk", "INBOX"):
                ok(client.select(mailbox))
                if ok(client.uid("SEARCH", "HEADER", "X-E2E-Id", ident))[0]:
                    return mailbox
            return None

        return wait_for(ident, find, 40, 0.2)


def wait_filed(site, node, user, words, mailbox):
    wait_for(f"a delivery to {mailbox} at node {node}", lambda: filed_in(site, node, user, words) == mailbox, 30, 1)


def test_moving_to_junk_trains_every_node(site):
    assert filed_in(site, 2, 1, OFFERS) == "INBOX"
    with site.imap(1, 1) as client:
        fill(client, "INBOX", WORK, r"(\Seen)")
        fill(client, "INBOX", OFFERS, None)
        ok(client.select("INBOX"))
        uids = ok(client.uid("SEARCH", "FROM", "painted.test"))[0].decode().split()
        ok(client.uid("MOVE", ",".join(uids[:20]), "Junk"))
        ok(client.uid("COPY", ",".join(uids[20:]), "Junk"))
        ok(client.uid("STORE", ",".join(uids[20:]), "+FLAGS", r"(\Deleted)"))
        ok(client.expunge())
    wait_for("the training", lambda: model(site, 3, site.user(1))["spam"] == COUNT + 1, 30, 0.5)
    assert model(site, 3, site.user(1))["ham"] >= COUNT // 2
    for node in (2, 3):
        wait_filed(site, node, 1, OFFERS, "Junk")
        assert filed_in(site, node, 1, WORK) == "INBOX"
    assert model(site, 3, site.user(1))["spam"] == COUNT + 1, "the filter's own verdicts were learned"


def test_one_user_does_not_decide_for_others(site):
    wait_for("the contribution", lambda: model(site, 2)["spam"], 30, 0.5)
    assert model(site, 2)["trusted"] is False
    assert filed_in(site, 2, 2, OFFERS) == "INBOX"


def test_moving_out_of_junk_teaches_ham(site):
    before = model(site, 1, site.user(1))["ham"]
    with site.imap(3, 1, select="Junk") as client:
        ok(client.uid("MOVE", "1", "INBOX"))
    wait_for("the correction", lambda: model(site, 1, site.user(1))["ham"] > before, 30, 0.5)


def test_reset_forgets(site):
    assert site.ask(1, "classifier", "reset", site.user(1), check=False)[0] == 2
    assert site.ask(1, "classifier", "reset", "nobody@example.test", "--yes", check=False)[0] == 67
    site.ask(1, "classifier", "reset", site.user(1), "--dry-run")
    assert model(site, 1, site.user(1))["spam"] > 0
    site.ask(1, "classifier", "reset", site.user(1), "--yes")
    assert model(site, 2, site.user(1))["spam"] == 0
    wait_filed(site, 2, 1, OFFERS, "INBOX")


def test_the_administrator_trains_from_folders(site):
    with site.imap(1, 3) as client:
        fill(client, "INBOX", WORK, r"(\Seen)")
        fill(client, "Junk", OFFERS, None)
    for expected in (COUNT, 0):
        assert site.json("classifier", "train", site.user(3), node=2)["spam"] == expected
    wait_filed(site, 1, 3, OFFERS, "Junk")
    site.ask(2, "classifier", "train", site.user(3), "--shared")
    assert model(site, 3)["trusted"] is True
    # The shared model alone stays below the default threshold.
    assert filed_in(site, 3, 4, OFFERS) == "INBOX"
    site.ask(2, "filter", "set", "junk", "2.5", "--account", site.user(4))
    wait_filed(site, 3, 4, OFFERS, "Junk")
    assert filed_in(site, 3, 4, WORK) == "INBOX"


def test_a_survivor_uses_both_models(site):
    site.wait_equal()
    site.kill(1, 2)

    def takes_changes():
        with contextlib.suppress(imaplib.IMAP4.error, OSError), site.imap(3, 3) as client:
            return client.append("Drafts", None, None, b"Subject: alone\r\n\r\n")[0] == "OK"

    wait_for("survivor mode", takes_changes, 90, 1)
    for user in (3, 4):
        assert filed_in(site, 3, user, OFFERS) == "Junk"
        assert filed_in(site, 3, user, WORK) == "INBOX"
