"""Batches that are too large, damaged, ahead of their source, or of a kind that this release does not know."""

from pathlib import Path

from batches import EPOCH, MAGIC, RECORDS, sealed
from mirror import site, stage
from proxy import Proxy
from side import send

from harness import load
from harness.waiting import LIMIT_S, until

LARGE_BYTES = 12 << 20
# In a marker: behind length, attributes, two deltas, the key's length, its version and the high byte of its type.
CONTROL_TYPE = RECORDS + 8


def test_batch_above_every_limit(work: Path) -> None:
    """Those of the mirror's fetch, of the topic by now, and of the target's requests and replication."""
    small = site(work / "target", 3, {"socket.request.max.bytes": "2000000", "message.max.bytes": "100000"})
    with stage(work, target=small) as (source, target, mirror):
        source.create("large", 2, {"max.message.bytes": str(2 * LARGE_BYTES)})
        for partition in range(2):
            source.write("large", 1, partition)
            send(source.producer({"message.max.bytes": 2 * LARGE_BYTES}), "large", [bytes(LARGE_BYTES)], partition)
            source.write("large", 1, partition)
        source.alter_configs("large", {"max.message.bytes": "1000"})
        mirror.start()
        target.replicate("large")
        mirror.await_level("large")
        target.hand_over("large")
        mirror.await_same("large")


def test_more_partitions_behind_than_a_fetch_names(work: Path) -> None:
    """A response has room for 30 of them, and a fetch that catches up names 1,024. None is left out."""
    partitions, record_bytes = 2500, 1000
    with stage(work) as (source, _target, mirror):
        source.create("wide", partitions)
        load.fill(source.nodes[0].bootstrap, "wide", partitions, partitions * record_bytes, record_bytes)
        mirror.start(f"fetch.response.max.bytes={32 * record_bytes}")
        mirror.stop()
        assert [it["stop_offset"] for it in mirror.partitions("wide")] == [1] * partitions


def test_wrong_crc(work: Path) -> None:
    """Damage that happens once is fetched again. Damage that stays fails the partition, behind the sound batches."""
    proxy, damaged_once = Proxy(), list[bytes]()

    def damage(answer: bytes) -> bytes:
        if b"passing" in answer and not damaged_once:
            damaged_once.append(answer)
            return answer.replace(b"passing", b"PASSING")
        return answer.replace(b"lasting", b"LASTING")

    proxy.on_answer = lambda request, answer: damage(answer) if request.is_mirror else answer
    with stage(work, proxy=proxy) as (source, target, mirror):
        source.create("orders", 2)
        for value in ("sound", "passing", "sound", "lasting", "sound"):
            source.write("orders", value=value)
        mirror.start()
        mirror.await_failure("orders", "Cannot store the source's batch at offset 3")
        source.write("orders", 1, 1)
        until("the other partition", lambda: target.ends("orders") == [3, 1])
        assert damaged_once and target.batches("orders") == source.batches("orders")[:3]
        proxy.on_answer = lambda _, answer: answer
        mirror.order("--recover")
        mirror.await_same("orders")


def test_unknown_control_record(work: Path) -> None:
    """It is stored as it is, ends no transaction, and no consumer sees it."""
    proxy = Proxy()
    with stage(work, proxy=proxy) as (source, target, mirror):
        source.create("orders")
        transaction = source.transaction("twice")
        send(transaction, "orders", ["first"])
        transaction.abort_transaction(LIMIT_S)
        until("the marker", lambda: source.ends("orders") == [2])
        records, marker = source.batches("orders")
        unknown = sealed(marker[:CONTROL_TYPE] + b"\x63" + marker[CONTROL_TYPE + 1:])
        proxy.on_answer = lambda request, answer: answer.replace(marker, unknown) if request.is_mirror else answer
        mirror.start()
        mirror.await_level("orders")
        assert target.batches("orders") == [records, unknown] and mirror.progress("orders")["open_transaction"] == 0
        transaction.begin_transaction()
        send(transaction, "orders", ["second"])
        transaction.commit_transaction(LIMIT_S)
        mirror.stop()
        target.nodes[0].kill()
        target.nodes[0].start()
        # Without its abort marker, the first record belongs to the transaction that was committed.
        assert target.values("orders") == ["first", "second"]


def test_epoch_above_the_source(work: Path) -> None:
    """The source's log has a later leader epoch than its metadata, as in a cluster that was rebuilt on old disks."""
    proxy = Proxy()
    with stage(work, proxy=proxy) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 3)
        (batch,) = source.batches("orders")
        ahead = batch[:EPOCH] + (500).to_bytes(4, "big") + batch[MAGIC:]
        proxy.on_answer = lambda request, answer: answer.replace(batch, ahead) if request.is_mirror else answer
        mirror.start()
        mirror.stop()
        target.write("orders")
        assert target.batches("orders")[0] == ahead and target.layout("orders")[0]["leader_epoch"] > 500
        assert target.values("orders") == ["value"] * 4
