//! Unsigned variable-length integers: seven bits per byte, least significant first. Pure.

use bytes::{Buf, BufMut};

/// Appends `value` in its shortest form.
#[inline]
pub fn put_varint(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Removes one integer from the front of `rest`. `None` if it is truncated, or is longer than a `bits`-bit value needs.
#[inline]
pub fn take_varint(rest: &mut &[u8], bits: u32) -> Option<u64> {
    let mut value = 0;
    for shift in (0..bits).step_by(7) {
        let byte = rest.try_get_u8().ok()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_values_have_their_known_bytes() {
        let largest = [&[0xff; 9][..], &[1]].concat();
        for (value, bytes) in [(0, &[0][..]), (127, &[127]), (300, &[0xac, 2]), (u64::MAX, &largest)] {
            let mut written = Vec::new();
            put_varint(&mut written, value);
            assert_eq!(written, bytes);
            assert_eq!(take_varint(&mut &written[..], 64), Some(value));
            assert_eq!(take_varint(&mut &written[..written.len() - 1], 64), None);
        }
        assert_eq!(take_varint(&mut &largest[..], 32), None);
    }
}
