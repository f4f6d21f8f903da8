"""Messages and archives for new fixtures."""

from testsite import message, run_program


def text(ident, size=500):
    """A message with the fixture's date."""
    lines = message(ident, size).split(b"\r\n")
    return b"\r\n".join(b"Date: Sun, 15 Jun 2025 15:00:00 +0000" if line[:5] == b"Date:" else line for line in lines)


def send(cluster, node, recipients, ident, size=500):
    cluster.send("sender@outside.test", recipients, text(ident, size), node=node)


def archive(cluster, file, *folders):
    for path in (path for folder in folders for path in (cluster.dir / folder).rglob("*")):
        assert not path.is_file() or str(cluster.dir).encode() not in path.read_bytes(), f"{path} holds a local path"
    # The POSIX format keeps the exact modification times, by which node 1 knows that its index was closed in order.
    options = ["--format=posix", "--owner=0", "--group=0", "--numeric-owner", "--sort=name", "--exclude=admin.sock"]
    options.append("--exclude=survivor.reserve")  # Filler that does not compress; a node creates it again.
    run_program("tar", "-C", cluster.dir, *options, "-cJf", file.resolve(), *folders)
