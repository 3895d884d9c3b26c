"""A client of a few lines that finds out under which name a broker admits it. It shows any certificate, however weak.

The name is the owner in the answer to CreateDelegationToken, so the broker needs `delegation.token.secret.key`.
"""

import base64
import hashlib
import hmac
import socket
import ssl
from collections.abc import Callable
from pathlib import Path

from harness.raw_client import RawClient

LIMIT_S = 60


class Refused(Exception):
    """The broker has refused a login."""


class Connection(RawClient):
    """Raises `Refused` if a step of a login fails."""

    def begin(self, mechanism: str) -> None:
        """Chooses a mechanism."""
        if self.call("SaslHandshake", 1, mechanism=mechanism)["error_code"]:
            raise Refused

    def token(self, text: str) -> str:
        """One step of a login."""
        response = self.call("SaslAuthenticate", 0, auth_bytes=text)
        if response["error_code"]:
            raise Refused
        return str(response["auth_bytes"].decode())

    def principal(self) -> str:
        """The name of this client."""
        return str(self.call("CreateDelegationToken", 1, renewers=[], max_lifetime_ms=-1)["principal_name"])


Login = Callable[[Connection], None]


def plain(user: str, password: str) -> Login:
    """Logs in by PLAIN."""
    def log_in(connection: Connection) -> None:
        connection.begin("PLAIN")
        connection.token(f"\0{user}\0{password}")
    return log_in


def bearer(token: str) -> Login:
    """Logs in by OAUTHBEARER."""
    def log_in(connection: Connection) -> None:
        connection.begin("OAUTHBEARER")
        if connection.token(f"n,,\1auth=Bearer {token}\1\1"):
            raise Refused
    return log_in


def scram(user: str, password: str, bits: int = 512) -> Login:
    """Logs in by SCRAM."""
    def log_in(connection: Connection) -> None:
        connection.begin(f"SCRAM-SHA-{bits}")
        digest, first = f"sha{bits}", f"n={user},r=nonce"
        challenge = connection.token(f"n,,{first}")
        fields = dict(field.split("=", 1) for field in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        key, last = hmac.digest(salted, b"Client Key", digest), f"c=biws,r={fields['r']}"
        signature = hmac.digest(hashlib.new(digest, key).digest(), f"{first},{challenge},{last}".encode(), digest)
        connection.token(f"{last},p={base64.b64encode(bytes(a ^ b for a, b in zip(key, signature))).decode()}")
    return log_in


def tls(identity: Path | None = None, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> ssl.SSLContext:
    """Trusts every broker, and shows the key and the certificates in the PEM file `identity`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    if identity:
        context.load_cert_chain(identity)
    return context


def admitted_as(port: int, context: ssl.SSLContext | None = None, login: Login | None = None) -> str | None:
    """The principal of a client at this port of 127.0.0.1; None if the client is refused."""
    with socket.create_connection(("127.0.0.1", port), LIMIT_S) as stream:
        try:
            with context.wrap_socket(stream) if context else stream as opened, Connection(opened) as connection:
                if login:
                    login(connection)
                return connection.principal()
        except (Refused, ssl.SSLError, ConnectionError):
            return None


def shown_certificate(port: int) -> bytes | None:
    """The broker's certificate, in DER."""
    with socket.create_connection(("127.0.0.1", port), LIMIT_S) as stream, tls().wrap_socket(stream) as opened:
        return opened.getpeercert(binary_form=True)
