//! `ottla start --apply`: applies a directory from inside the broker, which therefore needs no credentials.
//!
//! Invariants: nothing is deleted. No failure stops the broker, because a mistake in a shared directory would otherwise
//! stop every node at its next restart.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use super::client::ClientArgs;
use super::read_text;
use super::registry_access::RecordRegistryArgs;
use ottla_base::phrases::printable;
use ottla_broker::principal::Principal;
use ottla_client::{KafkaClient, RetryPolicy};
use ottla_server::Server;
use ottla_tools::seed::{ApplyMode, ApplyOptions, ApplyPlan, ApplyTarget, PlanSummary, Seed};

const CLIENT_ID: &str = "ottla-apply";
/// The retry policy for applying the files. The other brokers, or the schema registry, may still be starting.
const ATTEMPTS: RetryPolicy = RetryPolicy {
    backoff_min: Duration::from_millis(500),
    backoff_max: Duration::from_secs(15),
    timeout: Duration::from_secs(600),
    ..RetryPolicy::DEFAULT
};

/// Applies `directory`, and never returns, so that the broker keeps running. A controller-only node applies nothing.
pub(super) async fn apply_at_startup(server: &Server, directory: Option<&Path>) -> Infallible {
    if let Some(directory) = directory
        && let Some(client) =
            server.client(Principal::of_service(CLIENT_ID), (Ipv4Addr::LOCALHOST, 0).into(), CLIENT_ID)
    {
        let shown = directory.display();
        match apply(&client, directory).await {
            Ok(changes) => tracing::info!(changes, "applied the files in {shown}"),
            Err(why) => tracing::error!("cannot apply the files in {shown}: {}", printable(&why)),
        }
    }
    pending().await
}

/// Applies `directory` with retries, and returns the number of changes.
async fn apply(client: &KafkaClient, directory: &Path) -> Result<usize, String> {
    let seed = Seed::read(directory, read_text)?;
    seed.warnings.iter().for_each(|warning| log_warning(warning));
    let mut backoff = ATTEMPTS.begin(client.env());
    let created = RefCell::default();
    let mut last_failure = String::new();
    loop {
        let failure = match Box::pin(attempt(client, &seed, &created)).await {
            // Retrying does not resolve a conflict.
            Ok(PlanSummary { conflicts, .. }) if !conflicts.is_empty() => return Err(conflicts.join(". ")),
            Ok(summary) => return Ok(summary.changes.len()),
            Err(failure) => failure,
        };
        if failure != last_failure {
            log_warning(&format!("cannot apply the files yet, and will retry: {failure}"));
        }
        if !backoff.wait().await {
            return Err(failure);
        }
        last_failure = failure;
    }
}

/// Makes one attempt to plan and apply the changes. Changes nothing if the plan has a conflict.
async fn attempt(
    client: &KafkaClient,
    seed: &Seed,
    created: &RefCell<BTreeSet<String>>,
) -> Result<PlanSummary, String> {
    // OTTLA_PROFILE may name another registry, or hold the credentials for the built-in one.
    let schemas = RecordRegistryArgs { registry_url: None }.schemas(&ClientArgs::default(), client).await?;
    let options = ApplyOptions { mode: ApplyMode::Startup { created }, ..ApplyOptions::default() };
    let target = ApplyTarget { client: client.clone(), schemas, options, progress: &|_| {}, warn: log_warning };
    let plan = ApplyPlan::new(seed, &target).await?;
    plan.summary.warnings.iter().for_each(|warning| log_warning(warning));
    if plan.summary.conflicts.is_empty() {
        plan.execute().await?;
        for change in &plan.summary.changes {
            tracing::info!("apply: {}", printable(&change.to_string()));
        }
    }
    Ok(plan.summary)
}

fn log_warning(warning: &str) {
    tracing::warn!("apply: {}", printable(warning));
}
