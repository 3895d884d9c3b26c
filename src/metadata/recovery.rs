//! Builds the metadata image of a cluster that is rolled back to an earlier state: by `ottla recover`, by
//! `ottla restore-cluster`, or by starting a single voter from a backup. One surviving controller replaces the quorum.
//!
//! The lost voters may have committed more than the survivor has. Invariants: every epoch, metadata offset and counter
//! in the [state table](crate::state_table) continues above any value that they can have used; every broker is fenced;
//! no replica is elected that was not in sync, unless the survivor leaves the cluster.

use std::io;

use crate::adopted_access::digests_record;
use crate::quorum::rewrite::{ALL_KEYS, write_only_voter};
use crate::quorum::stored::StoredMetadata;
use crate::quorum::types::{Member, MemberEndpoint, VoterId};
use crate::state_table::{RecoveryPath, StateKind, StateOutcome};
use crate::tier_retention::clear_declarations;
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, TopicId, WallMillis};
use ottla_base::meta_store::MetaStore;
use ottla_image::brokers::Broker;
use ottla_image::features::KRAFT_VERSION;
use ottla_image::history::{History, recovered_ms, recovered_ms_record};
use ottla_image::partitions::{PartitionRegistration, directory};
use ottla_image::record::MetadataRecord;
use ottla_image::restored_producers::with_restored_producers;
use ottla_image::tier::{TierOwner, TierRecord};
use ottla_image::tier_notes::{TierNote, TierOwnershipState};
use ottla_image::{ClusterImage, ClusterRecord, ImageIndex, extended_records, replay_records};

/// A recovery raises every epoch by at least this much.
pub const EPOCH_STRIDE: i32 = 1_000_000;
/// A recovery raises metadata offsets and producer IDs by at least this much.
const ID_STRIDE: i64 = 1 << 40;

/// Counters also rise with the time since the previous recovery, or else since this moment (2026-01-01), so that a
/// backup that is recovered a second time continues above its first recovery.
const CLOCK_START_MS: WallMillis = 1_767_225_600_000;
/// About eight years, so that a wrong clock does not use up the epochs.
const ELAPSED_MS_MAX: i64 = 1 << 38;

/// The parameters of one recovery.
pub struct Recovery {
    pub node: BrokerId,
    /// The ids of the survivor's data directories; empty if it is not a broker.
    pub directories: Vec<KafkaUuid>,
    /// The level of `kraft.version` that fits the survivor's settings.
    pub kraft_version: i16,
    /// The survivor leaves the other brokers, and becomes a cluster of its own.
    pub is_alone: bool,
    pub id: KafkaUuid,
    pub now_ms: WallMillis,
}

/// The state of the survivor's replica of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SurvivingReplica {
    /// Its replica was in sync, or eligible to lead.
    InSync,
    /// Its replica may lack acknowledged records.
    Behind,
    Missing,
}

impl Recovery {
    /// Returns the state of the survivor's replica of a partition.
    pub fn copy_of(&self, partition: &PartitionRegistration) -> SurvivingReplica {
        let home = partition.directory(self.node);
        let is_unknown = [directory::UNASSIGNED, directory::MIGRATING].contains(&home);
        let is_here = self.directories.contains(&home) || (is_unknown && !self.directories.is_empty());
        if !is_here || !partition.replicas.contains(&self.node) {
            SurvivingReplica::Missing
        } else if partition.isr.contains(&self.node) || partition.elr.contains(&self.node) {
            SurvivingReplica::InSync
        } else {
            SurvivingReplica::Behind
        }
    }

    /// The partitions of which the survivor has this kind of copy.
    pub fn partitions(&self, image: &ClusterImage, copy: SurvivingReplica) -> Vec<(TopicId, PartitionIndex)> {
        let of_topics = image.topics.iter().flat_map(|topic| {
            let chosen = (0..).zip(&topic.partitions).filter(|(_, partition)| self.copy_of(partition) == copy);
            chosen.map(|(index, _)| (topic.id, index))
        });
        of_topics.collect()
    }

    /// An epoch that the lost voters cannot have reached from `epoch`.
    pub fn epoch_after(&self, epoch: i32) -> Result<i32, String> {
        let seconds = (self.now_ms.saturating_sub(CLOCK_START_MS) / 1000).clamp(0, 1 << 30) as i32;
        let next = epoch.checked_add(EPOCH_STRIDE).filter(|next| *next < i32::MAX - EPOCH_STRIDE);
        next.map(|next| next.max(seconds)).ok_or_else(|| format!("cannot increase epoch {epoch}: it would overflow"))
    }

