"""Topics that are written at a steady rate, and the rules for what a consumer must find in them.

Records are numbered in each partition, and a value follows from its number. Every kind of topic says which records
the broker still owes (`first_owed`); a consumer may miss any other. Nothing is asked of the broker to find that out.
"""

import bisect
import math
import threading
import time
from array import array
from collections.abc import Callable
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import load
from harness.seed import SEEDED

TICK_S = 0.1
# Clients are back soon after a kill, and do not log it.
CLIENT = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200, "retry.backoff.ms": 50, "log_level": 2}
PASSING = (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN)
# The settings with which a client reaches a cluster.
Access = dict[str, Any]


class Worker:
    """A thread that repeats `step` until it is stopped. `check` raises what has ended it."""

    step_limit_s: float = 2 * load.TIMEOUT_S

    def __init__(self) -> None:
        self.stopping = threading.Event()
        self.failure: Exception | None = None
        self.thread = threading.Thread(target=self._run, daemon=True)

    def step(self) -> None:
        """One piece of the work."""
        raise NotImplementedError

    def _run(self) -> None:
        try:
            while not self.stopping.is_set():
                self.step()
        except Exception as failure:  # raised by whoever checks
            self.failure = failure

    def check(self) -> None:
        """Raises what went wrong, if anything did."""
        if self.failure:
            raise self.failure

    def stop(self) -> None:
        """Ends the thread."""
        self.stopping.set()
        self.thread.join(self.step_limit_s)
        self.check()
        assert not self.thread.is_alive(), f"{type(self).__name__} does not end"


class Stream(Worker):
    """A topic that keeps everything. Its producer is idempotent and alone, so record `n` lies at offset `n`."""

    partitions = 4
    producer_settings: dict[str, Any] = {}

    def __init__(self, access: Access, topic: str, length: int, per_s: int) -> None:
        super().__init__()
        self.access, self.topic, self.length, self.per_s = access, topic, length, per_s
        self.written_at, self.written_topic = access, topic
        self.producer = Producer({**access, "enable.idempotence": True, "linger.ms": 0,
                                  "message.timeout.ms": 0, "on_delivery": self.delivered, **CLIENT,
                                  **self.producer_settings})
        # When each record was sent, and how many of them a consumer must be able to reach.
        self.sent_at = [array("d") for _ in range(self.partitions)]
        self.acked = [0] * self.partitions
        self.turn, self.due = 0, 0.0

    def rules(self) -> dict[str, str]:
        """The settings of the topic."""
        return {}

    def first_owed(self, partition: int, number: int) -> int:
        """The first record from `number` on that the broker must not have removed."""
        return number

    def is_visible(self, message: Any, number: int) -> bool:
        """Whether a consumer may get this record at this place."""
        return message.offset() == number

    def key(self, number: int) -> bytes | None:
        """Of record `number`."""
        return None

    def start(self) -> None:
        """Creates the topic, and begins to write."""
        self.create(self.topic, self.rules())
        self.thread.start()

    def create(self, topic: str, rules: dict[str, str]) -> None:
        """With the cluster's default replication factor."""
        rules = {"retention.ms": "-1", "segment.bytes": str(4 << 20), "segment.ms": "5000", **rules}
        admin = AdminClient({**self.written_at, **CLIENT})
        admin.create_topics([NewTopic(topic, self.partitions, config=rules)])[topic].result(load.TIMEOUT_S)

    def step(self) -> None:
        # What was missed while the broker was down is not made up for.
        self.due = max(self.due + TICK_S, time.monotonic())
        for _ in range(round(self.per_s * TICK_S)):
            self.send(self.turn % self.partitions)
            self.turn += 1
        self.flush()
        self.stopping.wait(self.due - time.monotonic())

    def send(self, partition: int) -> None:
        """Queues the next record of a partition."""
        number = len(self.sent_at[partition])
        self.sent_at[partition].append(time.time())
        value = load.value(partition, number, self.length)
        self.producer.produce(self.written_topic, value, self.key(number), partition)

    def flush(self) -> None:
        """Waits for the acknowledgement of everything that is queued."""
        assert not self.producer.flush(load.TIMEOUT_S), f"{self.topic}: records are not acknowledged"

    def delivered(self, error: KafkaError | None, message: Any) -> None:
        """Takes an acknowledgement."""
        partition, number = load.number_of(message.value())
        if error or message.offset() != number:
            self.failure = AssertionError(f"{self.topic}-{partition}: record {number} at {message.offset()}: {error}")
        self.acked[partition] = number + 1


