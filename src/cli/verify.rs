//! `ottla verify`: checks data directories offline.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;
use serde_json::json;

use super::offline_keys::{KeyRingArgs, LoadConfig};
use super::progress::with_progress;
use super::proof::ProofRequest;
use super::{print_line, refuse};
use ottla_offline::Report;

/// Check a stopped node's data directories, or a backup, for corruption.
///
/// Checks every byte of the value log (which stores the records), the RocksDB index files, the metadata log and
/// meta.properties. Every index entry, batch and record is validated, as is the order of offsets and leader epochs.
///
/// Nothing is modified. Findings marked as notes are normal after a crash, and are cleaned up at the next startup.
///
/// Exit codes: 0 no damage was found, 1 damage was found, 2 the check could not run, for example because a broker is
/// running.
#[derive(Args)]
pub(super) struct Verify {
    /// All data directories (log.dirs) of one node, or a backup.
    #[arg(required_unless_present = "receipt", value_name = "DATA_DIR")]
    directories: Vec<PathBuf>,

    /// Verify an erasure instead of checking for corruption. FILE is the receipt written by `ottla erase`.
    ///
    /// Searches the directories for the erased records, including deleted data that is still on disk. If --config sets
    /// up tiered storage, every object in the bucket is searched too. The search also covers earlier and later topics
    /// with the same name, if the topic was deleted and recreated.
    ///
    /// Exits with code 1 if an erased record is still readable, or with code 2 if none of the topic's data was found.
    #[arg(long, value_name = "FILE", conflicts_with = "without_keys")]
    receipt: Option<PathBuf>,

    /// When verifying an erasure, do not fail because the bucket has versioning enabled. Old object versions are not
    /// checked, and may still contain erased records.
    #[arg(long, requires = "receipt")]
    ignore_object_versions: bool,

    /// Print one JSON object per finding, followed by an object with the totals.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    rings: KeyRingArgs,

    /// Do not decrypt encrypted data; just verify its checksums.
    #[arg(long, conflicts_with = "rings")]
    without_keys: bool,
}

impl Verify {
    pub(super) fn needs_settings(&self) -> bool {
        self.receipt.is_some() || !self.without_keys && ottla_offline::is_encrypted(&self.directories)
    }

    pub(super) fn run(&self, load: LoadConfig<'_>) -> ExitCode {
        if let Some(receipt) = &self.receipt {
            let Verify { ref directories, ref rings, json, ignore_object_versions, .. } = *self;
            return ProofRequest { receipt, directories, rings, json, ignore_object_versions }.run(load);
        }
        let keys = match (!self.without_keys).then(|| self.rings.keys_of(&self.directories, load)).transpose() {
            Ok(keys) => keys,
            Err(why) => return refuse(&why, 2),
        };
        let read_bytes = AtomicU64::default();
        // Records are read twice.
        let measure = || (read_bytes.load(Ordering::Relaxed) / 2, ottla_offline::stored_bytes(&self.directories));
        match with_progress("verify", measure, || {
            ottla_offline::verify_with_keys(&self.directories, keys.as_ref(), &read_bytes)
        }) {
            Err(why) => refuse(&why, 2),
            Ok(report) => {
                self.print(&report);
                ExitCode::from(u8::from(report.is_damaged()))
            }
        }
    }

    fn print(&self, report: &Report) {
        let counts = report.counts;
        if !self.json {
            for finding in &report.findings {
                print_line(finding);
            }
            let verdict = if report.is_damaged() { "damaged" } else { "sound" };
            let logs = counts.logs;
            let batches = counts.batches;
            let records = counts.records;
            let bytes = counts.bytes;
            print_line(format!("{verdict}: {logs} partitions, {batches} batches, {records} records, {bytes} bytes"));
            return;
        }
        for finding in &report.findings {
            print_line(json!({
                "severity": format!("{:?}", finding.severity).to_lowercase(),
                "file": finding.file,
                "at": finding.at,
                "partition": finding.partition,
                "firstOffset": finding.offsets.map(|(first, _)| first),
                "lastOffset": finding.offsets.map(|(_, last)| last),
                "what": finding.what,
            }));
        }
        print_line(json!({
            "damaged": report.is_damaged(),
            "partitions": counts.logs,
            "batches": counts.batches,
            "records": counts.records,
            "bytes": counts.bytes,
        }));
    }
}
