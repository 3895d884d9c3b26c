//! Explains the authorization error of a command that failed.
//!
//! Invariant: a broker is queried only after it has denied a request, and the broker decides what the user may see.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use super::print_error;
use ottla_admin::refusals::RejectedRequest;
use ottla_base::phrases::printable;
use ottla_client::{ClientError, KafkaClient, take_denial};
use ottla_wire::schema::api_name;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);

thread_local! {
    /// The clients of the command that runs on this thread.
    static WATCHED: RefCell<Vec<WatchedClient>> = const { RefCell::new(Vec::new()) };
    static REQUIRED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// A client, and its identity as far as it can be determined from its properties.
pub(super) struct WatchedClient {
    pub client: KafkaClient,
    pub client_id: String,
    pub principal: Option<String>,
}

pub(super) fn watch(client: WatchedClient) {
    WATCHED.with_borrow_mut(|watched| watched.push(client));
}

/// Records the topic permission that an administrative command requires. Otherwise, if the command's first Metadata
/// request is denied, the broker would suggest producer or consumer ACLs.
pub(super) fn require(permission: &'static str) {
    REQUIRED.set(Some(permission));
}

/// Releases the watched clients. If the command has failed, first explains each client's last denied request.
pub(super) async fn finish(has_failed: bool) {
    for watched in WATCHED.take().into_iter().filter(|_| has_failed) {
        let Some(denial) = take_denial(&watched.client) else { continue };
        watched.explanation(&denial).await.iter().for_each(|line| print_error(&printable(line)));
    }
}

impl WatchedClient {
    async fn explanation(&self, denial: &ClientError) -> Vec<String> {
        let found = self.client.env().timeout(LOOKUP_TIMEOUT, self.client.refusals()).await.and_then(Result::ok);
        // Refusals are listed newest first.
        match found.iter().flat_map(|found| &found.refusals).find(|row| self.is_about(denial, row)) {
            Some(row) => {
                // A request for a producer ID names no topic, so the broker's suggested fix guesses the topic from
                // earlier requests.
                let is_guess = row.resource_type == "CLUSTER"
                    && row.remedies.iter().flat_map(|it| &it.commands).any(|it| it.contains("--topic"));
                let remedies = match REQUIRED.get().filter(|_| row.api == "Metadata") {
                    Some(permission) => vec![format!("This command requires {permission} on the topic.")],
                    None if is_guess => Vec::new(),
                    None => remedy_lines(row),
                };
                std::iter::once(format!("{}.", row.reason)).chain(remedies).collect()
            }
            None => {
                let principal = self.principal.as_deref().unwrap_or("this client's principal");
                vec![format!("Check the ACLs of {principal}: {denial}.")]
            }
        }
    }

    fn is_about(&self, denial: &ClientError, row: &RejectedRequest) -> bool {
        let ClientError::Refused { refusal, api, .. } = denial else { return false };
        !row.is_allowed_now
            && api_name(*api).is_none_or(|name| name == row.api)
            && row.client_id == self.client_id
            && row.error == refusal.code.name()
            && self.principal.as_ref().is_none_or(|principal| *principal == row.principal)
            && (row.resource_type == "CLUSTER" || refusal.subject.contains(&row.resource))
    }
}

/// Formats the commands that would allow a request, each indented below its purpose.
pub(super) fn remedy_lines(row: &RejectedRequest) -> Vec<String> {
    let mut lines = Vec::new();
    for remedy in &row.remedies {
        lines.push(format!("  {}:", remedy.purpose));
        lines.extend(remedy.commands.iter().map(|command| format!("    {command}")));
    }
    lines
}
