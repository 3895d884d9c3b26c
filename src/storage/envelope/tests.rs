//! Tests of the envelope format, and of encrypted topics' logs on a simulated disk.

use super::*;
use crate::append_origin::AppendOrigin;
use crate::compaction::CleanableRules;
use crate::dirs::{DataDir, DirOptions};
use crate::engine::{EngineOptions, MemoryDisk, Write};
use crate::key_offsets::OffsetMap;
use crate::keys::{self, Family};
use crate::log::{FollowerAppendError, FollowerBatches, Incoming, PartitionLog, ReadFailure};
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{KafkaUuid, Offset};
use ottla_encryption::{KeyRingLocation, RootKeys};
use ottla_records::clean::Horizon;
use ottla_records::{BatchBuilder, BatchHeader, Checked, crc_matches};

const ID: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(7), partition: 2 };
const PLANTED: &[u8] = b"planted value";

/// Written by Python's `cryptography` from docs/internals/formats.md.
const GOLDEN_ROOT: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const GOLDEN_RING: &str = "\
    6f74746c616b7231000000000000000000000000000000090000000000000003b13ac6834cf6819572727272727272727272727272727272\
    0000000000000000059cae53922ead0b75bfd67a5666fe3f40b87ba4bf075a4df1fb4320477eb8d18d279d189e683fc52690ccd11e3d8851\
    dc336dcbdd93ea8a4670add596c0602fe8a30738ae46c1f60c5c26ddfca0b274638f581e8f9bc56fc3e39a9b3ed0389cdaba6bf5622483b0\
    b98f2d54f8ba09a76c3a9313a70c6fd60b8ea0ffc9f77c43615b41714ba15da237df";
const GOLDEN_BATCH: &str = "\
    00000000000000140000003a0000000302716a618900000000000000000000000003e800000000000003e8ffffffffffffffffffffffffff\
    ff0000000110000000026b027600";
const GOLDEN_ENVELOPE: &str = "\
    0000000000000014000000700000000302974cd71800070000000000000000000003e800000000000003e8ffffffffffffffffffffffffff\
    ff0000000111223344556677887373737373737373737373737373737300000000000000013792221fa4dae87deb8137a0401eced28c2b1a\
    df821469982aa6fd432fef56";

fn unhex(text: &str) -> Bytes {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn golden_ring(folder: &tempfile::TempDir) -> KeyRing {
    let path = folder.path().join("ring");
    std::fs::write(&path, unhex(GOLDEN_RING)).unwrap();
    let place = KeyRingLocation::File { path, directories: Vec::new() };
    KeyRing::open(&RootKeys::from_lines(GOLDEN_ROOT).unwrap(), place).unwrap().unwrap()
}

#[test]
fn an_envelope_opens_for_ever_and_only_in_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let ring = golden_ring(&folder);
    let batch = unhex(GOLDEN_BATCH);
    let golden = unhex(GOLDEN_ENVELOPE);
    let written = store(ring.writing_key(ID.topic, 5).as_ref(), ID, &batch);
    assert_eq!((written.len(), plain_bytes(&written)), (golden.len(), batch.len()));
    for stored in [golden, written] {
        assert!(crc_matches(&stored) && BatchHeader::parse(&stored).unwrap().size_bytes() == stored.len());
        assert_eq!(open(Some(&ring), ID, stored.clone()), Ok(batch.clone()));
        assert_eq!(open(None, ID, stored.clone()), Err(KeyError::Unknown(0x1122_3344_5566_7788)));
        for other in [TopicIdPartition { partition: 3, ..ID }, TopicIdPartition { topic: KafkaUuid(8), ..ID }] {
            assert_eq!(open(Some(&ring), other, stored.clone()), Err(KeyError::Changed));
        }
    }
}

#[test]
fn no_changed_bit_opens_whatever_the_crc_says() {
    let folder = tempfile::tempdir().unwrap();
    let ring = golden_ring(&folder);
    let golden = unhex(GOLDEN_ENVELOPE);
    // Every reader compares the length and the CRC with the bytes.
    let derived = [layout::BATCH_LENGTH..layout::LEADER_EPOCH, layout::CRC..layout::ATTRIBUTES];
    for at in (0..golden.len()).filter(|at| !derived.iter().any(|field| field.contains(at))) {
        for bit in 0..8 {
            let mut changed = golden.to_vec();
            changed[at] ^= 1 << bit;
            assert!(open(Some(&ring), ID, changed.into()).is_err(), "bit {bit} of byte {at}");
        }
        assert!(at <= FLAGS || open(Some(&ring), ID, golden.slice(..at)).is_err(), "{at} bytes");
    }
}

