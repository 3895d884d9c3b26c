//! Orders from the archive topic, for logs that were away or restored while those were carried out (decision 31).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::registry::Partitions;
use ottla_base::ids::TopicId;
use ottla_metadata::Order;

/// All archived erasures of a topic after this order.
type LoadedOrders = (u32, Vec<Arc<Order>>);

/// What the logs of this broker need from the archive.
#[derive(Default)]
pub struct ArchivedOrders {
    /// By topic, the newest order that all its logs have carried out.
    wanted: Mutex<BTreeMap<TopicId, u32>>,
    asked: Notify,
    loaded: Mutex<BTreeMap<TopicId, LoadedOrders>>,
}

impl ArchivedOrders {
    pub fn of(partitions: &Partitions) -> &ArchivedOrders {
        &partitions.replication().archive
    }

    /// The topics with logs that wait, each with the order after which they lack all.
    pub fn wanted(&self) -> BTreeMap<TopicId, u32> {
        self.wanted.lock().clone()
    }

    /// Resolves when a log has begun to wait.
    pub async fn asked(&self) {
        self.asked.notified().await;
    }

    /// Hands the logs of a topic its archived erasures after the order `after`, in ascending order.
    pub fn provide(partitions: &Partitions, (topic, after): (TopicId, u32), orders: Vec<Arc<Order>>) {
        let archive = ArchivedOrders::of(partitions);
        {
            let mut wanted = archive.wanted.lock();
            // A log that is further behind has asked meanwhile.
            if wanted.get(&topic) != Some(&after) {
                return;
            }
            wanted.remove(&topic);
            archive.loaded.lock().insert(topic, (after, orders.clone()));
        }
        partitions.of_topic(topic).iter().for_each(|partition| partition.follow_archived(after, &orders));
    }

    /// Frees the orders that every log of their topic has carried out. False if some are still needed.
    pub fn free_unneeded(partitions: &Partitions) -> bool {
        let archive = ArchivedOrders::of(partitions);
        let newest = |(topic, (_, orders)): (&TopicId, &LoadedOrders)| (*topic, orders.last().map_or(0, |it| it.id));
        let loaded: Vec<(TopicId, u32)> = archive.loaded.lock().iter().map(newest).collect();
        for (topic, newest) in loaded {
            let hosted = partitions.of_topic(topic);
            if hosted.iter().filter_map(|it| it.rewritten()).all(|progress| progress.reached.order >= newest) {
                archive.loaded.lock().remove(&topic);
            }
        }
        archive.loaded.lock().is_empty()
    }

    pub(crate) fn ask_for(&self, topic: TopicId, after: u32) {
        let loaded_after = self.loaded.lock().get(&topic).map_or(after, |(loaded_after, _)| *loaded_after);
        let mut wanted = self.wanted.lock();
        let least = wanted.entry(topic).or_insert(after);
        *least = after.min(loaded_after).min(*least);
        self.asked.notify_one();
    }

    /// The loaded orders of a topic, unless one after the order `reached` is missing among them.
    pub(crate) fn loaded(&self, topic: TopicId, reached: u32) -> Vec<Arc<Order>> {
        let loaded = self.loaded.lock();
        loaded.get(&topic).filter(|(after, _)| *after <= reached).map(|(_, orders)| orders.clone()).unwrap_or_default()
    }
}
