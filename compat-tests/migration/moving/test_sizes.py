"""The mirror copies topics of another Ottla, and then ten times as much. --full has larger sizes."""

import json
import os
import shutil
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import mean

from harness import load
from harness.broker import Broker, Target
from harness.gauges import peak_memory_bytes
from harness.report import Report
from harness.stores import must

RECORD_BYTES = 1000
SMALL_RECORD_BYTES = 100
# CPU time is compared, with a fifth for noise. It includes the polling of every partition while the stop waits.
RATIO_MAX = 12
# Partitions are kept in sorted maps, and n log n grows 13 times from 2,000 to 20,000.
PARTITIONS_RATIO_MAX = 15
# The small job takes under a second, and one more round of the mirror changes its CPU time by a third.
SMALL_RUNS = 3
# Less than the larger topic holds.
MEMORY_BYTES = 256 << 20


@dataclass
class Job:
    """Equal topics, and the memory limit of the broker that mirrors them."""

    topics: int
    partitions: int
    topic_bytes: int
    record_bytes: int = RECORD_BYTES
    memory_bytes: int = MEMORY_BYTES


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


def copy(source: Broker, name: str, job: Job, times: int) -> Cost:
    """Fills new topics, and mirrors them several times. Returns the mean times and the highest memory use."""
    for number in range(job.topics):
        load.create_topic(source.bootstrap, f"{name}-{number}", job.partitions)
        records = load.fill(source.bootstrap, f"{name}-{number}", job.partitions, job.topic_bytes, job.record_bytes)
    costs = [copy_once(source, name, job, records) for _ in range(times)]
    return Cost(mean(it.seconds for it in costs), mean(it.cpu_s for it in costs), max(it.memory_bytes for it in costs))


def copy_once(source: Broker, name: str, job: Job, records: int) -> Cost:
    """Mirrors the topics into a new broker. Each partition must end after `records`."""
    file = source.work / "source.properties"
    file.write_text(f"bootstrap.servers={source.bootstrap}\n")
    settings = {"ottla.memory.bytes": str(job.memory_bytes), "ottla.mirror.stop.quiet.ms": "0"}
    with Broker(Target.from_env("ottla"), source.work, settings, name=name) as target:
        order(target, "--create", "--mirror-config", file)
        began, cpu_s = time.monotonic(), target.cpu_s()
        order(target, "--start", "--topics", f"{name}-.*")
        order(target, "--stop")
        cost = Cost(time.monotonic() - began, target.cpu_s() - cpu_s, peak_memory_bytes(target))
        copied = json.loads(order(target, "--describe", "--json"))["mirrors"][0]["topics"]
        ends = [[one["stop_offset"] for one in topic["partitions"]] for topic in copied]
        assert ends == [[records] * job.partitions] * job.topics
    shutil.rmtree(target.data)
    return cost


def compare(work: Path, report: Report, small_job: Job, large_job: Job, ratio_max: int = RATIO_MAX) -> None:
    """The larger job may take `ratio_max` times the CPU time, and each must keep to its memory limit."""
    with Broker(Target.from_env("ottla"), work, name="source") as source:
        small, large = copy(source, "small", small_job, SMALL_RUNS), copy(source, "large", large_job, 1)
    shutil.rmtree(source.data)
    for name, cost in (("small", small), ("large", large)):
        report.figure(f"{work.name}_time_{name}", round(cost.seconds, 2), "s")
        report.figure(f"{work.name}_peak_memory_{name}", round(cost.memory_bytes / 1e6), "MB")
    report.figure(f"{work.name}_time_ratio", round(large.seconds / small.seconds, 1), "times")
    report.figure(f"{work.name}_cpu_ratio", round(large.cpu_s / small.cpu_s, 1), "times")
    assert large.cpu_s <= ratio_max * small.cpu_s, f"{small}, then {large}"
    assert small.memory_bytes <= small_job.memory_bytes and large.memory_bytes <= large_job.memory_bytes


def test_ten_times_the_data(work: Path, report: Report, is_full: bool) -> None:
    size = 300_000_000 if is_full else 50_000_000
    compare(work, report, Job(1, 4, size), Job(1, 4, 10 * size))


def test_ten_times_the_partitions(work: Path, report: Report, is_full: bool) -> None:
    """Both jobs are served from memory. If only the larger one waited for the disk, the ratio would measure that."""
    topics, partitions = (2, 1000) if is_full else (1, 200)
    size = partitions * SMALL_RECORD_BYTES
    memory_bytes = 2 * MEMORY_BYTES if is_full else MEMORY_BYTES
    small_job, large_job = (Job(count, partitions, size, SMALL_RECORD_BYTES, memory_bytes)
                            for count in (topics, 10 * topics))
    compare(work, report, small_job, large_job, PARTITIONS_RATIO_MAX)
