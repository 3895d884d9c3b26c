//! Requests to the workers of one Connect cluster.
//!
//! Invariants: at most `ADMITTED_MAX` admin requests wait for a cluster, and `ACTIVE_MAX` of them use its workers. Each
//! has a deadline. It finds a worker with a small request that may go to several, and sends all else to that one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::responses::RawWorker;
use ottla_admin::connect::WORKER_ERROR;
use ottla_base::env::Env;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::memory::{FairPermit, FairPool};
use ottla_config::connect::{ConnectSettings, connect_clusters};
use ottla_config::{Config, JavaOptions};
use ottla_peer::web::{self, Method, WebRequest};
use ottla_security::Secret;
use ottla_security::web_access::{WebAccess, basic_login};

/// Far fewer than the console's connections, which a slow worker therefore cannot use up.
const ADMITTED_MAX: usize = 64;
/// Bounds the memory for responses, and the load on the workers.
const ACTIVE_MAX: usize = 4;
/// Enough for several thousand connectors whose tasks have all failed.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Of the response to `GET /`.
const IDENTITY_BYTES_MAX: usize = 64 << 10;
/// A worker responds to the restart of a task only after the old task has stopped, which alone can take 5 seconds.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a session waits for one worker before it also tries the next.
const FAILOVER_DELAY_MAX: Duration = Duration::from_secs(1);

ottla_base::message_error! {
    /// A key store or trust store for the workers cannot be used. The text names the setting.
    pub struct ConnectStoreError;
}

/// Why a read has no result.
pub(crate) struct WorkerReadError {
    /// The HTTP status, if the worker responded.
    pub status: Option<u16>,
    pub message: String,
}

/// The workers of one cluster.
pub(crate) struct ConnectWorkers {
    env: Env,
    pub settings: Arc<ConnectSettings>,
    java: JavaOptions,
    authorization: Option<Secret>,
    admitted: FairPool,
    active: Semaphore,
    /// The index of the worker that responded last.
    preferred: AtomicUsize,
}

/// One admin request's use of the workers.
pub(crate) struct WorkerSession<'a> {
    workers: &'a ConnectWorkers,
    access: WebAccess,
    deadline: Instant,
    /// The index of the worker that has responded.
    current: usize,
    /// The Kafka cluster that the workers belong to, if they report it.
    pub kafka_cluster_id: Option<String>,
    _admitted: FairPermit,
    _active: SemaphorePermit<'a>,
}

/// Reads the key stores and trust stores of all Connect clusters, so that a mistake fails startup.
pub async fn check_stores(env: &Env, config: &Config) -> Result<(), ConnectStoreError> {
    for settings in connect_clusters(config) {
        ConnectWorkers::new(env, settings, config.java()).access().await?;
    }
    Ok(())
}

impl ConnectWorkers {
    pub(crate) fn new(env: &Env, settings: ConnectSettings, java: &JavaOptions) -> ConnectWorkers {
        let credentials = settings.user_info.as_ref().and_then(|secret| secret.reveal().split_once(':'));
        ConnectWorkers {
            env: env.clone(),
            authorization: credentials.map(|(user, password)| basic_login(user, password)),
            settings: Arc::new(settings),
            java: java.clone(),
            admitted: FairPool::new(ADMITTED_MAX),
            active: Semaphore::new(ACTIVE_MAX),
            preferred: AtomicUsize::new(0),
        }
    }

    /// Waits for a free slot, and finds a worker that responds. Both count toward the timeout.
    pub(crate) async fn session(&self, owner: &Arc<str>) -> Result<WorkerSession<'_>, ApiError> {
        let ConnectSettings { name, timeout, .. } = &*self.settings;
        let deadline = self.env.now() + *timeout;
        let admitted = self.admitted.try_take(owner, 1).ok_or_else(|| {
            let message = format!("too many requests are waiting for Connect cluster {name}; try again later");
            ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message)
        })?;
        let active = self.env.timeout(*timeout, self.active.acquire()).await.and_then(Result::ok);
        let active = active.ok_or_else(|| self.failure(&self.timed_out()))?;
        let access = self.access().await.map_err(|error| self.failure(&error.0))?;
        let mut session = WorkerSession {
            workers: self,
            access,
            deadline,
            current: self.preferred.load(Ordering::Relaxed),
            kafka_cluster_id: None,
            _admitted: admitted,
            _active: active,
        };
        let (index, worker) = session.find_worker().await?;
        self.preferred.store(index, Ordering::Relaxed);
        session.current = index;
        session.kafka_cluster_id = worker.kafka_cluster_id;
        Ok(session)
    }

    /// The stores are read for each session, so that renewed certificates need no restart.
    async fn access(&self) -> Result<WebAccess, ConnectStoreError> {
        let Some(url) = self.settings.urls.iter().find(|url| url.starts_with("https:")).cloned() else {
            return Ok(WebAccess::default());
        };
        let settings = Arc::clone(&self.settings);
        let java = self.java.clone();
        let read = move || WebAccess::to(&url, &settings.ssl, &java, &|path| std::fs::read(path));
        let named = |why| ConnectStoreError(format!("invalid {}ssl.* settings: {why}", self.settings.prefix));
        self.env.blocking(read).await.map_err(named)
    }

    fn failure(&self, why: &str) -> ApiError {
        ApiError::new(WORKER_ERROR, format!("cannot query Connect cluster {}: {why}", self.settings.name))
    }

    fn timed_out(&self) -> String {
        let ConnectSettings { timeout, prefix, .. } = &*self.settings;
        format!("no response within {} ms ({prefix}timeout.ms)", timeout.as_millis())
    }

    /// Explains a status that is not a success. The body is not quoted, because it may contain secrets.
    pub(crate) fn rejection(&self, status: u16) -> String {
        let prefix = &self.settings.prefix;
        let advice = match status {
            300..=399 => format!("redirects are not followed; check {prefix}urls"),
            401 | 403 => format!("check {prefix}basic.auth.user.info"),
            409 => "the workers are rebalancing; try again".to_owned(),
            _ => "see the worker's log".to_owned(),
        };
        format!("HTTP status {status}: {advice}")
    }
}

