//! Refuses the requests that a foreign web page can make a browser send. Pure.
//!
//! A page reaches a port on the operator's machine in two ways. It names the port, and the browser says so in `Origin`
//! or `Sec-Fetch-Site`. Or it has its own name resolve to the port's address (DNS rebinding), which only `Host` shows.
//! Programs on other machines may use any name: they run no pages, and the names that they use cannot all be known.

use std::net::IpAddr;

use hyper::HeaderMap;

use crate::response::WebError;

/// Endings that public DNS does not resolve.
const PRIVATE_ENDINGS: [&str; 5] = [".localhost", ".local", ".internal", ".svc", ".home.arpa"];

/// The names under which this node is reached, in lower case; `*` stands for all.
pub(crate) struct OwnNames(pub Vec<String>);

impl OwnNames {
    pub(crate) fn check(&self, headers: &HeaderMap, peer: IpAddr) -> Result<(), WebError> {
        // What is not ASCII equals nothing.
        let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or(".?"));
        let host = header("host").unwrap_or_default();
        let is_browser = header("user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"))
            || ["origin", "referer", "sec-fetch-site"].iter().any(|name| headers.contains_key(*name));
        if (is_browser || peer.to_canonical().is_loopback()) && !self.has(host) {
            let why = format!("This broker does not know itself as '{host}': add the name to ottla.http.allowed.hosts");
            return Err(WebError::new(421, why));
        }
        let is_own = |origin: &str| origin.split_once("://").is_some_and(|(_, of)| of.eq_ignore_ascii_case(host));
        let is_from_here = |site| matches!(site, "same-origin" | "none");
        match header("origin").is_none_or(is_own) && header("sec-fetch-site").is_none_or(is_from_here) {
            true => Ok(()),
            false => Err(WebError::new(40301, "A request from a web page of another Origin is refused")),
        }
    }

    fn has(&self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        let with_port = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|digit| digit.is_ascii_digit()));
        let name = with_port.map_or(host.as_str(), |(name, _)| name).trim_matches(['[', ']']);
        let is_label = !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        is_label
            || name.parse::<IpAddr>().is_ok()
            || PRIVATE_ENDINGS.iter().any(|ending| name.trim_end_matches('.').ends_with(ending))
            || self.0.iter().any(|own| own == "*" || own == name.trim_end_matches('.'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(peer: &str, headers: &[(&'static str, &str)]) -> u16 {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let checked = OwnNames(vec!["kafka.example.com".into()]).check(&headers, peer.parse().unwrap());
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
