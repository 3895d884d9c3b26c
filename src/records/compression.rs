//! The four codecs of record batches: gzip, snappy, lz4 and zstd (KIP-110). This is the only file that uses a codec
//! crate.
//!
//! Invariants: decoding is streamed and never trusts a length that it reads; a decoder allocates at most a small
//! multiple of its input size. Input that Java's decoders reject (linked LZ4 blocks, wrong LZ4 block checksums) is
//! rejected, because every consumer must be able to read what we store. Input that they ignore (bytes after a gzip
//! member) is ignored.

use std::cell::Cell;
use std::fmt::Display;
use std::io::{self, Read, Write};
use std::mem;
use std::thread::LocalKey;

use bytes::Bytes;
use lz4_flex::block::DecompressError;
use zstd::zstd_safe::DCtx;

use super::batch_error::BatchError;
use super::constants::HEADER_BYTES;
use super::long_snappy::SnappyStreamReader;

/// The maximum decoded bytes of one batch that are held in memory at once. A larger batch is only ever read as a
/// stream.
pub const DECODED_BYTES_MAX: usize = 100 * 1024 * 1024;

/// A codec, with Kafka's number (`CompressionType.id`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Codec {
    None = 0,
    Gzip = 1,
    Snappy = 2,
    Lz4 = 3,
    Zstd = 4,
}

impl Codec {
    /// Every codec, in the order of its number.
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    /// The number in bits 0-2 of a batch's attributes.
    pub const fn id(self) -> i16 {
        self as i16
    }

    /// The codec with this number.
    pub const fn from_id(id: i16) -> Option<Codec> {
        match id {
            0 => Some(Codec::None),
            1 => Some(Codec::Gzip),
            2 => Some(Codec::Snappy),
            3 => Some(Codec::Lz4),
            4 => Some(Codec::Zstd),
            _ => None,
        }
    }
}

/// Decodes a block of records. Fails with [`BatchError::TooLarge`] if the decoded size exceeds `limit_bytes`.
pub fn decompress(codec: Codec, data: &[u8], limit_bytes: usize) -> Result<Bytes, BatchError> {
    let mut decoded = Vec::new();
    with_reader(codec, data, |reader| {
        let one_too_many = (limit_bytes as u64).saturating_add(1);
        reader.take(one_too_many).read_to_end(&mut decoded).map_err(corrupt_error)?;
        Ok(())
    })?;
    if decoded.len() > limit_bytes {
        return Err(BatchError::TooLarge);
    }
    Ok(decoded.into())
}

/// Encodes a block of records as Kafka's clients expect it. `level` is specific to the codec
/// (`compression.<codec>.level`), and `None` means the codec's default. Snappy has no levels.
pub fn compress(codec: Codec, level: Option<i32>, data: &[u8]) -> Result<Bytes, BatchError> {
    let encoded = match codec {
        // Knowing the size, zstd takes no more memory than the data needs.
        Codec::Zstd => zstd::bulk::compress(data, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL)),
        _ => CodecEncoder::new(codec, level).and_then(|mut codec_encoder| {
            codec_encoder.write(data)?;
            codec_encoder.finish()
        }),
    };
    encoded.map(Bytes::from).map_err(corrupt_error)
}

/// Encodes a block of records that arrives in pieces, without holding more of it than [`PENDING_BYTES_MAX`].
pub(super) struct Encoder {
    codec: Codec,
    level: Option<i32>,
    /// Encoding fails with [`BatchError::TooLarge`] if the output exceeds this size.
    bytes_max: usize,
    pending: Vec<u8>,
    /// `None` while all input is still in `pending`.
    codec_encoder: Option<CodecEncoder>,
}

const PENDING_BYTES_MAX: usize = 1024 * 1024;

impl Encoder {
    pub fn new(codec: Codec, level: Option<i32>, bytes_max: usize) -> Encoder {
        // A batch's length field is an i32, and includes most of the header.
        let bytes_max = bytes_max.min(i32::MAX as usize - HEADER_BYTES);
        Encoder { codec, level, bytes_max, pending: Vec::new(), codec_encoder: None }
    }

