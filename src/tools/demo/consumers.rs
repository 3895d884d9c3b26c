//! The two consumer groups that read the demo shop's orders: one keeps up, and one falls behind.
//!
//! Invariant: the lag stops growing at [`LAG_MAX_MS`], well before retention would delete unread records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::LeaveGroupRequest;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use tokio::sync::Semaphore;

use super::names::ORDERS;
use ottla_base::env::Env;
use ottla_client::{
    ClientError, CoordinatorType, Destination, GroupConsumer, GroupConsumerSettings, IsolationLevel, KafkaClient,
    OffsetResetPolicy, TopicSubscription, text,
};

const LAG_MAX_MS: i64 = 15 * 60_000;
const BUFFER_BYTES: usize = 16 << 20;
const READ_BYTES: usize = 4 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Lets the responses of all leaders arrive before records are taken.
const FETCH_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Pace {
    KeepsUp,
    /// One record of each partition every three seconds: half the rate at which orders arrive.
    Lags,
}

/// The clients have the group's name as their client ID.
pub(super) async fn run(group: &'static str, pace: Pace, for_group: KafkaClient, for_records: KafkaClient) {
    let env = for_group.env().clone();
    _ = remove_previous_members(&for_group, group).await;
    let settings = GroupConsumerSettings {
        group: group.to_owned(),
        reset: OffsetResetPolicy::Earliest,
        commits_itself: false,
        visible: IsolationLevel::Everything,
        memory: Arc::new(Semaphore::new(BUFFER_BYTES)),
    };
    let mut consumer = GroupConsumer::new(for_group, for_records, settings);
    consumer.subscribe(TopicSubscription::Listed(BTreeSet::from([ORDERS.to_owned()])));
    loop {
        _ = process(&env, &mut consumer, pace).await;
        env.sleep(Duration::from_secs(if pace == Pace::Lags { 3 } else { 1 })).await;
    }
}

async fn process(env: &Env, consumer: &mut GroupConsumer, pace: Pace) -> Result<(), ClientError> {
    let mut reading = consumer.read();
    if !reading.wait(env.now() + READ_TIMEOUT).await? {
        return Ok(());
    }
    env.sleep(FETCH_PAUSE).await;
    let records = reading.take(READ_BYTES).await?.unwrap_or_default();
    if pace == Pace::Lags {
        let oldest_ms = env.wall_ms() - LAG_MAX_MS;
        let mut served = BTreeSet::new();
        let mut postponed = Vec::new();
        for record in records {
            if record.timestamp_ms >= oldest_ms && !served.insert(record.source.partition) {
                postponed.push(record);
            }
        }
        reading.put_back(&postponed);
    }
    reading.finish();
    consumer.commit(None).await
}

/// If the data directory is reused, the previous run's member would delay the rebalance until its session times out.
async fn remove_previous_members(client: &KafkaClient, group: &str) -> Result<(), ClientError> {
    let members = client.describe_group(group).await?.map(|found| found.members).unwrap_or_default();
    let previous = members.iter().filter(|member| member.client_id == group);
    let previous = Vec::from_iter(previous.map(|member| MemberIdentity::default().with_member_id(text(&member.id))));
    if !previous.is_empty() {
        let request = LeaveGroupRequest::default().with_group_id(text(group).into()).with_members(previous);
        client.send(Destination::Coordinator(CoordinatorType::Group, group), 3..=5, &request).await?;
    }
    Ok(())
}
