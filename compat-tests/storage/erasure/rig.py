"""What the cases of the suite share: the program, a client, planted records, and the search for them in files."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from harness import cli
from harness.fixture import ClusterFixture, produce_all
from harness.raw_client import RawClient
from harness.seed import SEEDED
from harness.waiting import LIMIT_S, until

# The record key that is erased, and what each of its values holds. Every other value holds KEPT.
KEY, PLANTED, KEPT = b"alice-7f3a9c", b"planted-51e0b2d4", b"kept-c81d44e6"
QUIET = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1",
         "log.cleaner.backoff.ms": "100"}
# Partition, offset, key, value, headers, timestamp.
Record = tuple[int, int, Any, Any, Any, tuple[int, int]]


def ottla(work: Path, *arguments: object, code: int = 0, says: str = "") -> str:
    """`cli.ottla` in a directory. A dump may print any bytes."""
    return cli.ottla(*arguments, code=code, says=says, cwd=work, errors="replace")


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
    def record(n: int) -> dict[str, Any]:
        key = KEY if n % 7 == 0 else None if n % 7 == 1 and "compacted" not in topic else f"key {n % 50}".encode()
        value = (PLANTED if key == KEY else KEPT) + SEEDED.randbytes(padding // 2).hex().encode()
        return {"key": key, "value": value, "partition": n % partitions, "headers": [("n", str(n).encode())]}

    produce_all(producer, topic, map(record, range(count)))


class ErasureCluster(ClusterFixture):
    """Adds the erasure commands, and control over replicas."""

    producer_settings = {"enable.idempotence": True, "batch.num.messages": 20}

    def __init__(self, work: Path, bootstrap: str) -> None:
        super().__init__(bootstrap, work, {"reconnect.backoff.max.ms": 200})

    def order(self, *arguments: object, code: int | None = 0) -> Any:
        """The order in the receipt of a command. A `code` of None accepts the exit codes 0 and 3."""
        done = self.run(*arguments, "--json", "--yes", code=code)
        assert code is not None or done.returncode in (0, 3), done
        return json.loads(done.stdout)["order"]

    def erase(self, topic: str, *options: object, code: int | None = 0) -> Any:
        return self.order("erase", "--topic", topic, "--key", KEY.decode(), *options, code=code)

    def is_wholly_encrypted(self, topic: str) -> bool:
        topics = json.loads(self.run("encryption", "status", "--json").stdout)["topics"]
        return any(it["name"] == topic and it["logs_pending"] == 0 for it in topics)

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

    def read(self, topic: str, isolation: str = "read_uncommitted") -> list[Record]:
        """Every record that a consumer gets."""
        return [(it.partition(), it.offset(), it.key(), it.value(), it.headers(), it.timestamp())
                for it in self.consume(topic, isolation_level=isolation)]