    pub fn write(&mut self, data: &[u8]) -> Result<(), BatchError> {
        self.pending.extend_from_slice(data);
        if self.pending.len() < PENDING_BYTES_MAX {
            return Ok(());
        }
        let codec_encoder = match &mut self.codec_encoder {
            Some(codec_encoder) => codec_encoder,
            none => none.insert(CodecEncoder::new(self.codec, self.level).map_err(corrupt_error)?),
        };
        let packed_bytes = codec_encoder.write(&self.pending).map_err(corrupt_error)?;
        self.pending.clear();
        if packed_bytes > self.bytes_max { Err(BatchError::TooLarge) } else { Ok(()) }
    }

    pub fn finish(self) -> Result<Bytes, BatchError> {
        let encoded = match self.codec_encoder {
            Some(mut codec_encoder) => {
                codec_encoder.write(&self.pending).and_then(|_| codec_encoder.finish()).map_err(corrupt_error)?.into()
            }
            None if self.codec == Codec::None => self.pending.into(),
            None => compress(self.codec, self.level, &self.pending)?,
        };
        if encoded.len() > self.bytes_max { Err(BatchError::TooLarge) } else { Ok(encoded) }
    }
}

/// The encoder of one codec, with what it has written so far.
enum CodecEncoder {
    None(Vec<u8>),
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Xerial(Vec<u8>),
    Lz4(lz4_flex::frame::FrameEncoder<Vec<u8>>),
    Lz4High(lz4::Encoder<Vec<u8>>),
    Zstd(zstd::stream::write::Encoder<'static, Vec<u8>>),
}

impl CodecEncoder {
    fn new(codec: Codec, level: Option<i32>) -> io::Result<CodecEncoder> {
        Ok(match (codec, level) {
            (Codec::None, _) => CodecEncoder::None(Vec::new()),
            (Codec::Gzip, _) => CodecEncoder::Gzip(gzip(level)),
            (Codec::Snappy, _) => CodecEncoder::Xerial(XERIAL_HEADER.to_vec()),
            (Codec::Lz4, None | Some(LZ4_LEVEL_DEFAULT)) => CodecEncoder::Lz4(lz4()),
            (Codec::Lz4, Some(level)) => CodecEncoder::Lz4High(lz4_high(level)?),
            (Codec::Zstd, _) => {
                let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
                CodecEncoder::Zstd(zstd::stream::write::Encoder::new(Vec::new(), level)?)
            }
        })
    }

    /// Returns the number of encoded bytes so far.
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match self {
            CodecEncoder::None(out) => out.write_all(data).map(|()| out.len()),
            CodecEncoder::Gzip(encoder) => encoder.write_all(data).map(|()| encoder.get_ref().len()),
            CodecEncoder::Xerial(out) => xerial_blocks(data, out).map(|()| out.len()),
            CodecEncoder::Lz4(encoder) => encoder.write_all(data).map(|()| encoder.get_ref().len()),
            CodecEncoder::Lz4High(encoder) => encoder.write_all(data).map(|()| encoder.writer().len()),
            CodecEncoder::Zstd(encoder) => encoder.write_all(data).map(|()| encoder.get_ref().len()),
        }
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            CodecEncoder::None(out) | CodecEncoder::Xerial(out) => Ok(out),
            CodecEncoder::Gzip(encoder) => encoder.finish(),
            CodecEncoder::Lz4(encoder) => Ok(encoder.finish()?),
            CodecEncoder::Lz4High(encoder) => {
                let (encoded, finished) = encoder.finish();
                finished.map(|()| encoded)
            }
            CodecEncoder::Zstd(encoder) => encoder.finish(),
        }
    }
}

