//! `ottla cluster-mirrors`: its flags, which follow KIP-1279, and the mirror configuration file.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::client::ClientArgs;
use super::console_properties::is_taken;
use super::consume::span;
use super::mirror_commands::MirrorInvocation;
use super::mirror_view::{self, MirrorDetail};
use super::signals::Signals;
use super::streaming::{report_error, run_stream, warn};
use super::{MACHINE, environment, read_text, refuse};
use ottla_admin::mirrors::{MirrorSource, TopicPatterns};
use ottla_client::KafkaClient;
use ottla_config::{ClientSettings, JavaOptions};
use ottla_security::aws_iam;
use ottla_security::kerberos::{DEFAULT_KRB5_CONF, TicketSource, krb5_conf_path};
use ottla_security::listeners::{OutgoingLogin, OutgoingSecurity, outgoing_login};
use ottla_tools::mirrors::MirrorTopicFilter;

const ACTIONS: &str = "Actions";
const START_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

/// Mirror topics from another cluster with their offsets, and cut over to this one.
///
/// This cluster's brokers fetch from the source, which can be any Kafka cluster and is never modified. Topic settings,
/// ACLs, quotas and consumer group offsets are also copied. A mirrored topic is read-only until you cut over with
/// --stop, which cannot be undone.
///
/// If the source is an Ottla cluster, its users are also copied, and records erased there with `ottla erase` are erased
/// here too. Between Ottla clusters, --failback reverses the direction of mirroring.
///
/// --list and --describe require the Describe permission on the cluster. All other actions require the Alter
/// permission.
#[derive(Args)]
#[command(override_usage = "ottla cluster-mirrors [OPTIONS] <ACTION> [MIRROR]")]
#[command(after_help = "\
The --mirror-config file contains client properties for the source cluster. Lists are comma-separated,
and patterns are regular expressions that match the whole name. This command resolves placeholders
(config.providers), reads the key stores and trust stores, and sends the result to the cluster,
which stores it.
  bootstrap.servers                      the source's address, reachable from the brokers; required
  security.protocol, sasl.*, ssl.*       as for any client
  sasl.aws.*                             region and credentials for Amazon MSK with IAM
  topics.include, topics.exclude         topics that --start can mirror (default: all except __.*)
  groups.include, groups.exclude         groups whose offsets are copied (default: all)
  acls.include, acls.exclude             ACLs to copy, as type;name;operation;permission;principal (default: all)
  users.include, users.exclude           SCRAM users to copy from an Ottla source (default: all)
  erasures.include, erasures.exclude     topics for which `ottla erase` on the source also applies here (default: all)
  topic.properties.exclude               topic settings that are not copied
  replication.factor                     replicas of a mirrored topic (default: as on the source, but at least
                                         default.replication.factor)
  fetch.max.bytes                        limit per partition in a fetch response (default: 1048576)
  fetch.response.max.bytes               default: 10485760
  fetch.wait.max.ms, fetch.backoff.ms    defaults: 500 and 250
  request.timeout.ms, client.id          defaults: 30000 and ottla-mirror-NAME
  mirror.unclean.leader.election.enable  discard records that the source has lost (default: false)

Exit codes:
  0  success, or nothing to do
  1  the request was rejected, a pattern matched no topic, a mirrored topic was not created in time,
     or a cutover did not complete. --describe also exits with 1 if a partition has failed, or if the
     source has received records since the cutover (unless you used --force)
  2  invalid command line

Examples:
  echo bootstrap.servers=kafka-1:9092 > old.properties
  ottla cluster-mirrors --create --mirror old --mirror-config old.properties
  ottla cluster-mirrors --start --mirror old --topics 'orders,pay.*'
  ottla cluster-mirrors describe old                # wait until the lag is small
  ottla cluster-mirrors --stop --mirror old         # after the source's clients have stopped
  ottla cluster-mirrors --delete --mirror old       # once no client can write to the source")]
pub(super) struct ClusterMirrorsArgs {
    #[command(flatten)]
    action: MirrorActionArgs,

    /// The mirror name. Optional for list and describe, which default to all mirrors
    #[arg(value_name = "MIRROR", conflicts_with = "mirror")]
    name: Option<String>,

    /// The mirror name, as an alternative to the MIRROR argument
    #[arg(long, value_name = "NAME", required_unless_present_any = ["list", "describe", "verb"])]
    mirror: Option<String>,

    /// The mirror configuration file for --create and --alter; see below
    #[arg(long, value_name = "FILE")]
    mirror_config: Option<PathBuf>,

    /// The topics to include, as regular expressions. Each must match a whole topic name [default: all topics]
    #[arg(long, value_name = "REGEX,...", value_delimiter = ',')]
    topics: Vec<String>,

