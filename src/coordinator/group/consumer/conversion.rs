//! Conversion of a group between the classic and the new protocol while its members keep running (KIP-848, "online
//! migration").
//!
//! Invariants: the records of the old group type are deleted, and those of the new type are written, in one batch. No
//! offset is lost, and no member has to give up its partitions. The epoch continues from the generation, and vice
//! versa. The error messages match Kafka's.

use std::sync::Arc;

use bytes::Bytes;

use super::classic_members::{classic_metadata, common_protocol};
use super::member::{CurrentAssignment, MemberState};
use super::record::{
    ClassicMemberMetadata, ClassicProtocolValue, ConsumerGroupValue, ConsumerMemberValue, TargetEpochValue, TargetValue,
};
use super::{ConsumerGroup, ConsumerUpdate};
use crate::group::classic::{ClassicGroup, ClassicPhase};
use crate::group::embedded::{self, CONSUMER_PROTOCOL, ConsumerAssignment, ConsumerSubscription, with_ids};
use crate::group::limits::GroupLimits;
use crate::group::members::ClassicMember;
use crate::group::partitions::{AssignedPartitions, PartitionSet, target_value};
use crate::group::record::GroupRecord;
use crate::group::requests::{GroupId, GroupTimer, MemberId, Protocol};
use crate::group::subscriptions::hash_topics;
use crate::group::update::ClassicUpdate;
use crate::message::{NullableStruct, RecordValue};
use crate::shard::{DecisionContext, TimerChange};
use ottla_base::error::{ApiError, ErrorCode};

/// True if `group.consumer.migration.policy` allows `direction`, which is `upgrade` or `downgrade`.
fn is_allowed(context: &DecisionContext<'_>, direction: &str) -> bool {
    let policy = &context.config.broker().group_consumer_migration_policy;
    policy.eq_ignore_ascii_case(direction) || policy.eq_ignore_ascii_case("bidirectional")
}