class Expiring(Stream):
    """Keeps its records for `life_s`."""

    def __init__(self, access: Access, topic: str, length: int, per_s: int, life_s: float) -> None:
        super().__init__(access, topic, length, per_s)
        self.life_s = life_s

    def rules(self) -> dict[str, str]:
        return {"retention.ms": str(int(self.life_s * 1000))}

    def first_owed(self, partition: int, number: int) -> int:
        return max(number, bisect.bisect(self.sent_at[partition], time.time() - self.life_s + 0.01))


class Probe(Expiring):
    """Notes how long each record waits for its acknowledgement. By default it keeps everything."""

    def __init__(self, access: Access, topic: str, length: int, per_s: int, life_s: float = math.inf) -> None:
        super().__init__(access, topic, length, per_s, life_s)
        self.latencies_ms: list[float] = []

    def rules(self) -> dict[str, str]:
        return {} if math.isinf(self.life_s) else super().rules()

    def delivered(self, error: KafkaError | None, message: Any) -> None:
        self.latencies_ms.append(message.latency() * 1000)
        super().delivered(error, message)


class Scattered(Expiring):
    """So many partitions that every record is a batch of its own."""

    partitions = 50


class Tiered(Expiring):
    """Its records spend most of their life only in tiered storage, compressed."""

    producer_settings = {"compression.type": "zstd"}

    def rules(self) -> dict[str, str]:
        return {**super().rules(), "remote.storage.enable": "true", "local.retention.ms": str(int(self.life_s * 50))}


class Delayed(Expiring):
    """Its records pass through a delay topic. Transaction markers shift their offsets."""

    def start(self) -> None:
        self.written_topic = f"{self.topic}.later"
        self.create(self.written_topic, {**self.rules(), "ottla.delay.target": self.topic, "ottla.delay.ms": "2000",
                                         "message.timestamp.type": "LogAppendTime"})
        super().start()

    def is_visible(self, message: Any, number: int) -> bool:
        return bool(message.timestamp()[1] >= int(self.sent_at[message.partition()][number] * 1000) + 2000)


class Mirrored(Expiring):
    """It is written to the cluster `source`, and read from the copy that a mirror makes."""

    def __init__(self, access: Access, topic: str, life_s: float, source: Access) -> None:
        super().__init__(source, topic, 1000, 20, life_s)
        self.access = access