    /// The topics to exclude, as regular expressions
    #[arg(long, value_name = "REGEX,...", value_delimiter = ',')]
    exclude: Vec<String>,

    /// With --stop: cut over immediately. Records that have not been mirrored yet are not copied, and open transactions
    /// are aborted
    #[arg(long)]
    force: bool,

    /// With --failback: save the records that exist only on this cluster to this new file, in the format of `ottla
    /// consume --json`
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,

    /// How long to wait, such as 90s or 1h. A timeout does not cancel the action [default: 30s for --start, otherwise
    /// 10m]
    #[arg(long, value_name = "DURATION", value_parser = span)]
    timeout: Option<Duration>,

    /// With --describe: show all partitions, not only those with problems
    #[arg(long)]
    partitions: bool,

    /// With --describe: show only failed partitions
    #[arg(long)]
    failed: bool,

    /// Print the mirrors, or the affected topics, as one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

// Not a doc comment, because clap would use it as the command's help text.
#[derive(Args)]
#[group(required = true, multiple = false)]
struct MirrorActionArgs {
    /// The action to perform. Each action can also be given as a flag, such as --start instead of `start`
    #[arg(value_name = "ACTION")]
    verb: Option<MirrorSubcommand>,

    /// Create a mirror and check the connection to its source. Nothing is copied until --start
    #[arg(long, help_heading = ACTIONS)]
    create: bool,

    /// Replace the mirror's configuration, for example to change a password. The source cluster must stay the same
    #[arg(long, help_heading = ACTIONS)]
    alter: bool,

    /// Start mirroring the matching topics, including those created on the source later
    #[arg(long, help_heading = ACTIONS)]
    start: bool,

    /// Cut over to this cluster. Once writes to the source have stopped and all records are copied, all mirrored topics
    /// become writable together
    #[arg(long, help_heading = ACTIONS)]
    stop: bool,

    /// Copy records back to this cluster after a failover. The mirror's source must be the Ottla cluster that took
    /// over. Local topics become read-only. Records that exist only locally are saved (see --save) and then removed
    #[arg(long, help_heading = ACTIONS)]
    failback: bool,

    /// Pause mirroring until --resume
    #[arg(long, help_heading = ACTIONS)]
    pause: bool,

    /// Resume a paused mirror, or cancel a pending cutover
    #[arg(long, help_heading = ACTIONS)]
    resume: bool,

    /// Resume mirroring of failed partitions. This can skip source records or delete records from this cluster. Use
    /// `--describe --failed` first to see what would be lost
    #[arg(long, help_heading = ACTIONS)]
    recover: bool,

    /// Delete a mirror whose cutover is complete. Its topics are kept. After the deletion, Ottla no longer reports
    /// records that clients still write to the source
    #[arg(long, help_heading = ACTIONS)]
    delete: bool,

    /// List the mirrors
    #[arg(long, help_heading = ACTIONS)]
    list: bool,

    /// Show each mirrored topic's state and lag, any problems, and anything that was not copied
    #[arg(long, help_heading = ACTIONS)]
    describe: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum MirrorSubcommand {
    #[value(alias = "add")]
    Create,
    #[value(alias = "set")]
    Alter,
    Start,
    Stop,
    Failback,
    Pause,
    Resume,
    Recover,
    #[value(aliases = ["remove", "rm"])]
    Delete,
    #[value(alias = "ls")]
    List,
    #[value(alias = "show")]
    Describe,
}

impl MirrorActionArgs {
    /// Sets the action flag that corresponds to the verb.
    fn apply_subcommand(&mut self) {
        let Some(verb) = self.verb else { return };
        *match verb {
            MirrorSubcommand::Create => &mut self.create,
            MirrorSubcommand::Alter => &mut self.alter,
            MirrorSubcommand::Start => &mut self.start,
            MirrorSubcommand::Stop => &mut self.stop,
            MirrorSubcommand::Failback => &mut self.failback,
            MirrorSubcommand::Pause => &mut self.pause,
            MirrorSubcommand::Resume => &mut self.resume,
            MirrorSubcommand::Recover => &mut self.recover,
            MirrorSubcommand::Delete => &mut self.delete,
            MirrorSubcommand::List => &mut self.list,
            MirrorSubcommand::Describe => &mut self.describe,
        } = true;
    }
}

impl ClusterMirrorsArgs {
    pub(super) fn run(mut self, signals: &Signals) -> ExitCode {
        self.action.apply_subcommand();
        self.mirror = self.mirror.take().or(self.name.take());
        let patterns = TopicPatterns { include: self.topics.clone(), exclude: self.exclude.clone() };
        let choice = match self.check_flags().and_then(|()| Ok(MirrorTopicFilter::new(patterns)?)) {
            Ok(choice) => choice,
            Err(why) => return refuse(&why, 2),
        };
        // Read the file before starting the runtime, because a config provider may start a runtime of its own.
        let source = match self.mirror_config.as_deref().map(read_source).transpose() {
            Ok(source) => source.unwrap_or_default(),
            Err(why) => return report_error(&format!("--mirror-config {why}")),
        };
        run_stream(async |env| {
            let client = self.client.connect(&env).await?.rotating().await?;
            self.act(&client, &choice, source, signals).await
        })
    }

