"""An identity provider with OIDC's code flow: discovery, a login page, PKCE, and refresh tokens that count once."""

import base64
import hashlib
import json
import secrets
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

from security.identity import IdentityProvider, encoded

CLIENT, SECRET = "console", "provider-secret"


class Provider(ThreadingHTTPServer):
    """It is on localhost, which is another site than 127.0.0.1. Its next token has `claims`, and lives `life_s`."""

    daemon_threads = True

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), Endpoints)
        self.signer = IdentityProvider(folder)
        self.url = f"http://localhost:{self.server_address[1]}"
        self.claims: dict[str, object] = {"sub": "alice"}
        self.life_s = 600
        self.codes: dict[str, dict[str, str]] = {}
        self.refresh_tokens: set[str] = set()
        self.renewals = 0
        self.is_opaque = False
        # So many of the next requests for a token get 503.
        self.failures = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def settings(self) -> dict[str, str]:
        """For a secured `Site`."""
        module = "org.apache.kafka.common.security.oauthbearer.OAuthBearer"
        return {
            "listener.name.clients.oauthbearer.sasl.jaas.config": f"{module}LoginModule required;",
            "listener.name.clients.oauthbearer.sasl.server.callback.handler.class": f"{module}ValidatorCallbackHandler",
            "sasl.oauthbearer.jwks.endpoint.url": self.signer.address,
            "sasl.oauthbearer.expected.issuer": self.url,
            "sasl.oauthbearer.expected.audience": IdentityProvider.AUDIENCE,
            "ottla.console.oidc.client.id": CLIENT,
            "ottla.console.oidc.client.secret": SECRET,
        }

    def grants(self, form: dict[str, str]) -> bool:
        """True if the form has a refresh token, or a code with the verifier and address that it was given for."""
        if form.get("refresh_token") in self.refresh_tokens:
            self.refresh_tokens.remove(form["refresh_token"])
            self.renewals += 1
            return True
        asked = self.codes.pop(form.get("code", ""), {})
        challenge = encoded(hashlib.sha256(form.get("code_verifier", "").encode()).digest())
        return (asked.get("code_challenge"), asked.get("redirect_uri")) == (challenge, form.get("redirect_uri"))


class Endpoints(BaseHTTPRequestHandler):
    """One request to the provider."""

    server: Provider

    def do_GET(self) -> None:
        url, query = self.server.url, dict(parse_qsl(urlsplit(self.path).query))
        if self.path == "/.well-known/openid-configuration":
            self._send(200, {"issuer": url, "authorization_endpoint": f"{url}/login", "token_endpoint": f"{url}/token",
                             "end_session_endpoint": f"{url}/logout"})
        elif (query.get("client_id"), query.get("code_challenge_method")) == (CLIENT, "S256"):
            code = secrets.token_hex()
            self.server.codes[code] = query
            back = f"{query['redirect_uri']}?{urlencode({'code': code, 'state': query['state']})}"
            self._send(200, f'<link rel="icon" href="data:,"><main><a href="{back}">Approve</a></main>')
        else:
            self._send(404, {})

    def do_POST(self) -> None:
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        is_client = self.headers["Authorization"] == "Basic " + base64.b64encode(f"{CLIENT}:{SECRET}".encode()).decode()
        if self.server.failures > 0:
            self.server.failures -= 1
            self._send(503, {})
            return
        if not (is_client and self.server.grants(form)):
            self._send(400, {"error": "invalid_grant"})
            return
        claims = {"iss": self.server.url, "exp": int(time.time()) + self.server.life_s, **self.server.claims}
        self.server.refresh_tokens.add(refresh_token := secrets.token_hex())
        access_token = secrets.token_hex() if self.server.is_opaque else self.server.signer.token(**claims)
        tokens = {"access_token": access_token, "refresh_token": refresh_token, "expires_in": self.server.life_s}
        if "code" in form:
            tokens["id_token"] = self.server.signer.token(**{**claims, "aud": CLIENT})
        self._send(200, tokens)

    def _send(self, status: int, answer: object) -> None:
        body = (answer if isinstance(answer, str) else json.dumps(answer)).encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/html" if isinstance(answer, str) else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass
