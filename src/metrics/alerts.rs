//! Every alert, once. `docs/prometheus/alerts.yml` and the table in `docs/operate/monitoring.md` are made of these rows
//! and of the conditions of health.
//!
//! Invariant: an expression keeps the label `job`, so that one Prometheus can watch several clusters, a job each.

use super::conditions::Condition;

/// Name, how long the expression holds before the alert fires, severity, expression, meaning and first step.
type AlertRow<T> = (&'static str, &'static str, &'static str, T, T);

/// In an expression `{JOB}` selects the jobs of Ottla.
const JOB: &str = r#"job=~"ottla.*""#;

#[rustfmt::skip]
const ALERTS: &[AlertRow<&str>] = &[
    ("OttlaNodeDown", "1m", "critical", "up{JOB} == 0", "The node is not responding. Check its log"),
    ("OttlaNoController", "1m", "critical",
        "sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{JOB}) != 1",
        "The cluster does not have exactly one active controller. Check that a majority of controllers is running and \
         that Prometheus scrapes every controller"),
    ("OttlaPartitionsOffline", "1m", "critical", "kafka_controller_kafkacontroller_offlinepartitionscount{JOB} > 0",
        "Some partitions have no leader and cannot be read or written. The metric `ottla_partition_without_leader` \
         shows which ones and why"),
    ("OttlaBelowMinIsr", "1m", "critical",
        "sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{JOB}) > 0",
        "Partitions are below min.insync.replicas, so writes with acks=all fail. Bring the missing broker back"),
    ("OttlaDirectoryFailed", "0m", "critical", "kafka_log_logmanager_offlinelogdirectorycount{JOB} > 0",
        "A data directory is offline. Check the log for the cause, replace the disk, and restart the node"),
    ("OttlaDiskFull", "0m", "critical", "ottla_full_log_directory_count{JOB} > 0",
        "A disk is full and producers are blocked. Free up space or delete records"),
    ("OttlaCorruptRecords", "0m", "critical", r#"increase(ottla_corrupt_reads_total{JOB,topic=""}[10m]) > 0"#,
        "The disk returned corrupt data, which was not served to clients. Replace the disk"),
    ("OttlaDamagedFiles", "0m", "warning", "increase(ottla_damaged_files_total{JOB}[1h]) > 0",
        "A data file was damaged or missing and is being repaired from other replicas. If this recurs, replace the \
         disk"),
    ("OttlaDiskFillsUp", "30m", "warning",
        r#"predict_linear(node_filesystem_avail_bytes{mountpoint="/var/lib/ottla"}[6h], 86400) < 0"#,
        "The disk is predicted to fill up within a day. This rule requires node_exporter. Edit the rule's `mountpoint` \
         to match the volume that holds `log.dirs`"),
    ("OttlaSlowDisk", "10m", "warning",
        "histogram_quantile(0.99, rate(ottla_disk_sync_duration_seconds_bucket{JOB}[5m])) > 1",
        "The 99th percentile of disk sync latency exceeds one second, which delays producers. Check the disk"),
    ("OttlaUnderReplicated", "10m", "warning",
        "sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{JOB}) > 0",
        "Partitions are under-replicated. `ottla_replicas_out_of_sync` shows which broker is behind"),
    ("OttlaBrokerFenced", "10m", "warning", "kafka_controller_kafkacontroller_fencedbrokercount{JOB} > 0",
        "A registered broker is fenced. `/health/ready` shows which broker"),
    ("OttlaUncleanElection", "0m", "warning",
        "increase(kafka_controller_controllerstats_uncleanleaderelections_total{JOB}[10m]) > 0",
        "An unclean leader election may have lost committed records. Check the affected topics for missing records"),
    ("OttlaConsumerLag", "10m", "warning", "max by (job, consumergroup, topic) (kafka_consumergroup_lag{JOB}) > 100000",
        "A consumer group is falling behind. Check its consumers. If this lag is normal for the topic, adjust the \
         alert's threshold"),
    ("OttlaShareRecordsDiscarded", "0m", "warning",
        "sum by (job, group, topic) (increase(ottla_share_discarded_records_total{JOB}[10m])) > 0",
        "A share group discarded records that reached `share.delivery.count.limit`. Check its consumers, and redrive \
         the records if it has a dead-letter topic. To retry for longer, set `ottla.share.backoff.ms`"),
    ("OttlaDelayedRecordsLate", "5m", "warning", "max by (job, topic) (ottla_delay_lateness_seconds{JOB}) > 60",
        "Records of a delay topic are more than a minute overdue. Run `ottla topics describe` for the cause"),
    ("OttlaCompactionFailed", "0m", "warning", "kafka_log_logcleanermanager_uncleanable_partitions_count{JOB} > 0",
        "Log compaction failed. The broker's log names the partition and the cause; compaction is retried after a \
         restart"),
    ("OttlaUnclaimedLogs", "10m", "warning", "ottla_unclaimed_partitions{JOB} > 0",
        "Data directories contain partitions that are not in the cluster metadata, for example after a restore from an \
         old backup. The data is kept"),
    ("OttlaFailedLogins", "10m", "warning",
        "rate(kafka_server_socket_server_metrics_failed_authentication_total{JOB}[5m]) > 1",
        "Authentications or TLS handshakes are failing more than once per second. Check the log for the client \
         addresses"),
    ("OttlaCertificateExpires", "10m", "warning",
        "ottla_certificate_expiry_timestamp_seconds{JOB} - time() < 14 * 86400",
        "A certificate expires within 14 days. Replace the certificate file; no restart is needed"),
    // The broker stops accepting connections when they take three quarters of the limit.
    ("OttlaFileDescriptors", "10m", "warning", "process_open_fds{JOB} > 0.7 * process_max_fds{JOB}",
        "The node is using more than 70% of its open files limit. Increase `LimitNOFILE` or `ulimit -Hn`, and restart"),
];

fn alerts() -> impl Iterator<Item = AlertRow<String>> {
    let listed = ALERTS.iter().map(|&(name, lasts, severity, query, meaning)| {
        (name, lasts, severity, query.replace("JOB", JOB), meaning.to_owned())
    });
    let conditions = crate::all_conditions().map(|Condition { name, alert, cause, solution, .. }| {
        let query = format!(r#"max by (job) (ottla_health_condition{{{JOB},condition="{name}"}}) > 0"#);
        (alert.0, alert.1, alert.2, query, format!("{cause}. {solution}"))
    });
    listed.chain(conditions)
}

/// `docs/prometheus/alerts.yml`.
pub fn alert_rules() -> String {
    let mut file = String::from(
        "# Generated from src/metrics/; do not edit. Use one job per cluster, with a name that starts with \"ottla\".\n\
         groups:\n  - name: ottla\n    rules:\n",
    );
    for (name, lasts, severity, query, meaning) in alerts() {
        let (query, meaning) = (query.replace('\'', "''"), meaning.replace('\'', "''"));
        file += &format!("      - alert: {name}\n        expr: '{query}'\n        for: {lasts}\n");
        file += &format!("        labels:\n          severity: {severity}\n");
        file += &format!("        annotations:\n          description: '{meaning}.'\n");
    }
    file
}

/// The table of `docs/operate/monitoring.md`.
pub fn alerts_markdown() -> String {
    let mut page = String::from("| Alert | Severity | After | Meaning and first step |\n|---|---|---|---|\n");
    for (name, lasts, severity, _, meaning) in alerts() {
        page += &format!("| {name} | {severity} | {lasts} | {meaning} |\n");
    }
    page
}
