//! Routing tables, and the lookup of the route that matches a request.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::request::ServedRequest;
use crate::response::WebError;

/// One row of a service's routing table.
pub struct WebRoute<H> {
    pub method: &'static str,
    /// A path pattern, such as `/topics/{topic}/partitions`. A parameter is a whole segment, and is never empty.
    pub path: &'static str,
    pub handler: H,
}

/// The first route that matches a request, and its path parameters. HEAD uses the GET route, and hyper omits the body.
pub fn route<'r, H>(
    routes: &'r [WebRoute<H>],
    request: &ServedRequest,
) -> Result<(&'r WebRoute<H>, Vec<String>), WebError> {
    route_of(routes, request.method.as_str(), &request.path)
}

/// Like [`route`], but takes a method and path segments.
pub fn route_of<'r, H>(
    routes: &'r [WebRoute<H>],
    method: &str,
    path: &[String],
) -> Result<(&'r WebRoute<H>, Vec<String>), WebError> {
    let mut fitting = routes.iter().filter(|route| fits(route.path, path)).peekable();
    if fitting.peek().is_none() {
        return Err(WebError::new(404, "HTTP 404 Not Found"));
    }
    let method = if method == "HEAD" { "GET" } else { method };
    let found = fitting.find(|route| route.method == method);
    let found = found.ok_or_else(|| WebError::new(405, "HTTP 405 Method Not Allowed"))?;
    let parameters = segments(found.path).zip(path).filter(|(wanted, _)| wanted.starts_with('{'));
    Ok((found, parameters.map(|(_, given)| given.clone()).collect()))
}

/// Percent-encodes a name as one path segment.
pub fn encode_segment(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

fn segments(pattern: &str) -> impl Iterator<Item = &str> {
    pattern.split('/').filter(|segment| !segment.is_empty())
}

fn fits(pattern: &str, path: &[String]) -> bool {
    let mut given = path.iter();
    let is_met = |wanted: &str, given: &String| wanted == given || wanted.starts_with('{') && !given.is_empty();
    segments(pattern).all(|wanted| given.next().is_some_and(|given| is_met(wanted, given))) && given.next().is_none()
}
