"""The schema registry and the REST proxy from outside: an HTTP client, and brokers that have both services.

    with Site(work, nodes=3, secured=True) as site:
        assert site.registry(node=2, user="reader").get("/subjects").ok() == []
        site.rest(user="nobody").post("/topics/t", {"records": []}, kind="application/vnd.kafka.json.v2+json")

Invariant: no request is sent twice. A secured `Site` needs confluent-kafka, with which it makes users and ACLs.
"""

import base64
import http.client
import json
import select
import ssl
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from harness import cli, nginx
from harness.broker import Broker, Target, free_ports
from harness.cluster import Cluster
from harness.fixture import ClusterFixture
from harness.stores import KEY, must
from harness.waiting import LIMIT_S, until

# A super user; one who may read and describe everything, and change nothing; one without any ACL.
USERS = ("admin", "reader", "nobody")
# A user of SCRAM alone, with the rights of the reader. The others are users of PLAIN.
SCRAM_USER = "scram-reader"
MODULE = "org.apache.kafka.common.security.{} required"
Headers = Mapping[str, str | None]


def password(user: str) -> str:
    """The password of a user of a secured `Site`."""
    return f"{user}-secret"


def basic(user: str, secret: str | None = None) -> str:
    """The header Authorization for a user, with its own password unless another is given."""
    pair = f"{user}:{password(user) if secret is None else secret}"
    return "Basic " + base64.b64encode(pair.encode()).decode()


