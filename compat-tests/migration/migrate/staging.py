"""What the cases share: the command, and a cluster that is filled by a real client."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import KafkaException

from harness import cli
from harness.broker import Broker, Target
from harness.fixture import ClusterFixture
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
    done = cli.run("migrate", *words, code=code)
    return done.stdout + done.stderr


def reported(*words: object) -> Any:
    """The JSON of `ottla migrate`, whose verdict must be that of its exit code."""
    done = cli.run("migrate", *words, "--json", code=None)
    assert done.returncode in (0, 1), (words, done.returncode, done.stderr)
    report = json.loads(done.stdout)
    assert report["ok"] == (done.returncode == 0), report
    return report


class Side(ClusterFixture):
    """A cluster, on a listener without a login."""

    def __str__(self) -> str:
        return self.bootstrap

    def create(self, topic: str, partitions: int = 1, settings: Mapping[str, str] | None = None) -> None:
        """Creates a topic, and waits for its leaders."""
        self.create_topic(topic, partitions, settings={"retention.ms": "-1", **(settings or {})})

        def is_led() -> bool:
            found = self.admin().list_topics(timeout=LIMIT_S).topics.get(topic)
            return found is not None and sum(one.leader >= 0 for one in found.partitions.values()) == partitions

        until(f"leaders of {topic}", is_led)

    def write(self, topic: str, partitions: Mapping[int, list[Row]], settings: Mapping[str, Any] | None = None) -> None:
        """Appends records to partitions, in their order."""
        self.produce(topic, [{**row._asdict(), "headers": list(row.headers), "partition": partition}
                             for partition, records in partitions.items() for row in records],
                     {"max.in.flight": 1, **(settings or {})})

    def commit(self, group: str, topic: str, offsets: Mapping[int, int]) -> None:
        """Commits offsets of partitions for a group without members."""
        def is_done() -> bool:
            try:
                self.commit_offsets(group, topic, offsets)
            except KafkaException:
                return False  # The coordinator of a new cluster is still loading.
            return True

        until(f"a commit of {group}", is_done)

    def contents(self) -> tuple[set[str], set[str]]:
        """The names of its topics, and of its groups."""
        groups = self.admin().list_consumer_groups().result(LIMIT_S)
        return set(self.admin().list_topics(timeout=LIMIT_S).topics), {group.group_id for group in groups.valid}
