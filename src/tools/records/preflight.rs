//! Parses and serializes the lines of an input without producing them, so that an invalid line is found first.

use std::io::Read;

use super::OutgoingRecord;
use super::encoding::RecordEncoder;
use super::input_lines::InputLines;
use super::line_format::LineFormat;
use ottla_base::ids::{PartitionIndex, WallMillis};

const READ_CHUNK_BYTES: usize = 64 << 10;

/// What the records of an input require of their topic. Each value comes with the number of its line.
#[derive(Default)]
pub(crate) struct InputRequirements {
    pub records: u64,
    /// The oldest timestamp among the records that have one.
    pub oldest: Option<(WallMillis, u64)>,
    pub highest_partition: Option<(PartitionIndex, u64)>,
}

/// Rejects a record that its topic would not accept.
pub(crate) type RecordCheck<'a> = &'a dyn Fn(&OutgoingRecord) -> Result<(), String>;

/// Surveys all lines of an input. An error names the line. Without `check`, the records are only parsed and counted.
pub(crate) async fn scan_lines(
    format: &LineFormat,
    mut encoder: Option<RecordEncoder>,
    check: Option<RecordCheck<'_>>,
    mut input: impl Read,
) -> Result<InputRequirements, String> {
    let mut survey = InputRequirements::default();
    let mut lines = InputLines::new(format.rules);
    let mut piece = vec![0; READ_CHUNK_BYTES];
    loop {
        let length = input.read(&mut piece).map_err(|why| why.to_string())?;
        lines.feed(&piece[..length]);
        while let Some(line) = lines.next_line() {
            let number = lines.number();
            let at_line = |why: String| format!("line {number}: {why}");
            let (mut record, notes) = line.and_then(|line| format.parse(line)).map_err(at_line)?;
            survey.records += 1;
            let Some(check) = check else { continue };
            match &mut encoder {
                Some(encoder) => encoder.encode(&mut record, notes).await.map_err(at_line)?,
                None if notes.iter().any(|note| note.schema.is_some()) => {
                    return Err(at_line("the record was decoded with a schema, but the topic has no subject".into()));
                }
                None => {}
            }
            check(&record).map_err(at_line)?;
            survey.oldest = survey.oldest.into_iter().chain(record.timestamp_ms.map(|ms| (ms, number))).min();
            survey.highest_partition = survey.highest_partition.max(record.partition.map(|index| (index, number)));
        }
        if length == 0 {
            return Ok(survey);
        }
        tokio::task::yield_now().await;
    }
}
