//! Both command lines as one: the list in `ottla --help`, and what shells complete.

use std::io::Write;
use std::process::ExitCode;

use clap::{Arg, Args, Command, CommandFactory};
use clap_complete::Shell;

use super::commands::ClientCommand;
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
  ottla status --profile production              # uses ~/.config/ottla/profiles/production.properties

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
        // The broker's flags are global, and would be offered for clients too.
        let flags: Vec<Arg> = broker.get_arguments().map(|flag| flag.clone().global(false)).collect();
        let own = listed(&broker).map(|command| command.clone().args(&flags));
        let whole = Command::new("ottla").version(env!("CARGO_PKG_VERSION")).args(&flags).subcommands(own);
        let mut whole = whole.subcommands(listed(&ClientCommand::command()).cloned());
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut whole, "ottla", &mut script);
        note_write(std::io::stdout().write_all(&script));
        ExitCode::SUCCESS
    }
}

/// The broker's command line with the clients in its help, and among what it suggests for a misspelt command.
pub(super) fn with_clients(broker: Command) -> Command {
    let clients = ClientCommand::command();
    let (other_clients, own): (Vec<_>, Vec<_>) = listed(&broker).partition(|it| OTHER_CLIENTS.contains(&it.get_name()));
    let style = broker.get_styles().get_header();
    let heading = |text: &str| format!("{style}{text}:{style:#}\n");
    let template = [
        "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned(),
        heading("Commands for a running cluster"),
        lines(listed(&clients).chain(other_clients)),
        heading("Commands for a local broker and its data directories"),
        lines(own.into_iter()),
        heading("Broker options"),
        "{options}{after-help}".to_owned(),
    ];
    broker.help_template(template.concat()).after_help(FOOTNOTE).subcommands(listed(&clients).cloned())
}

fn listed(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|command| !command.is_hide_set())
}

fn lines<'a>(commands: impl Iterator<Item = &'a Command>) -> String {
    let about = |command: &Command| command.get_about().map(ToString::to_string).unwrap_or_default();
    commands.map(|command| format!("  {:17}{}\n", command.get_name(), about(command))).collect::<String>() + "\n"
}
