"""The recipients' Sieve script, and the proof that a server ran it and checked the mail."""

import base64
import imaplib
import socket
from pathlib import Path

from .processes import Failure, host_and_port
from .servers import PASSWORD, Everpost, Server

SCRIPT = Path(__file__).resolve().parents[1] / "peers" / "typical.sieve"
# Where the script and the filter put mail. Every new account has them.
MAILBOXES = ("Archive", "Junk")


def install_script(server: Everpost, address: str) -> None:
    """Uploads and activates the script by ManageSieve (RFC 5804)."""
    script = SCRIPT.read_bytes().replace(b"\n", b"\r\n")
    commands = (
        b'AUTHENTICATE "PLAIN" "%b"' % base64.b64encode(f"\0{address}\0{PASSWORD}".encode()),
        b'PUTSCRIPT "typical" {%d+}\r\n%b' % (len(script), script),
        b'SETACTIVE "typical"',
    )
    try:
        with socket.create_connection(host_and_port(server.of_nodes("managesieve")[0]), 60) as connection:
            lines = connection.makefile("rb")
            # The greeting comes unasked.
            for command in (b"", *commands):
                connection.sendall(command and command + b"\r\n")
                reply = next((line for line in lines if line.startswith((b"OK", b"NO", b"BYE"))), b"no reply")
                if not reply.startswith(b"OK"):
                    raise Failure(f"ManageSieve refused the script of {address}: {reply!r}")
    except (KeyError, OSError) as error:
        raise Failure(f"cannot reach ManageSieve: {error!r}") from None


def verify(server: Server, addresses: list[str], mailbox: str, *fields: str) -> None:
    """Some mail must be in the mailbox. It must have passed SPF, DKIM and DMARC, and have these header fields."""
    for address in addresses:
        with imaplib.IMAP4(*host_and_port(server.addresses["imap"][0]), timeout=60) as imap:
            imap.login(address, PASSWORD)
            if imap.select(mailbox, readonly=True)[1] == [b"0"]:
                continue
            names = " ".join(("Authentication-Results", *fields))
            header = str(imap.fetch("*", f"(BODY.PEEK[HEADER.FIELDS ({names})])")[1])
            if not all(text in header for text in ("spf=pass", "dkim=pass", "dmarc=pass", *(f"{f}:" for f in fields))):
                raise Failure(f"mail to {address} was not checked: {header}")
            return
    raise Failure(f"no message has reached {mailbox}")
