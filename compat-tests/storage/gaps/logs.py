"""One broker with the logs that erasure, compaction, a restore, an import, a mirror and the tier leave."""

import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Producer

from storage.erasure.rig import KEY, QUIET, ErasureCluster, ottla
from harness.broker import Broker, Target
from harness.raw_client import RawClient
from harness.waiting import LIMIT_S, until

SETTINGS = {**QUIET, "ottla.old.request.versions.enable": "true", "remote.log.manager.task.interval.ms": "100",
            "log.retention.check.interval.ms": "100", "ottla.tier.delete.delay.ms": "500",
            "ottla.tier.restore.point.interval.ms": "500", "share.coordinator.state.topic.num.partitions": "1",
            "log.retention.ms": "-1", "ottla.console.listener": "", "ottla.registry.listener": "",
            "ottla.rest.listener": ""}
TIERED = {"remote_storage_enable": "true", "retention_ms": "-1", "local_retention_ms": "1", "segment_ms": "100"}
# No Kafka is started with these settings.
KAFKA_PROPERTIES = """node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:9093
"""
# The log start offset with which a consumer asks for the stored batches.
STORED_BATCHES = -2
# More empty batches than fit into a fetch of 1 MiB.
LONG = 18_000


class Log(NamedTuple):
    """Partition 0 of a topic."""

    # The offsets of the committed records that are left.
    records: list[int]
    # The start, an offset inside each of up to three gaps, and the end.
    positions: tuple[int, int, int, int, int]


