//! The history of a cluster: the bootstrap that its metadata log originates from, and the recoveries since then.
//!
//! Two nodes with the same cluster ID may have logs that are unrelated, or that diverged at a recovery. Raft cannot
//! detect this, because terms and indexes repeat. The history is stored as a setting of a broker with a non-numeric
//! name: no request can refer to it, and every release keeps it in its snapshots. Pure.

use std::fmt;

use crate::ClusterImage;
use crate::record::MetadataRecord;
use crate::settings::ResourceKind;
use ottla_base::ids::{KafkaUuid, WallMillis};

pub(crate) const RESOURCE: &str = "quorum";
const KEY: &str = "history";
const RECOVERED_MS: &str = "recovered.ms";

/// The history of a metadata log. The default applies to every cluster that was bootstrapped without writing one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// Generated randomly when the cluster is bootstrapped.
    pub id: KafkaUuid,
    pub founded_ms: WallMillis,
    /// Some voters did not respond during bootstrap, so one of them may have had a log.
    pub is_partial: bool,
    /// One id for each `ottla recover`, the oldest first.
    pub recoveries: Vec<KafkaUuid>,
}

impl History {
    /// The history that an image belongs to; `None` for an image without records.
    pub fn of(image: &ClusterImage) -> Option<History> {
        let written = || History::parse(image.settings.of(ResourceKind::Broker, RESOURCE).get(KEY)?);
        (!image.cluster_id.is_none()).then(|| written().unwrap_or_default())
    }

    /// The record that makes this the history of an image.
    pub fn record(&self) -> MetadataRecord {
        let name = RESOURCE.to_owned();
        let key = KEY.to_owned();
        let value = Some(self.to_string());
        MetadataRecord::Config { kind: ResourceKind::Broker, name, key, value }
    }

    /// True if this history descends from `other` through one or more recoveries.
    pub fn is_recovered_from(&self, other: &History) -> bool {
        self.id == other.id
            && self.recoveries.len() > other.recoveries.len()
            && self.recoveries.starts_with(&other.recoveries)
    }

    /// True after a recovery, unless the node used it to leave its cluster (`--alone`). Such a recovery bootstraps a
    /// new history.
    pub fn awaits_voters(&self) -> bool {
        self.recoveries.last().is_some_and(|last| *last != self.id)
    }

    /// Reads the text that `Display` writes.
    pub fn parse(text: &str) -> Option<History> {
        let mut words = text.split(' ');
        let id = KafkaUuid::parse(words.next()?)?;
        let founded_ms = words.next()?.parse().ok()?;
        let is_partial = match words.next()? {
            "partial" => true,
            "whole" => false,
            _ => return None,
        };
        Some(History { id, founded_ms, is_partial, recoveries: words.map(KafkaUuid::parse).collect::<Option<_>>()? })
    }
}

/// The time of the latest restore or recovery.
pub fn recovered_ms(image: &ClusterImage) -> Option<WallMillis> {
    image.settings.of(ResourceKind::Broker, RESOURCE).get(RECOVERED_MS)?.parse().ok()
}

/// The record that sets [`recovered_ms`].
pub fn recovered_ms_record(now_ms: WallMillis) -> MetadataRecord {
    let value = Some(now_ms.to_string());
    MetadataRecord::Config { kind: ResourceKind::Broker, name: RESOURCE.into(), key: RECOVERED_MS.into(), value }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.id, self.founded_ms, if self.is_partial { "partial" } else { "whole" })?;
        self.recoveries.iter().try_for_each(|recovery| write!(f, " {recovery}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(id: u128, recoveries: &[u128]) -> History {
        let recoveries = recoveries.iter().copied().map(KafkaUuid).collect();
        History { id: KafkaUuid(id), founded_ms: 5, is_partial: true, recoveries }
    }

    #[test]
    fn a_snapshot_keeps_the_history() {
        assert_eq!(History::of(&ClusterImage::default()), None);
        let older = ClusterImage::default().replay(&[MetadataRecord::ClusterId { id: KafkaUuid(7).into() }]);
        assert_eq!(History::of(&older), Some(History::default()));
        for written in [History::default(), history(1, &[]), history(1, &[2, 3])] {
            let snapshot = older.replay(&[written.record()]).encode_snapshot();
            assert_eq!(History::of(&ClusterImage::decode_snapshot(&snapshot).unwrap()), Some(written));
        }
    }

    #[test]
    fn only_recoveries_of_the_same_founding_are_related() {
        assert!(history(1, &[2, 3]).is_recovered_from(&history(1, &[])));
        assert!(history(1, &[2, 3]).is_recovered_from(&history(1, &[2])));
        assert!(!history(1, &[2]).is_recovered_from(&history(1, &[2])));
        assert!(!history(1, &[2, 3]).is_recovered_from(&history(1, &[4])));
        assert!(!history(1, &[2]).is_recovered_from(&history(9, &[])));
    }
}
