//! Turns a user's mirror command into a change for the controller, validating it against the source cluster where
//! needed.

use std::sync::Arc;
use std::time::Duration;

use crate::link::{MirrorDependencies, MirrorLink};
use crate::settings::MirrorSettings;
use crate::source::SourceView;
use crate::syncing::{named, recheck_erasures, record_initial_state};
use ottla_admin::mirrors::{FailbackPhase, MirrorAction, MirrorCommand, MirrorSource, MirrorState, TopicPatterns};
use ottla_admin::standby::{CutOverTopic, Takeover, TakeoverRequest};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{KafkaUuid, check_topic_name};
use ottla_client::Destination;
use ottla_client::migration::NameSelector;
use ottla_metadata::{MirrorChange, MirrorDefinition, MirrorEdit, MirroredTopic, edit_mirror};

/// Shorter than the timeout of the client that sends the command.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);
const FIRST_NOTES_TIMEOUT: Duration = Duration::from_secs(5);

/// Executes a mirror command. Returns the affected topics.
pub async fn carry_out(
    parts: &Arc<MirrorDependencies>,
    MirrorCommand { mirror, action }: MirrorCommand,
) -> Result<Vec<String>, ApiError> {
    if check_topic_name(&mirror).is_err() {
        return Err(invalid(format!(
            "invalid mirror name {mirror:?}: expected 1 to 249 letters, digits, '.', '_' or '-'"
        )));
    }
    let command = |topics: TopicPatterns, state, is_forced| {
        Ok::<_, ApiError>(MirrorChange::Order { topics: chosen(parts, &mirror, &topics)?, state, is_forced })
    };
    let (change, matching) = match action {
        MirrorAction::Create(source) => (define(parts, &mirror, source, true).await?, None),
        MirrorAction::Alter(source) => (define(parts, &mirror, source, false).await?, None),
        MirrorAction::Start(topics) => {
            let matching = matching_source_topics(parts, &mirror, &topics).await?;
            check_not_cut_over(parts, &mirror, &matching)?;
            forget_deleted(parts, &mirror, &matching).await?;
            (MirrorChange::Start(topics), Some(matching))
        }
        MirrorAction::FailBack(topics) => {
            let matching = matching_source_topics(parts, &mirror, &topics).await?;
            fail_back(parts, &mirror, &topics).await?;
            forget_deleted(parts, &mirror, &matching).await?;
            (MirrorChange::Start(topics), Some(matching))
        }
        MirrorAction::DropDiverged(topics) => {
            check_erasures(parts, &mirror, &topics).await?;
            let edit = MirrorEdit::Advance(topics.clone(), FailbackPhase::Saving, FailbackPhase::Resetting);
            return edit_mirror(&parts.metadata, &mirror, edit).await.map(|()| topics);
        }
        MirrorAction::Stop { topics, force } => (command(topics, MirrorState::Stopping, force)?, None),
        MirrorAction::Pause(topics) => (command(topics, MirrorState::Paused, false)?, None),
        MirrorAction::Resume(topics) => (command(topics, MirrorState::Mirroring, false)?, None),
        MirrorAction::Recover(topics) => (MirrorChange::Recover(chosen(parts, &mirror, &topics)?), None),
        MirrorAction::Delete => (MirrorChange::Delete, None),
    };
    let is_new = matches!(change, MirrorChange::Define { is_new: true, .. });
    let concerned = parts.metadata.change_mirror(&mirror, change).await?;
    let definition = MirrorDefinition::of(&parts.metadata.image(), &mirror).filter(|_| is_new);
    if let Some(link) = definition.and_then(|it| MirrorLink::new(parts, &mirror, &it, &Arc::default()).ok()) {
        // If this fails, the first sync round does it instead.
        parts.env.timeout(FIRST_NOTES_TIMEOUT, Box::pin(record_initial_state(&link))).await;
    }
    Ok(matching.unwrap_or_else(|| concerned.into_iter().map(|(topic, _)| topic).collect()))
}

