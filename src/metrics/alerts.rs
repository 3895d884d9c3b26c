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
    ("OttlaNodeDown", "1m", "critical", "up{JOB} == 0", "The process does not answer. See its log"),
    ("OttlaNoController", "1m", "critical",
        "sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{JOB}) != 1",
        "Not exactly one controller is active. Check that most controllers run, and that all are scraped"),
    ("OttlaPartitionsOffline", "1m", "critical", "kafka_controller_kafkacontroller_offlinepartitionscount{JOB} > 0",
        "Partitions cannot be read or written. `ottla_partition_without_leader` names them with the reason"),
    ("OttlaBelowMinIsr", "1m", "critical",
        "sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{JOB}) > 0",
        "Producers with acks=all get errors. Bring the missing broker back"),
    ("OttlaDirectoryFailed", "0m", "critical", "kafka_log_logmanager_offlinelogdirectorycount{JOB} > 0",
        "A data directory is offline. See the log for the reason, replace the disk, restart the node"),
    ("OttlaDiskFull", "0m", "critical", "ottla_full_log_directory_count{JOB} > 0",
        "Producers wait. Free space or delete records"),
    ("OttlaCorruptRecords", "0m", "critical", r#"increase(ottla_corrupt_reads_total{JOB,topic=""}[10m]) > 0"#,
        "The disk returned other bytes than were written. Nothing of them was served. Replace the disk"),
    ("OttlaDamagedFiles", "0m", "warning", "increase(ottla_damaged_files_total{JOB}[1h]) > 0",
        "A data file was damaged or missing, and is repaired from other replicas. If this repeats, replace the disk"),
    ("OttlaDiskFillsUp", "30m", "warning",
        r#"predict_linear(node_filesystem_avail_bytes{mountpoint="/var/lib/ottla"}[6h], 86400) < 0"#,
        "The disk is full within a day. From node_exporter; use the mount point of `log.dirs`"),
    ("OttlaSlowDisk", "10m", "warning",
        "histogram_quantile(0.99, rate(ottla_disk_sync_duration_seconds_bucket{JOB}[5m])) > 1",
        "One sync in a hundred takes more than a second, and producers wait for it. Check the disk"),
    ("OttlaUnderReplicated", "10m", "warning",
        "sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{JOB}) > 0",
        "Partitions have fewer copies than configured. `ottla_replicas_out_of_sync` names the broker"),
    ("OttlaBrokerFenced", "10m", "warning", "kafka_controller_kafkacontroller_fencedbrokercount{JOB} > 0",
        "A registered broker does not take part. `/health/ready` names it"),
    ("OttlaUncleanElection", "0m", "warning",
        "increase(kafka_controller_controllerstats_uncleanleaderelections_total{JOB}[10m]) > 0",
        "A leader may lack committed records. Compare with the producers"),
    ("OttlaConsumerLag", "10m", "warning", "max by (job, consumergroup, topic) (kafka_consumergroup_lag{JOB}) > 100000",
        "A group does not keep up. Choose the limit for each topic"),
    ("OttlaCompactionFailed", "0m", "warning", "kafka_log_logcleanermanager_uncleanable_partitions_count{JOB} > 0",
        "The log names the partition and the reason; it is compacted again after a restart"),
    ("OttlaUnclaimedLogs", "10m", "warning", "ottla_unclaimed_partitions{JOB} > 0",
        "Data directories hold partitions that the metadata does not know, as after a restore from an old copy. They \
         are kept"),
    ("OttlaFailedLogins", "10m", "warning",
        "rate(kafka_server_socket_server_metrics_failed_authentication_total{JOB}[5m]) > 1",
        "More than one login or TLS handshake a second fails. The log has the addresses"),
    ("OttlaCertificateExpires", "10m", "warning",
        "ottla_certificate_expiry_timestamp_seconds{JOB} - time() < 14 * 86400",
        "A certificate expires within 14 days. Replace its file; no restart is needed"),
    // The broker stops accepting connections when they take three quarters of the limit.
    ("OttlaFileDescriptors", "10m", "warning", "process_open_fds{JOB} > 0.7 * process_max_fds{JOB}",
        "Files and connections use 70 % of the limit of open files. Raise `LimitNOFILE` or `ulimit -Hn`, and restart"),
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
        "# Generated from src/metrics/; do not edit. Each cluster is a job whose name begins with \"ottla\".\n\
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
