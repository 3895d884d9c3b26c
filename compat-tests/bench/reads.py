"""Consumers that catch up: on what was just written, on what no cache holds, and under TLS.

The comparison is symmetric. Every round writes new topics, and the brokers take turns in changing order. Reads start
when the broker is idle and the kernel has written its dirty pages. Either both brokers keep the page cache, or the
files of both are evicted. The other broker is idle meanwhile.
"""

import dataclasses
import os
import shutil
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from bench import cold, replay, tls_reader, wire
from bench.load import GB, LEADERS_LIMIT_S, ROOM, need_room
from bench.previous import previous_builds
from bench.progress import say
from bench.results import Results
from bench.settling import has_upkeep_left
from bench.subject import Contestant, Subject
from bench.table import AtLeastKafkas, AtMostKafkas, Below, Row
from harness.gauges import peak_memory_bytes
from harness.stores import Stores

FEW, MANY = 16, 500
WRITE_RATE = 20_000_000
# A broker is idle when it uses at most this share of a core for a window. Reads start after the limit in any case.
IDLE_SHARE, IDLE_WINDOW_S, IDLE_LIMIT_S = 0.1, 1, 20
CASES = {
    "once": "16 partitions, just written, 4 consumers",
    "four-times": "the same, read four times at once",
    "many": "500 consumers, 5 of 500 partitions each",
    "small": "batches of one 200-byte record, 16 consumers",
    "beside": "cold partitions of 500, one at a time, beside writers at 20 MB/s",
    "cold": "16 partitions, nothing cached, 4 consumers",
    "tls": "TLS, 16 partitions, read twice at once",
}
Report = dict[str, float]


