"""What a mirror promises when nothing fails: the same batches and settings, closed topics, pauses and the throttle."""

import time
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, TopicCollection
from mirror import site, stage
from side import EARLIEST, Commit, attempt, done, send
from traffic import MirrorClients

from harness.load import NOISE
from harness.records import CODECS, sample
from harness.waiting import until

RATE = "mirror.replication.throttled.rate"
GROUP = 32


def test_copy_and_stop(work: Path) -> None:
    """The whole way under load. Afterwards a new producer loses nothing."""
    with stage(work) as (source, target, mirror), MirrorClients(mirror) as traffic:
        traffic.stop()
        assert "2 topics STOPPED with all records" in mirror.stop()
        traffic.count()
        before, producer = target.values("orders"), target.producer({"enable.idempotence": True})
        for value in "abcd":
            send(producer, "orders", [value], 2)
        assert target.values("orders") == [*before, *"abcd"]
        mirror.order("--delete")
        assert source.values("orders") == before


def test_every_shape_of_record(work: Path) -> None:
    """Also with the time of the source's broker, in a topic that would compress it otherwise."""
    with stage(work) as (source, target, mirror):
        source.create("shapes", len(CODECS))
        source.create("stamped", settings={"message.timestamp.type": "LogAppendTime"})
        source.write("stamped", 3)
        source.alter_configs("stamped", {"compression.type": "gzip"})
        for partition, codec in enumerate(CODECS):
            producer = source.producer({"compression.type": codec})
            for it in map(sample, range(40)):
                producer.produce("shapes", it.value, it.key, partition=partition, headers=list(it.headers),
                                 timestamp=it.timestamp_ms)
            send(producer, "shapes", [], partition)
        mirror.start()
        mirror.await_same("shapes", "stamped")
        assert target.ends("shapes") == [40] * len(CODECS) and target.read("shapes") == source.read("shapes")
        ids = [str(done(side.admin().describe_topics(TopicCollection(["shapes"])))[0].topic_id)
               for side in (source, target)]
        assert ids[0] == ids[1], ids


def test_topics_and_settings_follow(work: Path) -> None:
    """Also a default of the source's broker, without which records would expire after the stop."""
    keeping = site(work / "source", settings={"log.retention.hours": "-1"})
    with stage(work, keeping) as (source, target, mirror):
        source.create("orders", 1, {"max.message.bytes": "5000", "flush.ms": "7"})
        source.create("private")
        mirror.start("topics.exclude=private\ntopic.properties.exclude=flush.*\ngroups.exclude=local")
        copied = target.configs("orders")
        assert (copied["retention.ms"], copied["max.message.bytes"]) == ("-1", "5000") and copied["flush.ms"] != "7"
        mirror.await_notice("flush.ms", topic="orders")
        source.alter_configs("orders", {"max.message.bytes": None})
        source.alter_configs("orders", {"cleanup.policy": "compact,delete"})
        source.grow("orders", 3)
        send(source.producer(), "orders", ["value"], 2, key="key")
        source.create("later")
        source.write("later", 2)
        for group in ("local", "billing"):
            source.commit(group, "later", Commit(1, 0, "a note"))
        keeping.ottla("configs", "set", "--group", "billing", "consumer.session.timeout.ms=50000")
        mirror.await_same("orders", "later")
        until("the offsets", lambda: target.commits("billing") == {("later", 0): Commit(1, 0, "a note")})
        until("the group's setting", lambda: target.configs("billing", GROUP)["consumer.session.timeout.ms"] == "50000")
        mirror.stop()
        assert {**target.configs("orders"), "flush.ms": "7"} == source.configs("orders")
        assert target.topics() == {"orders", "later"} and not target.commits("local")


def test_closed_until_the_stop(work: Path) -> None:
    """Neither a client nor this cluster's retention changes a copy. A refused transaction can still end."""
    eager = site(work / "target", settings={"log.retention.check.interval.ms": "100"})
    with stage(work, site(work / "source", settings={"log.retention.check.interval.ms": "3600000"}), eager) as (
            source, target, mirror):
        source.create("orders", 1, {"retention.ms": "1"})
        source.write("orders", 5)
        mirror.start()
        mirror.await_level("orders")
        transaction = target.transaction("refused")
        for producer in (target.producer(), transaction):
            (error,) = attempt(producer, "orders", ["value"])
            assert error.code() == KafkaError.POLICY_VIOLATION, error
        transaction.abort_transaction()
        for change in (lambda: target.grow("orders", 2), lambda: target.delete_before("orders", 2)):
            try:
                change()
            except KafkaException as refusal:
                assert refusal.args[0].code() == KafkaError.POLICY_VIOLATION, refusal
            else:
                raise AssertionError("a client has changed the copy")
        target.create("own", 1, {"retention.ms": "1"})
        target.write("own")
        until("retention in a topic of the target", lambda: target.ends("own", EARLIEST) == [1])
        assert target.ends("orders", EARLIEST) == [0]
        mirror.await_same("orders")
        mirror.stop()
        until("retention after the stop", lambda: target.ends("orders", EARLIEST) == [5])
        target.grow("orders", 2)
        target.write("orders", 1, 1)


def test_pause_and_resume(work: Path) -> None:
    """The pause holds once the command has ended, although the fetch that waits at the source names both topics."""
    with stage(work) as (source, target, mirror):
        for topic in ("paused", "running"):
            source.create(topic)
            source.write(topic)
        mirror.start("fetch.wait.max.ms=3000")
        mirror.await_level("paused", "running")
        mirror.order("--pause", "--topics", "paused")
        source.write("paused")
        for _round in range(2):
            source.write("running")
            mirror.await_level("running")
        assert target.ends("paused") == [1] and mirror.states() == {"paused": "PAUSED", "running": "MIRRORING"}
        mirror.order("--resume")
        mirror.await_same("paused")


def test_throttle(work: Path) -> None:
    """No more is copied than the rate allows, however slow the machine. A new rate holds at once."""
    batch_bytes, rate = 10_000, 20_000
    with stage(work) as (source, target, mirror):
        source.create("orders")
        send(source.producer({"batch.num.messages": 1}), "orders", [NOISE[:batch_bytes]] * 300)
        mirror.ottla("configs", "set", "--cluster", f"{RATE}=1")
        mirror.start()
        until("the first batch, which takes hours to pay for", lambda: target.ends("orders") == [1])
        began = time.monotonic()
        mirror.ottla("configs", "set", "--cluster", f"{RATE}={rate}")
        copied = until("some batches", lambda: (end := target.ends("orders")[0]) >= 6 and end)
        assert (copied - 2) * batch_bytes <= rate * (time.monotonic() - began), copied
        assert until("the lag", lambda: mirror.progress("orders")["lag"]) > 0
        mirror.ottla("configs", "delete", "--cluster", RATE)
        mirror.await_same("orders")


def test_restarts_of_either_side(work: Path) -> None:
    """By SIGTERM and by SIGKILL. While the source is away, the lag is unknown and the time behind grows."""
    with stage(work) as (source, target, mirror), MirrorClients(mirror) as traffic:
        (theirs,), (ours,) = source.nodes, target.nodes
        for end in (ours.stop, ours.kill):
            end()
            traffic.producers[0].await_progress()
            ours.start()
            traffic.await_progress()
        for end in (theirs.stop, theirs.kill):
            end()
            mirror.await_error("orders")
            behind_ms = mirror.progress("orders")["behind_ms"]
            until("more time behind", lambda: mirror.progress("orders")["behind_ms"] > behind_ms)
            theirs.start()
            traffic.await_progress()
        traffic.stop()
        mirror.stop()
        traffic.count()
