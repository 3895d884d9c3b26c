//! Writes an image as a snapshot of `__cluster_metadata` (KIP-630).
//!
//! Kafka starts from it like a controller that has fetched a snapshot but no log yet. The bootstrap file would not
//! work: offsets would restart at 0, and Kafka would replace the cluster's `min.insync.replicas`.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::batches::control_batch;
use super::log_dir::METADATA_LOG;
use super::metadata_records::{
    AclRecord, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord, FeatureLevelRecord, KraftRecord,
    PartitionRecord, ProducerIdsRecord, QuotaEntityPart, ScramCredentialRecord, TopicRecord,
};
use crate::features::METADATA_VERSION;
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, KafkaUuid, Offset};
use ottla_coordinator::message::{MessageField, encode_message, structure};
use ottla_metadata::{ClusterImage, ImageIndex, MetadataRecord};
use ottla_records::{BatchBuilder, BatchHeader, Timestamps, stamp};

/// Types of control records (`ControlRecordType`).
const SNAPSHOT_HEADER: i16 = 3;
pub(super) const SNAPSHOT_FOOTER: i16 = 4;
const KRAFT_VERSION: i16 = 5;
pub(super) const KRAFT_VOTERS: i16 = 6;

/// Since this `metadata.version` (3.7-IV2), a partition record lists the directories of its replicas.
const DIRECTORIES_SINCE: i16 = 17;
const BATCH_BYTES: usize = 64 << 10;

structure! {
    pub struct SnapshotHeader {
        pub version: i16;
        pub last_timestamp: i64;
    }
}

structure! {
    pub struct SnapshotFooter {
        pub version: i16;
    }
}

structure! {
    pub struct KraftVersion {
        pub version: i16;
        pub level: i16;
    }
}

structure! {
    pub struct Voters {
        pub version: i16;
        pub voters: Vec<KraftVoter>;
    }
}

structure! {
    /// A voter of a dynamic quorum (KIP-853).
    pub struct KraftVoter {
        pub id: i32;
        pub directory: KafkaUuid;
        pub endpoints: Vec<VoterEndpoint>;
        pub kraft_versions: KraftVersions;
    }
}

structure! {
    pub struct VoterEndpoint {
        pub listener: Arc<str>;
        pub host: Arc<str>;
        pub port: u16;
    }
}

structure! {
    pub struct KraftVersions {
        pub min: i16;
        pub max: i16;
    }
}

/// Appends batches to a snapshot, whose offsets begin at 0.
struct SnapshotFile {
    out: BufWriter<File>,
    epoch: i32,
    next_offset: Offset,
}

impl KraftVoter {
    pub(super) fn new(node: BrokerId, directory: KafkaUuid, endpoints: &[(String, String, u16)]) -> KraftVoter {
        let endpoint = |(listener, host, port): &(String, String, u16)| VoterEndpoint {
            listener: listener.as_str().into(),
            host: host.as_str().into(),
            port: *port,
        };
        let endpoints = endpoints.iter().map(endpoint).collect();
        KraftVoter { id: node.0, directory, endpoints, kraft_versions: KraftVersions { min: 0, max: 1 } }
    }
}

/// Writes the snapshot into the log directory `path`, and syncs it. Without a `voter` the quorum is static.
pub(super) fn write_snapshot(
    env: &Env,
    path: &Path,
    image: &ClusterImage,
    voter: Option<KraftVoter>,
) -> io::Result<()> {
    let folder = path.join(METADATA_LOG);
    let now_ms = env.wall_ms();
    let ImageIndex { controller_epoch: epoch, next_offset } = image.index;
    fs::create_dir(&folder)?;
    let out = BufWriter::new(File::create(folder.join(format!("{next_offset:020}-{epoch:010}.checkpoint")))?);
    let mut file = SnapshotFile { out, epoch, next_offset: 0 };
    let mut head = vec![control(SNAPSHOT_HEADER, &SnapshotHeader { version: 0, last_timestamp: now_ms })];
    if let Some(voter) = voter {
        head.push(control(KRAFT_VERSION, &KraftVersion { version: 0, level: 1 }));
        head.push(control(KRAFT_VOTERS, &Voters { version: 0, voters: vec![voter] }));
    }
    file.append(control_batch(&head, now_ms))?;
    let mut records = image.records();
    // Kafka requires the metadata version to come first.
    records.sort_by_key(|it| !matches!(it, MetadataRecord::FeatureLevel { name, .. } if name == METADATA_VERSION));
    let has_directories = image.features.level(METADATA_VERSION) >= DIRECTORIES_SINCE;
    let mut batch = BatchBuilder::new(now_ms);
    for record in records.into_iter().filter_map(|record| kraft_record(env, record)) {
        if batch.size_bytes() > BATCH_BYTES {
            file.append(std::mem::replace(&mut batch, BatchBuilder::new(now_ms)).build())?;
        }
        let version = u8::from(has_directories && matches!(record, KraftRecord::Partition(_)));
        batch.push(now_ms, None, Some(&record.encode(version)), &[]);
    }
    if !batch.is_empty() {
        file.append(batch.build())?;
    }
    file.append(control_batch(&[control(SNAPSHOT_FOOTER, &SnapshotFooter { version: 0 })], now_ms))?;
    file.out.into_inner()?.sync_all()?;
    File::open(folder)?.sync_all()
}

