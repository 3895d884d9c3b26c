"""Keys and certificates for TLS: a certificate authority, and the stores of brokers."""

import os
import subprocess

SECRET = "store-secret"
NODE = "CN=localhost,O=Ottla"
LIMIT_S = 90
KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")


def run(*command, env=None, text=None):
    """Runs a program; its exit code and what it said."""
    done = subprocess.run([str(part) for part in command], env={**os.environ, **(env or {})}, input=text, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=LIMIT_S, check=False)
    return done.returncode, done.stdout


def must(*command, **options):
    """Runs a program that has to succeed."""
    code, said = run(*command, **options)
    if code:
        raise RuntimeError(f"{command[0]} ended with {code}: {said[-600:]}")
    return said


class Stores:
    """A certificate authority, the broker's stores, and the certificate of a stranger."""

    def __init__(self, folder):
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True)
        for name in ("ca", "stranger"):
            must("openssl", "req", "-x509", *KEY, "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.pem",
                 "-subj", f"/CN={name}", "-days", 30)
        self.issue()
        # openssl 3.0 cannot say that a certificate is one to trust.
        must("keytool", "-importcert", "-noprompt", "-storetype", "PKCS12", "-storepass", SECRET, "-alias", "ca",
             "-keystore", folder / "trust.p12", "-file", folder / "ca.pem")

    def issue(self, name="broker", names="DNS:localhost,IP:127.0.0.1", days=30):
        """A new key and certificate of the broker, in place of the one before."""
        folder = self.folder
        key, request, certificate, new = (folder / f"new.{end}" for end in ("key", "csr", "pem", "p12"))
        extensions = folder / "names"
        extensions.write_text(f"subjectAltName={names}\n", "utf-8")
        must("openssl", "req", "-new", *KEY, "-keyout", key, "-out", request, "-subj", "/O=Ottla/CN=localhost")
        must("openssl", "x509", "-req", "-in", request, "-CA", folder / "ca.pem", "-CAkey", folder / "ca.key",
             "-CAcreateserial", "-extfile", extensions, "-days", days, "-out", certificate)
        must("openssl", "pkcs12", "-export", "-name", "broker", "-inkey", key, "-in", certificate, "-certfile",
             folder / "ca.pem", "-passout", f"pass:{SECRET}", "-out", new)
        new.replace(folder / f"{name}.p12")

    def settings(self):
        """What a node needs to know of them."""
        return {
            "ssl.keystore.location": str(self.folder / "broker.p12"),
            "ssl.keystore.password": SECRET,
            "ssl.truststore.location": str(self.folder / "trust.p12"),
            "ssl.truststore.password": SECRET,
        }
