//! `ottla migrate`: checks a source cluster before a migration, and compares the two clusters afterwards.
//!
//! Invariant: each side has its own client properties, and `OTTLA_PROFILE` applies only if it also selects the target,
//! so that no credentials are sent to the wrong cluster.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::client::{connect_to, run_client};
use super::output::print_json;
use super::progress::ProgressLine;
use super::streaming::warn;
use super::{print_line, profiles, refuse};
use ottla_base::env::Env;
use ottla_base::phrases::{counted, grouped, printable};
use ottla_client::KafkaClient;
use ottla_client::migration::MigrationScope;
use ottla_security::aws_iam::IamMechanism;
use ottla_tools::balancing::parse_rate;
use ottla_tools::migrate::compare::{self, ComparisonPlan, ComparisonProgress, MigrationStage};
use ottla_tools::migrate::{MigrationTopicFilter, WholeNamePattern, check};

/// Check a Kafka cluster before a migration, and compare two clusters afterwards.
///
/// Both subcommands are read-only, and work with Ottla and with Kafka 2.8 or later. Specify a cluster as a
/// comma-separated list of HOST:PORT addresses, a profile name, or the path of a client properties file that sets
/// bootstrap.servers.
///
/// If the source cluster's properties file contains filters for `ottla cluster-mirrors` (topics.*, groups.* or acls.*),
/// both subcommands apply those filters too.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla migrate check kafka-1:9092
  ottla migrate check ./kafka.properties --target localhost:9092 --rate 100MB
  ottla migrate compare kafka-1:9093 localhost:9092 --source-config kafka.properties
  ottla migrate compare old new --topics 'orders,payments-.*' --after-stop")]
pub(super) struct MigrateArgs {
    #[command(subcommand)]
    action: MigrateAction,

    /// Include only topics whose whole name matches one of these patterns [default: all]
    #[arg(long, global = true, value_name = "REGEX,...", value_delimiter = ',')]
    topics: Vec<WholeNamePattern>,

    /// Exclude topics whose whole name matches one of these patterns
    #[arg(long, global = true, value_name = "REGEX,...", value_delimiter = ',', default_value = "__.*")]
    exclude: Vec<WholeNamePattern>,

    /// A client properties file (security.protocol, sasl.*, ssl.*) for the source cluster, if the source is given as
    /// HOST:PORT
    #[arg(long, global = true, value_name = "FILE")]
    source_config: Option<PathBuf>,

    /// A client properties file for the target cluster, if the target is given as HOST:PORT
    #[arg(long, global = true, value_name = "FILE", visible_alias = "command-config")]
    target_config: Option<PathBuf>,

    /// Print the full report as one line of JSON
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum MigrateAction {
    /// Report what can and cannot be migrated, how to fix each problem, and the estimated copy time.
    ///
    /// Checks topic and broker settings, users, tokens, plugins, old message formats, hanging transactions, share
    /// groups, and the principal's permissions. Use the same credentials as the mirror. The check reads the first batch
    /// of every partition, and measures throughput by reading up to 256 MiB for 3 seconds.
    ///
    /// Exit codes: 0 nothing blocks the migration, 1 something blocks it, 2 a cluster could not be queried.
    Check {
        /// The source cluster
        source: String,

        /// The target cluster, which is checked for missing users and conflicting topics
        #[arg(long, short = 'B', value_name = "CLUSTER", visible_alias = "bootstrap-server")]
        target: Option<String>,

        /// The profile of the target cluster
        #[arg(long, value_name = "NAME")]
        profile: Option<String>,

        /// Estimate the copy time from this rate instead of measuring throughput. The rate is in bytes per second, such
        /// as 100MB
        #[arg(long, value_parser = parse_rate)]
        rate: Option<u64>,
    },
    /// Verify that two clusters have the same records at the same offsets, and the same consumer group offsets.
    ///
    /// Reads both clusters up to their high watermarks, and compares keys, values, headers, timestamps and transaction
    /// markers. Reports the first differences and what was not compared: records that the source has deleted, and
    /// records that compaction has removed on one side.
    ///
    /// Exit codes: 0 the clusters match, 1 they differ or some data could not be read, 2 a cluster could not be
    /// queried.
    Compare(CompareArgs),
}

#[derive(Args)]
struct CompareArgs {
    /// The source cluster
    source: String,

    /// The target cluster [default: the profile's cluster]
    target: Option<String>,

    /// The target cluster, as an alternative to the TARGET argument
    #[arg(long, short = 'B', value_name = "CLUSTER", conflicts_with = "target")]
    bootstrap_server: Option<String>,

    /// The profile of the target cluster [default: $OTTLA_PROFILE, if no target is specified]
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,

    /// Compare only groups whose whole name matches one of these patterns [default: all]
    #[arg(long, value_name = "REGEX,...", value_delimiter = ',')]
    groups: Vec<WholeNamePattern>,

    /// Do not compare consumer group offsets
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,

    /// Do not compare ACLs and SCRAM users. They are also skipped with --topics, --groups, --no-groups or --after-stop
    #[arg(long)]
    no_acls: bool,

    /// Compare while clients still use the source. The target is allowed to lag behind on records and offset commits
    #[arg(long, conflicts_with = "after_stop")]
    while_mirroring: bool,

    /// Compare after the cutover. Changes made on the target since then (new records, new offset commits and deletion
    /// of old records) are not reported as differences
    #[arg(long)]
    after_stop: bool,

