//! The single definition of every alert. `docs/prometheus/alerts.yml` and the table in `docs/operate/monitoring.md` are
//! generated from these rows and from the health conditions.
//!
//! Invariants: an expression keeps the `job` label, so that one Prometheus can monitor several clusters with one job
//! each. It also keeps the labels that identify the node or group at fault, and the summary names them.

use super::conditions::Condition;

/// One rule. [`expression`] and [`template`] describe the abbreviations in `query` and `summary`.
struct Alert<T> {
    name: &'static str,
    /// How long the expression must hold before the alert fires.
    lasts: &'static str,
    severity: &'static str,
    query: T,
    summary: T,
    /// What the alert means, and the first step to take.
    description: T,
}

/// The label matcher for Ottla's Prometheus jobs. The Helm chart replaces this text.
const JOB: &str = r#"job=~"ottla.*""#;

/// The groups that are expected to consume. A group with no members and no commits for six hours is considered
/// abandoned. Delay topics and `ottla redrive` also store their progress in groups, and leave records unread on
/// purpose.
const ACTIVE_GROUPS: &str = "(last_over_time(kafka_consumergroup_members{JOB,NOT_BUILT_IN}[10m]) > 0 \
    or max_over_time(kafka_consumergroup_members{JOB,NOT_BUILT_IN}[6h:5m]) > 0 \
    or changes(kafka_consumergroup_current_offset_sum{JOB,NOT_BUILT_IN}[6h:5m]) > 0)";
const NOT_BUILT_IN: &str = r#"consumergroup!~"__ottla_.*|redrive-.*""#;