impl SnapshotFile {
    fn append(&mut self, batch: Bytes) -> io::Result<()> {
        let batch = stamp(batch, self.next_offset, self.epoch, Timestamps::Keep);
        self.next_offset = BatchHeader::parse(&batch).map_err(io::Error::other)?.next_offset();
        self.out.write_all(&batch)
    }
}

fn control(kind: i16, message: &impl MessageField) -> (i16, Bytes) {
    (kind, encode_message(message, 0))
}

/// Converts a snapshot record to Kafka's format. Returns `None` for a record that Kafka's snapshots do not contain.
fn kraft_record(env: &Env, record: MetadataRecord) -> Option<KraftRecord> {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    Some(match record {
        MetadataRecord::FeatureLevel { name, level } => {
            KraftRecord::FeatureLevel(FeatureLevelRecord { name: name.into(), level })
        }
        MetadataRecord::Topic { id, name } => KraftRecord::Topic(TopicRecord { name: name.into(), id }),
        MetadataRecord::Partition { topic, index, registration: it } => KraftRecord::Partition(PartitionRecord {
            index,
            topic,
            replicas: ids(&it.replicas),
            isr: ids(&it.isr),
            leader: it.leader.map_or(-1, |leader| leader.0),
            leader_epoch: it.leader_epoch,
            partition_epoch: it.partition_epoch,
            directories: it.directories,
            ..PartitionRecord::default()
        }),
        MetadataRecord::Config { kind, name, key, value } => {
            let kind = kind.code() as i8;
            let name = name.into();
            let key = key.into();
            let value = value.map(Arc::from);
            KraftRecord::Config(ConfigRecord { kind, name, key, value })
        }
        MetadataRecord::ProducerIds { next } if next > 0 => {
            KraftRecord::ProducerIds(ProducerIdsRecord { broker: -1, broker_epoch: -1, next })
        }
        MetadataRecord::ClientQuota { entity, key, value: Some(value) } => {
            let part =
                |(kind, name): (&str, Option<&str>)| QuotaEntityPart { kind: kind.into(), name: name.map(Arc::from) };
            let entity = entity.parts().into_iter().map(part).collect();
            let value = value.0.to_bits() as i64;
            KraftRecord::ClientQuota(ClientQuotaRecord { entity, key: key.into(), value, is_removed: false })
        }
        MetadataRecord::AccessControl { acl, exists: true } => KraftRecord::Acl(AclRecord {
            id: env.random_uuid(),
            resource_type: acl.pattern.resource_type.code(),
            name: acl.pattern.name.into(),
            pattern_type: acl.pattern.pattern_type.code(),
            principal: acl.rule.principal.into(),
            host: acl.rule.host.into(),
            operation: acl.rule.operation.code(),
            permission: acl.rule.permission.code(),
        }),
        MetadataRecord::ScramCredential { user, mechanism, credential: Some(it) } => {
            KraftRecord::ScramCredential(ScramCredentialRecord {
                user: user.into(),
                mechanism: mechanism.code(),
                salt: Bytes::copy_from_slice(&it.salt),
                stored_key: Bytes::copy_from_slice(&it.stored_key.0),
                server_key: Bytes::copy_from_slice(&it.server_key.0),
                iterations: it.iterations,
            })
        }
        MetadataRecord::DelegationToken { id, token: Some(it) } => {
            KraftRecord::DelegationToken(DelegationTokenRecord {
                owner: it.owner.into(),
                requester: it.requester.into(),
                renewers: it.renewers.into_iter().map(Arc::from).collect(),
                issued_ms: it.issued_ms,
                max_ms: it.max_ms,
                expires_ms: it.expires_ms,
                id: id.into(),
            })
        }
        _ => return None,
    })
}
