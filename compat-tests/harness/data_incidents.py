"""Staged incidents that the console and the commands must explain: a hot key, and transactions that do not end."""

from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import Consumer, Producer, TopicPartition

from harness.teller import Teller
from harness.waiting import LIMIT_S, until
from harness.web import Site

# With these settings a broker takes transactional records that no coordinator knows of, as Kafka did before 3.6.
UNVERIFIED = {"transaction.partition.verification.enable": "false"}


def hot_key(site: Site, topic: str, key: str) -> int:
    """Writes 3,000 compressed records to 4 partitions, 60 % of them with `key`. Returns the partition of that key."""
    site.create_topic(topic, 4)
    producer, partitions = Producer({**site.kafka(), "compression.type": "lz4", "log_level": 0}), []
    for number in range(3000):
        if number % 5 < 3:
            producer.produce(topic, "value", key, on_delivery=lambda _, record: partitions.append(record.partition()))
        else:
            producer.produce(topic, "value", f"customer-{number % 400}")
    assert producer.flush(LIMIT_S) == 0 and len(set(partitions)) == 1, set(partitions)
    return partitions[0]


def read_committed(site: Site, topic: str, group: str, count: int) -> list[bytes]:
    """The next values of partition 0 for a group with read_committed, which commits them."""
    consumer = Consumer({**site.kafka(), "group.id": group, "isolation.level": "read_committed", "log_level": 0,
                         "auto.offset.reset": "earliest", "enable.auto.commit": False, "fetch.wait.max.ms": 50})
    try:
        consumer.assign([TopicPartition(topic, 0)])
        records = consumer.consume(count, LIMIT_S)
        assert len(records) == count and not any(record.error() for record in records), records
        consumer.commit(asynchronous=False)
        return [record.value() for record in records]
    finally:
        consumer.close()


def write(site: Site, topic: str, *values: str) -> None:
    """Writes records to partition 0, outside any transaction."""
    site.produce(topic, [{"value": value, "partition": 0} for value in values])


@contextmanager
def open_transaction(site: Site, topic: str, transactional_id: str, group: str) -> Iterator[None]:
    """A transaction is open at offset 2 of partition 0, where `group` waits. It is committed after the block."""
    site.create_topic(topic, 1)
    write(site, topic, "first", "second")
    producer = Producer({**site.kafka(), "transactional.id": transactional_id, "transaction.timeout.ms": 600_000,
                         "client.id": "checkout", "log_level": 0})
    producer.init_transactions(LIMIT_S)
    producer.begin_transaction()
    producer.produce(topic, "pending", partition=0)
    assert producer.flush(LIMIT_S) == 0
    try:
        write(site, topic, "held")
        assert read_committed(site, topic, group, 2) == [b"first", b"second"]
        yield
    finally:
        producer.commit_transaction(LIMIT_S)


def hanging_transaction(site: Site, topic: str, group: str) -> int:
    """A batch comes without a transaction at its coordinator; `group` waits at offset 1. Returns the producer id.

    The site is one node with `UNVERIFIED` and without a login. The record `held` follows the batch.
    """
    site.create_topic(topic, 1)
    write(site, topic, "first")
    teller = Teller(f"{topic}-teller", new=False)
    until("a coordinator", lambda: teller.coordinator(site.bootstrap) and teller.register(site.bootstrap) == 0)
    assert teller.deliver(site.bootstrap, topic, 0, teller.batch(topic, 0, ["late"])) == 0
    write(site, topic, "held")
    assert read_committed(site, topic, group, 1) == [b"first"]
    return teller.id
