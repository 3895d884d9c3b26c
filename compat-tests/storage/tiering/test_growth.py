"""Runs that are listed in the bucket: they behave as those in the metadata do, and keep the metadata small.

`tier-1.tar.xz` is from `928d2afa`: `OTTLA_BIN=… python test_growth.py`, with compat-tests in PYTHONPATH.
"""

import json
import random
import shutil
import statistics
import tarfile
import tempfile
import time
from pathlib import Path

import pytest
from bed import EARLIEST, EARLIEST_LOCAL, LARGEST_TIME, LATEST, Bed, Record, tiered
from bench.wire import batch
from commands import erase, offline, online, restorable_end, restore_points, root_key
from harness.raw_client import RawClient
from harness.report import Report, log
from harness.waiting import until
from test_history import FEW_RUNS, SMALL_RUNS, await_restore_point, back_up, restore

OLD_TIER = Path(__file__).with_name("tier-1.tar.xz")
PARTITIONS = 1000
# A restore point with so few runs is smaller than this; one with all runs of these cases is not.
SMALL_POINT_BYTES = 10_000


def point_bytes(bed: Bed) -> int:
    """The size of the newest restore point, which is the metadata snapshot with a small head."""
    return max(bed.store.objects("restore").items(), default=("", 0))[1]


def await_indexed(bed: Bed, topic: str = "t") -> None:
    await_restore_point(bed, topic)
    until("the runs leave the metadata", lambda: 0 < point_bytes(bed) < SMALL_POINT_BYTES)


def test_indexed_runs_behave_as_others(work: Path) -> None:
    """Reads, timestamps, epochs, both kinds of retention, restore and fetching back, over several indexes."""
    with tiered(work, "folder", 3, {**FEW_RUNS, **root_key(work)}) as bed:
        bed.create("t", SMALL_RUNS)
        for node in (*bed.nodes[1:], bed.nodes[0]):
            bed.write("t")
            bed.await_uploaded("t")
            bed.lead("t", node)
        bed.await_tiered("t")
        await_indexed(bed)
        bed.restart()
        book = bed.books["t", 0]
        bed.check("t")
        bed.check("t", 3333)
        epochs = []
        for record in book[::499]:
            found = bed.found("t", record.timestamp)
            assert (found.offset, found.timestamp) == record[:2]
            epochs.append(found.epoch)
        assert epochs == sorted(epochs) and len(set(epochs)) == 3, epochs
        assert bed.offset("t", LARGEST_TIME) == book[-1].offset
        bed.delete_records("t", 1001)
        assert bed.offset("t", book[5].timestamp) == 1001
        bed.alter("t", {"retention.bytes": "4000000"})
        until("retention by size", lambda: 2000 < bed.offset("t", EARLIEST) < 2300)
        age_ms = int(time.time() * 1000) - book[3000].timestamp
        bed.alter("t", {"retention.bytes": "-1", "retention.ms": str(age_ms)})
        until("retention by time", lambda: bed.offset("t", EARLIEST) > 2900)
        bed.alter("t", {"retention.ms": "-1"})
        bed.write("t", 3000)
        bed.await_tiered("t")
        await_indexed(bed)
        bed.forget("t", bed.offset("t", EARLIEST))
        bed.cluster.kill()
        for node in bed.nodes:
            shutil.rmtree(node.data)
            offline(node, "restore-cluster", "--yes")
        bed.cluster.start()
        bed.check("t")
        bed.alter("t", {"ottla.tier.fetch.back": "true"})
        until("the tier is let go", lambda: not bed.try_alter("t", {"remote.storage.enable": "false"})[0])
        assert bed.offset("t", EARLIEST_LOCAL) == bed.books["t", 0][0].offset
        bed.check("t")


