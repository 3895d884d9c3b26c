//! The table of cluster-wide features: the level that each needs, and the records and settings that belong to it. Pure.
//!
//! Invariant: a feature is considered in use only on evidence that a version without it cannot have written. Broker
//! settings are not such evidence, because every version stores unknown ones; a balancing run is the only exception.

use super::levels::NodeLevels;
use ottla_admin::balancing::{BALANCE_ONCE, DRAIN_BROKERS};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::version::{
    LEVEL_0_1, LEVEL_DELAY_PAUSE, LEVEL_EPOCH_JUMPS, LEVEL_QUEUES, LEVEL_SHARE_POLL_LIMIT, LEVEL_TIER_INDEXES,
    LEVEL_TOPIC_POLICIES, OTTLA_VERSION,
};
use ottla_config::queues::{DELAY_PAUSED, SHARE_POLL_RECORDS};
use ottla_config::topic_policies::TOPIC_POLICIES;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::ResourceKind;
use ottla_image::{ClusterImage, ClusterRecord};
use ottla_security::roles::is_shared_principal;

pub(crate) const ENCRYPT: &str = "ottla.encrypt";
pub(crate) const TIERED: &str = "remote.storage.enable";

/// A feature that an older node would crash on, or would silently ignore.
#[derive(Debug)]
pub struct GatedFeature {
    /// The name in error messages, where it follows "Cannot use".
    pub name: &'static str,
    /// The level of `ottla.version` that it needs.
    pub level: i16,
    /// Its topic settings. A key that ends with a dot is a prefix.
    topic_keys: &'static [&'static str],
    /// The dynamic broker settings that enable it.
    broker_keys: &'static [&'static str],
    /// The names of the controller notes that belong to the feature, matched like `topic_keys`.
    notes: &'static [&'static str],
    /// Finds evidence of its use other than topic settings and notes.
    has_records: fn(&ClusterImage) -> bool,
}

pub const ERASURE: GatedFeature =
    GatedFeature { has_records: |image| image.orders.latest() > 0, ..row("erasure or key rotation", LEVEL_0_1) };
pub const TIERING: GatedFeature = GatedFeature {
    topic_keys: &[TIERED, "ottla.tier.fetch.back"],
    has_records: |image| image.tier.is_used(),
    ..row("tiered storage", LEVEL_0_1)
};
pub const TIER_INDEXES: GatedFeature =
    row("tiered storage indexing or archiving of erasure and encryption jobs", LEVEL_TIER_INDEXES);
pub const ENCRYPTION: GatedFeature =
    GatedFeature { topic_keys: &[ENCRYPT], broker_keys: &[ENCRYPT], ..row("topic encryption", LEVEL_0_1) };
pub const MIRRORING: GatedFeature =
    GatedFeature { topic_keys: &["mirror."], notes: &["mirror."], ..row("cluster mirroring", LEVEL_0_1) };