/// Runs `run` over the decoded bytes of `data`, never holding more of them than the codec's own window or block.
pub(super) fn with_reader<T>(
    codec: Codec,
    data: &[u8],
    run: impl FnOnce(&mut dyn Read) -> Result<T, BatchError>,
) -> Result<T, BatchError> {
    match codec {
        Codec::None => {
            let mut rest = data;
            run(&mut rest)
        }
        Codec::Gzip => run(&mut GzipReader(flate2::bufread::GzDecoder::new(data))),
        Codec::Snappy => match long_snappy(data) {
            Some(mut reader) => run(&mut reader),
            None => with_scratch(&BLOCK, |block| run(&mut BlockReader::snappy(data, block))),
        },
        Codec::Lz4 => with_scratch(&BLOCK, |block| {
            let mut reader = BlockReader::lz4(data, block).map_err(corrupt_error)?;
            run(&mut reader)
        }),
        Codec::Zstd => {
            let Some(mut context) = ZSTD.take().or_else(DCtx::try_create) else {
                return Err(corrupt_error("cannot allocate a zstd context"));
            };
            let result = run(&mut zstd::stream::read::Decoder::with_context(data, &mut context));
            ZSTD.set(Some(context));
            result
        }
    }
}

/// Lends out a thread-local scratch buffer, so that the hot path does not allocate per batch. A buffer that has grown
/// too large because of one large batch is not kept.
pub(super) fn with_scratch<T>(slot: &'static LocalKey<Cell<Vec<u8>>>, run: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    let mut buffer = slot.take();
    let result = run(&mut buffer);
    if buffer.capacity() <= SCRATCH_RETAINED_BYTES_MAX {
        slot.set(buffer);
    }
    result
}

const SCRATCH_RETAINED_BYTES_MAX: usize = 1024 * 1024;

thread_local! {
    /// The block being read by a [`BlockReader`].
    static BLOCK: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    /// A zstd context. It is expensive to create, so each new decoder resets and reuses it.
    static ZSTD: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

fn corrupt_error(error: impl Display) -> BatchError {
    BatchError::Compression(error.to_string())
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

fn truncated() -> io::Error {
    invalid("compressed data is truncated")
}

fn gzip(level: Option<i32>) -> flate2::write::GzEncoder<Vec<u8>> {
    let level = match level {
        Some(level @ 0..=9) => flate2::Compression::new(level as u32),
        _ => flate2::Compression::default(),
    };
    flate2::write::GzEncoder::new(Vec::new(), level)
}

/// Reads consecutive gzip members. Like Java's `GZIPInputStream`, it stops where no further member begins and ignores
/// any remaining bytes.
struct GzipReader<'a>(flate2::bufread::GzDecoder<&'a [u8]>);

/// The first bytes of a gzip member: the magic number, and deflate as the compression method.
const GZIP_MAGIC: [u8; 3] = [0x1f, 0x8b, 8];

impl Read for GzipReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.0.read(out)?;
            let rest = *self.0.get_ref();
            if count > 0 || out.is_empty() || !rest.starts_with(&GZIP_MAGIC) {
                return Ok(count);
            }
            self.0.reset(rest);
        }
    }
}

/// The framing of the xerial library, which Java clients write: magic, version 1, compatible version 1, then blocks
/// with a big-endian length.
const XERIAL_HEADER: [u8; 16] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
const XERIAL_MAGIC_BYTES: usize = 8;
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;

fn xerial_blocks(data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = snap::raw::Encoder::new();
    for block in data.chunks(XERIAL_BLOCK_BYTES) {
        let encoded = encoder.compress_vec(block)?;
        out.extend_from_slice(&(encoded.len() as u32).to_be_bytes());
        out.extend_from_slice(&encoded);
    }
    Ok(())
}

/// Returns a streaming reader if `data` is a single unframed snappy block that is too long to decode in memory.
fn long_snappy(data: &[u8]) -> Option<SnappyStreamReader<'_>> {
    let is_framed = data.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]);
    let length = snap::raw::decompress_len(data).ok()?;
    (!is_framed && length > DECODED_BYTES_MAX).then(|| SnappyStreamReader::new(data, length))
}

/// The default LZ4 level of Kafka's clients and brokers. They use the fast compressor for this level, and the
/// high-compression one for every other level (`Lz4BlockOutputStream`).
const LZ4_LEVEL_DEFAULT: i32 = 9;

