//! Orders to mirrors, and their state without the topics and groups that the client may not describe.

use crate::context::Context;
use crate::mirror_desk::MirrorDesk;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_facts::mirrors::{MirrorAction, MirrorNotice, MirrorOrder, MirrorsInquiry, MirrorsReport};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// A mirror creates ACLs, so an order needs the right to do that.
pub(super) async fn order(ctx: &Context, order: MirrorOrder) -> Result<Vec<String>, ApiError> {
    let what = match &order.action {
        MirrorAction::Create(_) => "created".to_owned(),
        MirrorAction::Alter(_) => "altered".to_owned(),
        MirrorAction::Delete => "deleted".to_owned(),
        other => format!("ordered: {other:?}"),
    };
    let (mirror, taken) = (order.mirror.clone(), (desk(ctx, Operation::Alter)?.order)(order));
    let change =
        ctx.administer(
            |_, log| async move { taken.await.inspect(|_| log.note(format_args!("mirror {mirror:?} {what}"))) },
        );
    let mut topics = change.await?;
    topics.retain(|topic| ctx.may(Operation::Describe, ResourceType::Topic, topic));
    Ok(topics)
}

pub(super) async fn report(ctx: &Context, _: MirrorsInquiry) -> Result<MirrorsReport, ApiError> {
    let mut report = (desk(ctx, Operation::Describe)?.report)();
    let may_know = |kind, name: &Option<String>| name.as_ref().is_none_or(|it| ctx.may(Operation::Describe, kind, it));
    let is_open =
        |it: &MirrorNotice| may_know(ResourceType::Topic, &it.topic) && may_know(ResourceType::Group, &it.group);
    for mirror in &mut report.mirrors {
        mirror.topics.retain(|topic| ctx.may(Operation::Describe, ResourceType::Topic, &topic.name));
        if let Some(sync) = &mut mirror.sync {
            sync.notices.retain(is_open);
            if let Some(hidden) = sync.stop_waits_for.as_mut().filter(|notice| !is_open(notice)) {
                (hidden.topic, hidden.group) = (None, None);
                hidden.text = "a topic or group that this client may not describe".into();
            }
        }
    }
    Ok(report)
}

fn desk(ctx: &Context, needed: Operation) -> Result<&MirrorDesk, ApiError> {
    ctx.require(needed, ResourceType::Cluster, CLUSTER_NAME)?;
    ctx.services.mirrors.get().ok_or_else(|| ApiError::new(ErrorCode::BrokerNotAvailable, "the broker starts"))
}
