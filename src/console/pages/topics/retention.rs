//! The preview of a change to a topic's settings that makes more of its records eligible for deletion.

use maud::{Markup, html};

use crate::kit::Visit;
use crate::kit::parts::{Tone, banner};
use ottla_base::phrases::{byte_size, counted, grouped, time_span};
use ottla_client::{ConfigDescription, EARLIEST, LATEST, PartitionName, TopicDescription, Visible};

/// What a topic's settings let the broker delete. `None` is no limit.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct RetentionLimits {
    ms: Option<i64>,
    bytes: Option<i64>,
    compacts: bool,
}

impl RetentionLimits {
    /// With `change`, a name and a value, in place of that setting's current value.
    pub(super) fn of(configs: &[ConfigDescription], change: Option<(&str, &str)>) -> RetentionLimits {
        let value = |name: &str| match change {
            Some((changed, value)) if changed == name => Some(value),
            _ => configs.iter().find(|config| config.effective.name == name)?.effective.value.as_deref(),
        };
        let has = |policy| value("cleanup.policy").unwrap_or_default().split(',').any(|it| it.trim() == policy);
        let limit = |name| value(name)?.trim().parse().ok().filter(|limit| *limit >= 0 && has("delete"));
        RetentionLimits { ms: limit("retention.ms"), bytes: limit("retention.bytes"), compacts: has("compact") }
    }

    /// The limits that are stricter than those `before`; `None` if there is none.
    pub(super) fn stricter_than(self, before: RetentionLimits) -> Option<RetentionLimits> {
        let lower = |new: Option<i64>, old: Option<i64>| new.filter(|new| *new < old.unwrap_or(i64::MAX));
        let (ms, bytes) = (lower(self.ms, before.ms), lower(self.bytes, before.bytes));
        let compacts = self.compacts && !before.compacts;
        (ms.is_some() || bytes.is_some() || compacts).then_some(RetentionLimits { ms, bytes, compacts })
    }

    /// What these limits would do to the records that the topic has now.
    pub(super) async fn effect(self, visit: &Visit, topic: &TopicDescription) -> Markup {
        let mut effects = Vec::new();
        if let Some(ms) = self.ms {
            effects.push(expired(visit, topic, ms).await);
        }
        if let Some(bytes) = self.bytes {
            effects.push(oversized(visit, topic, bytes.unsigned_abs()).await);
        }
        if self.compacts {
            effects.push("Compaction will delete all but the latest record of each key.".to_owned());
        }
        let details = html! {
            @for effect in effects { p { (effect) } }
            p { "Deleted records cannot be recovered. Records are deleted even if consumers have not read them." }
        };
        banner(Tone::Warn, "This change shortens retention and has not been saved yet", details)
    }
}

async fn expired(visit: &Visit, topic: &TopicDescription, retention_ms: i64) -> String {
    let names = || topic.partitions.iter().map(|partition| PartitionName::new(&topic.name, partition.index));
    let client = visit.client();
    let at = async |time| client.offsets_at(&names().map(|name| (name, time)).collect(), Visible::Everything).await;
    let starts = at(EARLIEST).await;
    let first_kept = at(visit.now_ms().saturating_sub(retention_ms).max(0)).await;
    let ends = at(LATEST).await;
    let (mut older, mut all, mut known) = (0u64, 0u64, 0);
    for name in names() {
        if let (Ok(start), Ok(kept), Ok(end)) = (&starts[&name], &first_kept[&name], &ends[&name]) {
            let kept = if *kept < 0 { end } else { kept };
            older = older.saturating_add(start.abs_diff(*kept.max(start)));
            all = all.saturating_add(start.abs_diff(*end));
            known += 1;
        }
    }
    let (age, share) = (time_span(retention_ms), format!("{} of {}", grouped(older), counted(all, "offset")));
    format!("Records older than {age} will be deleted. This currently affects {share}.{}", unknown(topic, known))
}

async fn oversized(visit: &Visit, topic: &TopicDescription, limit: u64) -> String {
    let loads = visit.client().partition_loads(&topic.name).await.unwrap_or_default();
    let excess: Vec<_> = loads.partitions.values().filter(|it| it.bytes > limit).map(|it| it.bytes - limit).collect();
    format!(
        "When a partition exceeds {}, its oldest records are deleted. This would currently delete {} from {}, not \
         counting tiered storage.{}",
        byte_size(limit),
        byte_size(excess.iter().sum()),
        counted(excess.len(), "partition"),
        unknown(topic, loads.partitions.len()),
    )
}

fn unknown(topic: &TopicDescription, known: usize) -> String {
    match topic.partitions.len().saturating_sub(known) {
        0 => String::new(),
        missing => format!(" The estimate excludes {} that could not be checked.", counted(missing, "partition")),
    }
}