fn lz4() -> lz4_flex::frame::FrameEncoder<Vec<u8>> {
    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    let frame = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
    FrameEncoder::with_frame_info(frame, Vec::new())
}

/// Creates a high-compression LZ4 encoder. The LZ4 library treats levels below 3 as the fast mode, so 3 is the lowest
/// level used.
fn lz4_high(level: i32) -> io::Result<lz4::Encoder<Vec<u8>>> {
    let level = u32::try_from(level.clamp(3, 12)).unwrap_or(3);
    lz4::EncoderBuilder::new()
        .level(level)
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .build(Vec::new())
}

/// How a sequence of independently compressed blocks is framed.
enum Framing {
    /// One snappy block without a frame, as librdkafka writes.
    Snappy,
    Xerial,
    Lz4 {
        block_bytes_max: usize,
        block_checksums: bool,
        /// A checksum of the whole content follows the end mark. Kafka does not verify it, but it must be present.
        content_checksum: bool,
    },
    /// The end mark has been read; what follows it is ignored, as Kafka does.
    Ended,
}

/// Reads snappy and lz4 block by block. We have our own lz4 frame reader because the crate's reader zeroes a buffer of
/// the frame's maximum block size for each batch, and Go clients declare 4 MiB blocks for batches of a few KiB.
struct BlockReader<'a> {
    framing: Framing,
    rest: &'a [u8],
    block: &'a mut Vec<u8>,
    /// `at..filled` of `block` is decoded and not yet read.
    at: usize,
    filled: usize,
}

impl<'a> BlockReader<'a> {
    fn snappy(data: &'a [u8], block: &'a mut Vec<u8>) -> BlockReader<'a> {
        let framed = data.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]);
        let framing = if framed { Framing::Xerial } else { Framing::Snappy };
        BlockReader { framing, rest: data, block, at: 0, filled: 0 }
    }

    fn lz4(data: &'a [u8], block: &'a mut Vec<u8>) -> io::Result<BlockReader<'a>> {
        let mut rest = data;
        let framing = lz4_framing(&mut rest)?;
        Ok(BlockReader { framing, rest, block, at: 0, filled: 0 })
    }

    /// Decodes the next block and returns its size, or `None` at the end. A block may be empty.
    fn next_block(&mut self) -> io::Result<Option<usize>> {
        match self.framing {
            Framing::Snappy => {
                self.framing = Framing::Ended;
                let data = mem::take(&mut self.rest);
                self.decompress_snappy(data).map(Some)
            }
            Framing::Xerial => {
                // Streams may be concatenated, so a header can appear wherever a block can.
                while self.rest.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) {
                    take(&mut self.rest, XERIAL_HEADER.len())?;
                }
                if self.rest.is_empty() {
                    return Ok(None);
                }
                let length = u32::from_be_bytes(array(&mut self.rest)?);
                let data = take(&mut self.rest, length as usize)?;
                self.decompress_snappy(data).map(Some)
            }
            Framing::Lz4 { block_bytes_max, block_checksums, content_checksum } => {
                let size = u32::from_le_bytes(array(&mut self.rest)?);
                if size & !LZ4_STORED == 0 {
                    if content_checksum {
                        take(&mut self.rest, 4)?;
                    }
                    self.framing = Framing::Ended;
                    return Ok(None);
                }
                let data = take(&mut self.rest, (size & !LZ4_STORED) as usize)?;
                if block_checksums && u32::from_le_bytes(array(&mut self.rest)?) != xxh32(data) {
                    return Err(invalid("LZ4 block checksum mismatch"));
                }
                if data.len() > block_bytes_max {
                    return Err(invalid("LZ4 block exceeds the frame's maximum block size"));
                }
                if size & LZ4_STORED != 0 {
                    self.block.clear();
                    self.block.extend_from_slice(data);
                    return Ok(Some(data.len()));
                }
                self.decompress_lz4(data, block_bytes_max).map(Some)
            }
            Framing::Ended => Ok(None),
        }
    }

    fn decompress_snappy(&mut self, data: &[u8]) -> io::Result<usize> {
        let length = snap::raw::decompress_len(data)?;
        if length > data.len().saturating_mul(SNAPPY_EXPANSION_MAX) || length > DECODED_BYTES_MAX {
            return Err(invalid("snappy block declares an invalid size"));
        }
        self.block.resize(length, 0);
        Ok(snap::raw::Decoder::new().decompress(data, &mut self.block[..])?)
    }

    /// Decodes an LZ4 block. LZ4 blocks do not store their decoded size, so the buffer grows until the block fits.
    fn decompress_lz4(&mut self, data: &[u8], block_bytes_max: usize) -> io::Result<usize> {
        loop {
            let room = self.block.len().min(block_bytes_max);
            match lz4_flex::block::decompress_into(data, &mut self.block[..room]) {
                Ok(length) => return Ok(length),
                Err(DecompressError::OutputTooSmall { .. }) if room < block_bytes_max => {
                    let larger = room.saturating_mul(4).clamp(LZ4_BLOCK_BYTES_MIN, block_bytes_max);
                    self.block.resize(larger, 0);
                }
                Err(error) => return Err(invalid(error.to_string())),
            }
        }
    }
}

