//! Informs the data directories which topics are encrypted, and creates their keys, before the reconciler sees an
//! image.
//!
//! Invariants: a topic that must be encrypted is registered with every directory before any of its logs can accept a
//! batch, whether or not its key could be created: without the key, appends are rejected. Only changed topics are
//! examined; all topics are examined only when the broker's settings change.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::registry::Partitions;
use ottla_base::env::Env;
use ottla_base::ids::TopicId;
use ottla_config::Config;
use ottla_metadata::{ClusterImage, ResourceKind, Settings, Topic, Topics};

/// The inputs from which the topics' keys were last determined.
pub struct TopicKeys {
    env: Env,
    partitions: Partitions,
    config: Option<Arc<Config>>,
    topics: Topics,
    settings: Settings,
    latest_job: u32,
    /// Topics that were missing from the last image. They stay encrypted until the reconciler has removed their logs.
    gone: Vec<TopicId>,
    /// The generations whose keys are not in the ring yet.
    missing: BTreeMap<TopicId, u32>,
    /// The last failure to write the ring, which is logged once.
    failure: Option<String>,
}

impl TopicKeys {
    pub fn new(env: &Env, partitions: &Partitions) -> TopicKeys {
        let (topics, settings, gone, missing) = Default::default();
        let env = env.clone();
        let partitions = partitions.clone();
        TopicKeys { env, partitions, config: None, topics, settings, latest_job: 0, gone, missing, failure: None }
    }

    /// Applies an image. Waits only if the key ring has to be written.
    pub async fn follow(&mut self, image: &ClusterImage, config: Arc<Config>) {
        let mut wanted: BTreeMap<_, _> = self.gone.drain(..).map(|topic| (topic, None)).collect();
        for topic in self.changed(image, &config) {
            let node = self.partitions.node();
            let held = self.generation(topic.id);
            let is_encrypted = config.encrypts(&topic.name, &image.settings.of(ResourceKind::Topic, &topic.name));
            let is_here = || held.is_some() || topic.partitions.iter().any(|it| it.replicas.contains(&node));
            let generation = (is_encrypted && is_here()).then(|| image.orders.key_generation(topic.id));
            if generation.is_some() && held.is_none() && self.partitions.key_ring().is_none() {
                tracing::error!(
                    topic = %topic.name,
                    "topic is encrypted but ottla.encryption.root.key is not set on this broker, rejecting writes"
                );
            }
            if generation == held {
                wanted.remove(&topic.id);
            } else {
                wanted.insert(topic.id, generation);
            }
        }
        if self.partitions.key_ring().is_some() {
            self.missing.retain(|topic, _| !wanted.contains_key(topic));
            self.missing.extend(wanted.iter().filter_map(|(topic, generation)| Some((*topic, (*generation)?))));
            self.prepare().await;
        }
        for directory in &self.partitions.log_dirs().open {
            wanted.iter().for_each(|(topic, generation)| directory.log_keys().want(*topic, *generation));
        }
    }

    /// True if the ring could not be written: [`TopicKeys::prepare`] has to be called again.
    pub fn are_missing(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Adds the missing keys to the ring.
    pub async fn prepare(&mut self) {
        let Some(ring) = self.partitions.key_ring().filter(|_| self.are_missing()).cloned() else { return };
        let wanted: Vec<_> = self.missing.iter().map(|(topic, generation)| (*topic, *generation)).collect();
        let failure = self.env.priority_blocking(move || ring.prepare(&wanted)).await.err().map(|why| why.to_string());
        match &failure {
            None if self.failure.is_some() => {
                tracing::info!("the encryption key ring is writable again, so new topics can accept records")
            }
            Some(reason) if failure != self.failure => {
                let topics = self.missing.len();
                tracing::error!(
                    reason,
                    topics,
                    "cannot write the key ring, so topics that have no encryption key yet are rejecting produce \
                     requests"
                );
            }
            _ => {}
        }
        if failure.is_none() {
            self.missing.clear();
        }
        self.failure = failure;
    }

    fn generation(&self, topic: TopicId) -> Option<u32> {
        self.partitions.log_dirs().open.first()?.log_keys().generation(topic)
    }

    /// The topics whose replicas, settings or jobs have changed since the last image. May contain duplicates.
    fn changed(&mut self, image: &ClusterImage, config: &Arc<Config>) -> Vec<Arc<Topic>> {
        let changes = image.topics.changes_since(&self.topics);
        self.gone = changes.gone.iter().map(|topic| topic.id).collect();
        let mut changed = changes.changed;
        if self.config.replace(config.clone()).is_some_and(|held| Arc::ptr_eq(&held, config)) {
            let names = image.settings.changed_since(&self.settings, ResourceKind::Topic);
            changed.extend(names.iter().filter_map(|name| image.topics.by_name(name)).cloned());
            let jobs = image.orders.after(self.latest_job);
            changed.extend(jobs.filter_map(|state| image.topics.by_id(state.order.topic)).cloned());
        } else {
            changed = image.topics.iter().cloned().collect();
        }
        self.topics = image.topics.clone();
        self.settings = image.settings.clone();
        self.latest_job = image.orders.latest();
        changed
    }
}
