//! Parses PEM text however it was pasted: with or without line breaks, indented, or with literal `\n` escapes.
//!
//! Invariant: errors never include the text, because it may contain a key.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

const BEGIN: &str = "-BEGIN ";
const END: &str = "-END ";

/// The content between a `BEGIN` line and its `END` line.
pub struct PemBlock {
    /// The block's label, such as `CERTIFICATE`.
    pub label: String,
    pub bytes: Vec<u8>,
}

/// The text of a file, if it is in PEM format.
pub fn text(bytes: &[u8]) -> Option<String> {
    ottla_config::decode(bytes).ok().filter(|text| text.contains(BEGIN))
}

/// The blocks whose label ends with `kind`. Text between blocks is ignored, and so is a block that is commented out
/// with `#`.
pub fn blocks(text: &str, kind: &str) -> Result<Vec<PemBlock>, String> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once(BEGIN) {
        let number = blocks.len() + 1;
        let malformed = |why: &str| format!("malformed PEM: {} number {number} {why}", kind.to_lowercase());
        let (label, behind) = behind.split_once('-').ok_or_else(|| malformed("is truncated"))?;
        let label = label.split_whitespace().collect::<Vec<_>>().join(" ");
        rest = behind;
        let is_comment = before.rsplit(['\n', '\r']).next().is_some_and(|line| line.trim_start().starts_with('#'));
        if is_comment || !label.ends_with(kind) {
            continue;
        }
        let body = behind.split_once(END).filter(|(body, _)| !body.contains(BEGIN));
        let (body, _) = body.ok_or_else(|| malformed("has no END line"))?;
        if body.contains("ENCRYPTED") {
            return Err("the key uses legacy OpenSSL encryption: convert it with `openssl pkcs8 -topk8`".into());
        }
        let body = body.trim_matches('-').replace(r"\r", "").replace(r"\n", "");
        let body: String = body.chars().filter(|letter| !letter.is_whitespace() && *letter != '\\').collect();
        blocks.push(PemBlock { label, bytes: BASE64.decode(body).map_err(|_| malformed("is not valid base64"))? });
    }
    Ok(blocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &str =
        "-----BEGIN A KEY-----\nb25l\nb25l\n-----END A KEY-----\n-----BEGIN KEY-----\ndHdv\n-----END KEY-----\n";

    fn read(bytes: &[u8]) -> Result<Vec<String>, String> {
        let blocks = blocks(&text(bytes).unwrap(), "KEY")?;
        Ok(blocks.into_iter().map(|block| String::from_utf8(block.bytes).unwrap()).collect())
    }

    #[test]
    fn every_way_to_paste_it_is_read() {
        for line_end in ["\n", "\r\n", "\r", " ", "", "\n    ", r"\n", r" \ ", " \\\n"] {
            for mark in ["", "\u{feff}", "Bag Attributes\n  # name\n"] {
                let pasted = mark.to_owned() + &TWO.replace('\n', line_end);
                assert_eq!(read(pasted.as_bytes()).unwrap(), ["oneone", "two"], "{pasted:?}");
            }
        }
        let removed = TWO.replacen("-----BEGIN", "# -----BEGIN", 1);
        assert_eq!(read(removed.as_bytes()).unwrap(), ["two"]);
    }

    #[test]
    fn errors_show_nothing_of_it() {
        let refused = |text: String| read(text.as_bytes()).unwrap_err();
        assert_eq!(refused(TWO.replace("dHdv", "dH!v")), "malformed PEM: key number 2 is not valid base64");
        assert_eq!(refused(TWO.replace("-----END A KEY-----", "")), "malformed PEM: key number 1 has no END line");
        assert!(refused(TWO.replace("dHdv", "Proc-Type: 4,ENCRYPTED\ndHdv")).contains("openssl pkcs8"));
    }
}
