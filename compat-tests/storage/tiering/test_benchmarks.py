"""Figures for docs/operate/tiering.md. They need an optimised build and a quiet machine, so they are measured, not
judged."""

import itertools
import subprocess
import sys
import threading
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from bed import EARLIEST_LOCAL, LATEST, LATEST_TIERED, TIERED, Bed, tiered
from harness import load
from harness.report import Report
from harness.waiting import LIMIT_S, until

# In a process of its own, so that it does not share Python's lock with the proxy.
PRODUCER = """
import sys, time, select
from confluent_kafka import Producer
producer, took = Producer({"bootstrap.servers": sys.argv[1], "acks": "all", "linger.ms": 0}), []
producer.produce("live", b""), producer.flush(), print(flush=True)
while not select.select([sys.stdin], [], [], 0.002)[0]:
    producer.produce("live", bytes(1000), on_delivery=lambda error, message: took.append(message.latency()))
    producer.poll(0)
print(sorted(took)[len(took) * 99 // 100] * 1000)
"""
CONSUMER = """
import sys, time
from confluent_kafka import Consumer, TopicPartition
consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": "g", "enable.auto.commit": False,
                     "auto.offset.reset": "error", "fetch.queue.backoff.ms": 1})
consumer.list_topics(sys.argv[2])
began, left = time.monotonic(), int(sys.argv[3])
consumer.assign([TopicPartition(sys.argv[2], 0, 0)])
while left > 0:
    left -= sum(len(message) for message in consumer.consume(10, 0.1) if not message.error())
print(time.monotonic() - began)
"""
BYTES, RECORD_BYTES = 2_000_000_000, 50_000
PUTS = 'ottla_tier_requests_total{kind="put"}'


def read_beside_a_producer(bed: Bed, topic: str | None) -> tuple[float, float]:
    """MB/s of one consumer with the default sizes of fetches, and the producer's p99 in ms meanwhile."""
    command = [sys.executable, "-c", PRODUCER, bed.bootstrap]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as producer:
        assert producer.stdout
        producer.stdout.readline()
        if topic:
            command = [sys.executable, "-c", CONSUMER, bed.bootstrap, topic, str(BYTES)]
            seconds = float(subprocess.check_output(command, timeout=5 * LIMIT_S))
        else:
            time.sleep(seconds := 10)
        return BYTES / 1e6 / seconds, float(producer.communicate("", LIMIT_S)[0])


@pytest.mark.full
def test_reading_speed(work: Path, report: Report) -> None:
    """2 GB of one partition, with 50 ms added to each request; for comparison, the same from the disk."""
    calm = {"remote.log.manager.task.interval.ms": "1000", "log.retention.check.interval.ms": "1000",
            "ottla.tier.restore.point.interval.ms": "300000"}
    # The objects are in memory: on the broker's disk, their writeback would hold up its syncs.
    with TemporaryDirectory(dir="/dev/shm") as memory, tiered(work, settings=calm, store_in=Path(memory)) as bed:
        bed.create("live", {})
        bed.create("t", {"retention.ms": "-1"})
        report.figure("producer-p99-alone", round(read_beside_a_producer(bed, None)[1], 1), "ms")
        count = load.fill(bed.bootstrap, "t", 1, BYTES, RECORD_BYTES)
        for place in ("disk", "tier"):
            if place == "tier":
                bed.alter("t", {**TIERED, "segment.ms": "5000"})
                # Uploads yield the disk to other work, so on a busy machine they take minutes.
                until("all is in the tier", lambda: bed.offset("t", EARLIEST_LOCAL) > count * 0.99, limit_s=900)
                bed.restart()
                # A virtual machine that returns the old process's memory to its host stalls the disk meanwhile.
                report.figure("producer-p99-after-restart", round(read_beside_a_producer(bed, None)[1], 1), "ms")
                bed.proxy.delay_s = 0.05
                bed.proxy.counts.clear()
            rate, p99 = read_beside_a_producer(bed, "t")
            report.figure(f"read-from-{place}", round(rate), "MB/s")
            report.figure(f"producer-p99-beside-{place}", round(p99, 1), "ms")
        report.figure("gets", bed.proxy.counts["GET"], "requests")


def count_puts(work: Path, report: Report, nodes: int) -> None:
    """10,000 partitions of 100 bytes a second, for ten minutes, with the default intervals.

    Each gets a record of 1,000 bytes every ten seconds.
    By default a run is due after an hour. Here it is after a minute, which can only cause more PUTs.
    """
    def produce() -> None:
        producer, began = bed.producer(batch_num_messages=10_000, linger_ms=100), time.monotonic()
        for second in itertools.count():
            if has_ended.wait(max(0, began + second - time.monotonic())):
                return
            for partition in range(1000):
                producer.produce(f"t{second % 10}", load.NOISE[partition:partition + 1000], partition=partition)
            producer.poll(0)

    defaults = {"remote.log.manager.task.interval.ms": "30000", "log.retention.check.interval.ms": "300000",
                "ottla.tier.delete.delay.ms": "600000", "ottla.tier.restore.point.interval.ms": "300000",
                "replica.lag.time.max.ms": "30000", "log.cleaner.backoff.ms": "15000"}
    has_ended, minutes = threading.Event(), 10
    with tiered(work, size=nodes, settings=defaults) as bed:
        for number in range(10):
            bed.create(f"t{number}", {"remote.storage.enable": "true", "segment.ms": "60000"}, 1000)
        threading.Thread(target=produce, daemon=True).start()
        time.sleep(60)
        bed.proxy.done.clear()
        before = {node: bed.metric(PUTS, node) for node in bed.nodes}
        time.sleep(minutes * 60)
        has_ended.set()
        puts = [path for method, path in bed.proxy.done if method == "PUT"]
        report.figure("puts", len(puts) / minutes, "a-minute")
        report.figure("puts-of-packs", sum("/packs/" in path for path in puts) / minutes, "a-minute")
        most = max(bed.metric(PUTS, node) - count for node, count in before.items())
        assert most > 0, f"no node counts {PUTS}"
        report.figure("puts-of-the-busiest-node", most / minutes, "a-minute")
        report.figure("stored", sum(bed.store.objects("packs").values()) // 10**6, "MB")
        for topic, partition in [("t0", 0), ("t5", 500), ("t9", 999)]:
            assert bed.offset(topic, LATEST, partition) > minutes * 6, "the producer has not kept up"
            assert bed.offset(topic, LATEST_TIERED, partition) > minutes * 4, "few PUTs, as little was uploaded"


@pytest.mark.full
def test_puts_of_small_partitions(work: Path, report: Report) -> None:
    """One node leads them all."""
    count_puts(work, report, 1)


@pytest.mark.full
def test_puts_on_three_nodes(work: Path, report: Report) -> None:
    """Each node has a replica of every partition, and leads a third."""
    count_puts(work, report, 3)
