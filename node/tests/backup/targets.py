"""Backup commands, their catalogs, and an S3 server that can fail."""

import contextlib
import http.server
import json
import urllib.parse

from testsite import message, ok


def command(site, *arguments):
    return [str(part) for part in (site.binary, "--dir", site.node(1)["dir"], "backup", *arguments)]


def backup(site, *arguments):
    return json.loads(site.ask(1, "--json", "backup", *arguments))


def refused(site, code, text, *arguments):
    status, _, error = site.ask(1, "backup", *arguments, check=False)
    assert status == code and str(text) in error, (status, error)


def fill(site, user, mailbox, count, size=500):
    """Appends messages with MULTIAPPEND."""
    with site.imap(1, user, timeout=300) as client:
        client.create(mailbox)
        for start in range(0, count, 100):
            texts = [message(f"{mailbox}-{n}", size) for n in range(start, min(count, start + 100))]
            literals = b"".join(b" {%d+}\r\n%s" % (len(text), text) for text in texts)
            ok(client.xatom("APPEND", mailbox.encode() + literals))


def catalog(target, name):
    return json.loads((target / "catalog" / name[:2] / f"{name}.json").read_bytes())


def mailboxes(target, snapshot, address):
    account = catalog(target, catalog(target, snapshot["index"])["accounts"][address])
    return {
        mailbox["info"]["name"]: [entry for page in mailbox["pages"] for entry in catalog(target, page)]
        for mailbox in account["mailboxes"]
    }


class Bucket(http.server.BaseHTTPRequestHandler):
    """An S3 server that lists one object per page. `server.fault` can replace the status of a request."""

    def handle_request(self):
        url = urllib.parse.urlsplit(self.path)
        key, query = url.path.removeprefix("/bucket").lstrip("/"), dict(urllib.parse.parse_qsl(url.query))
        data, objects = self.rfile.read(int(self.headers.get("Content-Length", 0))), self.server.objects
        status, body = self.server.fault(self.command, key) or 200, b""
        if status != 200:
            body = b"<Error><Code>Refused</Code></Error>"
        elif self.command == "PUT":
            objects[key] = data
        elif self.command == "DELETE":
            objects.pop(key, None)
        elif key:
            status, body = (200, objects[key]) if key in objects else (404, b"")
        else:
            prefix, after = query.get("prefix", ""), query.get("continuation-token", "")
            names = sorted(name for name in list(objects) if name.startswith(prefix) and name > after)
            page = "".join(
                f"<Contents><Key>{name}</Key><Size>{len(objects[name])}</Size>"
                "<LastModified>2030-01-01T00:00:00Z</LastModified></Contents>"
                for name in names[:1]
            )
            page += f"<NextContinuationToken>{names[0]}</NextContinuationToken>" if names[1:] else ""
            body = f"<ListBucketResult>{page}</ListBucketResult>".encode()
        with contextlib.suppress(OSError):
            self.send_response(status)
            self.send_header("ETag", '"1"')
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = handle_request

    def log_message(self, *_):
        pass


class BucketServer(http.server.ThreadingHTTPServer):
    request_queue_size = 64
