"""README's picture of the overview, for scripts/screenshot."""

import math
import os
import random
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer
from harness.report import Skipped
from harness.web import Site
from stage import Tab
from topic_data import producer

TOPICS = ["orders", "payments", "shipments", "clicks", "inventory", "audit-log"]
TRAFFIC_S = 180


@pytest.mark.full
def test_picture(work: Path) -> None:
    """Traffic rises and falls, and two groups read most of it."""
    if "OTTLA_PICTURE" not in os.environ:
        raise Skipped("scripts/screenshot runs it")
    with Site(work, 3, secured=True) as site:
        for topic in TOPICS:
            site.create_topic(topic, 12)
        sender, chance = producer({"linger.ms": 20}, site), random.Random(1)
        readers = [Consumer({**site.kafka(), "group.id": group, "log_level": 0}) for group in ("billing", "search")]
        for reader, topics in zip(readers, (TOPICS, TOPICS[:3])):
            reader.subscribe(topics)
        began = time.monotonic()
        while (now := time.monotonic() - began) < TRAFFIC_S:
            for _ in range(int(200 + 70 * math.sin(now / 37) + 35 * math.sin(now / 11) + now / 4)):
                sender.produce(chance.choice(TOPICS), chance.randbytes(900), f"customer-{chance.randrange(5000)}")
            sender.poll(0)
            for reader in readers:
                reader.consume(10_000, 0.05)
        with Tab(url=site.url("console") + "/", viewport={"width": 1360, "height": 950}) as tab:
            tab.shows("The cluster is healthy", "Throughput")
            tab.page.screenshot(path=os.environ["OTTLA_PICTURE"])
