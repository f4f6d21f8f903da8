"""SeaweedFS as a real S3 server on loopback."""

import json
import os

from outside import Program, listens
from testsite import need, run_program

from .mocks import free_ports
from .waiting import wait_for

HOST, BUCKET = "127.0.0.1", "everpost"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}


class Seaweed(Program):
    """One bucket, with its data in a new `directory`. `WEED` names the program if it is not on the path."""

    def __init__(self, directory, bucket=BUCKET, options=()):
        # SeaweedFS also reads its flags from the environment, and the CI scripts keep a path in DEBUG.
        weed = ["env", "-u", "DEBUG", need(os.environ.get("WEED", "weed"))]
        directory.mkdir()
        key = {"accessKey": CREDENTIALS["AWS_ACCESS_KEY_ID"], "secretKey": CREDENTIALS["AWS_SECRET_ACCESS_KEY"]}
        identity = {"name": "tester", "credentials": [key], "actions": ["Admin", "Read", "Write", "List"]}
        (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        names = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
        ports = free_ports(*names)
        self.port, self.bucket = ports["s3.port"], bucket
        command = [*weed, "server", f"-dir={directory}", f"-ip={HOST}", f"-ip.bind={HOST}", "-master.telemetry=false"]
        command += ["-s3", f"-s3.config={directory}/s3.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256"]
        command += ["-volume.max=32", "-volume.minFreeSpace=0", *(f"-{name}={port}" for name, port in ports.items())]
        super().__init__([*command, *options], directory / "log")
        master = f"{HOST}:{ports['master.port']}.{ports['master.port.grpc']}"
        try:
            wait_for("SeaweedFS", lambda: self.child.poll() is not None or listens(HOST, self.port), 120, 0.2)
            assert self.child.poll() is None, self.log.read_text()[-2000:]
            create = f"s3.bucket.create -name {bucket}\n".encode()
            run_program(*weed, "shell", f"-master={master}", input=create)
        except BaseException:
            self.stop()
            raise

    def url(self, prefix):
        return f"s3://{self.bucket}/{prefix}?endpoint=http://{HOST}:{self.port}&region=us-east-1"
