//! Warnings about flags that a command accepts but does not use, either never or not in combination with other flags.

use std::path::PathBuf;

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::streaming::warn;
use super::{Cli, Command};

const CONNECTION: &str = "bootstrap-server command-config profile";
const COLUMNS: &str = "timestamps offsets headers keys";
const NO_COLUMNS: &str = "!timestamps !offsets !headers !keys";
const QUOTA_FLAGS: &str = "!topic !broker !cluster !group";
const PARTITION_FILTERS: &str =
    "under-replicated-partitions unavailable-partitions under-min-isr-partitions at-min-isr-partitions";

/// The command, the condition, and the flags that then have no effect.
///
/// A condition lists the flags that are all given and, after a `!`, those that are all absent. A flag whose argument ID
/// differs from its name is written `name=id`.
const UNUSED: &[(&str, &str, &str)] = &[
    ("balance", "cancel", "all-moves"),
    ("balance", "dry-run", "wait"),
    ("balance", "json", "all-moves"),
    ("cluster-mirrors", "failed", "partitions"),
    ("cluster-mirrors", "json", "partitions"),
    ("configs", QUOTA_FLAGS, "changed"),
    ("configs describe", QUOTA_FLAGS, "changed"),
    ("configs set", "", "changed"),
    ("configs delete", "", "changed"),
    ("consume", "json", COLUMNS),
    ("consume", NO_COLUMNS, "separator"),
    ("consume", "!last", "follow"),
    ("drain", "cancel", "all-moves"),
    ("drain", "dry-run", "wait"),
    ("drain", "json", "all-moves"),
    ("dump", "metadata", "topic partition offsets records"),
    ("encryption", "", "timeout receipt yes"),
    ("encryption status", "", "timeout receipt yes"),
    ("encryption rotate", "", "yes"),
    ("encryption rotate-root", "", "yes"),
    ("encryption new-root-key", "", "timeout receipt yes json"),
    ("encryption new-root-key", "", CONNECTION),
    ("erase", "list", "timeout receipt yes registry-url key keys-file"),
    ("erase", "order", "yes key keys-file"),
    ("erase", "hex", "registry-url"),
    ("get", "json", COLUMNS),
    ("get", NO_COLUMNS, "separator"),
    ("produce", "!json", "ignore-partitions"),
    ("produce", "json partition", "ignore-partitions"),
    ("produce", "!key !key-separator !tombstones !json", "partitioner"),
    ("produce", "tombstones !key-separator", "subject schema-version message"),
    ("redrive", "dry-run", "rate"),
    ("restore-cluster", "list", "brokers generation skip-topic"),
    ("roles presets", "", CONNECTION),
    ("schemas show", "id", "deleted"),
    ("topics", "!create", "replication-factor config=settings if-not-exists"),
    ("topics", "!create !alter", "partitions replica-assignment"),
    ("topics", "!list !describe", "exclude-internal"),
    ("topics", "!describe !alter !delete", "if-exists"),
    ("topics", "describe !topic", "if-exists"),
    ("topics", "!describe", "topics-with-overrides"),
    ("topics", "!describe", PARTITION_FILTERS),
    ("verify", "!receipt", "ignore-object-versions"),
];

/// Flags that have no effect unless a directory is encrypted. Each entry has the command, the condition, the ID of the
/// argument that lists the directories, and the flags.
const FOR_ENCRYPTED: [(&str, &str, &str, &str); 3] = [
    ("dump", "", "directories", "key-ring=rings"),
    ("restore-topic", "", "backups", "key-ring=rings"),
    ("verify", "!receipt", "directories", "key-ring=rings without-keys"),
];

/// Warns about the flags of a parsed command line that are in [`UNUSED`] or [`FOR_ENCRYPTED`].
pub(super) fn warn_unused_flags(mut matches: &ArgMatches) {
    let mut path = Vec::new();
    while let Some((name, below)) = matches.subcommand() {
        path.push(name);
        matches = below;
    }
    let path = path.join(" ");
    for &(command, condition, flags) in UNUSED {
        if command == path && holds(matches, condition) {
            warn_given_flags(matches, flags, &context(command, condition));
        }
    }
    for (command, condition, id, flags) in FOR_ENCRYPTED {
        if command == path && holds(matches, condition) {
            let directories: Vec<PathBuf> = matches.get_many::<PathBuf>(id).into_iter().flatten().cloned().collect();
            if !ottla_offline::is_encrypted(&directories) {
                warn_given_flags(matches, flags, "because no encrypted data was found");
            }
        }
    }
}

/// Handles the broker's flags, which are accepted before and after any of its commands, although some commands read no
/// broker settings. If such a command is a client, a `--config` file that specifies a cluster is used as its client
/// properties file.
pub(super) fn resolve_broker_flags(cli: &Cli) {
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

fn holds(matches: &ArgMatches, condition: &str) -> bool {
    condition.split_whitespace().all(|word| match word.strip_prefix('!') {
        Some(flag) => !is_given(matches, flag),
        None => is_given(matches, word),
    })
}

fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(&id.replace('-', "_")) == Some(ValueSource::CommandLine)
}

fn warn_given_flags(matches: &ArgMatches, flags: &str, context: &str) {
    for flag in flags.split(' ') {
        let (name, id) = flag.split_once('=').unwrap_or((flag, flag));
        if is_given(matches, id) {
            warn(&format!("--{name} has no effect {context}"));
        }
    }
}

/// Describes a condition in words, such as "with --tombstones and without --key-separator".
fn context(command: &str, condition: &str) -> String {
    let given: Vec<&str> = condition.split_whitespace().filter(|word| !word.starts_with('!')).collect();
    let absent: Vec<&str> = condition.split_whitespace().filter_map(|word| word.strip_prefix('!')).collect();
    match (given.is_empty(), absent.is_empty()) {
        (true, true) => format!("on `ottla {command}`"),
        (false, true) => format!("with --{}", given.join(" and --")),
        (true, false) => format!("without --{}", absent.join(" or --")),
        (false, false) => format!("with --{} and without --{}", given.join(" and --"), absent.join(" or --")),
    }
}
