//! The URL of a page. Pure.
//!
//! A name that may be `..` or contain a slash, such as a group ID, goes into the query string, because browsers and
//! proxies resolve those in a path regardless of how they are encoded.

use std::fmt;

use maud::Render;

use ottla_web::{SiteRequest, encode_segment};

#[derive(Clone, Debug)]
pub(crate) struct Link {
    path: String,
    query: Vec<(String, String)>,
}

impl Link {
    /// `root` is empty or ends in a slash.
    pub(crate) fn new(root: &str, segments: &[impl AsRef<str>]) -> Link {
        let segments: Vec<_> = segments.iter().map(|segment| encode_segment(segment.as_ref())).collect();
        Link { path: format!("{root}{}", segments.join("/")), query: Vec::new() }
    }

    /// The URL of the requested page, including its query string.
    pub(crate) fn from_request(root: &str, request: &SiteRequest) -> Link {
        let query = request.query.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Link { query, ..Link::new(root, &request.path) }
    }

    /// Sets a query parameter, replacing any previous value. An empty value removes the parameter.
    pub(crate) fn with(mut self, name: &str, value: impl ToString) -> Link {
        self.query.retain(|(other, _)| other != name);
        self.query.extend(Some((name.to_owned(), value.to_string())).filter(|(_, value)| !value.is_empty()));
        self
    }

    pub(crate) fn parameters(&self) -> &[(String, String)] {
        &self.query
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)?;
        for (place, (name, value)) in self.query.iter().enumerate() {
            write!(f, "{}{}={}", if place == 0 { '?' } else { '&' }, encode_segment(name), encode_segment(value))?;
        }
        Ok(())
    }
}

impl Render for Link {
    fn render_to(&self, buffer: &mut String) {
        self.to_string().render_to(buffer);
    }
}
