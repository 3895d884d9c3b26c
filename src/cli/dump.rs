//! `ottla dump`: inspects data directories offline.

use std::io::Write;
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::offline_keys::{KeyRingArgs, LoadConfig};
use super::refuse;
use ottla_offline::DumpRequest;

/// Print the partitions, batches and records in a stopped node's data directories.
///
/// Records in __consumer_offsets and __transaction_state are decoded. The directories are not modified.
///
/// Exit codes: 0 success, 2 the data could not be read.
#[derive(Args)]
pub(super) struct DumpArgs {
    /// All data directories (log.dirs) of one node, or a backup.
    #[arg(required = true, value_name = "DATA_DIR")]
    directories: Vec<PathBuf>,

    /// Print only the topic with this name or ID. A node without the controller role knows only IDs.
    #[arg(long)]
    topic: Option<String>,

    /// Print only this partition.
    #[arg(long)]
    partition: Option<i32>,

    /// Print only this offset range. FROM is inclusive, TO is exclusive, and either can be omitted.
    #[arg(long, value_name = "FROM..TO", value_parser = parse_offsets)]
    offsets: Option<Range<i64>>,

    /// Print every record, not only batches.
    #[arg(long)]
    records: bool,

    /// Print the cluster metadata log instead of topic data: the quorum votes, the snapshot, and the log entries with
    /// their records. Passwords, authentication settings, SCRAM credentials and the values of unknown settings are
    /// hidden.
    #[arg(long)]
    metadata: bool,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    rings: KeyRingArgs,
}

fn parse_offsets(text: &str) -> Result<Range<i64>, String> {
    let (from, to) = text.split_once("..").ok_or("expected FROM..TO")?;
    let number = |text: &str, otherwise| match text {
        "" => Ok(otherwise),
        text => text.parse::<i64>().map_err(|e| format!("{text}: {e}")),
    };
    Ok(number(from, 0)?..number(to, i64::MAX)?)
}

impl DumpArgs {
    pub(super) fn needs_settings(&self) -> bool {
        ottla_offline::is_encrypted(&self.directories)
    }

    pub(super) fn run(&self, load: LoadConfig<'_>) -> ExitCode {
        let request = DumpRequest {
            directories: self.directories.clone(),
            topic: self.topic.clone(),
            partition: self.partition,
            offsets: self.offsets.clone().unwrap_or(0..i64::MAX),
            records: self.records,
            metadata: self.metadata,
            json: self.json,
        };
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        // A reader such as `| head` closes the pipe once it has read enough. That is a normal end of output, not a
        // failure.
        let dumped = self.rings.keys_of(&self.directories, load).and_then(|keys| {
            ottla_offline::dump_with_keys(&request, &keys, &mut |line| writeln!(out, "{line}").is_ok())
        });
        let _ = out.flush();
        match dumped {
            Ok(()) => ExitCode::SUCCESS,
            Err(why) => refuse(&why, 2),
        }
    }
}
