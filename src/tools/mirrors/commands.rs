//! Mirror commands, and the status queries that precede them. Errors are sentences without a final period.

use super::choice::MirrorTopicFilter;
use crate::error::ToolError;
use ottla_admin::mirrors::{MirrorAction, MirrorCommand, MirrorDetails, TopicPatterns};
use ottla_base::error::ErrorCode;
use ottla_client::diagnostics::ClusterMirrors;
use ottla_client::{ClientError, Destination, KafkaClient};

/// Fetches the status of all mirrors.
pub async fn fetch_status(client: &KafkaClient) -> Result<ClusterMirrors, ToolError> {
    client.retry(|| client.mirrors()).await.map_err(explain_error)
}

/// Finds one mirror by name, keeping only the selected topics.
pub fn find(all: Vec<MirrorDetails>, name: &str, choice: &MirrorTopicFilter) -> Result<MirrorDetails, ToolError> {
    let unknown = || format!("Mirror {name:?} does not exist; use --list to show all mirrors");
    let mut mirror = all.into_iter().find(|mirror| mirror.name == name).ok_or_else(unknown)?;
    mirror.topics.retain(|topic| choice.has(&topic.name));
    choice.check(mirror.topics.iter().map(|topic| topic.name.as_str()), &format!("mirror {name}"))?;
    Ok(mirror)
}

/// Sends a command, and returns the affected topics.
pub async fn send_action(client: &KafkaClient, mirror: &str, action: MirrorAction) -> Result<Vec<String>, ToolError> {
    client.ask(Destination::Any, &MirrorCommand { mirror: mirror.to_owned(), action }).await.map_err(explain_error)
}

/// Recovers only the topics with a failure in `mirror`, which the user has been shown.
pub async fn recover(client: &KafkaClient, mirror: &MirrorDetails) -> Result<Vec<String>, ToolError> {
    let failed = mirror.topics.iter().filter(|topic| topic.partitions.iter().any(|it| it.failure.is_some()));
    let names = Vec::from_iter(failed.map(|topic| topic.name.clone()));
    if !names.is_empty() {
        let include = names.iter().map(|name| regex::escape(name)).collect();
        send_action(client, &mirror.name, MirrorAction::Recover(TopicPatterns { include, exclude: Vec::new() }))
            .await?;
    }
    Ok(names)
}

/// Deletes a mirror. A mirror that does not exist counts as deleted, because the first response may have been lost.
pub async fn delete(client: &KafkaClient, mirror: &str) -> Result<(), ToolError> {
    match client.ask(Destination::Any, &MirrorCommand { mirror: mirror.to_owned(), action: MirrorAction::Delete }).await
    {
        Err(error) if error.code() != ErrorCode::ResourceNotFound => Err(explain_error(error)),
        _ => Ok(()),
    }
}

pub(super) fn explain_error(error: ClientError) -> ToolError {
    match error {
        _ if error.lacks_facts() => "This cluster does not support mirrors: a broker or the controller is not Ottla, \
                                     or runs an earlier version. Check that --bootstrap-server points to the target \
                                     cluster, not to the source (which is set in --mirror-config)"
            .into(),
        ClientError::Refused { refusal, .. } if !refusal.message.is_empty() => refusal.message.into(),
        other => other.into(),
    }
}
