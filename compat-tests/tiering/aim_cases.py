"""Figures for docs/tiering.md. They need an optimised build and a quiet machine, so they are measured, not judged."""

import subprocess
import sys
import threading
import time
from pathlib import Path

from bed import EARLIEST_LOCAL, LATEST, LATEST_TIERED, TIERED, Bed, tiered
from harness import load
from harness.cases import LIMIT_S, until
from harness.report import Report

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


def reading_speed(work: Path, report: Report) -> None:
    """2 GB of one partition, with 50 ms added to each request; for comparison, the same from the disk."""
    calm = {"remote.log.manager.task.interval.ms": "1000", "log.retention.check.interval.ms": "1000",
            "ottla.tier.restore.point.interval.ms": "300000"}
    with tiered(work, settings=calm) as bed:
        bed.create("live", {})
        bed.create("t", {"retention.ms": "-1"})
        count = load.fill(bed.bootstrap, "t", 1, BYTES, RECORD_BYTES)
        report.figure("producer-p99-alone", round(read_beside_a_producer(bed, None)[1], 1), "ms")
        for place in ("disk", "tier"):
            if place == "tier":
                bed.alter("t", {**TIERED, "segment.ms": "5000"})
                until("all is in the tier", lambda: bed.offset("t", EARLIEST_LOCAL) > count * 0.99)
                bed.restart()
                bed.proxy.delay_s = 0.05
                bed.proxy.counts.clear()
            rate, p99 = read_beside_a_producer(bed, "t")
            report.figure(f"read-from-{place}", round(rate), "MB/s")
            report.figure(f"producer-p99-beside-{place}", round(p99, 1), "ms")
        report.figure("gets", bed.proxy.counts["GET"], "requests")


def puts_of_small_partitions(work: Path, report: Report) -> None:
    """10,000 partitions of 100 bytes a second on one node, for five minutes, with the default intervals.

    By default a run is due after an hour. Here it is after a minute, which can only cause more PUTs.
    """
    def produce() -> None:
        producer, due = bed.producer(batch_num_messages=10_000, linger_ms=100), time.monotonic()
        while not has_ended.wait(max(0, (due := due + 1) - time.monotonic())):
            for partition in range(10_000):
                producer.produce("t", load.NOISE[partition:partition + 100], partition=partition)
            producer.poll(0)

    defaults = {"remote.log.manager.task.interval.ms": "30000", "log.retention.check.interval.ms": "300000",
                "ottla.tier.delete.delay.ms": "600000", "ottla.tier.restore.point.interval.ms": "300000"}
    has_ended, minutes = threading.Event(), 5
    with tiered(work, settings=defaults) as bed:
        bed.create("t", {"remote.storage.enable": "true", "segment.ms": "60000"}, 10_000)
        threading.Thread(target=produce, daemon=True).start()
        time.sleep(60)
        bed.proxy.done.clear()
        time.sleep(minutes * 60)
        has_ended.set()
        puts = [path for method, path in bed.proxy.done if method == "PUT"]
        report.figure("puts", len(puts) / minutes, "a-minute")
        report.figure("puts-of-packs", sum("/packs/" in path for path in puts) / minutes, "a-minute")
        report.figure("stored", sum(bed.store.objects("packs").values()) // 10**6, "MB")
        for partition in (0, 5000, 9999):
            assert bed.offset("t", LATEST, partition) > minutes * 60, "the producer has not kept up"
            assert bed.offset("t", LATEST_TIERED, partition) > 60, "few PUTs, because little was uploaded"


FULL = [reading_speed, puts_of_small_partitions]
