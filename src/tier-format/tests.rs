//! Tests that plain and encrypted packs round-trip, that corruption is rejected, and that readers share requests and
//! stay within their memory limit.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Notify;

use super::*;
use ottla_base::env::Env;
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, TopicIdPartition};
use ottla_encryption::{DataKey, RootKeys};
use ottla_image::ClusterImage;
use ottla_image::tier::{RemoteLog, Run};
use ottla_records::{BatchBuilder, BatchHeader, Timestamps};
use ottla_tier_store::Bucket;
use ottla_tier_store::object_store::memory::InMemory;

const ID: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(7), partition: 1 };
const NAME: &str = "packs/00000000000000000000000000000009";
const ABORTED: AbortedRange = AbortedRange { first_offset: 1, last_offset: 2, producer_id: 5 };

fn packs() -> Packs {
    let env = Env::real();
    let root = RootKeys::from_lines(&"0123456789abcdef".repeat(4)).unwrap();
    Packs::new(&env, Bucket::on(&env, Arc::new(InMemory::new()), "memory"), Some(root))
}

fn batch(offset: Offset, epoch: LeaderEpoch, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(1000 + offset);
    builder.push(1000 + offset, None, Some(value), &[]);
    ottla_records::stamp(builder.build(), offset, epoch, Timestamps::Keep)
}

async fn upload(packs: &Packs, batches: &[Bytes], key: Option<DataKey>) -> Vec<Run> {
    let mut writer = RunWriter::new(RunPlan { pack: KafkaUuid(9), id: ID, from: 0, job: 0, key, now_ms: 0 });
    writer.push(batches.to_vec(), &[ABORTED]).unwrap();
    let mut pack = PackWriter::new(KafkaUuid(9));
    let runs = pack.add(writer.finish());
    packs.put(pack).await.unwrap();
    runs
}

#[tokio::test]
async fn a_run_has_one_epoch_and_reads_back_with_its_aborted_transactions() {
    let batches = [batch(0, 0, b"planted"), batch(1, 0, b"b"), batch(1 << 33, 4, b"c")];
    for is_encrypted in [false, true] {
        let packs = packs();
        let key = if is_encrypted { Some(packs.keys().create().await.unwrap()) } else { None };
        let runs = upload(&packs, &batches, key).await;
        let spans: Vec<_> = runs.iter().map(|run| (run.from, run.to, run.epoch)).collect();
        assert_eq!(spans, [(0, 2, 0), (2, (1 << 33) + 1, 4)]);
        for (run, expected) in runs.iter().zip([&batches[..2], &batches[2..]]) {
            let (head, blocks) = packs.whole(ID, run).await.unwrap();
            assert_eq!((head.aborted, blocks), (vec![ABORTED], vec![expected.to_vec()]));
        }
        let object = packs.bucket().get(NAME).await.unwrap();
        assert_eq!(object.windows(7).any(|bytes| bytes == b"planted"), !is_encrypted);
        assert_eq!(packs.table(KafkaUuid(9), object.len() as u64).await.unwrap(), [(ID, runs[0]), (ID, runs[1])]);
        let elsewhere = packs.whole(TopicIdPartition { partition: 2, ..ID }, &runs[0]).await;
        assert_eq!(elsewhere.is_err(), is_encrypted);
    }
}

#[test]
fn runs_keep_their_limits() {
    let ends = |limits| {
        let plan = RunPlan { pack: KafkaUuid(9), id: ID, from: 0, job: 0, key: None, now_ms: 0 };
        let mut writer = RunWriter::new(plan).within(limits);
        writer.push((0..7).map(|offset| batch(offset, 0, b"a")).collect(), &[]).unwrap();
        PackWriter::new(KafkaUuid(9)).add(writer.finish()).iter().map(|run| run.to).collect::<Vec<_>>()
    };
    let bytes = batch(0, 0, b"a").len() as u64;
    assert_eq!(ends(RunLimits::NONE), [7]);
    assert_eq!(ends(RunLimits { span_ms: 2, ..RunLimits::NONE }), [3, 6, 7]);
    assert_eq!(ends(RunLimits { bytes: 4 * bytes, ..RunLimits::NONE }), [4, 7]);
    assert_eq!(ends(RunLimits { bytes: 1, ..RunLimits::NONE }), [1, 2, 3, 4, 5, 6, 7]);
}

