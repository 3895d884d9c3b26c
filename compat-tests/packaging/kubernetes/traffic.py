"""The load on a release: one producer with acks=all and one member of a group, which outlive all of its pods."""

import threading
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Self

from confluent_kafka import Consumer, KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from harness import load
from harness.report import Report
from harness.waiting import LIMIT_S, until

TOPIC, PARTITIONS = "orders", 10
RECORD_BYTES, PAUSE_S = 200, 0.01
# librdkafka's defaults in place of the ledger's more patient settings.
PRODUCER = {"acks": "all", "enable.idempotence": True, "message.timeout.ms": 300_000, "retry.backoff.ms": 100,
            "reconnect.backoff.max.ms": 10_000}
# Every pod that goes would fill the log with refused connections.
QUIET = {"log_level": 2}


class ProducerAndGroup:
    """The topic has the cluster's default number of replicas. At the end, every record must be in it exactly once."""

    def __init__(self, bootstrap: str, report: Report, login: Mapping[str, str] | None = None) -> None:
        self.bootstrap, self.report, self.login = bootstrap, report, {**QUIET, **(login or {})}
        settings = {"bootstrap.servers": bootstrap, **self.login}
        self.admin = AdminClient(settings)
        self.admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result(LIMIT_S)
        self.ledger = load.Ledger(bootstrap, TOPIC, PARTITIONS, RECORD_BYTES, {**PRODUCER, **self.login}, PAUSE_S)
        self.consumer = Consumer({**settings, "group.id": "billing", "auto.offset.reset": "earliest"})
        self.read, self.errors = [0] * PARTITIONS, self.ledger.failed
        self.reader = threading.Thread(target=self._read, daemon=True)

    def __enter__(self) -> Self:
        self.ledger.start()
        self.reader.start()
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        if failure:
            self.ledger.stopping.set()
            self.ledger.producer.purge()
            return
        self.check()
        self.ledger.stop()
        self.reader.join()
        found = load.verify(self.bootstrap, self.ledger, True, self.login)
        assert [len(numbers) for numbers in found] == self.ledger.sent == [len(acked) for acked in self.ledger.acked]
        self.report.figure("records", sum(self.ledger.sent), "records")

    def check(self) -> None:
        """Every partition takes records now, the group has read all until now, and no client has had an error."""
        self.ledger.await_every_partition()
        acked = [len(numbers) for numbers in self.ledger.acked]
        until("the group has read all", lambda: self.errors or all(map(int.__ge__, self.read, acked)))
        assert not self.errors, f"{len(self.errors)} errors, first: {self.errors[0]}"

    def await_even(self, brokers: Iterable[int], factor: int = 3) -> None:
        """Returns when these are the brokers, every topic is even over them, and all preferred replicas lead."""
        wanted, fault = sorted(brokers), ""

        def is_even() -> bool:
            nonlocal fault
            return not (fault := self._fault(wanted, factor))

        try:
            until("the replicas are even", is_even)
        except TimeoutError as late:
            raise TimeoutError(f"{late}: {fault}") from None

    def replicas(self) -> dict[tuple[str, int], list[int]]:
        """Of every partition."""
        topics = self.admin.list_topics(timeout=LIMIT_S).topics
        return {(name, it.id): it.replicas for name, topic in topics.items() for it in topic.partitions.values()}

    def _fault(self, brokers: list[int], factor: int) -> str:
        try:
            cluster = self.admin.list_topics(timeout=5)
        except KafkaException as error:
            return str(error)
        if sorted(cluster.brokers) != brokers or not {TOPIC, "__consumer_offsets"} <= cluster.topics.keys():
            return f"the brokers are {sorted(cluster.brokers)}, the topics {sorted(cluster.topics)}"
        for name, topic in cluster.topics.items():
            counts = Counter(dict.fromkeys(brokers, 0))
            for it in topic.partitions.values():
                counts.update(it.replicas)
                if len(it.replicas) != factor or sorted(it.isrs) != sorted(it.replicas) or it.leader != it.replicas[0]:
                    return f"{name}-{it.id} has the replicas {it.replicas}, the ISR {it.isrs}, the leader {it.leader}"
            if sorted(counts) != brokers or max(counts.values()) - min(counts.values()) > 1:
                return f"the brokers have {dict(counts)} replicas of {name}"
        return ""

    def _read(self) -> None:
        """A record may come again after the member has lost its session, but none may be left out."""
        self.consumer.subscribe([TOPIC])
        while not self.ledger.stopping.is_set():
            for message in self.consumer.consume(1000, 0.2):
                if message.error():
                    # While the release is uninstalled, its names do not resolve.
                    if message.error().code() != KafkaError._RESOLVE:
                        self.errors.append(f"the consumer: {message.error()}")
                    continue
                partition, number = load.number_of(message.value())
                if number > self.read[partition]:
                    self.errors.append(f"the consumer got record {number} of {partition}, not {self.read[partition]}")
                self.read[partition] = max(self.read[partition], number + 1)
        self.consumer.close()
