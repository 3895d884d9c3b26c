//! Applies a seed to the cluster of `ottla dev`.
//!
//! Invariant: the settings and records of an existing topic are left unchanged. The exception is the topic that an
//! earlier load did not finish, which the journal names. It is deleted and loaded again.

use std::path::Path;
use std::sync::Arc;

use super::files::Seed;
use super::journal::ApplyJournal;
use super::plan::ApplyPlan;
use super::records::await_topic_listing;
use super::target::{ApplyMode, ApplyOptions, ApplyTarget};
use crate::error::ToolError;
use crate::records::SchemaLoader;
use crate::remote_registry::RemoteRegistry;
use ottla_base::phrases::printable;
use ottla_client::KafkaClient;

/// The cluster that a seed is loaded into.
pub struct SeedTarget<'a> {
    pub client: KafkaClient,
    pub registry: Arc<RemoteRegistry>,
    /// The file that names the topic being loaded. It persists as long as the cluster's data.
    pub journal: &'a Path,
    pub report: fn(&str),
    pub warn: fn(&str),
}

/// Loads a seed. An error names the file. An empty seed only handles what an earlier load left unfinished.
pub async fn load_seed(seed: &Seed, dev: &SeedTarget<'_>) -> Result<(), ToolError> {
    dev.recover_unfinished(seed).await?;
    let target = ApplyTarget {
        client: dev.client.clone(),
        schemas: SchemaLoader(Ok(Arc::clone(&dev.registry))),
        options: ApplyOptions { mode: ApplyMode::Dev { journal: dev.journal }, ..ApplyOptions::default() },
        progress: &|_| {},
        warn: dev.warn,
    };
    let plan = ApplyPlan::new(seed, &target).await.map_err(String::from)?;
    plan.summary.warnings.iter().for_each(|warning| (dev.warn)(warning));
    plan.execute().await.map_err(String::from)?;
    let changes = &plan.summary.changes;
    changes.iter().for_each(|change| (dev.report)(&printable(&format!("Seed: {change}"))));
    for name in seed.topics.keys().filter(|name| !changes.iter().any(|change| change.name == **name)) {
        (dev.report)(&format!("Topic {name} already exists, and is left unchanged."));
    }
    Ok(())
}

impl SeedTarget<'_> {
    async fn recover_unfinished(&self, seed: &Seed) -> Result<(), String> {
        let journal = ApplyJournal(self.journal);
        let Some(name) = journal.read()? else { return Ok(()) };
        if !name.is_empty() && self.client.topic(&name).await?.is_some() {
            if seed.topics.contains_key(&name) {
                (self.report)(&format!(
                    "Topic {name} was only partially seeded by an earlier run. Deleting it and seeding it again."
                ));
                self.client.delete_topics(std::slice::from_ref(&name)).await?;
                await_topic_listing(&self.client, &name, false).await?;
            } else {
                (self.warn)(&format!("topic {name} was not seeded completely; to seed it again, delete it first"));
            }
        }
        journal.clear()
    }
}
