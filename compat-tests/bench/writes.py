"""Producers: at full speed, and their latency at a fixed rate, on one node and with three replicas.

The brokers take turns in changing order, and the others are idle meanwhile. Every round writes new topics. The CPU time
includes the work that a broker defers until the producers have stopped, but not the kernel's writing of Kafka's dirty
pages. The few megabytes of the smallest case are not sealed. A round starts when no page is dirty.
"""

import dataclasses
import mmap
import os
import shutil
import statistics
import time
from argparse import Namespace
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bench import cluster, replay, tls_writer, wire
from bench.load import GB, LEADERS_LIMIT_S, need_room
from bench.previous import previous_builds
from bench.progress import say
from bench.results import Results
from bench.settling import has_upkeep_left
from bench.subject import Contestant, Subject
from bench.table import AtLeastKafkas, AtMost, AtMostKafkas, Row
from harness.broker import Broker
from harness.stores import Stores

ROUND_S, BATCH_BYTES, RECORD_BYTES, BLOCK_BYTES = 4, 16384, 1024, 4096
# Kafka would keep the files of a deleted topic for a minute, and then delete them during the round of another broker.
SETTINGS = {"log.segment.delete.delay.ms": "100", "log.initial.task.delay.ms": "0"}
# A disk can stall for some seconds after gigabytes were deleted.
RECOVERY_S = 5
# A broker is idle when each node uses at most this share of a core for a window. The wait ends at the limit.
IDLE_SHARE, IDLE_WINDOW_S, IDLE_LIMIT_S = 0.1, 0.7, 120
Report = dict[str, float]


@dataclasses.dataclass(frozen=True)
class Case:
    """One workload. Each node leads a topic with its share of the partitions, the connections and the rate."""

    title: str
    partitions: int
    connections: int
    nodes: int = 1
    rate: int = 0
    """Bytes per second; 0 is as fast as possible."""
    batch_bytes: int = BATCH_BYTES
    has_consumer: bool = False
    is_encrypted: bool = False
    throughput_min: float = 1
    """The goal at full speed, as a multiple of Kafka's throughput."""


CASES = {
    "few": Case("4 connections, 16 partitions", 16, 4, throughput_min=1.15),
    "many": Case("64 connections, 500 partitions", 500, 64),
    "tls": Case("TLS, 4 connections, 16 partitions", 16, 4, is_encrypted=True),
    "paced": Case("16 KB batches at 40 MB/s", 12, 12, rate=40_000_000, has_consumer=True),
    "single": Case("1,000 requests of 1 KB a second", 1, 1, rate=1000 * RECORD_BYTES, batch_bytes=0),
    "replicated": Case("three replicas, 8 connections", 24, 8, nodes=3),
    "replicated-paced": Case("three replicas at 16 MB/s", 12, 12, nodes=3, rate=16_000_000, has_consumer=True),
}


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: writes, rounds, warm_ups. OTTLA_OLD_BIN adds another build."""
    need_room(work, 3 * ROUND_S * GB)
    contestants = [*contestants, *previous_builds(contestants[0])]
    stores = Stores(work / "stores")
    for size in sorted({CASES[name].nodes for name in options.writes}):
        with ExitStack() as running:
            clusters = {one.name: running.enter_context(started(one, size, work, stores)) for one in contestants}
            for name in (name for name in options.writes if CASES[name].nodes == size):
                compare(name, clusters, options, stores, results)
                add_derived(f"writes.{name}", results)


def compare(name: str, clusters: dict[str, Sequence[Broker]], options: Namespace, stores: Stores,
            results: Results) -> None:
    """All rounds of one case. Those at a fixed rate keep their topics, because a deletion would delay the next."""
    case = CASES[name]
    for broker, nodes in clusters.items():
        say(f"writes.{name} {broker}: warming up")
        # The JVMs of a cluster share the cores on which they compile their code.
        seconds = ROUND_S * len(nodes) ** 2
        for number in range(options.warm_ups if nodes[0].target.kind == "kafka" else 1):
            topics = create(case, nodes, f"{name}-warm-up-{number}")
            produce(case, nodes, topics, seconds if nodes[0].target.kind == "kafka" else 1, stores)
            delete(nodes, topics)
        idle_cpu_s(nodes)
    os.sync()
    time.sleep(RECOVERY_S)
    kept = []
    for number in range(options.rounds):
        for broker, nodes in list(clusters.items())[::-1 if number % 2 else 1]:
            topics = create(case, nodes, f"{name}-{number}")
            results.note(f"writes.{name}", broker, play(case, nodes, topics, stores))
            if case.rate:
                kept.append((nodes, topics))
            else:
                delete(nodes, topics)
                idle_cpu_s(nodes)
        if case.rate and case.nodes == 1:
            results.add(f"writes.{name}.floor_ms", "ottla", overwrite_ms(stores.folder / "floor", case))
    for nodes, topics in kept:
        delete(nodes, topics)


def add_derived(group: str, results: Results) -> None:
    """Adds what the goals compare: Ottla's own share of the median latency, and ratios to the previous build."""
    ours = results.median(f"{group}.p50_ms", "ottla")
    theirs = results.median(f"{group}.p50_ms", "kafka")
    floor = results.median(f"{group}.floor_ms", "ottla")
    if ours and theirs and floor:
        results.add(f"{group}.excess_ms", "ottla", ours - theirs - floor)
    for measured in ("mb_per_s", "p99_ms", "cpu"):
        if previous := results.median(f"{group}.{measured}", "previous"):
            factor = results.median(f"{group}.{measured}", "ottla") / previous
            results.add(f"{group}.{measured}_factor", "ottla", factor)


