"""A device that syncs with vdirsyncer."""

import re

from testsite import need, run_program

PAIR = """
[pair {kind}]
a = "{kind}_local"
b = "{kind}_remote"
collections = ["from a", "from b"]
metadata = {metadata}

[storage {kind}_local]
type = "filesystem"
path = "{folder}/{kind}"
fileext = "{extension}"

[storage {kind}_remote]
type = "{kind}"
url = "{user.origin}/"
username = "{user.address}"
password = "{user.password}"
verify = "{user.site.ca}"
"""


class Device:
    """A folder that vdirsyncer keeps in step with one node. It is given only the host and port."""

    def __init__(self, user, name):
        self.folder = user.site.dir / name
        self.folder.mkdir()
        config = f'[general]\nstatus_path = "{self.folder}/status"\n'
        for kind, extension, metadata in ("caldav", ".ics", '["displayname", "color"]'), ("carddav", ".vcf", "[]"):
            config += PAIR.format(kind=kind, extension=extension, metadata=metadata, folder=self.folder, user=user)
        (self.folder / "config").write_text(config)

    def run(self, command):
        """Returns how many objects it has copied or deleted."""
        line = need("vdirsyncer"), "--config", self.folder / "config", command
        log = run_program("sh", "-c", '"$@" 2>&1', "sh", *line, input=b"y\n" * 20, timeout=300).decode()
        # Version 0.19.0 warns of "no etag" exactly when it has one.
        assert not re.search("(?m)^(warning(?!: No collection|: Deleting an item with no etag)|error)", log), log
        return len(re.findall("(?m)^(Copying|Deleting)", log))

    def write(self, path, text):
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_bytes(text.encode())

    def files(self):
        paths = [*self.folder.glob("caldav/*/*.ics"), *self.folder.glob("carddav/*/*.vcf")]
        return {str(path.relative_to(self.folder)): path.read_bytes().decode() for path in paths}
