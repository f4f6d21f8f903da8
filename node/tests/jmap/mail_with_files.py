"""Messages with attachments, for the tests of search."""

import struct
from email import policy
from email.message import EmailMessage


def with_file(subject, name, kind="application/octet-stream", data=b"content"):
    mail = EmailMessage(policy.SMTP)
    mail["From"], mail["Subject"] = "sender@example.net", subject
    mail.set_content("The body mentions budget.xlsx.")
    mail.add_attachment(data, *kind.split("/"), filename=name)
    return bytes(mail)


def winmail(name):
    """TNEF with one file: the version, and the file's rendering, title and data (MS-OXTNEF 2.1.3.2)."""
    attributes = [
        (1, 0x89006, b"\0\0\1\0"),
        (2, 0x69002, b"\1\0" + b"\xff" * 8 + bytes(4)),
        (2, 0x18010, name.encode() + b"\0"),
        (2, 0x6800F, b"content"),
    ]
    encoded = (struct.pack(f"<BII{len(it)}sH", level, kind, len(it), it, sum(it)) for level, kind, it in attributes)
    return struct.pack("<IH", 0x223E9F78, 1) + b"".join(encoded)
