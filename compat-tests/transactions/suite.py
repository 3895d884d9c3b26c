"""Exactly once on three nodes, while processes are killed: what goes in comes out, once and in order.

Kafka's own TransactionalMessageCopier copies a topic in transactions, some of which it aborts; then it does so as a
group that shares the partitions; then two instances of a Kafka Streams job count words. All the while copiers, jobs and
nodes are killed at random. A consumer of committed records must find each record of the input once, in the order of its
partition, and each word counted as often as it was sent.
"""

import argparse
import os
import random
import shutil
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from harness import load, waiting
from harness.broker import exit_on_sigterm
from harness.cluster import Cluster
from harness.report import Report, log
from harness.seed import SEED

TOOL = Path(__file__).resolve().parent.parent / "kafka" / "tool"
PARTITIONS = 3
LIMIT_S = 600
# The coordinator looks for transactions out of time this often, so that a killed copier holds nobody up for long.
SETTINGS = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": "2000",
            "transaction.state.log.num.partitions": "6"}


class Worker:
    """A process that is started again whenever it was killed or failed, until it ends by itself."""

    def __init__(self, name, command, env=None):
        self.name, self.command = name, command
        self.env = {**os.environ, **(env or {})}
        self.log = open(Path(os.environ["OTTLA_WORK"]) / f"{name}.log", "ab")
        self.process = None
        self.is_done = False

    def start(self):
        """Starts the process."""
        self.process = subprocess.Popen(self.command, env=self.env, stdin=subprocess.DEVNULL, stdout=self.log,
                                        stderr=subprocess.STDOUT)

    def kill(self):
        """SIGKILL, and waits until the process is gone."""
        self.process.kill()
        self.process.wait()

    def restart_if_ended(self):
        """Notes a good end, and starts the process again after any other."""
        code = self.process.poll()
        if code is None or self.is_done:
            return
        if code == 0:
            self.is_done = True
        else:
            self.start()


class Job(Worker):
    """An instance of the Streams job. It always starts without local state, and restores it from the changelog.

    Streams 4.4 discards the state of a killed instance anyway, but only when it opens the task. If that happens during
    a rebalance, it aborts the transaction that its other tasks share and does not rewind them. Their records are then
    lost, also with Kafka as the broker.
    """

    def __init__(self, name, bootstrap):
        work = Path(os.environ["OTTLA_WORK"])
        self.state = work / f"state-{name}"
        # A killed JVM leaves its copy of RocksDB's library in the temporary directory.
        command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={work}",
                   "-cp", os.environ["OTTLA_STREAMS_CLASSES"], "ottla.compat.CountWords", name]
        super().__init__(f"job-{name}", command, {"OTTLA_BOOTSTRAP": bootstrap})

    def start(self):
        """Deletes the local state and starts the process."""
        if self.state.exists():
            shutil.rmtree(self.state)
        super().start()


def copier(bootstrap, number, source, target, is_group):
    """A copier of one partition, or of a share of all."""
    command = [TOOL, "org.apache.kafka.tools.TransactionalMessageCopier", "--transactional-id", f"{target}-{number}",
               "--input-topic", source, "--input-partition", str(number), "--output-topic", target,
               "--consumer-group", f"{target}-copiers", "--broker-list", bootstrap, "--transaction-size", "97",
               "--transaction-timeout", "10000", "--enable-random-aborts"]
    return Worker(f"{target}-{number}", command + (["--group-mode", "--use-group-metadata"] if is_group else []))


def fill(bootstrap, topic, count):
    """Numbers the records of every partition."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for number in range(count):
        for partition in range(PARTITIONS):
            producer.produce(topic, value=str(number), key=str(partition), partition=partition)
        producer.poll(0)
        while len(producer) > 50_000:  # its queue holds 100,000
            producer.poll(0.1)
    if producer.flush(load.TIMEOUT_S):
        raise AssertionError(f"{topic} could not be filled")


def committed(bootstrap, topic):
    """The committed records of every partition, in order, as (key, value)."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader", "enable.auto.commit": False,
                         "isolation.level": "read_committed", "enable.partition.eof": True,
                         "auto.offset.reset": "earliest"})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    found = [[] for _ in range(PARTITIONS)]
    left, deadline = set(range(PARTITIONS)), time.monotonic() + load.TIMEOUT_S
    try:
        while left and time.monotonic() < deadline:
            for message in consumer.consume(1000, 1.0):
                if not message.error():
                    found[message.partition()].append((message.key(), message.value()))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    left.discard(message.partition())
                elif not message.error().retriable():
                    raise KafkaException(message.error())
    finally:
        consumer.close()
    if left:
        raise AssertionError(f"{topic}: partitions {sorted(left)} were not read to their end")
    return found


class Chaos:
    """Kills workers and nodes, one at a time."""

    def __init__(self, cluster, seed):
        self.cluster, self.chance = cluster, random.Random(seed)
        self.kills = 0

    def strike(self, workers):
        """Kills a worker or a node, and starts it again."""
        victims = [worker for worker in workers if not worker.is_done]
        if self.chance.random() < 0.5 and victims:
            victim = self.chance.choice(victims)
            victim.kill()
            victim.start()
            log(f"kill {self.kills + 1}: {victim.name}")
        else:
            node = self.chance.choice(self.cluster.nodes)
            node.kill()
            node.start()
            log(f"kill {self.kills + 1}: node {node.number}")
        self.kills += 1


