//! `ottla dump`: prints the contents of data directories in readable form, similar to Kafka's `DumpLogSegments`.
//!
//! Invariant: secrets in the metadata are never printed, because people paste this output into reports.

use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};

use super::directory::{self, Names};
use ottla_base::ids::{Offset, TopicId, internal_topics};
use ottla_config::{SettingRow, broker_row};
use ottla_coordinator::GroupRecord;
use ottla_coordinator::transaction::TransactionRecord;
use ottla_encryption::{KeyRing, KeySettings};
use ottla_metadata::{MetadataRecord, ResourceKind, StoredEntry, StoredMetadata, StoredPayload, extended_records};
use ottla_records::{BatchHeader, BatchRecordSelection, Record};
use ottla_storage::engine::{Batch, ReadOnlyEngine, StorageFailure};
use ottla_storage::envelope;
use ottla_storage::keys::{self, Family, LogNumber, RowKind};
use ottla_storage::state::LogState;

/// What to print.
pub struct DumpRequest {
    pub directories: Vec<PathBuf>,
    /// Only the topic with this name or ID.
    pub topic: Option<String>,
    /// Only this partition of each topic.
    pub partition: Option<i32>,
    /// Only batches that contain an offset in this range.
    pub offsets: Range<Offset>,
    /// Every record, not only batches.
    pub records: bool,
    /// The metadata log instead of partitions.
    pub metadata: bool,
    /// One JSON object per line.
    pub json: bool,
}

/// Passes every line to `print` until it returns false. The error explains why a directory cannot be read. Damage to
/// individual batches is reported inline.
pub fn dump(request: &DumpRequest, print: &mut dyn FnMut(&str) -> bool) -> Result<(), String> {
    dump_with_keys(request, &KeySettings::default(), print)
}

/// Like [`dump`], for directories that may be encrypted. Batches are printed in decrypted form.
pub fn dump_with_keys(
    request: &DumpRequest,
    keys: &KeySettings,
    print: &mut dyn FnMut(&str) -> bool,
) -> Result<(), String> {
    let paths = directory::directories(&request.directories)?;
    let _locks = paths.iter().map(|path| directory::lock(path)).collect::<Result<Vec<_>, _>>()?;
    let mut ignored = Vec::new();
    let mut stored = None;
    let rings = directory::rings(&paths, keys)?;
    for (path, ring) in paths.iter().zip(&rings) {
        stored = stored.or(directory::metadata(path, ring.as_ref(), &mut ignored)?);
    }
    let mut dump = Dump { request, print, ring: None, has_found_topic: false, ended: false };
    if request.metadata {
        let stored = stored.ok_or("these directories contain no metadata store")?;
        dump.metadata(&stored);
        return Ok(());
    }
    let names = Names(Arc::new(stored.map(|stored| stored.image).unwrap_or_default()));
    for (path, ring) in paths.iter().zip(rings).filter(|(path, _)| path.join("records").is_dir()) {
        dump.ring = ring;
        dump.directory(path, &names).map_err(|failure| format!("{}: {}", path.display(), failure.0))?;
    }
    // Some names are also valid IDs, so the form of the argument does not tell which was meant.
    match &request.topic {
        Some(topic) if !dump.has_found_topic && names.0.cluster_id.is_none() => Err(format!(
            "no log has the topic ID {topic:?}, and topics cannot be found by name: these directories contain no \
             cluster metadata, which only controllers store. Specify the topic ID, as `ottla topics --describe` \
             prints it, with --topic"
        )),
        _ => Ok(()),
    }
}

struct Dump<'a> {
    request: &'a DumpRequest,
    print: &'a mut dyn FnMut(&str) -> bool,
    /// The key ring of the directory that is being printed.
    ring: Option<KeyRing>,
    has_found_topic: bool,
    ended: bool,
}

/// A log selected for dumping.
struct NamedLog {
    number: LogNumber,
    state: LogState,
    topic: String,
}

