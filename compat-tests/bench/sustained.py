"""A fixed rate of 16 KB batches for minutes, with retention at work and a consumer at the tail.

The load is open-loop: a latency counts from the time at which its request was due. A warm-up is left out. Disk traffic
is what the kernel counts for the broker processes, which includes the writes that Kafka leaves to the page cache. On
several nodes, each leads one topic, and every topic has a replica on each. With `--sweep`, the warmed-up cluster then
gets one rate after the other, until it cannot keep up.
"""

import math
import os
import shutil
import statistics
import subprocess
import time
from argparse import Namespace
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from bench import cluster, replay, wire
from bench.load import GB, LEADERS_LIMIT_S, need_room
from bench.progress import say
from bench.results import Results
from bench.subject import Contestant
from bench.table import AtLeastKafkas, AtMostKafkas, Row
from bench.volume import Volume
from harness.broker import Broker, bytes_in
from harness.gauges import io_of, metrics, peak_memory_bytes

RECORD_BYTES, BATCH_BYTES, CONNECTIONS = 1000, 16384, 12
# By default Kafka keeps the files of deleted segments for a minute, in which a sweep would fill the disk.
SETTINGS = {**cluster.SETTINGS, "log.retention.check.interval.ms": "5000", "log.initial.task.delay.ms": "5000",
            "log.segment.delete.delay.ms": "1000"}
SAMPLE_S, TELL_SAMPLES = 2, 15
# The load before each kill is of another length, because the start depends on what was not flushed.
KILLS_AFTER_S = (2.0, 2.3, 2.6, 2.9, 3.2)
# The rates of a sweep, as multiples of --rate. It ends when a cluster accepts less than a share of the offered rate.
SWEEP_FACTORS, SATURATED_BELOW = (0.25, 0.5, 1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64), 0.95
STEP_WARM_UP_S, STEP_S = 2, 12
ROWS = [
    Row("mb_per_s", "throughput", "MB/s", 1, AtLeastKafkas(0.99)),
    Row("p50_ms", "median latency", "ms", 1),
    Row("p99_ms", "p99 latency", "ms", 1, AtMostKafkas(1)),
    Row("cpu", "CPU of all nodes per GB", "s", 1, AtMostKafkas(0.5)),
    Row("traffic", "disk traffic per byte and replica", "", 2),
    Row("reads", "reads among that", "", 3),
    Row("consumed", "bytes consumed per byte produced", "", 2),
    Row("memory_mb", "peak resident memory of a node", "MB", 0),
    Row("disk_mb", "peak disk use of a node", "MB", 0),
    Row("index_percent", "index, of the stored bytes", "%", 3),
    Row("restart_s", "start after a kill, to the first accepted produce", "s", 2),
]
STEP_ROWS = [Row("mb_per_s", "throughput", "MB/s"), Row("p50_ms", "median latency", "ms"),
             Row("p99_ms", "p99 latency", "ms"), Row("consumed", "bytes consumed per byte produced", "", 2)]