#[tokio::test]
async fn the_bytes_of_a_pack_stay_and_every_changed_one_is_refused() {
    let packs = packs();
    let run = upload(&packs, &[batch(0, 0, b"a"), batch(1, 0, b"b")], None).await[0];
    let object = packs.bucket().get(NAME).await.unwrap();
    assert_eq!((object.len(), crc32c::crc32c(&object)), (327, 2_415_504_580));
    let stored = object.slice(run.position as usize..(run.position + run.length) as usize);
    for at in 0..stored.len() {
        let mut changed = stored.to_vec();
        changed[at] ^= 1;
        assert!(matches!(packs.open(ID, &run, changed.into()).await, Err(TierError::Unreadable(_))), "{at}");
        assert!(packs.open(ID, &run, stored.slice(..at)).await.is_err(), "{at}");
    }
}

#[tokio::test]
async fn a_reader_gets_every_batch_once_with_one_request_for_each_part() {
    let packs = packs();
    let value = vec![7; BLOCK_BYTES / 3];
    let batches: Vec<Bytes> = (0..21).map(|offset| batch(offset, (offset / 10) as i32, &value)).collect();
    let runs = Arc::new(upload(&packs, &batches, None).await);
    let log = RemoteLog { start: 0, end: 21, bytes: 0, opened_ms: 0, runs };
    let tier = Tier::new(&Env::real(), packs.clone(), 6 * BLOCK_BYTES);
    let changes = Arc::new(Notify::new());
    let read = async |from| loop {
        let told = changes.clone();
        let wake: Wake = Arc::new(move || told.notify_one());
        let reading = TierReadRequest { id: ID, log: &log, from, up_to: 21, bytes_max: 1, at_least_one: true, wake };
        match tier.read(&reading) {
            TierRead::Pending => changes.notified().await,
            outcome => return outcome,
        }
    };
    for (offset, expected) in (0..).zip(&batches) {
        let TierRead::Ready(found) = read(offset).await else { panic!("{offset} is unreadable") };
        assert_eq!(BatchHeader::parse(&found.batches[0]).unwrap().base_offset, offset);
        assert!(found.batches == [expected.clone()]);
        assert_eq!(found.aborted.len(), usize::from((1..=2).contains(&offset)), "{offset}");
    }
    // Two runs of a head and five blocks, and a small one.
    assert_eq!(packs.bucket().requests().get, 13);
    packs.delete(KafkaUuid(9)).await.unwrap();
    assert!(matches!(read(0).await, TierRead::Unreadable), "the first block has made room long ago");
}

#[tokio::test]
async fn the_first_claim_of_a_generation_stands() {
    let packs = packs();
    assert_eq!(packs.owner().await, Ok((0, KafkaUuid(0))));
    for (generation, token, owner) in [(9, 1, 1), (9, 2, 1), (10, 3, 3)] {
        packs.claim(generation, KafkaUuid(token)).await.unwrap();
        assert_eq!(packs.owner().await, Ok((generation, KafkaUuid(owner))));
    }
}

#[tokio::test]
async fn the_table_of_another_pack_is_rejected() {
    let packs = packs();
    let run = upload(&packs, &[batch(0, 0, b"a")], None).await[0];
    assert_eq!(packs.table_after(run.pack, run.length).await.unwrap(), [(ID, run)]);
    let object = packs.bucket().get(NAME).await.unwrap();
    packs.bucket().put(&NAME.replace('9', "8"), vec![object]).await.unwrap();
    assert!(matches!(packs.table_after(KafkaUuid(8), run.length).await, Err(TierError::Unreadable(_))));
}

#[tokio::test]
async fn a_restore_point_needs_its_root_key_and_all_its_bytes() {
    let packs = packs();
    let point = RestorePoint { written_ms: 5, image: ClusterImage { producer_ids: 77, ..ClusterImage::default() } };
    let bytes = packs.encode_restore_point(&point);
    assert_eq!(packs.decode_restore_point(&bytes).await, Ok(point));
    assert!(packs.decode_restore_point(&bytes[..bytes.len() - 1]).await.is_err());
    let refused = Packs::new(&Env::real(), packs.bucket().clone(), None).decode_restore_point(&bytes).await;
    assert!(refused.unwrap_err().to_string().contains("ottla.encryption.root.key"));
}

