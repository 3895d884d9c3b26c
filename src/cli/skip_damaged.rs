//! `ottla skip-damaged`: discards a partition's damaged records if no replica can read them.

use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, run_command};
use super::grammar::TopicArg;
use super::output::print_json;
use super::print_line;
use ottla_admin::damage::SkipDamaged;
use ottla_base::ids::PartitionIndex;
use ottla_client::{ClientError, Destination};

/// Discard a partition's damaged records so that consumers can read past them.
///
/// Brokers automatically repair damaged records from another replica. If no replica has an intact copy, consumers stop
/// at the damage, and `ottla status` reports the partition and offsets.
///
/// This command first retries the repair. If the repair fails, the damaged records are permanently discarded, which
/// leaves a gap in the offsets. All other records keep their offsets.
///
/// Requires the Alter permission on the cluster and the Delete permission on the topic.
#[derive(Args)]
#[command(after_help = "\
Exit codes:
  0  the leader has no damaged records left
  1  the request failed or was rejected
  2  invalid command line

Examples:
  ottla skip-damaged --topic orders --partition 3
  ottla skip-damaged --topic orders --partition 3 --force")]
pub(super) struct SkipDamagedArgs {
    #[command(flatten)]
    topic: TopicArg,

    /// The partition
    #[arg(long, short, value_parser = clap::value_parser!(PartitionIndex).range(0..))]
    partition: PartitionIndex,

    /// Discard the damaged records even if an offline replica might have an intact copy to repair them from
    #[arg(long)]
    force: bool,

    /// Print the first and last offset of each skipped range as one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

impl SkipDamagedArgs {
    pub(super) fn run(self) -> ExitCode {
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            let topic = self.topic.name();
            let partition = self.partition;
            let request = SkipDamaged { topic: topic.to_owned(), partition, is_forced: self.force };
            let skipped = client.ask(Destination::Leader(topic, partition), &request).await.map_err(|error| {
                let reason = match error {
                    ClientError::Refused { refusal, .. } if !refusal.message.is_empty() => {
                        format!("{} ({})", refusal.message, refusal.code.name())
                    }
                    error => String::from(error),
                };
                format!("cannot skip the damaged records of {topic}-{partition}: {reason}")
            })?;
            match &skipped[..] {
                _ if self.json => print_json(&skipped),
                [] => print_line(format_args!(
                    "The leader of {topic}-{partition} has found no damaged records. Nothing was skipped. If \
                     `ottla status` still reports damage, the leader has just restarted: run the command again."
                )),
                ranges => ranges.iter().for_each(|(first, last)| {
                    print_line(format_args!(
                        "Skipped offsets {first} to {last} of {topic}-{partition}. Their records are lost."
                    ));
                }),
            }
            Ok(())
        })
    }
}
