"""What only a real Kafka can show. The checks of one release share its cluster, and each has a target of its own."""

import re
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from batches import MAGIC, codec_of
from confluent_kafka import ShareConsumer
from test_logs import EAGER, miss_a_tombstone
from mirror import Mirror, copy_of, site
from side import Record, Side, send
from test_source import make_topics_again
from traffic import MirrorClients

from harness.old_kafka import KafkaCluster
from harness.records import BASE_MS
from harness.report import Report
from harness.waiting import LIMIT_S, until

# By the number that a batch has for them. zstd came with v2.
OLD_CODECS = ("none", "gzip", "snappy", "lz4")
FORMATS = {0: "0.9.0", 1: "0.10.2", 2: "2.8"}
PREFERRED, UNCLEAN = 0, 1


def test_kafka_2_8(work: Path, report: Report) -> None:
    """One broker with ZooKeeper. It is fetched from by the names of topics."""
    _share(KafkaCluster(work / "kafka", "2.8.2"), work, report, [old_formats, make_topics_again])


def test_kafka_4_4(work: Path, report: Report) -> None:
    """Three brokers. The last check leaves one of them down."""
    kafka = KafkaCluster(work / "kafka", "4.4.0", 3, {**EAGER, "auto.leader.rebalance.enable": "false"})
    _share(kafka, work, report, [share_groups_go_on, thirty_elections, miss_a_tombstone, unclean_election])


def _share(kafka: KafkaCluster, work: Path, report: Report, checks: list[Callable[[Mirror], None]]) -> None:
    with kafka, closing(Side(kafka.nodes)) as source:
        for check in checks:
            with report.check(f"{work.name}.{check.__name__}"), copy_of(source, site(work / check.__name__)) as mirror:
                check(mirror)


def old_formats(mirror: Mirror) -> None:
    """Each codec has a partition with v0, v1 and v2. One topic is copied as it is written, the other afterwards."""
    source, target = mirror.source, mirror.target
    # librdkafka cannot read such a mixture from the source.
    written: dict[str, list[Record]] = {"live": [], "whole": []}
    for topic in written:
        source.create(topic, len(OLD_CODECS), {"message.format.version": FORMATS[0]})
    mirror.define()
    mirror.order("--start", "--topics", "live")
    for magic, version in FORMATS.items():
        for topic, records in written.items():
            source.alter_configs(topic, {"message.format.version": version})
            for codec in range(len(OLD_CODECS)):
                until(f"a batch of v{magic}", lambda: _write_old(source, topic, codec, records) == magic)
        mirror.await_level("live")
    mirror.order("--start", "--topics", "whole")
    mirror.stop()
    for topic, records in written.items():
        assert target.read(topic) == sorted(records, key=lambda record: record[:2]), topic
        for codec in range(len(OLD_CODECS)):
            copy = target.batches(topic, codec)
            assert {(batch[MAGIC], codec_of(batch)) for batch in copy} == {(2, codec)}
            assert copy[-1] == source.batches(topic, codec)[-1]
            target.write(topic, 1, codec)


def _write_old(source: Side, topic: str, codec: int, records: list[Record]) -> int:
    """Writes a batch to the partition of a codec, and adds it to `records`. Returns the format that it is stored in."""
    first, values = source.ends(topic)[codec], [b"%d " % number * 100 for number in range(5)] + [None]
    send(source.producer({"compression.type": OLD_CODECS[codec]}), topic, values, codec, key=b"key", timestamp=BASE_MS)
    stored = source.batches(topic, codec)[-1]
    assert codec_of(stored) == codec
    records += [Record(codec, offset, b"key", value, BASE_MS if stored[MAGIC] else 0, None)
                for offset, value in enumerate(values, first)]
    return stored[MAGIC]


