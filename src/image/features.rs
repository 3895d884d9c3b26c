//! Finalized feature levels (KIP-584). Invariant: a feature at level 0 is absent. Pure.

use std::sync::Arc;

use imbl::OrdMap;

pub const METADATA_VERSION: &str = "metadata.version";
pub const KRAFT_VERSION: &str = "kraft.version";
pub const TRANSACTION_VERSION: &str = "transaction.version";
pub const GROUP_VERSION: &str = "group.version";
pub const SHARE_VERSION: &str = "share.version";
pub const STREAMS_VERSION: &str = "streams.version";
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";

/// The finalized level of every feature that is on.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Features {
    levels: OrdMap<Arc<str>, i16>,
}

impl Features {
    /// The finalized level; 0 if the feature is off.
    pub fn level(&self, name: &str) -> i16 {
        self.levels.get(name).copied().unwrap_or(0)
    }

    /// True if replicas outside an ISR may be eligible leaders (KIP-966).
    pub fn has_elr(&self) -> bool {
        self.level(ELR_VERSION) > 0
    }

    /// The level of the transaction protocol: 1 uses a newer record format, and 2 bumps the producer epoch with every
    /// transaction (KIP-890).
    pub fn transaction_version(&self) -> i16 {
        self.level(TRANSACTION_VERSION)
    }

    /// True if groups may use the protocol of KIP-848.
    pub fn has_consumer_groups(&self) -> bool {
        self.level(GROUP_VERSION) > 0
    }

    /// The level of share groups: 0 has none, 1 those of KIP-932, 2 also dead-letter queues (KIP-1191).
    pub fn share_version(&self) -> i16 {
        self.level(SHARE_VERSION)
    }

    /// True if groups of Kafka Streams may leave their assignment to the coordinator (KIP-1071).
    pub fn has_streams_groups(&self) -> bool {
        self.level(STREAMS_VERSION) > 0
    }

    /// True if there can be delegation tokens (`MetadataVersion.isDelegationTokenSupported`: 3.6-IV2).
    pub fn has_delegation_tokens(&self) -> bool {
        self.level(METADATA_VERSION) >= 14
    }

    /// True if data directories can be cordoned (`MetadataVersion.isCordonedLogDirsSupported`: 4.3-IV0).
    pub fn has_cordoned_dirs(&self) -> bool {
        self.level(METADATA_VERSION) >= 30
    }

    /// True if the hosts of an ACL can be a range of addresses (`MetadataVersion.isCidrAclSupported`: 4.4-IV1).
    pub fn has_address_ranges(&self) -> bool {
        self.level(METADATA_VERSION) >= 32
    }

    /// Every feature that is on, in the order of names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16)> {
        self.levels.iter().map(|(name, level)| (&**name, *level))
    }

    pub(super) fn set(&mut self, name: &str, level: i16) {
        if level == 0 {
            self.levels.remove(name);
        } else {
            self.levels.insert(name.into(), level);
        }
    }
}
