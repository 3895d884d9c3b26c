//! Removes secrets from the stack trace of a connector or a task. Pure.
//!
//! An exception message may quote any part of any value, escaped or truncated. Hidden values are therefore split into
//! words, and every word of a message that matches one is replaced. Stack frames and exception classes come from code,
//! not from the configuration, and are kept: a gap in a well-known name would reveal the word that matched.
//!
//! Invariant: if the secrets are not known, no message is shown.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use regex::Regex;

use crate::responses::RawConfig;
use crate::visibility::{is_class_name, is_visible};
use ottla_admin::connect::HIDDEN;
use ottla_config::connect::ConnectSettings;

/// What the name of a credential contains.
const CREDENTIAL_NAME: &str = concat!(
    "password|passwd|pwd|passphrase|secret|token|credential|jaas|authorization|signature|user[._-]?info|",
    r"(?:access|account|api|private|shared)[._-]?key|(?-u:\b)(?:sig|pass)(?-u:\b)",
);

/// Words of URLs, JAAS entries and queries that are also common in messages. They are secret only as a whole value.
const SYNTAX_WORDS: &[&str] = &[
    "and", "apache", "common", "for", "from", "http", "https", "in", "is", "jdbc", "kafka", "not", "null", "of", "on",
    "or", "org", "password", "required", "security", "the", "to", "user", "username",
];

/// A word matches if it shares this many consecutive bytes with a word of a secret.
const FRAGMENT_BYTES: usize = 8;
/// A shorter value is replaced only where it is a word of its own.
const SUBSTRING_BYTES_MIN: usize = 4;
/// These bound the work for one trace. Beyond them, messages are hidden.
const SECRETS_MAX: usize = 1000;
const SECRET_BYTES_MAX: usize = 256 << 10;
const LINE_BYTES_MAX: usize = 4096;
/// Beyond half of this size only messages are kept, because the root cause comes last.
const TRACE_BYTES_MAX: usize = 64 << 10;

/// Credentials that are recognizable without knowing them. The first group that matched is the secret.
static CREDENTIALS: LazyLock<Regex> = LazyLock::new(|| {
    let value = r#""(?:\\.|[^"\\])*"|'[^']*'|\{[^}]*\}|(?:(?:basic|bearer) +)?[^ ]+"#;
    let patterns = [
        r"://([^ ]*)@".to_owned(),
        r"jdbc:[a-z:]+([^ ]+)@".to_owned(),
        format!(r#"(?:{CREDENTIAL_NAME})[a-z0-9._-]*[\\"']* *[=:] *({value})"#),
        r"(?:basic|bearer) +([a-z0-9+/=._~-]{16,})".to_owned(),
    ];
    Regex::new(&format!("(?i){}", patterns.join("|"))).expect("the pattern is valid")
});

/// Redacts the traces of one connector.
#[derive(Default)]
pub(crate) struct TraceRedactor {
    /// Whole values.
    values: BTreeSet<String>,
    /// In lowercase, as are the fragments.
    words: BTreeSet<String>,
    fragments: BTreeSet<[u8; FRAGMENT_BYTES]>,
    /// Why all messages are hidden.
    note: Option<String>,
}

/// True if the text contains something that looks like a password or a token.
pub(crate) fn has_credentials(text: &str) -> bool {
    CREDENTIALS.is_match(text)
}

/// True if a key of a configuration looks like that of a password or a token.
pub(crate) fn is_credential_key(key: &str) -> bool {
    static NAME: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(&format!("(?i){CREDENTIAL_NAME}")).expect("the pattern is valid"));
    NAME.is_match(key)
}

