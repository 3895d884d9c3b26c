//! The keeper: the one broker that writes restore points, rewrites packs, deletes objects, and carries out orders in
//! the tier. It is the active broker with the lowest id.
//!
//! Invariants: an object is deleted only if a committed record has made it unreachable, this keeper has seen that a
//! delay ago, the one restore point that is kept does not name it, and the prefix is this keeper's.
//! Delays are measured by this process alone, so no clock of another can shorten them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::listing::{check_reach, compare, names};
use crate::ownership::Ownership;
use crate::pack_keys::is_encrypted;
use crate::rewrite_plan::{PlainRuns, RunGroup, packs_against, run_limits, runs_of, small_runs};
use crate::rewriter::Rewriter;
use crate::tier_parts::TierParts;
use ottla_base::ids::TopicId;
use ottla_base::sabotage;
use ottla_encryption::RootKeys;
use ottla_facts::orders::OrderWork;
use ottla_metadata::tier::{Pack, PackId, PackState, TierKey};
use ottla_metadata::{ClusterImage, Order, OrderKind, ResourceKind, TierChange};
use ottla_packs::{RestorePoint, RestorePointName, RunLimits, TierError, TierWork};

/// The delay of deletions that an order waits for, and the pause between rounds meanwhile.
const ORDER_DELAY: Duration = Duration::from_secs(1);
/// A begun pack is abandoned after two delays, and at the earliest after this or so many rounds.
const BEGUN_MIN: Duration = Duration::from_secs(20);
const BEGUN_ROUNDS: u32 = 30;
/// Longer than the deadline of any PUT: what an order waits for a pack that is not committed.
const PUT_TIME: Duration = Duration::from_secs(180);
/// So many delays pass before a half dead pack is rewritten, and before an abandoned one is deleted.
const LONG_DELAYS: u32 = 6;
/// The bucket is compared with the manifest at the first restore point, and then once in so many.
const POINTS_PER_LISTING: u64 = 288;
const DELETIONS_PER_ROUND: usize = 2000;
const DELETIONS_AT_ONCE: usize = 16;

/// Why the keeper watches a pack.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PackConcern {
    Begun,
    HalfDead,
    Dead,
}

/// What is due in one round.
struct KeeperPlan {
    /// The open orders, each with the packs that must go first.
    orders: Vec<(Arc<Order>, BTreeSet<PackId>)>,
    /// The packs to abandon.
    overdue: Vec<PackId>,
    is_point_due: bool,
    groups: Vec<RunGroup>,
    /// The packs and keys to delete, once the restore point does not need them.
    dead: Vec<PackId>,
    keys: Vec<(u64, TierKey)>,
}

/// What the keeper remembers between rounds. A new one needs none of it.
#[derive(Default)]
pub struct Keeper {
    ownership: Ownership,
    rewriter: Rewriter,
    /// Since when each pack has been a concern.
    watched: BTreeMap<PackId, (PackConcern, Instant)>,
    /// The only restore point in the bucket: when it was written, its generation, and its image.
    point: Option<(Instant, i64, Arc<ClusterImage>)>,
    points: u64,
    /// The last round rewrote packs, and may have left more to merge.
    has_rewritten: bool,
    /// What has been done for each open order.
    work: BTreeMap<u32, OrderWork>,
}

impl Keeper {
    /// Returns the pause before the next round.
    pub async fn round(&mut self, parts: &TierParts) -> Duration {
        let (image, meters) = (parts.metadata.image(), parts.tier.meters());
        let lowest = image.brokers.iter().map(|broker| broker.id).find(|id| image.brokers.is_active(*id));
        if lowest != Some(parts.partitions.node()) || !parts.is_registered(&image) {
            *self = Keeper::default();
            meters.set_restore_point_ms(None);
            parts.note(TierWork::Keep, &Ok(()));
            return parts.interval().min(ORDER_DELAY);
        }
        meters.set_restore_point_ms(meters.restore_point_ms().or(Some(parts.env.wall_ms())));
        let outcome = self.keep(parts, image).await;
        let pause = outcome.clone().unwrap_or(parts.interval());
        parts.note(
            TierWork::Keep,
            &outcome.and_then(|_| self.rewriter.unreadable.values().next().cloned().map_or(Ok(()), Err)),
        );
        pause
    }

