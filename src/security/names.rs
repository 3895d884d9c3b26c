//! The names in a certificate: the subject's distinguished name in Java's format (RFC 2253), and the hosts that it is
//! valid for.

use std::collections::BTreeSet;
use std::net::IpAddr;

use x509_parser::der_parser::asn1_rs::{Any, Tag};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::der;

/// Parses a DER certificate.
pub fn parsed(certificate: &[u8]) -> Result<X509Certificate<'_>, String> {
    X509Certificate::from_der(certificate)
        .map(|(_, parsed)| parsed)
        .map_err(|why| format!("malformed certificate: {why}"))
}

/// The distinguished name of a certificate's subject.
pub fn distinguished_name(certificate: &[u8]) -> Result<String, String> {
    let mut parts: Vec<String> = Vec::new();
    for relative in parsed(certificate)?.subject().iter() {
        let attributes = relative.iter().map(|attribute| {
            let value = attribute.attr_value();
            match (keyword(&attribute.attr_type().to_id_string()), text(value)) {
                (Ok(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
                (Ok(name) | Err(name), _) => {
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

/// A certificate's subject alternative names, each with its type.
pub fn alternative_names(certificate: &[u8]) -> Result<BTreeSet<String>, String> {
    let parsed = parsed(certificate)?;
    let extension =
        parsed.subject_alternative_name().map_err(|why| format!("invalid subject alternative names: {why}"))?;
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    Ok(names.map(|name| name.to_string()).collect())
}

/// True if the certificate is valid for this host. As in Java, the common name is used if there are no DNS names,
/// because `keytool` creates certificates without that extension.
pub fn is_valid_for_host(certificate: &[u8], host: &str) -> bool {
    let Ok(parsed) = parsed(certificate) else { return false };
    let Ok(extension) = parsed.subject_alternative_name() else { return false };
    let mut names = extension.iter().flat_map(|extension| &extension.value.general_names);
    if let Ok(address) = host.parse::<IpAddr>() {
        let bytes = match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        return names.any(|name| matches!(name, GeneralName::IPAddress(named) if *named == bytes));
    }
    let mut hosts: Vec<String> = Vec::new();
    hosts.extend(
        names.filter_map(|name| if let GeneralName::DNSName(name) = name { Some((*name).to_owned()) } else { None }),
    );
    if hosts.is_empty() {
        hosts.extend(parsed.subject().iter_common_name().last().and_then(|name| text(name.attr_value())));
    }
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    hosts.iter().any(|pattern| matches_host_pattern(&pattern.to_ascii_lowercase(), &host))
}

/// Matches a host name against a pattern. A `*` in the first label matches any part of that label.
fn matches_host_pattern(pattern: &str, host: &str) -> bool {
    let (Some((label, domain)), Some((own_label, own_domain))) = (pattern.split_once('.'), host.split_once('.')) else {
        return pattern == host;
    };
    let fits = match label.split_once('*') {
        Some((start, end)) => own_label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => label == own_label,
    };
    fits && domain == own_domain
}

/// The text of an attribute, if it is of a type that Java writes as text.
fn text(value: &Any<'_>) -> Option<String> {
    match value.header.tag() {
        Tag::Utf8String => String::from_utf8(value.data.to_vec()).ok(),
        Tag::PrintableString | Tag::TeletexString | Tag::Ia5String | Tag::GeneralString => {
            Some(value.data.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => match value.data.as_chunks::<2>() {
            (units, []) => char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect(),
            _ => None,
        },
        _ => None,
    }
}

fn tag(value: &Any<'_>) -> u8 {
    // Strings are primitive values of the universal class.
    value.header.tag().0 as u8
}

/// An attribute's keyword, or its OID if RFC 2253 defines no keyword.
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
    let is_blank = |letter: char| matches!(letter, ' ' | '\r');
    let inner = value.len() - value.trim_start_matches(is_blank).len()..value.trim_end_matches(is_blank).len();
    let mut text = String::with_capacity(value.len());
    for (at, letter) in value.char_indices() {
        match letter {
            '\0' => text.push_str(r"\00"),
            _ if ",=+<>#;\"\\".contains(letter) || !inner.contains(&at) => text.extend(['\\', letter]),
            _ => text.push(letter),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn a_common_name_counts_only_without_dns_names() {
        // Made for `*.example.com`, without alternative names.
        let old = sample("common-name.der");
        assert!(is_valid_for_host(&old, "broker.example.com") && is_valid_for_host(&old, "BROKER.Example.com"));
        assert!(!is_valid_for_host(&old, "example.com") && !is_valid_for_host(&old, "a.b.example.com"));
        assert!(!is_valid_for_host(&old, "broker.example.org") && !is_valid_for_host(&old[1..], "broker.example.com"));
    }

    #[test]
    fn names_are_written_as_java_writes_them() {
        let sample = sample("names.der");
        // What keytool's certificate says with X500Principal.getName().
        let expected = "1.2.840.113549.1.9.1=#16056140622e63,CN=żółw\\, the\\=1,OU=Users+UID=7,O=Org,C=PL";
        assert_eq!(distinguished_name(&sample).unwrap(), expected);
        assert!(distinguished_name(b"no certificate").is_err());
        assert_eq!(escaped(" #a b "), r"\ \#a b\ ");
        assert_eq!(escaped("#a#1\0  "), r"\#a\#1\00\ \ ");
    }
}
