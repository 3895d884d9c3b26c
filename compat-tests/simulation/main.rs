//! Simulation: a single broker or a cluster, with disks, network and clients from one seed. Power cuts lose what was
//! not synced, disks are slow, connections are cut. Checkers say what must hold.
//!
//! `OTTLA_SEEDS=1000` plays more seeds than the few of an everyday run, `OTTLA_SEED=7` one, with its trace. The
//! sabotages need `--features sabotage`: faults on purpose, each of which the checkers must find. `OTTLA_SABOTAGE` is
//! `all`, the name of one, or `sample`: a fifth of them, drawn by `OTTLA_SAMPLE_SEED`.
//!
//! Invariant: nothing here waits for real time. What a run does follows from its seed alone.

// The clients are no part of the broker: they live in turmoil's time and sockets, not behind `Env`.
#![allow(clippy::disallowed_methods)]
#![allow(clippy::print_stdout, reason = "a run tells its seeds and, if asked, its trace")]

mod checkers;
mod client;
mod cluster;
mod connection;
mod engine;
mod net;
mod report;
mod requests;
mod run_state;
mod store;
mod workload;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster::balancing::run_balancing;
use cluster::delays::run_delays;
use cluster::divergence::run_divergence;
use cluster::full_disk::run_full_disk;
use cluster::lost_majority::run_lost_majority;
use cluster::mirroring::run_mirroring;
use cluster::schemas::run_registry;
use cluster::sick_disks::run_sick_disks;
use cluster::tiering::run_tiering;
use cluster::{run_broker, run_cluster};
#[cfg(feature = "sabotage")]
use ottla::sabotage;
#[cfg(feature = "sabotage")]
use ottla_base::sabotage::{DelaySabotage, RepairSabotage, choose_in_delay, choose_in_repair};
use report::{BrokenInvariant, Report};

/// Seeds of an everyday run: of one broker, of a cluster, and of a cluster that loses most of its voters.
const SEEDS: u64 = 60;
const CLUSTER_SEEDS: u64 = 6;
const LOST_MAJORITY_SEEDS: u64 = 24;
/// Of a cluster whose former leader truncates an idle partition.
const DIVERGENCE_SEEDS: u64 = 8;
/// Of a cluster with a schema registry.
const REGISTRY_SEEDS: u64 = 6;
/// Of a cluster with a delay topic.
const DELAY_SEEDS: u64 = 8;
/// Of a cluster that drains and balances.
const BALANCING_SEEDS: u64 = 8;
/// Of two clusters, of which one mirrors the other.
const MIRRORING_SEEDS: u64 = 6;
/// Of a cluster with a tier.
const TIERING_SEEDS: u64 = 12;
/// Of a cluster whose disks hang and are damaged, and of a broker whose disk is full.
const SICK_DISK_SEEDS: u64 = 30;
const FULL_DISK_SEEDS: u64 = 8;
/// And of the storage engine alone.
const ENGINE_SEEDS: u64 = 300;
/// Begins the line in which one process reports to another what came of a run.
const REPORT: &str = "report: ";

fn number_in(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number")))
}

type Run = fn(u64, bool) -> Result<Report, BrokenInvariant>;

/// Plays the seeds `1..=count` on every processor, each in a process of its own: libraries keep counters that outlive a
/// run. Returns the output of the first process in which an invariant broke.
fn play_all(test: &str, count: u64) -> Result<Vec<Report>, String> {
    let next = AtomicU64::new(1);
    let reports = Mutex::new(Vec::new());
    let broken = Mutex::new(None);
    let work = || {
        while broken.lock().unwrap().is_none() {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed > count {
                return;
            }
            match play_apart(test, seed) {
                Ok(report) => reports.lock().unwrap().push(report),
                Err(words) => _ = broken.lock().unwrap().get_or_insert(words),
            }
        }
    };
    std::thread::scope(|threads| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            threads.spawn(work);
        }
    });
    match broken.into_inner().unwrap() {
        Some(words) => Err(words),
        None => Ok(reports.into_inner().unwrap()),
    }
}

/// Plays one seed in another process. Returns its whole output if an invariant broke.
fn play_apart(test: &str, seed: u64) -> Result<Report, String> {
    let output = another_process(test, seed);
    let output_text = String::from_utf8_lossy(&output.stdout);
    let report = output_text.lines().find_map(|line| line.strip_prefix(REPORT)?.parse().ok());
    report
        .filter(|_| output.status.success())
        .ok_or_else(|| format!("{output_text}\n{}", String::from_utf8_lossy(&output.stderr)))
}