/// A log in a directory without a tail cache, so that every read opens what is stored.
struct Rig {
    directory: DataDir,
    log: PartitionLog,
}

fn ring() -> KeyRing {
    let ring = KeyRing::in_memory(&RootKeys::from_lines(GOLDEN_ROOT).unwrap());
    ring.prepare(&[(ID.topic, 0)]).unwrap();
    ring
}

fn directory(disk: &MemoryDisk) -> DataDir {
    let engine = EngineOptions { direct: false, read_cache_bytes: 0, ..EngineOptions::default() };
    let options = DirOptions { engine, tail_bytes: 0, idle_memory_percent: 0, reserve_bytes: 0 };
    DataDir::in_memory(&Env::real(), disk, KafkaUuid(1), &options).unwrap()
}

/// A batch with one record for each letter of `keys`.
fn batch(offset: Offset, keys: &str) -> Bytes {
    let mut builder = BatchBuilder::new(offset);
    keys.bytes().for_each(|key| builder.push(offset, Some(&[key]), Some(PLANTED), &[]));
    ottla_records::stamp(builder.build(), offset, 0, ottla_records::Timestamps::Keep)
}

impl Rig {
    fn new(ring: &KeyRing) -> Rig {
        let directory = directory(&MemoryDisk::new());
        directory.use_key_ring(ring).unwrap();
        directory.log_keys().want(ID.topic, Some(0));
        Rig { log: directory.create_log(ID, |_| {}).unwrap(), directory }
    }

    fn append(&mut self, batch: Bytes) -> Result<(), ErrorCode> {
        let checked = Checked::as_is(BatchHeader::parse(&batch).unwrap());
        let origin = AppendOrigin::Client;
        let incoming = Incoming { batch, checked, now_ms: 0, epoch: 0, chunk_ms_max: -1, origin };
        self.log.append_leader(incoming, 0, |_| {}).map(drop)
    }

    fn follow(&mut self, batch: Bytes) -> Result<Offset, FollowerAppendError> {
        self.log.append_follower(FollowerBatches::check(batch, 0)?, (0, 0, -1), |_| {})
    }

    async fn stored(&self) -> Vec<Bytes> {
        self.directory.engine().write(Write::new()).await.unwrap();
        let mut found = Vec::new();
        let scanned = self.directory.engine().scan(Family::Batches, keys::all_batches(), &mut |_, batch| {
            found.push(batch);
            true
        });
        scanned.map(|()| found).unwrap()
    }

    /// What a reader gets, once it is checked that nothing is stored plain and that the log counts what is stored.
    async fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<Bytes>, ReadFailure> {
        let stored = self.stored().await;
        assert!(stored.iter().all(|batch| !batch.windows(PLANTED.len()).any(|bytes| bytes == PLANTED)));
        assert_eq!(stored.iter().map(|batch| batch.len() as u64).sum::<u64>(), self.log.bytes());
        self.log.read(from, self.log.log_end(), bytes_max, false).expect_err("nothing is cached").run()
    }
}

#[tokio::test]
async fn what_leaders_and_followers_append_is_read_and_copied_as_it_came() {
    let ring = ring();
    let batches = [batch(0, "ab"), batch(2, "c"), batch(3, "d")];
    let mut rig = Rig::new(&ring);
    let mut copy = Rig::new(&ring);
    rig.append(batches[0].clone()).unwrap();
    rig.follow([&batches[1][..], &batches[2][..]].concat().into()).unwrap();
    assert_eq!(rig.read(0, 1 << 20).await.unwrap(), batches);
    assert_eq!(rig.read(0, batches[0].len() + batches[1].len()).await.unwrap(), batches[..2], "plain bytes count");
    assert_eq!(rig.log.timestamps(4).at_or_after(1).unwrap().map(|found| found.offset), Some(2));
    assert_eq!(rig.log.timestamps(4).largest().unwrap().map(|found| found.offset), Some(3));
    let copied = rig.log.plan_copy(0, 4).run().unwrap();
    assert_eq!(copy.log.append_copied(&rig.log, copied, (-1, false), |_| {}), Ok(true));
    assert_eq!(copy.read(0, 1 << 20).await.unwrap(), batches);
}

