"""The CPU time of each stage of a write, and the throughput at which a serial stage would need a whole core.

I/O is free: syncs return at once (`free_syncs.c`), and the time that a thread waits for the device is not counted. The
ceilings are calculations. They include neither a real disk nor the lock contention of a larger machine.
"""

import os
import time
from argparse import Namespace
from collections import Counter
from pathlib import Path

from bench import replay, wire
from bench.load import GB, LEADERS_LIMIT_S, need_room
from bench.results import Results
from bench.subject import Contestant, Subject
from bench.table import Row
from bench.volume import preload
from bench.writes import idle_cpu_s

SOURCE = Path(__file__).with_name("free_syncs.c")
PARTITIONS = 16
WORKERS = len(os.sched_getaffinity(0))
# The bytes of a batch, the batches in a request, and the bytes of a round as a multiple of --size.
SHAPES = {"16 KB": (16384, 1, 2), "1 KB": (0, PARTITIONS, 1)}
# Each of these runs on one thread for each data directory. The last three share theirs.
SERIAL = {"queue": "write queue", "sealing": "sealing beside the producers", "sorting": "sorting afterwards",
          "deletion": "deletion"}
# The broker starts to free the files of a deleted topic within this time.
DELETION_DELAY_S = 2


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size, rounds. Only Ottla is measured."""
    need_room(work, 6 * options.size)
    subject = contestants[0].subject(work, "stages")
    preload(subject, SOURCE)
    subject.env["TOKIO_WORKER_THREADS"] = str(WORKERS)
    with subject.running([wire.broker_ready()]):
        for index, (shape, (batch_bytes, batches, share)) in enumerate(SHAPES.items()):
            load = {"bytes": share * options.size, "partitions": PARTITIONS, "connections": 4, "in-flight": 16,
                    "batch": batch_bytes, "per-request": batches}
            for number in range(options.rounds):
                results.note(f"stages.{shape}", subject.name, play(subject, f"stages-{index}-{number}", load))


def play(subject: Subject, topic: str, load: dict[str, int]) -> dict[str, float]:
    """Writes a topic at full speed, waits until it is sorted, and deletes it."""
    wire.insist(subject, wire.topic(topic, PARTITIONS), LEADERS_LIMIT_S)
    begun = cpu_ms_by_role(subject)
    report = replay.wait(replay.start(subject, topic, "produce", load), load["bytes"], 0)
    written = cpu_ms_by_role(subject)
    idle_cpu_s([subject])
    ordered = cpu_ms_by_role(subject)
    wire.insist(subject, [wire.delete_topic(topic)], LEADERS_LIMIT_S)
    time.sleep(DELETION_DELAY_S)
    idle_cpu_s([subject])
    producing = written - begun
    spent = {"network": producing["network"], "queue": producing["queue"], "sealing": producing["maintenance"],
             "sorting": (ordered - written)["maintenance"],
             "deletion": (cpu_ms_by_role(subject) - ordered)["maintenance"]}
    costs = {stage: milliseconds / 1000 / (report["bytes"] / GB) for stage, milliseconds in spent.items()}
    beside_producers = max(costs["queue"], costs["sealing"] + costs["deletion"])
    with_sorting = max(costs["queue"], costs["sealing"] + costs["sorting"] + costs["deletion"])
    return costs | {"ceiling": 1000 / beside_producers, "sorted_ceiling": 1000 / with_sorting}


def cpu_ms_by_role(subject: Subject) -> Counter[str]:
    """Milliseconds so far. Maintenance runs on the runtime's blocking threads, which come and go, so it is the rest."""
    used: Counter[str] = Counter()
    workers_left = WORKERS
    for thread in sorted(Path(f"/proc/{subject.pid}/task").iterdir(), key=lambda path: int(path.name)):
        try:
            name = (thread / "comm").read_text().strip()
            milliseconds = int((thread / "schedstat").read_text().split()[0]) // 1_000_000
        except OSError:
            continue
        if name == "ottla-lane":
            used["queue"] += milliseconds
        elif name != "ottla" or int(thread.name) == subject.pid:
            used["other"] += milliseconds
        elif workers_left:
            # The runtime starts its workers before any other of its threads.
            workers_left -= 1
            used["network"] += milliseconds
    used["maintenance"] = int(1000 * subject.cpu_s()) - used.total()
    return used


def rows(_: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = [Row("network", "network threads, in parallel: CPU per GB", "s", 2),
             *(Row(stage, f"{title}: CPU per GB", "s", 2) for stage, title in SERIAL.items()),
             Row("ceiling", "calculated ceiling of one directory", "MB/s", 0),
             Row("sorted_ceiling", "the same, if every batch is sorted", "MB/s", 0)]
    return [row.under(f"stages.{shape}", f"{shape} batches") for shape in SHAPES for row in lines]
