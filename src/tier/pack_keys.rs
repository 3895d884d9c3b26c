//! The keys that encrypt new runs. There is one for each topic and generation, shared by all brokers.
//!
//! Invariant: a run of an encrypted topic is never written in plaintext. If its key is unavailable, it is not written.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::tier_parts::TierContext;
use ottla_base::ids::TopicId;
use ottla_encryption::DataKey;
use ottla_metadata::tier::TierKey;
use ottla_metadata::{ClusterImage, JobKind, ResourceKind};
use ottla_tier_format::TierError;

/// The keys that one task writes with.
#[derive(Default)]
pub struct PackKeys {
    /// The id of the newest job when `made` was last cleared.
    job: u32,
    /// Keys that this task has put into the bucket, and that the manifest does not have yet.
    made: BTreeMap<TierKey, DataKey>,
    /// The keys that the manifest lists.
    known: BTreeMap<TierKey, u64>,
}

impl PackKeys {
    /// Updates the keys to match the image from which the next packs are built.
    pub async fn follow(&mut self, parts: &TierContext, image: &ClusterImage) -> Result<(), TierError> {
        if self.job != image.orders.latest() {
            let mut new = image.orders.iter().rev().take_while(|state| state.order.id > self.job);
            let keys = parts.packs().keys();
            if new.any(|state| state.order.kind == JobKind::RotateRoot) && keys.root().is_some() {
                keys.reload_root().await?;
            }
            self.job = image.orders.latest();
            self.made.clear();
        }
        self.known = image.tier.keys().map(|(id, key)| (key, id)).collect();
        self.made.retain(|key, _| !self.known.contains_key(key) && image.topics.by_id(key.topic).is_some());
        Ok(())
    }

    /// The key for new runs of a topic; `None` if they are not encrypted. If `was_encrypted` is set, the data stays
    /// encrypted.
    pub async fn of(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        topic: TopicId,
        was_encrypted: bool,
    ) -> Result<Option<DataKey>, TierError> {
        let wanted = TierKey { topic, generation: image.orders.key_generation(topic) };
        let keys = parts.packs().keys();
        if !was_encrypted && !is_encrypted(parts, image, topic) {
            return Ok(None);
        }
        if let Some(id) = self.known.get(&wanted) {
            return keys.get(*id).await.map(Some);
        }
        Ok(Some(match self.made.entry(wanted) {
            Entry::Occupied(made) => made.get().clone(),
            Entry::Vacant(place) => place.insert(keys.create().await?).clone(),
        }))
    }

    /// The new keys that must be added to the manifest.
    pub fn made(&self) -> Vec<(u64, TierKey)> {
        self.made.iter().map(|(name, key)| (key.id(), *name)).collect()
    }
}

pub fn is_encrypted(parts: &TierContext, image: &ClusterImage, topic: TopicId) -> bool {
    let Some(topic) = image.topics.by_id(topic) else { return false };
    parts.config.load().encrypts(&topic.name, &image.settings.of(ResourceKind::Topic, &topic.name))
}
