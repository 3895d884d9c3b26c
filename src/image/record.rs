//! Every kind of record in the metadata log, with its tag and the type that encodes it.
//!
//! Layout of one record: tag `u8`, version `u8`, body length `u32`, body. Invariants: a tag is never reused. A newer
//! version only appends fields, which an older release skips. A version that this release knows has no trailing bytes
//! after its fields. An unknown tag is rejected, never skipped, because a voter that omits a record diverges from the
//! others. Pure.
//!
//! This enum is frozen: a new kind of record goes into [`crate::cluster_record`]. `record/records.golden` pins the
//! bytes.

use crate::brokers::{Broker, BrokerChange};
use crate::client_quotas::{QuotaEntity, QuotaValue};
use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use crate::jobs::JobChange;
use crate::partitions::{PartitionChange, PartitionRegistration};
use crate::settings::ResourceKind;
use crate::tier::TierRecord;
use crate::tokens::{self, DelegationToken};
use crate::{acls, credentials};
use ottla_base::ids::{BrokerId, ClusterId, KafkaUuid, PartitionIndex, TopicId};
use ottla_security::acl::Acl;
use ottla_security::scram::{ScramCredential, ScramMechanism};

/// One record of the metadata log. The names follow KRaft (`org.apache.kafka.common.metadata`), but the encoding is
/// Ottla's own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MetadataRecord {
    /// A controller became active. The only record that raises the controller epoch, and by exactly one.
    ControllerClaim { epoch: i32, node: BrokerId, directory: KafkaUuid, incarnation: KafkaUuid },
    /// Advances the log without changing anything.
    NoOp,
    /// The id of the cluster: the first record after the first claim.
    ClusterId { id: ClusterId },
    /// A finalized feature level (KIP-584); level 0 removes the feature.
    FeatureLevel { name: String, level: i16 },
    /// A broker registered; replaces whatever was registered under the id.
    RegisterBroker(Broker),
    /// A broker is no longer part of the cluster.
    UnregisterBroker { id: BrokerId, epoch: i64 },
    /// Part of a registration changed. Fields that are `None` are left unchanged.
    BrokerChange(BrokerChange),
    /// A topic without partitions; its `Partition` records follow.
    Topic { id: TopicId, name: String },
    /// A topic was deleted, with its partitions and settings.
    RemoveTopic { id: TopicId },
    /// A new partition; its index is the number of partitions the topic had.
    Partition { topic: TopicId, index: PartitionIndex, registration: PartitionRegistration },
    /// Part of a partition changed; raises its partition epoch by one.
    PartitionChange { topic: TopicId, index: PartitionIndex, change: PartitionChange },
    /// One setting of one resource; no value means that the setting is removed.
    Config { kind: ResourceKind, name: String, key: String, value: Option<String> },
    /// Producer ids below `next` have been handed out.
    ProducerIds { next: i64 },
    /// One quota of one entity; no value means that the quota is removed.
    ClientQuota { entity: QuotaEntity, key: String, value: Option<QuotaValue> },
    /// Clears the eligible leader replicas of one topic, or of all, because the conditions that made them eligible have
    /// changed.
    ClearElr { topic: Option<TopicId> },
    /// An ACL was created, or deleted.
    AccessControl { acl: Acl, exists: bool },
    /// One SCRAM credential of one user; no credential means that it is removed.
    ScramCredential { user: String, mechanism: ScramMechanism, credential: Option<ScramCredential> },
    /// A delegation token was issued or renewed; none means that it is removed.
    DelegationToken { id: String, token: Option<DelegationToken> },
    /// The manifest of the tier changed.
    Tier(TierRecord),
    /// An erasure or key rotation job was started, reported on or completed.
    Order(JobChange),
}

/// The newest version of a record kind. Version 1 added replica directories, cordoned directories, the offset from
/// which a broker is shutting down, and the text of a cluster ID that is not a UUID.
const fn newest_version(tag: u8) -> u8 {
    match tag {
        tag::CLUSTER_ID => 1,
        tag::REGISTER_BROKER | tag::BROKER_CHANGE | tag::PARTITION | tag::PARTITION_CHANGE => 1,
        _ => 0,
    }
}

