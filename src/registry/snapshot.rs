//! The registry at one moment, as one caller may see it: for the console, which asks much of it without waiting.
//!
//! Invariants: a snapshot gives no right that the routes do not give. Taking one creates no topic, and asks no other
//! node while the registry has none.

use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::SchemaRef;
use crate::finding::FoundSchema;
use crate::reads::{find_id, readable};
use crate::registry::{Freshness, SchemaRegistry};
use crate::routes::{is_allowed, reading_route};
use crate::state::RegistryState;
use crate::subject::{self, SubjectPermissions};
use crate::worker::SchemaWorker;
use ottla_web::{Caller, WebError};

/// What was registered before it was taken; without a leader, what this node knows.
#[derive(Clone)]
pub struct RegistrySnapshot {
    registry: SchemaRegistry,
    state: Arc<RegistryState>,
    rights: SubjectPermissions,
}

impl SchemaRegistry {
    /// `None` if no schema was ever registered.
    pub async fn snapshot(&self, caller: &Caller) -> Result<Option<RegistrySnapshot>, WebError> {
        if self.0.follower.topic_id().is_none() {
            return Ok(None);
        }
        let state = self.read(Freshness::Preferred, |state| std::future::ready(Ok(state))).await?;
        Ok(Some(RegistrySnapshot { registry: self.clone(), state, rights: SubjectPermissions(Some(caller.clone())) }))
    }

    /// As [`SchemaRegistry::work`], for the steps of work that lasts, such as a search. One such job runs at a time, so
    /// all of them together take one core at most.
    pub async fn work_in_turn<T>(&self, job: impl FnOnce(&mut SchemaWorker) -> T + Send + 'static) -> T
    where
        T: Send + 'static,
    {
        let turn = Arc::clone(&self.0.long_work).lock_owned().await;
        let job = move |worker: &mut SchemaWorker| {
            // The job keeps its turn if the caller stops waiting.
            let _turn = turn;
            job(worker)
        };
        self.work(job).await
    }
}

impl RegistrySnapshot {
    /// The answer of the route `GET /path?query`, where the query names no `format`.
    pub fn get<T: DeserializeOwned>(&self, path: &[&str], query: &str) -> Result<T, WebError> {
        let (call, response) = reading_route(path, query, self.rights.clone())?;
        call.demand()?;
        let body = response(&call, &self.state, &mut self.registry.worker())?;
        serde_json::from_slice(&body).map_err(|why| WebError::new(500, why.to_string()))
    }

    /// True if the caller has the right that `GET /path` demands. Not for the audit log.
    pub fn allows(&self, path: &[&str]) -> bool {
        self.allows_to("GET", path)
    }

    /// As [`RegistrySnapshot::allows`], for any method.
    pub fn allows_to(&self, method: &str, path: &[&str]) -> bool {
        is_allowed(method, path, self.rights.clone())
    }

    /// The schema that a record names. The subject only picks the context.
    pub fn schema(&self, named: SchemaRef, subject: &str) -> Result<FoundSchema, WebError> {
        let state = &*self.state;
        let permissions = &self.rights;
        let found = match named {
            SchemaRef::Id(id) => find_id(permissions, state, (&state.aliased(&subject::normalized(subject)), id)),
            SchemaRef::Guid(guid) => readable(permissions, state.with_guid(guid), named),
        };
        FoundSchema::of(state, found?)
    }
}
