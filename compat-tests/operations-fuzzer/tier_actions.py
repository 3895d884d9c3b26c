"""Actions on the tier and its keys. A trial has a tier and a root key only if it has one of these steps."""

import json
import os
import shutil
import time
from random import Random
from typing import Any

from confluent_kafka import Producer

from backup_actions import restore_node
from checks import compare_leaders, compare_tiered
from deployment import LONG_RETENTION, TOPICS, Deployment
from failures import LIMIT_S, NotYet, Violation, eventually, require
from harness.cluster import Cluster
from reader import Reader
from tier_books import TIER_TOPICS, TierBooks

KEYS = 5


def books_of(cluster: Deployment) -> TierBooks:
    assert cluster.tier, "the actions of this file need a tier"
    return cluster.tier


def upload(cluster: Deployment, chance: Random) -> str:
    """Writes batches to both topics, and waits until a restore point has them. Sometimes a node is killed meanwhile."""
    count = chance.choice([3, 30])
    _write(cluster, count)
    if victim := chance.choice(cluster.nodes) if chance.random() < 0.3 else None:
        victim.kill()
        victim.start()
    _await_restorable(cluster)
    return f"{count} batches" + (f", with a kill of node {victim.number}" if victim else "")


def bucket_outage(cluster: Deployment, _: Random) -> str:
    """The bucket is unavailable while records are due, until `ottla status` reports that."""
    bucket = books_of(cluster).bucket
    away = bucket.rename(bucket.with_name("bucket-away"))
    _write(cluster, 5)
    eventually("healthy-but-unserved", lambda: require("tier" in (cluster.alarm() or ""), "no alarm for the tier"))
    away.rename(bucket)
    _await_restorable(cluster)
    return "until it was reported"


def rebuild_manifest(cluster: Deployment, _: Random) -> str:
    """All restore points are lost, and the manifest is rebuilt from the packs."""
    for point in books_of(cluster).bucket.glob("*/restore/*"):
        point.unlink(missing_ok=True)
    cluster.ottla("tier", "rebuild", "--yes")
    _await_restorable(cluster)
    return "without restore points"


def erase(cluster: Deployment, chance: Random) -> str:
    topic, key, books = chance.choice(list(TIER_TOPICS)), f"key-{chance.randrange(KEYS)}", books_of(cluster)
    _write(cluster, KEYS)
    _await_restorable(cluster)
    cluster.side.erase(topic, key.encode())
    for offset, (of_key, value) in list(books.records[topic].items()):
        if of_key == key.encode():
            books.erased.add(value)
            del books.records[topic][offset]
    try:
        books.search(*cluster.all_directories())
    except NotYet as found:
        raise Violation("erased-record", f"the erasure is complete, but {found}") from None
    return f"{key} of {topic}"


def rotate_key(cluster: Deployment, chance: Random) -> str:
    """A new key for new records, or a new root key. The old root key stays, because backups need it."""
    if chance.random() < 0.5:
        cluster.ottla("encryption", "rotate", "--topic", next(iter(TIER_TOPICS)))
        _write(cluster, 3)
        _await_restorable(cluster)
        return "of the topic"
    source = books_of(cluster).root_key
    source.write_text(f"{os.urandom(32).hex()}\n{source.read_text()}")
    cluster.ottla("encryption", "rotate-root")
    return "the root key"


def side_copy(cluster: Deployment, chance: Random) -> str | None:
    """A backup is served alone beside the cluster, and expires all tiered records that it knows."""
    if not (saved := cluster.backup):
        return None
    voter = chance.choice(cluster.voting)
    shutil.rmtree(cluster.work / "copy", ignore_errors=True)
    with_copy = Cluster(cluster.work / "copy", 1, {**voter.settings, "min.insync.replicas": "1"})
    (node,) = with_copy.nodes
    node.number, node.settings["node.id"] = voter.number, str(voter.number)
    node.settings["log.dirs"] = ",".join(map(str, cluster.directories(node)))
    node.settings.pop("ottla.registry.listener", None)
    node.work.mkdir()
    restore_node(cluster, node, saved.folders[voter.number])
    cluster.ottla_on(node, "recover", "--alone", "--yes")
    try:
        node.start()
        reader = Reader(lambda: {node.number: node.bootstrap})
        for topic in TIER_TOPICS:
            configs = [{"name": "retention.ms", "config_operation": 0, "value": "1"}]
            resources = [{"resource_type": 2, "resource_name": topic, "configs": configs}]
            reader.call(node.number, "IncrementalAlterConfigs", 0, resources=resources, validate_only=False)
        time.sleep(10)  # Several times the delays after which an owner would have deleted the packs.
    finally:
        node.kill()
    return f"of node {voter.number}"


def restore_cluster(cluster: Deployment, _: Random) -> str:
    """All disks and the default retention are lost. The topics under load are not tiered, and are recreated."""
    _await_restorable(cluster)
    with cluster.workload.stopped():
        cluster.kill()
        brokers = ",".join(str(node.number) for node in cluster.nodes)
        for node in cluster.nodes:
            cluster.delete_data(node)
            node.settings.pop(LONG_RETENTION, None)
            cluster.ottla_on(node, "restore-cluster", "--yes", "--brokers", brokers)
        cluster.backup = cluster.drained = None
        cluster.delays.lose_untiered()
        cluster.start_missing()
        eventually("unhealthy", cluster.require_healthy)
        eventually("unserved", lambda: compare_tiered(cluster))
        for topic in TOPICS:
            cluster.delete_topic(topic)
            cluster.create_topic(topic)
        eventually("unserved", lambda: compare_leaders(cluster))
    return f"on the brokers {brokers}"


def _write(cluster: Deployment, count: int) -> None:
    """So many batches with one record each, and one whose key is never erased."""
    books, failures = books_of(cluster), []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "batch.num.messages": 1,
                         "log_level": 0})

    def note(error: object, message: Any) -> None:
        if error:
            failures.append(error)
        else:
            books.records[message.topic()][message.offset()] = (message.key(), message.value())

    for topic in TIER_TOPICS:
        for key in (*(f"key-{number % KEYS}" for number in range(count)), "last"):
            producer.produce(topic, f"<{topic}:{os.urandom(8).hex()}>", key, on_delivery=note)
    if producer.flush(LIMIT_S) or failures:
        raise Violation("unserved", f"a tiered topic takes no records: {failures[:1]}")


def _await_restorable(cluster: Deployment) -> None:
    await_ends(cluster, {topic: max(records, default=-1) + 1 for topic, records in books_of(cluster).records.items()})


def await_ends(cluster: Deployment, wanted: dict[str, int]) -> None:
    """Waits until `restore-cluster` would restore partition 0 of these topics up to these offsets."""
    def require_all() -> None:
        try:
            output = cluster.ottla_on(cluster.voting[0], "restore-cluster", "--dry-run", "--json")
        except Violation as failure:
            raise NotYet(str(failure)) from None
        ends = {topic["name"]: topic["partitions"][0]["end"] for topic in json.loads(output)["topics"]}
        for topic, end in wanted.items():
            require(ends.get(topic, -1) >= end, f"the restore point has {topic} up to offset {ends.get(topic)}")

    eventually("no-upload", require_all)
