"""The load under which replicas move, and the count of its records.

A load is a process with the clients of one library. It prints `acked TOPIC PARTITION SOURCE NUMBER` for a record that
was acknowledged or whose transaction was committed, the same with `read` for one that its group has read, and `error`
for all that a client reports. After a line of input its producers end, and it prints `stopped`. It ends with its input.
"""

import json
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from pathlib import Path

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import NewTopic
from fleet import Fleet, expect
from layout import Place, await_layout, current, is_in_sync

from harness import load, toolchain
from harness.waiting import LIMIT_S, until

HERE = Path(__file__).resolve().parent
# Partitions and replicas. No count of replicas is a multiple of five, and not all are one of three.
TOPICS = {"single": (7, 1), "double": (8, 2), "triple": (11, 3)}
BALLAST, BALLAST_RECORD_BYTES = "ballast", 50_000
# By default librdkafka is not idempotent: it sends a record again whose leader changed before the answer.
MAY_REPEAT = "librdkafka-default"
PRODUCERS = {"librdkafka": 3, "java": 2}
# They commit before the moves and never again, to most partitions of __consumer_offsets.
IDLE_GROUPS = [f"idle-{number}" for number in range(12)]
# The numbers of the records, by topic, partition and source.
Book = defaultdict[tuple[str, int, str], list[int]]


