//! Ottla's only Kafka client. It is used by the CLI, by services inside the broker and for requests between brokers. It
//! works with Ottla and with Apache Kafka 2.4 and later.
//!
//! ```text
//!  consumer                              a group consumer and its positions
//!  transactions                          writes to a partition and commits an offset, atomically
//!  topic_reader                          reads many partitions at full speed, without a group
//!  producer  fetcher  offsets  admin     the client operations
//!  leaders   placement                   groups partitions into one request per leader; maps records to partitions
//!  client                                sends a request to a destination, with one retry policy (retry)
//!  routes    metadata  rotation          finds the broker, from Metadata responses or a broker's own metadata image
//!  versions                              negotiates API versions
//!  transport network  login              sends the bytes over a connection or through in-process dispatch
//! ```
//!
//! Invariants:
//! * Every request has a timeout.
//! * Time and randomness come from `Env`, and no hash map is iterated, so the client runs in the simulation.
//! * Only a [`GroupConsumer`] joins a group. Only it and a [`TopicReader`] run background tasks.
//!
//! Test suites in `compat-tests`: `mirroring`, `rest`, `commands`, `public-api`.

mod admin;
mod browsing;
mod client;
mod consumer;
pub mod diagnostics;
mod error;
mod fetcher;
mod leaders;
mod login;
mod metadata;
pub mod migration;
mod network;
mod offsets;
mod placement;
mod producer;
mod recent_errors;
mod retry;
mod rotation;
mod routes;
#[cfg(test)]
mod tests;
mod text;
mod topic_reader;
mod transactions;
mod transport;
mod versions;

pub use admin::{
    BrokerDescription, ClusterDescription, ConfigChange, ConfigDescription, ConfigResource, ConfigSource, ConfigValue,
    GroupListing, GroupMembership, MemberDescription, NewPartitions, PartitionDescription, TopicDescription, TopicPlan,
    TopicSetting, TopicSize, UserChange, UserDescription,
};
pub use admin::{ClientQuotaEntity, QuotaEntityType, QuotaRates, ReplicationHealth};
pub use admin::{CoordinatedTransaction, PartitionProducer, StoredCommit, StoredCommits};
pub use admin::{GroupPartitionOffset, ListChange, ListedGroupType, PartitionCodes, QuorumDescription};
pub use client::{KafkaClient, client_blocking, prefer_broker};
pub use consumer::{
    ConsumedRecord, ConsumerPoll, GroupConsumer, GroupConsumerSettings, GroupPosition, OffsetResetPolicy, SeekTarget,
    TopicSubscription, matching_within, take_within,
};
pub use error::{BrokerAddress, ClientError, Refusal};
pub use fetcher::{EARLIEST, FetchSize, FetchedBatches, IsolationLevel, LATEST, fetch_within};
pub use leaders::PartitionName;
pub use login::connector;
pub use network::NetworkTransport;
pub use offsets::CommittedOffset;
pub use ottla_peer::{Address, Connector, PeerRequestError};
pub use placement::{StickyPartition, leader_availability, partition_of};
pub use producer::{
    AcknowledgedBatch, IdempotentProducer, OutgoingRecord, ProducerSequencer, auto_create_topic, is_record_error,
    produce_request, produced_offset,
};
pub use recent_errors::{take_denial, take_retriable_error};
pub use retry::{Backoff, RetryPolicy, is_retriable};
pub use routes::{CoordinatorType, Destination, Routes};
pub use text::text;
pub use topic_reader::{FetchedRun, ReadRange, TopicReader, TopicReaderEvent};
pub use transactions::{TransactionalProducer, end_of_epoch, stable_offset};
pub use transport::{EncodedRequest, Transport};
pub use versions::Versions;
