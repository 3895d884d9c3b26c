//! Remembers which cached values have passed their checksum, so that a value that many consumers read is checked once.
//!
//! Invariant: a value is identified by its address in a cached buffer, and is forgotten when that buffer is evicted. A
//! result therefore never applies to other bytes that are later read into the same memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Checking a shorter value is as cheap as looking it up.
const LENGTH_MIN: usize = 4 << 10;

/// The verified values of all cached buffers, by buffer address.
#[derive(Default)]
pub(super) struct CheckedValues(Mutex<BTreeMap<usize, CheckedBuffer>>);

struct CheckedBuffer {
    end: usize,
    /// For every [`LENGTH_MIN`] bytes, the address of the verified value that begins there, or 0.
    whole: Vec<usize>,
}

/// Registers a cached buffer for as long as it exists. It must be dropped before the buffer.
pub(super) struct HeldBuffer {
    values: Arc<CheckedValues>,
    start: usize,
}

impl CheckedValues {
    /// Registers `buffer`, which must outlive the result.
    pub(super) fn hold(self: &Arc<Self>, buffer: &[u8]) -> HeldBuffer {
        let start = buffer.as_ptr().addr();
        let whole = vec![0; buffer.len() / LENGTH_MIN];
        self.0.lock().insert(start, CheckedBuffer { end: start + buffer.len(), whole });
        HeldBuffer { values: self.clone(), start }
    }

    /// True if `is_whole` accepts `value`, or has accepted the same bytes before.
    pub(super) fn check(&self, value: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        if value.len() < LENGTH_MIN {
            return is_whole(value);
        }
        let at = value.as_ptr().addr();
        if self.slot_of(value, |slot| *slot == at) == Some(true) {
            return true;
        }
        let found = is_whole(value);
        if found {
            self.slot_of(value, |slot| *slot = at);
        }
        found
    }

    /// Calls `act` on the entry of `value` in its buffer; `None` if the value is in no cached buffer.
    fn slot_of<T>(&self, value: &[u8], act: impl FnOnce(&mut usize) -> T) -> Option<T> {
        let at = value.as_ptr().addr();
        let mut buffers = self.0.lock();
        let (start, buffer) = buffers.range_mut(..=at).next_back()?;
        (at + value.len() <= buffer.end).then(|| act(&mut buffer.whole[(at - start) / LENGTH_MIN]))
    }
}

impl Drop for HeldBuffer {
    fn drop(&mut self) {
        self.values.0.lock().remove(&self.start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_checked_once_for_each_time_that_it_is_read() {
        let (values, buffer) = (Arc::new(CheckedValues::default()), vec![7u8; 4 * LENGTH_MIN]);
        let (value, behind) = (&buffer[100..100 + LENGTH_MIN], &buffer[100 + LENGTH_MIN..]);
        let asks = |value: &[u8], is_whole: bool| {
            let mut asked = false;
            let found = values.check(value, |_| {
                asked = true;
                is_whole
            });
            (asked, found)
        };
        assert_eq!([asks(value, true), asks(value, true)], [(true, true); 2], "no cache holds it");
        let held = values.hold(&buffer);
        assert_eq!([asks(value, false), asks(value, false)], [(true, false); 2], "what is broken stays broken");
        assert_eq!([asks(value, true), asks(value, false)], [(true, true), (false, true)]);
        assert_eq!(asks(behind, true), (true, true), "another value");
        assert_eq!([asks(&value[..10], true), asks(&value[..10], true)], [(true, true); 2], "not worth it");
        drop(held);
        let _held = values.hold(&buffer);
        assert_eq!(asks(value, false), (true, false), "it was read again");
    }
}
