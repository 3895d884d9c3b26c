"""The mirror beside MirrorMaker 2: both copy one topic of the same Kafka, each into an Ottla of its own.

Both run all the while, so that no start is counted, and are held while the topic gets the records of a round: the
mirror by `--pause`, MirrorMaker by SIGSTOP. Then one after the other catches up. The mirror's CPU time is that of its
whole broker, which also stores and seals; so MirrorMaker's is shown with that of its target, and alone. MirrorMaker
stands in Kafka's column. It has a task for each processor, and large batches, so that it waits for few syncs.
"""

import os
import shutil
import signal
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bench import mirroring, replay, wire
from bench.load import GB, LEADERS_LIMIT_S, ROOM, SEAL_AT_ONCE, need_room, numbered
from bench.progress import say
from bench.results import Results
from bench.subject import Contestant, Subject
from bench.table import AtLeastKafkas, AtMostKafkas, Row
from bench.workloads import Workload
from harness import toolchain
from harness.broker import cpu_s
from suites import CONNECT

COMPAT = Path(__file__).resolve().parent.parent
TOPIC, PARTITIONS = "copied", 16
RECORDS = Workload(TOPIC, "", 1024, PARTITIONS)
# What connect-mirror-maker.sh gives the JVM.
JVM = ["-server", "-Xms256m", "-Xmx2g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]
OWN_TOPICS = ("checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage",
              "config.storage")
# Longer than MirrorMaker is held.
PATIENCE_MS = 240_000
ROWS = [
    Row("mb_per_s", "throughput", "MB/s", 0, AtLeastKafkas(3)),
    Row("cpu", "CPU of copier and target per GB", "s", 2, AtMostKafkas(0.1)),
    Row("copier_cpu", "CPU of MirrorMaker alone per GB", "s", 2),
    Row("source_cpu", "CPU of the source per GB", "s", 2),
]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size (bytes each round), rounds, warm_ups."""
    (ottla, kafka), folder = mirroring.both(contestants), work / "mirror"
    need_room(work, (1 + 2 * ROOM) * options.size * (options.rounds + options.warm_ups))
    source = kafka.subject(folder, "source")
    ours, theirs = (ottla.having(SEAL_AT_ONCE).subject(folder, name) for name in ("mirror", "mirror-maker"))
    records = -(-options.size // RECORDS.record_bytes)
    with ExitStack() as running:
        for subject in (source, ours, theirs):
            running.enter_context(subject.running([wire.broker_ready()]))
        first = wire.produce(TOPIC, int(time.time() * 1000), range(PARTITIONS))
        wire.insist(source, [*wire.topic(TOPIC, PARTITIONS), first], LEADERS_LIMIT_S)
        mirroring.start(ours, source)
        maker = running.enter_context(mirror_maker(source, theirs))
        for target in (ours, theirs):
            mirroring.await_copy(target, source, {TOPIC: PARTITIONS})
        mirroring.order(ours, "--pause")
        maker.send_signal(signal.SIGSTOP)
        for number, label in numbered(options):
            say(f"mirror: {label}")
            before = sum(mirroring.ends(source, {TOPIC: PARTITIONS}).values())
            replay.produce(None, source, TOPIC, RECORDS, records)
            gb = (sum(mirroring.ends(source, {TOPIC: PARTITIONS}).values()) - before) * RECORDS.record_bytes / GB
            group = "mirror" if number > 0 else "mirror.warm-up"
            results.note(group, "ottla", catch_up(source, ours, gb, lambda: mirroring.order(ours, "--resume"),
                                                  lambda: mirroring.order(ours, "--pause")))
            maker_cpu_s = cpu_s(maker.pid)
            figures = catch_up(source, theirs, gb, lambda: maker.send_signal(signal.SIGCONT),
                               lambda: maker.send_signal(signal.SIGSTOP))
            copier_cpu = (cpu_s(maker.pid) - maker_cpu_s) / gb
            results.note(group, "kafka", {**figures, "cpu": figures["cpu"] + copier_cpu, "copier_cpu": copier_cpu})
    results.remarks += [f"mirror: Kafka's column is MirrorMaker {CONNECT}", *source.remarks, *ours.remarks,
                        *theirs.remarks]
    shutil.rmtree(folder)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    return [row.under("mirror", f"copy of {options.size / 1e6:g} MB, beside MirrorMaker 2") for row in ROWS]


def catch_up(source: Subject, target: Subject, gb: float, release: Callable[[], None],
             hold: Callable[[], None]) -> dict[str, float]:
    """One copier's turn. `cpu` is that of its target."""
    def copy() -> tuple[float, float]:
        began, source_cpu_s = time.monotonic(), source.cpu_s()
        release()
        mirroring.await_copy(target, source, {TOPIC: PARTITIONS})
        took = time.monotonic() - began, source.cpu_s() - source_cpu_s
        hold()
        return took

    os.sync()
    (seconds, source_cpu_s), target_cpu_s = target.cpu_s_of(copy)
    return {"mb_per_s": gb * 1000 / seconds, "cpu": target_cpu_s / gb, "source_cpu": source_cpu_s / gb}


@contextmanager
def mirror_maker(source: Subject, target: Subject) -> Iterator["subprocess.Popen[bytes]"]:
    """MirrorMaker 2 as a process of its own, which copies at least once and keeps the name of the topic."""
    settings = {
        "clusters": "old, new",
        "old.bootstrap.servers": source.bootstrap,
        "new.bootstrap.servers": target.bootstrap,
        "old->new.enabled": "true",
        "emit.heartbeats.enabled": "false",
        "topics": TOPIC,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "sync.topic.acls.enabled": "false",
        "tasks.max": len(os.sched_getaffinity(0)),
        "new.producer.batch.size": 500_000,
        "new.session.timeout.ms": PATIENCE_MS,
        "new.producer.request.timeout.ms": PATIENCE_MS,
        "old.consumer.request.timeout.ms": PATIENCE_MS,
        "replication.factor": 1,
        **{f"{topic}.replication.factor": 1 for topic in OWN_TOPICS},
    }
    file = target.work / "mm2.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    command = ["java", *JVM, f"-Dlog4j2.configurationFile={COMPAT / 'kafka' / 'logging.yaml'}",
               "-cp", toolchain.java_jars(COMPAT / "connect", CONNECT),
               "org.apache.kafka.connect.mirror.MirrorMaker", str(file)]
    with (open(target.work / "mm2.log", "wb") as log,
          subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process):
        try:
            yield process
        finally:
            process.kill()
