"""The CPU time of producing and fetching, and idle memory, relative to another build of Ottla.

The two builds take turns, in an order that alternates. Each figure is the median of the rounds' ratios.
"""

import dataclasses
import os
import shutil
from argparse import Namespace
from pathlib import Path

from bench import replay, wire
from bench.progress import say
from bench.results import Results
from bench.subject import Contestant, Subject
from bench.table import AtMost, Row
from harness.broker import Target

PARTITIONS, CONNECTIONS = 12, 4
CPU_RATIO_MAX = 1.05
# A fetch is so much cheaper than a produce that one pass would be lost in the resolution of the CPU clock.
FETCH_PASSES = 4


@dataclasses.dataclass(frozen=True)
class Load:
    """Small requests show the cost of the request path, large ones that of the bytes."""

    name: str
    record_bytes: int
    batch_bytes: int
    fetch_bytes: int
    share_of_size: float


LOADS = [Load("16-kB", 1000, 16384, 1 << 20, 1), Load("100-B", 100, 0, 1000, 0.02)]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size, rounds. OTTLA_OLD_BIN is the other build."""
    if not os.environ.get("OTTLA_OLD_BIN"):
        raise RuntimeError("the part `previous` requires OTTLA_OLD_BIN, the binary to compare with")
    target = Target("ottla", str(Path(os.environ["OTTLA_OLD_BIN"]).resolve()))
    other = dataclasses.replace(contestants[0], name="previous", title="Previous build", target=target)
    for number in range(options.rounds):
        order = [contestants[0], other][::-1 if number % 2 else 1]
        figures = {one.name: play(one.subject(work, "previous"), options.size) for one in order}
        say(f"round {number + 1}: {figures}")
        ratios = {name: value / figures["previous"][name] for name, value in figures["ottla"].items()}
        results.note("previous", "ottla", ratios)


def rows(_: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = [Row(f"{verb}-{load.name}", f"CPU to {verb} {load.name} batches", "", 2, AtMost(CPU_RATIO_MAX))
             for load in LOADS for verb in ("produce", "fetch")]
    lines.append(Row("idle-mb", "idle memory", "", 2))
    return [row.under("previous", "ratio to OTTLA_OLD_BIN") for row in lines]


def play(subject: Subject, size: int) -> dict[str, float]:
    """Starts a broker on an empty directory, and measures every load once."""
    topics = [step for load in LOADS for step in wire.topic(load.name, PARTITIONS)]
    with subject.running([wire.broker_ready(), *topics]):
        figures = {"idle-mb": subject.still_memory_mb()}
        for load in LOADS:
            common = {"bytes": int(size * load.share_of_size), "partitions": PARTITIONS, "connections": CONNECTIONS}
            produce = {**common, "record": load.record_bytes, "batch": load.batch_bytes}
            fetch = {**common, "max": load.fetch_bytes, "wait": 20}
            figures[f"produce-{load.name}"] = cpu_s(subject, load.name, ["produce"], produce)
            figures[f"fetch-{load.name}"] = cpu_s(subject, load.name, ["fetch"] * FETCH_PASSES, fetch)
    shutil.rmtree(subject.data)
    return figures


def cpu_s(subject: Subject, topic: str, commands: list[str], options: dict[str, int]) -> float:
    """The broker's CPU time while the driver runs these commands."""
    before = subject.cpu_s()
    for command in commands:
        replay.wait(replay.start(subject, topic, command, options), options["bytes"], 0)
    return float(subject.cpu_s() - before)
