//! Syntax highlighting for Avro, JSON Schema and Protobuf text. Pure.

use std::sync::LazyLock;

use maud::{Markup, html};
use regex::Regex;

use crate::pages::records::printable_lines;

/// A longer schema is not highlighted, because highlighting needs an element for each token.
const HIGHLIGHT_BYTES_MAX: usize = 128 << 10;

/// The groups are a comment, a string, the colon that makes a string a JSON name, a Protobuf keyword and a literal.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let keywords = "syntax|edition|package|import|option|message|enum|oneof|repeated|optional|required|reserved|map|\
                    extend|service|rpc";
    let pattern = format!(
        r#"(//[^\n]*|/\*(?s:.*?)\*/)|("(?:[^"\\\n]|\\.)*")(:)?|(?-u:\b({keywords})\b|\b([0-9]+|true|false|null)\b)"#
    );
    Regex::new(&pattern).expect("the pattern is fixed")
});

pub(super) fn highlight(text: &str) -> Markup {
    let mut pieces = Vec::new();
    let mut shown = 0;
    for found in TOKEN.captures_iter(if text.len() <= HIGHLIGHT_BYTES_MAX { text } else { "" }) {
        let name = found.get(3).and(found.get(2)).or(found.get(4));
        let classes = [("muted", found.get(1)), ("json-name", name), ("json-literal", found.get(5))];
        if let Some((class, token)) = classes.into_iter().find_map(|(class, token)| Some((class, token?))) {
            pieces.push((&text[shown..token.start()], class, token.as_str()));
            shown = token.end();
        }
    }
    html! {
        @for (before, class, token) in pieces {
            (printable_lines(before)) span class=(class) { (printable_lines(token)) }
        }
        (printable_lines(&text[shown..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_tokens_outside_strings_are_coloured() {
        let shown = |text| highlight(text).into_string().replace("&quot;", "'").replace("span class=", "");
        assert_eq!(shown(r#"{"a": "map // <1>"}"#), r#"{<"json-name">'a'</span>: 'map // &lt;1&gt;'}"#);
        let expected = r#"<"json-name">repeated</span> int64 map2 = <"json-literal">1</span>; <"muted">// 2</span>"#;
        assert_eq!(shown("repeated int64 map2 = 1; // 2"), expected);
    }
}
