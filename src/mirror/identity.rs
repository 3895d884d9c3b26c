//! Checks whether the source still has the log that was copied, by comparing the last batch of the copy.
//!
//! Topic IDs and leader epochs cannot prove this: a source may have no topic IDs, and a restored source reuses epochs.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::link::MirrorLink;
use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_client::{IsolationLevel, KafkaClient, PartitionName};
use ottla_metadata::ResourceKind;
use ottla_records::{BatchHeader, batches, layout, old_formats, records};

const PARTITIONS_PER_REQUEST: usize = 256;
/// The initial fetch size for each partition. It grows for partitions that return no complete batch.
const INITIAL_FETCH_BYTES: i32 = 32 << 10;

/// The result of looking for the first batch that extends beyond an offset.
enum FoundBatch {
    Whole(BatchHeader, Bytes),
    /// The offset is within the log, but there is no batch at or after it.
    Nothing,
    OutOfRange,
}

/// For each partition whose copy ends at the given offset, returns whether the source matches the copy's last batch.
/// The source also matches if retention, compaction or erasure has removed that batch there.
pub async fn check_last_batches(
    link: &MirrorLink,
    local: &KafkaClient,
    ends: Vec<(PartitionName, Offset)>,
) -> BTreeMap<PartitionName, Result<bool, String>> {
    let image = link.parts.metadata.image();
    let config = link.parts.config.load_full();
    let mut verdicts = BTreeMap::new();
    let is_compacted =
        |topic: &str| config.topic(&image.settings.of(ResourceKind::Topic, topic)).cleanup_policy.compact;
    for some in ends.chunks(PARTITIONS_PER_REQUEST) {
        let mut ours = BTreeMap::new();
        let mut wanted = BTreeMap::new();
        let last: BTreeMap<_, _> =
            some.iter().map(|(name, end)| (name.clone(), ((end - 1).max(0), INITIAL_FETCH_BYTES))).collect();
        for (name, found) in first_batches(link, local, last.clone()).await {
            match found {
                Ok(FoundBatch::Whole(header, batch)) if header.base_offset <= last[&name].0 => {
                    wanted.insert(name.clone(), (last[&name].0, i32::try_from(batch.len()).unwrap_or(i32::MAX)));
                    ours.insert(name, (header, batch));
                }
                empty => drop(verdicts.insert(name, empty.map(|_| true))),
            }
        }
        for (name, found) in first_batches(link, &link.source, wanted).await {
            let verdict = found.map(|found| match found {
                FoundBatch::Whole(header, batch) => {
                    batches_match(&ours[&name], &(header, batch), || is_compacted(&name.topic))
                }
                FoundBatch::Nothing => is_compacted(&name.topic),
                FoundBatch::OutOfRange => true,
            });
            verdicts.insert(name, verdict);
        }
    }
    verdicts
}

/// The leader epoch of the last batch of each partition that ends at the given offset, and still has that batch.
pub async fn last_epochs(
    link: &MirrorLink,
    local: &KafkaClient,
    ends: &[(PartitionName, Offset)],
) -> Result<BTreeMap<PartitionName, LeaderEpoch>, String> {
    let mut epochs = BTreeMap::new();
    for some in ends.chunks(PARTITIONS_PER_REQUEST) {
        let last = some.iter().map(|(name, end)| (name.clone(), (end - 1, INITIAL_FETCH_BYTES))).collect();
        for (name, found) in first_batches(link, local, last).await {
            if let FoundBatch::Whole(header, _) = found.map_err(|why| format!("cannot read {name}: {why}"))? {
                epochs.insert(name, header.leader_epoch);
            }
        }
    }
    Ok(epochs)
}

