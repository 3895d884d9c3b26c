"""What the older program is given to store, and how a broker is asked for all of it."""

import time
import zlib
from typing import Any

from confluent_kafka import (OFFSET_BEGINNING, AcknowledgeType, Consumer, ConsumerGroupTopicPartitions, KafkaError,
                             Producer, ShareConsumer, TopicPartition)

from harness import load
from harness.waiting import LIMIT_S, until

# Partitions by topic. `large` has enough of them to be arranged.
TOPICS = {"large": 200, "small": 100, "compacted": 1, "truncated": 1, "transactions": 2, "shared": 1}
COMPACTS = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
CLIENT = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200, "retry.backoff.ms": 20, "log_level": 2}
LARGE_BYTES, SMALL_PER_LARGE = 16_000, 3
GROUP, SHARE_GROUP = "readers", "workers"
# The share group has released every tenth record of `shared`, and is done with the others.
SHARED_RECORDS = 100
RELEASED = set(range(0, SHARED_RECORDS, 10))
OPEN_RECORDS = 7


class Contents:
    """The topics and groups of the broker at one address, whichever program and directory that is."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.settings: dict[str, Any] = {"bootstrap.servers": bootstrap, **CLIENT}
        self.failed: list[KafkaError] = []
        self.transactional = self._producer({"transactional.id": "open", "transaction.timeout.ms": 900_000})

    def write(self, size_bytes: int) -> None:
        """Everything, and last a transaction that stays open. The rest lies among the large and small batches."""
        for topic, partitions in {**TOPICS, "deleted": 1}.items():
            load.create_topic(self.bootstrap, topic, partitions,
                              COMPACTS if topic == "compacted" else {"retention.ms": "-1"})
        self.transactional.init_transactions(LIMIT_S)
        producer = self._producer({"enable.idempotence": True, "batch.num.messages": 1})
        zipping = self._producer({"compression.type": "zstd", "linger.ms": 100})
        for turn in range(size_bytes // LARGE_BYTES // TOPICS["large"]):
            self._send(producer, "large", turn, TOPICS["large"], LARGE_BYTES)
            self._send(producer, "small", turn, TOPICS["large"] * SMALL_PER_LARGE, 100)
            for topic in ("compacted", "truncated", "deleted"):
                self._send(zipping, topic, turn, 20, 1000)
            self.transactional.begin_transaction()
            self._send(self.transactional, "transactions", turn, 6, 2000 if turn % 2 else 50)
            (self.transactional.commit_transaction if turn % 3 else self.transactional.abort_transaction)(LIMIT_S)
        self._send(producer, "shared", 0, SHARED_RECORDS, 1000)
        self._remove(producer)
        self._consume()
        self.transactional.begin_transaction()
        self._send(self.transactional, "transactions", 0, OPEN_RECORDS, 2000)

    def _producer(self, settings: dict[str, Any]) -> Producer:
        return Producer({**self.settings, "linger.ms": 0, **settings,
                         "on_delivery": lambda error, _: self.failed.append(error) if error else None})

    def _send(self, producer: Producer, topic: str, turn: int, count: int, length: int) -> None:
        for number in range(turn * count, (turn + 1) * count):
            partition = number % TOPICS.get(topic, 1)
            # Some keys are never written again, so that compaction leaves a part of every batch.
            key = b"key-%d" % (number % 10 or number)
            producer.produce(topic, load.value(partition, number, length), key, partition, headers=[("none", None)])
        assert not producer.flush(LIMIT_S) and not self.failed, f"{topic}: {self.failed[:1]}"

    def _remove(self, producer: Producer) -> None:
        def is_compacted() -> bool:
            self._send(producer, "compacted", 0, 1, 100)
            ((count, _),) = self.read("compacted")
            return count < load.watermarks(self.bootstrap, "compacted", 1)[0][1] // 2

        until("compaction", is_compacted)
        # From here on the records stay as they are.
        load.alter_topic(self.bootstrap, "compacted", {"min.compaction.lag.ms": "86400000"})
        admin, ((_, end),) = load.admin(self.bootstrap), load.watermarks(self.bootstrap, "truncated", 1)
        for answer in [*admin.delete_records([TopicPartition("truncated", 0, end // 2 + 3)]).values(),
                       *admin.delete_topics(["deleted"]).values()]:
            answer.result(LIMIT_S)

    def _consume(self) -> None:
        places = [TopicPartition("large", index, index) for index in range(5)]
        load.commit_offsets(load.admin(self.bootstrap), GROUP, places)
        load.alter(self.bootstrap, load.ResourceType.GROUP, SHARE_GROUP, {"share.auto.offset.reset": "earliest"})
        self._share(set(range(SHARED_RECORDS)), RELEASED)

    def _share(self, expected: set[int], released: set[int]) -> None:
        """A member of the share group gets these offsets and no others, and accepts those that it does not release."""
        got: set[int] = set()
        deadline = time.monotonic() + LIMIT_S
        with ShareConsumer({**self.settings, "group.id": SHARE_GROUP, "share.acknowledgement.mode": "explicit"}) as it:
            it.subscribe(["shared"])
            while not got >= expected:
                assert time.monotonic() < deadline, f"the share group does not get {sorted(expected - got)}"
                for message in it.poll(0.2):
                    assert not message.error(), message.error()
                    offset: Any = message.offset()
                    got.add(offset)
                    it.acknowledge(message, AcknowledgeType.RELEASE if offset in released else AcknowledgeType.ACCEPT)
            assert not any(it.commit_sync().values()), "the share group's acknowledgements are refused"
        assert got == expected, f"the share group gets {sorted(got - expected)} again"

    def finish_share_group(self) -> None:
        """The share group gets what it has released, and nothing else."""
        self._share(RELEASED, set())

    def finish_transaction(self) -> None:
        """The open transaction is committed, and its records become visible."""
        before = sum(count for count, _ in self.read("transactions"))
        self.transactional.commit_transaction(LIMIT_S)
        until("the records of the open transaction",
              lambda: sum(count for count, _ in self.read("transactions")) == before + OPEN_RECORDS)

    def state(self) -> dict[str, Any]:
        """All that must stay, by a name. Asking changes nothing."""
        admin = load.admin(self.bootstrap)
        found: dict[str, Any] = {f"records of {topic}": self.read(topic) for topic in TOPICS}
        found["uncommitted records"] = self.read("transactions", "read_uncommitted")
        found["first and last offsets"] = [load.watermarks(self.bootstrap, topic, 1) for topic in TOPICS]
        found["topics"] = sorted(name for name in admin.list_topics(timeout=LIMIT_S).topics if name[0] != "_")
        offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP)])[GROUP].result(LIMIT_S)
        found["offsets of the group"] = sorted((place.partition, place.offset) for place in offsets.topic_partitions)
        return found

    def read(self, topic: str, isolation: str = "read_committed") -> list[tuple[int, int]]:
        """Of each partition: the number of its records, and a checksum of all that a consumer sees of them."""
        consumer = Consumer({**self.settings, "group.id": "scan", "enable.auto.commit": False, "check.crcs": True,
                             "enable.partition.eof": True, "isolation.level": isolation, "fetch.wait.max.ms": 10,
                             "fetch.queue.backoff.ms": 5, "auto.offset.reset": "error"})
        found, left = [(0, 0)] * TOPICS[topic], set(range(TOPICS[topic]))
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in left])
        deadline = time.monotonic() + LIMIT_S
        while left:
            assert time.monotonic() < deadline, f"{topic}: partitions {left} have no end"
            messages: list[Any] = consumer.consume(1000, 0.02)
            for it in messages:
                if error := it.error():
                    assert error.code() == KafkaError._PARTITION_EOF, f"{topic}: {error}"
                    left.discard(it.partition())
                    continue
                count, checksum = found[it.partition()]
                rest = repr((it.offset(), it.key(), it.headers(), it.timestamp())).encode()
                found[it.partition()] = count + 1, zlib.crc32(it.value(), zlib.crc32(rest, checksum))
        consumer.close()
        return found
