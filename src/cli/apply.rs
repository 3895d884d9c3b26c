//! `ottla apply`: its flags, the plan that it prints, and its exit codes.

use std::cell::RefCell;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde::Serialize;

use super::client::{ClientArgs, run_client, with_schema_stack};
use super::output::{confirm, print_json};
use super::progress::ProgressLine;
use super::registry_access::RecordRegistryArgs;
use super::streaming::warn;
use super::{print_error, print_line, read_text, refuse};
use ottla_base::env::Env;
use ottla_base::phrases::{counted, grouped, printable};
use ottla_tools::migrate::WholeNamePattern;
use ottla_tools::records::SchemaLoader;
use ottla_tools::seed::{Action, ApplyOptions, ApplyPlan, ApplyTarget, Change, ManagedKind, PlanSummary, Seed};

const EXIT_DRIFT: u8 = 3;
const UNMANAGED_SHOWN_MAX: usize = 10;

/// Make a cluster match the topics, group settings, schemas, ACLs, quotas and policies in a directory.
///
/// The directory has the files of `ottla dev --seed`: TOPIC.properties, groups/GROUP.properties, SUBJECT.avsc,
/// SUBJECT.proto, SUBJECT.schema.json, subjects.json, acls.json, quotas.json and policies.json. The records in
/// TOPIC.jsonl or TOPIC.txt are produced if the topic has never had a record. `ottla export-config` writes such a
/// directory from a running cluster. Both commands also work with Apache Kafka.
///
/// The files and the changes are validated before the first change is made. Nothing is deleted without --prune, and no
/// records are deleted without --delete-records. After a failure, run the command again.
///
/// Exit codes: 0 the cluster matches the files, 1 failure, 2 invalid command line or a file that cannot be parsed,
/// 3 --dry-run found differences.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla apply kafka/ --dry-run                   # print the plan; exit code 3 if the cluster differs
  ottla apply kafka/ --profile production
  ottla apply kafka/ --prune=settings,acls --yes # also delete the settings and ACLs that the files lack
  ottla apply kafka/ --delete-records=clicks     # allow a shorter retention for the topic clicks")]
pub(super) struct ApplyArgs {
    /// The directory with the files.
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Print the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,

    /// Delete what the files lack: everything, or these kinds. `settings` are those of the topics and groups that have
    /// a file. A kind without any file is left alone, and so are subjects.
    #[arg(long, value_name = "KIND,...", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    #[arg(value_parser = kinds(&ManagedKind::PRUNABLE))]
    prune: Option<Vec<ManagedKind>>,

    /// Allow deleting these topics, or making their retention or cleanup policy stricter.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    delete_records: Vec<String>,

    /// Never prune the topics and groups whose whole name matches this regular expression; can be repeated.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<WholeNamePattern>,

    /// Do not apply the files of these kinds.
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', value_parser = kinds(&ManagedKind::SKIPPABLE))]
    skip: Vec<ManagedKind>,

    /// Change the ACLs even if that may take away your own permission to change ACLs.
    #[arg(long)]
    allow_lockout: bool,

    /// Do not ask for confirmation before deleting.
    #[arg(long, short)]
    yes: bool,

    /// Print the plan as JSON: changes, unmanaged, conflicts, warnings and applied.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RecordRegistryArgs,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct ApplyReport<'a> {
    #[serde(flatten)]
    summary: &'a PlanSummary,
    /// False after a dry run or a failure.
    applied: bool,
}

/// A progress line that can be erased before other output.
pub(super) struct StepProgress<'a> {
    env: &'a Env,
    command: &'static str,
    line: RefCell<ProgressLine>,
}

impl ApplyArgs {
    pub(super) fn run(&self) -> ExitCode {
        with_schema_stack(|| {
            let mut seed = match Seed::read(&self.directory, read_text) {
                Ok(seed) => seed,
                Err(why) => return refuse(&printable(&why.0), 2),
            };
            self.skip.iter().for_each(|kind| seed.skip(*kind));
            if seed.is_empty() {
                return refuse("--skip leaves nothing to apply", 2);
            }
            run_client(async |env| match Box::pin(self.apply(&env, &seed)).await {
                Ok(code) => code,
                Err(why) => refuse(&why.lines().map(printable).collect::<Vec<_>>().join("\n"), 1),
            })
        })
    }

