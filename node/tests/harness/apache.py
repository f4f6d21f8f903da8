"""Apache as a WebDAV server."""

import base64
from .certificates import make_certificates
import hashlib

from .waiting import wait_for
from outside import Program, listens
from testsite import need

SECRET = "an app: pässword"
MODULES = "mpm_event alias auth_basic authn_core authn_file authz_core authz_user dav dav_fs headers mime ssl"
CONFIG = """
ServerName 127.0.0.1
Listen 127.0.0.1:{port}
User nobody
Group nogroup
PidFile pid
DefaultRuntimeDir .
ErrorLog error.log
CustomLog access.log %U
TypesConfig /dev/null
AddType application/pdf .pdf
SSLEngine on
SSLCertificateFile server.pem
SSLCertificateKeyFile server.key
DocumentRoot files
DavLockDB locks
LimitRequestBody 0
Redirect 307 /ann/moved /elsewhere
<Location />
    Dav on
    AuthType Basic
    AuthName files
    AuthUserFile users
    Require valid-user
</Location>
<Location /ann/unconditional>
    RequestHeader unset If-None-Match
</Location>
"""


class Apache(Program):
    """A WebDAV server with the user ann, whose folder is `home`."""

    def __init__(self, here, port):
        self.here, self.home, self.url = here, here / "files/ann", f"https://127.0.0.1:{port}"
        self.home.mkdir(parents=True)
        for folder in here, self.home.parent, self.home:
            folder.chmod(0o777)
        make_certificates(here)
        self.set_password(SECRET)
        modules = [f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in MODULES.split()]
        (here / "conf").write_text("\n".join(modules) + CONFIG.format(port=port))
        # When it stops, it signals its whole process group.
        super().__init__(["setsid", need("apache2"), "-DFOREGROUND", "-d", here, "-f", "conf"], here / "error.log")
        wait_for("Apache", lambda: listens("127.0.0.1", port) or self.child.poll() is not None)
        assert self.child.poll() is None, self.log.read_text()

    def set_password(self, password, user="ann"):
        digest = base64.b64encode(hashlib.sha1(password.encode()).digest()).decode()
        (self.here / "users").write_text(f"{user}:{{SHA}}{digest}\n")

    def finish(self):
        """Stops it, and returns the paths that were asked for."""
        self.stop()
        return set((self.here / "access.log").read_text().splitlines())
