//! Writes one partition's directory in Kafka's format.
//!
//! Only the segments and the topic ID are written. At its first startup, Kafka reads them and builds its indexes,
//! leader epochs, producer state and aborted transactions. Invariant: no segment is larger than these indexes can
//! describe.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::log_dir::PARTITION_METADATA;
use ottla_base::ids::{Offset, TopicId};
use ottla_config::TopicSettings;
use ottla_records::{BatchHeader, HEADER_BYTES, NO_TIMESTAMP};

const BUFFER_BYTES: usize = 256 << 10;
/// The larger of the two index entry sizes.
const INDEX_ENTRY_BYTES: i64 = 12;

/// Appends batches, and rolls segments as Kafka would.
pub(super) struct SegmentWriter {
    folder: PathBuf,
    bytes_max: u64,
    span_ms_max: i64,
    offsets: Range<Offset>,
    open: Option<OpenSegment>,
}

struct OpenSegment {
    out: BufWriter<File>,
    base: Offset,
    bytes: u64,
    first_timestamp: i64,
}

impl SegmentWriter {
    /// Creates the directory for a log that starts at `start`.
    pub(super) fn create(
        folder: PathBuf,
        topic: TopicId,
        start: Offset,
        settings: &TopicSettings,
    ) -> io::Result<SegmentWriter> {
        fs::create_dir(&folder)?;
        write_synced(&folder.join(PARTITION_METADATA), &format!("version: 0\ntopic_id: {topic}"))?;
        let entries = i64::from(settings.segment_index_bytes) / INDEX_ENTRY_BYTES - 1;
        let indexed_bytes = entries * i64::from(settings.index_interval_bytes).max(HEADER_BYTES as i64);
        let bytes_max = indexed_bytes.min(settings.segment_bytes.into()).max(0).unsigned_abs();
        Ok(SegmentWriter { folder, bytes_max, span_ms_max: settings.segment_ms, offsets: start..start, open: None })
    }

    pub(super) fn append(&mut self, header: &BatchHeader, batch: &[u8]) -> io::Result<()> {
        if self.open.is_none() {
            self.roll(self.offsets.start.min(header.base_offset))?;
        }
        if self.open.as_ref().is_some_and(|open| !self.fits(open, header)) {
            self.roll(header.base_offset)?;
        }
        let Some(open) = &mut self.open else { return Ok(()) };
        if open.first_timestamp < 0 {
            open.first_timestamp = header.max_timestamp;
        }
        open.bytes += batch.len() as u64;
        self.offsets.end = header.next_offset();
        open.out.write_all(batch)
    }

    /// Makes the log end at `end`, and syncs it.
    pub(super) fn finish(mut self, end: Offset) -> io::Result<()> {
        if self.open.is_none() {
            self.roll(self.offsets.start)?;
        }
        if end > self.offsets.end {
            self.roll(end)?;
        }
        self.sync()?;
        File::open(&self.folder)?.sync_all()
    }

    fn fits(&self, open: &OpenSegment, header: &BatchHeader) -> bool {
        let span_ms =
            if open.first_timestamp < 0 { 0 } else { header.max_timestamp.saturating_sub(open.first_timestamp) };
        let has_room = open.bytes + header.size_bytes() as u64 <= self.bytes_max && span_ms <= self.span_ms_max;
        (has_room || open.bytes == 0) && i32::try_from(header.last_offset() - open.base).is_ok()
    }

    fn roll(&mut self, base: Offset) -> io::Result<()> {
        self.sync()?;
        let out =
            BufWriter::with_capacity(BUFFER_BYTES, File::create_new(self.folder.join(format!("{base:020}.log")))?);
        self.open = Some(OpenSegment { out, base, bytes: 0, first_timestamp: NO_TIMESTAMP });
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.open.take().map_or(Ok(()), |open| open.out.into_inner()?.sync_all())
    }
}

/// Writes one of Kafka's checkpoints. Each line is `topic partition offset`.
pub(super) fn write_checkpoint(path: &Path, lines: &[String]) -> io::Result<()> {
    let entries: String = lines.iter().flat_map(|line| [line, "\n"]).collect();
    write_synced(path, &format!("0\n{}\n{entries}", lines.len()))
}

fn write_synced(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
