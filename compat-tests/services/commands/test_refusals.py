"""`ottla refusals` for each kind of refusal, and `ottla clients`."""

import json
import socket
import ssl
import struct
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from harness.refused import paste, produce, refusal, settings_of
from harness.teller import Teller
from harness.waiting import LIMIT_S, until
from harness.web import SCRAM_USER, Site, Web, basic

SMALL = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}


def _send(site: Site, data: bytes) -> None:
    """Sends bytes that make the broker close the connection."""
    with socket.create_connection((site.node().host, site.node().port), LIMIT_S) as connection, suppress(OSError):
        connection.sendall(data)
        assert connection.recv(1) == b""


def _follow(site: Site, row: dict[str, Any], purpose: str) -> list[str]:
    """Runs the commands of one remedy, and returns them."""
    (commands,) = [remedy["commands"] for remedy in row["remedies"] if remedy["purpose"] == purpose]
    for line in commands:
        paste(site, line)
    return commands


def _consumer_is_led_to_its_rights(site: Site) -> None:
    settings = {**settings_of(site, "CN=audit,O=a b", "audit"), "group.id": "-audit $(x)"}
    consumer = Consumer({**settings, "auto.offset.reset": "earliest", "topic.metadata.refresh.interval.ms": 200})
    consumer.subscribe(["orders"])
    _follow(site, refusal(site, client_id="audit", api="FindCoordinator"), "To allow consuming in this group")
    assert consumer.list_topics("orders", LIMIT_S).topics["orders"].error
    _follow(site, refusal(site, client_id="audit", api="Metadata"), "To allow consuming")
    consumer.close()
    consumer = Consumer({**settings, "auto.offset.reset": "earliest", "group.protocol": "consumer"})
    consumer.subscribe(["orders"])
    until("a record", lambda: (record := consumer.poll(0.1)) is not None and not record.error())
    consumer.close()


def _denial_is_removed(site: Site) -> None:
    site.allow("batch", "WRITE", "TOPIC", "orders")
    paste(site, "ottla acls add --deny --principal User:batch --operation write --topic ord --prefixed")
    batch = settings_of(site, "batch", "batch")
    assert produce(batch, "orders") == "TOPIC_AUTHORIZATION_FAILED"
    row = refusal(site, "--principal", "batch", api="Produce")
    assert row["reason"].endswith("DENY Write on every topic with prefix ord for User:batch"), row
    assert len(_follow(site, row, "To allow this operation")) == 1
    assert not produce(batch, "orders")


def _logins_are_told_without_secrets(site: Site) -> None:
    attempts = [("PLAIN", "reader", "hunter1"), ("PLAIN", "hunter2", "x"), ("SCRAM-SHA-256", SCRAM_USER, "hunter3")]
    for number, (mechanism, user, secret) in enumerate(attempts):
        login = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": secret}
        client = AdminClient({**site.kafka(), **login, "client.id": f"login-{number}", "log_level": 0})
        reason = refusal(site, client_id=f"login-{number}", error="SASL_AUTHENTICATION_FAILED")["reason"]
        expected = "the user or token does not exist" if number == 1 else f"failed for user {user}: wrong password"
        assert expected in reason, reason
        del client
    for user in ("nobody", "hunter4"):
        assert Web(site.url("rest"), basic(user, "hunter5"), site.authority).get("/topics").status == 401
    assert refusal(site, "--principal", "User:nobody", api="HTTP")["reason"].endswith("wrong password")
    _send(site, b"\0\0\0\x0f\0nobody\0hunter6")
    assert "is not using TLS" in refusal(site, error="SSL_HANDSHAKE_FAILED")["reason"]
    assert "hunter" not in site.ottla("refusals", "--json")


def test_refusals_of_rights(work: Path) -> None:
    """The printed commands lead a consumer and a denied producer to their rights. Logins, over TLS. Who sees what."""
    with Site(work, settings=SMALL, tls=True) as site:
        site.create_topic("orders", replicas=1)
        _denial_is_removed(site)
        _consumer_is_led_to_its_rights(site)
        _logins_are_told_without_secrets(site)
        stranger = AdminClient({**site.kafka("nobody"), "client.id": "stranger", "log_level": 0})
        assert not stranger.list_topics(timeout=LIMIT_S).topics
        assert site.ottla("refusals", user="nobody").startswith("No matching rejected"), "a filtered list is no refusal"
        assert stranger.list_topics("orders", LIMIT_S).topics["orders"].error
        own = json.loads(site.ottla("refusals", "--json", user="nobody"))
        assert [row["client_id"] for row in own["refusals"]] == ["stranger"] and not own["is_everybodys"], own
        seen = json.loads(site.ottla("clients", "--json", user="nobody"))["clients"]
        assert {client["principal"] for client in seen} == {"User:nobody"}, seen
        assert seen[-1]["channels"] == [{"listener": "CLIENTS", "has_tls": True, "sasl_mechanism": "PLAIN"}], seen
        writer = Producer({**site.kafka(), "client.id": "writer"})
        writer.produce("orders", b"x")
        assert writer.flush(LIMIT_S) == 0
        site.allow("nobody", "DESCRIBE", "CLUSTER")
        (seen,) = json.loads(site.ottla("clients", "--json", "--client-id", "writer", user="nobody"))["clients"]
        assert seen["written_bytes"] > 0 and not seen["topics"], seen


