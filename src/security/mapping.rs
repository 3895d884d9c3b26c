//! The rules that map a certificate's distinguished name to a principal (`ssl.principal.mapping.rules`, KIP-371).
//!
//! Invariant: a rule produces the same name as in Kafka, or it is rejected when it is parsed.

use ottla_config::{JavaPattern, Replacement};

/// One mapping rule. The first rule whose pattern matches the whole name determines the principal.
#[derive(Clone, Debug)]
enum MappingRule {
    /// Uses the distinguished name unchanged.
    Default,
    Pattern {
        pattern: Box<JavaPattern>,
        replacement: Vec<Replacement>,
        letters: CaseConversion,
    },
}

#[derive(Clone, Copy, Debug)]
enum CaseConversion {
    Kept,
    Small,
    Capital,
}

/// `ssl.principal.mapping.rules`.
#[derive(Clone, Debug)]
pub struct PrincipalMapping(Vec<MappingRule>);

impl PrincipalMapping {
    /// Parses `DEFAULT` and `RULE:pattern/replacement/[L|U]`, separated by commas.
    pub fn parse(text: &str) -> Result<PrincipalMapping, String> {
        let mut rules = Vec::new();
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches(|letter: char| letter == ',' || letter.is_ascii_whitespace());
            if rest.is_empty() {
                return Ok(PrincipalMapping(rules));
            }
            let (rule, left) = rule(rest).map_err(|why| format!("Invalid rule: `{rest}`: {why}"))?;
            rules.push(rule);
            rest = left;
        }
    }

    /// The principal's name; `None` if no rule matches, or if a rule cannot be evaluated.
    pub fn name(&self, distinguished_name: &str) -> Option<String> {
        for rule in &self.0 {
            let MappingRule::Pattern { pattern, replacement, letters } = rule else {
                return Some(distinguished_name.to_owned());
            };
            if pattern.matches(distinguished_name)? {
                let name = pattern.replace_all(distinguished_name, replacement)?;
                return Some(match letters {
                    CaseConversion::Kept => name,
                    CaseConversion::Small => name.to_lowercase(),
                    CaseConversion::Capital => name.to_uppercase(),
                });
            }
        }
        None
    }
}

/// Parses the first rule, and returns it with the remaining text.
fn rule(text: &str) -> Result<(MappingRule, &str), String> {
    let Some(body) = text.strip_prefix("RULE:") else {
        let (word, left) = text.split_once(',').unwrap_or((text, ""));
        let is_default = word.trim() == "DEFAULT";
        return is_default
            .then_some((MappingRule::Default, left))
            .ok_or("expected DEFAULT or RULE:pattern/replacement/".into());
    };
    let parts = split_at_slash(body).and_then(|(pattern, body)| Some((pattern, split_at_slash(body)?)));
    let (pattern, (written, body)) = parts.ok_or("expected RULE:pattern/replacement/")?;
    let (flag, left) = body.split_once(',').unwrap_or((body, ""));
    let letters = match flag.trim() {
        "" => CaseConversion::Kept,
        "L" => CaseConversion::Small,
        "U" => CaseConversion::Capital,
        _ => return Err("only L (lowercase) or U (uppercase) may follow the rule's last slash".into()),
    };
    let pattern = JavaPattern::new(pattern).map_err(|why| format!("invalid pattern: {why}"))?;
    let replacement =
        replacement(written, &pattern, true).ok_or("a `$` in the replacement refers to an unknown capture group")?;
    Ok((MappingRule::Pattern { pattern: Box::new(pattern), replacement, letters }, left))
}

/// Splits the text at the next unescaped slash.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|letter| {
        let ends = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        ends
    })
}

/// Parses a replacement with `$1`, `${name}` and escapes. If `is_lenient`, as in Kafka's rules for certificates, a
/// reference to a missing group number is literal text, unless the pattern has no groups at all.
pub(super) fn replacement(text: &str, pattern: &JavaPattern, is_lenient: bool) -> Option<Vec<Replacement>> {
    let mut parts = Vec::new();
    let mut letters = text.chars().peekable();
    let digit = |letter: Option<&char>| letter?.to_digit(10).map(|digit| digit as usize);
    while let Some(letter) = letters.next() {
        parts.push(match (letter, digit(letters.peek())) {
            ('\\', _) => Replacement::Letter(letters.next()?),
            ('$', Some(first)) if first > pattern.groups() => {
                (is_lenient && pattern.groups() > 0).then_some(Replacement::Letter('$'))?
            }
            ('$', Some(_)) => {
                let mut group = 0;
                while let Some(longer) =
                    digit(letters.peek()).map(|next| group * 10 + next).filter(|longer| *longer <= pattern.groups())
                {
                    group = longer;
                    letters.next();
                }
                Replacement::Group(group)
            }
            ('$', None) => {
                letters.next_if_eq(&'{')?;
                Replacement::Group(
                    pattern.group_named(&letters.by_ref().take_while(|next| *next != '}').collect::<String>())?,
                )
            }
            _ => Replacement::Letter(letter),
        });
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapped(rules: &str, name: &str) -> Option<String> {
        PrincipalMapping::parse(rules).unwrap().name(name)
    }

    #[test]
    fn patterns_and_replacements_are_javas() {
        for (rules, expected) in [
            (r"RULE:^CN=(?!admin)(\p{Alnum}+)$/corp\\$1/", r"corp\alice"),
            (r"RULE:\QCN=\E(?<user>.*)/${user}\$$2$10/", "alice$$2alice0"),
            (",, RULE:.*/svc/ ,", "svcsvc"),
            ("RULE:CN=(.*?)/x$1/U", "XALICE"),
            (r"RULE:CN=(\d)?\w+/$1$0/L", "cn=alice"),
        ] {
            assert_eq!(mapped(rules, "CN=alice").as_deref(), Some(expected), "{rules}");
        }
        for rules in ["RULE:a/$1/", "RULE:(a)/$/", "RULE:(a)/${b}/"] {
            assert!(PrincipalMapping::parse(rules).unwrap_err().contains("unknown capture group"), "{rules}");
        }
    }

    #[test]
    fn rules_map_as_in_kafka() {
        let duke = "CN=Duke,OU=ServiceUsers,O=Org,C=US";
        assert_eq!(mapped("RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L", duke).as_deref(), Some("duke"));
        let both = "RULE:^CN=(.*?),OU=(.*?),O=(.*?),.*$/$1@$2/U,DEFAULT";
        assert_eq!(mapped(both, "CN=duke,OU=sme,O=x,L=y").as_deref(), Some("DUKE@SME"));
        assert_eq!(mapped(both, "CN=other").as_deref(), Some("CN=other"));
        assert_eq!(mapped("RULE:^CN=a$/x/", "CN=b"), None);
        assert_eq!(mapped(r"RULE:^CN=a\/b$/slash\/1/", "CN=a/b").as_deref(), Some("slash/1"));
        assert_eq!(mapped("RULE:CN=a/x/", "CN=ab"), None, "a pattern fits the whole name");
        assert_eq!(mapped("DEFAULT", duke).as_deref(), Some(duke));
    }

    #[test]
    fn malformed_rules_are_refused() {
        for rules in ["default", "DEFAULT/L", "RULE:a/b", "RULE:a/b/LU", "RULE:(a/b/", "RULE:"] {
            assert!(PrincipalMapping::parse(rules).is_err(), "{rules}");
        }
    }
}