fn another_process(test: &str, seed: u64) -> std::process::Output {
    std::process::Command::new(std::env::current_exe().expect("this test"))
        .args(["--exact", test, "--nocapture", "--test-threads=1"])
        .env("OTTLA_SEED", seed.to_string())
        .output()
        .expect("a second process")
}

#[test]
fn single_broker_seeds_keep_every_invariant() {
    keep_every_invariant("single_broker_seeds_keep_every_invariant", SEEDS, run_broker);
}

#[test]
fn cluster_seeds_keep_every_invariant() {
    keep_every_invariant("cluster_seeds_keep_every_invariant", CLUSTER_SEEDS, run_cluster);
}

#[test]
fn lost_majority_seeds_elect_no_empty_log() {
    play_seeds("lost_majority_seeds_elect_no_empty_log", LOST_MAJORITY_SEEDS, run_lost_majority);
}

#[test]
fn divergence_seeds_learn_the_high_watermark() {
    play_seeds("divergence_seeds_learn_the_high_watermark", DIVERGENCE_SEEDS, run_divergence);
}

#[test]
fn registry_seeds_give_no_id_twice() {
    play_seeds("registry_seeds_give_no_id_twice", REGISTRY_SEEDS, run_registry);
}

#[test]
fn delay_seeds_deliver_once_and_never_early() {
    play_seeds("delay_seeds_deliver_once_and_never_early", DELAY_SEEDS, run_delays);
}

#[test]
fn balancing_seeds_come_to_rest() {
    let Some(reports) = play_seeds("balancing_seeds_come_to_rest", BALANCING_SEEDS, run_balancing) else { return };
    let count = reports.len() as u64;
    let moves = reports.iter().map(|report| report.moves).sum::<u64>();
    let records: usize = reports.iter().map(|report| report.acknowledged).sum();
    println!("{count} seeds: {moves} moves of the controller, {records} records acknowledged");
    assert!(moves / count > 10, "a controller that moves nothing proves nothing: {moves} moves in {count} runs");
}

#[test]
fn mirroring_seeds_keep_every_invariant() {
    keep_every_invariant("mirroring_seeds_keep_every_invariant", MIRRORING_SEEDS, run_mirroring);
}

#[test]
fn tiering_seeds_keep_every_invariant() {
    let Some(reports) = play_seeds("tiering_seeds_keep_every_invariant", TIERING_SEEDS, run_tiering) else { return };
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    let count = reports.len() as u64;
    let reads = sum(|report| report.tier_reads);
    let seconds = sum(|report| report.simulated_ms) / 1000;
    let starts = sum(|report| u64::from(report.starts));
    println!("{count} seeds: {seconds} simulated seconds, {starts} starts, {reads} fetches from the tier");
    assert!(reads / count > 10, "a tier that is not read proves nothing: {reads} fetches in {count} runs");
}

#[test]
fn sick_disk_seeds_recover_by_themselves() {
    keep_every_invariant("sick_disk_seeds_recover_by_themselves", SICK_DISK_SEEDS, run_sick_disks);
}

#[test]
fn full_disk_seeds_can_be_freed() {
    play_seeds("full_disk_seeds_can_be_freed", FULL_DISK_SEEDS, run_full_disk);
}

#[test]
fn engine_seeds_keep_every_invariant() {
    let seeds =
        number_in("OTTLA_SEED").map_or(1..=number_in("OTTLA_SEEDS").unwrap_or(ENGINE_SEEDS), |seed| seed..=seed);
    let runs: Vec<_> = seeds.map(|seed| engine::run_engine(seed).unwrap_or_else(|what| panic!("{what}"))).collect();
    let sum = |of: fn(&engine::EngineRun) -> u64| runs.iter().map(of).sum::<u64>();
    let power_cuts = sum(|run| run.power_cuts);
    let sealed = sum(|run| run.sealed_bytes);
    let reads = sum(|run| run.reads);
    let unsorted = sum(|run| run.unsorted_reads);
    println!(
        "{} seeds: {power_cuts} power cuts, {sealed} bytes sealed, {reads} reads, {unsorted} unsorted",
        runs.len()
    );
    assert!(runs.len() < 100 || unsorted > 0, "no file was left unsorted");
    assert!(runs.len() == 1 || sealed / runs.len() as u64 > 50_000, "a run that seals nothing proves nothing");
}

