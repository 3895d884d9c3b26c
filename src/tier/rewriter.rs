//! Rewrites runs into new packs. It drops erased and deleted records, encrypts with the topic's current key, and merges
//! runs.
//!
//! Invariants: a new run covers the offsets of the runs that it replaces, from the log start offset on. A run that
//! cannot be read does not block other runs.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::Shared;
use futures_util::{FutureExt, StreamExt, stream};

use crate::pack_keys::PackKeys;
use crate::rewrite_plan::{RunGroup, lifetime_class};
use crate::search::neighbours;
use crate::shipping::InFlightPack;
use crate::tier_parts::{TierContext, has_indexes};
use ottla_base::env::BoxFuture;
use ottla_metadata::jobs::erasures_in_tier;
use ottla_metadata::tier::{PackId, RemoteKind, Run};
use ottla_metadata::{ClusterImage, RunRewrite};
use ottla_records::{BatchHeader, RemovedRecords};
use ottla_tier_format::{PACK_BYTES, PackWriter, RunPlan, RunWriter, TierError, WrittenRun};

const PACKS_PER_ROUND: usize = 8;
const GROUPS_PER_PACK: usize = 5000;
const CONCURRENT_GROUPS: usize = 16;
/// After this many consecutive failed reads, the bucket is considered unavailable.
const FAILURES_MAX: usize = 4;

/// A single request for adjacent runs, with its start position in their pack. It is sent when the first of the runs is
/// needed.
type CoalescedRead<'a> = (u32, Shared<BoxFuture<'a, Result<Bytes, TierError>>>);

/// A broker's in-memory state for rewrites.
#[derive(Default)]
pub struct Rewriter {
    pub keys: PackKeys,
    /// The runs that could not be read, by pack and position, with the error. They are skipped until this map is
    /// cleared.
    pub unreadable: BTreeMap<(PackId, u32), TierError>,
    /// The latest failure that caused a run to be skipped temporarily.
    pub skipped: Option<TierError>,
}

/// A pack of rewritten runs whose PUT is under way, with the records that were removed from each run.
pub struct RewrittenPack {
    pub in_flight: InFlightPack,
    pub rewrites: Vec<(RunRewrite, RemovedRecords)>,
}

impl Rewriter {
    /// Divides the first of `groups` among a few new packs. Each gets runs that will be deleted at about the same time.
    pub fn divide(&self, parts: &TierContext, image: &ClusterImage, mut groups: Vec<RunGroup>) -> Vec<Vec<RunGroup>> {
        groups.retain(|(_, runs)| !self.unreadable.contains_key(&(runs[0].pack, runs[0].position)));
        groups.truncate(fitting_group_count(&groups, PACKS_PER_ROUND));
        let mut classes = BTreeMap::<_, Vec<RunGroup>>::new();
        let mut lifetimes = BTreeMap::new();
        for group in groups {
            let kind = group.0.0;
            let topic = group.0.1.topic;
            let lifetime = *lifetimes.entry(topic).or_insert_with(|| lifetime_class(&parts.settings_of(image, topic)));
            classes.entry((kind == RemoteKind::Tiered).then_some(lifetime)).or_default().push(group);
        }
        let mut packs = Vec::new();
        for mut class in classes.into_values() {
            while !class.is_empty() {
                packs.push(class.drain(..fitting_group_count(&class, 1)).collect());
            }
        }
        packs
    }

