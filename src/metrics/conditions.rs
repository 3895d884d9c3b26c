//! Every condition in which a node runs and yet something is wrong.
//!
//! A row gives the line of `/health/ready`, the warning in the log, the series of `ottla_health_condition`, the alert
//! and the entry in `docs/operate/troubleshooting.md`.

/// One row of the table.
#[derive(PartialEq, Eq, Debug)]
pub struct Condition {
    /// The value of the label `condition`.
    pub name: &'static str,
    /// How its line begins; the details follow.
    pub text: &'static str,
    /// For how many times `broker.session.timeout.ms` it may last without a warning: a restart causes it, too.
    pub sessions_unlogged: u32,
    /// The name of its alert, how long the condition lasts before that fires, and its severity.
    pub alert: (&'static str, &'static str, &'static str),
    pub cause: &'static str,
    pub solution: &'static str,
}

impl Condition {
    pub const NO_CONTROLLER: Condition = Condition {
        name: "no_controller",
        text: "the quorum is lost and no controller is active",
        sessions_unlogged: 1,
        alert: ("OttlaQuorumLost", "1m", "critical"),
        cause: "A majority of voters is down or unreachable from this node. Leaders cannot be elected and topics \
                cannot be created",
        solution: "Start the voters listed in `/health/ready`. If their disks are lost, follow \"Lost majority\" in \
                   docs/operate/operations.md",
    };
    pub const REFUSED: Condition = Condition {
        name: "controller_refuses",
        text: "authentication or authorization with a controller failed",
        sessions_unlogged: 1,
        alert: ("OttlaControllerRefuses", "1m", "critical"),
        cause: "A certificate is not trusted, authentication fails, or this node is not authorized",
        solution: "Fix the trust store or the credentials for the controller listener. List every node in \
                   `super.users` on every controller",
    };
    pub const OBSERVER: Condition = Condition {
        name: "only_observer",
        text: "this controller is only an observer",
        sessions_unlogged: 2,
        alert: ("OttlaControllerOnlyObserves", "10m", "warning"),
        cause: "In a dynamic quorum, a controller that is new or has a new disk cannot vote until it is added as a \
                voter",
        solution: "If the disk was replaced, remove the old voter with `kafka-metadata-quorum remove-controller`. Then \
                   add this controller with `add-controller`. Alternatively, set \
                   `controller.quorum.auto.join.enable=true`",
    };
    pub const VOTER_SILENT: Condition = Condition {
        name: "voter_silent",
        text: "a voter is not responding",
        sessions_unlogged: 3,
        alert: ("OttlaVoterSilent", "5m", "warning"),
        cause: "The voter is down or unreachable, or its disk was replaced. The quorum can tolerate one fewer failure",
        solution: "Start the voter, or remove it if the quorum is dynamic. Do not stop another voter until then",
    };
    pub const VOTER_LAGS: Condition = Condition {
        name: "voter_lags",
        text: "a voter is lagging",
        sessions_unlogged: 3,
        alert: ("OttlaVoterLags", "5m", "warning"),
        cause: "The voter responds but is missing committed metadata",
        solution: "This is normal shortly after the voter starts. Otherwise, check its disk and network",
    };
    pub const CATCHING_UP: Condition = Condition {
        name: "catching_up",
        text: "this node is catching up",
        sessions_unlogged: 3,
        alert: ("OttlaNodeCatchesUp", "30m", "warning"),
        cause: "Replicas on this node are not in the ISR because the node was down, has a new disk, or is too slow",
        solution: "Wait until `/health/caught-up` succeeds before you stop another node. If the lag does not decrease, \
                   check the disk, the network and the replication quotas",
    };
    pub const DISK_STALLED: Condition = Condition {
        name: "disk_stalled",
        text: "a data directory is stalled",
        sessions_unlogged: 0,
        alert: ("OttlaDiskStalled", "0m", "critical"),
        cause: "A read or write has taken longer than `ottla.disk.stall.timeout.ms`, or reads are failing. The \
                directory's replicas have left the ISR, except where no other replica is in sync",
        solution: "Check the disk, the disk controller or the network storage. The replicas rejoin automatically when \
                   I/O recovers",
    };
    pub const DISK_PROBATION: Condition = Condition {
        name: "disk_probation",
        text: "a data directory has just recovered from a stall",
        sessions_unlogged: 0,
        alert: ("OttlaDiskOnProbation", "5m", "warning"),
        cause: "The directory's replicas stay out of the ISR for a period that doubles with each stall, so that \
                leadership does not flap",
        solution: "Wait. If the condition recurs, replace the disk",
    };
    pub const RECORDS_UNREADABLE: Condition = Condition {
        name: "records_unreadable",
        text: "damaged records cannot be repaired",
        sessions_unlogged: 0,
        alert: ("OttlaRecordsUnreadable", "0m", "critical"),
        cause: "No available replica has a good copy of the records. Consumers of this replica cannot read past them",
        solution: "Start the brokers that host the other replicas; the repair is retried every few seconds. If no \
                   replica has a good copy, restore the topic from a backup, or discard the records with `ottla \
                   skip-damaged`",
    };
    pub const INDEX_DAMAGED: Condition = Condition {
        name: "index_damaged",
        text: "the index of a data directory is damaged",
        sessions_unlogged: 0,
        alert: ("OttlaIndexDamaged", "1m", "critical"),
        cause: "The node restarts automatically to rebuild the index. The condition persists if there is not enough \
                free space for the rebuild, or if a replica has lost its log and no other broker leads the partition",
        solution: "Free up disk space, or start the brokers that host the other replicas. See \"Damaged index\" in \
                   docs/operate/disk-faults.md",
    };
    pub const REPLICA_DAMAGED: Condition = Condition {
        name: "replica_damaged",
        text: "damaged data is being repaired",
        sessions_unlogged: 3,
        alert: ("OttlaReplicaDamaged", "10m", "warning"),
        cause: "A read or the scrubber found corrupt or missing data. The replica leaves the ISR, fetches the records \
                from another replica, and rejoins",
        solution: "Wait. If the condition persists, check that the disk has free space. If it recurs, replace the disk",
    };
    pub const TASK_PANICKED: Condition = Condition {
        name: "task_panicked",
        text: "a task has panicked",
        sessions_unlogged: 0,
        alert: ("OttlaTaskPanicked", "0m", "warning"),
        cause: "A bug closed a connection or crashed a task, which was restarted. A panic in a critical task \
                terminates the process instead",
        solution: "Report the bug and include the panic message from standard error. The condition clears after ten \
                   minutes",
    };
    pub const LOG_BLOCKED: Condition = Condition {
        name: "log_blocked",
        text: "log lines are being dropped",
        sessions_unlogged: 0,
        alert: ("OttlaLogBlocked", "5m", "warning"),
        cause: "Nothing is reading the process's standard output. The node continues to serve requests",
        solution: "Restart the log collector, or redirect the output to a file",
    };
    pub const NO_SCRAM_USER: Condition = Condition {
        name: "no_scram_user",
        text: "no user can authenticate with SCRAM",
        sessions_unlogged: 1,
        alert: ("OttlaNoScramUser", "5m", "critical"),
        cause: "A listener has SCRAM enabled, but the cluster has no credentials for its mechanisms",
        solution: "Add users with `kafka-configs` through another listener. If the cluster is still empty, you can \
                   instead reformat every controller with the same `--add-scram` options",
    };
    pub const SCRAM_UNUSED: Condition = Condition {
        name: "add_scram_unused",
        text: "SCRAM users specified at format time do not exist",
        sessions_unlogged: 1,
        alert: ("OttlaFormattedUsersMissing", "5m", "warning"),
        cause: "`--add-scram` takes effect only on the first controller that becomes active. That controller was \
                formatted without these users",
        solution: "Add the users with `kafka-configs`. If they are not needed, the warning clears at the next restart",
    };
    pub const MIRROR_LATE: Condition = Condition {
        name: "mirror_late_records",
        text: "records were written to a mirror's source after the cutover",
        sessions_unlogged: 0,
        alert: ("OttlaMirrorLateRecords", "0m", "critical"),
        cause: "A producer is still writing to the old cluster. Its records are missing from this cluster",
        solution: "Switch that producer to this cluster, and copy the records at the offsets listed by `ottla \
                   cluster-mirrors --describe`. Then use `--delete` to stop monitoring the source",
    };
    pub const MIRROR_FAILED: Condition = Condition {
        name: "mirror_failed",
        text: "a mirrored partition has failed",
        sessions_unlogged: 0,
        alert: ("OttlaMirrorFailed", "0m", "warning"),
        cause: "Mirroring cannot continue without skipping or dropping records, or the topic was deleted at the source",
        solution: "Run `ottla cluster-mirrors --describe --failed` to see what would be lost. Use `--recover` to \
                   accept the loss",
    };
    pub const MIRROR_SOURCE_SILENT: Condition = Condition {
        name: "mirror_source_silent",
        text: "a mirror cannot read its source",
        sessions_unlogged: 3,
        alert: ("OttlaMirrorSourceSilent", "5m", "warning"),
        cause: "The source is down or unreachable, rejects the mirror's credentials, or denies access to a topic. The \
                mirror is falling behind",
        solution: "Fix the source; the mirror retries automatically. To change the mirror's credentials, use `ottla \
                   cluster-mirrors --alter`. If the source is permanently lost, `--stop --force` makes the topics \
                   writable",
    };
    pub const TIER_OTHER_OWNER: Condition = Condition {
        name: "tier_other_owner",
        text: "another cluster owns the tiered storage",
        sessions_unlogged: 0,
        alert: ("OttlaTierOtherOwner", "0m", "critical"),
        cause: "This cluster was just restored or is a copy of another cluster, or another cluster with the same ID \
                has claimed the bucket. This cluster does not upload or delete anything, so its disks fill up",
        solution: "After a restore or recovery, wait; the message shows what is pending. Otherwise, stop one of the \
                   two clusters permanently. To keep this cluster, set `ottla.tier.take.over` to the generation in the \
                   message",
    };
    pub const TIER_FAILS: Condition = Condition {
        name: "tier_fails",
        text: "tiered storage requests are failing",
        sessions_unlogged: 1,
        alert: ("OttlaTierFails", "5m", "warning"),
        cause: "The bucket is unavailable or rejects the credentials. Old records cannot be read, and local data \
                cannot be offloaded",
        solution: "See the message for the cause. If it suggests no remedy, check the bucket and the credentials; the \
                   broker retries automatically",
    };
    pub const TIER_LAGS: Condition = Condition {
        name: "tier_uploads_lag",
        text: "tiered storage uploads are lagging",
        sessions_unlogged: 1,
        alert: ("OttlaTierUploadsLag", "15m", "warning"),
        cause: "Uploads are overdue by more than ten times `remote.log.manager.task.interval.ms`. The records remain \
                on local disks and would be missing from a restore",
        solution: "This is normal for a while after you enable tiering on a topic with existing records. Otherwise, \
                   check the bucket, the network and `remote.log.manager.copy.max.bytes.per.second`",
    };
    pub const RESTORE_POINT_OLD: Condition = Condition {
        name: "tier_restore_point_old",
        text: "the tiered storage restore point is out of date",
        sessions_unlogged: 1,
        alert: ("OttlaTierRestorePointOld", "5m", "warning"),
        cause: "No restore point has been written for more than three times `ottla.tier.restore.point.interval.ms`. A \
                restore from the bucket would miss later changes",
        solution: "Check the log of the live broker with the lowest ID to see why it cannot write to the bucket",
    };
    pub const JOB_OPEN: Condition = Condition {
        name: "order_open",
        text: "an erasure, re-encryption or key rotation job has not completed",
        sessions_unlogged: 0,
        alert: ("OttlaOrderOpen", "0m", "warning"),
        cause: "The job started more than a day ago, but the records or the old keys are still stored on a broker or \
                in tiered storage",
        solution: "Start the broker named in the message, or unregister it and destroy its disks. If the job is \
                   waiting for tiered storage, restore access to the bucket",
    };

