"""The CPU time of producing and fetching, and idle memory, relative to another build of Ottla.

Both builds run during a round and take short turns, because the speed of a shared machine changes within seconds. Each
figure is the median of the rounds' ratios. Producing includes the sealing of the records: one build may do that at
once, and the other half a minute later.
"""

import dataclasses
import os
import shutil
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from bench import replay, wire
from bench.progress import say
from bench.results import Results
from bench.settling import has_upkeep_left
from bench.subject import Contestant, Subject
from bench.table import AtMost, Row
from harness import admin_requests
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


def previous_builds(ours: Contestant) -> list[Contestant]:
    """The build that OTTLA_OLD_BIN names, with the settings of `ours`. Empty if the variable is not set."""
    if not (binary := os.environ.get("OTTLA_OLD_BIN")):
        return []
    target = Target("ottla", str(Path(binary).resolve()))
    return [dataclasses.replace(ours, name="previous", title="Previous build", target=target)]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size, rounds. OTTLA_OLD_BIN is the other build."""
    others = previous_builds(contestants[0])
    if not others:
        raise RuntimeError("the part `previous` requires OTTLA_OLD_BIN, the binary to compare with")
    for number in range(options.rounds):
        order = [contestants[0], *others][::-1 if number % 2 else 1]
        figures = play([one.subject(work, "previous") for one in order], options.size)
        say(f"round {number + 1}: {figures}")
        ratios = {name: value / figures["previous"][name] for name, value in figures["ottla"].items()}
        results.note("previous", "ottla", ratios)


def rows(_: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = [Row(f"{verb}-{load.name}", f"CPU to {verb} {load.name} batches", "", 2, AtMost(CPU_RATIO_MAX))
             for load in LOADS for verb in ("produce", "fetch")]
    lines += [Row(f"burst-{load.name}", f"CPU to produce {load.name} batches, without later sealing", "", 2)
              for load in LOADS]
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
            burst = cpu_s(subjects, partial(take_turns, subjects, load.name, "produce", produce))
            later = {subject.name: sealing_cpu_s(subject) for subject in subjects}
            fetched = cpu_s(subjects, partial(take_turns, subjects, load.name, "fetch", fetch))
            for name, own in figures.items():
                own |= {f"burst-{load.name}": burst[name], f"produce-{load.name}": burst[name] + later[name],
                        f"fetch-{load.name}": fetched[name]}
    for subject in subjects:
        shutil.rmtree(subject.data)
    return figures


def cpu_s(subjects: list[Subject], work: Callable[[], None]) -> dict[str, float]:
    """Each broker's CPU time during `work`."""
    before = {subject.name: subject.cpu_s() for subject in subjects}
    work()
    return {subject.name: float(subject.cpu_s() - before[subject.name]) for subject in subjects}


def take_turns(subjects: list[Subject], topic: str, command: str, options: dict[str, int]) -> None:
    """Runs a command of the driver `TURNS` times against each broker."""
    for turn in range(TURNS):
        for subject in subjects[::-1 if turn % 2 else 1]:
            replay.wait(replay.start(subject, topic, command, options), options["bytes"], 0)


def sealing_cpu_s(subject: Subject) -> float:
    """The CPU time of the sealing that a broker has put off. It is hurried, so that little idle time counts."""
    if not has_upkeep_left(subject):
        return 0
    before = subject.cpu_s()
    admin_requests.alter_cluster(subject.bootstrap, {"ottla.seal.delay.ms": "0"})
    after = subject.quiet_cpu_s()
    admin_requests.alter_cluster(subject.bootstrap, {"ottla.seal.delay.ms": "30000"})
    return float(after - before)