def bearer(user: str, life_s: int = 600) -> str:
    """The header Authorization with an unsigned token, which a secured `Site` accepts."""
    now = int(time.time())
    parts = ({"alg": "none"}, {"sub": user, "iat": min(now, now + life_s) - 1, "exp": now + life_s})
    encoded = (base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=").decode() for part in parts)
    return f"Bearer {'.'.join(encoded)}."


def segment(text: str) -> str:
    """A name as one segment of a path."""
    return quote(text, safe="")


@dataclass
class Answer:
    """An answer, and the request that it belongs to."""

    request: str
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def __str__(self) -> str:
        return f"{self.request} -> {self.status} {self.body[:600].decode(errors='replace')}"

    @property
    def json(self) -> Any:
        """The body; None if it is empty."""
        return json.loads(self.body) if self.body else None

    @property
    def code(self) -> int:
        """The `error_code` of an error, else the status."""
        return self.json["error_code"] if self.status >= 400 else self.status

    def ok(self, status: int = 200) -> Any:
        """The body of an answer that must have this status."""
        assert self.status == status, f"expected {status}: {self}"
        return self.json

    def refused(self, code: int, *words: str) -> str:
        """The message of an answer that must be this error, in Confluent's shape, and must have these words."""
        assert self.status == int(str(code)[:3]), f"expected {code}: {self}"
        assert set(self.json) == {"error_code", "message"} and self.code == code, f"expected {code}: {self}"
        assert all(word in self.json["message"] for word in words), f"expected {words}: {self}"
        return self.json["message"]


class Web:
    """One connection, which is kept open, and opened again if the server has closed it. For one thread."""

    def __init__(self, url: str, authorization: str | None = None, authority: Path | None = None,
                 identity: Path | None = None) -> None:
        """`authority` is the certificate to trust; `identity` has the client's key and certificate. Both are PEM."""
        self.url, self.authorization = url, authorization
        self.connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=LIMIT_S)
        if url.startswith("https:"):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(authority if authority and authority.exists() else nginx.certificate())
            if identity:
                context.load_cert_chain(identity)
            self.connection = http.client.HTTPSConnection(urlsplit(url).netloc, timeout=LIMIT_S, context=context)

    def call(self, method: str, path: str, body: object = None, *, kind: str = "application/json",
             headers: Headers | None = None) -> Answer:
        """Sends bytes as they are, and any other body as JSON. `kind` is its type; a header of None is left out."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body, ensure_ascii=False).encode()
        wanted = {"Authorization": self.authorization, "Content-Type": None if data is None else kind,
                  **(headers or {})}
        if self.connection.sock:
            # `select.select` takes no descriptor above 1,023.
            waiting = select.poll()
            waiting.register(self.connection.sock, select.POLLIN)
            if waiting.poll(0):
                self.close()
        try:
            try:
                self.connection.request(method, path, data, {k: v for k, v in wanted.items() if v is not None})
            except (BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
                pass  # a server may answer before it has read the body
            response = self.connection.getresponse()
            shown = f"{method} {path[:200]} {(data or b'')[:400].decode(errors='replace')}".strip()
            return Answer(shown, response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException):
            self.close()
            raise

    def get(self, path: str, body: object = None, **options: Any) -> Answer:
        """`call` with GET."""
        return self.call("GET", path, body, **options)

    def post(self, path: str, body: object = None, **options: Any) -> Answer:
        """`call` with POST."""
        return self.call("POST", path, body, **options)

    def put(self, path: str, body: object = None, **options: Any) -> Answer:
        """`call` with PUT."""
        return self.call("PUT", path, body, **options)

    def delete(self, path: str, body: object = None, **options: Any) -> Answer:
        """`call` with DELETE."""
        return self.call("DELETE", path, body, **options)

    def close(self) -> None:
        """Closes the connection; the next request opens another."""
        self.connection.close()


class Site(ClusterFixture):
    """One broker or a cluster, each node with its three HTTP services on ports of its own. Nodes count from 1.

    `secured`: logins by PLAIN, SCRAM-SHA-256 and OAUTHBEARER, and an authorizer. `tls`: the same over TLS, and a
    second Kafka listener that asks for client certificates. `settings` override all that is set here.
    """

    def __init__(self, work: Path, nodes: int = 1, settings: Mapping[str, str] | None = None, *,
                 secured: bool = False, tls: bool = False) -> None:
        work.mkdir(parents=True, exist_ok=True)
        super().__init__(work=work)
        self.is_secured, self.has_tls = secured or tls, tls
        self.cluster = Cluster(work, nodes) if nodes > 1 else None
        self.nodes: list[Any] = self.cluster.nodes if self.cluster else [Broker(Target.from_env(), work)]
        self.authority = work / "ca.pem"
        self._front: nginx.Nginx | None = None
        if tls:
            must("openssl", "req", "-x509", *KEY, "-keyout", work / "ca.key", "-out", self.authority, "-subj", "/CN=ca")
        for node in self.nodes:
            for service, port in zip(("console", "registry", "rest"), free_ports(3)):
                node.settings[f"ottla.{service}.listener"] = f"{node.host}:{port}"
            if self.is_secured:
                self._secure(node)
            node.settings.update(settings or {})

    @property
    def bootstrap(self) -> str:
        """Every node, for Kafka's clients."""
        return ",".join(node.bootstrap for node in self.nodes)

    def node(self, number: int = 1) -> Broker:
        """A node, to stop, kill or start it."""
        return self.nodes[number - 1]

    def url(self, service: str, node: int = 1) -> str:
        """The address of `console`, `registry` or `rest` on a node."""
        listener = self.listener(service, node)
        if self._front and listener in self._front.urls:
            return self._front.urls[listener]
        return f"{'https' if self.has_tls else 'http'}://{listener}"

    def listener(self, service: str, node: int = 1) -> str:
        """The host and port of a service, without any proxy."""
        return str(self.node(node).settings[f"ottla.{service}.listener"])

    def web(self, service: str, node: int = 1, user: str | None = "admin", login: str = "basic") -> Web:
        """A new client that logs in by `basic`, `bearer` or `certificate`; not at all without a user or security."""
        url = self.url(service, node)
        if user is None or not self.is_secured:
            return Web(url, None, self.authority)
        if login == "certificate":
            return Web(url, None, self.authority, self.identity(user))
        return Web(url, bearer(user) if login == "bearer" else basic(user), self.authority)

    def registry(self, node: int = 1, user: str | None = "admin", login: str = "basic") -> Web:
        """`web` for the schema registry."""
        return self.web("registry", node, user, login)

    def await_registry(self) -> None:
        """Waits until the registry of node 1 has loaded its topic."""
        until("the registry to load", lambda: self.registry().get("/subjects").status == 200)

    def rest(self, node: int = 1, user: str | None = "admin", login: str = "basic") -> Web:
        """`web` for the REST proxy."""
        return self.web("rest", node, user, login)

    def kafka(self, user: str = "admin") -> dict[str, Any]:
        """The settings with which librdkafka reaches the brokers."""
        settings = {"bootstrap.servers": self.bootstrap}
        if self.is_secured:
            settings.update({"security.protocol": self._protocol(), "sasl.mechanism": "PLAIN", "sasl.username": user,
                             "sasl.password": password(user)})
        return {**settings, "ssl.ca.location": str(self.authority)} if self.has_tls else settings

    def client_properties(self, user: str = "admin") -> Path:
        """A file with which Kafka's tools and Ottla's commands reach the brokers."""
        lines = [f"bootstrap.servers={self.bootstrap}"]
        if self.is_secured:
            login = f'{MODULE.format("plain.PlainLoginModule")} username="{user}" password="{password(user)}";'
            lines += [f"security.protocol={self._protocol()}", "sasl.mechanism=PLAIN", f"sasl.jaas.config={login}"]
        if self.has_tls:
            lines += ["ssl.truststore.type=PEM", f"ssl.truststore.location={self.authority}"]
        file = self.work / f"{user}.properties"
        # Another thread's command may be reading the file.
        draft = file.with_suffix(f".{threading.get_ident()}")
        draft.write_text("".join(f"{line}\n" for line in lines))
        return draft.replace(file)

    def cli_flags(self, user: str = "admin") -> list[str]:
        return [*super().cli_flags(), "--command-config", str(self.client_properties(user))]

    def ottla(self, *words: str, user: str = "admin", given: bytes = b"", code: int = 0) -> str:
        """Runs a command with `given` as its input. Returns its output, or its errors if `code` is not 0."""
        done = cli.run(*words, *self.cli_flags(user), given=given, code=code)
        return done.stderr if code else done.stdout

    def allow(self, user: str, operations: str, resource: str, name: str = "*", pattern: str = "LITERAL") -> None:
        """Creates ACLs, as in `allow("nobody", "READ WRITE", "TOPIC", "t")`. Other nodes may learn of them later."""
        from confluent_kafka import admin
        kind, name = ("BROKER", "kafka-cluster") if resource == "CLUSTER" else (resource, name)
        rules = [admin.AclBinding(kind, name, pattern, f"User:{user}", "*", operation, "ALLOW")
                 for operation in operations.split()]
        for created in self.admin().create_acls(rules).values():
            created.result(LIMIT_S)

    def identity(self, name: str) -> Path:
        """A key and its certificate for CN=`name`, in one file. The principal is `User:name`."""
        whole = self.work / f"{name}.pem"
        if not whole.exists():
            key, certificate = whole.with_suffix(".key"), whole.with_suffix(".crt")
            must("openssl", "req", "-x509", *KEY, "-keyout", key, "-out", certificate, "-subj", f"/CN={name}",
                 "-CA", self.authority, "-CAkey", self.work / "ca.key", "-addext", "basicConstraints=CA:FALSE",
                 "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1")
            whole.write_text(key.read_text() + certificate.read_text())
        return whole

    def __enter__(self) -> "Site":
        try:
            (self.cluster or self.node()).start()
            if nginx.PROGRAM and not self.has_tls:
                served = [node.settings[f"ottla.{it}.listener"] for node in self.nodes for it in ("console", "rest")]
                self._front = nginx.Nginx([listener for listener in served if listener])
            if self.is_secured:
                self._make_readers()
        except BaseException:
            self._kill()
            raise
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        broken = [node for node in self.nodes if node.panics or (node.process and not node.alive())]
        self._kill()
        for node in broken:
            print(node.log_tail())
        assert failure or not broken, f"{broken[0].log.name}: the broker panicked, or ended by itself"

    def _kill(self) -> None:
        self._admin = None
        if self._front:
            self._front.close()
        for node in self.nodes:
            node.kill()

    def _protocol(self) -> str:
        return "SASL_SSL" if self.has_tls else "SASL_PLAINTEXT"

    def _secure(self, node: Any) -> None:
        known = " ".join(f'user_{user}="{password(user)}"' for user in USERS)
        plain = f'{MODULE.format("plain.PlainLoginModule")} username="admin" password="{password("admin")}" {known};'
        tokens = f'{MODULE.format("oauthbearer.OAuthBearerLoginModule")} unsecuredLoginStringClaim_sub="admin";'
        node.client_listeners = f"CLIENTS://{node.bootstrap}"
        node.settings.update({
            "listener.security.protocol.map": f"CLIENTS:{self._protocol()},CERTIFIED:SSL,CONTROLLER:SASL_PLAINTEXT",
            "inter.broker.listener.name": "CLIENTS",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": plain,
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
            "listener.name.clients.plain.sasl.jaas.config": plain,
            "listener.name.clients.scram-sha-256.sasl.jaas.config": f"{MODULE.format('scram.ScramLoginModule')};",
            "listener.name.clients.oauthbearer.sasl.jaas.config": tokens,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin",
        })
        if self.has_tls:
            node.client_listeners += f",CERTIFIED://{node.host}:{free_ports(1)[0]}"
            node.settings.update({
                "ssl.keystore.type": "PEM", "ssl.keystore.location": str(self.identity("localhost")),
                "ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.authority),
                "listener.name.certified.ssl.client.auth": "required",
                # Unsigned tokens count only for a listener that is named here.
                "ottla.http.login.listeners": "CLIENTS,CERTIFIED",
                "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            })
        node.settings["listeners"] = node.client_listeners

    def _make_readers(self) -> None:
        from confluent_kafka import admin
        scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
        user = admin.UserScramCredentialUpsertion(SCRAM_USER, scram, password(SCRAM_USER).encode())
        self.admin().alter_user_scram_credentials([user])[SCRAM_USER].result(LIMIT_S)
        for reader in (SCRAM_USER, "reader"):
            self.allow(reader, "READ DESCRIBE DESCRIBE_CONFIGS", "TOPIC")
            self.allow(reader, "READ DESCRIBE", "GROUP")
            self.allow(reader, "DESCRIBE DESCRIBE_CONFIGS", "CLUSTER")
        # A node that knows the last of these ACLs knows all.
        for number, node in enumerate(self.nodes, 1):
            if node.settings["ottla.registry.listener"]:
                web = self.registry(number, "reader")
                until("the ACLs on every node", lambda: web.get("/config").status != 403)
