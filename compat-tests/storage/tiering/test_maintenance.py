"""Deletion, erasure and keys in the tier, also on a store that fails some requests."""

import itertools
import json
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bed import EARLIEST, TIERED, Bed, tiered
from commands import erase, offline, online, root_key
from harness.buckets import SLOW_DOWN, Fault, Request
from harness.report import Report
from harness.waiting import until
from test_history import FEW_RUNS, SMALL_RUNS, await_restore_point

LARGE = "large"


def bucket_has(bed: Bed, value: bytes) -> bool:
    """True if any object holds these bytes."""
    assert bed.store.folder
    for name in bed.store.objects():
        try:
            if value in (bed.store.folder / name).read_bytes():
                return True
        except FileNotFoundError:
            return bucket_has(bed, value)  # It may have been rewritten under a name that the listing lacks.
    return False


def forget_key(bed: Bed, topic: str, keys: list[str], key: str) -> list[bytes]:
    """Takes the records with a key out of the books, and returns their values."""
    values = []
    for (name, partition), book in bed.books.items():
        if name == topic:
            values += [record.value for record in book if keys[record.offset] == key]
            bed.books[name, partition] = [record for record in book if keys[record.offset] != key]
    return values


def test_deleted_records_leave_shared_objects(work: Path) -> None:
    """Deleted, expired and tombstoned records share packs with a topic that stays, in the image and in indexes."""
    settings = {"ottla.reclaim.delay.max.ms": "12000", "ottla.tier.restore.point.retention.ms": "3600000", **FEW_RUNS}
    with tiered(work, "folder", settings={**settings, "remote.log.manager.task.interval.ms": "300"}) as bed:
        for topic in (LARGE, "deleted", "expired"):
            bed.create(topic, {**SMALL_RUNS, "local.retention.bytes": "-2", "remote.log.copy.disable": "true"})
        bed.create("table", {"cleanup.policy": "compact", "segment.ms": "100", "max.compaction.lag.ms": "100"})
        for topic, count in ((LARGE, 2000), ("deleted", 1), ("expired", 1)):
            bed.write(topic, count)
        bed.write("table", 1, keys=["alice"])
        configs = [{"name": "remote.log.copy.disable", "config_operation": 0, "value": "false"}]
        resources = [{"resource_type": 2, "resource_name": topic, "configs": configs}
                     for topic in (LARGE, "deleted", "expired")]
        bed.call("IncrementalAlterConfigs", 0, resources=resources, validate_only=False)
        values = [bed.books[topic, 0][0].value for topic in ("deleted", "expired", "table")]
        until("all are in the bucket", lambda: all(bucket_has(bed, value) for value in values))
        assert set(bed.packs_with("deleted")) <= set(bed.packs_with(LARGE)), "the topics share no pack"
        await_restore_point(bed, LARGE)
        bed.delete("deleted")
        bed.alter("expired", {"retention.ms": "1"})
        producer = bed.producer()
        producer.produce("table", None, "alice")

        def are_gone() -> bool:
            producer.produce("table", "later records close the segment", "bob")
            return not producer.flush(60) and not any(bucket_has(bed, value) for value in values)

        until("none is in the bucket", are_gone)
        bed.alter(LARGE, {"local.retention.bytes": "1"})
        bed.await_tiered(LARGE)
        bed.check(LARGE)


def test_erasure_rewrites_only_what_matches(work: Path) -> None:
    """A key that does not occur costs no PUT of a pack. One that does is gone from the runs of an index, too."""
    with tiered(work, settings={**FEW_RUNS, "ottla.tier.copy.compacted": "false"}) as bed:
        keys = [f"key-{number % 500}" for number in range(2000)]
        bed.create("t", SMALL_RUNS)
        bed.write("t", keys=keys)
        bed.await_tiered("t")
        await_restore_point(bed)
        packs = set(bed.packs_with("t"))
        assert erase(bed, "t", "nobody")["tier"]["places"] == 0
        assert set(bed.packs_with("t")) == packs
        assert erase(bed, "t", "key-7")["tier"]["records_removed"] == 4
        assert not any(bucket_has(bed, value) for value in forget_key(bed, "t", keys, "key-7"))
        bed.restart()
        bed.check("t")


def test_one_request_in_a_hundred_fails(work: Path) -> None:
    """Uploads, merging, indexing, erasure and deletion all finish, with hundreds of runs in one pack."""
    with tiered(work, size=3, settings={"ottla.tier.metadata.runs": "2000"}) as bed:
        chance, lock, numbers = random.Random(61), threading.Lock(), itertools.count()
        faults: list[Fault] = [SLOW_DOWN, (500, "<Error><Code>InternalError</Code></Error>"), "away", "lost"]

        def spoil(_request: Request) -> Fault:
            with lock:
                return chance.choice(faults) if next(numbers) % 100 == 50 else None

        bed.proxy.fault = spoil
        bed.create("wide", {**TIERED, "local.retention.ms": "1"}, 200)
        keys = ["alice", "bob"] * 10
        bed.write("wide", 20, 200, keys=keys)
        bed.create("slow", {**TIERED, "local.retention.ms": "1"})
        for _round in range(30):
            bed.write("slow", 1)
            bed.await_uploaded("slow")
        until("a merge", lambda: len(bed.packs_with("slow")) < 15)
        for partition in range(200):
            bed.await_uploaded("wide", partition)
        assert erase(bed, "wide", "alice")["tier"]["records_removed"] == 2000
        assert not any(bucket_has(bed, value) for value in forget_key(bed, "wide", keys, "alice")[::100])
        bed.check("wide")
        bed.check("slow")
        for topic in ("wide", "slow"):
            bed.delete(topic)
            bed.await_gone(topic)
        assert bed.proxy.counts["spoilt"] >= 5, bed.proxy.counts