/// Three indexes with 3,000 runs each of [`ID`], of ten offsets. Timestamps are offsets, but for one early outlier.
async fn indexed_image(packs: &Packs) -> ClusterImage {
    use ottla_image::tier::{IndexRecord, IndexSummary, IndexedSpan, PackState, RemoteKind, TierRecord};
    use ottla_image::{ClusterRecord, MetadataRecord};
    let run = |at: i64| Run {
        from: 10 * at,
        to: 10 * at + 10,
        max_timestamp: if at == 4000 { 70_005 } else { 10 * at },
        ..Run::default()
    };
    let of_tier = |record| ClusterRecord::Base(MetadataRecord::Tier(record));
    let mut records = vec![of_tier(TierRecord::Open { id: (RemoteKind::Tiered, ID), start: 90_000, opened_ms: 0 })];
    let mut span = IndexedSpan::before(0, &run(0));
    for number in 0..3 {
        let runs: Vec<Run> = (3000 * number..3000 * (number + 1)).map(run).collect();
        runs.iter().for_each(|run| span.push(run));
        let log = IndexedLog { end: span.to, max_timestamp: span.max_timestamp, runs };
        let neighbour = (TopicIdPartition { partition: 2, ..ID }, log.clone());
        let contents = IndexContents { logs: [(ID, log), neighbour].into(), ..IndexContents::default() };
        let id = KafkaUuid(100 + number as u128);
        let state = PackState::Committed;
        let mut pack = PackWriter::new(id);
        let place = pack.add(vec![contents.encode(id)])[0];
        packs.put(pack).await.unwrap();
        assert_eq!(IndexReader::new(packs.env(), packs.clone()).contents(place).await.unwrap(), contents);
        let summary = Some(IndexSummary { place, ..IndexSummary::default() });
        records.push(of_tier(TierRecord::Pack { id, state, order: 0, topics: 0, bytes: place.length }));
        records.push(ClusterRecord::TierIndex(IndexRecord::Index { number: 2 * number as u32, summary }));
    }
    records.push(ClusterRecord::TierIndex(IndexRecord::Span { id: ID, start: 0, span: Some(Arc::new(span)) }));
    ottla_image::replay_records(ClusterImage::default(), &records).unwrap()
}

#[tokio::test]
async fn indexes_give_the_run_of_an_offset_and_the_first_run_with_a_timestamp() {
    let packs = packs();
    let image = indexed_image(&packs).await;
    let reader = IndexReader::new(packs.env(), packs.clone());
    let indexes = ottla_image::tier::indexes_of(&image.tier);
    for offset in (0..90_000).step_by(997).chain([29_999, 30_000, 89_999]) {
        let (number, runs) = reader.locate(indexes, RunQuery::at(ID, offset)).await.unwrap().unwrap();
        assert!(number == 2 * (offset / 30_000) as u32 && runs.iter().any(|run| (run.from..run.to).contains(&offset)));
    }
    assert_eq!(reader.locate(indexes, RunQuery::at(ID, 90_000)).await, Ok(None));
    for (since_ms, from) in [(0, 0), (35_001, 35_010), (60_000, 40_000), (70_006, 70_010)] {
        let (_, runs) = reader.locate(indexes, RunQuery { id: ID, offset: 0, since_ms }).await.unwrap().unwrap();
        assert_eq!(runs.iter().find(|run| run.max_timestamp >= since_ms).map(|run| run.from), Some(from));
    }
    assert_eq!(reader.locate(indexes, RunQuery { id: ID, offset: 0, since_ms: 90_000 }).await, Ok(None));
    let place = indexes.summary(0).unwrap().place;
    let damaged = Run { head_checksum: !place.head_checksum, ..place };
    assert!(matches!(reader.contents(damaged).await, Err(TierError::Unreadable(_))));
}