impl Dump<'_> {
    fn line(&mut self, text: impl FnOnce() -> String, object: impl FnOnce() -> Value) {
        let line = if self.request.json { object().to_string() } else { text() };
        self.ended |= !(self.print)(&line);
    }

    fn directory(&mut self, path: &Path, names: &Names) -> Result<(), StorageFailure> {
        let frozen = ReadOnlyEngine::open(&path.join("records"), false, &mut Vec::new())?;
        let mut logs = Vec::new();
        frozen.scan(Family::State, keys::kind_range(RowKind::Log), &mut |row| {
            if let (Some(number), Some(state)) = (keys::log_of(row.key), LogState::decode(row.value)) {
                let topic = names.0.topics.by_id(state.id.topic).map(|topic| topic.name.to_string());
                let topic = topic.unwrap_or_else(|| state.id.topic.to_string());
                logs.push(NamedLog { number, state, topic });
            }
            true
        })?;
        if let Some(topic) = &self.request.topic {
            let id = TopicId::parse(topic);
            logs.retain(|log| *topic == log.topic || id == Some(log.state.id.topic));
            self.has_found_topic |= !logs.is_empty();
        }
        logs.retain(|log| self.request.partition.is_none_or(|partition| partition == log.state.id.partition));
        logs.sort_by(|a, b| (&a.topic, a.state.id.partition).cmp(&(&b.topic, b.state.id.partition)));
        for log in &logs {
            self.log(&frozen, path, log)?;
        }
        Ok(())
    }

    fn log(&mut self, frozen: &ReadOnlyEngine, path: &Path, log: &NamedLog) -> Result<(), StorageFailure> {
        let state = &log.state;
        let partition = log.state.id.partition;
        self.line(
            || {
                format!(
                    "Dumping {}-{partition} (topic id {}, log {} in {}) logStartOffset: {} logEndOffset: {} bytes: {}",
                    log.topic,
                    state.id.topic,
                    log.number,
                    path.display(),
                    state.log_start,
                    state.log_end,
                    state.bytes
                )
            },
            || {
                json!({
                    "kind": "log", "topic": log.topic, "partition": partition, "topicId": state.id.topic.to_string(),
                    "log": log.number, "directory": path, "logStartOffset": state.log_start,
                    "logEndOffset": state.log_end, "storedHighWatermark": state.high_watermark, "bytes": state.bytes,
                })
            },
        );
        let wanted = &self.request.offsets;
        let range = (keys::batch(log.number, 0), keys::batches_end(log.number));
        let from = wanted.start;
        let to = wanted.end;
        frozen.scan(Family::Batches, range, &mut |row| {
            let (Some(base), Some(place)) = (keys::base_of_batch(log.number, row.key), row.batch()) else {
                self.line(|| "malformed row".into(), || json!({"kind": "malformed"}));
                return !self.ended;
            };
            if base >= to {
                return false;
            }
            self.batch(frozen, log, base, place, from);
            !self.ended
        })
    }

    fn batch(&mut self, frozen: &ReadOnlyEngine, log: &NamedLog, base: Offset, place: Batch<'_>, from: Offset) {
        let (file, at) = frozen.place(place);
        let (bytes, header, key) = match frozen.read(place).and_then(|stored| self.opened(log, stored)) {
            Ok(read) => read,
            Err(why) => {
                let text = format!("baseOffset: {base} cannot be read: {why}");
                self.line(|| text.clone(), || json!({"kind": "batch", "baseOffset": base, "error": why}));
                return;
            }
        };
        if header.last_offset() < from {
            return;
        }
        let is_valid = super::logs::check_batch(&bytes, base);
        let codec = header.codec().map_or("unknown".to_owned(), |codec| format!("{codec:?}").to_lowercase());
        let time = if header.timestamp_type_is_append() { "LogAppendTime" } else { "CreateTime" };
        let position = format!("{}:{}", file.display(), at.map_or("row".to_owned(), |at| at.to_string()));
        self.line(
            || {
                let error = is_valid.as_ref().err().map(|why| format!(" error: {why}")).unwrap_or_default();
                let key = key.as_ref().map(|id| format!(" encryptionKeyId: {id}")).unwrap_or_default();
                format!(
                    "baseOffset: {base} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} \
                     producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} isControl: {} position: {position} \
                     {time}: {} size: {} magic: {} compresscodec: {codec} crc: {} isvalid: {}{key}{error}",
                    header.last_offset(),
                    header.records_count,
                    header.base_sequence,
                    header.last_sequence(),
                    header.producer_id,
                    header.producer_epoch,
                    header.leader_epoch,
                    header.is_transactional(),
                    header.is_control(),
                    header.max_timestamp,
                    header.size_bytes(),
                    header.magic,
                    header.crc,
                    is_valid.is_ok()
                )
            },
            || {
                json!({
                    "kind": "batch", "topic": log.topic, "partition": log.state.id.partition, "baseOffset": base,
                    "lastOffset": header.last_offset(), "count": header.records_count,
                    "baseSequence": header.base_sequence, "producerId": header.producer_id,
                    "producerEpoch": header.producer_epoch, "partitionLeaderEpoch": header.leader_epoch,
                    "isTransactional": header.is_transactional(), "isControl": header.is_control(),
                    "file": file, "at": at, "maxTimestamp": header.max_timestamp, "timestampType": time,
                    "size": header.size_bytes(), "compression": codec, "crc": header.crc,
                    "isValid": is_valid.is_ok(), "error": is_valid.as_ref().err(), "encryptionKeyId": key,
                })
            },
        );
        if self.request.records {
            self.records(log, &header, &bytes);
        }
    }

    /// Decrypts a stored batch. Returns the plaintext batch, its header, and the ID of the key that encrypted it.
    fn opened(&self, log: &NamedLog, stored: Bytes) -> Result<(Bytes, BatchHeader, Option<String>), String> {
        let key = envelope::key_id(&stored).map(|id| format!("{id:016x}"));
        let bytes = envelope::open(self.ring.as_ref(), log.state.id, stored).map_err(|e| e.to_string())?;
        let header = BatchHeader::parse(&bytes).map_err(|e| e.to_string())?;
        Ok((bytes, header, key))
    }

    fn records(&mut self, log: &NamedLog, header: &BatchHeader, bytes: &Bytes) {
        let offsets = self.request.offsets.start..=self.request.offsets.end.saturating_sub(1);
        // The batch's own output line has already reported any error.
        _ = ottla_records::visit_records(
            bytes,
            &BatchRecordSelection { offsets, record_bytes_max: usize::MAX },
            |record| {
                self.record(log, header, &record);
                if self.ended { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            },
        );
    }

    fn record(&mut self, log: &NamedLog, header: &BatchHeader, record: &Record) {
        let offset = record.offset(header);
        let group = coordinator_record(log, record);
        let key = record.key.as_ref();
        let value = record.value.as_ref();
        let timestamp = record.timestamp(header);
        self.line(
            || {
                let size = |bytes: Option<&Bytes>| bytes.map_or(-1, |bytes| bytes.len() as i64);
                let keys: Vec<String> = record.headers.iter().map(|header| shown(Some(&header.key))).collect();
                let what = match &group {
                    Some(group) => group.clone(),
                    None => format!("key: {} payload: {}", shown(key), shown(value)),
                };
                format!(
                    "| offset: {offset} timestamp: {timestamp} keySize: {} valueSize: {} headerKeys: [{}] {what}",
                    size(key),
                    size(value),
                    keys.join(",")
                )
            },
            || {
                let headers = record.headers.iter();
                let headers: Vec<Value> =
                    headers.map(|h| json!([as_json(Some(&h.key)), as_json(h.value.as_ref())])).collect();
                json!({
                    "kind": "record", "topic": log.topic, "partition": log.state.id.partition, "offset": offset,
                    "timestamp": timestamp, "key": as_json(key), "value": as_json(value), "headers": headers,
                    "decoded": group,
                })
            },
        );
    }

    fn metadata(&mut self, stored: &StoredMetadata) {
        let index = |index: Option<u64>| index.map_or("none".to_owned(), |index| index.to_string());
        let vote = stored.vote.clone().unwrap_or_default();
        let voters: Vec<String> = stored.voters.iter().map(|(node, directory)| format!("{node}@{directory}")).collect();
        self.line(
            || {
                let committed = index(stored.committed);
                let purged = index(stored.purged);
                let snapshot = index(stored.snapshot);
                format!(
                    "Metadata of cluster {}: vote {vote}; voters [{}]; committed {committed}, purged {purged}, \
                     snapshot {snapshot}; controller epoch {}, next offset {}",
                    stored.image.cluster_id,
                    voters.join(", "),
                    stored.image.index.controller_epoch,
                    stored.image.index.next_offset
                )
            },
            || {
                json!({
                    "kind": "metadata", "clusterId": stored.image.cluster_id.to_string(),
                    "vote": vote, "voters": voters,
                    "committed": stored.committed, "purged": stored.purged, "snapshot": stored.snapshot,
                    "controllerEpoch": stored.image.index.controller_epoch,
                    "nextOffset": stored.image.index.next_offset,
                })
            },
        );
        let later = extended_records(&stored.snapshot_image).map(|record| format!("{record:?}"));
        for text in stored.snapshot_image.records().into_iter().map(|record| metadata_record(&record)).chain(later) {
            self.line(|| format!("snapshot: {text}"), || json!({"kind": "snapshotRecord", "record": text}));
        }
        for entry in &stored.entries {
            self.entry(entry);
        }
        for wrong in &stored.wrong {
            self.line(|| format!("invalid: {wrong}"), || json!({"kind": "wrong", "what": wrong}));
        }
    }

    fn entry(&mut self, entry: &StoredEntry) {
        let index = entry.index;
        let term = entry.term;
        let object = |what: &str, more: Value| json!({"kind": what, "index": index, "term": term, "body": more});
        match &entry.payload {
            StoredPayload::Blank => {
                self.line(|| format!("entry {index} term {term}: blank"), || object("blank", Value::Null));
            }
            StoredPayload::Membership(voters) => self.line(
                || format!("entry {index} term {term}: voters [{}]", voters.join(", ")),
                || object("membership", json!(voters)),
            ),
            StoredPayload::Round { stamp, wall_ms, records, applied } => {
                let epoch = stamp.controller_epoch;
                let next = stamp.next_offset;
                let fate = if *applied { "" } else { " (stale: not applied)" };
                self.line(
                    || {
                        let count = records.len();
                        format!(
                            "entry {index} term {term}: {count} records from offset {next} in controller epoch {epoch} \
                             at {wall_ms}{fate}"
                        )
                    },
                    || {
                        let shown: Vec<String> = records.iter().map(metadata_record).collect();
                        let body = json!({"controllerEpoch": epoch, "offset": next, "time": wall_ms,
                            "applied": applied, "records": shown});
                        object("round", body)
                    },
                );
                if !self.request.json {
                    for record in records {
                        self.line(|| format!("| {}", metadata_record(record)), || Value::Null);
                    }
                }
            }
        }
    }
}

