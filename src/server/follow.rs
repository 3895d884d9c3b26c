//! Applies each new metadata image to the broker: first settings and quotas, then keys, partitions, and finally
//! coordinators and fetchers.
//!
//! Invariant: one task does all of this, one image at a time, so a partition is never hosted with settings older than
//! its image, and a coordinator never starts before its partition is the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use ottla_api::Services;
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, TopicId, TopicName, internal_topics};
use ottla_broker::journal::PartitionJournal;
use ottla_broker::quotas::Quotas;
use ottla_broker::transactions::TransactionManager;
use ottla_config::Config;
use ottla_coordinator::group::DeleteTopicOffsets;
use ottla_coordinator::share::DeleteTopicShareState;
use ottla_coordinator::{Coordinators, GroupCoordinator, Journal, ShareCoordinator};
use ottla_metadata::{ClusterImage, ResourceKind, Topics};
use ottla_partitions::{DiskMaintenance, Fetchers, Partition, PartitionEvent, Partitions, Reconciler, TopicKeys};

/// The maximum number of rounds in which shards delete the offsets of deleted topics. Each round writes one batch of
/// tombstones.
const DELETE_ROUNDS_MAX: usize = 1000;

/// The pause before a key ring that could not be written is tried again.
const KEY_RING_BACKOFF: Duration = Duration::from_secs(1);

/// Makes every shard delete the offsets of deleted topics. A shard that is loading keeps them until they expire.
async fn delete_offsets(groups: GroupCoordinator, deleted: DeleteTopicOffsets) {
    for _ in 0..DELETE_ROUNDS_MAX {
        let responses = groups.send_to_all(&deleted).await;
        if !responses.iter().flatten().any(|deleted| deleted.more) {
            return;
        }
    }
}

/// Makes every shard delete the share partitions of deleted topics. A shard that is loading keeps them.
async fn delete_share_state(coordinator: ShareCoordinator, deleted: DeleteTopicShareState) {
    for _ in 0..DELETE_ROUNDS_MAX {
        if !coordinator.send_to_all(&deleted).await.into_iter().flatten().any(|more| more) {
            return;
        }
    }
}

type SettingMaps = (Arc<BTreeMap<String, String>>, Arc<BTreeMap<String, String>>);

/// The state of the task that applies metadata images.
pub(super) struct ImageFollower {
    env: Env,
    node: BrokerId,
    /// The settings without dynamic ones.
    base: Arc<Config>,
    config: Arc<ArcSwap<Config>>,
    dynamic: SettingMaps,
    /// Publishes every change of `config`.
    changes: watch::Sender<Arc<Config>>,
    quotas: Arc<Quotas>,
    /// The topics of the last image.
    topics: Topics,
    keys: TopicKeys,
    partitions: Partitions,
    reconciler: Reconciler,
    fetchers: Fetchers,
    groups: GroupCoordinator,
    transactions: Arc<TransactionManager>,
    share_coordinator: ShareCoordinator,
    coordinators: Coordinators,
}

impl ImageFollower {
    pub(super) fn new(services: &Services, reconciler: Reconciler) -> ImageFollower {
        let mut coordinators = Coordinators::default();
        coordinators.add(&services.groups);
        coordinators.add(&services.transactions.coordinator);
        coordinators.add(&services.share_state.coordinator);
        ImageFollower {
            env: services.env.clone(),
            node: services.node,
            base: services.config.load_full(),
            config: services.config.clone(),
            dynamic: SettingMaps::default(),
            changes: watch::Sender::new(services.config.load_full()),
            quotas: services.quotas.clone(),
            topics: Topics::default(),
            keys: TopicKeys::new(&services.env, &services.partitions),
            partitions: services.partitions.clone(),
            reconciler,
            fetchers: Fetchers::new(&services.connector, &services.partitions, services.config.clone()),
            groups: services.groups.clone(),
            transactions: services.transactions.clone(),
            share_coordinator: services.share_state.coordinator.clone(),
            coordinators,
        }
    }

