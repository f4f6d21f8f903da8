"""Certificates as openssl makes them, a pinned smart host, listeners without STARTTLS, and node certificates that renew
themselves under libfaketime."""

import contextlib
import imaplib
import poplib
import signal
import ssl

import pytest
import timing
from harness.cluster import Cluster
from harness.messages import message_from
from harness.site import shifted_clock
from harness.waiting import wait_for
from outside import Postfix
from testsite import PASSWORD, need, run_program

from tls.support import YEAR

HOSTS = {"TLSv1.3": "127.0.2.1", "TLSv1.2": "127.0.2.2"}
WITHOUT_TLS = "127.0.2.3"


def openssl(cluster, line):
    return run_program(need("openssl"), *line.split(), cwd=cluster.outside).decode()


def make_files(cluster):
    for name, kind in {"rsa": "rsa:2048", "small": "rsa:1024", "p521": "ec -pkeyopt ec_paramgen_curve:P-521"}.items():
        files = f"-keyout {name}.key -out {name}.pem"
        openssl(cluster, f"req -x509 -nodes -days 90 -subj /CN={name} -newkey {kind} {files}")
    for line in (
        "req -new -key rsa.key -subj /CN=old -out v1.csr",
        "x509 -req -in v1.csr -signkey rsa.key -days 90 -out v1.pem",
        "x509 -in rsa.pem -outform DER -out rsa.der",
        "pkey -in rsa.key -outform DER -out key.der",
        "pkey -in rsa.key -aes128 -passout pass:word -out locked.key",
        "rsa -in rsa.key -traditional -aes128 -passout pass:word -out legacy.key",
        "pkcs12 -export -in rsa.pem -inkey rsa.key -passout pass:word -out rsa.pfx",
        "genpkey -algorithm ed25519 -out other.key",
    ):
        openssl(cluster, line)


pytestmark = [pytest.mark.site(kind=Cluster), pytest.mark.story, pytest.mark.usefixtures("orderly_stop")]


def test_start(cluster):
    make_files(cluster)
    use(cluster, "rsa.pem", "rsa.key")
    cluster.add_node(extra=f'[tls]\ncertificate = "{cluster.outside}/chain"\nkey = "{cluster.outside}/key"\n')
    cluster.add_domain([1])


def use(cluster, certificate, key):
    for name, source in (("chain", certificate), ("key", key)):
        (cluster.outside / name).write_bytes((cluster.outside / source).read_bytes())


def test_files_work_or_are_explained(cluster):
    """By `config check`, and by a running node that reloads them."""
    for certificate, key, cause in (
        ("p521.pem", "p521.key", "/key: P-521 keys are not supported: get a certificate"),
        ("small.pem", "small.key", "/key: RSA keys of 1024 bits are not supported: get a certificate"),
        ("rsa.pem", "locked.key", "/key: it is encrypted: decrypt it"),
        ("rsa.pem", "other.key", "/key is not the key of the first certificate"),
        ("rsa.pem", "legacy.key", "/key: it is encrypted: decrypt it"),
        ("rsa.key", "rsa.pem", "/chain: there is no certificate in the file: it has a private key"),
        ("v1.csr", "rsa.key", "/chain: there is no certificate in the file: it has a request"),
        ("rsa.pfx", "rsa.pfx", "`openssl pkcs12`"),
        ("v1.pem", "rsa.key", None),
        ("rsa.der", "key.der", None),
    ):
        use(cluster, certificate, key)
        code, _, said = cluster.ask(1, "config", "check", "--config", cluster.config(1), check=False)
        assert (code == 78 and cause in said) if cause else code == 0, (certificate, key, code, said)
        cluster.children[1].send_signal(signal.SIGHUP)
        if cause:
            cluster.wait_status(1, cause, lambda status, cause=cause: cause in str(status["checks"]))
        else:
            expected = ssl.PEM_cert_to_DER_cert(openssl(cluster, f"x509 -in {certificate}"))
            wait_for(certificate, lambda expected=expected: served(cluster) == expected, 30, 0.2)
    date = openssl(cluster, "x509 -in rsa.pem -noout -enddate -dateopt iso_8601")[len("notAfter=") :][:10]
    status = cluster.status(1)["certificate"]
    assert (status["self_signed"], status["expiry_date"]) == (True, date), status


def served(cluster):
    with cluster.smtp(1) as client:
        client.starttls()
        return client.sock.getpeercert(binary_form=True)


