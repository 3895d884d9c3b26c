//! The format of a sealed file (`docs/internals/formats.md`): a header, blocks sorted by log, a table of the blocks,
//! zero padding, and a trailer that ends on a disk block boundary.
//!
//! Invariants: a sealed file is written once, sequentially. Readers find its blocks through their index rows; the table
//! allows the file to be checked and moved without those rows.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BufMut};

use super::batch_rows::{BatchFrame, BatchId, id_in, log_of_id};
use super::blocks::SealedBlock;
use super::direct::Appender;
use super::disk::{BLOCK, DiskFile};
use super::io_budget::SLICE_BYTES;
use super::value_format::{FILE_HEADER_BYTES, FileNumber, ValueLocation, file_header};
use super::verifications::verbatim_summary;
use ottla_records::BatchSummary;
use ottla_records::checksum::{self, extend_over_batch};

/// `OSF1`: the first and the last bytes of a sealed file.
const MAGIC: u32 = 0x4f53_4631;
/// A table entry: log, first and last base offset, largest timestamp, position, length, key ID, checksum of the
/// batches' leading header bytes, checksum of the block's bytes.
const ENTRY_BYTES: usize = 4 + 8 + 8 + 8 + 8 + 4 + 4 + 4 + 4;
/// The trailer: the position of the table, the number of its entries, the checksum of everything from the table up to
/// this field, and the magic number.
const TRAILER_BYTES: usize = 8 + 4 + 4 + 4;
/// The key id of a block that is not encrypted.
const NO_KEY: u32 = 0;

/// A sealed file that is being written.
pub(super) struct SealedWriter {
    pub number: FileNumber,
    file: Arc<dyn DiskFile>,
    appender: Appender,
    pub blocks: Vec<SealedBlock>,
    /// The CRC-32C of each block.
    checksums: Vec<u32>,
    /// The summary of each block that can be sent as it is stored.
    pub summaries: Vec<Option<BatchSummary>>,
}

impl SealedWriter {
    pub(super) fn new(number: FileNumber, file: Arc<dyn DiskFile>) -> SealedWriter {
        let mut appender = Appender::new(SLICE_BYTES);
        appender.seek(FILE_HEADER_BYTES as u64, &file_header(MAGIC, number, 0));
        SealedWriter { number, file, appender, blocks: Vec::new(), checksums: Vec::new(), summaries: Vec::new() }
    }

    /// The size so far.
    pub(super) fn bytes(&self) -> u64 {
        self.appender.end()
    }

    /// Adds a batch to the last block if `joins` is set, and otherwise starts a new block with it. A block's checksum
    /// is extended using the CRC stored in the batch, so adding a corrupt batch makes the block's checksum invalid.
    pub(super) fn push(&mut self, id: BatchId, batch: &[u8], frame: BatchFrame, joins: bool) -> io::Result<()> {
        let place = self.location_of(batch);
        match (self.blocks.last_mut(), self.checksums.last_mut(), self.summaries.last_mut()) {
            (Some(block), Some(sum), Some(summary)) if joins => {
                block.push(id, place.length, frame);
                *sum = extend_over_batch(*sum, batch);
                *summary = summary.and_then(|before| verbatim_summary(Some(before), batch));
                self.appender.put(&*self.file, batch)
            }
            _ => {
                let summary = verbatim_summary(None, batch).filter(|_| BatchFrame::of(id, batch) == Some(frame));
                self.push_block(&SealedBlock::of(id, place, frame), batch, summary)
            }
        }
    }

    /// Adds a copy of a block.
    pub(super) fn push_block(
        &mut self,
        block: &SealedBlock,
        bytes: &[u8],
        summary: Option<BatchSummary>,
    ) -> io::Result<()> {
        self.blocks.push(SealedBlock { place: self.location_of(bytes), ..block.clone() });
        self.checksums.push(checksum::of(bytes));
        self.summaries.push(summary);
        self.appender.put(&*self.file, bytes)
    }

    fn location_of(&self, bytes: &[u8]) -> ValueLocation {
        ValueLocation { file: self.number, at: self.bytes(), length: bytes.len() as u32 }
    }

