"""One step of an old kafka-python, with its defaults. The arguments are those of go/main.go behind the library."""

import sys
from itertools import islice
from typing import Any

import kafka as library

RECORDS = 10


def main(client_id: str, bootstrap: str, step: str, topic: str) -> None:
    """Runs the step."""
    kafka: Any = library  # mypy takes compat-tests/kafka for it
    common = {"bootstrap_servers": bootstrap, "client_id": client_id}
    if step == "create":
        kafka.KafkaAdminClient(**common).create_topics([kafka.admin.NewTopic(topic, 1, 1)])
    elif step == "write":
        producer = kafka.KafkaProducer(**common)
        for _ in range(RECORDS):
            producer.send(topic, b"v").get()
    else:
        consumer = kafka.KafkaConsumer(topic, group_id=client_id, auto_offset_reset="earliest", **common)
        list(islice(consumer, RECORDS))
        consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
