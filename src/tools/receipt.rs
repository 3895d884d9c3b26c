//! The receipt of an erasure or key management job: what was completed, what was not, and what no broker can remove.
//!
//! Invariants: the receipt claims only what a node or tiered storage has reported. It contains hashes of record keys,
//! never the keys themselves. Pure.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use ottla_admin::jobs::{JobAction, JobDetails, JobWork};
use ottla_base::phrases::{counted, grouped, printable};
use ottla_base::timestamps::timestamp_text;

const COPIES: &str = "data that consumers have already read, and copies in other topics or clusters (dead-letter \
                      topics, changelogs, mirrors)";
const MEMORY: &str = "the memory, swap and core dumps of running brokers";
const OTHER_KEYS: &str = "records that hold the same data under a different record key, and records produced after the \
     job started, even if they have one of the erased keys";
const READABLE_BACKUPS: &str =
    "older backups, disk snapshots, older object versions and freed disk blocks may still contain the erased records";
const OLD_KEYRINGS: &str = "copies of the key rings (the nodes' encryption key files) and tiered storage keys made \
     before this job can still decrypt backups. To make these copies unusable, rotate the root key and destroy the \
     previous root key";
const PLAIN_BACKUPS: &str = "backups, snapshots and freed disk blocks from before the topic was encrypted";
/// The number is `DELETED_MAX` in `ottla_image::topics`.
const FORGOTTEN_TOPICS: &str = "the encryption keys of a deleted topic, if 10,000 other topics have been deleted \
     since. To destroy those, run `ottla encryption retire --deleted`";
const STRAY_TOPICS: &str = "the encryption keys of a deleted topic on a node that still has stray logs of it, if \
     10,000 other topics have been deleted since";
const OLD_ROOT: &str = "the old root key is still configured on the nodes. Before you remove it, check that every \
     controller-only node is listed above as completed, and that you no longer need any backup that uses the old key";
const OTHER_ROOTS: &str = "not all nodes use the new root key, so do not remove the old key yet. On every node, list \
     the new key first in the key source (ottla.encryption.root.key). Restart any node that reads its keys from an \
     environment variable. Then repeat the rotation";
const OLD_TIER: &str = "the brokers cannot reach the tiered storage bucket because ottla.tier.url is no longer set. \
     You must delete the cluster's prefix (all of its objects) from the bucket yourself";
const CHECK_KEYS: &str =
    "Keys must match byte for byte: check the topic name and the spelling and encoding of the keys";

/// A receipt, in the form in which it is saved to a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Receipt {
    pub cluster_id: String,
    /// True if `not_reached` is empty.
    pub is_complete: bool,
    pub reached: Vec<String>,
    pub not_reached: Vec<String>,
    /// Data and keys that no job can remove.
    pub out_of_reach: Vec<String>,
    /// Signs that an erasure did not have the intended effect, such as keys that matched no record.
    #[serde(default)]
    pub warnings: Vec<String>,
    pub order: JobDetails,
}

impl Receipt {
    pub fn new(cluster_id: String, job: JobDetails) -> Receipt {
        let of_nodes = job.nodes.iter().map(|(node, work)| done(&job, &format!("node {node}"), work, "log"));
        let reached = of_nodes
            .chain(
                job.tier.iter().filter(|work| !work.is_given_up).map(|work| done(&job, "tiered storage", work, "pack")),
            )
            .collect();
        let awaited = job.awaited.iter().map(|(node, is_away)| match is_away {
            true => format!("node {node} is unavailable: it will run the job when it returns"),
            false => format!("node {node} has not finished"),
        });
        let departed = |node| {
            format!(
                "node {node} left the cluster before it ran this job, so it may still hold the old data or keys: wipe \
                 its disks"
            )
        };
        let mut not_reached: Vec<String> = awaited.chain(job.departed.iter().map(departed)).collect();
        not_reached.extend(job.awaits_tier.then(|| "the job's work in tiered storage has not finished".to_owned()));
        if job.action == JobAction::RotateRoot && root_keys(&job).len() > 1 {
            not_reached.push(OTHER_ROOTS.to_owned());
        }
        let is_given_up = job.action != JobAction::Rotate && job.tier.as_ref().is_some_and(|it| it.is_given_up);
        not_reached.extend(is_given_up.then(|| OLD_TIER.to_owned()));
        if not_reached.is_empty() && job.completed_ms.is_none() {
            not_reached.push("the controller has not marked the job as complete".to_owned());
        }
        let out_of_reach: &[&str] = match job.action {
            JobAction::Erase => &[READABLE_BACKUPS, COPIES, OTHER_KEYS, MEMORY],
            JobAction::EraseAndRetire => &[OLD_KEYRINGS, PLAIN_BACKUPS, FORGOTTEN_TOPICS, COPIES, OTHER_KEYS, MEMORY],
            JobAction::Retire => &[OLD_KEYRINGS, PLAIN_BACKUPS, FORGOTTEN_TOPICS],
            JobAction::RetireDeleted => &[OLD_KEYRINGS, PLAIN_BACKUPS, STRAY_TOPICS],
            JobAction::RotateRoot => &[OLD_ROOT],
            JobAction::Rotate => &[],
        };
        let out_of_reach = out_of_reach.iter().map(ToString::to_string).collect();
        let is_complete = not_reached.is_empty();
        let warnings = unmatched_keys(&job, job.keys).filter(|_| is_complete).into_iter().collect();
        Receipt { cluster_id, is_complete, reached, not_reached, out_of_reach, warnings, order: job }
    }

