"""Certificates and stores of every kind that people's scripts make, by openssl and keytool."""

from dataclasses import dataclass
from pathlib import Path

from harness.stores import SECRET, must

EC = ("-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:prime256v1")
AUTHORITY = "basicConstraints=critical,CA:TRUE"
LOCAL = "subjectAltName=DNS:localhost,IP:127.0.0.1"


def rsa(bits: int) -> tuple[str, ...]:
    """The options for a key of RSA."""
    return ("-algorithm", "RSA", "-pkeyopt", f"rsa_keygen_bits:{bits}")


@dataclass
class Identity:
    """A key and a certificate in PEM. `whole` has both, and then the issuers."""

    key: Path
    certificate: Path
    whole: Path
    issuers: str


class Pki:
    """Makes files in one folder."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.count = folder, 0

    def file(self, end: str, content: str | bytes = b"") -> Path:
        """A new file, which is written unless it would be empty."""
        self.count += 1
        path = self.folder / f"{self.count}.{end}"
        if content:
            path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    def issue(self, name: str, issuer: Identity | None = None, extensions: str | None = LOCAL, *,
              key: tuple[str, ...] = EC, options: tuple[str, ...] = (), strings: str = "utf8only") -> Identity:
        """A certificate for CN=`name`: self-signed without an issuer, and of version 1 without extensions."""
        own, request, certificate = self.file("key"), self.file("csr"), self.file("crt")
        must("openssl", "genpkey", *key, "-out", own)
        settings = self.file("cnf", f"[req]\ndistinguished_name=names\nstring_mask={strings}\n[names]\n")
        must("openssl", "req", "-new", "-config", settings, "-key", own, "-subj", f"/CN={name}", "-out", request)
        signer = ("-CA", issuer.certificate, "-CAkey", issuer.key) if issuer else ("-signkey", own)
        more = ("-extfile", self.file("ext", extensions + "\n")) if extensions else ()
        must("openssl", "x509", "-req", "-in", request, *signer, "-set_serial", self.count, "-days", 30, *more,
             *options, "-out", certificate)
        issuers = issuer.certificate.read_text() + issuer.issuers if issuer else ""
        whole = self.file("pem", own.read_text() + certificate.read_text() + issuers)
        return Identity(own, certificate, whole, issuers)

    def trusting(self, *trusted: Identity) -> Path:
        """A trust store in PEM."""
        return self.file("pem", "".join(one.certificate.read_text() for one in trusted))

    def pkcs12(self, identity: Identity, *options: str) -> Path:
        """A key store as openssl makes it."""
        store = self.file("p12")
        must("openssl", "pkcs12", "-export", "-name", "own", "-in", identity.whole, "-passout", f"pass:{SECRET}",
             *options, "-out", store)
        return store

    def of_keytool(self, kind: str, identity: Identity, trusted: Identity | None = None) -> Path:
        """A store as keytool makes it, with a key and perhaps a trusted entry."""
        store, tool = self.file(kind.lower()), ("keytool", "-J-XX:TieredStopAtLevel=1", "-noprompt")
        must(*tool, "-importkeystore", "-srckeystore", self.pkcs12(identity), "-srcstorepass", SECRET,
             "-destkeystore", store, "-deststoretype", kind, "-deststorepass", SECRET)
        if trusted:
            must(*tool, "-importcert", "-alias", "trusted", "-file", trusted.certificate, "-keystore", store,
                 "-storepass", SECRET)
        return store

    def in_ber(self, store: Path) -> Path:
        """The same PKCS12 with an open length, as Bouncy Castle writes it."""
        der = store.read_bytes()
        assert der[:2] == b"\x30\x82"
        return self.file("p12", b"\x30\x80" + der[4:] + b"\0\0")

    def encrypted(self, identity: Identity, cipher: str) -> Path:
        """A key store in PEM whose key is under an old cipher."""
        key = must("openssl", "pkcs8", "-topk8", "-provider", "legacy", "-provider", "default", "-v1", cipher, "-in",
                   identity.key, "-passout", f"pass:{SECRET}")
        return self.file("pem", key + identity.certificate.read_text())
