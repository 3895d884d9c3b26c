//! Writes the data directories of one node of a restored cluster: its key ring, its replicas and its metadata store.
//!
//! Invariants: with a root key, nothing that the node will encrypt is written in plaintext. A broker is restored as if
//! after a clean shutdown, so it may lead every partition that it holds.

use super::image::in_bucket;
use super::journals::RestoredEnds;
use super::loading::ReplicaLoader;
use super::plan::RestorePlan;
use crate::directory::key_settings;
use crate::kafka::{TargetDirs, Transfer, at};
use crate::recover::only_voter;
use ottla_base::env::Env;
use ottla_base::ids::{LeaderEpoch, TopicIdPartition};
use ottla_encryption::KeyRing;
use ottla_metadata::tier::RemoteKind;
use ottla_metadata::{ClusterImage, History, PartitionRegistration, ResourceKind, Topic};
use ottla_storage::dirs::{DataDir, LastRegistration};
use ottla_storage::meta_store::RocksMetaStore;
use ottla_tier_format::Packs;

/// The inputs for writing a node's directories.
pub(super) struct RestoredNodeWriter<'a> {
    pub env: &'a Env,
    pub transfer: &'a Transfer<'a>,
    pub packs: &'a Packs,
    pub plan: &'a RestorePlan,
    pub image: &'a ClusterImage,
}

impl RestoredNodeWriter<'_> {
    /// The total size of the copies that this node loads.
    pub(super) fn bytes(&self) -> u64 {
        let found = self.replicas().filter_map(|(_, id, _)| in_bucket(self.image, id));
        found.filter(|(kind, _)| *kind == RemoteKind::Copy).map(|(_, log)| log.bytes).sum()
    }

    pub(super) async fn write(&self, targets: &TargetDirs) -> Result<(), String> {
        let keys = key_settings(self.transfer.config);
        let paths = self.transfer.targets();
        let ring = keys.take_ring(&paths, paths.first().ok_or("log.dirs is empty")?).map_err(|it| it.to_string())?;
        let directories = targets.open(self.env, self.transfer.config, ring.as_ref())?;
        let loaded = self.load(&directories, ring.as_ref()).await;
        TargetDirs::close(&directories, loaded)?;
        self.write_metadata(targets, ring.as_ref())
    }

    /// The partitions that this node holds, each with its leader epoch.
    fn replicas(&self) -> impl Iterator<Item = (&Topic, TopicIdPartition, LeaderEpoch)> {
        self.image.topics.iter().flat_map(move |topic| {
            let is_here = move |(_, it): &(i32, &PartitionRegistration)| it.replicas.contains(&self.transfer.node());
            let here = (0..).zip(&topic.partitions).filter(is_here);
            here.map(|(partition, it)| (&**topic, TopicIdPartition { topic: topic.id, partition }, it.leader_epoch))
        })
    }

    async fn load(&self, directories: &[DataDir], ring: Option<&KeyRing>) -> Result<(), String> {
        let RestoredNodeWriter { transfer, packs, plan, image, .. } = *self;
        let of = |name: &str| image.settings.of(ResourceKind::Broker, name);
        let config = transfer.config.with_dynamic(&of(""), &of(&transfer.node().to_string()));
        let settings = |topic: &Topic| image.settings.of(ResourceKind::Topic, &topic.name);
        let encrypted = image.topics.iter().filter(|topic| config.encrypts(&topic.name, &settings(topic)));
        let wanted: Vec<_> = encrypted.map(|topic| (topic.id, image.orders.key_generation(topic.id))).collect();
        if !wanted.is_empty() {
            let ring = ring.ok_or("the cluster has encrypted topics, but ottla.encryption.root.key is not set")?;
            ring.prepare(&wanted).map_err(|error| error.to_string())?;
        }
        for directory in directories {
            wanted.iter().for_each(|(topic, generation)| directory.log_keys().want(*topic, Some(*generation)));
        }
        let ends = image.tier.logs().filter_map(|((_, id), _)| Some((id, in_bucket(image, id)?.1.end)));
        let ends = &RestoredEnds::from_iter(ends);
        let progress = transfer.progress;
        let now_ms = plan.begun_ms;
        // Logs that start empty will grow too, so each one counts with a minimum size.
        let mut loads = vec![0; directories.len()];
        for (topic, id, epoch) in self.replicas() {
            let (target, load) =
                directories.iter().zip(&mut loads).min_by_key(|it| *it.1).ok_or("log.dirs is empty")?;
            let segment_ms = config.topic(&settings(topic)).segment_ms;
            let log = ReplicaLoader { packs, image, ends, progress, target, topic, id, epoch, now_ms, segment_ms };
            let bytes = log.run().await.map_err(|why| format!("{}-{}: {why}", topic.name, id.partition))?;
            *load += bytes.max(1 << 20);
        }
        let Some(broker) = image.brokers.by_id(transfer.node()) else { return Ok(()) };
        for directory in directories {
            let registration = LastRegistration { epoch: broker.epoch, begun: None };
            directory.put_registration(registration).await.map_err(at(&directory.path))?;
        }
        Ok(())
    }

    fn write_metadata(&self, targets: &TargetDirs, ring: Option<&KeyRing>) -> Result<(), String> {
        let node = self.transfer.node();
        let config = self.transfer.config;
        let home = &targets.directories[0];
        home.create_folders(&["metadata"]).map_err(|refused| refused.why())?;
        let folder = home.path.join("metadata");
        let store = RocksMetaStore::open(&folder).and_then(|store| store.with_ring(ring)).map_err(at(&folder))?;
        if node != self.plan.voter {
            return ottla_metadata::write_joining(&*store).map_err(at(&folder));
        }
        let home_id = home.identity.as_ref().map(|identity| identity.directory_id).unwrap_or_default();
        let voter = only_voter(node, config.voters().len(), home_id, &self.transfer.endpoints);
        // Start a new history, as after an import, so that a node of the lost cluster that returns with its disk is
        // rejected.
        let id = self.env.random_uuid();
        let recovery = if config.is_alone() { id } else { self.env.random_uuid() };
        let history = History { id, founded_ms: self.env.wall_ms(), is_partial: false, recoveries: vec![recovery] };
        ottla_metadata::write_only_voter(&*store, &self.image.replay(&[history.record()]), voter).map_err(at(&folder))
    }
}