async fn define(
    parts: &MirrorDependencies,
    mirror: &str,
    source: MirrorSource,
    is_new: bool,
) -> Result<MirrorChange, ApiError> {
    let settings = MirrorSettings::read(&parts.env, &parts.config.load(), mirror, &source).map_err(invalid)?;
    let SourceView { cluster_id, .. } = inspect_source(parts, &settings, Some(&[])).await?;
    Ok(MirrorChange::Define { source, cluster_id, is_new })
}

/// Fails if any of the topics was already cut over. Such a topic is not copied again, and ACLs and users are not copied
/// while it exists.
fn check_not_cut_over(parts: &MirrorDependencies, mirror: &str, names: &[String]) -> Result<(), ApiError> {
    let image = parts.metadata.image();
    let is_stopped = |name: &&String| {
        let note = image.topics.by_name(name).and_then(|topic| MirroredTopic::of(&image, topic));
        note.is_some_and(|note| note.mirror == mirror && !note.is_closed())
    };
    named(names.iter().filter(is_stopped)).map_or(Ok(()), |topics| {
        Err(invalid(format!(
            "cannot start mirroring {topics}: a cutover cannot be undone. To mirror a topic again, first delete it in \
             this cluster. To skip it, use --exclude"
        )))
    })
}

/// Forgets topics that were cut over and then deleted in this cluster, so that starting the mirror copies them again.
async fn forget_deleted(parts: &MirrorDependencies, mirror: &str, names: &[String]) -> Result<(), ApiError> {
    let image = parts.metadata.image();
    let is_deleted = |note: MirroredTopic| note.mirror == mirror && image.topics.by_id(KafkaUuid(note.id)).is_none();
    let deleted = names.iter().filter(|name| MirroredTopic::named(&image, name).is_some_and(is_deleted));
    match Vec::from_iter(deleted.cloned()) {
        deleted if deleted.is_empty() => Ok(()),
        deleted => edit_mirror(&parts.metadata, mirror, MirrorEdit::Forget(deleted)).await,
    }
}

/// Starts a failback: closes for writes the matching topics that the source has taken over from this cluster.
async fn fail_back(parts: &Arc<MirrorDependencies>, mirror: &str, patterns: &TopicPatterns) -> Result<(), ApiError> {
    let image = parts.metadata.image();
    let choice = NameSelector::of_topics(patterns).map_err(|error| invalid(error.into()))?;
    let definition = MirrorDefinition::of(&image, mirror).unwrap_or_default();
    if definition.state == MirrorState::Stopping {
        return Err(invalid(
            "the mirror is stopping: wait for the cutover to finish, or cancel it with --resume".into(),
        ));
    }
    let settings =
        MirrorSettings::read(&parts.env, &parts.config.load(), mirror, &definition.source).map_err(invalid)?;
    let source = settings.client();
    let requested = TakeoverRequest { cluster_id: image.cluster_id.to_string() };
    let Takeover { mut topics, deleted, .. } = match source.ask(Destination::Any, &requested).await {
        Err(why) if why.lacks_facts() => Err(
            "cannot fail back: the standby cluster (this mirror's source) must run a version of Ottla that supports \
             failback"
                .to_owned(),
        ),
        response => response.map_err(|why| format!("cannot query the source: {}", String::from(why))),
    }
    .map_err(invalid)?;
    let is_chosen = |it: &CutOverTopic| {
        let is_original = image.topics.by_name(&it.name).is_some_and(|own| own.id.0 == it.source_id);
        is_original && choice.has(&it.name) && settings.topics.has(&it.name)
    };
    if let Some(CutOverTopic { name, .. }) = deleted.iter().find(|it| is_chosen(it)) {
        return Err(invalid(format!(
            "cannot fail back: the source deleted {name} after the failover. Delete the topic in this cluster too, or \
             skip it with --exclude"
        )));
    }
    topics.retain(is_chosen);
    if topics.is_empty() {
        return Err(invalid(
            "cannot fail back: the standby cluster has no stopped mirror for these topics. Run --stop on the standby \
             cluster, then --failback on the original cluster. To copy a topic that the original cluster does not \
             have, use --start"
                .into(),
        ));
    }
    // A leader running an earlier release would not wait for the records to be saved.
    let local = (parts.client)().ok_or(ErrorCode::BrokerNotAvailable)?;
    let silent = local.ask_all(&requested).await.map_err(|why| invalid(why.into()))?.silent;
    if let Some((node, why)) = silent.first().map(|it| (it.node, &it.why)) {
        return Err(invalid(format!(
            "failback requires this version of Ottla on every broker, but querying broker {node} failed: {why}"
        )));
    }
    check_erasures(parts, mirror, &Vec::from_iter(topics.iter().map(|it| it.name.clone()))).await?;
    edit_mirror(&parts.metadata, mirror, MirrorEdit::FailBack(topics)).await
}

