"""Kafka's tier goes by segments. What users steer with their size and age must work without them."""

import time
from pathlib import Path

from bed import EARLIEST, EARLIEST_LOCAL, LARGEST_TIME, LATEST, LATEST_TIERED, TIERED, tiered
from harness.waiting import until

HOUR_MS = 3_600_000
ON = {"remote.storage.enable": "true"}


def test_segments_of_one_batch(work: Path) -> None:
    """As Kafka's own tests of the tier make them: by a tiny index, or by the internal size."""
    with tiered(work, "folder") as bed:
        for topic, tiny in [("indexed", {"segment.index.bytes": "12", "index.interval.bytes": "1"}),
                            ("internal", {"internal.segment.bytes": "1500"})]:
            bed.create(topic, {**ON, **tiny, "local.retention.bytes": "1"})
            producer = bed.producer()
            for _batch in range(4):
                bed.write(topic, 1, producer=producer)
            until(f"all but the last batch of {topic} leave the disk", lambda: bed.offset(topic, EARLIEST_LOCAL) == 3)
            bed.check(topic)


def test_old_data_expires_in_parts(work: Path) -> None:
    """It goes up in one pack, and still leaves by its age and by its size."""
    with tiered(work, "folder") as bed:
        bed.create("t", {"retention.ms": "-1"})
        now_ms = bed.first_ms
        for hours in range(5, -1, -1):
            bed.first_ms = now_ms - hours * HOUR_MS
            bed.write("t", 100)
        bed.alter("t", {**TIERED, "retention.ms": str(6 * HOUR_MS)})
        bed.await_uploaded("t")
        bed.alter("t", {"retention.ms": str(5 * HOUR_MS // 2)})
        until("the first three hours expire", lambda: bed.offset("t", EARLIEST) == 300)
        bed.forget("t", 300)
        bed.check("t")

        bed.create("u", {"segment.bytes": str(1 << 20)})
        bed.write("u", 8000)
        bed.alter("u", TIERED)
        bed.await_tiered("u")
        bed.alter("u", {"retention.bytes": "3000000"})
        assert 3900 < until("the oldest megabytes expire", lambda: bed.offset("u", EARLIEST)) < 5200


def test_timestamps_in_the_future(work: Path) -> None:
    """They keep nothing on the disk."""
    with tiered(work, "folder") as bed:
        bed.create("t", {**ON, "local.retention.ms": "1000"})
        bed.first_ms += HOUR_MS // 2
        bed.write("t", 100)
        until("the records leave the disk", lambda: bed.offset("t", EARLIEST_LOCAL) == 100)
        bed.check("t")


def test_low_quota(work: Path) -> None:
    """A backlog of hours holds up no other partition and no retention, and a raised quota takes effect."""
    quota = "remote.log.manager.copy.max.bytes.per.second"
    with tiered(work, "folder", settings={quota: "20000"}) as bed:
        for topic in ("t", "u"):
            bed.create(topic, {"retention.ms": "-1"})
            bed.write(topic, 10_000)
        began = time.monotonic()
        for topic in ("t", "u"):
            bed.alter(topic, TIERED)
        until("both have begun", lambda: min(bed.offset(topic, LATEST_TIERED) for topic in ("t", "u")) > 0)
        sent = sum(bed.offset(topic, LATEST_TIERED) for topic in ("t", "u")) * 1000
        assert sent < 20_000 * (time.monotonic() - began) + 100_000, f"{sent} bytes are above the quota"
        bed.alter("t", {"retention.bytes": "3000000"})
        until("retention", lambda: bed.offset("t", EARLIEST) > 5000)
        change = {"name": quota, "config_operation": 0, "value": "100000000"}
        bed.call("IncrementalAlterConfigs", 0, validate_only=False,
                 resources=[{"resource_type": 4, "resource_name": "", "configs": [change]}])
        bed.await_tiered("u")
        bed.check("u")


def test_what_needs_no_bucket_and_who_may_read_it(work: Path) -> None:
    """The largest timestamp is local. The debugging consumer is no follower, and gets tiered records."""
    with tiered(work) as bed:
        bed.fill("t")
        wanted = {"partition": 0, "fetch_offset": 0, "log_start_offset": -1, "partition_max_bytes": 100_000}

        def debugged() -> bool:
            answer = bed.call("Fetch", 6, replica_id=-2, max_wait_ms=100, min_bytes=1, max_bytes=1 << 20,
                              isolation_level=0, topics=[{"topic": "t", "partitions": [wanted]}])
            (part,) = answer["responses"][0]["partitions"]
            assert (part["error_code"], part["log_start_offset"]) == (0, 0), part
            return bed.books["t", 0][0].value in (part["records"] or b"")

        until("the debugging consumer has the first record", debugged)
        bed.alter("t", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
        bed.await_rounds()
        bed.write("t", 1)
        bed.proxy.fault = lambda _: "away"
        assert bed.offset("t", LARGEST_TIME) == bed.offset("t", LATEST) - 1
