"""A restore undoes what came after its backup or restore point, and a later runbook does not bring that back."""

import shutil
from pathlib import Path

from bed import EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, TIERED, Bed, tiered
from commands import offline, online, root_key
from test_growth import await_indexed
from harness.waiting import until
from test_history import (
    FEW_RUNS,
    SMALL_RUNS,
    assert_goes_on,
    await_restore_point,
    back_up,
    restart_for_a_point,
    restore,
)

ALL_LOCAL = {"remote.storage.enable": "true", "retention.ms": "-1", "segment.ms": "100"}


def restart_from(bed: Bed, backup: Path) -> None:
    bed.nodes[0].kill()
    restore(bed.nodes[0], backup)
    bed.nodes[0].start()


def test_backup_undoes_a_deletion(work: Path) -> None:
    """Retention, DeleteRecords and the deletion of a topic have emptied the bucket. The backup fills it again."""
    with tiered(work, "folder") as bed:
        topics = ("expired", "trimmed", "t")
        for topic in topics:
            bed.create(topic, ALL_LOCAL)
            bed.write(topic, 200)
            await_restore_point(bed, topic)
        backup, packs = back_up(bed.nodes[0]), set(bed.store.objects("packs"))
        books = {key: list(book) for key, book in bed.books.items()}
        bed.alter("expired", {"retention.ms": "1"})
        bed.delete_records("trimmed", 200)
        bed.delete("t")
        until("the records leave the bucket", lambda: not packs & set(bed.store.objects("packs")))
        restart_from(bed, backup)
        bed.books.update(books)
        for topic in topics:
            bed.check(topic)
            bed.alter(topic, {"local.retention.ms": "1"})
            until("the records leave the disk", lambda it=topic: bed.offset(it, EARLIEST_LOCAL) == 200)  # type: ignore[misc]
            assert bed.offset(topic, EARLIEST) == 0
            bed.check(topic)
        assert_goes_on(bed)


def test_abandoned_packs_are_never_adopted(work: Path) -> None:
    """After `restore-cluster`, new records have the offsets of those that were uploaded behind the restore point."""
    with tiered(work, "folder") as bed:
        (node,) = bed.nodes
        bed.create("t", ALL_LOCAL)
        bed.write("t", 100)
        await_restore_point(bed)
        node.settings["ottla.tier.restore.point.interval.ms"] = "3600000"
        restart_for_a_point(bed)
        kept = list(bed.books["t", 0])
        bed.write("t", 100)
        bed.await_uploaded("t")
        node.kill()
        shutil.rmtree(node.data)
        offline(node, "restore-cluster", "--yes")
        node.start()
        bed.books["t", 0] = kept
        bed.alter("t", {"remote.log.copy.disable": "true"})
        bed.write("t", 50)
        until("the list of foreign packs", lambda: bed.store.objects("foreign"))
        restart_from(bed, back_up(node))
        bed.check("t")
        assert bed.offset("t", LATEST) == 150


def test_indexed_tier_gets_a_proof_and_idles_with_a_hole(work: Path) -> None:
    """An index is no run of records. A hole among packs of different orders makes no index be rewritten for ever."""
    with tiered(work, "folder", settings={**FEW_RUNS, **root_key(work)}) as bed:
        bed.create("t", SMALL_RUNS)
        bed.write("t", 2000, keys=["a", "b"] * 1000)
        await_indexed(bed)
        receipt = work / "receipt.json"
        receipt.write_text(online(bed, "erase", "--topic", "t", "--key", "a", "--json", "--yes"))
        offline(bed.nodes[0], "verify", "--receipt", receipt, says="proved")
        for _round in range(2):
            bed.write("t", 2000)
            await_indexed(bed)
        # While a disk has records of the hole, no runs move to an index.
        packs, end = list((work / "bucket").glob("*/packs/*")), bed.offset("t", LATEST_TIERED)
        bed.write("t", 1000)
        until("the records leave the disk", lambda: bed.offset("t", EARLIEST_LOCAL) > end)
        max((it for it in packs if it.exists()), key=lambda it: it.stat().st_size).unlink()
        online(bed, "tier", "rebuild", "--yes", code=1)
        await_indexed(bed)
        bed.await_rounds()
        before = bed.store.objects("packs")
        bed.await_rounds()
        # Each of the three rounds uploads a pack, and their runs may move to an index once.
        assert len(bed.store.objects("packs").keys() - before.keys()) <= 4


def test_erasure_waits_for_a_bucket_of_another_owner(work: Path) -> None:
    """A cluster that starts empty under an old id cannot reach the records in that id's bucket."""
    with tiered(work, "folder", starts=False) as bed:
        (node,) = bed.nodes
        bed.cluster.format(node)
        node.start()
        bed.create("t", TIERED)
        bed.write("t", 10, keys=["a"] * 10)
        await_restore_point(bed)
        node.kill()
        shutil.rmtree(node.data)
        bed.cluster.format(node)
        node.start()
        until("the other owner is found", lambda: bed.has("tier_other_owner"))
        bed.create("t", {})
        online(bed, "erase", "--topic", "t", "--key", "a", "--yes", "--timeout", 2, code=3)
