//! Reports the load of the partitions that this broker leads. The report for all topics makes a single pass over the
//! hosted partitions, on a blocking thread.

use std::sync::Arc;

use crate::context::{Context, Services};
use ottla_admin::loads::{PartitionLoad, PartitionLoadsRequest, TopicLoad, TopicLoadsRequest};
use ottla_base::error::ApiError;
use ottla_base::ids::TopicId;
use ottla_partitions::Partition;
use ottla_security::acl::{Operation, ResourceType};

pub(super) async fn of_topics(ctx: &Context, _: TopicLoadsRequest) -> Result<Vec<(String, TopicLoad)>, ApiError> {
    let of_task = ctx.clone();
    let sums = ctx.services.env.blocking(move || {
        let ctx = &of_task;
        let hosted = of_task.services.partitions.all();
        let load = measure(&ctx.services, None);
        let mut topics = Vec::new();
        for partitions in hosted.chunk_by(|one, next| one.topic_id() == next.topic_id()) {
            let topic = partitions[0].topic();
            let mut led = partitions.iter().filter_map(&load).peekable();
            if led.peek().is_some() && ctx.may(Operation::Describe, ResourceType::Topic, topic) {
                let mut sum = TopicLoad::default();
                led.for_each(|load| sum.add(&TopicLoad::from(&load)));
                topics.push((topic.to_string(), sum));
            }
        }
        topics
    });
    Ok(sums.await)
}

pub(super) async fn partition_loads(
    ctx: &Context,
    requested: PartitionLoadsRequest,
) -> Result<Vec<PartitionLoad>, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Topic, &requested.topic)?;
    let services = ctx.services.clone();
    let Some(topic) = services.metadata.image().topics.by_name(&requested.topic).map(|topic| topic.id) else {
        return Ok(Vec::new());
    };
    let loads =
        move || services.partitions.of_topic(topic).iter().filter_map(measure(&services, Some(topic))).collect();
    Ok(ctx.services.env.blocking(loads).await)
}

/// Returns a function that computes the load of a partition of `topic` (of any topic if `None`), provided that this
/// broker leads it.
fn measure(services: &Services, topic: Option<TopicId>) -> impl Fn(&Arc<Partition>) -> Option<PartitionLoad> + use<> {
    let traffic = services.partitions.recent_traffic(topic);
    let now_ms = services.partitions.replication().ms_at(services.env.now());
    let seconds = now_ms.saturating_sub(traffic.since_ms).max(1000) as f64 / 1000.0;
    move |partition| {
        let offsets = partition.offsets().ok()?;
        let counts = traffic.counts.get(&partition.id()).copied();
        let counts = counts.unwrap_or_default();
        Some(PartitionLoad {
            partition: partition.index(),
            start: offsets.log_start,
            end: offsets.high_watermark,
            last_stable: offsets.last_stable,
            bytes: partition.size().0,
            bytes_in_per_s: counts.bytes_in as f64 / seconds,
            bytes_out_per_s: counts.bytes_out as f64 / seconds,
            records_in_per_s: counts.records_in as f64 / seconds,
        })
    }
}