    async fn keep(&mut self, parts: &TierParts, image: Arc<ClusterImage>) -> Result<Duration, TierError> {
        let KeeperPlan { orders, overdue, is_point_due, groups, dead, keys } = self.plan(parts, &image);
        if !overdue.is_empty() {
            parts.change(TierChange::Abandon(overdue)).await?;
        }
        let is_named = |id: &PackId| self.point.as_ref().is_none_or(|(.., kept)| names(kept, *id));
        if !is_point_due && orders.is_empty() && groups.is_empty() && dead.iter().all(is_named) {
            return Ok(parts.interval());
        }
        let generation = self.ownership.confirm(parts).await?;
        let is_outdated = |(_, of, kept): &(_, i64, Arc<ClusterImage>)| {
            let waits = |(order, packs): &(Arc<Order>, BTreeSet<PackId>)| {
                // A restore point is large, so one serves all packs of an order.
                let is_rewritten = !packs.iter().any(|id| names(&image, *id));
                kept.orders.latest() < order.id
                    || (is_rewritten && dead.iter().any(|id| packs.contains(id) && names(kept, *id)))
            };
            *of != generation || orders.iter().any(waits)
        };
        let writes_point = is_point_due || !keys.is_empty() || self.point.as_ref().is_none_or(is_outdated);
        // This image has the claim, and perhaps an order for a new root key.
        let newest = parts.metadata.image();
        self.rewriter.keys.follow(parts, &newest).await?;
        if writes_point {
            self.write_point(parts, generation, newest.clone()).await?;
        }
        let mut failure = self.delete(parts, &image, dead, keys).await?;
        for (order, _) in orders.iter().filter(|(_, packs)| packs.is_empty()) {
            failure = self.report(parts, order).await.err().or(failure);
        }
        let emptied = self.rewriter.rewrite(parts, &newest, groups).await?;
        self.has_rewritten = !emptied.is_empty();
        for (order, packs) in orders.iter().filter(|(_, packs)| !packs.is_empty()) {
            self.work.entry(order.id).or_default().places += packs.intersection(&emptied).count() as u64;
        }
        failure.map_or(Ok(()), Err)?;
        Ok(if emptied.is_empty() && orders.is_empty() { parts.interval() } else { parts.interval().min(ORDER_DELAY) })
    }

    fn plan(&mut self, parts: &TierParts, image: &ClusterImage) -> KeeperPlan {
        let (now, delay) = (parts.env.now(), parts.delete_delay());
        let open = image.orders.open_in_tier().map(|state| (state.order.clone(), packs_against(image, &state.order)));
        let orders: Vec<_> = open.collect();
        let urgent: BTreeSet<PackId> = orders.iter().flat_map(|(_, packs)| packs).copied().collect();
        let hurried = |id, time: Duration, limit| if urgent.contains(&id) { time.min(limit) } else { time };
        self.watch(image, now);
        let begun_max = BEGUN_MIN.min(BEGUN_ROUNDS * parts.interval()).max(2 * delay);
        let overdue = self.concerns(PackConcern::Begun, now, |id| hurried(id, begun_max, PUT_TIME));
        let dead = self.concerns(PackConcern::Dead, now, |id| match image.tier.pack(id).map(|pack| pack.state) {
            // Its PUT may still be on its way.
            Some(PackState::Abandoned) => hurried(id, LONG_DELAYS * delay, PUT_TIME),
            _ => hurried(id, delay, ORDER_DELAY),
        });
        let has_root = parts.packs().keys().root().is_some();
        let plain = PlainRuns::of(&image.tier, |topic| has_root && is_encrypted(parts, image, topic));
        let mut moved = plain.packs(&image.tier);
        moved.extend(self.concerns(PackConcern::HalfDead, now, |_| LONG_DELAYS * delay).iter().chain(&urgent));
        let mut groups = runs_of(&image.tier, &moved);
        groups.sort_by_cached_key(|group| (!urgent.contains(&group.1[0].pack), plain.rank(group)));
        let is_point_due = self.point.as_ref().is_none_or(|(then, ..)| now >= *then + parts.restore_point_interval());
        if is_point_due {
            self.rewriter.unreadable.clear();
        }
        if is_point_due || self.has_rewritten {
            let is_free = |(_, runs): &RunGroup| runs.iter().all(|run| !moved.contains(&run.pack));
            let mut known = BTreeMap::new();
            let limits = |topic| *known.entry(topic).or_insert_with(|| limits_of(parts, image, topic));
            groups.extend(small_runs(&image.tier, limits).into_iter().filter(is_free));
        }
        let keys = if is_point_due || !orders.is_empty() { spent_keys(image) } else { Vec::new() };
        KeeperPlan { orders, overdue, is_point_due, groups, dead, keys }
    }

    /// Notes the packs that have become a concern.
    fn watch(&mut self, image: &ClusterImage, now: Instant) {
        let concern = |pack: &Pack| match pack.state {
            PackState::Begun => Some(PackConcern::Begun),
            _ if pack.is_dead() => Some(PackConcern::Dead),
            _ => (pack.live_bytes < pack.bytes / 2).then_some(PackConcern::HalfDead),
        };
        let since = |id, concern| self.watched.get(&id).filter(|(held, _)| *held == concern).map_or(now, |(_, at)| *at);
        let concerns = image.tier.packs().filter_map(|(id, pack)| Some((id, concern(pack)?)));
        self.watched = concerns.map(|(id, concern)| (id, (concern, since(id, concern)))).collect();
    }

    /// The packs that have had a concern for as long as `time` says.
    fn concerns(&self, concern: PackConcern, now: Instant, time: impl Fn(PackId) -> Duration) -> Vec<PackId> {
        let is_early = concern == PackConcern::Dead && sabotage::on(sabotage::PackDeletedEarly);
        let due = self
            .watched
            .iter()
            .filter(|(id, (held, since))| *held == concern && (now >= *since + time(**id) || is_early));
        due.map(|(id, _)| *id).collect()
    }

