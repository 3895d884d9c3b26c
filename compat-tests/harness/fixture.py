"""A cluster as a test uses it: the `ottla` commands, topics, and librdkafka's producers and consumers.

    cluster.create_topic("orders", partitions=3, retention_ms="-1")
    cluster.produce("orders", [{"key": "o-1", "value": "new"}], compression_type="zstd")
    assert [message.value() for message in cluster.consume("orders")] == [b"new"]

Settings are a mapping, or keyword arguments in which `_` stands for a dot.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from harness import cli
from harness.waiting import LIMIT_S, until

# Programs that use only the nodes and the commands run without confluent-kafka.
with suppress(ImportError):
    from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
    from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

BEGINNING = -2
Settings = Mapping[str, Any]
# The keyword arguments of `Producer.produce`.
Records = Iterable[Mapping[str, Any]]


class ClusterFixture:
    """The cluster at `bootstrap`. Subclasses such as `harness.web.Site` also start and stop its nodes."""

    # What a subclass adds to the settings of all its producers.
    producer_settings: Settings = {}

    def __init__(self, bootstrap: str = "", work: Path | None = None, settings: Settings | None = None) -> None:
        """Commands run in `work`. Every client gets `settings`."""
        self.work = work or Path.cwd()
        self._bootstrap, self._client_settings = bootstrap, settings or {}
        self._admin: AdminClient | None = None

    @property
    def bootstrap(self) -> str:
        """The addresses that clients and commands connect to."""
        return self._bootstrap

    def kafka(self) -> dict[str, Any]:
        """The settings with which librdkafka reaches the brokers."""
        return {"bootstrap.servers": self.bootstrap, **self._client_settings}

    def cli_flags(self) -> list[str]:
        """The flags with which a command reaches the brokers."""
        return ["--bootstrap-server", self.bootstrap]

    def run(self, *words: object, **options: Any) -> cli.Result:
        """Runs a command against the cluster, with the options of `cli.run`."""
        return cli.run(*words, *self.cli_flags(), cwd=self.work, **options)

    def admin(self) -> AdminClient:
        """The same client in every call, because a result is lost if its client is destroyed."""
        if self._admin is None:
            self._admin = AdminClient({"log_level": 0, **self.kafka()})
        return self._admin

    def create_topic(self, topic: str, partitions: int = 1, replicas: int | list[list[int]] = -1,
                     settings: Settings | None = None, **named: str) -> None:
        """Creates a topic, and waits until a broker lists it.

        `replicas` is a replication factor, by default the cluster's, or the brokers of each partition.
        """
        placement = {"replica_assignment" if isinstance(replicas, list) else "replication_factor": replicas}
        wanted = NewTopic(topic, partitions, config=_merged(settings, named), **placement)
        admin = self.admin()
        admin.create_topics([wanted])[topic].result(LIMIT_S)
        until(f"{topic} is listed", lambda: topic in admin.list_topics(timeout=LIMIT_S).topics)

    def alter_configs(self, name: str, settings: Mapping[str, str | None], kind: str = "topic") -> None:
        """Changes settings of a topic, broker or group. `None` deletes a setting."""
        change, delete = AlterConfigOpType.SET, AlterConfigOpType.DELETE
        entries = [ConfigEntry(key, value, incremental_operation=delete if value is None else change)
                   for key, value in settings.items()]
        resource = ConfigResource(kind, name, incremental_configs=entries)
        self.admin().incremental_alter_configs([resource])[resource].result(LIMIT_S)

    def partitions(self, topic: str) -> list[Any]:
        """The metadata of each partition, with `leader`, `replicas` and `isrs`."""
        found = self.admin().list_topics(timeout=LIMIT_S).topics[topic].partitions
        return [found[index] for index in sorted(found)]

    def producer(self, settings: Settings | None = None, **named: Any) -> Producer:
        return Producer({"log_level": 0, **self.kafka(), **self.producer_settings, **_merged(settings, named)})

    def produce(self, topic: str, records: Records, settings: Settings | None = None, **named: Any) -> list[Message]:
        """`produce_all` with a new producer."""
        return produce_all(self.producer(settings, **named), topic, records)

    def consumer(self, group: str = "reader", settings: Settings | None = None, **named: Any) -> Consumer:
        """A consumer that checks CRCs, and commits only when told to."""
        return Consumer({"log_level": 0, **self.kafka(), "group.id": group, "enable.auto.commit": False,
                         "check.crcs": True, "fetch.wait.max.ms": 20, **_merged(settings, named)})

    def consume(self, topic: str, partitions: int | None = None, start: int = BEGINNING, **named: Any) -> list[Message]:
        """The committed records from `start` to the end, by partition and offset. By default of all partitions."""
        count = len(self.partitions(topic)) if partitions is None else partitions
        consumer = self.consumer(enable_partition_eof=True, **named)
        consumer.assign([TopicPartition(topic, index, start) for index in range(count)])
        return read_to_end(consumer, topic, count)

    def commit_offsets(self, group: str, topic: str, offsets: Mapping[int, int]) -> None:
        """Commits offsets, by partition, for a group without members."""
        with closing(self.consumer(group)) as consumer:
            done = consumer.commit(offsets=[TopicPartition(topic, *it) for it in offsets.items()], asynchronous=False)
        assert not any(partition.error for partition in done), done

    def committed_offsets(self, group: str, topic: str, partitions: int = 1) -> list[int]:
        """A group's offset in each partition, or -1 where it has none."""
        with closing(self.consumer(group)) as consumer:
            found = consumer.committed([TopicPartition(topic, index) for index in range(partitions)], LIMIT_S)
        return [max(partition.offset, -1) for partition in found]


def produce_all(producer: Producer, topic: str, records: Records) -> list[Message]:
    """Sends records, all of which must be acknowledged. Returns their delivery reports."""
    reports = try_produce(producer, topic, records)
    errors = [report.error() for report in reports if report.error()]
    assert not errors, f"{topic}: {len(errors)} of {len(reports)} records failed, the first with {errors[0]}"
    return reports


def try_produce(producer: Producer, topic: str, records: Records) -> list[Message]:
    """Sends records. Returns one delivery report for each, whose `error()` says whether it failed."""
    reports: list[Message] = []
    count = 0
    for count, fields in enumerate(records, 1):
        producer.produce(topic, **fields, on_delivery=lambda _, report: reports.append(report))
    assert producer.flush(LIMIT_S) == 0 and len(reports) == count, f"{topic}: {len(reports)} of {count} responses"
    return reports


def read_to_end(consumer: Consumer, topic: str, partitions: int) -> list[Message]:
    """The messages that a consumer with `enable.partition.eof` gets, by partition and offset. Closes the consumer."""
    left, messages = set(range(partitions)), []
    deadline = time.monotonic() + LIMIT_S
    with closing(consumer):
        while left:
            assert time.monotonic() < deadline, f"{topic}: partitions {left} have no end"
            if (message := consumer.poll(1)) is None:
                continue
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, f"{topic}: {error}"
                left.discard(message.partition())
            else:
                messages.append(message)
    return sorted(messages, key=lambda message: (message.partition(), message.offset()))


def _merged(settings: Settings | None, named: Settings) -> dict[str, Any]:
    return {**(settings or {}), **{name.replace("_", "."): value for name, value in named.items()}}
