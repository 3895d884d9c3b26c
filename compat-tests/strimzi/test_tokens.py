"""Ottla, and Kafka with Strimzi's validator, accept and reject the same tokens, with the same principals."""

import pytest
from options import present
from provider import ABSENT, ISSUER, Provider, Token

from harness.sasl import REJECTED, SaslBroker
from harness.waiting import until

# The listener, the token, and its user. `None` means that the token is rejected.
TOKENS: dict[str, tuple[str, Token, str | None]] = {
    "valid": ("USUAL", Token(), "alice"),
    # Signatures
    "rs512": ("USUAL", Token(header={"alg": "RS512"}), "alice"),
    "ps256": ("USUAL", Token(header={"alg": "PS256"}), "alice"),
    "es256": ("USUAL", Token(header={"alg": "ES256"}, key="ec"), "alice"),
    "unsigned": ("USUAL", Token(header={"alg": "none"}), None),
    "public_key_as_hmac_secret": ("USUAL", Token(header={"alg": "HS256"}), None),
    "wrong_key": ("USUAL", Token(header={"kid": "rsa"}, key="unpublished"), None),
    "unknown_key_id": ("USUAL", Token(key="unpublished"), None),
    "no_key_id": ("USUAL", Token(header={"kid": ABSENT}), None),
    "encryption_key": ("USUAL", Token(key="encryption"), None),
    "key_without_use": ("USUAL", Token(key="without-use"), None),
    "encryption_key_allowed": ("LENIENT", Token(key="encryption"), "alice"),
    "key_without_use_allowed": ("LENIENT", Token(key="without-use"), "alice"),
    "critical_header": ("USUAL", Token(header={"crit": ["unknown"], "unknown": True}), None),
    # Times
    "expired": ("USUAL", Token({"exp": -2}), None),
    "no_expiry": ("USUAL", Token({"exp": ABSENT}), None),
    "no_issue_time": ("USUAL", Token({"iat": ABSENT}), "alice"),
    "issued_in_the_future": ("USUAL", Token({"iat": 600}), "alice"),
    "not_yet_valid": ("USUAL", Token({"nbf": 600}), "alice"),
    # Issuers
    "wrong_issuer": ("USUAL", Token({"iss": "https://other.example"}), None),
    "issuer_with_slash": ("USUAL", Token({"iss": f"{ISSUER}/"}), None),
    "no_issuer": ("USUAL", Token({"iss": ABSENT}), None),
    "any_issuer": ("LENIENT", Token({"iss": "https://other.example"}), "alice"),
    "configured_issuer_without_check": ("ISSUER", Token({"iss": "https://other.example"}), None),
    # Types
    "id_token": ("USUAL", Token({"typ": "ID"}), None),
    "lowercase_type": ("USUAL", Token({"typ": "bearer"}), None),
    "no_type": ("USUAL", Token({"typ": ABSENT}), None),
    "type_in_header": ("USUAL", Token({"typ": ABSENT}, {"typ": "Bearer"}), None),
    "token_type_claim": ("USUAL", Token({"typ": ABSENT, "token_type": "Bearer"}), "alice"),
    "conflicting_types": ("USUAL", Token({"typ": "ID", "token_type": "Bearer"}), None),
    "any_type": ("LENIENT", Token({"typ": "ID"}), "alice"),
    # Audiences
    "audience_unchecked": ("USUAL", Token({"aud": "other"}), "alice"),
    "audience": ("AUDIENCE", Token({"aud": "kafka"}), "alice"),
    "audience_in_list": ("AUDIENCE", Token({"aud": ["other", "kafka"]}), "alice"),
    "audience_in_text": ("AUDIENCE", Token({"aud": "other kafka"}), "alice"),
    "audience_with_comma": ("AUDIENCE", Token({"aud": "other,kafka"}), None),
    "audience_in_text_in_list": ("AUDIENCE", Token({"aud": ["other kafka"]}), None),
    "audience_of_overridden_option": ("AUDIENCE", Token({"aud": "from-jaas"}), None),
    "no_audience": ("AUDIENCE", Token(), None),
    # User names
    "no_subject": ("USUAL", Token({"sub": ABSENT}), None),
    "subject_with_spaces": ("USUAL", Token({"sub": " alice "}), " alice "),
    "subject_in_unicode": ("USUAL", Token({"sub": "Zoë:東京"}), "Zoë:東京"),
    "numeric_subject": ("USUAL", Token({"sub": 4711}), "4711"),
    "username": ("NAMES", Token({"preferred_username": "bob", "client_id": "app"}), "user-bob"),
    "fallback": ("NAMES", Token({"client_id": "app"}), "client-app"),
    "empty_username": ("NAMES", Token({"preferred_username": "", "client_id": "app"}), "client-app"),
    "list_as_username": ("NAMES", Token({"preferred_username": ["bob"], "client_id": "app"}), "client-app"),
    "boolean_username": ("NAMES", Token({"preferred_username": True}), "user-true"),
    "only_subject": ("NAMES", Token(), None),
    "nested": ("NESTED", Token({"user.info": {"name": "carol"}}), "carol"),
    "nested_with_spaces": ("NESTED", Token({"user.info": {"name": " carol "}}), "carol"),
    "nested_number": ("NESTED", Token({"user.info": {"name": 7}}), "7"),
    "nested_missing": ("NESTED", Token({"user.info": {}, "client.id": "app"}), "app"),
    "nested_null": ("NESTED", Token({"user.info": {"name": None}, "client.id": "app"}), "app"),
    "dot_is_not_a_path": ("NESTED", Token({"client": {"id": "app"}}), None),
}
# The known differences. Strimzi's library gives all such tokens one shared principal, and Ottla rejects them.
WITHOUT_A_NAME = {
    "empty_subject": ("USUAL", Token({"sub": ""}), "User:"),
    "null_username": ("NAMES", Token({"preferred_username": None, "client_id": "app"}), "User:user-null"),
}


@pytest.mark.parametrize("case", TOKENS)
def test_token(provider: Provider, broker: SaslBroker, case: str) -> None:
    listener, token, user = TOKENS[case]
    assert present(broker, listener, provider.issue(token)) == (REJECTED if user is None else f"User:{user}")


@pytest.mark.parametrize("case", WITHOUT_A_NAME)
def test_token_without_a_name(provider: Provider, broker: SaslBroker, case: str) -> None:
    listener, token, shared = WITHOUT_A_NAME[case]
    assert present(broker, listener, provider.issue(token)) == (shared if broker.target.kind == "kafka" else REJECTED)


def test_malformed_tokens(provider: Provider, broker: SaslBroker) -> None:
    header, claims, signature = provider.issue().split(".")
    other_claims = provider.issue(Token({"sub": "admin"})).split(".")[1]
    for token in ("opaque", f"{header}.{claims}", f"{header}.{claims}.", f"{header}.{other_claims}.{signature}"):
        assert present(broker, "USUAL", token) == REJECTED, token


def test_key_rotation(provider: Provider, broker: SaslBroker) -> None:
    """An unknown key ID triggers a refresh, long before oauth.jwks.refresh.seconds have passed."""
    name = f"new-{broker.target.kind}"
    provider.keys.append(provider.new_key(name))
    token = provider.issue(Token(key=name))
    until("the new key is accepted", lambda: present(broker, "USUAL", token) == "User:alice")