/// `OTTLA_LOG=ottla=debug` prints what the brokers log.
fn log_to_stdout() {
    let Ok(filter) = std::env::var("OTTLA_LOG") else { return };
    let subscriber = tracing_subscriber::fmt().with_env_filter(tracing_subscriber::EnvFilter::new(filter));
    subscriber.without_time().with_ansi(false).with_writer(std::io::stdout).init();
}

/// Plays the seeds that the environment asks for; the reports, unless it asks for one seed and its trace.
fn play_seeds(test: &str, seeds: u64, run: Run) -> Option<Vec<Report>> {
    if let Some(seed) = number_in("OTTLA_SEED") {
        log_to_stdout();
        let report = run(seed, true).unwrap_or_else(|broken| panic!("{broken}"));
        println!("{REPORT}{report}");
        return None;
    }
    Some(play_all(test, number_in("OTTLA_SEEDS").unwrap_or(seeds)).unwrap_or_else(|words| panic!("\n{words}")))
}

fn keep_every_invariant(test: &str, seeds: u64, run: Run) {
    let Some(reports) = play_seeds(test, seeds, run) else { return };
    let count = reports.len() as u64;
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    println!(
        "{count} seeds: {} simulated seconds, {} starts, {} records acknowledged, {} events",
        sum(|report| report.simulated_ms) / 1000,
        sum(|report| u64::from(report.starts)),
        sum(|report| report.acknowledged as u64),
        sum(|report| report.events),
    );
    let mean = sum(|report| report.acknowledged as u64) / count.max(1);
    assert!(mean > 200, "a workload that writes nothing proves nothing: {mean} records in a run");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [1, 2, 3, 4, 5] {
        compare_traces("single_broker_seeds_keep_every_invariant", seed);
    }
    for seed in [1, 2] {
        compare_traces("cluster_seeds_keep_every_invariant", seed);
    }
    compare_traces("registry_seeds_give_no_id_twice", 1);
    compare_traces("balancing_seeds_come_to_rest", 1);
    compare_traces("mirroring_seeds_keep_every_invariant", 1);
    compare_traces("tiering_seeds_keep_every_invariant", 1);
}

fn compare_traces(test: &str, seed: u64) {
    let first = trace_of(test, seed);
    let second = trace_of(test, seed);
    assert!(
        first.len() > if test.starts_with("registry") { 100 } else { 500 },
        "seed {seed}: a run that does nothing proves nothing:\n{}",
        first.join("\n")
    );
    let differs = first.iter().zip(&second).find(|(one, other)| one != other);
    assert!(differs.is_none(), "{test}, seed {seed}: {differs:?}");
    assert_eq!(first.len(), second.len(), "{test}, seed {seed}");
}

