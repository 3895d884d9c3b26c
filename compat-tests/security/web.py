"""Web servers on this machine: an identity provider with the habits of real ones, a proxy, and Kubernetes' API."""

import base64
import json
import select
import socket
import ssl
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

from identity import encoded, openssl
from pki import Identity, Pki, rsa

Answer = tuple[int, dict[str, str], object]


class Handler(BaseHTTPRequestHandler):
    """Writes no log."""

    def log_message(self, format: str, *args: object) -> None:
        pass


def serve(handler: type[Handler], identity: Identity | None = None) -> int:
    """Starts a server, with TLS if it has an identity; its port."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    if identity:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(identity.whole)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def serve_json(answer: Callable[[Handler], Answer], identity: Identity) -> int:
    """Starts a server with TLS that answers in JSON; its port."""
    class Json(Handler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, headers, document = answer(self)
            body = json.dumps(document).encode()
            self.send_response(status)
            for name, value in {**headers, "Content-Length": str(len(body))}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_GET
    return serve(Json, identity)


def proxy(host: str) -> int:
    """Starts a proxy that opens tunnels to 127.0.0.1 under the name `host`, and to nothing else; its port."""
    class Tunnel(Handler):
        def do_CONNECT(self) -> None:
            name, port = self.path.rsplit(":", 1)
            self.send_response(200 if name == host else 403)
            self.end_headers()
            if name != host:
                return
            with socket.create_connection(("127.0.0.1", int(port))) as behind:
                other = {self.connection: behind, behind: self.connection}
                while (ready := select.select(list(other), [], [], 10)[0]) and (read := ready[0].recv(65536)):
                    other[ready[0]].sendall(read)
    return serve(Tunnel)


def kubernetes(identity: Identity, token: str, secrets: dict[str, dict[str, str]]) -> int:
    """Starts an API that has `secrets` in the namespace kafka; its port."""
    def answer(request: Handler) -> Answer:
        secret = secrets.get(request.path.removeprefix("/api/v1/namespaces/kafka/secrets/"))
        if request.headers.get("Authorization") != f"Bearer {token}" or secret is None:
            return 403, {}, {"message": "forbidden"}
        return 200, {}, {"data": {key: base64.b64encode(text.encode()).decode() for key, text in secret.items()}}
    return serve_json(answer, identity)


class Provider:
    """It has a private authority, wants a User-Agent, has moved its keys, and fails at the first request."""

    HOST, ISSUER, AUDIENCE, CLIENT_SECRET = "provider.invalid", "provider", "brokers", "client-secret"

    def __init__(self, pki: Pki) -> None:
        self.pki, self.authority = pki, pki.issue("provider's authority", extensions=None)
        self.keys: dict[str, Path] = {}
        self.published: list[dict[str, str]] = []
        self.is_up, self.life_s, self.issued = False, 600, 0
        self.add_key("one")
        own = pki.issue("provider", self.authority, f"subjectAltName=DNS:{self.HOST},IP:127.0.0.1")
        self.port = serve_json(self._answer, own)

    def url(self, path: str, host: str = "127.0.0.1") -> str:
        """An address of it."""
        return f"https://{host}:{self.port}/{path}"

    def add_key(self, name: str) -> None:
        """Publishes one more key, with a zero in front and in the wrong alphabet."""
        self.keys[name] = self.pki.file("key", openssl("genpkey", *rsa(2048)))
        modulus = openssl("rsa", "-in", self.keys[name], "-noout", "-modulus").decode().strip().partition("=")[2]
        self.published.append({"kty": "RSA", "kid": name, "e": "AQAB",
                               "n": base64.b64encode(b"\0" + bytes.fromhex(modulus)).decode()})

    def token(self, user: str, key: str = "one", header: dict[str, object] | None = None, **more: object) -> str:
        """A signed token."""
        now = int(time.time())
        claims = {"sub": user, "iss": self.ISSUER, "aud": self.AUDIENCE, "iat": now, "exp": now + self.life_s, **more}
        parts = ({"alg": "RS256", "kid": key, **(header or {})}, claims)
        text = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        return f"{text}.{encoded(openssl('dgst', '-sha256', '-sign', self.keys[key], data=text.encode()))}"

    def login(self, user: str = "", secret: str = CLIENT_SECRET) -> str:
        """A login module that trusts this provider, and gets tokens of `user` from it."""
        client = f'clientId="{user}" clientSecret="{secret}" ' if user else ""
        return (f"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required {client}"
                f'ssl.truststore.type="PEM" ssl.truststore.location="{self.authority.certificate}";')

    def _answer(self, request: Handler) -> Answer:
        was_up, self.is_up = self.is_up, True
        if not was_up or not request.headers.get("User-Agent"):
            return 503, {}, {}
        match urlsplit(request.path).path:
            case "/keys":
                return 302, {"Location": "/moved/keys"}, {}
            case "/moved/keys":
                return 200, {}, {"keys": self.published}
            case "/token" if request.command == "POST":
                user, _, secret = base64.b64decode(request.headers["Authorization"][6:]).decode().partition(":")
                if secret != self.CLIENT_SECRET:
                    return 401, {}, {"error": "invalid_client"}
                self.issued += 1
                return 200, {}, {"access_token": self.token(user)}
        return 404, {}, {}
