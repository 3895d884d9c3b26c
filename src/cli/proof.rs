//! `ottla verify --receipt`: an erasure is proved again, on data directories, backups and the tier.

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
use ottla_tools::receipt::{Receipt, order_text};

/// What `verify` was asked to prove.
pub(super) struct ProofRequest<'a> {
    pub receipt: &'a Path,
    pub directories: &'a [PathBuf],
    pub rings: &'a KeyRingArgs,
    pub json: bool,
}

impl ProofRequest<'_> {
    pub(super) fn run(&self, load: LoadConfig<'_>) -> ExitCode {
        let prepared = self.read_receipt().and_then(|receipt| Ok((receipt, load()?)));
        let ((receipt, claim), config) = match prepared {
            Ok(prepared) => prepared,
            Err(why) => return refuse(&why, 2),
        };
        let (done, total) = (AtomicU64::default(), AtomicU64::new(ottla_offline::stored_bytes(self.directories)));
        let mut outcome = None;
        let prove = async |env: &Env| {
            let search =
                || ottla_offline::prove_directories(&claim, self.directories, &self.rings.with(&config), &done);
            let disks = (!self.directories.is_empty()).then(search).transpose()?;
            Ok::<_, String>((disks, ottla_offline::prove_tier(env, &claim, &config, [&done, &total]).await?))
        };
        let in_runtime = async |env: Env| {
            outcome = Some(Box::pin(prove(&env)).await);
            ExitCode::SUCCESS
        };
        let measure = || (done.load(Ordering::Relaxed), total.load(Ordering::Relaxed));
        with_progress("verify", measure, || run_client(in_runtime));
        match outcome {
            Some(Ok((None, None))) => refuse("name data directories, a backup, or settings with ottla.tier.url", 2),
            Some(Ok((disks, tier))) => self.print(&receipt, disks.as_ref(), tier.as_ref()),
            Some(Err(why)) => refuse(&why, 2),
            None => ExitCode::from(2),
        }
    }

    fn read_receipt(&self) -> Result<(Receipt, ErasureClaim), String> {
        let text = read_text(self.receipt).map_err(|why| format!("--receipt {why}"))?;
        let blame = |why: String| format!("--receipt {}: {why}", self.receipt.display());
        let receipt: Receipt = serde_json::from_str(&text).map_err(|why| blame(format!("is no receipt: {why}")))?;
        let claim = ErasureClaim::new(&receipt.cluster_id, &receipt.order).map_err(blame)?;
        Ok((receipt, claim))
    }

    fn print(&self, receipt: &Receipt, disks: Option<&Proof>, tier: Option<&Proof>) -> ExitCode {
        let findings: Vec<_> = disks.into_iter().chain(tier).flat_map(|proof| &proof.findings).collect();
        let (order, is_proved) = (&receipt.order, findings.is_empty());
        if self.json {
            let counts = |it: &Proof| json!({"places": it.places, "opened": it.opened, "closed": it.closed});
            let (disks, tier) = (disks.map(counts), tier.map(counts));
            print_json(&json!({"proved": is_proved, "findings": findings, "directories": disks, "tier": tier}));
            return ExitCode::from(u8::from(!is_proved));
        }
        print_line(format_args!("Order {}: {}.", order.id, order_text(order)));
        let line = |proof: &Proof, place: &str, closed: &str| {
            let (places, opened) = (counted(proof.places, place), grouped(proof.opened));
            format!("{places}; batches opened: {opened}; {closed} whose key is destroyed: {}", grouped(proof.closed))
        };
        let of_disks = disks.map(|proof| line(proof, "log", "batches"));
        print_line(format_args!("Directories: {}", of_disks.as_deref().unwrap_or("not checked, none is named")));
        let of_tier = tier.map(|proof| line(proof, "pack", "runs"));
        print_line(format_args!("Tier: {}", of_tier.as_deref().unwrap_or("not checked, ottla.tier.url is not set")));
        findings.iter().for_each(|finding| print_line(printable(finding)));
        print_line(if is_proved { "proved: nothing that was checked gives an erased record" } else { "NOT PROVED" });
        ExitCode::from(u8::from(!is_proved))
    }
}