@dataclasses.dataclass
class Turn:
    """One broker's part of one round. Without `results` it is a warm-up."""

    subject: Subject
    topic: str
    results: Results | None
    name: str

    def fill(self, partitions: int, size: int, shape: dict[str, int]) -> None:
        """Creates the topic, writes to it, and waits until the broker is idle."""
        wire.insist(self.subject, wire.topic(self.topic, partitions), LEADERS_LIMIT_S)
        options = {"bytes": size, "partitions": partitions, "connections": 4, **shape}
        replay.wait(replay.start(self.subject, self.topic, "produce", options), size, 0)
        written = time.monotonic()
        while time.monotonic() < written + IDLE_LIMIT_S:
            before = self.subject.cpu_s()
            time.sleep(IDLE_WINDOW_S)
            if self.subject.cpu_s() - before <= IDLE_SHARE * IDLE_WINDOW_S:
                break
        if self.subject.target.kind == "ottla" and has_upkeep_left(self.subject):
            # A stalled disk also leaves the CPU idle.
            say(f"reads {self.name}: sorting is unfinished when reads start, after {time.monotonic() - written:.0f} s")
        os.sync()

    def note(self, case: str, read: Callable[[], Report], writing_cpu_s_per_s: float = 0) -> None:
        """The CPU time is that of the whole broker. Beside writers, it is also estimated without their share."""
        before = self.subject.cpu_s()
        report = read()
        cpu_s = self.subject.cpu_s() - before
        if self.results:
            figures = {"mb_per_s": report["mb_per_s"], "cpu": cpu_s / (report["bytes"] / GB)}
            if writing_cpu_s_per_s:
                figures["reading_cpu"] = (cpu_s - writing_cpu_s_per_s * report["seconds"]) / (report["bytes"] / GB)
            self.results.note(f"reads.{case}", self.name, figures)

    def catch_up(self, case: str, partitions: int, consumers: int, width: int) -> None:
        options = {"partitions": partitions, "connections": consumers, "width": width}
        self.note(case, lambda: replay.wait(replay.start(self.subject, self.topic, "lagging", options), 10 * GB, 0))


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size (half of a topic), rounds, reads, memory_limit. OTTLA_OLD_BIN adds another build."""
    need_room(work, ROOM * 2 * options.size * (len(contestants) + 1))
    contestants = [*contestants, *previous_builds(contestants[0])]
    stores = Stores(work / "stores")
    for name, play in LOADS.items():
        if name not in options.reads:
            continue
        chosen = contestants
        if name == "many":
            limited = contestants[0].having({"ottla.memory.bytes": str(options.memory_limit)})
            chosen = [*contestants, dataclasses.replace(limited, name="limited")]
        subjects = [contestant.subject(work, f"reads-{name}", stores) for contestant in chosen]
        with ExitStack() as running:
            for subject in subjects:
                running.enter_context(subject.running([wire.broker_ready()]))
            for number in range(options.rounds + 1):
                for subject in subjects[::-1 if number % 2 else 1]:
                    turn = Turn(subject, f"{name}-{number}", results if number else None, subject.name)
                    play(turn, options.size, stores)
                    wire.insist(subject, [wire.delete_topic(turn.topic)], LEADERS_LIMIT_S)
                    subject.quiet_cpu_s()
            for subject in subjects if name == "many" else []:
                results.add("reads.many.peak_mb", subject.name, peak_memory_bytes(subject) / 1e6)
        for subject in subjects:
            shutil.rmtree(subject.data)
    for measured in ("mb_per_s", "peak_mb"):
        for value in results.of(f"reads.many.{measured}", "limited"):
            results.add(f"reads.limited.{measured}", "ottla", value)


def few_partitions(turn: Turn, size: int, _: Stores) -> None:
    turn.fill(FEW, 2 * size, {})
    turn.catch_up("once", FEW, 4, 4)
    turn.catch_up("four-times", FEW, 16, 4)
    cold.forget(turn.subject.data)
    turn.catch_up("cold", FEW, 4, 4)


def many_partitions(turn: Turn, size: int, _: Stores) -> None:
    turn.fill(MANY, 2 * size, {})
    turn.catch_up("many", MANY, MANY, 5)
    if turn.name == "limited":
        return
    subject, written = turn.subject, f"{turn.topic}-written"
    wire.insist(subject, wire.topic(written, MANY), LEADERS_LIMIT_S)
    cold.forget(subject.data)
    with replay.writing(subject, written, {"partitions": MANY, "connections": 4, "rate": WRITE_RATE}):
        time.sleep(1)
        before = subject.cpu_s()
        time.sleep(2)
        writing_cpu_s_per_s = (subject.cpu_s() - before) / 2
        each = {"partitions": MANY}
        turn.note("beside", lambda: replay.wait(replay.start(subject, turn.topic, "each", each), 10 * GB, 0),
                  writing_cpu_s_per_s)
    wire.insist(subject, [wire.delete_topic(written)], LEADERS_LIMIT_S)


def small_batches(turn: Turn, size: int, _: Stores) -> None:
    turn.fill(FEW, size // 4, {"record": 200, "batch": 0, "connections": 1, "per-request": FEW, "in-flight": 16})
    turn.catch_up("small", FEW, FEW, 1)


def under_tls(turn: Turn, size: int, stores: Stores) -> None:
    turn.fill(FEW, size, {})
    address, shares = turn.subject.reached_by_tls[1], [list(range(FEW))] * 2
    turn.note("tls", lambda: tls_reader.read(address, stores.folder / "ca.pem", turn.topic, shares))


LOADS = {"few": few_partitions, "many": many_partitions, "small": small_batches, "tls": under_tls}


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = []
    for case, title in CASES.items():
        rate_goal = AtLeastKafkas(0.9 if case == "cold" else 1)
        of_case = [Row("mb_per_s", "throughput", "MB/s", 0, rate_goal),
                   Row("cpu", "broker CPU per GB", "s", 3, None if case == "cold" else AtMostKafkas(1))]
        if case == "beside":
            of_case.append(Row("reading_cpu", "the same without the writers' estimated share", "s", 3))
        lines += [row.under(f"reads.{case}", title) for row in of_case]
    limited = [Row("mb_per_s", "throughput", "MB/s", 0),
               Row("peak_mb", "peak of resident memory", "MB", 0, Below(options.memory_limit / 1e6))]
    said = f"500 consumers, limit of {options.memory_limit / 1e6:g} MB"
    return [*lines, Row("reads.many.peak_mb", "500 consumers: peak of resident memory", "MB", 0),
            *(row.under("reads.limited", said) for row in limited)]
