//! Generates `docs/reference/configuration.md` from the settings table.
//!
//! Invariants: pure; the same table always produces the same text.

use super::table::{BROKER_ROWS, GROUP_ROWS, SUBSCRIPTION_ROWS, SettingRow, SettingSupport, TOPIC_ROWS, Update};

const INTRODUCTION: &str = "\
# Configuration

Generated from `src/config/table.rs`; do not edit.

Ottla uses the same setting names as Apache Kafka 4.4, so you can start it with an existing `server.properties` file.
Most settings that are specific to Ottla start with `ottla.`.

If a setting is defined in more than one place, the source that comes first in this list takes precedence:

1. Dynamic per-broker configuration (`kafka-configs.sh --entity-type brokers --entity-name <id>`).
2. Dynamic cluster-wide configuration (`--entity-default`).
3. The command line (`--override key=value`).
4. Environment variables. Prefix the uppercase name with `KAFKA_` or `KAFKA_CFG_`, and replace `.` with `_`, `_` with
   `__`, and `-` with `___`. For example, `KAFKA_NUM_PARTITIONS` sets `num.partitions`.
5. The configuration file (`--config`), encoded in UTF-8, Latin-1 or UTF-16.
6. The default value.

An invalid value fails startup. A setting that is unknown or has no effect in Ottla is accepted with a warning. In the
tables, *No effect* marks the settings that Ottla ignores, and *In Ottla* describes a difference from Kafka.

The *Dynamic* column shows whether a setting can be changed at runtime: `cluster` means per broker or cluster-wide, and
`broker` means per broker only. If the column is empty, a change requires a restart.
";

/// The text of `docs/reference/configuration.md`.
pub fn configuration_markdown() -> String {
    let mut text = INTRODUCTION.to_owned();
    let mut section = "";
    let mut rows: Vec<_> = BROKER_ROWS.iter().collect();
    // Settings added in later releases are in a separate table, and are merged into the section of the same name.
    rows.sort_by_key(|row| BROKER_ROWS.iter().position(|first| first.section == row.section));
    for row in rows {
        if row.section != section {
            section = row.section;
            text.push_str(&format!("\n## {section}\n\n"));
            text.push_str(
                "| Name | Type | Default | Valid values | Dynamic | Description |\n|---|---|---|---|---|---|\n",
            );
        }
        text.push_str(&line(row, dynamic(row.update)));
    }
    text.push_str("\n## Topics\n\nAll topic settings can be changed at runtime. ");
    text.push_str(
        "If a topic does not override a setting, the broker setting in the *Broker default* column applies.\n\n",
    );
    text.push_str(
        "| Name | Type | Default | Valid values | Broker default | Description |\n|---|---|---|---|---|---|\n",
    );
    for row in TOPIC_ROWS {
        let keys: Vec<String> = row.synonyms.iter().map(|(key, _)| format!("`{key}`")).collect();
        text.push_str(&line(row, &keys.join(", ")));
    }
    text.push_str("\n## Groups\n\nThese settings apply to a single group (resource type GROUP). ");
    text.push_str(
        "If a group does not override a setting, the broker setting in the *Broker default* column applies.\n\n",
    );
    text.push_str(
        "| Name | Type | Default | Valid values | Broker default | Description |\n|---|---|---|---|---|---|\n",
    );
    for row in GROUP_ROWS {
        let keys: Vec<String> = row.synonyms.iter().map(|(key, _)| format!("`{key}`")).collect();
        text.push_str(&line(row, &keys.join(", ")));
    }
    text.push_str("\n## Client metrics\n\nThese settings define a client metrics subscription ");
    text.push_str("(resource type CLIENT_METRICS, KIP-714).\n\n");
    text.push_str("| Name | Type | Default | Valid values | Dynamic | Description |\n|---|---|---|---|---|---|\n");
    for row in SUBSCRIPTION_ROWS {
        text.push_str(&line(row, dynamic(row.update)));
    }
    text
}

fn dynamic(update: Update) -> &'static str {
    match update {
        Update::ReadOnly => "",
        Update::PerBroker => "broker",
        Update::ClusterWide => "cluster",
        Update::PerTopic => "topic",
        Update::PerGroup => "group",
        Update::PerSubscription => "subscription",
    }
}

fn line(row: &SettingRow, fifth: &str) -> String {
    let default = match row.default {
        None => "null".to_owned(),
        Some("") => "empty".to_owned(),
        Some(text) => format!("`{text}`"),
    };
    let kind = row.kind.name().to_lowercase();
    let effect = match row.honoured {
        SettingSupport::Yes => row.help.to_owned(),
        SettingSupport::Partly(what) => format!("{} *In Ottla: {what}.*", row.help),
        SettingSupport::Ignored(why) => format!("{} *No effect: {why}.*", row.help),
    };
    format!("| `{}` | {kind} | {default} | {} | {fifth} | {effect} |\n", row.name, row.valid.allowed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_one_line() {
        let text = configuration_markdown();
        for row in BROKER_ROWS {
            let start = format!("| `{}` |", row.name);
            let elsewhere = TOPIC_ROWS.iter().chain(GROUP_ROWS).filter(|other| other.name == row.name).count();
            let lines = text.lines().filter(|line| line.starts_with(&start)).count();
            assert_eq!(lines, 1 + elsewhere, "{}", row.name);
        }
        // A bar inside a cell would break the table.
        let cells = |line: &str| line.matches('|').count();
        assert!(text.lines().filter(|line| line.starts_with('|')).all(|line| cells(line) == 7));
    }

    #[test]
    fn a_line_says_what_matters() {
        let text = configuration_markdown();
        let threads = "| `num.io.threads` | int | `8` | [1,...] | cluster | The number of request handler threads. \
                       *No effect: Ottla has one shared thread pool instead of Kafka's separate pools.* |";
        assert!(text.contains(threads));
        let retention = "| `retention.ms` | long | `604800000` | [-1,...] | `log.retention.ms`, \
                         `log.retention.minutes`, `log.retention.hours` |";
        assert!(text.contains(retention));
    }
}
