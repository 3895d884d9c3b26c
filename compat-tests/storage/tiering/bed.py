"""A cluster with a tier, and the books of what was written to it.

Invariant: consumers have `auto.offset.reset=error`, so an answer that would make a real one skip records fails a case.
"""

import shutil
import struct
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from harness import buckets, load
from harness.cluster import Cluster, Node
from harness.fixture import ClusterFixture
from harness.raw_client import RawClient
from harness.volume import ask
from harness.waiting import LIMIT_S, until

LATEST, EARLIEST, LARGEST_TIME, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = range(-1, -7, -1)
OUT_OF_RANGE, INVALID_CONFIG = 1, 40
RECORD_BYTES, LOCAL_BYTES = 1000, 200_000
EAGER = {"remote.log.manager.task.interval.ms": "100", "log.retention.check.interval.ms": "100",
         "ottla.tier.delete.delay.ms": "500", "ottla.tier.restore.point.interval.ms": "500",
         "log.cleaner.backoff.ms": "100", "auto.leader.rebalance.enable": "false", "ottla.console.listener": "",
         "offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
         "broker.session.timeout.ms": "6000", "replica.lag.time.max.ms": "6000"}
ALONE = {"offsets.topic.replication.factor": "1", "transaction.state.log.replication.factor": "1",
         "transaction.state.log.min.isr": "1", "default.replication.factor": "1", "min.insync.replicas": "1"}
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.bytes": str(LOCAL_BYTES),
          "segment.ms": "100"}
Settings = dict[str, str]


class Record(NamedTuple):
    """A record that was acknowledged."""

    offset: int
    timestamp: int
    value: bytes


class Found(NamedTuple):
    """An answer to ListOffsets."""

    error: int
    timestamp: int
    offset: int
    epoch: int