/// Formats a metadata record, hiding its secrets.
fn metadata_record(record: &MetadataRecord) -> String {
    match record {
        // As in DescribeConfigs, an unknown key may be the password of a plugin.
        MetadataRecord::Config { kind: kind @ ResourceKind::Broker, name, key, value: Some(_) }
            if broker_row(key).is_none_or(SettingRow::sensitive) =>
        {
            format!("Config {{ kind: {kind:?}, name: {name:?}, key: {key:?}, value: [hidden] }}")
        }
        MetadataRecord::ScramCredential { user, mechanism, credential: Some(_) } => {
            format!("ScramCredential {{ user: {user:?}, mechanism: {mechanism:?}, credential: [hidden] }}")
        }
        record => format!("{record:?}"),
    }
}

/// Decodes and formats a coordinator record.
fn coordinator_record(log: &NamedLog, record: &Record) -> Option<String> {
    let key = record.key.as_ref()?;
    let value = record.value.as_deref();
    let shown = match &*log.topic {
        internal_topics::CONSUMER_OFFSETS => {
            GroupRecord::decode(key, value).map(|record| record.map(|record| format!("{record:?}")))
        }
        internal_topics::TRANSACTION_STATE => {
            TransactionRecord::decode(key, value).map(|record| record.map(|record| format!("{record:?}")))
        }
        _ => return None,
    };
    Some(match shown {
        Ok(Some(shown)) => shown,
        Ok(None) => "record type unknown to this version".into(),
        Err(why) => format!("malformed: {why}"),
    })
}

/// Formats text unchanged, other bytes as hexadecimal, and `None` as `null`.
fn shown(bytes: Option<&Bytes>) -> String {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => "null".into(),
        Some((Ok(text), _)) if !text.contains(char::is_control) => text.to_owned(),
        Some((_, bytes)) => format!("0x{}", hex(bytes)),
    }
}

fn as_json(bytes: Option<&Bytes>) -> Value {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => Value::Null,
        Some((Ok(text), _)) => json!(text),
        Some((Err(_), bytes)) => json!({"hex": hex(bytes)}),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
