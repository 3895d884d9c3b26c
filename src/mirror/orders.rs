//! An order of a user, checked against the source where it needs that, as a change for the controller.

use std::time::Duration;

use crate::link::MirrorParts;
use crate::patterns::NameChoice;
use crate::settings::MirrorSettings;
use crate::source::SourceView;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::check_topic_name;
use ottla_facts::mirrors::{MirrorAction, MirrorOrder, MirrorSource, MirrorState, TopicPatterns};
use ottla_metadata::{MirrorChange, MirrorDefinition, MirroredTopic};

/// Shorter than the timeout of the client that gives the order.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the topics that the order concerns.
pub async fn carry_out(
    parts: &MirrorParts,
    MirrorOrder { mirror, action }: MirrorOrder,
) -> Result<Vec<String>, ApiError> {
    if check_topic_name(&mirror).is_err() {
        return Err(invalid(format!("{mirror:?}: the name of a mirror has 1 to 249 letters, digits, '.', '_' or '-'")));
    }
    let order = |topics: TopicPatterns, state, is_forced| {
        Ok::<_, ApiError>(MirrorChange::Order { topics: chosen(parts, &mirror, &topics)?, state, is_forced })
    };
    let (change, matching) = match action {
        MirrorAction::Create(source) => (define(parts, &mirror, source, true).await?, None),
        MirrorAction::Alter(source) => (define(parts, &mirror, source, false).await?, None),
        MirrorAction::Start(topics) => {
            let matching = at_source(parts, &mirror, &topics).await?;
            (MirrorChange::Start(topics), Some(matching))
        }
        MirrorAction::Stop { topics, force } => (order(topics, MirrorState::Stopping, force)?, None),
        MirrorAction::Pause(topics) => (order(topics, MirrorState::Paused, false)?, None),
        MirrorAction::Resume(topics) => (order(topics, MirrorState::Mirroring, false)?, None),
        MirrorAction::Recover(topics) => (MirrorChange::Recover(chosen(parts, &mirror, &topics)?), None),
        MirrorAction::Delete => (MirrorChange::Delete, None),
    };
    let concerned = parts.metadata.change_mirror(&mirror, change).await?;
    Ok(matching.unwrap_or_else(|| concerned.into_iter().map(|(topic, _)| topic).collect()))
}

async fn define(
    parts: &MirrorParts,
    mirror: &str,
    source: MirrorSource,
    is_new: bool,
) -> Result<MirrorChange, ApiError> {
    let settings = MirrorSettings::read(&parts.env, mirror, &source).map_err(invalid)?;
    let SourceView { cluster_id, .. } = look(parts, &settings, Some(&[])).await?;
    Ok(MirrorChange::Define { source, cluster_id, is_new })
}

/// The topics of the source that a start takes.
async fn at_source(parts: &MirrorParts, mirror: &str, topics: &TopicPatterns) -> Result<Vec<String>, ApiError> {
    let unknown = || ApiError::new(ErrorCode::ResourceNotFound, format!("there is no mirror {mirror:?}"));
    let definition = MirrorDefinition::of(&parts.metadata.image(), mirror).ok_or_else(unknown)?;
    let settings = MirrorSettings::read(&parts.env, mirror, &definition.source).map_err(invalid)?;
    let choice = NameChoice::of_topics(topics).map_err(invalid)?;
    let view = look(parts, &settings, None).await?;
    if view.cluster_id != definition.cluster_id {
        return Err(invalid(format!(
            "cluster {} answers, and the mirror copies {}",
            view.cluster_id, definition.cluster_id
        )));
    }
    let topics = view.topics.into_iter().filter(|(_, topic)| topic.as_ref().is_ok_and(|topic| !topic.is_internal));
    Ok(topics.map(|(name, _)| name).filter(|name| settings.topics.has(name) && choice.has(name)).collect())
}

async fn look(parts: &MirrorParts, settings: &MirrorSettings, topics: Option<&[&str]>) -> Result<SourceView, ApiError> {
    let view = parts.env.timeout(SOURCE_TIMEOUT, SourceView::ask(&settings.client(), topics)).await;
    let view = view.unwrap_or_else(|| Err(format!("no answer within {} seconds", SOURCE_TIMEOUT.as_secs())));
    view.map_err(|why| invalid(format!("broker {} cannot read the source: {why}", parts.partitions.node())))
}

/// The topics of the mirror that match; `None` for all, also those that are found meanwhile.
fn chosen(parts: &MirrorParts, mirror: &str, topics: &TopicPatterns) -> Result<Option<Vec<String>>, ApiError> {
    if topics.exclude.is_empty() && (topics.include.is_empty() || topics.include == [".*"]) {
        return Ok(None);
    }
    let (choice, image) = (NameChoice::of_topics(topics).map_err(invalid)?, parts.metadata.image());
    let names = MirroredTopic::existing(&image, mirror).map(|(topic, _)| topic.name.to_string());
    Ok(Some(names.filter(|name| choice.has(name)).collect()))
}

fn invalid(why: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}