impl TraceRedactor {
    /// `config` is `None` if the worker did not report it.
    pub(crate) fn new(config: Option<&RawConfig>, settings: &ConnectSettings) -> TraceRedactor {
        let without_messages = |why: &str| TraceRedactor {
            note: Some(format!("Exception messages are hidden, because {why}")),
            ..TraceRedactor::default()
        };
        let Some(config) = config else { return without_messages("the connector's secrets are unknown") };
        let entries = config.iter().filter_map(|(key, value)| Some((key, value.as_deref()?.trim())));
        if !settings.shows_provider_messages && entries.clone().any(|(_, value)| has_placeholder(value)) {
            let setting = format!("{}provider.messages.enable", settings.prefix);
            return without_messages(&format!(
                "they may contain secrets from a config provider. See the worker's log, or set {setting}=true"
            ));
        }
        let hidden = entries.filter(|(key, value)| !is_visible(key, value, &settings.visible_keys));
        let mut secrets = Vec::from_iter(hidden.map(|(_, value)| value));
        if let Some(user_info) = &settings.user_info {
            secrets.push(user_info.reveal());
            secrets.extend(user_info.reveal().split_once(':').map(|(_, password)| password));
        }
        if secrets.len() > SECRETS_MAX || secrets.iter().map(|secret| secret.len()).sum::<usize>() > SECRET_BYTES_MAX {
            return without_messages("the configuration is too large to check them for secrets");
        }
        let mut redactor = TraceRedactor::default();
        secrets.into_iter().for_each(|secret| redactor.add(secret));
        redactor
    }

    /// A sentence for the user if all messages are hidden.
    pub(crate) fn note(&self) -> Option<&str> {
        self.note.as_deref()
    }

    pub(crate) fn redact(&self, trace: &str) -> String {
        let mut redacted = String::new();
        let mut omitted = 0;
        let mut read_bytes = 0;
        for whole_line in trace.lines() {
            let line = truncated(whole_line);
            let is_frame = read_bytes < TRACE_BYTES_MAX && is_frame(line);
            if read_bytes >= TRACE_BYTES_MAX / if is_frame { 2 } else { 1 } {
                omitted += 1;
                continue;
            }
            read_bytes += whole_line.len().min(LINE_BYTES_MAX) + 1;
            let (code, message) = if is_frame { (line, "") } else { split_heading(line) };
            redacted.push_str(code);
            redacted.push_str(&self.redact_message(message));
            redacted.push_str(if line.len() < whole_line.len() { " [truncated]\n" } else { "\n" });
        }
        if omitted > 0 {
            redacted.push_str(&format!("\t... {omitted} lines omitted\n"));
        }
        redacted
    }

    fn add(&mut self, secret: &str) {
        let decoded = percent_decode_str(secret).decode_utf8_lossy();
        let encoded = utf8_percent_encode(secret, NON_ALPHANUMERIC).to_string();
        for spelling in [secret, &decoded, &encoded, &BASE64.encode(secret)] {
            for word in words(spelling).map(|range| spelling[range].to_lowercase()) {
                self.fragments.extend(fragments(&word).filter(|_| !SYNTAX_WORDS.contains(&word.as_str())));
                if word.len() == spelling.len() || !SYNTAX_WORDS.contains(&word.as_str()) {
                    self.words.insert(word);
                }
            }
        }
        // A password within a URL or a JAAS entry is a value of its own, whichever words it consists of.
        let inner = credential_ranges(secret).flat_map(|range| secret[range].split([':', '"', '\'', '&', ';']));
        let values = std::iter::once(secret).chain(inner.take(8));
        self.values.extend(values.filter(|value| value.len() >= SUBSTRING_BYTES_MIN).map(str::to_owned));
    }

    fn redact_message(&self, message: &str) -> String {
        if self.note.is_some() && !message.is_empty() {
            return HIDDEN.to_owned();
        }
        let mut ranges = Vec::from_iter(credential_ranges(message));
        ranges.extend(words(message).filter(|range| self.is_secret_word(&message[range.clone()])));
        for value in self.values.iter().filter(|value| value.len() <= message.len()) {
            ranges.extend(message.match_indices(value.as_str()).map(|(start, _)| start..start + value.len()));
        }
        ranges.sort_by_key(|range| range.start);
        let mut redacted = String::new();
        let mut end = 0;
        for range in ranges {
            // The punctuation between two parts of a secret belongs to it.
            let gap = message.get(end..range.start).unwrap_or_default();
            if redacted.is_empty() || gap.contains(|c: char| c.is_alphanumeric() || c.is_whitespace()) {
                redacted.push_str(gap);
                redacted.push_str(HIDDEN);
            }
            end = end.max(range.end);
        }
        redacted + &message[end..]
    }

