"""Valid requests in which one array is very long. Each element may cost the broker only a little memory.

The broker limits the number of elements in a request (src/wire/guard.rs). That limits memory only if no handler keeps
much state per element.
"""

import os
import re
import socket
import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import frames
from harness.broker import Broker, Target, exit_on_sigterm
from harness.gauges import peak_memory_bytes
from harness.raw_client import WIRE, Kind, body_kind
from harness.report import Report, log
from suite import advertised, prepare, receive

ELEMENTS = 20_000
ELEMENT_BYTES_MAX = 2000
RESPONSE_LIMIT_S = 120
# Names and indexes in the short arrays refer to partitions that `prepare` creates.
EXISTING_NAME = b"hostile-a"
VALUES = {"acks": 1, "replica_id": -1, "current_leader_epoch": -1, "timeout_ms": 1000, "resource_type": 2,
          "is_present": 1}
SIZES = {"bool": 1, "i8": 1, "i16": 2, "u16": 2, "i32": 4, "u32": 4, "i64": 8, "f64": 8, "uuid": 16}
FieldPath = tuple[str, ...]


def arrays(kind: Kind) -> Iterator[FieldPath]:
    """The path to each array in a value."""
    if isinstance(kind, list):
        yield ()
        kind = kind[0]
    for name, field in kind.items() if isinstance(kind, dict) else ():
        yield from ((name, *path) for path in arrays(field))


class Request:
    """One line of the broker's table of schemas."""

    def __init__(self, line: str, version: int) -> None:
        key, self.name, _, _, header_version, *fields = line.split()
        self.is_flexible = header_version == "2"
        self.header = struct.pack(">hhih", int(key), version, 1, -1) + b"\0" * self.is_flexible
        self.kind = body_kind(fields)
        # The length of the arrays beside the long one, and the number of elements that the frame has so far.
        self.other_length = self.elements = 0

    def length(self, count: int, size: int) -> bytes:
        return frames.varint(count + 1) if self.is_flexible else count.to_bytes(size, "big")

    def encode(self, name: str, kind: Kind, path: FieldPath | None, number: int) -> bytes:
        """The array at `path` is long, and `number` tells its elements apart."""
        if isinstance(kind, list):
            items: list[bytes] = []
            while self.elements < ELEMENTS if path == () else len(items) < (1 if path else self.other_length):
                self.elements += 1
                items.append(self.encode(name, kind[0], path or None, len(items)))
            return self.length(len(items), 4) + b"".join(items)
        if isinstance(kind, dict):
            fields = (self.encode(name, field, path[1:] if path and path[0] == name else None, number)
                      for name, field in kind.items())
            return b"".join(fields) + b"\0" * self.is_flexible
        if kind in SIZES:
            return VALUES.get(name, number if SIZES[kind] >= 4 else 0).to_bytes(SIZES[kind], "big", signed=True)
        if kind == "str":
            text = b"name-%d" % number if number else EXISTING_NAME
            return self.length(len(text), 2) + text
        return self.length(0, 4)

    def frame(self, path: FieldPath, other_length: int) -> bytes:
        self.other_length, self.elements = other_length, 0
        return bytes(frames.frame(self.header + self.encode(self.name, self.kind, path, 0)))


def requests(broker: Broker) -> Iterator[Request]:
    """The newest version of each API that the broker advertises."""
    newest = dict(advertised(broker))
    for line in (WIRE / "schemas.txt").read_text().splitlines():
        found = re.match(r"(\d+) \w+ request (\d+)-(\d+) ", line)
        if found and int(found[2]) <= (version := newest.get(int(found[1]), -1)) <= int(found[3]):
            yield Request(line, version)


def bytes_per_element(work: Path, frame: bytes) -> int:
    """Each request gets a new broker, because one that has freed memory would reuse it unnoticed."""
    settings = {"auto.create.topics.enable": "false"}
    with TemporaryDirectory(dir=work) as folder, Broker(Target.from_env("ottla"), Path(folder), settings) as broker:
        prepare(broker)
        before = peak_memory_bytes(broker)
        with socket.create_connection(("127.0.0.1", broker.port), timeout=RESPONSE_LIMIT_S) as connection:
            connection.sendall(frame)
            response = receive(connection)
        assert response and response[:4] == struct.pack(">i", 1), f"no response:\n{broker.log_tail()}"
        grown = peak_memory_bytes(broker) - before
    return grown // ELEMENTS


def main() -> int:
    exit_on_sigterm()
    report, work = Report(), Path(os.environ["OTTLA_WORK"])
    with Broker(Target.from_env("ottla"), work, name="versions") as broker:
        known = list(requests(broker))
    for request in known:
        for path in arrays(request.kind):
            name = ".".join((request.name, *path))
            # A handler may do its work only for an element that names a partition.
            variants = dict.fromkeys(request.frame(path, other_length) for other_length in (0, 1))
            with report.check(name):
                costs = [bytes_per_element(work, frame) for frame in variants]
                log(f"{name}: {costs} bytes per element")
                assert max(costs) <= ELEMENT_BYTES_MAX, f"{costs} bytes per element"
    return int(report.exit_code())


if __name__ == "__main__":
    sys.exit(main())
