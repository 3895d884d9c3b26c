//! What each client does on each host of a run.
//!
//! Invariants: clients tell the checkers what they are about to ask and what they were answered, and check nothing
//! themselves but error codes. Every client works against any number of brokers; what only a single broker can promise,
//! or only a cluster can do, is marked with `is_single`.

mod admin;
pub mod assigned;
pub mod auditor;
mod committer;
mod consumer;
mod ledger;
mod member;
pub mod migrator;
mod operator;
mod producer;
mod session;
pub mod sharer;
mod straggler;
pub mod tier_admin;
pub mod tier_reader;
mod transactor;

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use assigned::Assigns;
use futures_util::future::join_all;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::cluster::mirroring::MirrorSide;
use crate::cluster::tiering::TierPlan;

type Part = Pin<Box<dyn Future<Output = ()>>>;

/// Everything that the clients of one host do until the load is over.
pub async fn play(cluster: Rc<Cluster>, seed: u64, host: usize) -> turmoil::Result {
    let client = |name: &str| Client::new(&cluster, seed, name);
    let parts = match (&cluster.plan.balancing, cluster.plan.mirror, cluster.plan.tier) {
        (Some(_), ..) => while_balancing(&client, host),
        (_, Some(side), _) => while_mirroring(&client, host, side),
        (.., Some(plan)) => while_tiering(&client, host, plan),
        (None, None, None) => usual(&client, host, cluster.is_single()),
    };
    join_all(parts).await;
    Ok(())
}

fn usual(client: &dyn Fn(&str) -> Client, host: usize, is_single: bool) -> Vec<Part> {
    match host {
        0 => vec![
            Box::pin(admin::run(client("admin"))),
            Box::pin(producer::run_idempotent(client("sure-0"))),
            Box::pin(consumer::run(client("reader-0"))),
            Box::pin(committer::run(client("solo-a"), "solo-a")),
            Box::pin(transactor::run(client("payer-0"), "payer")),
            Box::pin(member::run(client("member-0"), "team")),
            Box::pin(assigned::run(client("assigned-0"), "crew", Assigns::Partitions)),
            Box::pin(assigned::run(client("streams-0"), "app", Assigns::Tasks)),
            Box::pin(sharer::run(client("sharer-0"), "queue")),
        ],
        1 if is_single => vec![
            Box::pin(producer::run_plain(client("plain-0"), -1)),
            Box::pin(producer::run_idempotent(client("sure-1"))),
            Box::pin(session::run(client("session"))),
            Box::pin(transactor::run(client("payee-0"), "payee")),
            Box::pin(ledger::run(client("ledger-0"))),
            Box::pin(member::run(client("member-1"), "team")),
            Box::pin(assigned::run(client("assigned-1"), "crew", Assigns::Partitions)),
            Box::pin(assigned::run(client("streams-1"), "app", Assigns::Tasks)),
            Box::pin(sharer::run(client("sharer-1"), "queue")),
        ],
        1 => vec![
            Box::pin(producer::run_plain(client("plain-0"), -1)),
            Box::pin(producer::run_idempotent(client("sure-1"))),
            Box::pin(straggler::run(client("straggler"))),
            Box::pin(transactor::run(client("payee-0"), "payee")),
            Box::pin(ledger::run(client("ledger-0"))),
        ],
        _ => vec![
            Box::pin(producer::run_plain(client("plain-1"), -1)),
            Box::pin(producer::run_plain(client("weak-0"), 1)),
            Box::pin(consumer::run(client("reader-1"))),
            Box::pin(committer::run(client("solo-b"), "solo-b")),
            Box::pin(transactor::run(client("payer-1"), "payer")),
            Box::pin(member::run(client("member-2"), "team")),
            Box::pin(assigned::run(client("assigned-2"), "crew", Assigns::Partitions)),
            Box::pin(assigned::run(client("streams-2"), "app", Assigns::Tasks)),
            Box::pin(sharer::run(client("sharer-2"), "queue")),
        ],
    }
}

fn while_balancing(client: &dyn Fn(&str) -> Client, host: usize) -> Vec<Part> {
    match host {
        0 => vec![Box::pin(operator::run(client("operator")))],
        1 => vec![
            Box::pin(producer::run_idempotent(client("sure-0"))),
            Box::pin(transactor::run(client("payer-0"), "payer")),
            Box::pin(ledger::run(client("ledger-0"))),
        ],
        _ => vec![
            Box::pin(producer::run_plain(client("plain-0"), -1)),
            Box::pin(consumer::run(client("reader-0"))),
            Box::pin(committer::run(client("solo-a"), "solo-a")),
        ],
    }
}

fn while_tiering(client: &dyn Fn(&str) -> Client, host: usize, plan: TierPlan) -> Vec<Part> {
    match host {
        0 => vec![
            Box::pin(tier_admin::run(client("admin"), plan)),
            Box::pin(tier_admin::switch(client("switcher"), plan)),
            Box::pin(tier_admin::write(client("plain-0"))),
        ],
        1 => vec![
            Box::pin(producer::run_idempotent(client("sure-0"))),
            Box::pin(transactor::run(client("payer-0"), "payer")),
            Box::pin(transactor::run(client("payee-0"), "payee")),
        ],
        _ => vec![Box::pin(tier_reader::run(client("reader-0"), 0)), Box::pin(tier_reader::run(client("reader-1"), 1))],
    }
}

fn while_mirroring(client: &dyn Fn(&str) -> Client, host: usize, side: MirrorSide) -> Vec<Part> {
    match (host, side) {
        (migrator::READERS, _) => {
            vec![Box::pin(consumer::run(client("reader-0"))), Box::pin(ledger::run(client("ledger-0")))]
        }
        (0, MirrorSide::Source) => vec![
            Box::pin(producer::run_idempotent(client("sure-0"))),
            Box::pin(transactor::run(client("payer-0"), "payer")),
            Box::pin(committer::run(client(migrator::GROUP), migrator::GROUP)),
        ],
        (_, MirrorSide::Source) => vec![
            Box::pin(producer::run_plain(client("plain-0"), -1)),
            Box::pin(transactor::run(client("payee-0"), "payee")),
        ],
        (0, MirrorSide::Copy { .. }) => vec![
            Box::pin(producer::run_idempotent(client("sure-1"))),
            Box::pin(committer::run(client("solo-b"), "solo-b")),
        ],
        (_, MirrorSide::Copy { .. }) => vec![Box::pin(transactor::run(client("payer-1"), "payer"))],
    }
}
