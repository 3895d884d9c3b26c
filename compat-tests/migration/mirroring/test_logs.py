"""Logs whose start moves, whose offsets are huge, and whose tombstones and markers go while the mirror is away."""

import os
import struct
from pathlib import Path

from batches import is_marker, moved, offset_of, split
from mirror import Mirror, site, stage
from proxy import FETCH, LIST_OFFSETS, Proxy, Request
from side import EARLIEST, Commit, send

from harness.stores import must
from harness.waiting import LIMIT_S, until

# Whatever can be compacted is, at once. A tombstone stays for the least time that a mirror takes for a break.
COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": "1000", "segment.ms": "100",
             "max.compaction.lag.ms": "100", "min.cleanable.dirty.ratio": "0"}
EAGER = {"log.cleaner.backoff.ms": "100", "log.retention.check.interval.ms": "100"}


def test_overtaken_by_delete_records(work: Path) -> None:
    """The new start is inside a batch. The followers of the copy begin anew with their leader."""
    with stage(work, target=site(work / "target", 3)) as (source, target, mirror):
        source.create("orders", 2)
        source.write("orders", 5)
        mirror.start()
        target.replicate("orders")
        mirror.await_level("orders")
        mirror.pause("orders")
        source.write("orders", 10)
        source.delete_before("orders", 8)
        mirror.order("--resume")
        mirror.await_failure("orders", "deleted offsets 5 to 7")
        source.write("orders", 2, 1)
        until("the other partition", lambda: target.ends("orders") == [5, 2])
        mirror.order("--recover")
        mirror.await_same("orders")
        target.hand_over("orders")
        mirror.await_same("orders")
        assert [record.offset for record in target.read("orders")] == [*range(8, 15), 0, 1]


def test_overtaken_by_retention(work: Path) -> None:
    """Twice: the second time the copy is empty, and the loss is told all the same."""
    with stage(work, site(work / "source", 1, EAGER)) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 5)
        mirror.start()
        mirror.await_level("orders")
        for end in (10, 15):
            until("an answer of the source", lambda: mirror.progress("orders")["lag"] == 0)
            mirror.pause("orders")
            source.write("orders", 5)
            source.alter_configs("orders", {"retention.ms": "1"})
            until("retention", lambda: source.ends("orders", EARLIEST) == [end])
            mirror.order("--resume")
            mirror.await_failure("orders", f"deleted offsets {end - 5} to {end - 1}")
            assert target.ends("orders") == [end - 5]
            mirror.order("--recover")
            mirror.await_level("orders")


