"""The memory of a broker with 100,000 partitions, before and after a restart.

Only Ottla is measured: Kafka keeps a file of each partition open, which the usual limits do not allow.
"""

import shutil
import time
from argparse import Namespace
from pathlib import Path

from bench import wire
from bench.load import LEADERS_LIMIT_S
from bench.progress import say
from bench.results import Results
from bench.subject import Contestant, Subject

TOPICS, TOPIC_PARTITIONS = 100, 1000
# The allocator returns freed memory over ten seconds, and begins so slowly that two readings agree.
DECAY_S = 12
MIB_PER_MB = 1e6 / (1 << 20)


def measure(contestants: list[Contestant], _: Namespace, work: Path, results: Results) -> None:
    """With a new data directory."""
    subject = contestants[0].subject(work, "partitions")
    create_and_restart(subject, results)
    shutil.rmtree(subject.data)


def create_and_restart(subject: Subject, results: Results) -> None:
    """Starts a stopped broker twice; the first time it creates the partitions."""
    topics = [f"many-{number}" for number in range(TOPICS)]
    ready = [wire.topic_ready(topic, TOPIC_PARTITIONS) for topic in topics]
    created = [wire.create_topic(topic, TOPIC_PARTITIONS) for topic in topics]
    for name, steps in (("created", created + ready), ("restarted", ready)):
        with subject.running([wire.broker_ready()]):
            wire.insist(subject, steps, LEADERS_LIMIT_S)
            time.sleep(DECAY_S)
            memory_mib = subject.still_memory_mb() * MIB_PER_MB
        say(f"{subject.name}: {TOPICS * TOPIC_PARTITIONS} partitions {name}, {memory_mib:.0f} MiB")
        results.add(f"partitions.{name}_mib", subject.name, memory_mib)