    fn is_secret_word(&self, word: &str) -> bool {
        let word = word.to_lowercase();
        self.words.contains(&word) || fragments(&word).any(|fragment| self.fragments.contains(&fragment))
    }
}

/// True for `${provider:key}`, but not for the `${topic}` of some connectors.
fn has_placeholder(value: &str) -> bool {
    value.split("${").skip(1).any(|rest| rest.split_once('}').is_some_and(|(inside, _)| inside.contains(':')))
}

fn credential_ranges(text: &str) -> impl Iterator<Item = Range<usize>> {
    CREDENTIALS.captures_iter(text).filter_map(|groups| Some(groups.iter().skip(1).flatten().next()?.range()))
}

/// The runs of letters and digits.
fn words(text: &str) -> impl Iterator<Item = Range<usize>> {
    static WORD: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"[\pL\pN]+").expect("the pattern is valid"));
    WORD.find_iter(text).map(|word| word.range())
}

fn fragments(word: &str) -> impl Iterator<Item = [u8; FRAGMENT_BYTES]> {
    word.as_bytes().windows(FRAGMENT_BYTES).filter_map(|window| window.try_into().ok())
}

/// Cuts a long line at a space, so that no secret is cut to a part that is too short to be recognized.
fn truncated(line: &str) -> &str {
    if line.len() <= LINE_BYTES_MAX {
        return line;
    }
    let space = line.as_bytes()[..LINE_BYTES_MAX].iter().rposition(|byte| *byte == b' ');
    &line[..space.unwrap_or(0)]
}

/// True for `\tat a.B.c(B.java:1)` and `\t... 5 more`.
fn is_frame(line: &str) -> bool {
    const PATTERN: &str = concat!(
        r"^\t+(?:\.\.\. [0-9]+ more|at [A-Za-z0-9_$./<>@-]+",
        r"\((?:[A-Za-z0-9_$]+\.[a-z]+(?::[0-9]+)?|Native Method|Unknown Source)\))$",
    );
    static FRAME: LazyLock<Regex> = LazyLock::new(|| Regex::new(PATTERN).expect("the pattern is valid"));
    FRAME.is_match(line)
}

