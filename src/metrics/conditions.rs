//! The table of health conditions: states in which a node is running but something is wrong.
//!
//! Each row defines a line of `/health/ready`, a log warning, an `ottla_health_condition` series, an alert and an entry
//! in `docs/operate/troubleshooting.md`.

/// A health condition: one row of the table.
#[derive(PartialEq, Eq, Debug)]
pub struct Condition {
    /// The value of the label `condition`.
    pub name: &'static str,
    /// The beginning of the condition's line in `/health/ready`; the details follow it.
    pub text: &'static str,
    /// How long the condition may last before a warning is logged, in multiples of `broker.session.timeout.ms`. A
    /// normal restart can cause it too.
    pub grace_sessions: u32,
    /// The alert's name, how long the condition must last before the alert fires, and the alert's severity.
    pub alert: (&'static str, &'static str, &'static str),
    pub cause: &'static str,
    pub solution: &'static str,
}

impl Condition {
    pub const NO_CONTROLLER: Condition = Condition {
        name: "no_controller",
        text: "the quorum is lost and no controller is active",
        grace_sessions: 1,
        alert: ("OttlaQuorumLost", "1m", "critical"),
        cause: "A majority of voters is down or unreachable from this node. Leaders cannot be elected and topics \
                cannot be created",
        solution: "Request `/health/ready` to see which controllers are unreachable, and start them. If their disks \
                   are lost, follow \"Lost majority\" in docs/operate/operations.md",
    };
    pub const REFUSED: Condition = Condition {
        name: "controller_refuses",
        text: "authentication or authorization with a controller failed",
        grace_sessions: 1,
        alert: ("OttlaControllerRefuses", "1m", "critical"),
        cause: "The connection to a controller failed because of an untrusted certificate, invalid credentials or \
                missing permissions",
        solution: "Fix the trust store or the credentials for the controller listener. List every node in \
                   `super.users` on every controller",
    };
    pub const OBSERVER: Condition = Condition {
        name: "only_observer",
        text: "this controller is only an observer and cannot vote",
        grace_sessions: 2,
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
        grace_sessions: 3,
        alert: ("OttlaVoterSilent", "5m", "warning"),
        cause: "The voter is down or unreachable, or its disk was replaced. Without this voter, the quorum tolerates \
                fewer failures",
        solution: "Start the voter. In a dynamic quorum, you can remove it instead. Do not stop any other voter in the \
                   meantime",
    };
    pub const VOTER_LAGS: Condition = Condition {
        name: "voter_lags",
        text: "a voter is lagging",
        grace_sessions: 3,
        alert: ("OttlaVoterLags", "5m", "warning"),
        cause: "The voter responds but is missing committed metadata",
        solution: "A voter normally lags for a short time after it starts. If the lag persists, check the voter's disk \
                   and network",
    };
    pub const CATCHING_UP: Condition = Condition {
        name: "catching_up",
        text: "this node is catching up",
        grace_sessions: 3,
        alert: ("OttlaNodeCatchesUp", "30m", "warning"),
        cause: "Replicas on this node are not in the ISR because the node was down, has a new disk, or is too slow",
        solution: "Wait until `/health/caught-up` succeeds before you stop another node. If the lag does not decrease, \
                   check the disk, the network and the replication quotas",
    };
    pub const DISK_STALLED: Condition = Condition {
        name: "disk_stalled",
        text: "a data directory is stalled",
        grace_sessions: 0,
        alert: ("OttlaDiskStalled", "0m", "critical"),
        cause: "A read or write has taken longer than `ottla.disk.stall.timeout.ms`, or reads are failing. Each \
                replica in the directory leaves the ISR, unless it is the last in-sync replica",
        solution: "Check the disk, the disk controller or the network storage. The replicas rejoin automatically when \
                   I/O recovers",
    };
    pub const DISK_PROBATION: Condition = Condition {
        name: "disk_probation",
        text: "a data directory has just recovered from a stall",
        grace_sessions: 0,
        alert: ("OttlaDiskOnProbation", "5m", "warning"),
        cause: "Disk I/O in a data directory stalled and has now recovered. Its replicas rejoin the ISR after a delay, \
                so that an unreliable disk does not cause repeated leader changes. The delay doubles with each stall",
        solution: "Wait for the replicas to rejoin the ISR. If the disk stalls again, replace it",
    };
    pub const RECORDS_UNREADABLE: Condition = Condition {
        name: "records_unreadable",
        text: "damaged records cannot be repaired",
        grace_sessions: 0,
        alert: ("OttlaRecordsUnreadable", "0m", "critical"),
        cause: "No available replica has an intact copy of the damaged records. Consumers that fetch from this broker \
                cannot read past those records",
        solution: "Start the brokers that host the other replicas; the repair is retried every few seconds. If no \
                   replica has a good copy, restore the topic from a backup, or discard the records with `ottla \
                   skip-damaged`",
    };
    pub const INDEX_DAMAGED: Condition = Condition {
        name: "index_damaged",
        text: "the index of a data directory is damaged",
        grace_sessions: 0,
        alert: ("OttlaIndexDamaged", "1m", "critical"),
        cause: "The node restarts automatically to rebuild the damaged index. The rebuild needs free disk space. A \
                replica that has lost its log stays offline until another broker leads the partition",
        solution: "Free up disk space, or start the brokers that host the other replicas. See \"Damaged index\" in \
                   docs/operate/disk-faults.md",
    };
    pub const REPLICA_DAMAGED: Condition = Condition {
        name: "replica_damaged",
        text: "damaged data is being repaired",
        grace_sessions: 3,
        alert: ("OttlaReplicaDamaged", "10m", "warning"),
        cause: "A read or a background check found corrupt or missing data. The replica leaves the ISR, fetches the \
                records from another replica, and rejoins",
        solution: "Wait for the broker to repair the damaged replica. If the repair does not finish, check that the \
                   disk has free space. If corruption keeps occurring, replace the disk",
    };
    pub const TASK_PANICKED: Condition = Condition {
        name: "task_panicked",
        text: "a task has panicked",
        grace_sessions: 0,
        alert: ("OttlaTaskPanicked", "0m", "warning"),
        cause: "An internal error (a Rust panic) occurred because of a bug in Ottla. The node closed the affected \
                connection or restarted the affected task, and is still running",
        solution: "Report the bug and include the panic message from standard error. The condition clears after ten \
                   minutes",
    };
    pub const LOG_BLOCKED: Condition = Condition {
        name: "log_blocked",
        text: "log lines are being dropped",
        grace_sessions: 0,
        alert: ("OttlaLogBlocked", "5m", "warning"),
        cause: "Ottla is dropping log messages because nothing is reading its standard output. The node continues to \
                serve requests",
        solution: "Restart the program that reads Ottla's standard output, or redirect standard output to a file",
    };
    pub const NO_SCRAM_USER: Condition = Condition {
        name: "no_scram_user",
        text: "no user can authenticate with SCRAM",
        grace_sessions: 1,
        alert: ("OttlaNoScramUser", "5m", "critical"),
        cause: "A listener has SCRAM enabled, but no user has credentials for the listener's SCRAM mechanisms",
        solution: "Add users with `kafka-configs` through another listener. If the cluster is still empty, you can \
                   instead reformat every controller with the same `--add-scram` options",
    };
    pub const SCRAM_UNUSED: Condition = Condition {
        name: "add_scram_unused",
        text: "SCRAM users specified with --add-scram were not created",
        grace_sessions: 1,
        alert: ("OttlaFormattedUsersMissing", "5m", "warning"),
        cause: "The controllers were formatted with different `--add-scram` options. Only the options of the first \
                active controller take effect",
        solution: "Add the users with `kafka-configs`. If you do not need them, ignore the warning; it clears at the \
                   next restart",
    };
    pub const MIRROR_LATE: Condition = Condition {
        name: "mirror_late_records",
        text: "records were written to a mirror's source after the cutover",
        grace_sessions: 0,
        alert: ("OttlaMirrorLateRecords", "0m", "critical"),
        cause: "A producer is still writing to the old cluster. Its records are missing from this cluster",
        solution: "Switch the producer to this cluster. Run `ottla cluster-mirrors --describe` to see the offsets of \
                   the missing records, and copy those records. Then delete the mirror with `--delete` to clear this \
                   alert",
    };
    pub const MIRROR_FAILED: Condition = Condition {
        name: "mirror_failed",
        text: "a mirrored partition has failed",
        grace_sessions: 0,
        alert: ("OttlaMirrorFailed", "0m", "warning"),
        cause: "The source topic was deleted, or records would be lost if mirroring continued, for example because the \
                source's log was truncated",
        solution: "Run `ottla cluster-mirrors --describe --failed` to see what would be lost. To accept the loss and \
                   resume mirroring, use `--recover`",
    };
    pub const MIRROR_SOURCE_SILENT: Condition = Condition {
        name: "mirror_source_silent",
        text: "a mirror cannot read its source cluster",
        grace_sessions: 3,
        alert: ("OttlaMirrorSourceSilent", "5m", "warning"),
        cause: "The source is down or unreachable, rejects the mirror's credentials, or denies access to a topic. The \
                mirror is falling behind",
        solution: "Restore access to the source cluster; the mirror retries automatically. To change the mirror's \
                   credentials, use `ottla cluster-mirrors --alter`. If the source is permanently lost, `--stop \
                   --force` makes the topics writable",
    };
    pub const TIER_OTHER_OWNER: Condition = Condition {
        name: "tier_other_owner",
        text: "another cluster owns the tiered storage bucket",
        grace_sessions: 0,
        alert: ("OttlaTierOtherOwner", "0m", "critical"),
        cause: "Only one cluster, the owner, can write to a tiered storage bucket. This cluster is not the owner, so \
                its records accumulate on local disks. This can happen after a restore, or when two clusters have the \
                same cluster ID",
        solution: "After a restore or recovery, wait for this cluster to take over the bucket. `/health/ready` shows \
                   the progress. If two clusters share the bucket, shut one down permanently. To make this cluster the \
                   owner, set `ottla.tier.take.over` to the generation number that `/health/ready` shows",
    };
    pub const TIER_FAILING: Condition = Condition {
        name: "tier_fails",
        text: "tiered storage requests are failing",
        grace_sessions: 1,
        alert: ("OttlaTierFails", "5m", "warning"),
        cause: "The bucket is unavailable or rejects the credentials. Old records cannot be read, and local data \
                cannot be offloaded",
        solution: "See `/health/ready` for the cause and any suggested remedy. Check the bucket and the credentials. \
                   The broker retries automatically",
    };
    pub const TIER_LAGGING: Condition = Condition {
        name: "tier_uploads_lag",
        text: "tiered storage uploads are lagging",
        grace_sessions: 1,
        alert: ("OttlaTierUploadsLag", "15m", "warning"),
        cause: "Uploads to tiered storage are more than ten upload intervals (`remote.log.manager.task.interval.ms`) \
                late. The records exist only on local disks, so they cannot be restored from the bucket",
        solution: "Uploads normally lag for a while after you enable tiering on a topic with existing records. \
                   Otherwise, check the bucket, the network and `remote.log.manager.copy.max.bytes.per.second`",
    };
    pub const RESTORE_POINT_OLD: Condition = Condition {
        name: "tier_restore_point_old",
        text: "the tiered storage restore point is out of date",
        grace_sessions: 1,
        alert: ("OttlaTierRestorePointOld", "5m", "warning"),
        cause: "The latest restore point (a metadata snapshot in the bucket) is more than three intervals \
                (`ottla.tier.restore.point.interval.ms`) old. A restore from the bucket would miss later changes",
        solution: "Restore points are written by the live broker with the lowest ID. Check that broker's log for the \
                   cause",
    };
    pub const JOB_OPEN: Condition = Condition {
        name: "order_open",
        text: "an erasure, re-encryption or key rotation job has not completed",
        grace_sessions: 0,
        alert: ("OttlaOrderOpen", "0m", "warning"),
        cause: "An erasure, re-encryption or key rotation job has been running for more than a day. The affected \
                records or old encryption keys are still on a broker or in tiered storage",
        solution: "If an erasure or encryption job is waiting for a broker, start that broker. If the broker will not \
                   return, unregister it and destroy its disks, which may still hold the data. If the job is waiting \
                   for tiered storage, restore access to the bucket",
    };

