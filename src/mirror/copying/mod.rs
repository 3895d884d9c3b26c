//! Copies the partitions of one mirror that this broker leads. It finds their leaders at the source, keeps the local
//! leader epochs above those of the source, and runs a fetcher for each source leader.
//!
//! Invariant: a partition is assigned to a fetcher only while the source's cluster id and topic id are unchanged.

mod fetcher;
mod item;
pub mod progress;
mod responses;
mod truncation;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use self::item::{CopyItem, CopyShared};
use self::progress::PartitionCopy;
use crate::link::{AbortOnDropTask, MirrorLink};
use crate::source::SourceView;
use crate::survey::IsolationCheck;
use ottla_base::ids::LeaderEpoch;
use ottla_base::sabotage;
use ottla_client::BrokerAddress;
use ottla_metadata::{ClusterImage, Failback, MIRROR_EPOCH_LEAD, MirrorChange, MirroredTopic, ResourceKind};

/// The minimum time between two iterations of the main loop, each of which visits all partitions of the mirror.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// A leader epoch is raised when it is ahead of the source's epoch by less than this.
const EPOCH_DISTANCE_MIN: LeaderEpoch = 3;

/// A broker of the source, and the number of one of its fetchers.
type SourceFetcherId = (BrokerAddress, u64);

/// The partitions of a fetcher, and its task.
type SourceFetcherHandle = (watch::Sender<Arc<Vec<CopyItem>>>, AbortOnDropTask);

/// Runs the copy loop indefinitely.
pub async fn run(link: Arc<MirrorLink>) {
    let env = link.env().clone();
    let mut images = link.parts.metadata.watch();
    let Some(local) = link.local_client() else { return };
    let mut copier =
        MirrorCopier { shared: CopyShared::new(link, local), view: Err(String::new()), fetchers: BTreeMap::new() };
    let mut send_at = env.now();
    let shared = copier.shared.clone();
    let mut isolation = IsolationCheck::default();
    loop {
        let image = images.borrow_and_update().clone();
        shared.link.parts.partitions.reconciled_to(image.index.next_offset).await;
        let is_truncating = truncation::advance(&shared.link, &image).await;
        let items = copier.items(&image);
        let is_unknown =
            |item: &CopyItem| copier.view.as_ref().is_ok_and(|it| !it.topics.contains_key(&**item.topic()));
        if !items.is_empty() && (env.now() >= send_at || items.iter().any(is_unknown)) {
            // Assign first, so that paused partitions are not fetched while a slow source is being queried.
            copier.assign(items.clone());
            let mut names: Vec<&str> = items.iter().map(|item| &**item.topic()).collect();
            names.dedup();
            copier.view = SourceView::of(&shared.link, &shared.link.source, Some(&names)).await;
            let pause = if copier.view.is_ok() { shared.link.refresh_interval() } else { shared.link.settings.backoff };
            send_at = env.now() + pause;
        }
        let is_idle = items.is_empty();
        let is_stopping = items.iter().any(|item| item.note.is_stopping());
        let (raises, are_all_led) = copier.assign(items);
        if !raises.is_empty()
            && let Err(why) = shared.link.change(MirrorChange::RaiseEpochs(raises)).await
        {
            tracing::debug!(mirror = shared.link.name, why, "cannot bump the leader epochs of mirrored partitions");
        }
        if !are_all_led {
            send_at = send_at.min(env.now() + shared.link.settings.backoff);
        }
        if is_stopping
            && let Ok(view) = &copier.view
            && isolation.run(&shared.link, view).await
        {
            send_at = env.now();
        }
        env.sleep(CHECK_INTERVAL_MIN).await;
        tokio::select! {
            biased;
            () = shared.is_stale.notified() => send_at = env.now(),
            changed = images.changed() => if changed.is_err() { return },
            () = env.sleep_until(send_at), if !is_idle => {}
            () = env.sleep(CHECK_INTERVAL_MIN), if is_truncating => {}
        }
    }
}

struct MirrorCopier {
    shared: Arc<CopyShared>,
    /// The latest Metadata response from the source.
    view: Result<SourceView, String>,
    fetchers: BTreeMap<SourceFetcherId, SourceFetcherHandle>,
}