class Load:
    """One such process, and what it has printed."""

    def __init__(self, name: str, command: list[str], work: Path) -> None:
        self.name = name
        self.acked: Book = defaultdict(list)
        self.read: Book = defaultdict(list)
        self.acks: Counter[str] = Counter()
        self.last_ack: dict[str, float] = {}
        self.longest_pause_s = 0.0
        self.errors: list[str] = []
        self.has_stopped = False
        with (work / f"{name}.log").open("wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                                            text=True)
        self.listener = threading.Thread(target=self._listen, daemon=True)
        self.listener.start()

    def await_that(self, what: str, holds: Callable[[], bool]) -> None:
        """Waits for a condition; an error of a client ends the wait."""
        until(f"{self.name}: {what}", lambda: bool(self.errors) or self.process.poll() is not None or holds())
        expect(not self.errors, f"{self.name}: {len(self.errors)} errors: {self.errors[:3]}")
        expect(self.process.poll() is None, f"{self.name} has ended")

    def await_progress(self) -> None:
        """Waits until each producer was acknowledged some more records, and the group has read more."""
        acks, read = self.acks.copy(), count(self.read)
        self.await_that("its clients go on", lambda: count(self.read) > read and PRODUCERS[self.name] == sum(
            now >= acks[source] + 20 for source, now in self.acks.copy().items()))

    def stop_producers(self) -> None:
        """Waits until all that they have sent is answered."""
        print(file=self.process.stdin, flush=True)
        self.await_that("its producers end", lambda: self.has_stopped)

    def close_after(self, acked: Book) -> None:
        """Lets the group read the last of these records, and leave."""
        self.await_that("its group reads all", lambda: all(
            max(numbers) in self.read.get(key, ()) for key, numbers in acked.items()))
        assert self.process.stdin
        self.process.stdin.close()
        code = self.process.wait(LIMIT_S)
        self.listener.join()
        expect(code == 0 and not self.errors, f"{self.name}: exit code {code}, {self.errors[:3]}")

    def _listen(self) -> None:
        for line in self.process.stdout or ():
            match line.split():
                case ["acked", topic, index, source, number]:
                    self.acked[topic, int(index), source].append(int(number))
                    self.acks[source] += 1
                    now = time.monotonic()
                    self.longest_pause_s = max(self.longest_pause_s, now - self.last_ack.get(source, now))
                    self.last_ack[source] = now
                case ["read", topic, index, source, number]:
                    self.read[topic, int(index), source].append(int(number))
                case ["stopped"]:
                    self.has_stopped = True
                case _:
                    self.errors.append(line.strip())


class ClientProcesses:
    """New topics and the loads on them, for the length of a block. At its end every record is counted."""

    def __init__(self, fleet: Fleet, topics: Mapping[str, tuple[int, int]] = TOPICS, with_java: bool = False) -> None:
        self.fleet, self.with_java = fleet, with_java
        self.topics = topics
        self.loads: list[Load] = []
        self.ballast: Book = defaultdict(list)
        self.idle_offset = TopicPartition(next(iter(topics)), 0, 7)

    def __enter__(self) -> "ClientProcesses":
        fleet = self.fleet
        create(fleet, [NewTopic(name, partitions, replicas) for name, (partitions, replicas) in self.topics.items()])
        for group in IDLE_GROUPS:
            load.commit_offsets(fleet.admin, group, [self.idle_offset])
        commands = {"librdkafka": [sys.executable, str(HERE / "librdkafka.py"), json.dumps(fleet.librdkafka("app"))]}
        if self.with_java:
            commands["java"] = [*java(), str(HERE / "Load.java"), fleet.bootstrap, str(fleet.properties("app"))]
        words = [f"{name}:{partitions}" for name, (partitions, _) in self.topics.items()]
        self.loads = [Load(name, command + words, fleet.work) for name, command in commands.items()]
        fleet.processes += [each.process for each in self.loads]
        self.await_progress()
        await_layout(fleet, "all replicas are in sync", is_in_sync)
        for each in self.loads:
            each.longest_pause_s = 0
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        if failure:
            print("errors of clients:", [error for each in self.loads for error in each.errors[:5]])
        else:
            self._finish()

    def add_ballast(self, replicas: list[list[int]], partition_bytes: int) -> None:
        """A topic that no load uses, whose partitions have these replicas and take a while to copy."""
        create(self.fleet, [NewTopic(BALLAST, len(replicas), replica_assignment=replicas)])
        for index in range(len(replicas)):
            self.write_ballast(index, partition_bytes)

    def write_ballast(self, index: int, size: int) -> None:
        """Adds to one partition of it with acks=all, and waits for the answers."""
        producer = Producer({**self.fleet.librdkafka("app"), "enable.idempotence": True})
        numbers = self.ballast[BALLAST, index, BALLAST]
        errors: list[KafkaError | None] = []
        for _ in range(size // BALLAST_RECORD_BYTES):
            value = f"{BALLAST} {len(numbers)} ".encode() + load.NOISE[:BALLAST_RECORD_BYTES]
            producer.produce(BALLAST, value, partition=index, on_delivery=lambda error, _: errors.append(error))
            numbers.append(len(numbers))
        expect(producer.flush(LIMIT_S) == 0 and not any(errors), f"{BALLAST}-{index} takes no records: {errors[:1]}")

    def await_progress(self) -> None:
        """Waits until every client has done some more."""
        for each in self.loads:
            each.await_progress()

    def _finish(self) -> None:
        self.await_progress()
        acked: Book = defaultdict(list)
        for each in self.loads:
            each.stop_producers()
            acked |= each.acked
        for each in self.loads:
            each.close_after(acked)
            compare(f"the group {each.name}", each.read, acked)
        # The groups have read most records before these were moved.
        stored, ends = read_again(self.fleet, {key[:2] for key in acked | self.ballast})
        repeated = compare("the logs", stored, acked | self.ballast)
        for each in self.loads:
            offsets = committed(self.fleet, each.name)
            behind = [place for place, end in ends.items() if place[0] != BALLAST and offsets.get(place, 0) < end]
            expect(not behind, f"the group {each.name} has not committed all of {behind}")
        for group in IDLE_GROUPS:
            expect(committed(self.fleet, group) == {(self.idle_offset.topic, 0): 7}, f"{group} has lost its offset")
        self.fleet.figure("counted", count(stored), "records")
        self.fleet.figure("longest_pause", max(each.longest_pause_s for each in self.loads), "s")
        if repeated:
            self.fleet.figure("repeated_without_idempotence", repeated, "records")


def create(fleet: Fleet, topics: list[NewTopic]) -> None:
    """Creates topics."""
    for created in fleet.admin.create_topics(topics, operation_timeout=LIMIT_S).values():
        created.result(LIMIT_S)
    current(fleet)


def count(book: Book) -> int:
    """Its records."""
    return sum(map(len, list(book.values())))


def compare(reader: str, found: Book, acked: Book) -> int:
    """Requires the acknowledged records, once and in order, and no others. Returns the repetitions of `MAY_REPEAT`."""
    for key in {*found, *acked}:
        has, needs = found.get(key, []), sorted(acked.get(key, []))
        if key[2] == MAY_REPEAT:
            has = sorted(set(has))
        expect(has == needs, f"{reader}, {key}: lost {sorted({*needs} - {*has})}, never acknowledged "
                             f"{sorted({*has} - {*needs})}, repeated {len(has) - len({*has})}, in order "
                             f"{has == sorted(has)}")
    return count(found) - count(acked)


def read_again(fleet: Fleet, places: set[Place]) -> tuple[Book, dict[Place, int]]:
    """The committed records of these partitions, and the offset behind the last of each."""
    consumer = Consumer({**fleet.librdkafka("app"), "group.id": "again", "enable.auto.commit": False,
                         "enable.partition.eof": True, "check.crcs": True, "fetch.wait.max.ms": 20})
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, index in places])
    found: Book = defaultdict(list)
    ends: dict[Place, int] = {}
    left = set(places)
    while left:
        messages: list[Message] = until(f"the ends of {len(left)} partitions", lambda: consumer.consume(10_000, 0.1))
        for message in messages:
            place = (str(message.topic()), message.partition() or 0)
            if error := message.error():
                expect(error.code() == KafkaError._PARTITION_EOF, error)
                left.discard(place)
                continue
            source, number, *_ = (message.value() or b"").split(b" ", 2)
            found[*place, source.decode()].append(int(number))
            ends[place] = (message.offset() or 0) + 1
    consumer.close()
    return found, ends


def committed(fleet: Fleet, group: str) -> dict[Place, int]:
    """The offsets of a group."""
    def ask() -> ConsumerGroupTopicPartitions | None:
        answer = fleet.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group]
        return None if answer.exception(LIMIT_S) else answer.result()

    return {(each.topic, each.partition): each.offset for each in until(f"offsets of {group}", ask).topic_partitions}


def java() -> list[str]:
    """The beginning of a command that runs a source file with Kafka's jars."""
    toolchain.need("java", "javac", "mvn")
    kafka = HERE.parents[1] / "kafka"
    home = subprocess.run([kafka / "install"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    return ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            f"-Dlog4j2.configurationFile={kafka / 'logging.yaml'}", "-cp", f"{home}/libs/*"]
