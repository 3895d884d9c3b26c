"""The steps of a rolling upgrade, and the load that runs through it."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count

import pytest

from harness import admin_requests, load
from harness.broker import Target
from harness.cluster import ClusterTarget, Node
from harness.gauges import metrics
from harness.operated import OperatedCluster
from harness.waiting import until

PARTITIONS, RECORD_BYTES = 3, 200
ELECTIONS = count()


class Rollout:
    """Restarts nodes. After each step, all replicas are in sync and every partition has acknowledged new records."""

    def __init__(self, cluster: OperatedCluster, ledger: load.Ledger) -> None:
        self.cluster, self.ledger = cluster, ledger

    def install(self, node: Node, binary: str, settings: dict[str, str] | None = None) -> None:
        with self.stopped(node):
            use_binary(node, binary)
            node.settings.update(settings or {})

    @contextmanager
    def stopped(self, node: Node) -> Iterator[None]:
        self._stop(node)
        self.controller()
        self.ledger.await_every_partition()
        yield
        node.start()
        until("all replicas are in sync", self._is_in_sync)
        self.ledger.await_every_partition()

    def finalize(self) -> None:
        self.cluster.ottla("upgrade finalize")
        until("the upgrade is finalized", lambda: self.cluster.upgrade_status()["finalized"])
        assert not self.cluster.upgrade_status()["can_roll_back"]

    def check_fails_startup(self, node: Node, old_binary: str) -> None:
        """The old binary rejects the node's finalized data. The node then returns with its current binary."""
        current = node.target
        with self.stopped(node):
            use_binary(node, old_binary)
            with pytest.raises(RuntimeError, match=r"(?is)\(exit code [1-9].*(unsupported.?version|feature)"):
                node.start()
            node.target = current

    def elect(self, wanted: Node) -> None:
        """Makes a voter the active controller, by leaving it alone with a voter whose metadata log is shorter."""
        for _ in range(3):
            if (active := self.controller()) is wanted:
                return
            (third,) = (node for node in self.cluster.voting if node not in (active, wanted))
            self._stop(third)
            admin_requests.create_topic(wanted.bootstrap, f"election-{next(ELECTIONS)}", 1, {}, 1)
            self._stop(active)
            third.start()
            active.start()
            until("all replicas are in sync", self._is_in_sync)
        assert self.controller() is wanted

    def controller(self) -> Node:
        def only_active() -> Node | None:
            active = [node for node in self.cluster.voting
                      if node.process and metrics(node).get("kafka_controller_kafkacontroller_activecontrollercount")]
            return active[0] if len(active) == 1 else None

        return until("one active controller", only_active)

    def _stop(self, node: Node) -> None:
        self.cluster.check_nodes()
        assert node.stop() == 0, node.log_tail()

    def _is_in_sync(self) -> bool:
        self.cluster.check_nodes()
        return all(partition["leader_id"] >= 0 and len(partition["isr_nodes"]) == len(partition["replica_nodes"])
                   for node in self.cluster.running()
                   for partitions in admin_requests.partitions(node.bootstrap).values() for partition in partitions)


def use_binary(node: Node, binary: str) -> None:
    """Takes effect at the node's next start."""
    node.target = ClusterTarget(Target("ottla", binary))


@contextmanager
def under_load(cluster: OperatedCluster, settings: dict[str, str] | None = None,
               pipelined: bool = False) -> Iterator[Rollout]:
    """Runs the cluster with an acks=all producer. Afterwards, every acknowledged record must be there exactly once.

    The producer may be `pipelined` only if no node runs a release before 0.2."""
    producer = {"acks": "all", "enable.idempotence": True, "log_level": 0, **({} if pipelined else load.ONE_IN_FLIGHT)}
    with cluster:
        cluster.create("load", {"min.insync.replicas": "2", **(settings or {})}, 3, PARTITIONS)
        bootstrap = ",".join(node.bootstrap for node in cluster.running())
        ledger = load.Ledger(bootstrap, "load", PARTITIONS, RECORD_BYTES, producer, pause_s=0.01)
        ledger.start()
        try:
            ledger.await_every_partition()
            yield Rollout(cluster, ledger)
            ledger.await_every_partition()
            ledger.stop()
        finally:
            ledger.stopping.set()
            ledger.producer.purge()
        load.verify(bootstrap, ledger, exactly_once=True)
        cluster.check_data()
