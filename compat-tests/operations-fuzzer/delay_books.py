"""The records of a delay topic, and how often each may be in its target.

Each is there exactly once when it is due, except as docs/develop/queues.md describes for a restore.
"""

import time
from collections import Counter
from dataclasses import dataclass, field, replace

from failures import Violation, require
from model import PARTITIONS, Record
from reader import Reader


def now_ms() -> int:
    return int(time.time() * 1000)


@dataclass(frozen=True)
class Scheduled:
    key: bytes
    due_ms: int
    may_be_missing: bool = False
    may_repeat: bool = False
    is_erased: bool = False


@dataclass
class DelayBooks:
    source: str
    target: str
    # By value.
    records: dict[bytes, Scheduled] = field(default_factory=dict)
    # The values that the last comparison found in the target.
    arrived: frozenset[bytes] = frozenset()

    def compare(self, reader: Reader) -> None:
        """Raises `NotYet` while a record that is due is not in the target, or a waiting one is not in the source."""
        if all(it.may_be_missing for it in self.records.values()):
            return
        began_ms, delivered = now_ms(), _read(reader, self.target)
        for record in delivered:
            if not (sent := self.records.get(record.value or b"")) or sent.is_erased:
                raise Violation("deleted-record", f"{self.target} has the erased or unknown record {record}")
            if record.timestamp_ms < sent.due_ms or now_ms() < sent.due_ms:
                raise Violation("early-delivery", f"{record} is due at {sent.due_ms}")
        counts = Counter(record.value or b"" for record in delivered)
        if again := [value for value, count in counts.items() if count > 1 and not self.records[value].may_repeat]:
            raise Violation("repeated-delivery", f"{self.target} has {again[:3]} more than once")
        self.arrived = frozenset(counts)
        waiting = {record.value for record in _read(reader, self.source)}
        for value, sent in self.records.items():
            is_sound = value in counts or sent.may_be_missing or (sent.due_ms > began_ms and value in waiting)
            require(is_sound, f"{value!r} is due at {sent.due_ms}, and is not in {self.target} at {began_ms}")

    def backed_up(self) -> "DelayBooks":
        """The contents of a backup that began after the last comparison, and has just completed.

        The nodes' backups differ in age, so they can disagree about the deliveries in between.
        """
        torn = {value: replace(it, may_be_missing=True, may_repeat=True) for value, it in self.records.items()
                if it.due_ms <= now_ms() and value not in self.arrived}
        return replace(self, records=self.records | torn)

    def restore(self, saved: "DelayBooks", *, is_target_tiered: bool) -> None:
        """A tiered target keeps the later deliveries that were uploaded. An erasure may or may not be repeated."""
        for value, latest in self.records.items():
            before = saved.records.get(value, replace(latest, may_be_missing=True))
            self.records[value] = replace(
                before, may_be_missing=before.may_be_missing or latest.is_erased,
                may_repeat=before.may_repeat or (is_target_tiered and value not in saved.arrived))

    def lose_untiered(self) -> None:
        """The cluster is restored from the tier alone."""
        self.records = {value: replace(it, may_be_missing=True) for value, it in self.records.items()}


def _read(reader: Reader, topic: str) -> list[Record]:
    logs = (reader.read(reader.placement(topic, index).leader, topic, index) for index in range(PARTITIONS))
    return [record for log in logs for record in log.records.values()]
