"""The Python consumers of this suite: follow.py LIBRARY. clients.py describes the environment and the output."""

import asyncio
import importlib
import os
import sys
from typing import Any

BOOTSTRAP, GROUP = os.environ["OTTLA_BOOTSTRAP"], os.environ["OTTLA_GROUP"]
POSITIONS = {it.split(":")[0]: int(it.split(":")[1]) for it in os.environ["OTTLA_POSITIONS"].split()}
FETCH_BYTES = 65536


def show(message: Any) -> None:
    """Prints a message of confluent-kafka, or its error."""
    print(message.error() or f"{message.topic()} {message.offset()}", flush=True)


def confluent() -> None:
    library = importlib.import_module("confluent_kafka")
    consumer = library.Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": GROUP, "check.crcs": True,
                                 "auto.offset.reset": "error", "max.partition.fetch.bytes": FETCH_BYTES})
    consumer.assign([library.TopicPartition(topic, 0, offset) for topic, offset in POSITIONS.items()])
    while True:
        if (message := consumer.poll(1)) is not None:
            show(message)


def confluent_share() -> None:
    library = importlib.import_module("confluent_kafka")
    consumer = library.ShareConsumer({"bootstrap.servers": BOOTSTRAP, "group.id": GROUP})
    consumer.subscribe(list(POSITIONS))
    while True:
        for message in consumer.poll(1):
            show(message)


def kafka_python() -> None:
    library = importlib.import_module("kafka")
    knows_transactions = "isolation_level" in library.KafkaConsumer.DEFAULT_CONFIG
    consumer = library.KafkaConsumer(bootstrap_servers=BOOTSTRAP, max_partition_fetch_bytes=FETCH_BYTES,
                                     **({"isolation_level": "read_committed"} if knows_transactions else {}))
    consumer.assign([library.TopicPartition(topic, 0) for topic in POSITIONS])
    for topic, offset in POSITIONS.items():
        consumer.seek(library.TopicPartition(topic, 0), offset)
    for record in consumer:
        print(record.topic, record.offset, flush=True)


async def aiokafka() -> None:
    library = importlib.import_module("aiokafka")
    consumer = library.AIOKafkaConsumer(bootstrap_servers=BOOTSTRAP, max_partition_fetch_bytes=FETCH_BYTES,
                                        isolation_level="read_committed")
    await consumer.start()
    consumer.assign([library.TopicPartition(topic, 0) for topic in POSITIONS])
    for topic, offset in POSITIONS.items():
        consumer.seek(library.TopicPartition(topic, 0), offset)
    async for record in consumer:
        print(record.topic, record.offset, flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "aiokafka":
        asyncio.run(aiokafka())
    else:
        {"confluent": confluent, "confluent-share": confluent_share, "kafka-python": kafka_python}[sys.argv[1]]()