impl Read for BlockReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.at == self.filled {
            let Some(filled) = self.next_block()? else {
                return Ok(0);
            };
            self.at = 0;
            self.filled = filled;
        }
        let count = out.len().min(self.filled - self.at);
        out[..count].copy_from_slice(&self.block[self.at..self.at + count]);
        self.at += count;
        Ok(count)
    }
}

/// The densest snappy element decodes 3 bytes to 64.
const SNAPPY_EXPANSION_MAX: usize = 32;

const LZ4_MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
/// The bit of a block's length that says its data is not compressed.
const LZ4_STORED: u32 = 0x8000_0000;
const LZ4_BLOCK_BYTES_MIN: usize = 64 * 1024;

/// Reads a frame's header: magic, flags, block size, optional content size, header checksum.
fn lz4_framing(rest: &mut &[u8]) -> io::Result<Framing> {
    if array::<4>(rest)? != LZ4_MAGIC {
        return Err(invalid("not an LZ4 frame"));
    }
    let described = *rest;
    let [flags, sizes] = array(rest)?;
    // Version 1 in the top bits; the reserved bit and the dictionary bit must be clear.
    if flags & 0b1100_0011 != 0b0100_0000 || sizes & 0b1000_1111 != 0 {
        return Err(invalid("unsupported LZ4 frame version"));
    }
    if flags & 0b0010_0000 == 0 {
        return Err(invalid("LZ4 blocks must be independent of each other"));
    }
    let size_code = sizes >> 4;
    if size_code < 4 {
        return Err(invalid("unsupported LZ4 block size"));
    }
    if flags & 0b0000_1000 != 0 {
        take(rest, 8)?;
    }
    let covered = described.get(..described.len() - rest.len()).unwrap_or_default();
    let [checksum] = array(rest)?;
    if (xxh32(covered) >> 8) as u8 != checksum {
        return Err(invalid("LZ4 frame header checksum mismatch"));
    }
    let block_bytes_max = 1 << (8 + 2 * usize::from(size_code));
    let block_checksums = flags & 0b0001_0000 != 0;
    let content_checksum = flags & 0b0000_0100 != 0;
    Ok(Framing::Lz4 { block_bytes_max, block_checksums, content_checksum })
}

/// Returns a copy of an LZ4 frame with a corrected header checksum. Clients that use message format v0 computed it over
/// the wrong bytes, so Kafka ignores it for that format (KIP-57).
pub(super) fn with_lz4_header_fixed(frame: &[u8]) -> Vec<u8> {
    let mut fixed = frame.to_vec();
    let has_size = frame.get(LZ4_MAGIC.len()).is_some_and(|flags| flags & 0b0000_1000 != 0);
    let at = LZ4_MAGIC.len() + if has_size { 10 } else { 2 };
    if let Some(checksum) = fixed.get_mut(at) {
        *checksum = (xxh32(&frame[LZ4_MAGIC.len()..at]) >> 8) as u8;
    }
    fixed
}

