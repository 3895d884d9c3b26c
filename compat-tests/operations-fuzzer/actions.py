"""Every action of the fuzzer, one row each.

To add one, write a function that performs it on a healthy cluster, takes every choice from its `Random`, and tells the
model of any loss that the action announces. It returns what it did, or None if it had no effect. It must end its fault
before it returns; `checks.check_all` runs next.
"""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

import backup_actions
import delay_actions
import disk_actions
import layout
import mirror_actions
import node_actions
import standby_actions
import state_actions
import tier_actions
import topic_actions
from deployment import Deployment, Need


@dataclass(frozen=True)
class Action:
    name: str
    # `--only` and `--exclude` accept this as well as the name.
    group: str
    run: Callable[[Deployment, Random], str | None]
    # How often it is drawn, relative to the others.
    weight: int = 2
    need: Need | None = None
    # It is drawn only after this action.
    after: str | None = None
    # Whether it may run while nodes have the previous release.
    during_upgrade: bool = False
    # Whether it needs more than one node.
    replicated: bool = False


ACTIONS = {action.name: action for action in [
    # `plan.draw` makes one of these two the first step. It takes effect when the cluster is created.
    Action("single-node", "nodes", lambda *_: "one node", 0, Need.SINGLE_NODE),
    Action("layout", "nodes", lambda _, chance: str(layout.draw(chance)), 0, during_upgrade=True),
    Action("restart", "nodes", node_actions.restart, 3, during_upgrade=True),
    Action("kill", "nodes", node_actions.kill, 4, during_upgrade=True),
    Action("replace-disk", "nodes", node_actions.replace_disk, replicated=True),
    # `plan.draw` places the steps of an upgrade itself.
    Action("upgrade", "nodes", node_actions.upgrade, 0, Need.PREVIOUS_RELEASE, during_upgrade=True, replicated=True),
    Action("drain", "nodes", node_actions.drain, replicated=True),
    Action("undrain", "nodes", node_actions.undrain, 8, after="drain", replicated=True),
    Action("backup", "backups", backup_actions.backup, 4, during_upgrade=True),
    Action("restore", "backups", backup_actions.restore, 15, after="backup"),
    Action("restore-topic", "backups", backup_actions.restore_topic, 6, after="backup"),
    Action("recover", "backups", backup_actions.recover),
    Action("recreate-topic", "topics", topic_actions.recreate_topic, during_upgrade=True),
    Action("delete-records", "topics", topic_actions.delete_records, 3, during_upgrade=True),
    Action("retention", "topics", topic_actions.retention, during_upgrade=True),
    Action("compaction", "topics", topic_actions.compaction, 3, during_upgrade=True),
    Action("long-absence", "topics", topic_actions.long_absence, replicated=True),
    Action("seal", "disks", disk_actions.seal, 3),
    Action("full-disk", "disks", disk_actions.full_disk, 2, Need.VOLUMES, replicated=True),
    Action("full-disks", "disks", disk_actions.full_disks, 1, Need.VOLUMES, replicated=True),
    Action("full-compaction", "sick-disk", disk_actions.full_compaction, 1, Need.VOLUMES, replicated=True),
    Action("hung-disk", "sick-disk", disk_actions.hung_disk, 2, Need.COMPILER, replicated=True),
    Action("read-errors", "sick-disk", disk_actions.read_errors, 1, Need.COMPILER, replicated=True),
    Action("corrupt-values", "sick-disk", disk_actions.corrupt_values, 1, replicated=True),
    Action("corrupt-sealed", "sick-disk", disk_actions.corrupt_sealed, 2, replicated=True),
    Action("corrupt-index", "sick-disk", disk_actions.corrupt_index, 1, replicated=True),
    Action("missing-sealed", "sick-disk", disk_actions.missing_sealed, 1, replicated=True),
    Action("damaged-last-write", "sick-disk", disk_actions.damaged_last_write, replicated=True),
    Action("upload", "tier", tier_actions.upload, 6, Need.TIER, during_upgrade=True),
    Action("bucket-outage", "tier", tier_actions.bucket_outage, 2, Need.TIER),
    Action("rebuild-manifest", "tier", tier_actions.rebuild_manifest, 5, Need.TIER, after="upload"),
    Action("erase", "tier", tier_actions.erase, 4, Need.TIER),
    Action("rotate-key", "tier", tier_actions.rotate_key, 3, Need.TIER),
    Action("side-copy", "tier", tier_actions.side_copy, 8, Need.TIER, after="backup"),
    Action("restore-cluster", "tier", tier_actions.restore_cluster, 10, Need.TIER, after="upload"),
    Action("schedule", "delays", delay_actions.schedule, 5, Need.DELAYS),
    Action("erase-scheduled", "delays", delay_actions.erase_scheduled, 3, Need.DELAYS, after="schedule"),
    Action("grant", "state", state_actions.grant, 6, Need.STATE, during_upgrade=True),
    Action("revoke", "state", state_actions.revoke, 8, Need.STATE, after="grant", during_upgrade=True),
    Action("guard", "state", state_actions.guard, 3, Need.STATE, during_upgrade=True),
    Action("protect", "state", state_actions.protect, 2, Need.STATE),
    Action("register", "state", state_actions.register, 4, Need.STATE, during_upgrade=True),
    Action("take-job-id", "state", state_actions.take_job_id, 2, Need.STATE),
    Action("drill", "mirror", standby_actions.drill, 4, Need.SECOND_CLUSTER),
    Action("restore-mirrored", "mirror", standby_actions.restore_mirrored, 4, Need.SECOND_CLUSTER),
    Action("failover-scheduled", "mirror", delay_actions.fail_over_scheduled, 3, Need.SECOND_CLUSTER),
    Action("mirror-start", "mirror", mirror_actions.start, 2, Need.SECOND_CLUSTER),
    Action("mirror-pause", "mirror", mirror_actions.pause, 5, Need.SECOND_CLUSTER),
    Action("mirror-stop", "mirror", mirror_actions.stop_one, 6, Need.SECOND_CLUSTER),
    Action("mirror-retry", "mirror", mirror_actions.retry, 40, Need.SECOND_CLUSTER, after="mirror-stop"),
    Action("failover", "mirror", mirror_actions.fail_over, 6, Need.SECOND_CLUSTER),
    Action("failback", "mirror", mirror_actions.fail_back, 40, Need.SECOND_CLUSTER, after="failover"),
]}
