"""Debian's MIT Kerberos KDC on a loopback port. It reads and writes only the files in its own directory."""

import os
import re
import socket
import subprocess
from pathlib import Path

from harness.broker import free_ports
from harness.packages import Unpacked
from harness.stores import must
from harness.waiting import until

REALM = "OTTLA.TEST"
# By the numbers that IANA has assigned.
AES_TYPES = {17: "aes128-cts-hmac-sha1-96", 18: "aes256-cts-hmac-sha1-96", 19: "aes128-cts-hmac-sha256-128",
             20: "aes256-cts-hmac-sha384-192"}
PACKAGES = "krb5-kdc krb5-admin-server krb5-user libk5crypto3 libkrb5support0 kcat libsasl2-modules-gssapi-mit"
LOGIN_MODULE = "com.sun.security.auth.module.Krb5LoginModule required"
KRB5_CONF = """
[libdefaults]
    default_realm = {realm}
    dns_lookup_kdc = false
    dns_lookup_realm = false
    dns_canonicalize_hostname = false
    qualify_shortname = ""
    rdns = false
    udp_preference_limit = 1
    default_tkt_enctypes = {types}
    default_tgs_enctypes = {types}
    permitted_enctypes = {types}
[realms]
    {realm} = {{
        kdc = 127.0.0.1:{port}
    }}
[domain_realm]
    localhost = {realm}
"""
KDC_CONF = """
[kdcdefaults]
    kdc_listen = 127.0.0.1:{port}
    kdc_tcp_listen = 127.0.0.1:{port}
[realms]
    {realm} = {{
        database_name = {folder}/principals
        key_stash_file = {folder}/stash
        supported_enctypes = {types}
    }}
[dbmodules]
    db_module_dir = {modules}
[logging]
    default = FILE:{folder}/kdc.log
    kdc = FILE:{folder}/kdc.log
"""


class Kdc:
    """A running KDC. `env` points MIT's programs, kcat, the Go clients and Ottla at it."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        self.folder, self.packages = folder, Unpacked("kerberos", *PACKAGES.split())
        (self.port,) = free_ports(1)
        values = {"realm": REALM, "port": self.port, "types": " ".join(AES_TYPES[it] for it in (18, 20, 17, 19))}
        self.krb5_conf = folder / "krb5.conf"
        self.krb5_conf.write_text(KRB5_CONF.format(**values))
        modules = self.packages.find("usr/lib/*/krb5/plugins/kdb")
        (folder / "kdc.conf").write_text(KDC_CONF.format(**values, folder=folder, modules=modules))
        self.java_options = f"-Djava.security.krb5.conf={self.krb5_conf}"
        self.env = {"KRB5_CONFIG": str(self.krb5_conf), "KRB5CCNAME": f"FILE:{folder}/no-cache"}
        self.tools_env = {**self.env, **self.packages.environment(), "KRB5_KDC_PROFILE": str(folder / "kdc.conf"),
                          "SASL_PATH": str(self.packages.find("usr/lib/*/sasl2"))}
        self.run("kdb5_util", "create", "-s", "-P", "master-secret")
        self.process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", "krb5kdc", "-n"], cwd=folder,
                                        env={**os.environ, **self.tools_env}, stdin=subprocess.DEVNULL)
        until("the KDC listens", self._is_listening)

    def run(self, *command: str | Path) -> str:
        """Runs one of MIT's programs, which must succeed."""
        return str(must(*command, env=self.tools_env))

    def admin(self, *words: str | Path) -> str:
        """Runs a kadmin command on the local database."""
        return self.run("kadmin.local", "-p", "admin", *words)

    def add(self, name: str, encryption_type: str = "", preauthentication: bool = True) -> Path:
        """Creates a principal with keys of one type, or of all AES types. Returns its keytab."""
        types = ["-e", encryption_type] if encryption_type else []
        self.admin("addprinc", "-randkey", f"{'+' if preauthentication else '-'}requires_preauth", *types, name)
        self.admin("ktadd", "-norandkey", "-k", self.keytab(name), name)
        return self.keytab(name)

    def add_service(self, service: str, encryption_type: str = "") -> Path:
        """Creates `service/localhost`, whose tickets have session keys of the same type as its key."""
        # A service that requires pre-authentication would exclude the clients that do without it.
        keytab = self.add(f"{service}/localhost", encryption_type, preauthentication=False)
        if encryption_type:
            self.admin("setstr", f"{service}/localhost", "session_enctypes", encryption_type)
        return keytab

    def rotate(self, name: str) -> None:
        """Gives a principal new keys, and appends them to its keytab."""
        self.admin("ktadd", "-k", self.keytab(name), name)

    def keytab(self, name: str) -> Path:
        return self.folder / f"{name.replace('/', '-')}.keytab"

    def key(self, name: str, encryption_type: int) -> tuple[int, bytes]:
        """The version and the bytes of the newest key in a principal's keytab."""
        pattern = rf"(\d+) {name}@{REALM} \({AES_TYPES[encryption_type]}\) +\(0x(\w+)\)"
        keys = re.findall(pattern, self.run("klist", "-k", "-K", "-e", self.keytab(name)))
        return max((int(version), bytes.fromhex(key)) for version, key in keys)

    def kinit(self, name: str, cache: Path) -> dict[str, str]:
        """Puts a ticket-granting ticket into a new credential cache. Returns the variable that names it."""
        self.run("kinit", "-k", "-t", self.keytab(name), "-c", f"FILE:{cache}", name)
        return {"KRB5CCNAME": f"FILE:{cache}"}

    def jaas(self, name: str, keytab: Path | None = None) -> str:
        """The value of `sasl.jaas.config` for a client or a broker with a keytab."""
        return (f'{LOGIN_MODULE} useKeyTab=true storeKey=true keyTab="{keytab or self.keytab(name)}" '
                f'principal="{name}@{REALM}";')

    def listener(self, service: str = "kafka") -> dict[str, str]:
        """The settings of a GSSAPI listener, without their prefix."""
        return {"sasl.enabled.mechanisms": "GSSAPI", "sasl.kerberos.service.name": service,
                "gssapi.sasl.jaas.config": self.jaas(f"{service}/localhost")}

    def client(self, address: str, name: str, service: str = "kafka") -> dict[str, str]:
        """Java's client properties for a principal with a keytab."""
        return {"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "GSSAPI",
                "sasl.kerberos.service.name": service, "sasl.jaas.config": self.jaas(name)}

    def log(self) -> str:
        return (self.folder / "kdc.log").read_text()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def _is_listening(self) -> bool:
        assert self.process.poll() is None, self.log()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0