/// Runs before the diverged records of a failback are saved, and again before they are dropped.
async fn check_erasures(parts: &Arc<MirrorDependencies>, mirror: &str, topics: &[String]) -> Result<(), ApiError> {
    let Some(definition) = MirrorDefinition::of(&parts.metadata.image(), mirror) else { return Ok(()) };
    let link = MirrorLink::new(parts, mirror, &definition, &Arc::default()).map_err(invalid)?;
    Box::pin(recheck_erasures(&link, topics)).await.map_err(invalid)
}

/// The source topics that a start command selects.
async fn matching_source_topics(
    parts: &MirrorDependencies,
    mirror: &str,
    topics: &TopicPatterns,
) -> Result<Vec<String>, ApiError> {
    let unknown = || ApiError::new(ErrorCode::ResourceNotFound, format!("mirror {mirror:?} does not exist"));
    let definition = MirrorDefinition::of(&parts.metadata.image(), mirror).ok_or_else(unknown)?;
    let settings =
        MirrorSettings::read(&parts.env, &parts.config.load(), mirror, &definition.source).map_err(invalid)?;
    let choice = NameSelector::of_topics(topics).map_err(|error| invalid(error.into()))?;
    let view = inspect_source(parts, &settings, None).await?;
    if view.cluster_id != definition.cluster_id {
        return Err(invalid(format!(
            "the source address belongs to cluster {}, but the mirror copies from cluster {}",
            view.cluster_id, definition.cluster_id
        )));
    }
    let topics = view.topics.into_iter().filter(|(_, topic)| topic.as_ref().is_ok_and(|topic| !topic.is_internal));
    Ok(topics.map(|(name, _)| name).filter(|name| settings.topics.has(name) && choice.has(name)).collect())
}

async fn inspect_source(
    parts: &MirrorDependencies,
    settings: &MirrorSettings,
    topics: Option<&[&str]>,
) -> Result<SourceView, ApiError> {
    let source = settings.client();
    let env = &parts.env;
    let ask = async {
        let view = SourceView::query(&source, topics).await?;
        view.check_other_cluster(parts, &source).await.map(|()| view)
    };
    let view = env.timeout(SOURCE_TIMEOUT, ask).await;
    let view = view.unwrap_or_else(|| Err(format!("no response within {} seconds", SOURCE_TIMEOUT.as_secs())));
    view.map_err(|why| invalid(format!("broker {} cannot read from the source: {why}", parts.partitions.node())))
}

/// The mirror's topics that match the patterns. `None` means all topics, including those discovered in the meantime.
fn chosen(parts: &MirrorDependencies, mirror: &str, topics: &TopicPatterns) -> Result<Option<Vec<String>>, ApiError> {
    if topics.exclude.is_empty() && (topics.include.is_empty() || topics.include == [".*"]) {
        return Ok(None);
    }
    let choice = NameSelector::of_topics(topics).map_err(|error| invalid(error.into()))?;
    let image = parts.metadata.image();
    let names = MirroredTopic::existing(&image, mirror).map(|(topic, _)| topic.name.to_string());
    Ok(Some(names.filter(|name| choice.has(name)).collect()))
}

fn invalid(why: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}
