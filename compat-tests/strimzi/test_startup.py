"""An option that Ottla cannot honour fails startup, and the error names it."""

from pathlib import Path

import pytest
from options import listener, present
from provider import Provider

from harness.sasl import REJECTED, SaslBroker, running, startup_error

UNSUPPORTED = {
    "custom.claim.check": "@.team=='orders'",
    "introspection.endpoint.uri": "{url}/introspect",
    "userinfo.endpoint.uri": "{url}/userinfo",
    "groups.claim": "$.groups",
    "valid.token.type": "access_token",
    "access.token.is.jwt": "false",
    "enable.metrics": "true",
}
# The options, and the one that the error must name.
INVALID = {
    "misspelled": ({"check.audiense": "true"}, "check.audiense"),
    "no_issuer": ({"valid.issuer.uri": ""}, "valid.issuer.uri"),
    "no_jwks": ({"jwks.endpoint.uri": ""}, "jwks.endpoint.uri"),
    "missing_jwks": ({"jwks.endpoint.uri": "{url}/missing"}, "jwks.endpoint.uri"),
    "audience_without_client": ({"check.audience": "true"}, "client.id"),
    "not_a_boolean": ({"check.audience": "on", "client.id": "kafka"}, "check.audience"),
    "fallback_alone": ({"fallback.username.claim": "client_id"}, "username.claim"),
}


@pytest.mark.parametrize("source", ["jaas", "variable", "property"])
@pytest.mark.parametrize("option", UNSUPPORTED)
def test_unsupported(provider: Provider, work: Path, option: str, source: str) -> None:
    value = UNSUPPORTED[option].format(url=provider.url)
    broker = SaslBroker("ottla", work, {"MAIN": listener(provider, {option: value} if source == "jaas" else {})},
                        f"-Doauth.{option}={value}" if source == "property" else "")
    if source == "variable":
        broker.env[f"OAUTH_{option.upper().replace('.', '_')}"] = value
    error = startup_error(broker)
    assert f"oauth.{option}" in error and "supported" in error


@pytest.mark.parametrize("case", INVALID)
def test_invalid(provider: Provider, work: Path, case: str) -> None:
    options, named = INVALID[case]
    options = {name: value.format(url=provider.url) for name, value in options.items()}
    assert f"oauth.{named}" in startup_error(SaslBroker("ottla", work, {"MAIN": listener(provider, options)}))


def test_startup_without_jwks(provider: Provider, work: Path) -> None:
    """With oauth.fail.fast=false the broker starts, and rejects every token until it has keys."""
    options = {"jwks.endpoint.uri": f"{provider.url}/missing", "fail.fast": "false"}
    broker = SaslBroker("ottla", work, {"MAIN": listener(provider, options)})
    with running(broker):
        assert present(broker, "MAIN", provider.issue()) == REJECTED
