//! Both command lines as one: the list in `ottla --help`, and what shells complete.

use std::io::Write;
use std::process::ExitCode;

use clap::{Arg, Args, Command, CommandFactory};
use clap_complete::Shell;

use super::commands::ClientCommand;
use super::grammar::with_synonyms;
use super::output::note_write;

/// The commands that are clients, although they take the broker's flags.
const OTHER_CLIENTS: [&str; 4] = ["schemas", "redrive", "restore-topic", "doctor"];

const FOOTNOTE: &str = "\
Examples:
  ottla                                          # start a broker on localhost:9092
  ottla dev                                      # start a temporary broker for tests
  ottla topics create orders --partitions 3
  echo hello | ottla produce orders
  ottla consume orders --from-beginning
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
        // The broker's flags are global, and would be offered for clients too.
        let flags: Vec<Arg> = broker.get_arguments().map(|flag| flag.clone().global(false)).collect();
        let own = listed(&broker).map(|command| command.clone().args(&flags));
        let whole = Command::new("ottla").version(env!("CARGO_PKG_VERSION")).args(&flags).subcommands(own);
        let mut whole = whole.subcommands(listed(&with_synonyms(ClientCommand::command())).cloned());
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut whole, "ottla", &mut script);
        note_write(std::io::stdout().write_all(&script));
        ExitCode::SUCCESS
    }
}

/// The broker's command line with the clients in its help, and among what it suggests for a misspelt command.
pub(super) fn with_clients(broker: Command) -> Command {
    let (broker, clients) = (with_synonyms(broker), with_synonyms(ClientCommand::command()));
    let (kafkas, ottlas): (Vec<_>, Vec<_>) = listed(&clients).partition(|it| it.get_name().starts_with("kafka-"));
    let (other_clients, own): (Vec<_>, Vec<_>) = listed(&broker).partition(|it| OTHER_CLIENTS.contains(&it.get_name()));
    let style = broker.get_styles().get_header();
    let heading = |text: &str| format!("{style}{text}:{style:#}\n");
    let template = [
        "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned(),
        heading("Commands for a running cluster"),
        lines(&[ottlas, other_clients].concat()),
        heading("Commands for a local broker and its data directories"),
        lines(&own),
        heading("Commands that replace Kafka's and Confluent's tools"),
        lines(&kafkas),
        heading("Broker options"),
        "{options}{after-help}".to_owned(),
    ];
    broker.help_template(template.concat()).after_help(FOOTNOTE).subcommands(listed(&clients).cloned())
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
