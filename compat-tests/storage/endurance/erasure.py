"""Values that are planted in topics, removed in three ways, and must then leave every file within a time.

Rounds take turns: small and large records, removed at once or after they were sealed. A value is looked for on the
disk before it is removed, so that a search that cannot find it does not pass.
"""

import itertools
import os
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from harness import load
from harness.broker import Broker
from harness.report import log
from streams import CLIENT

COMPACTED, TRUNCATED, DELETED = "secret-compacted", "secret-truncated", "secret-deleted"
FOR_EVER = {"retention.ms": "-1"}
AT_ONCE = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0"}
SECRET_BYTES, PIECE_BYTES = 24, 4 << 20
SEARCH_PAUSE_S = 10


class Erasure:
    """The rounds, as steps that the caller takes between kills. `limit_s` counts from a removal or a later start."""

    def __init__(self, broker: Broker, admin: Any, sealed_after_s: float, limit_s: float) -> None:
        self.broker, self.admin, self.sealed_after_s, self.limit_s = broker, admin, sealed_after_s, limit_s
        self.producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True, **CLIENT})
        self.started_at = time.monotonic()
        # Of each round: the seconds until no file had any of its values.
        self.took_s: list[float] = []
        load.create_topic(broker.bootstrap, COMPACTED, 1, AT_ONCE)
        load.create_topic(broker.bootstrap, TRUNCATED, 1, FOR_EVER)
        self.steps = (step for number in itertools.count() for step in self._round(number))

    def step(self) -> bool:
        """Goes on, without waiting. True if a round has just ended."""
        return next(self.steps)

    def _round(self, number: int) -> Iterator[bool]:
        deleted, filling = f"{DELETED}-{number}", load.NOISE[:5000 if number % 4 in (1, 2) else 50]
        load.create_topic(self.broker.bootstrap, deleted, 1, FOR_EVER)
        secrets = {topic: os.urandom(SECRET_BYTES) for topic in (COMPACTED, TRUNCATED, deleted)}
        for topic, secret in secrets.items():
            self._send(topic, b"secret", secret + filling)
        yield from pause(0 if number % 2 else self.sealed_after_s)
        found = holders(self.broker.data, secrets)
        assert found.keys() == secrets.keys(), f"only these planted values are found before their removal: {found}"
        self._send(COMPACTED, b"secret", b"another value")
        deadline = time.monotonic() + 2 * load.TIMEOUT_S
        while any(value.startswith(secrets[COMPACTED]) for _, _, value in self._compacted()):
            assert time.monotonic() < deadline, "the planted value is not compacted away"
            yield from pause(1)
            self._send(COMPACTED, b"later", b"closes the segment")
        for answer in self.admin.delete_records([load.TopicPartition(TRUNCATED, 0, number + 1)]).values():
            answer.result(load.TIMEOUT_S)
        self.admin.delete_topics([deleted])[deleted].result(load.TIMEOUT_S)
        removed_at = time.monotonic()
        while found:
            yield from pause(min(SEARCH_PAUSE_S, self.limit_s / 5))
            is_late = time.monotonic() > max(removed_at, self.started_at) + self.limit_s
            found = holders(self.broker.data, secrets)
            assert not (found and is_late), f"still on the disk {time.monotonic() - removed_at:.0f} s later: {found}"
        self.took_s.append(time.monotonic() - removed_at)
        log(f"the planted values have left the disk within {self.took_s[-1]:.0f} s")
        yield True

    def _send(self, topic: str, key: bytes, value: bytes) -> None:
        self.producer.produce(topic, value, key, 0)
        assert not self.producer.flush(load.TIMEOUT_S), f"{topic}: a record is not acknowledged"

    def _compacted(self) -> list[tuple[int, int, bytes]]:
        return list(load.scan(self.broker.bootstrap, COMPACTED, load.watermarks(self.broker.bootstrap, COMPACTED, 1)))


def pause(seconds: float) -> Iterator[bool]:
    """Steps that do nothing, for so long."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield False


def holders(folder: Path, secrets: dict[str, bytes]) -> dict[str, str]:
    """For each secret that is on the disk, a file that has it. Files that appear meanwhile may hold copies."""
    found, seen = dict[str, str](), set[Path]()
    while paths := {Path(place, name) for place, _, names in os.walk(folder) for name in names} - seen:
        seen |= paths
        for path in filter(Path.is_file, paths):
            with suppress(FileNotFoundError), open(path, "rb") as file:
                data = b""
                while piece := file.read(PIECE_BYTES):
                    data = data[-SECRET_BYTES:] + piece
                    found |= {name: str(path.relative_to(folder)) for name, secret in secrets.items() if secret in data}
    return found