@dataclass(frozen=True)
class Stream:
    """One topic, with its leader and its share of the load."""

    leader: Broker
    topic: str
    partitions: int
    connections: int
    rate: int


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: nodes, partitions, rate, retention, warm_up, duration, volume, sweep."""
    for size in options.nodes:
        for partitions in options.partitions:
            for contestant in contestants:
                written = math.inf if options.sweep else options.rate * (options.warm_up + options.duration)
                need_room(work, size * min(written, 1.5 * max(options.retention) * len(options.retention)))
                folder = work / "sustained"
                nodes = contestant.cluster(folder, size, {**SETTINGS, **contestant.settings})
                for node in nodes.nodes if options.volume else []:
                    Volume().attach(node)
                say(f"{contestant.title}: {title(size, partitions, options.rate, options)}")
                with nodes:
                    group, streams = f"sustained-{size}-{partitions}", create(nodes.nodes, partitions, options)
                    results.note(group, contestant.name, play(nodes.nodes, streams, options))
                    if options.sweep:
                        sweep(contestant, nodes.nodes, streams, options.rate, results.under(f"{group}."))
                shutil.rmtree(folder)
                os.sync()


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    return [row.under(f"sustained-{size}-{partitions}", title(size, partitions, options.rate, options))
            for size in options.nodes for partitions in options.partitions for row in ROWS]


def sweep_rows(options: Namespace, results: Results) -> list[Row]:
    """The lines for the rates that the sweeps reached."""
    lines = [row.under(f"sustained-{size}-{partitions}.at-{rate}", f"sweep, {title(size, partitions, rate, options)}")
             for size in options.nodes for partitions in options.partitions for rate in sweep_rates(options.rate)
             for row in STEP_ROWS]
    return [row for row in lines if row.measure in results.samples]


def sweep_rates(rate: int) -> list[int]:
    return [int(rate * factor) for factor in SWEEP_FACTORS]


def title(size: int, partitions: int, rate: int, options: Namespace) -> str:
    nodes = "one node" if size == 1 else f"{size} nodes"
    return f"{rate / 1e6:g} MB/s, {partitions} partitions, {nodes}{', volume' if options.volume else ''}"


def create(nodes: Sequence[Broker], partitions: int, options: Namespace) -> list[Stream]:
    """One topic for each node and retention. Together they have the partitions and the rate."""
    count, streams = len(nodes) * len(options.retention), []
    each = max(1, partitions // count)
    for index, leader in enumerate(nodes):
        wire.insist(leader, [wire.broker_ready(len(nodes))], LEADERS_LIMIT_S)
        replicas = [(index + step) % len(nodes) + 1 for step in range(len(nodes))]
        for number, retention in enumerate(options.retention):
            topic, kept = f"sustained-{index}-{number}", retention // len(nodes) // each
            # Kafka deletes whole segments, which must be smaller than the retention.
            settings = {"retention.bytes": str(kept), "segment.bytes": str(min(1 << 30, max(1 << 20, kept // 8)))}
            steps = [wire.create_assigned(topic, [replicas] * each, settings), wire.topic_ready(topic, each)]
            # Kafka names a leader before that accepts requests.
            wire.insist(leader, [*steps, wire.produce(topic, int(time.time() * 1000), range(each))], LEADERS_LIMIT_S)
            streams.append(Stream(leader, topic, each, min(each, max(1, CONNECTIONS // count)), options.rate // count))
    return streams


def play(nodes: Sequence[Broker], streams: list[Stream], options: Namespace) -> dict[str, float]:
    """The warm-up, the measured time, and the kills of a single Ottla."""
    figures = steady(nodes, streams, options.warm_up, options.duration)
    if (records := nodes[0].data / "records").exists():
        figures["index_percent"] = 100 * bytes_in(records / "rows") / bytes_in(records)
        if len(nodes) == 1:
            figures["restart_s"] = statistics.median(restart_s(nodes[0], streams, after) for after in KILLS_AFTER_S)
    return figures


def sweep(contestant: Contestant, nodes: Sequence[Broker], streams: list[Stream], rate: int, results: Results) -> None:
    """Raises the rate until the cluster is saturated. A step is too short to include all deferred CPU and disk work."""
    for offered in sweep_rates(rate):
        try:
            figures = steady(nodes, [replace(one, rate=offered // len(streams)) for one in streams],
                             STEP_WARM_UP_S, STEP_S)
        except RuntimeError as error:
            results.remarks.append(f"{contestant.title} failed at {offered / 1e6:g} MB/s: "
                                   + " ".join(str(error).split()))
            results.add(f"at-{offered}.failed", contestant.name, 1)
            return
        results.note(f"at-{offered}", contestant.name, {row.measure: figures[row.measure] for row in STEP_ROWS})
        if figures["mb_per_s"] * 1e6 < SATURATED_BELOW * offered:
            return


def steady(nodes: Sequence[Broker], streams: list[Stream], warm_up_s: int, duration_s: int) -> dict[str, float]:
    """Produces and consumes at the rates of the streams."""
    with ExitStack() as running:
        tails = [running.enter_context(start_tail(one, warm_up_s + duration_s)) for one in streams]
        for tail in tails:
            running.callback(tail.kill)
        warm_up, _ = load(nodes, streams, warm_up_s)
        before = counters(nodes)
        reports, disk_bytes = load(nodes, streams, duration_s)
        cpu_s, read, written = (now - then for now, then in zip(counters(nodes), before, strict=True))
        consumed = sum(replay.wait(tail, 0, 0)["bytes"] for tail in tails)
    produced = sum(report["bytes"] for report in reports)
    return {
        "mb_per_s": sum(report["mb_per_s"] for report in reports),
        "p50_ms": max(report["p50_ms"] for report in reports),
        "p99_ms": max(report["p99_ms"] for report in reports),
        "cpu": cpu_s / (produced / GB),
        "traffic": (read + written) / produced / len(nodes),
        "reads": read / produced / len(nodes),
        "consumed": consumed / (produced + sum(report["bytes"] for report in warm_up)),
        "memory_mb": max(map(peak_memory_bytes, nodes)) / 1e6,
        "disk_mb": disk_bytes / 1e6,
    }


def start_tail(stream: Stream, seconds: int) -> "subprocess.Popen[bytes]":
    """A consumer of all partitions, which reads a little longer than the load lasts."""
    options = {"partitions": stream.partitions, "seconds": seconds + 3}
    tail: subprocess.Popen[bytes] = replay.start(stream.leader, stream.topic, "tail", options)
    replay.await_ready(tail)
    return tail


def start_writers(running: ExitStack, streams: list[Stream]) -> "list[subprocess.Popen[bytes]]":
    return [running.enter_context(replay.writing(one.leader, one.topic, {
        "partitions": one.partitions, "connections": one.connections, "record": RECORD_BYTES, "batch": BATCH_BYTES,
        "rate": one.rate, "in-flight": 16})) for one in streams]


def load(nodes: Sequence[Broker], streams: list[Stream], seconds: int) -> tuple[list[dict[str, float]], int]:
    """Produces for some time. Returns the report for each topic, and the largest size of a node's data."""
    disk_bytes, end, samples = 0, time.monotonic() + seconds, 0
    with ExitStack() as running:
        writers = start_writers(running, streams)
        while (left := end - time.monotonic()) > 0:
            time.sleep(min(left, SAMPLE_S))
            disk_bytes, samples = max(disk_bytes, *(bytes_in(node.data) for node in nodes)), samples + 1
            if samples % TELL_SAMPLES == 0:
                unsorted = sum(metrics(node).get("ottla_storage_unsorted_bytes", 0) for node in nodes)
                say(f"{left:.0f} s left: at most {disk_bytes / 1e6:.0f} MB on disk, {unsorted / 1e6:.0f} MB unsorted")
        return [replay.wait(writer, 0, 0) for writer in writers], disk_bytes


def restart_s(node: Broker, streams: list[Stream], after_s: float) -> float:
    """Kills the node under load."""
    with ExitStack() as running:
        start_writers(running, streams)
        time.sleep(after_s)
        node.kill()
    began = time.monotonic()
    node.start()
    return float(wire.insist(node, [wire.produce(streams[0].topic, int(time.time() * 1000))], LEADERS_LIMIT_S) - began)


def counters(nodes: Sequence[Broker]) -> tuple[float, float, float]:
    """CPU seconds, bytes read from the disk, and bytes written to it."""
    disks = [io_of(node) for node in nodes]
    return (sum(node.cpu_s() for node in nodes), sum(disk["read_bytes"] for disk in disks),
            sum(disk["write_bytes"] for disk in disks))
