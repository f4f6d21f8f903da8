"""dkimpy and OpenDKIM as signers and verifiers. Both get public keys from the test and never ask DNS."""

import base64
import json
import re
import subprocess

import timing
from testsite import Skipped, need, run_program

ALGORITHMS = ("rsa", "ed25519")
PARTNER = "partner.test"
# Debian installs dkimpy for its own Python only.
PYTHON = "/usr/bin/python3"
DKIMPY_VERIFY = """
import dkim, json, sys
keys, message = json.loads(sys.argv[1]), dkim.DKIM(sys.stdin.buffer.read())
sys.exit(not message.verify(dnsfunc=lambda name, timeout=5: keys[name.decode().rstrip(".")].encode()))
"""
DKIMPY_SIGN = """
import dkim, sys
selector, domain, key, algorithm, form = (argument.encode() for argument in sys.argv[1:])
options = {"signature_algorithm": algorithm, "canonicalize": form.split(b"/")}
sys.stdout.buffer.write(dkim.sign(sys.stdin.buffer.read(), selector, domain, open(key, "rb").read(), **options))
"""


def txt(name, text):
    """A line of a zone file."""
    return f"{name}. 300 TXT " + " ".join(f'"{text[at : at + 255]}"' for at in range(0, len(text), 255))


def split_signatures(text):
    """The signature fields of a message that smtp-sink wrote, and the message behind them."""
    text = text[text.index(b"DKIM-Signature:") :].replace(b"\n", b"\r\n")
    fields = []
    while field := re.match(rb"DKIM-Signature:.*\r\n(?:[ \t].*\r\n)*", text):
        fields.append(field[0])
        text = text[field.end() :]
    return fields, text


class Signers:
    """Signs for `domain`, with one key of each algorithm. The selector is the algorithm's name."""

    def __init__(self, directory, domain):
        need("opendkim")
        if subprocess.run([PYTHON, "-c", "import dkim, nacl"], capture_output=True).returncode:
            raise Skipped("python3-dkim or python3-nacl is not installed")
        self.dir, self.domain, self.keys = directory, domain, {}
        for algorithm in ALGORITHMS:
            pem = self.dir / f"{algorithm}.pem"
            run_program("openssl", "genpkey", "-algorithm", algorithm, "-out", pem)
            public = run_program("openssl", "pkey", "-in", pem, "-pubout", "-outform", "DER")
            if algorithm == "rsa":
                for_dkimpy = run_program("openssl", "rsa", "-in", pem, "-traditional")
            else:
                for_dkimpy = base64.b64encode(run_program("openssl", "pkey", "-in", pem, "-outform", "DER")[-32:])
                public = public[-32:]
            (self.dir / f"{algorithm}.key").write_bytes(for_dkimpy)
            record = f"v=DKIM1; k={algorithm}; p={base64.b64encode(public).decode()}"
            self.keys[f"{algorithm}._domainkey.{domain}"] = record

    def records(self):
        return [txt(name, text) for name, text in self.keys.items()]

    def dkimpy_sign(self, text, algorithm, form):
        arguments = (algorithm, self.domain, self.dir / f"{algorithm}.key", f"{algorithm}-sha256", form)
        return run_program(PYTHON, "-c", DKIMPY_SIGN, *arguments, input=text) + text

    def opendkim_sign(self, text, algorithm, form):
        settings = (
            f"Mode s\nDomain {self.domain}\nSelector {algorithm}\nKeyFile {self.dir}/{algorithm}.pem\n"
            f"SignatureAlgorithm {algorithm}-sha256\nCanonicalization {form}\nRequireSafeKeys no\n"
        )
        value = re.search(rb"hname='DKIM-Signature' hvalue='([^']*)'", self.opendkim(settings, text, {}))[1]
        return b"DKIM-Signature: " + value.replace(b"\n", b"\r\n") + b"\r\n" + text

    def dkimpy_verifies(self, text, keys):
        command = [PYTHON, "-c", DKIMPY_VERIFY, json.dumps(keys)]
        return subprocess.run(command, input=text, capture_output=True, timeout=timing.limit(60)).returncode == 0

    def opendkim_verifies(self, text, keys):
        return b"dkim=pass" in self.opendkim("Mode v\n", text, keys)

    def opendkim(self, settings, text, keys):
        (self.dir / "keys").write_text("".join(f"{name} {record}\n" for name, record in keys.items()))
        (self.dir / "opendkim.conf").write_text(f"{settings}TestPublicKeys {self.dir}/keys\n")
        (self.dir / "message").write_bytes(text)
        command = ["opendkim", "-x", self.dir / "opendkim.conf", "-t", self.dir / "message", "-vvv"]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timing.limit(60))
        return done.stdout