def test_old_bucket_is_indexed_under_kills(work: Path) -> None:
    """The data directory, key ring and bucket of tier format 1 serve a restore, and then become format 2.

    A backup from before the upgrade was finalized cannot read that bucket, so it must not promise a rollback.
    """
    with tiered(work, "folder", starts=False, settings=FEW_RUNS) as bed:
        shutil.unpack_archive(OLD_TIER, work)
        (node,) = bed.nodes
        node.settings["ottla.encryption.root.key"] = f"file:{work / 'root.key'}"
        for topic, book in json.loads((work / "books.json").read_text()).items():
            bed.books[topic, 0] = [Record(offset, time_ms, value.encode()) for offset, time_ms, value in book]
            assert restorable_end(bed, topic) == len(book)
        offline(node, "restore-cluster", "--dry-run")
        node.start()
        bed.check("secret")
        bed.await_rounds()
        assert point_bytes(bed) > SMALL_POINT_BYTES, "runs were indexed before the upgrade was finalized"
        backup = back_up(node)
        assert can_roll_back(bed)
        online(bed, "upgrade", "finalize")
        chance = random.Random(61)
        for _kill in range(10):
            time.sleep(chance.uniform(0, 0.2))  # The moment of the kill.
            bed.restart()
        await_indexed(bed, "plain")
        for topic in ("plain", "secret"):
            assert bed.offset(topic, EARLIEST_LOCAL) > 0
            bed.check(topic)
        await_restore_point(bed, "plain")
        node.kill()
        restore(node, backup)
        node.start()
        until("no rollback is promised", lambda: not can_roll_back(bed))
        online(bed, "upgrade", "finalize")
        bed.check("plain")


def can_roll_back(bed: Bed) -> bool:
    return bool(json.loads(online(bed, "upgrade", "status", "--json"))["can_roll_back"])


def test_completed_erasures_leave_the_metadata(work: Path) -> None:
    """They are still listed, and still apply to a backup and to a replica from before them."""
    secured = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
               "super.users": "User:ANONYMOUS"}
    with tiered(work, "folder", 3, secured) as bed:
        away = bed.nodes[2]
        keys = [f"key-{number}" for number in range(20)]
        bed.create("t", {})
        bed.write("t", 20, keys=keys)
        bed.await_in_sync("t")
        backup = back_up(bed.nodes[0])
        assert away.stop() == 0
        shutil.copytree(away.data, work / "stale", ignore=shutil.ignore_patterns("*.sock"))
        away.start()
        for job in range(12):
            (work / "keys").write_text("".join(f"other-{job}-{it}\n" for it in range(9999)) + f"key-{job}\n")
            online(bed, "erase", "--topic", "t", "--keys-file", "keys", "--yes")
        bed.books["t", 0] = bed.books["t", 0][12:]
        known = restore_points(bed)
        bed.create("later", {})
        until("the hashes leave the metadata", lambda: restore_points(bed) - known and point_bytes(bed) < 200_000)
        receipts = json.loads(online(bed, "erase", "--list", "--json"))
        listed = [(it["order"]["id"], len(it["order"]["hashes"])) for it in receipts]
        assert listed == [(number, 10_000) for number in range(1, 13)]
        assert online(bed, "erase", "--list").count("complete") == 12
        assert json.loads(online(bed, "erase", "--order", 2, "--json")) == receipts[1]
        assert bed.try_alter("__ottla_orders", {"cleanup.policy": "delete"})[0], "a super user may change the archive"
        online(bed, "restore-topic", backup, "--topic", "t", "--as", "restored", "--no-groups")
        bed.books["restored", 0] = bed.books["t", 0]
        bed.check("restored")
        assert away.stop() == 0
        shutil.rmtree(away.data)
        (work / "stale").rename(away.data)
        away.start()
        bed.lead("t", away)
        bed.check("t")
        assert erase(bed, "t", "key-12")["id"] == 13


def fill_runs(bed: Bed, rounds: int) -> None:
    """Writes so many batches to each partition. Each becomes a run."""
    client = RawClient(bed.bootstrap)
    for number in range(rounds):
        one = batch(b"x", int(time.time() * 1000))
        data = [{"name": "t", "partition_data": [{"index": p, "records": one} for p in range(PARTITIONS)]}]
        answer = client.call("Produce", 7, transactional_id=None, acks=1, timeout_ms=60_000, topic_data=data)
        assert not any(it["error_code"] for it in answer["responses"][0]["partition_responses"])
        if number % 100 == 99:
            bed.await_uploaded("t", PARTITIONS - 1)
            log(f"{bed.offset('t', LATEST) * PARTITIONS} runs")


