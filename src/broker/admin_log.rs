//! The log of administrative changes: what was changed, by which principal, from which address.
//!
//! Invariants: a change is logged once in the cluster, on the node that decides it, after it was made, even if its
//! client has stopped waiting. Each entry is a single line of bounded length, and contains no secrets.

use std::fmt::Display;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use tokio::sync::Semaphore;

use crate::principal::Principal;
use ottla_base::env::{BoxFuture, Env};
use ottla_base::error::ApiError;
use ottla_config::{SettingType, broker_row};
use ottla_metadata::{Alteration, CreatedTopic, ResourceKind, SettingAlteration, SettingChange};

/// The maximum length of a change's description, and of a principal.
const CHARACTERS_MAX: usize = 2000;

/// The maximum number of administrative changes that are tracked to completion after their clients have stopped
/// waiting.
const ABANDONED_CHANGES_MAX: usize = 1024;

/// Logs the changes of one request.
#[derive(Clone, Default)]
pub struct AdminLog {
    /// `None` if the request changes nothing, or if another node logs it.
    client: Option<(Arc<Principal>, IpAddr)>,
}

impl AdminLog {
    /// The log for the changes that `principal` requests from `address`.
    pub fn new(principal: Arc<Principal>, address: IpAddr) -> AdminLog {
        AdminLog { client: Some((principal, address.to_canonical())) }
    }

    /// The same log, disabled if `is_silent`. For validate-only requests.
    pub fn unless(self, is_silent: bool) -> AdminLog {
        AdminLog { client: self.client.filter(|_| !is_silent) }
    }

    /// Logs a change that was made.
    pub fn note(&self, change: impl Display) {
        if let Some((principal, client)) = &self.client {
            let principal: String = principal.to_string().chars().take(CHARACTERS_MAX).collect();
            tracing::info!(?principal, %client, "administrative change: {}", one_line(&change.to_string()));
        }
    }

    /// Logs the topics that were created.
    pub fn note_created(&self, how: &str, outcomes: &[Result<CreatedTopic, ApiError>]) {
        for CreatedTopic { id, name, partitions, replication_factor } in outcomes.iter().flatten() {
            self.note(format_args!(
                "topic {name} {how}: id {id}, {partitions} partitions, replication factor {replication_factor}"
            ));
        }
    }

    /// Logs settings that were changed.
    pub fn note_settings(&self, SettingAlteration { kind, name, alteration }: &SettingAlteration) {
        let resource = match kind {
            ResourceKind::Topic => format!("topic {name}"),
            ResourceKind::Broker if name.is_empty() => "all brokers".to_owned(),
            ResourceKind::Broker => format!("broker {name:?}"),
            ResourceKind::ClientMetrics => format!("client metrics {name:?}"),
            ResourceKind::Group => format!("group {name:?}"),
        };
        let shown = |key: &str, sign: &str, value: &str| {
            // An unknown setting may be a plugin's secret.
            let is_open =
                *kind != ResourceKind::Broker || broker_row(key).is_some_and(|row| row.kind != SettingType::Password);
            if is_open { format!("{key}{sign}{value:?}") } else { format!("{key}{sign}[hidden]") }
        };
        let change = |(key, change): &(String, SettingChange)| match change {
            SettingChange::Set(value) => shown(key, "=", value),
            SettingChange::Delete => format!("{key} deleted"),
            SettingChange::Append { items, .. } => shown(key, "+=", items),
            SettingChange::Subtract { items, .. } => shown(key, "-=", items),
        };
        match alteration {
            Alteration::Change(changes) => {
                self.note(format_args!("settings changed for {resource}: {}", listed(changes.iter().map(change))));
            }
            Alteration::Replace(all) => {
                let all = listed(all.iter().map(|(key, value)| shown(key, "=", value)));
                self.note(format_args!("settings replaced for {resource}: {all}"));
            }
        }
    }
}

/// Tracks administrative changes to completion, even if their clients have stopped waiting.
#[derive(Clone)]
pub struct AdminChanges {
    env: Env,
    /// One permit for each change that continues without its client.
    abandoned: Arc<Semaphore>,
}

impl AdminChanges {
    /// Creates a tracker with no changes.
    pub fn new(env: &Env) -> AdminChanges {
        AdminChanges { env: env.clone(), abandoned: Arc::new(Semaphore::new(ABANDONED_CHANGES_MAX)) }
    }

    /// Wraps a change that logs itself. If the caller stops waiting, because of a timeout or a closed connection, the
    /// change continues in a task: it may already be in progress, and its log line must not be lost.
    pub fn follow<F: Future + Send + 'static>(&self, change: F) -> AdminChange<F::Output> {
        AdminChange { changes: self.clone(), rest: Some(Box::pin(change)) }
    }
}

/// An administrative change that continues in a task if it is dropped before it completes.
pub struct AdminChange<T: 'static> {
    changes: AdminChanges,
    /// `None` once the change has completed.
    rest: Option<BoxFuture<'static, T>>,
}

impl<T> Future for AdminChange<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut TaskContext<'_>) -> Poll<T> {
        // Take the future out while it runs, so that it is not polled again after a panic.
        let mut rest = self.rest.take().expect("a change is not polled after its end");
        let outcome = rest.as_mut().poll(context);
        self.rest = outcome.is_pending().then_some(rest);
        outcome
    }
}

impl<T> Drop for AdminChange<T> {
    fn drop(&mut self) {
        // A node that is shutting down spawns no tasks.
        let Some(rest) = self.rest.take().filter(|_| !self.changes.env.has_ended()) else { return };
        match self.changes.abandoned.clone().try_acquire_owned() {
            Ok(place) => drop(self.changes.env.spawn(async move {
                rest.await;
                drop(place);
            })),
            Err(_) => tracing::warn!(
                "an administrative change might be missing from the log: the request was interrupted, and the broker \
                 cannot wait for the outcome because it is already tracking too many interrupted requests"
            ),
        }
    }
}

/// The changes that succeeded. `outcomes` must be in the same order as `changes`.
pub fn made<T, A, E>(changes: impl IntoIterator<Item = T>, outcomes: &[Result<A, E>]) -> impl Iterator<Item = T> {
    changes.into_iter().zip(outcomes).filter(|(_, outcome)| outcome.is_ok()).map(|(change, _)| change)
}

/// Joins the items with commas.
pub fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

/// The text with its control characters escaped, truncated if it is too long.
fn one_line(text: &str) -> String {
    let mut line = String::new();
    for character in text.chars().take(CHARACTERS_MAX) {
        match character.is_control() || matches!(character, '\u{2028}' | '\u{2029}') {
            true => line.extend(character.escape_default()),
            false => line.push(character),
        }
    }
    if text.chars().nth(CHARACTERS_MAX).is_some() { line + "…" } else { line }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_stays_one_short_line() {
        assert_eq!(one_line("żółw\n\u{1b}[0m\u{2028}"), "żółw\\n\\u{1b}[0m\\u{2028}");
        assert_eq!(one_line(&"ż".repeat(CHARACTERS_MAX + 1)), "ż".repeat(CHARACTERS_MAX) + "…");
    }
}
