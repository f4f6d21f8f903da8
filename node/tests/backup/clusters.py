"""New clusters to back up and to restore into."""

import contextlib
import json
import re
import signal
import time

from harness.cluster import Cluster, read_account
from harness.site import running_site
from harness.waiting import wait_for
from testsite import PASSWORD, message, ok


def read_mail(site, node, address, password=PASSWORD):
    with site.login(node, address, password, timeout=120) as client:
        return read_account(client, only_selectable=True)


@contextlib.contextmanager
def new_cluster(nodes=1, **options):
    with running_site(Cluster, **options) as site:
        site.start_outside()
        site.add_nodes(nodes)
        if nodes > 2:
            site.wait_clean(timeout=180)
        yield site


def append(client, mailbox, ident, flags="", size=600):
    ok(client.append(mailbox, flags and f"({flags})", '"17-May-2021 08:30:00 +0000"', message(ident, size)))


def expunge(client, mailbox, uids):
    ok(client.select(mailbox))
    ok(client.uid("STORE", uids, "+FLAGS.SILENT", r"(\Deleted)"))
    ok(client.expunge())


def kill_when(site, condition, *arguments):
    """Kills a command once the condition holds. It is suspended during each check, so that it cannot end meanwhile."""

    def has_progressed():
        child.send_signal(signal.SIGCONT)
        time.sleep(0.01)
        child.send_signal(signal.SIGSTOP)
        return child.poll() is not None or condition()

    with site.spawn(*arguments) as child:
        try:
            wait_for("progress", has_progressed, 300, 0)
            assert child.poll() is None, f"it ended before it was killed: {child.stderr.read()!r}"
        finally:
            child.kill()


def ids_of(account):
    texts = (it["text"] for box in account.values() for it in box["messages"].values())
    return sorted(re.search(r"X-E2E-Id: (\S+)", text)[1] for text in texts)


def restore(site, target, *options, code=0):
    """The report, or the error."""
    out, error = site.expect_exit(code, "--json", "backup", "restore", "--from", target, *options, timeout=1800)
    return json.loads(out) if code == 0 else out + error
