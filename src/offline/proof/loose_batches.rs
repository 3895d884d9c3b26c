//! Finds batches in any file, whether or not a row references them.
//!
//! All engine files store batches verbatim, so the search does not need to know their formats. A batch is any header
//! that is followed by as many bytes as it declares, with a valid CRC. Partial batches are not found.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;

use ottla_base::ids::Offset;
use ottla_records::{BatchHeader, HEADER_BYTES, MAGIC, layout};

const WINDOW_BYTES: usize = 1 << 20;
/// The bits of a batch's attributes that have a meaning.
const ATTRIBUTES: i16 = 0x7f;

/// Calls `visit` for each complete batch in a file whose base offset is below `end`. Calls `passed` with the number of
/// bytes read as the search advances.
pub(super) fn visit_batches(
    path: &Path,
    end: Offset,
    passed: &dyn Fn(u64),
    visit: &mut dyn FnMut(&BatchHeader, Bytes),
) -> io::Result<()> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut start = 0;
    let mut window = Vec::new();
    while length - start >= HEADER_BYTES as u64 {
        window.resize((length - start).min(WINDOW_BYTES as u64) as usize, 0);
        file.read_exact_at(&mut window, start)?;
        let mut at = 0;
        while let Some(head) = window.get(at..at + HEADER_BYTES) {
            let position = start + at as u64;
            let fits = |it: &BatchHeader| is_plausible(it, end) && it.size_bytes() as u64 <= length - position;
            let header = (head[layout::MAGIC] == MAGIC as u8).then(|| BatchHeader::parse(head).ok());
            at += 1;
            let Some(header) = header.flatten().filter(fits) else { continue };
            let mut batch = vec![0; header.size_bytes()];
            file.read_exact_at(&mut batch, position)?;
            if ottla_records::crc_matches(&batch) {
                at += batch.len() - 1;
                visit(&header, batch.into());
            }
        }
        passed(at as u64);
        start += at as u64;
    }
    Ok(())
}

/// Avoids the CRC computation for nearly all data that only looks like a header.
fn is_plausible(header: &BatchHeader, end: Offset) -> bool {
    let counts = 1..=header.last_offset_delta.saturating_add(1);
    (0..end).contains(&header.base_offset)
        && header.attributes & !ATTRIBUTES == 0
        && counts.contains(&header.records_count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BatchBuilder, Timestamps, stamp};

    #[test]
    fn a_batch_is_found_wherever_it_lies() {
        let mut builder = BatchBuilder::new(1);
        builder.push(1, Some(b"key"), Some(&[2; 300]), &[]);
        let batch = stamp(builder.build(), 7, 0, Timestamps::Keep);
        let file = tempfile::NamedTempFile::new().unwrap();
        for before in [0, WINDOW_BYTES - 200, WINDOW_BYTES - HEADER_BYTES + 1, WINDOW_BYTES] {
            std::fs::write(&file, [&vec![0; before][..], &batch, &batch[..100], &batch].concat()).unwrap();
            let mut found = Vec::new();
            visit_batches(file.path(), 8, &|_| {}, &mut |_, batch| found.push(batch)).unwrap();
            assert_eq!(found, [batch.clone(), batch.clone()]);
        }
    }
}
