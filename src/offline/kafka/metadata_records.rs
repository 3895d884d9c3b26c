//! The KRaft metadata records needed for import and export, as defined by Kafka 4.4's schemas (`common/metadata`).
//!
//! A value consists of three unsigned varints (1, the type, the version) and a flexible message. Invariant: an unlisted
//! type or version is rejected, because it may hold something that must not be lost. Pure.

use std::sync::Arc;

use bytes::Bytes;

use ottla_base::ids::KafkaUuid;
use ottla_coordinator::message::{MessageField, decode_message, encode_message, structure};

type Text = Arc<str>;
type BrokerIds = Vec<i32>;

/// The value in a `PartitionChangeRecord` for an unchanged leader.
pub(super) const SAME_LEADER: i32 = -2;

/// The types and newest versions of records that are irrelevant because all nodes register again: records about
/// brokers, controllers and a finished ZooKeeper migration, and `NoOpRecord`.
const SKIPPED: &[(u8, u8)] = &[(0, 4), (1, 0), (7, 0), (8, 0), (17, 3), (20, 0), (21, 0), (27, 0), (29, 0)];

macro_rules! kraft_records {
    ($($number:literal $newest:literal $variant:ident($message:ty);)*) => {
        /// One record.
        pub enum KraftRecord {
            $($variant($message),)*
        }

        impl KraftRecord {
            /// Decodes a record's value. Returns `None` for a skipped record type.
            pub(super) fn decode(value: &[u8]) -> Result<Option<KraftRecord>, String> {
                // All known varints have one byte.
                let &[1, number, version, ref message @ ..] = value else {
                    return Err("a metadata record has an unknown frame format".into());
                };
                match (number, version) {
                    $(($number, ..=$newest) => {
                        Ok(Some(KraftRecord::$variant(decode_message(message, version.into())?.0)))
                    })*
                    _ if SKIPPED.iter().any(|known| known.0 == number && known.1 >= version) => Ok(None),
                    _ => Err(format!("record type {number} (version {version}) is not defined in Apache Kafka 4.4")),
                }
            }

            pub(super) fn encode(&self, version: u8) -> Bytes {
                match self {
                    $(KraftRecord::$variant(message) => framed($number, version, message),)*
                }
            }
        }
    };
}

kraft_records! {
    2 0 Topic(TopicRecord);
    3 2 Partition(PartitionRecord);
    4 0 Config(ConfigRecord);
    5 2 PartitionChange(PartitionChangeRecord);
    9 0 RemoveTopic(IdRecord);
    10 0 DelegationToken(DelegationTokenRecord);
    11 0 ScramCredential(ScramCredentialRecord);
    12 0 FeatureLevel(FeatureLevelRecord);
    14 0 ClientQuota(ClientQuotaRecord);
    15 0 ProducerIds(ProducerIdsRecord);
    18 0 Acl(AclRecord);
    19 0 RemoveAcl(IdRecord);
    22 0 RemoveScramCredential(RemoveScramCredentialRecord);
    23 0 BeginTransaction(EmptyRecord);
    24 0 EndTransaction(EmptyRecord);
    25 0 AbortTransaction(EmptyRecord);
    26 0 RemoveDelegationToken(NameRecord);
    28 0 ClearElr(NameRecord);
}

fn framed(number: u8, version: u8, message: &impl MessageField) -> Bytes {
    [&[1, number, version], &encode_message(message, version.into())[..]].concat().into()
}

structure! {
    pub struct EmptyRecord {}
}

structure! {
    pub struct IdRecord {
        pub id: KafkaUuid;
    }
}

structure! {
    pub struct NameRecord {
        pub name: Text;
    }
}

structure! {
    pub struct TopicRecord {
        pub name: Text;
        pub id: KafkaUuid;
    }
}

structure! {
    #[derive(Default)]
    pub struct PartitionRecord {
        pub index: i32;
        pub topic: KafkaUuid;
        pub replicas: BrokerIds;
        pub isr: BrokerIds;
        pub removing: BrokerIds;
        pub adding: BrokerIds;
        pub leader: i32;
        pub leader_epoch: i32;
        pub partition_epoch: i32;
        pub directories: Vec<KafkaUuid> = Vec::new(), in 1..;
        pub elr: Option<BrokerIds> = None, in 2.., tag 1;
        pub last_known_elr: Option<BrokerIds> = None, in 2.., tag 2;
    }
}

structure! {
    #[derive(Default)]
    pub struct PartitionChangeRecord {
        pub index: i32;
        pub topic: KafkaUuid;
        pub isr: Option<BrokerIds> = None, in 0.., tag 0;
        pub leader: i32 = SAME_LEADER, in 0.., tag 1;
        pub replicas: Option<BrokerIds> = None, in 0.., tag 2;
        pub removing: Option<BrokerIds> = None, in 0.., tag 3;
        pub adding: Option<BrokerIds> = None, in 0.., tag 4;
        pub elr: Option<BrokerIds> = None, in 2.., tag 6;
        pub last_known_elr: Option<BrokerIds> = None, in 2.., tag 7;
        pub directories: Option<Vec<KafkaUuid>> = None, in 1.., tag 8;
    }
}

structure! {
    pub struct ConfigRecord {
        pub kind: i8;
        pub name: Text;
        pub key: Text;
        pub value: Option<Text>;
    }
}

structure! {
    pub struct DelegationTokenRecord {
        pub owner: Text;
        pub requester: Text;
        pub renewers: Vec<Text>;
        pub issued_ms: i64;
        pub max_ms: i64;
        pub expires_ms: i64;
        pub id: Text;
    }
}

structure! {
    pub struct ScramCredentialRecord {
        pub user: Text;
        pub mechanism: i8;
        pub salt: Bytes;
        pub stored_key: Bytes;
        pub server_key: Bytes;
        pub iterations: i32;
    }
}

structure! {
    pub struct RemoveScramCredentialRecord {
        pub user: Text;
        pub mechanism: i8;
    }
}

structure! {
    pub struct FeatureLevelRecord {
        pub name: Text;
        pub level: i16;
    }
}

structure! {
    pub struct QuotaEntityPart {
        pub kind: Text;
        pub name: Option<Text>;
    }
}

structure! {
    pub struct ClientQuotaRecord {
        pub entity: Vec<QuotaEntityPart>;
        pub key: Text;
        /// The bits of a float64.
        pub value: i64;
        pub is_removed: bool;
    }
}

structure! {
    pub struct ProducerIdsRecord {
        pub broker: i32;
        pub broker_epoch: i64;
        pub next: i64;
    }
}

structure! {
    pub struct AclRecord {
        pub id: KafkaUuid;
        pub resource_type: i8;
        pub name: Text;
        pub pattern_type: i8;
        pub principal: Text;
        pub host: Text;
        pub operation: i8;
        pub permission: i8;
    }
}
