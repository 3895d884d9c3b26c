//! Rejects cross-site requests, which a foreign web page can make a browser send. Pure.
//!
//! A page can reach a port on the operator's machine in two ways. It can address the port directly, which the browser
//! reveals in `Origin` or `Sec-Fetch-Site`. Or it can make its own host name resolve to the port's address (DNS
//! rebinding), which only `Host` reveals.
//!
//! Programs on other machines may use any host name: they do not run web pages, and their names cannot all be known. A
//! page can hide that it runs in a browser, so on a port without authentication the host name is checked for every
//! local client.

use std::net::IpAddr;

use hyper::{HeaderMap, Method};

use crate::response::WebError;

/// Domain suffixes that public DNS does not resolve.
const PRIVATE_SUFFIXES: [&str; 5] = [".localhost", ".local", ".internal", ".svc", ".home.arpa"];

/// The host names under which this node can be reached.
pub(crate) struct AllowedHosts {
    /// In lower case; `*` matches any host.
    pub hosts: Vec<String>,
    /// The site's public origin behind a proxy, which may send a different `Host`.
    pub origin: Option<String>,
}

/// True if the user followed a link from another site. The browser does not send the session cookie in that case.
pub(crate) fn is_cross_site(method: &Method, headers: &HeaderMap) -> bool {
    let is = |name: &str, values: &[&str]| headers.get(name).is_some_and(|value| values.iter().any(|one| value == one));
    method == Method::GET
        && !headers.contains_key("origin")
        && is("sec-fetch-site", &["cross-site", "same-site"])
        && is("sec-fetch-mode", &["navigate"])
        && is("sec-fetch-dest", &["document"])
}

/// The host name or address of a `Host` header, without the port.
pub(crate) fn without_port(host: &str) -> &str {
    let with_port = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|digit| digit.is_ascii_digit()));
    with_port.map_or(host, |(name, _)| name).trim_matches(['[', ']'])
}

/// The value of a header. A non-ASCII value is replaced with one that matches nothing.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or(".?"))
}

impl AllowedHosts {
    pub(crate) fn check(&self, headers: &HeaderMap, peer: IpAddr, needs_login: bool) -> Result<(), WebError> {
        let is_browser = header(headers, "user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"))
            || ["origin", "referer", "sec-fetch-site"].iter().any(|name| headers.contains_key(*name));
        if is_browser || !needs_login && peer.to_canonical().is_loopback() {
            self.check_host(headers)?;
        }
        self.check_origin(headers)
    }

    pub(crate) fn check_host(&self, headers: &HeaderMap) -> Result<(), WebError> {
        let host = header(headers, "host").unwrap_or_default();
        let why = || format!("Host '{host}' is not allowed: add it to ottla.http.allowed.hosts");
        self.has(host).then_some(()).ok_or_else(|| WebError::new(421, why()))
    }

    pub(crate) fn check_origin(&self, headers: &HeaderMap) -> Result<(), WebError> {
        let host = header(headers, "host").unwrap_or_default();
        let is_own = |origin: &str| {
            self.origin.as_deref() == Some(origin)
                || origin.split_once("://").is_some_and(|(_, of)| of.eq_ignore_ascii_case(host))
        };
        let is_from_here = |site| matches!(site, "same-origin" | "none");
        let origin = header(headers, "origin");
        let site = header(headers, "sec-fetch-site");
        match origin.is_none_or(is_own) && site.is_none_or(is_from_here) {
            true => Ok(()),
            false => Err(WebError::new(
                40301,
                "Cross-origin requests are not allowed: the Origin header does not match this server",
            )),
        }
    }

    fn has(&self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        let name = without_port(&host);
        let is_label = !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        is_label
            || name.parse::<IpAddr>().is_ok()
            || PRIVATE_SUFFIXES.iter().any(|ending| name.trim_end_matches('.').ends_with(ending))
            || self.hosts.iter().any(|own| own == "*" || own == name.trim_end_matches('.'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(peer: &str, headers: &[(&'static str, &str)]) -> u16 {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let names = AllowedHosts { hosts: vec!["kafka.example.com".into()], origin: None };
        let checked = names.check(&headers, peer.parse().unwrap(), false);
        checked.map_or_else(|refused| refused.status, |()| 200)
    }

    #[test]
    fn a_name_that_a_stranger_can_own_is_refused_where_a_browser_may_send_it() {
        for own in ["localhost:1", "127.0.0.1", "[::1]:8081", "[::1]", "registry:8081", "Kafka.Example.com.", "a.b.svc"]
        {
            assert_eq!(status("127.0.0.1", &[("host", own)]), 200, "{own}");
        }
        for foreign in ["evil.example", "localhost.evil.example:8081", "127.0.0.1.evil.example", "", "ä"] {
            assert_eq!(status("::ffff:127.0.0.1", &[("host", foreign)]), 421, "{foreign}");
            assert_eq!(status("172.17.0.1", &[("host", foreign), ("user-agent", "Mozilla/5.0")]), 421, "{foreign}");
            assert_eq!(status("172.17.0.1", &[("host", foreign), ("origin", "http://evil.example")]), 421);
            assert_eq!(status("10.0.0.7", &[("host", foreign), ("user-agent", "Java/17")]), 200, "{foreign}");
        }
    }

    #[test]
    fn another_origin_is_refused() {
        let with = |name, value| status("127.0.0.1", &[("host", "localhost:8081"), (name, value)]);
        assert_eq!([with("origin", "http://localhost:8081"), with("sec-fetch-site", "none")], [200; 2]);
        assert_eq!([with("origin", "http://localhost:3000"), with("origin", "null")], [403; 2]);
        assert_eq!([with("sec-fetch-site", "same-site"), with("sec-fetch-site", "cross-site")], [403; 2]);
    }
}
