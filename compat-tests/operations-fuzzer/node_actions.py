"""Actions on nodes: restarts, kills, upgrades, drains and lost disks, as in docs/operate/operations.md."""

import json
from random import Random

from checks import await_service
from deployment import Deployment
from failures import Violation, eventually, require
from harness.cluster import Node


def restart(cluster: Deployment, chance: Random) -> str:
    node = chance.choice(cluster.nodes)
    if cluster.is_single:
        cluster.stop_node(node)
    else:
        _stop_when_safe(cluster, node)
        await_service(cluster)
    _start_and_catch_up(cluster, node)
    return f"node {node.number}"


def kill(cluster: Deployment, chance: Random) -> str:
    """Kills one node, which clients must survive, or several at once."""
    nodes = chance.sample(cluster.nodes, min(chance.choice([1, 1, 2, len(cluster.nodes)]), len(cluster.nodes)))
    for node in nodes:
        node.kill()
    if len(nodes) == 1 < len(cluster.nodes) and chance.random() < 0.7:
        await_service(cluster)
    cluster.start_missing()
    return f"nodes {[node.number for node in nodes]}"


def replace_disk(cluster: Deployment, chance: Random) -> str:
    node = chance.choice(cluster.nodes)
    _stop_when_safe(cluster, node)
    cluster.replace_disk(node)
    _start_and_catch_up(cluster, node)
    return f"node {node.number}"


def upgrade(cluster: Deployment, chance: Random) -> str | None:
    """Upgrades one node, so that the steps in between run on mixed versions. Finalizes after the last."""
    if not cluster.outdated():
        return None
    node = chance.choice(cluster.outdated())
    _stop_when_safe(cluster, node)
    node.target = cluster.target
    _start_and_catch_up(cluster, node)
    if cluster.outdated():
        return f"node {node.number}"

    def require_finalized() -> None:
        status = json.loads(cluster.ottla("upgrade", "status", "--json"))
        require(status["finalized"], f"the upgrade is not finalized: {status}")

    eventually("unhealthy", cluster.require_healthy)
    cluster.ottla("upgrade", "finalize")
    eventually("command", require_finalized)
    return f"node {node.number}, and finalized"


def drain(cluster: Deployment, chance: Random) -> str:
    """Drains a node until `undrain` or the next drain. Sometimes a node is killed while the replicas move."""
    if cluster.spare not in cluster.nodes:
        cluster.nodes.append(cluster.spare)
        _start_and_catch_up(cluster, cluster.spare)
    hosts = eventually("unserved", lambda: [node for node in cluster.nodes if _replica_count(cluster, node.number)])
    node = chance.choice(hosts)
    if cluster.drained:
        cluster.ottla("drain", str(cluster.drained), "--cancel")
    eventually("unhealthy", cluster.require_healthy)
    victim = chance.choice(cluster.nodes) if chance.random() < 0.3 else None
    if victim:
        cluster.ottla("drain", str(node.number))
        victim.kill()
        _start_and_catch_up(cluster, victim)
    output = cluster.ottla("drain", str(node.number), "--wait")
    cluster.drained = node.number
    if f"Broker {node.number} is empty" not in output:
        raise Violation("command", f"`ottla drain --wait` exits with code 0, but prints: {output}")
    # Only the metadata of other nodes may still lag.
    eventually("command", lambda: require(not _replica_count(cluster, node.number), "the node is not empty"), 10)
    return f"node {node.number}" + (f", with a kill of node {victim.number}" if victim else "")


def undrain(cluster: Deployment, _: Random) -> str | None:
    if not (number := cluster.drained):
        return None
    cluster.ottla("drain", str(number), "--cancel")
    cluster.drained = None
    cluster.ottla("balance", "--wait")
    eventually("command", lambda: require(_replica_count(cluster, number), f"node {number} has no replicas"), 10)
    return f"node {number}"


def _replica_count(cluster: Deployment, number: int) -> int:
    return sum(number in it.replicas for partitions in cluster.reader.placements().values() for it in partitions)


def _stop_when_safe(cluster: Deployment, node: Node) -> None:
    eventually("unhealthy", lambda: cluster.page(node, "/health/may-stop"))
    cluster.stop_node(node)


def _start_and_catch_up(cluster: Deployment, node: Node) -> None:
    node.start()
    eventually("unhealthy", lambda: cluster.page(node, "/health/caught-up"))
