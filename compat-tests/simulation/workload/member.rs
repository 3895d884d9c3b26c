//! A member of a classic group: joins, assigns if it leads, syncs, keeps alive, commits, leaves or vanishes.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use rand::Rng;

use super::committer::{self, COORDINATOR_ERRORS, MEMBERSHIP_ERRORS, Membership};
use crate::client::Client;
use crate::requests::{code, text, version};
use crate::run_state::note;

const PROTOCOL_TYPE: &str = "consumer";
const PROTOCOL: &str = "range";
/// A join is answered when all members have joined.
const JOIN_TIMEOUT: Duration = Duration::from_secs(7);

struct Member {
    client: Client,
    group: &'static str,
    coordinator: usize,
    /// Empty until the coordinator has given one.
    id: String,
    session_timeout_ms: i32,
}

/// Runs until the load is over.
pub async fn run(client: Client, group: &'static str) {
    let mut member = Member { client, group, coordinator: 0, id: String::new(), session_timeout_ms: 0 };
    if !member.client.topics_exist().await {
        return;
    }
    member.find_coordinator().await;
    member.session_timeout_ms = member.client.rng.random_range(1_500..4_000);
    while member.client.run.is_loading() {
        member.find_coordinator().await;
        if let Some(membership) = member.enter().await {
            member.take_part(membership).await;
        }
        member.client.rest(100).await;
    }
}

impl Member {
    /// Asks until there is a coordinator, with one connection at a time.
    async fn find_coordinator(&mut self) {
        while self.client.run.is_loading() {
            let any = self.client.any_broker();
            self.client.keep_connection(any);
            if let Some(node) = committer::find_coordinator(&mut self.client, any, self.group).await {
                self.client.keep_connection(node);
                self.coordinator = node;
                return;
            }
            self.client.rest(50).await;
        }
    }

    /// Joins and syncs.
    async fn enter(&mut self) -> Option<Membership> {
        let group = self.group;
        let coordinator = self.coordinator;
        let certain = self.client.run.checkers().groups.synced_generation(group);
        let epoch = self.client.cluster.coordinator_epoch(coordinator, group);
        let protocol = JoinGroupRequestProtocol::default().with_name(text(PROTOCOL)).with_metadata(subscription());
        let request = JoinGroupRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_session_timeout_ms(self.session_timeout_ms)
            .with_rebalance_timeout_ms(3_000)
            .with_member_id(text(&self.id))
            .with_protocol_type(text(PROTOCOL_TYPE))
            .with_protocols(vec![protocol]);
        let connection = self.client.connection(coordinator);
        let joined = connection.ask(version::JOIN_GROUP, request, JOIN_TIMEOUT).await?;
        match joined.error_code {
            code::NONE | code::MEMBER_ID_REQUIRED => self.id = joined.member_id.to_string(),
            code::UNKNOWN_MEMBER => self.id.clear(),
            code => self.client.expect("JoinGroup", code, &[&COORDINATOR_ERRORS[..], &[code::REBALANCE]].concat()),
        }
        if joined.error_code != code::NONE {
            return None;
        }
        let generation = joined.generation_id;
        note!(self.client, "joined generation {generation} of {} members", joined.members.len());
        if epoch.is_some() && epoch == self.client.cluster.coordinator_epoch(coordinator, group) {
            let verdict = self.client.run.checkers().groups.joined(group, generation, certain);
            self.client.judge(verdict);
        }
        let is_synced = self.sync(&joined).await;
        is_synced.then(|| Membership { coordinator, generation, member_id: self.id.clone() })
    }

    /// True if the assignment was handed out.
    async fn sync(&mut self, joined: &JoinGroupResponse) -> bool {
        let group = self.group;
        let generation = joined.generation_id;
        let mut assignments = Vec::new();
        if joined.leader == joined.member_id {
            for member in &joined.members {
                let lot: u32 = self.client.rng.random();
                let assignment = Bytes::from(format!("{generation} {} {lot}", member.member_id));
                let mut checkers = self.client.run.checkers();
                checkers.groups.hand_in(group, generation, &member.member_id, assignment.clone());
                let assigned = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
                assignments.push(assigned.with_assignment(assignment));
            }
        }
        let request = SyncGroupRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_generation_id(generation)
            .with_member_id(joined.member_id.clone())
            .with_protocol_type(Some(text(PROTOCOL_TYPE)))
            .with_protocol_name(Some(text(PROTOCOL)))
            .with_assignments(assignments);
        let connection = self.client.connection(self.coordinator);
        let Some(synced) = connection.ask(version::SYNC_GROUP, request, JOIN_TIMEOUT).await else { return false };
        if synced.error_code != code::NONE {
            self.client.expect("SyncGroup", synced.error_code, &[COORDINATOR_ERRORS, MEMBERSHIP_ERRORS].concat());
            return false;
        }
        note!(self.client, "synced generation {generation}");
        let mut checkers = self.client.run.checkers();
        let verdict = checkers.groups.synced(group, generation, &joined.member_id, &synced.assignment);
        drop(checkers);
        self.client.judge(verdict);
        true
    }

    /// Lives in one generation until it ends, or until this member leaves or vanishes.
    async fn take_part(&mut self, membership: Membership) {
        while self.client.run.is_loading() {
            let code = match self.client.rng.random_range(0..100) {
                0..50 => self.heartbeat(&membership).await,
                50..85 => {
                    let tp = self.client.any_partition();
                    committer::commit(&mut self.client, self.group, tp, &membership).await
                }
                85..96 => {
                    committer::fetch(&mut self.client, self.coordinator, self.group).await;
                    None
                }
                96 => {
                    self.leave(&membership).await;
                    return self.id.clear();
                }
                // It vanishes without a word, and comes back as another member.
                97 => return self.id.clear(),
                _ => None,
            };
            if code.is_some_and(|code| MEMBERSHIP_ERRORS.contains(&code)) {
                return;
            }
            self.client.rest(250).await;
        }
        if self.client.rng.random() {
            self.leave(&membership).await;
        }
    }

    async fn heartbeat(&mut self, membership: &Membership) -> Option<i16> {
        let request = HeartbeatRequest::default()
            .with_group_id(GroupId(text(self.group)))
            .with_generation_id(membership.generation)
            .with_member_id(text(&membership.member_id));
        let code = self.client.ask(self.coordinator, version::HEARTBEAT, request).await?.error_code;
        let allowed = [&[code::NONE][..], &COORDINATOR_ERRORS, &MEMBERSHIP_ERRORS].concat();
        self.client.expect("Heartbeat", code, &allowed);
        Some(code)
    }

    async fn leave(&mut self, membership: &Membership) {
        let member = MemberIdentity::default().with_member_id(text(&membership.member_id));
        let request = LeaveGroupRequest::default().with_group_id(GroupId(text(self.group))).with_members(vec![member]);
        let Some(response) = self.client.ask(self.coordinator, version::LEAVE_GROUP, request).await else { return };
        note!(self.client, "left generation {}", membership.generation);
        self.client.expect("LeaveGroup", response.error_code, &[&[code::NONE][..], &COORDINATOR_ERRORS].concat());
    }
}

/// The subscription of a consumer (`ConsumerProtocolSubscription` version 0) to one topic, without user data.
fn subscription() -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(1);
    bytes.put_i16("orders".len() as i16);
    bytes.put_slice(b"orders");
    bytes.put_i32(-1);
    bytes.freeze()
}
