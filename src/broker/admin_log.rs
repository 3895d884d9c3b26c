//! The log of administrative changes: what was changed, by which principal, from which address.
//!
//! Invariants: a change is logged once in the cluster, where it is decided, and after it was made; also if its client
//! has stopped waiting. A line is one line of bounded length, and holds no secret.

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

/// The longest description of a change, and the longest principal.
const CHARACTERS_MAX: usize = 2000;

/// Administrative changes that are followed to their end although no client waits for them any more.
const ABANDONED_CHANGES_MAX: usize = 1024;

/// Logs the changes of one request.
#[derive(Clone, Default)]
pub struct AdminLog {
    /// `None`: the request changes nothing, or another node logs it.
    client: Option<(Arc<Principal>, IpAddr)>,
}

impl AdminLog {
    /// The log of the changes that `principal` asks for from `address`.
    pub fn new(principal: Arc<Principal>, address: IpAddr) -> AdminLog {
        AdminLog { client: Some((principal, address.to_canonical())) }
    }

    /// The same log, which stays silent if `is_silent`: for a request that only validates.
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
            // A setting that is not known may be a secret of a plugin.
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

/// Follows administrative changes to their end, also when no client waits for them any more.
#[derive(Clone)]
pub struct AdminChanges {
    env: Env,
    /// A permit for each change that goes on without its client.
    abandoned: Arc<Semaphore>,
}

impl AdminChanges {
    /// No changes yet.
    pub fn new(env: &Env) -> AdminChanges {
        AdminChanges { env: env.clone(), abandoned: Arc::new(Semaphore::new(ABANDONED_CHANGES_MAX)) }
    }

    /// Wraps a change that logs itself. If the caller stops waiting, because of a timeout or a closed connection, the
    /// change goes on in a task: it may be under way, and its line must not be lost.
    pub fn follow<F: Future + Send + 'static>(&self, change: F) -> AdminChange<F::Output> {
        AdminChange { changes: self.clone(), rest: Some(Box::pin(change)) }
    }
}

/// An administrative change that goes on in a task if it is dropped before its end.
pub struct AdminChange<T: 'static> {
    changes: AdminChanges,
    /// `None` once it has ended.
    rest: Option<BoxFuture<'static, T>>,
}

impl<T> Future for AdminChange<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut TaskContext<'_>) -> Poll<T> {
        // It is out of its place while it runs, so that one that panics is not run again.
        let mut rest = self.rest.take().expect("a change is not polled after its end");
        let outcome = rest.as_mut().poll(context);
        self.rest = outcome.is_pending().then_some(rest);
        outcome
    }
}

impl<T> Drop for AdminChange<T> {
    fn drop(&mut self) {
        // A node that is ending starts nothing.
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

/// Those of the changes that were made; `outcomes` are in their order.
pub fn made<T, A, E>(changes: impl IntoIterator<Item = T>, outcomes: &[Result<A, E>]) -> impl Iterator<Item = T> {
    changes.into_iter().zip(outcomes).filter(|(_, outcome)| outcome.is_ok()).map(|(change, _)| change)
}

/// The items with commas between them.
pub fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

/// The text with its control characters escaped, cut off if it is too long.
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
