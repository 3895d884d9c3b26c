//! Code shared by `ottla erase` and `ottla encryption`: starting a job, waiting for it, and reporting its receipt.
//!
//! Invariants: a job continues whether or not the command waits. The exit code is 0 only if the job has completed
//! everywhere. With `--json`, standard output has exactly one line.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::client::ClientArgs;
use super::output::print_json;
use super::progress::ProgressLine;
use super::streaming::warn;
use super::{print_error, print_line};
use ottla_admin::UnresponsiveNode;
use ottla_admin::jobs::{JobAction, JobDetails};
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_client::KafkaClient;
use ottla_tools::receipt::Receipt;

/// The exit code for a job that has not completed everywhere.
const EXIT_INCOMPLETE: u8 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for an unresponsive broker before trying the next one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a broker may take to learn about a job that another broker has accepted.
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(3);

// Not a doc comment, because clap would use it as the command's help text.
#[derive(Args)]
pub(super) struct JobArgs {
    /// How long to wait for the job, such as 90s or 5m. By default, the command waits until the job has finished on the
    /// live brokers and in tiered storage. With this flag, it also waits for offline brokers to return
    #[arg(long, value_name = "DURATION", value_parser = super::consume::duration_or_zero, global = true)]
    timeout: Option<Duration>,

    /// Write the job's receipt (a report of what was done) to this file as JSON. By default, `ottla erase` writes it to
    /// erasure-TOPIC-JOB.json, and other commands write no file
    #[arg(long, value_name = "FILE", global = true)]
    receipt: Option<PathBuf>,

    /// Print the output as one line of JSON
    #[arg(long, global = true)]
    pub json: bool,

    /// Do not ask for confirmation
    #[arg(long, short = 'y', global = true)]
    pub yes: bool,

    #[command(flatten)]
    pub client: ClientArgs,
}

impl JobArgs {
    /// Connects a client that fails over to other brokers if its bootstrap broker becomes unavailable.
    pub(super) async fn connect(&self, env: &Env) -> Result<KafkaClient, String> {
        Ok(self.client.connect(env).await?.with_request_timeout(REQUEST_TIMEOUT).rotating().await?)
    }

    /// Starts a job, waits for it, and reports its receipt.
    pub(super) async fn run_job(
        &self,
        client: &KafkaClient,
        action: JobAction,
        topic: &str,
        keys: &[Vec<u8>],
    ) -> Result<Receipt, String> {
        self.submit_keys(client, action, topic, keys, keys.len()).await
    }

    /// Starts a job for `keys`, waits for it, and reports its receipt. The user specified `count` keys, each of which
    /// may appear in `keys` in several serialized forms.
    pub(super) async fn submit_keys(
        &self,
        client: &KafkaClient,
        action: JobAction,
        topic: &str,
        keys: &[Vec<u8>],
        count: usize,
    ) -> Result<Receipt, String> {
        let given = client.give_order(action, topic, keys).await.map_err(|error| match error.code() {
            ErrorCode::TopicAuthorizationFailed => format!("missing Delete permission on topic {topic}"),
            ErrorCode::ClusterAuthorizationFailed => "missing Alter permission on the cluster".to_owned(),
            _ => error.into(),
        })?;
        for UnresponsiveNode { node, why } in &given.unconfirmed {
            warn(&format!("node {node} has not confirmed that it received the new job: {why}"));
        }
        let id = given.id;
        print_error(&format!(
            "Job {id} started. If this command is interrupted, resume waiting by passing the job ID: \
             ottla erase --order {id}"
        ));
        self.report(self.wait(client, id).await?.for_keys(count))
    }

    /// Prints a receipt and stores it.
    pub(super) fn report(&self, receipt: Receipt) -> Result<Receipt, String> {
        if self.json {
            print_json(&receipt);
        } else {
            print_line(&receipt);
        }
        let JobDetails { id, keys, .. } = &receipt.order;
        let default = || (*keys > 0).then(|| default_receipt_file(&receipt));
        if let Some(file) = self.receipt.clone().or_else(default) {
            let shown = file.display();
            store(&receipt, &file).map_err(|why| {
                format!(
                    "cannot save the job's receipt to {shown}: {why}. The job is not affected. To retry, \
                     run `ottla erase --order {id} --receipt FILE`"
                )
            })?;
            print_error(&format!("Saved the receipt to {shown}."));
        }
        // Warnings are printed last, and reach the terminal even when standard output is redirected.
        receipt.warnings.iter().for_each(|warning| warn(warning));
        Ok(receipt)
    }

    pub(super) async fn wait(&self, client: &KafkaClient, id: u32) -> Result<Receipt, String> {
        let env = client.env();
        let began = client.env().now();
        let mut line = ProgressLine::new("job", began);
        let mut known = None;
        loop {
            let response = client.orders(Some(id)).await;
            let is_late = self.timeout.is_some_and(|limit| env.now() - began >= limit);
            match response.map(|mut list| list.orders.pop().map(|job| Receipt::new(list.cluster_id, job))) {
                Ok(Some(receipt)) if self.is_finished(&receipt.order) => return Ok(receipt),
                Ok(Some(receipt)) => {
                    let done = receipt.reached.len();
                    let left = receipt.not_reached.len();
                    line.show(env.now(), &format!("{done} of {} steps finished", done + left), Vec::new());
                    known = Some(receipt);
                }
                Ok(None) if known.is_some() || env.now() < began + UNKNOWN_TIMEOUT => {}
                Ok(None) => {
                    return Err(format!("job {id} does not exist, or you are not authorized to describe its topic"));
                }
                Err(error) if known.is_none() => return Err(error.into()),
                Err(error) => line.show(env.now(), "waiting for the cluster", vec![error.into()]),
            }
            if let Some(receipt) = known.take_if(|_| is_late) {
                return Ok(receipt);
            }
            env.sleep(POLL_INTERVAL).await;
        }
    }

    fn is_finished(&self, job: &JobDetails) -> bool {
        let are_away = !job.awaited.is_empty() && job.awaited.iter().all(|(_, is_away)| *is_away);
        job.completed_ms.is_some() || (self.timeout.is_none() && are_away && !job.awaits_tier)
    }
}

/// Returns the command's exit code for this receipt.
pub(super) fn exit_code(receipt: Receipt) -> ExitCode {
    if receipt.is_complete { ExitCode::SUCCESS } else { ExitCode::from(EXIT_INCOMPLETE) }
}

/// Returns the default file name for a receipt. A mirror has the same topic names and job IDs as its source, so the
/// cluster ID is appended if another cluster's receipt already has the usual name.
fn default_receipt_file(receipt: &Receipt) -> PathBuf {
    // The names come from the cluster, so they must not be able to point into another directory.
    let file =
        |suffix: &str| format!("erasure-{}-{}{suffix}.json", receipt.order.topic, receipt.order.id).replace('/', "_");
    let saved = std::fs::read(file("")).ok().and_then(|bytes| serde_json::from_slice::<Receipt>(&bytes).ok());
    match saved.is_some_and(|saved| saved.cluster_id != receipt.cluster_id) {
        true => file(&format!("-{}", receipt.cluster_id)).into(),
        false => file("").into(),
    }
}

/// Writes a receipt to a file that only its owner can read, because its hashes can be used to confirm a guessed key.
fn store(receipt: &Receipt, path: &Path) -> std::io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all((serde_json::to_string_pretty(receipt)? + "\n").as_bytes())
}
