"""Actions that delete records: topic deletion, DeleteRecords, retention and compaction."""

import time
from random import Random

from checks import await_service, compare_leaders, compare_replica
from deployment import EVENTS, STATE, TOPICS, Deployment
from failures import eventually, require
from harness import admin_requests
from model import PARTITIONS

RETENTION_MS = 2000
DELETE_RETENTION_MS = 1000


def recreate_topic(cluster: Deployment, chance: Random) -> str:
    """Sometimes a node is down meanwhile, and returns with the replicas of the deleted topic."""
    topic = chance.choice(list(TOPICS))
    absent = chance.choice(cluster.nodes) if chance.random() < 0.4 and not cluster.is_single else None
    with cluster.workload.stopped():
        if absent:
            cluster.stop_node(absent)
        cluster.delete_topic(topic)
        if absent and len(cluster.nodes) - bool(cluster.drained) < 4:
            # Three replicas need three available brokers.
            absent.start()
            eventually("unhealthy", cluster.require_healthy)
        cluster.create_topic(topic)
        cluster.start_missing()
        eventually("unserved", lambda: compare_leaders(cluster))
    return topic + (f", deleted while node {absent.number} is down" if absent else "")


def delete_records(cluster: Deployment, chance: Random) -> str | None:
    index = chance.randrange(PARTITIONS)
    partition = cluster.model.topics[EVENTS][index]
    end = cluster.model.expectations()[EVENTS][index].end
    if end <= partition.start:
        return None
    offset = partition.start + max(1, round((end - partition.start) * chance.choice([0.1, 0.5, 0.9, 1])))

    def request() -> None:
        wanted = [{"name": EVENTS, "partitions": [{"partition_index": index, "offset": offset}]}]
        leader = cluster.reader.placement(EVENTS, index).leader
        response = cluster.reader.call(leader, "DeleteRecords", 1, topics=wanted, timeout_ms=3000)
        result = response["topics"][0]["partitions"][0]
        require(not result["error_code"] and result["low_watermark"] >= offset, f"DeleteRecords returns {result}")

    eventually("command", request)
    partition.start = offset
    return f"{partition.name} below offset {offset}"


def retention(cluster: Deployment, _: Random) -> str:
    """Shortens `retention.ms` until all existing records have expired on every replica."""
    ends = [expected.end for expected in cluster.model.expectations()[EVENTS]]
    configure(cluster, EVENTS, "retention.ms", str(RETENTION_MS))

    def require_expired() -> None:
        for index, end in enumerate(ends):
            for node in cluster.reader.placement(EVENTS, index).replicas:
                start = cluster.reader.read(node, EVENTS, index).start
                require(start >= end, f"{EVENTS}-{index} on node {node} starts at {start}, but expired up to {end}")

    eventually("no-retention", require_expired)
    configure(cluster, EVENTS, "retention.ms", "-1")
    for partition, end in zip(cluster.model.topics[EVENTS], ends):
        # A sweep that is in progress may still apply the short retention, so only half of it is relied on.
        partition.expired_before_ms = int(time.time() * 1000) - RETENTION_MS // 2
        partition.start = max(partition.start, end)
    return f"{EVENTS} below offsets {ends}"


def compaction(cluster: Deployment, chance: Random) -> str:
    """Waits until no key has two of the records that exist now. Compaction may then stay on for later steps."""
    ends = [expected.end for expected in cluster.model.expectations()[STATE]]
    configure(cluster, STATE, "min.cleanable.dirty.ratio", "0.01")

    def require_compacted() -> None:
        for index, end in enumerate(ends):
            log = compare_replica(cluster, cluster.reader.placement(STATE, index).leader, STATE, index)
            keys = [record.key for offset, record in log.records.items() if offset < end]
            require(len(keys) == len(set(keys)), f"{STATE}-{index} has {len(keys)} records of {len(set(keys))} keys")

    eventually("no-compaction", require_compacted)
    if chance.random() < 0.5:
        return f"{STATE}, and it stays on"
    configure(cluster, STATE, "min.cleanable.dirty.ratio", "1.0")
    return STATE


def long_absence(cluster: Deployment, chance: Random) -> str:
    """A node is down until the others have removed tombstones and markers that it has never seen."""
    node = chance.choice(cluster.nodes)
    for partition in cluster.model.topics[STATE]:
        partition.may_lack_tombstones = True
    configure(cluster, STATE, "delete.retention.ms", str(DELETE_RETENTION_MS))
    configure(cluster, STATE, "min.cleanable.dirty.ratio", "0.01")
    node.kill()
    await_service(cluster)
    # The workload does not tell which of its records are gone, so there is no event to wait for.
    seconds = chance.randint(4, 8)
    time.sleep(seconds)
    configure(cluster, STATE, "delete.retention.ms", "86400000")
    configure(cluster, STATE, "min.cleanable.dirty.ratio", "1.0")
    node.start()
    return f"node {node.number} for {seconds} s"


def configure(cluster: Deployment, topic: str, name: str, value: str) -> None:
    def require_set() -> None:
        for number, address in cluster.reader.addresses().items():
            found = admin_requests.own_settings(address, topic).get(name)
            require(found == value, f"node {number} has {name}={found} for {topic}, not {value}")

    cluster.ottla("configs", "set", "--topic", topic, f"{name}={value}")
    eventually("command", require_set)
