//! What must hold, whatever the workload did: independent of it, of the broker's code, and of time but for its
//! order.
//!
//! A checker is told what was asked before it is asked, and what was answered when the answer has arrived. What was
//! true when a request left must still be true in its answer; that is all the real time there is here. Every method
//! that gets an answer returns an error when it cannot be true.
//!
//! Invariant: what is not known is allowed. A request without an answer may have had its effect, or have it later.

pub mod committed;
pub mod deliveries;
pub mod epochs;
pub mod groups;
pub mod log;
pub mod owners;
pub mod settings;
pub mod topics;
pub mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use deliveries::Deliveries;
use groups::Groups;
use log::{Floor, LogChecker};
use owners::Owners;
use settings::GivenSettings;
use topics::Topics;
use transactions::Transactions;

/// A partition of the workload's topics.
pub type TopicPartition = (&'static str, i32);

/// The message that says which invariant is broken, and how.
pub type Verdict = Result<(), String>;

/// The topics with records, and how many partitions they have.
pub const TOPICS: [(&str, i32); 2] = [("orders", 2), ("events", 1)];

/// Every partition with records.
pub fn topic_partitions() -> impl Iterator<Item = TopicPartition> {
    TOPICS.iter().flat_map(|&(topic, count)| (0..count).map(move |index| (topic, index)))
}

/// The checkers of one run, with all that they know.
pub struct Checkers {
    pub logs: BTreeMap<TopicPartition, LogChecker>,
    pub topics: Topics,
    pub groups: Groups,
    /// By group.
    owners: BTreeMap<&'static str, Owners>,
    pub deliveries: Deliveries,
    pub settings: GivenSettings,
    pub transactions: Transactions,
    producer_ids: BTreeSet<i64>,
}

impl Default for Checkers {
    fn default() -> Checkers {
        let logs = topic_partitions().map(|tp| (tp, LogChecker::default())).collect();
        Checkers {
            logs,
            topics: Topics::default(),
            groups: Groups::default(),
            owners: BTreeMap::new(),
            deliveries: Deliveries::default(),
            settings: GivenSettings::default(),
            transactions: Transactions::default(),
            producer_ids: BTreeSet::new(),
        }
    }
}

impl Checkers {
    pub fn log(&mut self, tp: TopicPartition) -> &mut LogChecker {
        self.logs.get_mut(&tp).expect("every partition has a checker")
    }

    /// Who owns what in a group whose coordinator assigns.
    pub fn owners(&mut self, group: &'static str) -> &mut Owners {
        self.owners.entry(group).or_default()
    }

    /// What is certain of every partition now.
    pub fn floors(&self) -> BTreeMap<TopicPartition, Floor> {
        self.logs.iter().map(|(tp, log)| (*tp, log.floor())).collect()
    }

    /// A producer id was handed out.
    pub fn producer_id(&mut self, id: i64) -> Verdict {
        ensure(id >= 0 && self.producer_ids.insert(id), || format!("producer id {id} was handed out twice"))
    }
}

/// `Err` with the message unless `holds`.
pub fn ensure(holds: bool, message: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(message()) }
}
