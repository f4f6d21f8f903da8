"""LDAP servers on loopback: Debian's slapd and Samba, a proxy that interrupts slapd, and an imitation of others."""

import base64
import io
import os
import select
import signal
import socket
import subprocess

from harness.certificates import server_context
from harness.mocks import TcpServer
from harness.waiting import wait_for_port
from testsite import need, run_program

BASE = "dc=example,dc=test"
ROOT = f"cn=root,{BASE}"
SERVICE = f"cn=everpost,{BASE}"
SERVICE_PASSWORD = "service-Pa55"
CONFIG = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/misc.schema
attributetype ( 1.3.6.1.4.1.32473.1 NAME 'mailQuota' SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
modulepath /usr/lib/ldap
moduleload back_mdb
allow bind_anon_dn
TLSCertificateFile {dir}/server.pem
TLSCertificateKeyFile {dir}/server.key
database mdb
maxsize 1073741824
directory {dir}
suffix "{base}"
rootdn "{root}"
rootpw root
index objectClass,entryUUID eq
limits dn.exact="{service}" size.soft=500 size.hard=500 size.prtotal={total}
{access}
access to attrs=userPassword by * auth
access to * by users read
"""


def ldif(dn, **attributes):
    pairs = [(name, value) for name, values in {"dn": dn, **attributes}.items() for value in listed(values)]
    return "".join(f"{name}:: {base64.b64encode(value.encode()).decode()}\n" for name, value in pairs) + "\n"


def listed(values):
    return values if isinstance(values, list) else [values]


class Editable:
    """A server whose `modify` takes LDIF."""

    def replace(self, dn, name, *values):
        self.modify(f"dn: {dn}\nchangetype: modify\nreplace: {name}\n" + "".join(f"{name}: {it}\n" for it in values))

    def delete(self, *dns):
        self.modify("".join(f"dn: {dn}\nchangetype: delete\n\n" for dn in dns))


class Slapd(Editable):
    """Listens for StartTLS on `port`, and for ldaps on the next one."""

    def __init__(self, directory, port, entries):
        self.dir, self.port, self.process = directory, port, None
        self.config = directory / "slapd.conf"
        self.configure()
        top = ldif(BASE, objectClass="domain", dc="example")
        top += ldif(SERVICE, objectClass="person", cn="everpost", sn="x", userPassword=SERVICE_PASSWORD)
        run_program(need("/usr/sbin/slapadd"), "-q", "-f", self.config, input=(top + entries).encode())
        self.restart()

    def configure(self, total="unlimited", access=""):
        self.config.write_text(
            CONFIG.format(dir=self.dir, base=BASE, root=ROOT, service=SERVICE, total=total, access=access)
        )

    def restart(self, **options):
        self.close()
        self.configure(**options)
        urls = f"ldap://127.0.0.1:{self.port} ldaps://127.0.0.1:{self.port + 1}"
        self.process = subprocess.Popen([need("/usr/sbin/slapd"), "-d", "0", "-f", self.config, "-h", urls])
        wait_for_port("slapd", self.process, self.port + 1, 30)

    def close(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def modify(self, text):
        url = f"ldap://127.0.0.1:{self.port}"
        run_program(need("ldapmodify"), "-a", "-x", "-H", url, "-D", ROOT, "-w", "root", input=text.encode())


class Samba(Editable):
    """A new domain controller that serves only LDAP. Its ports are fixed, so it needs root and a network of its own."""

    REALM, BASE = "corp.example.test", f"DC=corp,{BASE}"

    def __init__(self, directory):
        self.config, self.database = directory / "etc/smb.conf", directory / "private/sam.ldb"
        self.ca, self.certificate = directory / "private/tls/ca.pem", directory / "private/tls/cert.pem"
        options = {
            "interfaces": "127.0.0.1",
            "bind interfaces only": "yes",
            "server services": "ldap",
            # The file system may lack extended attributes.
            "vfs objects": "dfs_samba4 acl_xattr xattr_tdb",
            "log file": directory / "samba.log",
            **dict.fromkeys(("pid directory", "ncalrpc dir", "winbindd socket directory"), directory / "run"),
        }
        (directory / "run").mkdir(parents=True, mode=0o755)
        self.config.parent.mkdir()
        # Without a file of its own, it would start from the system's.
        self.config.touch()
        provision = ["domain", "provision", f"--targetdir={directory}", f"--realm={self.REALM}", "--domain=CORP"]
        provision += ["--host-name=dc1", "--host-ip=127.0.0.1", "--dns-backend=NONE", f"--adminpass={SERVICE_PASSWORD}"]
        provision += [f"--option={name}={value}" for name, value in options.items()]
        run_program(need("samba-tool"), *provision, "-s", self.config, timeout=900)
        command = [need("/usr/sbin/samba"), "--foreground", "--no-process-group", "--model=single", "-s", self.config]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
        wait_for_port("Samba", self.process, 636, 300)

    def close(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def tool(self, *arguments):
        return run_program(need("samba-tool"), *arguments, "-s", self.config, "-H", self.database, timeout=300)

    def modify(self, text):
        command = [need("ldapmodify"), "-a", "-x", "-H", "ldaps://127.0.0.1", "-D", f"Administrator@{self.REALM}"]
        environment = {**os.environ, "LDAPTLS_REQCERT": "never"}
        run_program(*command, "-w", SERVICE_PASSWORD, input=text.encode(), env=environment, timeout=900)


class Server(TcpServer):
    def __init__(self):
        super().__init__(None)
        self.url = f"ldaps://127.0.0.1:{self.port}"


class Proxy(Server):
    """Kills slapd when it has sent `kill_after` bytes on a connection. `largest` is the longest answer so far."""

    def __init__(self, slapd):
        self.slapd, self.kill_after, self.largest = slapd, None, 0
        super().__init__()

    def finish_request(self, client, _):
        with socket.create_connection(("127.0.0.1", self.slapd.port + 1)) as server:
            sent = 0
            while data := (ready := select.select([client, server], [], [])[0][0]).recv(4096):
                (client if ready is server else server).sendall(data)
                sent += len(data) if ready is server else 0
                self.largest = max(self.largest, sent)
                if self.kill_after and sent >= self.kill_after:
                    self.kill_after = None
                    self.slapd.close()
                    return


def ber(tag, *parts):
    body = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    return bytes([tag, 0x84]) + len(body).to_bytes(4, "big") + body


def elements(stream):
    """The (tag, contents) of each BER element in a stream."""
    while head := stream.read(2):
        length = head[1] if head[1] < 0x80 else int.from_bytes(stream.read(head[1] & 0x7F), "big")
        yield head[0], stream.read(length)


def children(contents):
    return list(elements(io.BytesIO(contents)))


class Imitation(Server):
    """Answers as Active Directory does: members in ranges, and a referral in each search. `users` and `groups` map DNs
    to attributes. A filter that mentions groups gets the groups, and likewise for `contacts`."""

    RANGE = 2

    def __init__(self, directory, users, groups):
        self.users, self.groups, self.contacts, self.drops_ranges = users, groups, {}, False
        self.referred = socket.create_server(("127.0.0.1", 0))
        self.tls = server_context(directory / "server.pem", directory / "server.key")
        super().__init__()

    def was_referral_followed(self):
        return bool(select.select([self.referred], [], [], 0)[0])

    def close(self):
        self.referred.close()
        super().close()

    def finish_request(self, client, _):
        with self.tls.wrap_socket(client, server_side=True) as connection:
            for _, message in elements(connection.makefile("rb")):
                (_, number), (tag, request), *_ = children(message)
                fields = [contents for _, contents in children(request)]
                for response in self.bind(fields) if tag == 0x60 else self.search(fields):
                    connection.sendall(ber(0x30, ber(2, number), response))

    def bind(self, fields):
        expected = self.users.get(fields[1].decode(), {}).get("password", SERVICE_PASSWORD)
        yield ber(0x61, ber(10, bytes([0 if fields[2].decode() == expected else 49])), ber(4), ber(4))

    def search(self, fields):
        base, wanted = fields[0].decode(), [name.decode() for _, name in children(fields[7])]
        if base not in self.groups:
            yield ber(0x73, ber(4, f"ldaps://127.0.0.1:{self.referred.getsockname()[1]}/DC=DomainDnsZones,{BASE}"))
            found = self.groups if b"group" in fields[6].lower() else self.users
            found = self.contacts if b"contact" in fields[6] else found
            for dn, attributes in found.items():
                yield self.entry(dn, {name: attributes[name] for name in wanted if name in attributes}, 0)
        elif not self.drops_ranges:
            start = int(wanted[0].removeprefix("member;range=").removesuffix("-*"))
            yield self.entry(base, {"member": self.groups[base]["member"]}, start)
        yield ber(0x65, ber(10, b"\0"), ber(4), ber(4))

    def entry(self, dn, attributes, start):
        if members := attributes.pop("member", None):
            end = start + self.RANGE
            attributes[f"member;range={start}-{end - 1 if end < len(members) else '*'}"] = members[start:end]
        pairs = [
            ber(0x30, ber(4, name), ber(0x31, *(ber(4, it) for it in listed(values))))
            for name, values in attributes.items()
        ]
        return ber(0x64, ber(4, dn), ber(0x30, *pairs))
