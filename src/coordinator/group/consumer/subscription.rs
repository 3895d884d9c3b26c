//! The subscriptions of a consumer group's members, and how topic changes reach the group (pure).
//!
//! Invariants: regular expressions use RE2 syntax and match whole names. An expression is resolved to topics when the
//! first member uses it, and again as the cluster changes. A group keeps no expression that no member uses.

use std::sync::Arc;

use super::messages::TopicAccess;
use super::record::{RegexKey, RegexValue};
use super::{ConsumerUpdate, GroupRecord};
use crate::pattern::{Alphabet, NamePattern};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::TopicName;

/// The minimum interval between two scans of all topics for a group.
const SCAN_INTERVAL_MS: i64 = 10_000;
/// After this interval the topics are scanned even if nothing seems to have changed, because permissions may have
/// (`group.consumer.regex.refresh.interval.ms`).
const REFRESH_INTERVAL_MS: i64 = 600_000;

fn compiled(regex: &str) -> Result<NamePattern, ApiError> {
    NamePattern::parse(regex, Alphabet::Ascii).map_err(|reason| {
        let message = format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}.");
        ApiError::new(ErrorCode::InvalidRegularExpression, message)
    })
}

impl ConsumerUpdate<'_> {
    /// Deletes the resolved topics of regular expressions that no member uses any more.
    pub(super) fn remove_unused_regexes(&mut self) {
        let unused = self.group.own.regexes.keys().filter(|regex| !self.group.own.regex_users.contains_key(*regex));
        for regex in unused.cloned().collect::<Vec<_>>() {
            self.write(GroupRecord::ConsumerRegex(RegexKey { group: self.id.clone(), regex }, None));
        }
    }

    /// Resolves the group's regular expressions to topics, if a scan is due. `access` holds the permissions of the
    /// member that sent the heartbeat.
    pub(super) fn resolve_regexes(&mut self, access: &TopicAccess) -> Result<(), ApiError> {
        let now = self.context.now;
        let image = self.context.image;
        let key = |regex: &Arc<str>| RegexKey { group: self.id.clone(), regex: regex.clone() };
        let mut records = Vec::new();
        let soft = &self.group.own.soft;
        let since_ms = now.saturating_sub(soft.scanned_ms);
        let has_changed = image.index.next_offset != soft.scanned_at;
        let is_due = !(0..SCAN_INTERVAL_MS).contains(&since_ms) && (has_changed || since_ms >= REFRESH_INTERVAL_MS);
        for regex in self.group.own.regex_users.keys() {
            let before = self.group.own.regexes.get(regex);
            if before.is_some() && !is_due {
                continue;
            }
            let pattern = match compiled(regex) {
                // An earlier version accepted this expression. Its members keep their topics, and other members are not
                // rejected.
                Err(_) if before.is_some() => continue,
                compiled => compiled?,
            };
            let names = image.topics.iter().map(|topic| &topic.name);
            let topics: Vec<TopicName> =
                names.filter(|name| pattern.matches(name) && access.allows(name)).cloned().collect();
            if before.is_none_or(|before| before.topics != topics) {
                let value = RegexValue { topics, version: image.index.next_offset, resolved_ms: now };
                records.push(GroupRecord::ConsumerRegex(key(regex), Some(value)));
            }
        }
        if is_due && !self.group.own.regex_users.is_empty() {
            self.group.own.soft.scanned_at = image.index.next_offset;
            self.group.own.soft.scanned_ms = now;
            self.has_changed = true;
        }
        records.into_iter().for_each(|record| self.write(record));
        self.remove_unused_regexes();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_match_whole_names() {
        let pattern = compiled("a|b.*").unwrap();
        assert!(pattern.matches("a") && pattern.matches("bcd"));
        assert!(!pattern.matches("ab") && !pattern.matches("xb"));
        assert_eq!(compiled("a)(b").unwrap_err().code, ErrorCode::InvalidRegularExpression);
        let refused = compiled("[").unwrap_err();
        assert!(refused.message.starts_with("SubscribedTopicRegex `[` is not a valid regular expression: "));
    }
}
