//! Combines the known CRC-32C checksums of consecutive byte ranges without reading the bytes again.
//!
//! The checksum of A followed by B is the checksum of A, shifted by as many zero bits as B has bits, plus the checksum
//! of B (zlib's `crc32_combine`). The values are polynomials over GF(2), with the coefficient of x^0 in the highest
//! bit. Pure.

use super::constants::layout;

/// The polynomial of CRC-32C without x^32.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// x^0.
const ONE: u32 = 1 << 31;
/// `POWERS[place][digit]` is the factor that shifts a checksum by `digit × 256^place` bytes.
static POWERS: [[u32; 256]; size_of::<usize>()] = powers();

/// `OVERFLOW[place][byte]` is that byte of a polynomial, times x^32.
const OVERFLOW: &[[u32; 256]; 4] = &overflow();

/// Multiplies two polynomials using integer multiplication on every fourth bit at a time, so that no carry reaches the
/// next significant bit.
const fn product(one: u32, other: u32) -> u32 {
    const EVERY_FOURTH: u64 = 0x1111_1111_1111_1111;
    let mut wide = 0;
    let mut pair = 0;
    while pair < 16 {
        let first = pair / 4;
        let second = pair % 4;
        let part = (one as u64 & EVERY_FOURTH << first) * (other as u64 & EVERY_FOURTH << second);
        wide ^= part & EVERY_FOURTH << ((first + second) % 4);
        pair += 1;
    }
    let mut product = (wide >> 31) as u32;
    let above = (wide << 1).to_le_bytes();
    let mut place = 0;
    while place < OVERFLOW.len() {
        product ^= OVERFLOW[place][above[place] as usize];
        place += 1;
    }
    product
}

const fn overflow() -> [[u32; 256]; 4] {
    let mut overflow = [[0; 256]; 4];
    let mut entry = 0;
    while entry < 4 * 256 {
        let place = entry / 256;
        let byte = entry % 256;
        let mut moved = (byte as u32) << (8 * place);
        let mut bits = 0;
        while bits < 32 {
            moved = (moved >> 1) ^ (POLYNOMIAL & (moved & 1).wrapping_neg());
            bits += 1;
        }
        overflow[place][byte] = moved;
        entry += 1;
    }
    overflow
}

const fn powers() -> [[u32; 256]; size_of::<usize>()] {
    let mut powers = [[ONE; 256]; size_of::<usize>()];
    let mut place = 0;
    let mut step = ONE >> 8;
    while place < powers.len() {
        let mut digit = 1;
        while digit < 256 {
            powers[place][digit] = product(powers[place][digit - 1], step);
            digit += 1;
        }
        step = product(powers[place][255], step);
        place += 1;
    }
    powers
}

/// Computes the CRC-32C of a large buffer, using the widest instructions that the processor supports.
pub fn of(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Computes the checksum of two concatenated byte ranges from the checksum of each and the length of the second.
pub fn joined(first: u32, second: u32, second_bytes: usize) -> u32 {
    let digits = second_bytes.to_le_bytes().into_iter().zip(&POWERS).filter(|(digit, _)| *digit != 0);
    digits.fold(first, |moved, (digit, powers)| product(powers[usize::from(digit)], moved)) ^ second
}

/// Extends the checksum `sum` over a batch whose own CRC is known to be valid, without reading its records.
pub fn extend_over_batch(sum: u32, batch: &[u8]) -> u32 {
    match batch.split_at_checked(layout::ATTRIBUTES) {
        Some((head, covered)) => {
            let crc = [head[layout::CRC], head[layout::CRC + 1], head[layout::CRC + 2], head[layout::CRC + 3]];
            joined(crc32c::crc32c_append(sum, head), u32::from_be_bytes(crc), covered.len())
        }
        None => crc32c::crc32c_append(sum, batch),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::BatchBuilder;

    proptest! {
        #[test]
        fn parts_of_any_length_are_joined(first: u32, second: u32, bytes in 1..1usize << 31) {
            prop_assert_eq!(joined(first, second, bytes), crc32c::crc32c_combine(first, second, bytes));
        }

        #[test]
        fn joining_is_as_good_as_computing(bytes in prop::collection::vec(any::<u8>(), 0..5000), at: u16) {
            let (first, second) = bytes.split_at(usize::from(at) % (bytes.len() + 1));
            let sum = joined(crc32c::crc32c(first), crc32c::crc32c(second), second.len());
            prop_assert_eq!(sum, crc32c::crc32c(&bytes));
        }
    }

    #[test]
    fn a_batch_is_summed_by_its_own_crc() {
        let mut builder = BatchBuilder::new(0);
        builder.push(5, None, Some(&[7; 3000]), &[]);
        let batch = builder.build();
        assert_eq!(extend_over_batch(77, &batch), crc32c::crc32c_append(77, &batch));
        assert_eq!(extend_over_batch(77, b"short"), crc32c::crc32c_append(77, b"short"));
    }
}
