"""What a deletion and a start cost beside more and more stored batches. Only Ottla is measured, against itself.

One data directory is filled in steps, so that nothing is written twice. The topic that is deleted is written together
with as many of the last batches that stay: at every step it shares its files in the same way.
"""

import shutil
import time
from argparse import Namespace
from pathlib import Path

from bench import aged, replay, wire
from bench.load import GB, LEADERS_LIMIT_S, need_room
from bench.progress import say
from bench.results import Results
from bench.settling import settle
from bench.subject import Contestant, Subject
from bench.table import AtMost, Row
from harness.gauges import io_of, metrics, open_files

STORED, DELETED, PARTITIONS = "stored", "deleted", 200
FOR_EVER = {"retention.ms": "-1"}
# Of a batch with one record: what is not its value.
OVERHEAD_BYTES = 70
# Bytes between two lines of progress; bytes on the disk for each byte, while the last ones are in two stages.
SLICE_BYTES, ROOM = 2_000_000_000, 1.5
# Starts after which memory and files are read, which takes seconds.
READINGS = 3
FLAT = AtMost(1.5)
DELETION_ROWS = [
    Row("cpu_s", "CPU", "s", 2, FLAT),
    Row("rows_read", "rows read", "", 0, FLAT),
    Row("written_mb", "written, by the kernel's count", "MB", 0, FLAT),
    Row("metric_mb", "written, by the metric", "MB", 0),
    Row("freed_mb", "space that came back", "MB", 0),
]
RESTART_ROWS = [
    Row("start_ms", "start to first accepted produce", "ms", 1, FLAT),
    Row("memory_mb", "resident memory after a start", "MB", 1, FLAT),
    Row("files", "open files after a start", "", 0, FLAT),
    Row("files_read", "open files after one partition was read whole", "", 0),
    Row("disk_gb", "on disk", "GB", 2),
]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: batch (bytes), delete_at and restart_at (batches), deleted (bytes), starts."""
    steps = sorted({*options.delete_at, *options.restart_at})
    need_room(work, ROOM * max(steps, default=0) * options.batch + 2 * options.deleted)
    node = Node(contestants[0].having(aged.SETTINGS).subject(work, "upkeep"), options, results)
    for step in steps:
        with node.subject.running([wire.broker_ready(), *wire.topic(STORED, PARTITIONS, FOR_EVER)]):
            node.fill(step)
            if step in options.delete_at:
                node.delete(step)
        if step in options.restart_at:
            node.restart(step)
    for kind, some, of_step in (("delete", options.delete_at, DELETION_ROWS),
                                ("restart", options.restart_at, RESTART_ROWS)):
        for row in of_step if len(some) > 1 else []:
            results.add_factor(*(f"upkeep.{kind}-{step}.{row.measure}" for step in ("factor", max(some), min(some))))
    shutil.rmtree(node.subject.data)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table: each figure at each step, then the largest step over the smallest."""
    lines = []
    for kind, steps, of_step, said in (
            ("delete", options.delete_at, DELETION_ROWS, f"{options.deleted / 1e6:g} MB deleted beside"),
            ("restart", options.restart_at, RESTART_ROWS, "restart with")):
        for row in of_step:
            lines += [Row(f"upkeep.{kind}-{step}.{row.measure}",
                          f"{said} {step:,} batches of {options.batch:,} bytes: {row.title}", row.unit, row.digits)
                      for step in sorted(steps)]
            if row.goal and len(steps) > 1:
                lines.append(Row(f"upkeep.{kind}-factor.{row.measure}",
                                 f"{row.title}, {max(steps):,} over {min(steps):,}", "times", 2, row.goal))
    return lines


class Node:
    """The broker, and how many batches it holds."""

    def __init__(self, subject: Subject, options: Namespace, results: Results) -> None:
        self.subject, self.options, self.results = subject, options, results
        self.batches = 0

    def fill(self, step: int) -> None:
        """Up to `step` batches, and the topic to delete if this step has a deletion."""
        doomed = self.options.deleted // self.options.batch if step in self.options.delete_at else 0
        while self.batches < step - doomed:
            self._produce({STORED: min(SLICE_BYTES // self.options.batch, step - doomed - self.batches)})
        if doomed:
            wire.insist(self.subject, wire.topic(DELETED, PARTITIONS, FOR_EVER), LEADERS_LIMIT_S)
            self._produce({STORED: step - self.batches, DELETED: doomed})
        settle([self.subject])

    def _produce(self, batches: dict[str, int]) -> None:
        began, record = time.monotonic(), self.options.batch - OVERHEAD_BYTES
        writers = [replay.start(self.subject, topic, "produce", {
            "bytes": count * record, "partitions": PARTITIONS, "record": record, "batch": 0, "in-flight": 16,
            "per-request": PARTITIONS if record < 2000 else 10}) for topic, count in batches.items()]
        for writer in writers:
            replay.wait(writer, sum(batches.values()) * self.options.batch, 0)
        self.batches += batches[STORED]
        say(f"{self.batches:,} batches stored, {sum(batches.values()) / (time.monotonic() - began):,.0f} a second")

    def delete(self, step: int) -> None:
        """Deletes the topic, and counts until the broker has settled."""
        before = self._counts()
        wire.insist(self.subject, [wire.delete_topic(DELETED)], LEADERS_LIMIT_S)
        settle([self.subject])
        figures = {name: count - before[name] for name, count in self._counts().items()}
        self._note(f"delete-{step}", figures)
        if figures["freed_mb"] * 1e6 < self.options.deleted / 2:
            self.results.remarks.append(f"Beside {step:,} batches less than half of the deleted bytes came back: "
                                        "the cost of the rest is not in the figures")

    def _counts(self) -> dict[str, float]:
        own = metrics(self.subject)
        counts = {"cpu_s": self.subject.cpu_s(), "written_mb": io_of(self.subject)["write_bytes"] / 1e6,
                  "freed_mb": -self.subject.disk_bytes() / 1e6}
        for name, metric, unit in (("rows_read", "ottla_storage_upkeep_rows_read_total", 1),
                                   ("metric_mb", "ottla_storage_written_bytes_total", 1e6)):
            if metric in own:
                counts[name] = own[metric] / unit
        return counts

    def restart(self, step: int) -> None:
        """Starts the stopped broker again and again; the first start is not counted."""
        subject, accept = self.subject, wire.produce(STORED, int(time.time() * 1000))
        with subject.running([accept]):
            replay.wait(replay.start(subject, STORED, "each", {"partitions": PARTITIONS, "parts": PARTITIONS}), GB, 0)
            self._note(f"restart-{step}", {"files_read": open_files(subject), "disk_gb": subject.disk_bytes() / GB})
        for number in range(self.options.starts):
            with subject.running([accept]) as took_ms:
                figures = {"start_ms": took_ms}
                if number < READINGS:
                    figures |= {"memory_mb": subject.still_memory_mb(), "files": open_files(subject)}
            self._note(f"restart-{step}", figures)

    def _note(self, what: str, figures: dict[str, float]) -> None:
        self.results.note(f"upkeep.{what}", self.subject.name, figures)