@contextmanager
def started(contestant: Contestant, size: int, work: Path, stores: Stores) -> Iterator[Sequence[Broker]]:
    """The running nodes of one contestant. A single node also has a TLS listener."""
    if size == 1:
        subject = contestant.having(SETTINGS).subject(work, "writes", stores)
        with subject.running([wire.broker_ready()]):
            yield [subject]
        shutil.rmtree(subject.data)
        return
    folder = work / f"writes-{contestant.name}"
    with contestant.cluster(folder, size, {**cluster.SETTINGS, **SETTINGS, **contestant.settings}) as running:
        for node in running.nodes:
            wire.insist(node, [wire.broker_ready(size)], LEADERS_LIMIT_S)
        yield running.nodes
    for node in running.nodes:
        shutil.rmtree(node.data)


def create(case: Case, nodes: Sequence[Broker], prefix: str) -> list[str]:
    """One topic for each node, which leads it."""
    topics = [f"{prefix}-{index}" for index in range(len(nodes))]
    partitions = case.partitions // len(nodes)
    for index, (leader, topic) in enumerate(zip(nodes, topics, strict=True)):
        replicas = [(index + step) % len(nodes) + 1 for step in range(len(nodes))]
        creation = wire.create_assigned(topic, [replicas] * partitions, {})
        # Kafka names a leader before that accepts requests.
        first = wire.produce(topic, int(time.time() * 1000), range(partitions))
        steps = [wire.create_topic(topic, partitions) if len(nodes) == 1 else creation]
        wire.insist(leader, [*steps, wire.topic_ready(topic, partitions), first], LEADERS_LIMIT_S)
    return topics


def delete(nodes: Sequence[Broker], topics: list[str]) -> None:
    wire.insist(nodes[0], [wire.delete_topic(topic) for topic in topics], LEADERS_LIMIT_S)


def play(case: Case, nodes: Sequence[Broker], topics: list[str], stores: Stores) -> Report:
    """One round of one broker."""
    os.sync()
    idle_cpu_s(nodes)
    before = sum(node.cpu_s() for node in nodes)
    reports = produce(case, nodes, topics, ROUND_S, stores)
    figures = {"cpu": (idle_cpu_s(nodes) - before) / (sum(report["bytes"] for report in reports) / GB)}
    if case.rate:
        return figures | {key: max(report[key] for report in reports) for key in ("p50_ms", "p99_ms")}
    return figures | {"mb_per_s": sum(report["mb_per_s"] for report in reports)}


