//! Orders to erase records and to change keys, and what each node has done of them (decision 31).
//!
//! Invariants: ids rise from 1, with gaps after a recovery. An order holds hashes of record keys, never a key. A report
//! and the completion are never taken back. A replica may return at any time, so a completed order leaves the image
//! only for the archive topic, and the newest of each topic and kind stays as a *summary* without hashes. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_base::ids::{
    BrokerId, KafkaUuid, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, WallMillis,
};
use ottla_records::{Erasure, Erasures};

/// What an order asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OrderKind {
    /// Remove the records with certain keys from the topic.
    Erase,
    /// The same, and then as `Retire`.
    EraseAndRetire,
    /// New data of the topic gets a new key.
    Rotate,
    /// All data of the topic gets a new key, and the old keys are destroyed.
    Retire,
    /// Read the source of the root key again, and wrap all keys under the first that it gives. It has no topic.
    RotateRoot,
    /// Destroy the keys of the topics that were deleted before it was given. It has no topic.
    RetireDeleted,
}

/// In the order of their codes.
const KINDS: [OrderKind; 6] = [
    OrderKind::Erase,
    OrderKind::EraseAndRetire,
    OrderKind::Rotate,
    OrderKind::Retire,
    OrderKind::RotateRoot,
    OrderKind::RetireDeleted,
];

impl OrderKind {
    pub fn erases(self) -> bool {
        matches!(self, OrderKind::Erase | OrderKind::EraseAndRetire)
    }

    /// True if the older keys of its topic are destroyed.
    pub fn retires(self) -> bool {
        matches!(self, OrderKind::EraseAndRetire | OrderKind::Retire)
    }
}

/// An order as it was given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Order {
    pub id: u32,
    pub kind: OrderKind,
    pub given_ms: WallMillis,
    /// Random. It salts the hashes, and tells a request that is sent again from a new one.
    pub salt: u128,
    /// Zero if the order has none.
    pub topic: TopicId,
    pub topic_name: String,
    /// Of the record keys to erase, ascending. For `RetireDeleted`, the ids of the topics instead.
    pub hashes: Arc<[u128]>,
    /// For an erasure, the log end and the leader epoch of each partition when it was given.
    pub ends: Vec<(Offset, LeaderEpoch)>,
    /// The brokers that were registered when it was given.
    pub brokers: Vec<BrokerId>,
}

/// What a node, or the tier, has done of an order: all that the order asks of it.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct OrderReport {
    pub at_ms: WallMillis,
    pub records_removed: u64,
    /// The logs that a node went through, or the packs that were rewritten in the tier.
    pub places: u64,
    /// The ids of the keys that were destroyed.
    pub keys_destroyed: Vec<u64>,
    /// Of the tier: `ottla.tier.url` is no longer set, so nothing was done there.
    pub is_given_up: bool,
    /// The fingerprint of the current root key; empty without one.
    pub root: String,
}

/// An order and its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OrderState {
    pub order: Arc<Order>,
    pub nodes: BTreeMap<BrokerId, OrderReport>,
    pub tier: Option<OrderReport>,
    /// When all registered brokers had reported, and the tier if it is used.
    pub completed_ms: Option<WallMillis>,
}

/// The body of the metadata record of orders.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OrderChange {
    Given(Arc<Order>),
    /// Without a node, it is the report of the tier.
    Reported {
        id: u32,
        node: Option<BrokerId>,
        report: OrderReport,
    },
    Completed {
        id: u32,
        at_ms: WallMillis,
    },
}

/// The orders that are not archived, and the summaries.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Orders {
    by_id: OrdMap<u32, Arc<OrderState>>,
    by_topic: OrdMap<TopicId, Arc<Vec<u32>>>,
    open: OrdSet<u32>,
}

impl Orders {
    /// The id of the newest order; 0 before the first.
    pub fn latest(&self) -> u32 {
        self.by_id.get_max().map_or(0, |(id, _)| *id)
    }

    pub fn by_id(&self, id: u32) -> Option<&OrderState> {
        self.by_id.get(&id).map(|state| &**state)
    }

