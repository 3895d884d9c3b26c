//! `ottla migrate`: the check before a move from another cluster, and the comparison after it.
//!
//! Invariant: each side has its own client properties, and `OTTLA_PROFILE` names those of neither, so that no login is
//! sent to the wrong cluster.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::client::{connect_with, run_client};
use super::output::print_json;
use super::progress::ProgressLine;
use super::{print_line, profiles, read_text, refuse};
use ottla_base::env::Env;
use ottla_base::phrases::{counted, grouped, printable};
use ottla_client::KafkaClient;
use ottla_client::migration::MigrationScope;
use ottla_config::parse_properties;
use ottla_security::aws_iam::IamMechanism;
use ottla_tools::balancing::parse_rate;
use ottla_tools::migrate::compare::{self, ComparisonPlan, ComparisonProgress, MoveMoment};
use ottla_tools::migrate::{MovedTopics, WholeNamePattern, check};

/// Check what will move from another Kafka cluster; prove that two clusters hold the same.
///
/// Both commands only read, and work with Kafka from 2.8 on and with Ottla. A cluster is HOST:PORT,..., the name of a
/// profile, or the path of a file of client properties with bootstrap.servers. If the source's file has a mirror's
/// topics.*, groups.* or acls.* keys, they apply here too.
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

    /// Only topics whose whole name matches one of these [default: all]
    #[arg(long, global = true, value_name = "REGEX,...", value_delimiter = ',')]
    topics: Vec<WholeNamePattern>,

    /// Leave out topics whose whole name matches one of these
    #[arg(long, global = true, value_name = "REGEX,...", value_delimiter = ',', default_value = "__.*")]
    exclude: Vec<WholeNamePattern>,

    /// Client properties for a source that is given as HOST:PORT: security.protocol, sasl.*, ssl.*
    #[arg(long, global = true, value_name = "FILE")]
    source_config: Option<PathBuf>,

    /// The same for the target
    #[arg(long, global = true, value_name = "FILE", visible_alias = "command-config")]
    target_config: Option<PathBuf>,

    /// Print one line of JSON, with all that the text shortens
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum MigrateAction {
    /// Say what will move from a cluster and what will not, each with its cure, and how long the copy takes.
    ///
    /// It looks at the settings of topics and brokers, users, tokens, plugins, old message formats, hanging
    /// transactions, share groups, and the rights of the login, which should be the mirror's. It reads the first batch
    /// of every partition, and up to 256 MiB for 3 seconds to measure the rate.
    ///
    /// Exit code: 0 nothing blocks the move, 1 something does, 2 a cluster cannot be asked.
    Check {
        /// The cluster to move from
        source: String,

        /// The cluster to move to: also say which users it lacks, and which topics clash
        #[arg(long, value_name = "CLUSTER", visible_alias = "bootstrap-server")]
        target: Option<String>,

        /// Compute the time from this rate, such as 100MB, instead of measuring it
        #[arg(long, value_parser = parse_rate)]
        rate: Option<u64>,
    },
    /// Prove that two clusters hold the same records at the same offsets, and the same offsets of groups.
    ///
    /// It reads both up to their high watermarks, and compares keys, values, headers, timestamps and transaction
    /// markers. It names the first differences, and says what it did not compare: records that the source has deleted,
    /// and those that compaction has removed on one side.
    ///
    /// Exit code: 0 both hold the same, 1 they differ or a part could not be read, 2 a cluster cannot be asked.
    Compare(CompareArgs),
}

#[derive(Args)]
struct CompareArgs {
    /// The cluster that was moved from
    source: String,

    /// The cluster that was moved to
    #[arg(required_unless_present = "bootstrap_server")]
    target: Option<String>,

    /// The target, as other commands name their cluster
    #[arg(long, value_name = "CLUSTER", conflicts_with = "target")]
    bootstrap_server: Option<String>,

    /// Only groups whose whole name matches one of these [default: all]
    #[arg(long, value_name = "REGEX,...", value_delimiter = ',')]
    groups: Vec<WholeNamePattern>,

    /// Compare only records
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,

    /// Do not compare ACLs. Nor are they with --topics, --groups, --no-groups or --after-stop
    #[arg(long)]
    no_acls: bool,

    /// The source is in use: the target may lack its newest records and commits
    #[arg(long, conflicts_with = "after_stop")]
    while_mirroring: bool,

    /// The target is in use: it may have newer records and commits, and may have deleted old records
    #[arg(long)]
    after_stop: bool,

    /// Name so many differences of each partition and each group; all are counted
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    max_differences: u16,
}