def test_erasure_every_eight_seconds(work: Path, report: Report) -> None:
    """Every key occurs in every pack, and one pass over them takes longer than the interval between jobs."""
    with tiered(work, settings={"remote.log.manager.task.interval.ms": "700"}) as bed:
        keys = [f"key-{number % 50}" for number in range(3000)]
        bed.create("t", {**TIERED, "local.retention.ms": "1"})
        for start in range(0, 3000, 500):
            bed.write("t", 500, keys=keys[start:start + 500])
            bed.await_uploaded("t")

        def slow_put(request: Request) -> Fault:
            time.sleep(9 if request.is_for("PUT") else 0)
            return None

        def job(number: int) -> float:
            began = time.monotonic()
            assert erase(bed, "t", f"key-{number}")["completed_ms"]
            return time.monotonic() - began

        bed.proxy.fault = slow_put
        with ThreadPoolExecutor(8) as pool:
            jobs = []
            for number in range(8):
                jobs.append(pool.submit(job, number))
                time.sleep(8)  # The load of this case, and no wait for an event.
            assert jobs[0].done() and jobs[2].done(), "the first jobs wait for the stream of later ones to end"
            report.figure("erasure-every-8-s-longest", round(max(it.result() for it in jobs)), "s")
        for number in range(8):
            assert not any(bucket_has(bed, value) for value in forget_key(bed, "t", keys, f"key-{number}")[::20])
        bed.check("t")


def test_root_key_changed_by_restarts(work: Path) -> None:
    """The tier follows without `rotate-root`. Until it has, the old key is listed, and its loss is reported."""
    settings = root_key(work)
    with tiered(work, settings=settings) as bed:
        (node,) = bed.nodes
        source = work / "root.key"

        def needed(code: int = 0) -> list[str]:
            status = json.loads(online(bed, "encryption", "status", "--json", code=code))
            return [it["fingerprint"] for it in status["needed_root_keys"] if it["data_keys"] or it["restore_points"]]

        bed.fill("t")
        await_restore_point(bed)
        bed.restart()
        (old,) = until("the old key is listed", needed)
        root_key(work, "new.key")
        old_text, new_text = source.read_text(), (work / "new.key").read_text()
        # The node's ring is rewrapped while the bucket is unreachable, and the old key is then discarded.
        bed.proxy.fault = lambda _request: "away"
        source.write_text(new_text + old_text)
        bed.restart()
        source.write_text(new_text)
        node.kill()
        bed.proxy.heal()
        offline(node, "restore-cluster", "--dry-run", code=1, says=old)
        node.start()
        until("an alarm", lambda: bed.has("tier_fails"))
        assert old in needed(code=1)
        source.write_text(new_text + old_text)
        bed.restart()
        until("only the new key is needed", lambda: len(keys := needed()) == 1 and keys != [old])
        source.write_text(new_text)
        bed.restart()
        bed.check("t")
        offline(node, "restore-cluster", "--dry-run")


def test_lost_key_object(work: Path) -> None:
    """A broker that has the key in memory writes it again. If none has, the dry run and the health say so."""
    with tiered(work, "folder", settings=root_key(work)) as bed:
        (node,) = bed.nodes
        folder = bed.store.folder
        assert folder
        bed.fill("t")
        await_restore_point(bed)
        keys = set(bed.store.objects("keys"))
        for name in keys:
            (folder / name).unlink()
        until("the keys are back", lambda: keys <= set(bed.store.objects("keys")))
        bed.restart()
        bed.check("t")
        node.kill()
        for name in keys:
            (folder / name).unlink()
        offline(node, "restore-cluster", "--dry-run", code=1, says="cannot read the records")
        node.start()
        until("an alarm", lambda: bed.has("tier_fails"))
        assert bed.offset("t", EARLIEST) == 0


def test_isolated_broker_does_not_restore_keys(work: Path) -> None:
    """Without the controller, a broker cannot tell a lost key from one that the cluster has destroyed meanwhile."""
    with tiered(work, "folder", size=3, settings=root_key(work)) as bed:
        isolated, *others = bed.nodes
        assert bed.store.folder
        bed.fill("t")
        await_restore_point(bed)
        keys, logged = set(bed.store.objects("keys")), len(isolated.log.read_text())
        for node in others:
            node.kill()
        until("the loss of the controller", lambda: bed.has("no_controller"))
        for name in keys:
            (bed.store.folder / name).unlink()
        until("a search for lost keys",
              lambda: "work=Rewrite" in isolated.log.read_text()[logged:] or bed.store.objects("keys"))
        assert not bed.store.objects("keys")
        bed.cluster.start_missing()
        until("the keys are back", lambda: keys <= set(bed.store.objects("keys")))
        bed.check("t")


def test_restore_points_hold_no_password(work: Path) -> None:
    """Without a root key they are not encrypted. Other users cannot read the files of a folder."""
    with tiered(work, "folder") as bed:
        secret = "planted-password"
        configs = [{"name": "listener.name.other.ssl.key.password", "config_operation": 0, "value": secret}]
        resources = [{"resource_type": 4, "resource_name": "1", "configs": configs}]
        (answer,) = bed.call("IncrementalAlterConfigs", 0, resources=resources, validate_only=False)["responses"]
        assert not answer["error_code"], answer
        bed.fill("t")
        await_restore_point(bed)
        assert bed.store.folder and not bucket_has(bed, secret.encode())
        bed.cluster.kill()
        assert not any((bed.store.folder / name).stat().st_mode & 0o007 for name in bed.store.objects())
