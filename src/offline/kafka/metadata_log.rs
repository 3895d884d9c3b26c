//! Replays one node's copy of `__cluster_metadata`: its newest snapshot, and the log after it.
//!
//! No file records what is committed, so the whole log is applied, as it would be if this node were elected. Invariant:
//! the records of a metadata transaction take effect when it ends, or not at all.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use bytes::Bytes;

use super::log_dir::{KafkaDir, METADATA_LOG};
use super::metadata_records::{
    AclRecord, ClientQuotaRecord, DelegationTokenRecord, KraftRecord, PartitionChangeRecord, PartitionRecord,
    SAME_LEADER, ScramCredentialRecord,
};
use super::metadata_snapshot::{KRAFT_VOTERS, SNAPSHOT_FOOTER, Voters};
use super::replicas::MetadataCopy;
use super::segments::{SegmentFile, SegmentReader, from_offset, numbered_files, segments_in};
use super::transfer::at;
use ottla_base::ids::{BrokerId, ClusterId, KafkaUuid, Offset, PartitionIndex, TopicId};
use ottla_coordinator::message::decode_message;
use ottla_metadata::{
    ClusterImage, DelegationToken, ImageIndex, MetadataRecord, PartitionChange, PartitionRegistration, QuotaEntity,
    QuotaValue, ResourceKind,
};
use ottla_security::Secret;
use ottla_security::acl::{Acl, AclRule, Operation, PatternType, Permission, ResourcePattern, ResourceType};
use ottla_security::scram::{ScramCredential, ScramMechanism};

/// The state of a replay.
#[derive(Default)]
struct Replay {
    /// Everything but the partitions, which a snapshot may list in any order.
    image: ClusterImage,
    partitions: BTreeMap<TopicId, BTreeMap<PartitionIndex, PartitionRegistration>>,
    /// Kafka removes an ACL by its id.
    acls: BTreeMap<KafkaUuid, Acl>,
    transaction: Option<Vec<KraftRecord>>,
    /// Only a dynamic quorum has its voters in the log.
    voters: Option<Vec<BrokerId>>,
    ends_with_footer: bool,
}

/// Reads a directory's metadata, using the quorum's epoch and offset as the image index. Returns `None` if the
/// directory has none.
pub(super) fn read_metadata(dir: &KafkaDir, notes: &mut Vec<String>) -> Result<Option<MetadataCopy>, String> {
    let folder = dir.path.join(METADATA_LOG);
    if !folder.is_dir() {
        return Ok(None);
    }
    let mut replay = Replay::default();
    let snapshot = replay.snapshot(&folder)?;
    let segments = segments_in(&folder)?;
    let segments = from_offset(&segments, snapshot.next_offset);
    if let Some(first) = segments.first().filter(|first| first.base > snapshot.next_offset) {
        return Err(format!(
            "{}: the metadata log starts at offset {}, and no snapshot covers all earlier offsets",
            folder.display(),
            first.base
        ));
    }
    // The quorum syncs what it appends, so only the last segment can be torn.
    let synced_to = segments.last().filter(|_| !dir.is_clean).map_or(Offset::MAX, |last| last.base);
    let mut reader = SegmentReader::new(segments, synced_to);
    while let Some(batches) = reader.read()? {
        replay.batches(batches, snapshot.next_offset).map_err(at(&folder))?;
    }
    let index = snapshot.max(ImageIndex { controller_epoch: reader.epoch.unwrap_or(0), next_offset: reader.end });
    if reader.torn_bytes > 0 {
        notes.push(format!(
            "{}: skipped {} bytes of an incomplete write at the end of the log",
            folder.display(),
            reader.torn_bytes
        ));
    }
    let voters = replay.voters.take().or_else(|| static_voters(&folder)).unwrap_or_default();
    let image = replay.finish().map_err(at(&folder))?;
    let image = ClusterImage { index, cluster_id: ClusterId::new(&dir.cluster_id), ..image };
    Ok((index.next_offset > 0).then_some(MetadataCopy { node: dir.node, image, voters }))
}

/// Returns the voters from `controller.quorum.voters`, which every node records with its election state.
fn static_voters(folder: &Path) -> Option<Vec<BrokerId>> {
    let state: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("quorum-state")).ok()?).ok()?;
    let id = |voter: &serde_json::Value| Some(BrokerId(voter["voterId"].as_i64()?.try_into().ok()?));
    state["currentVoters"].as_array()?.iter().map(id).collect()
}

