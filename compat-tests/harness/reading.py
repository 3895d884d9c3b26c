"""Reads a topic to its end with librdkafka."""

import time
from typing import Any

from confluent_kafka import Consumer, KafkaError

from harness.waiting import LIMIT_S


def to_the_end(consumer: Consumer, topic: str, partitions: int) -> list[Any]:
    """The messages that a consumer with `enable.partition.eof` gets, by partition and offset. Closes the consumer."""
    left, messages = set(range(partitions)), []
    deadline = time.monotonic() + LIMIT_S
    while left:
        assert time.monotonic() < deadline, f"{topic}: partitions {left} have no end"
        if (it := consumer.poll(1)) is None:
            continue
        if error := it.error():
            assert error.code() == KafkaError._PARTITION_EOF, error
            left.discard(it.partition())
        else:
            messages.append(it)
    consumer.close()
    return sorted(messages, key=lambda it: (it.partition(), it.offset()))