// With an `or on (job)` clause, the alert also fires if no series identifies the node, as in earlier versions.
// Two-minute ranges bridge a failed scrape, which would otherwise reset the time for which the rule has held.
#[rustfmt::skip]
const ALERTS: &[Alert<&str>] = &[
    Alert { name: "OttlaNodeDown", lasts: "1m", severity: "critical",
        query: "up{JOB} == 0",
        summary: "Node <instance> is not responding",
        description: "The node is not responding. Check its log" },
    Alert { name: "OttlaNoController", lasts: "1m", severity: "critical",
        query: "sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{JOB}) != 1",
        summary: "Cluster <job> has {{ $value }} active controllers",
        description: "The cluster does not have exactly one active controller. Check that a majority of controllers is \
            running and that Prometheus scrapes every controller" },
    Alert { name: "OttlaPartitionsOffline", lasts: "1m", severity: "critical",
        query: "count by (job, why) (ottla_partition_without_leader{JOB}) \
            or on (job) sum by (job) (kafka_controller_kafkacontroller_offlinepartitionscount{JOB}) > 0",
        summary: "Partitions have no leader: <why?>",
        description: "Some partitions have no leader and cannot be read or written. The metric \
            `ottla_partition_without_leader` shows which ones and why" },
    Alert { name: "OttlaBelowMinIsr", lasts: "1m", severity: "critical",
        query: "sum by (job, broker) (ottla_replicas_out_of_sync{JOB} \
            and on (job, instance) kafka_server_replicamanager_underminisrpartitioncount{JOB} > 0) \
            or on (job) sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{JOB}) > 0",
        summary: "Partitions are below min.insync.replicas, and broker <broker?> is out of sync",
        description: "Partitions are below min.insync.replicas, so writes with acks=all fail. Bring the missing broker \
            back" },
    Alert { name: "OttlaDirectoryFailed", lasts: "0m", severity: "critical",
        query: "kafka_log_logmanager_offlinelogdirectorycount{JOB} > 0",
        summary: "A data directory on node <instance> is offline",
        description: "A data directory is offline. Check the log for the cause, replace the disk, and restart the \
            node" },
    Alert { name: "OttlaDiskFull", lasts: "0m", severity: "critical",
        query: "ottla_full_log_directory_count{JOB} > 0",
        summary: "A disk on node <instance> is full",
        description: "A disk is full and producers are blocked. Free up space or delete records" },
    Alert { name: "OttlaCorruptRecords", lasts: "0m", severity: "critical",
        query: r#"increase(ottla_corrupt_reads_total{JOB,topic=""}[10m]) > 0"#,
        summary: "A disk on node <instance> returned corrupt data",
        description: "The disk returned corrupt data, which was not served to clients. Replace the disk" },
    Alert { name: "OttlaDamagedFiles", lasts: "0m", severity: "warning",
        query: "increase(ottla_damaged_files_total{JOB}[1h]) > 0",
        summary: "Node <instance> found a damaged data file",
        description: "A data file was damaged or missing and is being repaired from other replicas. If this recurs, \
            replace the disk" },
    // A new cluster grows until retention begins to delete, so a trend means little on a disk that is mostly empty.
    // Neither does the trend of a series that is too young to include any deletion.
    Alert { name: "OttlaDiskFillsUp", lasts: "30m", severity: "warning",
        query: "ottla_log_directory_free_bytes{JOB} < ottla_log_directory_total_bytes{JOB} / 2 \
            and predict_linear(ottla_log_directory_free_bytes{JOB}[6h], 86400) \
            < ottla_log_directory_reserve_bytes{JOB} \
            and last_over_time(ottla_log_directory_free_bytes{JOB}[1h] offset 6h)",
        summary: "<directory> on node <instance> will be full within a day; {{ $value | humanize1024 }}B are free",
        description: "The disk is more than half full, and at the rate of the last six hours it will block producers \
            within a day. Reduce retention, expand the disk, or add brokers" },
    // A linear regression keeps its slope after a burst has ended, so the last five minutes must also show at least
    // half the rate.
    Alert { name: "OttlaDiskFillsUpFast", lasts: "5m", severity: "critical",
        query: "ottla_log_directory_free_bytes{JOB} < ottla_log_directory_total_bytes{JOB} / 2 \
            and predict_linear(ottla_log_directory_free_bytes{JOB}[30m], 3600) \
            < ottla_log_directory_reserve_bytes{JOB} \
            unless 24 * (ottla_log_directory_free_bytes{JOB} offset 5m - ottla_log_directory_free_bytes{JOB}) \
            < ottla_log_directory_free_bytes{JOB} - ottla_log_directory_reserve_bytes{JOB}",
        summary: "<directory> on node <instance> will be full within an hour; {{ $value | humanize1024 }}B are free",
        description: "The disk is more than half full, and at the rate of the last 30 minutes it will block producers \
            within an hour. Find the topic or the other program that is filling it, and free up space" },
    Alert { name: "OttlaSlowDisk", lasts: "10m", severity: "warning",
        query: "histogram_quantile(0.99, rate(ottla_disk_sync_duration_seconds_bucket{JOB}[5m])) > 1",
        summary: "Disk syncs on node <instance> are slow",
        description: "The 99th percentile of disk sync latency exceeds one second, which delays producers. Check the \
            disk" },
    Alert { name: "OttlaBackupOld", lasts: "0m", severity: "warning",
        query: "time() - ottla_backup_last_success_timestamp_seconds{JOB} > 26 * 3600",
        summary: "The last backup of node <instance> is {{ $value | humanizeDuration }} old",
        description: "The node's last successful backup is more than 26 hours old. Check the job that runs `ottla \
            backup`, and search the node's log for `backup failed`" },
    Alert { name: "OttlaBackupMissing", lasts: "26h", severity: "warning",
        query: "count by (job, instance) (last_over_time(ottla_log_directory_total_bytes{JOB}[1h])) \
            unless on (job, instance) last_over_time(ottla_backup_last_success_timestamp_seconds{JOB}[1h]) \
            and on (job) last_over_time(ottla_backup_last_success_timestamp_seconds{JOB}[7d])",
        summary: "Node <instance> has no backup",
        description: "The cluster has had backups, but this node has none, for example because it is new or was \
            restored. Run `ottla backup` on it regularly" },
    Alert { name: "OttlaUnderReplicated", lasts: "10m", severity: "warning",
        query: "sum by (job, broker) (ottla_replicas_out_of_sync{JOB} \
            and on (job, instance) kafka_server_replicamanager_underreplicatedpartitions{JOB} > 0) \
            or on (job) sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{JOB}) > 0",
        summary: "Replicas on broker <broker?> are out of sync",
        description: "Partitions are under-replicated. Check that the broker is running, and check its disk and \
            network" },
    Alert { name: "OttlaBrokerFenced", lasts: "10m", severity: "warning",
        query: "max by (job, broker) (ottla_broker_fenced{JOB}) \
            or on (job) sum by (job) (kafka_controller_kafkacontroller_fencedbrokercount{JOB}) > 0",
        summary: "Broker <broker?> is fenced",
        description: "A registered broker is fenced. Start it, or unregister it if it will not return" },
    Alert { name: "OttlaUncleanElection", lasts: "0m", severity: "warning",
        query: "increase(kafka_controller_controllerstats_uncleanleaderelections_total{JOB}[10m]) > 0",
        summary: "Controller <instance> elected a leader that was not in sync",
        description: "An unclean leader election may have lost committed records. Check the affected topics for \
            missing records" },
    Alert { name: "OttlaConsumerLag", lasts: "10m", severity: "warning",
        query: "max by (job, consumergroup, topic) (kafka_consumergroup_lag{JOB}) > 100000",
        summary: "Group <consumergroup> is {{ $value | humanize }} records behind in a partition of topic <topic>",
        description: "A consumer group is falling behind. Check its consumers. If this lag is normal for the topic, \
            adjust the alert's threshold" },
    // Producers may set old timestamps, so the offsets must confirm that records have waited for at least a minute. One
    // offset may be a transaction marker. A long-running job holds back a share group's start offset, so a share group
    // is behind only if its lag exceeds the records that it holds or has just received.
    Alert { name: "OttlaConsumerTimeLag", lasts: "5m", severity: "warning",
        query: "max by (job, consumergroup, topic) (last_over_time(ottla_consumergroup_lag_seconds{JOB}[2m])) > 300 \
            and on (job, consumergroup, topic) (last_over_time(kafka_consumergroup_current_offset{JOB}[2m]) \
            < last_over_time(kafka_consumergroup_current_offset{JOB}[2m] offset 1m) \
            + last_over_time(kafka_consumergroup_lag{JOB}[2m] offset 1m) - 1 \
            unless kafka_consumergroup_lag{JOB} <= on (job, consumergroup, topic, partition) group_left () \
            sum by (job, consumergroup, topic, partition) (label_replace(\
            increase(ottla_share_delivered_records_total{JOB}[2m]) \
            + max_over_time(ottla_share_locked_records{JOB}[2m]) \
            + max_over_time(ottla_share_waiting_records{JOB}[2m]), \
            \"consumergroup\", \"$1\", \"group\", \"(.*)\"))) \
            and on (job, consumergroup) ACTIVE_GROUPS",
        summary: "Group <consumergroup> is {{ $value | humanizeDuration }} behind in topic <topic>",
        description: "A group's oldest unread record is more than five minutes old. Run `ottla groups describe` for \
            the cause. If this lag is normal for the group, adjust the alert's threshold" },
    // A long-running job, or one that is waiting for a retry, holds back the start offset of a healthy share group.
    Alert { name: "OttlaConsumerStalled", lasts: "5m", severity: "warning",
        query: "max by (job, consumergroup, topic, partition) \
            (last_over_time(ottla_consumergroup_stalled_partition{JOB}[2m])) \
            unless on (job, consumergroup, topic, partition) \
            (changes(kafka_consumergroup_current_offset{JOB}[2m]) > 0 or label_replace(\
            max_over_time(ottla_share_locked_records{JOB}[2m]) > 0 \
            or max_over_time(ottla_share_waiting_records{JOB}[2m]) > 0, \
            \"consumergroup\", \"$1\", \"group\", \"(.*)\")) \
            and on (job, consumergroup) ACTIVE_GROUPS",
        summary: "Group <consumergroup> is stalled in partition <partition> of topic <topic>",
        description: "Records are waiting in a partition, but the group's offset is not advancing. Run `ottla groups \
            describe` to see the member and the record that it is stuck at" },
    // A single consumer that crashes in a busy group also loses its locks.
    Alert { name: "OttlaShareLocksExpiring", lasts: "0m", severity: "warning",
        query: "RECENT(ottla_share_expired_locks_total) > 0 \
            unless RECENT(ottla_share_expired_locks_total) < RECENT(ottla_share_delivered_records_total) / 100",
        summary: "Record locks of share group <group> are expiring in topic <topic>",
        description: "In the last ten minutes, the locks of at least 1% of a share group's deliveries expired, so \
            those records are processed again. Make the consumers renew their locks or acquire fewer records; `ottla \
            groups describe` names the settings" },
    Alert { name: "OttlaShareRedeliveries", lasts: "5m", severity: "warning",
        query: "RECENT(ottla_share_redelivered_records_total) > 20 \
            and RECENT(ottla_share_redelivered_records_total) > RECENT(ottla_share_delivered_records_total) / 4",
        summary: "Share group <group> is receiving the same records of topic <topic> repeatedly",
        description: "In the last ten minutes, more than a quarter of a share group's deliveries were repeated ones. \
            Its consumers are releasing records, crashing or losing their locks. Run `ottla groups describe`, and \
            check their logs" },
    Alert { name: "OttlaShareRecordsDiscarded", lasts: "0m", severity: "warning",
        query: "RECENT(ottla_share_discarded_records_total) > 0",
        summary: "Share group <group> discarded records of topic <topic>",
        description: "A share group discarded records that reached `share.delivery.count.limit`. Check its consumers, \
            and redrive the records if it has a dead-letter topic. To retry for longer, set `ottla.share.backoff.ms`" },
    Alert { name: "OttlaDeadLettersFailing", lasts: "0m", severity: "critical",
        query: "RECENT(ottla_share_failed_dead_letters_total) > 0",
        summary: "Share group <group> cannot write records of topic <topic> to its dead-letter topic",
        description: "Rejected or discarded records did not reach a share group's dead-letter topic, and are not \
            delivered again. Run `ottla groups describe` for the cause and the offsets of the records" },
    Alert { name: "OttlaDelayedRecordsLate", lasts: "5m", severity: "warning",
        query: "max by (job, topic) (ottla_delay_lateness_seconds{JOB}) > 60",
        summary: "Records of delay topic <topic> are {{ $value | humanizeDuration }} overdue",
        description: "Records of a delay topic are more than a minute overdue. Run `ottla topics describe` for the \
            cause" },
    Alert { name: "OttlaCompactionFailed", lasts: "0m", severity: "warning",
        query: "kafka_log_logcleanermanager_uncleanable_partitions_count{JOB} > 0",
        summary: "Log compaction failed on node <instance>",
        description: "Log compaction failed. The broker's log names the partition and the cause; compaction is retried \
            within 10 minutes" },
    Alert { name: "OttlaUnclaimedLogs", lasts: "10m", severity: "warning",
        query: "ottla_unclaimed_partitions{JOB} > 0",
        summary: "Node <instance> has partitions that are not in the cluster metadata",
        description: "Data directories contain partitions that are not in the cluster metadata, for example after a \
            restore from an old backup. The data is kept" },
    Alert { name: "OttlaFailedLogins", lasts: "10m", severity: "warning",
        query: "rate(kafka_server_socket_server_metrics_failed_authentication_total{JOB}[5m]) > 1",
        summary: "Authentications are failing on listener <listener> of node <instance>",
        description: "Authentications or TLS handshakes are failing more than once per second. Check the log for the \
            client addresses" },
    Alert { name: "OttlaCertificateExpires", lasts: "10m", severity: "warning",
        query: "ottla_certificate_expiry_timestamp_seconds{JOB} - time() < 14 * 86400",
        summary: "A certificate in the <store> store of listener <listener> on node <instance> expires soon",
        description: "A certificate expires within 14 days. Replace the certificate file; no restart is needed" },
    // The broker stops accepting connections when they take three quarters of the limit.
    Alert { name: "OttlaFileDescriptors", lasts: "10m", severity: "warning",
        query: "process_open_fds{JOB} > 0.7 * process_max_fds{JOB}",
        summary: "Node <instance> is running out of file descriptors",
        description: "The node is using more than 70% of its open files limit. Increase `LimitNOFILE` or `ulimit -Hn`, \
            and restart" },
];