macro_rules! tags {
    ($($number:literal $tag:ident $variant:ident;)*) => {
        mod tag {
            $(pub const $tag: u8 = $number;)*
        }

        impl MetadataRecord {
            fn tag(&self) -> u8 {
                match self {
                    $(MetadataRecord::$variant { .. } => tag::$tag,)*
                }
            }
        }
    };
}

tags! {
    1 CONTROLLER_CLAIM ControllerClaim;
    2 NO_OP NoOp;
    3 CLUSTER_ID ClusterId;
    4 FEATURE_LEVEL FeatureLevel;
    5 REGISTER_BROKER RegisterBroker;
    6 UNREGISTER_BROKER UnregisterBroker;
    7 BROKER_CHANGE BrokerChange;
    8 TOPIC Topic;
    9 REMOVE_TOPIC RemoveTopic;
    10 PARTITION Partition;
    11 PARTITION_CHANGE PartitionChange;
    12 CONFIG Config;
    13 PRODUCER_IDS ProducerIds;
    14 CLIENT_QUOTA ClientQuota;
    15 CLEAR_ELR ClearElr;
    16 ACCESS_CONTROL AccessControl;
    17 SCRAM_CREDENTIAL ScramCredential;
    18 DELEGATION_TOKEN DelegationToken;
    19 TIER Tier;
    20 ORDER Order;
}

/// The size of the smallest record, which bounds the element count of a list of records.
pub const RECORD_BYTES_MIN: usize = 6;

impl MetadataRecord {
    /// Appends the record to `out`.
    pub fn encode(&self, out: &mut FieldWriter) {
        out.u8(self.tag());
        out.u8(self.version());
        out.body(|out| self.encode_body(out));
    }

    /// The version in which the record is written.
    fn version(&self) -> u8 {
        match self {
            MetadataRecord::ClusterId { id } => u8::from(id.uuid().to_string() != id.to_string()),
            other => newest_version(other.tag()),
        }
    }

    fn encode_body(&self, out: &mut FieldWriter) {
        match self {
            MetadataRecord::ControllerClaim { epoch, node, directory, incarnation } => {
                out.i32(*epoch);
                out.broker(*node);
                out.uuid(*directory);
                out.uuid(*incarnation);
            }
            MetadataRecord::NoOp => {}
            MetadataRecord::ClusterId { id } => {
                out.uuid(id.uuid());
                if self.version() > 0 {
                    out.str(&id.to_string());
                }
            }
            MetadataRecord::FeatureLevel { name, level } => {
                out.str(name);
                out.i16(*level);
            }
            MetadataRecord::Tier(change) => change.encode(out),
            MetadataRecord::Order(change) => change.encode(out),
            MetadataRecord::RegisterBroker(broker) => broker.encode(out),
            MetadataRecord::UnregisterBroker { id, epoch } => {
                out.broker(*id);
                out.i64(*epoch);
            }
            MetadataRecord::BrokerChange(change) => change.encode(out),
            MetadataRecord::Topic { id, name } => {
                out.uuid(*id);
                out.str(name);
            }
            MetadataRecord::RemoveTopic { id } => out.uuid(*id),
            MetadataRecord::Partition { topic, index, registration } => {
                out.uuid(*topic);
                out.i32(*index);
                registration.encode(out);
            }
            MetadataRecord::PartitionChange { topic, index, change } => {
                out.uuid(*topic);
                out.i32(*index);
                change.encode(out);
            }
            MetadataRecord::Config { kind, name, key, value } => {
                out.u8(kind.code());
                out.str(name);
                out.str(key);
                out.optional(value.as_deref(), FieldWriter::str);
            }
            MetadataRecord::ProducerIds { next } => out.i64(*next),
            MetadataRecord::ClientQuota { entity, key, value } => {
                entity.encode(out);
                out.str(key);
                out.optional(*value, |out, QuotaValue(value)| out.u64(value.to_bits()));
            }
            MetadataRecord::ClearElr { topic } => out.optional(*topic, FieldWriter::uuid),
            MetadataRecord::AccessControl { acl, exists } => {
                acls::encode(acl, out);
                out.bool(*exists);
            }
            MetadataRecord::ScramCredential { user, mechanism, credential } => {
                out.str(user);
                out.u8(mechanism.code() as u8);
                out.optional(credential.as_ref(), |out, credential| credentials::encode(credential, out));
            }
            MetadataRecord::DelegationToken { id, token } => {
                out.str(id);
                out.optional(token.as_ref(), |out, token| tokens::encode(token, out));
            }
        }
    }

