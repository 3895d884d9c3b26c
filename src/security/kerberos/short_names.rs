//! `sasl.kerberos.principal.to.local.rules`, which map a Kerberos principal to a user name. Pure.
//!
//! Invariant: a rule produces the same name as in Kafka, or the client is rejected.

use super::names::KerberosName;
use crate::mapping;
use ottla_config::{JavaPattern, Replacement, java_replace_first};

/// The mapping rules. The first matching rule applies.
#[derive(Debug)]
pub struct ShortNameRules {
    default_realm: Option<String>,
    /// `None` is `DEFAULT`.
    rules: Vec<Option<ShortNameRule>>,
}

/// `RULE:[part_count:format](filter)s/pattern/replacement/g/L`.
#[derive(Debug)]
struct ShortNameRule {
    part_count: usize,
    format: String,
    filter: Option<JavaPattern>,
    /// The pattern, the replacement, and whether to replace every match.
    substitution: Option<(JavaPattern, Vec<Replacement>, bool)>,
    change_case: fn(&str) -> String,
}

impl ShortNameRules {
    pub fn parse(rules: &[String], default_realm: Option<&str>) -> Result<ShortNameRules, String> {
        let rule = |text: &String| {
            let rule = (text != "DEFAULT").then(|| ShortNameRule::parse(text)).transpose();
            rule.map_err(|why| format!("sasl.kerberos.principal.to.local.rules: invalid rule `{text}`: {why}"))
        };
        let rules = rules.iter().map(rule).collect::<Result<_, _>>()?;
        Ok(ShortNameRules { default_realm: default_realm.map(str::to_owned), rules })
    }

    /// True if no principal can ever match.
    pub(super) fn never_matches(&self) -> bool {
        self.default_realm.is_none() && self.rules.iter().all(Option::is_none)
    }

    /// Maps a principal to a user name. The error is for the log.
    pub fn short_name(&self, name: &KerberosName) -> Result<String, String> {
        let fails = |why: &str| format!("sasl.kerberos.principal.to.local.rules cannot map principal {name}: {why}");
        let is_simple = |text: &String| !text.is_empty() && !text.contains(['/', '@']);
        if !(1..=2).contains(&name.parts.len()) || !name.parts.iter().chain([&name.realm]).all(is_simple) {
            return Err(fails("only NAME@REALM and SERVICE/HOST@REALM are supported"));
        }
        for rule in &self.rules {
            let mapped = match rule {
                None => (self.default_realm.as_ref() == Some(&name.realm)).then(|| name.parts[0].clone()),
                Some(rule) => rule.apply(name).ok_or_else(|| fails("a rule could not be evaluated"))?,
            };
            if let Some(user) = mapped {
                return Some(user).filter(is_simple).ok_or_else(|| fails("the result is empty, or contains / or @"));
            }
        }
        Err(fails("no rule matches"))
    }
}

impl ShortNameRule {
    fn parse(text: &str) -> Result<ShortNameRule, String> {
        const EXPECTED: &str = "expected DEFAULT, or RULE:[n:format](pattern)s/pattern/replacement/";
        let pattern = |text: &str| JavaPattern::new(text).map_err(|why| format!("invalid pattern {text}: {why}"));
        let (head, mut rest) = text.strip_prefix("RULE:[").and_then(|rest| rest.split_once(']')).ok_or(EXPECTED)?;
        let (count, format) = head.split_once(':').filter(|(count, _)| !count.starts_with('+')).ok_or(EXPECTED)?;
        let mut filter = None;
        let mut substitution = None;
        if let Some((written, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            (filter, rest) = (Some(pattern(written)?), after);
        }
        if let Some(body) = rest.strip_prefix("s/") {
            let (from, after) = body.split_once('/').ok_or(EXPECTED)?;
            let (to, after) = after.split_once('/').ok_or(EXPECTED)?;
            let from = pattern(from)?;
            let to = mapping::replacement(to, &from, false).ok_or("the replacement refers to an unknown group")?;
            substitution = Some((from, to, after.starts_with('g')));
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        let change_case: fn(&str) -> String = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(format!("unexpected `{rest}` at the end")),
        };
        let part_count = count.parse().map_err(|_| EXPECTED)?;
        Ok(ShortNameRule { part_count, format: format.to_owned(), filter, substitution, change_case })
    }

    /// The inner `None` means that the rule does not match. The outer one means that Kafka would throw an exception.
    fn apply(&self, name: &KerberosName) -> Option<Option<String>> {
        if name.parts.len() != self.part_count {
            return Some(None);
        }
        let mut pieces = self.format.split('$');
        let mut text = pieces.next()?.to_owned();
        for piece in pieces {
            let (number, rest) = piece.split_at(piece.find(|it: char| !it.is_ascii_digit()).unwrap_or(piece.len()));
            text.extend([std::iter::once(&name.realm).chain(&name.parts).nth(number.parse().ok()?)?.as_str(), rest]);
        }
        if !self.filter.as_ref().map_or(Some(true), |filter| filter.matches(&text))? {
            return Some(None);
        }
        let replaced = match &self.substitution {
            Some((from, to, true)) => from.replace_all(&text, to)?,
            Some((from, to, false)) => java_replace_first(from, &text, to)?,
            None => text,
        };
        Some(Some((self.change_case)(&replaced)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(text: &str) -> Result<ShortNameRules, String> {
        ShortNameRules::parse(&Vec::from_iter(text.split(',').map(str::to_owned)), Some("A"))
    }

    #[test]
    fn the_first_matching_rule_decides() {
        for (text, name, expected) in [
            ("DEFAULT", "kafka/h@A", Some("kafka")),
            ("DEFAULT", "alice@B", None),
            ("DEFAULT", "a/b/c@A", None),
            ("RULE:[1:$1@$0](.*@B)s/@.*///L,DEFAULT", "Alice@B", Some("alice")),
            ("RULE:[2:$1-$2]s/a/x/,DEFAULT", "aa/a@A", Some("xa-a")),
            ("RULE:[2:$1-$2]s/a/x/g/U", "aa/a@A", Some("XX-X")),
            ("RULE:[1:$1@$0],DEFAULT", "alice@A", None),
            ("RULE:[1:$2],DEFAULT", "alice@A", None),
            ("RULE:[1:$1](ali),RULE:[2:$1]", "alice@A", None),
        ] {
            let found = rules(text).unwrap().short_name(&KerberosName::parse(name, None).unwrap());
            assert_eq!(found.ok().as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn what_kafka_rejects_is_rejected() {
        for text in ["default", "DEFAULT/L", "RULE:[:$1]", "RULE:[1:$1]((a|b))", "RULE:[1:$1]s/a/b", "RULE:[1:$1]/LU"] {
            assert!(rules(text).is_err(), "{text}");
        }
    }
}
