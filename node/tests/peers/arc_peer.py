"""dkimpy's ARC for a message on standard input. It never asks DNS.

arc_peer.py seal DOMAIN KEY_FILE RESULTS    prints the message with one more set; the selector is `rsa`
arc_peer.py verify RECORDS_AS_JSON          prints the chain's status and the sealers, from the newest on
"""

import json
import sys
from pathlib import Path

import dkim


def seal(text: bytes, domain: str, key_file: str, results: str) -> None:
    text = f"Authentication-Results: {domain}; {results}\r\n".encode() + text
    key = Path(key_file).read_bytes()
    fields = dkim.arc_sign(text, b"rsa", domain.encode(), key, domain.encode(), include_headers=[b"from", b"subject"])
    assert len(fields) == 3, fields
    sys.stdout.buffer.write(b"".join(fields) + text)


def verify(text: bytes, records: str) -> None:
    keys = json.loads(records)
    status, sets, _ = dkim.arc_verify(text, dnsfunc=lambda name, timeout=5: keys[name.decode().rstrip(".")].encode())
    print(b" ".join([status or b"ended", *(each["as-domain"] for each in sets)]).decode())


if __name__ == "__main__":
    (seal if sys.argv[1] == "seal" else verify)(sys.stdin.buffer.read(), *sys.argv[2:])
