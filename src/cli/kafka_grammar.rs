//! Translates the command-line syntax of JOpt Simple, the parser of most Kafka tools, into clap's syntax.
//!
//! A long option may have one dash and be abbreviated. A flag may be repeated. An option that requires a value consumes
//! the next argument, whatever it is. All other arguments are ignored, unless one of them could be the broker's
//! address.

use std::ffi::{OsStr, OsString};

use clap::{Arg, ArgAction, Command};

/// The tools that use argparse4j, whose syntax is the same as clap's.
const WITH_SUBCOMMANDS: [&str; 2] = ["kafka-features", "kafka-metadata-quorum"];
/// The action flags that make `ottla topics` behave like `kafka-topics.sh`.
const TOPIC_ACTIONS: [&str; 5] = ["list", "create", "describe", "alter", "delete"];

/// The arguments of a Kafka tool.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct KafkaArguments {
    pub options: Vec<OsString>,
    /// The arguments that Kafka's tool ignores.
    pub ignored: Vec<OsString>,
    pub wants_version: bool,
}

/// Translates a Kafka tool's arguments into clap's syntax. Returns `None` if they are not the arguments of a Kafka tool
/// that needs translation.
pub(super) fn translate(command: &Command, words: &[OsString]) -> Option<KafkaArguments> {
    // Kafka's tools have no default address. Ignoring `prod:9092` would send the command to another cluster.
    let is_address = |option: &OsString| option.as_encoded_bytes().starts_with(b"--bootstrap-");
    let is_safe = |found: &KafkaArguments| found.ignored.is_empty() || found.options.iter().any(is_address);
    parse_tool_arguments(command, words).filter(is_safe)
}

fn parse_tool_arguments(command: &Command, words: &[OsString]) -> Option<KafkaArguments> {
    match command.get_name() {
        "cluster-id" => {
            let long = |word: &OsString| match word.to_str() {
                Some("-b") => "--bootstrap-server".into(),
                Some("-c") => "--command-config".into(),
                _ => word.clone(),
            };
            Some(KafkaArguments { options: words.iter().map(long).collect(), ..KafkaArguments::default() })
        }
        "topics" => {
            let found = parse(command, words);
            let is_action = |word: &OsString| TOPIC_ACTIONS.iter().any(|action| *word == *format!("--{action}"));
            let has_verb = found.ignored.iter().any(|word| command.find_subcommand(word).is_some());
            (!has_verb && (found.wants_version || found.options.iter().any(is_action))).then_some(found)
        }
        name if WITH_SUBCOMMANDS.contains(&name) => None,
        name => (name == "api-versions" || name.starts_with("kafka-")).then(|| parse(command, words)),
    }
}

fn parse(command: &Command, words: &[OsString]) -> KafkaArguments {
    let mut command = command.clone();
    command.build();
    let mut found = KafkaArguments::default();
    let mut rest = words.iter().peekable();
    while let Some(word) = rest.next() {
        if word == "--" {
            found.ignored.extend(rest.by_ref().cloned());
            break;
        }
        if !is_option(word) {
            found.ignored.push(word.clone());
            continue;
        }
        let text = word.to_str().unwrap_or_default();
        let (name, attached) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value)));
        let Some((argument, long)) = resolve(&command, name) else {
            found.wants_version |= matches!(name, "--version" | "-version");
            // clap either rejects this argument or recognizes it as a short option with an attached value.
            found.options.push(word.clone());
            continue;
        };
        let mut option = OsString::from(format!("--{long}"));
        let values = argument.get_num_args().unwrap_or_default();
        let is_value = |next: &&OsString| values.min_values() > 0 || (values.takes_values() && !is_option(next));
        if let Some(value) = attached.map(OsString::from).or_else(|| rest.next_if(is_value).cloned()) {
            option.push("=");
            option.push(value);
        } else if matches!(argument.get_action(), ArgAction::SetTrue) && found.options.contains(&option) {
            continue;
        }
        found.options.push(option);
    }
    found
}

fn is_option(word: &OsStr) -> bool {
    matches!(word.as_encoded_bytes(), [b'-', _, ..])
}

/// Resolves an option to its argument and long name. Returns `None` if the option is unknown or ambiguous.
fn resolve<'a>(command: &'a Command, option: &str) -> Option<(&'a Arg, &'a str)> {
    let name = option.strip_prefix("--").or_else(|| option.strip_prefix('-')).filter(|name| !name.is_empty())?;
    let named = || command.get_arguments().filter_map(|argument| Some((argument, argument.get_long()?)));
    let names =
        |argument: &'a Arg| argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let is_short = |argument: &Arg| argument.get_short().is_some_and(|short| option == format!("-{short}"));
    if option == "-h" {
        return None;
    }
    let exact = named().find(|&(argument, _)| is_short(argument) || names(argument).any(|long| long == name));
    let mut abbreviated = named().filter(|&(argument, _)| names(argument).any(|long| long.starts_with(name)));
    exact.or_else(|| abbreviated.next().filter(|_| abbreviated.next().is_none()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::commands::ClientCommand;

    /// Translates `line`, and returns the options, followed by `|` and the ignored arguments.
    fn check(line: &str) -> Option<String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let found = translate(ClientCommand::command().find_subcommand(&words[0]).unwrap(), &words[1..])?;
        let all = [found.options, vec!["|".into()], found.ignored].concat();
        Some(all.join(OsStr::new(" ")).into_string().unwrap())
    }

    #[test]
    fn options_are_translated_and_stray_words_are_set_aside() {
        let cases = [
            ("kafka-console-producer -bootstrap-server a:1 -topic t", "--bootstrap-server=a:1 --topic=t |"),
            ("kafka-console-consumer --from-beg true -from-beg -b=a", "--from-beginning --bootstrap-server=a | true"),
            ("kafka-consumer-groups --state --list --shift-by -5", "--state --list --shift-by=-5 |"),
            ("kafka-configs --no-such -bootstrap-s a -- --alter", "--no-such --bootstrap-server=a | --alter"),
            ("kafka-configs --entity-default --entity-default", "--entity-default --entity-default |"),
            ("topics -list -B a:1 b:1", "--list --bootstrap-server=a:1 | b:1"),
            ("topics --list --de", "--list --de |"),
            ("cluster-id -b a:1", "--bootstrap-server a:1 |"),
        ];
        for (line, expected) in cases {
            assert_eq!(check(line).as_deref(), Some(expected), "{line}");
        }
    }

    #[test]
    fn subcommands_and_misplaced_addresses_are_left_to_clap() {
        for line in ["topics", "topics orders", "topics delete a b", "topics create a --list", "topics --list a:1"] {
            assert_eq!(check(line), None, "{line}");
        }
    }
}
