//! Frames: a four-byte big-endian size, followed by that many bytes.
//!
//! A [`FrameBuffer`] turns arriving bytes into frames without touching a socket: the caller queries how much space to
//! reserve, reads into [`FrameBuffer::room`], and takes frames out.
//!
//! The read size (the window) adapts to the traffic. A window that is filled grows, so that a busy producer's requests
//! arrive several at a time and are not moved in memory. A window that stays nearly empty shrinks.
//!
//! Invariants: memory grows with the bytes that arrived, never with the announced size; a frame above
//! `WINDOW_BYTES_MAX` is returned in its own allocation, and one of at most `COPIED_FRAME_BYTES` shares no memory with
//! the window; an idle connection holds at most a small window.

use bytes::buf::Limit;
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The length of a frame's size prefix.
pub const SIZE_BYTES: usize = 4;
/// The smallest window; frames up to this size never wait for the budget.
pub const SMALL_FRAME_BYTES: usize = 16 * 1024;
/// The largest window, which frames share.
pub const WINDOW_BYTES_MAX: usize = 256 * 1024;
/// Frames up to this size are copied out, so that what a handler keeps of them keeps no window alive.
const COPIED_FRAME_BYTES: usize = 2 * 1024;
/// The most that the buffer grows at once, so that a peer has to send data before memory is allocated for it.
const GROWTH_BYTES_MAX: usize = 1024 * 1024;

/// The announced size is negative or above the limit (`socket.request.max.bytes`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InvalidFrameSize {
    pub size: i32,
}

impl std::fmt::Display for InvalidFrameSize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "request size {} is invalid or too large", self.size)
    }
}

/// Bytes that arrived and are not yet taken as frames.
pub struct FrameBuffer {
    bytes: BytesMut,
    window: usize,
}

impl Default for FrameBuffer {
    fn default() -> FrameBuffer {
        FrameBuffer { bytes: BytesMut::new(), window: SMALL_FRAME_BYTES }
    }
}

impl FrameBuffer {
    /// An empty buffer, which holds no memory yet.
    pub fn new() -> FrameBuffer {
        FrameBuffer::default()
    }

    /// True if no byte of a frame has arrived: the peer is between two requests.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The next frame, without its size prefix, if all of it has arrived. A size above `frame_bytes_max` is rejected.
    pub fn take(&mut self, frame_bytes_max: usize) -> Result<Option<Bytes>, InvalidFrameSize> {
        let Some(declared_size) = self.declared_size() else { return Ok(None) };
        let size = match usize::try_from(declared_size) {
            Ok(size) if size <= frame_bytes_max => size,
            _ => return Err(InvalidFrameSize { size: declared_size }),
        };
        if self.bytes.len() < SIZE_BYTES + size {
            return Ok(None);
        }
        if size <= COPIED_FRAME_BYTES {
            let frame = Bytes::copy_from_slice(&self.bytes[SIZE_BYTES..SIZE_BYTES + size]);
            self.bytes.advance(SIZE_BYTES + size);
            self.release_if_idle();
            return Ok(Some(frame));
        }
        let mut frame = self.bytes.split_to(SIZE_BYTES + size);
        if size > WINDOW_BYTES_MAX {
            // The remaining bytes belong to the next frame. Copy them, so that the large allocation is freed with its
            // frame.
            self.bytes = BytesMut::from(&self.bytes[..]);
        }
        self.release_if_idle();
        frame.advance(SIZE_BYTES);
        Ok(Some(frame.freeze()))
    }

    /// Frees a large buffer if it is empty and recent reads were small.
    fn release_if_idle(&mut self) {
        if self.bytes.is_empty() && self.bytes.capacity() > 2 * self.window {
            self.bytes = BytesMut::new();
        }
    }

    /// Goes back to the smallest window, and frees a larger one, if no frame is arriving.
    pub fn shrink(&mut self) {
        if self.bytes.is_empty() && self.window > SMALL_FRAME_BYTES {
            *self = FrameBuffer::default();
        }
    }

    /// The API key of the request that is arriving; `None` until it is known.
    pub fn api_key(&self) -> Option<i16> {
        self.bytes.get(SIZE_BYTES..)?.first_chunk().map(|key| i16::from_be_bytes(*key))
    }

    /// True if the frame that is arriving is above [`SMALL_FRAME_BYTES`].
    pub fn is_big(&self) -> bool {
        self.size() > SMALL_FRAME_BYTES
    }

    /// The minimum number of bytes that must still arrive to complete a frame.
    pub fn missing(&self) -> usize {
        (SIZE_BYTES + self.size()).saturating_sub(self.bytes.len())
    }

    /// How many bytes the next read may take: the rest of a large frame, in limited steps, or else one window.
    pub fn growth(&self) -> usize {
        let missing = self.missing();
        if self.size() > WINDOW_BYTES_MAX { missing.min(GROWTH_BYTES_MAX) } else { self.window.max(missing) }
    }

