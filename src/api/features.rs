//! The features this broker supports (KIP-584): name, lowest and highest level, and what a new cluster starts with.
//!
//! Only what is built is listed. Levels are Kafka's numbers, because tools print them by Kafka's names.

use ottla_base::version::{LATEST_LEVEL, OTTLA_VERSION};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SupportedFeature {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
    /// The level a new cluster finalizes; 0 leaves the feature off.
    pub initial: i16,
}

/// `metadata.version` 7 is 3.3-IV3, the lowest Kafka 4 knows; 33 is 4.4-IV2. A cluster keeps its level until an
/// operator raises it.
/// `transaction.version` 2 raises the epoch of a producer with every transaction (KIP-890).
/// `group.version` 1 has consumer groups whose coordinator assigns (KIP-848).
/// `share.version` 1 has share groups (KIP-932), 2 their dead-letter queues (KIP-1191).
/// `streams.version` 1 has streams groups (KIP-1071).
/// `kraft.version` 1 is a quorum whose voters are in the log (KIP-853); a new cluster has it unless its settings name
/// the voters.
/// `ottla.version` gates Ottla's own features and formats.
const SUPPORTED: &[SupportedFeature] = &[
    SupportedFeature { name: "kraft.version", min: 0, max: 1, initial: 1 },
    SupportedFeature { name: "metadata.version", min: 7, max: 33, initial: 33 },
    SupportedFeature { name: "transaction.version", min: 0, max: 2, initial: 2 },
    SupportedFeature { name: "group.version", min: 0, max: 1, initial: 1 },
    SupportedFeature { name: "eligible.leader.replicas.version", min: 0, max: 1, initial: 1 },
    SupportedFeature { name: "share.version", min: 0, max: 2, initial: 2 },
    SupportedFeature { name: "streams.version", min: 0, max: 1, initial: 1 },
    SupportedFeature { name: OTTLA_VERSION, min: 0, max: LATEST_LEVEL, initial: LATEST_LEVEL },
];

pub fn supported_features() -> &'static [SupportedFeature] {
    SUPPORTED
}
