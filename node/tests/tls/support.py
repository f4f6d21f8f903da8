"""A shifted clock for nodes, and the certificates that they serve to old clients."""

import re
import ssl
import subprocess

import timing
from testsite import need

RSA_SUITE, CBC_SUITE = "ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-SHA"
RSA_ONLY, CBC_ONLY = f"-tls1_2 -cipher {RSA_SUITE}", f"-tls1_2 -cipher {CBC_SUITE}"

YEAR = 365 * 24 * 3600


def served(site, options, service="smtp", name="client.test"):
    """The certificate that s_client gets, in DER; `None` if the handshake fails."""
    starttls = {"smtp": "smtp", "submission": "smtp", "imap": "imap"}.get(service)
    command = [need("openssl"), "s_client", "-connect", "{}:{}".format(*site.address(1, service)), *options.split()]
    command += ["-starttls", starttls, "-name", name] if starttls else []
    done = subprocess.run(command, input="", capture_output=True, text=True, errors="replace", timeout=timing.limit(60))
    found = re.search("-----BEGIN CERTIFICATE.*?END CERTIFICATE-----", done.stdout, re.S)
    return ssl.PEM_cert_to_DER_cert(found[0]) if found and done.returncode == 0 else None
