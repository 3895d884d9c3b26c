//! Checks that the bucket can serve everything that a restore point references: every pack exists, and every key can
//! decrypt a run.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::env::Env;
use ottla_base::ids::TopicIdPartition;
use ottla_base::phrases::counted;
use ottla_metadata::ClusterImage;
use ottla_metadata::tier::{PackId, Run, indexes_of};
use ottla_tier_format::{IndexReader, IndexedLog, Packs, TierError};

/// The objects and keys needed by the runs seen so far.
#[derive(Default)]
struct NeededObjects<'a> {
    stored: BTreeSet<PackId>,
    missing: BTreeSet<PackId>,
    topics: BTreeSet<&'a str>,
    /// One run for each key.
    samples: BTreeMap<u64, (TopicIdPartition, Run)>,
}

impl<'a> NeededObjects<'a> {
    fn add(&mut self, image: &'a ClusterImage, id: TopicIdPartition, run: &Run) {
        if self.stored.contains(&run.pack) {
            self.samples.extend((run.key != 0).then_some((run.key, (id, *run))));
        } else {
            self.missing.insert(run.pack);
            self.topics.extend(image.topics.by_id(id.topic).map(|topic| &*topic.name));
        }
    }
}

pub(super) async fn check_packs(env: &Env, packs: &Packs, image: &ClusterImage) -> Result<(), String> {
    let mut needed = NeededObjects::default();
    let reader = IndexReader::new(env, packs.clone());
    packs.visit(&mut |id, _| _ = needed.stored.insert(id)).await.map_err(|error| error.to_string())?;
    for ((_, id), log) in image.tier.logs() {
        log.runs.iter().for_each(|run| needed.add(image, id, run));
    }
    let indexes = indexes_of(&image.tier);
    for (_, summary) in indexes.summaries() {
        let unreadable = |error| format!("{error}. After the restore, run `ottla tier rebuild` to replace this index");
        for (id, IndexedLog { runs, .. }) in reader.contents(summary.place).await.map_err(unreadable)?.logs {
            let live = indexes.span(id).zip(image.tier.tiered(id)).map_or(0..0, |(span, log)| log.start..span.to);
            runs.iter()
                .filter(|run| run.to > live.start && run.from < live.end)
                .for_each(|run| needed.add(image, id, run));
        }
    }
    if !needed.missing.is_empty() {
        return Err(format!(
            "the bucket is missing {} with records of {}. Put the objects back, unless an erasure job deleted them. \
             Otherwise, use --skip-topic to recreate an affected topic with no records. A tiered topic can also be \
             restored with the gap, but its consumers will stall there until you delete all records up to the end of \
             the gap",
            counted(needed.missing.len(), "data object"),
            Vec::from_iter(needed.topics).join(", ")
        ));
    }
    for (id, run) in needed.samples.values() {
        let topic = image.topics.by_id(id.topic).map_or("a deleted topic", |topic| &topic.name);
        let unreadable = |error: TierError| format!("cannot read the records of {topic}: {error}");
        packs.head(*id, run).await.map_err(unreadable)?;
    }
    Ok(())
}
