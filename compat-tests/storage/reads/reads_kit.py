"""One node, and raw clients that decide how fast they send and read."""

import os
import shutil
import socket
import ssl
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from bench import wire
from harness import nginx, tiered
from harness.broker import free_ports
from harness.fixture import produce_all
from harness.operated import OperatedCluster
from harness.raw_client import LIMIT_S, RawClient, request
from harness.seed import SEEDED
from harness.waiting import until

MIB = 1 << 20
SMALL_MEMORY = {"ottla.memory.bytes": str(256 * MIB)}
# Every fetch reads a file, and nothing else does.
FROM_FILES = {"ottla.tail.cache.bytes": "0", "ottla.scrub.bytes.per.second": "0", "ottla.seal.delay.ms": "300"}
CLOSED = (ConnectionError, ssl.SSLError)


class ReadsCluster(OperatedCluster):
    """A node with a root key and a second listener for TLS. Its data is deleted if the block succeeds."""

    def __init__(self, work: Path, settings: dict[str, str]) -> None:
        certificate, store = nginx.certificate(), work / "identity.pem"
        store.write_text(Path(f"{certificate}.key").read_text() + certificate.read_text())
        common = {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(store), "ottla.console.listener": "",
                  "message.max.bytes": str(16 * MIB), "broker.session.timeout.ms": "60000",
                  "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"}
        super().__init__(work, 1, settings={**common, **tiered.root_key(work), **settings})
        self.tls = ssl.create_default_context(cafile=certificate)
        (self.tls_port,) = free_ports(1)
        self.entry.client_listeners = f"PLAINTEXT://{self.entry.bootstrap},SSL://{self.entry.host}:{self.tls_port}"

    def __enter__(self) -> "ReadsCluster":
        self.start()
        return self

    def __exit__(self, *details: object) -> None:
        super().__exit__(*details)
        if details[0] is None:
            shutil.rmtree(self.entry.data)

    def connect(self, tls: bool = False, narrow: bool = False) -> socket.socket:
        """The kernel buffers megabytes of a loopback connection, but only about 100 KB of a `narrow` one."""
        link = socket.socket()
        link.settimeout(LIMIT_S)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if narrow:
            link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
            link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 32 << 10)
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        link.connect((self.entry.host, self.tls_port if tls else self.entry.port))
        return self.tls.wrap_socket(link, server_hostname=self.entry.host) if tls else link

    def fill(self, topic: str, count: int, length: int, partitions: int = 1) -> list[bytes]:
        """Writes `count` batches of one record to each partition, with the keys k0, k1, … Returns the values."""
        producer = self.producer(batch_num_messages=1, linger_ms=0, message_max_bytes=16 * MIB, max_in_flight=1)
        producer.list_topics(topic, LIMIT_S)
        values = [SEEDED.randbytes(length) for _ in range(count)]
        produce_all(producer, topic, [{"key": b"k%d" % number, "value": value, "partition": partition}
                                      for number, value in enumerate(values) for partition in range(partitions)])
        return values

    def holders(self, folder: str, value: bytes) -> list[Path]:
        """The files in `values` or `sealed` that contain a value. The search loads them into the page cache."""
        found = []
        for path in (self.entry.data / "records" / folder).glob("[0-9]*"):
            with suppress(FileNotFoundError):
                found += [path] if value[:64] in path.read_bytes() else []
        return found

    def seal(self, value: bytes) -> None:
        """Waits until a value is only in a sealed file. A small value file is sealed only if it has deleted records."""
        self.create("scratch")
        produce(RawClient(self.connect()), "scratch", batch_of(10))
        self.ottla("topics delete scratch --yes")
        until("the sealing", lambda: self.holders("sealed", value) and not self.holders("values", value))

    def deleted_open_files(self) -> list[str]:
        names = []
        for descriptor in Path(f"/proc/{self.entry.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                names.append(os.readlink(descriptor))
        return [name for name in names if name.endswith("(deleted)") and ("/values/" in name or "/sealed/" in name)]


def fetch_fields(topic: str, offset: int = 0, size: int = MIB, partitions: Iterable[int] = (0,)) -> dict[str, Any]:
    """A Fetch request without a session, for versions 4 to 7. `size` is the limit of each partition."""
    wanted = [{"partition": index, "fetch_offset": offset, "log_start_offset": -1, "partition_max_bytes": size}
              for index in partitions]
    return {"replica_id": -1, "max_wait_ms": 500, "min_bytes": 1, "max_bytes": 50 * MIB, "isolation_level": 0,
            "session_id": 0, "session_epoch": -1, "topics": [{"topic": topic, "partitions": wanted}],
            "forgotten_topics_data": []}


def fetch_request(topic: str, offset: int = 0, size: int = MIB, partitions: Iterable[int] = (0,)) -> bytes:
    return request("Fetch", 4, **fetch_fields(topic, offset, size, partitions))


def fetch(client: RawClient, topic: str, offset: int = 0, size: int = MIB) -> Any:
    """The response for partition 0."""
    return client.call("Fetch", 4, **fetch_fields(topic, offset, size))["responses"][0]["partitions"][0]


def batch_of(length: int) -> bytes:
    """A batch of one record. Its checksum is computed in Python, so reuse it."""
    return wire.batch(SEEDED.randbytes(length), int(time.time() * 1000))


def produce_fields(topic: str, batch: bytes, partition: int = 0) -> dict[str, Any]:
    return {"transactional_id": None, "acks": -1, "timeout_ms": LIMIT_S * 1000,
            "topic_data": [{"name": topic, "partition_data": [{"index": partition, "records": batch}]}]}


def produce(client: RawClient, topic: str, batch: bytes, partition: int = 0) -> int:
    """Returns the offset of the batch."""
    response = client.call("Produce", 3, **produce_fields(topic, batch, partition))
    (result,) = response["responses"][0]["partition_responses"]
    assert result["error_code"] == 0, result
    return int(result["base_offset"])


def receive(link: socket.socket, size: int) -> bytes:
    """The next `size` bytes, or fewer if the broker closes the connection."""
    received = bytearray()
    with suppress(*CLOSED):
        while len(received) < size and (part := link.recv(min(size - len(received), 256 << 10))):
            received += part
    return bytes(received)


def response_size(link: socket.socket) -> int:
    if len(prefix := receive(link, 4)) < 4:
        raise ConnectionResetError("closed before the response")
    return int.from_bytes(prefix, "big")


def discard_response(link: socket.socket) -> int:
    """Reads a response without keeping it. Returns its size."""
    left = size = response_size(link)
    buffer = bytearray(256 << 10)
    while left:
        if not (count := link.recv_into(buffer, min(left, len(buffer)))):
            raise ConnectionResetError(f"closed {left} bytes before the end of the response")
        left -= count
    return size
