//! Selects the topics of a mirror command. As on the brokers, patterns must match whole names. Pure.

use regex::Regex;

use crate::error::ToolError;
use ottla_admin::mirrors::TopicPatterns;

/// Topic patterns that have been validated as regular expressions.
pub struct MirrorTopicFilter {
    pub patterns: TopicPatterns,
    include: Vec<Regex>,
    exclude: Vec<Regex>,
}

impl MirrorTopicFilter {
    pub fn new(patterns: TopicPatterns) -> Result<MirrorTopicFilter, ToolError> {
        let compile = |flag: &str, patterns: &[String]| -> Result<Vec<Regex>, String> {
            let whole = |pattern: &String| {
                // Validate the pattern on its own first, since a pattern such as `a)|(b` would break out of the
                // anchors.
                let whole = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
                whole.map_err(|_| {
                    format!("{flag}: {pattern:?} is not a valid regular expression; use `.*` to match any text")
                })
            };
            patterns.iter().map(whole).collect()
        };
        let include = compile("--topics", &patterns.include)?;
        let exclude = compile("--exclude", &patterns.exclude)?;
        Ok(MirrorTopicFilter { patterns, include, exclude })
    }

    pub fn has(&self, topic: &str) -> bool {
        let any = |patterns: &[Regex]| patterns.iter().any(|pattern| pattern.is_match(topic));
        (self.include.is_empty() || any(&self.include)) && !any(&self.exclude)
    }

    /// True if a command applies to the whole mirror, including topics that it discovers later.
    pub fn selects_all(&self) -> bool {
        let TopicPatterns { include, exclude } = &self.patterns;
        exclude.is_empty() && (include.is_empty() || include == &[".*"])
    }

    /// Fails unless each pattern matches one of the `chosen` topics. `of` names their origin in the error message.
    pub fn check<'a>(&self, chosen: impl Iterator<Item = &'a str> + Clone, of: &str) -> Result<(), ToolError> {
        let but = if self.exclude.is_empty() { "" } else { " after applying --exclude" };
        for (pattern, regex) in self.patterns.include.iter().zip(&self.include) {
            if !chosen.clone().any(|topic| regex.is_match(topic)) {
                return Err(format!(
                    "No topic in {of} matches {pattern:?}{but}. The pattern must match the whole topic name"
                )
                .into());
            }
        }
        match self.exclude.is_empty() || chosen.count() > 0 {
            true => Ok(()),
            false => Err(format!("No topics remain in {of} after applying --exclude").into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(include: &[&str], exclude: &[&str]) -> Result<Vec<&'static str>, String> {
        let [include, exclude] = [include, exclude].map(|list| list.iter().map(|it| (*it).to_owned()).collect());
        let choice = MirrorTopicFilter::new(TopicPatterns { include, exclude })?;
        let topics = Vec::from_iter(["orders", "orders-2", "pay"].into_iter().filter(|topic| choice.has(topic)));
        Ok(choice.check(topics.iter().copied(), "m").map(|()| topics)?)
    }

    #[test]
    fn each_pattern_must_match_a_whole_name() {
        assert_eq!(chosen(&["orders", "p.*"], &[]).unwrap(), ["orders", "pay"]);
        assert_eq!(chosen(&[], &["o.*"]).unwrap(), ["pay"]);
        assert!(chosen(&["orders", "pa"], &[]).unwrap_err().contains("\"pa\""));
        assert!(chosen(&[], &[".*"]).unwrap_err().contains("No topics remain"));
        assert!(chosen(&["a)|(b"], &[]).unwrap_err().contains("not a valid regular expression"));
    }
}
