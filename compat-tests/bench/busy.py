"""Old records of one of 500 partitions are read from the disk while the producers go on, and what is written meanwhile.

The brokers run one after the other, so that each has the machine to itself. Bytes written are counted when the broker
has settled, so that nothing is left out that it has put off.
"""

import shutil
import subprocess
import time
from argparse import Namespace
from pathlib import Path

from bench import cold, replay, wire
from bench.load import GB, need_room
from bench.progress import say
from bench.results import Results
from bench.settling import settle
from bench.subject import Contestant, Subject
from bench.table import AtLeastKafkas, AtMost, AtMostKafkas, Row
from harness.gauges import io_of, metrics

TOPIC, PARTITIONS, RECORD_BYTES = "busy", 500, 16_000
# What is read was written in the first seconds, half as many as it has to be old.
READ_SHARE = 0.5
# The writes go on for about so much longer, while the broker is read.
LONGER_S = 75
WARM_UP_S, TELL_S = 2, 30
# Kafka reads the last page of every partition again for its next append: that is over before the reads are counted.
APPEND_S = 2
WRITTEN = AtMost(2.3)
ROWS = [
    Row("disk_reads", "reads of the disk per MB", "", 2, AtMostKafkas(1.5)),
    Row("disk_bytes", "bytes from the disk per byte", "", 2),
    Row("mb_per_s", "throughput of reading", "MB/s", 0, AtLeastKafkas(1)),
    Row("cpu", "broker CPU per GB read, with the writes", "s", 2),
    Row("written", "bytes written per byte produced, by the kernel's count", "", 2, WRITTEN),
    Row("metric", "bytes written per byte appended, by the metrics", "", 2, WRITTEN),
    Row("produced_mb_per_s", "throughput of the writes", "MB/s", 1),
    Row("slowest_ms", "slowest produce", "ms", 0),
]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: rates (bytes a second), older_than (seconds), per_request, rounds."""
    for rate in options.rates:
        seconds = options.older_than * (1 + READ_SHARE)
        need_room(work, 2 * rate * (seconds + LONGER_S))
        for contestant in contestants:
            subject = contestant.subject(work, f"busy-{rate}")
            load = {"partitions": PARTITIONS, "record": RECORD_BYTES, "batch": 0, "rate": rate,
                    "per-request": options.per_request}
            with (subject.running([wire.broker_ready(), *wire.topic(TOPIC, PARTITIONS)]),
                  replay.writing(subject, TOPIC, load) as writer):
                end = time.monotonic() + seconds
                while (left := end - time.monotonic()) > 0:
                    say(f"{subject.name}: writing at {rate / 1e6:g} MB/s, {left:.0f} s until the reads")
                    time.sleep(min(left, TELL_S))
                read(subject, rate, options, results)
                results.note(f"busy-{rate}", subject.name, finish(subject, writer))
            shutil.rmtree(subject.data)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    return [row.under(f"busy-{rate}", f"one of {PARTITIONS} partitions, writes at {rate / 1e6:g} MB/s")
            for rate in options.rates for row in ROWS]


def read(subject: Subject, rate: int, options: Namespace, results: Results) -> None:
    """Reads the oldest records of every partition; each round, and the warm-up, has partitions of its own."""
    def read_part(part: int) -> dict[str, float]:
        return replay.wait(replay.start(subject, TOPIC, "each", {
            "partitions": PARTITIONS, "part": part, "parts": options.rounds + 1,
            "bytes": int(rate * options.older_than * READ_SHARE / PARTITIONS)}), 10 * GB, 0)

    warm = time.monotonic() + WARM_UP_S
    while time.monotonic() < warm:
        read_part(0)
    cold.forget(subject.data)
    time.sleep(APPEND_S)
    for part in range(1, options.rounds + 1):
        cpu_s, disk, reads = subject.cpu_s(), io_of(subject)["read_bytes"], cold.reads_of_disk(subject.data)
        report = read_part(part)
        figures = {"mb_per_s": report["mb_per_s"], "cpu": (subject.cpu_s() - cpu_s) / (report["bytes"] / GB),
                   "disk_bytes": (io_of(subject)["read_bytes"] - disk) / report["bytes"]}
        if reads is not None:
            figures["disk_reads"] = (cold.reads_of_disk(subject.data) - reads) / (report["bytes"] / 1e6)
        results.note(f"busy-{rate}", subject.name, figures)
        if figures["disk_bytes"] < 0.9:
            results.remarks.append(f"{subject.contestant.title} at {rate / 1e6:g} MB/s: round {part} was read from a "
                                   "cache, at least in part")


def finish(subject: Subject, writer: "subprocess.Popen[bytes]") -> dict[str, float]:
    """Ends the writes. Returns how they went, and what the broker made of them."""
    report = replay.wait(writer, 0, 0)
    if subject.name == "ottla":
        settle([subject])
    figures = {"written": io_of(subject)["write_bytes"] / report["bytes"], "produced_mb_per_s": report["mb_per_s"],
               "slowest_ms": report["max_ms"]}
    own = metrics(subject)
    if appended := own.get("ottla_storage_appended_bytes_total"):
        figures["metric"] = own["ottla_storage_written_bytes_total"] / appended
    return figures
