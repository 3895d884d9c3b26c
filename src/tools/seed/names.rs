//! The file names of topics, groups and subjects. Pure.
//!
//! Invariant: `name_of(file_stem(name)) == name`, and the file is neither hidden nor a README.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

pub(super) const GROUPS: &str = "groups";
pub(super) const ACLS: &str = "acls.json";
pub(super) const QUOTAS: &str = "quotas.json";
pub(super) const POLICIES: &str = "policies.json";
pub(super) const SUBJECTS: &str = "subjects.json";

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// True for a file that is not part of a seed.
pub(super) fn is_ignored(file_name: &str) -> bool {
    let (stem, extension) = file_name.rsplit_once('.').unwrap_or((file_name, ""));
    file_name.starts_with('.') || stem == "README" || extension.eq_ignore_ascii_case("md")
}

/// The name with percent-encoding for what cannot be in a file name.
pub(super) fn file_stem(name: &str) -> String {
    let stem = utf8_percent_encode(name, ESCAPED).to_string();
    match stem.starts_with('.') || stem == "README" {
        true => format!("%{:02X}{}", stem.as_bytes()[0], &stem[1..]),
        false => stem,
    }
}

pub(super) fn name_of(stem: &str) -> String {
    percent_decode_str(stem).decode_utf8().map_or_else(|_| stem.to_owned(), Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_has_a_file_that_is_read() {
        for name in ["orders.v1", ".hidden", "README", "../up", "a b/c%20", "Zoë"] {
            let stem = file_stem(name);
            assert_eq!(name_of(&stem), name);
            assert!(!stem.contains('/') && !is_ignored(&format!("{stem}.properties")), "{stem}");
        }
    }
}
