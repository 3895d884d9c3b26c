"""The CPU time of producing and fetching, and idle memory, relative to another build of Ottla.

Both builds run during a round and take short turns, because the speed of a shared machine changes within seconds. Each
figure is the median of the rounds' ratios.
"""

import dataclasses
import os
import shutil
from argparse import Namespace
from contextlib import ExitStack
from pathlib import Path

from bench import replay, wire
from bench.progress import say
from bench.results import Results
from bench.subject import Contestant, Subject
from bench.table import AtMost, Row
from harness.broker import Target

PARTITIONS, CONNECTIONS = 12, 4
CPU_RATIO_MAX = 1.05
# Each turn produces a part of the bytes, or fetches all of them.
TURNS = 10


@dataclasses.dataclass(frozen=True)
class Load:
    """Small requests show the cost of the request path, large ones that of the bytes."""

    name: str
    record_bytes: int
    batch_bytes: int
    fetch_bytes: int
    share_of_size: float


LOADS = [Load("16-kB", 1000, 16384, 1 << 20, 0.4), Load("100-B", 100, 0, 1000, 0.008)]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size, rounds. OTTLA_OLD_BIN is the other build."""
    if not os.environ.get("OTTLA_OLD_BIN"):
        raise RuntimeError("the part `previous` requires OTTLA_OLD_BIN, the binary to compare with")
    target = Target("ottla", str(Path(os.environ["OTTLA_OLD_BIN"]).resolve()))
    other = dataclasses.replace(contestants[0], name="previous", title="Previous build", target=target)
    for number in range(options.rounds):
        order = [contestants[0], other][::-1 if number % 2 else 1]
        figures = play([one.subject(work, "previous") for one in order], options.size)
        say(f"round {number + 1}: {figures}")
        ratios = {name: value / figures["previous"][name] for name, value in figures["ottla"].items()}
        results.note("previous", "ottla", ratios)


def rows(_: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = [Row(f"{verb}-{load.name}", f"CPU to {verb} {load.name} batches", "", 2, AtMost(CPU_RATIO_MAX))
             for load in LOADS for verb in ("produce", "fetch")]
    lines.append(Row("idle-mb", "idle memory", "", 2))
    return [row.under("previous", "ratio to OTTLA_OLD_BIN") for row in lines]


def play(subjects: list[Subject], size: int) -> dict[str, dict[str, float]]:
    """Starts the brokers on empty directories, and measures every load once. Returns the figures of each by name."""
    topics = [step for load in LOADS for step in wire.topic(load.name, PARTITIONS)]
    with ExitStack() as running:
        for subject in subjects:
            running.enter_context(subject.running([wire.broker_ready(), *topics]))
        figures = {subject.name: {"idle-mb": subject.still_memory_mb()} for subject in subjects}
        for load in LOADS:
            total = int(size * load.share_of_size)
            common = {"partitions": PARTITIONS, "connections": CONNECTIONS}
            produce = {**common, "bytes": total // TURNS, "record": load.record_bytes, "batch": load.batch_bytes}
            fetch = {**common, "bytes": total, "max": load.fetch_bytes, "wait": 20}
            for verb, options in (("produce", produce), ("fetch", fetch)):
                for name, seconds in cpu_s(subjects, load.name, verb, options).items():
                    figures[name][f"{verb}-{load.name}"] = seconds
    for subject in subjects:
        shutil.rmtree(subject.data)
    return figures


def cpu_s(subjects: list[Subject], topic: str, command: str, options: dict[str, int]) -> dict[str, float]:
    """Each broker's CPU time while the driver runs a command `TURNS` times against each, including its idle turns."""
    before = {subject.name: subject.cpu_s() for subject in subjects}
    for turn in range(TURNS):
        for subject in subjects[::-1 if turn % 2 else 1]:
            replay.wait(replay.start(subject, topic, command, options), options["bytes"], 0)
    return {subject.name: float(subject.cpu_s() - before[subject.name]) for subject in subjects}