    /// The maximum number of differences to list for each partition and each group. The totals still include all
    /// differences
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    max_differences: u16,
}

/// A report, together with the verdict that determines the exit code.
#[derive(Serialize)]
struct EvaluatedReport<T> {
    ok: bool,
    #[serde(flatten)]
    report: T,
}

impl MigrateArgs {
    pub(super) fn run(self) -> ExitCode {
        run_client(async |env| match Box::pin(self.act(&env)).await {
            Ok(code) => code,
            Err(why) => refuse(&why.lines().map(printable).collect::<Vec<_>>().join("\n"), 2),
        })
    }

    async fn act(&self, env: &Env) -> Result<ExitCode, String> {
        let topics = |scope: &MigrationScope| MigrationTopicFilter {
            include: self.topics.clone(),
            exclude: self.exclude.clone(),
            mirrored: scope.topics.clone(),
        };
        let source = async |cluster: &str| {
            let (client, properties) = connect(env, "source", cluster, self.source_config.as_deref()).await?;
            Ok::<_, String>((client, MigrationScope::of(&properties)?, IamMechanism::of(&properties).is_some()))
        };
        match &self.action {
            MigrateAction::Check { target: None, profile: None, .. } if self.target_config.is_some() => {
                Err("--target-config requires --target".into())
            }
            MigrateAction::Check { source: from, target: to, profile, rate } => {
                let has_target = to.is_some() || profile.is_some();
                if !has_target && profiles::file_of(None) != Ok(None) {
                    warn("no target cluster is checked, because this command ignores OTTLA_PROFILE; use --profile");
                }
                let (source, scope, uses_iam) = source(from).await?;
                let target = if has_target { Some(self.target(env, to.as_deref(), profile).await?) } else { None };
                let mut report = check::run(&source, target.as_ref(), &topics(&scope), &scope, *rate).await?;
                if uses_iam {
                    check::report_iam_auth(&mut report);
                }
                Ok(self.print(!report.is_blocked(), report))
            }
            MigrateAction::Compare(args) => {
                let to = args.target.as_deref().or(args.bootstrap_server.as_deref());
                if to.is_none() && profiles::file_of(args.profile.as_deref())?.is_none() {
                    return Err("specify the target cluster as the second argument, or with --profile".into());
                }
                let (source, scope, _) = source(&args.source).await?;
                let target = self.target(env, to, &args.profile).await?;
                let mut line = ProgressLine::new("compare", env.now());
                let mut show = move |progress| line.show(env.now(), &figures(progress), Vec::new());
                let report = compare::run(&source, &target, &args.plan(topics(&scope), scope), &mut show).await?;
                drop(show);
                Ok(self.print(report.is_equal(), report))
            }
        }
    }

    /// Connects to the target cluster. Without `cluster`, the profile selects it. If both are given, the profile
    /// supplies the credentials.
    async fn target(&self, env: &Env, cluster: Option<&str>, profile: &Option<String>) -> Result<KafkaClient, String> {
        let file = match (cluster, profile) {
            (Some(_), None) => self.target_config.clone(),
            _ if self.target_config.is_some() => return Err("--target-config cannot be used with a profile".into()),
            _ => profiles::file_of(profile.as_deref())?,
        };
        let connected = match cluster {
            Some(cluster) => connect(env, "target", cluster, file.as_deref()).await,
            None => connect_to(env, None, file.as_deref()).await.map_err(|why| format!("target cluster: {why}")),
        };
        connected.map(|(client, _)| client)
    }

    fn print(&self, ok: bool, report: impl Serialize + Display) -> ExitCode {
        match self.json {
            true => print_json(&EvaluatedReport { ok, report }),
            false => print_line(report),
        }
        ExitCode::from(u8::from(!ok))
    }
}

impl CompareArgs {
    fn plan(&self, topics: MigrationTopicFilter, scope: MigrationScope) -> ComparisonPlan {
        let moment = match (self.while_mirroring, self.after_stop) {
            (true, _) => MigrationStage::WhileMirroring,
            (_, true) => MigrationStage::AfterStop,
            _ => MigrationStage::AtRest,
        };
        let groups = (!self.no_groups).then(|| self.groups.clone());
        let is_of_all = topics.include.is_empty() && self.groups.is_empty() && !self.no_groups;
        let has_acls = is_of_all && !self.no_acls && !self.after_stop;
        ComparisonPlan { topics, groups, scope, has_acls, moment, listed_max: self.max_differences.into() }
    }
}

/// Connects to `cluster`, as given on the command line, and returns the client and its properties. `side` says whether
/// it is the source or the target.
async fn connect(
    env: &Env,
    side: &str,
    cluster: &str,
    config: Option<&Path>,
) -> Result<(KafkaClient, BTreeMap<String, String>), String> {
    let is_address = cluster.contains("://") || (cluster.contains(':') && !cluster.contains('/'));
    let connected = match config {
        _ if is_address => connect_to(env, Some(cluster), config).await,
        Some(_) => Err(format!(
            "--{side}-config can be used only with a HOST:PORT address, not with the profile or file {cluster}"
        )),
        None => match profiles::file_of(Some(cluster)) {
            Ok(file) => connect_to(env, None, file.as_deref()).await,
            Err(why) => Err(format!("{cluster} is not a HOST:PORT address. {why}")),
        },
    };
    connected.map_err(|why| format!("{side} cluster: {why}"))
}

fn figures(ComparisonProgress { offsets, offsets_left, partitions_left }: ComparisonProgress) -> String {
    let percent = u128::from(offsets.saturating_sub(offsets_left)) * 100 / u128::from(offsets.max(1));
    format!("{percent} % of {} offsets, {} left", grouped(offsets), counted(partitions_left, "partition"))
}
