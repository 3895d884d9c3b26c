"""Clients on the machine that runs the containers. They reach only the published ports."""

import re
import urllib.request
import uuid
from collections.abc import Sequence
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from containers import Container
from harness.stores import must
from harness.waiting import LIMIT_S, until

Settings = dict[str, str]
RECORDS = sorted(f"record {number}".encode() for number in range(100))


def published_listeners(containers: Sequence[Container], tls: Settings | None = None) -> list[Settings]:
    """The settings of a client for each listener that advertises a published port of localhost."""
    addresses: dict[tuple[str, str], list[str]] = {}
    for container in containers:
        printed = container.output("""
            mapfile -d '' words < /proc/1/cmdline
            ottla text "${words[3]}" """)
        settings = dict(re.findall(r"^([\w.]+)=(.*)$", printed, re.MULTILINE))
        protocols = dict(re.findall(r"([\w-]+):(\w+)", settings.get("listener.security.protocol.map", "")))
        ports = {port.get("published") for port in container.service.get("ports", [])}
        local = re.findall(r"([\w-]+)://(localhost|127\.0\.0\.1):(\d+)", settings.get("advertised.listeners", ""))
        for name, host, port in local:
            if port in ports:
                addresses.setdefault((name, protocols.get(name, name)), []).append(f"{host}:{port}")
    return [{"bootstrap.servers": ",".join(found), "security.protocol": protocol,
             **((tls or {}) if protocol == "SSL" else {})} for (_, protocol), found in addresses.items()]


def with_stores(work: Path, key_store: Path, trust_store: Path, password: str) -> Settings:
    """The settings with which librdkafka uses the key and the authorities of Java's stores."""
    key, trusted = work / "client-key.p12", work / "client-trust.pem"
    must("keytool", "-importkeystore", "-noprompt", "-srckeystore", key_store, "-srcstorepass", password,
         "-destkeystore", key, "-deststoretype", "PKCS12", "-deststorepass", password)
    trusted.write_text(must("keytool", "-list", "-rfc", "-keystore", trust_store, "-storepass", password))
    return {"ssl.keystore.location": str(key), "ssl.keystore.password": password, "ssl.ca.location": str(trusted)}


def produce(settings: Settings) -> str:
    """Writes `RECORDS` to a new topic, which it returns. Every address must be a broker of the same cluster."""
    count, topic = len(settings["bootstrap.servers"].split(",")), f"records-{uuid.uuid4()}"
    admin = AdminClient(settings)
    until(f"one cluster of {count} brokers", lambda: len(admin.list_topics(timeout=30).brokers) == count)
    admin.create_topics([NewTopic(topic, 3, count)])[topic].result(LIMIT_S)
    failures = []
    producer = Producer({**settings, "enable.idempotence": True})
    for record in RECORDS:
        producer.produce(topic, record, key=record, on_delivery=lambda error, _: failures.append(error))
    producer.flush(LIMIT_S)
    assert failures == [None] * len(RECORDS), f"{len(failures)} answers: {set(map(str, failures))}"
    return topic


def consume(settings: Settings, topic: str) -> None:
    """A new group must read exactly `RECORDS` from the topic."""
    consumer = Consumer({**settings, "group.id": str(uuid.uuid4()), "auto.offset.reset": "earliest"})
    values = []

    def has_all() -> bool:
        for message in consumer.consume(len(RECORDS), 0.2):
            if message.error():
                raise KafkaException(message.error())
            values.append(message.value())
        return len(values) >= len(RECORDS)

    try:
        consumer.subscribe([topic])
        until(f"the records of {topic}", has_all)
    finally:
        consumer.close()
    assert sorted(values) == RECORDS, values


def page(port: int, path: str) -> str:
    """What a published port answers to a GET."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://localhost:{port}{path}", timeout=LIMIT_S) as answer:
        return answer.read().decode()
