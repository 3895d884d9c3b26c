//! Topic policies: the value of `ottla.topic.policies`, and the changes to topics that it rejects. Pure.
//!
//! Invariant: a rule rejects only a change that makes its own value worse, so a topic that is older than a policy can
//! still be changed and repaired.

mod parsing;
mod rules;
#[cfg(test)]
mod tests;

use self::rules::PolicyRule;
use super::java_pattern::JavaPattern;
use super::layers::{Config, later_settings};
use ottla_base::ids::{JOB_ARCHIVE_TOPIC, internal_topics};

pub use self::rules::{PARTITIONS, REPLICATION_FACTOR, TopicPolicyInput};

/// The name of the broker setting.
pub const TOPIC_POLICIES: &str = "ottla.topic.policies";

ottla_base::message_error! {
    /// Why the text of the topic policies is invalid.
    pub struct InvalidPolicy;
}

/// All topic policies of a cluster, in the order in which they are written. Their names are unique.
#[derive(Debug, Default)]
pub struct TopicPolicies(Vec<TopicPolicy>);

/// Rules for the topics whose names match its patterns.
#[derive(Debug)]
pub struct TopicPolicy {
    pub name: String,
    /// Whether DeleteTopics and DeleteRecords are rejected.
    pub has_deletion_protection: bool,
    /// The JSON object that it was parsed from.
    pub definition: serde_json::Map<String, serde_json::Value>,
    topics: Vec<(String, JavaPattern)>,
    exclude: Vec<(String, JavaPattern)>,
    rules: Vec<PolicyRule>,
}

/// A value of a topic that a rule does not allow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicViolation {
    pub policy: String,
    /// [`PARTITIONS`], [`REPLICATION_FACTOR`] or the name of a topic setting.
    pub rule: &'static str,
    /// Such as `-1 (unlimited)`.
    pub value: String,
    /// The phrase that follows "must be" in a message, such as `at most 12`.
    pub allowed: String,
}

impl TopicPolicies {
    /// Parses a value of the setting. An empty text has no policies. The error names the policy and the field.
    pub fn parse(text: &str) -> Result<TopicPolicies, InvalidPolicy> {
        Ok(parsing::policies(text)
            .map(TopicPolicies)
            .map_err(|why| format!("Invalid value for {TOPIC_POLICIES}: {why}"))?)
    }

    pub fn all(&self) -> &[TopicPolicy] {
        &self.0
    }

    /// The policies that apply to a topic. For the schema registry's topic, callers apply only deletion protection.
    pub fn matching(&self, topic: &str) -> Vec<&TopicPolicy> {
        self.0.iter().filter(|policy| policy.applies_to(topic)).collect()
    }

    /// The rules that reject changing a topic from `before` to `after`, which both have effective settings. Without
    /// `before`, these are all rules that `after` violates.
    pub fn violations(
        &self,
        topic: &str,
        before: Option<&TopicPolicyInput>,
        after: &TopicPolicyInput,
    ) -> Vec<TopicViolation> {
        let mut violations = Vec::new();
        for policy in self.matching(topic) {
            let violation = |rule: &PolicyRule| Some(policy.violation(rule, rule.rejected_value(before, after)?));
            violations.extend(policy.rules.iter().filter_map(violation));
        }
        violations
    }

    /// The first policy that protects a topic against deletion.
    pub fn protecting_policy(&self, topic: &str) -> Option<&TopicPolicy> {
        self.0.iter().find(|policy| policy.has_deletion_protection && policy.applies_to(topic))
    }

    /// The first rule, for any topic, that rejects raising the replication factor to `factor`.
    pub fn replication_violation(&self, factor: usize) -> Option<TopicViolation> {
        let before = TopicPolicyInput::default();
        let after = TopicPolicyInput { replication_factor: factor, ..TopicPolicyInput::default() };
        let mut rules = self.0.iter().flat_map(|policy| policy.rules.iter().map(move |rule| (policy, rule)));
        rules.find_map(|(policy, rule)| Some(policy.violation(rule, rule.rejected_value(Some(&before), &after)?)))
    }
}

impl TopicPolicy {
    /// False for internal topics. A pattern that cannot be evaluated within the engine's limits never exempts a topic.
    pub fn applies_to(&self, topic: &str) -> bool {
        !(internal_topics::is_internal(topic) || topic == JOB_ARCHIVE_TOPIC)
            && self.topics.iter().any(|(_, pattern)| pattern.matches(topic) != Some(false))
            && !self.exclude.iter().any(|(_, pattern)| pattern.matches(topic) == Some(true))
    }

    /// The patterns of the topics that it applies to, as they were written.
    pub fn topic_patterns(&self) -> Vec<&str> {
        self.topics.iter().map(|(text, _)| text.as_str()).collect()
    }

    /// The patterns of the topics that it exempts, as they were written.
    pub fn exclude_patterns(&self) -> Vec<&str> {
        self.exclude.iter().map(|(text, _)| text.as_str()).collect()
    }

    /// One phrase for each rule, such as `partitions must be at most 12`.
    pub fn requirements(&self) -> Vec<String> {
        let rules = self.rules.iter().map(|rule| format!("{} must be {}", rule.subject(), rule.allowed()));
        let protection = self.has_deletion_protection.then(|| "topics and records cannot be deleted".to_owned());
        rules.chain(protection).collect()
    }

    fn violation(&self, rule: &PolicyRule, value: String) -> TopicViolation {
        TopicViolation { policy: self.name.clone(), rule: rule.subject(), value, allowed: rule.allowed() }
    }
}

impl std::fmt::Display for TopicViolation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "policy {}: {} must be {}, not {}", self.policy, self.rule, self.allowed, self.value)
    }
}

impl Config {
    /// Validates the setting at startup. Its row does not, because rows are validated whenever settings are described,
    /// and because an invalid dynamic value must not count as "no policies".
    pub(crate) fn check_topic_policies(&self) -> Result<(), String> {
        Ok(TopicPolicies::parse(&later_settings(self).ottla_topic_policies).map(drop)?)
    }
}
