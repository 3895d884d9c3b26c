"""How long `ottla cluster-mirrors --stop` takes for 1,000 partitions of a Kafka that is quiet.

Every partition has a record, and a group has an offset in each. Each round mirrors them into a new Ottla. The time is
that of the whole command, so it includes `ottla.mirror.stop.quiet.ms`, which is a second.
"""

import shutil
import time
from argparse import Namespace
from pathlib import Path

from bench import mirroring, wire
from bench.results import Results
from bench.subject import Contestant
from bench.table import Below, Row

PARTITIONS = 10
TOPICS = {f"stopped-{number}": PARTITIONS for number in range(100)}
FIND_COORDINATOR = (10, 0)
GROUP = "readers"


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: rounds."""
    (ottla, kafka), folder = mirroring.both(contestants), work / "mirror-stop"
    source, now_ms = kafka.subject(folder, "source"), int(time.time() * 1000)
    steps = [*(wire.create_topic(topic, PARTITIONS) for topic in TOPICS), coordinator(),
             *(wire.produce(topic, now_ms, range(PARTITIONS)) for topic in TOPICS),
             *(wire.commit(GROUP, topic, PARTITIONS, 1) for topic in TOPICS)]
    with source.running([wire.broker_ready()]):
        wire.insist(source, steps, mirroring.LIMIT_S)
        for number in range(options.rounds):
            target = ottla.subject(folder, f"target-{number}")
            with target.running([wire.broker_ready()]):
                mirroring.start(target, source)
                mirroring.await_copy(target, source, TOPICS)
                source.quiet_cpu_s()
                began = time.monotonic()
                mirroring.order(target, "--stop")
                results.note("mirror-stop", "ottla", {"seconds": time.monotonic() - began})
    results.remarks += source.remarks
    shutil.rmtree(folder)


def rows(_: Namespace) -> list[Row]:
    """The line of the table."""
    return [Row("mirror-stop.seconds", f"mirror of {sum(TOPICS.values()):,} partitions: stop", "s", 2, Below(2))]


def coordinator() -> wire.Step:
    """Accepted once the group has a coordinator."""
    def refusal(answer: wire.Answer) -> str | None:
        (code,) = answer.take(">h")
        return f"error code {code}" if code else None

    return wire.Step("FindCoordinator", wire.request(FIND_COORDINATOR, wire.text(GROUP)), refusal)
