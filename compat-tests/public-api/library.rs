//! Runs the embedding example and the deprecated adapters against a real broker; a module of the wire tests.

#![allow(deprecated)]

#[path = "../../src/exports/example.rs"]
mod example;

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla::api::Services;
use ottla::api::share::ShareMemberId;
use ottla::coordinator::group::ShareInitialization;
use ottla::coordinator::share::{SharePartitionKey, SummarizeShareState};
use ottla::error::ErrorCode;
use ottla::ids::TopicIdPartition;
use ottla::ids::internal_topics::CONSUMER_OFFSETS;
use ottla::metadata::MutationQuota;
use ottla::partitions::share::{AcknowledgeType, Acknowledgement};

use crate::broker::Broker;

#[test]
fn the_embedding_example_starts_and_stops_a_broker() {
    let directory = tempfile::tempdir().unwrap();
    // Lends its runtime, and keeps the tests that measure this process from running at the same time.
    let host = Broker::start();
    // The second start needs the lock that the first stop released.
    for _ in 0..2 {
        let connect = async |address| drop(TcpStream::connect(address).unwrap());
        host.block_on(example::with_broker(directory.path().to_str().unwrap(), connect)).unwrap();
    }
    assert!(include_str!("../../docs/compatibility.md").contains(include_str!("../../src/exports/example.rs")));
}

#[test]
fn sync_tree_lists_files_and_keeps_their_permissions() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("inner/file");
    fs::create_dir(file.parent().unwrap()).unwrap();
    fs::write(&file, "abc").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(ottla::storage::backups::sync_tree(directory.path()).unwrap(), [(file.clone(), 3)]);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o644);
}

#[test]
fn restored_fields_and_getters_show_the_state_of_the_broker() {
    check(async |services, _| {
        assert!(services.disguise == services.logins.fake_salt_key);
        assert_eq!(services.token_passwords.hmac("id").unwrap(), services.logins.token_passwords.hmac("id").unwrap());
        assert!(Arc::ptr_eq(&services.transactions.config, &services.config));

        let _claim = services.topics_in_creation.claim("claimed").unwrap();
        assert!(services.topics.in_creation.claim("claimed").is_none());
        let producer_id = services.producer_ids.next(&services.metadata).await.unwrap();
        assert_ne!(producer_id, services.transactions.next_producer_id().await.unwrap());

        services.metadata.quorum_figures().unclean_elections.store(3, Ordering::Relaxed);
        assert_eq!(services.metadata.unclean_elections(), 3);
        assert_eq!(services.env.wake_relay().run(pin!(services.env.blocking(|| 7))).await, 7);
    });
}

#[test]
fn share_offsets_are_set_read_and_deleted_through_services() {
    check(async |services, id| {
        let group: Arc<str> = "queue".into();
        // The coordinator may still be loading.
        until(services, async || services.set_share_offsets(&group, [(id, 5)].into()).await.is_ok()).await;
        assert_eq!(services.share_progress(&group, &[id]).await[0].start, 5);

        let request = SummarizeShareState { key: SharePartitionKey::new(&group, id) };
        assert_eq!(services.ask_share_coordinators(vec![request.clone()]).await[0].as_ref().unwrap().start, 5);
        let responses = services.coordinate_share_state(vec![(id.topic.into(), vec![(0, Ok(request))])]).await;
        assert_eq!(responses[0].1[0].1.as_ref().unwrap().start, 5);

        assert_eq!(services.delete_share_offsets(&group, None).await.unwrap()[&id.topic], ErrorCode::None);
        assert_eq!(services.share_progress(&group, &[id]).await[0].start, -1);
    });
}

#[test]
fn share_partitions_are_loaded_and_released_through_services() {
    check(async |services, id| {
        let at_zero =
            |group: &str| ShareInitialization { group: group.into(), state_epoch: 1, partitions: [(id, 0)].into() };
        assert_eq!(services.initialize_share_state(at_zero("queue")).await, [(id, Ok(()))]);
        services.begin_share_initialization(at_zero("other"));
        until(services, async || services.share_progress(&"other".into(), &[id]).await[0].start == 0).await;

        let groups = &services.share_groups;
        let load = |group: &str| services.share_partition(&group.into(), id, &services.share_settings(group)).unwrap();
        let hosted = load("queue");
        until(services, async || hosted.figures().is_some()).await;
        hosted.release(services, "member");
        services.leave_share_group(&ShareMemberId { group: "queue".into(), id: "member".into() });
        until(services, async || groups.all_hosted().is_empty()).await;
        groups.forget(&load("other"));
        assert!(groups.all_hosted().is_empty());

        groups.count(&[Acknowledgement { first: 3, last: 4, says: AcknowledgeType::Accept }]);
        assert_eq!(groups.acknowledged(AcknowledgeType::Accept), 2);
        let before = services.env.now() - Duration::from_millis(1);
        let now = groups.instant(groups.now_ms(&services.env));
        assert!((before..=services.env.now()).contains(&now));
    });
}

/// Runs `test` with a broker and a partition that the adapters created.
fn check(test: impl AsyncFnOnce(&Arc<Services>, TopicIdPartition)) {
    let broker =
        Broker::with(&[("delegation.token.secret.key", "key"), ("share.coordinator.state.topic.num.partitions", "1")]);
    let services = broker.services();
    broker.block_on(async {
        services.ensure_internal_topic(CONSUMER_OFFSETS).await.unwrap();
        services.auto_create(&["orders"], MutationQuota::default());
        let topic = || services.metadata.image().topics.by_name("orders").map(|topic| topic.id);
        until(services, async || topic().is_some()).await;
        services.reconciled().await;
        test(services, TopicIdPartition { topic: topic().unwrap(), partition: 0 }).await;
    });
}

async fn until(services: &Services, condition: impl AsyncFn() -> bool) {
    let deadline = services.env.now() + Duration::from_secs(30);
    while !condition().await {
        assert!(services.env.now() < deadline, "the condition did not become true");
        services.env.sleep(Duration::from_millis(5)).await;
    }
}
