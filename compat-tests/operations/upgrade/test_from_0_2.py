"""A rolling upgrade under load from version 0.2 (`OTTLA_LEVEL_7_BIN`), and the rollback to it."""

import os
from pathlib import Path

from rolling import Rollout, under_load

from harness import gated, tiered
from harness.operated import ENCRYPTED, OperatedCluster

NEW = os.environ["OTTLA_BIN"]
VERSION_0_2 = os.environ["OTTLA_LEVEL_7_BIN"]


def test_upgrade_from_0_2_and_back(tmp_path: Path) -> None:
    """The topic under load is encrypted and tiered. Each version reads what the other wrote with every feature."""
    cluster = OperatedCluster(tmp_path, 3, settings=gated.node_settings(tmp_path), binary=VERSION_0_2)
    with under_load(cluster, {**ENCRYPTED, **tiered.TIERED}, pipelined=True) as rollout:
        gated.use_all(cluster, "before")

        install_everywhere(rollout, NEW)
        assert cluster.upgrade_status()["can_roll_back"]
        gated.use_all(cluster, "upgraded")

        install_everywhere(rollout, VERSION_0_2)
        gated.use_all(cluster, "rolled-back")

        install_everywhere(rollout, NEW)
        rollout.finalize()
        cluster.check_data()
        rollout.check_fails_startup(cluster.node(3), VERSION_0_2)


def install_everywhere(rollout: Rollout, binary: str) -> None:
    for node in rollout.cluster.nodes:
        rollout.install(node, binary)
        rollout.cluster.check_data()
