//! A single broker whose small disk is filled with a compacted topic before compaction begins.
//!
//! Invariants checked: no writer of the broker takes the last of the disk. From any state, also after a power cut, the
//! broker starts, and deleting the topic frees the disk.

use std::cell::Cell;
use std::rc::Rc;

use ottla::metadata::MutationQuota;
use ottla::records::BatchBuilder;
use ottla::storage::reserve::Space;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::World;
use super::plan::{BROKER, Fault, HOSTS, Plan, Target};
use super::sick_disks::append;
use crate::checkers::{Verdict, ensure};
use crate::client::Client;
use crate::report::{BrokenInvariant, Report, report};
use crate::run_state::RunState;

const TOPIC: &str = "state";
const PARTITIONS: i32 = 16;
const CAPACITY: u64 = 4 << 20;
/// Compaction leaves half of the default reserve, and a rewrite copies at most half of the rest. The copy's table and
/// its two commits take a disk block each.
const FREE_BYTES_MIN: u64 = CAPACITY / 80 - 3 * 4096;
/// The age at which records are compacted. Filling the disk takes less.
const COMPACTED_AFTER_MS: u64 = 12_000;

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_full_disk(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0xf011_0000);
    let disk_delay = std::time::Duration::from_millis(2);
    let plan = Plan { has_sick_disks: true, min_isr: 1, disk_delay, ..Plan::draw_large(&mut rng, vec![BROKER], 0) };
    let plan = Plan { latency_max: disk_delay, ..plan };
    let run = Rc::new(RunState::new(0, prints_trace));
    let of_world = ChaCha12Rng::seed_from_u64(rng.random());
    report("full_disk_seeds", seed, &run, || World::new(seed, plan, run.clone(), of_world).fill_and_free(&mut rng))
}

impl World {
    fn fill_and_free(&mut self, rng: &mut ChaCha12Rng) -> Result<u64, String> {
        self.cluster.nodes[0].disks().records.set_capacity(Some(CAPACITY));
        let lag = COMPACTED_AFTER_MS.to_string();
        let settings = [("cleanup.policy", "compact"), ("segment.ms", "500"), ("min.cleanable.dirty.ratio", "0.01")];
        self.start_with(&[(
            TOPIC,
            PARTITIONS,
            settings.into_iter().chain([("min.compaction.lag.ms", &*lag)]).collect(),
        )])?;
        let client = Client::new(&self.cluster, self.seed, HOSTS[0]);
        let is_filled = Rc::new(Cell::new(false));
        self.sim().client(HOSTS[0], fill(client, CAPACITY * rng.random_range(0..18) / 100, is_filled.clone()));
        self.watch("the disk is not filled", |world| world.has_room().map(|()| is_filled.get()))?;
        let end_ms = self.cluster.run.now_ms() + COMPACTED_AFTER_MS + rng.random_range(0..10_000);
        self.watch("time stands still", |world| world.has_room().map(|()| world.cluster.run.now_ms() >= end_ms))?;
        if rng.random() {
            self.apply(Fault::Crash { target: Target::Node(0), records_kept: rng.random(), metadata_kept: 0 })?;
            self.apply(Fault::Restart)?;
            self.watch("the broker does not start on its full disk", |world| Ok(world.cluster.nodes[0].is_ready()))?;
        }
        let metadata = self.cluster.nodes[0].services().ok_or("the broker is gone")?.metadata.clone();
        let topic = metadata.image().topics.by_name(TOPIC).ok_or("the topic is gone")?.id;
        self.sim().client(HOSTS[1], async move {
            let deleted = metadata.delete_topics(vec![topic], MutationQuota::default()).await;
            Ok(deleted.and_then(|mut deleted| deleted.remove(0)).map_err(|refused| refused.to_string())?)
        });
        self.watch("deleting the topic does not free the disk", |world| {
            Ok(world.space().usable_bytes > CAPACITY * 3 / 4)
        })?;
        Ok(self.cluster.run.now_ms())
    }

    fn space(&self) -> Space {
        self.cluster.nodes[0].disks().records.space().expect("the disk has a capacity")
    }

    fn has_room(&self) -> Verdict {
        let free = self.space().usable_bytes;
        ensure(free >= FREE_BYTES_MIN, || format!("the broker has left only {free} bytes of its disk"))
    }
}

/// Writes until `free_bytes` are left, or records are rejected. One record in twenty has a newer one.
async fn fill(mut client: Client, free_bytes: u64, is_filled: Rc<Cell<bool>>) -> turmoil::Result {
    let disks = client.cluster.nodes[0].disks();
    for number in 0.. {
        let mut batch = BatchBuilder::new(client.wall_ms());
        for record in 0..20 {
            let key = format!("{number}-{}", record % 19);
            batch.push(client.wall_ms(), Some(key.as_bytes()), Some(&[record; 800]), &[]);
        }
        let is_full = disks.records.space().is_some_and(|space| space.usable_bytes <= free_bytes);
        if is_full || append(&mut client, (0, (TOPIC, number % PARTITIONS)), -1, batch.build()).await.is_none() {
            break;
        }
    }
    is_filled.set(true);
    Ok(())
}
