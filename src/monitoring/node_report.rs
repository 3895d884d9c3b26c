//! This node's response to status requests, and the task that records its history.
//!
//! Invariants: a response never waits for another node. The cost of a history point is proportional to the number of
//! partitions that were in use.

use std::sync::Arc;
use std::time::Duration;

use crate::collect::Collector;
use crate::history::NodeCounters;
use ottla_admin::nodes::{DiskStatus, HISTORY_STEP_MS, NodeCondition, NodeDiagnostics, NodeReport, NodeStatusRequest};
use ottla_api::table::APIS;
use ottla_base::system;

const PRODUCE: i16 = 0;
/// Even a response without the history includes a few points, so that all nodes of a cluster have one point in common.
const POINTS_MIN: usize = 4;

impl Collector {
    /// Registers this collector to respond to status requests for its node, for as long as the collector exists.
    pub fn serve_admin_requests(self: &Arc<Self>) {
        let collector = Arc::downgrade(self);
        self.services.node_reporter.get_or_init(|| {
            Box::new(move |requested| {
                let collector = collector.upgrade()?;
                Some(Box::pin(collector.report(requested)))
            })
        });
    }

    /// Adds a point to the history at every ten-second boundary of the wall clock, as the other nodes do. Never
    /// returns.
    pub async fn record_history(self: Arc<Self>) {
        let env = &self.services.env;
        loop {
            let wait_ms = HISTORY_STEP_MS - env.wall_ms().rem_euclid(HISTORY_STEP_MS);
            // A sleep may end just before the wall clock reaches the boundary.
            let wait_ms = if wait_ms < HISTORY_STEP_MS / 10 { wait_ms + HISTORY_STEP_MS } else { wait_ms };
            env.sleep(Duration::from_millis(wait_ms.unsigned_abs())).await;
            let services = self.services.clone();
            let now = env.now();
            let ended = env.blocking(move || {
                let image = services.metadata.image();
                services.clients.forget_deleted_topics(|id| image.topics.by_id(id).is_some());
                services.partitions.end_traffic_period(now)
            });
            let traffic = ended.await;
            self.history.lock().note(env.wall_ms(), self.counters(), traffic);
        }
    }

    async fn report(self: Arc<Self>, requested: NodeStatusRequest) -> NodeReport {
        let disks = self.disks().await;
        let history = self.history.lock().newest(if requested.with_history { usize::MAX } else { POINTS_MIN });
        let env = self.services.env.clone();
        // If the image has changed, this scans all partitions.
        let report = env.blocking(move || NodeReport {
            own: self.diagnostics(disks),
            history,
            cluster: self.health.cluster_survey(),
            quorum: self.health.quorum_diagnostics(),
            voters: self.health.voters(),
        });
        report.await
    }

    fn diagnostics(&self, disks: Vec<DiskStatus>) -> NodeDiagnostics {
        let conditions = self.health.findings().into_iter().map(|finding| NodeCondition {
            name: finding.condition.name.into(),
            text: finding.condition.text.into(),
            details: finding.details,
            solution: finding.condition.solution.into(),
            is_critical: finding.condition.alert.2 == "critical",
        });
        let restart = self.health.last_stop_check();
        NodeDiagnostics {
            version: env!("CARGO_PKG_VERSION").into(),
            is_controller: self.services.config.load().has_role("controller"),
            uptime_ms: self.uptime().as_millis() as i64,
            not_ready: self.not_ready(),
            conditions: conditions.collect(),
            seems_safe_to_restart: restart.is_ok(),
            restart_notes: restart.unwrap_or_else(|objections| objections),
            connections: self.network.listeners.iter().map(|listener| listener.open.value()).sum(),
            memory_bytes: system::resident_bytes(),
            disks,
        }
    }

    async fn disks(&self) -> Vec<DiskStatus> {
        let partitions = &self.services.partitions;
        let described = partitions.describe_log_dirs(&self.services.env).await;
        let full = partitions.log_dirs().full();
        let full: Vec<_> = full.into_iter().filter_map(|path| std::path::absolute(path).ok()).collect();
        let disks = described.into_iter().map(|directory| DiskStatus {
            path: directory.path.display().to_string(),
            is_offline: !directory.online,
            is_full: full.contains(&directory.path),
            total_bytes: directory.space.as_ref().map(|space| space.total_bytes),
            free_bytes: directory.space.as_ref().map(|space| space.usable_bytes),
            log_bytes: directory.logs.iter().map(|log| log.bytes).sum(),
            replicas: directory.logs.len(),
        });
        disks.collect()
    }

    fn counters(&self) -> NodeCounters {
        let stats = &self.services.api_stats;
        NodeCounters {
            uptime: self.uptime(),
            requests: APIS.iter().map(|api| stats.read(api.key).requests).sum(),
            errors: APIS.iter().flat_map(|api| stats.errors(api.key)).map(|(_, count)| count).sum(),
            produce_times: stats.read(PRODUCE).answers,
            sync_times: self.services.partitions.log_dirs().commit_times(),
        }
    }

    fn uptime(&self) -> Duration {
        self.services.env.now().duration_since(self.services.partitions.replication().began)
    }
}

/// Replaces the list of hanging transactions in this node's health report.
pub fn report_hanging_transactions(collector: &Collector, descriptions: Vec<String>) {
    *collector.health.hanging_transactions.lock() = descriptions;
}