    /// Oldest first, as in all lists here.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &OrderState> {
        self.by_id.values().map(|state| &**state)
    }

    /// The orders with an id above this one.
    pub fn after(&self, id: u32) -> impl Iterator<Item = &OrderState> {
        self.by_id.range((Bound::Excluded(id), Bound::Unbounded)).map(|(_, state)| &**state)
    }

    pub fn of_topic(&self, topic: TopicId) -> impl DoubleEndedIterator<Item = &OrderState> {
        self.by_topic.get(&topic).into_iter().flat_map(|ids| ids.iter()).filter_map(|id| self.by_id(*id))
    }

    /// The orders that are not complete.
    pub fn open(&self) -> impl Iterator<Item = &OrderState> {
        self.open.iter().filter_map(|id| self.by_id(*id))
    }

    /// The orders that are not complete, and that the tier has not reported.
    pub fn open_in_tier(&self) -> impl Iterator<Item = &OrderState> {
        self.open().filter(|state| state.tier.is_none())
    }

    /// The generation of the key with which a topic is written: the id of its newest order that rotates or retires.
    pub fn key_generation(&self, topic: TopicId) -> u32 {
        self.newest(topic, |kind| kind.retires() || kind == OrderKind::Rotate)
    }

    /// The keys of a topic with a lower generation than this are to be destroyed.
    pub fn retired_below(&self, topic: TopicId) -> u32 {
        self.newest(topic, OrderKind::retires)
    }

    /// What the orders with an id above `after` remove from a partition.
    pub fn erasures(&self, topic: TopicId, partition: PartitionIndex, after: u32) -> Erasures {
        let later = self.of_topic(topic).rev().take_while(|state| state.order.id > after);
        let mut erasures: Vec<Erasure> = later.filter_map(|state| state.order.erasure(partition)).collect();
        erasures.reverse();
        erasures.into_iter().collect()
    }

    /// The topics of the orders that were given or completed since `before`.
    pub fn changed_since<'a>(&'a self, before: &'a Orders) -> impl Iterator<Item = TopicId> + 'a {
        let completed = before.open.iter().copied().filter(|id| !self.open.contains(id));
        completed.filter_map(|id| self.by_id(id)).chain(self.after(before.latest())).map(|state| state.order.topic)
    }

    fn newest(&self, topic: TopicId, is_chosen: impl Fn(OrderKind) -> bool) -> u32 {
        self.of_topic(topic).rfind(|state| is_chosen(state.order.kind)).map_or(0, |state| state.order.id)
    }

    pub(super) fn apply(&mut self, change: &OrderChange) -> Result<(), String> {
        match change {
            OrderChange::Given(order) => {
                if order.id <= self.latest() {
                    return Err(format!("job {} does not follow job {}", order.id, self.latest()));
                }
                let state = OrderState { order: order.clone(), nodes: BTreeMap::new(), tier: None, completed_ms: None };
                self.by_id.insert(order.id, Arc::new(state));
                Arc::make_mut(self.by_topic.entry(order.topic).or_default()).push(order.id);
                self.open.insert(order.id);
            }
            OrderChange::Reported { id, node: Some(node), report } => {
                self.state(*id)?.nodes.insert(*node, report.clone());
            }
            OrderChange::Reported { id, node: None, report } => self.state(*id)?.tier = Some(report.clone()),
            OrderChange::Completed { id, at_ms } => {
                self.state(*id)?.completed_ms = Some(*at_ms);
                self.open.remove(id);
            }
        }
        Ok(())
    }

    pub(super) fn archive(&mut self, id: u32, keeps_summary: bool) -> Result<(), String> {
        let state = self.state(id)?;
        if state.completed_ms.is_none() {
            return Err(format!("job {id} is not complete"));
        }
        state.order = Arc::new(Order { hashes: Arc::default(), ends: Vec::new(), ..(*state.order).clone() });
        if !keeps_summary {
            let topic = state.order.topic;
            self.by_id.remove(&id);
            let ids = Arc::make_mut(self.by_topic.entry(topic).or_default());
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.by_topic.remove(&topic);
            }
        }
        Ok(())
    }

    fn state(&mut self, id: u32) -> Result<&mut OrderState, String> {
        self.by_id.get_mut(&id).map(Arc::make_mut).ok_or_else(|| format!("job {id} does not exist"))
    }

    /// The changes that build it from nothing.
    pub(super) fn changes(&self) -> Vec<OrderChange> {
        let mut changes = Vec::new();
        for state in self.iter() {
            let id = state.order.id;
            changes.push(OrderChange::Given(state.order.clone()));
            let reports = state.nodes.iter().map(|(node, report)| (Some(*node), report));
            let reports = reports.chain(state.tier.iter().map(|report| (None, report)));
            changes.extend(reports.map(|(node, report)| OrderChange::Reported { id, node, report: report.clone() }));
            changes.extend(state.completed_ms.map(|at_ms| OrderChange::Completed { id, at_ms }));
        }
        changes
    }
}

/// The id of the newest erasure of `topic` whose hashes are only in the archive; 0 if there is none.
pub fn newest_archived(orders: &Orders, topic: TopicId) -> u32 {
    orders.of_topic(topic).rfind(|state| is_summary(&state.order)).map_or(0, |state| state.order.id)
}