def over_a_cycle(bed: Bed) -> tuple[float, float, int]:
    """The mean start time and memory, and the largest restore point, over restarts between rounds of uploads.

    The metadata gains runs until some move to an index, and its log grows until a snapshot replaces it. A single
    restart would measure the position in these two cycles, which are the same at any size.
    """
    (node,), samples, elapsed = bed.nodes, [], []
    for _round in range(36):
        fill_runs(bed, 1)
        bed.await_uploaded("t", PARTITIONS - 1)
        before = max(bed.store.objects("restore"))
        until("a restore point", lambda old=before: max(bed.store.objects("restore")) > old)  # type: ignore[misc]
        point = point_bytes(bed)
        assert node.stop() == 0
        elapsed.append(node.start())
        # CPU time, because the load of the machine may change in the minutes between the two sizes.
        samples.append((node.cpu_s(), node.memory_bytes(), point))
        until("a read", lambda: bed.fetch("t", 300)["records"])
    log(f"CPU seconds and MiB: {[(round(cpu_s, 2), memory >> 20) for cpu_s, memory, _ in samples]}")
    log(f"mean elapsed time of a start: {statistics.mean(elapsed):.2f} s")
    starts, memories, points = zip(*samples, strict=True)
    return statistics.mean(starts), statistics.mean(memories), max(points)


@pytest.mark.full
def test_ten_times_the_runs(work: Path, report: Report) -> None:
    """Start time, memory and restore points with 1 and with 10 million runs differ by at most half."""
    calm = {"remote.log.manager.task.interval.ms": "500", "log.retention.check.interval.ms": "2000",
            "ottla.tier.restore.point.interval.ms": "2000", "broker.session.timeout.ms": "60000"}
    with tiered(work, "folder", settings=calm) as bed:
        (node,), figures = bed.nodes, []
        bed.create("t", {**SMALL_RUNS, "local.retention.ms": "1"}, PARTITIONS)
        for name, rounds in (("1M", 1000), ("10M", 9000)):
            fill_runs(bed, rounds)
            until("the runs leave the metadata", lambda: point_bytes(bed) < 1_500_000)
            # The fill's own batches would count towards the start, if the disk still had them.
            until("the batches leave the disk", lambda: bed.offset("t", EARLIEST_LOCAL) == bed.offset("t", LATEST)
                  and sum(file.stat().st_size for file in node.data.rglob("*.values")) < 2 << 20)
            figures.append(over_a_cycle(bed))
            for what, value, unit in zip(("start", "memory", "restore-point"), figures[-1], "sBB", strict=True):
                report.figure(f"{name}-runs-{what}", round(value, 2), unit)
        assert all(max(pair) <= 1.5 * min(pair) for pair in zip(*figures, strict=True)), figures


def write_old_tier() -> None:
    """Makes the sample with the binary in OTTLA_BIN."""
    with tempfile.TemporaryDirectory() as folder:
        work = Path(folder)
        key = {"ottla.encryption.root.key": root_key(work)["ottla.encryption.root.key"]}
        with tiered(work, "folder", settings=key) as bed:
            books = {}
            for topic in ("plain", "secret"):
                bed.create(topic, {**SMALL_RUNS, "local.retention.ms": "1", "ottla.encrypt": str(topic == "secret")})
                producer = bed.producer(batch_num_messages=1)
                books[topic] = [(number, bed.first_ms + number, f"<{topic}>{number}") for number in range(100)]
                for _, time_ms, value in books[topic]:
                    producer.produce(topic, value, timestamp=time_ms)
                assert not producer.flush(60)
                await_restore_point(bed, topic)
                until("the records leave the disk", lambda it=topic: bed.offset(it, EARLIEST_LOCAL))  # type: ignore[misc]
            bed.cluster.stop()
        (work / "books.json").write_text(json.dumps(books))
        with tarfile.open(OLD_TIER, "w:xz") as archive:
            for name in ("bucket", bed.nodes[0].data.name, "root.key", "books.json"):
                archive.add(work / name, name, filter=lambda it: None if "LOG" in it.name or ".sock" in it.name else it)


if __name__ == "__main__":
    write_old_tier()
