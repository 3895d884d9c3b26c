//! `ottla encryption`: shows the encryption status of topics, and starts the jobs that change their keys.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{ArgGroup, Args, Subcommand};
use serde::Serialize;
use serde_json::json;

use super::erase::RETIRE_KEYS_WARNING;
use super::grammar::TopicArg;
use super::jobs::{JobArgs, exit_code};
use super::output::{confirm, print_json, print_table, warn_unresponsive};
use super::streaming::run_stream;
use super::{print_error, print_line};
use ottla_admin::BrokerResponses;
use ottla_admin::jobs::{JobAction, NodeEncryptionStatus, TierRootKey, TopicEncryption};
use ottla_base::error::ErrorCode;
use ottla_client::KafkaClient;
use ottla_tools::receipt::root_keys;

const SAME_ROOT: &str = "the root key in use has not changed, so the old key is still needed: do not remove it. On \
    every node, list the new key above the old one in the key source (ottla.encryption.root.key). If the keys \
    come from an environment variable, also restart the nodes and rerun with --restarted";
const DELETED_TOPICS_WARNING: &str =
    "The records of deleted topics that were encrypted will become unreadable in all backups.";

/// Show the status of encryption at rest, and rotate or retire (destroy) keys.
///
/// Keys are changed without downtime. Each change runs as a background job and produces a receipt (a report of what was
/// done). To list the jobs, run `ottla erase --list`.
///
/// Showing the status requires the Describe permission on the cluster, and changing keys requires the Alter permission.
/// Reading a receipt requires the Describe permission on the topic.
#[derive(Args)]
#[command(after_help = "\
Exit codes:
  0  success
  1  the request was rejected, or you declined the confirmation prompt
  2  invalid command line
  3  the key change is not complete yet

Examples:
  (umask 077; ottla encryption new-root-key > root.key)    # for ottla.encryption.root.key=file:root.key
  ottla encryption status
  ottla encryption rotate --topic orders                   # start using a new data key
  ottla encryption retire --topic orders                   # re-encrypt the topic and destroy its old keys
  ottla encryption rotate-root                             # switch to a new root key")]
pub(super) struct EncryptionArgs {
    #[command(subcommand)]
    verb: Option<EncryptionSubcommand>,

    #[command(flatten)]
    shared: JobArgs,
}

#[derive(Subcommand)]
enum EncryptionSubcommand {
    /// Show each broker's root key fingerprint and the encrypted topics (the default)
    Status,
    /// Generate and print a random root key. Does not connect to a cluster
    NewRootKey,
    /// Switch a topic to a new encryption key for new data. Existing data and backups stay readable
    Rotate {
        #[command(flatten)]
        topic: TopicArg,
    },
    /// Re-encrypt a topic with a new key and destroy its old keys. Older backups of the topic become unreadable. The
    /// command asks for confirmation
    #[command(group(ArgGroup::new("whose").args(["name", "topic", "deleted"]).required(true)))]
    Retire {
        /// The topic whose keys to retire
        #[arg(value_name = "TOPIC")]
        name: Option<String>,

        /// The topic, as an alternative to the argument
        #[arg(long, short)]
        topic: Option<String>,

        /// Destroy the encryption keys of all deleted topics. Use instead of --topic
        #[arg(long)]
        deleted: bool,
    },
    /// Re-encrypt all data keys with a new root key. Before you run this command, add the new key above the old one in
    /// every node's key source (ottla.encryption.root.key)
    RotateRoot {
        /// Do not fail if the nodes report the same root key before and after this command. Use this flag if you
        /// already restarted them with the new key
        #[arg(long)]
        restarted: bool,
    },
}

