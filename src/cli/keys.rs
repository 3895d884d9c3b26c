//! `ottla keys`: shows the most frequent record keys in a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, run_command, with_schema_stack};
use super::erase::from_hex;
use super::grammar::TopicArg;
use super::output::{print_json, print_table};
use super::print_line;
use super::registry_access::{LOOKUP_TIMEOUT, RecordRegistryArgs};
use ottla_base::phrases::grouped;
use ottla_client::KafkaClient;
use ottla_client::diagnostics::{FrequentKey, HotKeys, percent};
use ottla_schemas::{Framed, JsonStyle};
use ottla_tools::records::KeyOrValue;

/// The maximum number of partitions that are listed for a key.
const NAMED_MAX: usize = 8;

/// Find hot keys and skewed partitions by sampling a topic's recent records.
///
/// Samples up to 64,000 records from the last 5 minutes. If that period has too few records, the sample is extended to
/// the last hour and, if necessary, to the whole topic.
///
/// Requires the Read permission on the topic. The command does not join a consumer group, and also works with Apache
/// Kafka.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla keys orders
  ottla keys orders --json | jq '.keys[] | select(.is_hot)'")]
pub(super) struct KeysArgs {
    #[command(flatten)]
    topic: TopicArg,

    /// Print the output as one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RecordRegistryArgs,

    #[command(flatten)]
    client: ClientArgs,
}

impl KeysArgs {
    pub(super) fn run(self) -> ExitCode {
        with_schema_stack(|| {
            run_command(async |env| {
                let client = self.client.connect(&env).await?;
                let mut found = client.hot_keys(self.topic.name()).await?;
                let decoded = env.timeout(LOOKUP_TIMEOUT, self.decoded(&client, &found.keys)).await.unwrap_or_default();
                if self.json {
                    let mut json = serde_json::to_value(&found).map_err(|why| why.to_string())?;
                    for (at, text) in decoded {
                        json["keys"][at]["decoded"] = text.into();
                    }
                    print_json(&json)
                } else {
                    decoded.into_iter().for_each(|(at, text)| found.keys[at].key = text);
                    print_keys(&found)
                }
                Ok(())
            })
        })
    }

    /// Decodes the keys that have a schema to JSON, indexed by position. The other keys remain hexadecimal.
    async fn decoded(&self, client: &KafkaClient, keys: &[FrequentKey]) -> BTreeMap<usize, String> {
        let binary: Vec<_> = keys
            .iter()
            .enumerate()
            .filter_map(|(at, key)| Some((at, from_hex(key.key.strip_prefix("0x")?)?)))
            .collect();
        let framed: Vec<_> =
            binary.iter().filter_map(|(at, key)| Some((*at, Framed::parse(key, None).ok()?))).collect();
        let mut decoded = BTreeMap::new();
        if !framed.iter().any(|(_, key)| key.is_unambiguous()) {
            return decoded;
        }
        let Ok(schemas) = self.registry.schemas(&self.client, client).await else { return decoded };
        let mut known = BTreeMap::new();
        for id in framed.iter().map(|(_, key)| key.schema).collect::<BTreeSet<_>>() {
            known.insert(id, schemas.named(id, &KeyOrValue::Key.subject(self.topic.name())).await);
        }
        for (at, key) in framed {
            let mut json = String::new();
            if known[&key.schema]
                .as_ref()
                .is_ok_and(|schema| schema.decode(JsonStyle::Readable, &key, &mut json).is_ok())
            {
                decoded.insert(at, json);
            }
        }
        decoded
    }
}

fn print_keys(found: &HotKeys) {
    print_line(format_args!("{found}."));
    if let Some(skew) = found.skew.filter(|skew| found.hottest().is_some() || !skew.is_skewed) {
        print_line(format_args!("{skew}."));
    }
    if !found.keys.is_empty() {
        print_line("");
        print_table(&["SHARE", "SAMPLED", "PARTITIONS", "KEY"], found.keys.iter().map(row));
    }
    if found.keyless_share > 0.0 && !found.keys.is_empty() {
        print_line(format_args!("\n{} of the records have no key.", percent(found.keyless_share)));
    }
    print_line(format_args!("\n{}.", found.basis()));
}

fn row(key: &FrequentKey) -> Vec<String> {
    let named = key.partitions.iter().take(NAMED_MAX).map(ToString::to_string);
    let partitions: Vec<_> = named.chain((key.partitions.len() > NAMED_MAX).then(|| "…".into())).collect();
    vec![percent(key.share), grouped(key.seen), partitions.join(","), key.key.clone()]
}
