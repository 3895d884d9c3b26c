//! This node's metadata quorum metrics, with the same names as in Kafka's KRaft.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::series::{flag, set};
use ottla_api::Services;
use ottla_metrics as table;

/// Rates and averages are computed over this window (`metrics.sample.window.ms`).
const WINDOW: Duration = Duration::from_secs(30);

/// The counters of the last 30 seconds, oldest first.
#[derive(Default)]
pub struct QuorumWindow(Mutex<VecDeque<QuorumSample>>);

#[derive(Clone, Copy)]
struct QuorumSample {
    at: Instant,
    records: i64,
    commits: u64,
    commit_micros: u64,
}

impl QuorumSample {
    fn of(services: &Services) -> QuorumSample {
        let figures = services.metadata.quorum_figures();
        QuorumSample {
            at: services.env.now(),
            records: services.metadata.image().index.next_offset,
            commits: figures.commits.load(Ordering::Relaxed),
            commit_micros: figures.commit_micros.load(Ordering::Relaxed),
        }
    }
}

impl QuorumWindow {
    /// Records a sample of the current counters.
    pub fn sample(&self, services: &Services) {
        let now = QuorumSample::of(services);
        let mut samples = self.0.lock();
        samples.retain(|sample| now.at - sample.at <= WINDOW);
        samples.push_back(now);
    }

    /// Sets the series.
    pub fn collect(&self, services: &Services) {
        let metadata = &services.metadata;
        let is_active = metadata.is_active();
        let standing = metadata.standing();
        let leader = if is_active { Some(services.node) } else { metadata.active_controller().map(|(id, _)| id) };
        let index = metadata.image().index;
        flag(&table::ACTIVE_CONTROLLER, &[], is_active);
        set(&table::TIMED_OUT_HEARTBEATS, &[], metadata.timed_out_heartbeats() as f64);
        set(&table::LAST_APPLIED, &[], (index.next_offset - 1) as f64);
        set(&table::RAFT_EPOCH, &[], f64::from(index.controller_epoch));
        set(&table::RAFT_LEADER, &[], f64::from(leader.map_or(-1, |id| id.0)));
        set(&table::RAFT_STATE, &[standing.state], 1.0);
        set(&table::RAFT_VOTE, &[], f64::from(standing.vote.map_or(-1, |id| id.0)));
        set(&table::RAFT_HIGH_WATERMARK, &[], index.next_offset as f64);
        let unapplied = (standing.log_end - metadata.applied_end()).max(0);
        set(&table::RAFT_LOG_END, &[], (index.next_offset + unapplied) as f64);
        if let Some(state) = metadata.quorum_state().filter(|_| is_active) {
            set(&table::RAFT_VOTERS, &[], state.voters.len() as f64);
            set(&table::RAFT_OBSERVERS, &[], state.observers.len() as f64);
        }
        let figures = metadata.quorum_figures();
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as f64;
        set(&table::UNCLEAN_ELECTIONS, &[], read(&figures.unclean_elections));
        set(&table::RAFT_REQUESTS, &[], read(&figures.requests));
        set(&table::RAFT_RESPONSES, &[], read(&figures.responses));
        set(&table::RAFT_BYTES_OUT, &[], read(&figures.bytes_out));
        set(&table::RAFT_BYTES_IN, &[], read(&figures.bytes_in));
        let Some(then) = self.0.lock().front().copied() else { return };
        let now = QuorumSample::of(services);
        let rate = (now.records - then.records) as f64 / WINDOW.as_secs_f64();
        set(&table::RAFT_APPEND_RATE, &[], if is_active { rate } else { 0.0 });
        set(&table::RAFT_FETCH_RATE, &[], if is_active { 0.0 } else { rate });
        let commit_ms = (now.commit_micros - then.commit_micros) as f64 / 1000.0;
        set(&table::RAFT_COMMIT_TIME, &[], commit_ms / (now.commits - then.commits) as f64);
    }
}
