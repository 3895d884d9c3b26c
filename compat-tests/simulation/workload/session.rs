//! A consumer that follows every partition of a single broker in one fetch session (KIP-227): it repeats only what
//! changed, and is told only what changed.

use std::collections::BTreeMap;

use rand::Rng;

use super::consumer;
use crate::checkers::log::RequestedFetch;
use crate::checkers::{TopicPartition, topic_partitions};
use crate::client::Client;
use crate::requests::{self, FetchHow, Named, code};
use crate::run_state::note;

/// The broker of a cluster of one.
const ONLY_BROKER: usize = 0;

/// A session from the client's side.
struct Session {
    /// 0 before there is one.
    id: i32,
    epoch: i32,
    /// A session names its topics in one way only.
    by_id: bool,
    positions: BTreeMap<TopicPartition, i64>,
    /// The positions that the broker knows of.
    told: BTreeMap<TopicPartition, i64>,
}

/// Runs until the load is over.
pub async fn run(mut client: Client) {
    if !client.topics_exist().await {
        return;
    }
    let positions = topic_partitions().map(|tp| (tp, 0)).collect();
    let mut session = Session { id: 0, epoch: 0, by_id: false, positions, told: BTreeMap::new() };
    while client.run.is_loading() {
        poll(&mut client, &mut session).await;
        client.rest(60).await;
    }
}

impl Session {
    /// The next request opens a new session in place of this one.
    fn reset(&mut self, client: &mut Client) {
        self.epoch = 0;
        self.told.clear();
        self.by_id = client.rng.random();
    }

    fn news(&self, client: &Client) -> Vec<(Named, i32, i64)> {
        let changed = self.positions.iter().filter(|(tp, from)| self.told.get(tp) != Some(from));
        let checkers = client.run.checkers();
        let named = |topic| {
            let id = checkers.topics.known(topic).map_or_else(uuid::Uuid::nil, |topic| topic.id);
            Named { name: topic, id, by_id: self.by_id }
        };
        changed.map(|(tp, from)| (named(tp.0), tp.1, *from)).collect()
    }
}

async fn poll(client: &mut Client, session: &mut Session) {
    let how = FetchHow {
        wait_ms: client.rng.random_range(0..400),
        bytes_max: [2_000, 30_000, 500_000][client.rng.random_range(0..3)],
        isolation: 0,
        session: (session.id, session.epoch),
        leader_epoch: -1,
    };
    let requested = session.news(client);
    let floors = client.run.checkers().floors();
    let version = if session.by_id { 17 } else { 12 };
    let Some(response) = client.ask(ONLY_BROKER, version, requests::fetch(how, &requested)).await else {
        return session.reset(client);
    };
    if response.error_code != code::NONE {
        let allowed = [code::FETCH_SESSION_NOT_FOUND, code::FETCH_SESSION_EPOCH];
        client.expect("a fetch in a session", response.error_code, &allowed);
        return session.reset(client);
    }
    session.told = session.positions.clone();
    session.id = response.session_id;
    session.epoch = if response.session_id == 0 { 0 } else { session.epoch + 1 };
    note!(client, "session {} changes {}", session.id, response.responses.len());
    for topic in response.responses {
        for partition in topic.partitions {
            let id_of = |name: &'static str| client.run.checkers().topics.known(name).map(|topic| topic.id);
            let is_named = |name: &'static str| {
                if session.by_id { id_of(name) == Some(topic.topic_id) } else { name == topic.topic.as_str() }
            };
            let tp = topic_partitions().find(|&(name, index)| is_named(name) && index == partition.partition_index);
            let Some(tp) = tp else {
                return client.judge(Err("a session answered a partition that it was not asked for".into()));
            };
            let requested = RequestedFetch { from: session.positions[&tp], floor: floors[&tp], alone: false };
            match consumer::check(client, tp, requested, partition) {
                Ok(next) => session.positions.insert(tp, next.unwrap_or(requested.from)),
                Err(message) => return client.judge_partition(tp, Err(message)),
            };
        }
    }
}
