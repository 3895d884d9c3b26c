//! The claim in which an identity provider's token lists the groups of its holder. Pure.
//!
//! Invariant: a token whose groups cannot be read completely is rejected, because a deny ACL may apply to one of them.

use serde_json::Value;

/// The name of the setting that selects the groups claim.
pub const GROUPS_CLAIM: &str = "ottla.sasl.oauthbearer.groups.claim";

/// Groups are limited because every connection and session stores them, and every forwarded request carries them.
const GROUPS_MAX: usize = 500;
const GROUPS_BYTES_MAX: usize = 32 << 10;

/// The path of a claim, from the outermost name inwards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupsClaim(Vec<String>);

impl GroupsClaim {
    /// Reads `groups`, `realm_access.roles` or `['https://example.com/groups']`, with or without the `$.` of JSONPath.
    pub fn parse(text: &str) -> Result<GroupsClaim, String> {
        let wrong = || {
            format!(
                "{GROUPS_CLAIM}={text}: expected a claim name, or a path such as realm_access.roles. If a name has \
                 special characters, put it in brackets: ['https://example.com/groups']"
            )
        };
        let is_plain = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_-:".contains(c));
        let mut names = Vec::new();
        let mut rest = text.strip_prefix("$.").or(text.strip_prefix('$')).unwrap_or(text);
        loop {
            let next = match rest.strip_prefix("['") {
                Some(quoted) => quoted.split_once("']"),
                None => Some(rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()))).filter(|it| is_plain(it.0)),
            };
            let (name, behind) = next.filter(|(name, _)| !name.is_empty()).ok_or_else(wrong)?;
            names.push(name.to_owned());
            rest = match behind.strip_prefix('.') {
                Some(next) => next,
                None if behind.is_empty() => return Ok(GroupsClaim(names)),
                None if behind.starts_with('[') => behind,
                None => return Err(wrong()),
            };
        }
    }

    pub(crate) fn value_in<'a>(&self, claims: &'a Value) -> Option<&'a Value> {
        self.0.iter().try_fold(claims, |outer, name| outer.get(name))
    }

    /// The groups in a token's claims; none if it lacks this claim. The error is for the log.
    pub fn groups(&self, claims: &Value) -> Result<Vec<String>, String> {
        let path = self.0.join(".");
        let unreadable = || format!("the token's {path} claim is neither a string nor an array of strings");
        // Entra ID replaces the claim with a link if there are more than 200 groups.
        if self.0.first().is_some_and(|first| !claims["_claim_names"][first].is_null()) {
            return Err(format!(
                "the token's {path} claim is a distributed claim (_claim_names), which Ottla does not support"
            ));
        }
        let inner = |outer: &'_ Value| outer.is_object() || outer.is_null();
        let claim = self.0.iter().try_fold(claims, |outer, name| inner(outer).then(|| &outer[name]));
        let names: Vec<&str> = match claim.ok_or_else(unreadable)? {
            Value::Null => Vec::new(),
            Value::String(name) => vec![name],
            Value::Array(list) => list.iter().map(Value::as_str).collect::<Option<_>>().ok_or_else(unreadable)?,
            _ => return Err(unreadable()),
        };
        if names.len() > GROUPS_MAX || names.iter().map(|name| name.len()).sum::<usize>() > GROUPS_BYTES_MAX {
            return Err(format!("the token's {path} claim exceeds {GROUPS_MAX} groups or {GROUPS_BYTES_MAX} bytes"));
        }
        Ok(names.into_iter().map(str::to_owned).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_are_read_as_providers_and_other_brokers_write_them() {
        let names = |text: &str| GroupsClaim::parse(text).map(|claim| claim.0.join(" ")).ok();
        for (text, expected) in [
            ("groups", "groups"),
            ("cognito:groups", "cognito:groups"),
            ("$.realm_access.roles", "realm_access roles"),
            ("$['https://example.com/groups']", "https://example.com/groups"),
            ("resource_access.['a.b'].roles", "resource_access a.b roles"),
            ("a['b']['c']", "a b c"),
        ] {
            assert_eq!(names(text).as_deref(), Some(expected));
        }
        for wrong in ["", "$", "a.", ".a", "a..b", "a[*]", "a.*", "a b", "https://x.com/g", "['a", "['a']b", "['']"] {
            assert_eq!(names(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_token_has_all_its_groups_or_is_refused() {
        let groups = |claims: Value| GroupsClaim::parse("a.b").unwrap().groups(&claims).map(|all| all.join("|")).ok();
        assert_eq!(groups(json!({ "a": { "b": ["x", "/y z"] } })).as_deref(), Some("x|/y z"));
        assert_eq!(groups(json!({ "a": { "b": "CN=x,O=y" } })).as_deref(), Some("CN=x,O=y"));
        assert_eq!(groups(json!({ "a.b": ["x"] })).as_deref(), Some(""));
        for refused in [
            json!({ "a": { "b": ["x", 1] } }),
            json!({ "a": { "b": { "x": 1 } } }),
            json!({ "a": ["x"] }),
            json!({ "_claim_names": { "a": "src1" } }),
            json!({ "a": { "b": vec!["x"; GROUPS_MAX + 1] } }),
            json!({ "a": { "b": "x".repeat(GROUPS_BYTES_MAX + 1) } }),
        ] {
            assert_eq!(groups(refused), None);
        }
    }
}
