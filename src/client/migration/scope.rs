//! The topics, groups and ACLs that the settings of a mirror select. Pure.

use std::collections::BTreeMap;

use regex::{RegexSet, RegexSetBuilder};

use super::{INTERNAL_PATTERN, is_connect_state};
use ottla_admin::mirrors::TopicPatterns;
use ottla_security::acl::Acl;

ottla_base::message_error! {
    /// Why a pattern or rule that selects topics, groups, users or ACLs is invalid.
    pub struct InvalidScope;
}

/// What the `include` and `exclude` keys of a mirror's settings select. The default selects everything.
#[derive(Clone, Default, Debug)]
pub struct MigrationScope {
    pub topics: NameSelector,
    pub groups: NameSelector,
    pub acls: AclSelector,
    pub users: NameSelector,
}

/// Selects names that fully match an include pattern and no exclude pattern.
#[derive(Clone, Default, Debug)]
pub struct NameSelector {
    include: RegexSet,
    exclude: RegexSet,
    /// The index in `exclude` of the pattern for internal topics.
    internal: Option<usize>,
}

/// Selects ACLs by rules of the form `type;name;operation;permission;principal`. Each field is a regular expression, or
/// `*` for any value.
#[derive(Clone, Default, Debug)]
pub struct AclSelector {
    rules: NameSelector,
    is_empty: bool,
}

impl MigrationScope {
    pub fn of(settings: &BTreeMap<String, String>) -> Result<MigrationScope, InvalidScope> {
        let list = |key: &str| {
            let items = settings.get(key).into_iter().flat_map(|text| text.split(',')).map(str::trim);
            Vec::from_iter(items.filter(|item| !item.is_empty()).map(str::to_owned))
        };
        Ok(MigrationScope {
            topics: NameSelector::new("topics", &list("topics.include"), &list("topics.exclude"))?,
            groups: NameSelector::new("groups", &list("groups.include"), &list("groups.exclude"))?,
            acls: AclSelector::new(&list("acls.include"), &list("acls.exclude"))?,
            users: NameSelector::new("users", &list("users.include"), &list("users.exclude"))?,
        })
    }
}

impl NameSelector {
    /// An empty `include` matches every name. `what` identifies the lists in error messages.
    pub fn new(what: &str, include: &[String], exclude: &[String]) -> Result<NameSelector, InvalidScope> {
        let set = |patterns: &[String]| {
            // Validate each pattern on its own, since a pattern such as `a)|(b` would break out of its anchors.
            for pattern in patterns {
                RegexSet::new([pattern])
                    .map_err(|_| format!("{what}: {pattern:?} is not a valid regular expression"))?;
            }
            let whole = patterns.iter().map(|pattern| format!("^(?:{pattern})$"));
            RegexSetBuilder::new(whole).dot_matches_new_line(true).build().map_err(|why| format!("{what}: {why}"))
        };
        let internal = exclude.iter().position(|pattern| pattern == INTERNAL_PATTERN);
        Ok(NameSelector { include: set(include)?, exclude: set(exclude)?, internal })
    }

    pub fn of_topics(patterns: &TopicPatterns) -> Result<NameSelector, InvalidScope> {
        NameSelector::new("topics", &patterns.include, &patterns.exclude)
    }

    pub fn has(&self, name: &str) -> bool {
        let is_excluded = match is_connect_state(name) {
            true => self.exclude.matches(name).iter().any(|place| Some(place) != self.internal),
            false => self.exclude.is_match(name),
        };
        (self.include.is_empty() || self.include.is_match(name)) && !is_excluded
    }
}

impl AclSelector {
    pub fn new(include: &[String], exclude: &[String]) -> Result<AclSelector, InvalidScope> {
        let expression = |rule: &String| {
            let fields: Vec<&str> = rule.split(';').map(str::trim).collect();
            if fields.len() > 5 {
                return Err(format!(
                    "acls: {rule:?} has too many fields: expected type;name;operation;permission;principal"
                ));
            }
            let field = |at: usize| match fields.get(at).copied().unwrap_or_default() {
                "" | "*" => ".*".to_owned(),
                pattern if at == 1 || at == 4 => format!("(?:{pattern})"),
                word => format!("(?i:{word})"),
            };
            Ok((0..5).map(field).collect::<Vec<_>>().join("\0"))
        };
        let is_empty = exclude.iter().any(|rule| rule == "*");
        let [include, exclude] =
            [include, exclude].map(|rules| rules.iter().map(expression).collect::<Result<Vec<_>, _>>());
        Ok(AclSelector { rules: NameSelector::new("acls", &include?, &exclude?)?, is_empty })
    }

    /// True if all ACLs are excluded, so that the source does not need to be queried.
    pub fn is_empty(&self) -> bool {
        self.is_empty
    }

    pub fn has(&self, Acl { pattern, rule }: &Acl) -> bool {
        let kind = pattern.resource_type.name();
        let operation = rule.operation.name();
        let permission = rule.permission.name();
        self.rules.has(&[kind, &pattern.name, operation, permission, &rule.principal].join("\0"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_security::acl::{AclRule, Operation, PatternType, Permission, ResourcePattern, ResourceType};

    fn list(patterns: &str) -> Vec<String> {
        patterns.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect()
    }

    #[test]
    fn a_pattern_matches_a_whole_name() {
        let choice = NameSelector::new("topics", &list("orders,pay.*"), &list("pay-old")).unwrap();
        assert_eq!(["orders", "orders-2", "payments", "pay-old"].map(|it| choice.has(it)), [true, false, true, false]);
        assert!(NameSelector::new("topics", &[], &[]).unwrap().has("any"));
        for wrong in ["*", "a)|(b"] {
            assert!(NameSelector::new("topics", &list(wrong), &[]).unwrap_err().0.contains(wrong));
        }
    }

    #[test]
    fn a_rule_names_fields_of_an_acl() {
        let pattern = ResourcePattern {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: "t".into(),
        };
        let principal = "User:a".to_owned();
        let host = "*".to_owned();
        let rule = AclRule { principal, host, operation: Operation::Read, permission: Permission::Allow };
        let acl = Acl { pattern, rule };
        let has = |include, exclude| AclSelector::new(&list(include), &list(exclude)).unwrap().has(&acl);
        assert!(has("", "") && has("*", "GROUP") && has("topic;t;read", "*;*;*;*;User:b"));
        assert!(!has("TOPIC;u", "") && !has("*", ";;;ALLOW;User:.*"));
    }
}
