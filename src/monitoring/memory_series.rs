//! The memory budget metrics: the overall limit, and the budget and usage of each kind.

use crate::series::set;
use ottla_api::Services;
use ottla_base::memory::{acl_bytes, sorting_bytes};
use ottla_metadata::{memory_of_acls, memory_of_groups};
use ottla_metrics as table;
use ottla_network::Stats;
use ottla_partitions::DiskMaintenance;

pub(super) fn collect(services: &Services, network: &Stats) {
    let memory = services.env.memory();
    let storage = services.partitions.log_dirs().memory();
    let shares = memory.shares();
    let held_bytes = DiskMaintenance(&services.partitions).layout().held_bytes;
    set(&table::MEMORY_LIMIT, &[], shares.limit_bytes as f64);
    set(&table::MEMORY_WAITING, &[], (memory.consumers.waiting() + memory.followers.waiting()) as f64);
    let image = services.metadata.image();
    for (kind, share, used) in [
        ("requests", shares.request_bytes + shares.request_bytes / 3, Some(network.request_bytes())),
        ("write_queue", shares.write_queue_bytes * storage.directories, Some(storage.queued_bytes)),
        ("consumer_responses", shares.consumer_response_bytes, Some(memory.consumers.used())),
        ("follower_responses", shares.follower_response_bytes, Some(memory.followers.used())),
        ("replica_fetchers", shares.replica_fetcher_bytes, None),
        ("tail_cache", shares.tail_cache_bytes * storage.directories, Some(storage.tail_cache_bytes)),
        // Kept because dashboards may still refer to it.
        ("read_cache", 0, Some(0)),
        ("sorting", sorting_bytes(&shares) * storage.directories, Some(held_bytes as usize)),
        ("compaction", shares.compaction_bytes, None),
        ("producers", memory.producers.limit(), Some(memory.producers.used())),
        ("groups", memory.groups.limit(), Some(memory.groups.used())),
        ("members", memory.members.limit(), Some(memory.members.used())),
        ("acls", acl_bytes(shares.limit_bytes), Some(memory_of_acls(&image.acls) + memory_of_groups(&image.settings))),
    ] {
        set(&table::MEMORY_SHARE, &[kind], share as f64);
        if let Some(used) = used {
            set(&table::MEMORY_USED, &[kind], used as f64);
        }
    }
}
