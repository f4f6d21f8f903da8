"""Builds and compares the parts of messages."""

from harness.jmapclient import equal


def address(email, name=None):
    return {"name": name, "email": email}


TO = [address("a@example.org", 'Lee, "A"'), address('"b b"@example.org'), address("c@example.org", "Cy")]
FIELDS = {
    "from": [address("zoe@example.net", "Zoë")],
    "sender": [address("robot@example.net")],
    "to": [*TO, address("d@example.org")],
    "cc": [],
    "bcc": [address("e@example.org")],
    "replyTo": [address("zoe@example.net", "Zoë")],
    "subject": "Café now",
    "sentAt": "2025-03-04T05:06:07-03:30",
    "messageId": ["m@example.net"],
    "inReplyTo": ["r2@example.net"],
    "references": ["r1@example.net", "r2@example.net"],
}


def part(kind, body=b"x", **fields):
    head = "".join(f"Content-{name.replace('_', '-')}: {value}\r\n" for name, value in fields.items())
    return f"Content-Type: {kind}\r\n{head}\r\n".encode() + body


def multipart(subtype, *parts):
    boundary = f"b{sum(map(len, parts))}b"
    line = f"\r\n--{boundary}".encode()
    return part(f"multipart/{subtype}; boundary={boundary}", b"".join(line + b"\r\n" + p for p in parts) + line + b"--")


def has(user, email, wanted):
    equal(user.get("Email", email, properties=list(wanted)), {"id": email, **wanted})
