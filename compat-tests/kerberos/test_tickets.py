"""Ottla and Kafka accept and reject the same tickets, and map them to the same principals."""

import time
from dataclasses import replace

import pytest
from kdc import AES_TYPES, REALM, Kdc
from rules import LISTENERS, OTHER, RULES
from tickets import NO_SECURITY_LAYER, POSTDATED_AND_INVALID, Login, Ticket

from harness.raw_client import RawClient, encode
from harness.sasl import DISCONNECTED, REJECTED, SaslBroker, authenticate, ottla, principal
from harness.waiting import until

ALICE = "User:alice"
WRONG_KEY = bytes(range(32))
# The two rejections that differ in form. Kafka maps a principal only after the exchange, when it can no longer send an
# error. Ottla lets a client retry after a replay, because the authenticators of two legitimate clients can collide.
UNMAPPED = {"ottla": REJECTED, "kafka": DISCONNECTED}
REPLAYED = {"ottla": DISCONNECTED, "kafka": REJECTED}
FOREIGN = Ticket(client=f"alice@{OTHER}")
# The default clock skew is 300 seconds.
TICKETS = {
    **{f"type_{number}": (Ticket(encryption_type=number), ALICE) for number in AES_TYPES},
    "mutual": (Ticket(is_mutual=True), ALICE),
    "expired": (Ticket(start_s=-7200, end_s=-400), REJECTED),
    "expired_within_skew": (Ticket(start_s=-7200, end_s=-200), ALICE),
    "not_yet_valid": (Ticket(start_s=400), REJECTED),
    "not_yet_valid_within_skew": (Ticket(start_s=200), ALICE),
    "not_validated": (Ticket(flags=POSTDATED_AND_INVALID), REJECTED),
    "clock_ahead": (Ticket(clock_s=400), REJECTED),
    "clock_behind": (Ticket(clock_s=-400), REJECTED),
    "clock_within_skew": (Ticket(clock_s=-200), ALICE),
    "wrong_service": (Ticket(service="aes18/localhost"), REJECTED),
    "wrong_service_in_same_keytab": (Ticket(service="other/localhost"), REJECTED),
    "wrong_service_key": (Ticket(service_key=WRONG_KEY), REJECTED),
    "key_version_0": (Ticket(key_version=0), ALICE),
    "unknown_key_version": (Ticket(key_version=9), ALICE),
    "authenticator_of_another_user": (Ticket(authenticator_client=f"admin@{REALM}"), REJECTED),
    "authenticator_with_wrong_key": (Ticket(authenticator_key=WRONG_KEY), REJECTED),
    "last_token_with_wrong_key": (Ticket(last_token_key=WRONG_KEY), REJECTED),
    "authorization_id_of_another_user": (Ticket(choice=NO_SECURITY_LAYER + f"admin@{REALM}".encode()), ALICE),
    "confidentiality_layer": (Ticket(choice=b"\x04\x01\0\0"), REJECTED),
}


@pytest.mark.parametrize("case", TICKETS)
def test_ticket(kdc: Kdc, broker: SaslBroker, case: str) -> None:
    ticket, expected = TICKETS[case]
    assert broker.authenticate("MAIN", "GSSAPI", Login(kdc, ticket)) == expected


@pytest.mark.parametrize("rules", RULES, ids=LISTENERS.values())
def test_principal_rules(kdc: Kdc, broker: SaslBroker, rules: str) -> None:
    found = {client: broker.authenticate(LISTENERS[rules], "GSSAPI", Login(kdc, Ticket(client)))
             for client in RULES[rules]}
    unmapped = UNMAPPED[broker.target.kind]
    assert found == {client: f"User:{user}" if user else unmapped for client, user in RULES[rules].items()}


def test_foreign_realm(kdc: Kdc, broker: SaslBroker) -> None:
    """Without configured rules, a trusted realm's alice must not become the local alice."""
    assert broker.authenticate("MAIN", "GSSAPI", Login(kdc, FOREIGN)) == UNMAPPED[broker.target.kind]