def share_groups_go_on(mirror: Mirror) -> None:
    """One without lag gets the same jobs on both sides. One with lag skips nothing, and its repeats are announced."""
    source, target, jobs = mirror.source, mirror.target, 1000
    for group in ("done", "lagging"):
        source.create(group)
        source.alter_configs(group, {"share.auto.offset.reset": "earliest"}, "group")
        send(source.producer({"batch.num.messages": 100}), group, ["job"] * jobs)
        assert _work_off(source, group, jobs - 1) == list(range(jobs))
    source.write("lagging", 3)
    mirror.define()
    mirror.order("--start", "--topics", "done,lagging")
    said = mirror.stop()
    for side in (source, target):
        side.write("done", 3)
        assert _work_off(side, "done", jobs + 2) == [jobs, jobs + 1, jobs + 2]
    theirs, ours = (_work_off(side, "lagging", jobs + 2) for side in (source, target))
    announced = re.search(r"group lagging: up to ([\d,]+) record", said)
    assert theirs == ours[-3:] and len(ours) - 3 == (int(announced[1].replace(",", "")) if announced else 0), said
    assert "group done" not in said


def _work_off(side: Side, name: str, last: int) -> list[int]:
    """The offsets that the share group of a topic's name accepts, up to the `last`."""
    offsets: list[int] = []
    with ShareConsumer({"bootstrap.servers": side.kafka()["bootstrap.servers"], "group.id": name}) as consumer:
        consumer.subscribe([name])

        def has_last() -> bool:
            offsets.extend(message.offset() or 0 for message in consumer.poll(0.2))
            return last in offsets

        until(f"offset {last} of {name}", has_last)
        assert not any(consumer.commit_sync().values())
    return sorted(offsets)


def thirty_elections(mirror: Mirror) -> None:
    """Half of them in a pause, in which the source's leader epoch passes that of the copy."""
    source, target = mirror.source, mirror.target

    def epoch(side: Side) -> int:
        return side.layout("orders")[0]["leader_epoch"]

    with MirrorClients(mirror) as traffic:
        for number in range(30):
            if number == 15:
                traffic.await_progress()
                mirror.pause("orders")
            leader = source.layout("orders")[0]["leader_id"] % 3 + 1
            source.reassign("orders", 0, [leader, *({1, 2, 3} - {leader})])
            _elect(source, "orders", PREFERRED, leader)
        assert epoch(source) > epoch(target)
        traffic.producers[0].await_progress()
        mirror.order("--resume")
        traffic.await_progress()
        assert epoch(target) > epoch(source) >= 30
        traffic.stop()
        mirror.stop()
        traffic.count()


def unclean_election(mirror: Mirror) -> None:
    """The new leader lacks four records, and has written six others when the mirror asks it."""
    source, target = mirror.source, mirror.target
    source.create("unclean", 1, {"min.insync.replicas": "1"}, [[1, 2]])
    source.await_in_sync("unclean")
    source.write("unclean", 3, value="kept")
    mirror.define()
    mirror.order("--start", "--topics", "unclean")
    source.nodes[1].stop()
    source.write("unclean", 4, value="lost")
    mirror.await_level("unclean")
    mirror.pause("unclean")
    source.nodes[0].stop()
    source.nodes[1].start()
    _elect(source, "unclean", UNCLEAN, 2)
    for _ in range(3):
        source.write("unclean", 2, value="new")
    mirror.order("--resume")
    mirror.await_failure("unclean", "lost offsets 3 to 6")
    assert target.values("unclean") == ["kept"] * 3 + ["lost"] * 4
    mirror.order("--recover")
    mirror.await_same("unclean")


def _elect(source: Side, topic: str, kind: int, leader: int) -> None:
    def is_elected() -> bool:
        client = source.connect()
        client.call("ElectLeaders", 1, election_type=kind, topic_partitions=[{"topic": topic, "partitions": [0]}],
                    timeout_ms=LIMIT_S * 1000)
        told = client.call("Metadata", 4, topics=[{"name": topic}], allow_auto_topic_creation=False)["topics"][0]
        return any((it["partition_index"], it["leader_id"]) == (0, leader) for it in told["partitions"])

    until(f"the election of broker {leader}", is_elected)
