//! A leader is replaced while it has records that no follower has, and its partition then stays idle.
//!
//! Invariant checked: after the former leader has truncated its log, it learns the high watermark without further
//! records or another election.

use std::rc::Rc;

use bytes::Bytes;
use ottla::partitions::LogOffsets;
use ottla_storage::engine::DiskFaults;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::World;
use super::plan::{BOTH, Fault, HOSTS, Plan};
use super::sick_disks::append;
use crate::checkers::{TOPICS, TopicPartition, Verdict, ensure};
use crate::client::Client;
use crate::report::{BrokenInvariant, Report, report};
use crate::requests;
use crate::run_state::RunState;

const PARTITION: TopicPartition = (TOPICS[0].0, 0);
const PHASE_MS: u64 = 30_000;
/// Several fetches, and far less than the interval between preferred leader elections, which would hide the fault.
const NOTIFIED_MS: u64 = 2_000;

/// Runs one seed. With `prints_trace` the trace is printed.
pub fn run_divergence(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0xd1fe_0000);
    let plan = Plan::draw_large(&mut rng, vec![BOTH; 3], 0);
    let run = Rc::new(RunState::new(0, prints_trace));
    let of_world = ChaCha12Rng::seed_from_u64(rng.random());
    report("divergence_seeds", seed, &run, || World::new(seed, plan, run.clone(), of_world).diverge(&mut rng))
}

impl World {
    fn diverge(&mut self, rng: &mut ChaCha12Rng) -> Result<u64, String> {
        self.start_with(&[(PARTITION.0, 1, Vec::new())])?;
        self.heal()?;
        let leader = (0..3).find(|node| self.cluster.leads(*node, PARTITION)).ok_or("there is no leader")?;
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        self.write(HOSTS[0], leader, -1, rng.random_range(1..20))?;

        // The followers receive these records, but the leader never learns that they have synced them.
        self.hang_disks(followers, true);
        self.write(HOSTS[1], leader, 1, rng.random_range(1..20))?;
        let shared_end = self.offsets(leader)?.log_end;
        self.pass(200)?;
        self.apply(Fault::Isolate(0))?;
        self.write(HOSTS[2], leader, 1, rng.random_range(1..20))?;
        self.hang_disks(followers, false);
        self.await_state("the followers do not commit without their leader", |world| {
            Ok(world.offsets(followers[0])?.high_watermark == shared_end)
        })?;
        let isolated = self.offsets(leader)?;
        ensure(isolated.high_watermark < shared_end && shared_end < isolated.log_end, || {
            format!("the scenario has failed: {shared_end} is committed, and the former leader is at {isolated:?}")
        })?;

        self.apply(Fault::Rejoin)?;
        self.await_state("the former leader does not truncate", |world| {
            Ok(world.offsets(leader)?.log_end == shared_end)
        })?;
        self.pass(NOTIFIED_MS)?;
        let known = self.offsets(leader)?.high_watermark;
        ensure(known == shared_end, || format!("the former leader's high watermark is {known}, not {shared_end}"))?;
        self.heal()?;
        Ok(self.cluster.run.now_ms())
    }

    /// Produces one batch, and waits for its acknowledgement.
    fn write(&mut self, host: &'static str, node: usize, acks: i16, records: usize) -> Verdict {
        let mut client = Client::new(&self.cluster, self.seed, host);
        let batch = requests::batch(client.wall_ms(), None, &vec![Bytes::from(host); records]);
        self.sim().client(host, async move {
            let offset = append(&mut client, (node, PARTITION), acks, batch).await;
            Ok(offset.map(drop).ok_or("a batch was not acknowledged")?)
        });
        self.until(self.cluster.run.now_ms() + PHASE_MS, "the producer does not finish", |_, done| Ok(done))
    }

    fn await_state(&mut self, otherwise: &str, holds: impl Fn(&World) -> Result<bool, String>) -> Verdict {
        self.until(self.cluster.run.now_ms() + PHASE_MS, otherwise, |world, _| holds(world))
    }

    fn hang_disks(&self, nodes: [usize; 2], is_hung: bool) {
        for node in nodes {
            DiskFaults(&self.cluster.nodes[node].disks().records).set_hung(is_hung);
        }
    }

    fn offsets(&self, node: usize) -> Result<LogOffsets, String> {
        let name = self.cluster.nodes[node].name();
        let services = self.cluster.nodes[node].services().ok_or_else(|| format!("{name} is down"))?;
        let offsets = services.partitions.all().first().and_then(|replica| replica.offsets_if_any());
        offsets.ok_or_else(|| format!("{name} has no replica"))
    }
}
