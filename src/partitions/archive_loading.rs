//! Hands orders from the archive topic to the hosted logs that wait for them, and frees them afterwards.

use std::sync::Arc;

use crate::archived_orders::{ArchivedOrders, LoadedOrders};
use crate::registry::Partitions;
use ottla_base::ids::TopicId;
use ottla_metadata::Order;

impl ArchivedOrders {
    pub fn of(partitions: &Partitions) -> &ArchivedOrders {
        &partitions.replication().archive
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
}
