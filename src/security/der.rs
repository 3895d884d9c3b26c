//! Minimal DER encoding and decoding, enough for keys and names.

/// The first DER value in a byte slice.
pub struct DerValue<'a> {
    pub content: &'a [u8],
    /// What follows the value.
    pub rest: &'a [u8],
}

/// Parses the first value; `None` if there is none.
pub fn first(bytes: &[u8]) -> Option<DerValue<'_>> {
    let (&[_tag, first], rest) = bytes.split_first_chunk::<2>()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (number, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (number.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some(DerValue { content, rest })
}

/// Encodes a value whose content is the concatenation of `parts`.
pub fn value(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut bytes = vec![tag];
    match length {
        0..=0x7f => bytes.push(length as u8),
        _ => {
            let number = length.to_be_bytes();
            let number = &number[number.iter().take_while(|byte| **byte == 0).count()..];
            bytes.push(0x80 | number.len() as u8);
            bytes.extend_from_slice(number);
        }
    }
    parts.iter().for_each(|part| bytes.extend_from_slice(part));
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let content = vec![7; length];
            let bytes = [value(4, &[&content]), vec![9]].concat();
            let read = first(&bytes).unwrap();
            assert_eq!((bytes[0], read.content, read.rest), (4, &content[..], &[9][..]));
            assert!(first(&bytes[..bytes.len() - 2]).is_none());
        }
        assert!(first(&[4, 0x80]).is_none() && first(&[4, 0x89]).is_none());
    }
}
