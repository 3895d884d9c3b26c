//! Records the level of `ottla.version` of each voter that is not a broker, and therefore does not register.
//!
//! The active controller polls these voters with ApiVersions, which every version serves, so it also notices a
//! rollback. Invariant: a voter that is unavailable keeps its last level.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::StrBytes;

use crate::controller::round::{ControllerRequest, Round};
use crate::controller::rules::FeatureRanges;
use crate::controller::tasks::ControllerTasks;
use crate::controller::topic_encryption;
use crate::controller_connections::ControllerConnection;
use crate::gate::levels::{declared_level, finalized_level, voter_level_record, voter_levels};
use crate::quorum::raft_node::RaftNode;
use ottla_admin::framing::ADMIN_SOFTWARE_NAME;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_peer::Peer;

/// The pause between polls during an upgrade, and once it is finalized.
const UPGRADE_INTERVAL: Duration = Duration::from_millis(250);
const FINALIZED_INTERVAL: Duration = Duration::from_secs(5);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// The first version of ApiVersions that lists features whose lowest level is 0 (KAFKA-17011).
const API_VERSIONS_VERSION: i16 = 4;

/// Replaces the recorded levels of the voters.
pub struct RecordVoterLevels(pub BTreeMap<BrokerId, i16>);

impl ControllerRequest for RecordVoterLevels {
    type Answer = ();

    fn decide(self, round: &mut Round) {
        let recorded = voter_levels(round.image());
        let removed = recorded.keys().filter(|id| !self.0.contains_key(id)).map(|id| voter_level_record(*id, None));
        let changed = self.0.iter().filter(|(id, level)| recorded.get(id) != Some(level));
        round.accept(removed.chain(changed.map(|(id, level)| voter_level_record(*id, Some(*level)))).collect());
        topic_encryption::store_inherited(round);
    }
}

/// Polls the voters whenever this node is the active controller.
pub async fn poll(tasks: ControllerTasks, quorum: RaftNode) {
    let Some(own_level) = declared_level(&tasks.settings.features) else { return };
    let mut active = tasks.requests.active.clone();
    let mut connections: BTreeMap<BrokerId, ControllerConnection> = BTreeMap::new();
    while active.wait_for(Option::is_some).await.is_ok() {
        let is_finalized = finalized_level(&tasks.published.image()) >= own_level;
        tasks.env().sleep(if is_finalized { FINALIZED_INTERVAL } else { UPGRADE_INTERVAL }).await;
        let image = tasks.published.image();
        let recorded = voter_levels(&image);
        let mut voters = quorum.controllers();
        voters.retain(|(id, _)| image.brokers.by_id(*id).is_none());
        connections.retain(|known, _| voters.iter().any(|(id, _)| id == known));
        let mut polls = Vec::new();
        for (id, endpoints) in voters {
            let connection = connections.entry(id).or_default();
            let peer = endpoints.first().map(|at| connection.to(&tasks.connector, at.address.clone(), "ottla-upgrade"));
            let is_this_node = image.controller.is_some_and(|controller| controller.node == id);
            let known = if is_this_node { Some(own_level) } else { recorded.get(&id).copied() };
            polls.push(async move { Some((id, level_of(peer.filter(|_| !is_this_node), known).await?)) });
        }
        let mut levels: BTreeMap<BrokerId, i16> = join_all(polls).await.into_iter().flatten().collect();
        levels.retain(|_, level| *level != finalized_level(&image));
        if levels != recorded
            && let Err(why) = tasks.requests.request(RecordVoterLevels(levels)).await
        {
            tracing::debug!(%why, "cannot store the voters' feature levels in the cluster metadata");
        }
    }
}

/// The features that another controller supports.
pub async fn supported_by(peer: &Peer, timeout: Duration) -> Result<FeatureRanges, String> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str(ADMIN_SOFTWARE_NAME))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let response = peer.call(API_VERSIONS_VERSION, &request, timeout).await.map_err(|failed| failed.to_string())?;
    if response.error_code != 0 {
        return Err(format!("ApiVersions failed with {}", ErrorCode::from_code(response.error_code).name()));
    }
    let features = response.supported_features.iter();
    Ok(features.map(|feature| (feature.name.to_string(), (feature.min_version, feature.max_version))).collect())
}

async fn level_of(peer: Option<Peer>, known: Option<i16>) -> Option<i16> {
    let Some(peer) = peer else { return known };
    supported_by(&peer, POLL_TIMEOUT).await.map_or(known, |features| declared_level(&features).or(Some(0)))
}
