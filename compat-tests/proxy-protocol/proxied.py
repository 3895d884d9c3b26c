"""A broker whose listeners trust one proxy address, and Debian's HAProxy in front of it."""

import csv
import json
import os
import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.broker import Broker, Target, free_ports
from harness.packages import Unpacked
from harness.raw_client import RawClient
from harness.sasl import ottla
from harness.stores import KEY, must
from harness.waiting import LIMIT_S, until

SETTING = "ottla.proxy.protocol.networks"
PROXY = "127.0.0.10"
NETWORKS = "192.0.2.1, 127.0.0.8/30"
# The security protocol of each listener, and the option with which HAProxy sends the header.
LISTENERS = {"V1": ("PLAINTEXT", "send-proxy"), "V2": ("PLAINTEXT", "send-proxy-v2"),
             "V1TLS": ("SSL", "send-proxy"), "V2TLS": ("SSL", "send-proxy-v2 proxy-v2-options crc32c")}
TOPIC_AUTHORIZATION_FAILED = 29
CONFIGURATION = """
global
    nbthread 1
    maxconn 200
    stats socket unix@stats
defaults
    mode tcp
    timeout connect 60s
    timeout check 60s
    timeout client 120s
    timeout server 120s
"""


class ProxiedBroker(Broker):
    """Each of `LISTENERS` advertises a port of HAProxy. `bootstrap` is a listener that trusts no proxy."""

    def __init__(self, work: Path, settings: Mapping[str, str] | None = None) -> None:
        super().__init__(Target.from_env("ottla"), work)
        work.mkdir(parents=True, exist_ok=True)
        self.ports = dict(zip(LISTENERS, free_ports(len(LISTENERS))))
        self.proxy_ports = dict(zip(LISTENERS, free_ports(len(LISTENERS))))
        self.certificate = work / "broker.crt"
        must("openssl", "req", "-x509", *KEY, "-keyout", work / "broker.key", "-out", self.certificate,
             "-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1")
        (work / "broker.pem").write_text((work / "broker.key").read_text() + self.certificate.read_text())
        protocols = ["PLAINTEXT:PLAINTEXT", *(f"{name}:{protocol}" for name, (protocol, _) in LISTENERS.items())]
        self.settings.update({
            "listeners": self._listed(self.ports), "advertised.listeners": self._listed(self.proxy_ports),
            "listener.security.protocol.map": ",".join(protocols),
            "ssl.keystore.type": "PEM", "ssl.keystore.location": str(work / "broker.pem"),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
            **{f"listener.name.{name.lower()}.{SETTING}": NETWORKS for name in LISTENERS},
            **(settings or {}),
        })

    def connect(self, listener: str, source: str, header: bytes | None = None) -> RawClient:
        """Connects from the address `source`: through HAProxy, or directly and beginning with `header`."""
        port = (self.proxy_ports if header is None else self.ports)[listener]
        with socket.create_connection((self.host, port), LIMIT_S, (source, 0)) as stream:
            stream.sendall(header or b"")
            if LISTENERS[listener][0] == "PLAINTEXT":
                return RawClient(stream)
            context = ssl.create_default_context(cafile=self.certificate)
            with context.wrap_socket(stream, server_hostname=self.host) as encrypted:
                return RawClient(encrypted)

    def is_served(self, listener: str, source: str, header: bytes | None = None) -> bool:
        """Whether a new connection gets a response, rather than being closed."""
        try:
            with self.connect(listener, source, header) as connection:
                return not connection.call("ApiVersions", 0)["error_code"]
        except (ConnectionError, ssl.SSLEOFError):
            return False

    def restrict(self, topic: str, host: str) -> None:
        """Creates a topic that only clients at one address may use."""
        ottla("topics", "create", topic, "-B", self.bootstrap)
        ottla("kafka-acls", "--add", "--allow-principal", "User:*", "--allow-host", host, "--operation", "All",
              "--topic", topic, "--bootstrap-server", self.bootstrap)
        with socket.create_connection((self.host, self.port), LIMIT_S, ("127.0.0.99", 0)) as stream:
            connection = RawClient(stream)
        with connection:
            until("the ACL takes effect", lambda: not may_describe(connection, topic))

    def refusals(self) -> list[dict[str, Any]]:
        return list(json.loads(ottla("refusals", "--json", "-B", self.bootstrap))["refusals"])

    def await_refusal(self, *words: str) -> None:
        """Waits until one entry of `ottla refusals` contains all these words."""
        until(f"a refusal with {words}", lambda: [json.dumps(row) for row in self.refusals()],
              lambda rows: any(all(word in row for word in words) for row in rows), limit_s=20)

    def _listed(self, ports: Mapping[str, int]) -> str:
        return ",".join(f"{name}://{self.host}:{port}" for name, port in {"PLAINTEXT": self.port, **ports}.items())