def test_start_inside_a_batch(work: Path) -> None:
    """The copy begins there, and follows the start although no record comes, up to the end and over a kill."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 10)
        source.delete_before("orders", 3)
        mirror.start()
        for start in (3, 7, 10):
            source.delete_before("orders", start)
            mirror.await_same("orders")
            assert [record.offset for record in target.read("orders")] == list(range(start, 10))
        target.nodes[0].kill()
        target.nodes[0].start()
        source.write("orders")
        mirror.stop()
        assert [record.offset for record in target.read("orders")] == [10]


class Stretch:
    """Shows the mirror the one partition of a source with other offsets: 1 as `START`, and a `GAP` before 5."""

    START, GAP, BEHIND_GAP = 10**12, 2**32 + 7, 5
    # By the version of a Fetch of one partition: the fetch offset in the body; the high watermark in the answer.
    ASKED, WATERMARK, RECORDS = {10: 48, 13: 51}, {10: 36, 13: 39}, 68

    def shown(self, offset: int) -> int:
        """The offset of a record as the mirror sees it."""
        return offset - 1 + self.START + (self.GAP if offset >= self.BEHIND_GAP else 0)

    def shown_end(self, offset: int) -> int:
        """The same for the end of a log."""
        return self.shown(offset - 1) + 1 if offset >= 0 else offset

    def request(self, request: Request) -> bytes:
        """Asks for the real offset."""
        frame = bytearray(request.frame)
        if request.is_mirror and request.key == FETCH:
            at = request.body + self.ASKED[request.version]
            offset = struct.unpack_from(">q", frame, at)[0] + 1 - self.START
            real = max(offset - self.GAP, min(offset, self.BEHIND_GAP), 0)
            struct.pack_into(">q", frame, at, real)
        return bytes(frame)

    def answer(self, request: Request, answer: bytes) -> bytes:
        """Moves the offsets in an answer."""
        frame, ends = bytearray(answer), []
        if request.is_mirror and request.key == LIST_OFFSETS:
            ends = [len(frame) - 15]
        if request.is_mirror and request.key == FETCH:
            ends = [self.WATERMARK[request.version] + 8 * place for place in range(3)]
            # In version 13 the records begin behind their length, whose last byte is below 128.
            at = self.RECORDS
            if request.version == 13:
                at = next(at for at in range(self.RECORDS, len(frame)) if frame[at] < 128) + 1
            log = b"".join(moved(batch, self.shown(offset_of(batch))) for batch in split(answer[at:]))
            frame[at:at + len(log)] = log
        for at in ends:
            struct.pack_into(">q", frame, at, self.shown_end(struct.unpack_from(">q", frame, at)[0]))
        return bytes(frame)


def test_huge_offsets(work: Path) -> None:
    """An empty log at 10^12, and then a gap of more than 2^32 inside a transaction that is aborted."""
    proxy, stretch = Proxy(), Stretch()
    proxy.on_request, proxy.on_answer = stretch.request, stretch.answer
    with stage(work, target=site(work / "target", 3), proxy=proxy) as (source, target, mirror):
        source.create("orders")
        source.write("orders")
        source.delete_before("orders", 1)
        mirror.start()
        target.replicate("orders")
        until("an empty copy", lambda: target.ends("orders", EARLIEST) == target.ends("orders") == [stretch.START])
        source.write("orders", 2)
        transaction = source.transaction("aborted")
        for _batch in range(2):
            send(transaction, "orders", ["aborted"] * 2)
        transaction.abort_transaction(LIMIT_S)
        until("the marker", lambda: source.ends("orders") == [8])
        source.write("orders", 2)
        mirror.stop()
        target.hand_over("orders")
        assert target.batches("orders") == [moved(it, stretch.shown(offset_of(it))) for it in source.batches("orders")]
        target.write("orders")
        assert [record.offset for record in target.read("orders")] == list(map(stretch.shown, (1, 2, 8, 9, 10)))
        target.nodes[0].stop()
        must(os.environ["OTTLA_BIN"], "verify", target.nodes[0].data)


def test_pause_beyond_delete_retention(work: Path) -> None:
    """With Ottla's compaction."""
    with stage(work, site(work / "source", 1, EAGER)) as (_source, _target, mirror):
        miss_a_tombstone(mirror)


def miss_a_tombstone(mirror: Mirror) -> None:
    """A copy that went on would keep a deleted key, and a transaction that never ends."""
    source, target = mirror.source, mirror.target
    source.create("table", 1, COMPACTED)
    producer, transaction = source.producer(), source.transaction("aborted")
    for key in ("kept", "deleted"):
        send(producer, "table", ["value"], key=key)
    send(transaction, "table", ["value"], key="aborted")
    source.commit("billing", "table", Commit(1))
    mirror.define()
    mirror.order("--start", "--topics", "table")
    mirror.await_level("table")
    until("the offset", lambda: target.position("billing", "table") == 1)
    mirror.pause("table")
    transaction.abort_transaction(LIMIT_S)
    # Compaction keeps the last batch of a producer, and the marker for it.
    transaction.begin_transaction()
    send(transaction, "table", ["value"], key="filler")
    transaction.commit_transaction(LIMIT_S)
    send(producer, "table", [None], key="deleted")

    def are_gone() -> bool:
        # Only a new record ends a segment.
        send(producer, "table", ["value"], key="filler")
        return not any(b"deleted" in it or (is_marker(it) and offset_of(it) == 3) for it in source.batches("table"))

    until("the compaction of the tombstone and the marker", are_gone)
    mirror.order("--resume")
    mirror.await_failure("table", "Tombstones and transaction markers may be missing")
    assert target.ends("table") == [3]
    mirror.order("--recover")
    mirror.await_level("table")
    until("the offset in the new copy", lambda: target.position("billing", "table") == 1)
    mirror.stop()
    theirs, ours = ({record.key: record for record in side.read("table")} for side in (source, target))
    assert ours == theirs and set(ours) == {b"kept", b"filler"}, (ours, theirs)
