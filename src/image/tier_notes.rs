//! The tier state that the cluster stores in addition to the manifest.
//!
//! Notes are stored as settings of a broker with a non-numeric name: no request can refer to it, and every release
//! keeps it. Pure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ClusterImage;
use crate::record::MetadataRecord;
use crate::settings::ResourceKind;
use ottla_base::ids::{Offset, WallMillis};

const RESOURCE: &str = "tier";
/// The key of [`recovered_access`].
pub const RECOVERED_ACCESS: &str = "recovered.access";

/// The name of a note. Each has a number as its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TierNote {
    /// See [`TierOwnershipState`].
    Recovered,
    Rebuilding,
    Adopted,
    /// Restore points of lower generations belong to other histories of the cluster.
    FirstGeneration,
    /// The time in the newest restore point that this cluster has begun to write, and the interval at that time.
    PointMs,
    PointIntervalMs,
    /// No pack in the image had dead bytes before this time.
    GarbageSinceMs,
    /// Adopted packs have jobs up to this one applied, so new jobs get higher ids.
    AdoptedOrder,
    /// The number of offset ranges that the last adoption or rebuild could not find in any object.
    MissingRanges,
    /// The records that were removed, and the packs that were rewritten, for an open job.
    RecordsRemoved(u32),
    PacksRewritten(u32),
    /// While an adoption is pending, the ID of the newest job that the recovered metadata had. Later jobs are not part
    /// of the bucket's history.
    RecoveredJob,
}

/// Whether a cluster may change its bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TierOwnershipState {
    /// The cluster may change the bucket once its claim is stored there.
    Owner,
    /// The cluster's metadata was rewound to this offset. Tiered topics accept no records until it has adopted the
    /// newest manifest.
    Recovered(Offset),
    /// Tiered topics accept no records until the manifest is rebuilt from the packs. True if the rebuild replaces an
    /// adoption.
    Rebuilding(bool),
    /// The cluster has adopted the restore point of this time, and takes over the bucket unless a newer one appears.
    Adopted(WallMillis),
    /// The cluster is a copy, or another cluster has taken over the bucket.
    ReadOnly,
}

impl TierNote {
    pub fn get(self, image: &ClusterImage) -> Option<i64> {
        image.settings.of(ResourceKind::Broker, RESOURCE).get(&self.key())?.parse().ok()
    }

    /// The record that sets or deletes the note.
    pub fn record(self, value: Option<i64>) -> MetadataRecord {
        let name = RESOURCE.to_owned();
        let key = self.key();
        let value = value.map(|value| value.to_string());
        MetadataRecord::Config { kind: ResourceKind::Broker, name, key, value }
    }

    fn key(self) -> String {
        match self {
            TierNote::Recovered => "recovered".into(),
            TierNote::Rebuilding => "rebuilding".into(),
            TierNote::Adopted => "adopted".into(),
            TierNote::FirstGeneration => "first.generation".into(),
            TierNote::PointMs => "point.ms".into(),
            TierNote::PointIntervalMs => "point.interval.ms".into(),
            TierNote::GarbageSinceMs => "garbage.since.ms".into(),
            TierNote::AdoptedOrder => "adopted.order".into(),
            TierNote::RecoveredJob => "recovered.job".into(),
            TierNote::MissingRanges => "missing.ranges".into(),
            TierNote::RecordsRemoved(job) => format!("records.removed.{job}"),
            TierNote::PacksRewritten(job) => format!("packs.rewritten.{job}"),
        }
    }
}

impl TierOwnershipState {
    pub fn of(image: &ClusterImage) -> TierOwnershipState {
        if image.tier.owner.other.is_none() {
            return TierOwnershipState::Owner;
        }
        let recovered = TierNote::Recovered.get(image).map(TierOwnershipState::Recovered);
        let rebuilding = || TierNote::Rebuilding.get(image).map(|it| TierOwnershipState::Rebuilding(it != 0));
        let adopted = || TierNote::Adopted.get(image).map(TierOwnershipState::Adopted);
        recovered.or_else(rebuilding).or_else(adopted).unwrap_or(TierOwnershipState::ReadOnly)
    }

    /// True while the manifest may lack records that the bucket has.
    pub fn awaits_manifest(self) -> bool {
        matches!(self, TierOwnershipState::Recovered(_) | TierOwnershipState::Rebuilding(_))
    }

    /// True while the bucket may have topics, schemas and erasure jobs that are newer than the recovered metadata.
    pub fn awaits_adoption(self) -> bool {
        matches!(self, TierOwnershipState::Recovered(_) | TierOwnershipState::Rebuilding(true))
    }

    /// The records that store this state, for the notes that differ from those in `image`.
    pub fn records(self, image: &ClusterImage) -> Vec<MetadataRecord> {
        let set = match self {
            TierOwnershipState::Recovered(offset) => Some((TierNote::Recovered, offset)),
            TierOwnershipState::Rebuilding(is_recovered) => Some((TierNote::Rebuilding, is_recovered.into())),
            TierOwnershipState::Adopted(point_ms) => Some((TierNote::Adopted, point_ms)),
            TierOwnershipState::Owner | TierOwnershipState::ReadOnly => None,
        };
        let all = [TierNote::Recovered, TierNote::Rebuilding, TierNote::Adopted];
        let values = all.map(|note| (note, set.filter(|(of, _)| *of == note).map(|(_, value)| value)));
        let changed = values.into_iter().filter(|(note, value)| note.get(image) != *value);
        let mut records = Vec::from_iter(changed.map(|(note, it)| note.record(it)));
        if !self.awaits_manifest() {
            records.extend(recovered_access(image).map(|_| recovered_access_record(None)));
            records.extend(TierNote::RecoveredJob.get(image).map(|_| TierNote::RecoveredJob.record(None)));
        }
        records
    }
}

/// The digests of the users, tokens and ACLs with which the cluster was recovered, until it has adopted the manifest.
pub fn recovered_access(image: &ClusterImage) -> Option<BTreeSet<u64>> {
    let notes = image.settings.of(ResourceKind::Broker, RESOURCE);
    Some(notes.get(RECOVERED_ACCESS)?.split(' ').filter_map(|word| u64::from_str_radix(word, 16).ok()).collect())
}

/// The record that sets or deletes [`recovered_access`].
pub fn recovered_access_record(digests: Option<BTreeSet<u64>>) -> MetadataRecord {
    let value = digests.map(|all| all.iter().map(|digest| format!("{digest:x} ")).collect());
    MetadataRecord::Config { kind: ResourceKind::Broker, name: RESOURCE.into(), key: RECOVERED_ACCESS.into(), value }
}
