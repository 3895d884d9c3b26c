//! Tests the import of a ZooKeeper-based cluster, using hand-built files.

use std::fs;

use super::super::zookeeper_files::adler32;
use super::{Cluster, TransferReport, batch};
use ottla_metadata::{QuotaEntity, ResourceKind};

const STATE: &str = "/brokers/topics/orders/partitions/0/state";

/// Brokers 1 and 2 with `orders-0`, which has no topic id and only broker 2 in sync, as a snapshot at transaction 7.
fn cluster() -> Cluster {
    let cluster = Cluster(tempfile::tempdir().unwrap());
    for (node, end) in [(1, 9), (2, 2)] {
        cluster.segment(node, 0, &[batch(0..end, 0)]);
        fs::remove_file(cluster.dir(node).join("orders-0/partition.metadata")).unwrap();
        fs::create_dir(cluster.dir(node).join("version-2")).unwrap();
        let identity = format!("version=0\ncluster.id=c\nbroker.id={node}\n");
        fs::write(cluster.dir(node).join("meta.properties"), identity).unwrap();
    }
    let mut snapshot = [&b"ZKSN"[..], &[0; 20]].concat();
    for (path, data) in [
        ("/another/cluster/id", r#"{"id":"d"}"#),
        ("/another/brokers/topics/foreign", r#"{"partitions":{"0":[1]}}"#),
        ("/kafka/cluster/id", r#"{"id":"c"}"#),
        ("/kafka/brokers/topics/orders", r#"{"partitions":{"0":[1,2]}}"#),
        (&format!("/kafka{STATE}"), r#"{"leader":-1,"leader_epoch":4,"isr":[2]}"#),
    ] {
        snapshot.extend([sized(path.as_bytes()), sized(data.as_bytes()), vec![0; 68]].concat());
    }
    snapshot.extend(sized(b"/"));
    snapshot.extend(adler32(&snapshot).to_be_bytes());
    fs::create_dir_all(cluster.path("zookeeper/version-2")).unwrap();
    fs::write(cluster.path("zookeeper/version-2/snapshot.7"), &snapshot).unwrap();
    fs::write(cluster.path("zookeeper/version-2/snapshot.ff"), &snapshot[..snapshot.len() - 1]).unwrap();
    cluster
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as i32).to_be_bytes(), bytes].concat()
}

/// The type and the body of a transaction.
fn create(path: &str, data: &str) -> (i32, Vec<u8>) {
    (1, [sized(format!("/kafka{path}").as_bytes()), sized(data.as_bytes())].concat())
}

fn multi(parts: &[(i32, Vec<u8>)]) -> (i32, Vec<u8>) {
    let body = parts.iter().flat_map(|(kind, body)| [kind.to_be_bytes().to_vec(), sized(body)].concat());
    (14, (parts.len() as i32).to_be_bytes().into_iter().chain(body).collect())
}

/// Imports with a log whose transactions begin at `first`, and behind which is `tail`.
fn import(first: i64, transactions: &[(i32, Vec<u8>)], tail: &[u8]) -> Result<TransferReport, String> {
    let cluster = cluster();
    let mut log = [&b"ZKLG"[..], &[0; 12]].concat();
    for (zxid, (kind, body)) in (first..).zip(transactions) {
        let entry = [&[0; 12][..], &zxid.to_be_bytes(), &[0; 8], &kind.to_be_bytes(), body].concat();
        log.extend([&adler32(&entry).to_be_bytes()[..], &sized(&entry), b"B"].concat());
    }
    fs::write(cluster.path(&format!("zookeeper/version-2/log.{first:x}")), [&log, tail].concat()).unwrap();
    cluster.transfer(vec![cluster.dir(1), cluster.path("zookeeper"), cluster.dir(2)], &["ottla"], true)
}

#[test]
fn the_checksum_is_adler_32() {
    assert_eq!((adler32(b"Wikipedia"), adler32(&vec![255; 3 << 20])), (0x11e6_0398, 0x3016_cd4f));
}

#[test]
fn the_metadata_is_the_snapshot_with_the_transactions_behind_it() {
    let transactions = [
        create(STATE, "the snapshot has a later state"),
        create("/config/topics/orders", r#"{"config":{"retention.ms":"-1"}}"#),
        create("/config/users/CN%3Da%20b/clients/<default>", r#"{"config":{"producer_byte_rate":"5"}}"#),
        create("/config/brokers/1", r#"{"config":{"listener.name.a.ssl.key.password":"encryptedPassword:AA"}}"#),
        multi(&[create("/brokers/topics/deleted", "{}"), create("/admin/delete_topics/deleted", "")]),
        multi(&[create("/brokers/topics/refused", "{}"), (-1, vec![0; 4])]),
        create("/kafka-acl/Topic/deleted", "{}"),
        (2, sized(b"/kafka/kafka-acl/Topic/deleted")),
        create("/latest_producer_id_block", r#"{"block_end":"1999"}"#),
    ];
    let TransferReport { image, bytes, notes, .. } = import(7, &transactions, &[0; 64]).unwrap();
    let epochs: Vec<_> = image.topics.iter().map(|it| (&*it.name, it.partitions[0].leader_epoch)).collect();
    assert_eq!((epochs, bytes, image.producer_ids), (vec![("orders", 5)], batch(0..2, 0).len() as u64, 2000));
    assert_eq!(image.settings.of(ResourceKind::Topic, "orders")["retention.ms"], "-1");
    let limited: Vec<_> = image.client_quotas.iter().map(|(entity, _)| entity.clone()).collect();
    assert_eq!(limited, [QuotaEntity::UserClient { user: Some("CN=a b".into()), client: None }]);
    let expected = ["was deleting it", "is encrypted", "1/version-2: the partition", "2/version-2: the partition"];
    assert!(notes.len() == 4 && notes.iter().zip(expected).all(|(note, part)| note.contains(part)), "{notes:?}");
}

#[test]
fn what_zookeeper_lacks_is_refused_or_reported() {
    let refusal = |first, transaction| import(first, &[transaction], &[]).unwrap_err();
    assert!(refusal(9, create("/other", "")).contains("between 0x7 and 0x9 are missing"));
    assert!(refusal(8, create("/migration", "{}")).contains("is migrating"));
    assert!(refusal(8, create("/kafka-acl/Topic/a", "{}")).contains("/kafka/kafka-acl/Topic/a in ZooKeeper"));
    assert!(refusal(8, create("/cluster/id", r#"{"id":"e"}"#)).contains("cluster c was not found"));
    let of_next_leader = import((1 << 32) + 1, &[create("/other", "")], &[0, 1]).unwrap();
    assert!(of_next_leader.notes[0].contains("skipped an incomplete write after transaction 0x100000001 "));
    let cluster = cluster();
    cluster.refuses(&[1, 2], "specify the dataDir of one ZooKeeper server");
    let without_log = cluster.transfer(vec![cluster.dir(2), cluster.path("zookeeper")], &["ottla"], true);
    assert!(without_log.unwrap_err().contains("specify its dataLogDir"));
}
