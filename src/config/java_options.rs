//! The `-Dname=value` options that Kafka's scripts pass to Java, and the proxy that these options or the environment
//! specify.
//!
//! Invariants: pure. If two options have the same name, the later one wins, in the order in which Java would see them.

use std::collections::BTreeMap;
use std::fmt;

/// The variables whose contents reach the command line of Kafka's JVM, lowest precedence first.
const VARIABLES: [&str; 9] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// The Java system properties that the environment sets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct JavaOptions {
    properties: BTreeMap<String, String>,
    /// `http_proxy`, `https_proxy` and `no_proxy`, keyed by their lower-case names.
    proxy_variables: BTreeMap<String, String>,
    security_variables: BTreeMap<String, String>,
}

/// The environment variables that Kerberos and Strimzi's OAuth library read.
pub fn security_variables(java: &JavaOptions) -> &BTreeMap<String, String> {
    &java.security_variables
}

// The values may be passwords.
impl fmt::Debug for JavaOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.properties.keys()).finish()
    }
}

/// An HTTP proxy.
#[derive(Clone, PartialEq, Eq)]
pub struct Proxy {
    /// `[user:password@]host:port`.
    pub address: String,
    /// True if only an environment variable names the proxy. Kafka ignores these variables, so a Kafka configuration
    /// may rely on a direct connection.
    pub is_optional: bool,
}

impl JavaOptions {
    /// The options in these variables.
    pub fn of(environment: &[(String, String)]) -> JavaOptions {
        let value = |wanted: &str| environment.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
        let mut options = JavaOptions::default();
        for word in VARIABLES.into_iter().filter_map(value).flat_map(str::split_whitespace) {
            let Some(option) = word.trim_start_matches(['"', '\'']).strip_prefix("-D") else { continue };
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            // A Compose file can leave quotes in a variable, around one value or around all options.
            options.properties.insert(name.to_owned(), value.trim_matches(['"', '\'']).to_owned());
        }
        for name in ["http_proxy", "https_proxy", "no_proxy"] {
            let text = value(name).or_else(|| value(&name.to_uppercase())).map(str::trim);
            if let Some(text) = text.filter(|text| !text.is_empty()) {
                options.proxy_variables.insert(name.to_owned(), text.to_owned());
            }
        }
        let is_for_security = |name: &str| ["KRB5", "OAUTH_", "oauth."].iter().any(|start| name.starts_with(start));
        options.security_variables = environment.iter().filter(|(name, _)| is_for_security(name)).cloned().collect();
        options
    }

    /// The value of an option.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    /// The path of the JAAS file. Java accepts a path or a `file:` URL, optionally preceded by a second `=`.
    pub fn login_file(&self) -> Option<&str> {
        let named = self.value(JAAS_FILE)?.trim_start_matches('=').trim_matches(['"', '\'']);
        Some(file_of_url(named).unwrap_or(named))
    }

    /// Sets the path of the JAAS file.
    pub(super) fn set_jaas_file(&mut self, path: String) {
        self.properties.insert(JAAS_FILE.to_owned(), path);
    }

    /// Returns the proxy for a URL with `scheme`, which is `http` or `https`. The local machine is reached without a
    /// proxy.
    pub fn proxy_for(&self, scheme: &str, host: &str) -> Option<Proxy> {
        let host = host.to_lowercase();
        let is_local = host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
        if let Some(proxy) = self.value(&format!("{scheme}.proxyHost")).filter(|proxy| !proxy.is_empty()) {
            let port =
                self.value(&format!("{scheme}.proxyPort")).unwrap_or(if scheme == "https" { "443" } else { "80" });
            let is_direct = match self.value("http.nonProxyHosts") {
                // An empty list tells Java to use the proxy for the local machine too.
                Some("") => false,
                list => is_local || list.unwrap_or_default().to_lowercase().split('|').any(|one| fits(one, &host)),
            };
            return (!is_direct).then(|| Proxy { address: format!("{proxy}:{port}"), is_optional: false });
        }
        let url = self.proxy_variables.get(&format!("{scheme}_proxy"))?;
        let excepted = self.proxy_variables.get("no_proxy").map(|list| list.to_lowercase()).unwrap_or_default();
        let is_excepted = excepted.split(',').map(str::trim).any(|one| {
            let domain = one.trim_start_matches(['*', '.']);
            one == "*" || host == domain || (!domain.is_empty() && host.ends_with(&format!(".{domain}")))
        });
        let address = url.strip_prefix("http://").unwrap_or(url).trim_end_matches('/').to_owned();
        (!is_local && !is_excepted).then_some(Proxy { address, is_optional: true })
    }
}

const JAAS_FILE: &str = "java.security.auth.login.config";

/// The path of a `file:` address; `file:/path` and `file:///path` are the same.
pub fn file_of_url(url: &str) -> Option<&str> {
    let (scheme, path) = url.split_once(':')?;
    scheme.eq_ignore_ascii_case("file").then(|| path.strip_prefix("//").unwrap_or(path))
}

/// An entry of `http.nonProxyHosts` may begin or end with a star.
fn fits(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(_), Some(_)) => host.contains(pattern.trim_matches('*')),
        (Some(end), None) => host.ends_with(end),
        (None, Some(start)) => host.starts_with(start),
        (None, None) => host == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(variables: &[(&str, &str)]) -> JavaOptions {
        JavaOptions::of(&variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect::<Vec<_>>())
    }

    #[test]
    fn the_login_file_is_found_however_it_is_named() {
        for named in ["/a.conf", "=/a.conf", "file:/a.conf", "file:///a.conf", "\"/a.conf\"", "/a.conf\r"] {
            let text = format!("-Xmx1g -D{JAAS_FILE}={named} -Dx");
            assert_eq!(options(&[("KAFKA_OPTS", &text)]).login_file(), Some("/a.conf"), "{named}");
        }
        let both = [("KAFKA_OPTS", "\"-Da=1 -Db=2\""), ("JAVA_TOOL_OPTIONS", "-Da=3 -Dc=4")];
        assert_eq!(["a", "b", "c"].map(|name| options(&both).value(name).unwrap().to_owned()), ["1", "2", "4"]);
    }

    #[test]
    fn a_proxy_is_named_by_options_or_by_variables() {
        let proxy = |options: &JavaOptions, scheme, host| {
            options.proxy_for(scheme, host).map(|proxy| (proxy.address, proxy.is_optional))
        };
        let java = "-Dhttps.proxyHost=a -Dhttps.proxyPort=3128 -Dhttp.nonProxyHosts=*.Inside|10.*";
        let named = options(&[("KAFKA_OPTS", java), ("HTTP_PROXY", "http://u:p@b:8/"), ("no_proxy", "x, .corp")]);
        assert_eq!(proxy(&named, "https", "idp.example"), Some(("a:3128".into(), false)));
        assert_eq!(proxy(&named, "http", "notcorp"), Some(("u:p@b:8".into(), true)));
        for host in ["idp.inside", "10.0.0.1", "localhost", "127.0.0.2"] {
            assert_eq!(proxy(&named, "https", host), None, "{host}");
        }
        for host in ["x", "idp.corp", "corp", "::1"] {
            assert_eq!(proxy(&named, "http", host), None, "{host}");
        }
    }
}