/// Every line of one run's trace, without the test harness's own, which tell real time.
fn trace_of(test: &str, seed: u64) -> Vec<String> {
    let run = another_process(test, seed);
    let text = String::from_utf8_lossy(&run.stdout).into_owned() + &String::from_utf8_lossy(&run.stderr);
    text.lines().filter(|line| !line.starts_with("test result")).map(str::to_owned).collect()
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_is_found() {
    find(sabotage::OF_BROKERS, 100, run_broker);
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_a_cluster_is_found() {
    // Random faults expose this one in about one seed of a thousand.
    let (directed, random): (Vec<_>, Vec<_>) =
        sabotage::OF_CLUSTERS.iter().partition(|fault| **fault == sabotage::ToldWithDivergence);
    find(&directed, DIVERGENCE_SEEDS, run_divergence);
    find(&random, 700, run_cluster);
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_a_lost_majority_is_found() {
    find(sabotage::OF_LOST_MAJORITIES, 40, run_lost_majority);
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_the_registry_is_found() {
    find(sabotage::OF_REGISTRIES, 10, run_registry);
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_balancing_is_found() {
    find(sabotage::OF_BALANCERS, 20, run_balancing);
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_a_mirror_is_found() {
    find(sabotage::OF_MIRRORS, 20, run_mirroring);
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_the_tier_is_found() {
    find(sabotage::OF_TIERS, 200, run_tiering);
}

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_the_engine_is_found() {
    find_with(sabotage::OF_ENGINES, 200, &|seed| engine::run_engine(seed).err());
    for fault in [RepairSabotage::MergedOverGap, RepairSabotage::CopiesForgotten] {
        choose_in_repair(Some(fault));
        let found = (1..=ENGINE_SEEDS).find_map(|seed| engine::run_engine(seed).err());
        choose_in_repair(None);
        println!("{fault:?}: {}", found.unwrap_or_else(|| panic!("{fault:?} is not found")));
    }
}

#[cfg(feature = "sabotage")]
const OF_SICK_DISKS: [RepairSabotage; 6] = {
    use RepairSabotage::*;
    [StallIgnored, LastReplicaResigns, ReplacementUnchecked, RebuiltWhileEligible, ScrubberBlind, SpaceUnclaimed]
};

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_sick_disks_is_found() {
    for fault in OF_SICK_DISKS.iter().filter(is_wanted) {
        let run = if *fault == RepairSabotage::SpaceUnclaimed { run_full_disk } else { run_sick_disks };
        choose_in_repair(Some(*fault));
        let found = (1..=200).find_map(|seed| run(seed, false).err());
        choose_in_repair(None);
        let BrokenInvariant { seed, message, .. } = found.unwrap_or_else(|| panic!("{fault:?} is not found"));
        println!("{fault:?}: seed {seed}: {message}");
    }
}

#[cfg(feature = "sabotage")]
const OF_DELAYS: [DelaySabotage; 5] = {
    use DelaySabotage::*;
    [DeliveredEarly, CommitAssumed, AbortAssumed, LateRecordSkipped, WaitingRecordsReleased]
};

#[cfg(feature = "sabotage")]
#[test]
fn every_sabotage_of_delayed_delivery_is_found() {
    for fault in OF_DELAYS.iter().filter(is_wanted) {
        choose_in_delay(Some(*fault));
        let found = (1..=100).find_map(|seed| run_delays(seed, false).err());
        choose_in_delay(None);
        let BrokenInvariant { seed, message, .. } = found.unwrap_or_else(|| panic!("{fault:?} is not found"));
        println!("{fault:?}: seed {seed}: {message}");
    }
}

#[cfg(feature = "sabotage")]
fn is_wanted(fault: &impl std::fmt::Debug) -> bool {
    let wanted = std::env::var("OTTLA_SABOTAGE").unwrap_or_else(|_| "all".to_owned());
    ["all", "sample", &format!("{fault:?}")].contains(&&*wanted)
}

#[cfg(feature = "sabotage")]
fn find(faults: &[sabotage::Sabotage], seeds: u64, run: Run) {
    let shown = |BrokenInvariant { seed, message, .. }| format!("seed {seed}: {message}");
    find_with(faults, seeds, &|seed| run(seed, false).err().map(shown));
}

/// `broken` plays a seed, and says which invariant broke.
#[cfg(feature = "sabotage")]
fn find_with(faults: &[sabotage::Sabotage], seeds: u64, broken: &dyn Fn(u64) -> Option<String>) {
    let mut missed = Vec::new();
    for fault in selected(faults) {
        sabotage::choose(Some(fault));
        let found = (1..=seeds).find_map(broken);
        sabotage::choose(None);
        match found {
            Some(what) => println!("{fault:?}: {what}"),
            None => missed.push(fault),
        }
    }
    assert!(missed.is_empty(), "not found within {seeds} seeds: {missed:?}");
}

/// The faults of this list that `OTTLA_SABOTAGE` asks for.
#[cfg(feature = "sabotage")]
fn selected(faults: &[sabotage::Sabotage]) -> Vec<sabotage::Sabotage> {
    use rand::SeedableRng;
    use rand::seq::IndexedRandom;

    match std::env::var("OTTLA_SABOTAGE").as_deref().unwrap_or("all") {
        "all" => faults.to_vec(),
        "sample" => {
            let mut random = rand_chacha::ChaCha12Rng::seed_from_u64(number_in("OTTLA_SAMPLE_SEED").unwrap_or(1));
            faults.choose_multiple(&mut random, faults.len().div_ceil(5)).copied().collect()
        }
        "MergedOverGap" | "CopiesForgotten" => Vec::new(),
        _ if OF_SICK_DISKS.iter().any(is_wanted) || OF_DELAYS.iter().any(is_wanted) => Vec::new(),
        name => {
            let every = [
                sabotage::OF_BROKERS,
                sabotage::OF_CLUSTERS,
                sabotage::OF_LOST_MAJORITIES,
                sabotage::OF_ENGINES,
                sabotage::OF_REGISTRIES,
                sabotage::OF_BALANCERS,
                sabotage::OF_MIRRORS,
                sabotage::OF_TIERS,
            ]
            .concat();
            let named = every.iter().find(|fault| format!("{fault:?}") == name);
            let named = named.unwrap_or_else(|| panic!("OTTLA_SABOTAGE={name} is not all, sample or one of {every:?}"));
            faults.iter().copied().filter(|fault| fault == named).collect()
        }
    }
}
