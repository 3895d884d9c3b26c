//! The features that this broker supports (KIP-584): their names, minimum and maximum levels, and initial levels in a
//! new cluster.
//!
//! Only implemented features are listed. Levels use Kafka's numbers, because tools print them with Kafka's names.

use ottla_base::version::{LATEST_LEVEL, OTTLA_VERSION};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SupportedFeature {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
    /// The level a new cluster finalizes; 0 leaves the feature off.
    pub initial: i16,
}

/// The supported features. A cluster keeps its `metadata.version` level until an operator raises it.
///
/// * `metadata.version` 7 is 3.3-IV3, the lowest that Kafka 4 supports; 33 is 4.4-IV2.
/// * `transaction.version` 2 bumps the producer epoch with every transaction (KIP-890).
/// * `group.version` 1 enables consumer groups with coordinator-side assignment (KIP-848).
/// * `share.version` 1 enables share groups (KIP-932), and 2 their dead-letter queues (KIP-1191).
/// * `streams.version` 1 enables streams groups (KIP-1071).
/// * `kraft.version` 1 stores the quorum's voters in the log (KIP-853). A new cluster uses it unless its settings list
///   the voters.
/// * `ottla.version` gates Ottla's own features and formats.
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
