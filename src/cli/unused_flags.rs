//! Warnings about flags that a command accepts, because it shares them with others, but does not use.

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::streaming::warn;
use super::{Cli, Command};

const CONNECTION: &str = "bootstrap-server command-config profile";

/// The command, the flag that the row depends on (if any), and the flags that then have no effect.
const UNUSED: [(&str, &str, &str); 15] = [
    ("balance", "cancel", "all-moves"),
    ("configs set", "", "changed"),
    ("configs delete", "", "changed"),
    ("drain", "cancel", "all-moves"),
    ("encryption", "", "timeout receipt yes"),
    ("encryption status", "", "timeout receipt yes"),
    ("encryption rotate", "", "yes"),
    ("encryption rotate-root", "", "yes"),
    ("encryption new-root-key", "", "timeout receipt yes json"),
    ("encryption new-root-key", "", CONNECTION),
    ("erase", "list", "timeout receipt yes registry-url key keys-file"),
    ("erase", "order", "yes key keys-file"),
    ("erase", "hex", "registry-url"),
    ("roles presets", "", CONNECTION),
    ("schemas show", "id", "deleted"),
];

/// Warns about the flags of a parsed command line that are in [`UNUSED`].
pub(super) fn warn_of_unused(mut matches: &ArgMatches) {
    let mut path = Vec::new();
    while let Some((name, below)) = matches.subcommand() {
        path.push(name);
        matches = below;
    }
    let path = path.join(" ");
    let is_given = |flag: &str| matches.value_source(&flag.replace('-', "_")) == Some(ValueSource::CommandLine);
    for (_, mode, flags) in UNUSED.into_iter().filter(|(command, ..)| *command == path) {
        let context = match mode {
            "" => format!("on `ottla {path}`"),
            _ if is_given(mode) => format!("with --{mode}"),
            _ => continue,
        };
        flags
            .split(' ')
            .filter(|flag| is_given(flag))
            .for_each(|flag| warn(&format!("--{flag} has no effect {context}")));
    }
}

/// The broker's flags are accepted before and after any of its commands, but some commands read no broker settings.
/// For a client among those, a `--config` file that names a cluster is its client properties file.
pub(super) fn settle_broker_flags(cli: &Cli) {
    let client = match &cli.command {
        Some(Command::Redrive(redrive)) => Some(&redrive.client),
        Some(Command::Schemas(schemas)) => Some(&schemas.access.client),
        Some(Command::Doctor(doctor)) => Some(&doctor.client),
        Some(Command::RestoreTopic(restore)) if !restore.needs_settings() => None,
        Some(Command::Verify(verify)) if !verify.needs_settings() => None,
        Some(Command::Dump(dump)) if !dump.needs_settings() => None,
        Some(Command::Storage(storage)) if !storage.needs_settings() => None,
        Some(Command::Docs { .. } | Command::Text { .. } | Command::Completion(_) | Command::Restore(_)) => None,
        _ => return,
    };
    let is_adopted = client
        .zip(cli.config.as_deref())
        .is_some_and(|(client, file)| client.adopt(file, matches!(cli.command, Some(Command::Schemas(_)))));
    let advice = if client.is_some() { "; to select a cluster, use --profile or --command-config" } else { "" };
    let flags = [
        ("--config", cli.config.is_some() && !is_adopted),
        ("--override", !cli.overrides.is_empty()),
        ("--data-dir", cli.data_dir.is_some()),
    ];
    for (flag, _) in flags.into_iter().filter(|(_, is_given)| *is_given) {
        warn(&format!("{flag} is a broker option and has no effect on this command{advice}"));
    }
}
