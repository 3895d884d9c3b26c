//! Creates the missing topics of a Metadata request, and reports those that a topic policy rejects.
//!
//! Only the controller knows the defaults of a new topic, so the response waits for its decision, but only if a policy
//! applies. A Metadata response has no error message, and clients retry `POLICY_VIOLATION` until they time out. A
//! rejected topic therefore gets `INVALID_TOPIC_EXCEPTION`, which is final, and the reason goes to `ottla refusals`.

use std::time::Duration;

use kafka_protocol::messages::MetadataResponse;
use tokio::sync::oneshot;

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::check_topic_name;
use ottla_broker::internal_topics::{FailedCreations, start_auto_creation};
use ottla_metadata::active_policies;

/// If the controller takes longer, the client is told that the topic is unknown, and repeats its request.
const DECISION_TIMEOUT: Duration = Duration::from_secs(2);

/// The pending result of a topic creation that a policy may reject.
pub(crate) type PendingCreation = oneshot::Receiver<FailedCreations>;

/// Creates the topics in the background, except those with illegal names. `None` if there is nothing to wait for.
pub(crate) fn start<'a>(ctx: &Context, missing: impl Iterator<Item = &'a str>) -> Option<PendingCreation> {
    let legal: Vec<&str> = missing.filter(|name| check_topic_name(name).is_ok()).collect();
    // The client of a topic that is about to be adopted would take its name.
    if legal.is_empty() || ctx.awaits_adoption() {
        return None;
    }
    // Topics that exceed the client's quota are not created. The client will request them again.
    let pending = start_auto_creation(&ctx.services.topics, &legal, ctx.mutations(0).quota(), ctx.admin_log())?;
    let policies = active_policies(&ctx.services.metadata)?;
    legal.iter().any(|name| policies.applies_to(name)).then_some(pending)
}

/// The response, with a final error for each topic that a policy rejects.
pub(crate) fn reply(
    ctx: &Context,
    mut response: MetadataResponse,
    pending: Option<PendingCreation>,
) -> Reply<MetadataResponse> {
    let Some(pending) = pending else { return Reply::Now(response) };
    let ctx = ctx.clone();
    Reply::Later(Box::pin(async move {
        let failed = ctx.services.env.timeout(DECISION_TIMEOUT, pending).await;
        let failed = failed.and_then(Result::ok).unwrap_or_default();
        for topic in &mut response.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            if let Some(why) = failed.get(name).filter(|why| why.code == ErrorCode::PolicyViolation) {
                ctx.record_policy_violation(name, why);
                topic.error_code = ErrorCode::InvalidTopicException.code();
            }
        }
        response
    }))
}