    async fn apply(&self, env: &Env, seed: &Seed) -> Result<ExitCode, String> {
        seed.warnings.iter().for_each(|warning| warn(warning));
        let client = self.client.connect(env).await?;
        let schemas = match seed.uses_registry() {
            true => self.registry.schemas(&self.client, &client).await?,
            false => SchemaLoader(Err(String::new())),
        };
        let options = ApplyOptions {
            is_dry_run: self.dry_run,
            prune: self
                .prune
                .as_deref()
                .map_or(&[], |kinds| if kinds.is_empty() { &ManagedKind::PRUNABLE } else { kinds }),
            exclude: &self.exclude,
            delete_records: &self.delete_records,
            principal: self.client.properties()?.principal(),
            allows_lockout: self.allow_lockout,
            ..ApplyOptions::default()
        };
        let progress = StepProgress::new(env, "apply");
        let target = ApplyTarget { client, schemas, options, progress: &|step| progress.show(step), warn };
        let planned = ApplyPlan::new(seed, &target).await;
        progress.erase();
        let mut plan = planned.map_err(|why| format!("{why}\nNothing was changed."))?;
        plan.summary.warnings.iter().for_each(|warning| warn(warning));
        plan.summary.warnings.extend_from_slice(&seed.warnings);
        if !self.json {
            print_plan(&plan.summary);
        }
        let outcome = if self.dry_run { Ok(()) } else { self.execute(&plan).await };
        progress.erase();
        let summary = &plan.summary;
        if self.json {
            print_json(&ApplyReport { summary, applied: !self.dry_run && outcome.is_ok() });
        } else if outcome.is_ok() {
            print_line(conclusion(summary, self.dry_run));
        }
        outcome.map(|()| if self.dry_run && summary.has_drift() { EXIT_DRIFT.into() } else { ExitCode::SUCCESS })
    }

    async fn execute(&self, plan: &ApplyPlan<'_>) -> Result<(), String> {
        let PlanSummary { changes, conflicts, .. } = &plan.summary;
        if let Some(first) = conflicts.first() {
            return Err(format!("nothing was changed, because of {}: {first}", counted(conflicts.len(), "conflict")));
        }
        let deleting = Vec::from_iter(changes.iter().filter(|it| it.action == Action::Delete || it.deletes_records));
        if !deleting.is_empty() {
            if self.json && !self.yes {
                deleting.iter().for_each(|change| print_error(&printable(&change.to_string())));
            }
            let count = counted(deleting.len(), "deletion");
            confirm(&format!("Apply this plan, with {count}, to {}?", self.client.cluster_name()), self.yes)?;
        }
        plan.execute().await.map_err(|why| match why.is_partial_load {
            true => why.to_string(),
            false => format!("{why}\nSome changes may have been made. To make the rest, run the command again."),
        })
    }
}

impl StepProgress<'_> {
    pub(super) fn new<'a>(env: &'a Env, command: &'static str) -> StepProgress<'a> {
        StepProgress { env, command, line: RefCell::new(ProgressLine::new(command, env.now())) }
    }

    pub(super) fn show(&self, step: &str) {
        self.line.borrow_mut().show(self.env.now(), step, Vec::new());
    }

    pub(super) fn erase(&self) {
        self.line.replace(ProgressLine::new(self.command, self.env.now()));
    }
}

/// Returns a parser that accepts the name of one of the `allowed` kinds.
pub(super) fn kinds(allowed: &'static [ManagedKind]) -> impl TypedValueParser<Value = ManagedKind> {
    let names = PossibleValuesParser::new(allowed.iter().map(|kind| kind.name()));
    names.try_map(move |name| allowed.iter().copied().find(|kind| kind.name() == name).ok_or("unknown kind"))
}

fn print_plan(PlanSummary { changes, unmanaged, conflicts, .. }: &PlanSummary) {
    changes.iter().for_each(|change| print_line(printable(&change.to_string())));
    if !unmanaged.is_empty() {
        print_line("Not in the files, and kept. With --prune, the plan would also:");
        let indented = |change: &Change| print_line(printable(&format!("  {change}")));
        unmanaged.iter().take(UNMANAGED_SHOWN_MAX).for_each(indented);
    }
    if let Some(more) = unmanaged.len().checked_sub(UNMANAGED_SHOWN_MAX).filter(|more| *more > 0) {
        print_line(format_args!("  and {} more, which --json lists", grouped(more as u64)));
    }
    conflicts.iter().for_each(|conflict| print_line(printable(&format!("conflict: {conflict}"))));
}

fn conclusion(summary: &PlanSummary, is_dry_run: bool) -> String {
    let changes = counted(summary.changes.len(), "change");
    match summary.conflicts.len() {
        _ if !summary.has_drift() => "No changes.".to_owned(),
        _ if !is_dry_run => format!("Applied {changes}."),
        0 => format!("Dry run: {changes} to apply."),
        conflicts => format!("Dry run: {changes} to apply, and {} to resolve first.", counted(conflicts, "conflict")),
    }
}