    /// Every condition, grouped by quorum, disks, users, mirrors, tiered storage and jobs, with the most severe first
    /// in each group.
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
        &Condition::TIER_FAILING,
        &Condition::TIER_LAGGING,
        &Condition::RESTORE_POINT_OLD,
        &Condition::JOB_OPEN,
    ];
}

/// The table of `docs/operate/troubleshooting.md`.
pub fn conditions_markdown() -> String {
    let mut page = String::from("| Line | `condition` | Warning after | Cause | Solution |\n|---|---|---|---|---|\n");
    for Condition { name, text, grace_sessions, cause, solution, .. } in all_conditions() {
        // The default of `broker.session.timeout.ms`.
        let seconds = grace_sessions * 9;
        page += &format!("| `{text}` | `{name}` | {seconds} s | {cause} | {solution} |\n");
    }
    page
}

/// Not an associated constant of [`Condition`], because that type is part of the public API.
pub const MIRROR_INCOMPLETE: Condition = Condition {
    name: "mirror_incomplete",
    text: "a mirror is missing a topic, group offset or ACL that exists on the source cluster",
    grace_sessions: 3,
    alert: ("OttlaMirrorIncomplete", "5m", "warning"),
    cause: "The mirror could not copy a topic, offset or ACL because of an error or a conflict on this cluster, or \
            this cluster lacks a revocation or a deletion protection of the source. This blocks a planned cutover, and \
            the missing item would be lost in a failover",
    solution: "Run `ottla cluster-mirrors --describe` to see which topics, offsets or ACLs were not copied, and how to \
               fix each one. To skip one, exclude it with `--alter`",
};

