//! The auditor: when everything is quiet, reads every log through the protocol, holds it against all that was ever
//! answered, and writes down what the brokers say of themselves. What it writes before a restart of all brokers must be
//! what it writes after it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::messages::{DescribeGroupsRequest, GroupId};

use super::admin::{fetch_metadata, listed};
use super::{committer, ledger};
use crate::checkers::log::{FetchReply, RequestedFetch};
use crate::checkers::{TOPICS, TopicPartition, topic_partitions};
use crate::client::{Client, NOT_LEADING};
use crate::cluster::Cluster;
use crate::requests::{self, FetchHow, code, text, version};
use crate::run_state::note;

/// How often something is asked before the brokers count as dead.
const ATTEMPTS: usize = 100;
/// A group of members, and two that only commit.
const GROUPS: [&str; 3] = ["team", "solo-a", "solo-b"];

/// What brokers say of themselves.
#[derive(Clone, Default, Debug)]
pub struct Description {
    /// What must not change with a restart.
    facts: BTreeMap<String, String>,
    /// What must grow with it.
    leader_epochs: BTreeMap<TopicPartition, i32>,
}

impl Description {
    /// Holds what was written down before a restart against what was written down after it.
    pub fn compare(&self, after: &Description) -> Result<(), String> {
        for name in self.facts.keys().chain(after.facts.keys()) {
            let before = self.facts.get(name);
            let after = after.facts.get(name);
            if before != after {
                return Err(format!("{name} was {before:?} before the restart and {after:?} after it"));
            }
        }
        for (tp, before) in &self.leader_epochs {
            let after = after.leader_epochs.get(tp);
            if after <= Some(before) {
                return Err(format!("{tp:?} has leader epoch {before} before the restart and {after:?} after it"));
            }
        }
        Ok(())
    }
}

/// Writes down everything.
pub async fn audit(cluster: Rc<Cluster>, name: &'static str, out: Rc<RefCell<Option<Description>>>) -> turmoil::Result {
    let mut auditor = Auditor { client: Client::new(&cluster, 0, name), description: Description::default() };
    match auditor.describe().await {
        Some(()) => *out.borrow_mut() = Some(auditor.description),
        None => auditor.client.judge(Err("the faults are over, and the brokers do not answer".into())),
    }
    Ok(())
}

struct Auditor {
    client: Client,
    description: Description,
}

impl Auditor {
    fn fact(&mut self, name: String, fact: String) {
        note!(self.client, "{name}: {fact}");
        self.description.facts.insert(name, fact);
    }

    async fn describe(&mut self) -> Option<()> {
        for group in GROUPS {
            self.describe_group(group).await?;
        }
        self.describe_topics().await?;
        for tp in topic_partitions() {
            if self.client.run.checkers().topics.known(tp.0).is_some() {
                self.describe_log(tp).await?;
            }
        }
        let committed = ledger::audit(&mut self.client).await?;
        self.fact("committed records of the ledger".to_owned(), committed.to_string());
        Some(())
    }

