//! Rules for what belongs to the inventory of a migrated cluster. The mirror, `migrate check` and `migrate compare`
//! share them, so that all three consider the same topics, offsets and ACLs.

mod scope;

use std::collections::BTreeSet;

use futures_util::future::join_all;

pub use crate::admin::commits::{SharePosition, share_positions};
use crate::client::KafkaClient;
use crate::error::ClientError;
use ottla_base::error::ErrorCode;
use ottla_security::acl::{Acl, EVERYBODY, Operation, PatternType, Permission, ResourceType, WILDCARD};

pub use scope::{AclSelector, MigrationScope, NameSelector};

/// The pattern that excludes internal topics by default.
pub const INTERNAL_PATTERN: &str = "__.*";

/// True for a topic that is exempt from [`INTERNAL_PATTERN`] because MSK Connect stores connector state in it.
pub fn is_connect_state(topic: &str) -> bool {
    topic.starts_with("__amazon_msk_connect_")
}

/// True for an ACL that denies topic writes to all producers. Kafka has no read-only topics, so this is how a source is
/// fenced.
pub fn may_be_fence(Acl { pattern, rule }: &Acl) -> bool {
    let denies_writes = rule.operation == Operation::Write && rule.permission == Permission::Deny;
    pattern.resource_type == ResourceType::Topic
        && denies_writes
        && rule.principal == EVERYBODY
        && rule.host == WILDCARD
}

/// True for an ACL that denies all producers writes to every topic, which can only be a fence.
pub fn is_cluster_fence(acl: &Acl) -> bool {
    may_be_fence(acl) && acl.pattern.pattern_type == PatternType::Literal && acl.pattern.name == WILDCARD
}

/// Returns those of the `stored` topics that the client may not describe. The others were deleted in the meantime.
pub async fn denied_topics(client: &KafkaClient, stored: &[&str]) -> Result<Vec<String>, ClientError> {
    let requested = client.metadata(Some(stored)).await?.topics.into_iter();
    let denied = requested.filter(|topic| topic.error_code == ErrorCode::TopicAuthorizationFailed.code());
    Ok(denied.filter_map(|topic| Some(topic.name?.to_string())).collect())
}

/// The topics that have replicas on the brokers' disks, whether or not the client may describe them.
pub async fn stored_topics(client: &KafkaClient) -> Result<BTreeSet<String>, ClientError> {
    let brokers = client.describe_cluster().await?.brokers;
    let mut topics = BTreeSet::new();
    let requested: Vec<_> = brokers.iter().map(|broker| client.replica_sizes(broker.id)).collect();
    for sizes in join_all(requested).await {
        topics.extend(sizes?.into_keys().map(|name| name.topic));
    }
    Ok(topics)
}