    /// Returns the time since the previous recovery. The clock alone would not be enough for a counter that an earlier
    /// recovery has raised above it.
    fn elapsed_ms(&self, before: &ClusterImage) -> i64 {
        self.now_ms.saturating_sub(recovered_ms(before).unwrap_or(CLOCK_START_MS)).clamp(0, ELAPSED_MS_MAX)
    }

    fn next_epoch(&self, epoch: i32, before: &ClusterImage) -> Result<i32, String> {
        self.epoch_after(epoch.saturating_add((self.elapsed_ms(before) / 1000) as i32))
    }

    fn next_id(&self, id: i64, before: &ClusterImage) -> Result<i64, String> {
        let micros = self.now_ms.saturating_sub(CLOCK_START_MS).clamp(0, 1 << 42) * 1000;
        id.checked_add(ID_STRIDE + self.elapsed_ms(before) * 1000)
            .map(|next| next.max(micros))
            .ok_or_else(|| format!("cannot advance an ID counter past {id}: it would overflow"))
    }

    /// The image after the recovery.
    pub fn image(&self, before: &ClusterImage) -> Result<ClusterImage, String> {
        let mut records = Vec::new();
        for record in before.records() {
            records.push(match record {
                MetadataRecord::ControllerClaim { .. } => continue,
                MetadataRecord::RegisterBroker(broker) if self.is_alone && broker.id != self.node => continue,
                MetadataRecord::RegisterBroker(mut broker) => {
                    clear_declarations(&mut broker);
                    MetadataRecord::RegisterBroker(Broker { fenced: true, shutting_down: None, ..broker })
                }
                MetadataRecord::Partition { topic, index, registration } => {
                    let registration = self.partition(registration, before)?;
                    MetadataRecord::Partition { topic, index, registration }
                }
                other if StateKind::of_record(&other).is_preserved(RecoveryPath::Recover) => other,
                _ => continue,
            });
        }
        for kind in RecoveryPath::Recover.kinds(StateOutcome::Advanced) {
            records.push(self.advance(kind, before)?);
        }
        records.push(MetadataRecord::FeatureLevel { name: KRAFT_VERSION.to_owned(), level: self.kraft_version });
        records.extend(self.tier(before));
        let records: Vec<_> = records.into_iter().map(ClusterRecord::Base).chain(extended_records(before)).collect();
        let index = ImageIndex {
            controller_epoch: self.next_epoch(before.index.controller_epoch, before)?,
            next_offset: self.next_id(before.index.next_offset, before)?,
        };
        let image = replay_records(ClusterImage::default(), &records).map_err(|misfit| misfit.to_string())?;
        Ok(ClusterImage { index, ..image })
    }

    /// The record after which a counter continues above every value that the lost cluster can have used.
    fn advance(&self, kind: StateKind, before: &ClusterImage) -> Result<MetadataRecord, String> {
        match kind {
            StateKind::ProducerIds => {
                Ok(MetadataRecord::ProducerIds { next: self.next_id(before.producer_ids, before)? })
            }
            // In a history with a recovery, the controller numbers jobs from its epoch.
            StateKind::JobIds => Ok(self.history(before).record()),
            // With this note, the registry skips a range of IDs.
            StateKind::SchemaIds => Ok(recovered_ms_record(self.now_ms)),
            other => unreachable!("{other:?} is not a counter"),
        }
    }

    /// The bucket may be ahead of the survivor, so the cluster gives up its claim: no object has the new token.
    fn tier(&self, before: &ClusterImage) -> Vec<MetadataRecord> {
        if !before.tier.is_used() {
            return Vec::new();
        }
        let previous = TierOwnershipState::of(before);
        let standing = match previous {
            _ if self.is_alone => TierOwnershipState::ReadOnly,
            // A cluster that was waiting to claim the bucket may have claimed it since.
            TierOwnershipState::Owner | TierOwnershipState::Adopted(_) => {
                TierOwnershipState::Recovered(before.index.next_offset)
            }
            TierOwnershipState::Rebuilding(_) => TierOwnershipState::Rebuilding(true),
            standing => standing,
        };
        let owner = before.tier.owner;
        // An earlier adoption still holds unless the bucket was claimed since, so keep its point and generation.
        let adopted_ms = TierNote::Adopted.get(before).filter(|_| standing.awaits_adoption());
        let other = owner.other.filter(|_| adopted_ms.is_some()).unwrap_or(owner.generation);
        let owner = TierOwner { token: self.id, previous: self.id, other: Some(other), ..owner };
        let mut records = standing.records(before);
        records.extend(adopted_ms.map(|point_ms| TierNote::Adopted.record(Some(point_ms))));
        records.extend(digests_record(before).filter(|_| standing.awaits_manifest()));
        if standing.awaits_adoption() && !previous.awaits_adoption() {
            records.push(TierNote::RecoveredJob.record(Some(before.orders.latest().into())));
        }
        records.push(MetadataRecord::Tier(TierRecord::Owner(owner)));
        records
    }