impl MirrorCopier {
    /// The partitions to copy, grouped by topic. Paused and failed partitions keep their progress.
    fn items(&self, image: &ClusterImage) -> Vec<CopyItem> {
        let link = &self.shared.link;
        let mut items = Vec::new();
        let mut led = BTreeMap::new();
        let known = link.status.partitions.lock().clone();
        let now = link.env().now();
        let is_compacted_by_default = link.parts.config.load().topic(&BTreeMap::new()).cleanup_policy.compact;
        for (topic, note) in MirroredTopic::existing(image, &link.name).filter(|(_, note)| note.is_closed()) {
            let note = Arc::new(note);
            let overrides = image.settings.of(ResourceKind::Topic, &topic.name);
            let is_compacted =
                overrides.get("cleanup.policy").map_or(is_compacted_by_default, |it| it.contains("compact"));
            let cuts = Failback::running(image, topic).unwrap_or_default().cuts;
            for partition in link.parts.partitions.of_topic(topic.id) {
                let Some(epoch) = partition.leader_epoch() else { continue };
                let new = || Arc::new(Mutex::new(PartitionCopy::new(now, note.caught_up_ms)));
                let progress = known.get(&partition.id()).cloned().unwrap_or_else(new);
                led.insert(partition.id(), progress.clone());
                if note.is_halted()
                    || note.failure(partition.index()).is_some()
                    || cuts.contains_key(&partition.index())
                {
                    progress.lock().verified_in = None;
                } else {
                    items.push(CopyItem {
                        partition,
                        epoch,
                        note: note.clone(),
                        note_offset: image.index.next_offset,
                        is_compacted,
                        source_epoch: -1,
                        progress,
                    });
                }
            }
        }
        *link.status.partitions.lock() = led;
        items
    }

    /// Assigns the partitions to fetchers. Returns the leader epochs to request, and whether all partitions have a
    /// leader at the source.
    fn assign(&mut self, items: Vec<CopyItem>) -> (Vec<(String, i32, LeaderEpoch)>, bool) {
        let count = self.shared.link.parts.config.load().broker().mirror_num_replica_fetchers.unsigned_abs().max(1);
        let mut wanted = BTreeMap::<SourceFetcherId, Vec<CopyItem>>::new();
        let mut raises = Vec::new();
        let mut are_all_led = true;
        for item in items {
            let (leader, source_epoch) = match self.leader_of(&item) {
                Ok(found) => found,
                Err(why) => {
                    let mut progress = item.progress.lock();
                    (progress.error, progress.verified_in) = (Some(why).filter(|why| !why.is_empty()), None);
                    are_all_led = false;
                    continue;
                }
            };
            let id = item.partition.id();
            if item.epoch < source_epoch.saturating_add(EPOCH_DISTANCE_MIN)
                && !sabotage::on(sabotage::MirrorEpochBehind)
            {
                raises.push((item.topic().to_string(), id.partition, source_epoch.saturating_add(MIRROR_EPOCH_LEAD)));
            }
            let number = (id.topic.0 as u64).wrapping_add(id.partition as u64) % u64::from(count);
            wanted.entry((leader, number)).or_default().push(CopyItem { source_epoch, ..item });
        }
        self.fetchers.retain(|id, (_, task)| wanted.contains_key(id) && !task.has_ended());
        for (id, items) in wanted {
            let leader = id.0.clone();
            let shared = self.shared.clone();
            let (assigned, _) = self.fetchers.entry(id).or_insert_with(|| {
                let (assigned, items) = watch::channel(Arc::default());
                (assigned, AbortOnDropTask::spawn(self.shared.link.env(), fetcher::run(shared, leader, items)))
            });
            assigned.send_replace(Arc::new(items));
        }
        (raises, are_all_led)
    }

    fn leader_of(&self, item: &CopyItem) -> Result<(BrokerAddress, LeaderEpoch), String> {
        let view = self.view.as_ref().map_err(String::clone)?;
        let original = view.original(item.topic(), &item.note);
        let topic = original.map_err(|code| format!("the source returned {} for the topic", code.name()))?;
        let (leader, epoch) =
            view.leader(topic, item.partition.index()).ok_or("the partition has no leader at the source")?;
        Ok((leader.clone(), epoch))
    }
}
