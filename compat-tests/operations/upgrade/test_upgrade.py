"""Rolling upgrades under load, from 1c1c712 (`OTTLA_OLD_BIN`) and from 928d2afa (`OTTLA_PREVIOUS_BIN`)."""

import os
from pathlib import Path

import pytest
from rolling import RECORD_BYTES, under_load

from harness import gated, load, tiered
from harness.operated import ENCRYPTED, OperatedCluster, rejected
from harness.waiting import until

NEW, PREVIOUS = os.environ["OTTLA_BIN"], os.environ["OTTLA_PREVIOUS_BIN"]
from_each_release = pytest.mark.parametrize("old", [os.environ["OTTLA_OLD_BIN"], PREVIOUS], ids=["1c1c712", "928d2afa"])


@from_each_release
@pytest.mark.parametrize("controller", ["old_controller", "new_controller"])
def test_features_wait_for_the_last_node(tmp_path: Path, old: str, controller: str) -> None:
    """The root key and the tier arrive together with the new binary, as with one `helm upgrade`."""
    cluster, settings = OperatedCluster(tmp_path, 3, binary=old), gated.node_settings(tmp_path)
    one, two, three = cluster.nodes
    active = three if controller == "old_controller" else one
    with under_load(cluster) as rollout:
        for node, old_nodes in ((one, [2, 3]), (two, [3])):
            rollout.install(node, NEW, settings)
            rollout.elect(active)
            gated.check_all_rejected(cluster, f"upgraded-{node.number}", old_nodes)
            check_cannot_finalize(cluster, old_nodes)
            assert rollout.controller() is active
        with rollout.stopped(three):
            gated.check_all_rejected(cluster, "old-node-down", [3])
            check_cannot_finalize(cluster, [3])
        rollout.install(three, NEW, settings)
        gated.use_all(cluster, "upgraded")
        assert not cluster.upgrade_status()["finalized"]


@from_each_release
def test_controller_only_voter_counts(tmp_path: Path, old: str) -> None:
    cluster, settings = OperatedCluster(tmp_path, 3, brokers=1, binary=old), gated.node_settings(tmp_path)
    voter = cluster.node(3)
    voter.settings["process.roles"] = "controller"
    with under_load(cluster) as rollout:
        for node in cluster.running():
            rollout.install(node, NEW, settings)
        gated.check_all_rejected(cluster, "old-voter", [3])
        with rollout.stopped(voter):
            gated.check_all_rejected(cluster, "old-voter-down", [3])
            check_cannot_finalize(cluster, [3])
        rollout.install(voter, NEW, settings)
        await_declarations(cluster)
        gated.use_all(cluster, "upgraded")


def test_features_in_use_keep_working(tmp_path: Path) -> None:
    cluster = OperatedCluster(tmp_path, 3, settings=gated.node_settings(tmp_path), binary=PREVIOUS)
    one, two, three = cluster.nodes
    with under_load(cluster, {**ENCRYPTED, **tiered.TIERED}) as rollout:
        gated.use_all(cluster, "before")
        for node, active in ((one, one), (two, three)):
            rollout.install(node, NEW)
            rollout.elect(active)
            gated.use_all(cluster, f"upgraded-{node.number}")
            cluster.secrets.append(load.value(0, rollout.ledger.sent[0] - 1, RECORD_BYTES))
            cluster.check_data()
        rollout.install(three, NEW)


def test_roll_back_then_finalize(tmp_path: Path) -> None:
    cluster, settings = OperatedCluster(tmp_path, 3, binary=PREVIOUS), gated.node_settings(tmp_path)
    with under_load(cluster) as rollout:
        for node in cluster.nodes:
            rollout.install(node, NEW, settings)
        gated.use_all(cluster, "upgraded")
        assert cluster.upgrade_status()["can_roll_back"] and "roll back" in cluster.healthy_status()

        for node in cluster.nodes:
            rollout.install(node, PREVIOUS)
        gated.use_all(cluster, "rolled-back")
        cluster.check_data()

        for node in cluster.nodes[:2]:
            rollout.install(node, NEW)
        # What node 3 declared before the rollback must no longer count.
        check_cannot_finalize(cluster, [3])
        last = cluster.node(3)
        rollout.install(last, NEW)
        rollout.finalize()
        rollout.check_fails_startup(last, PREVIOUS)


def check_cannot_finalize(cluster: OperatedCluster, old_nodes: list[int]) -> None:
    for command in ("upgrade finalize --dry-run", "upgrade finalize"):
        with rejected(gated.any_node(old_nodes), what=command):
            cluster.ottla(command)
    assert not cluster.upgrade_status()["finalized"]


def await_declarations(cluster: OperatedCluster) -> None:
    """A controller-only node has no replicas whose return would show that it has registered."""
    until("every node has declared its level", lambda: all(node["level"] for node in cluster.upgrade_status()["nodes"]))
