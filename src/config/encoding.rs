//! Decodes text files in the encodings that editors and other systems use.
//!
//! Invariants: pure. Valid UTF-8 is unchanged, and every other byte is read as Latin-1, as Java reads properties, so no
//! byte in a comment can fail startup. A byte order mark is never part of the text. A file is read as UTF-16 if it has
//! that byte order mark, or if it cannot be anything else.

/// Decodes a file's contents. The error states the file's encoding and the remedy.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => {
            return Err("the file is encoded in UTF-32: save it as UTF-8".into());
        }
        [0xFF, 0xFE, rest @ ..] => from_utf16(rest, u16::from_le_bytes)?,
        [0xFE, 0xFF, rest @ ..] => from_utf16(rest, u16::from_be_bytes)?,
        [0xEF, 0xBB, 0xBF, rest @ ..] => return decode(rest),
        _ => match bytes.iter().position(|&byte| byte == 0) {
            Some(first) => decode_without_bom(bytes, first)?,
            None => from_bytes(bytes),
        },
    };
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Decodes invalid UTF-8 byte by byte, because a file may be concatenated from several files or edited on two systems.
fn from_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
    match text {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err("the file appears to be encoded in UTF-16, but contains invalid UTF-16 data: save it as UTF-8".into()),
    }
}

/// Decodes text that contains NUL bytes, the first at index `first`. In UTF-16, one byte of each ASCII character is
/// NUL.
fn decode_without_bom(bytes: &[u8], first: usize) -> Result<String, String> {
    let unit = if first % 2 == 1 { u16::from_le_bytes } else { u16::from_be_bytes };
    let is_plain = |c: char| matches!(c, ' '..='~' | '\t' | '\r' | '\n');
    let is_certain = |text: &String| {
        let plain = text.chars().filter(|&c| is_plain(c)).count();
        plain * 2 > text.chars().count() && !text.contains('\0')
    };
    from_utf16(bytes, unit).ok().filter(is_certain).ok_or_else(|| {
        let line = 1 + bytes[..first].iter().filter(|&&byte| byte == b'\n').count();
        format!("line {line} contains NUL bytes and may be encoded in UTF-16: save the whole file as UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Größe\r\nbroker.rack=zürich\r\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[track_caller]
    fn check(bytes: &[u8], expected: &str) {
        assert_eq!(decode(bytes).as_deref(), Ok(expected));
    }

    #[test]
    fn every_usual_encoding_gives_the_same_text() {
        check(TEXT.as_bytes(), TEXT);
        check(&TEXT.chars().map(|c| c as u8).collect::<Vec<u8>>(), TEXT);
        for mark in ["", "\u{feff}"] {
            let marked = format!("{mark}{TEXT}");
            check(marked.as_bytes(), TEXT);
            check(&utf16(&marked, u16::to_le_bytes), TEXT);
            check(&utf16(&marked, u16::to_be_bytes), TEXT);
        }
        check(b"", "");
        check(b"\xef\xbb\xbf", "");
        check(b"\xef\xbb\xbf# f\xfcr", "# für");
    }

    #[test]
    fn no_byte_stops_the_start() {
        check(b"# \x93quoted\x94 \x80 5\na=1", "# \u{93}quoted\u{94} \u{80} 5\na=1");
        check(b"a=\xfc\nb=\xc3\xbc\xfc\n", "a=ü\nb=üü\n");
    }

    #[test]
    fn what_cannot_be_read_is_named() {
        let refused = |bytes: &[u8], why: &str| {
            let error = decode(bytes).unwrap_err();
            assert!(error.contains(why), "{error}");
        };
        refused(b"\xff\xfe\0\0a\0\0\0", "UTF-32");
        refused(b"\xff\xfea\0b", "appears to be encoded in UTF-16");
        // What PowerShell's `>>` makes of a plain file.
        let appended = [b"a=1\nb=2\n".to_vec(), utf16("c=3\n", u16::to_le_bytes)].concat();
        refused(&appended, "line 3 contains NUL bytes and may be encoded in UTF-16");
        refused(b"ab\0d", "line 1 contains NUL bytes");
    }
}
