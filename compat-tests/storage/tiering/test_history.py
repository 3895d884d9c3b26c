"""A cluster that goes back in time loses nothing that its bucket holds, and damages nothing there."""

import json
import shutil
from pathlib import Path

from bed import EAGER, LATEST, TIERED, Bed, tiered
from commands import offline, online, restorable_end, restore_points, root_key
from harness.cli import ottla
from harness.cluster import Node
from harness.waiting import until

STORAGE_ERROR = 56
KEEPS_POINTS = {"ottla.tier.restore.point.retention.ms": "3600000"}
FEW_RUNS = {"ottla.tier.metadata.runs": "8"}
SMALL_RUNS = {**TIERED, "segment.index.bytes": "12", "index.interval.bytes": "1"}


def await_restore_point(bed: Bed, topic: str = "t") -> None:
    """Waits until the newest restore point names all records of a topic."""
    bed.await_uploaded(topic)
    until("a restore point", lambda: restorable_end(bed, topic) == bed.offset(topic, LATEST))


def restart_for_a_point(bed: Bed) -> None:
    """Restarts the cluster, and waits for the restore point that every start writes."""
    bed.cluster.kill()
    points = restore_points(bed)
    bed.cluster.start()
    until("a restore point", lambda: restore_points(bed) - points)


def back_up(node: Node) -> Path:
    """Makes a backup of a running node."""
    backup = node.work / f"backup-{node.number}"
    offline(node, "backup", backup)
    if (node.data / "key-ring").exists():
        shutil.copy(node.data / "key-ring", backup.with_suffix(".ring"))
    return backup


def restore(node: Node, backup: Path) -> None:
    """Replaces the directory of a node that does not run."""
    shutil.rmtree(node.data, ignore_errors=True)
    ottla("restore", backup, node.data, cwd=node.work)
    if backup.with_suffix(".ring").exists():
        shutil.copy(backup.with_suffix(".ring"), node.data / "key-ring")


def assert_goes_on(bed: Bed) -> None:
    """Every record is readable, and the cluster uploads again, is healthy and can be restored."""
    bed.check("t")
    bed.write("t", 500)
    bed.await_tiered("t")
    await_restore_point(bed)
    until("the tier is healthy", lambda: not bed.has("tier_fails") and not bed.has("tier_other_owner"))
    bed.restart()
    bed.check("t")


def test_side_copy_changes_nothing(work: Path) -> None:
    """A copy that is served alone reads the tier. Whatever is deleted in it, it changes nothing in the bucket."""
    with tiered(work, size=3, settings=root_key(work)) as bed:
        bed.fill("t")
        backup = back_up(bed.nodes[0])
        with tiered(work / "copy", starts=False) as copy:
            copy.proxy.behind = bed.store
            (node,) = copy.nodes
            node.settings.update({key: bed.nodes[0].settings[key] for key in root_key(work, "unused.key")})
            copy.books["t", 0] = list(bed.books["t", 0])
            bed.write("t")
            await_restore_point(bed)
            restore(node, backup)
            offline(node, "recover", "--alone", "--yes")
            node.start()
            copy.check("t")
            copy.alter("t", {"retention.ms": "1"})
            copy.delete_records("t", 1000)
            copy.check("t")
            copy.delete("t")
            until("the copy reports that it only reads", lambda: copy.has("tier_other_owner"))
            bed.await_rounds()
            assert not [request for request in copy.proxy.done if request[0] != "GET"]
        assert_goes_on(bed)


def test_whole_cluster_from_backups(work: Path) -> None:
    """The packs that the backups name were replaced by a merge. The records after the backup come back too."""
    with tiered(work, size=3, settings=root_key(work)) as bed:
        bed.create("t", {**TIERED, "local.retention.ms": "1"})
        for count, is_last in ((15, False), (15, True)):
            for _round in range(count):
                bed.write("t", 10)
                bed.await_uploaded("t")
            if not is_last:
                backups, packs = [back_up(node) for node in bed.nodes], set(bed.store.objects("packs"))
        until("a merge", lambda: len(packs - set(bed.store.objects("packs"))) >= 10)
        await_restore_point(bed)
        bed.cluster.kill()
        points = restore_points(bed)
        for node, backup in zip(bed.nodes, backups, strict=True):
            restore(node, backup)
            offline(node, "recover", "--yes", *([] if node.number == 3 else ["--rejoin"]))
        bed.cluster.start()
        assert_goes_on(bed)
        assert points <= restore_points(bed), "a restore point of the earlier history was deleted"