    /// Writes a restore point, and deletes the older ones.
    async fn write_point(
        &mut self,
        parts: &TierParts,
        generation: i64,
        image: Arc<ClusterImage>,
    ) -> Result<(), TierError> {
        let (packs, name) = (parts.packs().clone(), RestorePointName { generation, offset: image.index.next_offset });
        let point = RestorePoint { written_ms: parts.env.wall_ms(), image: (*image).clone() };
        let bytes = parts.env.blocking(move || packs.encode_restore_point(&point)).await;
        // If the PUT fails it may arrive all the same, so nothing is deleted until a newer one has replaced it.
        self.point = None;
        parts.packs().put_restore_point(name, bytes).await?;
        parts.tier.meters().note_restore_point(parts.env.wall_ms());
        for older in parts.packs().restore_points().await?.into_iter().filter(|other| *other < name) {
            parts.packs().delete_restore_point(older).await?;
        }
        self.point = Some((parts.env.now(), generation, image));
        if self.points.is_multiple_of(POINTS_PER_LISTING) {
            compare(parts).await?;
        }
        self.points += 1;
        Ok(())
    }

    /// Deletes those of the `dead` packs that the restore point does not name, and `keys`, which it does not need.
    /// Returns why a pack could not be deleted, which holds up nothing else.
    async fn delete(
        &mut self,
        parts: &TierParts,
        image: &ClusterImage,
        mut dead: Vec<PackId>,
        keys: Vec<(u64, TierKey)>,
    ) -> Result<Option<TierError>, TierError> {
        let Some((.., kept)) = &self.point else { return Ok(None) };
        dead.retain(|id| !names(kept, *id) || sabotage::on(sabotage::PackDeletedEarly));
        dead.truncate(DELETIONS_PER_ROUND);
        let (mut deleted, mut failure) = (Vec::new(), None);
        for some in dead.chunks(DELETIONS_AT_ONCE) {
            let outcomes = join_all(some.iter().map(|id| parts.packs().delete(*id))).await;
            deleted.extend(some.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()).map(|(id, _)| *id));
            let is_away = outcomes.iter().all(Result::is_err);
            failure = outcomes.into_iter().find_map(Result::err).or(failure);
            if is_away {
                break;
            }
        }
        for (id, _) in &keys {
            parts.packs().keys().delete(*id).await?;
        }
        if !deleted.is_empty() || !keys.is_empty() {
            parts
                .change(TierChange::Deleted { packs: deleted, keys: keys.iter().map(|(id, _)| *id).collect() })
                .await?;
        }
        for order in image.orders.open_in_tier().map(|state| &state.order) {
            let is_its = |key: &TierKey| match order.kind {
                OrderKind::RetireDeleted => image.topics.by_id(key.topic).is_none(),
                kind => kind.retires() && key.topic == order.topic && key.generation < order.id,
            };
            let destroyed = keys.iter().filter(|(_, key)| is_its(key)).map(|(id, _)| *id);
            self.work.entry(order.id).or_default().keys_destroyed.extend(destroyed);
        }
        Ok(failure)
    }

    /// Reports an order against which no pack is left. Its keys were deleted in this round at the latest.
    async fn report(&mut self, parts: &TierParts, order: &Order) -> Result<(), TierError> {
        check_reach(parts, order).await?;
        let keys = parts.packs().keys();
        if order.kind == OrderKind::RotateRoot && keys.root().is_some() {
            for (id, _) in parts.metadata.image().tier.keys() {
                keys.rewrap(id).await?;
            }
        }
        let records_removed = self.rewriter.removed.get(&order.id).copied().unwrap_or(0);
        let root = keys.root().map(RootKeys::fingerprint).unwrap_or_default();
        let work = OrderWork { records_removed, root, ..self.work.get(&order.id).cloned().unwrap_or_default() };
        let reported = parts.metadata.report_order_of_tier(order.id, work).await;
        reported.map_err(|why| TierError::Unavailable(format!("the controller did not take a report: {why}")))?;
        self.work.remove(&order.id);
        self.rewriter.removed.remove(&order.id);
        Ok(())
    }
}

fn limits_of(parts: &TierParts, image: &ClusterImage, topic: TopicId) -> RunLimits {
    let own = image.topics.by_id(topic).map(|topic| image.settings.of(ResourceKind::Topic, &topic.name));
    run_limits(&parts.config.load().topic(&own.unwrap_or_default()))
}

/// The keys that are retired, or whose topics are deleted, and that encrypt no live run.
fn spent_keys(image: &ClusterImage) -> Vec<(u64, TierKey)> {
    let is_spent = |key: &TierKey| {
        image.topics.by_id(key.topic).is_none() || key.generation < image.orders.retired_below(key.topic)
    };
    let mut spent: BTreeMap<u64, TierKey> = image.tier.keys().filter(|(_, key)| is_spent(key)).collect();
    for (_, log) in image.tier.logs() {
        if spent.is_empty() {
            break;
        }
        for run in log.runs.iter() {
            spent.remove(&run.key);
        }
    }
    spent.into_iter().collect()
}
