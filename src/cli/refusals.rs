//! `ottla refusals`: shows the requests that the brokers have rejected, the reason for each, and what would allow it.

use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, run_command};
use super::denials::remedy_lines;
use super::output::{print_json, warn_unresponsive};
use super::{print_error, print_line};
use ottla_admin::refusals::RejectedRequest;
use ottla_base::phrases::{counted, format_duration, printable};

const EXAMPLES: &str = "\
Examples:
  ottla refusals
  ottla refusals --principal User:alice --topic orders
  ottla refusals --json";

/// Show rejected requests, the reason for each, and how to fix it.
///
/// Covers missing ACLs, failed authentication and TLS handshakes, oversized or invalid batches, fenced producers, quota
/// violations and more. Entries date back to each broker's startup, and are listed newest first.
///
/// Without the Describe permission on the cluster, you see only your own requests. This command works only with Ottla
/// brokers.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct RefusalsArgs {
    /// Show only requests from this principal, such as User:alice, including its failed authentication attempts.
    #[arg(long, value_name = "TYPE:NAME", value_parser = principal)]
    principal: Option<String>,

    /// Show only requests with this client ID.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,

    /// Show only requests for this topic.
    #[arg(long, conflicts_with = "group")]
    topic: Option<String>,

    /// Show only requests for this group.
    #[arg(long)]
    group: Option<String>,

    /// Print the output as JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

impl RefusalsArgs {
    pub(super) fn run(self) -> ExitCode {
        run_command(async |env| {
            let mut found = self.client.connect(&env).await?.refusals().await?;
            found.refusals.retain(|row| self.matches_filter(row));
            warn_unresponsive(&found.silent);
            if !found.is_everybodys {
                print_error(
                    "ottla: showing only your own requests; listing all requests requires the Describe permission on \
                     the cluster",
                );
            }
            if self.json {
                print_json(&found);
                return Ok(());
            }
            let now_ms = env.wall_ms();
            if found.refusals.is_empty() {
                print_line(format!(
                    "No matching rejected requests in the last {}.",
                    format_duration(now_ms - found.since_ms)
                ));
            }
            for (place, row) in found.refusals.iter().enumerate() {
                let lines = (place > 0).then(String::new).into_iter().chain(lines_of(row, now_ms));
                lines.for_each(|line| print_line(printable(&line)));
            }
            if found.left_out > 0 {
                print_error(&format!(
                    "ottla: {} not shown: brokers keep a limited number of entries and discard the rest",
                    counted(found.left_out, "more rejection")
                ));
            }
            Ok(())
        })
    }

    fn matches_filter(&self, row: &RejectedRequest) -> bool {
        let is_about = |kind: &str, name: &str| row.resource_type == kind && row.resource == name;
        let has_failed_as = |name: &str| row.principal.is_empty() && is_about("USER", name);
        let is_of = |who: &String| *who == row.principal || who.strip_prefix("User:").is_some_and(has_failed_as);
        self.principal.as_ref().is_none_or(is_of)
            && self.client_id.as_ref().is_none_or(|id| *id == row.client_id)
            && self.topic.as_ref().is_none_or(|topic| is_about("TOPIC", topic))
            && self.group.as_ref().is_none_or(|group| is_about("GROUP", group))
    }
}

/// Parses a principal. A name without a type prefix is treated as a user.
pub(super) fn principal(text: &str) -> Result<String, String> {
    match text {
        "" => Err("expected a principal such as User:alice".into()),
        _ if text.contains(':') => Ok(text.into()),
        _ => Ok(format!("User:{text}")),
    }
}

fn lines_of(row: &RejectedRequest, now_ms: i64) -> Vec<String> {
    let RejectedRequest { api, error, .. } = row;
    let count = counted(row.count, "time");
    let ago = format_duration(now_ms - row.last_ms);
    let who = if row.principal.is_empty() { "unauthenticated" } else { &row.principal };
    let id = if row.client_id.is_empty() { String::new() } else { format!(", client ID {}", row.client_id) };
    let mut lines = vec![
        format!("{}.", row.reason),
        format!("  {who}{id}, from {}", row.hosts.join(", ")),
        format!("  {api}: {error}, {count}, last {ago} ago"),
    ];
    lines.extend(row.is_allowed_now.then(|| "  The current ACLs allow this request.".into()));
    lines.extend(remedy_lines(row));
    lines
}