impl EncryptionArgs {
    pub(super) fn run(self) -> ExitCode {
        run_stream(async |env| {
            let (action, topic, price) = match &self.verb {
                None | Some(EncryptionSubcommand::Status) => {
                    return self.status(&self.shared.connect(&env).await?).await;
                }
                Some(EncryptionSubcommand::NewRootKey) => {
                    print_line(ottla_encryption::new_root_key());
                    return Ok(ExitCode::SUCCESS);
                }
                Some(EncryptionSubcommand::Rotate { topic }) => (JobAction::Rotate, topic.name(), None),
                Some(EncryptionSubcommand::RotateRoot { restarted }) => {
                    return self.rotate_root(&self.shared.connect(&env).await?, *restarted).await;
                }
                Some(
                    EncryptionSubcommand::Retire { topic: Some(topic), .. }
                    | EncryptionSubcommand::Retire { name: Some(topic), .. },
                ) => (JobAction::Retire, topic.as_str(), Some(RETIRE_KEYS_WARNING)),
                Some(EncryptionSubcommand::Retire { .. }) => {
                    (JobAction::RetireDeleted, "", Some(DELETED_TOPICS_WARNING))
                }
            };
            let client = self.shared.connect(&env).await?;
            let found = if topic.is_empty() { None } else { Some(client.metadata(Some(&[topic])).await?) };
            let denied = ErrorCode::TopicAuthorizationFailed.code();
            if found.is_some_and(|found| found.topics.iter().any(|it| it.error_code == denied)) {
                return Err(format!("missing Describe permission on topic {topic}; nothing was changed"));
            }
            if let Some(price) = price {
                print_error(price);
                let whose = if topic.is_empty() { "deleted topics" } else { topic };
                let cluster = self.shared.client.cluster_name();
                confirm(&format!("Retire the encryption keys of {whose} in {cluster}?"), self.shared.yes)?;
            }
            self.shared.run_job(&client, action, topic, &[]).await.map(exit_code)
        })
    }

    /// Rotates the root key. A node whose key source was not changed also reports the job as done, but with the old
    /// key.
    async fn rotate_root(&self, client: &KafkaClient, is_restarted: bool) -> Result<ExitCode, String> {
        let before = client.keys().await?.answers;
        let receipt = self.shared.run_job(client, JobAction::RotateRoot, "", &[]).await?;
        let roots = root_keys(&receipt.order);
        let is_same = before.iter().all(|(_, keys)| roots.contains(keys.root.as_str()));
        if receipt.is_complete && is_same && !is_restarted {
            return Err(SAME_ROOT.into());
        }
        Ok(exit_code(receipt))
    }

    async fn status(&self, client: &KafkaClient) -> Result<ExitCode, String> {
        let BrokerResponses { answers: responses, silent } = client.keys().await?;
        warn_unresponsive(&silent);
        let mut topics = joined(responses.iter().map(|(_, keys)| keys));
        // A broker that stores a topic in plaintext does not report it.
        let described = client.describe_topics(None, false).await?;
        let described: BTreeMap<_, _> = described.iter().map(|topic| (&topic.name, &topic.partitions)).collect();
        for topic in &mut topics {
            let replicas = described.get(&topic.name).copied().into_iter().flatten().flat_map(|it| &it.replicas);
            let expected = replicas.filter(|id| responses.iter().any(|(node, _)| *node == id.0)).count();
            topic.logs_pending += expected.saturating_sub(topic.logs);
            topic.logs = topic.logs.max(expected);
        }
        let needed = required_root_keys(&responses);
        let verdict = needed.iter().find(|it| !it.missing_on.is_empty()).map_or(Ok(ExitCode::SUCCESS), |it| {
            Err(format!(
                "some nodes lack root key {}, which is needed to read tiered storage. On those nodes, list that key \
                 below the current key in the key source (ottla.encryption.root.key)",
                it.tier.fingerprint
            ))
        });
        if self.shared.json {
            let nodes: Vec<_> = responses.iter().map(|(node, keys)| json!({"node": node, "root": keys.root})).collect();
            print_json(&json!({"nodes": nodes, "topics": topics, "needed_root_keys": needed}));
            return verdict;
        }
        let root =
            |keys: &NodeEncryptionStatus| if keys.root.is_empty() { "none".to_owned() } else { keys.root.clone() };
        print_table(&["NODE", "ROOT KEY"], responses.iter().map(|(node, keys)| vec![node.to_string(), root(keys)]));
        print_line("");
        if !needed.is_empty() {
            print_table(
                &["REQUIRED ROOT KEY", "NODES", "DATA KEYS IN BUCKET", "RESTORE POINTS", "MISSING ON"],
                needed.iter().map(RequiredRootKey::row),
            );
            print_line("");
        }
        let row = |topic: &TopicEncryption| {
            let done = format!("{} of {}", topic.logs.saturating_sub(topic.logs_pending), topic.logs);
            vec![topic.name.clone(), topic.generation.to_string(), done]
        };
        match topics.is_empty() {
            true => print_line(
                "No encrypted topics found among those that you are authorized to describe. Encryption requires \
                 ottla.encryption.root.key and ottla.encrypt=true.",
            ),
            false => print_table(&["TOPIC", "KEY GENERATION", "FULLY ENCRYPTED REPLICAS"], topics.iter().map(row)),
        }
        verdict
    }
}

