//! The name of a client with a certificate: its distinguished name as Java writes it (RFC 2253), and the rules that
//! make a shorter one of it (`ssl.principal.mapping.rules`, KIP-371).

use std::collections::BTreeSet;

use regex::Regex;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::der;

/// The distinguished name of the holder of a certificate.
pub fn distinguished_name(certificate: &[u8]) -> Result<String, String> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|why| format!("malformed certificate: {why}"))?;
    let mut parts: Vec<String> = Vec::new();
    for relative in parsed.subject().iter() {
        let attributes = relative.iter().map(|attribute| {
            let keyword = keyword(&attribute.attr_type().to_id_string());
            match (keyword, attribute.as_str()) {
                (Ok(keyword), Ok(value)) => format!("{keyword}={}", escaped(value)),
                (Ok(name) | Err(name), _) => {
                    let value = attribute.attr_value();
                    let der = der::value(tag(value), &[value.data]);
                    format!("{name}=#{}", der.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
                }
            }
        });
        parts.push(attributes.collect::<Vec<_>>().join("+"));
    }
    parts.reverse();
    Ok(parts.join(","))
}

/// The alternative names of the holder of a certificate, each with its kind.
pub fn alternative_names(certificate: &[u8]) -> Result<BTreeSet<String>, String> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|why| format!("malformed certificate: {why}"))?;
    let extension = parsed.subject_alternative_name().map_err(|why| format!("its alternative names: {why}"))?;
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    Ok(names.map(|name| name.to_string()).collect())
}

/// True if a certificate without DNS names has this host as its common name, or `*` and the rest of it. So Java reads
/// certificates that `keytool` made without an extension.
pub fn has_common_name(certificate: &[u8], host: &str) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return false };
    let Ok(extension) = parsed.subject_alternative_name() else { return false };
    let mut names = extension.iter().flat_map(|extension| &extension.value.general_names);
    if names.any(|name| matches!(name, GeneralName::DNSName(_))) {
        return false;
    }
    let common = parsed.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
    common.is_some_and(|common| match (common.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => rest.eq_ignore_ascii_case(domain),
        _ => common.eq_ignore_ascii_case(host),
    })
}

fn tag(value: &x509_parser::der_parser::asn1_rs::Any<'_>) -> u8 {
    // Strings are primitive values of the universal class.
    value.header.tag().0 as u8
}

/// The keyword of an attribute, or its number if RFC 2253 has none.
fn keyword(id: &str) -> Result<String, String> {
    const KEYWORDS: [(&str, &str); 9] = [
        ("2.5.4.3", "CN"),
        ("2.5.4.6", "C"),
        ("2.5.4.7", "L"),
        ("2.5.4.8", "ST"),
        ("2.5.4.9", "STREET"),
        ("2.5.4.10", "O"),
        ("2.5.4.11", "OU"),
        ("0.9.2342.19200300.100.1.25", "DC"),
        ("0.9.2342.19200300.100.1.1", "UID"),
    ];
    let known = KEYWORDS.iter().find(|(known, _)| *known == id);
    known.map(|(_, keyword)| (*keyword).to_owned()).ok_or_else(|| id.to_owned())
}

fn escaped(value: &str) -> String {
    let last = value.chars().count().saturating_sub(1);
    let mut text = String::with_capacity(value.len());
    for (at, letter) in value.chars().enumerate() {
        let is_special = matches!(letter, ',' | '+' | '"' | '\\' | '<' | '>' | ';' | '=');
        if is_special || (letter == '#' && at == 0) || (letter == ' ' && (at == 0 || at == last)) {
            text.push('\\');
        }
        text.push(letter);
    }
    text
}

/// One rule: the first whose pattern is the whole name makes the principal.
#[derive(Clone, Debug)]
enum MappingRule {
    /// The distinguished name itself.
    Default,
    Pattern {
        pattern: Regex,
        replacement: String,
        letters: Letters,
    },
}