/// A report with the verdict of its exit code.
#[derive(Serialize)]
struct JudgedReport<T> {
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
        let topics = |scope: &MigrationScope| MovedTopics {
            include: self.topics.clone(),
            exclude: self.exclude.clone(),
            mirrored: scope.topics.clone(),
        };
        let source = async |cluster: &str| {
            let (client, properties) = connect(env, "source", cluster, self.source_config.as_deref()).await?;
            Ok::<_, String>((client, MigrationScope::of(&properties)?, IamMechanism::of(&properties).is_some()))
        };
        let target =
            async |cluster: &str| connect(env, "target", cluster, self.target_config.as_deref()).await.map(|it| it.0);
        match &self.action {
            MigrateAction::Check { target: None, .. } if self.target_config.is_some() => {
                Err("--target-config: name the cluster with --target".into())
            }
            MigrateAction::Check { source: from, target: to, rate } => {
                let (source, scope, uses_iam) = source(from).await?;
                let target = if let Some(to) = to { Some(target(to).await?) } else { None };
                let mut report = check::run(&source, target.as_ref(), &topics(&scope), &scope, *rate).await?;
                if uses_iam {
                    check::note_iam(&mut report);
                }
                Ok(self.print(!report.is_blocked(), report))
            }
            MigrateAction::Compare(args) => {
                let to = args.target.as_deref().or(args.bootstrap_server.as_deref()).unwrap_or_default();
                let (source, scope, _) = source(&args.source).await?;
                let target = target(to).await?;
                let mut line = ProgressLine::new("compare", env.now());
                let mut show = move |progress| line.show(env.now(), &figures(progress), Vec::new());
                let report = compare::run(&source, &target, &args.plan(topics(&scope), scope), &mut show).await?;
                drop(show);
                Ok(self.print(report.is_equal(), report))
            }
        }
    }

    fn print(&self, ok: bool, report: impl Serialize + Display) -> ExitCode {
        match self.json {
            true => print_json(&JudgedReport { ok, report }),
            false => print_line(report),
        }
        ExitCode::from(u8::from(!ok))
    }
}

impl CompareArgs {
    fn plan(&self, topics: MovedTopics, scope: MigrationScope) -> ComparisonPlan {
        let moment = match (self.while_mirroring, self.after_stop) {
            (true, _) => MoveMoment::WhileMirroring,
            (_, true) => MoveMoment::AfterStop,
            _ => MoveMoment::AtRest,
        };
        let groups = (!self.no_groups).then(|| self.groups.clone());
        let is_of_all = topics.include.is_empty() && self.groups.is_empty() && !self.no_groups;
        let has_acls = is_of_all && !self.no_acls && !self.after_stop;
        ComparisonPlan { topics, groups, scope, has_acls, moment, named_max: self.max_differences.into() }
    }
}

/// A client of the `side` that is called `cluster` on the command line, and its properties.
async fn connect(
    env: &Env,
    side: &str,
    cluster: &str,
    config: Option<&Path>,
) -> Result<(KafkaClient, BTreeMap<String, String>), String> {
    let is_address = cluster.contains("://") || (cluster.contains(':') && !cluster.contains('/'));
    let connected = match config {
        _ if is_address => connect_with(env, Some(cluster), config, &[]).await,
        Some(_) => Err(format!("{cluster} names client properties, and so does --{side}-config: give HOST:PORT")),
        None => async { connect_with(env, None, None, &properties_of(cluster)?).await }.await,
    };
    connected.map_err(|why| format!("the {side}: {why}"))
}

/// The properties of a profile or a file, which must say where the cluster is.
fn properties_of(profile: &str) -> Result<Vec<(String, String)>, String> {
    let file = profiles::file_of(Some(profile)).map_err(|why| format!("{profile} is not HOST:PORT. {why}"))?;
    let file = file.unwrap_or_default();
    let entries = parse_properties(&read_text(&file)?).map_err(|why| format!("{}: {why}", file.display()))?;
    let properties: Vec<_> = entries.into_iter().map(|(key, entry)| (key, entry.value)).collect();
    match properties.iter().any(|(key, _)| key == "bootstrap.servers") {
        true => Ok(properties),
        false => Err(format!("{} has no bootstrap.servers", file.display())),
    }
}

fn figures(ComparisonProgress { offsets, offsets_left, partitions_left }: ComparisonProgress) -> String {
    let percent = u128::from(offsets.saturating_sub(offsets_left)) * 100 / u128::from(offsets.max(1));
    format!("{percent} % of {} offsets, {} left", grouped(offsets), counted(partitions_left, "partition"))
}
