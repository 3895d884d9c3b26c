"""The invariants that are checked after every step, and by actions while their fault lasts."""

import time

from deployment import Deployment, Need
from failures import LIMIT_S, POLL_S, NotYet, Violation, eventually, require
from reader import Log
from workload import CONSUMER_GROUP, TRANSACTION_GROUP

# How long `ottla status` may report a healthy cluster while clients are not served.
DETECTION_S = 30
# `ottla status` is not polled during a shorter interruption.
GRACE_S = 1
WATCH_S, WATCH_AGAIN_S = 0.3, 10


def check_all(cluster: Deployment) -> None:
    """Without an operator, the cluster serves clients, becomes healthy and stays so; every replica has the data."""
    await_service(cluster)
    eventually("unhealthy", cluster.require_healthy)
    eventually("unreadable-replica", lambda: compare_replicas(cluster))
    eventually("no-delivery", lambda: cluster.delays.compare(cluster.reader))
    if tier := cluster.tier:
        eventually("unserved", lambda: compare_tiered(cluster))
        eventually("erased-record", lambda: tier.search(*cluster.all_directories()))
    for side in cluster.sides if Need.STATE in cluster.needs else ():
        side.reader.switch_node()
        side.estate.check(is_live=side is cluster.live)
    check_no_alarm(cluster)


def compare_tiered(cluster: Deployment) -> None:
    assert cluster.tier
    for topic in cluster.tier.records:
        log = cluster.reader.read(cluster.reader.placement(topic, 0).leader, topic, 0)
        cluster.tier.compare(topic, {offset: (it.key, it.value or b"") for offset, it in log.records.items()})


def await_service(cluster: Deployment) -> None:
    """Waits until clients write to every partition, and read all records and group offsets from the leaders."""
    began = healthy_since = time.monotonic()
    while True:
        cluster.check_processes()
        try:
            cluster.workload.require_progress(began)
            compare_leaders(cluster)
            return
        except NotYet as error:
            reason = error
        if time.monotonic() - began > GRACE_S:
            if alarm := cluster.alarm():
                healthy_since = time.monotonic()
            if time.monotonic() - healthy_since > DETECTION_S:
                raise Violation("healthy-but-unserved", f"`ottla status` was healthy for {DETECTION_S} s, but {reason}")
            if time.monotonic() - began > LIMIT_S:
                raise Violation("unserved", f"after {LIMIT_S} s: {reason}; {alarm}")
            time.sleep(2 * POLL_S)
        time.sleep(POLL_S)


def check_no_alarm(cluster: Deployment) -> None:
    """One alarm may be a late effect of the step, or of a busy machine. A second one, in a longer watch, fails."""
    if first := _watch(cluster, WATCH_S):
        print(f"     alarm after the cluster was healthy: {first}", flush=True)
        eventually("unhealthy", cluster.require_healthy)
        if second := _watch(cluster, WATCH_AGAIN_S):
            raise Violation("false-alarm", f"without a fault, {second}")


def compare_leaders(cluster: Deployment) -> None:
    cluster.reader.switch_node()
    for topic, index, _ in cluster.model.partitions():
        compare_replica(cluster, cluster.reader.placement(topic, index).leader, topic, index)
    compare_group_offsets(cluster)


def compare_replicas(cluster: Deployment) -> None:
    for topic, index, partition in cluster.model.partitions():
        placement = cluster.reader.placement(topic, index)
        is_complete = len(placement.isr) == len(placement.replicas) == len(cluster.voting)
        require(is_complete, f"{partition.name} has {placement}")
        for node in placement.replicas:
            if node != placement.leader:
                compare_replica(cluster, node, topic, index)


def compare_replica(cluster: Deployment, node: int, topic: str, index: int) -> Log:
    """Reads a whole replica, and compares it with the model."""
    partition = cluster.model.topics[topic][index]
    with cluster.model.lock:
        expected = partition.expectation()
    # Transaction markers, and the high watermark of a follower, arrive shortly after the acknowledgement.
    for _ in range(5):
        log = cluster.reader.read(node, topic, index)
        if log.last_stable_offset >= expected.end:
            with cluster.model.lock:
                partition.compare_records(expected, log.records, f"on node {node}")
            return log
        time.sleep(POLL_S / 2)
    raise NotYet(f"{partition.name} on node {node} has the last stable offset {log.last_stable_offset} and the high "
                 f"watermark {log.high_watermark}, but offset {expected.end - 1} was acknowledged")


def compare_group_offsets(cluster: Deployment) -> None:
    def compare(topic: str, group: str) -> None:
        expectations = cluster.model.expectations()[topic]
        deadline = time.monotonic() + DETECTION_S
        while True:
            offsets = cluster.reader.committed(group, topic)
            try:
                with cluster.model.lock:
                    for partition, expected, found in zip(cluster.model.topics[topic], expectations, offsets):
                        partition.compare_commit(expected, group, found)
                return
            except Violation:
                # The offsets of a transaction become visible with its markers, after the commit is acknowledged.
                if group != TRANSACTION_GROUP or time.monotonic() > deadline:
                    raise
            time.sleep(POLL_S)

    for topic in cluster.model.topics:
        for group in (CONSUMER_GROUP, TRANSACTION_GROUP):
            compare(topic, group)


def _watch(cluster: Deployment, seconds: float) -> str | None:
    deadline = time.monotonic() + seconds
    while not (alarm := cluster.alarm()) and time.monotonic() < deadline:
        time.sleep(POLL_S)
    return alarm