def test_replay(kdc: Kdc, broker: SaslBroker) -> None:
    """A replay is detected on every listener of the node, and does not lock out the principal."""
    login = Login(kdc)
    found = [broker.authenticate(listener, "GSSAPI", login) for listener in ("MAIN", "MAIN", "EXPIRING")]
    assert found == [ALICE, REPLAYED[broker.target.kind], REPLAYED[broker.target.kind]]
    assert broker.authenticate("MAIN", "GSSAPI", Login(kdc)) == ALICE


def test_malformed_first_token(kdc: Kdc, broker: SaslBroker) -> None:
    login = Login(kdc)
    whole = login.first_token
    for login.first_token in (b"\0alice\0secret", whole[:20], whole[:-1]):
        assert broker.authenticate("MAIN", "GSSAPI", login) == REJECTED, login.first_token


@pytest.mark.parametrize("is_mutual", [False, True], ids=["one_way", "mutual"])
def test_handshake_v0(kdc: Kdc, broker: SaslBroker, is_mutual: bool) -> None:
    """Tokens are sent as bare frames. The broker sends no frame in response to the last one."""
    connection = RawClient(broker.address("MAIN"))

    def send(token: bytes) -> bytes:
        connection.send(encode("bytes", token))
        return connection.receive()

    with connection:
        assert connection.call("SaslHandshake", 0, mechanism="GSSAPI") == {"error_code": 0, "mechanisms": ["GSSAPI"]}
        connection.send(encode("bytes", Login(kdc, Ticket(is_mutual=is_mutual)).last_token(send)))
        assert principal(connection) == ALICE


@pytest.mark.parametrize("age_s", [0, 1.1], ids=["immediately", "later"])
def test_reauthentication(kdc: Kdc, broker: SaslBroker, age_s: float) -> None:
    """Kafka requires one second between two re-authentications, but no delay before the first."""
    with RawClient(broker.address("EXPIRING")) as connection:
        first, second = Login(kdc), Login(kdc)
        assert authenticate(connection, "GSSAPI", first) == ALICE
        due = time.monotonic() + age_s
        until("the session is old enough", lambda: time.monotonic() >= due)
        assert authenticate(connection, "GSSAPI", second) == ALICE


def test_keytab_rotation(kdc: Kdc, broker: SaslBroker) -> None:
    """Tickets for the new key work immediately, and those for the old key keep working."""
    ticket = Ticket(service=f"rotated-{broker.target.kind}/localhost")
    assert broker.authenticate("ROTATED", "GSSAPI", Login(kdc, ticket)) == ALICE
    old = Login(kdc, ticket)
    kdc.rotate(ticket.service)
    assert kdc.key(ticket.service, ticket.encryption_type)[0] == 2
    assert [broker.authenticate("ROTATED", "GSSAPI", login) for login in (Login(kdc, ticket), old)] == [ALICE, ALICE]


def test_removed_key(kdc: Kdc, ottla_broker: SaslBroker) -> None:
    """Removing a key from the keytab revokes its tickets without a restart."""
    current = Ticket(service="rotated-ottla/localhost")
    version, key = kdc.key(current.service, current.encryption_type)
    old = replace(current, key_version=version, service_key=key)
    assert ottla_broker.authenticate("ROTATED", "GSSAPI", Login(kdc, old)) == ALICE
    kdc.rotate(current.service)
    kdc.admin("ktremove", "-k", kdc.keytab(current.service), current.service, "old")
    until("the old key is rejected", lambda: ottla_broker.authenticate("ROTATED", "GSSAPI", Login(kdc, old)) != ALICE)
    assert ottla_broker.authenticate("ROTATED", "GSSAPI", Login(kdc, current)) == ALICE


def test_refusals_give_the_reason(kdc: Kdc, ottla_broker: SaslBroker) -> None:
    reasons = {"ticket expired": TICKETS["expired"][0], "aes18/localhost": TICKETS["wrong_service"][0],
               "principal.to.local.rules": FOREIGN}

    def refusals_after(ticket: Ticket) -> str:
        assert ottla_broker.authenticate("MAIN", "GSSAPI", Login(kdc, ticket)) == REJECTED
        return ottla("refusals", "--json", "-B", ottla_broker.bootstrap)

    # These failures share one entry, whose reason is updated at a limited rate.
    for reason, ticket in reasons.items():
        until(f"a refusal with {reason!r}", lambda: refusals_after(ticket), lambda it: reason in it, limit_s=20)
