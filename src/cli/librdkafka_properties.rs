//! Translates librdkafka's connection properties, as kcat and confluent-kafka read them, into Java client properties.
//! Pure.
//!
//! Invariants: a Java property in the same file takes precedence. The translation never makes a connection less secure
//! than the file specifies, and a security property that has no effect causes a warning.

use std::collections::BTreeMap;

use ottla_config::PropertyEntry;

/// Properties that differ only in their name.
const RENAMED: [(&str, &str); 6] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];
/// Properties that name a file, each with the Java property that takes the file's contents instead.
const INLINED: [(&str, &str); 2] =
    [("ssl.certificate.location", "ssl.keystore.certificate.chain"), ("ssl.key.location", "ssl.keystore.key")];
/// Unsupported properties, each with its default value. Any other value has no effect and causes a warning.
const UNSUPPORTED: [(&str, &str); 6] = [
    ("enable.ssl.certificate.verification", "true"),
    ("ssl.crl.location", ""),
    ("ssl.curves.list", ""),
    ("ssl.sigalgs.list", ""),
    ("sasl.oauthbearer.config", ""),
    ("sasl.oauthbearer.extensions", ""),
];
const SECURITY_PACKAGE: &str = "org.apache.kafka.common.security";

/// The Java properties that are derived from a file, and the warnings about that file.
#[derive(Default)]
pub(super) struct TranslatedProperties {
    pub added: Vec<(String, String)>,
    pub warnings: Vec<String>,
    /// The line number of each property, which is also listed under the property's Java name.
    pub lines: BTreeMap<String, usize>,
}

/// Translates the librdkafka properties in `text`. `entries` is the same text, parsed as Java properties.
pub(super) fn translate(
    text: &str,
    entries: &BTreeMap<String, PropertyEntry>,
    read_text: &dyn Fn(&str) -> Result<String, String>,
) -> Result<TranslatedProperties, String> {
    let text = text.replace("\r\n", "\n");
    // librdkafka has no escape sequences, so a backslash in a password is a literal character.
    let literal = |key: &str| {
        let entry = entries.get(key)?;
        let line = text.split(['\n', '\r']).nth(entry.line - 1).and_then(|line| line.split_once('='));
        let value = line.map(|(_, value)| value).filter(|_| !key.ends_with(".pem")).unwrap_or(&entry.value);
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    };
    let mut translated = TranslatedProperties::default();
    let mut add = |key: &str, value: String| {
        translated.added.extend((!entries.contains_key(key)).then(|| (key.to_owned(), value)));
    };
    for (own, java) in RENAMED {
        literal(own).filter(|value| value != "probe").into_iter().for_each(|value| add(java, value));
    }
    for (own, java) in INLINED {
        if let Some(path) = literal(own) {
            add(java, read_text(&path).map_err(|why| format!("line {}: {own}: {why}", entries[own].line))?);
        }
    }
    let quoted = |value: &str| format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""));
    let mechanism = literal("sasl.mechanism").or_else(|| literal("sasl.mechanisms")).unwrap_or_default().to_uppercase();
    if let Some(user) = literal("sasl.username").filter(|_| !entries.contains_key("sasl.jaas.config")) {
        let line = entries["sasl.username"].line;
        let password = literal("sasl.password").ok_or(format!("line {line}: sasl.username requires sasl.password"))?;
        let module = if mechanism.starts_with("SCRAM") { "scram.ScramLoginModule" } else { "plain.PlainLoginModule" };
        let user = quoted(&user);
        let password = quoted(&password);
        add("sasl.jaas.config", format!("{SECURITY_PACKAGE}.{module} required username={user} password={password};"));
    } else if is_kerberos(&mechanism, entries) {
        let name = literal("sasl.kerberos.principal").unwrap_or_else(|| "kafkaclient".into());
        let options = match literal("sasl.kerberos.keytab") {
            Some(keytab) => format!("useKeyTab=true keyTab={} principal={}", quoted(&keytab), quoted(&name)),
            None => "useTicketCache=true".to_owned(),
        };
        add("sasl.jaas.config", format!("com.sun.security.auth.module.Krb5LoginModule required {options};"));
        add("sasl.kerberos.service.name", "kafka".into());
    } else if literal("sasl.oauthbearer.method").is_some_and(|method| method.eq_ignore_ascii_case("oidc")) {
        let options = [("clientId", "client.id"), ("clientSecret", "client.secret"), ("scope", "scope")];
        let option = |(name, key): (&str, &str)| {
            Some(format!(" {name}={}", quoted(&literal(&format!("sasl.oauthbearer.{key}"))?)))
        };
        let package = format!("{SECURITY_PACKAGE}.oauthbearer");
        let options = String::from_iter(options.into_iter().filter_map(option));
        add("sasl.jaas.config", format!("{package}.OAuthBearerLoginModule required{options};"));
        add("sasl.login.callback.handler.class", format!("{package}.OAuthBearerLoginCallbackHandler"));
    }
    const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";
    if literal(IDENTIFICATION).is_some_and(|name| name == "none") {
        translated.added.push((IDENTIFICATION.into(), String::new()));
    }
    translated.warnings = warnings(entries, &literal);
    translated.lines = lines(entries);
    Ok(translated)
}

