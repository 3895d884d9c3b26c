//! The single definition of every dashboard panel. `docs/grafana/dashboard.json` and the table in
//! `docs/operate/monitoring.md` are generated from these rows.

use serde_json::{Value, json};

/// Title, Grafana's unit, query, legend. A panel without a legend shows one number. `{JOB}` selects the cluster.
type PanelRow = (&'static str, &'static str, &'static str, &'static str);

#[rustfmt::skip]
const SECTIONS: &[(&str, &[PanelRow])] = &[
    ("Cluster", &[
        ("Brokers", "none", "sum(kafka_brokers{JOB})", ""),
        ("Active controllers", "none", "sum(kafka_controller_kafkacontroller_activecontrollercount{JOB})", ""),
        ("Topics", "none", "sum(kafka_controller_kafkacontroller_globaltopiccount{JOB})", ""),
        ("Partitions", "none", "sum(kafka_controller_kafkacontroller_globalpartitioncount{JOB})", ""),
        ("Offline partitions", "none", "sum(kafka_controller_kafkacontroller_offlinepartitionscount{JOB})", ""),
        ("Under min ISR", "none", "sum(kafka_server_replicamanager_underminisrpartitioncount{JOB})", ""),
    ]),
    ("Health", &[
        ("Nodes by health condition", "none", "sum by (condition) (ottla_health_condition{JOB})", "{{condition}}"),
        ("Under-replicated partitions", "none", "kafka_server_replicamanager_underreplicatedpartitions{JOB}",
            "{{instance}}"),
        ("Out-of-sync replica lag (records)", "short", "ottla_catch_up_lag_records{JOB}", "{{instance}}"),
        ("Safe to stop", "none", "ottla_may_stop{JOB}", "{{instance}}"),
        ("Leader count", "none", "kafka_server_replicamanager_leadercount{JOB}", "{{instance}}"),
        ("Metadata log end offset", "none", "kafka_server_raftmetrics_log_end_offset{JOB}", "{{instance}}"),
    ]),
    ("Traffic", &[
        ("Bytes in", "Bps",
            r#"sum by (instance) (rate(kafka_server_brokertopicmetrics_bytesin_total{JOB,topic!=""}[RATE]))"#,
            "{{instance}}"),
        ("Bytes out", "Bps",
            r#"sum by (instance) (rate(kafka_server_brokertopicmetrics_bytesout_total{JOB,topic!=""}[RATE]))"#,
            "{{instance}}"),
        ("Incoming records by topic", "cps",
            r#"topk(20, sum by (topic) (rate(kafka_server_brokertopicmetrics_messagesin_total{JOB,topic!=""}[RATE])))"#,
            "{{topic}}"),
        ("Consumer group lag", "short", "topk(20, sum by (consumergroup, topic) (kafka_consumergroup_lag{JOB}))",
            "{{consumergroup}} {{topic}}"),
        ("Consumer group time lag", "s",
            "topk(20, max by (consumergroup, topic) (ottla_consumergroup_lag_seconds{JOB}))",
            "{{consumergroup}} {{topic}}"),
        ("Topic size, all replicas", "bytes", "topk(20, sum by (topic) (kafka_log_log_size{JOB}))", "{{topic}}"),
        ("Connections", "none", "sum by (listener) (kafka_server_socket_server_metrics_connection_count{JOB})",
            "{{listener}}"),
    ]),
    ("Requests", &[
        ("Requests", "reqps", "sum by (request) (rate(kafka_network_requestmetrics_requests_total{JOB}[RATE]))",
            "{{request}}"),
        ("Request latency (p99)", "s",
            "histogram_quantile(0.99, sum by (request, le) (rate(ottla_request_duration_seconds_bucket{JOB}[RATE])))",
            "{{request}}"),
        ("Errors", "cps", "sum by (request, error) (rate(kafka_network_requestmetrics_errors_total{JOB}[RATE]))",
            "{{request}} {{error}}"),
    ]),
    ("Nodes", &[
        ("Free disk space", "bytes", "ottla_log_directory_free_bytes{JOB}", "{{instance}} {{directory}}"),
        ("Disk usage", "percentunit", "1 - ottla_log_directory_free_bytes{JOB} / ottla_log_directory_total_bytes{JOB}",
            "{{instance}} {{directory}}"),
        ("Age of the last backup", "dtdurations", "time() - ottla_backup_last_success_timestamp_seconds{JOB}",
            "{{instance}}"),
        ("Disk sync latency (p99)", "s",
            "histogram_quantile(0.99, rate(ottla_disk_sync_duration_seconds_bucket{JOB}[RATE]))", "{{instance}}"),
        ("CPU usage (cores)", "none", "rate(process_cpu_seconds_total{JOB}[RATE])", "{{instance}}"),
        ("Memory", "bytes", "process_resident_memory_bytes{JOB}", "{{instance}}"),
        ("Failed authentications", "cps",
            "sum by (listener) (rate(kafka_server_socket_server_metrics_failed_authentication_total{JOB}[RATE]))",
            "{{listener}}"),
        ("Time to certificate expiry", "dtdurations",
            "min by (instance) (ottla_certificate_expiry_timestamp_seconds{JOB}) - time()", "{{instance}}"),
        ("Open files", "none", "process_open_fds{JOB}", "{{instance}}"),
    ]),
    ("Queues (share groups)", &[
        ("Deliveries", "cps",
            "topk(20, sum by (group, topic) (rate(ottla_share_delivered_records_total{JOB}[RATE])))",
            "{{group}} {{topic}}"),
        ("Repeated deliveries", "cps",
            "topk(20, sum by (group, topic) (rate(ottla_share_redelivered_records_total{JOB}[RATE])))",
            "{{group}} {{topic}}"),
        ("Expired locks", "cps",
            "topk(20, sum by (group, topic) (rate(ottla_share_expired_locks_total{JOB}[RATE])))",
            "{{group}} {{topic}}"),
        ("Locked records", "short", "topk(20, sum by (group, topic) (ottla_share_locked_records{JOB}))",
            "{{group}} {{topic}}"),
        ("Discarded records", "cps",
            "topk(20, sum by (group, topic) (rate(ottla_share_discarded_records_total{JOB}[RATE])))",
            "{{group}} {{topic}}"),
        ("Failed dead-letter records", "cps",
            "topk(20, sum by (group, topic) (rate(ottla_share_failed_dead_letters_total{JOB}[RATE])))",
            "{{group}} {{topic}}"),
    ]),
    ("Tiered storage (if enabled)", &[
        ("Topic size in tiered storage", "bytes",
            r#"topk(20, sum by (topic) (kafka_server_brokertopicmetrics_remotelogsizebytes{JOB,topic!=""}))"#,
            "{{topic}}"),
        ("Bytes pending upload", "bytes",
            r#"kafka_server_brokertopicmetrics_remotecopylagbytes{JOB,topic=""}"#, "{{instance}}"),
        ("Upload lag", "s", r#"ottla_tier_upload_lag_seconds{JOB,topic=""}"#, "{{instance}}"),
        ("Bytes uploaded", "Bps",
            r#"rate(kafka_server_brokertopicmetrics_remotecopybytes_total{JOB,topic=""}[RATE])"#, "{{instance}}"),
        ("Bytes read from tiered storage", "Bps",
            r#"rate(kafka_server_brokertopicmetrics_remotefetchbytes_total{JOB,topic=""}[RATE])"#, "{{instance}}"),
        ("Bucket requests", "reqps", "sum by (kind) (rate(ottla_tier_requests_total{JOB}[RATE]))", "{{kind}}"),
        ("Failed bucket requests", "reqps", "rate(ottla_tier_failed_requests_total{JOB}[RATE])", "{{instance}}"),
        ("Reclaimable bytes in the bucket", "bytes", "sum(ottla_tier_dead_bytes{JOB})", "reclaimable"),
        ("Restore point age", "s", "max(ottla_tier_restore_point_age_seconds{JOB})", "age"),
    ]),
];

/// Grafana's grid has this many columns.
const COLUMNS: usize = 24;

/// `docs/grafana/dashboard.json`.
pub fn dashboard_json() -> String {
    let source = json!({"type": "prometheus", "uid": "${datasource}"});
    let mut panels = Vec::<Value>::new();
    let mut y = 0;
    for (section, rows) in SECTIONS {
        let place = json!({"x": 0, "y": y, "w": COLUMNS, "h": 1});
        panels.push(json!({"id": panels.len() + 1, "type": "row", "title": section, "gridPos": place}));
        y += 1;
        let (kind, width, height) = if rows[0].3.is_empty() { ("stat", 4, 4) } else { ("timeseries", 8, 8) };
        for line in rows.chunks(COLUMNS / width) {
            for (column, (title, unit, query, legend)) in line.iter().enumerate() {
                let query = query.replace("JOB", r#"job="$job""#).replace("RATE", "$__rate_interval");
                panels.push(json!({
                    "id": panels.len() + 1, "type": kind, "title": title, "datasource": source,
                    "gridPos": {"x": column * width, "y": y, "w": width, "h": height},
                    "fieldConfig": {"defaults": {"unit": unit, "color": {"mode": "palette-classic"}}, "overrides": []},
                    // A single-number panel shows the current value, not the last known one.
                    "targets": [{"refId": "A", "expr": query, "legendFormat": legend, "instant": legend.is_empty()}],
                }));
            }
            y += height;
        }
    }
    let variables = json!([
        {"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus"},
        {"name": "job", "label": "Cluster", "type": "query", "datasource": source, "refresh": 2,
         "query": "label_values(ottla_build_info, job)"},
    ]);
    let dashboard = json!({
        "uid": "ottla", "title": "Ottla", "description": "Generated from src/metrics/; do not edit.",
        "schemaVersion": 39, "refresh": "30s", "time": {"from": "now-1h", "to": "now"},
        "templating": {"list": variables}, "panels": panels,
    });
    format!("{dashboard:#}\n")
}

/// The table of `docs/operate/monitoring.md`.
pub fn panels_markdown() -> String {
    let mut page = String::from("| Section | Panels |\n|---|---|\n");
    for (section, rows) in SECTIONS {
        let titles: Vec<&str> = rows.iter().map(|(title, ..)| *title).collect();
        page += &format!("| {section} | {} |\n", titles.join("; "));
    }
    page
}
