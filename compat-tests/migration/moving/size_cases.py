"""The mirror copies a topic of another Ottla, and then one of ten times the size. --full has larger ones."""

import json
import os
import shutil
import time
from dataclasses import dataclass
from pathlib import Path

from harness import load
from harness.broker import Broker, Target
from harness.gauges import peak_memory_bytes
from harness.report import Report
from harness.stores import must

RECORD_BYTES = 1000
# CPU time is compared, with a fifth for noise. It includes the polling of every partition while the stop waits.
RATIO_MAX = 12
# Less than the larger topic holds.
MEMORY_BYTES = 256 << 20
SETTINGS = {"ottla.memory.bytes": str(MEMORY_BYTES), "ottla.mirror.stop.quiet.ms": "0"}


@dataclass
class Cost:
    """What the broker with the mirror took, from the order to start until the end of the stop."""

    seconds: float
    cpu_s: float
    memory_bytes: int


def order(broker: Broker, *words: object) -> str:
    """Gives an order to the mirror."""
    return must(os.environ["OTTLA_BIN"], "cluster-mirrors", *words, "--mirror", "old", "--bootstrap-server",
                broker.bootstrap)


def copy(source: Broker, topic: str, partitions: int, size: int) -> Cost:
    """Fills a new topic, and mirrors it into a new broker."""
    load.create_topic(source.bootstrap, topic, partitions)
    records = load.fill(source.bootstrap, topic, partitions, size, RECORD_BYTES)
    file = source.work / "source.properties"
    file.write_text(f"bootstrap.servers={source.bootstrap}\n")
    with Broker(Target.from_env("ottla"), source.work, SETTINGS, name=topic) as target:
        order(target, "--create", "--mirror-config", file)
        began, cpu_s = time.monotonic(), target.cpu_s()
        order(target, "--start", "--topics", topic)
        order(target, "--stop")
        cost = Cost(time.monotonic() - began, target.cpu_s() - cpu_s, peak_memory_bytes(target))
        (copied,) = json.loads(order(target, "--describe", "--json"))["mirrors"][0]["topics"]
        assert [one["stop_offset"] for one in copied["partitions"]] == [records] * partitions
    shutil.rmtree(target.data)
    return cost


def compare(work: Path, report: Report, *sizes: tuple[int, int]) -> None:
    """`sizes` are the partitions and the bytes of the two topics."""
    with Broker(Target.from_env("ottla"), work, name="source") as source:
        small, large = (copy(source, name, *size) for name, size in zip(("small", "large"), sizes, strict=True))
    shutil.rmtree(source.data)
    for name, cost in (("small", small), ("large", large)):
        report.figure(f"{work.name}_time_{name}", round(cost.seconds, 2), "s")
        report.figure(f"{work.name}_peak_memory_{name}", round(cost.memory_bytes / 1e6), "MB")
    report.figure(f"{work.name}_time_ratio", round(large.seconds / small.seconds, 1), "times")
    report.figure(f"{work.name}_cpu_ratio", round(large.cpu_s / small.cpu_s, 1), "times")
    assert large.cpu_s <= RATIO_MAX * small.cpu_s and large.memory_bytes <= MEMORY_BYTES, f"{small}, then {large}"


def test_ten_times_the_data(work: Path, report: Report, is_full: bool) -> None:
    size = 300_000_000 if is_full else 50_000_000
    compare(work, report, (4, size), (4, 10 * size))


def test_ten_times_the_partitions(work: Path, report: Report, is_full: bool) -> None:
    # As in Kafka, one request cannot create a topic with 10,000 partitions.
    count = 990 if is_full else 200
    compare(work, report, *((partitions, partitions * 5 * RECORD_BYTES) for partitions in (count, 10 * count)))
