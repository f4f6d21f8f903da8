"""Builds winmail.dat files (MS-OXTNEF) and opaque-signed S/MIME for tests."""

import base64
import struct

IID_MESSAGE = bytes.fromhex("0703020000000000c000000000000046")


def properties(values):
    """A list of MAPI properties, from {id: value}. The value's type decides the property's; a tuple is an object."""
    data = struct.pack("<I", len(values))
    for name, value in values.items():
        if isinstance(value, int):
            data += struct.pack("<HHI", 3, name, value)
            continue
        kind = {str: 0x1F, bytes: 0x102, tuple: 0x0D}[type(value)]
        raw = (value + "\0").encode("utf-16-le") if kind == 0x1F else b"".join(value) if kind == 0x0D else value
        data += struct.pack("<HHII", kind, name, 1, len(raw)) + raw + bytes(-len(raw) % 4)
    return data


def tnef(message, *attachments):
    """A winmail.dat, from the properties of the message and of each attachment."""
    attributes = [(1, 0x89006, struct.pack("<I", 0x10000)), (1, 0x69003, properties(message))]
    for attachment in attachments:
        attributes += [(2, 0x69002, bytes(14)), (2, 0x69005, properties(attachment))]
    return struct.pack("<IH", 0x223E9F78, 1) + b"".join(
        struct.pack("<BII", level, name, len(value)) + value + struct.pack("<H", sum(value) & 0xFFFF)
        for level, name, value in attributes)


def file(name, content, cid=None):
    return {0x3707: name, 0x3701: content, **({0x3712: cid} if cid else {})}


def embedded(message):
    return {0x3701: (IID_MESSAGE, message)}


def html(text):
    return {0x3FDE: 1251, 0x1013: text.encode("cp1251")}


def rtf(source):
    """Compressed RTF of literals alone. Its last reference points at the place to write next."""
    tokens = [bytes([byte]) for byte in source] + [struct.pack(">H", (207 + len(source)) % 4096 << 4)]
    runs = [tokens[at:at + 8] for at in range(0, len(tokens), 8)]
    data = b"".join(bytes([(len(run[-1]) - 1) << len(run) - 1]) + b"".join(run) for run in runs)
    return {0x1009: struct.pack("<II4sI", len(data) + 12, len(source), b"LZFu", 0) + data}


def signed(content):
    """A SignedData without signers, in indefinite lengths and with the content in pieces."""
    def wrap(tag, *items):
        return bytes([tag, 0x80]) + b"".join(items) + b"\0\0"
    oid = bytes.fromhex("06092a864886f70d0107")
    pieces = [content[at:at + 100] for at in range(0, len(content), 100)]
    encapsulated = wrap(0x30, oid + b"\1", wrap(0xA0, wrap(0x24, *(bytes([4, len(it)]) + it for it in pieces))))
    return wrap(0x30, oid + b"\2", wrap(0xA0, wrap(0x30, b"\2\1\1\x31\0", encapsulated, b"\x31\0")))


def leaf(content_type, content, *fields):
    header = "".join(f"{field}\r\n" for field in (f"Content-Type: {content_type}", *fields)).encode()
    return header + b"Content-Transfer-Encoding: base64\r\n\r\n" + base64.encodebytes(content).replace(b"\n", b"\r\n")


def multipart(content_type, *parts):
    boundary = content_type.split(";")[0].encode()
    body = b"".join(b"\r\n--%s\r\n%s" % (boundary, part) for part in parts)
    header = b"Content-Type: multipart/%s; boundary=%s\r\n" % (content_type.encode(), boundary)
    return header + body + b"\r\n--%s--\r\n" % boundary


def outlook(text, winmail):
    """What Outlook sends: plain text and a winmail.dat."""
    return multipart("mixed", leaf("text/plain; charset=utf-8", text.encode()),
                     leaf("application/ms-tnef; name=winmail.dat", winmail))


def opaque(entity):
    return leaf("application/pkcs7-mime; smime-type=signed-data; name=smime.p7m", signed(entity),
                "Content-Disposition: attachment; filename=smime.p7m")
