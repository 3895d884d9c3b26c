"""Version reporting and `ottla.version`, with the current binary only. The suite `upgrade` has real old nodes."""

import json
import os
import re
from pathlib import Path

import pytest

from harness import admin_requests, gated
from harness.admin_requests import UNSAFE_DOWNGRADE, UPGRADE
from harness.broker import free_ports
from harness.operated import OperatedCluster, rejected
from harness.stores import must
from harness.volume import ask
from harness.waiting import until

FEATURE, LATEST = "ottla.version", 9


def test_version_and_commit_are_reported(tmp_path: Path) -> None:
    printed = must(os.environ["OTTLA_BIN"], "--version")
    match = re.fullmatch(r"ottla (\d+\.\d+\.\d+) \(([0-9a-f]{8}|unknown)\)\n", printed)
    assert match, printed
    version, commit = match.groups()
    with OperatedCluster(tmp_path, 1) as cluster:
        node: dict[str, object] = {"id": 1, "version": version, "commit": commit, "level": LATEST,
                                   "capabilities": []}
        expected = {"finalized_level": LATEST, "latest_level": LATEST, "finalized": True, "can_roll_back": False,
                    "nodes": [node]}
        assert cluster.upgrade_status() == expected
        assert json.loads(cluster.healthy_status("--json"))["upgrade"] == expected
        status = cluster.healthy_status()
        assert version in status and "roll back" not in status
        (labels,) = re.findall(r"^ottla_build_info\{(.*)\} 1$", ask(cluster.entry, "/metrics"), re.MULTILINE)
        assert set(labels.split(",")) == {f'version="{version}"', f'commit="{commit}"'}
        must(os.environ["OTTLA_BIN"], "backup", "--data-dir", cluster.entry.data, tmp_path / "backup")
    program = json.loads((tmp_path / "backup" / "backup.json").read_text())["program"]
    assert version in program and commit in program


@pytest.mark.parametrize("way", ["command", "update_features"])
def test_finalizing_is_explicit_and_permanent(tmp_path: Path, way: str) -> None:
    with unfinalized(tmp_path) as cluster:
        gated.erasure(cluster, "before")
        cluster.ottla("upgrade finalize --dry-run")
        status = cluster.upgrade_status()
        assert status["can_roll_back"] and not status["finalized"] and "roll back" in cluster.healthy_status()
        if way == "command":
            cluster.ottla("upgrade finalize")
        else:
            admin_requests.update_feature(cluster.entry.bootstrap, FEATURE, LATEST, UPGRADE)
        for level, kind in ((0, UNSAFE_DOWNGRADE), (1, UNSAFE_DOWNGRADE), (LATEST + 1, UPGRADE)):
            with rejected(FEATURE):
                admin_requests.update_feature(cluster.entry.bootstrap, FEATURE, level, kind)
        cluster.entry.kill()
        cluster.entry.start()
        status = cluster.upgrade_status()
        assert (status["finalized_level"], status["finalized"], status["can_roll_back"]) == (LATEST, True, False)


def test_no_rollback_is_promised_without_a_controller(tmp_path: Path) -> None:
    """A finalization in the former leader's log takes effect when the quorum returns."""
    cluster = OperatedCluster(tmp_path, 3)
    for node in cluster.nodes:
        cluster.format(node, "--feature", f"{FEATURE}=0")
    with cluster:
        until("a possible rollback", lambda: cluster.upgrade_status()["can_roll_back"])
        for node in cluster.nodes[1:]:
            node.kill()
        until("no promise", lambda: not cluster.upgrade_status()["can_roll_back"])
        assert "No controller is active" in cluster.ottla("upgrade status")
        for node in cluster.nodes[1:]:
            node.start()
        until("a possible rollback", lambda: cluster.upgrade_status()["can_roll_back"])


def test_old_broker_that_is_down_blocks_features(tmp_path: Path) -> None:
    with unfinalized(tmp_path) as cluster:
        node = cluster.entry
        admin_requests.register_old_broker(f"{node.host}:{node.controller_port}", 7, free_ports(1)[0])
        # Only now, because a running tier would count as a feature that the cluster already uses.
        node.stop()
        node.settings.update(gated.node_settings(tmp_path))
        node.start()
        (old,) = until("node 7 is listed", lambda: [it for it in cluster.upgrade_status()["nodes"] if it["id"] == 7])
        assert (old["version"], old["commit"], old["level"]) == (None, None, None)
        gated.check_all_rejected(cluster, "blocked", [7])
        with rejected("node 7"):
            cluster.ottla("upgrade finalize")


def test_pausing_a_delivery_needs_its_level(tmp_path: Path) -> None:
    with unfinalized(tmp_path) as cluster:
        admin_requests.update_feature(cluster.entry.bootstrap, FEATURE, 7, UPGRADE)
        admin_requests.create_topic(cluster.entry.bootstrap, "later", 1, {"ottla.delay.target": "orders"}, 1)
        with rejected(f"requires {FEATURE} 8"):
            cluster.ottla("topics pause-delivery later")
        cluster.ottla("upgrade finalize")
        cluster.ottla("topics pause-delivery later")


def test_a_record_limit_for_share_groups_needs_its_level(tmp_path: Path) -> None:
    with unfinalized(tmp_path) as cluster:
        admin_requests.update_feature(cluster.entry.bootstrap, FEATURE, 8, UPGRADE)
        with rejected(f"requires {FEATURE} 9"):
            cluster.ottla("configs set --group workers ottla.share.max.poll.records=1")
        cluster.ottla("upgrade finalize")
        cluster.ottla("configs set --group workers ottla.share.max.poll.records=1")


def unfinalized(work: Path) -> OperatedCluster:
    cluster = OperatedCluster(work, 1)
    cluster.format(cluster.entry, "--feature", f"{FEATURE}=0")
    return cluster
