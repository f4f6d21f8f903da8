"""Real JMAP libraries read, search, reply and follow changes, while mail arrives and is checked at other nodes.

jmapc is found by PYTHONPATH, jmap-jam by NODE_PATH.
"""

import os
import queue
import threading
from pathlib import Path

import jmapc
import pytest
from harness.messages import parse
from harness.waiting import wait_for
from imap.roundcube import letter
from jmapc import Ref, methods
from testsite import PASSWORD, fetch_all, need, ok, run_program

SUBJECT, FILE_NAME = "Budget für Mai", "für Mai.csv"


def host(site, node):
    return f"localhost:{site.address(node, 'https')[1]}"


def token(site, user):
    return site.json("app-password", "add", site.user(user), "Library")["token"]


def connect(site, node, user, **options):
    return jmapc.Client.create_with_password(host(site, node), site.user(user), PASSWORD, **options)


def call(client, *calls):
    return [each.response for each in client.request(list(calls), raise_errors=True)]


def deliver(site, user):
    fields = ["Message-ID: <budget@example.org>"]
    site.deliver(3, [user], letter("ann@example.org", site.user(user), SUBJECT, "the first figures", *fields))


def check_reply(site, sender, recipient):
    with site.imap(2, recipient, select="INBOX") as imap:
        ((_, data),) = wait_for("the reply", lambda: ok(imap.noop()) and fetch_all(imap), 30)
    reply = parse(data)
    assert (reply["Subject"], reply.get_body().get_content().strip()) == (f"Re: {SUBJECT}", "Grüße")
    assert [(part.get_filename(), part.get_content()) for part in reply.iter_attachments()] == [(FILE_NAME, "a;b")]
    with site.imap(3, sender) as imap:
        assert [ok(imap.select(name)) for name in ("Drafts", "Sent", "INBOX")] == [[b"0"], [b"1"], [b"1"]]
        assert ok(imap.search(None, "FLAGGED")) == [b"1"]


pytestmark = pytest.mark.site(users=6, outside=True)


@pytest.fixture(scope="module", autouse=True)
def trust(site):
    os.environ.update(REQUESTS_CA_BUNDLE=site.ca, NODE_EXTRA_CA_CERTS=site.ca, no_proxy="localhost")


def test_jmapc_reads_and_replies(site):
    deliver(site, 1)
    client = connect(site, 1, 1)
    mailboxes, identities = call(client, methods.MailboxGet(ids=None), methods.IdentityGet())
    roles, identity = {mailbox.role: mailbox.id for mailbox in mailboxes.data}, identities.data[0]
    wanted = jmapc.EmailQueryFilterCondition(in_mailbox=roles["inbox"], text="figures")
    _, emails, snippets = call(
        client,
        methods.EmailQuery(filter=wanted, sort=[jmapc.Comparator("receivedAt", False)], collapse_threads=True),
        methods.EmailGet(ids=Ref("/ids"), fetch_all_body_values=True),
        methods.SearchSnippetGet(ids=Ref("/list/*/id"), filter=wanted),
    )
    (first,) = emails.data
    assert (first.subject, first.mail_from[0].email) == (SUBJECT, "ann@example.org")
    assert "<mark>figures</mark>" in snippets.data[0].preview

    (site.dir / FILE_NAME).write_text("a;b")
    blob = client.upload_blob(site.dir / FILE_NAME)
    draft = jmapc.Email(
        mailbox_ids={roles["drafts"]: True},
        mail_from=[jmapc.EmailAddress(email=identity.email)],
        to=[jmapc.EmailAddress(email=site.user(2))],
        subject=f"Re: {SUBJECT}",
        in_reply_to=first.message_id,
        body_values={"text": jmapc.EmailBodyValue(value="Grüße")},
        text_body=[jmapc.EmailBodyPart(part_id="text", type="text/plain")],
        attachments=[jmapc.EmailBodyPart(blob_id=blob.id, type=blob.type, name=FILE_NAME)],
    )
    client = connect(site, 2, 1)
    saved, sent, _ = call(
        client,
        methods.EmailSet(create={"draft": draft}, update={first.id: {"keywords/$flagged": True}}),
        methods.EmailSubmissionSet(
            create={"reply": jmapc.EmailSubmission(identity_id=identity.id, email_id="#draft")},
            on_success_update_email={"#reply": {"mailboxIds": {roles["sent"]: True}}},
        ),
    )
    check_reply(site, 1, 2)
    reply = saved.created["draft"].id
    changes, created, threads, submissions = call(
        client,
        methods.EmailChanges(since_state=emails.state),
        methods.EmailGet(ids=Ref("/created")),
        methods.ThreadGet(ids=[first.thread_id]),
        methods.EmailSubmissionGet(ids=[sent.created["reply"].id]),
    )
    assert (changes.created, changes.updated, changes.destroyed) == ([reply], [first.id], [])
    assert set(threads.data[0].email_ids) == {first.id, reply}
    assert submissions.data[0].undo_status == jmapc.UndoStatus.FINAL
    client.download_attachment(created.data[0].attachments[0], site.dir / "download")
    assert (site.dir / "download").read_text() == "a;b"


def test_jmapc_manages_mailboxes(site):
    client = jmapc.Client.create_with_api_token(host(site, 1), token(site, 3))
    (made,) = call(client, methods.MailboxSet(create={"new": jmapc.Mailbox(name="Entwürfe")}))
    mailbox = made.created["new"].id
    found, changes, gone = call(
        connect(site, 2, 3),
        methods.MailboxQuery(filter=jmapc.MailboxQueryFilterCondition(name="Entwürfe")),
        methods.MailboxChanges(since_state=made.old_state),
        methods.MailboxSet(destroy=[mailbox]),
    )
    assert found.ids == changes.created == gone.destroyed == [mailbox]


def test_jmapc_gets_events(site):
    client, events = connect(site, 1, 4), queue.Queue()
    threading.Thread(target=lambda: events.put(next(client.events)), daemon=True).start()
    # The library does not tell when it has connected.
    wait_for("an event", lambda: deliver(site, 4) or events.qsize(), 30, 0.5)
    assert events.get().data.changed[client.account_id].email


def test_jmap_jam_reads_and_replies(site):
    deliver(site, 5)
    script, url = Path(__file__).with_name("jmap_jam.mjs"), f"https://{host(site, 1)}/.well-known/jmap"
    run_program(need("node"), script, url, token(site, 5), site.user(6))
    check_reply(site, 5, 6)