def test_a_pinned_smart_host(cluster):
    files = {"smtpd_tls_chain_files": f"{cluster.outside}/rsa.key, {cluster.outside}/v1.pem"}
    listeners = [(address, {**files, "smtpd_tls_protocols": version}) for version, address in HOSTS.items()]
    listeners.append((WITHOUT_TLS, {"smtpd_tls_security_level": "none"}))
    printed = openssl(cluster, "x509 -in v1.pem -noout -fingerprint -sha256")
    fingerprint = printed.strip().split("=")[1]

    def test(address, *pin):
        cluster.everpost("route", "set", "far.test", f"smtp://{address}:{cluster.relay_port}", *pin)
        return cluster.everpost("route", "test", "anna@far.test", check=False)

    with Postfix(cluster, "mx.far.test", ["far.test"], "127.0.2.4", ["anna"], listeners) as postfix:
        for address in HOSTS.values():
            for pin in (("--fingerprint", printed), ("--certificate", cluster.outside / "v1.pem")):
                code, said, error = test(address, *pin)
                assert code == 0 and fingerprint in said, (said, error)
        assert fingerprint in cluster.everpost("route", "list")
        code, _, error = test(WITHOUT_TLS, "--fingerprint", fingerprint)
        assert code == 1 and "does not offer TLS" in error, error
        code, _, error = test(HOSTS["TLSv1.3"], "--certificate", cluster.outside / "rsa.pem")
        assert code == 1 and fingerprint in error, error
        text = message_from(cluster.user(1), "pinned")
        cluster.submit(1, ["anna@far.test"], text)
        wait_for("a deferral", lambda: fingerprint in str(cluster.queue()), 30, 0.2)
        assert not postfix.mail("anna")
        test(HOSTS["TLSv1.3"], "--fingerprint", fingerprint.replace(":", "").lower())
        cluster.retry_queue()
        (arrived,) = wait_for("the message", lambda: postfix.mail("anna"), 30, 0.2)
        assert b"using TLSv1.3" in arrived, arrived


def restart(cluster, number, **environment):
    cluster.end(number, signal.SIGTERM)
    cluster.start(number, **environment)


def test_starttls_is_switched_off(cluster):
    port = cluster.address(1, "smtp")[1]
    restart(cluster, 1, EVERPOST_LISTEN__NO_STARTTLS=f"imap, pop3, {port}")
    cluster.wait_serving(1)
    with cluster.smtp(1) as client:
        assert not client.has_extn("starttls") and client.docmd("STARTTLS")[0] == 502
    with cluster.smtp(1, "submission") as client:
        client.starttls()
        client.login(cluster.user(1), PASSWORD)
    with imaplib.IMAP4(*cluster.address(1, "imap"), timeout=timing.limit(30)) as client:
        client.send(b"a STARTTLS\r\n")
        assert "STARTTLS" not in client.capabilities and client.readline().startswith(b"a BAD")
    with contextlib.closing(poplib.POP3(*cluster.address(1, "pop3"), timeout=timing.limit(30))) as client:
        assert "STLS" not in client.capa()
        client.sock.sendall(b"STLS\r\n")
        assert client.file.readline().startswith(b"-ERR")


def connected(status):
    return all(node["state"] in ("self", "connected") for node in status["nodes"])


def test_a_join_logs_no_refusal(cluster):
    cluster.add_node()
    number = cluster.configure()
    token = cluster.json("node", "add", f"mx{number}")["token"]
    join = ["node", "join", "--token", "-", "--config", cluster.config(number)]
    run_program(cluster.binary, *join, input=f"{token}\r\n".encode())
    cluster.start(number)
    cluster.wait_clean(timeout=180)
    for number in (1, 2, 3):
        assert "peer refused" not in cluster.log_since(number, 0), cluster.log_since(number, 0)


def renewals(cluster):
    return [cluster.log_since(number, 0).count("cluster certificate was renewed") for number in (1, 2, 3)]


def test_a_wrong_clock_does_no_harm(cluster):
    """Node 3 renews by a clock that is 12 years ahead, and the others accept the result once it is set right."""
    restart(cluster, 3, **shifted_clock(f"+{12 * YEAR}"))
    wait_for("a renewal", lambda: renewals(cluster)[2], 60, 0.2)
    restart(cluster, 3)
    cluster.wait_status(3, "all connections", connected)


def test_nodes_that_were_off_past_the_end(cluster):
    """All certificates have expired, and so has that of the authority."""
    for number in (1, 2, 3):
        cluster.end(number, signal.SIGTERM)
    before = renewals(cluster)
    cluster.variables = shifted_clock(f"+{40 * YEAR}")
    for number in (1, 2, 3):
        cluster.start(number)
    cluster.wait_clean(timeout=180)
    assert renewals(cluster) == [count + 1 for count in before]
    restart(cluster, 2)
    cluster.wait_status(2, "all connections", connected)
    cluster.add_node()
    cluster.wait_status(4, "all connections", connected)
    assert renewals(cluster) == [count + 1 for count in before]