    /// A buffer into which up to `growth` more bytes can be read.
    pub fn room(&mut self, growth: usize) -> Limit<&mut BytesMut> {
        if self.bytes.is_empty() {
            // Asking for more than is left returns to the start of the allocation, which may still be in the CPU cache.
            let _ = self.bytes.try_reclaim(self.bytes.capacity() + 1);
        }
        // Half a window of spare capacity is enough; reserving all of it would move the bytes on every read. A frame
        // that will not fit is moved now, while little of it has arrived.
        let spare = self.bytes.capacity() - self.bytes.len();
        if spare < growth.min(self.missing().max(self.window / 2)) {
            self.bytes.reserve(growth);
        }
        (&mut self.bytes).limit(growth)
    }

    /// Adapts the window to a read that could have taken `growth` bytes and took `count`. It does not shrink for
    /// the first few bytes of a frame that will need it.
    pub fn arrived(&mut self, count: usize, growth: usize) {
        if count >= growth.min(self.window) {
            self.window = (self.window * 2).min(WINDOW_BYTES_MAX);
        } else if count.max(self.size()) < self.window / 4 {
            self.window = (self.window / 2).max(SMALL_FRAME_BYTES);
        }
    }

    /// The size of the frame that is arriving; 0 until it is known.
    fn size(&self) -> usize {
        usize::try_from(self.declared_size().unwrap_or(0)).unwrap_or(0)
    }

    fn declared_size(&self) -> Option<i32> {
        self.bytes.first_chunk::<SIZE_BYTES>().map(|prefix| i32::from_be_bytes(*prefix))
    }

    /// The number of buffered bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 100 << 20;

    /// Feeds `bytes` in pieces of at most `piece`; returns the frames and the most memory held.
    fn feed(buffer: &mut FrameBuffer, bytes: &[u8], piece: usize) -> Result<(Vec<Bytes>, usize), InvalidFrameSize> {
        let mut frames = Vec::new();
        let mut memory = 0;
        let mut rest = bytes;
        while !rest.is_empty() {
            let growth = buffer.growth();
            let count = rest.len().min(piece).min(growth);
            buffer.room(growth).put_slice(&rest[..count]);
            buffer.arrived(count, growth);
            memory = memory.max(buffer.bytes.capacity());
            rest = &rest[count..];
            while let Some(frame) = buffer.take(LIMIT)? {
                frames.push(frame);
            }
        }
        Ok((frames, memory))
    }

    fn framed(body: &[u8]) -> Vec<u8> {
        [&(body.len() as i32).to_be_bytes()[..], body].concat()
    }

    #[test]
    fn frames_come_out_whole_whatever_the_pieces() {
        let bodies: Vec<Vec<u8>> = [0, 1, 5000, SMALL_FRAME_BYTES, SMALL_FRAME_BYTES + 1, 3 << 20, 10]
            .iter()
            .map(|&size| (0..size).map(|i| (i % 251) as u8).collect())
            .collect();
        let stream: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        for piece in [1000, 1 << 14, usize::MAX] {
            let mut buffer = FrameBuffer::new();
            let (frames, _) = feed(&mut buffer, &stream, piece).unwrap();
            assert!(frames.iter().map(|frame| &frame[..]).eq(bodies.iter().map(|body| &body[..])));
            assert!(buffer.is_empty());
            assert!(buffer.bytes.capacity() <= 2 * WINDOW_BYTES_MAX, "a big frame took its memory along");
            for _ in 0..10 {
                feed(&mut buffer, &framed(&[1; 100]), usize::MAX).unwrap();
            }
            assert!(buffer.bytes.capacity() <= 2 * SMALL_FRAME_BYTES, "a quiet connection holds a small window");
        }
    }

    #[test]
    fn a_frame_is_read_into_the_memory_of_the_previous_one_unless_that_is_in_use() {
        let mut buffer = FrameBuffer::new();
        let mut next = |byte| feed(&mut buffer, &framed(&[byte; 5000]), usize::MAX).unwrap().0.remove(0);
        let address = next(1).as_ptr();
        let kept = next(2);
        assert_eq!(kept.as_ptr(), address);
        assert_ne!(next(3).as_ptr(), address);
        assert_eq!(kept, [2; 5000][..]);
    }

    #[test]
    fn sizes_beyond_the_limit_are_refused_at_once() {
        for size in [-1, i32::MIN, i32::MAX, LIMIT as i32 + 1] {
            let mut buffer = FrameBuffer::new();
            let refused = feed(&mut buffer, &size.to_be_bytes(), 4);
            assert_eq!(refused.err(), Some(InvalidFrameSize { size }));
        }
    }

    #[test]
    fn memory_follows_the_bytes_and_not_the_announcement() {
        let mut buffer = FrameBuffer::new();
        let declared_size = [&(LIMIT as i32).to_be_bytes()[..], &[0; 100]].concat();
        let (frames, memory) = feed(&mut buffer, &declared_size, usize::MAX).unwrap();
        assert!(frames.is_empty());
        assert!(memory <= 2 * SMALL_FRAME_BYTES, "{memory}");
        assert!(buffer.is_big());
        buffer.room(buffer.growth());
        assert!(buffer.bytes.capacity() <= 2 * GROWTH_BYTES_MAX, "{}", buffer.bytes.capacity());
    }
}
