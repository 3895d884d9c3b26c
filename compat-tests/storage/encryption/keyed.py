"""Brokers with a root key, and what the cases ask of them and of their files."""

import base64
import hashlib
import os
import secrets
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from harness import load
from harness.broker import Broker, Target
from harness.fixture import ClusterFixture, produce_all
from harness.raw_client import RawClient
from harness.teller import crc32c
from harness.waiting import until

ROOT = "ottla.encryption.root.key"
ENCRYPTED = {"ottla.encrypt": "true"}
SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
         "log.cleaner.backoff.ms": "100", "ottla.console.listener": ""}
CLIENT = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200, "retry.backoff.ms": 20, "log_level": 2}
Record = tuple[int, Any, Any]


def planted() -> bytes:
    """A value that occurs nowhere by chance, and that no compression shortens."""
    return secrets.token_urlsafe(18).encode()


def root_key(work: Path, name: str = "root.key") -> dict[str, str]:
    """Writes a new root key, as a Windows editor would. Returns the setting that names it."""
    (work / name).write_bytes(b"\xef\xbb\xbf# a test's key\r\n" + base64.b64encode(os.urandom(32)) + b"\r\n")
    return {ROOT: f"file:{work / name}"}


def keyed_broker(work: Path, settings: dict[str, str] | None = None) -> Broker:
    """A broker with a new root key, not started."""
    return Broker(Target.from_env(), work, {**SMALL, **root_key(work), **(settings or {})})


def flags(settings: dict[str, str]) -> list[str]:
    """Settings on a command line."""
    return [word for key, value in settings.items() for word in ("--override", f"{key}={value}")]


def contents(*folders: Path) -> dict[Path, bytes]:
    """Every file below the folders. A running broker may delete some meanwhile."""
    found = {}
    for path in (Path(place) / name for folder in folders for place, _, names in os.walk(folder) for name in names):
        try:
            if path.is_file():
                found[path] = path.read_bytes()
        except FileNotFoundError:
            pass
    return found


def digests(folder: Path) -> dict[Path, str]:
    return {path: hashlib.sha256(data).hexdigest() for path, data in contents(folder).items()}


def holders(value: bytes, *folders: Path) -> list[Path]:
    """The files that hold `value`."""
    return [path for path, data in contents(*folders).items() if value in data]


def plant_in_metadata(bootstrap: str, value: bytes) -> None:
    """Stores `value` as a password of broker 1."""
    load.alter_broker(bootstrap, 1, {"listener.name.other.ssl.key.password": value.decode()})


def producer(bootstrap: str, **settings: Any) -> Producer:
    return ClusterFixture(bootstrap, settings=CLIENT).producer({"linger.ms": 0}, **settings)


def send(client: Producer, topic: str, records: list[tuple[bytes, bytes]]) -> None:
    """Keys and values to partition 0; the value is a header, too."""
    produce_all(client, topic, [{"key": key, "value": value, "partition": 0, "headers": [("copy", value)]}
                                for key, value in records])


def numbered(value: bytes, count: int) -> list[tuple[bytes, bytes]]:
    """Records with different keys, all of which hold `value`."""
    return [(b"%d-%s" % (number, value), value) for number in range(count)]


def read(bootstrap: str, topic: str) -> list[Record]:
    """Offset, key and value of the committed records of partition 0, with their CRCs checked."""
    return [(it.offset(), it.key(), it.value()) for it in ClusterFixture(bootstrap, settings=CLIENT).consume(topic, 1)]


def fetch(broker: Broker, topic: str, offset: int = 0) -> tuple[int, bytes]:
    """The error code and the bytes of one fetch from partition 0."""
    place = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
    answer = RawClient(broker.bootstrap).call("Fetch", 4, replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20,
                                              isolation_level=0, topics=[{"topic": topic, "partitions": [place]}])
    (found,) = answer["responses"][0]["partitions"]
    return found["error_code"], found["records"] or b""


def append(broker: Broker, topic: str, batch: bytes, acks: int = -1) -> int:
    """Produces a batch to partition 0, once the broker leads it. Returns the error code."""
    def answer() -> list[int] | None:
        data = [{"name": topic, "partition_data": [{"index": 0, "records": batch}]}]
        answered = RawClient(broker.bootstrap).call("Produce", 3, transactional_id=None, acks=acks, timeout_ms=30_000,
                                                    topic_data=data)
        code = answered["responses"][0]["partition_responses"][0]["error_code"]
        return None if code in (3, 6) else [code]

    return until(f"a leader of {topic}", answer)[0]


def with_crc(batch: bytes) -> bytes:
    """A batch whose CRC fits its bytes."""
    return batch[:17] + int(crc32c(batch[21:])).to_bytes(4, "big") + batch[21:]
