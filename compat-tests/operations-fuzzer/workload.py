"""The clients, on librdkafka: an idempotent producer, a transactional producer, and a member of a consumer group.

Each runs in a thread, and enters every request into the model before it sends it. After an error it starts again with
a new instance, as an application would.
"""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from failures import LIMIT_S, NotYet, Violation
from model import Commit, Model, Outcome, Record, State, Write

CONSUMER_GROUP, TRANSACTION_GROUP = "consumers", "transactions"
ROUND_S = 0.15
TIMEOUT_S = 6
KEYS = 8
SETTINGS = {"log_level": 0, "socket.timeout.ms": 4000, "reconnect.backoff.ms": 50, "reconnect.backoff.max.ms": 300,
            "retry.backoff.ms": 50, "retry.backoff.max.ms": 300, "topic.metadata.refresh.interval.ms": 1000,
            "allow.auto.create.topics": False}
PRODUCER_SETTINGS = {**SETTINGS, "enable.idempotence": True, "linger.ms": 1, "request.timeout.ms": 2000,
                     "message.timeout.ms": TIMEOUT_S * 1000}


class Workload:
    def __init__(self, model: Model, bootstrap: str) -> None:
        self.model = model
        self.bootstrap = bootstrap
        self.serials = itertools.count()
        self.producer = Client(self, "producer", produce)
        self.transactions = Client(self, "transactional producer", transact)
        self.consumer = Client(self, "consumer", consume)
        self.clients = [self.producer, self.transactions, self.consumer]

    def start(self) -> None:
        for client in self.clients:
            client.start()

    @contextmanager
    def stopped(self, *clients: "Client") -> Iterator[None]:
        """Stops these clients, or all, for the duration of the block."""
        chosen = clients or self.clients
        for client in chosen:
            client.stopping.set()
        for client in chosen:
            client.join()
        yield
        for client in chosen:
            client.start()

    def require_progress(self, since: float) -> None:
        """Every partition took a record, and a transaction and an offset were committed, all begun after `since`."""
        wanted = [(self.producer, partition.name) for _, _, partition in self.model.partitions()]
        wanted += [(self.transactions, "commit"), (self.consumer, "offset commit")]
        for client, what in wanted:
            if client.crash:
                raise client.crash
            if client.succeeded.get(what, 0) < since:
                raise NotYet(f"the {client.name} has no acknowledgement for {what}; last error: {client.error}")


class Client:
    """A thread that repeats `session` until it is stopped."""

    def __init__(self, workload: Workload, name: str, session: Callable[["Client"], None]) -> None:
        self.workload = workload
        self.name = name
        self.session = session
        self.chance = Random(name)
        self.stopping = threading.Event()
        self.thread = threading.Thread()
        self.starts = 0
        # By partition, the keys that were written only once and are not deleted yet.
        self.rare_keys: dict[str, list[bytes]] = {}
        # When the latest successful request of each kind began.
        self.succeeded: dict[str, float] = {}
        self.error: object = None
        self.crash: Exception | None = None

    def start(self) -> None:
        self.starts += 1
        self.stopping.clear()
        self.thread = threading.Thread(target=self._run, name=self.name, daemon=True)
        self.thread.start()

    def join(self) -> None:
        self.thread.join(LIMIT_S)
        if self.thread.is_alive():
            raise Violation("unserved", f"the {self.name} did not stop within {LIMIT_S} s; last error: {self.error}")

    def send(self, producer: Producer, topic: str, index: int, transaction: Outcome | None = None) -> Write:
        model = self.workload.model
        partition = model.topics[topic][index]
        is_tombstone = partition.is_compacted and self.chance.random() < 0.1
        value = None if is_tombstone else self.chance.randbytes(self.chance.randint(32, 600))
        serial = next(self.workload.serials)
        record = Record(serial, self._key(partition.name, serial, is_tombstone), value, int(time.time() * 1000))
        write = Write(record, transaction or Outcome())
        began = time.monotonic()

        def on_delivery(error: object, message: Any) -> None:
            if error:
                self.error = error
                return
            with model.lock:
                # librdkafka reports no offset if a retry was rejected as a duplicate.
                if message.offset() is not None and message.offset() >= 0:
                    write.offset = message.offset()
                    if transaction is None:
                        write.outcome.state = State.DURABLE
            self.succeeded[partition.name] = began

        with model.lock:
            partition.writes[record.serial] = write
        producer.produce(topic, value, record.key, index, on_delivery=on_delivery, timestamp=record.timestamp_ms,
                         headers={"serial": b"%d" % record.serial})
        return write

    def note_commit(self, group: str, position: TopicPartition, outcome: Outcome) -> None:
        model = self.workload.model
        with model.lock:
            model.topics[position.topic][position.partition].commits_of(group).append(Commit(position.offset, outcome))

    def _key(self, partition: str, serial: int, is_tombstone: bool) -> bytes:
        """Most keys are soon written again. A rare one is written once, and stays deleted after its tombstone."""
        rare = self.rare_keys.setdefault(partition, [])
        if is_tombstone and rare and self.chance.random() < 0.7:
            return rare.pop(0)
        if not is_tombstone and self.chance.random() < 0.1:
            rare.append(b"rare%d" % serial)
            return rare[-1]
        return b"k%d" % self.chance.randrange(KEYS)

    def _run(self) -> None:
        while not self.stopping.is_set():
            try:
                self.session(self)
            except (KafkaException, NotYet) as error:
                self.error = error
                self.stopping.wait(ROUND_S)
            except Exception as error:  # raised again by `require_progress`
                self.crash = error
                return


