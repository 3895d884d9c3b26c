"""What the cases of the suite share: the program, a client, planted records, and the search for them in files."""

import json
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import (AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic,
                                   ResourceType)

from harness.raw_client import RawClient
from harness.reading import to_the_end
from harness.seed import SEEDED
from harness.waiting import LIMIT_S, until

# The record key that is erased, and what each of its values holds. Every other value holds KEPT.
KEY, PLANTED, KEPT = b"alice-7f3a9c", b"planted-51e0b2d4", b"kept-c81d44e6"
QUIET = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1",
         "log.cleaner.backoff.ms": "100"}
# Partition, offset, key, value, headers, timestamp.
Record = tuple[int, int, Any, Any, Any, tuple[int, int]]


def ottla(work: Path, *arguments: object, code: int | None = 0, says: str = "") -> str:
    """Runs the program, which must end with `code` and say `says`; None is 0 or 3. Returns its output."""
    done = subprocess.run([os.environ["OTTLA_BIN"], *map(str, arguments)], capture_output=True, text=True,
                          errors="replace", cwd=work, stdin=subprocess.DEVNULL, timeout=LIMIT_S, check=False)
    said = done.stdout + done.stderr
    codes = (0, 3) if code is None else (code,)
    assert done.returncode in codes and says in said, f"{arguments[0]}: code {done.returncode}: {said[-3000:]}"
    return done.stdout


def root_key(work: Path) -> dict[str, str]:
    """Makes a root key. Returns the setting that names it."""
    (work / "root.key").touch(0o600)
    (work / "root.key").write_text(ottla(work, "encryption", "new-root-key"))
    return {"ottla.encryption.root.key": f"file:{work / 'root.key'}"}


def holders(needle: bytes, *places: Path) -> list[Path]:
    """The files at or below these places that hold `needle`."""
    found = []
    for path in (path for place in places for path in [place, *place.rglob("*")]):
        try:
            if path.is_file() and needle in path.read_bytes():
                found.append(path)
        except FileNotFoundError:
            pass
    return found


def without_key(records: Iterable[Record]) -> list[Record]:
    """What an erasure must leave."""
    return [record for record in records if record[2] != KEY]


def send(producer: Producer, topic: str, count: int, partitions: int = 1, padding: int = 20) -> None:
    """Records of which every seventh is planted, and some have no key. Waits for their acknowledgement."""
    failed: list[KafkaError | None] = []
    for n in range(count):
        key = KEY if n % 7 == 0 else None if n % 7 == 1 and "compacted" not in topic else f"key {n % 50}".encode()
        value = (PLANTED if key == KEY else KEPT) + SEEDED.randbytes(padding // 2).hex().encode()
        producer.produce(topic, value, key, n % partitions, headers=[("n", str(n).encode())],
                         on_delivery=lambda error, _: failed.append(error))
    assert not producer.flush(LIMIT_S) and not any(failed), failed


class Site:
    """A cluster as its users see it."""

    def __init__(self, work: Path, bootstrap: str) -> None:
        self.work, self.bootstrap = work, bootstrap
        self.settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 0,
                                         "reconnect.backoff.max.ms": 200}
        self.admin = AdminClient(self.settings)

    def run(self, *arguments: object, code: int | None = 0, says: str = "") -> str:
        return ottla(self.work, *arguments, "--bootstrap-server", self.bootstrap, code=code, says=says)

    def order(self, *arguments: object, code: int | None = 0) -> Any:
        """The order in the receipt of a command."""
        return json.loads(self.run(*arguments, "--json", "--yes", code=code))["order"]

    def erase(self, topic: str, *options: object, code: int | None = 0) -> Any:
        return self.order("erase", "--topic", topic, "--key", KEY.decode(), *options, code=code)

    def is_wholly_encrypted(self, topic: str) -> bool:
        topics = json.loads(self.run("encryption", "status", "--json"))["topics"]
        return any(it["name"] == topic and it["logs_pending"] == 0 for it in topics)

    def create(self, topic: str, partitions: int = 1, replicas: int = 1, **settings: str) -> None:
        config = {name.replace("_", "."): value for name, value in settings.items()}
        self.admin.create_topics([NewTopic(topic, partitions, replicas, config=config)])[topic].result(LIMIT_S)
        until(f"{topic} is known", lambda: topic in self.admin.list_topics(timeout=LIMIT_S).topics)

    def configure(self, of: str, name: str, value: str, kind: ResourceType = ResourceType.TOPIC) -> None:
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(kind, of, incremental_configs=[entry])
        self.admin.incremental_alter_configs([resource])[resource].result(LIMIT_S)

    def partitions(self, topic: str) -> list[Any]:
        partitions = self.admin.list_topics(timeout=LIMIT_S).topics[topic].partitions
        return [partitions[index] for index in sorted(partitions)]

    def connect(self) -> RawClient:
        """A connection to the first node."""
        return RawClient(self.bootstrap.split(",")[0], LIMIT_S)

    def reassign(self, topic: str, replicas: list[int], partition: int = 0) -> None:
        """Gives a partition these replicas, and has the first one lead."""
        self.connect().reassign(topic, {partition: replicas})

        def is_led() -> bool:
            self.connect().call("ElectLeaders", 1, election_type=0, timeout_ms=60_000,
                                topic_partitions=[{"topic": topic, "partitions": [partition]}])
            found = self.partitions(topic)[partition]
            return bool(found.replicas == replicas and found.leader == replicas[0])

        until(f"{topic} is on {replicas}", is_led)

    def local_start(self, topic: str) -> int:
        """Where the first node's disk has the first record of partition 0."""
        wanted = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": -4}]}]
        response = self.connect().call("ListOffsets", 8, replica_id=-2, isolation_level=0, topics=wanted)
        return int(response["topics"][0]["partitions"][0]["offset"])

    def producer(self, **settings: Any) -> Producer:
        own = {name.replace("_", "."): value for name, value in settings.items()}
        return Producer({**self.settings, "enable.idempotence": True, "batch.num.messages": 20, **own})

    def read(self, topic: str, isolation: str = "read_uncommitted") -> list[Record]:
        """Every record that a consumer gets."""
        consumer = Consumer({**self.settings, "group.id": "reader", "enable.auto.commit": False, "check.crcs": True,
                             "enable.partition.eof": True, "isolation.level": isolation, "fetch.wait.max.ms": 20})
        count = len(self.partitions(topic))
        consumer.assign([TopicPartition(topic, index, -2) for index in range(count)])
        return [(it.partition(), it.offset(), it.key(), it.value(), it.headers(), it.timestamp())
                for it in to_the_end(consumer, topic, count)]
