//! `ottla verify --receipt`: independently verifies an erasure in data directories, backups and tiered storage.
//!
//! Invariant: the result is "proved", with exit code 0, only if at least one batch of the topic was examined and no
//! copy is known to be unchecked.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::json;

use super::client::run_client;
use super::offline_keys::{KeyRingArgs, LoadConfig};
use super::output::print_json;
use super::progress::with_progress;
use super::{print_line, read_text, refuse};
use ottla_base::env::Env;
use ottla_base::phrases::{counted, grouped, printable};
use ottla_offline::{ErasureClaim, Proof};
use ottla_tools::receipt::{Receipt, job_text};

const NOTHING_FOUND: &str = "no data was found for the topic, so nothing was checked. Specify the data directories or \
    backup of a broker that hosts the topic";
const OLD_VERSIONS: &str = "the bucket keeps old versions of objects, which this command cannot check. Those versions \
    may still contain the erased records and their encryption keys. Delete the old versions, then rerun with \
    --ignore-object-versions";
const UNKNOWN_VERSIONS: &str = "Old versions of objects may still contain the erased records. On S3, grant \
    s3:GetBucketVersioning. Otherwise, check that the bucket keeps no old versions, then rerun with \
    --ignore-object-versions";

/// The erasure that `verify` must prove, and the options for the search.
pub(super) struct ProofRequest<'a> {
    pub receipt: &'a Path,
    pub directories: &'a [PathBuf],
    pub rings: &'a KeyRingArgs,
    pub json: bool,
    pub ignore_object_versions: bool,
}

/// The results of searching the disks and tiered storage.
struct ErasureSearchResults {
    disks: Option<Proof>,
    tier: Option<Proof>,
    /// Why old versions of objects may exist in the bucket.
    old_versions: Option<String>,
}

impl ProofRequest<'_> {
    pub(super) fn run(&self, load: LoadConfig<'_>) -> ExitCode {
        let prepared = self.read_receipt().and_then(|receipt| Ok((receipt, load()?)));
        let ((receipt, claim), config) = match prepared {
            Ok(prepared) => prepared,
            Err(why) => return refuse(&why, 2),
        };
        let done = AtomicU64::default();
        let total = AtomicU64::new(ottla_offline::stored_bytes(self.directories));
        let mut outcome = None;
        let prove = async |env: &Env| {
            let search =
                || ottla_offline::verify_directories(&claim, self.directories, &self.rings.with(&config), &done);
            let disks = (!self.directories.is_empty()).then(search).transpose()?;
            let tier = ottla_offline::prove_tier(env, &claim, &config, [&done, &total]).await?;
            let old_versions = match ottla_offline::tier_keeps_versions(env, &claim, &config).await {
                Ok(keeps_versions) => keeps_versions.then(|| OLD_VERSIONS.to_owned()),
                Err(why) => Some(format!("{}. {UNKNOWN_VERSIONS}", printable(&why.0))),
            };
            Ok::<_, String>(ErasureSearchResults { disks, tier, old_versions })
        };
        let in_runtime = async |env: Env| {
            outcome = Some(Box::pin(prove(&env)).await);
            ExitCode::SUCCESS
        };
        let measure = || (done.load(Ordering::Relaxed), total.load(Ordering::Relaxed));
        with_progress("verify", measure, || run_client(in_runtime));
        match outcome {
            Some(Ok(ErasureSearchResults { disks: None, tier: None, .. })) => refuse(
                "nothing to search: specify data directories, a backup, or a bucket (ottla.tier.url in --config)",
                2,
            ),
            Some(Ok(searched)) => self.print(&receipt, &searched),
            Some(Err(why)) => refuse(&why, 2),
            None => ExitCode::from(2),
        }
    }

    fn read_receipt(&self) -> Result<(Receipt, ErasureClaim), String> {
        let text = read_text(self.receipt).map_err(|why| format!("--receipt {why}"))?;
        let blame = |why: String| format!("--receipt {}: {why}", self.receipt.display());
        let receipt: Receipt =
            serde_json::from_str(&text).map_err(|why| blame(format!("not a valid receipt: {why}")))?;
        let claim = ErasureClaim::new(&receipt.cluster_id, &receipt.order).map_err(blame)?;
        Ok((receipt, claim))
    }

    fn print(&self, receipt: &Receipt, searched: &ErasureSearchResults) -> ExitCode {
        let disks = searched.disks.as_ref();
        let tier = searched.tier.as_ref();
        let proofs = || disks.into_iter().chain(tier);
        let findings: Vec<_> = proofs().flat_map(|proof| &proof.findings).collect();
        let mut unchecked = Vec::new();
        unchecked.extend((findings.is_empty() && proofs().all(is_empty)).then_some(NOTHING_FOUND));
        unchecked.extend(searched.old_versions.as_deref().filter(|_| !self.ignore_object_versions));
        let is_proved = findings.is_empty() && unchecked.is_empty();
        let code = ExitCode::from(if findings.is_empty() { 2 * u8::from(!is_proved) } else { 1 });
        if self.json {
            let counts = |it: &Proof| json!({"places": it.places, "opened": it.opened, "closed": it.closed});
            print_json(&json!({
                "proved": is_proved,
                "findings": findings,
                "unchecked": unchecked,
                "directories": disks.map(counts),
                "tier": tier.map(counts),
            }));
            return code;
        }
        print_line(format_args!("Job {}: {}.", receipt.order.id, job_text(&receipt.order)));
        let of_disks = disks.map(|proof| summary(proof, "log", "batches"));
        print_line(format_args!(
            "Directories: {}",
            of_disks.as_deref().unwrap_or("not checked, because none were specified")
        ));
        let of_tier = tier.map(|proof| summary(proof, "object", "batch ranges"));
        print_line(format_args!(
            "Tier: {}",
            of_tier.as_deref().unwrap_or("not checked, because ottla.tier.url is not set")
        ));
        if searched.old_versions.is_some() && self.ignore_object_versions {
            print_line("Old versions of objects: not checked in the bucket (--ignore-object-versions is set)");
        }
        findings.iter().for_each(|finding| print_line(printable(finding)));
        unchecked.iter().for_each(print_line);
        print_line(match is_proved {
            false => "NOT PROVED",
            true if proofs().all(|it| it.opened == 0) => {
                "proved: the topic's encryption keys were destroyed, so its batches cannot be read"
            }
            true => "proved: nothing that the job erased remains in the checked data",
        });
        code
    }
}

/// Returns true if the search found no batch of the topic.
fn is_empty(proof: &Proof) -> bool {
    proof.opened == 0 && proof.closed == 0
}

fn summary(proof: &Proof, place: &str, closed: &str) -> String {
    let places = counted(proof.places, place);
    let opened = grouped(proof.opened);
    if is_empty(proof) {
        return format!("searched {places} and found no data for the topic");
    }
    format!(
        "searched {places}; batches read: {opened}; {closed} whose encryption key was destroyed: {}",
        grouped(proof.closed)
    )
}
