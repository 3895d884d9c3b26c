//! Reads the segments of a Kafka log, as Kafka's `LogLoader` would find them at startup.
//!
//! Invariants: only complete entries with a valid CRC and increasing offsets are returned. The first invalid entry ends
//! the log if Kafka had not synced it, and counts as corruption if Kafka had.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::batches::LOG_OVERHEAD_BYTES;
use super::transfer::at;
use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_records::{BatchHeader, MAGIC, layout, old_formats};

/// How much is read at once, unless one entry is larger.
const WINDOW_BYTES: u64 = 2 << 20;

/// A segment file. None of its entries has an offset below `base`.
#[derive(Clone, Debug)]
pub(super) struct SegmentFile {
    pub base: Offset,
    pub path: PathBuf,
    pub bytes: u64,
}

/// Reads segments from the first byte to the last.
pub(super) struct SegmentReader<'a> {
    segments: &'a [SegmentFile],
    /// The first of `segments`, once it is open.
    file: Option<File>,
    position: u64,
    /// Entries below this offset were synced to disk.
    synced_to: Offset,
    /// The end of the log so far.
    pub end: Offset,
    /// The leader epoch of the last batch that has one.
    pub epoch: Option<LeaderEpoch>,
    /// Bytes of a torn tail that were left out.
    pub torn_bytes: u64,
}

/// Returns the segments in `folder`, in order, as they would be after completing or abandoning an interrupted
/// compaction.
pub(super) fn segments_in(folder: &Path) -> Result<Vec<SegmentFile>, String> {
    let mut segments = BTreeMap::new();
    let mut swaps = Vec::new();
    let mut first_cleaned = Offset::MAX;
    for (base, suffix, path) in numbered_files(folder)? {
        let segment = || fs::metadata(&path).map(|file| SegmentFile { base, path: path.clone(), bytes: file.len() });
        match suffix.as_str() {
            ".log" => drop(segments.insert(base, segment().map_err(at(&path))?)),
            ".log.swap" => swaps.push(segment().map_err(at(&path))?),
            other if other.ends_with(".cleaned") => first_cleaned = first_cleaned.min(base),
            _ => {}
        }
    }
    swaps.retain(|swap| swap.base < first_cleaned);
    if let Some(first) = swaps.first() {
        let replaced = first.base..SegmentReader::new(&swaps, Offset::MAX).read_to_end()?.end;
        segments.retain(|base, _| !replaced.contains(base));
        segments.extend(swaps.into_iter().map(|swap| (swap.base, swap)));
    }
    Ok(segments.into_values().collect())
}

/// The files whose names begin with an offset: that offset, the rest of the name, and the path. Sorted.
pub(super) fn numbered_files(folder: &Path) -> Result<Vec<(Offset, String, PathBuf)>, String> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(at(folder))? {
        let entry = entry.map_err(at(folder))?;
        let name = entry.file_name();
        let parts = name.to_str().and_then(|name| name.split_at_checked(20));
        if let Some((Ok(offset @ 0..), suffix)) = parts.map(|(digits, suffix)| (digits.parse(), suffix)) {
            files.push((offset, suffix.to_owned(), entry.path()));
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the segments starting with the one that would contain `offset`.
pub(super) fn from_offset(segments: &[SegmentFile], offset: Offset) -> &[SegmentFile] {
    &segments[segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)..]
}

impl<'a> SegmentReader<'a> {
    pub(super) fn new(segments: &'a [SegmentFile], synced_to: Offset) -> SegmentReader<'a> {
        SegmentReader { segments, file: None, position: 0, synced_to, end: 0, epoch: None, torn_bytes: 0 }
    }

    /// The next entries, in any format; `None` at the end of the log.
    pub(super) fn read(&mut self) -> Result<Option<Bytes>, String> {
        while let Some(segment) = self.segments.first() {
            self.end = self.end.max(segment.base);
            if self.position == segment.bytes {
                self.segments = &self.segments[1..];
                self.file = None;
                self.position = 0;
                continue;
            }
            let mut window = self.window(segment).map_err(at(&segment.path))?;
            let sound_bytes = self.skip_valid_entries(&window);
            if sound_bytes > 0 {
                self.position += sound_bytes as u64;
                window.truncate(sound_bytes);
                return Ok(Some(window.into()));
            }
            if self.end < self.synced_to {
                let path = segment.path.display();
                let position = self.position;
                let end = self.end;
                return Err(format!("{path} is corrupt at byte {position}, where offset {end} was expected"));
            }
            self.torn_bytes = self.segments.iter().map(|segment| segment.bytes).sum::<u64>() - self.position;
            self.segments = &[];
        }
        Ok(None)
    }

    pub(super) fn read_to_end(mut self) -> Result<Self, String> {
        while self.read()?.is_some() {}
        Ok(self)
    }

    /// Reads the next bytes of a segment. They include the whole first entry, unless its declared size exceeds the rest
    /// of the file.
    fn window(&mut self, segment: &SegmentFile) -> io::Result<Vec<u8>> {
        let mut file = match &self.file {
            Some(file) => file,
            None => self.file.insert(File::open(&segment.path)?),
        };
        file.seek(SeekFrom::Start(self.position))?;
        let left = segment.bytes - self.position;
        let mut window = Vec::with_capacity(left.min(WINDOW_BYTES) as usize);
        file.take(left.min(WINDOW_BYTES)).read_to_end(&mut window)?;
        if let Some(bytes) = entry_bytes(&window).filter(|bytes| *bytes > window.len() && *bytes as u64 <= left) {
            file.take((bytes - window.len()) as u64).read_to_end(&mut window)?;
        }
        Ok(window)
    }

    /// Advances the end offset past the valid entries at the start of `window`, and returns their size in bytes.
    fn skip_valid_entries(&mut self, window: &[u8]) -> usize {
        let mut rest = window;
        while let Some((entry, after)) = entry_bytes(rest).and_then(|bytes| rest.split_at_checked(bytes)) {
            let Some((first, end, epoch)) = offsets_of(entry) else { break };
            if first < self.end || end <= first || !old_formats::check_entry(entry) {
                break;
            }
            self.end = end;
            self.epoch = epoch.or(self.epoch);
            rest = after;
        }
        window.len() - rest.len()
    }
}

/// The declared size of the entry at the start of `bytes`.
fn entry_bytes(bytes: &[u8]) -> Option<usize> {
    let length = i32::from_be_bytes(*bytes.get(layout::BATCH_LENGTH..)?.first_chunk()?);
    Some(LOG_OVERHEAD_BYTES + usize::try_from(length).ok()?)
}

/// The first offset that an entry shows, the offset after it, and its leader epoch.
fn offsets_of(entry: &[u8]) -> Option<(Offset, Offset, Option<LeaderEpoch>)> {
    if *entry.get(layout::MAGIC)? as i8 == MAGIC {
        let header = BatchHeader::parse(entry).ok()?;
        return Some((header.base_offset, header.next_offset(), Some(header.leader_epoch)));
    }
    let last = i64::from_be_bytes(*entry.first_chunk()?);
    Some((last, last.saturating_add(1), None))
}