/// True for an erasure whose hashes are only in the archive.
pub fn is_summary(order: &Order) -> bool {
    order.kind.erases() && order.hashes.is_empty()
}

/// `orders` with completed erasures from the archive, in place of their summaries.
pub fn with_archived(orders: &Orders, archived: &[Arc<Order>]) -> Orders {
    let mut orders = orders.clone();
    for order in archived.iter().cloned() {
        let ids = Arc::make_mut(orders.by_topic.entry(order.topic).or_default());
        if let Err(at) = ids.binary_search(&order.id) {
            ids.insert(at, order.id);
        }
        let (id, completed_ms) = (order.id, Some(order.given_ms));
        orders.by_id.insert(id, Arc::new(OrderState { order, nodes: BTreeMap::new(), tier: None, completed_ms }));
    }
    orders
}

/// What must still be removed from a run of the tier that was written after the order `after`. Orders that the tier has
/// reported were applied to every run, or matched nothing in it.
pub fn erasures_in_tier(orders: &Orders, id: TopicIdPartition, after: u32) -> Erasures {
    let is_pending =
        |state: &&OrderState| state.order.id > after && state.tier.as_ref().is_none_or(|it| it.is_given_up);
    orders.of_topic(id.topic).filter(is_pending).filter_map(|state| state.order.erasure(id.partition)).collect()
}

impl Order {
    /// What it removes from a partition; `None` if it erases nothing, or is older than the partition.
    pub fn erasure(&self, partition: PartitionIndex) -> Option<Erasure> {
        let (end, epoch) = *self.ends.get(usize::try_from(partition).ok()?)?;
        Some(Erasure { order: self.id, salt: self.salt, hashes: self.hashes.clone(), end, epoch })
    }

    fn encode(&self, out: &mut FieldWriter) {
        out.u32(self.id);
        out.u8(self.kind as u8);
        out.i64(self.given_ms);
        out.uuid(KafkaUuid(self.salt));
        out.uuid(self.topic);
        out.str(&self.topic_name);
        out.list(self.hashes.iter(), |out, hash| out.uuid(KafkaUuid(*hash)));
        out.list(self.ends.iter(), |out, (end, epoch)| {
            out.i64(*end);
            out.i32(*epoch);
        });
        out.brokers(&self.brokers);
    }

    fn decode(body: &mut FieldReader<'_>) -> Result<Order, MalformedMetadata> {
        Ok(Order {
            id: body.u32()?,
            kind: *KINDS.get(usize::from(body.u8()?)).ok_or(MalformedMetadata("unknown job type"))?,
            given_ms: body.i64()?,
            salt: body.uuid()?.0,
            topic: body.uuid()?,
            topic_name: body.string()?,
            hashes: body.uuids()?.into_iter().map(|hash| hash.0).collect(),
            ends: body.list(12, |body| Ok((body.i64()?, body.i32()?)))?,
            brokers: body.brokers()?,
        })
    }
}

impl OrderChange {
    pub(super) fn encode(&self, out: &mut FieldWriter) {
        match self {
            OrderChange::Given(order) => {
                out.u8(0);
                order.encode(out);
            }
            OrderChange::Reported { id, node, report } => {
                out.u8(1);
                out.u32(*id);
                out.optional(*node, FieldWriter::broker);
                out.i64(report.at_ms);
                out.u64(report.records_removed);
                out.u64(report.places);
                out.list(report.keys_destroyed.iter(), |out, key| out.u64(*key));
                out.str(&report.root);
                out.bool(report.is_given_up);
            }
            OrderChange::Completed { id, at_ms } => {
                out.u8(2);
                out.u32(*id);
                out.i64(*at_ms);
            }
        }
    }

    pub(super) fn decode(body: &mut FieldReader<'_>) -> Result<OrderChange, MalformedMetadata> {
        Ok(match body.u8()? {
            0 => OrderChange::Given(Arc::new(Order::decode(body)?)),
            1 => OrderChange::Reported {
                id: body.u32()?,
                node: body.optional(FieldReader::broker)?,
                report: OrderReport {
                    at_ms: body.i64()?,
                    records_removed: body.u64()?,
                    places: body.u64()?,
                    keys_destroyed: body.list(8, FieldReader::u64)?,
                    root: body.string()?,
                    is_given_up: body.bool()?,
                },
            },
            2 => OrderChange::Completed { id: body.u32()?, at_ms: body.i64()? },
            _ => return Err(MalformedMetadata("unknown job update type")),
        })
    }
}