    /// Returns the history after the recovery. A node that leaves starts an unrelated history, or the voters of its old
    /// cluster would consider themselves superseded.
    fn history(&self, before: &ClusterImage) -> History {
        let mut history = match History::of(before).filter(|_| !self.is_alone) {
            Some(history) => history,
            None => History { id: self.id, founded_ms: self.now_ms, ..History::default() },
        };
        history.recoveries.push(self.id);
        history
    }

    /// Returns the partition with its leader removed. The first broker that returns with an eligible replica is
    /// elected.
    fn partition(
        &self,
        mut partition: PartitionRegistration,
        before: &ClusterImage,
    ) -> Result<PartitionRegistration, String> {
        let me = self.node;
        let copy = self.copy_of(&partition);
        let (eligible, last_leader) =
            if copy == SurvivingReplica::InSync || (self.is_alone && copy == SurvivingReplica::Behind) {
                (vec![me], Some(me))
            } else {
                let mut eligible = [&partition.isr[..], &partition.elr[..]].concat();
                eligible.sort_unstable();
                (eligible, partition.leader.or(partition.last_known_elr.first().copied()))
            };
        if self.is_alone && copy != SurvivingReplica::Missing {
            partition.directories = vec![partition.directory(me)];
            partition.replicas = vec![me];
            partition.adding = Vec::new();
            partition.removing = Vec::new();
        }
        if before.features.has_elr() {
            partition.isr = Vec::new();
            partition.elr = eligible;
            partition.last_known_elr = last_leader.into_iter().collect();
        } else if let Some(last) = last_leader.filter(|last| eligible.contains(last)) {
            // Without eligible leader replicas the last member of an ISR stays in it.
            partition.isr = vec![last];
            partition.elr = Vec::new();
        }
        partition.leader = None;
        partition.leader_epoch = self.next_epoch(partition.leader_epoch, before)?;
        partition.partition_epoch = self.next_epoch(partition.partition_epoch, before)?;
        Ok(partition)
    }
}

/// True if a survivor that was restored from a backup lacks an in-sync replica, so that the cluster will have records
/// from different instants.
pub fn mixes_backups(recovery: &Recovery, image: &ClusterImage) -> bool {
    [SurvivingReplica::Behind, SurvivingReplica::Missing]
        .into_iter()
        .any(|copy| !recovery.partitions(image, copy).is_empty())
}

