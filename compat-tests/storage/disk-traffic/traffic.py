"""Loads for the tests of disk traffic, and what a node's process and files tell of them."""

import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench import replay, wire
from bench.volume import Volume
from harness.broker import Broker
from harness.gauges import metrics
from harness.operated import OperatedCluster
from harness.waiting import LIMIT_S, until

MIB = 1 << 20
BATCHES = {"record": 1000, "batch": 16384}
SLOW_PARTITIONS = 200
FORMAT_4 = "log directory now uses storage format 4"
# A volume of this size is saturated by a load that a slow machine can produce.
SMALL_VOLUME, SATURATING_MB = Volume(bytes_per_s=62_500_000), 48


@contextmanager
def running(work: Path, settings: dict[str, str], volume: Volume | None = None, nodes: int = 1,
            level: int | None = None) -> Iterator[OperatedCluster]:
    """A cluster whose gigabytes are deleted if the block succeeds. `level`: the finalized `ottla.version`."""
    cluster = OperatedCluster(work, nodes, settings=settings)
    for node in cluster.nodes:
        if level is not None:
            cluster.format(node, "--feature", f"ottla.version={level}")
        if volume:
            volume.attach(node)
    with cluster:
        yield cluster
    for node in cluster.nodes:
        shutil.rmtree(node.data)


def create(node: Broker, topic: str, partitions: int, settings: dict[str, str] | None = None) -> None:
    """A topic with one replica, on node 1."""
    steps = [wire.create_assigned(topic, [[1]] * partitions, settings or {}), wire.topic_ready(topic, partitions)]
    wire.insist(node, steps, LIMIT_S)


def run(node: Broker, topic: str, command: str, options: dict[str, int]) -> dict[str, float]:
    """Runs the driver of the benchmarks to its end, and returns its report."""
    report: dict[str, float] = replay.wait(replay.start(node, topic, command, options), options.get("bytes", 0), 0)
    return report


def produce(node: Broker, topic: str, partitions: int, mb_per_s: int, seconds: int) -> dict[str, float]:
    """Batches of 16 KB at a fixed rate."""
    rate = mb_per_s * 10**6
    options = {"partitions": partitions, "connections": min(partitions, 12), "in-flight": 16, **BATCHES}
    return run(node, topic, "produce", {**options, "rate": rate, "bytes": rate * seconds})


def trickle(node: Broker, topic: str) -> None:
    """One record of 100 bytes to each slow partition."""
    wire.insist(node, [wire.produce(topic, int(time.time() * 1000), range(SLOW_PARTITIONS))], LIMIT_S)


def storage(node: Broker, name: str) -> float:
    return metrics(node)[f"ottla_storage_{name}"]


def settle(node: Broker, quiet_s: float) -> None:
    """Waits until the upkeep has had no work, and has written nothing, for some time."""
    last = (-1.0, 0.0)

    def is_settled() -> bool:
        nonlocal last
        now = metrics(node)
        if now["ottla_storage_upkeep_running"] or now["ottla_arranged_bytes_total"] != last[0]:
            last = (now["ottla_arranged_bytes_total"], time.monotonic())
        return time.monotonic() >= last[1] + quiet_s

    until("the upkeep has settled", is_settled)


def read_calls(node: Broker) -> int:
    """System calls that read from a file, a pipe or a client's socket."""
    lines = Path(f"/proc/{node.pid}/io").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("syscr:"))