def _producers_out_of_turn(site: Site) -> None:
    address, first, second = site.bootstrap, Teller("books", False), Teller("books", False)
    until("a producer id", lambda: first.coordinator(address) and not first.register(address))
    assert not first.add(address, "orders", 0)
    batches = [first.batch("orders", 0, ["v"]) for _ in range(3)]
    assert [first.deliver(address, "orders", 0, batches[number]) for number in (0, 2)] == [0, 45]
    assert "number 2 to orders-0, which expected 1" in refusal(site, error="OUT_OF_ORDER_SEQUENCE_NUMBER")["reason"]
    until("the next epoch", lambda: not second.register(address))
    assert first.deliver(address, "orders", 0, batches[1]) and first.end(address, True)
    assert "epoch 0 to orders-0" in refusal(site, api="Produce", error="INVALID_PRODUCER_EPOCH")["reason"]
    assert "was fenced" in refusal(site, api="EndTxn")["reason"]


def test_refusals_of_requests(work: Path) -> None:
    """Versions, sizes, protocols, invalid records, sequences, fencing and quotas; and the list of clients."""
    with Site(work, settings={**SMALL, "socket.request.max.bytes": "1000000"}) as site:
        site.create_topic("orders", replicas=1)
        site.create_topic("keyed", 1, 1, {"cleanup.policy": "compact"})
        _send(site, struct.pack(">ihhih", 13, 0, 2, 1, 3) + b"old")
        assert "version 2, but the broker supports versions 3 to" in refusal(site, client_id="old")["reason"]
        _send(site, struct.pack(">ih", 1000001, 0))
        assert "1,000,001 bytes is too large" in refusal(site, api="Produce", error="REQUEST_TOO_LARGE")["reason"]
        with suppress(OSError), socket.create_connection((site.node().host, site.node().port), LIMIT_S) as plain:
            ssl.create_default_context().wrap_socket(plain, server_hostname="localhost")
        assert "uses TLS" in refusal(site, error="WRONG_PROTOCOL")["reason"]
        assert produce(site.kafka(), "keyed") == "INVALID_RECORD"
        assert "cannot accept message without key" in refusal(site, "--topic", "keyed")["reason"]
        _producers_out_of_turn(site)
        site.ottla("configs", "set", "--client-id", "greedy", "producer_byte_rate=1000")
        greedy = Producer({**site.kafka(), "client.id": "greedy"})
        greedy.produce("orders", bytes(50_000))
        assert greedy.flush(LIMIT_S) == 0
        row = refusal(site, client_id="greedy", error="THROTTLED")
        assert row["reason"].startswith("The producer_byte_rate quota for client ID greedy is 1,000"), row
        assert _follow(site, row, "To double the quota")[0].endswith("--client-id greedy producer_byte_rate=2000")
        heading, line = site.ottla("clients", "--topic", "orders").splitlines()
        assert heading.startswith("CLIENT ID") and line.startswith("greedy") and line.split()[-2:] == ["orders", "-"]
        assert json.loads(site.ottla("clients", "--topic", "orders", "--json"))["clients"][0]["throttled_ms"] > 0
        assert "topic order does not exist" in site.ottla("clients", "--topic", "order", code=1)


@pytest.mark.full
def test_refusals_of_replicas(work: Path) -> None:
    """A partition with too few replicas in sync says how many it has, and how many it needs."""
    with Site(work, nodes=3) as site:
        site.create_topic("ledger", 1, 3, {"min.insync.replicas": "3"})
        site.node(3).stop()
        settings = {**site.kafka(), "retries": 0}
        until("the refusal", lambda: produce(settings, "ledger") == "NOT_ENOUGH_REPLICAS")
        reason = refusal(site, error="NOT_ENOUGH_REPLICAS")["reason"]
        assert reason == "Only 2 of 3 replicas of ledger-0 are in sync, but min.insync.replicas is 3", reason