impl<'a> ConsumerUpdate<'a> {
    /// Starts an update that converts a classic group to a consumer group. The error explains why the group cannot be
    /// converted.
    pub(in crate::group) fn upgrade(
        context: &DecisionContext<'a>,
        id: &GroupId,
        classic: &ClassicGroup,
    ) -> Result<ConsumerUpdate<'a>, ApiError> {
        let mut update = ConsumerUpdate::new(context, id.clone(), ConsumerGroup::new());
        update.write(GroupRecord::ClassicGroup(id.clone(), None));
        if classic.members.is_empty() {
            return Ok(update);
        }
        let refuse = |why: &str| {
            let message = format!("Cannot upgrade classic group {id} to consumer group because {why}.");
            Err(ApiError::new(ErrorCode::GroupIdNotFound, message))
        };
        if !is_allowed(context, "upgrade") {
            return refuse("online upgrade is disabled");
        }
        if classic.protocol_type.as_deref() != Some(CONSUMER_PROTOCOL) {
            return refuse("the group does not use the consumer embedded protocol");
        }
        let most = usize::try_from(context.config.broker().group_consumer_max_size).unwrap_or(0);
        if classic.members.len() > most {
            return refuse("the group size exceeds the consumer group maximum size");
        }
        let mut members = Vec::with_capacity(classic.members.len());
        for (member_id, member) in classic.members.iter() {
            match upgraded_member(context, member) {
                Ok((metadata, owned)) => members.push((member_id, metadata, owned)),
                Err(why) => return refuse(why),
            }
        }
        update.adopt_members(classic, members);
        Ok(update)
    }

    fn adopt_members(&mut self, classic: &ClassicGroup, members: Vec<(&MemberId, ConsumerMemberValue, PartitionSet)>) {
        let epoch = classic.generation;
        for (member_id, metadata, _) in &members {
            self.write(GroupRecord::ConsumerMember(self.key(member_id), Some(metadata.clone())));
        }
        let metadata_hash = hash_topics(&self.group.subscribed_topics(), self.context.image);
        self.write(GroupRecord::ConsumerGroup(self.id.clone(), Some(ConsumerGroupValue { epoch, metadata_hash })));
        for (member_id, _, owned) in &members {
            let target = TargetValue { partitions: target_value(owned) };
            self.write(GroupRecord::ConsumerTarget(self.key(member_id), Some(target)));
        }
        let target = TargetEpochValue { epoch, assigned_ms: 0 };
        self.write(GroupRecord::ConsumerTargetEpoch(self.id.clone(), Some(target)));
        for (member_id, _, owned) in &members {
            let assigned: AssignedPartitions = owned.iter().map(|partition| (*partition, epoch)).collect();
            let state = MemberState::Stable;
            let revoking = AssignedPartitions::new();
            self.set_assignment(
                member_id,
                &CurrentAssignment { epoch, previous_epoch: epoch, state, assigned, revoking },
            );
            self.start_session(member_id);
        }
        self.end_classic_rebalance(classic);
    }

    /// Fails the requests that are waiting for a rebalance, so that their clients retry against the converted group.
    fn end_classic_rebalance(&mut self, classic: &ClassicGroup) {
        for (_, member) in classic.members.iter() {
            for parked in [member.joining, member.syncing].into_iter().flatten() {
                self.responses.push((parked, Err(ErrorCode::RebalanceInProgress)));
            }
        }
        let join = GroupTimer::Join(self.id.clone());
        let sync = GroupTimer::PendingSync(self.id.clone());
        self.timers.extend([join, sync].map(TimerChange::Cancel));
        let pending = classic.pending.iter().map(|member| GroupTimer::PendingMember(self.id.clone(), member.clone()));
        self.timers.extend(pending.map(TimerChange::Cancel));
    }

    /// Converts the group to a classic group if no member uses the new protocol any more. `has_left` is true if a
    /// member has left, so its partitions must be reassigned to the others.
    pub(super) fn downgrade_if_classic(&mut self, has_left: bool) -> bool {
        let members = &self.group.members;
        let all_classic = members.values().all(|member| member.classic().is_some());
        let most = GroupLimits::of(&self.context).max_size;
        if members.is_empty() || !all_classic || members.len() > most || !is_allowed(&self.context, "downgrade") {
            return false;
        }
        let classic: Vec<&ClassicMemberMetadata> = members.values().filter_map(|member| member.classic()).collect();
        let Some(protocol) = common_protocol(&classic) else { return false };
        let classic = self.as_classic(&protocol);
        let has_stale_targets = self.group.assignment_epoch < self.group.epoch;
        self.records.extend(self.group.tombstones(&self.id));
        let mut update = ClassicUpdate::new(self.id.clone(), self.context.now, GroupLimits::of(&self.context), classic);
        update.push_group_record();
        let member_ids: Vec<MemberId> = update.group.members.ids().cloned().collect();
        for member_id in &member_ids {
            let timers: [fn(GroupId, MemberId) -> GroupTimer; 3] =
                [GroupTimer::Revocation, GroupTimer::Rejoin, GroupTimer::Sync];
            let cancelled = timers.map(|timer| TimerChange::Cancel(timer(self.id.clone(), member_id.clone())));
            self.timers.extend(cancelled);
            update.set_session_timer(member_id);
        }
        if has_left || has_stale_targets {
            update.prepare_rebalance();
        }
        self.downgraded = Some(update);
        true
    }

    fn as_classic(&self, protocol: &Arc<str>) -> ClassicGroup {
        let mut group = ClassicGroup::new();
        group.phase = ClassicPhase::Stable;
        group.since_ms = Some(self.context.now);
        group.generation = self.group.epoch;
        group.protocol_type = Some(CONSUMER_PROTOCOL.into());
        group.protocol = Some(protocol.clone());
        group.leader = self.group.members.keys().next().cloned();
        for (member_id, member) in &self.group.members {
            let Some(classic) = member.classic() else { continue };
            let offered = |offered: &ClassicProtocolValue| Protocol {
                name: offered.name.clone(),
                metadata: offered.metadata.clone(),
            };
            let protocols: Arc<[Protocol]> = classic.protocols.iter().map(offered).collect();
            let chosen = protocols.iter().find(|offered| offered.name == *protocol);
            let version = chosen
                .and_then(|chosen| ConsumerSubscription::decode_from_client(&chosen.metadata).ok())
                .map_or(0, |(version, _)| version);
            let target: AssignedPartitions = self.group.target(member_id).iter().map(|at| (*at, 0)).collect();
            if let Some(instance) = &member.metadata.instance_id {
                group.instances.insert(instance.clone(), member_id.clone());
            }
            let member = ClassicMember {
                instance_id: member.metadata.instance_id.clone(),
                client_id: member.metadata.client_id.clone(),
                client_host: member.metadata.client_host.clone(),
                session_timeout_ms: classic.session_timeout_ms,
                rebalance_timeout_ms: member.metadata.rebalance_timeout_ms,
                protocols,
                assignment: embedded::assignment(self.context.image, &target, version),
                joining: None,
                syncing: None,
                is_new: false,
                connection: None,
            };
            group.members.insert(member_id.clone(), member);
        }
        group
    }
}

/// Converts a classic member to its metadata in the new protocol and the partitions that it owns. The error explains
/// why that is impossible.
fn upgraded_member(
    context: &DecisionContext<'_>,
    member: &ClassicMember,
) -> Result<(ConsumerMemberValue, PartitionSet), &'static str> {
    const MALFORMED: &str = "the embedded consumer protocol is malformed";
    let first = member.protocols.first().ok_or(MALFORMED)?;
    let (_, subscription) = ConsumerSubscription::decode_from_client(&first.metadata).map_err(|_| MALFORMED)?;
    let assignment = match &member.assignment {
        none if none.is_empty() => ConsumerAssignment { partitions: Vec::new(), user_data: None },
        bytes => ConsumerAssignment::decode_from_client(bytes).map_err(|_| MALFORMED)?.1,
    };
    if assignment.user_data.as_ref().is_some_and(|data: &Bytes| !data.is_empty()) {
        return Err(
            "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                    assignor before re-attempting the upgrade",
        );
    }
    let mut topics = subscription.topics;
    topics.sort_unstable();
    topics.dedup();
    let classic = classic_metadata(member.session_timeout_ms, &member.protocols);
    let metadata = ConsumerMemberValue {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics,
        regex: None,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        assignor: None,
        classic: NullableStruct(Some(classic)),
    };
    Ok((metadata, with_ids(context.image, &assignment.partitions)))
}
