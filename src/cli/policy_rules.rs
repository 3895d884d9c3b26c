//! The flags that define a topic policy, and how they change its JSON. Pure.
//!
//! The result is validated as a whole, by the parser that the controller uses.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::{Map, Number, Value, json};

use super::configs::key_and_value;
use ottla_config::topic_policies::{PARTITIONS, REPLICATION_FACTOR};
use ottla_tools::quantities::setting_value;

const EXCLUDE: &str = "exclude";
const SETTINGS: &str = "settings";
const PROTECTION: &str = "deletion_protection";

// Not a doc comment, because clap would use it as the command's help text.
#[derive(Args)]
pub(super) struct PolicyRuleArgs {
    /// Apply the policy to topics whose whole name matches this Java regular expression, such as 'prod[.].*'; can be
    /// repeated.
    #[arg(long, value_name = "REGEX")]
    topics: Vec<String>,

    /// Exempt topics whose whole name matches this regular expression; can be repeated.
    #[arg(long, value_name = "REGEX")]
    exclude: Vec<String>,

    /// The allowed number of partitions, such as `..100` (at most 100) or `3..12` (from 3 to 12).
    #[arg(long, value_name = "MIN..MAX", value_parser = count_range)]
    partitions: Option<Value>,

    /// The allowed replication factor, such as `3..` (at least 3) or `3` (exactly 3).
    #[arg(long, value_name = "MIN..MAX", value_parser = count_range)]
    replication_factor: Option<Value>,

    /// The allowed range of a numeric topic setting, such as retention.ms=1h..30d; can be repeated.
    #[arg(long, value_name = "KEY=MIN..MAX", value_parser = setting_range)]
    range: Vec<(String, Value)>,

    /// An allowed value of a topic setting, such as cleanup.policy=delete; repeat it for each allowed value.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    allow: Vec<(String, String)>,

    /// Reject requests to delete the topics, or to delete records from them.
    #[arg(long)]
    deletion_protection: bool,
}

impl PolicyRuleArgs {
    /// Replaces the parts of a policy that the flags specify.
    pub(super) fn apply(&self, policy: &mut Map<String, Value>) -> Result<(), String> {
        for (field, patterns) in [("topics", &self.topics), (EXCLUDE, &self.exclude)] {
            if patterns.is_empty() {
                continue;
            }
            let old = policy.insert(field.to_owned(), json!(patterns)).unwrap_or_default();
            let old = old.as_array().into_iter().flatten().filter_map(Value::as_str);
            for pattern in old.filter(|old| !patterns.iter().any(|new| new == old)) {
                let pattern = ottla_base::phrases::printable(pattern);
                super::streaming::warn(&format!("--{field} replaces the whole list, and so removes {pattern} from it"));
            }
        }
        for (field, bounds) in [(PARTITIONS, &self.partitions), (REPLICATION_FACTOR, &self.replication_factor)] {
            if let Some(bounds) = bounds {
                policy.insert(field.to_owned(), bounds.clone());
            }
        }
        if self.deletion_protection {
            policy.insert(PROTECTION.to_owned(), Value::Bool(true));
        }
        for (key, rule) in self.setting_rules()? {
            policy.entry(SETTINGS).or_insert_with(|| json!({}))[key] = rule;
        }
        Ok(())
    }

    fn setting_rules(&self) -> Result<BTreeMap<&str, Value>, String> {
        let mut rules = BTreeMap::new();
        for (key, _) in &self.allow {
            let values: Vec<&String> = self.allow.iter().filter(|(it, _)| it == key).map(|(_, value)| value).collect();
            rules.insert(key.as_str(), json!({"allowed": values}));
        }
        for (key, bounds) in &self.range {
            if rules.insert(key.as_str(), bounds.clone()).is_some() {
                return Err(format!(
                    "{key} has more than one rule: for each setting, use either one --range or any number of --allow \
                     flags"
                ));
            }
        }
        Ok(rules)
    }
}

/// Removes a part of a policy. `rule` is the name of a flag, of a JSON field or of a topic setting.
pub(super) fn unset(policy: &mut Map<String, Value>, rule: &str) -> Result<(), String> {
    let field = rule.replace('-', "_");
    let removed = if [EXCLUDE, PARTITIONS, REPLICATION_FACTOR, PROTECTION].contains(&field.as_str()) {
        policy.remove(&field)
    } else {
        policy.get_mut(SETTINGS).and_then(Value::as_object_mut).and_then(|settings| settings.remove(rule))
    };
    removed.map(drop).ok_or_else(|| format!("--unset {rule}: the policy has no such rule"))
}

fn count_range(text: &str) -> Result<Value, String> {
    bounds("", text)
}

fn setting_range(pair: &str) -> Result<(String, Value), String> {
    let (key, text) = pair.split_once('=').ok_or("expected KEY=MIN..MAX, such as retention.ms=1h..30d")?;
    Ok((key.trim().to_owned(), bounds(key.trim(), text)?))
}

/// Parses `MIN..MAX`, `MIN..`, `..MAX` or a single number. `key` determines the units that are accepted.
fn bounds(key: &str, text: &str) -> Result<Value, String> {
    const EXPECTED: &str = "expected MIN..MAX (either bound can be omitted) or a single number";
    let (min, max) = text.split_once("..").unwrap_or((text, text));
    let mut fields = Map::new();
    for (field, bound) in [("min", min.trim()), ("max", max.trim())] {
        if !bound.is_empty() {
            let number: Number = setting_value(key, bound).parse().map_err(|_| EXPECTED)?;
            fields.insert(field.to_owned(), Value::Number(number));
        }
    }
    if fields.is_empty() { Err(EXPECTED.to_owned()) } else { Ok(Value::Object(fields)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_may_be_open_and_have_units() {
        assert_eq!(count_range("3"), Ok(json!({"min": 3, "max": 3})));
        assert_eq!(count_range("..12"), Ok(json!({"max": 12})));
        assert_eq!(bounds("retention.ms", "1h..-1"), Ok(json!({"min": 3_600_000, "max": -1})));
        assert_eq!(bounds("min.cleanable.dirty.ratio", "0.1..0.5"), Ok(json!({"min": 0.1, "max": 0.5})));
        assert!(["", "..", "1-3", "1h"].into_iter().all(|text| count_range(text).is_err()));
    }
}