impl WorkerSession<'_> {
    /// The error names the worker.
    pub(crate) async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, WorkerReadError> {
        self.read_from(self.current, path, RESPONSE_BYTES_MAX).await
    }

    /// As [`WorkerSession::read`], for a response that the request needs. After a failure, the next session begins with
    /// another worker.
    pub(crate) async fn require<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        self.read(path).await.map_err(|failure| {
            self.workers.preferred.store((self.current + 1) % self.workers.settings.urls.len(), Ordering::Relaxed);
            self.workers.failure(&failure.message)
        })
    }

    /// Sends a change, and returns the status. It has a timeout of its own.
    pub(crate) async fn send(&self, method: Method, path: &str) -> Result<u16, String> {
        let ConnectWorkers { env, settings, authorization, .. } = self.workers;
        let base = &settings.urls[self.current];
        let url = format!("{base}{path}");
        let access = WebAccess { timeout: CHANGE_TIMEOUT, ..self.access.clone() };
        let request = WebRequest { url: &url, authorization: authorization.as_ref(), form: Some("") };
        let response = web::send_direct(env, &access, method, &request, RESPONSE_BYTES_MAX).await;
        response.map(|(status, _)| status).map_err(|failure| format!("{base}: {failure}"))
    }

    /// The first worker that responds, with its index.
    async fn find_worker(&self) -> Result<(usize, RawWorker), ApiError> {
        let ConnectWorkers { env, settings, .. } = self.workers;
        let count = settings.urls.len();
        // The last worker gets at least half of the timeout.
        let delay = FAILOVER_DELAY_MAX.min(settings.timeout / 2 / u32::try_from(count).unwrap_or(u32::MAX));
        let mut untried = (0..count).map(|step| (self.current + step) % count);
        let mut attempts = FuturesUnordered::new();
        let mut failures = Vec::new();
        loop {
            if let Some(index) = untried.next() {
                attempts.push(async move {
                    self.read_from::<RawWorker>(index, "/", IDENTITY_BYTES_MAX).await.map(|worker| (index, worker))
                });
            }
            match env.timeout(delay, attempts.next()).await {
                Some(Some(Ok(response))) => return Ok(response),
                Some(Some(Err(failure))) => failures.push(failure.message),
                Some(None) => return Err(self.workers.failure(&failures.join("; "))),
                None => {}
            }
        }
    }

    async fn read_from<T: DeserializeOwned>(
        &self,
        index: usize,
        path: &str,
        bytes_max: usize,
    ) -> Result<T, WorkerReadError> {
        let ConnectWorkers { env, settings, authorization, .. } = self.workers;
        let base = &settings.urls[index];
        let url = format!("{base}{path}");
        let access = WebAccess { timeout: self.deadline.saturating_duration_since(env.now()), ..self.access.clone() };
        let request = WebRequest { url: &url, authorization: authorization.as_ref(), form: None };
        let response = web::send_direct(env, &access, Method::GET, &request, bytes_max).await;
        let status = response.as_ref().ok().map(|(status, _)| *status);
        let parsed = match response {
            // The parser's error may quote the body.
            Ok((200, body)) => serde_json::from_slice(&body)
                .map_err(|_| "the response is not that of Kafka Connect 2.3 or later".to_owned()),
            Ok((status, _)) => Err(self.workers.rejection(status)),
            Err(_) if env.now() >= self.deadline => Err(self.workers.timed_out()),
            Err(failure) => Err(failure.to_string()),
        };
        parsed.map_err(|why| WorkerReadError { status, message: format!("{base}: {why}") })
    }
}