/// Recovers the `store` of a node that was restored from a backup, if the node is the only voter and `is_due` agrees.
/// The quorum keeps its `kraft.version`. Returns whether the store has changed. Blocking.
pub fn recover_only_voter(
    store: &dyn MetaStore,
    recovery: Recovery,
    endpoints: Vec<MemberEndpoint>,
    is_due: impl FnOnce(&StoredMetadata) -> bool,
) -> io::Result<bool> {
    let stored = StoredMetadata::read(&store.scan(ALL_KEYS.0, ALL_KEYS.1)?);
    let [(voter, directory)] = stored.voters[..] else { return Ok(false) };
    if voter != recovery.node.0 || stored.image.cluster_id.is_none() || !is_due(&stored) {
        return Ok(false);
    }
    if let Some(damage) = stored.wrong.first() {
        return Err(io::Error::other(format!("the metadata is corrupt: {damage}")));
    }
    let recovery = Recovery { kraft_version: stored.image.features.level(KRAFT_VERSION), ..recovery };
    let image = recovery.image(&stored.image).map_err(io::Error::other)?;
    let image = if mixes_backups(&recovery, &stored.image) { with_restored_producers(&image) } else { image };
    write_only_voter(store, &image, (VoterId::new(recovery.node, directory), Member { endpoints }))?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_image::features::ELR_VERSION;

    const TOPIC: TopicId = KafkaUuid(500);
    const NOW_MS: WallMillis = CLOCK_START_MS + 400 * 24 * 3_600_000;

    fn ids(nodes: &[i32]) -> Vec<BrokerId> {
        nodes.iter().copied().map(BrokerId).collect()
    }

    /// Node 1 is in sync in partition 0, behind in 1, no replica of 2, and has lost the directory of 3.
    fn before(elr: i16) -> ClusterImage {
        let partition = |index, replicas: &[i32], isr: &[i32]| {
            let home = |node: &i32| KafkaUuid(if (index, *node) == (3, 1) { 999 } else { 100 + *node as u128 });
            let registration = PartitionRegistration {
                directories: replicas.iter().map(home).collect(),
                replicas: ids(replicas),
                isr: ids(isr),
                leader: Some(BrokerId(isr[0])),
                leader_epoch: 4,
                ..PartitionRegistration::default()
            };
            MetadataRecord::Partition { topic: TOPIC, index, registration }
        };
        let mut records = vec![
            MetadataRecord::ClusterId { id: KafkaUuid(7).into() },
            MetadataRecord::FeatureLevel { name: ELR_VERSION.into(), level: elr },
            MetadataRecord::ProducerIds { next: 3000 },
            MetadataRecord::Topic { id: TOPIC, name: "t".into() },
            partition(0, &[2, 1, 3], &[2, 1]),
            partition(1, &[1, 2, 3], &[3, 2]),
            partition(2, &[2], &[2]),
            partition(3, &[2, 1], &[2]),
        ];
        records.extend((1..=3).map(|id| MetadataRecord::RegisterBroker(Broker::plain(id))));
        ClusterImage::default().replay(&records)
    }

    fn recovery(is_alone: bool, now_ms: WallMillis) -> Recovery {
        let directories = vec![KafkaUuid(101)];
        Recovery { node: BrokerId(1), directories, kraft_version: 1, is_alone, id: KafkaUuid(42), now_ms }
    }

    fn partitions(image: &ClusterImage) -> &[PartitionRegistration] {
        &image.topics.by_id(TOPIC).unwrap().partitions
    }

    #[test]
    fn only_replicas_that_were_in_sync_may_lead() {
        let recovery = recovery(false, NOW_MS);
        let copies: Vec<_> = partitions(&before(1)).iter().map(|partition| recovery.copy_of(partition)).collect();
        assert_eq!(
            copies,
            [SurvivingReplica::InSync, SurvivingReplica::Behind, SurvivingReplica::Missing, SurvivingReplica::Missing]
        );
        let after = recovery.image(&before(1)).unwrap();
        let eligible: Vec<_> = partitions(&after).iter().map(|partition| partition.elr.clone()).collect();
        assert_eq!(eligible, [ids(&[1]), ids(&[2, 3]), ids(&[2]), ids(&[2])]);
        assert!(partitions(&after).iter().all(|partition| partition.leader.is_none() && partition.isr.is_empty()));
        assert_eq!(after.brokers.iter().filter(|broker| broker.fenced).count(), 3);
        assert!(History::of(&after).unwrap().is_recovered_from(&History::default()));
        assert_eq!(ClusterImage::decode_snapshot(&after.encode_snapshot()).unwrap(), after);

        let without_elr = recovery.image(&before(0)).unwrap();
        let isrs: Vec<_> = partitions(&without_elr).iter().map(|partition| partition.isr.clone()).collect();
        assert_eq!(isrs, [ids(&[1]), ids(&[3]), ids(&[2]), ids(&[2])]);
    }

    #[test]
    fn a_node_that_leaves_is_the_only_replica_of_all_it_has() {
        let after = recovery(true, NOW_MS).image(&before(1)).unwrap();
        let replicas: Vec<_> = partitions(&after).iter().map(|partition| partition.replicas.clone()).collect();
        assert_eq!(replicas, [ids(&[1]), ids(&[1]), ids(&[2]), ids(&[2, 1])]);
        assert_eq!((&partitions(&after)[1].elr, after.brokers.len()), (&ids(&[1]), 1));
        assert!(!History::of(&after).unwrap().is_recovered_from(&History::default()));
    }

    #[test]
    fn counters_rise_with_every_recovery_whatever_the_clock_says() {
        let counters = |image: &ClusterImage| {
            let partition = &partitions(image)[0];
            let epochs = [partition.leader_epoch, partition.partition_epoch, image.index.controller_epoch];
            [&epochs.map(i64::from)[..], &[image.index.next_offset, image.producer_ids]].concat()
        };
        let is_above = |later: &ClusterImage, earlier: &ClusterImage, by: i64| {
            counters(later).iter().zip(counters(earlier)).all(|(later, earlier)| *later >= earlier + by)
        };
        let first = recovery(false, NOW_MS).image(&before(1)).unwrap();
        for now_ms in [i64::MIN, 0, NOW_MS, i64::MAX] {
            assert!(is_above(&recovery(false, now_ms).image(&first).unwrap(), &first, 1_000_000));
        }
        let an_hour_later = recovery(false, NOW_MS + 3_600_000).image(&before(1)).unwrap();
        assert!(is_above(&an_hour_later, &first, 3600), "the same backup is recovered twice");
        let [sooner, later] = [1, 2].map(|hours| recovery(false, NOW_MS + hours * 3_600_000).image(&first).unwrap());
        assert!(is_above(&later, &sooner, 3600), "so is a backup from after a recovery");
        assert!(recovery(false, NOW_MS).epoch_after(i32::MAX - 5).is_err());
    }
}
