"""Clients that work while faults happen, and the count of their records.

At the source: an idempotent producer, a transactional one that aborts every third transaction, and the group `movers`,
which goes on at the target after the stop. At the target: the group `readers`. Groups read committed records.
"""

import itertools
import threading
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaError, KafkaException, Message
from mirror import Mirror
from side import Side

from harness.waiting import LIMIT_S, until

TOPICS = {"orders": 3, "payments": 2}
# By partition first, so that a transaction spans both topics.
PLACES = sorted(((topic, index) for topic, count in TOPICS.items() for index in range(count)), key=lambda at: at[1])
PAUSE_S = 0.03
TRANSACTION_RECORDS = 3


class Worker(threading.Thread):
    """A client in a thread. It notes topic, partition and value of the records that it has written or read."""

    def __init__(self, name: str, side: Side, work: Callable[["Worker"], None]) -> None:
        super().__init__(name=name, daemon=True)
        self.side, self.work = side, work
        self.records: list[tuple[str, int, bytes]] = []
        self.errors: list[object] = []
        self.ending = threading.Event()
        self.start()

    def run(self) -> None:
        try:
            self.work(self)
        except Exception as failure:
            self.errors.append(failure)

    def note(self, error: KafkaError | None, message: Message) -> None:
        """Takes a record, or its error."""
        if error:
            self.errors.append(error)
        else:
            self.records.append((str(message.topic()), message.partition() or 0, message.value() or b""))

    def await_that(self, what: str, holds: Callable[[], bool]) -> None:
        """Waits for a condition; an error of the client ends the wait."""
        until(f"{self.name}: {what}", lambda: bool(self.errors) or holds())
        assert not self.errors, f"{self.name}: {self.errors[:3]}"

    def await_progress(self) -> None:
        """Waits until it has got further in every partition."""
        before = len(self.records)
        self.await_that("progress", lambda: len({record[:2] for record in self.records[before:]}) == len(PLACES))

    def finish(self) -> None:
        """Lets it end in order."""
        self.ending.set()
        self.await_that("its end", lambda: not self.is_alive())


class MirrorClients:
    """Creates the topics, starts the mirror, and runs the clients until `stop` or the end of the block."""

    def __init__(self, mirror: Mirror) -> None:
        self.mirror = mirror
        for topic, partitions in TOPICS.items():
            mirror.source.create(topic, partitions)
        self.producers = [Worker("idempotent", mirror.source, produce),
                          Worker("transactional", mirror.source, _transact)]
        self.movers = Worker("movers", mirror.source, _consume)
        self.workers = [*self.producers, self.movers]

    def __enter__(self) -> "MirrorClients":
        try:
            self.await_progress()
            self.mirror.start()
            self.readers = Worker("readers", self.mirror.target, _consume)
            self.workers.append(self.readers)
            self.await_progress()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for worker in self.workers:
            worker.ending.set()
        for worker in self.workers:
            worker.join(LIMIT_S)

    def await_progress(self) -> None:
        """Waits until every client has got further."""
        for worker in self.workers:
            worker.await_progress()

    def stop(self) -> None:
        """Ends the clients of the source; first the group, so that it has something left to read."""
        self.movers.finish()
        for producer in self.producers:
            producer.await_progress()
            producer.finish()

    def count(self) -> None:
        """After the stop: the target has the same batches, and every group gets each acknowledged record."""
        source, target = self.mirror.source, self.mirror.target
        self.mirror.await_same(*TOPICS)
        commits = source.commits("movers")
        assert len(commits) == len(PLACES) and target.commits("movers") == commits, (commits, target.commits("movers"))
        stored = []
        for topic in TOPICS:
            records = target.read(topic)
            stored += [(topic, record.partition, record.value) for record in records]
            left = [record for record in records if record.offset >= commits[topic, record.partition].offset]
            assert left and target.read(topic, "movers") == left, f"movers does not go on where it was in {topic}"
        acked = [record for producer in self.producers for record in producer.records]
        assert sorted(stored) == sorted(acked), f"{len(stored)} of {len(acked)} records: {set(stored) ^ set(acked)}"
        self.readers.await_that("the last records", lambda: set(self.readers.records) >= set(acked))
        self.readers.finish()
        assert set(self.readers.records) == set(acked), "readers has got records that were not committed"


def produce(worker: Worker) -> None:
    """Writes to every partition in turn, as an idempotent producer."""
    producer = worker.side.producer({"enable.idempotence": True, "linger.ms": 5, "compression.type": "lz4"})
    for number, (topic, index) in enumerate(itertools.cycle(PLACES)):
        if worker.ending.wait(PAUSE_S):
            break
        producer.produce(topic, f"idempotent {number}", partition=index, headers={"number": str(number)},
                         on_delivery=worker.note)
        producer.poll(0)
    assert producer.flush(LIMIT_S) == 0


def _transact(worker: Worker) -> None:
    producer = worker.side.producer({"transactional.id": worker.name, "linger.ms": 5})
    producer.init_transactions(LIMIT_S)
    records = ((*place, b"transactional %d" % number) for number, place in enumerate(itertools.cycle(PLACES)))
    for commits in itertools.cycle((True, False, True)):
        if worker.ending.wait(PAUSE_S * TRANSACTION_RECORDS):
            break
        sent = list(itertools.islice(records, TRANSACTION_RECORDS))
        producer.begin_transaction()
        for topic, index, value in sent:
            producer.produce(topic, value, partition=index)
        producer.flush(LIMIT_S)
        if commits and _ends(producer.commit_transaction):
            worker.records += sent
        else:
            assert _ends(producer.abort_transaction)


def _ends(end: Callable[[float], None]) -> bool:
    """False if the transaction has to be aborted."""
    try:
        end(LIMIT_S)
    except KafkaException as failure:
        if failure.args[0].txn_requires_abort():
            return False
        raise
    return True


def _consume(worker: Worker) -> None:
    consumer = Consumer({**worker.side.kafka(), "group.id": worker.name, "auto.offset.reset": "earliest",
                         "auto.commit.interval.ms": 200, "heartbeat.interval.ms": 500, "check.crcs": True})
    consumer.subscribe(list(TOPICS))
    while not worker.ending.is_set():
        for message in consumer.consume(1000, 0.1):
            worker.note(message.error(), message)
    consumer.close()
