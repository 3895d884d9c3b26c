//! The task with which the leader of a static quorum reconciles the voters in the log with `controller.quorum.voters`.
//!
//! After `ottla recover`, the log lists a single voter, and the others are added as they respond. After `kraft.version`
//! is raised to 1, the voters' addresses are written to the log, so that nodes no longer need the setting.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::quorum::messages::{PeerRequest, PeerResponse};
use crate::quorum::raft_node::RaftNode;
use crate::quorum::types::{Member, MemberEndpoint, VoterChange, VoterId};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_image::features::KRAFT_VERSION;
use ottla_image::history::History;
use ottla_peer::Address;

const PAUSE: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Reconciles the voters with the configured ones. Runs forever.
pub(super) async fn keep(quorum: RaftNode, voters: BTreeMap<BrokerId, Address>) {
    loop {
        quorum.env.sleep(PAUSE).await;
        for (node, address) in &voters {
            let id = VoterId::new(*node, KafkaUuid::ZERO);
            let Some(change) = next_change(&quorum, id, address).await else { continue };
            match quorum.change_static_voter(id, change.clone(), CHANGE_TIMEOUT).await {
                Ok(()) => tracing::info!(voter = %node, ?change, "quorum voter updated"),
                Err(why) => tracing::debug!(voter = %node, ?change, %why, "quorum voter update failed, retrying"),
            }
        }
    }
}

async fn next_change(quorum: &RaftNode, id: VoterId, address: &Address) -> Option<VoterChange> {
    if !quorum.leads() {
        return None;
    }
    let image = quorum.image();
    let voters = quorum.voters();
    if image.features.level(KRAFT_VERSION) > 0 {
        let endpoints = vec![MemberEndpoint { listener: quorum.listener.to_string(), address: address.clone() }];
        return voters.get(&id)?.endpoints.is_empty().then_some(VoterChange::Update(Member { endpoints }));
    }
    if voters.contains_key(&id) || !History::of(&image)?.awaits_voters() {
        return None;
    }
    // A voter from before the recovery does not get this far.
    let peer = quorum.sender.peer(address.clone());
    let response = quorum.sender.call(&peer, Some(id), &PeerRequest::Provenance, REQUEST_TIMEOUT).await;
    matches!(response, Ok(PeerResponse::Provenance { .. })).then(|| VoterChange::Add(Member::default()))
}
