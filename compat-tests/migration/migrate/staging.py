"""What the cases share: the command, and a cluster that is filled by a real client."""

import json
import os
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness.broker import Broker, Target
from harness.waiting import LIMIT_S, until

# Long ago, so the topics here have no retention.
TIME_MS = 1_700_000_000_000


class Row(NamedTuple):
    """A record."""

    key: str
    value: str
    timestamp: int = TIME_MS
    headers: tuple[tuple[str, str], ...] = ()


def rows(count: int) -> list[Row]:
    """Records that are the same in every call."""
    return [Row(f"key-{number}", f"value-{number}", TIME_MS + number) for number in range(count)]


def ottla(work: Path, name: str, settings: Mapping[str, str] | None = None) -> Broker:
    """One node of Ottla."""
    return Broker(Target.from_env("ottla"), work, dict(settings or {}), name=name)


def migrate(code: int, *words: object) -> str:
    """Runs `ottla migrate`, which must end with `code`. Returns all that it printed."""
    done = _run(words)
    assert done.returncode == code, (words, done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr


def reported(*words: object) -> Any:
    """The JSON of `ottla migrate`, whose verdict must be that of its exit code."""
    done = _run((*words, "--json"))
    assert done.returncode in (0, 1), (words, done.returncode, done.stderr)
    report = json.loads(done.stdout)
    assert report["ok"] == (done.returncode == 0), report
    return report


def _run(words: Iterable[object]) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([os.environ["OTTLA_BIN"], "migrate", *map(str, words)], capture_output=True, text=True,
                          timeout=LIMIT_S, check=False)


class Side:
    """A cluster, on a listener without a login."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.admin = AdminClient(self.settings)

    def __str__(self) -> str:
        return self.bootstrap

    def create(self, topic: str, partitions: int = 1, settings: Mapping[str, str] | None = None) -> None:
        """Creates a topic, and waits for its leaders."""
        new = NewTopic(topic, partitions, config={"retention.ms": "-1", **(settings or {})})
        self.admin.create_topics([new])[topic].result(LIMIT_S)

        def is_led() -> bool:
            found = self.admin.list_topics(timeout=LIMIT_S).topics.get(topic)
            return found is not None and sum(one.leader >= 0 for one in found.partitions.values()) == partitions

        until(f"leaders of {topic}", is_led)

    def write(self, topic: str, partitions: Mapping[int, list[Row]], settings: Mapping[str, Any] | None = None) -> None:
        """Appends records to partitions, in their order."""
        producer = Producer({**self.settings, "max.in.flight": 1, **(settings or {})})
        failures: list[object] = []
        for partition, records in partitions.items():
            for row in records:
                producer.produce(topic, row.value, row.key, partition=partition, timestamp=row.timestamp,
                                 headers=list(row.headers), on_delivery=lambda error, _: failures.append(error))
        assert producer.flush(LIMIT_S) == 0 and not any(failures), failures

    def commit(self, group: str, topic: str, offsets: Mapping[int, int]) -> None:
        """Commits offsets of partitions for a group without members."""
        consumer = Consumer({**self.settings, "group.id": group})

        def is_done() -> bool:
            try:
                consumer.commit(offsets=[TopicPartition(topic, *one) for one in offsets.items()], asynchronous=False)
            except KafkaException:
                return False  # The coordinator of a new cluster is still loading.
            return True

        until(f"a commit of {group}", is_done)
        consumer.close()

    def contents(self) -> tuple[set[str], set[str]]:
        """The names of its topics, and of its groups."""
        groups = self.admin.list_consumer_groups().result(LIMIT_S)
        return set(self.admin.list_topics(timeout=LIMIT_S).topics), {group.group_id for group in groups.valid}
