"""The test Internet is as hostile as the other cases assume. No node runs here."""

import errno
import smtplib
import socket
import time

import pytest
import timing
from harness import mail
from harness.servers import MX, SMART_HOST, SMART_HOST_PASSWORD


def connect(host, address, source="", seconds=1):
    with host.network():
        socket.create_connection(address, seconds, (source, 0)).close()


def test_a_line_delays_translates_filters_and_fails(internet):
    fibre = internet.line("fibre", "198.51.100.7", "192.168.1")
    pc = internet.node("pc", 11, eth0=fibre, eth1=internet.line("dsl", "203.0.113.9", "192.168.2"))
    assert internet.postfix.last_hop(mail.deliver(pc, MX, mail.compose(), 30)) == (fibre.address, "mx.other.example")
    assert pc.run(f"dig +short @{fibre.gateway} mx.other.example").stdout.split() == [MX]
    start = time.monotonic()
    connect(pc, (MX, 25), seconds=timing.limit(1))
    assert time.monotonic() - start >= 0.030
    with pytest.raises(TimeoutError):
        connect(pc, (MX, 25), source="192.168.2.11")

    fibre.fail("silent")
    with pytest.raises(TimeoutError):
        connect(pc, (MX, 25))
    fibre.fail("down")
    with pytest.raises(OSError, check=lambda error: error.errno == errno.ENETUNREACH):
        connect(pc, (MX, 25), seconds=timing.limit(1))

    fibre.restore()
    fibre.renumber("198.51.100.8")
    assert internet.postfix.last_hop(mail.deliver(pc, MX, mail.compose(), 30))[0] == "198.51.100.8"


def test_carrier_nat_reaches_only_the_smart_host(internet):
    pc = internet.node("pc", 11, usb0=internet.line("mobile", "203.0.113.200", "192.168.3", carrier_nat=True))
    with pytest.raises(TimeoutError):
        connect(pc, (MX, 25))
    message = mail.compose()
    with pc.network(), smtplib.SMTP_SSL(SMART_HOST, 465, "pc.example.org", timeout=30) as client:
        with pytest.raises(smtplib.SMTPRecipientsRefused):
            client.send_message(message)
        client.login("office", SMART_HOST_PASSWORD)
        client.send_message(message)
    assert internet.postfix.last_hop(message["Subject"]) == ("203.0.113.200", "smtp.provider.example")
