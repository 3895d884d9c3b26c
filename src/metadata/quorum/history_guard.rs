//! Keeps this node within a single metadata history of its cluster, and stops the node when that history cannot
//! continue.
//!
//! Invariants: an excluded node stays excluded across restarts, until the operator runs `ottla recover`; a node without
//! a log stores on disk which history its partitions belong to.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::quorum::format::{self, HistoryRow};
use crate::quorum::provenance::{Exclusion, Provenance, ProvenanceConflict};
use crate::quorum::published::Published;
use crate::quorum::roster::QuorumMembers;
use crate::quorum::settings::StartError;
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_base::meta_store::MetaStore;
use ottla_image::history::History;

/// The maximum number of nodes with other histories that are remembered.
const FOREIGN_NODES_MAX: usize = 64;

/// How long a node without a quorum keeps responding to the others, which may have to stop because of it.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(2);

const REJOIN_ADVICE: &str = "run `ottla recover --rejoin` on this node. That command moves the node's metadata to a \
    backup and keeps its partition data";

/// What this node knows of its own history and of the other nodes'.
pub struct HistoryGuard {
    env: Env,
    node: i32,
    store: Arc<dyn MetaStore>,
    published: Arc<Published>,
    roster: Arc<QuorumMembers>,
    /// The number of controllers in the settings.
    seeds: usize,
    row: Mutex<HistoryRow>,
    /// Held while the row is written.
    writing: tokio::sync::Mutex<()>,
    /// True once another voter has shown that the cluster has been bootstrapped.
    has_seen_bootstrap: AtomicBool,
    /// The nodes with other histories that have already been logged.
    reported: Mutex<BTreeSet<i32>>,
    /// Voters that have another history.
    lost_voters: Arc<Mutex<BTreeSet<i32>>>,
    end_reason: watch::Sender<Option<String>>,
}

/// The arguments for opening a history guard.
pub struct HistoryGuardOptions {
    pub node: BrokerId,
    pub store: Arc<dyn MetaStore>,
    pub published: Arc<Published>,
    pub roster: Arc<QuorumMembers>,
    /// The number of controllers in the settings.
    pub seeds: usize,
}

impl HistoryGuard {
    /// Reads the stored history, and fails if this node is excluded. Blocks on disk I/O.
    pub fn open(env: &Env, parts: HistoryGuardOptions) -> Result<Arc<HistoryGuard>, StartError> {
        let HistoryGuardOptions { node, store, published, roster, seeds } = parts;
        let row = store.get(format::HISTORY_KEY)?.map(|row| format::decode_history(&row));
        let row = row.transpose().map_err(io::Error::from)?.unwrap_or_default();
        if let Some(why) = row.exclusion {
            return Err(StartError::Quorum(why));
        }
        Ok(Arc::new(HistoryGuard {
            env: env.clone(),
            node: node.0,
            store,
            published,
            roster,
            seeds,
            row: Mutex::new(row),
            writing: tokio::sync::Mutex::new(()),
            has_seen_bootstrap: AtomicBool::new(false),
            reported: Mutex::default(),
            lost_voters: Arc::default(),
            end_reason: watch::Sender::new(None),
        }))
    }

    /// The provenance of this node now.
    pub fn provenance(&self) -> Provenance {
        // Read before the image, which is published first.
        let has_log = self.published.has_log();
        let row = self.row.lock();
        let history = History::of(&self.published.image()).or_else(|| row.history.clone());
        let is_founded = history.is_some() || row.is_founded || self.has_seen_bootstrap.load(Ordering::Acquire);
        Provenance { node: self.node, history, has_log, is_founded }
    }

    /// True if this node's disk records that it is joining an existing cluster.
    pub fn is_joining(&self) -> bool {
        self.row.lock().is_founded
    }

    /// Records the provenance that a voter has reported. Once the cluster is bootstrapped, this node does not help to
    /// elect a candidate with an empty log.
    pub fn record_voter(&self, voter: &Provenance) {
        self.has_seen_bootstrap.fetch_or(voter.is_founded, Ordering::AcqRel);
    }

    /// Durably records that the cluster has been bootstrapped.
    pub async fn record_bootstrapped(&self) -> io::Result<()> {
        self.write(|row| row.is_founded = true).await
    }

    /// Durably records the history of an image that is about to be published. Rejects a conflicting history, because a
    /// controller compares histories when a pull arrives, and may not have one until later.
    pub async fn record_pulled(&self, history: Option<History>) -> io::Result<()> {
        let own = self.provenance();
        if own.conflicts_with(&Provenance { history: history.clone(), has_log: true, ..Provenance::default() }) {
            return Err(io::Error::other("the fetched metadata has diverged from this node's metadata"));
        }
        if history.is_none() || own.has_log || self.row.lock().history == history {
            return Ok(());
        }
        self.write(|row| (row.history, row.is_founded) = (history, true)).await
    }

