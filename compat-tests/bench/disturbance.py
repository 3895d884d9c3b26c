"""A producer's p99 while the node seals, serves a cold replay and uploads to a tier, beside its usual one. Ottla only.

The producer is open-loop. Each round writes `--size` to a new topic, which is then sealed, read and uploaded. Sealing
is held back until it is measured, so it reads its batches from the disk. The bucket is a folder in memory.
"""

import shutil
import time
from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import replay, wire
from bench.load import LEADERS_LIMIT_S, ROOM, need_room
from bench.results import Results
from bench.settling import has_upkeep_left
from bench.subject import Contestant
from bench.sustained import bytes_in
from bench.table import AtMost, Row
from bench.volume import Volume
from harness import admin_requests
from harness.broker import Broker
from harness.cluster import Cluster

PARTITIONS, USUAL_S, POLL_S, WORK_LIMIT_S = 12, 5, 0.25, 1800
# A virtual machine may stall its disk for some seconds after memory was freed.
PAUSE_S = 5
STEADY = {"record": 1000, "batch": 0, "rate": 500_000, "in-flight": 16}
SETTINGS = {"remote.log.manager.task.interval.ms": "1000"}
WORKS = {"sealing": "sealing", "replay": "a cold replay", "upload": "a tier upload"}
ROWS = [
    Row("usual_p99_ms", "usual p99", "ms", 2),
    Row("p99_ms", "p99 meanwhile", "ms", 2),
    Row("factor", "their ratio", "times", 2, AtMost(2)),
    Row("mb_per_s", "throughput of that work", "MB/s", 0),
]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size, rounds, volume."""
    ottla, folder = contestants[0], work / "disturbance"
    need_room(work, options.rounds * options.size * ROOM)
    with TemporaryDirectory(dir="/dev/shm") as bucket:
        settings = {**SETTINGS, "ottla.tier.url": Path(bucket).as_uri(), **ottla.settings}
        cluster = Cluster(folder, 1, settings, ottla.target)
        if options.volume:
            Volume().attach(cluster.nodes[0])
        with cluster:
            wire.insist(cluster.nodes[0], [wire.broker_ready(), *wire.topic("steady", 1)], LEADERS_LIMIT_S)
            for number in range(options.rounds):
                one_round(cluster.nodes[0], f"stored-{number}", Path(bucket), options.size, results)
    shutil.rmtree(folder)


def rows(_: Namespace) -> list[Row]:
    """The lines of the table."""
    return [row.under(f"disturbance.{name}", f"a producer beside {title}") for name, title in WORKS.items()
            for row in ROWS]


def one_round(node: Broker, topic: str, bucket: Path, size: int, results: Results) -> None:
    def seal() -> None:
        admin_requests.alter_cluster(node.bootstrap, {"ottla.seal.delay.ms": "0"})
        poll(lambda: not has_upkeep_left(node))

    def read() -> None:
        replay.wait(replay.start(node, topic, "fetch", {"partitions": PARTITIONS, "bytes": size}), size, 0)

    def upload() -> None:
        before = bytes_in(bucket)
        admin_requests.alter_topic(node.bootstrap, topic, {"remote.storage.enable": "true", "segment.ms": "1000"})
        poll(lambda: bytes_in(bucket) >= before + size)

    admin_requests.alter_cluster(node.bootstrap, {"ottla.seal.delay.ms": "3600000"})
    wire.insist(node, wire.topic(topic, PARTITIONS), LEADERS_LIMIT_S)
    load = {"partitions": PARTITIONS, "connections": 4, "record": 1000, "batch": 16384, "bytes": size}
    replay.wait(replay.start(node, topic, "produce", load), size, 0)
    time.sleep(PAUSE_S)
    usual = produce_during(node, partial(time.sleep, USUAL_S))
    for name, work in zip(WORKS, (seal, read, upload), strict=True):
        beside = produce_during(node, work)
        figures = {"usual_p99_ms": usual["p99_ms"], "p99_ms": beside["p99_ms"],
                   "factor": beside["p99_ms"] / usual["p99_ms"], "mb_per_s": size / 1e6 / beside["seconds"]}
        results.note(f"disturbance.{name}", "ottla", figures)
        time.sleep(PAUSE_S)


def produce_during(node: Broker, work: Callable[[], None]) -> dict[str, float]:
    with replay.writing(node, "steady", STEADY) as writer:
        work()
        report: dict[str, float] = replay.wait(writer, 0, 0)
    return report


def poll(is_done: Callable[[], bool]) -> None:
    """Asks rarely, because asking disturbs the producer too."""
    deadline = time.monotonic() + WORK_LIMIT_S
    while not is_done():
        if time.monotonic() > deadline:
            raise RuntimeError(f"the node has not finished its work after {WORK_LIMIT_S} s")
        time.sleep(POLL_S)