/// XXH32 with seed 0.
fn xxh32(bytes: &[u8]) -> u32 {
    const PRIMES: [u32; 5] = [2_654_435_761, 2_246_822_519, 3_266_489_917, 668_265_263, 374_761_393];
    let (stripes, rest) = bytes.as_chunks::<16>();
    let mut hash = PRIMES[4];
    if !stripes.is_empty() {
        let mut write_queues = [PRIMES[0].wrapping_add(PRIMES[1]), PRIMES[1], 0, PRIMES[0].wrapping_neg()];
        for stripe in stripes {
            for (write_queue, word) in write_queues.iter_mut().zip(stripe.as_chunks::<4>().0) {
                let word = u32::from_le_bytes(*word);
                *write_queue =
                    write_queue.wrapping_add(word.wrapping_mul(PRIMES[1])).rotate_left(13).wrapping_mul(PRIMES[0]);
            }
        }
        let [a, b, c, d] = write_queues;
        let low = a.rotate_left(1).wrapping_add(b.rotate_left(7));
        hash = low.wrapping_add(c.rotate_left(12)).wrapping_add(d.rotate_left(18));
    }
    hash = hash.wrapping_add(bytes.len() as u32);
    let (words, rest) = rest.as_chunks::<4>();
    for word in words {
        let word = u32::from_le_bytes(*word);
        hash = hash.wrapping_add(word.wrapping_mul(PRIMES[2])).rotate_left(17).wrapping_mul(PRIMES[3]);
    }
    for &byte in rest {
        hash = hash.wrapping_add(u32::from(byte).wrapping_mul(PRIMES[4])).rotate_left(11).wrapping_mul(PRIMES[0]);
    }
    hash = (hash ^ (hash >> 15)).wrapping_mul(PRIMES[1]);
    hash = (hash ^ (hash >> 13)).wrapping_mul(PRIMES[2]);
    hash ^ (hash >> 16)
}

fn take<'a>(rest: &mut &'a [u8], count: usize) -> io::Result<&'a [u8]> {
    let (head, tail) = rest.split_at_checked(count).ok_or_else(truncated)?;
    *rest = tail;
    Ok(head)
}