    /// Every condition: those of the quorum, disks, users, mirrors, the tier and orders, each the gravest first.
    pub const ALL: [&Condition; 23] = [
        &Condition::NO_CONTROLLER,
        &Condition::REFUSED,
        &Condition::OBSERVER,
        &Condition::VOTER_SILENT,
        &Condition::VOTER_LAGS,
        &Condition::CATCHING_UP,
        &Condition::DISK_STALLED,
        &Condition::RECORDS_UNREADABLE,
        &Condition::INDEX_DAMAGED,
        &Condition::REPLICA_DAMAGED,
        &Condition::DISK_PROBATION,
        &Condition::TASK_PANICKED,
        &Condition::LOG_BLOCKED,
        &Condition::NO_SCRAM_USER,
        &Condition::SCRAM_UNUSED,
        &Condition::MIRROR_LATE,
        &Condition::MIRROR_FAILED,
        &Condition::MIRROR_SOURCE_SILENT,
        &Condition::TIER_OTHER_OWNER,
        &Condition::TIER_FAILS,
        &Condition::TIER_LAGS,
        &Condition::RESTORE_POINT_OLD,
        &Condition::JOB_OPEN,
    ];
}

/// The table of `docs/operate/troubleshooting.md`.
pub fn conditions_markdown() -> String {
    let mut page = String::from("| Line | `condition` | Warning after | Cause | Solution |\n|---|---|---|---|---|\n");
    for Condition { name, text, sessions_unlogged, cause, solution, .. } in all_conditions() {
        // The default of `broker.session.timeout.ms`.
        let seconds = sessions_unlogged * 9;
        page += &format!("| `{text}` | `{name}` | {seconds} s | {cause} | {solution} |\n");
    }
    page
}

/// It is not a constant of [`Condition`], which is exported.
pub const MIRROR_INCOMPLETE: Condition = Condition {
    name: "mirror_incomplete",
    text: "a mirror is missing a topic, group offset or ACL from its source",
    sessions_unlogged: 3,
    alert: ("OttlaMirrorIncomplete", "5m", "warning"),
    cause: "The topic, offset or ACL cannot be created on this cluster, or conflicts with one that already exists. The \
            missing item blocks a cutover and would be unavailable after a failover",
    solution: "Run `ottla cluster-mirrors --describe` to list each item and its remedy. To skip an item, exclude it \
               with `--alter`",
};

/// [`Condition::ALL`], whose length is exported, and the conditions that came later.
pub fn all_conditions() -> impl Iterator<Item = &'static Condition> {
    Condition::ALL.into_iter().chain([&MIRROR_INCOMPLETE, &STATE_LIMITED])
}

/// Likewise.
pub const STATE_LIMITED: Condition = Condition {
    name: "state_limited",
    text: "new producers, groups or offsets are rejected",
    sessions_unlogged: 0,
    alert: ("OttlaStateLimited", "5m", "warning"),
    cause: "The memory used for producers, groups or committed offsets has reached either the per-principal limit or \
            the total limit. Both limits are derived from `ottla.memory.bytes`. New producers, groups or offsets are \
            rejected with `POLICY_VIOLATION`; existing ones keep working",
    solution: "Check the log for the limit and the principal. Delete unused groups, fix any client that keeps creating \
               producers, or increase `ottla.memory.bytes`",
};
