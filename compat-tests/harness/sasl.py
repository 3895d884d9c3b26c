"""Ottla or Apache Kafka with the same SASL listeners, and the result of authenticating to one of them."""

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from harness import cli
from harness.broker import Broker, Target, free_ports
from harness.raw_client import RawClient

# The results other than a principal. Clients give up after the first, and reconnect after the second.
REJECTED = "SASL_AUTHENTICATION_FAILED"
DISCONNECTED = "disconnected without an error code"
SASL_AUTHENTICATION_FAILED = 58
# Sends one SASL token, and returns the broker's.
Send = Callable[[bytes], bytes]
Settings = Mapping[str, str]


class SaslBroker(Broker):
    """One node with SASL_PLAINTEXT listeners that advertise `localhost`. `bootstrap` needs no authentication."""

    def __init__(self, kind: str, work: Path, listeners: Mapping[str, Settings], java_options: str = "") -> None:
        """`listeners` has the settings of each listener, without the prefix `listener.name.<listener>.`."""
        super().__init__(Target.from_env(kind), work, name=kind)
        self.ports = dict(zip(listeners, free_ports(len(listeners))))
        bound = [f"PLAINTEXT://{self.bootstrap}", *(f"{it}://{self.host}:{port}" for it, port in self.ports.items())]
        controller = [f"CONTROLLER://{self.host}:{self.second_port}"] if kind == "kafka" else []
        protocols = ["PLAINTEXT:PLAINTEXT", "CONTROLLER:PLAINTEXT", *(f"{it}:SASL_PLAINTEXT" for it in listeners)]
        self.settings.update({
            "listeners": ",".join(bound + controller),
            "advertised.listeners": ",".join([bound[0], *(f"{it}://{self.address(it)}" for it in listeners)]),
            "listener.security.protocol.map": ",".join(protocols),
            "num.network.threads": "1",
            "connection.failed.authentication.delay.ms": "0",
            # The owner of a new delegation token is the only place where a response names the client's principal.
            "delegation.token.secret.key": "test-secret",
        })
        for name, settings in listeners.items():
            for key, value in settings.items():
                # Kafka reads its settings from a properties file, in which a backslash is an escape character.
                escaped = value.replace("\\", "\\\\") if kind == "kafka" else value
                self.settings[f"listener.name.{name.lower()}.{key}"] = escaped
        self.env = ({"JAVA_TOOL_OPTIONS": f"-XX:TieredStopAtLevel=1 {java_options}"} if kind == "kafka"
                    else {"KAFKA_OPTS": java_options})

    def address(self, listener: str) -> str:
        return f"localhost:{self.ports[listener]}"

    def authenticate(self, listener: str, mechanism: str, exchange: Callable[[Send], None]) -> str:
        """Runs an exchange on a new connection. Returns the principal, `REJECTED` or `DISCONNECTED`."""
        with RawClient(self.address(listener)) as client:
            return authenticate(client, mechanism, exchange)


class AuthenticationFailed(Exception):
    """The broker responded with SASL_AUTHENTICATION_FAILED."""


def authenticate(client: RawClient, mechanism: str, exchange: Callable[[Send], None]) -> str:
    """Authenticates or re-authenticates a connection. Returns the principal, `REJECTED` or `DISCONNECTED`."""
    def send(token: bytes) -> bytes:
        response = client.call("SaslAuthenticate", 1, auth_bytes=token)
        if response["error_code"] == SASL_AUTHENTICATION_FAILED:
            raise AuthenticationFailed
        assert not response["error_code"], response
        return bytes(response["auth_bytes"])

    response = client.call("SaslHandshake", 1, mechanism=mechanism)
    assert not response["error_code"], response
    try:
        exchange(send)
        return principal(client)
    except AuthenticationFailed:
        return REJECTED
    except ConnectionError:
        return DISCONNECTED


def principal(client: RawClient) -> str:
    """The principal of an authenticated connection, such as `User:alice`."""
    response = client.call("CreateDelegationToken", 1, renewers=[], max_lifetime_ms=-1)
    assert not response["error_code"], response
    return f"{response['principal_type']}:{response['principal_name']}"


@contextmanager
def running(broker: Broker) -> Iterator[None]:
    """Starts a broker and kills it afterwards. Fails if it has panicked or exited by itself."""
    broker.start()
    try:
        yield
        assert broker.alive() and not broker.panics, broker.log_tail()
    finally:
        broker.kill()


def startup_error(broker: Broker) -> str:
    """The output of a broker that must fail startup."""
    try:
        broker.start()
    except RuntimeError as error:
        assert "(exit code None)" not in str(error) and not broker.panics, error
        return str(broker.log_tail())
    broker.kill()
    raise AssertionError(f"the broker started:\n{broker.log_tail()}")


def properties(file: Path, settings: Settings) -> Path:
    """Writes a client properties file."""
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file


def ottla(*words: str | Path, given: str = "", env: Settings | None = None, fails: bool = False) -> str:
    """Runs a command with `given` as its input. Returns its output, or its error message if it must fail."""
    done = cli.run(*words, given=given, env={**os.environ, **(env or {})}, code=None)
    assert done.returncode in ((1, 2) if fails else (0,)), f"exit code {done.returncode}: {done.stderr}{done.stdout}"
    return done.stderr if fails else done.stdout