    /// The state of a group and what it committed.
    async fn describe_group(&mut self, group: &'static str) -> Option<()> {
        for _ in 0..ATTEMPTS {
            self.client.rest(100).await;
            let any = self.client.any_broker();
            let Some(node) = committer::find_coordinator(&mut self.client, any, group).await else { continue };
            let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(group))]);
            let described = self.client.ask(node, version::DESCRIBE_GROUPS, request).await;
            let Some(described) = described.and_then(|response| response.groups.into_iter().next()) else { continue };
            let sent = self.client.run.checkers().groups.now();
            let Some(fetched) = committer::fetch(&mut self.client, node, group).await else { continue };
            if described.error_code != code::NONE {
                self.client.expect("DescribeGroups", described.error_code, &committer::COORDINATOR_ERRORS);
                continue;
            }
            committer::check(&self.client, group, sent, &fetched);
            let state = described.group_state;
            let members = described.members.len();
            self.fact(format!("group {group}"), format!("{state} {} {members}", described.protocol_type));
            for topic in fetched.groups.into_iter().flat_map(|group| group.topics) {
                for partition in topic.partitions {
                    let name = format!("commit of {group} for {}-{}", topic.name.as_str(), partition.partition_index);
                    let metadata = partition.metadata.as_deref().unwrap_or_default();
                    self.fact(name, format!("{} {metadata}", partition.committed_offset));
                }
            }
            return Some(());
        }
        None
    }

    /// Which topics there are, and what they were given.
    async fn describe_topics(&mut self) -> Option<()> {
        for (topic, _) in TOPICS {
            let found = self.client.cluster.checker.borrow().setting(topic, "flush.messages");
            let verdict = self.client.run.checkers().settings.found(topic, found.and_then(|found| found.parse().ok()));
            self.client.judge(verdict);
        }
        for _ in 0..ATTEMPTS {
            let Some(response) = fetch_metadata(&mut self.client, true).await else { continue };
            let led = requests::partitions(&response).filter(|(_, partition)| partition.leader_id.0 >= 0);
            self.description.leader_epochs = led.map(|(tp, partition)| (tp, partition.leader_epoch)).collect();
            self.fact("topics".to_owned(), format!("{:?}", listed(&response)));
            for topic in response.topics {
                for mut partition in topic.partitions {
                    partition.isr_nodes.sort_unstable();
                    let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
                    let name = format!("{name}-{}", partition.partition_index);
                    self.fact(name, format!("error {}, ISR {:?}", partition.error_code, partition.isr_nodes));
                }
            }
            return Some(());
        }
        None
    }

    /// The offset of a special timestamp.
    async fn offset_of(&mut self, tp: TopicPartition, timestamp: i64) -> Option<i64> {
        for _ in 0..ATTEMPTS {
            let Some(leader) = self.client.leader(tp).await else { continue };
            let request = requests::list_offsets(tp, timestamp);
            let response = self.client.ask(leader, version::LIST_OFFSETS, request).await;
            let found = response.and_then(|response| response.topics.into_iter().next()?.partitions.into_iter().next());
            match found.filter(|found| found.error_code == code::NONE) {
                Some(found) => return Some(found.offset),
                None => self.again().await,
            }
        }
        None
    }

    async fn again(&mut self) {
        self.client.rest(100).await;
        self.client.refresh().await;
    }

    /// Where a log ends, and every byte of it. Of what DeleteRecords was asked to delete, one replica in a cluster may
    /// have more than another.
    async fn describe_log(&mut self, tp: TopicPartition) -> Option<()> {
        let name = format!("{}-{}", tp.0, tp.1);
        let start = self.offset_of(tp, -2).await?;
        let end = self.offset_of(tp, -1).await?;
        note!(self.client, "{name} starts at {start}");
        self.fact(format!("end of {name}"), end.to_string());
        let mut certain_from = self.client.run.checkers().log(tp).delete_requested();
        if self.client.cluster.is_single() {
            certain_from = start;
            let newest = self.offset_of(tp, -3).await?;
            self.fact(format!("start of {name}"), format!("{start}, newest {newest}"));
        }
        let mut bytes = DefaultHasher::new();
        let mut read: BTreeMap<i64, Bytes> = BTreeMap::new();
        let mut next = start;
        let mut attempts = 0;
        while next < end {
            attempts += 1;
            if attempts > ATTEMPTS || self.client.run.broken().is_some() {
                return None;
            }
            let Some((response, raw)) = self.read(tp, next).await else {
                self.again().await;
                continue;
            };
            attempts = 0;
            let after = response.records.last().map_or(next, |last| last.offset + 1);
            if next >= certain_from {
                bytes.write(&raw);
            }
            // From there on whole answers count.
            next = if next < certain_from { after.min(certain_from) } else { after };
            let readable = response.records.into_iter().filter(|record| record.offset >= start);
            read.extend(readable.map(|record| (record.offset, record.value)));
        }
        self.fact(format!("bytes of {name}"), format!("{:016x}", bytes.finish()));
        let verdict = self.client.run.checkers().log(tp).audit(start, end, &read);
        self.client.judge_partition(tp, verdict);
        Some(())
    }

    async fn read(&mut self, tp: TopicPartition, from: i64) -> Option<(FetchReply, Bytes)> {
        let leader = self.client.leader(tp).await?;
        let topic = self.client.named(tp.0);
        let how = FetchHow { wait_ms: 0, bytes_max: 200_000, isolation: 0, session: (0, -1), leader_epoch: -1 };
        let request = requests::fetch(how, &[(topic, tp.1, from)]);
        let requested = RequestedFetch { from, floor: self.client.floor(tp), alone: true };
        let response = self.client.ask(leader, topic.fetch_version(), request).await?;
        let partition = response.responses.into_iter().next()?.partitions.into_iter().next()?;
        if partition.error_code != code::NONE {
            self.client.expect("an audit's fetch", partition.error_code, &NOT_LEADING);
            return None;
        }
        let raw = partition.records.clone().unwrap_or_default();
        let verdict = requests::fetched(partition)
            .and_then(|response| self.client.run.checkers().log(tp).fetched(requested, &response).map(|()| response));
        verdict.map_err(|message| self.client.judge_partition(tp, Err(message))).ok().map(|response| (response, raw))
    }
}