    async fn act(
        &self,
        client: &KafkaClient,
        choice: &MirrorTopicFilter,
        source: MirrorSource,
        signals: &Signals,
    ) -> Result<ExitCode, String> {
        let name = self.mirror.as_deref();
        let json = self.json;
        let command =
            MirrorInvocation { client, name: name.unwrap_or_default(), choice, json, began: client.env().now() };
        let detail = match (self.failed, self.partitions) {
            (true, _) => MirrorDetail::Failed,
            (false, true) => MirrorDetail::Partitions,
            (false, false) => MirrorDetail::Topics,
        };
        let selection = mirror_view::MirrorSelection { name, choice };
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
            MirrorActionArgs { list: true, .. } => mirror_view::list(client, selection, json).await,
            _ => mirror_view::describe(client, selection, detail, json).await,
        };
        done.map(|()| ExitCode::SUCCESS)
    }

    /// Validates the flag combinations. Clap does not enforce `requires` if the required flag conflicts with a given
    /// one.
    fn check_flags(&self) -> Result<(), String> {
        let MirrorActionArgs { create, alter, start, stop, failback, delete, list, describe, .. } = self.action;
        let defines = create || alter;
        let has_patterns = !self.topics.is_empty() || !self.exclude.is_empty();
        let mistakes = [
            (
                self.mirror.is_none() && (has_patterns || !list && !describe),
                "specify the mirror name, as an argument or with --mirror",
            ),
            (defines && self.mirror_config.is_none(), "--create and --alter require --mirror-config FILE"),
            (!defines && self.mirror_config.is_some(), "--mirror-config requires --create or --alter"),
            (self.force && !stop, "--force requires --stop"),
            (self.save.is_some() && !failback, "--save requires --failback"),
            (
                self.timeout.is_some() && !start && !stop && !failback,
                "--timeout requires --start, --stop or --failback",
            ),
            ((self.failed || self.partitions) && !describe, "--failed and --partitions require --describe"),
            (
                has_patterns && (defines || delete || list),
                "--topics and --exclude require --start, --stop, --pause, --resume, --recover or --describe",
            ),
        ];
        mistakes.into_iter().find(|(is_made, _)| *is_made).map_or(Ok(()), |(_, why)| Err(why.into()))
    }
}

/// Returns true for a property that applies only to producers, consumers or schema registry clients that share the
/// file.
fn is_for_other_clients(key: &str) -> bool {
    let begins = |starts: &[&str]| starts.iter().any(|start| key.starts_with(start));
    let is_used = begins(&["bootstrap.", "client.id", "fetch.", "request.", "sasl.", "security.", "ssl."]);
    (is_taken(key) || begins(&["schema.registry.", "basic.auth."])) && !is_used
}

/// Reads the source cluster's settings, with placeholders resolved, and the files that are needed to connect with them.
fn read_source(file: &Path) -> Result<MirrorSource, String> {
    let blame = |why: String| format!("{}: {why}", file.display());
    let mut settings = ClientSettings::resolved(&read_text(file)?, &environment(), MACHINE).map_err(blame)?;
    let unused = Vec::from_iter(settings.extract_if(.., |key, _| is_for_other_clients(key)).map(|(key, _)| key));
    if !unused.is_empty() {
        warn(&blame(format!("ignoring properties that do not apply to a mirror: {}", unused.join(", "))));
    }
    let files = RefCell::new(BTreeMap::new());
    let java = JavaOptions::of(&environment());
    let record = |path: &str| {
        // The brokers do not see this process's options, so they look for its krb5.conf under the default name.
        std::fs::read(if path == DEFAULT_KRB5_CONF { krb5_conf_path(&java) } else { path }).inspect(|bytes| {
            files.borrow_mut().insert(path.to_owned(), bytes.clone());
        })
    };
    let security = ClientSettings::of(&aws_iam::without_iam_sasl(&settings))
        .and_then(|client| OutgoingSecurity::of_command(&client, &record))
        .map_err(blame)?;
    let mut files = files.into_inner();
    // A keytab may also hold the keys of other principals.
    if let Some(OutgoingLogin::Kerberos(client)) = outgoing_login(&security)
        && let TicketSource::Keytab(keytab) = &client.source
    {
        files.insert(keytab.path.clone(), keytab.encode());
    }
    Ok(MirrorSource { settings, files })
}
