//! Writers register schemas on any node of a cluster that meets the usual faults, and at once ask every node for them.
//!
//! Invariants checked: no id and no version is given twice. What one node has acknowledged is never "not found" on
//! another. At the end, and after a power cut, every node has all that was acknowledged, without a gap.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::TcpStream;

use super::plan::{HOSTS, NODES, Plan};
use super::{Cluster, DRAIN_MS, World};
use crate::checkers::{Verdict, ensure};
use crate::report::{BrokenInvariant, Report, report};
use crate::run_state::RunState;

pub const PORT: u16 = 8081;
const WRITERS: u64 = 20;
const SUBJECTS: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(4);

/// What the nodes have acknowledged.
#[derive(Default)]
struct Acknowledged {
    texts: BTreeMap<u64, String>,
    ids: BTreeMap<String, u64>,
    /// The id of each subject and version.
    versions: BTreeMap<(String, u64), u64>,
}

struct Writer {
    cluster: Rc<Cluster>,
    acknowledged: Rc<RefCell<Acknowledged>>,
    name: String,
    rng: ChaCha12Rng,
}

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_registry(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0x5c4e_0000);
    let plan = Plan::draw_registry(&mut rng);
    let run = Rc::new(RunState::new(plan.load_ends_ms, prints_trace));
    report("registry_seeds", seed, &run, || World::new(seed, plan, run.clone(), rng).register())
}

impl World {
    fn register(&mut self) -> Result<u64, String> {
        let acknowledged: Rc<RefCell<Acknowledged>> = Rc::default();
        for (index, host) in (0..).zip(HOSTS) {
            let writers = (0..WRITERS).filter(|number| number % 3 == index).map(|number| {
                let name = format!("writer-{number}");
                let rng = ChaCha12Rng::seed_from_u64(self.seed << 8 | number);
                Writer { cluster: self.cluster.clone(), acknowledged: acknowledged.clone(), name, rng }.write()
            });
            let writers = join_all(writers.collect::<Vec<_>>());
            self.sim().client(host, async move {
                writers.await;
                Ok(())
            });
        }
        self.until(self.cluster.plan.load_ends_ms + DRAIN_MS, "the writers do not come to an end", |_, done| Ok(done))?;
        let count = acknowledged.borrow().versions.len();
        ensure(count >= 20, || format!("a workload that writes nothing proves nothing: {count} versions"))?;
        for auditor in ["auditor-1", "auditor-2"] {
            self.heal()?;
            self.sim().client(auditor, audit(self.cluster.clone(), acknowledged.clone()));
            self.until(self.cluster.run.now_ms() + DRAIN_MS, "a node does not list its schemas", |_, done| Ok(done))?;
            self.cluster.checker.borrow_mut().expect_faults();
            self.power_cut()?;
        }
        Ok(self.cluster.run.now_ms())
    }
}

impl Writer {
    async fn write(mut self) {
        let brokers: Vec<usize> = self.cluster.plan.brokers().collect();
        while self.cluster.run.is_loading() {
            tokio::time::sleep(Duration::from_millis(self.rng.random_range(0..2_000))).await;
            // Writers now and then send the same schema, also under different subjects.
            let number = self.cluster.run.now_ms() / 1_000 * 30 + self.rng.random_range(0..30);
            let text = format!(r#"{{"type":"record","name":"R","doc":"{number}","fields":[]}}"#);
            let subject = format!("s{}", self.rng.random_range(0..SUBJECTS));
            let node = *brokers.choose(&mut self.rng).expect("a broker");
            let sent = ask(node, &format!("POST /subjects/{subject}/versions"), Some(json!({ "schema": text }))).await;
            self.cluster.run.note(&self.name, format_args!("{subject} {number} at {}: {sent:?}", NODES[node]));
            let verdict = match sent {
                Some((200, response)) => self.follow_up(&brokers, (subject, text), &response).await,
                Some((status, response)) => ensure(status >= 500, || format!("a sound schema is refused: {response}")),
                None => Ok(()),
            };
            self.cluster.run.judge(&self.name, verdict);
        }
    }

    async fn follow_up(&self, brokers: &[usize], (subject, text): (String, String), response: &Value) -> Verdict {
        let id = response["id"].as_u64().ok_or("no id")?;
        let version = response["version"].as_u64().ok_or("no version")?;
        self.acknowledged.borrow_mut().note(&subject, version, id, &text)?;
        let paths = [format!("GET /schemas/ids/{id}"), format!("GET /subjects/{subject}/versions/{version}")];
        let reads = brokers.iter().flat_map(|node| paths.iter().map(move |path| (*node, path)));
        let reads = reads.map(|(node, path)| async move { (node, path, ask(node, path, None).await) });
        join_all(reads).await.into_iter().try_for_each(|(node, path, found)| {
            let is_right = found.as_ref().is_none_or(|(status, found)| *status >= 500 || found["schema"] == text);
            ensure(is_right, || format!("{path} was acknowledged, and {} says {found:?}", NODES[node]))
        })
    }
}

impl Acknowledged {
    fn note(&mut self, subject: &str, version: u64, id: u64, text: &str) -> Verdict {
        let known = self.texts.entry(id).or_insert_with(|| text.to_owned());
        ensure(known == text, || format!("id {id} is given twice: to {known} and to {text}"))?;
        let known = *self.ids.entry(text.to_owned()).or_insert(id);
        ensure(known == id, || format!("{text} has the ids {known} and {id}"))?;
        let known = *self.versions.entry((subject.to_owned(), version)).or_insert(id);
        ensure(known == id, || format!("version {version} of {subject} is given twice: to the ids {known} and {id}"))
    }
}

/// Every node lists all that was acknowledged or listed before, and ids and versions have no gap.
async fn audit(cluster: Rc<Cluster>, acknowledged: Rc<RefCell<Acknowledged>>) -> turmoil::Result {
    for node in cluster.plan.brokers() {
        let listed = loop {
            match ask(node, "GET /schemas", None).await {
                Some((200, Value::Array(listed))) => break listed,
                _ => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        };
        let mut all = acknowledged.borrow_mut();
        for one in &listed {
            let number = |name| one[name].as_u64().unwrap_or(0);
            let text = |name| one[name].as_str().unwrap_or("");
            all.note(text("subject"), number("version"), number("id"), text("schema"))?;
        }
        let has = listed.len();
        let due = all.versions.len();
        ensure(has == due, || format!("{} lists {has} of {due} versions", NODES[node]))?;
        ensure(all.texts.keys().copied().eq(1..=all.texts.len() as u64), || "the ids have a gap".into())?;
        let follows = |(subject, at): &(String, u64)| *at == 1 || all.versions.contains_key(&(subject.clone(), at - 1));
        ensure(all.versions.keys().all(follows), || "the versions have a gap".into())?;
    }
    Ok(())
}

/// Status and body of the answer; `None` if none comes.
async fn ask(node: usize, request: &str, body: Option<Value>) -> Option<(u16, Value)> {
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    // In HTTP/1.1, a list of schemas would come in chunks.
    let head = format!("{request} HTTP/1.0\r\nhost: node\r\nconnection: close\r\ncontent-length: {}", body.len());
    let exchange = async {
        let mut stream = TcpStream::connect((NODES[node], PORT)).await.ok()?;
        let mut response = String::new();
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.ok()?;
        stream.read_to_string(&mut response).await.ok()?;
        Some((response.get(9..12)?.parse().ok()?, serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?))
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok()?
}
