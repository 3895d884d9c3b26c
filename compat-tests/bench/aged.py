"""The same figures after a long run with retention: does a broker get slower with age?

Time is compressed: retention is checked every second instead of every five minutes, Kafka's segments are small, and
Ottla seals at once. Two topics are written together and one of them is kept much longer, so that sealed files die in
parts. The loads then run against the same processes, and the cold reads against the same data directories.
"""

import shutil
import time
from argparse import Namespace
from contextlib import ExitStack
from pathlib import Path

from bench import cold, load, partitions, replay, wire
from bench.load import GB, LEADERS_LIMIT_S
from bench.progress import say
from bench.results import Results
from bench.settling import settle
from bench.subject import Contestant, Subject
from bench.table import AGED
from harness.gauges import io_of
from harness.stores import Stores

SETTINGS = {"log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "1000",
            "log.segment.delete.delay.ms": "1000"}
PARTITIONS = 128
RETAINED = {"retention.bytes": str(2 << 20), "segment.bytes": str(2 << 20)}
# The share of the bytes that each topic gets. Both keep as much, so the second keeps it 19 times as long.
TOPICS = {"short-lived": 0.95, "long-lived": 0.05}
BYTES_PER_S = 200_000_000


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """Ages one broker of each kind, then repeats those of `options.parts` that have a single node."""
    results = results.under(AGED)
    load.need_room(work, load.ROOM * options.size * (options.rounds + options.warm_ups) * len(contestants))
    stores = Stores(work / "aged-stores")
    subjects = [each.having(SETTINGS | load.SEAL_AT_ONCE).subject(work, "aged", stores) for each in contestants]
    with ExitStack() as running:
        for subject in subjects:
            running.enter_context(subject.running([wire.broker_ready()]))
        age(subjects, options.age, results)
        for workload in options.workloads if "load" in options.parts else []:
            topics = load.rounds(subjects, workload, options, results)
            for subject in subjects:
                wire.insist(subject, [wire.delete_topic(topic) for topic in topics], LEADERS_LIMIT_S)
            # Space comes back in the background, and the next load must not pay for it.
            settle(subjects)
    if "cold" in options.parts:
        cold.fill_and_read(subjects, options, results)
    if "partitions" in options.parts:
        partitions.create_and_restart(subjects[0], results)
    for subject in subjects:
        shutil.rmtree(subject.data)


def age(subjects: list[Subject], size: int, results: Results) -> None:
    """Has `size` bytes pass through each broker, all at the same time."""
    say(f"long run: {size / GB:g} GB through each broker, at least {size / BYTES_PER_S:.0f} s")
    began, before, writers = time.monotonic(), [subject.cpu_s() for subject in subjects], []
    for subject in subjects:
        for topic, share in TOPICS.items():
            wire.insist(subject, [wire.create_topic(topic, PARTITIONS, settings=RETAINED),
                                  wire.topic_ready(topic, PARTITIONS)], LEADERS_LIMIT_S)
            writers.append(replay.start(subject, topic, "produce", {
                "bytes": int(size * share), "partitions": PARTITIONS, "rate": int(BYTES_PER_S * share),
                "per-request": 8}))
    for writer in writers:
        replay.wait(writer, size, 0)
    say(f"long run: done after {time.monotonic() - began:.0f} s")
    settle(subjects)
    for subject, cpu_s in zip(subjects, before):
        results.add("run_cpu", subject.name, (subject.cpu_s() - cpu_s) / (size / GB))
        results.add("run_written", subject.name, io_of(subject)["write_bytes"] / size)
        results.add("run_disk_mb", subject.name, subject.disk_bytes() / 1e6)
        results.add("run_memory_mb", subject.name, subject.memory_bytes() / 1e6)