class Bed(ClusterFixture):
    """Nodes that reach their bucket through a proxy, unless it is a folder."""

    producer_settings = {"enable.idempotence": True, "batch.num.messages": 16}

    def __init__(self, work: Path, store: buckets.Store, proxy: buckets.FaultProxy, size: int,
                 settings: Settings) -> None:
        super().__init__(work=work, settings={"reconnect.backoff.max.ms": 200})
        self.store, self.proxy = store, proxy
        self.cluster = Cluster(work, size, {**EAGER, **(ALONE if size == 1 else {}), **settings})
        self.nodes: list[Node] = self.cluster.nodes
        # What a consumer with read_committed must get, by topic and partition.
        self.books: dict[tuple[str, int], list[Record]] = defaultdict(list)
        self.written = 0
        # Timestamps rise by one with each record, from a minute ago.
        self.first_ms = int(time.time() * 1000) - 60_000
        self.paused: list[Node] = []

    @property
    def running(self) -> list[Node]:
        """The nodes that answer."""
        return [node for node in self.nodes if node.process and node not in self.paused]

    @property
    def bootstrap(self) -> str:
        """Their addresses."""
        return ",".join(node.bootstrap for node in self.running)

    def call(self, api: str, version: int, node: Node | None = None, /, **fields: Any) -> Any:
        """One request, to any node unless one is named."""
        with RawClient((node or self.running[0]).bootstrap) as client:
            return client.call(api, version, **fields)

    def try_create(self, topic: str, settings: Settings, partitions: int = 1) -> tuple[int, str]:
        """The error and its text. Every node gets a replica, and node 1 leads partition 0."""
        ids = [node.number for node in self.nodes]
        places = [{"partition_index": p, "broker_ids": ids[p % len(ids):] + ids[:p % len(ids)]}
                  for p in range(partitions)]
        wanted = {"name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": places,
                  "configs": [{"name": name, "value": value} for name, value in settings.items()]}
        (answer,) = self.call("CreateTopics", 4, topics=[wanted], timeout_ms=60_000, validate_only=False)["topics"]
        return answer["error_code"], answer["error_message"] or ""

    def create(self, topic: str, settings: Settings = TIERED, partitions: int = 1) -> None:
        """Creates a topic, and waits until its last partition is served."""
        error = self.try_create(topic, settings, partitions)
        assert not error[0], error
        self.offset(topic, LATEST, partitions - 1)

    def delete(self, topic: str) -> None:
        """Deletes a topic."""
        assert not self.call("DeleteTopics", 1, topic_names=[topic], timeout_ms=60_000)["responses"][0]["error_code"]
        for key in [key for key in self.books if key[0] == topic]:
            del self.books[key]

    def try_alter(self, topic: str, settings: Settings) -> tuple[int, str]:
        """The error and its text."""
        configs = [{"name": name, "config_operation": 0, "value": value} for name, value in settings.items()]
        resources = [{"resource_type": 2, "resource_name": topic, "configs": configs}]
        (answer,) = self.call("IncrementalAlterConfigs", 0, resources=resources, validate_only=False)["responses"]
        return answer["error_code"], answer["error_message"] or ""

    def alter(self, topic: str, settings: Settings) -> None:
        """Changes settings of a topic."""
        error = self.try_alter(topic, settings)
        assert not error[0], error

    def delete_records(self, topic: str, offset: int) -> None:
        """Raises the start of partition 0, also in the books."""
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "offset": offset}]}]
        answer = self.call("DeleteRecords", 1, self.leader(topic), topics=topics, timeout_ms=60_000)
        assert answer["topics"][0]["partitions"] == [{"partition_index": 0, "low_watermark": offset, "error_code": 0}]
        self.forget(topic, offset)

    def forget(self, topic: str, start: int) -> None:
        """Takes what lies below `start` out of the books of partition 0."""
        self.books[topic, 0] = [record for record in self.books[topic, 0] if record.offset >= start]

    def write(self, topic: str, count: int = 2000, partitions: int = 1, producer: Producer | None = None,
              counts: bool = True, keys: list[str] | None = None) -> None:
        """Writes so many records to each partition, by default ten times the local retention."""
        producer, failures = producer or self.producer(), []

        def note(error: KafkaError | None, message: Any) -> None:
            if error:
                failures.append(error)
            elif counts:
                record = Record(message.offset(), message.timestamp()[1], message.value())
                self.books[topic, message.partition()].append(record)

        for number in range(count):
            for partition in range(partitions):
                self.written += 1
                value = mark(topic) + load.value(partition, self.written, RECORD_BYTES)
                producer.produce(topic, value, keys and keys[number], partition, note,
                                 timestamp=self.first_ms + self.written)
        assert not producer.flush(LIMIT_S) and not failures, f"{topic}: not all was acknowledged: {failures[:1]}"

    def strict_consumer(self) -> Consumer:
        """A consumer that never resets its offset."""
        return self.consumer(auto_offset_reset="error", enable_partition_eof=True, fetch_wait_max_ms=50,
                             fetch_error_backoff_ms=50)

    @contextmanager
    def reading(self, topic: str, start: int = -2) -> Iterator["Reader"]:
        """A consumer of all partitions, which must have read what the books say by the end of the block."""
        books = {p: [one for one in book if one.offset >= start] for (name, p), book in self.books.items()
                 if name == topic}
        reader = Reader(self.strict_consumer(), topic, books, start)
        try:
            yield reader
            until(f"{topic} is read to its end", reader.poll)
        finally:
            reader.consumer.close()

    def check(self, topic: str, start: int = -2) -> None:
        """Reads a topic from its start, or from an offset, and compares it with the books."""
        with self.reading(topic, start):
            pass

    def fetch(self, topic: str, offset: int, node: Node | None = None) -> dict[str, Any]:
        """One Fetch of partition 0."""
        return self.fetch_all({topic: {0: offset}}, node or self.leader(topic))[topic, 0]

    def fetch_all(self, offsets: dict[str, dict[int, int]], node: Node) -> dict[tuple[str, int], dict[str, Any]]:
        """One Fetch with read_committed."""
        topics = [{"topic": topic, "partitions": [
            {"partition": p, "fetch_offset": offset, "log_start_offset": -1, "partition_max_bytes": 100_000}
            for p, offset in wanted.items()]} for topic, wanted in offsets.items()]
        answer = self.call("Fetch", 6, node, replica_id=-1, max_wait_ms=100, min_bytes=1, max_bytes=50 << 20,
                           isolation_level=1, topics=topics)
        return {(one["topic"], part["partition_index"]): part for one in answer["responses"]
                for part in one["partitions"]}

    def layout(self, topic: str, partition: int = 0) -> dict[str, Any]:
        """Leader, replicas and ISR; empty while the topic is not known."""
        (found,) = self.call("Metadata", 5, topics=[{"name": topic}], allow_auto_topic_creation=False)["topics"]
        return next((one for one in found["partitions"] if one["partition_index"] == partition), {})

    def leader(self, topic: str, partition: int = 0) -> Node:
        """Waits for a leader that runs."""
        def look() -> Node | None:
            leader = self.layout(topic, partition).get("leader_id")
            return next((node for node in self.running if node.number == leader), None)

        return until(f"a leader of {topic}", look)

    def await_in_sync(self, topic: str, partition: int = 0) -> None:
        """Waits until all nodes are in the ISR."""
        until(f"{topic} is in sync", lambda: len(self.layout(topic, partition).get("isr_nodes", [])) == len(self.nodes))

    def lead(self, topic: str, node: Node, partition: int = 0) -> None:
        """Makes a node the leader, once it is in sync."""
        ids = [node.number, *(other.number for other in self.nodes if other is not node)]
        RawClient(self.running[0].bootstrap).reassign(topic, {partition: ids})

        def elect() -> bool:
            wanted = [{"topic": topic, "partitions": [partition]}]
            self.call("ElectLeaders", 1, election_type=0, topic_partitions=wanted, timeout_ms=60_000)
            return self.leader(topic, partition) is node

        until(f"node {node.number} leads {topic}", elect)

    def ask_offset(self, topic: str, which: int, node: Node, partition: int = 0) -> Found:
        """One ListOffsets of version 11."""
        wanted = {"partition_index": partition, "current_leader_epoch": -1, "timestamp": which}
        response = self.call("ListOffsets", 11, node, replica_id=-1, isolation_level=0, timeout_ms=5000,
                             topics=[{"name": topic, "partitions": [wanted]}])
        (found,) = response["topics"][0]["partitions"]
        return Found(found["error_code"], found["timestamp"], found["offset"], found["leader_epoch"])

    def found(self, topic: str, which: int, partition: int = 0) -> Found:
        """The leader's first answer without an error."""
        def look() -> Found | None:
            found = self.ask_offset(topic, which, self.leader(topic, partition), partition)
            return None if found.error else found

        return until(f"offset {which} of {topic}", look)

    def offset(self, topic: str, which: int, partition: int = 0) -> int:
        """Its offset."""
        return self.found(topic, which, partition).offset

    def await_uploaded(self, topic: str, partition: int = 0) -> None:
        """Waits until the tier has all of a partition."""
        until(f"{topic} is uploaded",
              lambda: self.offset(topic, LATEST_TIERED, partition) == self.offset(topic, LATEST, partition) - 1)

    def await_tiered(self, topic: str, partitions: int = 1) -> None:
        """Waits until the tier has all, and the first half is nowhere else."""
        for p in range(partitions):
            self.await_uploaded(topic, p)
            middle = self.books[topic, p][len(self.books[topic, p]) // 2].offset
            until(f"{topic} leaves the disk", lambda: self.offset(topic, EARLIEST_LOCAL, p) >= middle)

    def fill(self, topic: str, settings: Settings = TIERED) -> None:
        """A new topic, most of which is only in the tier."""
        self.create(topic, settings)
        self.write(topic)
        self.await_tiered(topic)

    def packs_with(self, topic: str) -> list[str]:
        """The objects that hold records of a topic."""
        folder, found = self.store.folder, []
        assert folder, "the objects of this store are not files"
        for name in self.store.objects("packs"):
            try:
                found += [name] if mark(topic) in (folder / name).read_bytes() else []
            except FileNotFoundError:
                pass  # deleted since the listing
        return found

    def await_gone(self, topic: str) -> None:
        """Waits until no object holds records of a topic."""
        until(f"{topic} leaves the bucket", lambda: not self.packs_with(topic))

    def metric(self, name: str, *nodes: Node) -> float:
        """A series, summed over these nodes or all. The one without labels stands for all topics."""
        lines = [line for node in nodes or self.running for line in ask(node, "/metrics").splitlines()]
        return sum(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def has(self, condition: str) -> bool:
        """True while a node reports this condition of its health."""
        line = f'ottla_health_condition{{condition="{condition}"}} 1'
        return any(line in ask(node, "/metrics") for node in self.running)

    def await_said(self, words: str) -> None:
        """Waits for these words in the log of a node."""
        until(f"{words!r} in a log", lambda: any(words in node.log.read_text() for node in self.nodes))

    def await_rounds(self) -> None:
        """Waits until uploads and retention have run several times, for cases in which something must not happen."""
        if not self.layout("clock"):
            self.create("clock", {**TIERED, "local.retention.ms": "1"})
        for _ in range(3):
            self.write("clock", 1)
            end = self.books["clock", 0][-1].offset + 1
            until("a round of the tier", lambda: self.offset("clock", EARLIEST_LOCAL) == end)

    def replace(self, node: Node) -> None:
        """Gives a node an empty disk, and makes it the leader of topic t."""
        assert node.stop() == 0
        shutil.rmtree(node.data)
        self.cluster.format(node)
        node.start()
        self.lead("t", node)

    def restart(self) -> None:
        """Kills all nodes and starts them. They have nothing of the tier in memory then."""
        self.cluster.kill()
        self.cluster.start()


class Reader:
    """A consumer that compares each record with the books."""

    def __init__(self, consumer: Consumer, topic: str, books: dict[int, list[Record]], start: int) -> None:
        assert books, f"nothing was written to {topic}"
        self.consumer, self.books, self.read = consumer, books, dict.fromkeys(books, 0)
        self.ended: set[int] = set()
        consumer.assign([TopicPartition(topic, partition, start) for partition in books])

    def poll(self) -> bool:
        """Takes what has come. True at the end of all partitions."""
        while messages := self.consumer.consume(1000, 0.02):
            for message in messages:
                self.take(message)
        return len(self.ended) == len(self.books)

    def take(self, message: Any) -> None:
        """One record or event."""
        error, partition = message.error(), message.partition()
        if error and error.code() == KafkaError._PARTITION_EOF:
            # A new leader may name an end that is not the last word.
            self.ended |= {partition} if self.read[partition] == len(self.books[partition]) else set()
        elif error and error.code() not in (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN):
            raise KafkaException(error)
        elif not error:
            got = Record(message.offset(), message.timestamp()[1], message.value())
            expected = self.books[partition][self.read[partition]:self.read[partition] + 1]
            assert [got] == expected, f"partition {partition}: {got[:2]} instead of {[one[:2] for one in expected]}"
            self.read[partition] += 1


def mark(topic: str) -> bytes:
    """What every value of a topic begins with."""
    return f"<{topic}>".encode()


def next_offset(records: bytes, offset: int) -> int:
    """Where a consumer goes on that has fetched these batches at `offset`."""
    at = 0
    while at + 27 <= len(records):
        base, length, last = struct.unpack_from(">qi11xi", records, at)
        if (at := at + 12 + length) <= len(records):
            offset = base + last + 1
    return offset


@contextmanager
def tiered(work: Path, kind: str = "versitygw", size: int = 1, settings: Settings | None = None,
           starts: bool = True, store_in: Path | None = None) -> Iterator[Bed]:
    """A cluster on an empty bucket. No node may panic."""
    with ExitStack() as stack:
        store = stack.enter_context(buckets.store(kind, store_in or work))
        proxy = stack.enter_context(buckets.FaultProxy(store))
        bed = Bed(work, store, proxy, size, {**store.settings(proxy), **(settings or {})})
        stack.callback(bed.cluster.kill)
        if starts:
            bed.cluster.start()
        yield bed
        for node in bed.nodes:
            assert not node.panics, node.log_tail()
            assert buckets.SECRET not in node.log.read_text(), f"the secret is in {node.log}"
