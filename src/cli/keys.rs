//! `ottla keys`: the most frequent keys of a topic.

use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table};
use super::print_line;
use ottla_base::phrases::grouped;
use ottla_client::facts::{FrequentKey, HotKeys, percent};

/// Of a key's partitions.
const NAMED_MAX: usize = 8;

/// Find hot keys and skewed partitions by sampling a topic's recent records.
///
/// Samples up to 64,000 records from the last 5 minutes. If there are too few, it samples the last hour, and then the
/// whole topic. Requires Read on the topic, joins no consumer group, and also works with Apache Kafka.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla keys orders
  ottla keys orders --json | jq '.keys[] | select(.is_hot)'")]
pub(super) struct KeysArgs {
    /// The topic to sample
    topic: String,

    /// Print the output as one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

impl KeysArgs {
    pub(super) fn run(self) -> ExitCode {
        run_command(async |env| {
            let found = self.client.connect(&env).await?.hot_keys(&self.topic).await?;
            if self.json {
                print_json(&found)
            } else {
                print_keys(&found)
            }
            Ok(())
        })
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