/// Fetches the first batch at each wanted offset. A leader exceeds the size limits for the first partition of a
/// response, so each round finds at least one batch if there is any.
async fn first_batches(
    link: &MirrorLink,
    client: &KafkaClient,
    mut wanted: BTreeMap<PartitionName, (Offset, i32)>,
) -> BTreeMap<PartitionName, Result<FoundBatch, String>> {
    let mut found = BTreeMap::new();
    while !wanted.is_empty() {
        let before = wanted.len();
        for (name, fetched) in
            client.fetch_many(&wanted, IsolationLevel::Everything, link.settings.response_bytes_max).await
        {
            let Some((offset, bytes)) = wanted.get_mut(&name) else { continue };
            let batch = match fetched {
                // A new leader may not know yet that the batch is committed.
                Ok(Some(fetched)) if fetched.unstable.end <= *offset => {
                    Some(Err(format!("offset {offset} is not below the high watermark yet")))
                }
                Ok(Some(fetched)) => first_batch(fetched.records, *offset).transpose(),
                Ok(None) => Some(Ok(FoundBatch::OutOfRange)),
                Err(error) => Some(Err(error.into())),
            };
            *bytes = bytes.saturating_mul(4);
            if let Some(batch) = batch {
                wanted.remove(&name);
                found.insert(name, batch);
            }
        }
        if wanted.len() == before {
            break;
        }
    }
    found.extend(wanted.into_keys().map(|name| (name, Ok(FoundBatch::Nothing))));
    found
}

fn first_batch(log: Bytes, offset: Offset) -> Result<Option<FoundBatch>, String> {
    let log = old_formats::upgrade(log, 0).map_err(|why| why.to_string())?;
    let found = batches(log).map_while(Result::ok).find(|(header, _)| header.next_offset() > offset);
    Ok(found.map(|(header, batch)| FoundBatch::Whole(header, Bytes::copy_from_slice(&batch))))
}

/// True if the two may be the same batch, allowing for records that compaction or erasure has removed on either side.
fn batches_match(ours: &(BatchHeader, Bytes), theirs: &(BatchHeader, Bytes), is_compacted: impl Fn() -> bool) -> bool {
    if ours.0.base_offset == theirs.0.base_offset && ours.1[layout::MAGIC..] == theirs.1[layout::MAGIC..] {
        return true;
    }
    let [Ok(own), Ok(other)] = [ours, theirs].map(|(header, batch)| {
        let by_offset = records(batch)?.into_iter().map(|it| (it.offset(header), (it.timestamp(header), it)));
        Ok::<BTreeMap<_, _>, ottla_records::BatchError>(by_offset.collect())
    }) else {
        return false;
    };
    let mut common = own.iter().filter_map(|(offset, own)| Some((own, other.get(offset)?))).peekable();
    if common.peek().is_none() {
        // Erasure keeps the offsets of a batch, or merges them into a batch without records.
        let is_erased = own.is_empty() || other.is_empty() || ours.0.next_offset() == theirs.0.next_offset();
        return is_compacted() || (is_erased && theirs.0.base_offset < ours.0.next_offset());
    }
    common.all(|((own_ms, own), (other_ms, other))| {
        (own_ms, &own.key, &own.value, &own.headers) == (other_ms, &other.key, &other.value, &other.headers)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::BatchBuilder;

    fn batch(base_offset: Offset, values: &[&str]) -> (BatchHeader, Bytes) {
        let mut builder = BatchBuilder::new(7);
        values.iter().for_each(|value| builder.push(7, None, Some(value.as_bytes()), &[]));
        let batch = Bytes::from([&base_offset.to_be_bytes(), &builder.build()[8..]].concat());
        (BatchHeader::parse(&batch).unwrap(), batch)
    }

    #[test]
    fn only_compaction_explains_a_missing_batch_and_nothing_explains_other_records() {
        let ours = batch(4, &["a", "b"]);
        let verdicts = |theirs| [false, true].map(|is_compacted| batches_match(&ours, &theirs, || is_compacted));
        assert_eq!(verdicts(batch(4, &["a", "b"])), [true; 2]);
        assert_eq!(verdicts(batch(5, &["b", "c"])), [true; 2]);
        assert_eq!(verdicts(batch(4, &["a", "x"])), [false; 2]);
        assert_eq!(verdicts(batch(6, &["c"])), [false, true]);
    }
}