fn array<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let (head, tail) = rest.split_first_chunk::<N>().ok_or_else(truncated)?;
    *rest = tail;
    Ok(*head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn decoded(codec: Codec, data: &[u8]) -> Vec<u8> {
        decompress(codec, data, DECODED_BYTES_MAX).unwrap().to_vec()
    }

    #[test]
    fn reads_what_others_wrote() {
        let gzip = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 2, 0xff, 0x4b, 0x4c, 0x4a, 6, 0, 0xc2, 0x41, 0x24, 0x35, 3, 0, 0, 0];
        assert_eq!(decoded(Codec::Gzip, &gzip), b"abc");
        let two_members = [gzip, gzip].concat();
        assert_eq!(decoded(Codec::Gzip, &two_members), b"abcabc");

        let raw_snappy = [3, 0x08, b'a', b'b', b'c'];
        assert_eq!(decoded(Codec::Snappy, &raw_snappy), b"abc");
        let framed = [&XERIAL_HEADER[..], &[0, 0, 0, 5][..], &raw_snappy[..]].concat();
        assert_eq!(decoded(Codec::Snappy, &framed), b"abc");
        let twice = [&framed[..], &framed[..]].concat();
        assert_eq!(decoded(Codec::Snappy, &twice), b"abcabc");

        let lz4 = [4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82, 3, 0, 0, 0x80, b'a', b'b', b'c', 0, 0, 0, 0];
        assert_eq!(decoded(Codec::Lz4, &lz4), b"abc");
        let sized = [
            &[4, 0x22, 0x4d, 0x18, 0x68, 0x40, 3, 0, 0, 0, 0, 0, 0, 0, 0x87][..],
            &[3, 0, 0, 0x80, b'a', b'b', b'c', 0, 0, 0, 0][..],
        ];
        assert_eq!(decoded(Codec::Lz4, &sized.concat()), b"abc");

        let zstd = [0x28, 0xb5, 0x2f, 0xfd, 0x20, 3, 0x19, 0, 0, b'a', b'b', b'c'];
        assert_eq!(decoded(Codec::Zstd, &zstd), b"abc");
    }

    #[test]
    fn writes_the_xerial_frame_and_independent_lz4_blocks() {
        let snappy = compress(Codec::Snappy, None, &[7; 100_000]).unwrap();
        assert_eq!(snappy[..16], XERIAL_HEADER);
        let lz4 = compress(Codec::Lz4, None, b"abc").unwrap();
        assert_eq!(lz4[..7], [4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
        assert_eq!(compress(Codec::Lz4, Some(LZ4_LEVEL_DEFAULT), b"abc").unwrap(), lz4);
    }

    #[test]
    fn lz4_has_levels() {
        let words: Vec<u8> = (0..20_000u32).flat_map(|n| format!("record {} ", n * n % 977).into_bytes()).collect();
        let mut sizes = Vec::new();
        for level in [LZ4_LEVEL_DEFAULT, 1, 12, 17] {
            let encoded = compress(Codec::Lz4, Some(level), &words).unwrap();
            assert_eq!(encoded[..7], [4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82], "level {level}");
            assert_eq!(decoded(Codec::Lz4, &encoded), words, "level {level}");
            sizes.push(encoded.len());
        }
        assert!(sizes[2] < sizes[0] && sizes[2] == sizes[3], "the highest are one, and beat the fast kind: {sizes:?}");
    }

    #[test]
    fn hashes_as_xxh32_does() {
        assert_eq!(xxh32(b""), 0x02cc_5d05);
        assert_eq!(xxh32(b"a"), 0x550d_7456);
        assert_eq!(xxh32(b"abc"), 0x32d1_53ff);
        assert_eq!(xxh32(b"Nobody inspects the spammish repetition"), 0xe229_3b2f);
    }

    #[test]
    fn refuses_what_kafka_cannot_read() {
        let linked = [4, 0x22, 0x4d, 0x18, 0x40, 0x40, 0xc0, 3, 0, 0, 0x80, b'a', b'b', b'c', 0, 0, 0, 0];
        assert!(decompress(Codec::Lz4, &linked, 100).is_err());
        let no_end_mark = [4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82, 3, 0, 0, 0x80, b'a', b'b', b'c'];
        assert!(decompress(Codec::Lz4, &no_end_mark, 100).is_err());
        let bad_header = [4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x83, 0, 0, 0, 0];
        assert!(decompress(Codec::Lz4, &bad_header, 100).is_err());
        let no_content_checksum = [4, 0x22, 0x4d, 0x18, 0x64, 0x40, 0xa7, 3, 0, 0, 0x80, b'a', b'b', b'c', 0, 0, 0, 0];
        let refused = decompress(Codec::Lz4, &no_content_checksum, 100);
        assert_eq!(refused, Err(corrupt_error(truncated())));
        assert_eq!(decoded(Codec::Lz4, &[&no_content_checksum[..], &[0; 4]].concat()), b"abc");
        // Claims 4 GiB in six bytes.
        assert!(decompress(Codec::Snappy, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0], 100).is_err());
    }

    #[test]
    fn checksums_of_lz4_blocks_are_compared() {
        let words: Vec<u8> = (0..20_000u32).flat_map(|n| format!("record {n} ").into_bytes()).collect();
        let info = lz4_flex::frame::FrameInfo::new().block_checksums(true).content_checksum(true);
        let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&words).unwrap();
        let mut frame = encoder.finish().unwrap();
        assert_eq!(decoded(Codec::Lz4, &frame), words);
        // Behind the header of 7 bytes: the first block's size, the block, its checksum.
        let size = u32::from_le_bytes(frame[7..11].try_into().unwrap()) & !LZ4_STORED;
        frame[11 + size as usize] ^= 1;
        assert_eq!(decompress(Codec::Lz4, &frame, 1 << 20), Err(corrupt_error("LZ4 block checksum mismatch")));
    }

    #[test]
    fn bytes_behind_a_gzip_member_are_ignored() {
        let member = compress(Codec::Gzip, None, b"abc").unwrap();
        for behind in [&[0; 30][..], &[0x1f], b"padding", &[0x1f, 0x8b, 9, 0]] {
            assert_eq!(decoded(Codec::Gzip, &[&member[..], behind].concat()), b"abc", "{behind:?}");
            let both = [&member[..], &member[..], behind].concat();
            assert_eq!(decoded(Codec::Gzip, &both), b"abcabc", "{behind:?}");
        }
        let half = [&member[..], &member[..15]].concat();
        assert!(decompress(Codec::Gzip, &half, 100).is_err(), "a member that is broken is no padding");
        assert!(decompress(Codec::Gzip, &[0; 30], 100).is_err());
    }

    #[test]
    fn a_bomb_stops_at_the_limit() {
        let zeroes = vec![0u8; 8 * 1024 * 1024];
        for codec in Codec::ALL {
            let bomb = compress(codec, None, &zeroes).unwrap();
            assert_eq!(decompress(codec, &bomb, 1024 * 1024), Err(BatchError::TooLarge), "{codec:?}");
        }
    }

    fn read_as_long(block: &[u8]) -> Option<Vec<u8>> {
        let mut decoded = Vec::new();
        SnappyStreamReader::new(block, snap::raw::decompress_len(block).ok()?).read_to_end(&mut decoded).ok()?;
        Some(decoded)
    }

    #[test]
    fn a_long_snappy_block_is_read_beyond_its_history() {
        let words: Vec<u8> = (0..20_000u32).flat_map(|n| format!("record {} ", n * n % 977).into_bytes()).collect();
        let data = words.repeat(100);
        assert!(read_as_long(&snap::raw::Encoder::new().compress_vec(&data).unwrap()) == Some(data));
    }

    #[test]
    fn a_failed_decoder_leaves_nothing_behind_for_the_next() {
        let good = compress(Codec::Zstd, None, &[1; 5000]).unwrap();
        assert!(decompress(Codec::Zstd, &good[..good.len() - 3], 10_000).is_err());
        assert_eq!(decoded(Codec::Zstd, &good), vec![1; 5000]);
        let good = compress(Codec::Lz4, None, &[1; 5000]).unwrap();
        assert!(decompress(Codec::Lz4, &good[..good.len() - 9], 10_000).is_err());
        assert_eq!(decoded(Codec::Lz4, &good), vec![1; 5000]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn round_trips(
            words in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..20), 0..40),
            picks in prop::collection::vec(any::<prop::sample::Index>(), 0..8000),
        ) {
            let data: Vec<u8> = match words.len() {
                0 => Vec::new(),
                count => picks.iter().flat_map(|pick| words[pick.index(count)].clone()).collect(),
            };
            for codec in Codec::ALL {
                let encoded = compress(codec, None, &data).unwrap();
                prop_assert_eq!(&decoded(codec, &encoded), &data, "{:?}", codec);
            }
        }

        #[test]
        fn snappy_decoders_agree(data in prop::collection::vec(0u8..3, 1..3000), edit in any::<(usize, u8)>()) {
            let mut block = snap::raw::Encoder::new().compress_vec(&data).unwrap();
            prop_assert_eq!(read_as_long(&block), Some(data));
            let at = edit.0 % block.len();
            block[at] = edit.1;
            prop_assume!(snap::raw::decompress_len(&block).is_ok_and(|length| length < 1 << 20));
            prop_assert_eq!(read_as_long(&block), snap::raw::Decoder::new().decompress_vec(&block).ok());
        }

        #[test]
        fn decoders_never_panic(data in prop::collection::vec(any::<u8>(), 0..300), flips in 0usize..200) {
            for codec in Codec::ALL {
                let _ = decompress(codec, &data, 1 << 20);
                let mut encoded = compress(codec, None, &data).unwrap().to_vec();
                let length = encoded.len().max(1);
                if let Some(byte) = encoded.get_mut(flips % length) {
                    *byte ^= 1 << (flips % 8);
                }
                let _ = decompress(codec, &encoded, 1 << 20);
            }
        }
    }
}