def produce(client: Client) -> None:
    """Records never time out: librdkafka would then bump its epoch, and send others again that are already stored."""
    producer = Producer({**PRODUCER_SETTINGS, "bootstrap.servers": client.workload.bootstrap, "message.timeout.ms": 0})
    flushed = time.monotonic()
    try:
        while not client.stopping.is_set():
            for topic, index, _ in client.workload.model.partitions():
                for _ in range(client.chance.randint(1, 2)):
                    client.send(producer, topic, index)
            if not (pending := producer.flush(ROUND_S)):
                flushed = time.monotonic()
            elif time.monotonic() - flushed > TIMEOUT_S:
                raise NotYet(f"{pending} records are not acknowledged after {TIMEOUT_S} s")
            client.stopping.wait(ROUND_S)
        producer.flush(TIMEOUT_S)
    finally:
        producer.purge(blocking=False)


def transact(client: Client) -> None:
    """Each transaction writes to two partitions, and commits an offset for one of them. A third are aborted."""
    common = {"bootstrap.servers": client.workload.bootstrap}
    member = Consumer({**SETTINGS, "group.id": TRANSACTION_GROUP})
    group = member.consumer_group_metadata()
    member.close()
    producer = Producer({**PRODUCER_SETTINGS, **common, "transactional.id": "fuzzer", "transaction.timeout.ms": 20_000})
    producer.init_transactions(TIMEOUT_S)
    for topic in client.workload.model.topics:
        producer.list_topics(topic, TIMEOUT_S)
    while not client.stopping.is_set():
        began = time.monotonic()
        outcome = Outcome(State.INVISIBLE)
        producer.begin_transaction()
        places = client.chance.sample(client.workload.model.partitions(), 2)
        writes = [client.send(producer, topic, index, outcome) for topic, index, _ in places]
        producer.flush(TIMEOUT_S)
        offsets = [write.offset for write in writes if write.offset is not None]
        if len(offsets) < len(writes):
            raise NotYet(f"a record of a transaction was not acknowledged: {client.error}")
        position = TopicPartition(places[0][0], places[0][1], offsets[0])
        client.note_commit(TRANSACTION_GROUP, position, outcome)
        _send_offsets(producer, position, group)
        # A fault or a backup should usually find a transaction open.
        client.stopping.wait(ROUND_S)
        if client.chance.random() < 1 / 3:
            producer.abort_transaction(TIMEOUT_S)
        else:
            outcome.state = State.UNKNOWN
            producer.commit_transaction(TIMEOUT_S)
            outcome.state = State.DURABLE
            client.succeeded["commit"] = began


def consume(client: Client) -> None:
    """Commits what it has consumed. Each start alternates between the classic and the consumer protocol."""
    protocol: dict[str, Any] = {"session.timeout.ms": 4000, "heartbeat.interval.ms": 300}
    if client.starts % 2 == 0:
        protocol = {"group.protocol": "consumer"}
    consumer = Consumer({**SETTINGS, **protocol, "bootstrap.servers": client.workload.bootstrap,
                         "group.id": CONSUMER_GROUP, "enable.auto.commit": False, "auto.offset.reset": "earliest",
                         "fetch.wait.max.ms": 200, "fetch.error.backoff.ms": 100, "coordinator.query.interval.ms": 500})
    try:
        consumer.subscribe(list(client.workload.model.topics))
        while not client.stopping.is_set():
            began = time.monotonic()
            ends = {}
            for message in consumer.consume(10_000, ROUND_S):
                if message.error():
                    client.error = message.error()
                else:
                    ends[message.topic(), message.partition()] = message.offset() + 1
            if ends and _commit(client, consumer, [TopicPartition(*place, end) for place, end in ends.items()]):
                client.succeeded["offset commit"] = began
    finally:
        consumer.close()


def _send_offsets(producer: Producer, position: TopicPartition, group: object) -> None:
    """librdkafka 2.16.2 ignores the timeout if the group's coordinator leaves the metadata during this call.

    The call is then left behind in its thread. The next instance of the producer fences this one.
    """
    errors: list[KafkaException] = []

    def call() -> None:
        try:
            producer.send_offsets_to_transaction([position], group, TIMEOUT_S)
        except KafkaException as error:
            errors.append(error)

    thread = threading.Thread(target=call, daemon=True)
    thread.start()
    thread.join(TIMEOUT_S / 2)
    if thread.is_alive() or errors:
        raise NotYet(f"send_offsets_to_transaction: {errors or 'timed out'}")


def _commit(client: Client, consumer: Consumer, positions: list[TopicPartition]) -> bool:
    outcome = Outcome()
    for position in positions:
        client.note_commit(CONSUMER_GROUP, position, outcome)
    try:
        errors = [it.error for it in consumer.commit(offsets=positions, asynchronous=False) if it.error]
    except KafkaException as error:
        errors = [error]
    if errors:
        client.error = errors[0]
        return False
    outcome.state = State.DURABLE
    return True