def produce(case: Case, nodes: Sequence[Broker], topics: list[str], seconds: int, stores: Stores) -> list[Report]:
    """Writes to all topics at once. Returns the report of each."""
    if case.is_encrypted:
        assert isinstance(nodes[0], Subject)
        shares = [range(first, case.partitions, case.connections) for first in range(case.connections)]
        return [tls_writer.write(nodes[0].reached_by_tls[1], stores.folder / "ca.pem", topics[0], shares, seconds)]
    shared = {"partitions": case.partitions // len(nodes), "record": RECORD_BYTES, "batch": case.batch_bytes,
              "rate": case.rate // len(nodes), "in-flight": 16 if case.rate else 5}
    with ExitStack() as running:
        consumers = []
        for leader, topic in zip(nodes, topics, strict=True) if case.has_consumer else []:
            reading = {"partitions": shared["partitions"], "seconds": seconds + LEADERS_LIMIT_S}
            consumers.append(running.enter_context(replay.start(leader, topic, "tail", reading)))
            running.callback(consumers[-1].kill)
            replay.await_ready(consumers[-1])
        writers = []
        for index, (leader, topic) in enumerate(zip(nodes, topics, strict=True)):
            connections = len(range(index, case.connections, len(nodes)))
            writers.append(running.enter_context(replay.writing(leader, topic, {**shared, "connections": connections})))
        time.sleep(seconds)
        if any(consumer.poll() is not None for consumer in consumers):
            raise RuntimeError(f"{case.title}: a consumer has failed")
        return [replay.wait(writer, 0, 0) for writer in writers]


def idle_cpu_s(nodes: Sequence[Broker]) -> float:
    """Waits until the nodes have finished what they deferred. Returns their CPU time until then."""
    deadline = time.monotonic() + IDLE_LIMIT_S
    while True:
        before = sum(node.cpu_s() for node in nodes)
        time.sleep(IDLE_WINDOW_S)
        is_quiet = sum(node.cpu_s() for node in nodes) - before <= IDLE_SHARE * IDLE_WINDOW_S * len(nodes)
        if is_quiet and not any(has_upkeep_left(node) for node in nodes if node.target.kind == "ottla"):
            return before
        if time.monotonic() > deadline:
            raise RuntimeError(f"a broker is still busy {IDLE_LIMIT_S} s after its producers have stopped")


def overwrite_ms(path: Path, case: Case) -> float:
    """The median time of a direct overwrite of one request's size and its fdatasync, at the rate of `case`."""
    request_bytes = case.batch_bytes or RECORD_BYTES
    size = max(request_bytes, BLOCK_BYTES)
    times = []
    file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT)
    try:
        with mmap.mmap(-1, 1000 * size) as zeros, mmap.mmap(-1, size) as block:
            os.pwrite(file, zeros, 0)
            os.fsync(file)
            for at in range(0, len(zeros), size):
                began = time.perf_counter()
                os.pwrite(file, block, at)
                os.fdatasync(file)
                times.append(time.perf_counter() - began)
                time.sleep(max(0, request_bytes / case.rate - times[-1]))
    finally:
        os.close(file)
        path.unlink()
    return 1000 * statistics.median(times)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = []
    for name in options.writes:
        case = CASES[name]
        if not case.rate:
            of_case = [Row("mb_per_s", "throughput", "MB/s", 0, AtLeastKafkas(case.throughput_min))]
        elif case.nodes == 1:
            of_case = [Row("p50_ms", "median latency", "ms", 2), Row("p99_ms", "p99 latency", "ms", 2),
                       Row("floor_ms", "a synced overwrite without a broker", "ms", 2),
                       Row("excess_ms", "median beyond Kafka's and that", "ms", 2, AtMost(0.1))]
        else:
            of_case = [Row("p50_ms", "median latency", "ms", 2, AtMostKafkas(2)), Row("p99_ms", "p99 latency", "ms", 2)]
        of_case.append(Row("cpu", "broker CPU per GB", "s", 2, AtMostKafkas(1.3 if case.rate else 0.6)))
        if os.environ.get("OTTLA_OLD_BIN"):
            of_case += [Row(f"{row.measure}_factor", f"{row.title}, as a multiple of the other build's", "", 2)
                        for row in of_case if row.measure in ("mb_per_s", "p99_ms", "cpu")]
        lines += [row.under(f"writes.{name}", case.title) for row in of_case]
    return lines