/// Splits `Caused by: a.BException: message` before the message. Any other line is all message.
fn split_heading(line: &str) -> (&str, &str) {
    let rest = line.trim_start_matches('\t');
    let rest = ["Caused by: ", "Suppressed: "].iter().find_map(|prefix| rest.strip_prefix(prefix)).unwrap_or(rest);
    let (class, message) = rest.split_once(": ").unwrap_or((rest, ""));
    let is_exception = is_class_name(class) && ["Exception", "Error"].iter().any(|end| class.ends_with(end));
    line.split_at(line.len() - if is_exception { message.len() } else { rest.len() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::connect::connect_clusters;
    use ottla_config::{Config, Sources};

    fn redactor(entries: &[(&str, &str)], shows_provider_messages: bool) -> TraceRedactor {
        let overrides = [("urls", "http://a"), ("basic.auth.user.info", "ottla:workerpass")];
        let overrides = overrides.map(|(key, value)| (format!("ottla.connect.{key}"), value.to_owned())).into();
        let broker = Config::load(Sources { overrides, ..Sources::default() }).unwrap().config;
        let settings = ConnectSettings { shows_provider_messages, ..connect_clusters(&broker).remove(0) };
        let config = entries.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect();
        TraceRedactor::new(Some(&config), &settings)
    }

    /// The message of an exception, for a connector with one hidden value.
    #[track_caller]
    fn check(secret: &str, message: &str, expected: &str) {
        let redactor = redactor(&[("unknown", secret), ("topics", "orders")], false);
        assert_eq!(redactor.redact(&format!("a.BException: {message}")), format!("a.BException: {expected}\n"));
    }

    #[test]
    fn a_secret_is_removed_however_it_is_quoted() {
        check("hunter2", "Invalid value hunter2 for orders", "Invalid value [hidden] for orders");
        check("hunter2", "xhunter2y HUNTER2", "x[hidden]y [hidden]");
        check("ab", "ab, about", "[hidden], about");
        check("password", "bad password", "bad [hidden]");
        check("p@ss/w:rd", "got p%40ss%2Fw%3Ard or \"p@ss\\/w:rd\"", "got [hidden] or \"[hidden]\"");
        check("correcthorsebattery", "key correcthor...", "key [hidden]...");
        check("MIIEvQIBADAN\nBgkqhkiG9w0B", "bad MIIEvQIBADAN\\nBgkqhkiG9w0B", "bad [hidden]");
        check("admin:hunter2", "sent YWRtaW46aHVudGVyMg==", "sent [hidden]==");
        check("größe-Ω", "é größe-Ω é", "é [hidden] é");
    }

    #[test]
    fn a_part_of_a_value_is_removed() {
        check("jdbc:mysql://app:s%33cret@db/shop", "denied for user with s3cret", "denied for user with [hidden]");
        check("Module required username=\"u1\" password=\"kafka\";", "no kafka here", "no [hidden] here");
        check("{\"private_key\": \"abc123\"}", "cannot parse abc123", "cannot parse [hidden]");
    }

    #[test]
    fn credentials_from_elsewhere_are_removed() {
        check("x1", "at https://u:other@host/a", "at https://[hidden]@host/a");
        check("x1", "Module required password=\"two words\"; end", "Module required password=[hidden]; end");
        check(
            "x1",
            "{\"apiKey\":\"other\"} Authorization: Bearer a.b",
            "{\"apiKey\":[hidden]} Authorization: [hidden]",
        );
        check("x1", "workerpass b3R0bGE6d29ya2VycGFzcw==", "[hidden] [hidden]==");
    }

    const TRACE: &str = "org.postgresql.PSQLException: no postgres\nsecond line\n\
        \tat org.postgresql.Driver.connect(Driver.java:7)\n\
        \tat java.base/java.lang.Thread.run(Unknown Source)\nCaused by: java.io.EOFException\n\t... 2 more\n";

    #[test]
    fn frames_and_classes_are_kept() {
        let redacted = redactor(&[("db.password", "postgres")], false).redact(TRACE);
        assert_eq!(redacted, TRACE.replace("no postgres", "no [hidden]"));
    }

    #[test]
    fn messages_are_hidden_if_a_provider_has_the_secrets() {
        let config = [("db.password", "${file:/run/db:password}")];
        let expected = TRACE.replace("no postgres", HIDDEN).replace("second line", HIDDEN);
        assert_eq!(redactor(&config, false).redact(TRACE), expected);
        assert!(redactor(&config, false).note().unwrap().contains("ottla.connect.provider.messages.enable=true"));
        assert_eq!(redactor(&config, true).redact(TRACE), TRACE);
        assert_eq!(redactor(&[("table.name.format", "${topic}")], false).redact(TRACE), TRACE);
    }

    #[test]
    fn a_long_trace_keeps_its_root_cause() {
        let frames = "\tat a.B.c(B.java:1)\n".repeat(100_000);
        let trace = format!("a.BException: {}\n{frames}Caused by: a.CError: root\n", "é ".repeat(100_000));
        let redacted = redactor(&[], false).redact(&trace);
        assert!(redacted.len() < TRACE_BYTES_MAX && redacted.contains("Caused by: a.CError: root\n"));
        assert!(redacted.contains("é [truncated]\n") && redacted.ends_with(" lines omitted\n"));
    }
}
