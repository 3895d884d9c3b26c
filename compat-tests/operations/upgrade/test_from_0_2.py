"""A rolling upgrade under load from version 0.2 (`OTTLA_LEVEL_7_BIN`), and the rollback to it."""

import os
from pathlib import Path

import pytest
from rolling import under_load, use_binary

from harness import gated, tiered
from harness.operated import ENCRYPTED, OperatedCluster
from harness.waiting import until

NEW = os.environ["OTTLA_BIN"]
VERSION_0_2 = os.environ["OTTLA_LEVEL_7_BIN"]


def test_upgrade_from_0_2_and_back(tmp_path: Path) -> None:
    """The topic under load is encrypted and tiered. Each version reads what the other wrote with every feature."""
    cluster = OperatedCluster(tmp_path, 3, settings=gated.node_settings(tmp_path), binary=VERSION_0_2)
    with under_load(cluster, {**ENCRYPTED, **tiered.TIERED}) as rollout:
        gated.use_all(cluster, "before")
        for step, binary in (("upgraded", NEW), ("rolled-back", VERSION_0_2)):
            for node in cluster.nodes:
                rollout.install(node, binary)
                cluster.check_data()
            assert cluster.upgrade_status()["can_roll_back"] or binary == VERSION_0_2
            gated.use_all(cluster, step)

        for node in cluster.nodes:
            rollout.install(node, NEW)
        cluster.ottla("upgrade finalize")
        until("the upgrade is finalized", lambda: cluster.upgrade_status()["finalized"])
        cluster.check_data()

        last = cluster.node(3)
        with rollout.stopped(last):
            use_binary(last, VERSION_0_2)
            with pytest.raises(RuntimeError, match=r"(?is)\(exit code [1-9].*(unsupported.?version|feature)"):
                last.start()
            use_binary(last, NEW)