def test_single_node_from_a_backup(work: Path) -> None:
    """It starts without `ottla recover`. Its indexes are newer than the backup, and the last packs in no point."""
    with tiered(work, "folder", settings=FEW_RUNS) as bed:
        (node,) = bed.nodes
        bed.fill("t", SMALL_RUNS)
        backup = back_up(node)
        bed.write("t")
        await_restore_point(bed)
        bed.write("t", 100)
        bed.await_uploaded("t")
        node.kill()
        restore(node, backup)
        node.start()
        assert_goes_on(bed)


def test_archived_erasures_apply_to_a_restored_backup(work: Path) -> None:
    """The restore point no longer lists these jobs, so they come from its copy of the archive."""
    with tiered(work, "folder") as bed:
        (node,) = bed.nodes
        bed.fill("t")
        bed.create("local", {})
        bed.write("local", 10, keys=[f"key-{number}" for number in range(10)])
        backup = back_up(node)
        for job in range(4):
            (work / "keys").write_text("".join(f"other-{job}-{it}\n" for it in range(9999)) + f"key-{job}\n")
            online(bed, "erase", "--topic", "local", "--keys-file", "keys", "--yes")
        until("the archive", lambda: bed.layout("__ottla_orders") and bed.offset("__ottla_orders", LATEST) >= 4)
        until("its copy", lambda: restorable_end(bed, "__ottla_orders") >= 4)
        node.kill()
        restore(node, backup)
        node.start()
        until("the jobs", lambda: online(bed, "erase", "--list").count("complete") == 4)
        bed.books["local", 0] = bed.books["local", 0][4:]
        bed.check("local")


def test_impatient_take_over_after_a_restore(work: Path) -> None:
    """The operator ends the wait for the last owner. Records in indexes, and after the last point, all stay."""
    with tiered(work, "folder", settings=FEW_RUNS) as bed:
        (node,) = bed.nodes
        bed.fill("t", SMALL_RUNS)
        backup = back_up(node)
        node.settings["ottla.tier.restore.point.interval.ms"] = "3600000"
        for _restart in range(3):
            restart_for_a_point(bed)
        bed.write("t", 16)
        bed.await_uploaded("t")
        node.kill()
        restore(node, backup)
        node.start()
        bed.await_said("to skip the wait")
        node.kill()
        node.settings.update({"ottla.tier.take.over": str(len(bed.store.objects("owner"))), **EAGER})
        node.start()
        assert_goes_on(bed)
        epochs = [bed.found("t", record.timestamp).epoch for record in bed.books["t", 0][1990::20]]
        assert epochs == sorted(epochs), epochs


