//! A streaming decoder for a snappy block that is too long to decode at once. C and Go clients write a whole batch as
//! one block.
//!
//! Invariant: at most 2 × [`HISTORY_BYTES`] decoded bytes are held. A back-reference further than [`HISTORY_BYTES`] is
//! rejected; snappy's own encoder never refers back more than 64 KiB.

use std::io::{self, Read};

/// The maximum distance of a back-reference.
const HISTORY_BYTES: usize = 8 << 20;
/// The number of bytes decoded at a time.
const STEP_BYTES: usize = 64 << 10;

/// Reads the decoded bytes of one block.
pub(super) struct SnappyStreamReader<'a> {
    /// The elements that are not decoded yet.
    rest: &'a [u8],
    /// The part of a literal that is not copied yet.
    literal: &'a [u8],
    /// The part of the block's declared length that no element has accounted for yet.
    missing: usize,
    /// The latest decoded bytes; those from `at` on are not read yet.
    decoded: Vec<u8>,
    at: usize,
}

impl<'a> SnappyStreamReader<'a> {
    /// `block` begins with its decoded `length` as a varint.
    pub fn new(block: &'a [u8], length: usize) -> SnappyStreamReader<'a> {
        let length_bytes = block.iter().take_while(|byte| **byte >= 0x80).count() + 1;
        let rest = block.get(length_bytes..).unwrap_or_default();
        SnappyStreamReader { rest, literal: &[], missing: length, decoded: Vec::new(), at: 0 }
    }

    /// Decodes more bytes once all decoded bytes have been read. Decodes nothing at the end of the block.
    fn refill(&mut self) -> io::Result<()> {
        if self.decoded.len() + 3 * STEP_BYTES > 2 * HISTORY_BYTES {
            self.decoded.drain(..self.decoded.len() - HISTORY_BYTES);
            self.at = self.decoded.len();
        }
        while self.decoded.len() - self.at < STEP_BYTES {
            if !self.literal.is_empty() {
                let (now, later) = self.literal.split_at(self.literal.len().min(STEP_BYTES));
                self.decoded.extend_from_slice(now);
                self.literal = later;
            } else if self.missing > 0 || !self.rest.is_empty() {
                self.element()?;
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Reads one element: a literal or a copy. The two low bits of its first byte give its type, and the width of a
    /// copy's distance.
    fn element(&mut self) -> io::Result<()> {
        let tag = self.number(1)?;
        let (length, distance) = match (tag & 3, tag >> 2) {
            (0, short @ ..60) => (short + 1, None),
            (0, long) => (self.number(long - 59)?.saturating_add(1), None),
            (1, bits) => ((bits & 7) + 4, Some((bits >> 3) << 8 | self.number(1)?)),
            (2, bits) => (bits + 1, Some(self.number(2)?)),
            (_, bits) => (bits + 1, Some(self.number(4)?)),
        };
        self.missing = self.missing.checked_sub(length).ok_or_else(|| corrupt_error("exceeds its declared length"))?;
        let Some(distance) = distance else {
            self.literal = self.take(length)?;
            return Ok(());
        };
        if !(1..=self.decoded.len().min(HISTORY_BYTES)).contains(&distance) {
            return Err(corrupt_error("has an invalid back-reference"));
        }
        // A copy may overlap what it writes.
        let from = self.decoded.len() - distance;
        let end = self.decoded.len() + length;
        while self.decoded.len() < end {
            let count = (end - self.decoded.len()).min(self.decoded.len() - from);
            self.decoded.extend_from_within(from..from + count);
        }
        Ok(())
    }

    /// Reads a little-endian number.
    fn number(&mut self, bytes: usize) -> io::Result<usize> {
        Ok(self.take(bytes)?.iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn take(&mut self, bytes: usize) -> io::Result<&'a [u8]> {
        self.rest.split_off(..bytes).ok_or_else(|| corrupt_error("is truncated"))
    }
}

impl Read for SnappyStreamReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.at == self.decoded.len() {
            self.refill()?;
        }
        let count = (&self.decoded[self.at..]).read(out)?;
        self.at += count;
        Ok(count)
    }
}

fn corrupt_error(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("snappy block {what}"))
}