    /// Takes one record off the front of `fields`.
    pub fn decode(fields: &mut FieldReader<'_>) -> Result<MetadataRecord, MalformedMetadata> {
        MetadataRecord::decode_tagged(fields.u8()?, fields.u8()?, fields.body()?)
    }

    pub(crate) fn decode_tagged(
        tag: u8,
        version: u8,
        mut body: FieldReader<'_>,
    ) -> Result<MetadataRecord, MalformedMetadata> {
        let record = MetadataRecord::decode_body(tag, version, &mut body)?;
        if version <= newest_version(tag) && !body.is_empty() {
            return Err(MalformedMetadata("trailing bytes after the last field"));
        }
        Ok(record)
    }

    fn decode_body(tag: u8, version: u8, body: &mut FieldReader<'_>) -> Result<MetadataRecord, MalformedMetadata> {
        Ok(match tag {
            tag::CONTROLLER_CLAIM => MetadataRecord::ControllerClaim {
                epoch: body.i32()?,
                node: body.broker()?,
                directory: body.uuid()?,
                incarnation: body.uuid()?,
            },
            tag::NO_OP => MetadataRecord::NoOp,
            tag::CLUSTER_ID => {
                let id = ClusterId::from(body.uuid()?);
                MetadataRecord::ClusterId { id: if version > 0 { ClusterId::new(&body.string()?) } else { id } }
            }
            tag::FEATURE_LEVEL => MetadataRecord::FeatureLevel { name: body.string()?, level: body.i16()? },
            tag::REGISTER_BROKER => MetadataRecord::RegisterBroker(Broker::decode(version, body)?),
            tag::UNREGISTER_BROKER => MetadataRecord::UnregisterBroker { id: body.broker()?, epoch: body.i64()? },
            tag::BROKER_CHANGE => MetadataRecord::BrokerChange(BrokerChange::decode(version, body)?),
            tag::TOPIC => MetadataRecord::Topic { id: body.uuid()?, name: body.string()? },
            tag::REMOVE_TOPIC => MetadataRecord::RemoveTopic { id: body.uuid()? },
            tag::PARTITION => MetadataRecord::Partition {
                topic: body.uuid()?,
                index: body.i32()?,
                registration: PartitionRegistration::decode(version, body)?,
            },
            tag::PARTITION_CHANGE => MetadataRecord::PartitionChange {
                topic: body.uuid()?,
                index: body.i32()?,
                change: PartitionChange::decode(version, body)?,
            },
            tag::CONFIG => MetadataRecord::Config {
                kind: ResourceKind::from_code(body.u8()?).ok_or(MalformedMetadata("unknown resource type"))?,
                name: body.string()?,
                key: body.string()?,
                value: body.optional(FieldReader::string)?,
            },
            tag::PRODUCER_IDS => MetadataRecord::ProducerIds { next: body.i64()? },
            tag::CLIENT_QUOTA => MetadataRecord::ClientQuota {
                entity: QuotaEntity::decode(body)?,
                key: body.string()?,
                value: body.optional(|body| Ok(QuotaValue(f64::from_bits(body.u64()?))))?,
            },
            tag::CLEAR_ELR => MetadataRecord::ClearElr { topic: body.optional(FieldReader::uuid)? },
            tag::ACCESS_CONTROL => MetadataRecord::AccessControl { acl: acls::decode(body)?, exists: body.bool()? },
            tag::SCRAM_CREDENTIAL => MetadataRecord::ScramCredential {
                user: body.string()?,
                mechanism: credentials::mechanism(body.u8()?)?,
                credential: body.optional(credentials::decode)?,
            },
            tag::DELEGATION_TOKEN => {
                MetadataRecord::DelegationToken { id: body.string()?, token: body.optional(tokens::decode)? }
            }
            tag::TIER => MetadataRecord::Tier(TierRecord::decode(body)?),
            tag::ORDER => MetadataRecord::Order(JobChange::decode(body)?),
            _ => return Err(MalformedMetadata("unknown record tag: the metadata was written by a newer release")),
        })
    }
}

#[cfg(test)]
mod tests;
