//! The metadata image: an immutable, structurally shared snapshot of the cluster's state, built only by replaying the
//! metadata log. Pure.
//!
//! Main modules:
//! * `record` and `cluster_record` define the metadata records, and `fields` their encoding.
//! * `brokers`, `topics`, `partitions`, `settings` and `features` hold the core cluster state.
//! * `acls`, `credentials`, `tokens` and `client_quotas` hold access control and quotas.
//! * `tier` holds the manifest of tiered storage, and `jobs` the erasure and key jobs.
//!
//! Invariants:
//! * The same records produce the same image, on every node and after every restart.
//! * Creating a new image never changes an older one.
//! * Iteration is ordered by name or ID.
//! * A record that cannot be applied was not decided from this image. A node that encounters one has diverged from the
//!   cluster and must stop.
//! * The image does not depend on the controller's decision rules.
//!
//! Test suites in `compat-tests`: `cluster`, `feature-gate`, `upgrade`.

pub mod acls;
pub mod balancing;
pub mod brokers;
pub mod client_quotas;
pub mod cluster_record;
pub mod credentials;
pub mod features;
pub mod fields;
pub mod history;
pub mod jobs;
pub mod members;
pub mod partitions;
pub mod record;
pub mod restored_producers;
pub mod settings;
pub mod tier;
pub mod tier_notes;
pub mod tokens;
pub mod topics;

use std::fmt;
use std::io;

use crate::acls::Acls;
use crate::brokers::Brokers;
use crate::client_quotas::ClientQuotas;
pub use crate::cluster_record::ClusterRecord;
use crate::credentials::ScramCredentials;
use crate::features::Features;
use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use crate::jobs::Jobs;
pub use crate::partitions::PartitionRegistration;
pub use crate::record::MetadataRecord;
use crate::record::RECORD_BYTES_MIN;
pub use crate::settings::ResourceKind;
use crate::settings::Settings;
use crate::tier::TierManifest;
use crate::tokens::DelegationTokens;
use crate::topics::{Topic, Topics};
use ottla_base::formats;
use ottla_base::ids::{BrokerId, ClusterId, KafkaUuid, PartitionIndex, ProducerId};

/// An image's position in the metadata log. A Raft entry stamped with a different index has no effect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ImageIndex {
    /// The epoch of the newest claim; 0 before the first.
    pub controller_epoch: i32,
    /// The offset the next record gets; the first record has offset 0.
    pub next_offset: i64,
}

/// The controller that claimed the newest controller epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ActiveController {
    pub node: BrokerId,
    pub directory: KafkaUuid,
    pub incarnation: KafkaUuid,
}

/// Everything the cluster has agreed on. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct ClusterImage {
    pub index: ImageIndex,
    /// None until the first record.
    pub cluster_id: ClusterId,
    pub controller: Option<ActiveController>,
    pub features: Features,
    pub brokers: Brokers,
    pub topics: Topics,
    pub settings: Settings,
    pub client_quotas: ClientQuotas,
    pub acls: Acls,
    pub scram_credentials: ScramCredentials,
    pub delegation_tokens: DelegationTokens,
    pub orders: Jobs,
    pub tier: TierManifest,
    /// The first producer ID that has not been allocated to a broker.
    pub producer_ids: ProducerId,
}

/// Why a record cannot be replayed on an image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplayError(pub String);

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot apply a metadata record: {}", self.0)
    }
}

impl std::error::Error for ReplayError {}

impl From<ReplayError> for std::io::Error {
    fn from(error: ReplayError) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// The version of the snapshot format.
const SNAPSHOT_VERSION: u8 = formats::IMAGE_SNAPSHOT_1.marker();

impl ClusterImage {
    /// Returns the image after `batch`, which was decided from this image. A record that cannot be applied is a broken
    /// invariant.
    pub fn replay(&self, batch: &[MetadataRecord]) -> ClusterImage {
        match self.try_replay(batch) {
            Ok(next) => next,
            Err(error) => panic!("{error}"),
        }
    }

    /// The image after `batch`, which comes from a disk or another node.
    pub fn try_replay(&self, batch: &[MetadataRecord]) -> Result<ClusterImage, ReplayError> {
        let mut next = self.clone();
        next.apply_all(batch)?;
        Ok(next)
    }