class Bounded(Expiring):
    """Keeps as many bytes as are written in `life_s`."""

    # The most that a record takes in a log besides its value: a batch header and the record's framing.
    overhead_bytes = 61 + 15

    def rules(self) -> dict[str, str]:
        return {"retention.bytes": str(self._bytes())}

    def first_owed(self, partition: int, number: int) -> int:
        return max(number, len(self.sent_at[partition]) - self._bytes() // (self.length + self.overhead_bytes))

    def _bytes(self) -> int:
        return int(self.life_s * self.per_s * self.length / self.partitions)


class BoundedEncrypted(Bounded):
    """`Bounded` on a cluster that encrypts, which adds 54 bytes to each batch."""

    overhead_bytes = Bounded.overhead_bytes + 54


class Truncated(Expiring):
    """Keeps its records until `cut` deletes them."""

    def __init__(self, access: Access, topic: str, length: int, per_s: int, life_s: float) -> None:
        super().__init__(access, topic, length, per_s, life_s)
        self.starts = [0] * self.partitions

    def rules(self) -> dict[str, str]:
        return {}

    def first_owed(self, partition: int, number: int) -> int:
        return max(number, self.starts[partition])

    def cut(self, admin: Any) -> None:
        """Deletes the records that are older than `life_s`."""
        self.starts = [min(acked, Expiring.first_owed(self, index, 0)) for index, acked in enumerate(self.acked)]
        places = [TopicPartition(self.topic, index, start) for index, start in enumerate(self.starts)]
        for answer in admin.delete_records(places).values():
            answer.result(load.TIMEOUT_S)


class Compacted(Stream):
    """Keys come again after `KEYS` records, but one in each turn is never written again, and must stay for ever."""

    KEYS = 500

    def rules(self) -> dict[str, str]:
        return {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.3"}

    def key(self, number: int) -> bytes:
        return b"key-%d" % (number % self.KEYS or number)

    def first_owed(self, partition: int, number: int) -> int:
        return min(number + -number % self.KEYS, max(number, len(self.sent_at[partition]) - self.KEYS))


class Transactional(Expiring):
    """Every step is a transaction with `RECORDS` in each partition. Every third one is aborted."""

    RECORDS = 5
    producer_settings = {"transactional.id": "endurance", "message.timeout.ms": 60_000}

    def __init__(self, access: Access, topic: str, length: int, per_s: int, life_s: float) -> None:
        super().__init__(access, topic, length, per_s, life_s)
        # Of each transaction that has ended; the producer learns of a commit after the consumers may.
        self.committed: list[bool] = []
        self.ended = threading.Condition()

    def start(self) -> None:
        self.producer.init_transactions(load.TIMEOUT_S)
        super().start()

    def step(self) -> None:
        self.producer.begin_transaction()
        for turn in range(self.RECORDS * self.partitions):
            self.send(turn % self.partitions)
        self.flush()
        commits = len(self.committed) % 3 != 1 and self._end(self.producer.commit_transaction)
        if not commits:
            assert self._end(self.producer.abort_transaction), "a transaction cannot be aborted"
        with self.ended:
            self.committed.append(commits)
            self.ended.notify_all()
        self.acked = [len(self.committed) * self.RECORDS] * self.partitions
        self.stopping.wait(self.RECORDS * self.partitions / self.per_s)

    def _end(self, end: Callable[[float], None]) -> bool:
        """False if the transaction has to be aborted instead."""
        while True:
            try:
                end(load.TIMEOUT_S)
                return True
            except KafkaException as failure:
                if failure.args[0].txn_requires_abort():
                    return False
                if not failure.args[0].retriable():
                    raise

    def delivered(self, error: KafkaError | None, message: Any) -> None:
        """The end of the transaction tells."""

    def first_owed(self, partition: int, number: int) -> int:
        number = super().first_owed(partition, number)
        while (index := number // self.RECORDS) < len(self.committed) and not self.committed[index]:
            number = (index + 1) * self.RECORDS
        return number

    def is_visible(self, message: Any, number: int) -> bool:
        index = number // self.RECORDS
        with self.ended:
            return self.ended.wait_for(lambda: index < len(self.committed), load.TIMEOUT_S) and self.committed[index]


class Reader(Worker):
    """A consumer of committed records from the beginning of a stream, which judges every record and every gap.

    As a thread it falls behind for up to `lag_s`, catches up, stays at the end for a while, and so on.
    """

    def __init__(self, stream: Stream, lag_s: float = 0) -> None:
        super().__init__()
        self.stream, self.lag_s, self.count = stream, lag_s, 0
        self.next = [0] * stream.partitions
        self.consumer = Consumer({**stream.access, "group.id": "readers", "check.crcs": True,
                                  "enable.auto.commit": False, "auto.offset.reset": "earliest",
                                  "isolation.level": "read_committed", "queued.max.messages.kbytes": 1024,
                                  "fetch.queue.backoff.ms": 100 if lag_s else 5, **CLIENT})
        self.consumer.assign([TopicPartition(stream.topic, index, OFFSET_BEGINNING)
                              for index in range(stream.partitions)])

    def step(self) -> None:
        self.stopping.wait(SEEDED.uniform(0, self.lag_s))
        self.catch_up()
        end = time.monotonic() + self.lag_s / 4
        while time.monotonic() < end and not self.stopping.is_set():
            self._read(0.5)

    def catch_up(self) -> None:
        """Reads until it has every record that is acknowledged now and still owed."""
        acked, deadline = list(self.stream.acked), time.monotonic() + load.TIMEOUT_S
        while missing := {index: owed for index, end in enumerate(acked)
                          if (owed := self.stream.first_owed(index, self.next[index])) < end}:
            assert time.monotonic() < deadline, f"{self.stream.topic}: these records do not come: {missing}"
            count = self.count
            self._read(0.05)
            if self.count > count:
                deadline = time.monotonic() + load.TIMEOUT_S

    def _read(self, wait_s: float) -> None:
        stream = self.stream
        for message in self.consumer.consume(500, wait_s):
            if error := message.error():
                assert error.code() in PASSING, f"{stream.topic}: {error}"
                continue
            index, value = message.partition(), message.value()
            where = f"{stream.topic}-{index}@{message.offset()}"
            assert value, f"{where}: no value; topic {message.topic()}, key {message.key()}, {message.timestamp()}"
            _, number = load.number_of(value)
            assert value == load.value(index, number, stream.length), f"{where}: the value was not sent"
            assert message.key() == stream.key(number), f"{where}: the key was not sent"
            assert stream.is_visible(message, number), f"{where}: record {number} is aborted, or at a wrong offset"
            assert number >= self.next[index], f"{where}: record {number} follows {self.next[index] - 1}"
            if number > self.next[index]:
                owed = stream.first_owed(index, self.next[index])
                assert number <= owed, f"{where}: record {owed} is missing"
            self.next[index] = number + 1
            self.count += 1


def audit(streams: list[Stream]) -> int:
    """Reads and judges all that the topics hold. Returns the number of records."""
    count = 0
    for stream in streams:
        reader = Reader(stream)
        try:
            reader.catch_up()
        finally:
            reader.consumer.close()
        count += reader.count
    return count
