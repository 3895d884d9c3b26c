//! The worker of the demo shop's email queue: a minimal share consumer (KIP-932) of one partition.
//!
//! A job for a busy mail server is released twice and then accepted. One for an unknown server is rejected, and so
//! becomes a dead-letter record.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{ShareFetchRequest, ShareGroupHeartbeatRequest};

use super::names::{EMAILS, QUEUE_GROUP};
use ottla_client::{ClientError, CoordinatorType, Destination, KafkaClient, Refusal, text};
use ottla_records::batch::batches;

pub(super) const BUSY_DOMAIN: &str = "busy.example.com";
pub(super) const UNKNOWN_DOMAIN: &str = "no-such-host.example";

/// The same in every run, so that the worker replaces the member of a previous run.
const MEMBER_ID: &str = "shop-mailer-1";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const JOBS_PER_POLL: i32 = 50;
const FETCH_BYTES: i32 = 1 << 20;
const BUSY_DELIVERIES: i16 = 2;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

pub(super) async fn run(client: KafkaClient) {
    loop {
        _ = work(&client).await;
        client.env().sleep(2 * POLL_INTERVAL).await;
    }
}

/// Joins the group, and works in one share session until a request fails.
async fn work(client: &KafkaClient) -> Result<Infallible, ClientError> {
    let mut heartbeat = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(QUEUE_GROUP).into())
        .with_member_id(text(MEMBER_ID))
        .with_subscribed_topic_names(Some(vec![text(EMAILS).into()]));
    let mut fetch = ShareFetchRequest::default()
        .with_group_id(Some(text(QUEUE_GROUP).into()))
        .with_member_id(Some(text(MEMBER_ID)))
        .with_max_bytes(FETCH_BYTES)
        .with_max_records(JOBS_PER_POLL)
        .with_batch_size(JOBS_PER_POLL);
    let mut topic_id = None;
    let mut acknowledgements = Vec::new();
    loop {
        let coordinator = Destination::Coordinator(CoordinatorType::Group, QUEUE_GROUP);
        let alive = client.attempt(coordinator, 1..=1, &heartbeat, |response| {
            Refusal::check(response.error_code, QUEUE_GROUP).map(|()| response)
        });
        let alive = alive.await?;
        heartbeat.member_epoch = alive.member_epoch;
        if let Some(assignment) = alive.assignment {
            topic_id = assignment.topic_partitions.iter().find(|it| it.partitions.contains(&0)).map(|it| it.topic_id);
        }
        if let Some(topic_id) = topic_id {
            let partition = FetchPartition::default().with_acknowledgement_batches(acknowledgements);
            fetch.topics = vec![FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition])];
            let jobs = client.attempt(Destination::Leader(EMAILS, 0), 1..=1, &fetch, |response| {
                Refusal::check(response.error_code, EMAILS)?;
                let jobs = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
                Refusal::check(jobs.error_code, EMAILS).map(|()| jobs)
            });
            acknowledgements = send_emails(jobs.await?);
            fetch.share_session_epoch = fetch.share_session_epoch.checked_add(1).unwrap_or(1);
        }
        client.env().sleep(POLL_INTERVAL).await;
    }
}

/// The outcome of each acquired job.
fn send_emails(jobs: PartitionData) -> Vec<AcknowledgementBatch> {
    let mut texts = BTreeMap::new();
    for (header, batch) in batches(jobs.records.unwrap_or_default()).flatten() {
        for record in ottla_records::records(&batch).unwrap_or_default() {
            let value = record.value.as_deref().unwrap_or_default();
            texts.insert(record.offset(&header), String::from_utf8_lossy(value).into_owned());
        }
    }
    let acknowledgements = jobs.acquired_records.iter().map(|acquired| {
        let outcomes = (acquired.first_offset..=acquired.last_offset).map(|offset| match texts.get(&offset) {
            Some(job) if job.contains(UNKNOWN_DOMAIN) => REJECT,
            Some(job) if job.contains(BUSY_DOMAIN) && acquired.delivery_count <= BUSY_DELIVERIES => RELEASE,
            _ => ACCEPT,
        });
        AcknowledgementBatch::default()
            .with_first_offset(acquired.first_offset)
            .with_last_offset(acquired.last_offset)
            .with_acknowledge_types(outcomes.collect())
    });
    acknowledgements.collect()
}