def may_describe(connection: RawClient, topic: str) -> bool:
    (found,) = connection.call("Metadata", 4, topics=[{"name": topic}], allow_auto_topic_creation=False)["topics"]
    assert found["error_code"] in (0, TOPIC_AUTHORIZATION_FAILED), found
    return not found["error_code"]


def header_of(listener: str, client: str) -> bytes:
    """A header in the version that HAProxy sends to this listener. `client` is an IPv4 or IPv6 address."""
    is_ipv6 = ":" in client
    family, destination = (socket.AF_INET6, "::1") if is_ipv6 else (socket.AF_INET, "127.0.0.1")
    if LISTENERS[listener][1] == "send-proxy":
        return f"PROXY TCP{6 if is_ipv6 else 4} {client} {destination} 40000 9092\r\n".encode()
    body = socket.inet_pton(family, client) + socket.inet_pton(family, destination) + struct.pack(">HH", 40000, 9092)
    return b"\r\n\r\n\0\r\nQUIT\n" + struct.pack(">BBH", 0x21, 0x21 if is_ipv6 else 0x11, len(body)) + body


@contextmanager
def haproxy(broker: ProxiedBroker, checks: str = "") -> Iterator[None]:
    """Runs HAProxy in front of a broker. It passes TLS through, and connects from the address `PROXY`.

    With `checks="tcp"`, a health check connects and sends the header. With `"tls"`, it also does a TLS handshake.
    """
    text = CONFIGURATION
    for name, (protocol, option) in LISTENERS.items():
        handshake = "check-ssl verify none" if (checks, protocol) == ("tls", "SSL") else ""
        check = f"check inter 200ms rise 5 fall 1 {handshake}" if checks else ""
        text += (f"listen {name}\n    bind {broker.host}:{broker.proxy_ports[name]}\n"
                 f"    server ottla {broker.host}:{broker.ports[name]} source {PROXY} {option} {check}\n")
    (broker.work / "haproxy.cfg").write_text(text)
    log, env = broker.work / "haproxy.log", {**os.environ, **Unpacked("haproxy", "haproxy").environment()}
    with open(log, "w") as output:
        process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", "haproxy", "-db", "-f", "haproxy.cfg"],
                                   cwd=broker.work, env=env, stdout=output, stderr=output)

    def is_ready() -> bool:
        assert process.poll() is None, log.read_text()
        return bool(server_states(broker))

    try:
        until("HAProxy", is_ready)
        yield
    finally:
        process.kill()
        process.wait()


def server_states(broker: ProxiedBroker) -> dict[str, str]:
    """The state, such as UP or DOWN, in which HAProxy sees each listener. Empty until HAProxy has started."""
    with socket.socket(socket.AF_UNIX) as stats:
        if stats.connect_ex(str(broker.work / "stats")) != 0:
            return {}
        stats.sendall(b"show stat\n")
        with stats.makefile() as lines:
            return {row["# pxname"]: row["status"] for row in csv.DictReader(lines) if row["svname"] == "ottla"}
