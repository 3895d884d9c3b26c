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
        cause: "Most voters are down, or this node cannot reach them. No leader can be elected and no topic created",
        solution: "Start the voters that `/health/ready` names. If their disks are gone, follow \"Lost majority\" in \
                   docs/operate/operations.md",
    };
    pub const REFUSED: Condition = Condition {
        name: "controller_refuses",
        text: "this node and a controller do not accept each other",
        sessions_unlogged: 1,
        alert: ("OttlaControllerRefuses", "1m", "critical"),
        cause: "A certificate is not trusted, a login fails, or the authorizer does not know this node",
        solution: "Correct the trust store or the login of the controller listener. Name every node in `super.users` \
                   of every controller",
    };
    pub const OBSERVER: Condition = Condition {
        name: "only_observer",
        text: "this controller is only an observer",
        sessions_unlogged: 2,
        alert: ("OttlaControllerOnlyObserves", "10m", "warning"),
        cause: "In a dynamic quorum a new controller, or one with a new disk, has no vote until it is added",
        solution: "`kafka-metadata-quorum remove-controller` for the voter of the old disk, then `add-controller`. Or \
                   set `controller.quorum.auto.join.enable=true`",
    };
    pub const VOTER_SILENT: Condition = Condition {
        name: "voter_silent",
        text: "a voter does not answer",
        sessions_unlogged: 3,
        alert: ("OttlaVoterSilent", "5m", "warning"),
        cause: "The voter is down or cut off, or its disk was replaced. The quorum survives one failure less",
        solution: "Start it, or remove it from a dynamic quorum. Stop no other voter before that",
    };
    pub const VOTER_LAGS: Condition = Condition {
        name: "voter_lags",
        text: "a voter lags",
        sessions_unlogged: 3,
        alert: ("OttlaVoterLags", "5m", "warning"),
        cause: "The voter answers, but lacks committed metadata",
        solution: "Normal for a moment after its start. Else check its disk and its network",
    };
    pub const CATCHING_UP: Condition = Condition {
        name: "catching_up",
        text: "this node is catching up",
        sessions_unlogged: 3,
        alert: ("OttlaNodeCatchesUp", "30m", "warning"),
        cause: "Replicas of this node are not in the ISR: it was down, has a new disk, or is too slow",
        solution: "Wait for `/health/caught-up` before you stop another node. If the number of records does not fall, \
                   check the disk, the network and the replication quotas",
    };
    pub const DISK_STALLED: Condition = Condition {
        name: "disk_stalled",
        text: "a data directory is stalled",
        sessions_unlogged: 0,
        alert: ("OttlaDiskStalled", "0m", "critical"),
        cause: "A read or write has taken longer than `ottla.disk.stall.timeout.ms`, or reads fail. The directory's \
                replicas have left the ISR, except where no other replica is in sync",
        solution: "Check the disk, its controller or its network storage. The replicas return by themselves when I/O \
                   completes again",
    };
    pub const DISK_PROBATION: Condition = Condition {
        name: "disk_probation",
        text: "a data directory has just recovered from a stall",
        sessions_unlogged: 0,
        alert: ("OttlaDiskOnProbation", "5m", "warning"),
        cause: "Its replicas stay out of the ISR for a time that doubles with each stall, so that leadership does not \
                flap",
        solution: "Wait. If the condition keeps returning, replace the disk",
    };
    pub const RECORDS_UNREADABLE: Condition = Condition {
        name: "records_unreadable",
        text: "damaged records cannot be repaired",
        sessions_unlogged: 0,
        alert: ("OttlaRecordsUnreadable", "0m", "critical"),
        cause: "No available replica has a good copy of the offsets. Consumers of this replica stop at them",
        solution: "Start the brokers that have other replicas; the repair is retried every few seconds. Otherwise \
                   restore the topic from a backup, or give the records up with `ottla skip-damaged`",
    };
    pub const INDEX_DAMAGED: Condition = Condition {
        name: "index_damaged",
        text: "the index of a data directory is damaged",
        sessions_unlogged: 0,
        alert: ("OttlaIndexDamaged", "1m", "critical"),
        cause: "The node restarts by itself to rebuild the index. The condition lasts if the disk has no room for \
                that, or if a replica has lost its log and no other broker leads its partition",
        solution: "Free disk space, or start the brokers that have the other replicas. See \"Damaged index\" in \
                   docs/operate/disk-faults.md",
    };
    pub const REPLICA_DAMAGED: Condition = Condition {
        name: "replica_damaged",
        text: "damaged data is being repaired",
        sessions_unlogged: 3,
        alert: ("OttlaReplicaDamaged", "10m", "warning"),
        cause: "A reader or the scrubber has found wrong or missing bytes. The replica leaves the ISR, fetches the \
                records from another one, and rejoins",
        solution: "Wait. If the condition lasts, check that the disk has free space. If it keeps returning, replace \
                   the disk",
    };
    pub const TASK_PANICKED: Condition = Condition {
        name: "task_panicked",
        text: "a task has panicked",
        sessions_unlogged: 0,
        alert: ("OttlaTaskPanicked", "0m", "warning"),
        cause: "A bug has ended a connection or a task, which was restarted. A panic in a task that the node depends \
                on ends the process instead",
        solution: "Report the panic, with the message on the standard error. The condition ends after ten minutes",
    };
    pub const LOG_BLOCKED: Condition = Condition {
        name: "log_blocked",
        text: "log lines are being dropped",
        sessions_unlogged: 0,
        alert: ("OttlaLogBlocked", "5m", "warning"),
        cause: "Nothing reads the standard output of the process. The node keeps serving",
        solution: "Restart the program that collects the log, or redirect the output to a file",
    };
    pub const NO_SCRAM_USER: Condition = Condition {
        name: "no_scram_user",
        text: "no user can log in by SCRAM",
        sessions_unlogged: 1,
        alert: ("OttlaNoScramUser", "5m", "critical"),
        cause: "A listener offers SCRAM, and the cluster has no user for its mechanisms",
        solution: "Add users with `kafka-configs` over another listener. Or, while the cluster is empty, format every \
                   controller again with the same `--add-scram`",
    };
    pub const SCRAM_UNUSED: Condition = Condition {
        name: "add_scram_unused",
        text: "users that this node was formatted with do not exist",
        sessions_unlogged: 1,
        alert: ("OttlaFormattedUsersMissing", "5m", "warning"),
        cause: "`--add-scram` counts only on the controller that is active first, and that one was formatted without \
                these users",
        solution: "Add them with `kafka-configs`. If they are not needed, the next restart ends the warning",
    };
    pub const MIRROR_LATE: Condition = Condition {
        name: "mirror_late_records",
        text: "records have reached the source of a mirror after its stop",
        sessions_unlogged: 0,
        alert: ("OttlaMirrorLateRecords", "0m", "critical"),
        cause: "A producer still writes to the old cluster. Its records are not in this one",
        solution: "Move that producer here, and copy the offsets that `ottla cluster-mirrors --describe` names. \
                   `--delete` then ends the watch",
    };
    pub const MIRROR_FAILED: Condition = Condition {
        name: "mirror_failed",
        text: "a partition of a mirror has failed",
        sessions_unlogged: 0,
        alert: ("OttlaMirrorFailed", "0m", "warning"),
        cause: "The mirror would have to skip or drop records, or its topic is gone at the source",
        solution: "`ottla cluster-mirrors --describe --failed` says what is lost, and `--recover` accepts that",
    };
    pub const MIRROR_SOURCE_SILENT: Condition = Condition {
        name: "mirror_source_silent",
        text: "a mirror cannot read its source",
        sessions_unlogged: 3,
        alert: ("OttlaMirrorSourceSilent", "5m", "warning"),
        cause: "The source is down or cut off, or it refuses the mirror's login or a topic. The copy falls behind",
        solution: "Mend the source; the mirror tries again by itself. `ottla cluster-mirrors --alter` replaces its \
                   login. If the source is gone for good, `--stop --force` makes the topics writable",
    };
    pub const TIER_OTHER_OWNER: Condition = Condition {
        name: "tier_other_owner",
        text: "another cluster owns the tier",
        sessions_unlogged: 0,
        alert: ("OttlaTierOtherOwner", "0m", "critical"),
        cause: "This cluster is a copy or was just restored, or another one with the same id has claimed the bucket. \
                It uploads and deletes nothing, so its disks fill up",
        solution: "After a restore or a recovery, wait: the line says for what. Otherwise stop one of the two clusters \
                   permanently. If this one stays, set `ottla.tier.take.over` to the generation that the line names",
    };
    pub const TIER_FAILS: Condition = Condition {
        name: "tier_fails",
        text: "requests to the tier fail",
        sessions_unlogged: 1,
        alert: ("OttlaTierFails", "5m", "warning"),
        cause: "The bucket is unavailable, or it rejects the credentials. Old records cannot be read, and nothing \
                leaves the disks",
        solution: "The message has the cause. If it names no remedy, check the bucket and the credentials; the broker \
                   retries by itself",
    };
    pub const TIER_LAGS: Condition = Condition {
        name: "tier_uploads_lag",
        text: "uploads to the tier lag",
        sessions_unlogged: 1,
        alert: ("OttlaTierUploadsLag", "15m", "warning"),
        cause: "Records have been due for ten times `remote.log.manager.task.interval.ms`. They stay on the disks, and \
                a restore would lack them",
        solution: "Normal for a while after tiering was turned on for old records. Else check the bucket, the network \
                   and `remote.log.manager.copy.max.bytes.per.second`",
    };
    pub const RESTORE_POINT_OLD: Condition = Condition {
        name: "tier_restore_point_old",
        text: "the restore point in the tier is old",
        sessions_unlogged: 1,
        alert: ("OttlaTierRestorePointOld", "5m", "warning"),
        cause: "None was written for three times `ottla.tier.restore.point.interval.ms`. A restore from the bucket \
                would lack what came since",
        solution: "The log of the live broker with the lowest id says why it cannot write to the bucket",
    };
    pub const ORDER_OPEN: Condition = Condition {
        name: "order_open",
        text: "an order to erase records or to change keys is still open",
        sessions_unlogged: 0,
        alert: ("OttlaOrderOpen", "0m", "warning"),
        cause: "A day after the order, a broker or the tier has not carried it out. The records or the old keys are \
                still stored there",
        solution: "Start the broker that the line names, or unregister it and destroy its disks. For the tier, mend \
                   the bucket",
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
        &Condition::ORDER_OPEN,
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
    text: "a mirror lacks a topic, a group offset or an ACL of its source",
    sessions_unlogged: 3,
    alert: ("OttlaMirrorIncomplete", "5m", "warning"),
    cause: "It cannot be created here, or this cluster has a different one. A stop waits for it, and a failover would \
            lack it",
    solution: "`ottla cluster-mirrors --describe` names each item and its remedy. To leave one out, exclude it with \
               `--alter`",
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
    cause: "They have reached their share of `ottla.memory.bytes`, for one principal or for all. Clients get \
            `POLICY_VIOLATION`; those that the node knows keep working",
    solution: "The log names the limit and the principal. Delete unused groups, fix a client that keeps creating \
               producers, or raise `ottla.memory.bytes`",
};
