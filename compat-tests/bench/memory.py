"""The peak of resident memory while many consumers catch up on 50 partitions, with and without a limit.

Every consumer reads all partitions, with the fetch sizes of the Java client. Each case starts with nothing in the
page cache, and has a process of its own, whose peak the kernel keeps. A broker that takes half of the machine's
memory is killed, and its consumers count as not ended.
"""

import shutil
import time
from argparse import Namespace
from pathlib import Path

from bench import cold, machine, replay, wire
from bench.load import ROOM, need_room
from bench.progress import say
from bench.results import Results
from bench.settling import settle
from bench.subject import Contestant, Subject
from bench.table import AtMost, Below, Row
from harness.gauges import peak_memory_bytes

TOPIC, PARTITIONS, RECORD_BYTES = "behind", 50, 16_000
SETTING = "ottla.memory.bytes"
# Every consumer lags by a whole response at least; few consumers read this many times --size together.
RESPONSE_BYTES, SIZES = 50 << 20, 3
# Of `request.timeout.ms`, after which the Java client gives up a connection.
REQUEST_TIMEOUT_MS = 30_000
LIMIT_S = 900


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size (bytes of the topic), consumers, memory_limit (bytes)."""
    need_room(work, ROOM * options.size)
    for contestant in contestants:
        subject = contestant.subject(work, "memory")
        with subject.running([wire.broker_ready(), *wire.topic(TOPIC, PARTITIONS)]):
            replay.wait(replay.start(subject, TOPIC, "produce", {
                "bytes": options.size, "partitions": PARTITIONS, "record": RECORD_BYTES, "batch": 0,
                "per-request": 10}), options.size, 0)
            settle([subject])
        for limit in (0, options.memory_limit) if subject.name == "ottla" else (0,):
            if subject.name == "ottla":
                subject.settings[SETTING] = str(limit or -1)
                subject.prepare()
            for consumers in options.consumers:
                lag_bytes = max(RESPONSE_BYTES, SIZES * options.size // consumers)
                results.note(f"memory-{limit}.{consumers}", subject.name, catch_up(subject, consumers, lag_bytes))
        shutil.rmtree(subject.data)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = []
    for limit in (0, options.memory_limit):
        of_case = [Row("peak_mb", "peak of resident memory", "MB", 0, Below(limit / 1e6) if limit else None),
                   Row("failed", "a consumer did not end", "", 0, AtMost(0)),
                   Row("slowest_ms", "slowest fetch", "ms", 0, Below(REQUEST_TIMEOUT_MS)),
                   Row("mb_per_s", "throughput", "MB/s", 0)]
        said = f"limit of {limit / 1e6:g} MB" if limit else "no limit"
        lines += [row.under(f"memory-{limit}.{consumers}", f"{consumers} consumers, {said}")
                  for consumers in options.consumers for row in of_case]
    return lines


def catch_up(subject: Subject, consumers: int, lag_bytes: int) -> dict[str, float]:
    """Starts the broker, and lets the consumers read."""
    say(f"{subject.name}: {consumers} consumers read up to {lag_bytes / 1e6:.0f} MB each")
    cold.forget(subject.data)
    most_bytes, peak_bytes = machine.memory_bytes() // 2, 0
    try:
        with subject.running([wire.broker_ready(), wire.topic_ready(TOPIC, PARTITIONS)]):
            driver = replay.start(subject, TOPIC, "lagging", {
                "partitions": PARTITIONS, "connections": consumers, "records": lag_bytes // PARTITIONS // RECORD_BYTES})
            deadline = time.monotonic() + LIMIT_S
            while driver.poll() is None and subject.alive():
                peak_bytes = peak_memory_bytes(subject)
                if peak_bytes > most_bytes or time.monotonic() > deadline:
                    subject.kill()
                time.sleep(0.05)
            report = replay.wait(driver, 0, 0)
            peak_bytes = peak_memory_bytes(subject)
    except RuntimeError as error:
        say(f"{subject.name}: not every consumer has ended: {error}")
        return {"peak_mb": peak_bytes / 1e6, "failed": 1}
    return {"peak_mb": peak_bytes / 1e6, "failed": 0, "slowest_ms": report["max_ms"], "mb_per_s": report["mb_per_s"]}