impl Replay {
    /// Replays the newest snapshot, and returns where it ends. A snapshot at offset 0 is skipped, because the log
    /// begins with the same records.
    fn snapshot(&mut self, folder: &Path) -> Result<ImageIndex, String> {
        let newest = numbered_files(folder)?.into_iter().rev().find_map(|(next_offset, suffix, path)| {
            let controller_epoch = suffix.strip_prefix('-')?.strip_suffix(".checkpoint")?.parse().ok()?;
            (next_offset > 0).then_some((ImageIndex { controller_epoch, next_offset }, path))
        });
        let Some((index, path)) = newest else { return Ok(ImageIndex::default()) };
        let file = [SegmentFile { base: 0, bytes: fs::metadata(&path).map_err(at(&path))?.len(), path: path.clone() }];
        let mut reader = SegmentReader::new(&file, Offset::MAX);
        while let Some(batches) = reader.read()? {
            self.batches(batches, 0).map_err(at(&path))?;
        }
        if self.ends_with_footer {
            Ok(index)
        } else {
            Err(format!("{} is truncated: the snapshot footer is missing", path.display()))
        }
    }

    fn batches(&mut self, batches: Bytes, from: Offset) -> Result<(), String> {
        for batch in ottla_records::batches(batches) {
            let (header, batch) = batch.map_err(|error| error.to_string())?;
            let records = ottla_records::records(&batch).map_err(|error| error.to_string())?;
            for record in records.iter().filter(|record| record.offset(&header) >= from) {
                let control_type = record.key.as_ref().and_then(|key| key.get(2..4));
                self.ends_with_footer = control_type == Some(&SNAPSHOT_FOOTER.to_be_bytes());
                let value = record.value.as_deref().unwrap_or_default();
                let wrong = |why| format!("offset {}: {why}", record.offset(&header));
                if !header.is_control() {
                    self.take(value).map_err(wrong)?;
                } else if control_type == Some(&KRAFT_VOTERS.to_be_bytes()) {
                    let (Voters { voters, .. }, _) = decode_message(value, 0).map_err(wrong)?;
                    self.voters = Some(voters.iter().map(|voter| BrokerId(voter.id)).collect());
                }
            }
        }
        Ok(())
    }

    fn take(&mut self, value: &[u8]) -> Result<(), String> {
        let Some(record) = KraftRecord::decode(value)? else { return Ok(()) };
        match (record, &mut self.transaction) {
            (KraftRecord::BeginTransaction(_), transaction) => *transaction = Some(Vec::new()),
            (KraftRecord::AbortTransaction(_), transaction) => *transaction = None,
            (KraftRecord::EndTransaction(_), transaction) => {
                transaction.take().into_iter().flatten().try_for_each(|record| self.apply(record))?;
            }
            (record, Some(records)) => records.push(record),
            (record, None) => self.apply(record)?,
        }
        Ok(())
    }

    fn apply(&mut self, record: KraftRecord) -> Result<(), String> {
        let own = match record {
            KraftRecord::Partition(it) => {
                self.partitions.entry(it.topic).or_default().insert(it.index, registration(it));
                return Ok(());
            }
            KraftRecord::PartitionChange(it) => {
                let partition = self.partitions.get_mut(&it.topic).and_then(|topic| topic.get_mut(&it.index));
                partition.ok_or("a PartitionChangeRecord refers to an unknown partition")?.apply(&change(it));
                return Ok(());
            }
            KraftRecord::ClearElr(topic) => {
                self.clear_elr(&topic.name);
                return Ok(());
            }
            KraftRecord::Topic(it) => MetadataRecord::Topic { id: it.id, name: it.name.to_string() },
            KraftRecord::RemoveTopic(topic) => {
                self.partitions.remove(&topic.id);
                MetadataRecord::RemoveTopic { id: topic.id }
            }
            KraftRecord::Config(it) => MetadataRecord::Config {
                kind: ResourceKind::from_code(it.kind as u8).ok_or("a ConfigRecord has an unknown resource type")?,
                name: it.name.to_string(),
                key: it.key.to_string(),
                value: it.value.as_deref().map(str::to_owned),
            },
            KraftRecord::Acl(it) => {
                let acl = acl(&it).ok_or("an ACL has a type that is not defined in Apache Kafka 4.4")?;
                self.acls.insert(it.id, acl.clone());
                MetadataRecord::AccessControl { acl, exists: true }
            }
            KraftRecord::RemoveAcl(it) => match self.acls.remove(&it.id) {
                Some(acl) => MetadataRecord::AccessControl { acl, exists: false },
                None => return Ok(()),
            },
            KraftRecord::ScramCredential(it) => scram(&it.user, it.mechanism, Some(credential(&it)))?,
            KraftRecord::RemoveScramCredential(it) => scram(&it.user, it.mechanism, None)?,
            KraftRecord::DelegationToken(it) => token(&it),
            KraftRecord::RemoveDelegationToken(id) => {
                MetadataRecord::DelegationToken { id: id.name.to_string(), token: None }
            }
            KraftRecord::ClientQuota(it) => quota(&it)?,
            KraftRecord::FeatureLevel(it) => {
                MetadataRecord::FeatureLevel { name: it.name.to_string(), level: it.level }
            }
            KraftRecord::ProducerIds(it) => MetadataRecord::ProducerIds { next: it.next },
            KraftRecord::BeginTransaction(_) | KraftRecord::EndTransaction(_) | KraftRecord::AbortTransaction(_) => {
                return Ok(());
            }
        };
        self.image = self.image.try_replay(&[own]).map_err(|misfit| misfit.to_string())?;
        Ok(())
    }