    /// Applies `batch` in place, with the same result as [`ClusterImage::replay`]. Copies only the data that is shared
    /// with another image.
    pub fn absorb(&mut self, batch: &[MetadataRecord]) {
        if let Err(error) = self.apply_all(batch) {
            panic!("{error}");
        }
    }

    fn apply_all(&mut self, batch: &[MetadataRecord]) -> Result<(), ReplayError> {
        for record in batch {
            self.apply(record).map_err(ReplayError)?;
            self.index.next_offset += 1;
        }
        Ok(())
    }

    fn apply(&mut self, record: &MetadataRecord) -> Result<(), String> {
        match record {
            MetadataRecord::ControllerClaim { epoch, node, directory, incarnation } => {
                if self.index.controller_epoch.checked_add(1) != Some(*epoch) {
                    let current = self.index.controller_epoch;
                    return Err(format!("controller epoch {epoch} is out of sequence: the current epoch is {current}"));
                }
                self.index.controller_epoch = *epoch;
                let node = *node;
                let directory = *directory;
                let incarnation = *incarnation;
                self.controller = Some(ActiveController { node, directory, incarnation });
            }
            MetadataRecord::NoOp => {}
            MetadataRecord::ClusterId { id } => self.cluster_id = id.clone(),
            MetadataRecord::FeatureLevel { name, level } => self.features.set(name, *level),
            MetadataRecord::RegisterBroker(broker) => self.brokers.register(broker.clone()),
            MetadataRecord::UnregisterBroker { id, epoch } => self.brokers.unregister(*id, *epoch)?,
            MetadataRecord::BrokerChange(change) => self.brokers.change(change, self.index.next_offset)?,
            MetadataRecord::Topic { id, name } => self.topics.add(*id, name)?,
            MetadataRecord::RemoveTopic { id } => {
                let name = self.topics.remove(*id)?;
                self.settings.forget(ResourceKind::Topic, &name);
                self.tier.remove_topic(*id);
            }
            MetadataRecord::Partition { topic, index, registration } => {
                self.topics.add_partition(*topic, *index, registration.clone())?;
            }
            MetadataRecord::PartitionChange { topic, index, change } => {
                self.topics.change_partition(*topic, *index, change)?;
            }
            MetadataRecord::Config { kind, name, key, value } => {
                self.settings.set(*kind, name, key, value.as_deref());
            }
            MetadataRecord::ProducerIds { next } => self.producer_ids = *next,
            MetadataRecord::ClientQuota { entity, key, value } => self.client_quotas.set(entity, key, *value),
            MetadataRecord::ClearElr { topic } => self.topics.clear_elr(*topic)?,
            MetadataRecord::AccessControl { acl, exists } => self.acls.set(acl, *exists),
            MetadataRecord::ScramCredential { user, mechanism, credential } => {
                self.scram_credentials.set(user, *mechanism, credential.as_ref());
            }
            MetadataRecord::DelegationToken { id, token } => self.delegation_tokens.set(id, token.as_ref()),
            MetadataRecord::Tier(change) => self.tier.apply(change)?,
            MetadataRecord::Order(change) => self.orders.apply(change)?,
        }
        Ok(())
    }

    /// Encodes the image: its index, then the records that rebuild it from scratch.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        let base = self.records().into_iter().map(ClusterRecord::Base);
        let records: Vec<ClusterRecord> = base.chain(extended_records(self)).collect();
        let mut out = FieldWriter::new();
        out.u8(SNAPSHOT_VERSION);
        out.i32(self.index.controller_epoch);
        out.i64(self.index.next_offset);
        out.list(records.iter(), |out, record| record.encode(out));
        out.into_bytes()
    }

