"""Nodes of an older build become nodes of this one: scenario 38. `OTTLA_OLD_BIN` is the older program."""

import os
import time

from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition

import asks
from bed import QUICK_CLIENT
from harness import load
from harness.report import Skipped, Unavailable

# The release whose levels the cluster begins with, and metadata.version as this build knows it.
BEFORE, NEWEST = "4.0", 33


class Older:
    """Starts every node with the older program, formatted with older levels."""

    def __init__(self, cluster, _work):
        self.cluster = cluster
        older = os.environ.get("OTTLA_OLD_BIN")
        if cluster.target.kind != "ottla":
            raise Skipped("it upgrades Ottla")
        if not older:
            raise Unavailable("OTTLA_OLD_BIN names no older program")
        self.newer, cluster.target.program = cluster.target.program, older
        for node in cluster.nodes:
            cluster.format(node, "--release-version", BEFORE)

    def close(self):
        """Nothing is left to be taken away."""


def upgraded(bed, report):
    """38: fails if old and new do not understand each other, or do not agree on what was decided."""
    bed.begin(pipelined=False)
    bed.cluster.target.program = bed.stage.newer
    for node in bed.nodes:
        node.stop()
        bed.serves()
        node.start()
        bed.whole()
        bed.create(f"decided-with-{node.number}-of-three", 3)
    report.figure("upgraded-gap", round(bed.ledger.take_longest_gap(), 2), "s")
    asks.raise_feature(bed.quorum()[0], "metadata.version", NEWEST)
    bed.whole()
    described = [asks.metadata(node)[1] for node in bed.nodes]
    if described[0] != described[1] or described[1] != described[2]:
        raise AssertionError("the nodes do not agree on the topics")


# Topics with their settings. Every segment of the compacted one is closed by the next record, because of their times.
TOPICS = {
    "plain": {"retention.ms": "-1", "compression.type": "zstd"},
    "compacted": {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0"},
    "shortened": {"retention.ms": "-1"},
    "again": {"max.message.bytes": "2000000"},
}
PARTITIONS, RECORDS, DELETED = 3, 3000, 400
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
GROUPS = ("readers", "writers", "auditors")


def write_everything(bed):
    """Topics of every kind, groups with offsets, and quotas."""
    bed.create("again", PARTITIONS)
    fill(bed, "again", 100)
    client = load.admin(bed.cluster.bootstrap)
    client.delete_topics(["again"])["again"].result(load.TIMEOUT_S)
    bed.until("the topic is gone", lambda: all("again" not in asks.metadata(node)[1] for node in bed.nodes))
    for topic, settings in TOPICS.items():
        bed.create(topic, PARTITIONS, settings)
        fill(bed, topic, RECORDS)
    wanted = [TopicPartition("shortened", partition, DELETED) for partition in range(PARTITIONS)]
    for answer in client.delete_records(wanted).values():
        answer.result(load.TIMEOUT_S)
    bed.until("records are compacted away", lambda: len(records(bed, "compacted")) < RECORDS)
    for number, group in enumerate(GROUPS):
        places = [TopicPartition("plain", partition, 10 * number + partition) for partition in range(PARTITIONS)]
        load.commit_offsets(client, group, places)
        asks.set_quota(bed.quorum()[0], group, "producer_byte_rate", 1e9 + number)


def fill(bed, topic, count):
    """Records of few keys, some without a value, in every codec, ten seconds apart and long ago."""
    start = int(time.time() * 1000) - count * 10_000
    failed = []
    for turn, codec in enumerate(CODECS):
        producer = Producer({"bootstrap.servers": bed.cluster.bootstrap, "compression.type": codec, "linger.ms": 5,
                             "batch.num.messages": 20, "enable.idempotence": True, **QUICK_CLIENT})
        for number in range(turn * count // len(CODECS), (turn + 1) * count // len(CODECS)):
            producer.produce(topic, None if number % 41 == 7 else f"{number}" * 20, f"key-{number % 50}",
                             partition=number % PARTITIONS, timestamp=start + number * 10_000,
                             headers=[("number", str(number)), ("none", None)],
                             on_delivery=lambda error, _: failed.append(error) if error else None)
        if producer.flush(load.TIMEOUT_S) or failed:
            raise AssertionError(f"{topic}: not everything was acknowledged: {failed[:1]}")


def records(bed, topic):
    """{(partition, offset): record} of a topic."""
    ranges = load.watermarks(bed.cluster.bootstrap, topic, PARTITIONS)
    return {(message.partition(), message.offset()): (message.key(), message.value(), message.headers(),
                                                      message.timestamp())
            for message in load.scan_messages(bed.cluster.bootstrap, topic, ranges)}


def everything(bed):
    """What the cluster tells of all that was written, by its name."""
    client = load.admin(bed.cluster.bootstrap)
    found = {f"records of {topic}": records(bed, topic) for topic in TOPICS}
    for topic in TOPICS:
        found[f"starts of {topic}"] = [first for first, _ in load.watermarks(bed.cluster.bootstrap, topic, PARTITIONS)]
        resource = load.ConfigResource(load.ResourceType.TOPIC, topic)
        settings = client.describe_configs([resource])[resource].result(load.TIMEOUT_S)
        found[f"settings of {topic}"] = {key: settings[key].value for key in TOPICS[topic]}
    for group in GROUPS:
        offsets = client.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group]
        found[f"offsets of {group}"] = sorted((place.topic, place.partition, place.offset)
                                              for place in offsets.result(load.TIMEOUT_S).topic_partitions)
    for node in bed.nodes:
        found[f"quotas at {node.number}"] = asks.quotas(node)
        topics = asks.metadata(node)[1]
        found[f"replicas at {node.number}"] = {topic: [part.replicas for part in topics[topic]] for topic in TOPICS}
    return found


def compare(before, after):
    """Fails unless all is there. Compaction goes on: it may take a record whose key has a later one."""
    for name, wanted in before.items():
        found = after[name]
        if name == "records of compacted":
            last = {(place[0], record[0]): place for place, record in sorted(wanted.items())}
            wanted = {place: record for place, record in wanted.items()
                      if place in found or last[place[0], record[0]] == place}
        if found != wanted:
            raise AssertionError(f"{name} changed: {len(wanted)} before, {len(found)} after")


def inherited(at_once):
    """The scenario for nodes that are replaced one by one, or all at once after a kill."""
    def scenario(bed, report):
        """38: fails if anything that the older nodes stored is missing or different."""
        bed.begin(pipelined=False)
        write_everything(bed)
        before = everything(bed)
        bed.cluster.target.program = bed.stage.newer
        if at_once:
            bed.cluster.kill()
            bed.cluster.start()
            bed.whole()
            compare(before, everything(bed))
        else:
            for node in bed.nodes:
                node.stop()
                node.start()
                bed.whole()
                compare(before, everything(bed))
        bed.serves()
        report.figure("inherited-records", sum(len(before[f"records of {topic}"]) for topic in TOPICS), "records")
    return scenario


SCENARIOS = [("upgraded", upgraded, {"prepare": Older}),
             ("inherited", inherited(False), {"prepare": Older}),
             ("inherited-at-once", inherited(True), {"prepare": Older})]
