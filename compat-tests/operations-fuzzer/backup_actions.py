"""Backups, restores and `ottla recover`, as in the runbooks of docs/operate/operations.md."""

import copy
import re
import shutil
from pathlib import Path
from random import Random

from checks import compare_leaders
from deployment import TOPICS, Backup, Deployment
from failures import Violation, eventually
from harness.cluster import Node
from model import PARTITIONS


def backup(cluster: Deployment, chance: Random) -> str:
    """Backs up every node, under the load of all clients."""
    shutil.rmtree(cluster.work / "backup", ignore_errors=True)
    (cluster.work / "backup").mkdir()
    folders = {node.number: cluster.work / "backup" / f"node-{node.number}" for node in cluster.nodes}
    before = cluster.model.expectations()
    # This waits for the markers of the transactions that were acknowledged before.
    eventually("unserved", lambda: compare_leaders(cluster))
    for node in chance.sample(cluster.nodes, len(cluster.nodes)):
        cluster.back_up(node, folders[node.number])
    cluster.backup = Backup(folders, cluster.model.as_of(before), cluster.drained, cluster.delays.backed_up(),
                            copy.deepcopy(cluster.side.estate.books))
    for folder in folders.values():
        cluster.verify(folder)
    return f"nodes {list(folders)}"


def restore(cluster: Deployment, _: Random) -> str | None:
    """Returns the whole cluster to its last backup."""
    if not (saved := cluster.backup):
        return None
    with cluster.workload.stopped():
        cluster.kill()
        for node in cluster.nodes:
            cluster.delete_data(node)
        cluster.nodes = [node for node in (*cluster.voting, cluster.spare) if node.number in saved.folders]
        for node in cluster.nodes:
            restore_node(cluster, node, saved.folders[node.number])
        cluster.model.topics = copy.deepcopy(saved.topics)
        cluster.drained = saved.drained
        cluster.delays.restore(saved.delays, is_target_tiered=bool(cluster.tier))
        estate = cluster.side.estate
        if cluster.tier:
            # The tier has a record of all other changes.
            estate.books.is_protected = saved.state.is_protected
        else:
            estate.books = copy.deepcopy(saved.state)
        if cluster.is_single:
            cluster.start()
        effect = "the only node" if cluster.is_single else f"recovered on node {_recover_newest(cluster).number}"
        eventually("unhealthy", cluster.require_healthy)
        eventually("unserved", lambda: compare_leaders(cluster))
    return effect


def restore_node(cluster: Deployment, node: Node, folder: Path) -> None:
    cluster.ottla_on(node, "restore", folder, *cluster.directories(node))
    if cluster.tier:
        shutil.copy(folder.with_suffix(".ring"), node.data / "key-ring")


def restore_topic(cluster: Deployment, chance: Random) -> str | None:
    """Deletes a topic, and restores it from the last backup."""
    if not (saved := cluster.backup):
        return None
    topic = chance.choice(list(TOPICS))
    with cluster.workload.stopped():
        cluster.delete_topic(topic)
        folders = saved.folders.values()
        output = cluster.ottla("restore-topic", *folders, "--topic", topic, *cluster.key_flags(*folders))
        cluster.model.topics[topic] = copy.deepcopy(saved.topics[topic])
        cluster.await_topic(topic, PARTITIONS)
        if f"restored {topic}: {PARTITIONS} partitions" not in output:
            raise Violation("command", f"`ottla restore-topic` exits with code 0, but prints: {output}")
        eventually("unserved", lambda: compare_leaders(cluster))
    return topic


def recover(cluster: Deployment, chance: Random) -> str:
    """Recovers the quorum while the clients run. All replicas were in sync, so no record may be lost."""
    if chance.random() < 0.5 or cluster.is_single:
        for node in cluster.voting:
            node.kill()
        return f"on node {_recover_newest(cluster).number}; the others rejoin"
    survivor, *lost = chance.sample(cluster.voting, len(cluster.voting))
    for node in lost:
        node.kill()
    survivor.kill()
    _recover_on(cluster, survivor)
    for node in lost:
        cluster.replace_disk(node)
    cluster.start_missing()
    return f"on node {survivor.number}; the others have new disks"


def _recover_newest(cluster: Deployment) -> Node:
    """Recovers the stopped voter with the newest metadata, lets the others rejoin, and starts all nodes."""
    def metadata_end(node: Node) -> int:
        plan = cluster.ottla_on(node, "recover", "--dry-run")
        return int(re.findall(r"metadata ends at offset (\d+)", plan)[0])

    newest = max(cluster.voting, key=metadata_end)
    _recover_on(cluster, newest)
    for node in cluster.voting:
        if node is not newest:
            cluster.ottla_on(node, "recover", "--rejoin", "--yes")
    cluster.start_missing()
    return newest


def _recover_on(cluster: Deployment, node: Node) -> None:
    """The node becomes ready while the other voters are stopped, which proves that it is the only voter."""
    cluster.ottla_on(node, "recover", "--yes")
    node.start()
