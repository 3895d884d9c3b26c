//! What the partitions that this broker leads have in the tier, and whether they are encrypted.

use crate::context::Context;
use crate::tier_survey::{survey_bucket, survey_tier};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_facts::tier::{TierInquiry, TierReport};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub(super) async fn answer(ctx: &Context, asked: TierInquiry) -> Result<TierReport, ApiError> {
    let may_describe = |topic: &str| ctx.may(Operation::Describe, ResourceType::Topic, topic);
    if asked.topic.as_deref().is_some_and(|topic| !may_describe(topic)) {
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, "they need Describe on the topic"));
    }
    let image = ctx.services.metadata.image();
    let mut topics = match asked.topic.as_deref().map(|name| image.topics.by_name(name)) {
        Some(None) => Vec::new(),
        named => survey_tier(&ctx.services, named.flatten().map(|topic| topic.id)),
    };
    topics.retain(|topic| may_describe(&topic.name));
    let of_one = topics.first_mut().filter(|_| asked.topic.is_some());
    let may_see_bucket = |_: &_| ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    Ok(TierReport {
        bucket: survey_bucket(&ctx.services).filter(may_see_bucket),
        partitions: of_one.map(|topic| std::mem::take(&mut topic.partitions)).unwrap_or_default(),
        topics: topics.into_iter().map(|topic| (topic.name, topic.facts)).collect(),
    })
}