    /// Writes the table and the trailer, and ends the file there. Returns its size. The file is not synced yet.
    pub(super) fn finish(&mut self) -> io::Result<u64> {
        let at = self.bytes();
        let mut table = Vec::with_capacity(self.blocks.len() * ENTRY_BYTES + BLOCK);
        for (block, sum) in self.blocks.iter().zip(&self.checksums) {
            table.put_u32(log_of_id(block.first));
            [block.first as u64, block.last as u64].into_iter().for_each(|offset| table.put_u64(offset));
            table.put_i64(block.max_timestamp);
            table.put_u64(block.place.at);
            [block.place.length, NO_KEY, block.frames, *sum].into_iter().for_each(|field| table.put_u32(field));
        }
        let end = (at + (table.len() + TRAILER_BYTES) as u64).next_multiple_of(BLOCK as u64);
        table.resize((end - at) as usize - TRAILER_BYTES, 0);
        table.put_u64(at);
        table.put_u32(self.blocks.len() as u32);
        table.put_u32(crc32c::crc32c(&table));
        table.put_u32(MAGIC);
        self.appender.put(&*self.file, &table)?;
        self.appender.flush(&*self.file)?;
        self.file.set_length(end).map(|()| end)
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

/// The position and description of a defect in a sealed file.
type SealedFileDefect = (u64, &'static str);

/// Checks every byte of a sealed file, and each block with `is_intact`. `note_read` gets the size of each read.
pub(super) fn verify_sealed_file(
    file: &dyn DiskFile,
    number: FileNumber,
    note_read: &dyn Fn(u64),
    is_intact: &dyn Fn(&SealedBlock, &[u8]) -> bool,
) -> io::Result<Vec<SealedFileDefect>> {
    let mut wrong = Vec::new();
    match read_table(file, number, note_read)? {
        Err(flaw) => wrong.push(flaw),
        Ok(blocks) => {
            for (block, sum) in blocks {
                let bytes = file.read_vec(block.place.at, block.place.length as usize)?;
                note_read(bytes.len() as u64);
                if crc32c::crc32c(&bytes) != sum || !is_intact(&block, &bytes) {
                    wrong.push((block.place.at, "block checksum mismatch"));
                }
            }
        }
    }
    Ok(wrong)
}

/// Reads the blocks that a sealed file was created with, each with the checksum of its bytes.
pub(super) fn read_table(
    file: &dyn DiskFile,
    number: FileNumber,
    note_read: &dyn Fn(u64),
) -> io::Result<Result<Vec<(SealedBlock, u32)>, SealedFileDefect>> {
    let read = |at, length| file.read_vec(at, length).inspect(|_| note_read(length as u64));
    let length = file.length()?;
    if length < BLOCK as u64 || read(0, FILE_HEADER_BYTES)? != file_header(MAGIC, number, 0) {
        return Ok(Err((0, "the data file has an invalid header")));
    }
    let trailer_at = length - TRAILER_BYTES as u64;
    let trailer = read(trailer_at, TRAILER_BYTES)?;
    let mut fields = &trailer[..];
    let table_at = fields.get_u64();
    let count = fields.get_u32() as usize;
    let sum = fields.get_u32();
    let magic = fields.get_u32();
    let table_bytes = trailer_at.checked_sub(table_at).filter(|bytes| bytes / BLOCK as u64 <= count as u64);
    let table = table_bytes.filter(|_| magic == MAGIC).map(|bytes| read(table_at, bytes as usize + 12)).transpose()?;
    let Some(table) = table.filter(|table| crc32c::crc32c(table) == sum && table.len() >= count * ENTRY_BYTES) else {
        return Ok(Err((trailer_at, "the file is truncated or its block index is damaged")));
    };
    let mut blocks = Vec::with_capacity(count);
    let mut next = FILE_HEADER_BYTES as u64;
    for mut fields in table.chunks(ENTRY_BYTES).take(count) {
        let log = fields.get_u32();
        let [first, last] = [(); 2].map(|()| id_in(log, fields.get_u64()));
        let max_timestamp = fields.get_i64();
        let at = fields.get_u64();
        let [length, key, frames, sum] = [(); 4].map(|()| fields.get_u32());
        if at != next || at + u64::from(length) > table_at || key != NO_KEY || last < first {
            return Ok(Err((table_at, "the file's table of contents is invalid")));
        }
        let place = ValueLocation { file: number, at, length };
        blocks.push((SealedBlock { ids: first..last + 1, first, last, place, frames, max_timestamp }, sum));
        next = place.end();
    }
    Ok(Ok(blocks))
}