def test_rebuild_keeps_the_records_of_the_restored_cluster(work: Path) -> None:
    """Packs of the lost cluster hold other records at the offsets that are only on the new cluster's disk."""
    with tiered(work, "folder") as bed:
        (node,) = bed.nodes
        bed.fill("t")
        await_restore_point(bed)
        node.settings["ottla.tier.restore.point.interval.ms"] = "3600000"
        restart_for_a_point(bed)
        bed.write("t", 500, counts=False)
        bed.await_uploaded("t")
        node.kill()
        shutil.rmtree(node.data)
        node.settings.update(EAGER)
        offline(node, "restore-cluster", "--yes")
        node.start()
        bed.alter("t", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
        bed.write("t", 100)
        assert bed.books["t", 0][-1].offset == 2099
        online(bed, "tier", "rebuild", "--yes")
        bed.alter("t", {"remote.log.copy.disable": "false", **TIERED})
        assert_goes_on(bed)


def test_lost_majority_skips_nothing(work: Path) -> None:
    """The surviving controller has not heard of uploads whose records have left the broker's disk."""
    with tiered(work, "folder", 3) as bed:
        first, survivor = bed.nodes[0], bed.nodes[2]
        topic = {"name": "t", "num_partitions": -1, "replication_factor": -1,
                 "assignments": [{"partition_index": 0, "broker_ids": [1]}],
                 "configs": [{"name": name, "value": value} for name, value in TIERED.items()]}
        bed.call("CreateTopics", 4, topics=[topic], timeout_ms=60_000, validate_only=False)
        bed.write("t")
        bed.await_tiered("t")
        until("the survivor knows the topic", lambda: bed.ask_offset("t", LATEST, survivor).error == 6)
        survivor.kill()
        bed.write("t")
        bed.write("t")
        bed.await_tiered("t")
        bed.cluster.kill()
        offline(survivor, "recover", "--yes")
        for node in (first, bed.nodes[1]):
            offline(node, "recover", "--rejoin", "--yes")
        bed.cluster.start()
        assert_goes_on(bed)


def test_take_over_keeps_the_way_back(work: Path) -> None:
    """A node starts empty under its old cluster id, and the operator lets it take the bucket."""
    with tiered(work, "folder", starts=False) as bed:
        (node,) = bed.nodes
        bed.cluster.format(node)
        node.start()
        bed.fill("t")
        await_restore_point(bed)
        node.kill()
        points, generation = restore_points(bed), len(bed.store.objects("owner"))
        shutil.rmtree(node.data)
        bed.cluster.format(node)
        node.start()
        bed.await_said("ottla restore-cluster")
        node.kill()
        node.settings["ottla.tier.take.over"] = str(generation)
        node.start()
        until("a restore point of the empty cluster", lambda: restore_points(bed) - points)
        node.kill()
        assert points <= restore_points(bed)
        del node.settings["ottla.tier.take.over"]
        shutil.rmtree(node.data)
        offline(node, "restore-cluster", "--yes")
        node.start()
        assert_goes_on(bed)


def test_older_restore_point_has_a_deleted_topic(work: Path) -> None:
    """Its objects stay as long as the point does."""
    with tiered(work, "folder", settings={**KEEPS_POINTS, **FEW_RUNS}) as bed:
        (node,) = bed.nodes
        bed.fill("t", SMALL_RUNS)
        await_restore_point(bed)
        book = bed.books["t", 0]
        node.kill()
        # The first point of each twelfth of the retention stays, and so does the last one of a history.
        shutil.rmtree(node.data)
        offline(node, "restore-cluster", "--yes")
        node.start()
        bed.check("t")
        until("a point of the new history", lambda: len({name.split("-")[-2] for name in restore_points(bed)}) > 1)
        bed.delete("t")
        bed.await_rounds()
        until("a point without the topic", lambda: restorable_end(bed, "t") == -1)
        node.kill()
        listed = json.loads(offline(node, "restore-cluster", "--list", "--json"))
        ends = {it["name"]: restorable_end(bed, "t", "--restore-point", it["name"]) for it in listed}
        name = [name for name, end in ends.items() if end == len(book)][-1]
        shutil.rmtree(node.data)
        offline(node, "restore-cluster", "--restore-point", "7", "--yes", code=1, says="--list")
        offline(node, "restore-cluster", "--restore-point", name, "--yes")
        node.start()
        bed.books["t", 0] = book
        bed.check("t")


def test_manifest_is_rebuilt_from_the_packs(work: Path) -> None:
    """All restore points and indexes are lost. A pack that is lost too is an error for consumers, and no skip."""
    with tiered(work, "folder", settings=FEW_RUNS) as bed:
        folder = bed.store.folder
        assert folder
        bed.create("t", SMALL_RUNS)
        for _round in range(4):
            bed.write("t", 500)
            bed.await_uploaded("t")
        bed.await_tiered("t")
        until("an index", lambda: set(bed.store.objects("packs")) - set(bed.packs_with("t")))
        bed.cluster.kill()
        for name in (set(bed.store.objects("packs")) - set(bed.packs_with("t"))) | restore_points(bed):
            (folder / name).unlink()
        bed.cluster.start()
        until("an error", lambda: bed.fetch("t", 0)["error_code"] == STORAGE_ERROR and bed.has("tier_fails"))
        online(bed, "tier", "rebuild", "--yes", says="No offsets are missing")
        assert_goes_on(bed)
        bed.cluster.kill()
        lost = bed.books["t", 0][1200]
        for name in bed.packs_with("t"):
            if lost.value in (folder / name).read_bytes():
                (folder / name).unlink()
        bed.cluster.start()
        online(bed, "tier", "rebuild", "--yes", code=1, says="some records are missing from the bucket")
        until("an error", lambda: bed.fetch("t", lost.offset)["error_code"] == STORAGE_ERROR)
        bed.delete_records("t", 2000)
        bed.check("t")