    async fn write(&self, change: impl FnOnce(&mut HistoryRow)) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        let mut row = self.row.lock().clone();
        change(&mut row);
        let store = self.store.clone();
        let value = format::encode_history(&row);
        let write = move || store.put_many(vec![(format::HISTORY_KEY.to_vec(), Some(value))], true);
        self.env.priority_blocking(write).await?;
        *self.row.lock() = row;
        Ok(())
    }

    /// Compares another node's provenance with this one's; false if they must not work together.
    pub async fn admits(&self, other: &Provenance, has_responded: bool) -> bool {
        let provenance = self.provenance();
        let Some(own) = provenance.history.as_ref().filter(|_| provenance.conflicts_with(other)) else {
            self.lost_voters.lock().remove(&other.node);
            self.reported.lock().remove(&other.node);
            return true;
        };
        let members = self.roster.members();
        let has_voted = members.keys().any(|voter| voter.node == other.node && self.roster.knows(voter));
        // A registration carries no history, and may overtake its node's first message. A registration followed by no
        // other record, not even the broker's unfencing, proves nothing.
        let image = self.published.image();
        let broker = image.brokers.by_id(BrokerId(other.node));
        let has_participated = has_voted || broker.is_some_and(|broker| broker.epoch + 1 < image.index.next_offset);
        let voters = members.keys().map(|voter| voter.node).collect();
        let meeting = ProvenanceConflict { own, other, has_responded, voters, has_participated };
        self.report(&meeting);
        if let Some(exclusion) = meeting.exclusion() {
            let why = explain(exclusion, other.node);
            if let Err(error) = self.write(|row| row.exclusion = Some(why.clone())).await {
                tracing::error!(%error, "this node must leave the quorum, but cannot save that state to disk");
            }
            self.end_reason.send_replace(Some(why));
        } else if other.node != self.node && meeting.loses_voter() {
            self.record_lost_voter(other.node, if members.is_empty() { self.seeds } else { members.len() });
        }
        false
    }

    fn report(&self, meeting: &ProvenanceConflict<'_>) {
        let mut reported = self.reported.lock();
        let Some(theirs) = meeting.other.history.as_ref().filter(|_| reported.len() < FOREIGN_NODES_MAX) else {
            return;
        };
        if reported.insert(meeting.other.node) {
            tracing::error!(
                node = meeting.other.node,
                %theirs,
                own = %meeting.own,
                "rejecting messages from a peer: that node has a different metadata history (its metadata log has \
                 diverged from the local log)"
            );
        }
    }

    /// Records that a voter has another history, and stops this node if the remaining voters are not a majority.
    fn record_lost_voter(&self, node: i32, voters: usize) {
        let mut lost = self.lost_voters.lock();
        if lost.insert(node) && lost.len() * 2 >= voters {
            let why = format!(
                "cannot form a quorum: controllers {lost:?} have a different metadata history (their logs have \
                 diverged from this node's). To keep this node's metadata, choose one controller that has the same \
                 metadata, stop all other controllers, and run `ottla recover` on the chosen one. To discard this \
                 node's metadata, {REJOIN_ADVICE}"
            );
            let env = self.env.clone();
            let lost = self.lost_voters.clone();
            let end_reason = self.end_reason.clone();
            self.env.spawn(async move {
                env.sleep(STOP_GRACE_PERIOD).await;
                // The conflicting messages may have come from a copy that used a voter's id.
                if lost.lock().len() * 2 >= voters {
                    end_reason.send_replace(Some(why));
                }
            });
        }
    }

    /// Waits until this node must stop serving, and returns the reason.
    pub async fn ended(&self) -> String {
        let mut end_reason = self.end_reason.subscribe();
        // The sender lives in `self`: waiting cannot fail.
        let reason = end_reason.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }
}

fn explain(exclusion: Exclusion, node: i32) -> String {
    match exclusion {
        Exclusion::Superseded => format!(
            "controller {node} has a different metadata history: that controller belongs to a new quorum created by \
             `ottla recover`, and this node still has the old metadata log. To join the new quorum, {REJOIN_ADVICE}"
        ),
        Exclusion::FoundedInError => format!(
            "controller {node} has a different metadata history: this node and others bootstrapped a new, empty \
             cluster while that controller was unavailable. To discard the original cluster and keep the new one, run \
             `ottla recover` on this node. To return to the original cluster, {REJOIN_ADVICE}"
        ),
    }
}