#[tokio::test]
async fn the_same_batch_at_the_same_offset_gets_another_nonce() {
    let mut rig = Rig::new(&ring());
    (0..2).for_each(|offset| rig.append(batch(offset, "a")).unwrap());
    let before = rig.stored().await;
    let truncation = rig.log.plan_truncation(1).prepare().unwrap();
    assert_eq!(rig.log.truncate(truncation, |_| {}), Ok(Some(1)));
    rig.append(batch(1, "a")).unwrap();
    let after = rig.stored().await;
    let nonce = HEADER_BYTES + 8..HEADER_BYTES + 32;
    assert_ne!(before[1][nonce.clone()], after[1][nonce]);
    assert_eq!(rig.read(1, 1 << 20).await.unwrap(), [batch(1, "a")]);
}

#[tokio::test]
async fn compaction_stores_what_it_rewrites_encrypted() {
    let mut rig = Rig::new(&ring());
    [batch(0, "ab"), batch(2, "a"), batch(3, "z")].into_iter().for_each(|batch| rig.append(batch).unwrap());
    rig.stored().await;
    let dirt = rig.log.dirt(&CleanableRules { segment_bytes: 1, segment_ms: i64::MAX, lag_ms_min: 0 }, 4, 0);
    let mut pass =
        rig.log.pass(dirt, Horizon { now_ms: 0, delete_retention_ms: 0 }, OffsetMap::new(1 << 10, 0.9, [1, 2]));
    pass.dirty_chunks().iter().for_each(|chunk| assert_eq!(pass.learn(chunk), Ok(true)));
    for chunk in pass.chunks() {
        rig.log.replace(pass.rewrite(&chunk).unwrap(), -1, |_| {}).unwrap();
    }
    let left = rig.read(0, 1 << 20).await.unwrap();
    assert!(left.iter().all(|batch| crc_matches(batch)));
    assert_eq!(left.iter().map(|batch| BatchHeader::parse(batch).unwrap().records_count).collect::<Vec<_>>(), [1; 3]);
}

#[tokio::test]
async fn without_its_key_a_topic_takes_nothing_and_says_why_it_gives_nothing() {
    let ring = ring();
    let mut rig = Rig::new(&ring);
    rig.append(batch(0, "a")).unwrap();
    rig.directory.log_keys().want(ID.topic, Some(1));
    assert_eq!(rig.append(batch(1, "b")), Err(ErrorCode::KafkaStorageError));
    assert_eq!(rig.follow(batch(1, "b")), Err(FollowerAppendError::Storage(ErrorCode::KafkaStorageError)));
    ring.prepare(&[(ID.topic, 1)]).unwrap();
    rig.append(batch(1, "b")).unwrap();
    ring.retire(ID.topic, 1).unwrap();
    let failure = rig.read(0, 1 << 20).await.unwrap_err();
    assert!(matches!(&failure, ReadFailure::Corrupt(why) if why.contains("which was retired")), "{failure}");
    assert_eq!(rig.read(1, 1 << 20).await.unwrap(), [batch(1, "b")]);
    assert!(!rig.log.is_offline());
}

#[tokio::test]
async fn an_envelope_from_outside_is_never_stored() {
    let ring = ring();
    let mut rig = Rig::new(&ring);
    let envelope = store(ring.writing_key(ID.topic, 0).as_ref(), ID, &batch(0, "a"));
    for generation in [Some(0), None] {
        rig.directory.log_keys().want(ID.topic, generation);
        assert_eq!(rig.append(envelope.clone()), Err(ErrorCode::CorruptMessage));
        assert!(matches!(rig.follow(envelope.clone()), Err(FollowerAppendError::Unsound(_))));
    }
    assert!(rig.stored().await.is_empty());
}

#[tokio::test]
async fn the_format_changes_only_with_a_key_ring() {
    let disk = MemoryDisk::new();
    let version_after = async |ring: Option<&KeyRing>| {
        let directory = directory(&disk);
        ring.inspect(|ring| directory.use_key_ring(ring).unwrap());
        directory.create_log(ID, |_| {}).unwrap();
        directory.engine().write(Write::new()).await.unwrap();
        let row = directory.engine().value(Family::State, &keys::format()).unwrap().unwrap();
        directory.engine().close(true);
        (row[1], directory.is_encrypted())
    };
    assert_eq!(version_after(None).await, (3, false));
    assert_eq!(version_after(Some(&ring())).await, (4, true));
    assert_eq!(version_after(None).await, (4, true));
}