/// True if the file uses GSSAPI with a property that only librdkafka has. A Java client may use a JAAS file instead.
fn is_kerberos(mechanism: &str, entries: &BTreeMap<String, PropertyEntry>) -> bool {
    let own = ["sasl.mechanisms", "sasl.kerberos.keytab", "sasl.kerberos.principal"];
    ["GSSAPI", ""].contains(&mechanism)
        && !entries.contains_key("sasl.jaas.config")
        && own.iter().any(|key| entries.contains_key(*key))
}

/// Returns warnings about the security properties that have no effect.
fn warnings(entries: &BTreeMap<String, PropertyEntry>, literal: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let is_unusual = |key: &str, usual: &str| literal(key).is_some_and(|it| !it.eq_ignore_ascii_case(usual));
    let unsupported = UNSUPPORTED.into_iter().filter(|(key, usual)| is_unusual(key, usual));
    let mut unused = Vec::from_iter(unsupported.map(|(key, _)| (key, "is not supported and has no effect")));
    if literal("sasl.password").is_some() && literal("sasl.username").is_none() {
        unused.push(("sasl.password", "has no effect without sasl.username"));
    }
    if !entries.contains_key("security.protocol") {
        let logins = ["sasl.jaas.config", "sasl.username"].into_iter().filter(|key| entries.contains_key(*key));
        unused.extend(logins.map(|key| (key, "has no effect, because security.protocol is not set")));
    }
    unused.into_iter().map(|(key, why)| format!("line {}: {key} {why}", entries[key].line)).collect()
}

fn lines(entries: &BTreeMap<String, PropertyEntry>) -> BTreeMap<String, usize> {
    let renamed = RENAMED.iter().chain(&INLINED).filter_map(|(own, java)| Some((*java, entries.get(*own)?)));
    let all = renamed.chain(entries.iter().map(|(key, entry)| (key.as_str(), entry)));
    all.map(|(key, entry)| (key.to_owned(), entry.line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(text: &str) -> Result<TranslatedProperties, String> {
        translate(text, &ottla_config::parse_properties(text)?, &|path| Err(format!("{path} is missing")))
    }

    #[test]
    fn a_password_keeps_its_backslashes_and_quotes() {
        let found =
            translated("sasl.mechanisms=SCRAM-SHA-512\r\nsasl.username=a\r\nsasl.password=x\\t\"y \r\n").unwrap();
        assert_eq!(found.added[0], ("sasl.mechanism".into(), "SCRAM-SHA-512".into()));
        assert!(found.added[1].1.ends_with(r#"ScramLoginModule required username="a" password="x\\t\"y";"#));
    }

    #[test]
    fn what_cannot_be_used_is_named_with_its_line() {
        assert_eq!(translated("#\nsasl.username=a").err().unwrap(), "line 2: sasl.username requires sasl.password");
        assert_eq!(translated("ssl.key.location=k").err().unwrap(), "line 1: ssl.key.location: k is missing");
        let found = translated("enable.ssl.certificate.verification=false").unwrap();
        assert_eq!((found.added.len(), found.warnings.len()), (0, 1));
    }
}