/// A root key that is needed to decrypt nodes' key rings or objects in the bucket.
#[derive(Default, Serialize)]
struct RequiredRootKey {
    #[serde(flatten)]
    tier: TierRootKey,
    /// The nodes whose key ring it wraps.
    nodes: Vec<i32>,
    /// The nodes that have not loaded it, although the bucket needs it.
    missing_on: Vec<i32>,
}

impl RequiredRootKey {
    fn row(&self) -> Vec<String> {
        let ids = |ids: &[i32]| {
            if ids.is_empty() { "-".into() } else { Vec::from_iter(ids.iter().map(i32::to_string)).join(",") }
        };
        let TierRootKey { fingerprint, data_keys, restore_points } = &self.tier;
        vec![
            fingerprint.clone(),
            ids(&self.nodes),
            data_keys.to_string(),
            restore_points.to_string(),
            ids(&self.missing_on),
        ]
    }
}

fn required_root_keys(responses: &[(i32, NodeEncryptionStatus)]) -> Vec<RequiredRootKey> {
    let mut needed: BTreeMap<&str, RequiredRootKey> = BTreeMap::new();
    for (node, keys) in responses {
        if !keys.root.is_empty() {
            let key = needed.entry(&keys.root).or_default();
            key.tier.fingerprint.clone_from(&keys.root);
            key.nodes.push(*node);
        }
        for tier in keys.tier_roots.iter().flatten() {
            // An older release does not report which root keys it has loaded.
            let lacks = |keys: &NodeEncryptionStatus| {
                !keys.loaded_roots.is_empty() && !keys.loaded_roots.contains(&tier.fingerprint)
            };
            let key = needed.entry(&tier.fingerprint).or_default();
            key.tier = tier.clone();
            key.missing_on = responses.iter().filter(|(_, keys)| lacks(keys)).map(|(node, _)| *node).collect();
        }
    }
    needed.into_values().collect()
}

/// Merges the nodes' reports into one entry per topic, summing the log counts.
fn joined<'a>(nodes: impl Iterator<Item = &'a NodeEncryptionStatus>) -> Vec<TopicEncryption> {
    let mut topics: BTreeMap<&str, TopicEncryption> = BTreeMap::new();
    for topic in nodes.flat_map(|node| &node.topics) {
        let sum = topics.entry(&topic.name).or_insert(TopicEncryption { logs: 0, logs_pending: 0, ..topic.clone() });
        sum.generation = sum.generation.max(topic.generation);
        sum.logs += topic.logs;
        sum.logs_pending += topic.logs_pending;
    }
    topics.into_values().collect()
}
