//! Command-line syntax shared by all of Ottla's own commands: subcommand synonyms, options that precede the command,
//! and topic arguments.

use std::ffi::OsString;

use clap::{Args, Command};

/// A subcommand that has one of these names also accepts the others.
const SYNONYMS: [&[&str]; 6] = [
    &["list", "ls"],
    &["describe", "show"],
    &["create", "add"],
    &["alter", "set"],
    &["delete", "remove", "rm"],
    &["seek", "reset", "reset-offsets"],
];
/// The options that take a value and may precede the command.
const LEADING_OPTIONS: [&str; 4] = ["--profile", "--command-config", "--bootstrap-server", "-B"];

// Selects one topic. Not a doc comment, because clap would use it as the command's help text.
#[derive(Args)]
#[group(required = true, multiple = false)]
pub(super) struct TopicArg {
    /// The topic.
    #[arg(value_name = "TOPIC")]
    name: Option<String>,

    /// The topic, as an alternative to the argument.
    #[arg(long, short)]
    topic: Option<String>,
}

// Selects one or more topics.
#[derive(Args)]
#[group(required = true, multiple = true)]
pub(super) struct TopicListArgs {
    /// One or more topics.
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    names: Vec<String>,

    /// A topic, as an alternative to the argument; can be repeated.
    #[arg(long, short, value_delimiter = ',')]
    topic: Vec<String>,
}

impl TopicArg {
    pub(super) fn name(&self) -> &str {
        self.name.as_deref().or(self.topic.as_deref()).unwrap_or_default()
    }
}

impl TopicListArgs {
    /// Returns the topic names in the given order, without duplicates.
    pub(super) fn names(&self) -> Vec<&str> {
        let mut seen = std::collections::BTreeSet::new();
        let mut names = Vec::from_iter(self.names.iter().chain(&self.topic).map(String::as_str));
        names.retain(|name| seen.insert(*name));
        names
    }
}

/// Adds the [`SYNONYMS`] to the subcommands of each command.
pub(super) fn with_synonyms(root: Command) -> Command {
    root.mut_subcommands(|command| {
        let taken = command.get_subcommands().flat_map(Command::get_name_and_visible_aliases);
        let taken: Vec<String> = taken.map(str::to_owned).collect();
        command.mut_subcommands(|verb| {
            let words = SYNONYMS.into_iter().find(|words| words.contains(&verb.get_name())).unwrap_or_default();
            verb.visible_aliases(words.iter().copied().filter(|word| !taken.iter().any(|name| name == word)))
        })
    })
}

/// Moves the shared options that precede the command to after the command and its subcommand.
pub(super) fn with_options_last(mut words: Vec<OsString>, tree: impl FnOnce() -> Command) -> Vec<OsString> {
    let mut end = 1;
    while let Some(word) = words.get(end).and_then(|word| word.to_str()) {
        end += match word.split_once('=') {
            None if LEADING_OPTIONS.contains(&word) => 2,
            None if word == "--json" => 1,
            Some((name, _)) if LEADING_OPTIONS.contains(&name) => 1,
            _ => break,
        };
    }
    if end > 1 && end < words.len() {
        let tree = tree();
        let mut command = &tree;
        let mut depth = 0;
        while let Some(next) = words.get(end + depth).and_then(|word| command.find_subcommand(word)) {
            command = next;
            depth += 1;
        }
        words[1..end + depth].rotate_right(depth);
    }
    words
}