/// [`Condition::ALL`], whose length is part of the public API, followed by the conditions that were added later.
pub fn all_conditions() -> impl Iterator<Item = &'static Condition> {
    let later = [&MIRROR_INCOMPLETE, &STATE_LIMITED, &DELAY_BLOCKED, &TASK_STALLED, &TRANSACTION_HANGING];
    Condition::ALL.into_iter().chain(later)
}

/// Not an associated constant of `Condition`, because that type is part of the public API.
pub const STATE_LIMITED: Condition = Condition {
    name: "state_limited",
    text: "new producers, groups or offsets are rejected",
    grace_sessions: 0,
    alert: ("OttlaStateLimited", "5m", "warning"),
    cause: "The broker has reached a memory limit for tracking producers, groups or committed offsets. It rejects new \
            producers, groups or offsets with `POLICY_VIOLATION`; existing ones keep working. There is a limit per \
            principal and a total limit. Both depend on `ottla.memory.bytes`",
    solution: "The broker's log shows which memory limit was reached, and by which principal. To free memory, delete \
               unused groups and make clients reuse their producer instances. To raise the limits, increase \
               `ottla.memory.bytes`",
};

/// Not an associated constant of `Condition`, because that type is part of the public API.
pub const DELAY_BLOCKED: Condition = Condition {
    name: "delay_blocked",
    text: "a delay topic cannot deliver to its target",
    grace_sessions: 1,
    alert: ("OttlaDelayBlocked", "1m", "critical"),
    cause: "The target of a delay topic is missing or unavailable, has a different number of partitions, or rejects a \
            record. The records are kept, and are delivered when the problem is fixed",
    solution: "Run `ottla topics describe` on the delay topic to see the cause. Fix the target topic, or change \
               `ottla.delay.target`",
};

/// Not an associated constant of `Condition`, because that type is part of the public API.
pub const TASK_STALLED: Condition = Condition {
    name: "task_stalled",
    text: "a background task is stalled",
    grace_sessions: 0,
    alert: ("OttlaTaskStalled", "1m", "warning"),
    cause: "A task, such as a backup, log compaction or storage maintenance, has work but has made no progress for 30 \
            seconds. It is waiting for a disk or for another broker, or every attempt fails",
    solution: "`ottla status` and `/health/ready` name the task and its last error. Fix that cause; the task is \
               retried automatically. To cancel a backup, interrupt `ottla backup`",
};

/// Not an associated constant of `Condition`, because that type is part of the public API.
pub const TRANSACTION_HANGING: Condition = Condition {
    name: "transaction_hanging",
    text: "a transaction is hanging",
    grace_sessions: 0,
    alert: ("OttlaTransactionHanging", "1m", "critical"),
    cause: "A transaction is open in a partition, but no coordinator knows about it, so it will never end. It blocks \
            `read_committed` consumers and log compaction",
    solution: "Run `ottla transactions` to see the blocked groups, and `ottla transactions abort --producer-id ID` to \
               abort the transaction",
};
