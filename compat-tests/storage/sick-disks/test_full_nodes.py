"""Full disks in a cluster: failover partition by partition, consumer groups, and deletions that free the space."""

import time
from pathlib import Path

from confluent_kafka import Consumer
from sick_cluster import SickCluster
from small_volumes import MIB, RESERVE_BYTES, delete_records, on_volumes, write

from harness.cluster import Node
from harness.fixture import read_to_end
from harness.volume import Volume, ask
from harness.waiting import until


def fill_up(node: Node, volume: Volume) -> None:
    """Another program takes the space down into the reserve, also what the node frees meanwhile."""
    def is_full() -> bool:
        volume.leave(RESERVE_BYTES * 7 // 8)
        return "records are refused" in ask(node, "/health/ready")

    until(f"the disk of node {node.number} is full", is_full)


def in_sync(cluster: SickCluster, topic: str) -> set[int]:
    return set(cluster.partition(topic)["isr_nodes"])


def test_a_full_leader_hands_over_what_has_other_replicas(tmp_path: Path) -> None:
    with on_volumes(tmp_path, 3) as (cluster, volumes):
        cluster.replicated("orders", [1, 2, 3])
        cluster.replicated("local", [1])
        cluster.fill("orders", 10)
        cluster.fill("local", 10)
        cluster.commit_offsets("group", "orders", {0: 1})
        fill_up(cluster.node(1), volumes[1])
        cluster.fill("orders", 10)
        cluster.commit_offsets("group", "orders", {0: 2})
        cluster.check_data()
        assert in_sync(cluster, "orders") == {2, 3}
        assert in_sync(cluster, "__consumer_offsets") == {1, 2, 3}
        assert " down" not in cluster.await_status("node 1 has a full disk")
        volumes[1].give_back()
        cluster.healthy_status()


def test_groups_read_and_commit_while_all_disks_are_full(tmp_path: Path) -> None:
    with on_volumes(tmp_path, 3) as (cluster, volumes):
        # Each node leads a topic, and none has another leader to rely on.
        topics = {"orders": [1, 2, 3], "second": [2, 3, 1], "third": [3, 1, 2]}
        for topic, replicas in topics.items():
            cluster.replicated(topic, replicas)
        count = write(cluster, "orders", 60 * MIB)
        # Filling a volume takes seconds, and a leader that is full alone hands over. The last step is short.
        for free_bytes in (RESERVE_BYTES * 9 // 8, RESERVE_BYTES * 7 // 8):
            for node in cluster.nodes:
                volumes[node.number].leave(free_bytes)
        for node in cluster.nodes:
            fill_up(node, volumes[node.number])
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "group", "log_level": 0,
                             "auto.offset.reset": "earliest", "enable.partition.eof": True})
        consumer.subscribe(["orders"])
        assert len(read_to_end(consumer, "orders", 1)) == count
        # That nothing happens takes time to show: a full leader would resign after five seconds.
        for offset in range(1, 25):
            cluster.commit_offsets("group", "orders", {0: offset})
            assert " down" not in cluster.await_status("is full")
            time.sleep(0.5)
        assert {topic: cluster.partition(topic)["leader_id"] for topic in topics} == dict(zip(topics, [1, 2, 3]))
        delete_records(cluster, "orders", count)
        cluster.fill("second", 10)


def test_a_full_follower_leaves_the_isr_and_deletes_records(tmp_path: Path) -> None:
    with on_volumes(tmp_path, 3) as (cluster, volumes):
        cluster.replicated("orders", [1, 2, 3])
        count = write(cluster, "orders", 80 * MIB)
        fill_up(cluster.node(3), volumes[3])
        write(cluster, "orders", MIB)
        assert in_sync(cluster, "orders") == {1, 2}
        delete_records(cluster, "orders", count * 3 // 4)
        until("the follower has caught up", lambda: in_sync(cluster, "orders") == {1, 2, 3})
        assert volumes[3].free() > RESERVE_BYTES