def copy(cluster, chaos, options, target, is_group):
    """Copies `input`, while `options.rounds` processes are killed, and compares."""
    load.create_topic(cluster.bootstrap, target, PARTITIONS, replicas=3)
    copiers = [copier(cluster.bootstrap, number, "input", target, is_group) for number in range(PARTITIONS)]
    for worker in copiers:
        worker.start()
    # On a slow machine, all kills would otherwise be over before the first transaction begins.
    waiting.until(f"records in {target}", lambda: has_begun(cluster, copiers, target))
    until, deadline = chaos.kills + options.rounds, time.monotonic() + LIMIT_S
    # A copier ends when its share is done, or empty, while a killed member may still hold a partition. So one more
    # runs at the end, alone.
    last = [copier(cluster.bootstrap, 0, "input", target, is_group)] if is_group else []
    while last or not all(worker.is_done for worker in copiers):
        if all(worker.is_done for worker in copiers):
            copiers, until = [last.pop()], chaos.kills
            copiers[0].start()
        if time.monotonic() > deadline:
            raise TimeoutError(f"{target}: not copied after {LIMIT_S} s")
        if chaos.kills < until:
            time.sleep(chaos.chance.uniform(0.5, 3))  # the load runs; this only spreads the kills
            chaos.strike(copiers)
        else:
            time.sleep(0.2)
        for worker in copiers:
            worker.restart_if_ended()
    wanted, found = committed(cluster.bootstrap, "input"), committed(cluster.bootstrap, target)
    for partition, (before, after) in enumerate(zip(wanted, found, strict=True)):
        if before != after:
            twice = sum(count - 1 for count in Counter(after).values())
            raise AssertionError(f"{target}-{partition}: {len(before)} records became {len(after)}, {twice} of them "
                                 f"repeated; in order: {after == sorted(after, key=lambda record: int(record[1]))}")


def has_begun(cluster, copiers, target):
    """Whether a copier has written to the topic."""
    for worker in copiers:
        worker.restart_if_ended()
    return any(end for _, end in load.watermarks(cluster.bootstrap, target, PARTITIONS))


def count_words(cluster, chaos, options):
    """Two instances of a Streams job count words, while `options.rounds` processes are killed."""
    for topic in ("lines", "counts"):
        load.create_topic(cluster.bootstrap, topic, PARTITIONS, replicas=3)
    jobs = [Job(name, cluster.bootstrap) for name in ("a", "b")]
    for job in jobs:
        job.start()
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    expected, sent = Counter(), 0
    for _ in range(options.rounds):
        for sent in range(sent, sent + options.records // options.rounds):
            words = [f"a{sent * 7 % 97}", f"b{sent * 13 % 89}", f"c{sent % 53}"]
            producer.produce("lines", value=" ".join(words), partition=sent % PARTITIONS)
            producer.poll(0)
            expected.update(words)
        sent += 1
        if producer.flush(load.TIMEOUT_S):
            raise AssertionError("the lines could not be sent")
        time.sleep(chaos.chance.uniform(1, 4))  # the jobs work; this only spreads the kills
        chaos.strike(jobs)
    deadline, counts = time.monotonic() + LIMIT_S, {}
    try:
        while counts != expected:
            if time.monotonic() > deadline:
                wrong = {word: (counts.get(word), count) for word, count in expected.items()
                         if counts.get(word) != count}
                raise AssertionError(f"{len(wrong)} words are counted wrongly: {list(wrong.items())[:5]}")
            for job in jobs:
                job.restart_if_ended()
            counts = {key.decode(): int(value) for part in committed(cluster.bootstrap, "counts")
                      for key, value in part}
    finally:
        for job in jobs:
            job.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=8, help="how many processes are killed in each part")
    parser.add_argument("--records", type=int, default=20000, help="records per partition")
    parser.add_argument("--seed", type=int, default=SEED, help="decides who is killed, and when")
    parser.add_argument("--only", default="", help="names of parts, separated by commas")
    options = parser.parse_args()
    exit_on_sigterm()
    report = Report()
    cluster = Cluster(os.environ["OTTLA_WORK"], settings=SETTINGS)
    chaos = Chaos(cluster, options.seed)
    parts = {
        "copiers": lambda: copy(cluster, chaos, options, "copied", False),
        "copiers-in-a-group": lambda: copy(cluster, chaos, options, "copied-by-group", True),
        "streams": lambda: count_words(cluster, chaos, options),
    }
    wanted = options.only.split(",") if options.only else list(parts)
    with cluster:
        load.create_topic(cluster.bootstrap, "input", PARTITIONS, replicas=3)
        fill(cluster.bootstrap, "input", options.records)
        for name in wanted:
            with report.check(name):
                parts[name]()
        with report.check("panics"):
            panics = sum(node.panics for node in cluster.nodes)
            if panics:
                raise AssertionError(f"{panics} panics in the nodes' logs")
    report.figure("kills", chaos.kills, "kills")
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
