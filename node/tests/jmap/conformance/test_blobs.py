"""Uploads, downloads and Blob/copy (RFC 8620 6)."""

import base64
import random
from email.message import Message

from harness.jmapclient import Response, equal, message
from harness.waiting import wait_for
from testsite import ok

from jmap.conformance.support import announce, in_progress, limit, problem
from jmap.conformance.uploads import multipart


def test_upload_and_download(server):
    user = server.user()
    url = f"/jmap/upload/{user.account_id}"
    for data in b"", b"\0\xff\n\r", random.Random(1).randbytes(1_100_000):
        stored = user.http("POST", url, iter([data]), {"Content-Type": "image/png"}).expect(201).json()
        response = user.download(stored.pop("blobId"), name="a b.txt", type="text/plain; charset=utf-8").expect(200)
        equal(stored, {"accountId": user.account_id, "type": "image/png", "size": len(data)})
        equal((response.body, response.headers["Content-Length"]), (data, str(len(data))))
        equal(response.headers["Content-Type"], "text/plain; charset=utf-8")
        equal(response.headers["Content-Disposition"], 'attachment; filename="a b.txt"')
        assert "immutable" in response.headers["Cache-Control"]
    equal(user.http("POST", url, b"x").json()["type"], "application/octet-stream")


def test_parts_are_decoded(server):
    user, data = server.user(), random.Random(2).randbytes(900_000)
    inner = multipart(("text/plain", "quoted-printable", b"a=3D=\nb"), boundary="inner")
    raw = multipart(
        ("image/png", "base64", base64.encodebytes(data)),
        ("application/octet-stream", "base64", base64.encodebytes(inner)),
        ("text/plain", "x-unknown", b"as it is"),
    )
    for root in user.append(raw), user.upload(raw):
        for path, wanted in {"": raw, "-1": data, "-2": inner, "-2-1": b"a=b", "-3": b"as it is"}.items():
            equal(user.download(root + path).body, wanted, path)
        for path in "-", "-4", "-x", "-2-2", "-3" + "-0" * 100:
            user.download(root + path).expect(404)


def test_a_blob_id_grants_nothing(server):
    user, owner, raw = server.user(), server.user(), message()
    shared, hidden, upload = owner.append(raw), owner.append(message(), "Drafts"), owner.upload(b"private")
    user.http("POST", f"/jmap/upload/{owner.account_id}", b"x").expect(404)
    user.download(shared, owner.account_id).expect(404)
    owner.share("INBOX", user, "lr")
    owner.share("Drafts", user, "l")
    equal(user.download(shared, owner.account_id).body, raw)
    for blob in hidden, f"{hidden}-0", upload, "U\0", "U" + "0" * 5000, "é", "S":
        for account in user, owner:
            user.download(blob, account.account_id).expect(404)
    user.download(shared).expect(404)
    owner.download(user.upload(b"mine", account_id=owner.account_id)).expect(404)
    ok(owner.imap().deleteacl("INBOX", user.address))
    user.download(shared, owner.account_id).expect(404)


def test_a_blob_id_outlasts_a_move(server):
    user, raw = server.user(), message()
    blob, imap = user.append(raw), user.imap()
    ok(imap.select())
    ok(imap.copy("1", "Trash"))
    ok(imap.store("1", "+FLAGS", "\\Deleted"))
    ok(imap.expunge())
    equal(user.download(blob).body, raw)


def test_downloads_can_be_resumed(server):
    user, data = server.user(), random.Random(3).randbytes(900_000)
    email = user.append(multipart(("video/mp4", "base64", base64.encodebytes(data))))
    for blob in user.upload(data), f"{email}-1":
        whole = user.download(blob).expect(200).headers
        equal(whole["Accept-Ranges"], "bytes")
        for wanted, start, end in (
            ("0-0", 0, 1),
            ("300000-599999", 300_000, 600_000),
            ("899990-", 899_990, 900_000),
            ("5-99999999999999999999", 5, 900_000),
            ("-7", 899_993, 900_000),
            ("-1000000", 0, 900_000),
        ):
            part = user.download(blob, headers={"Range": f"bytes={wanted}", "If-Range": whole["ETag"]}).expect(206)
            equal(part.headers["Content-Range"], f"bytes {start}-{end - 1}/900000")
            assert (part.body, part.headers["Content-Length"]) == (data[start:end], str(end - start)), wanted
        for wanted in "bytes=900000-", "bytes=-0":
            equal(user.download(blob, headers={"Range": wanted}).expect(416).headers["Content-Range"], "bytes */900000")
        ignored = [{"Range": it} for it in ("bytes=5-1", "bytes=a", "lines=1-2", "bytes=0-1,5-6")]
        stale = '"other"', f"W/{whole['ETag']}", "Thu, 01 Jan 2026 00:00:00 GMT"
        for headers in ignored + [{"Range": "bytes=0-1", "If-Range": it} for it in stale]:
            assert user.download(blob, headers=headers).expect(200).body == data, headers
        user.download(blob, headers={"If-None-Match": f'"a", W/{whole["ETag"]}'}).expect(304)
        user.download(blob, headers={"If-Match": '"other"'}).expect(412)
        user.download(blob, headers={"If-Match": whole["ETag"], "Range": "bytes=1-"}).expect(206)
        server.user().download(blob, user.account_id, headers={"If-None-Match": "*"}).expect(404)
    empty = user.upload(b"")
    user.download(empty, headers={"Range": "bytes=0-"}).expect(416)
    equal(user.download(empty, headers={"Range": "bytes=-5"}).expect(200).body, b"")


