"""Reading old records of one of many partitions: what a consumer that comes late gets, and what it costs.

Batches go to all partitions in turn. When the broker has sealed them it is stopped, and started again with nothing of
its files in the page cache. One partition after the other is read to its end, in a random order; each round has
partitions of its own. Those of the warm-up are read again and again, so that a JVM is warm. `busy` reads without the
pause and the restart.
"""

import os
import shutil
import time
from contextlib import ExitStack, suppress
from itertools import groupby
from pathlib import Path

from bench import replay, throttle, wire
from bench.load import GB, LEADERS_LIMIT_S, ROOM, need_room
from bench.progress import say
from bench.settling import settle
from bench.table import COLD_READS
from bench.workloads import Workload
from harness.gauges import io_of

# Of a round's size: what is read belongs to so many rounds, and little would fit into any cache.
SIZES = 4
# Of each of `--warm-ups`.
WARM_UP_S = 2


def measure(contestants, options, work, results):
    """All kinds of reads, with new data directories. `options`: size (bytes each round), rounds, warm_ups."""
    subjects = [contestant.subject(work, "cold") for contestant in contestants]
    fill_and_read(subjects, options, results)
    for subject in subjects:
        shutil.rmtree(subject.data)


def fill_and_read(subjects, options, results):
    """All kinds of reads, with brokers that are stopped. Few partitions come first: each start loads all topics."""
    by_size = sorted(COLD_READS, key=lambda kind: kind.partitions)
    for partitions, kinds in groupby(by_size, lambda kind: kind.partitions):
        kinds = list(kinds)
        size = options.size * (SIZES if kinds[0].readers == 1 else 1)
        need_room(subjects[0].work, ROOM * size * len(subjects))
        fill(subjects, partitions, size)
        for kind in kinds:
            for subject in subjects:
                try:
                    restart_and_read(subject, kind, options, results)
                except throttle.Unavailable as why:
                    results.remarks.append(f"{kind.title}: not measured, the disk cannot be limited: {why}")
                    break


def fill(subjects, partitions, size):
    """Produces to all partitions in turn and waits until the brokers have put everything in its place."""
    load, topic = Workload("cold", "", 1024, partitions), f"cold-{partitions}"
    with ExitStack() as running:
        for subject in subjects:
            running.enter_context(subject.running([wire.broker_ready()]))
            wire.insist(subject, [wire.create_topic(topic, partitions), wire.topic_ready(topic, partitions)],
                        LEADERS_LIMIT_S)
            replay.produce(None, subject, topic, load, size // load.record_bytes)
            say(f"{subject.name}: {size / GB:.1f} GB in {partitions} partitions")
        settle(subjects)


def restart_and_read(subject, kind, options, results):
    """The warm-up and all rounds of one kind of read."""
    with ExitStack() as running:
        running.enter_context(subject.running([wire.broker_ready(),
                                               wire.topic_ready(f"cold-{kind.partitions}", kind.partitions)]))
        warm = time.monotonic() + WARM_UP_S * options.warm_ups
        while time.monotonic() < warm:
            read_part(subject, kind, 0, options.rounds + 1)
        if kind.reads_per_s:
            running.enter_context(throttle.reads_limited(subject.pid, subject.data, kind.reads_per_s))
        forget(subject.data)
        for number in range(1, options.rounds + 1):
            read(subject, kind, (number, options.rounds + 1), results)


def forget(folder):
    """Drops the files of a broker from the page cache."""
    os.sync()
    # Unlike `rglob`, this skips a folder that the broker deletes meanwhile.
    for parent, _, names in os.walk(folder):
        for path in filter(Path.is_file, map(Path(parent).joinpath, names)):
            with suppress(FileNotFoundError), open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def reads_of_disk(folder):
    """Reads that the disk of a folder has finished; `None` if the kernel does not tell."""
    device = os.stat(folder).st_dev
    wanted = [str(os.major(device)), str(os.minor(device))]
    for line in Path("/proc/diskstats").read_text().splitlines():
        fields = line.split()
        if fields[:2] == wanted:
            return int(fields[3])
    return None


def read_part(subject, kind, part: int, parts: int) -> dict:
    """Reads the partitions of one round; returns the driver's report."""
    return replay.wait(replay.start(subject, f"cold-{kind.partitions}", "each", {
        "partitions": kind.partitions, "part": part, "parts": parts, "readers": kind.readers}), 10 * GB, 0)


def read(subject, kind, turn, results):
    """Measures one round."""
    number, rounds = turn
    disk, reads = io_of(subject)["read_bytes"], reads_of_disk(subject.data)
    report, cpu_s = subject.cpu_s_of(lambda: read_part(subject, kind, number, rounds))
    figures = {
        "cpu": cpu_s / (report["bytes"] / GB),
        "mb_per_s": report["mb_per_s"],
        "disk_bytes": (io_of(subject)["read_bytes"] - disk) / report["bytes"],
    }
    if reads is not None:
        figures["disk_reads"] = (reads_of_disk(subject.data) - reads) / (report["bytes"] / 1e6)
    results.note(kind.name, subject.name, figures)