    /// An empty name means all topics. A partition with an empty ISR keeps its ELR, because no other replica has all
    /// records.
    fn clear_elr(&mut self, name: &str) {
        let ids = match self.image.topics.by_name(name) {
            Some(topic) => topic.id..=topic.id,
            None if name.is_empty() => KafkaUuid(0)..=KafkaUuid(u128::MAX),
            None => return,
        };
        let partitions = self.partitions.range_mut(ids).flat_map(|(_, topic)| topic.values_mut());
        partitions.filter(|partition| !partition.isr.is_empty()).for_each(|partition| partition.elr.clear());
    }

    fn finish(self) -> Result<ClusterImage, String> {
        let records = self.partitions.into_iter().flat_map(|(topic, partitions)| {
            let record = move |(index, registration)| MetadataRecord::Partition { topic, index, registration };
            partitions.into_iter().map(record)
        });
        self.image.try_replay(&records.collect::<Vec<_>>()).map_err(|misfit| misfit.to_string())
    }
}

fn brokers(ids: Vec<i32>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}

fn leader(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

fn registration(record: PartitionRecord) -> PartitionRegistration {
    PartitionRegistration {
        replicas: brokers(record.replicas),
        directories: record.directories,
        isr: brokers(record.isr),
        elr: record.elr.map(brokers).unwrap_or_default(),
        last_known_elr: record.last_known_elr.map(brokers).unwrap_or_default(),
        adding: brokers(record.adding),
        removing: brokers(record.removing),
        leader: leader(record.leader),
        leader_epoch: record.leader_epoch,
        partition_epoch: record.partition_epoch,
        recovering: false,
    }
}

fn change(record: PartitionChangeRecord) -> PartitionChange {
    PartitionChange {
        replicas: record.replicas.map(brokers),
        directories: record.directories,
        isr: record.isr.map(brokers),
        elr: record.elr.map(brokers),
        last_known_elr: record.last_known_elr.map(brokers),
        adding: record.adding.map(brokers),
        removing: record.removing.map(brokers),
        leader: (record.leader != SAME_LEADER).then(|| leader(record.leader)),
        recovering: None,
    }
}

fn acl(record: &AclRecord) -> Option<Acl> {
    Some(Acl {
        pattern: ResourcePattern {
            resource_type: ResourceType::from_code(record.resource_type)?,
            pattern_type: PatternType::from_code(record.pattern_type)?,
            name: record.name.to_string(),
        },
        rule: AclRule {
            principal: record.principal.to_string(),
            host: record.host.to_string(),
            operation: Operation::from_code(record.operation)?,
            permission: Permission::from_code(record.permission)?,
        },
    })
}

fn credential(record: &ScramCredentialRecord) -> ScramCredential {
    ScramCredential {
        salt: record.salt.to_vec(),
        stored_key: Secret(record.stored_key.to_vec()),
        server_key: Secret(record.server_key.to_vec()),
        iterations: record.iterations,
    }
}

fn scram(user: &str, mechanism: i8, credential: Option<ScramCredential>) -> Result<MetadataRecord, String> {
    let mechanism = ScramMechanism::from_code(mechanism).ok_or("a SCRAM credential has an unknown mechanism")?;
    Ok(MetadataRecord::ScramCredential { user: user.to_owned(), mechanism, credential })
}

fn token(record: &DelegationTokenRecord) -> MetadataRecord {
    let token = DelegationToken {
        owner: record.owner.to_string(),
        requester: record.requester.to_string(),
        renewers: record.renewers.iter().map(ToString::to_string).collect(),
        issued_ms: record.issued_ms,
        max_ms: record.max_ms,
        expires_ms: record.expires_ms,
    };
    MetadataRecord::DelegationToken { id: record.id.to_string(), token: Some(token) }
}

fn quota(record: &ClientQuotaRecord) -> Result<MetadataRecord, String> {
    let parts = record.entity.iter().map(|part| (part.kind.to_string(), part.name.as_deref().map(str::to_owned)));
    let entity = QuotaEntity::of(&parts.collect()).map_err(|_| "a client quota has an unknown entity type")?;
    let value = (!record.is_removed).then_some(QuotaValue(f64::from_bits(record.value as u64)));
    Ok(MetadataRecord::ClientQuota { entity, key: record.key.to_string(), value })
}