/// `docs/prometheus/alerts.yml`.
pub fn alert_rules() -> String {
    let mut file = String::from(
        "# Generated from src/metrics/; do not edit. Use one job per cluster, with a name that starts with \"ottla\".\n\
         groups:\n  - name: ottla\n    rules:\n",
    );
    let quoted = |text: &str| format!("'{}'", text.replace('\'', "''"));
    for Alert { name, lasts, severity, query, summary, description } in alerts() {
        file += &format!("      - alert: {name}\n        expr: {}\n", quoted(&expression(&query)));
        file += &format!("        for: {lasts}\n        labels:\n          severity: {severity}\n");
        file += &format!("        annotations:\n          summary: {}\n", quoted(&template(&summary)));
        file += &format!("          description: {}\n", quoted(&format!("{description}.")));
    }
    file
}

/// The table of `docs/operate/monitoring.md`.
pub fn alerts_markdown() -> String {
    let mut page = String::from("| Alert | Severity | After | Meaning and first step |\n|---|---|---|---|\n");
    for Alert { name, lasts, severity, description, .. } in alerts() {
        page += &format!("| {name} | {severity} | {lasts} | {description} |\n");
    }
    page
}

fn alerts() -> impl Iterator<Item = Alert<String>> {
    let listed = ALERTS.iter().map(|&Alert { name, lasts, severity, query, summary, description }| Alert {
        name,
        lasts,
        severity,
        query: query.to_owned(),
        summary: summary.to_owned(),
        description: description.to_owned(),
    });
    listed.chain(crate::all_conditions().map(alert_of))
}

