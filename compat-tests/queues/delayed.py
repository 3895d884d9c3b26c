"""What the tests of delay topics share."""

import json
import time
from collections import Counter
from collections.abc import Iterable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition

from harness.waiting import LIMIT_S, until
from harness.web import Site

HEADER, TARGET = "ottla.deliver.at", "ottla.delay.target"
WEEK_MS = 604_800_000


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def error_of(futures: Mapping[Any, Future[Any]]) -> Any:
    """The error of the one request of an AdminClient call, or None."""
    (future,) = futures.values()
    try:
        future.result(LIMIT_S)
    except KafkaException as failure:
        return failure.args[0]
    return None


def create(site: Site, topic: str, settings: Mapping[str, str] | None = None, partitions: int = 1) -> None:
    site.create_topic(topic, partitions, min(len(site.nodes), 3), settings)


def pair(site: Site, settings: Mapping[str, str] | None = None, partitions: int = 1) -> None:
    """Creates `orders`, and the delay topic `later` with these settings."""
    create(site, "orders", partitions=partitions)
    create(site, "later", {TARGET: "orders", **(settings or {})}, partitions)


def record(value: object, due_ms: object = None, **fields: Any) -> dict[str, Any]:
    """The arguments of `Producer.produce`."""
    return {"value": str(value), "headers": [] if due_ms is None else [(HEADER, str(due_ms))], **fields}


def produce(site: Site, records: Iterable[dict[str, Any]], topic: str = "later", **settings: Any) -> list[Any]:
    """Returns the errors."""
    errors: list[Any] = []
    producer = Producer({**site.kafka(), "log_level": 0, "enable.idempotence": True, "delivery.report.only.error": True,
                         "on_delivery": lambda error, _: errors.append(error), **settings})
    for count, fields in enumerate(records):
        while count % 1000 == 0 and len(producer) > 50_000:
            producer.poll(0.01)
        producer.produce(topic, **fields)
    assert producer.flush(5 * LIMIT_S) == 0
    return errors


def overview(site: Site, topic: str = "later") -> dict[str, Any]:
    """What `ottla topics describe` says of the delivery; empty if no broker delivers."""
    return json.loads(site.ottla("topics", "describe", topic, "--json"))["delay"] or {}


def await_waiting(site: Site, count: int) -> dict[str, Any]:
    return until(f"{count} records wait", lambda: overview(site), lambda found: found.get("waiting") == count)


@dataclass
class Arrival:
    value: str
    received_ms: int
    message: Any

    @property
    def due_ms(self) -> int:
        return int(dict(self.message.headers())[HEADER])


class Reader:
    """A `read_committed` consumer of a whole topic."""

    def __init__(self, site: Site, partitions: int = 1, topic: str = "orders") -> None:
        self.arrivals: list[Arrival] = []
        # A short wait would hide a delivery that fails to wake a waiting fetch.
        self.consumer = site.consumer(enable_partition_eof=True, fetch_wait_max_ms=500)
        self.places = [TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)]
        self.consumer.assign(self.places)

    def poll(self, timeout_s: float = 0.02) -> int:
        """Returns the number of records so far."""
        messages, received_ms = self.consumer.consume(10_000, timeout_s), now_ms()
        for message in messages:
            if message.error() is None:
                self.arrivals.append(Arrival(message.value().decode(), received_ms, message))
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF or not message.error().fatal()
        return len(self.arrivals)

    def values(self, count: int, limit_s: float = LIMIT_S) -> list[str]:
        """Waits for `count` records, and then reads to the end of the topic."""
        deadline = time.monotonic() + limit_s
        while self.poll() < count:
            assert time.monotonic() < deadline, f"only {len(self.arrivals)} of {count} records have arrived"
        ends = [self.consumer.get_watermark_offsets(place, LIMIT_S)[1] for place in self.places]
        until("the end of the topic", lambda: (self.poll(), self.consumer.position(self.places))[1],
              lambda found: all(end == 0 or place.offset >= end for place, end in zip(found, ends, strict=True)))
        return [arrival.value for arrival in self.arrivals]

    def check_once_and_not_early(self, expected: Iterable[object], limit_s: float = LIMIT_S) -> None:
        wanted = Counter(map(str, expected))
        found = Counter(self.values(wanted.total(), limit_s))
        assert not list(wanted - found)[:10] and not list(found - wanted)[:10]
        assert not [it.value for it in self.arrivals if it.message.timestamp()[1] < it.due_ms][:10]

    def close(self) -> None:
        self.consumer.close()
