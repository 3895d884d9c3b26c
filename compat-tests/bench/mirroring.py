"""What the benchmarks of the mirror share: their source, their orders, and the wait until a copy is complete."""

import struct
import subprocess
import time
from collections.abc import Mapping

from bench import wire
from bench.subject import Contestant
from harness.broker import Broker

LIST_OFFSETS, LATEST = (2, 1), -1
LIMIT_S = 600
# Each look costs the broker that is measured a request.
LOOK_AGAIN_S = 0.02


def both(contestants: list[Contestant]) -> tuple[Contestant, Contestant]:
    """Ottla, and the Kafka that it copies."""
    if len(contestants) < 2:
        raise RuntimeError("the parts mirror and mirror-stop copy from Kafka: leave out --without-kafka")
    return contestants[0], contestants[1]


def start(target: Broker, source: Broker) -> None:
    """Lets `target` mirror all topics of `source`."""
    file = target.work / "source.properties"
    file.write_text(f"bootstrap.servers={source.bootstrap}\n")
    order(target, "--create", "--mirror-config", str(file))
    order(target, "--start")


def order(target: Broker, *words: str) -> None:
    """Runs `ottla cluster-mirrors` to its end."""
    done = subprocess.run([target.target.program, "cluster-mirrors", *words, "--mirror", "old", "--bootstrap-server",
                           target.bootstrap], capture_output=True, text=True, timeout=LIMIT_S, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"cluster-mirrors {words[0]}: {done.stdout}{done.stderr}")


def ends(broker: Broker, topics: Mapping[str, int]) -> dict[tuple[str, int], int]:
    """The high watermarks of topics with so many partitions; -1 where the broker has none."""
    body = struct.pack(">ii", -1, len(topics))
    for topic, partitions in topics.items():
        body += wire.text(topic) + struct.pack(">i", partitions)
        body += b"".join(struct.pack(">iq", partition, LATEST) for partition in range(partitions))
    with wire.Connection(broker.port) as connection:
        answer = connection.ask(wire.request(LIST_OFFSETS, body))
    found = {}
    for _ in range(answer.count()):
        topic = answer.text()
        for _ in range(answer.count()):
            partition, _code, _timestamp, offset = answer.take(">ihqq")
            found[topic, partition] = offset
    return found


def await_copy(target: Broker, source: Broker, topics: Mapping[str, int]) -> None:
    """Waits until the topics end at the same offsets on both sides."""
    wanted, deadline = ends(source, topics), time.monotonic() + LIMIT_S
    if min(wanted.values()) < 0:
        raise RuntimeError(f"the source does not serve all partitions:\n{source.log_tail()}")
    while ends(target, topics) != wanted:
        if time.monotonic() > deadline:
            raise RuntimeError(f"the copy is not complete after {LIMIT_S} s:\n{target.log_tail()}")
        time.sleep(LOOK_AGAIN_S)
