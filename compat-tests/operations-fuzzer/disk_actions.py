"""Disks that hang, fail reads, hold damaged files or fill up.

Each action damages one node at most, and returns only after it is repaired, so every record always has two good copies.
"""

import shutil
import signal
import time
from contextlib import nullcontext, suppress
from pathlib import Path
from random import Random

from confluent_kafka import Producer

from checks import await_service, compare_leaders
from deployment import EVENTS, VOLUME_BYTES, Deployment
from failures import LIMIT_S, POLL_S, NotYet, Violation, eventually, require
from harness import admin_requests
from harness.cluster import Node
from harness.operated import produce
from harness.sick_disk import Fault, flip_bit, flip_random_bit, last_group
from model import PARTITIONS
from topic_actions import configure
from workload import PRODUCER_SETTINGS

SCRUB_PASSES = "ottla_scrub_passes_total"
DAMAGE_GAUGES = ("ottla_damaged_replica_count", "ottla_damaged_file_count")
# The default of `ottla.disk.reserve.bytes` on a small volume.
RESERVE_BYTES = VOLUME_BYTES // 20
BULK, BULK_PARTITIONS, BULK_VALUE_BYTES = "bulk", 16, 10_000
COMPACTION_WATCH_S = 4
SCRATCH, LOCAL = "scratch", "local"
# How long the disks stay full, which includes any failover that this causes.
FULL_WATCH_S = 10


def seal(cluster: Deployment, _: Random) -> str:
    """Not a fault: it moves the records so far into sealed files, so that later steps work on those."""
    nodes = [node for node in cluster.nodes if node.number != cluster.drained][:3]
    _seal(cluster, nodes)
    return f"nodes {[node.number for node in nodes]}"


def hung_disk(cluster: Deployment, chance: Random) -> str:
    node = _choose_leader(cluster, chance)
    fault = chance.choice([Fault.HANG_WRITES, Fault.HANG])
    disk = cluster.disks[node.number]
    print(f"     injecting {fault.name} on node {node.number}", flush=True)
    with disk.injected(fault):
        eventually("no-effect", lambda: require(disk.hits(), f"node {node.number} does not use its disk"))
        await_service(cluster)
    return f"{fault.name} on node {node.number}"


def read_errors(cluster: Deployment, chance: Random) -> str | None:
    node = _choose_leader(cluster, chance)
    _seal(cluster, [node])
    disk = cluster.disks[node.number]
    print(f"     failing reads of sealed files on node {node.number}", flush=True)
    with disk.injected(Fault.FAIL_READS, node.data / "records" / "sealed"):
        await_service(cluster)
    _await_repair(cluster, node)
    return f"{disk.hits()} reads of sealed files on node {node.number}" if disk.hits() else None


def corrupt_values(cluster: Deployment, chance: Random) -> str:
    return _corrupt(cluster, chance, "values/*.values")


def corrupt_sealed(cluster: Deployment, chance: Random) -> str:
    return _corrupt(cluster, chance, "sealed/*.sealed")


def corrupt_index(cluster: Deployment, chance: Random) -> str:
    return _corrupt(cluster, chance, "rows/*.sst")


def missing_sealed(cluster: Deployment, chance: Random) -> str:
    """Deletes one sealed file or all. The node is stopped meanwhile, because it could still read an open file."""
    node = _choose_leader(cluster, chance)
    _seal(cluster, [node])
    cluster.stop_node(node)
    files = _files(cluster, node, "sealed/*.sealed")
    files = chance.sample(files, min(len(files), chance.choice([1, len(files)])))
    print(f"     deleting {[path.name for path in files]} on node {node.number}", flush=True)
    for path in files:
        path.unlink()
    node.start()
    _await_repair(cluster, node)
    return f"{len(files)} files on node {node.number}"


def damaged_last_write(cluster: Deployment, chance: Random) -> str | None:
    """All nodes crash at once, and a bit flips in the last write of one."""
    node = chance.choice(cluster.nodes)
    if len(cluster.directories(node)) > 1:
        return None
    is_acknowledged = chance.random() < 0.8
    with cluster.workload.stopped() if is_acknowledged else nullcontext():
        if is_acknowledged:
            # Under load, the last write is rarely acknowledged yet.
            producer = Producer({**PRODUCER_SETTINGS, "bootstrap.servers": cluster.bootstrap})
            cluster.workload.producer.send(producer, EVENTS, chance.randrange(PARTITIONS))
            producer.flush(LIMIT_S)
        for other in cluster.nodes:
            other.signal(signal.SIGSTOP)
        cluster.kill()
    path = _files(cluster, node, "values/*.values")[-1]
    if group := last_group(path.read_bytes()):
        flip_bit(path, chance.choice(group), chance.randrange(8))
    try:
        cluster.start_missing()
    except RuntimeError:
        # The write was also in the index, so the node cannot drop it. That is a lost disk.
        if "previously flushed data is unreadable" not in node.log_tail():
            raise
        node.kill()
        cluster.replace_disk(node)
        cluster.start_missing()
    return f"node {node.number}" if group else None


