"""TLS contexts and self-signed certificates. `site.authority` issues certificates that the nodes trust."""

import ssl

from testsite import need, run_program


def server_context(certificate, key=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


def unverified_context():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def write_self_signed(certificate, key, name):
    """An RSA certificate for the address 127.0.0.1."""
    request = f"req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -addext subjectAltName=IP:127.0.0.1"
    request += " -addext basicConstraints=critical,CA:FALSE"
    run_program(need("openssl"), *request.split(), "-keyout", key, "-out", certificate)


def make_certificates(directory):
    """Writes ca.pem, and server.pem for the address 127.0.0.1."""
    request = [need("openssl"), "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run_program(*request, "-subj", "/CN=Test CA", "-keyout", "ca.key", "-out", "ca.pem", cwd=directory)
    request += ["-CA", "ca.pem", "-CAkey", "ca.key", "-subj", "/CN=ldap", "-keyout", "server.key", "-out", "server.pem"]
    run_program(
        *request, "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", cwd=directory
    )
