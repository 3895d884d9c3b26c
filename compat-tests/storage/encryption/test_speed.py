"""The broker's CPU time with and without encryption. It means something only for an optimised build."""

import os
import shutil
import statistics
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from keyed import ENCRYPTED, keyed_broker, producer

from harness import load
from harness.broker import Broker
from harness.report import Report
from harness.waiting import LIMIT_S

ROUNDS, PARTITIONS, VALUE = 5, 4, os.urandom(4000)
# Records are produced and consumed in steps that fit into the tail cache: 400 MB in all.
STEPS, STEP_RECORDS = 20, 5000
# The defaults of Java's producer and of librdkafka.
BATCH_BYTES = {"16KB": 16_384, "1MB": 1_000_000}


def reader(broker: Broker) -> Consumer:
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g", "enable.auto.commit": False,
                         "fetch.queue.backoff.ms": 5})
    consumer.assign([TopicPartition("t", index, 0) for index in range(PARTITIONS)])
    return consumer


def consume(consumer: Consumer, count: int) -> None:
    while count:
        messages = consumer.consume(min(count, STEP_RECORDS), LIMIT_S)
        assert messages and not any(message.error() for message in messages)
        count -= len(messages)


def measure(work: Path, is_encrypted: bool, batch_bytes: int) -> dict[str, float]:
    """CPU seconds for each GB: produced while a consumer keeps up, and read from the disk after a restart."""
    broker = keyed_broker(work, ENCRYPTED if is_encrypted else {})
    with broker:
        load.create_topic(broker.bootstrap, "t", PARTITIONS)
        client, consumer = producer(broker.bootstrap, batch_size=batch_bytes, linger_ms=20), reader(broker)
        began = broker.cpu_s()
        for _ in range(STEPS):
            for number in range(STEP_RECORDS):
                client.produce("t", VALUE, partition=number % PARTITIONS)
            assert not client.flush(LIMIT_S)
            consume(consumer, STEP_RECORDS)
        spent = {"produce-and-consume": broker.cpu_s() - began}
        consumer.close()
    with broker:
        began, consumer = broker.cpu_s(), reader(broker)
        consume(consumer, STEPS * STEP_RECORDS)
        spent["consume-from-disk"] = broker.cpu_s() - began
        consumer.close()
    shutil.rmtree(broker.data)
    return {name: seconds * 1e9 / (STEPS * STEP_RECORDS * len(VALUE)) for name, seconds in spent.items()}


@pytest.mark.full
def test_cpu(work: Path, report: Report) -> None:
    """Plain and encrypted runs take turns; the figures are medians."""
    for size, batch_bytes in BATCH_BYTES.items():
        runs = [[measure(work, is_encrypted, batch_bytes) for is_encrypted in (False, True)] for _ in range(ROUNDS)]
        for name in runs[0][0]:
            plain, encrypted = (statistics.median(run[side][name] for run in runs) for side in (0, 1))
            report.figure(f"{name}-{size}-plain", round(plain, 3), "CPU-s/GB")
            report.figure(f"{name}-{size}-encrypted", round(encrypted, 3), "CPU-s/GB")
            report.figure(f"{name}-{size}-more", round(100 * (encrypted / plain - 1)), "%")