    /// Adjusts the receipt for a job whose keys are the serialized forms of `count` logical keys. Only one form of each
    /// is expected to match.
    pub fn for_keys(self, count: usize) -> Receipt {
        Receipt {
            warnings: unmatched_keys(&self.order, count).filter(|_| self.is_complete).into_iter().collect(),
            ..self
        }
    }
}

/// The fingerprints of the root keys that the nodes and the tier have reported.
pub fn root_keys(job: &JobDetails) -> BTreeSet<&str> {
    let work = job.nodes.iter().map(|(_, work)| work).chain(&job.tier);
    work.map(|work| work.root.as_str()).filter(|root| !root.is_empty()).collect()
}

/// Describes a job, such as `erase 2 keys from topic orders`.
pub fn job_text(job: &JobDetails) -> String {
    let topic = printable(&job.topic);
    let keys = counted(job.keys, "key");
    match job.action {
        JobAction::Erase => format!("erase {keys} from topic {topic}"),
        JobAction::EraseAndRetire => {
            format!("erase {keys} from topic {topic}, and destroy the topic's old encryption keys")
        }
        JobAction::Rotate => format!("rotate the encryption key of topic {topic}"),
        JobAction::Retire => format!("destroy the old encryption keys of topic {topic}"),
        JobAction::RotateRoot => "rotate the root key".to_owned(),
        JobAction::RetireDeleted => "destroy the encryption keys of deleted topics".to_owned(),
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Receipt { cluster_id, order: job, .. } = self;
        writeln!(f, "Job {} in cluster {}: {}.", job.id, printable(cluster_id), job_text(job))?;
        write!(f, "Started at {}; ", timestamp_text(job.given_ms))?;
        match job.completed_ms.filter(|_| self.is_complete) {
            Some(at_ms) => write!(f, "completed at {}.", timestamp_text(at_ms))?,
            None => write!(f, "NOT COMPLETE.")?,
        }
        self.warnings.iter().try_for_each(|line| write!(f, "\n\nWARNING: {}.\n", printable(line)))?;
        let parts = [
            ("Completed", &self.reached),
            ("Not completed", &self.not_reached),
            ("Data and keys that this job cannot remove", &self.out_of_reach),
        ];
        for (heading, lines) in parts.into_iter().filter(|(_, lines)| !lines.is_empty()) {
            write!(f, "\n{heading}:")?;
            lines.iter().try_for_each(|line| write!(f, "\n  {}", printable(line)))?;
        }
        Ok(())
    }
}

/// Warns about keys that matched no record. Reports count records, not keys, but every matching key has at least one
/// record in some report, which gives a lower bound.
fn unmatched_keys(job: &JobDetails, keys: usize) -> Option<String> {
    let work = job.nodes.iter().map(|(_, work)| work).chain(&job.tier);
    let removed = work.fold(0, |sum: u64, work| sum.saturating_add(work.records_removed));
    let unmatched = (keys as u64).checked_sub(removed).filter(|count| *count > 0)?;
    Some(match removed {
        0 => format!("no key matched, so no record was removed. {CHECK_KEYS}"),
        _ => {
            format!(
                "at least {} of {} matched no record in the topic. {CHECK_KEYS}",
                grouped(unmatched),
                counted(keys, "key")
            )
        }
    })
}

fn done(job: &JobDetails, who: &str, work: &JobWork, place: &str) -> String {
    let records = counted(work.records_removed, "record");
    let places = counted(work.places, place);
    let destroyed = format!("{} destroyed", counted(work.keys_destroyed.len(), "encryption key"));
    let what = match job.action {
        JobAction::Erase => format!("{records} removed, {places} processed"),
        JobAction::EraseAndRetire => format!("{records} removed, {places} processed, {destroyed}"),
        JobAction::Retire => format!("{places} processed, {destroyed}"),
        JobAction::RetireDeleted => destroyed,
        JobAction::Rotate => "new data is encrypted with the new key".to_owned(),
        JobAction::RotateRoot => format!("the encryption keys are now protected by root key {}", work.root),
    };
    format!("{who}, at {}: {what}", timestamp_text(work.at_ms))
}