def full_disk(cluster: Deployment, chance: Random) -> str:
    """Another program fills a volume into the reserve. The other nodes must serve until it frees the space."""
    node = _choose_leader(cluster, chance)
    has_local_topic = chance.random() < 0.7
    if has_local_topic:
        admin_requests.create_topic(node.bootstrap, LOCAL, [node.number], {"min.insync.replicas": "1"}, 1)
        cluster.await_topic(LOCAL, 1)
    _fill_up(cluster, [node])
    await_service(cluster)
    cluster.volumes[node.number].give_back()
    if has_local_topic:
        cluster.delete_topic(LOCAL)
    return f"node {node.number}" + (", which has an unreplicated topic" if has_local_topic else "")


def full_disks(cluster: Deployment, _: Random) -> str:
    """All volumes fill together. Consumers must still read and commit."""
    def require_commit() -> None:
        coordinator = cluster.reader.call(cluster.nodes[0].number, "FindCoordinator", 0, key="full")
        require(not coordinator["error_code"], f"FindCoordinator returns {coordinator}")
        offset = {"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}
        response = cluster.reader.call(coordinator["node_id"], "OffsetCommit", 2, group_id="full", member_id="",
                                       generation_id_or_member_epoch=-1, retention_time_ms=-1,
                                       topics=[{"name": EVENTS, "partitions": [offset]}])
        require(not response["topics"][0]["partitions"][0]["error_code"], f"OffsetCommit returns {response}")

    # An open transaction would block the read of everything that was acknowledged behind it.
    with cluster.workload.stopped(cluster.workload.transactions):
        _fill_up(cluster, cluster.nodes)
        deadline = time.monotonic() + FULL_WATCH_S
        while time.monotonic() < deadline:
            eventually("unserved", require_commit)
            eventually("unserved", lambda: compare_leaders(cluster))
            time.sleep(POLL_S)
        for node in cluster.nodes:
            cluster.volumes[node.number].give_back()
    return f"nodes {[node.number for node in cluster.nodes]}"


def _fill_up(cluster: Deployment, nodes: list[Node]) -> None:
    def require_reported() -> None:
        # A node frees some space of its own, such as spare value files.
        for node in nodes:
            cluster.volumes[node.number].leave(RESERVE_BYTES * 7 // 8)
        require(cluster.alarm(), f"`ottla status` is healthy, but the disk of node {nodes[0].number} is full")

    eventually("healthy-but-unserved", require_reported)


def full_compaction(cluster: Deployment, chance: Random) -> str:
    """Compaction starts on a volume that is 88 % full. Deleting the topic must free it, also after a restart."""
    node = _choose_leader(cluster, chance)
    volume = cluster.volumes[node.number]
    settings = {"min.insync.replicas": "1", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"}
    admin_requests.create_topic(node.bootstrap, BULK, [node.number], settings, BULK_PARTITIONS)
    cluster.await_topic(BULK, BULK_PARTITIONS)
    _fill(cluster, node, chance)
    configure(cluster, BULK, "cleanup.policy", "compact")
    # Compaction may complete or wait for space, so there is no event to wait for.
    least = volume.free()
    deadline = time.monotonic() + COMPACTION_WATCH_S
    while time.monotonic() < deadline:
        least = min(least, volume.free())
        time.sleep(POLL_S)
    if chance.random() < 0.5:
        node.kill()
        node.start()
    cluster.ottla("topics", "delete", BULK, "--yes")
    eventually("disk-stays-full", lambda: require(
        volume.free() > VOLUME_BYTES // 2, f"node {node.number} has {volume.free()} bytes free without the topic"))
    return f"node {node.number}, down to {least >> 10} KiB free"


def _fill(cluster: Deployment, node: Node, chance: Random) -> None:
    """One record in twenty repeats a key, so compaction rewrites almost everything and frees little."""
    volume = cluster.volumes[node.number]
    producer = Producer({"bootstrap.servers": node.bootstrap, "log_level": 0, "linger.ms": 5})
    value = chance.randbytes(BULK_VALUE_BYTES)
    serial = 0
    deadline = time.monotonic() + LIMIT_S
    while volume.used() < VOLUME_BYTES * 0.88:
        for _ in range(10):
            serial += 1
            for index in range(BULK_PARTITIONS):
                producer.produce(BULK, value, b"%d" % (serial - (serial % 20 == 0)), index)
        if producer.flush(LIMIT_S) or time.monotonic() > deadline:
            raise Violation("unserved", f"node {node.number} takes no records with {volume.free()} bytes free")


def _corrupt(cluster: Deployment, chance: Random, pattern: str) -> str:
    node = _choose_leader(cluster, chance)
    aims_at_record = "rows" not in pattern and chance.random() < 0.6
    if "values" not in pattern:
        _seal(cluster, [node])

    def flip() -> str:
        files = _files(cluster, node, pattern)
        for path in chance.sample(files, len(files)):
            # The node deletes, renames and truncates files at any time.
            with suppress(FileNotFoundError, ValueError):
                at = _flip_in_record(cluster, path, chance) if aims_at_record else flip_random_bit(path, chance)
                if at is not None:
                    return f"byte {at} of {path.name} on node {node.number}"
        raise NotYet(f"node {node.number} has no data in {pattern}")

    flipped = eventually("no-effect", flip)
    print(f"     flipping a bit in {flipped}", flush=True)
    _await_repair(cluster, node)
    return flipped


def _flip_in_record(cluster: Deployment, path: Path, chance: Random) -> int | None:
    """Flips a bit in the value of a record that was not deleted. A random position often hits only dead bytes."""
    with cluster.model.lock:
        values = [write.record.value for _, _, partition in cluster.model.partitions()
                  for write in partition.writes.values()
                  if write.record.value and (write.offset or 0) >= partition.start]
    data = path.read_bytes()
    for value in chance.sample(values, len(values)):
        if (at := data.find(value)) >= 0:
            at += chance.randrange(len(value))
            flip_bit(path, at, chance.randrange(8))
            return at
    return None


def _await_repair(cluster: Deployment, node: Node) -> None:
    """Clients are served, the scrubber completes two passes and leaves no damage, and the node's files verify."""
    first: float | None = None

    def require_repaired() -> None:
        nonlocal first
        cluster.check_processes()
        metrics = cluster.metrics(node)
        # A binary without a scrubber is judged by `ottla verify` alone.
        if (passes := metrics.get(SCRUB_PASSES)) is not None:
            if first is None:
                first = passes
            elif passes < first:
                first = 0  # the node restarted in its process
            require(passes >= first + 2, f"node {node.number} completed {passes - first:.0f} scrub passes")
            damage = {name: metrics[name] for name in DAMAGE_GAUGES if metrics[name]}
            require(not damage, f"node {node.number} reports {damage}")
        cluster.require_healthy()

    with suppress(NotYet):
        first = cluster.metrics(node).get(SCRUB_PASSES)
    await_service(cluster)
    eventually("no-repair", require_repaired)
    await_service(cluster)
    copy = cluster.work / "repaired"
    cluster.back_up(node, copy)
    cluster.verify(copy)
    shutil.rmtree(copy)


def _choose_leader(cluster: Deployment, chance: Random) -> Node:
    """The leader of a random partition. It also follows other partitions, so a fault affects both roles."""
    topic, index, _ = chance.choice(cluster.model.partitions())
    node: Node = cluster.node(eventually("unserved", lambda: cluster.reader.placement(topic, index)).leader)
    return node


def _files(cluster: Deployment, node: Node, pattern: str) -> list[Path]:
    return sorted(path for directory in cluster.directories(node) for path in (directory / "records").glob(pattern))


def _seal(cluster: Deployment, nodes: list[Node]) -> None:
    """A node seals a small value file only if it holds a deleted batch, so this writes one and deletes it."""
    def sealed(node: Node) -> set[Path]:
        return set(_files(cluster, node, "sealed/*.sealed"))

    before = [sealed(node) for node in nodes]
    replicas = [node.number for node in nodes]
    # The second topic gets the other directory of a node that has two.
    topics = [f"{SCRATCH}-{number}" for number in range(2 if cluster.layout.two_directories else 1)]
    for topic in topics:
        admin_requests.create_topic(nodes[0].bootstrap, topic, replicas, {"min.insync.replicas": "1"}, 1)
        cluster.await_topic(topic, 1)
        produce(nodes[0].bootstrap, topic)
    for topic in topics:
        cluster.delete_topic(topic)
    for node, files in zip(nodes, before):
        eventually("no-sealing", lambda: require(sealed(node) - files, f"node {node.number} has no new sealed file"))