    /// The records that rebuild the image from scratch, apart from the tier's indexes.
    pub fn records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if let Some(ActiveController { node, directory, incarnation }) = self.controller {
            let epoch = self.index.controller_epoch;
            records.push(MetadataRecord::ControllerClaim { epoch, node, directory, incarnation });
        }
        if !self.cluster_id.is_none() {
            records.push(MetadataRecord::ClusterId { id: self.cluster_id.clone() });
        }
        let level = |(name, level): (&str, i16)| MetadataRecord::FeatureLevel { name: name.to_owned(), level };
        records.extend(self.features.iter().map(level));
        records.extend(self.brokers.iter().map(|broker| MetadataRecord::RegisterBroker((**broker).clone())));
        // A deletion becomes a topic that is created and deleted, which every release can replay.
        records.extend(topics::deleted_names(&self.topics).flat_map(|(id, name)| {
            [MetadataRecord::Topic { id, name: name.to_owned() }, MetadataRecord::RemoveTopic { id }]
        }));
        records.extend(self.topics.iter().flat_map(|topic| topic_records(topic)));
        records.extend(self.settings.iter().map(|(kind, name, key, value)| {
            let name = name.to_owned();
            let key = key.to_owned();
            let value = Some(value.to_owned());
            MetadataRecord::Config { kind, name, key, value }
        }));
        for (entity, quotas) in self.client_quotas.iter() {
            records.extend(quotas.iter().map(|(key, value)| {
                let entity = entity.clone();
                let key = key.clone();
                MetadataRecord::ClientQuota { entity, key, value: Some(*value) }
            }));
        }
        records.extend(self.acls.stored().map(|acl| MetadataRecord::AccessControl { acl, exists: true }));
        records.extend(self.scram_credentials.iter().map(|(user, mechanism, credential)| {
            MetadataRecord::ScramCredential { user: user.to_owned(), mechanism, credential: Some(credential.clone()) }
        }));
        records.extend(
            self.delegation_tokens
                .iter()
                .map(|(id, token)| MetadataRecord::DelegationToken { id: id.to_owned(), token: Some(token.clone()) }),
        );
        records.extend(self.tier.records().map(MetadataRecord::Tier));
        records.extend(self.orders.changes().into_iter().map(MetadataRecord::Order));
        records.push(MetadataRecord::ProducerIds { next: self.producer_ids });
        records
    }

    /// The image a snapshot holds.
    pub fn decode_snapshot(bytes: &[u8]) -> io::Result<ClusterImage> {
        let mut fields = FieldReader::new(bytes);
        if fields.u8()? != SNAPSHOT_VERSION {
            return Err(MalformedMetadata("unknown snapshot version").into());
        }
        let index = ImageIndex { controller_epoch: fields.i32()?, next_offset: fields.i64()? };
        let records = fields.list(RECORD_BYTES_MIN, ClusterRecord::decode)?;
        if !fields.is_empty() {
            return Err(MalformedMetadata("trailing bytes after the last snapshot record").into());
        }
        let mut empty = ClusterImage::default();
        // A snapshot contains only the newest claim, which increments the epoch, so replay starts from the previous
        // epoch.
        empty.index.controller_epoch = index.controller_epoch.saturating_sub(1);
        Ok(ClusterImage { index, ..replay_records(empty, &records)? })
    }
}

/// As [`ClusterImage::try_replay`], for all kinds of records.
pub fn replay_records(mut image: ClusterImage, batch: &[ClusterRecord]) -> Result<ClusterImage, ReplayError> {
    for record in batch {
        match record {
            ClusterRecord::Base(record) => image.apply(record),
            ClusterRecord::TierIndex(record) => image.tier.apply_index(record),
            ClusterRecord::JobArchived { id, keeps_summary } => image.orders.archive(*id, *keeps_summary),
            ClusterRecord::EpochJump { topic, index, epoch } => image.topics.jump_epoch(*topic, *index, *epoch),
        }
        .map_err(ReplayError)?;
        image.index.next_offset += 1;
    }
    Ok(image)
}

/// The records that add to [`ClusterImage::records`] what those cannot express.
pub fn extended_records(image: &ClusterImage) -> impl Iterator<Item = ClusterRecord> {
    image.tier.index_records().map(ClusterRecord::TierIndex)
}

fn topic_records(topic: &Topic) -> impl Iterator<Item = MetadataRecord> {
    let head = MetadataRecord::Topic { id: topic.id, name: topic.name.to_string() };
    let partitions = topic.partitions.iter().enumerate().map(|(index, registration)| MetadataRecord::Partition {
        topic: topic.id,
        index: index as PartitionIndex,
        registration: registration.clone(),
    });
    std::iter::once(head).chain(partitions)
}
