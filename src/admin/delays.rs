//! Records that wait: in delay topics, and in the back-off of share groups. Pure.

use serde::{Deserialize, Serialize};

use crate::Inquiry;

/// Requests the state of the partitions of a delay topic that a broker leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DelaysInquiry {
    pub topic: String,
}

impl Inquiry for DelaysInquiry {
    const NAME: &'static str = "delays";
    type Answer = Vec<DelayedPartition>;
}

/// Requests the delay topics whose records reach `target`, directly or through other delay topics. The direct ones come
/// first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DelaySourcesInquiry {
    pub target: String,
}

impl Inquiry for DelaySourcesInquiry {
    const NAME: &'static str = "delay-sources";
    type Answer = Vec<String>;
}

/// The sources of `target` among `routes`, which are delay topics with their targets. The direct ones come first.
pub fn sources_among(mut routes: Vec<(String, String)>, target: &str) -> Vec<String> {
    let (mut reached, mut next) = (vec![target.to_owned()], 0);
    while let Some(topic) = reached.get(next).cloned() {
        reached.extend(routes.extract_if(.., |(_, to)| *to == topic).map(|(from, _)| from));
        next += 1;
    }
    reached.split_off(1)
}

/// The delivery of one partition of a delay topic.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DelayedPartition {
    pub topic: String,
    pub partition: i32,
    pub target: String,
    /// The records that are not delivered yet, and the offsets that are not read yet. `None` while the leader loads.
    pub waiting: Option<i64>,
    /// In milliseconds since 1970.
    pub next_due_ms: Option<i64>,
    /// How long the next record has been due; 0 if it is not due yet. `None` while the leader loads.
    pub lateness_ms: Option<i64>,
    /// Since this broker began to deliver the partition.
    pub delivered: u64,
    /// Why records are not delivered, or not as configured.
    pub problem: Option<String>,
    /// The delivery is paused, and no transaction of it is in progress.
    pub paused: bool,
}

/// Requests what a broker knows of the retries of a share group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShareRetriesInquiry {
    pub group: String,
}

impl Inquiry for ShareRetriesInquiry {
    const NAME: &'static str = "share-retries";
    type Answer = ShareRetries;
}

/// Sums over the topics that the client may describe.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ShareRetries {
    /// Records that wait for the end of their back-off.
    pub waiting: i64,
    /// Records that reached `share.delivery.count.limit` since the broker started.
    pub discarded: i64,
    /// When the last of them did, in milliseconds since 1970.
    pub last_discarded_ms: Option<i64>,
}

impl ShareRetries {
    pub fn plus(self, other: ShareRetries) -> ShareRetries {
        ShareRetries {
            waiting: self.waiting.saturating_add(other.waiting),
            discarded: self.discarded.saturating_add(other.discarded),
            last_discarded_ms: self.last_discarded_ms.max(other.last_discarded_ms),
        }
    }
}
