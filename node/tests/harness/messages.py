"""Builds and reads messages. `testsite.message` is the basic one."""

import email
import email.policy
import io
import zipfile

from testsite import message

SENDER = "sender@outside.test"
# Every spam filter takes this line for spam.
GTUBE = b"XJS*C4JDBQADN1.NSBN3*2IDNEN*GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X\r\n"
GTUBE_TEXT = GTUBE.decode().strip()


def message_from(author, ident, *arguments, **options):
    return message(ident, *arguments, **options).replace(SENDER.encode(), author.encode(), 1)


def parse(raw):
    return email.message_from_bytes(raw, policy=email.policy.default)


def zipped(files, method=zipfile.ZIP_DEFLATED):
    """A ZIP archive with these names and contents."""
    with zipfile.ZipFile(buffer := io.BytesIO(), "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return buffer.getvalue()
