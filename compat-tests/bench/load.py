"""What it costs a broker to take a gigabyte in and to give it out again.

Both brokers run all the while, so that both stay warm, but only one works at a time; who goes first alternates. Every
round has its own topic, and old ones stay, as they would. The first rounds are warm-ups: measured, kept apart
and not counted. CPU time is read when a broker is quiet, so that work it put off is charged to whom it belongs.
Ottla seals without its usual delay: sealing then runs beside the load, as on a node whose producers never pause.
"""

import os
import shutil
from contextlib import ExitStack
from pathlib import Path

from bench import machine, replay, wire
from bench.progress import say
from bench.results import Results
from bench.subject import Subject
from bench.workloads import Workload
from harness.stores import Stores

GB = 1e9
LEADERS_LIMIT_S = 60
# Space for each byte produced, while compaction holds old and new files.
ROOM = 2.5
SEAL_AT_ONCE = {"ottla.seal.delay.ms": "0"}


def measure(contestants, options, work, results):
    """All workloads. `options`: workloads, size (bytes each round), rounds, warm_ups, kafka_scripts."""
    for workload in options.workloads:
        need_room(work, ROOM * options.size * workload.share * (options.rounds + options.warm_ups) * len(contestants))
        stores = Stores(Path(work) / "stores") if workload.tls else None
        with ExitStack() as running:
            subjects = []
            for contestant in contestants:
                subject = contestant.having(SEAL_AT_ONCE).subject(work, f"load-{workload.name}", stores)
                running.enter_context(subject.running([wire.broker_ready()]))
                subjects.append(subject)
            rounds(subjects, workload, options, results)
            results.remarks += [remark for subject in subjects for remark in subject.remarks]
        for subject in subjects:
            shutil.rmtree(subject.data)


def need_room(work, size_bytes):
    """Refuses to begin what would fill the disk."""
    free = shutil.disk_usage(work).free
    if free < size_bytes:
        raise RuntimeError(f"{size_bytes / GB:.0f} GB are needed in {work}, {free / GB:.0f} GB are free: "
                           "choose another --work, a smaller --size or fewer --rounds")


def numbered(options) -> list[tuple[int, str]]:
    """Number and name of each round. Those that count begin with 1, warm-ups have lower numbers."""
    return [(number, f"round {number}/{options.rounds}" if number > 0 else "warm-up")
            for number in range(1 - options.warm_ups, options.rounds + 1)]


def rounds(subjects, workload, options, results):
    """The warm-ups, then the rounds that count, then what is left on the disk. Returns the topics."""
    records = -(-int(options.size * workload.share) // workload.record_bytes)
    say(f"workload {workload.name}: {workload.what}; {records} records a round")
    empty = {subject.name: subject.disk_bytes() for subject in subjects}
    topics = []
    for number, label in numbered(options):
        topics.append(f"{workload.name}-{len(topics)}")
        for subject in subjects if number % 2 == 0 else reversed(subjects):
            turn = Turn(subject, workload, records, options.kafka_scripts, results)
            turn.take(topics[-1], label, counts=number > 0, is_first=len(topics) == 1)
        if workload.floor and number > 0:
            measure_floor(subjects[0], workload, records, results)
        if workload.ceiling and number > 0:
            measure_ceilings(subjects[0], workload, records, results)
    for subject in subjects:
        produced = records * workload.record_bytes * len(topics)
        note = f"{workload.name}.disk_per_byte"
        if not results.prefix:  # an aged broker may still be freeing the topics of the load before
            results.add(note, subject.name, (subject.disk_bytes() - empty[subject.name]) / produced)
        results.add(f"{workload.name}.end_mb", subject.name, subject.memory_bytes() / 1e6)
    return topics


def measure_floor(subject: Subject, workload: Workload, records: int, results: Results) -> None:
    """One round of the minimal program that writes and syncs at the rate of the workload."""
    os.sync()
    stolen = machine.stolen_s()
    run = replay.floor(subject, workload, records)
    figures = {**run.latencies_ms, "stolen": machine.stolen_percent(stolen, run.seconds)}
    say(f"minimal program: {figures}")
    for name, value in figures.items():
        results.add(f"{workload.name}.floor_{name}", "ottla", value)


def measure_ceilings(subject: Subject, workload: Workload, records: int, results: Results) -> None:
    """One round of the minimal server, with and without a disk."""
    for name, syncs in (("ceiling", True), ("answering", False)):
        os.sync()
        rate = records * workload.record_bytes / 1e6 / replay.ceiling(subject, workload, records, syncs).seconds
        say(f"minimal server that {'syncs' if syncs else 'only answers'}: {rate:.0f} MB/s")
        results.add(f"{workload.name}.{name}_mb_per_s", "ottla", rate)


class Turn:
    """One broker's turn in one round."""

    def __init__(self, subject, workload, records, scripts, results):
        self.subject, self.workload, self.records, self.results = subject, workload, records, results
        self.scripts = scripts
        self.gb = records * workload.record_bytes / GB
        self.prefix = workload.name

    def take(self, topic, label, counts, is_first):
        """Produces, then consumes."""
        subject, workload = self.subject, self.workload
        if not counts:
            self.prefix = f"{workload.name}.warm-up"
        os.sync()  # what the other broker left for the kernel to write must not slow this one down
        wire.insist(subject, [wire.create_topic(topic, workload.partitions),
                              wire.topic_ready(topic, workload.partitions)], LEADERS_LIMIT_S)
        if workload.rate:
            # The first requests open files and warm code; at a fixed rate they would be the slowest thousandth.
            workload.driver.produce(self.scripts, subject, topic, workload, max(1, self.records // 20))
        self._phase("produce", label, topic, workload.driver.produce)
        if is_first:
            memory_mb = subject.still_memory_mb()
            self.results.add(f"{workload.name}.loaded_mb", subject.name, memory_mb)
            say(f"{label} {subject.name}: {memory_mb:.1f} MB resident after {self.gb:.2f} GB")
        if workload.driver.consume:
            self._phase("consume", label, topic, workload.driver.consume)

    def _phase(self, verb, label, topic, drive):
        subject, stolen = self.subject, machine.stolen_s()
        run, cpu_s = subject.cpu_s_of(lambda: drive(self.scripts, subject, topic, self.workload, self.records))
        cpu = cpu_s / self.gb
        rate = self.gb * 1000 / run.seconds
        figures = {"cpu": cpu, "mb_per_s": rate, "wall": run.seconds / self.gb, **run.latencies_ms}
        if self.workload.floor and run.latencies_ms:
            figures["stolen"] = machine.stolen_percent(stolen, run.seconds)
        for name, value in figures.items():
            self.results.add(f"{self.prefix}.{verb}_{name}", subject.name, value)
        say(f"{label} {subject.name}: {verb} {cpu:.3f} CPU s/GB, {rate:.0f} MB/s {run.latencies_ms or ''}")
