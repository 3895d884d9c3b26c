"""Clients for the alert tests: six incidents, and a healthy load that resembles each of them."""

import os
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer, TopicPartition
from harness import load
from harness.broker import Broker
from harness.stores import must, run
from harness.volume import Volume
from harness.waiting import LIMIT_S

DAY_MS = 86_400_000
STUCK_PARTITION, STUCK_OFFSET = 1, 3
# At this rate, the free space of the tests' volumes lasts for less than an hour unless retention deletes records.
BYTES_PER_S = 80_000


def back_up(node: Broker, destination: Path) -> tuple[int, str]:
    """The exit code and the output of `ottla backup`."""
    return run(os.environ["OTTLA_BIN"], "backup", "--data-dir", node.settings.get("log.dirs", node.data), destination)


def age_backup(node: Broker, age_ms: int) -> None:
    """Restarts a node as if its last backup had been made that much earlier."""
    node.stop()
    record = node.data / "last-backup"
    record.write_text(f"{int(record.read_text()) - age_ms}\n")
    node.start()


class Clients(ExitStack):
    """The clients of one cluster, which are closed together."""

    def __init__(self, bootstrap: str) -> None:
        super().__init__()
        self.bootstrap = bootstrap
        self.settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.producer = Producer(self.settings)
        self.began = time.monotonic()
        self.seconds = 0

    def ottla(self, *words: str) -> None:
        must(os.environ["OTTLA_BIN"], *words, "--bootstrap-server", self.bootstrap)

    def consumer(self, group: str, *topics: str) -> Any:
        options = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.offset.store": False}
        consumer = self.enter_context(closing(Consumer({**self.settings, **options})))
        consumer.subscribe(list(topics))
        return consumer

    def worker(self, group: str, topic: str, *settings: str) -> Any:
        self.ottla("configs", "set", "--group", group, "share.auto.offset.reset=earliest", *settings)
        options = {"group.id": group, "share.acknowledgement.mode": "explicit"}
        worker = self.enter_context(closing(ShareConsumer({**self.settings, **options})))
        worker.subscribe([topic])
        return worker

    def is_second_due(self) -> bool:
        """True once for each second since the start, which paces the load."""
        if time.monotonic() - self.began < self.seconds:
            return False
        self.seconds += 1
        return True


class Incidents(Clients):
    """A slow group, a stuck partition, a filling disk, expiring locks and a misspelled dead-letter topic."""

    def __init__(self, node: Broker, volume: Volume) -> None:
        super().__init__(node.bootstrap)
        self.volume = volume
        for topic, partitions in (("invoices", 1), ("orders", 3), ("videos", 1), ("mails", 1)):
            load.create_topic(self.bootstrap, topic, partitions)
        for _ in range(5000):
            self.producer.produce("invoices", "invoice", timestamp=int(time.time() * 1000) - 600_000)
        for _ in range(50):
            self.producer.produce("videos", "job")
            self.producer.produce("mails", "job")
        assert self.producer.flush(LIMIT_S) == 0
        self.slow = self.consumer("accounting", "invoices")
        self.stuck = self.consumer("shipping", "orders")
        self.encoder = self.worker("encoders", "videos", "share.record.lock.duration.ms=15000")
        self.mailer = self.worker("mailers", "mails", "errors.deadletterqueue.topic.name=dlq.typo")
        self.is_encoding = False

    def step(self) -> None:
        if self.is_second_due():
            for partition in range(3):
                self.producer.produce("orders", "order", partition=partition)
            if (message := self.slow.poll(0)) and not message.error():
                self.slow.store_offsets(message)
            with open(self.volume.filler, "ab") as filler:
                filler.write(bytes(2 * BYTES_PER_S))
        for message in self.stuck.consume(100, 0):
            if message.partition() == STUCK_PARTITION and message.offset() >= STUCK_OFFSET:
                self.stuck.pause([TopicPartition("orders", STUCK_PARTITION)])
            elif not message.error():
                self.stuck.store_offsets(message)
        # Its first jobs never end.
        self.is_encoding = self.is_encoding or len(self.encoder.poll(0.02)) > 0
        for message in self.mailer.poll(0.02):
            self.mailer.acknowledge(message, AcknowledgeType.REJECT)
        self.mailer.commit_async()


class HealthyLoad(Clients):
    """Consumers that keep up, and a busy queue that retries a few jobs and has a working dead-letter topic.

    `events` has a short retention, `history` has old timestamps, `payments` is idle and ends with a transaction marker,
    and a record of the delay topic `jobs.later` waits for a day.
    """

    def __init__(self, bootstrap: str) -> None:
        super().__init__(bootstrap)
        topics = {"events": {"retention.ms": "10000"}, "history": {}, "payments": {}, "jobs": {},
                  "jobs.later": {"ottla.delay.target": "jobs"},
                  "dlq.jobs": {"errors.deadletterqueue.group.enable": "true"}}
        for topic, settings in topics.items():
            load.create_topic(bootstrap, topic, 1, settings, replicas=3)
        payments = Producer({**self.settings, "transactional.id": "payments"})
        payments.init_transactions(LIMIT_S)
        payments.begin_transaction()
        payments.produce("payments", "payment")
        payments.commit_transaction(LIMIT_S)
        for delay_ms in (0, DAY_MS):
            due = str(int(time.time() * 1000) + delay_ms)
            self.producer.produce("jobs.later", "job", headers={"ottla.deliver.at": due})
        self.reader = self.consumer("billing", "events", "history", "payments")
        self.queue = self.worker("workers", "jobs", "ottla.share.backoff.ms=1000",
                                 "errors.deadletterqueue.topic.name=dlq.jobs")

    def step(self) -> None:
        if self.is_second_due():
            for _ in range(20):
                self.producer.produce("events", os.urandom(BYTES_PER_S // 20))
                self.producer.produce("jobs", "job")
            self.producer.produce("history", "event", timestamp=int(time.time() * 1000) - DAY_MS)
        for message in self.reader.consume(500, 0):
            if not message.error():
                self.reader.store_offsets(message)
        for message in self.queue.poll(0.05):
            if message.offset() % 100 == 1:
                self.queue.acknowledge(message, AcknowledgeType.REJECT)
            elif message.offset() % 20 == 2 and message.delivery_count() == 1:
                self.queue.acknowledge(message, AcknowledgeType.RELEASE)
            else:
                self.queue.acknowledge(message, AcknowledgeType.ACCEPT)
        self.queue.commit_async()
