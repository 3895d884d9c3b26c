"""Ten times the sizes of the aims, on a node that a producer keeps busy. They need 45 GB of disk."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from test_benchmarks import CONSUMER, PRODUCER, RECORD_BYTES
from bed import EARLIEST_LOCAL, LATEST, LATEST_TIERED, Bed, tiered
from harness import load
from harness.report import Report
from harness.waiting import LIMIT_S, until

CALM = {"remote.log.manager.task.interval.ms": "2000", "log.retention.check.interval.ms": "2000",
        "ottla.tier.restore.point.interval.ms": "30000", "broker.session.timeout.ms": "30000"}
GIGABYTES, TOPICS, PARTITIONS = 20, 100, 1000


@contextmanager
def busy(bed: Bed, report: Report, name: str) -> Iterator[None]:
    """Reports how long the block takes, a producer's p99 meanwhile, and the node's memory at its end."""
    command, began = [sys.executable, "-c", PRODUCER, bed.bootstrap], time.monotonic()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as producer:
        assert producer.stdout
        producer.stdout.readline()
        yield
        report.figure(f"{name}-producer-p99", round(float(producer.communicate("", LIMIT_S)[0])), "ms")
    report.figure(name, round(time.monotonic() - began), "s")
    report.figure(f"{name}-memory", bed.nodes[0].memory_bytes() >> 20, "MiB")


@pytest.mark.full
def test_twenty_gigabytes(work: Path, report: Report) -> None:
    """They pass through a gigabyte of local retention, are read from the start, and lose one key."""
    with tiered(work, "folder", settings=CALM) as bed:
        bed.create("live", {})
        bed.create("t", {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.bytes": str(10**9)})
        bed.write("t", 2, keys=["alice", "bob"])
        with busy(bed, report, "20-GB-write"):
            count = sum(load.fill(bed.bootstrap, "t", 1, 10**9, RECORD_BYTES) for _ in range(GIGABYTES))
            until("most has left the disk", lambda: bed.offset("t", EARLIEST_LOCAL) > count * 0.9)
        with busy(bed, report, "20-GB-read"):
            command = [sys.executable, "-c", CONSUMER, bed.bootstrap, "t", str(count * RECORD_BYTES)]
            subprocess.run(command, check=True, timeout=10 * LIMIT_S)
        with busy(bed, report, "20-GB-erase"):
            subprocess.run([os.environ["OTTLA_BIN"], "erase", "--topic", "t", "--key", "alice", "--timeout", "1200",
                            "--receipt", work / "receipt", "--bootstrap-server", bed.bootstrap], check=True)
        alice, bob = (record.value for record in bed.books["t", 0])
        assert bed.store.folder
        packs = map(Path.read_bytes, bed.store.folder.glob("*/packs/*"))
        found = [(alice in pack, bob in pack) for pack in packs]
        assert [sum(column) for column in zip(*found, strict=True)] == [0, 1]


@pytest.mark.full
def test_hundred_thousand_partitions(work: Path, report: Report) -> None:
    """Each gets two runs. Their number does not show in the PUTs, and they are read after a kill."""
    with tiered(work, settings=CALM) as bed:
        bed.create("live", {})
        topics = [f"t{number}" for number in range(TOPICS)]
        for topic in topics:
            bed.create(topic, {"remote.storage.enable": "true", "local.retention.ms": "1"}, PARTITIONS)
        with busy(bed, report, "100000-partitions-upload"):
            for _ in range(2):
                for topic in topics:
                    # A producer for each topic: librdkafka looks at all its partitions for every request.
                    bed.write(topic, 1, PARTITIONS)
                for topic in topics:
                    last = bed.offset(topic, LATEST, PARTITIONS - 1) - 1
                    until(f"{topic} is uploaded", lambda: bed.offset(topic, LATEST_TIERED, PARTITIONS - 1) == last)
            until("all have left the disk", lambda: bed.offset(topics[-1], EARLIEST_LOCAL, PARTITIONS - 1) == 2)
        packs = sum(method == "PUT" and "/packs/" in path for method, path in bed.proxy.done)
        report.figure("100000-partitions-packs", packs, "PUTs")
        assert packs < 200
        bed.restart()
        with busy(bed, report, "100000-partitions-read-3000"):
            for topic in (topics[0], topics[50], topics[-1]):
                bed.check(topic)