#[derive(Clone, Copy, Debug)]
enum Letters {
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
        let mut rest = text.trim();
        while !rest.is_empty() {
            let refused = |why: &str| format!("Invalid rule: `{rest}`: {why}");
            let (rule, left) = match rest.strip_prefix("RULE:") {
                Some(body) => {
                    let (pattern, body) =
                        until_slash(body).ok_or_else(|| refused("expected RULE:pattern/replacement/"))?;
                    let (replacement, body) =
                        until_slash(body).ok_or_else(|| refused("expected RULE:pattern/replacement/"))?;
                    let (flag, left) = body.split_once(',').unwrap_or((body, ""));
                    let letters = match flag.trim() {
                        "" => Letters::Kept,
                        "L" => Letters::Small,
                        "U" => Letters::Capital,
                        _ => return Err(refused("only L or U may follow the last slash")),
                    };
                    let whole = format!("^(?:{pattern})$");
                    let pattern = Regex::new(&whole).map_err(|_| refused("its pattern is not understood here"))?;
                    (MappingRule::Pattern { pattern, replacement: groups(&replacement), letters }, left)
                }
                None => {
                    let (word, left) = rest.split_once(',').unwrap_or((rest, ""));
                    match word.trim() {
                        "DEFAULT" => (MappingRule::Default, left),
                        _ => return Err(refused("expected DEFAULT or RULE:pattern/replacement/")),
                    }
                }
            };
            rules.push(rule);
            rest = left.trim_start();
        }
        Ok(PrincipalMapping(rules))
    }

    /// The principal's name; `None` if no rule fits.
    pub fn name(&self, distinguished_name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            MappingRule::Default => Some(distinguished_name.to_owned()),
            MappingRule::Pattern { pattern, replacement, letters } => {
                let found = pattern.captures(distinguished_name)?;
                let mut name = String::new();
                found.expand(replacement, &mut name);
                Some(match letters {
                    Letters::Kept => name,
                    Letters::Small => name.to_lowercase(),
                    Letters::Capital => name.to_uppercase(),
                })
            }
        })
    }
}

/// The text before the next slash without a backslash, unescaped, and what is behind it.
fn until_slash(text: &str) -> Option<(String, &str)> {
    let mut part = String::new();
    let mut letters = text.char_indices();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '/' => return Some((part, &text[at + 1..])),
            '\\' => match letters.next()? {
                (_, '/') => part.push('/'),
                (_, other) => part.extend(['\\', other]),
            },
            other => part.push(other),
        }
    }
    None
}

/// Java's `$1` as the regex crate writes it.
fn groups(replacement: &str) -> String {
    let mut text = String::new();
    let mut letters = replacement.chars().peekable();
    while let Some(letter) = letters.next() {
        match letters.next_if(|next| letter == '$' && next.is_ascii_digit()) {
            Some(group) => text.push_str(&format!("${{{group}}}")),
            None => text.push(letter),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::sample;

    fn mapped(rules: &str, name: &str) -> Option<String> {
        PrincipalMapping::parse(rules).unwrap().name(name)
    }

    #[test]
    fn a_common_name_counts_only_without_dns_names() {
        // Made for `*.example.com`, without alternative names.
        let old = sample("common-name.der");
        assert!(has_common_name(&old, "broker.example.com") && has_common_name(&old, "BROKER.Example.com"));
        assert!(!has_common_name(&old, "example.com") && !has_common_name(&old, "a.b.example.com"));
        assert!(!has_common_name(&old, "broker.example.org") && !has_common_name(&old[1..], "broker.example.com"));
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

    #[test]
    fn names_are_written_as_java_writes_them() {
        let sample = sample("names.der");
        // What keytool's certificate says with X500Principal.getName().
        let expected = "1.2.840.113549.1.9.1=#16056140622e63,CN=żółw\\, the\\=1,OU=Users+UID=7,O=Org,C=PL";
        assert_eq!(distinguished_name(&sample).unwrap(), expected);
        assert!(distinguished_name(b"no certificate").is_err());
        assert_eq!(escaped(" #a b "), "\\ #a b\\ ");
        assert_eq!(escaped("#a"), "\\#a");
    }
}
