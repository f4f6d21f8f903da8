"""Mail to servers that are slow, rude or broken: smtp-sink in its modes, and some that only listen.

Nothing hangs, what fails for good comes back to its sender, what may work later waits and is delivered once the server is well, and
meanwhile mail to other domains goes out as if those servers were not there.
"""

import contextlib
import smtplib
import time

import timing
from dsn import report_about, reports
from outside import Babbler, DeafHost, NameServer, OutsideSite, Sink
from testsite import PASSWORD, Run, memory, message, wait_for

# By name of the domain: what smtp-sink is told.
DELIVERED = {
    # Without pipelining, which smtp-sink confuses with its own pauses.
    "slow": ["-p", "-W", "CONNECT:2", "-W", "RCPT:1", "-w", "2"],
    "helo-only": ["-e"],
    "no-pipelining": ["-p"],
    "no-extensions": ["-p", "-8", "-N", "-E"],
    "refuses-ehlo": ["-f", "EHLO"],
    "loses-quit": ["-q", "QUIT"],
}
FAILED = {
    "refuses-mail": ["-f", "MAIL"],
    "refuses-rcpt": ["-f", "RCPT"],
    "refuses-data": ["-f", "DATA"],
    "refuses-dot": ["-f", "."],
    "refuses-before-the-end": ["-A", "0"],
}
WAITING = {
    "leaves-at-once": ["-q", "CONNECT"],
    "leaves-at-mail": ["-q", "MAIL"],
    "leaves-at-rcpt": ["-q", "RCPT"],
    "leaves-at-data": ["-q", "DATA"],
    "leaves-at-dot": ["-q", "."],
    "closes-at-rcpt": ["-Q", "RCPT"],
    "closes-at-dot": ["-Q", "."],
    "not-now-at-mail": ["-r", "MAIL"],
    "not-now-at-rcpt": ["-r", "RCPT"],
    "not-now-at-dot": ["-r", "."],
}
# They keep an attempt for as long as they like: no reply, no connection, a reply without an end.
SILENT = {"mute": ["-W", "CONNECT:600"]}
DEAF, ENDLESS = "deaf", "endless"
MODES = {**DELIVERED, **FAILED, **WAITING, **SILENT}
GOOD = [f"good{number}" for number in range(10)]
ADDRESSES = {name: f"127.0.3.{number}" for number, name in enumerate([*MODES, DEAF, ENDLESS, "good"], 1)}
SENDER, WATCHED, LIMITED = 1, 2, 3
# From the `250` for a message until its server has it, while all the others misbehave.
DELAY_MAX = 5.0
# MiB, at any time. The server whose greeting has no end would fill more in a second.
MEMORY_MAX = 256


def ident_of(name):
    return f"sink-{name}"


def taken(sink, ident):
    """How often a server took a message."""
    return sum(f"X-E2E-Id: {ident}\n".encode() in text for _, text in sink.transactions())


def send_to_all(site, sinks):
    for name in [*MODES, DEAF, ENDLESS]:
        # Not all of them take octets above 127.
        text = message(ident_of(name), 1500).decode().encode("ascii", "replace")
        site.submit(SENDER, [f"somebody@{name}.test"], text)


def others_are_not_delayed(site, sinks):
    slowest = 0.0
    for number in range(40):
        ident = f"good-{number}"
        site.submit(WATCHED, [f"somebody@{GOOD[number % len(GOOD)]}.test"], message(ident, 1500), node=1 + number % site.count)
        begin = time.monotonic()
        wait_for(f"{ident} at its server", lambda: taken(sinks["good"], ident), 2 * DELAY_MAX, 0.01)
        slowest = max(slowest, time.monotonic() - begin)
        time.sleep(0.1)
    print(f"        slowest after {slowest * 1000:.0f} ms")
    assert slowest < timing.limit(DELAY_MAX), f"{slowest:.1f} s"


