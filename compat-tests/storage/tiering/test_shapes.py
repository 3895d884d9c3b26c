"""Bugs that other brokers had with logs of some size or shape. Each case names its reports."""

import os
import struct
import subprocess
import time
from pathlib import Path

import pytest
from bed import EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, TIERED, Bed, next_offset, tiered
from harness.report import Report
from harness.waiting import LIMIT_S, until

PACK_BYTES, FAR = 64 << 20, 3 << 30
# After this time on the disk, a fetch reads its remaining partitions only from memory (src/partitions/fetch.rs).
DISK_TIME_MAX_S = 0.2


def switch_on(work: Path, report: Report, megabytes: int, rate: int) -> None:
    """The upload keeps to its quota, and a producer goes on."""
    with tiered(work, "folder", settings={"remote.log.manager.copy.max.bytes.per.second": str(rate)}) as bed:
        bed.create("t", {})
        producer = bed.producer(batch_num_messages=500)
        for _ in range(megabytes // 10):
            bed.write("t", 10_000, producer=producer)
        began, longest, end = time.monotonic(), 0.0, bed.offset("t", LATEST)
        bed.alter("t", TIERED)
        while bed.offset("t", LATEST_TIERED) < end - 1:
            before = time.monotonic()
            bed.write("t", 1, producer=producer)
            longest = max(longest, time.monotonic() - before)
            assert before < began + LIMIT_S, "the upload does not end"
            time.sleep(0.02)
        took = time.monotonic() - began
        report.figure(f"old-data-{megabytes}-upload", round(megabytes / took), "MB/s")
        report.figure(f"old-data-{megabytes}-longest-write", round(longest * 1000), "ms")
        # The pause comes behind each pack, so that of the last is not measured.
        assert took > (megabytes * 1e6 - PACK_BYTES) / rate, f"{megabytes} MB in {took:.1f} s is above the quota"
        assert longest < took / 2, "the producer has waited for the upload"
        bed.await_tiered("t")
        bed.check("t")


def test_switched_on_for_old_data(work: Path, report: Report) -> None:
    """Aiven's plugin #699 and #521: the upload saturated the disk."""
    switch_on(work, report, 140, 20_000_000)


@pytest.mark.full
def test_switched_on_for_much_old_data(work: Path, report: Report) -> None:
    """The same with a gigabyte."""
    switch_on(work, report, 1000, 50_000_000)


def fetch_fifty(work: Path, report: Report, seconds: int) -> None:
    """Reads all partitions in circles. Every one advances, and the local one is in every timely response."""
    with tiered(work) as bed:
        bed.create("t", {**TIERED, "local.retention.bytes": "1"}, 50)
        bed.create("local", {})
        bed.write("t", 400, 50)
        bed.write("local", 10)
        bed.await_tiered("t", 50)
        bed.restart()
        bed.offset("t", LATEST, 49)
        bed.proxy.delay_s, (node,) = 0.05, bed.nodes
        offsets, circles, memory = dict.fromkeys(range(50), 0), [0] * 50, []
        began, without_local = time.monotonic(), 0
        while time.monotonic() < began + seconds or min(circles) < 8:
            before = time.monotonic()
            answer = bed.fetch_all({"t": offsets, "local": {0: 0}}, node)
            assert time.monotonic() < before + 10 and before < began + seconds + LIMIT_S, f"too slow: {circles}"
            assert not any(part["error_code"] for part in answer.values())
            if not answer["local", 0]["records"]:
                assert time.monotonic() >= before + DISK_TIME_MAX_S, "a quick response lacks the local partition"
                without_local += 1
            for p, offset in offsets.items():
                circle, offsets[p] = divmod(next_offset(answer["t", p]["records"] or b"", offset), 400)
                circles[p] += circle
            memory.append(node.memory_bytes())
        report.figure(f"fifty-partitions-{seconds}-s-without-local", without_local, f"of {len(memory)} responses")
        assert without_local <= max(1, len(memory) // 20)
        growth = max(memory[len(memory) // 2:]) - max(memory[:len(memory) // 2])
        report.figure(f"fifty-partitions-{seconds}-s-memory-growth", growth >> 20, "MiB")
        assert growth < 48 << 20, f"memory has grown by {growth} bytes"


def test_fifty_tiered_partitions_and_a_local_one(work: Path, report: Report) -> None:
    """KAFKA-14915, 19763: one partition of a fetch was served, and then memory leaked."""
    fetch_fifty(work, report, 4)


@pytest.mark.full
def test_fifty_tiered_partitions_for_minutes(work: Path, report: Report) -> None:
    """The same for longer."""
    fetch_fifty(work, report, 180)


def test_read_committed_across_runs(work: Path) -> None:
    """KAFKA-16780, 17801: each fetch searched all later segments for aborts, or missed one."""
    with tiered(work) as bed:
        bed.create("t", {**TIERED, "local.retention.bytes": "1"})
        producer = bed.producer()
        for _run in range(30):
            bed.write("t", 100, producer=producer)
            bed.await_uploaded("t")
        bed.restart()
        bed.await_tiered("t")
        gets = bed.metric("kafka_server_brokertopicmetrics_remotefetchrequests_total")
        until("the first records", lambda: bed.fetch("t", 0)["records"])
        assert bed.metric("kafka_server_brokertopicmetrics_remotefetchrequests_total") - gets < 20, "it searched on"

        # The last stable offset stops at the second transaction, so the marker of the first stays on the disk.
        first, second = (bed.producer(transactional_id=name) for name in ("first", "second"))
        for one in (first, second):
            one.init_transactions(LIMIT_S)
            one.begin_transaction()
            bed.write("t", 500, producer=one, counts=False)
        first.abort_transaction(LIMIT_S)
        until("the first is in the tier", lambda: bed.offset("t", EARLIEST_LOCAL) > 3000)
        bed.await_rounds()
        assert bed.offset("t", LATEST_TIERED) == 3499
        bed.check("t")
        second.abort_transaction(LIMIT_S)
        bed.write("t")
        bed.await_tiered("t")
        for start in (0, 3250, 3750):
            bed.check("t", start)


def test_once_compacted_topic_with_gaps(work: Path) -> None:
    """KAFKA-15388: a fetch in a gap at the end of a segment got nothing, for ever."""
    with tiered(work, "folder") as bed:
        bed.create("t", {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0",
                         "max.compaction.lag.ms": "100"})
        # Each part ends with records that the next one replaces, and has a leader epoch and so a run of its own.
        for part in range(3):
            bed.write("t", 600, keys=[f"{part}-{n}" if n < 400 else "again" for n in range(600)])
            bed.restart()
        bed.write("t", 400, keys=["again", *map(str, range(399))])
        last = bed.books["t", 0][1799].value
        bed.books["t", 0] = [record for record in bed.books["t", 0] if record.offset % 600 < 400]
        until("compaction", lambda: last not in (bed.fetch("t", 1799)["records"] or last))
        bed.alter("t", {**TIERED, "cleanup.policy": "delete", "local.retention.bytes": "1"})
        bed.write("t")
        bed.await_tiered("t")
        for start in (0, 399, 400, 599, 1100, 1799):
            bed.check("t", start)


def shift(bed: Bed, first: int) -> None:
    """Adds `FAR` to the offsets of topic t from `first` on, by way of Kafka's files. No CRC covers them."""
    (node,), kafka = bed.nodes, bed.work / "kafka"
    node.stop()
    words = [word for name, value in node.settings.items() for word in ("--override", f"{name}={value}")]
    subprocess.run([os.environ["OTTLA_BIN"], "export", node.data, "--data-dir", kafka, *words], check=True)
    (segment,) = kafka.glob("t-0/*.log")
    data, at, cut = bytearray(segment.read_bytes()), 0, 0
    while at < len(data):
        base, length = struct.unpack_from(">qi", data, at)
        struct.pack_into(">q", data, at, base + FAR * (base >= first))
        at += 12 + length
        cut = at if base < first else cut
    for other in [*segment.parent.glob("*.snapshot"), *segment.parent.glob("*index")]:
        other.unlink()
    segment.write_bytes(data[:cut])
    segment.with_name(f"{first + FAR:020}.log").write_bytes(data[cut:])
    node.data = bed.work / "shifted"
    subprocess.run([os.environ["OTTLA_BIN"], "import", kafka, "--data-dir", node.data, *words], check=True)
    bed.books["t", 0] = [one._replace(offset=one.offset + FAR * (one.offset >= first)) for one in bed.books["t", 0]]


def test_run_over_two_billion_offsets_is_merged(work: Path) -> None:
    """automq#3339: merging lost the records of a run whose offsets did not fit into 32 bits."""
    with tiered(work, "folder", settings={"ottla.tier.url": ""}) as bed:
        bed.create("t", {"retention.ms": "-1"})
        bed.create("ballast", {})
        bed.write("t", 100)
        bed.write("t", 100)
        bed.write("ballast")
        shift(bed, 100)
        bed.nodes[0].settings.update(bed.store.settings())
        bed.cluster.start()
        settings = {**TIERED, "local.retention.ms": "1"}
        changes = [{"name": name, "config_operation": 0, "value": value} for name, value in settings.items()]
        both = [{"resource_type": 2, "resource_name": topic, "configs": changes} for topic in ("t", "ballast")]
        bed.call("IncrementalAlterConfigs", 0, resources=both, validate_only=False)
        bed.await_tiered("t")
        bed.await_uploaded("ballast")
        before = bed.packs_with("t")
        assert len(before) == 1 and before[0] in bed.packs_with("ballast") and bed.offset("t", EARLIEST) == 0
        bed.delete("ballast")
        bed.await_gone("ballast")
        bed.restart()
        for start in (0, 1 << 31, FAR + 150):
            bed.check("t", start)
        assert bed.offset("t", bed.books["t", 0][100].timestamp) == FAR + 100
