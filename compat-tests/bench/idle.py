"""What a record costs beside 10 idle partitions, and beside `--many`: for replication, and for a consumer.

One producer sends one record at a time, with acks=all. On three nodes every partition has three replicas, and the
latency ends with the acknowledgement. On one node a consumer has all partitions in its fetch session, and the latency
ends when it has the record. Every idle partition holds a record. CPU time is that of all nodes, idle work included.
"""

import shutil
import time
from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path

from bench import cluster, replay, wire
from bench.progress import say
from bench.results import Results
from bench.subject import Contestant
from bench.table import AtMost, Row
from harness.broker import Broker

BUSY, FEW = "busy", 10
CREATE_LIMIT_S = 300
FLAT = AtMost(1.5)
KINDS = {"replicated": "three nodes, acks=all", "consumed": "a consumer with a fetch session"}
ROWS = [
    Row("mean_ms", "mean latency", "ms", 3, FLAT),
    Row("p99_ms", "latency, 99 %", "ms", 2),
    Row("cpu_ms", "CPU per record", "ms", 3, FLAT),
]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: many (partitions), seconds (of a round), rounds, warm_ups."""
    for contestant in contestants:
        folder = work / f"idle-{contestant.name}"
        with contestant.cluster(folder, cluster.NODES, {**contestant.settings, **cluster.SETTINGS}) as three:
            compare("replicated", three.nodes, options, results)
        shutil.rmtree(folder)
        subject = contestant.subject(work, "idle")
        with subject.running([wire.broker_ready()]):
            compare("consumed", [subject], options, results)
        shutil.rmtree(subject.data)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = []
    for kind, said in KINDS.items():
        for row in ROWS:
            lines += [Row(f"idle.{kind}-{count}.{row.measure}", f"{said}, {count:,} idle partitions: {row.title}",
                          row.unit, row.digits) for count in (FEW, options.many)]
            if row.goal:
                lines.append(Row(f"idle.{kind}-factor.{row.measure}", f"{row.title}, {options.many:,} over {FEW}",
                                 "times", 2, row.goal))
    return lines


def compare(kind: str, nodes: Sequence[Broker], options: Namespace, results: Results) -> None:
    """Measures with few idle partitions, adds the others, and measures again."""
    name, idle = nodes[0].target.kind, dict[str, int]()
    for node in nodes:
        wire.insist(node, [wire.broker_ready(len(nodes))], CREATE_LIMIT_S)
    (leader,) = create(nodes, BUSY, 1)
    for count in (FEW, options.many):
        while (missing := count - sum(idle.values())) > 0:
            topic = f"idle-{len(idle)}"
            idle[topic] = min(missing, cluster.TOPIC_PARTITIONS)
            create(nodes, topic, idle[topic])
        say(f"{name}, {KINDS[kind]}: {count:,} idle partitions")
        for number in range(1 - options.warm_ups, options.rounds + 1):
            asked = {"seconds": options.seconds, "batch": 0,
                     "idle": ",".join(f"{topic}:{partitions}" for topic, partitions in idle.items())}
            driver = replay.start(leader, BUSY, "single" if kind == "replicated" else "watch", asked)
            replay.await_ready(driver)
            before = sum(node.cpu_s() for node in nodes)
            report = replay.wait(driver, 0, 0)
            cpu_ms = (sum(node.cpu_s() for node in nodes) - before) * 1000 / report["requests"]
            if number > 0:
                results.note(f"idle.{kind}-{count}", name,
                             {"mean_ms": report["mean_ms"], "p99_ms": report["p99_ms"], "cpu_ms": cpu_ms})
    for row in ROWS:
        factor, many, few = (f"idle.{kind}-{count}.{row.measure}" for count in ("factor", options.many, FEW))
        results.add_factor(factor, many, few, name)


def create(nodes: Sequence[Broker], topic: str, partitions: int) -> list[Broker]:
    """A topic with a replica on every node, and a record in every partition. Returns the nodes that lead any."""
    wire.insist(nodes[0], [wire.create_topic(topic, partitions, len(nodes))], CREATE_LIMIT_S)
    for node in nodes:
        wire.insist(node, [wire.topic_ready(topic, partitions)], CREATE_LIMIT_S)
    with wire.Connection(nodes[0].port) as connection:
        _, leaders = wire.partition_leaders(connection.ask(wire.metadata(topic)))
    leading = []
    for node in nodes:
        if led := [partition for partition, leader in leaders.items() if str(leader) == node.settings["node.id"]]:
            wire.insist(node, [wire.produce(topic, int(time.time() * 1000), led)], CREATE_LIMIT_S)
            leading.append(node)
    return leading
