//! Merges the broker's and the clients' command lines, for the command list in `ottla --help` and for shell completion.

use std::io::Write;
use std::process::ExitCode;

use clap::{Arg, Args, Command, CommandFactory};
use clap_complete::Shell;

use super::commands::ClientCommand;
use super::grammar::with_synonyms;
use super::output::record_write;

/// The command groups in `ottla --help`, each with its commands in order. Ungrouped commands are listed last.
const GROUPS: [(&str, &str); 7] = [
    ("Commands to get started", "dev start topics produce consume groups status"),
    ("Commands for records, schemas and queues", "get keys schemas redrive transactions connect"),
    ("Commands for settings and access", "configs apply export-config policies users roles acls encryption erase"),
    ("Commands to operate a cluster", "brokers clients refusals drain balance upgrade tier cluster-id api-versions"),
    (
        "Commands for backup and recovery",
        "backup restore restore-topic restore-cluster verify dump recover skip-damaged",
    ),
    ("Commands for migration and mirroring", "migrate cluster-mirrors import export doctor"),
    ("Commands for setup and testing", "config storage fault docs completion"),
];

const EXAMPLES: &str = "  ottla dev --demo                               # try Ottla with a small live shop
  ottla                                          # start a broker on localhost:9092
  ottla topics create orders --partitions 3
  echo hello | ottla produce orders
  ottla consume orders --from-beginning";

const FOOTNOTE: &str = "\
To select a cluster:
  ottla -B kafka-1:9092 topics                   # short for --bootstrap-server
  ottla --profile production status              # uses ~/.config/ottla/profiles/production.properties

Use `ottla help COMMAND` for more information on a command.";

/// Generate a shell completion script.
#[derive(Args)]
#[command(after_help = "\
Examples:
  echo 'source <(ottla completion bash)' >> ~/.bashrc
  ottla completion zsh > \"${fpath[1]}/_ottla\"
  ottla completion fish > ~/.config/fish/completions/ottla.fish")]
pub(super) struct CompletionArgs {
    /// The shell to generate the script for.
    shell: Shell,
}

impl CompletionArgs {
    pub(super) fn run(&self, broker: Command) -> ExitCode {
        let broker = with_synonyms(broker);
        // The broker's flags are global, so the shell would otherwise offer them for client commands too.
        let flags: Vec<Arg> = broker.get_arguments().map(|flag| flag.clone().global(false)).collect();
        let own = listed(&broker).map(|command| command.clone().args(&flags));
        let whole = Command::new("ottla").version(env!("CARGO_PKG_VERSION")).args(&flags).subcommands(own);
        let mut whole = whole.subcommands(listed(&with_synonyms(ClientCommand::command())).cloned());
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut whole, "ottla", &mut script);
        record_write(std::io::stdout().write_all(&script));
        ExitCode::SUCCESS
    }
}

/// Adds the client commands to the help of the broker's command line, and to its suggestions for a misspelled command.
pub(super) fn with_clients(broker: Command) -> Command {
    let broker = with_synonyms(broker);
    let clients = with_synonyms(ClientCommand::command());
    let style = broker.get_styles().get_header();
    let heading = |text: &str| format!("{style}{text}:{style:#}\n");
    let about = broker.get_about().map(ToString::to_string).unwrap_or_default();
    let mut template = format!("{about}\n\n{{usage-heading}} {{usage}}\n\n");
    let mut remaining = Vec::from_iter(listed(&clients).chain(listed(&broker)));
    for (place, (title, names)) in GROUPS.into_iter().enumerate() {
        let mut commands = Vec::new();
        for name in names.split(' ') {
            commands.extend(remaining.extract_if(.., |command| command.get_name() == name));
        }
        template += &(heading(title) + &lines(&commands));
        if place == 0 {
            template += &(heading("Examples") + EXAMPLES + "\n\n");
        }
    }
    let (kafkas, others): (Vec<_>, Vec<_>) = remaining.into_iter().partition(|it| it.get_name().starts_with("kafka-"));
    if !others.is_empty() {
        template += &(heading("Commands for other tasks") + &lines(&others));
    }
    template += &(heading("Commands that replace Kafka's and Confluent's tools") + &lines(&kafkas));
    template += &(heading("Broker options") + "{options}{after-help}");
    // The `--help` text about the broker's settings is placed after its options, so that the commands come first.
    let long_about = broker.get_long_about().map(ToString::to_string).unwrap_or_default();
    let details = long_about.split_once("\n\n").map_or("", |(_, details)| details);
    let broker =
        broker.help_template(template).after_help(FOOTNOTE).after_long_help(format!("{details}\n\n{FOOTNOTE}"));
    broker.subcommands(listed(&clients).cloned())
}

fn listed(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|command| !command.is_hide_set())
}

fn lines(commands: &[&Command]) -> String {
    let width = commands.iter().map(|command| command.get_name().len()).max().unwrap_or(0);
    let about = |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    commands.iter().map(|command| format!("  {:width$}  {}\n", command.get_name(), about(command))).collect::<String>()
        + "\n"
}
