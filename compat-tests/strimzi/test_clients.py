"""Ottla's commands, and Kafka's Java client, authenticate with the options of Strimzi's login handler."""

import os
from pathlib import Path

from options import client
from provider import CLIENT_ID, CLIENT_SECRET, Provider, Token

from harness.sasl import SaslBroker, Settings, ottla, properties
from harness.stores import must

OPTIONS = {"scope": "orders payments", "audience": "kafka"}
TOKEN_REQUEST = ([CLIENT_ID, CLIENT_SECRET], {"grant_type": "client_credentials", **OPTIONS})


def test_java_client(provider: Provider, ottla_broker: SaslBroker, kafka_home: Settings, work: Path) -> None:
    """Also confirms the token request that the next test expects of Ottla."""
    file = properties(work / "client.properties", client(provider, ottla_broker.address("AUDIENCE"), OPTIONS))
    provider.requests.clear()
    must(Path(os.environ["OTTLA_KAFKA_SCRIPTS"]) / "tool", "kafka-topics", "--create", "--topic", "java",
         "--bootstrap-server", ottla_broker.address("AUDIENCE"), "--command-config", file, env=kafka_home)
    assert provider.requests == [TOKEN_REQUEST]


def test_command_with_secret(provider: Provider, broker: SaslBroker, work: Path) -> None:
    provider.requests.clear()
    round_trip(work, client(provider, broker.address("AUDIENCE"), OPTIONS))
    assert provider.requests == [TOKEN_REQUEST] * 2


def test_command_with_assertion_file(provider: Provider, broker: SaslBroker, work: Path) -> None:
    (work / "assertion").write_text(CLIENT_SECRET)
    options = {"client.secret": "", "client.assertion.location": str(work / "assertion")}
    round_trip(work, client(provider, broker.address("USUAL"), options))
    assert provider.requests[-1] == ([], {
        "grant_type": "client_credentials", "client_id": CLIENT_ID, "client_assertion": CLIENT_SECRET,
        "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"})


def test_command_with_token_file(provider: Provider, broker: SaslBroker, work: Path) -> None:
    (work / "token").write_text(provider.issue(Token()))
    options = {"token.endpoint.uri": "", "client.id": "", "client.secret": "",
               "access.token.location": str(work / "token")}
    round_trip(work, client(provider, broker.address("USUAL"), options))


def test_command_with_variables(provider: Provider, broker: SaslBroker, work: Path) -> None:
    """A variable takes precedence over a JAAS option, and a system property over a variable."""
    env = {"OAUTH_CLIENT_SECRET": CLIENT_SECRET, "OAUTH_AUDIENCE": "wrong", "KAFKA_OPTS": "-Doauth.audience=kafka"}
    round_trip(work, client(provider, broker.address("AUDIENCE"), {"client.secret": "wrong"}), env)


def test_command_with_wrong_secret(provider: Provider, ottla_broker: SaslBroker, work: Path) -> None:
    error = error_of(work, client(provider, ottla_broker.address("USUAL"), {"client.secret": "wrong-secret"}))
    assert "401" in error and "wrong-secret" not in error


def test_command_with_unsupported_option(provider: Provider, ottla_broker: SaslBroker, work: Path) -> None:
    for option in ("refresh.token", "password.grant.password"):
        error = error_of(work, client(provider, ottla_broker.address("USUAL"), {option: "private-value"}))
        assert f"oauth.{option} is not supported" in error and "private-value" not in error


def round_trip(work: Path, settings: Settings, env: Settings | None = None) -> None:
    """Produces a record, and consumes it again."""
    profile = ("--profile", properties(work / "client.properties", settings))
    ottla("produce", "commands", *profile, given=f"{work.name}\n", env=env)
    assert ottla("consume", "commands", "--last", "1", *profile, env=env) == f"{work.name}\n"


def error_of(work: Path, settings: Settings) -> str:
    return ottla("topics", "--profile", properties(work / "client.properties", settings), fails=True)
