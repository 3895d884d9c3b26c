//! The URIs in `$id` and `$ref`. They are only names: nothing is opened, and any character is accepted.

/// The part before `#`, and the part after it.
pub(super) fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Resolves a reference without a fragment against a base that has a scheme, as RFC 3986 does.
pub(super) fn join(base: &str, reference: &str) -> String {
    if let Some(rest) = reference.strip_prefix("http://json-schema.org/") {
        return format!("https://json-schema.org/{rest}");
    }
    if reference.is_empty() {
        return base.to_owned();
    }
    if reference.find([':', '/']).is_some_and(|at| reference[at..].starts_with(':')) {
        return reference.to_owned();
    }
    let (scheme, rest) = base.split_once(':').unwrap_or(("", base));
    if reference.starts_with("//") {
        return format!("{scheme}:{reference}");
    }
    let authority_bytes = rest.strip_prefix("//").map_or(0, |rest| 2 + rest.find('/').unwrap_or(rest.len()));
    let (authority, path) = rest.split_at(authority_bytes);
    let folder = path.rsplit_once('/').filter(|_| !reference.starts_with('/')).map_or("", |(folder, _)| folder);
    let mut segments = Vec::new();
    for segment in folder.split('/').chain(reference.split('/')) {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    segments.extend(reference.ends_with('/').then_some(""));
    format!("{scheme}:{authority}/{}", segments.join("/"))
}

/// Replaces each `%XX` by its byte.
pub(super) fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}