def one_limit_for_all_nodes(site, sinks):
    """A user may send to 60 recipients in five minutes, whichever nodes take them."""
    nodes = range(1, site.count + 1)
    each = 60 // site.count
    for node in nodes:
        site.submit(LIMITED, [f"limit{node}-{number}@{GOOD[0]}.test" for number in range(each)], message(f"limit-{node}", 500), node=node)
    for node in nodes:
        with contextlib.closing(site.smtp(node, "submission")) as client:
            client.starttls()
            client.login(site.user(LIMITED), PASSWORD)
            try:
                client.sendmail(site.user(LIMITED), [f"more@{GOOD[0]}.test"], message("limit-more", 500), ["BODY=8BITMIME"])
            except smtplib.SMTPDataError as error:
                assert error.smtp_code == 450 and b"60 recipients" in error.smtp_error, error
            else:
                raise AssertionError(f"node {node} takes more than 60")


def slow_and_old_ones_get_it(site, sinks):
    for name in DELIVERED:
        wait_for(f"the message for {name}", lambda: taken(sinks[name], ident_of(name)), 30, 0.1)


def refusals_come_back(site, sinks):
    for name in FAILED:
        report, recipient = report_about(site, SENDER, f"somebody@{name}.test")
        assert recipient["Action"] == "failed" and recipient["Status"].startswith("5."), recipient.items()
        assert f"X-E2E-Id: {ident_of(name)}".encode() in report.returned


def the_rest_waits(site, sinks):
    for name in WAITING:
        tried = lambda: [entry["state"] for entry in site.queue(f"somebody@{name}.test")] == ["deferred"]
        wait_for(f"an attempt at {name}", tried, 60, 0.3)
    for name in (*SILENT, DEAF, ENDLESS):
        assert len(site.queue(f"somebody@{name}.test")) == 1, name
    assert len(reports(site, SENDER)) == len(FAILED)


def memory_is_bounded(site, sinks):
    high = max(memory(node["pid"], "VmHWM") for node in site.info["nodes"])
    print(f"        peak {high:.0f} MiB")
    assert high < MEMORY_MAX, f"{high:.0f} MiB"


def well_again(site, sinks, stack):
    """All are exchanged for servers that work. What was cut off after the end of data may come twice, the rest comes once; but
    smtp-sink also writes down what it then refuses for now."""
    for name in (*WAITING, *SILENT, DEAF, ENDLESS):
        sinks[name].stop()
        sinks[name] = stack.enter_context(Sink(site, ADDRESSES[name]))
    names = (*WAITING, *SILENT, DEAF, ENDLESS)

    def all_there():
        site.retry_queue()
        return all(taken(sinks[name], ident_of(name)) for name in names)

    wait_for("everything that waited", all_there, 60, 1)
    wait_for("an empty queue", lambda: not site.queued(), 30, 0.3)
    for name in (*DELIVERED, *names):
        count = taken(sinks[name], ident_of(name))
        assert count == 1 or name in ("leaves-at-dot", "closes-at-dot", "not-now-at-dot") and count == 2, (name, count)


def start_outside(site, stack):
    hosts = [f"{name} MX 10 mx.{name}\nmx.{name} A {ADDRESSES[name]}" for name in [*MODES, DEAF, ENDLESS]]
    hosts += [f"{name} MX 10 mx.good" for name in GOOD] + [f"mx.good A {ADDRESSES['good']}"]
    stack.enter_context(NameServer(site, hosts))
    sinks = {name: stack.enter_context(Sink(site, ADDRESSES[name], *options)) for name, options in MODES.items()}
    sinks["good"] = stack.enter_context(Sink(site, ADDRESSES["good"]))
    sinks[DEAF] = stack.enter_context(DeafHost(site, ADDRESSES[DEAF]))
    sinks[ENDLESS] = stack.enter_context(Babbler(site, ADDRESSES[ENDLESS]))
    return sinks


def main():
    run = Run(__doc__)
    run.parse()
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(run.site(OutsideSite, users=3))
        sinks = site and run.case("the outside starts", start_outside, site, stack)
        if sinks:
            site.everpost("setting", "set", "submission.pacing", "off")
            for test in (
                send_to_all, others_are_not_delayed, one_limit_for_all_nodes, slow_and_old_ones_get_it, refusals_come_back, the_rest_waits,
                memory_is_bounded,
            ):
                run.case(test.__name__.replace("_", " "), test, site, sinks)
            run.case("well again", well_again, site, sinks, stack)
            run.case("all copies agree", site.wait_equal)
    run.finish()


if __name__ == "__main__":
    main()
