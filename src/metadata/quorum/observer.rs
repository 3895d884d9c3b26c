//! An observer: a node that follows the metadata and has no part in the quorum (`process.roles=broker`).

use std::sync::Arc;

use crate::quorum::history_guard::{HistoryGuard, HistoryGuardOptions};
use crate::quorum::network::Sender;
use crate::quorum::published::Published;
use crate::quorum::pull::{LeaderHint, Puller};
use crate::quorum::roster::QuorumMembers;
use crate::quorum::settings::{QuorumSettings, StartError};
use crate::quorum::types::VoterId;
use ottla_base::env::spawn_critical;
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_base::meta_store::MetaStore;
use ottla_image::ClusterImage;
use ottla_peer::{Address, Connector};

/// The metadata of a node outside the quorum. Cheap to clone.
#[derive(Clone)]
pub struct Observer {
    published: Arc<Published>,
    leader: LeaderHint,
    guard: Arc<HistoryGuard>,
}

impl Observer {
    /// Starts pulling metadata, and returns before any has been received.
    pub async fn start(
        connector: &Connector,
        me: VoterId,
        store: Arc<dyn MetaStore>,
        cluster_id: KafkaUuid,
        settings: &QuorumSettings,
    ) -> Result<Observer, StartError> {
        let env = connector.env().clone();
        let seeds = settings.seeds();
        let published = Published::new(ClusterImage::default(), 0, 0);
        let roster = Arc::new(QuorumMembers::outside_quorum());
        let parts = HistoryGuardOptions {
            node: BrokerId(me.node),
            store,
            published: published.clone(),
            roster: roster.clone(),
            seeds: seeds.len(),
        };
        let guard = connector.env().blocking(move || HistoryGuard::open(&env, parts)).await?;
        let sender = Sender {
            env: connector.env().clone(),
            connector: connector.clone(),
            me,
            cluster_id,
            published: published.clone(),
            roster,
            guard: guard.clone(),
            founding: Arc::default(),
        };
        let leader = LeaderHint::default();
        spawn_critical(connector.env(), "metadata fetcher", Puller::new(sender, seeds, leader.clone()).run(|| true));
        Ok(Observer { published, leader, guard })
    }

    /// Waits until the controllers turn out to have a different metadata history, and returns the reason to stop.
    pub async fn ended(&self) -> String {
        self.guard.ended().await
    }

    pub fn published(&self) -> &Arc<Published> {
        &self.published
    }

    /// The newest leader that a controller has reported, and its address.
    pub fn leader(&self) -> Option<(BrokerId, Option<Address>)> {
        self.leader.lock().clone()
    }
}
