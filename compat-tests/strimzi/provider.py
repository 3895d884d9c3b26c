"""An identity provider on a loopback port, with a JWKS endpoint and a token endpoint. OpenSSL signs its tokens."""

import base64
import hmac
import json
import subprocess
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote_plus

ISSUER = "https://issuer.example/realms/test"
CLIENT_ID, CLIENT_SECRET = "orders app", "s3cret+/:="
# As the value of a claim or a header parameter, this removes it.
ABSENT = object()
KEY_OPTIONS = {"RSA": ["-algorithm", "RSA"], "EC": ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]}


@dataclass(frozen=True)
class Token:
    """How a token differs from a valid token for alice. Integer values of exp, iat and nbf are seconds from now."""

    claims: Mapping[str, Any] = field(default_factory=dict)
    header: Mapping[str, Any] = field(default_factory=dict)
    key: str = "rsa"


class Provider:
    """`requests` has the client credentials and the form fields of every request to the token endpoint."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        self.folder = folder
        self.keys = [self.new_key("rsa"), self.new_key("ec", "EC"), self.new_key("encryption", use="enc"),
                     self.new_key("without-use", use=ABSENT)]
        self.new_key("unpublished")
        self.requests: list[tuple[list[str], dict[str, str]]] = []
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), _handler(self))
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def new_key(self, name: str, kind: str = "RSA", use: object = "sig") -> dict[str, Any]:
        """Generates a key pair. Returns its JWK, which is published once it is in `keys`."""
        _openssl("genpkey", *KEY_OPTIONS[kind], "-out", self.folder / name)
        if kind == "EC":
            point = _openssl("pkey", "-in", self.folder / name, "-pubout", "-outform", "DER")[-64:]
            numbers = {"crv": "P-256", "x": _encoded(point[:32]), "y": _encoded(point[32:])}
        else:
            modulus = _openssl("rsa", "-in", self.folder / name, "-noout", "-modulus").decode().partition("=")[2]
            numbers = {"n": _encoded(bytes.fromhex(modulus)), "e": "AQAB"}
        return _present({"kid": name, "kty": kind, "use": use, **numbers})

    def issue(self, token: Token = Token()) -> str:
        header = _present({"alg": "RS256", "typ": "JWT", "kid": token.key, **token.header})
        claims = _present({"iss": ISSUER, "sub": "alice", "typ": "Bearer", "iat": 0, "exp": 3600, **token.claims})
        claims |= {name: int(time.time()) + claims[name] for name in ("exp", "iat", "nbf")
                   if isinstance(claims.get(name), int)}
        signed = ".".join(_encoded(json.dumps(part).encode()) for part in (header, claims))
        return f"{signed}.{_encoded(self._sign(header['alg'], self.folder / token.key, signed.encode()))}"

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()

    def _sign(self, algorithm: str, key: Path, data: bytes) -> bytes:
        if algorithm == "none":
            return b""
        if algorithm == "HS256":
            return hmac.digest(_openssl("pkey", "-in", key, "-pubout"), data, "sha256")
        padding = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"]
        options = padding if algorithm.startswith("PS") else []
        signature = _openssl("dgst", f"-sha{algorithm[2:]}", "-sign", key, *options, data=data)
        if algorithm != "ES256":
            return signature
        # OpenSSL writes a DER sequence of two integers, and JWS wants them as 32 bytes each.
        numbers = signature[4:4 + signature[3]], signature[6 + signature[3]:]
        return b"".join(int.from_bytes(number, "big").to_bytes(32, "big") for number in numbers)


def _handler(provider: Provider) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.respond(*((200, {"keys": provider.keys}) if self.path == "/jwks" else (404, {})))

        def do_POST(self) -> None:
            form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
            basic = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
            # Both parts are form-encoded (RFC 6749, section 2.3.1).
            credentials = [unquote_plus(part) for part in basic.split(":", 1) if part]
            provider.requests.append((credentials, form))
            if credentials == [CLIENT_ID, CLIENT_SECRET] or form.get("client_assertion") == CLIENT_SECRET:
                token = provider.issue(Token({"sub": "orders", "aud": form.get("audience", ABSENT)}))
                self.respond(200, {"access_token": token, "token_type": "Bearer", "expires_in": 3600})
            else:
                self.respond(401, {"error": "invalid_client"})

        def respond(self, status: int, document: object) -> None:
            body = json.dumps(document).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: Any) -> None:
            pass

    return Handler


def _present(values: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not ABSENT}


def _encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _openssl(*arguments: str | Path, data: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=True).stdout
