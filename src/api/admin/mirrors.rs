//! Admin requests that control mirrors and report their state. Topics and groups that the client may not describe are
//! omitted.

use crate::context::Context;
use crate::mirror_desk::MirrorControl;
use ottla_admin::mirrors::{
    MembershipRequest, MirrorAction, MirrorCommand, MirrorNotice, MirrorsReport, MirrorsRequest,
};
use ottla_admin::standby::{CredentialsRequest, CutOverTopic, Takeover, TakeoverRequest, UserCredential};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::KafkaUuid;
use ottla_metadata::{Failback, MirrorDefinition, MirroredTopic, credentials_of, mirrored_copies};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// Executes a mirror command. A mirror creates ACLs, so the caller needs the permission to create them.
pub(super) async fn command(ctx: &Context, command: MirrorCommand) -> Result<Vec<String>, ApiError> {
    let what = match &command.action {
        MirrorAction::Create(_) => "created".to_owned(),
        MirrorAction::Alter(_) => "altered".to_owned(),
        MirrorAction::Delete => "deleted".to_owned(),
        MirrorAction::DropDiverged(topics) => {
            format!(
                "was instructed to truncate {} topics to the offsets where they diverged from the source",
                topics.len()
            )
        }
        other => format!("received command {other:?}"),
    };
    let mirror = command.mirror.clone();
    let taken = (mirror_control(ctx, Operation::Alter)?.order)(command);
    let change =
        ctx.administer(
            |_, log| async move { taken.await.inspect(|_| log.note(format_args!("mirror {mirror:?} {what}"))) },
        );
    let mut topics = change.await?;
    topics.retain(|topic| ctx.may(Operation::Describe, ResourceType::Topic, topic));
    Ok(topics)
}

pub(super) async fn report(ctx: &Context, _: MirrorsRequest) -> Result<MirrorsReport, ApiError> {
    let mut report = (mirror_control(ctx, Operation::Describe)?.report)();
    let may_know = |kind, name: &Option<String>| name.as_ref().is_none_or(|it| ctx.may(Operation::Describe, kind, it));
    let is_open =
        |it: &MirrorNotice| may_know(ResourceType::Topic, &it.topic) && may_know(ResourceType::Group, &it.group);
    for mirror in &mut report.mirrors {
        mirror.topics.retain(|topic| ctx.may(Operation::Describe, ResourceType::Topic, &topic.name));
        if let Some(sync) = &mut mirror.sync {
            sync.notices.retain(is_open);
            if let Some(hidden) = sync.stop_waits_for.as_mut().filter(|notice| !is_open(notice)) {
                hidden.topic = None;
                hidden.group = None;
                hidden.text = "a topic or group that this client is not authorized to describe".into();
            }
        }
    }
    Ok(report)
}

/// Checks whether an incarnation ID belongs to this cluster. No permission is required, because only the process itself
/// knows its incarnation ID.
pub(super) async fn membership(ctx: &Context, requested: MembershipRequest) -> Result<bool, ApiError> {
    let metadata = &ctx.services.metadata;
    let is_registered = metadata.image().brokers.iter().any(|broker| broker.incarnation.0 == requested.incarnation);
    Ok(is_registered || metadata.incarnation().0 == requested.incarnation)
}

pub(super) async fn takeover(ctx: &Context, requested: TakeoverRequest) -> Result<Takeover, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)?;
    let image = ctx.services.metadata.image();
    let taken = |(name, note): (&str, MirroredTopic)| {
        let MirroredTopic { id, source_id, caught_up_ms, .. } = note;
        let stops = note.stops.iter().map(|stop| (stop.offset, stop.epoch)).collect();
        let is_shown = !note.is_closed() && ctx.may(Operation::Describe, ResourceType::Topic, name);
        is_shown.then(|| CutOverTopic { name: name.to_owned(), id, source_id, stops, caught_up_ms })
    };
    let mut topics = Vec::new();
    let mut following = Vec::new();
    for (topic, mut note) in image.topics.iter().filter_map(|topic| Some((topic, MirroredTopic::of(&image, topic)?))) {
        following.extend(note.is_closed().then_some(note.source_id));
        // If the topic was cut over in the middle of a failback, its log still diverges at the offset to which the
        // failback would have truncated it.
        if let Some(Failback { cuts, epoch, .. }) = Failback::last(&image, topic).filter(|it| !it.cuts.is_empty()) {
            for (index, stop) in (0..).zip(&mut note.stops) {
                (stop.offset, stop.epoch) =
                    (cuts.get(&index).map_or(stop.offset, |cut| stop.offset.min(*cut)), stop.epoch.max(epoch + 1));
            }
        }
        topics.extend(taken((&topic.name, note)));
    }
    let mut deleted = Vec::new();
    let mut copies = Vec::new();
    for (name, _) in MirrorDefinition::all(&image).filter(|(_, mirror)| mirror.cluster_id == requested.cluster_id) {
        let gone =
            MirroredTopic::all(&image, name).filter(|(_, note)| image.topics.by_id(KafkaUuid(note.id)).is_none());
        deleted.extend(gone.filter_map(taken));
        copies.extend(mirrored_copies(&image, name));
    }
    Ok(Takeover { topics, following, deleted, copies })
}

pub(super) async fn credentials(ctx: &Context, _: CredentialsRequest) -> Result<Vec<UserCredential>, ApiError> {
    ctx.require(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)?;
    // Without an authorizer, anyone who can connect would receive the credentials.
    if ctx.services.config.load().broker().authorizer_class_name.is_empty() {
        return Err(ApiError::new(
            ErrorCode::SecurityDisabled,
            "credentials can only be exported if an authorizer is configured",
        ));
    }
    Ok(credentials_of(&ctx.services.metadata.image()).collect())
}

fn mirror_control(ctx: &Context, needed: Operation) -> Result<&MirrorControl, ApiError> {
    ctx.require(needed, ResourceType::Cluster, CLUSTER_NAME)?;
    ctx.services.mirrors.get().ok_or_else(|| ApiError::new(ErrorCode::BrokerNotAvailable, "the broker is starting"))
}
