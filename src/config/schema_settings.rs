//! The typed values of the settings of the schema registry and the REST proxy. Pure.

use super::typed::TypedSetting;
use super::value::{SettingType, SettingValue};

/// Where an HTTP service listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpAddress {
    /// `None` if the address has no scheme, in which case the service follows the Kafka listeners.
    pub is_encrypted: Option<bool>,
    /// Empty for every interface.
    pub host: String,
    pub port: u16,
}

/// The address under which browsers reach a service through a proxy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PublicUrl {
    /// The origin as browsers write it: in lower case, and without the scheme's default port.
    pub origin: String,
    /// Empty, or a path with a leading slash and no trailing slash.
    pub prefix: String,
}

/// How the subject of a key or a value is named.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum SubjectStrategy {
    /// `{topic}-key` or `{topic}-value`.
    #[default]
    Topic,
    /// The full name of the record's type.
    Record,
    /// `{topic}-{name}`.
    TopicRecord,
}

impl HttpAddress {
    /// Parses `host:port`, optionally written as a URL.
    pub fn parse(text: &str) -> Option<HttpAddress> {
        let (is_encrypted, rest) = match text.split_once("://") {
            None => (None, text),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Some(false), rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Some(true), rest),
            Some(_) => return None,
        };
        let (host, port) = rest.trim_end_matches('/').rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']).to_owned();
        let port = port.parse().ok()?;
        (!host.contains([',', '/', ' '])).then_some(HttpAddress { is_encrypted, host, port })
    }
}

impl PublicUrl {
    /// `http[s]://host[:port][/path]`. The path goes into cookies, so it has only plain characters.
    pub fn parse(text: &str) -> Option<PublicUrl> {
        let (scheme, rest) = text.trim_end_matches('/').split_once("://")?;
        let (host, prefix) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let scheme = scheme.to_ascii_lowercase();
        let host = host.to_ascii_lowercase();
        let own_port = [("http", ":80"), ("https", ":443")].iter().find(|(name, _)| *name == scheme)?.1;
        let host = host.strip_suffix(own_port).unwrap_or(&host);
        let has_only = |text: &str, signs: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c));
        let is_plain = has_only(host, "-._:[]") && has_only(prefix, "-._~/:") && !prefix.contains("//");
        (is_plain && !host.is_empty())
            .then(|| PublicUrl { origin: format!("{scheme}://{host}"), prefix: prefix.into() })
    }
}

impl SubjectStrategy {
    /// Looks up a strategy by Redpanda's name or Confluent's class name.
    pub fn named(name: &str) -> Option<SubjectStrategy> {
        match name.strip_prefix("io.confluent.kafka.serializers.subject.").unwrap_or(name) {
            "TopicNameStrategy" => Some(SubjectStrategy::Topic),
            "RecordNameStrategy" => Some(SubjectStrategy::Record),
            "TopicRecordNameStrategy" => Some(SubjectStrategy::TopicRecord),
            _ => None,
        }
    }
}

impl TypedSetting for SubjectStrategy {
    const KIND: SettingType = String::KIND;

    fn from_value(value: SettingValue) -> Option<Self> {
        SubjectStrategy::named(&String::from_value(value)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_be_a_url() {
        let parsed = |text| HttpAddress::parse(text).map(|at| (at.is_encrypted, at.host, at.port));
        assert_eq!(parsed(":8081"), Some((None, String::new(), 8081)));
        assert_eq!(parsed("HTTPS://[::1]:8081/"), Some((Some(true), "::1".into(), 8081)));
        for wrong in ["8081", "host", "ftp://host:1", "host:65536", "http://a:1,http://b:2"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
