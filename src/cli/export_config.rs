//! `ottla export-config`: writes the files for `ottla apply` from a running cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::apply::{StepProgress, kinds};
use super::client::{ClientArgs, run_command};
use super::output::print_json;
use super::print_line;
use super::registry_access::RecordRegistryArgs;
use super::streaming::warn;
use ottla_base::phrases::{grouped, printable};
use ottla_tools::migrate::WholeNamePattern;
use ottla_tools::seed::{ApplyOptions, ApplyTarget, ManagedKind, SeedExport};

const KINDS: [ManagedKind; 6] = [
    ManagedKind::Topics,
    ManagedKind::Groups,
    ManagedKind::Schemas,
    ManagedKind::Acls,
    ManagedKind::Quotas,
    ManagedKind::Policies,
];

/// Write a cluster's topics, group settings, schemas, ACLs, quotas and policies to files for `ottla apply`.
///
/// The cluster may be Ottla or Apache Kafka, and is only read. The files have the settings that are set on a topic or
/// a group itself, and the latest version of each subject. They have no records, offsets or credentials, and no topics
/// whose names start with an underscore.
///
/// Requires Describe and DescribeConfigs on the cluster and on all topics, and DescribeConfigs on the groups. If a
/// permission is missing, the command fails and writes nothing.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla export-config kafka/ --bootstrap-server old-kafka:9092 --registry-url http://registry:8081
  ottla export-config kafka/ --exclude '.*-(changelog|repartition)' --skip quotas")]
pub(super) struct ExportConfigArgs {
    /// A new or empty directory. Hidden files such as .git, and Markdown files, may exist.
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Omit the topics and groups whose whole name matches this regular expression; can be repeated.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<WholeNamePattern>,

    /// Omit these kinds.
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', value_parser = kinds(&KINDS))]
    skip: Vec<ManagedKind>,

    /// Print the number of each kind, and the warnings, as JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RecordRegistryArgs,

    #[command(flatten)]
    client: ClientArgs,
}

impl ExportConfigArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            SeedExport::check_directory(&self.directory)?;
            let schemas = self.registry.schemas(&self.client, &client).await?;
            let options = ApplyOptions { exclude: &self.exclude, ..ApplyOptions::default() };
            let progress = StepProgress::new(&env, "export-config");
            let target = ApplyTarget { client, schemas, options, progress: &|step| progress.show(step), warn };
            let export = SeedExport::read(&target, &self.skip).await;
            progress.erase();
            let export = export?;
            export.write(&self.directory)?;
            export.warnings.iter().for_each(|warning| warn(warning));
            if self.json {
                print_json(&export);
            } else {
                let counts = export.counts.iter().map(|(kind, count)| format!("{kind} {}", grouped(*count as u64)));
                let counts = Vec::from_iter(counts).join(", ");
                print_line(printable(&format!("Exported to {}: {counts}.", self.directory.display())));
            }
            Ok(())
        })
    }
}