fn alert_of(condition: &Condition) -> Alert<String> {
    let (name, lasts, severity) = condition.alert;
    let reported = format!(r#"ottla_health_condition{{JOB,condition="{}"}}"#, condition.name);
    // Every node reports these two conditions, but the voter is the one at fault.
    let by_voter = |metric| format!("max by (job, voter) ({metric}{{JOB}}) or on (job) max by (job) ({reported}) > 0");
    let (query, summary) = if *condition == Condition::VOTER_SILENT {
        (by_voter(crate::VOTER_SILENT.name), "Voter <voter?> is not responding".to_owned())
    } else if *condition == Condition::VOTER_LAGS {
        (by_voter(crate::VOTER_LAGGING.name), "Voter <voter?> is lagging".to_owned())
    } else {
        (format!("{reported} > 0"), format!("Node <instance> reports: {}", condition.text))
    };
    let description = format!("{}. {}", condition.cause, condition.solution);
    Alert { name, lasts, severity, query, summary, description }
}

/// The PromQL of a query, in which the names of this file's constants stand for their values.
///
/// `RECENT(counter)` is the increase of a share group's counter in the last ten minutes. `increase` misses what
/// happened before the first scrape of a series, so a new series counts with its whole value, and one
/// that returns after a gap counts with its difference from the value before the gap.
fn expression(query: &str) -> String {
    let recent = |counter: &str| {
        let now = format!("{counter}{{JOB}}");
        let before = format!("last_over_time({now}[1h] offset 10m)");
        format!("sum by (job, group, topic) ({now} - {before} > 0 or {now} unless {before} or increase({now}[10m]))")
    };
    let query = replace_between(query, "RECENT(", ')', recent);
    query.replace("ACTIVE_GROUPS", ACTIVE_GROUPS).replace("NOT_BUILT_IN", NOT_BUILT_IN).replace("JOB", JOB)
}

/// The Prometheus template of a summary, in which `<label>` is the value of a label, and `<label?>` may be missing.
fn template(summary: &str) -> String {
    replace_between(summary, "<", '>', |label| match label.strip_suffix('?') {
        Some(label) => format!(r#"{{{{ or $labels.{label} "(unknown)" }}}}"#),
        None => format!("{{{{ $labels.{label} }}}}"),
    })
}

/// Replaces each `open`, the following `close` and the text between them with `replace` of that text.
fn replace_between(text: &str, open: &str, close: char, replace: impl Fn(&str) -> String) -> String {
    let mut parts = text.split(open);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (inner, rest) = part.split_once(close).expect("every abbreviation in the table is closed");
        replaced += &replace(inner);
        replaced += rest;
    }
    replaced
}
