//! The controller's state of one partition, and the changes that records apply to it.
//!
//! Invariants: `directories` is empty or has one entry per replica. Every change increments the partition epoch, and
//! increments the leader epoch if and only if it sets the leader. Pure.

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch};

/// Reserved IDs for a replica's directory (`DirectoryId`, KIP-858).
pub mod directory {
    use ottla_base::ids::KafkaUuid;

    /// The broker has not yet reported where it placed the replica.
    pub const UNASSIGNED: KafkaUuid = KafkaUuid(0);
    /// The replica was in a directory that was lost.
    pub const LOST: KafkaUuid = KafkaUuid(1);
    /// The replica predates directory tracking.
    pub const MIGRATING: KafkaUuid = KafkaUuid(2);
    /// In a broker's list of cordoned directories, means that all its directories are full. Older versions ignore it.
    pub const ALL_FULL: KafkaUuid = KafkaUuid(99);

    /// True for an id that no directory may have.
    pub fn is_reserved(id: KafkaUuid) -> bool {
        id.0 < 100
    }
}

/// What the controller knows of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionRegistration {
    /// Every replica; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The directory of each replica, in the order of `replicas`; empty if no broker has ever reported one.
    pub directories: Vec<KafkaUuid>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Eligible leaders outside the ISR: they have everything below the high watermark (KIP-966).
    pub elr: Vec<BrokerId>,
    /// The last leader, while the partition has none (KIP-966).
    pub last_known_elr: Vec<BrokerId>,
    /// Replicas a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// Replicas a reassignment removes.
    pub removing: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    /// Incremented by every record that sets the leader.
    pub leader_epoch: LeaderEpoch,
    /// Incremented by every change.
    pub partition_epoch: i32,
    /// The leader was elected uncleanly and has not recovered yet.
    pub recovering: bool,
}

/// The number of replicas that a partition has once its reassignment completes. Until then, it has both its old and its
/// new replicas.
pub fn replication_factor(partition: &PartitionRegistration) -> usize {
    partition.replicas.iter().filter(|id| !partition.removing.contains(id)).count()
}

/// A change to a partition. Fields that are `None` are left unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionChange {
    pub replicas: Option<Vec<BrokerId>>,
    pub directories: Option<Vec<KafkaUuid>>,
    pub isr: Option<Vec<BrokerId>>,
    pub elr: Option<Vec<BrokerId>>,
    pub last_known_elr: Option<Vec<BrokerId>>,
    pub adding: Option<Vec<BrokerId>>,
    pub removing: Option<Vec<BrokerId>>,
    /// The leader from now on; `Some(None)` leaves the partition without one. This starts a new leader epoch, even if
    /// it is the same broker.
    pub leader: Option<Option<BrokerId>>,
    pub recovering: Option<bool>,
}

impl PartitionRegistration {
    /// The directory of the replica on `broker`; [`directory::UNASSIGNED`] if the broker has none.
    pub fn directory(&self, broker: BrokerId) -> KafkaUuid {
        match self.replicas.iter().position(|id| *id == broker) {
            Some(at) => self.directories.get(at).copied().unwrap_or(directory::MIGRATING),
            None => directory::UNASSIGNED,
        }
    }

    /// True while a reassignment adds or removes replicas.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Applies a change; the only way in which a partition changes.
    pub fn apply(&mut self, change: &PartitionChange) {
        fn set<T: Clone>(place: &mut T, value: &Option<T>) {
            if let Some(value) = value {
                place.clone_from(value);
            }
        }
        set(&mut self.replicas, &change.replicas);
        set(&mut self.directories, &change.directories);
        set(&mut self.isr, &change.isr);
        set(&mut self.elr, &change.elr);
        set(&mut self.last_known_elr, &change.last_known_elr);
        set(&mut self.adding, &change.adding);
        set(&mut self.removing, &change.removing);
        set(&mut self.recovering, &change.recovering);
        if let Some(leader) = change.leader {
            self.leader = leader;
            self.leader_epoch += 1;
        }
        self.partition_epoch += 1;
    }

    pub(super) fn encode(&self, out: &mut FieldWriter) {
        for list in [&self.replicas, &self.isr, &self.elr, &self.last_known_elr, &self.adding, &self.removing] {
            out.brokers(list);
        }
        encode_leader(self.leader, out);
        out.i32(self.leader_epoch);
        out.i32(self.partition_epoch);
        out.bool(self.recovering);
        out.uuids(&self.directories);
    }

    pub(super) fn decode(version: u8, body: &mut FieldReader<'_>) -> Result<PartitionRegistration, MalformedMetadata> {
        Ok(PartitionRegistration {
            replicas: body.brokers()?,
            isr: body.brokers()?,
            elr: body.brokers()?,
            last_known_elr: body.brokers()?,
            adding: body.brokers()?,
            removing: body.brokers()?,
            leader: decode_leader(body)?,
            leader_epoch: body.i32()?,
            partition_epoch: body.i32()?,
            recovering: body.bool()?,
            directories: if version > 0 { body.uuids()? } else { Vec::new() },
        })
    }
}

impl PartitionChange {
    pub(super) fn encode(&self, out: &mut FieldWriter) {
        for list in [&self.replicas, &self.isr, &self.elr, &self.last_known_elr, &self.adding, &self.removing] {
            out.optional(list.as_deref(), FieldWriter::brokers);
        }
        out.optional(self.leader, |out, leader| encode_leader(leader, out));
        out.optional(self.recovering, FieldWriter::bool);
        out.optional(self.directories.as_deref(), FieldWriter::uuids);
    }

    pub(super) fn decode(version: u8, body: &mut FieldReader<'_>) -> Result<PartitionChange, MalformedMetadata> {
        Ok(PartitionChange {
            replicas: body.optional(FieldReader::brokers)?,
            isr: body.optional(FieldReader::brokers)?,
            elr: body.optional(FieldReader::brokers)?,
            last_known_elr: body.optional(FieldReader::brokers)?,
            adding: body.optional(FieldReader::brokers)?,
            removing: body.optional(FieldReader::brokers)?,
            leader: body.optional(decode_leader)?,
            recovering: body.optional(FieldReader::bool)?,
            directories: if version > 0 { body.optional(FieldReader::uuids)? } else { None },
        })
    }
}

/// The encoded value for "no leader" (`LeaderConstants.NO_LEADER`).
const NO_LEADER: i32 = -1;

fn encode_leader(leader: Option<BrokerId>, out: &mut FieldWriter) {
    out.i32(leader.map_or(NO_LEADER, |id| id.0));
}

fn decode_leader(body: &mut FieldReader<'_>) -> Result<Option<BrokerId>, MalformedMetadata> {
    let id = body.i32()?;
    Ok((id != NO_LEADER).then_some(BrokerId(id)))
}