pub const BALANCING: GatedFeature = GatedFeature {
    broker_keys: &[DRAIN_BROKERS, BALANCE_ONCE, "ottla.balance.enable"],
    notes: &["balancer"],
    // A new run deletes the notes of the last one, and must still complete. At worst, its moves are not throttled.
    has_records: |image| {
        let settings = image.settings.of(ResourceKind::Broker, "");
        settings.get(BALANCE_ONCE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    },
    ..row("draining or balancing", LEVEL_0_1)
};
const ROLES: GatedFeature = GatedFeature {
    has_records: |image| image.acls.memberships().any(|membership| image.acls.is_marked(&membership)),
    ..row("ACLs for roles or groups", LEVEL_0_1)
};
const ACK_FROM_MEMORY: GatedFeature = GatedFeature {
    topic_keys: &["ottla.ack.from.memory"],
    broker_keys: &["ottla.ack.from.memory"],
    ..row("acknowledgements from memory", LEVEL_0_1)
};
const SCHEMA_VALIDATION: GatedFeature =
    GatedFeature { topic_keys: &["confluent.", "redpanda."], ..row("schema validation", LEVEL_0_1) };
const DECOMPRESSION_LIMIT: GatedFeature = GatedFeature {
    topic_keys: &["ottla.max.decompressed.batch.bytes"],
    ..row("a per-topic decompression limit", LEVEL_0_1)
};
const POLICIES: GatedFeature =
    GatedFeature { broker_keys: &[TOPIC_POLICIES], ..row("topic policies", LEVEL_TOPIC_POLICIES) };
const DELAY_PAUSE: GatedFeature =
    GatedFeature { topic_keys: &[DELAY_PAUSED], ..row("a pause of delayed delivery", LEVEL_DELAY_PAUSE) };
const DELAY_TOPICS: GatedFeature = GatedFeature { topic_keys: &["ottla.delay."], ..row("delay topics", LEVEL_QUEUES) };
const SHARE_BACKOFF: GatedFeature =
    GatedFeature { broker_keys: &["ottla.share.backoff.ms"], ..row("back-off for share groups", LEVEL_QUEUES) };
const SHARE_POLL_LIMIT: GatedFeature = row("a record limit for share groups", LEVEL_SHARE_POLL_LIMIT);
pub(crate) const EPOCH_JUMPS: GatedFeature = row("leader epoch jumps", LEVEL_EPOCH_JUMPS);

/// Every gated feature. A setting belongs to the first one that lists it.
pub const GATED_FEATURES: &[GatedFeature] = &[
    ERASURE,
    TIERING,
    TIER_INDEXES,
    ENCRYPTION,
    MIRRORING,
    BALANCING,
    ROLES,
    ACK_FROM_MEMORY,
    SCHEMA_VALIDATION,
    DECOMPRESSION_LIMIT,
    POLICIES,
    DELAY_PAUSE,
    DELAY_TOPICS,
    SHARE_BACKOFF,
    SHARE_POLL_LIMIT,
    EPOCH_JUMPS,
];

impl GatedFeature {
    /// The feature that a record needs. `None` means level 0: every version replays the record and acts on it.
    ///
    /// The match has no wildcard, so a new kind of record does not compile until it declares its feature.
    pub fn of_record(record: &MetadataRecord) -> Option<&'static GatedFeature> {
        match record {
            MetadataRecord::Order(_) => Some(&ERASURE),
            MetadataRecord::Tier(_) => Some(&TIERING),
            MetadataRecord::Config { kind, name, key, value } => {
                GatedFeature::of_setting(*kind, name, key, value.as_deref()?)
            }
            MetadataRecord::AccessControl { acl, exists } => {
                GatedFeature::of_principal(&acl.rule.principal).filter(|_| *exists)
            }
            MetadataRecord::ControllerClaim { .. }
            | MetadataRecord::NoOp
            | MetadataRecord::ClusterId { .. }
            | MetadataRecord::FeatureLevel { .. }
            | MetadataRecord::RegisterBroker(_)
            | MetadataRecord::UnregisterBroker { .. }
            | MetadataRecord::BrokerChange(_)
            | MetadataRecord::Topic { .. }
            | MetadataRecord::RemoveTopic { .. }
            | MetadataRecord::Partition { .. }
            | MetadataRecord::PartitionChange { .. }
            | MetadataRecord::ProducerIds { .. }
            | MetadataRecord::ClientQuota { .. }
            | MetadataRecord::ClearElr { .. }
            | MetadataRecord::ScramCredential { .. }
            | MetadataRecord::DelegationToken { .. } => None,
        }
    }

    /// As [`GatedFeature::of_record`], for all kinds of records.
    pub fn of_cluster_record(record: &ClusterRecord) -> Option<&'static GatedFeature> {
        match record {
            ClusterRecord::Base(record) => GatedFeature::of_record(record),
            ClusterRecord::TierIndex(_) | ClusterRecord::JobArchived { .. } => Some(&TIER_INDEXES),
            ClusterRecord::EpochJump { .. } => Some(&EPOCH_JUMPS),
        }
    }

    /// The feature that is needed to give the setting `key` of the resource `name` this value.
    pub fn of_setting(kind: ResourceKind, name: &str, key: &str, value: &str) -> Option<&'static GatedFeature> {
        let is_off = value.trim().is_empty() || value.trim().eq_ignore_ascii_case("false");
        GATED_FEATURES.iter().find(|feature| match kind {
            // An older controller rejects every change to a topic that has an unknown key, whatever its value.
            ResourceKind::Topic => is_listed(feature.topic_keys, key) && !(key == TIERED && is_off),
            ResourceKind::Broker => is_listed(feature.notes, name) || (is_listed(feature.broker_keys, key) && !is_off),
            ResourceKind::Group if key == SHARE_POLL_RECORDS => feature.name == SHARE_POLL_LIMIT.name,
            ResourceKind::Group => feature.name == SHARE_BACKOFF.name && key.starts_with("ottla.share.backoff."),
            ResourceKind::ClientMetrics => false,
        })
    }

    /// The feature that an ACL for this principal needs.
    pub fn of_principal(principal: &str) -> Option<&'static GatedFeature> {
        is_shared_principal(principal).then_some(&ROLES)
    }

    /// True if the cluster already uses this feature. It may scan the settings of all topics, so the gate calls it only
    /// while some node declares no level.
    pub fn is_used(&self, image: &ClusterImage) -> bool {
        let has_note = |note: &&'static str| {
            image.settings.with_prefix(ResourceKind::Broker, note).any(|(name, _)| is_listed(&[note], name))
        };
        let topics = image.settings.with_prefix(ResourceKind::Topic, "");
        let mut of_topics = topics
            .flat_map(|(_, settings)| settings)
            .filter(|(key, _)| is_listed(self.topic_keys, key))
            .filter_map(|(key, value)| GatedFeature::of_setting(ResourceKind::Topic, "", key, value));
        (self.has_records)(image) || self.notes.iter().any(has_note) || of_topics.next().is_some()
    }

    /// Rejects the feature unless all nodes support it. The error names those that do not. `is_used` is
    /// [`GatedFeature::is_used`].
    pub fn check(&self, nodes: &NodeLevels, is_used: impl FnOnce() -> bool) -> Result<(), ApiError> {
        nodes.check(self.level, is_used).map_err(|why| {
            let message = format!("Cannot use {}: it requires {OTTLA_VERSION} {}, but {why}", self.name, self.level);
            ApiError::new(ErrorCode::InvalidRequest, message)
        })
    }
}

const fn row(name: &'static str, level: i16) -> GatedFeature {
    GatedFeature { name, level, topic_keys: &[], broker_keys: &[], notes: &[], has_records: |_| false }
}

fn is_listed(patterns: &[&str], name: &str) -> bool {
    patterns.iter().any(|pattern| name == *pattern || (pattern.ends_with('.') && name.starts_with(pattern)))
}
