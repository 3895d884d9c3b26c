//! A point-in-time view of the registry, limited to what one caller may see. The console uses it to run many queries
//! without waiting.
//!
//! Invariants: a snapshot grants no permission that the routes do not grant. Taking one creates no topic, and contacts
//! no other node while the registry has no topic.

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

/// A view of everything registered before the snapshot was taken or, if there is no leader, of this node's state.
#[derive(Clone)]
pub struct RegistrySnapshot {
    registry: SchemaRegistry,
    state: Arc<RegistryState>,
    permissions: SubjectPermissions,
}

impl SchemaRegistry {
    /// Takes a snapshot. Returns `None` if no schema was ever registered.
    pub async fn snapshot(&self, caller: &Caller) -> Result<Option<RegistrySnapshot>, WebError> {
        if self.0.follower.topic_id().is_none() {
            return Ok(None);
        }
        let state = self.read(Freshness::Preferred, |state| std::future::ready(Ok(state))).await?;
        Ok(Some(RegistrySnapshot {
            registry: self.clone(),
            state,
            permissions: SubjectPermissions(Some(caller.clone())),
        }))
    }

    /// Like [`SchemaRegistry::work`], for the steps of a long-running task such as a search. Only one such job runs at
    /// a time, so together they use at most one core.
    pub async fn work_exclusive<T>(&self, job: impl FnOnce(&mut SchemaWorker) -> T + Send + 'static) -> T
    where
        T: Send + 'static,
    {
        let turn = Arc::clone(&self.0.long_work).lock_owned().await;
        let job = move |worker: &mut SchemaWorker| {
            // The job keeps holding the lock even if the caller stops waiting.
            let _turn = turn;
            job(worker)
        };
        self.work(job).await
    }
}

impl RegistrySnapshot {
    /// The response of the route `GET /path?query`. The query must not specify a `format`.
    pub fn get<T: DeserializeOwned>(&self, path: &[&str], query: &str) -> Result<T, WebError> {
        let (call, response) = reading_route(path, query, self.permissions.clone())?;
        call.authorize()?;
        let body = response(&call, &self.state, &mut self.registry.worker())?;
        serde_json::from_slice(&body).map_err(|why| WebError::new(500, why.to_string()))
    }

    /// True if the caller has the permission that `GET /path` requires. The check is not written to the audit log.
    pub fn allows(&self, path: &[&str]) -> bool {
        self.allows_method("GET", path)
    }

    /// Like [`RegistrySnapshot::allows`], for any method.
    pub fn allows_method(&self, method: &str, path: &[&str]) -> bool {
        is_allowed(method, path, self.permissions.clone())
    }

    /// Finds the schema that a record references. The subject only selects the context.
    pub fn schema(&self, named: SchemaRef, subject: &str) -> Result<FoundSchema, WebError> {
        let state = &*self.state;
        let permissions = &self.permissions;
        let found = match named {
            SchemaRef::Id(id) => find_id(permissions, state, &state.resolve_alias(&subject::normalized(subject)), id),
            SchemaRef::Guid(guid) => readable(permissions, state.with_guid(guid), named),
        };
        FoundSchema::of(state, found?)
    }
}
