"""What the cluster must, may and must not contain. No I/O; the workload's threads share it under `Model.lock`.

The workload keeps running during a check. So a check first takes an `Expectation` of what is acknowledged, then reads,
and then compares: all of the expectation must be there, and whatever is there must have been sent.
"""

import copy
import math
import threading
from dataclasses import dataclass, field
from enum import Enum

from failures import Violation

PARTITIONS = 3
NO_OFFSET = -1


class State(Enum):
    # A transaction whose commit was not requested, whether it is open or aborted.
    INVISIBLE = "invisible"
    # Sent, but not acknowledged: either result is correct.
    UNKNOWN = "unknown"
    DURABLE = "durable"


@dataclass
class Outcome:
    """The result of one request, or of one transaction, whose records and offset commits all share it."""

    state: State = State.UNKNOWN


@dataclass(frozen=True)
class Record:
    # Unique in a trial, and sent as a header, so that it also identifies a tombstone.
    serial: int
    key: bytes
    value: bytes | None
    timestamp_ms: int


@dataclass
class Write:
    record: Record
    outcome: Outcome
    offset: int | None = None


@dataclass
class Commit:
    offset: int
    outcome: Outcome


@dataclass(frozen=True)
class Expectation:
    """What was durable in a partition at one moment."""

    serials: frozenset[int]
    # One more than the highest offset of these records.
    end: int
    # For each group, the index of its last acknowledged commit.
    last_commits: dict[str, int]


@dataclass
class Partition:
    name: str
    is_compacted: bool
    writes: dict[int, Write] = field(default_factory=dict)
    commits: dict[str, list[Commit]] = field(default_factory=dict)
    # Records below this offset were deleted on all replicas, and must not come back.
    start: int = 0
    # Retention may delete records with an earlier timestamp.
    expired_before_ms: int = 0
    # Compaction may have removed tombstones.
    may_lack_tombstones: bool = False

    def commits_of(self, group: str) -> list[Commit]:
        return self.commits.setdefault(group, [Commit(NO_OFFSET, Outcome(State.DURABLE))])

    def expectation(self) -> Expectation:
        durable = [write for write in self.writes.values() if write.outcome.state is State.DURABLE]
        end = max((write.offset + 1 for write in durable if write.offset is not None), default=0)
        last = {group: max(index for index, commit in enumerate(commits) if commit.outcome.state is State.DURABLE)
                for group, commits in self.commits.items()}
        return Expectation(frozenset(write.record.serial for write in durable), end, last)

    def compare_records(self, expected: Expectation, found: dict[int, Record], where: str) -> None:
        """Compares a read_committed read of the whole partition. What was read once is durable from then on."""
        for offset, record in found.items():
            self._accept(offset, record, f"{self.name} at offset {offset} {where}")
        latest = {record.key: offset for offset, record in sorted(found.items())}
        missing = [self.writes[serial] for serial in expected.serials - {record.serial for record in found.values()}]
        for write in missing:
            if write.record.value is None and NO_OFFSET < latest.get(write.record.key, NO_OFFSET) < (write.offset or 0):
                raise Violation("deleted-record", f"{self.name} {where} has key {write.record.key!r}, but lacks its "
                                                  f"tombstone at offset {write.offset}")
        missing = self._without_deleted_keys(missing)
        if lost := sorted(write.offset or 0 for write in missing if not self._may_be_missing(write, latest)):
            raise Violation("lost-record", f"{self.name} {where} lacks {len(lost)} acknowledged records, "
                                           f"at offsets {lost[:10]}")

    def compare_commit(self, expected: Expectation, group: str, found: int) -> None:
        """The offset must be the last acknowledged one, a later one, or one whose request may have been delayed."""
        last = expected.last_commits.get(group, 0)
        commits = self.commits_of(group)
        allowed = {commit.offset for index, commit in enumerate(commits)
                   if commit.outcome.state is State.UNKNOWN or commit.outcome.state is State.DURABLE and index >= last}
        if found not in allowed:
            raise Violation("wrong-group-offset", f"group {group} has offset {found} in {self.name}, but "
                                                  f"{commits[last].offset} was acknowledged")

    def roll_back(self, expected: Expectation) -> None:
        """Makes everything optional that became durable after the expectation was taken, each part of a transaction
        by itself."""
        for serial, write in self.writes.items():
            if serial not in expected.serials and write.outcome.state is not State.INVISIBLE:
                write.outcome = Outcome()
        for group, commits in self.commits.items():
            for commit in commits[expected.last_commits.get(group, 0) + 1:]:
                if commit.outcome.state is not State.INVISIBLE:
                    commit.outcome = Outcome()

    def _accept(self, offset: int, record: Record, place: str) -> None:
        write = self.writes.get(record.serial)
        if write is None or offset < self.start:
            raise Violation("deleted-record", f"{place}: record {record.serial} was deleted, or never sent here")
        if write.outcome.state is State.INVISIBLE:
            raise Violation("aborted-record", f"{place}: record {record.serial} of an open or aborted transaction")
        if write.record != record:
            raise Violation("changed-record", f"{place}: read {record}, but sent {write.record}")
        if write.offset not in (None, offset):
            raise Violation("moved-record", f"{place}: record {record.serial} belongs at offset {write.offset}")
        write.offset = offset
        write.outcome.state = State.DURABLE

    def _without_deleted_keys(self, writes: list[Write]) -> list[Write]:
        """Leaves out those that may have been removed together with a tombstone."""
        deleted_to: dict[bytes, float] = {}
        for write in self.writes.values() if self.may_lack_tombstones else ():
            if write.record.value is None and write.outcome.state is not State.INVISIBLE:
                offset = math.inf if write.offset is None else write.offset
                deleted_to[write.record.key] = max(offset, deleted_to.get(write.record.key, NO_OFFSET))
        return [write for write in writes if (write.offset or 0) > deleted_to.get(write.record.key, NO_OFFSET)]

    def _may_be_missing(self, write: Write, latest: dict[bytes, int]) -> bool:
        assert write.offset is not None, "a transaction commits only after all its records have an offset"
        is_superseded = self.is_compacted and latest.get(write.record.key, NO_OFFSET) > write.offset
        return is_superseded or write.offset < self.start or write.record.timestamp_ms < self.expired_before_ms


Topics = dict[str, list[Partition]]
Expectations = dict[str, list[Expectation]]


class Model:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.topics: Topics = {}

    def create(self, topic: str, is_compacted: bool) -> None:
        """Adds an empty topic, or replaces the one of that name."""
        self.topics[topic] = [Partition(f"{topic}-{index}", is_compacted) for index in range(PARTITIONS)]

    def partitions(self) -> list[tuple[str, int, Partition]]:
        return [(topic, index, it) for topic, partitions in self.topics.items() for index, it in enumerate(partitions)]

    def expectations(self) -> Expectations:
        with self.lock:
            return {topic: [it.expectation() for it in partitions] for topic, partitions in self.topics.items()}

    def as_of(self, before: Expectations) -> Topics:
        """The contents of a backup that began at `before` and has just completed."""
        with self.lock:
            topics = copy.deepcopy(self.topics)
        for topic, partitions in topics.items():
            for partition, expected in zip(partitions, before[topic]):
                partition.roll_back(expected)
        return topics