    /// Starts a pack with those of `groups` that can be read; `None` if there is none.
    pub async fn write_pack(
        &mut self,
        parts: &TierContext,
        image: &ClusterImage,
        groups: &[RunGroup],
    ) -> Result<Option<RewrittenPack>, TierError> {
        let mut pack = PackWriter::new(parts.env.random_uuid());
        let mut reads = Vec::new();
        for ((remote, runs), read) in groups.iter().zip(coalesced_reads(parts, groups)) {
            let key = self.keys.of(parts, image, remote.1.topic, runs.iter().any(|run| run.key != 0)).await;
            if let Err(failure @ TierError::Unavailable(_)) = key {
                return Err(failure);
            }
            let start = image.tier.log(*remote).filter(|_| has_indexes(image)).map_or(0, |log| log.start);
            let from = runs[0].from.max(start);
            let now_ms = runs.iter().map(|run| run.max_timestamp).max().unwrap_or(0);
            let pack = pack.id();
            let id = remote.1;
            let job = image.orders.latest();
            reads.push(copy(parts, image, key.map(|key| RunPlan { pack, id, from, job, key, now_ms }), runs, read));
        }
        let mut copies = stream::iter(reads).buffered(CONCURRENT_GROUPS);
        let mut rewrites = Vec::new();
        let mut failures = 0;
        for (id, runs) in groups {
            let sources: Vec<_> = runs.iter().map(|run| (run.pack, run.position)).collect();
            match copies.next().await {
                Some(Ok((written, removed))) => {
                    rewrites.extend(
                        pack.add(vec![written]).pop().map(|run| (RunRewrite { id: *id, sources, run }, removed)),
                    );
                    failures = 0;
                }
                Some(Err(failure @ TierError::Unavailable(_))) => {
                    (self.skipped, failures) = (Some(failure), failures + 1)
                }
                Some(Err(failure)) => drop(self.unreadable.insert(sources[0], failure)),
                None => break,
            }
            if failures == FAILURES_MAX {
                break;
            }
        }
        drop(copies);
        if rewrites.is_empty() {
            return self.skipped.take().map_or(Ok(None), Err);
        }
        Ok(Some(RewrittenPack { in_flight: InFlightPack::begin(parts, image, pack, &self.keys).await?, rewrites }))
    }
}

/// How many of the first `groups` fit into `packs` packs. The first group always fits.
fn fitting_group_count(groups: &[RunGroup], packs: usize) -> usize {
    let mut bytes = 0;
    let fits = groups.iter().take(packs * GROUPS_PER_PACK).take_while(|(_, runs)| {
        bytes += runs.iter().map(|run| run.length as usize).sum::<usize>();
        bytes <= packs * PACK_BYTES
    });
    fits.count().max(1).min(groups.len())
}

/// For each group, the request that it shares with its neighbours in a pack, if it has any.
fn coalesced_reads<'a>(parts: &'a TierContext, groups: &[RunGroup]) -> Vec<Option<CoalescedRead<'a>>> {
    let mut reads = Vec::with_capacity(groups.len());
    for of_pack in groups.chunk_by(|(_, one), (_, next)| one.len() + next.len() == 2 && one[0].pack == next[0].pack) {
        for together in neighbours(of_pack, |(_, runs)| &runs[0]) {
            let first = together[0].1[0];
            let last = together[together.len() - 1].1[0];
            let range = first.position.into()..u64::from(last.position) + u64::from(last.length);
            let read =
                (together.len() > 1).then(|| (first.position, parts.packs().get(first.pack, range).boxed().shared()));
            reads.extend(std::iter::repeat_n(read, together.len()));
        }
    }
    reads
}

/// Reads `runs` and rewrites them as one run. Fails if `plan` is an error because the key was unavailable.
async fn copy(
    parts: &TierContext,
    image: &ClusterImage,
    plan: Result<RunPlan, TierError>,
    runs: &[Run],
    shared: Option<CoalescedRead<'_>>,
) -> Result<(WrittenRun, RemovedRecords), TierError> {
    let plan = plan?;
    let id = plan.id;
    let from = plan.from;
    let mut writer = RunWriter::new(plan);
    let mut removed = RemovedRecords::new();
    for run in runs {
        let (head, blocks) = match shared.clone() {
            Some((position, read)) => {
                let at = (run.position - position) as usize;
                // A copy, so that a small run does not keep the whole response in memory.
                let stored = Bytes::copy_from_slice(&read.await?[at..at + run.length as usize]);
                parts.packs().open(id, run, stored).await?
            }
            None => parts.packs().whole(id, run).await?,
        };
        let erasures = erasures_in_tier(&image.orders, id, run.order);
        let push = move || {
            for mut batches in blocks {
                batches.retain(|batch| BatchHeader::parse(batch).is_ok_and(|header| header.next_offset() > from));
                let counts =
                    erasures.filter_all(&mut batches).map_err(|error| TierError::Unreadable(error.to_string()))?;
                counts.into_iter().for_each(|(job, count)| *removed.entry(job).or_default() += count);
                writer.push(batches, &head.aborted)?;
            }
            Ok::<_, TierError>((writer, removed))
        };
        (writer, removed) = parts.env.blocking(push).await?;
    }
    match <[WrittenRun; 1]>::try_from(parts.env.blocking(move || writer.finish()).await) {
        Ok([written]) => Ok((written, removed)),
        Err(_) => Err(TierError::Unreadable("cannot merge tiered data from different leader epochs".to_owned())),
    }
}