# Each word is a batch, and each letter the key of a record. Every `x` is erased.
SHAPES = {
    "middle": ("a x x b c", (0, 1, 2, 3, 5)),
    "start": ("x x x x a", (0, 1, 2, 3, 5)),
    "end": ("a b c x x x", (0, 3, 4, 5, 6)),
    "all": ("x xx x", (0, 1, 2, 3, 4)),
    "long": (f"a {'x ' * LONG} z", (0, 1, LONG // 2, LONG, LONG + 2)),
    "sparse": ("xaxxbxx x x cxxx", (0, 3, 6, 11, 13)),
}
TRANSACTIONS = Log([4], (0, 1, 6, 8, 10))


def write(site: ErasureCluster, topic: str, words: str) -> list[int]:
    """Appends compressed batches. Returns the offsets, counted from the first, that an erasure leaves."""
    is_single = all(len(word) == 1 for word in words.split())
    producer = site.producer(enable_idempotence=False, batch_num_messages=1 if is_single else 100, linger_ms=1000,
                             compression_type="gzip")
    producer.list_topics(topic, LIMIT_S)
    for word in words.split():
        for letter in word:
            send(producer, topic, letter)
        assert is_single or not producer.flush(LIMIT_S)
    assert not producer.flush(LIMIT_S)
    return [offset for offset, letter in enumerate(words.replace(" ", "")) if letter != "x"]


def send(producer: Producer, topic: str, letter: str, timestamp: int = 0) -> None:
    producer.produce(topic, b"v" * 100, KEY if letter == "x" else letter.encode(), 0, timestamp=timestamp)


def write_transactions(site: ErasureCluster, topic: str) -> None:
    """Two aborted transactions that overlap, of which the first is erased; then three committed ones."""
    first, second = (site.producer(transactional_id=f"{topic}-{number}") for number in (1, 2))
    for producer, letter in ((first, "x"), (second, "n")):
        producer.init_transactions(LIMIT_S)
        producer.begin_transaction()
        send(producer, topic, letter)
        assert not producer.flush(LIMIT_S)
    for end, producer in ((3, first), (4, second)):
        producer.abort_transaction(LIMIT_S)
        until("the marker is written", lambda: RawClient(site.bootstrap).end_offset(topic) == end)
    for letter in "axx":
        first.begin_transaction()
        send(first, topic, letter)
        first.commit_transaction(LIMIT_S)
    until("the last marker is written", lambda: RawClient(site.bootstrap).end_offset(topic) == 10)


def write_shapes(site: ErasureCluster, origin: str, **settings: Any) -> dict[str, Log]:
    """A topic ORIGIN-SHAPE for each shape, not yet erased."""
    logs = {}
    for shape, (words, positions) in SHAPES.items():
        site.create_topic(topic := f"{origin}-{shape}", 1, 1, **settings)
        logs[topic] = Log(write(site, topic, words), positions)
    site.create_topic(topic := f"{origin}-transactions", 1, 1, **settings)
    write_transactions(site, topic)
    return {**logs, topic: TRANSACTIONS}


def erase(site: ErasureCluster, logs: dict[str, Log]) -> dict[str, Log]:
    for topic in logs:
        site.erase(topic)
    return logs


def stored_batches(bootstrap: str, topic: str) -> list[bytes]:
    """The batches of partition 0 as a mirror gets them."""
    client, offset = RawClient(bootstrap), 0
    batches, end = [], client.end_offset(topic)
    while offset < end:
        wanted = {"partition": 0, "fetch_offset": offset, "log_start_offset": STORED_BATCHES,
                  "partition_max_bytes": 1 << 20}
        response = client.call("Fetch", 6, replica_id=-1, max_wait_ms=500, min_bytes=1, max_bytes=1 << 20,
                               isolation_level=0, topics=[{"topic": topic, "partitions": [wanted]}])
        (found,) = response["responses"][0]["partitions"]
        assert not found["error_code"], found
        data, at = found["records"], 0
        while at < len(data):
            base, length, last_delta = struct.unpack_from(">qi11xi", data, at)
            batches.append(data[at:at + 12 + length])
            offset, at = base + last_delta + 1, at + 12 + length
    return batches


def count_empty(bootstrap: str, topic: str) -> int:
    return sum(len(batch) == 61 for batch in stored_batches(bootstrap, topic))


def imported(work: Path, target: Broker) -> dict[str, Log]:
    """Erased logs go into Kafka's format, and from there into the directory of `target`."""
    with Broker(Target.from_env(), work, SETTINGS, "exported") as source:
        site = ErasureCluster(work, source.bootstrap)
        logs = erase(site, write_shapes(site, "imported"))
    (work / "kafka.properties").write_text(KAFKA_PROPERTIES)
    ottla(work, "export", source.data, "--data-dir", work / "kafka", "--config", work / "kafka.properties")
    ottla(work, "import", work / "kafka", "--data-dir", target.data, "--override", "node.id=1")
    return logs


def mirrored(work: Path, target: ErasureCluster) -> dict[str, Log]:
    """The copy of erased logs must have the batches of its source, including the empty ones."""
    with Broker(Target.from_env(), work, SETTINGS, "source") as source:
        site = ErasureCluster(work, source.bootstrap)
        logs = erase(site, write_shapes(site, "mirrored"))
        (work / "source.properties").write_text(f"bootstrap.servers={source.bootstrap}\n")
        target.run("cluster-mirrors", "--mirror", "old", "--create", "--mirror-config", work / "source.properties")
        target.run("cluster-mirrors", "--mirror", "old", "--start", "--topics", "mirrored-.*")
        target.run("cluster-mirrors", "--mirror", "old", "--stop", "--timeout", f"{LIMIT_S - 5}s")
        for topic in logs:
            assert stored_batches(target.bootstrap, topic) == stored_batches(source.bootstrap, topic), topic
    return logs


def restored(work: Path, broker: Broker, erased: dict[str, Log]) -> dict[str, Log]:
    ottla(work, "backup", "--data-dir", broker.data, work / "backup")
    logs = {}
    for topic, log in erased.items():
        logs[copy := topic.replace("erased", "restored")] = log
        ErasureCluster(work, broker.bootstrap).run("restore-topic", work / "backup", "--topic", topic, "--as", copy)
    return logs


def tiered(site: ErasureCluster) -> dict[str, Log]:
    logs = write_shapes(site, "tiered", **TIERED)
    for topic, log in logs.items():
        until(f"{topic} is only in the tier", lambda: site.local_start(topic) == log.positions[-1])
    return erase(site, logs)


def compacted(site: ErasureCluster) -> dict[str, Log]:
    """Compaction keeps the last batch of each producer, without its record."""
    site.create_topic("compacted", cleanup_policy="compact", segment_ms="100", min_cleanable_dirty_ratio="0")
    for step, letter in enumerate("akkkkbc"):
        send(producer := site.producer(), "compacted", letter, timestamp=1_700_000_000_000 + step * 10_000)
        assert not producer.flush(LIMIT_S)
    until("the topic is compacted", lambda: count_empty(site.bootstrap, "compacted") == 3)
    return {"compacted": Log([0, 4, 5, 6], (0, 1, 2, 3, 7))}


@contextmanager
def broker_with_gaps(work: Path) -> Iterator[tuple[Broker, dict[str, Log]]]:
    """The running broker, and its logs by topic."""
    (work / "bucket").mkdir()
    broker = Broker(Target.from_env(), work, {**SETTINGS, "ottla.tier.url": f"file://{work / 'bucket'}"})
    logs = imported(work, broker)
    with broker:
        site = ErasureCluster(work, broker.bootstrap)
        erased = erase(site, write_shapes(site, "erased"))
        logs |= erased | restored(work, broker, erased) | mirrored(work, site) | tiered(site) | compacted(site)
        for origin in ("erased", "imported", "mirrored", "tiered"):
            assert count_empty(broker.bootstrap, f"{origin}-long") == LONG, origin
        yield broker, logs
        assert broker.alive() and not broker.panics, broker.log_tail()
