//! `ottla cluster-mirrors`: its flags, which are those of KIP-1279, and the file with a mirror's settings.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::client::ClientArgs;
use super::console_properties::is_taken;
use super::consume::span;
use super::mirror_orders::MirrorCommand;
use super::mirror_view::{self, MirrorDetail};
use super::signals::Signals;
use super::streaming::{complain, run_stream, warn};
use super::{MACHINE, environment, read_text, refuse};
use ottla_admin::mirrors::{MirrorSource, TopicPatterns};
use ottla_client::KafkaClient;
use ottla_config::ClientSettings;
use ottla_security::aws_iam;
use ottla_security::listeners::OutgoingSecurity;
use ottla_tools::mirrors::MirrorTopicChoice;

const ACTIONS: &str = "What to do";
const START_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

/// Copy topics from another cluster with their offsets, and take them over.
///
/// The brokers of this cluster fetch from the source, which may be any Kafka, and only read it. Topic settings, ACLs,
/// quotas and the offsets of groups follow. A mirrored topic can be read here, and written once it is stopped. A stop
/// cannot be undone. From another Ottla cluster, users and erasures follow too, and --failback reverses the direction.
///
/// --list and --describe need Describe on the cluster, all else needs Alter.
#[derive(Args)]
#[command(after_help = "\
The file of --mirror-config has client properties for the source. Lists have commas, and patterns
are regular expressions for whole names. This command resolves placeholders (config.providers) and
reads the stores that the file names. It sends all that to the cluster, which keeps it.
  bootstrap.servers                      the source, as the brokers reach it; required
  security.protocol, sasl.*, ssl.*       as for any client
  sasl.aws.*                             region and credentials for Amazon MSK with IAM
  topics.include, topics.exclude         what --start may take [.*] [__.*]
  groups.include, groups.exclude         whose offsets are copied [.*] []
  acls.include, acls.exclude             rules of type;name;operation;permission;principal [*] []
  users.include, users.exclude           the SCRAM users that are copied from Ottla [.*] []
  erasures.include, erasures.exclude     the topics whose erasures are repeated [.*] []
  topic.properties.exclude               topic settings that are not copied
  replication.factor                     of the copies [the source's, or default.replication.factor if higher]
  fetch.max.bytes                        of one partition in a response [1048576]
  fetch.response.max.bytes               [10485760]
  fetch.wait.max.ms, fetch.backoff.ms    [500] [250]
  request.timeout.ms, client.id          [30000] [ottla-mirror-NAME]
  mirror.unclean.leader.election.enable  drop the records that the source has lost [false]

Exit codes:
  0  it is done, or was done before
  1  it was refused, a pattern matches no topic, a topic has not appeared, or a stop has not ended;
     with --describe: a partition has failed, or records came late after a stop without --force
  2  the command line is wrong

Examples:
  echo bootstrap.servers=kafka-1:9092 > old.properties
  ottla cluster-mirrors --create --mirror old --mirror-config old.properties
  ottla cluster-mirrors --start --mirror old --topics 'orders,pay.*'
  ottla cluster-mirrors --describe                  # wait until the lag is small
  ottla cluster-mirrors --stop --mirror old         # after the source's clients have stopped
  ottla cluster-mirrors --delete --mirror old       # when nothing can write to the source any more")]
pub(super) struct ClusterMirrorsArgs {
    #[command(flatten)]
    action: MirrorActionArgs,

    /// The name of the mirror. --list and --describe take all without it
    #[arg(long, value_name = "NAME", required_unless_present_any = ["list", "describe"])]
    mirror: Option<String>,

    /// The settings for --create and --alter; see below
    #[arg(long, value_name = "FILE")]
    mirror_config: Option<PathBuf>,

    /// Regular expressions for whole names. Each must match a topic [default: all topics]
    #[arg(long, value_name = "REGEX,...", value_delimiter = ',', requires = "mirror")]
    topics: Vec<String>,

    /// Topics that are left out, in the same form
    #[arg(long, value_name = "REGEX,...", value_delimiter = ',', requires = "mirror")]
    exclude: Vec<String>,

    /// With --stop: do not wait for the source. What is not copied is left behind, and open transactions are aborted
    #[arg(long)]
    force: bool,

    /// With --failback: a new file for the records that the source never got, in the format of `consume --json`
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,

    /// How long to wait, such as 90s or 1h. The order stays in force [default: 30s for --start, else 10m]
    #[arg(long, value_name = "SPAN", value_parser = span)]
    timeout: Option<Duration>,

    /// With --describe: every partition, not only those with a problem
    #[arg(long)]
    partitions: bool,

    /// With --describe: only the partitions that have failed
    #[arg(long)]
    failed: bool,

    /// Print one line of JSON: the mirrors, or the topics that an order has concerned
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

// A doc comment would become the help of the command.
#[derive(Args)]
#[group(required = true, multiple = false)]
struct MirrorActionArgs {
    /// Define a mirror, and check that its source answers. Nothing is copied yet
    #[arg(long, help_heading = ACTIONS)]
    create: bool,

    /// Replace all its settings, as for a new password. The source must stay the same cluster
    #[arg(long, help_heading = ACTIONS)]
    alter: bool,

    /// Copy the matching topics, also those that the source gets later
    #[arg(long, help_heading = ACTIONS)]
    start: bool,

    /// Wait until the source is quiet and all of it is here, then make the topics writable together
    #[arg(long, help_heading = ACTIONS)]
    stop: bool,

    /// Follow the Ottla cluster that took these topics over from this one, and copy only what they lack. It closes
    /// them, and drops the records that the source never got, after --save has saved them
    #[arg(long, help_heading = ACTIONS)]
    failback: bool,

    /// Fetch no records until --resume
    #[arg(long, help_heading = ACTIONS)]
    pause: bool,

    /// End a pause, or a stop that still waits
    #[arg(long, help_heading = ACTIONS)]
    resume: bool,

    /// Go on with failed partitions, and accept the loss that `--describe --failed` names
    #[arg(long, help_heading = ACTIONS)]
    recover: bool,

    /// Forget a mirror whose topics are stopped. They stay; the watch for late records at the source ends
    #[arg(long, help_heading = ACTIONS)]
    delete: bool,

    /// Print one line for each mirror
    #[arg(long, help_heading = ACTIONS)]
    list: bool,

    /// Print the state and the lag of each topic, and what is wrong or left out
    #[arg(long, help_heading = ACTIONS)]
    describe: bool,
}

impl ClusterMirrorsArgs {
    pub(super) fn run(self, signals: &Signals) -> ExitCode {
        let patterns = TopicPatterns { include: self.topics.clone(), exclude: self.exclude.clone() };
        let choice = match self.check_flags().and_then(|()| MirrorTopicChoice::new(patterns)) {
            Ok(choice) => choice,
            Err(why) => return refuse(&why, 2),
        };
        // Before the runtime, because a provider may run one of its own.
        let source = match self.mirror_config.as_deref().map(read_source).transpose() {
            Ok(source) => source.unwrap_or_default(),
            Err(why) => return complain(&format!("--mirror-config {why}")),
        };
        run_stream(async |env| {
            let client = self.client.connect(&env).await?.rotating().await?;
            self.act(&client, (&choice, source), signals).await
        })
    }

    async fn act(
        &self,
        client: &KafkaClient,
        (choice, source): (&MirrorTopicChoice, MirrorSource),
        signals: &Signals,
    ) -> Result<ExitCode, String> {
        let (name, json) = (self.mirror.as_deref(), self.json);
        let command = MirrorCommand { client, name: name.unwrap_or_default(), choice, json, began: client.env().now() };
        let detail = match (self.failed, self.partitions) {
            (true, _) => MirrorDetail::Failed,
            (false, true) => MirrorDetail::Partitions,
            (false, false) => MirrorDetail::Topics,
        };
        let done = match self.action {
            MirrorActionArgs { stop: true, .. } => {
                return Box::pin(command.stop(self.force, self.timeout.unwrap_or(STOP_TIMEOUT), signals)).await;
            }
            MirrorActionArgs { create: true, .. } => command.create(source).await,
            MirrorActionArgs { alter: true, .. } => command.alter(source).await,
            MirrorActionArgs { start: true, .. } => command.start(self.timeout.unwrap_or(START_TIMEOUT)).await,
            MirrorActionArgs { failback: true, .. } => {
                Box::pin(command.fail_back(self.save.as_deref(), self.timeout.unwrap_or(STOP_TIMEOUT))).await
            }
            MirrorActionArgs { pause: true, .. } => command.pause().await,
            MirrorActionArgs { resume: true, .. } => command.resume().await,
            MirrorActionArgs { recover: true, .. } => command.recover().await,
            MirrorActionArgs { delete: true, .. } => command.delete().await,
            MirrorActionArgs { list: true, .. } => mirror_view::list(client, (name, choice), json).await,
            _ => mirror_view::describe(client, (name, choice), detail, json).await,
        };
        done.map(|()| ExitCode::SUCCESS)
    }

    /// Clap's `requires` does not hold where the required flag conflicts with one that is given.
    fn check_flags(&self) -> Result<(), String> {
        let MirrorActionArgs { create, alter, start, stop, failback, delete, list, describe, .. } = self.action;
        let (defines, has_patterns) = (create || alter, !self.topics.is_empty() || !self.exclude.is_empty());
        let mistakes = [
            (defines && self.mirror_config.is_none(), "--create and --alter need --mirror-config FILE"),
            (!defines && self.mirror_config.is_some(), "--mirror-config goes with --create or --alter"),
            (self.force && !stop, "--force goes with --stop"),
            (self.save.is_some() && !failback, "--save goes with --failback"),
            (
                self.timeout.is_some() && !start && !stop && !failback,
                "--timeout goes with --start or --stop, or --failback",
            ),
            ((self.failed || self.partitions) && !describe, "--failed and --partitions go with --describe"),
            (
                has_patterns && (defines || delete || list),
                "--topics and --exclude go with --start, --stop, --pause, --resume, --recover or --describe",
            ),
        ];
        mistakes.into_iter().find(|(is_made, _)| *is_made).map_or(Ok(()), |(_, why)| Err(why.into()))
    }
}

/// True for a key that a file has because it also serves producers, consumers or a schema registry's clients.
fn is_for_other_clients(key: &str) -> bool {
    let begins = |starts: &[&str]| starts.iter().any(|start| key.starts_with(start));
    let is_used = begins(&["bootstrap.", "client.id", "fetch.", "request.", "sasl.", "security.", "ssl."]);
    (is_taken(key) || begins(&["schema.registry.", "basic.auth."])) && !is_used
}

/// The settings with their placeholders resolved, and the files that a connection with them reads.
fn read_source(file: &Path) -> Result<MirrorSource, String> {
    let blame = |why: String| format!("{}: {why}", file.display());
    let mut settings = ClientSettings::resolved(&read_text(file)?, &environment(), MACHINE).map_err(blame)?;
    let unused = Vec::from_iter(settings.extract_if(.., |key, _| is_for_other_clients(key)).map(|(key, _)| key));
    if !unused.is_empty() {
        warn(&blame(format!("a mirror has no use for {}", unused.join(", "))));
    }
    let files = RefCell::new(BTreeMap::new());
    let record = |path: &str| {
        std::fs::read(path).inspect(|bytes| {
            files.borrow_mut().insert(path.to_owned(), bytes.clone());
        })
    };
    ClientSettings::of(&aws_iam::without_login(&settings))
        .and_then(|client| OutgoingSecurity::of_command(&client, &record))
        .map_err(blame)?;
    Ok(MirrorSource { settings, files: files.into_inner() })
}