    /// Receives every change of the settings.
    pub(super) fn settings(&self) -> watch::Receiver<Arc<Config>> {
        self.changes.subscribe()
    }

    /// Applies every newer image, for as long as the broker runs.
    pub(super) async fn run(mut self, mut images: watch::Receiver<Arc<ClusterImage>>) {
        let partitions = self.partitions.clone();
        loop {
            let image = images.borrow_and_update().clone();
            self.follow(&image).await;
            while self.keys.are_missing() && images.has_changed().is_ok_and(|is_newer| !is_newer) {
                tokio::select! {
                    biased;
                    _ = images.changed() => images.mark_changed(),
                    () = self.env.sleep(KEY_RING_BACKOFF) => self.keys.prepare().await,
                }
            }
            loop {
                tokio::select! {
                    biased;
                    changed = images.changed() => if changed.is_ok() { break } else { return },
                    resumed = DiskMaintenance(&partitions).withdrawal_changes() => {
                        self.apply_withdrawals(&image, resumed)
                    }
                }
            }
        }
    }

    /// A coordinator unloads when its partition rejects a read or a write, so it must reload when the partition has
    /// `resumed`.
    fn apply_withdrawals(&mut self, image: &ClusterImage, resumed: Vec<Arc<Partition>>) {
        for partition in resumed {
            if let Some(epoch) = partition.leader_epoch() {
                self.change_leadership(PartitionEvent::Leading(partition, epoch));
            }
        }
        self.fetchers.follow(image);
    }

    /// Applies one image.
    pub(super) async fn follow(&mut self, image: &ClusterImage) {
        self.apply_settings(image);
        self.quotas.follow(&image.client_quotas);
        self.keys.follow(image, self.config.load_full()).await;
        for event in self.reconciler.reconcile(image) {
            self.change_leadership(event);
        }
        self.fetchers.follow(image);
        self.apply_deletions(image);
    }

    fn apply_settings(&mut self, image: &ClusterImage) {
        let of = |name: &str| image.settings.of(ResourceKind::Broker, name);
        let dynamic = (of(""), of(&self.node.to_string()));
        if dynamic != self.dynamic {
            let config = Arc::new(self.base.with_dynamic(&dynamic.0, &dynamic.1));
            self.config.store(Arc::clone(&config));
            self.changes.send_replace(config);
            self.dynamic = dynamic;
        }
    }

    /// Notifies the coordinator that owns the partition's topic.
    fn change_leadership(&self, event: PartitionEvent) {
        let (partition, epoch) = match event {
            PartitionEvent::Leading(partition, epoch) => (partition, Some(epoch)),
            PartitionEvent::Following(partition, _) | PartitionEvent::Gone(partition) => (partition, None),
        };
        let journal = epoch.map(|epoch| Arc::new(PartitionJournal::new(partition.clone(), epoch)) as Arc<dyn Journal>);
        self.coordinators.leadership_changed(partition.topic(), partition.index(), journal);
        if **partition.topic() == *internal_topics::TRANSACTION_STATE {
            self.transactions.leadership_changed(partition.index(), epoch);
        }
    }

    /// Deletes the committed offsets and the share group delivery state of deleted topics.
    fn apply_deletions(&mut self, image: &ClusterImage) {
        let gone = image.topics.changes_since(&self.topics).gone.into_iter();
        let theirs = gone.filter(|topic| !internal_topics::is_internal(&topic.name));
        let deleted: Vec<(TopicName, TopicId)> = theirs.map(|topic| (topic.name.clone(), topic.id)).collect();
        self.topics = image.topics.clone();
        if !deleted.is_empty() {
            let ids = DeleteTopicShareState(deleted.iter().map(|(_, id)| *id).collect());
            self.env.spawn(delete_share_state(self.share_coordinator.clone(), ids));
            self.env.spawn(delete_offsets(self.groups.clone(), DeleteTopicOffsets(deleted)));
        }
    }
}