def test_downloads_cannot_run(server):
    user = server.user().browser()
    blob = user.upload(b"<script>alert(1)</script>")
    for kind in "text/html", "image/svg+xml":
        headers = user.download(blob, type=kind).headers
        equal((headers["Content-Type"], headers.get_content_disposition()), (kind, "attachment"))
        equal(headers["Content-Security-Policy"], "default-src 'none'; sandbox")
        equal((headers["X-Content-Type-Options"], headers["Cross-Origin-Resource-Policy"]), ("nosniff", "same-origin"))
        assert "no-store" in headers["Cache-Control"]
    for kind in "Text/JavaScript", "text/css", "image/png;a=b,text/javascript", "a/b\r\nX: y", "":
        equal(user.download(blob, type=kind).headers["Content-Type"], "application/octet-stream")
    for destination in "script", "serviceworker", "style", "iframe", "object":
        user.download(blob, headers={"Sec-Fetch-Dest": destination}).expect(403)
    for name, shown in {'Отчёт "1".pdf': None, "": None, "../a\r\nb": ".._a__b", "a\u202efdp.exe": "a_fdp.exe"}.items():
        last = Message()
        last["Content-Disposition"] = (
            "a;" + user.download(blob, name=name).headers["Content-Disposition"].split(";")[-1]
        )
        equal(last.get_filename(), shown or name)


def test_jmap_upload_big(server):
    user = server.user()
    url, largest = f"/jmap/upload/{user.account_id}", bytes(limit(user, "maxSizeUpload"))
    equal(problem(Response(announce(user, url, 2**40).getresponse()), 413), "maxSizeUpload")
    for body in largest + b"x", iter([largest, b"x"]):
        equal(problem(user.http("POST", url, body), 413), "maxSizeUpload")
    assert user.download(user.upload(largest)).body == largest


def test_concurrent_uploads(server):
    user = server.user()
    url = f"/jmap/upload/{user.account_id}"
    with in_progress(user, url, limit(user, "maxConcurrentUpload")):
        equal(problem(user.http("POST", url, b"x")), "maxConcurrentUpload")
    wait_for("an accepted upload", lambda: user.http("POST", url, b"x").status == 201)


def test_uploads_count_towards_the_quota(server):
    user = server.user()
    server.admin("account", "quota", user.address, "10000")
    first = user.upload(bytes(6000))
    refused = user.http("POST", f"/jmap/upload/{user.account_id}", bytes(5000)).expect(413)
    equal(refused.json()["type"], "urn:everpost:error:overQuota")
    user.download(first).expect(200)


def test_blob_copy(server):
    user, owner = server.user(), server.user()
    part = owner.append(multipart(("image/png", "base64", b"YWJj"))) + "-1"
    arguments = {"fromAccountId": owner.account_id, "blobIds": [part, "x"]}
    equal(user.error("Blob/copy", **arguments), "fromAccountNotFound")
    owner.share("INBOX", user, "lr")
    done = user.call("Blob/copy", **arguments)
    equal((done["fromAccountId"], done["accountId"]), (owner.account_id, user.account_id))
    equal(done["notCopied"], {"x": {"type": "notFound"}})
    back = {"fromAccountId": user.account_id, "accountId": owner.account_id}
    equal(user.error("Blob/copy", **back, blobIds=[]), "accountReadOnly")
    ok(owner.imap().deleteacl("INBOX", user.address))
    equal(user.download(done["copied"][part]).body, b"abc")


def test_a_blob_outlasts_the_call_that_removes_its_email(server):
    user = server.user()
    drafts = {"mailboxIds": {user.mailbox("drafts"): True}}
    old = user.create("Email", **drafts, attachments=[{"blobId": user.upload(b"kept")}])
    new = {**drafts, "attachments": [{"blobId": user.get("Email", old)["attachments"][0]["blobId"]}]}
    done = user.call("Email/set", create={"new": new}, destroy=[old])
    (attachment,) = user.get("Email", done["created"]["new"]["id"])["attachments"]
    equal((done["destroyed"], user.download(attachment["blobId"]).body), ([old], b"kept"))
