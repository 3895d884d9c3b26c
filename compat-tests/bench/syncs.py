"""A slow disk: every sync takes `--sync-delay` longer (`chaos/shim.c`), and syncs that overlap wait side by side.

S is the mean time that the broker's own syncs took during a round, as the shim measures it. The round trip is that of
the smallest request. Kafka does not sync, so only its throughput is measured.
"""

import shutil
import time
from argparse import Namespace
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

from bench import cluster, idle, perf_tools, replay, wire
from bench.load import LEADERS_LIMIT_S, need_room, numbered
from bench.progress import say
from bench.results import Results
from bench.subject import Contestant
from bench.table import AtLeastKafkas, AtMost, Row
from bench.workloads import Workload
from chaos.shims import Shims
from harness.broker import Broker
from harness.cluster import Cluster

PARTITIONS, RECORD_BYTES = (1, 6), 1024
# Of --size, for each partition up to three: one partition is several times as slow as six.
SHARE = 0.2
# Requests a second; 0 is one at a time.
PACES = {0: "one request at a time", 1000: "1,000 requests a second"}
GOALS = {1: Row("times", "mean latency over S", "times", 2, AtMost(1.3)),
         3: Row("times", "mean latency less the round trip, over S", "times", 2, AtMost(1.5))}
ROWS = [Row("sync_ms", "S", "ms", 2), Row("mean_ms", "mean latency", "ms", 2), Row("p99_ms", "latency, 99 %", "ms", 2),
        Row("syncs", "syncs of a node per request", "", 2)]
ROUND_TRIPS = 200


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: sync_delay (microseconds), seconds and size (of a round), rounds, warm_ups, kafka_scripts."""
    ottla, folder = contestants[0], work / "syncs"
    need_room(work, options.size * (options.rounds + options.warm_ups) * len(contestants))
    for size in GOALS:
        settings = {**ottla.settings, **cluster.SETTINGS, "min.insync.replicas": str(min(size, 2))}
        nodes = Cluster(folder, size, settings, ottla.target)
        shims = slowed(nodes.nodes, folder, options)
        with nodes:
            latencies(nodes.nodes, shims, options, results)
        shutil.rmtree(folder)
    throughputs(contestants, options, work, results)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    said = f"syncs {options.sync_delay / 1000:g} ms longer"
    lines = [row.under(f"syncs.{size}-at-{pace}", f"{said}, {'one node' if size == 1 else 'three nodes'}, {how}")
             for size, goal in GOALS.items() for pace, how in PACES.items() for row in [*ROWS, goal]]
    return lines + [Row(f"syncs.java-{count}.mb_per_s", f"{said}, Java producer, partitions: {count}", "MB/s", 0,
                        AtLeastKafkas(1)) for count in PARTITIONS]


def slowed(nodes: Sequence[Broker], folder: Path, options: Namespace) -> Shims:
    """Gives nodes that do not run yet a slow disk."""
    shims = Shims(SimpleNamespace(nodes=nodes), folder)
    for node in nodes:
        shims.slow(node, options.sync_delay / 1e6)
    return shims


def latencies(nodes: Sequence[Broker], shims: Shims, options: Namespace, results: Results) -> None:
    """Records of 1 KiB to one partition that has a replica on every node."""
    for node in nodes:
        wire.insist(node, [wire.broker_ready(len(nodes))], LEADERS_LIMIT_S)
    (leader,) = idle.create(nodes, "single", 1)
    round_trip_ms = round_trip_s(leader) * 1000 if len(nodes) > 1 else 0
    for pace in PACES:
        for _ in range(options.rounds):
            before = shims.syncs()
            report = replay.wait(replay.start(leader, "single", "single", {
                "seconds": options.seconds, "per-second": pace, "batch": 0}), 0, 0)
            count, took_us = (now - then for now, then in zip(shims.syncs(), before))
            figures = {"mean_ms": report["mean_ms"], "p99_ms": report["p99_ms"],
                       "syncs": count / len(nodes) / report["requests"]}
            if count:
                sync_ms = took_us / count / 1000
                figures |= {"sync_ms": sync_ms, "times": (report["mean_ms"] - round_trip_ms) / sync_ms}
            results.note(f"syncs.{len(nodes)}-at-{pace}", "ottla", figures)


def round_trip_s(node: Broker) -> float:
    """The mean time for an answer that takes no work."""
    request = wire.broker_ready().request
    with wire.Connection(node.port) as connection:
        began = time.monotonic()
        for _ in range(ROUND_TRIPS):
            connection.ask(request)
        return (time.monotonic() - began) / ROUND_TRIPS


def throughputs(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """The Java producer with its defaults, as fast as it can."""
    subjects = [contestant.subject(work, "syncs") for contestant in contestants]
    slowed(subjects[:1], work / "syncs", options)
    with ExitStack() as running:
        for subject in subjects:
            running.enter_context(subject.running([wire.broker_ready()]))
        for number, label in numbered(options):
            for count in PARTITIONS:
                records = int(options.size * SHARE * min(count, 3)) // RECORD_BYTES
                # Only a JVM needs warming up.
                for subject in (each for each in subjects if number > 0 or each.name == "kafka"):
                    topic = f"java-{count}-{number}"
                    wire.insist(subject, wire.topic(topic, count), LEADERS_LIMIT_S)
                    run = perf_tools.produce(options.kafka_scripts, subject, topic,
                                             Workload(topic, "", RECORD_BYTES, count), records)
                    rate = records * RECORD_BYTES / 1e6 / run.seconds
                    say(f"{label} {subject.name}: partitions: {count}, {rate:.0f} MB/s")
                    if number > 0:
                        results.add(f"syncs.java-{count}.mb_per_s", subject.name, rate)
    for subject in subjects:
        shutil.rmtree(subject.data)
