"""What an acknowledgement, the high watermark and read_committed promise, each at the moment when it matters.

Killing a process under load rarely shows these faults: the kernel keeps unsynced writes, and followers catch up within
a millisecond. These cases hold a sync, a follower or a transaction, and look at what clients see meanwhile.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from harness import admin_requests
from harness.cluster import Node
from harness.fixture import ClusterFixture
from harness.operated import OperatedCluster
from harness.raw_client import RawClient
from harness.sick_disk import Fault, SickDisk
from harness.waiting import LIMIT_S, until

TOPIC = "guarded"
# A node that a case holds stays registered and in the ISR, however slow the machine is.
NO_TIMEOUTS = {"broker.session.timeout.ms": "600000", "replica.lag.time.max.ms": "600000",
               "ottla.disk.stall.timeout.ms": "600000"}
# How long an acknowledgement that must not arrive is given to arrive.
SILENCE_S = 0.3
CONSUMER, DEBUGGING_CONSUMER = -1, -2


class Writer:
    """A producer for partition 0 that sends each record in a request of its own."""

    def __init__(self, node: Node, acks: str) -> None:
        self.producer = Producer({"bootstrap.servers": node.bootstrap, "acks": acks, "linger.ms": 0, "log_level": 0})
        self.results: list[object] = []

    def send(self, value: bytes) -> None:
        self.producer.produce(TOPIC, value, partition=0, on_delivery=lambda error, _: self.results.append(error))

    def is_waiting(self, seconds: float = 0) -> bool:
        return self.producer.flush(seconds) > 0

    def write(self, *values: bytes) -> None:
        """Waits for the acknowledgement of each value, and of those that were sent before."""
        for value in values:
            self.send(value)
            assert not self.is_waiting(LIMIT_S)
        assert not self.is_waiting(LIMIT_S) and not any(self.results), self.results


def fetch(node: Node, replica_id: int = CONSUMER) -> dict[str, Any]:
    """The node's response for partition 0, from offset 0. A follower responds too."""
    partition = {"partition": 0, "current_leader_epoch": -1, "fetch_offset": 0, "log_start_offset": -1,
                 "partition_max_bytes": 1 << 20}
    response = RawClient(node.bootstrap).call(
        "Fetch", 11, replica_id=replica_id, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20, isolation_level=0,
        session_id=0, session_epoch=-1, topics=[{"topic": TOPIC, "partitions": [partition]}], forgotten_topics_data=[],
        rack_id="")
    return response["responses"][0]["partitions"][0]


def await_high_watermark(node: Node, offset: int) -> None:
    until(f"high watermark {offset} on node {node.number}", lambda: fetch(node)["high_watermark"], offset.__eq__,
          limit_s=30)


def consume(node: Node, isolation: str = "read_uncommitted") -> list[bytes]:
    return [it.value() for it in ClusterFixture(node.bootstrap).consume(TOPIC, 1, start=0, isolation_level=isolation)]


@contextmanager
def paused(node: Node) -> Iterator[None]:
    node.signal(signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, node.pid, os.WSTOPPED | os.WNOWAIT)
        yield
    finally:
        node.signal(signal.SIGCONT)


@pytest.mark.parametrize(("acks", "nodes", "held"), [("1", 1, 1), ("all", 1, 1), ("all", 2, 1), ("all", 2, 2)],
                         ids=["acks_1", "acks_all", "leader", "follower"])
def test_no_acknowledgement_before_the_sync(work: Path, acks: str, nodes: int, held: int) -> None:
    cluster = OperatedCluster(work, 1, nodes - 1, NO_TIMEOUTS)
    disk = SickDisk(cluster.node(held))
    leader = cluster.node(1)
    with cluster:
        cluster.create(TOPIC, {"min.insync.replicas": str(nodes)}, list(range(1, nodes + 1)))
        writer = Writer(leader, acks)
        writer.write(b"synced")
        with disk.injected(Fault.HANG_SYNCS, cluster.node(held).data / "records" / "values"):
            writer.send(b"unsynced")
            until("the sync of the record", lambda: disk.hits() or not writer.is_waiting())
            assert writer.is_waiting(SILENCE_S), "the record was acknowledged before it was synced"
            assert fetch(leader)["high_watermark"] == 1
        writer.write()
        assert consume(leader) == [b"synced", b"unsynced"]


def test_a_new_leader_keeps_the_high_watermark_until_its_follower_fetches(work: Path) -> None:
    with OperatedCluster(work, 1, 3, NO_TIMEOUTS) as cluster:
        old_leader, new_leader, follower = cluster.nodes[1:]
        cluster.create(TOPIC, {"min.insync.replicas": "2"}, [2, 3, 4])
        writer = Writer(old_leader, "1")
        writer.write(b"committed-1", b"committed-2")
        await_high_watermark(new_leader, 2)
        with paused(follower):
            writer.write(b"uncommitted")
            until("the copy", lambda: b"uncommitted" in (fetch(new_leader, DEBUGGING_CONSUMER)["records"] or b""))
            assert fetch(old_leader)["high_watermark"] == 2
            old_leader.kill()
            until("the failover", lambda: serves_as_leader(new_leader))
            assert sorted(admin_requests.partitions(new_leader.bootstrap)[TOPIC][0]["isr_nodes"]) == [3, 4]
            response = fetch(new_leader)
            assert response["high_watermark"] == 2
            assert b"committed-2" in response["records"] and b"uncommitted" not in response["records"]
        await_high_watermark(new_leader, 3)
        assert consume(new_leader) == [b"committed-1", b"committed-2", b"uncommitted"]


def serves_as_leader(node: Node) -> bool:
    """Only a leader accepts a consumer's Fetch v4."""
    partition = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1}
    response = RawClient(node.bootstrap).call("Fetch", 4, replica_id=CONSUMER, max_wait_ms=0, min_bytes=0, max_bytes=1,
                                              isolation_level=0, topics=[{"topic": TOPIC, "partitions": [partition]}])
    return response["responses"][0]["partitions"][0]["error_code"] == 0


def test_read_committed_sees_neither_aborted_nor_open_transactions(work: Path) -> None:
    settings = {"transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1",
                "transaction.state.log.num.partitions": "1"}
    with OperatedCluster(work, 1, settings=settings) as cluster:
        node = cluster.node(1)
        cluster.create(TOPIC)
        producer = Producer({"bootstrap.servers": node.bootstrap, "transactional.id": "writer", "log_level": 0,
                             "transaction.timeout.ms": 600_000})
        producer.init_transactions(LIMIT_S)

        def begin(value: bytes) -> None:
            producer.begin_transaction()
            producer.produce(TOPIC, value, partition=0)
            assert producer.flush(LIMIT_S) == 0

        begin(b"committed")
        producer.commit_transaction(LIMIT_S)
        begin(b"aborted")
        producer.abort_transaction(LIMIT_S)
        begin(b"open")
        Writer(node, "all").write(b"plain")
        assert consume(node) == [b"committed", b"aborted", b"open", b"plain"]
        assert consume(node, "read_committed") == [b"committed"]

        producer.abort_transaction(LIMIT_S)
        until("the abort marker", lambda: fetch(node)["last_stable_offset"] == 7)
        assert consume(node, "read_committed") == [b"committed", b"plain"]
        # After a restart, the records and the list of aborted transactions come from the disk.
        node.kill()
        node.start()
        assert consume(node, "read_committed") == [b"committed", b"plain"]
