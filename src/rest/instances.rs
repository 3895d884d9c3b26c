//! The v2 consumer instances on this node.
//!
//! Invariants: an instance is visible only to the principal that created it, and serves one request at a time. It
//! expires when it has been idle for the timeout, never during a request. All instances share one memory pool for
//! prefetched records and for responses; only the few reads that are actively being processed hold additional memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, Semaphore, watch};
use tokio::time::Instant;

use crate::format::EmbeddedFormat;
use ottla_base::env::Env;
use ottla_base::memory::{FairPermit, FairPool};
use ottla_client::GroupConsumer;
use ottla_web::{Caller, WebError};

const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long an idle instance survives after its authentication has expired, so that its client can return with a new
/// token.
const AUTH_EXPIRY_GRACE: Duration = Duration::from_secs(10);
const MEMORY_BYTES_MIN: usize = 16 << 20;
const MEMORY_BYTES_MAX: usize = 256 << 20;
/// The memory pool's size divided by this value is the number of reads that may be active at once.
const WORK_BYTES: usize = 8 << 20;

/// The limits of consumer instances.
#[derive(Clone, Debug)]
pub struct RestSettings {
    /// An instance expires after this long without a request.
    pub instance_timeout: Duration,
    /// The maximum time that a read waits, unless its instance overrides it.
    pub request_timeout: Duration,
    pub instances_max: usize,
    /// The maximum total size of the keys and values that a read returns.
    pub response_bytes_max: usize,
    /// True if the default isolation level is `read_committed`.
    pub reads_committed: bool,
    /// `ottla.rest.url`.
    pub url: Option<String>,
}

pub(crate) struct RestInstances {
    env: Env,
    pub(crate) settings: RestSettings,
    /// One permit for each byte.
    pub(crate) memory: Arc<Semaphore>,
    /// One permit for each read that is converting records to JSON, or whose response does not fit into `memory`.
    pub(crate) work_permits: FairPool,
    /// One for each instance.
    slots: FairPool,
    table: Arc<Mutex<InstanceTable>>,
    pub consumed_records: AtomicU64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InstanceKey {
    pub principal: Arc<str>,
    pub group: String,
    pub name: String,
}

/// The settings that control how an instance responds to reads.
#[derive(Clone, Copy)]
pub(crate) struct InstanceReadSettings {
    pub format: EmbeddedFormat,
    /// `fetch.min.bytes`: a read returns early once it has more than this. With `None`, it waits for its whole timeout.
    pub bytes_min: Option<usize>,
    /// `consumer.request.timeout.ms`.
    pub timeout: Duration,
}

pub(crate) struct RestInstance {
    pub habits: InstanceReadSettings,
    /// Reserved for the compiled pattern of its last subscription.
    pub subscription_memory: Mutex<Option<FairPermit>>,
    consumer: Arc<tokio::sync::Mutex<GroupConsumer>>,
    last_used: Mutex<Instant>,
    /// The caller of the most recent request.
    caller: Mutex<Caller>,
    has_ended: watch::Sender<bool>,
    slot: Mutex<FairPermit>,
}

/// Exclusive access to an instance's consumer for one request.
pub(crate) struct RestInstanceGuard {
    pub consumer: OwnedMutexGuard<GroupConsumer>,
    instance: Arc<RestInstance>,
    env: Env,
}

#[derive(Default)]
struct InstanceTable {
    instances: BTreeMap<InstanceKey, Arc<RestInstance>>,
    /// True while a task is checking for idle instances. The task runs as long as any instance exists.
    has_sweeper: bool,
    has_stopped: bool,
}

impl RestInstances {
    pub(crate) fn new(env: &Env, settings: RestSettings) -> RestInstances {
        let bytes = env.memory().shares().consumer_response_bytes.clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX);
        let memory = Arc::new(Semaphore::new(bytes));
        let table = Arc::default();
        let consumed_records = AtomicU64::new(0);
        let work_permits = FairPool::new(bytes / WORK_BYTES);
        let slots = FairPool::new(settings.instances_max);
        RestInstances { env: env.clone(), settings, memory, work_permits, slots, table, consumed_records }
    }

    pub(crate) fn count(&self) -> usize {
        self.table.lock().instances.len()
    }

    /// Closes all instances and rejects new ones.
    pub(crate) async fn stop(&self) {
        let instances = {
            let mut table = self.table.lock();
            table.has_stopped = true;
            std::mem::take(&mut table.instances)
        };
        let ends: Vec<_> = instances.into_values().map(RestInstance::end).collect();
        self.env.timeout(STOP_TIMEOUT, join_all(ends)).await;
    }

    pub(crate) fn add(
        &self,
        key: InstanceKey,
        caller: &Caller,
        habits: InstanceReadSettings,
        consumer: GroupConsumer,
    ) -> Result<(), WebError> {
        let mut table = self.table.lock();
        let most = self.settings.instances_max;
        if table.has_stopped {
            return Err(WebError::new(50302, "This node is shutting down."));
        }
        if table.instances.contains_key(&key) {
            let InstanceKey { group, name, .. } = key;
            return Err(WebError::new(40902, format!("Consumer instance {name} already exists in group {group}.")));
        }
        let slot = self.slots.try_take(&key.principal, 1).ok_or_else(|| {
            let why = format!("This node allows at most {most} consumer instances (ottla.rest.consumer.instances.max)");
            WebError::new(
                42901,
                format!(
                    "Too many consumer instances. {why}. A single principal can use up to 80% of the capacity not used \
                     by other principals."
                ),
            )
        })?;
        let consumer = Arc::new(consumer.into());
        let last_used = Mutex::new(self.env.now());
        let instance = RestInstance {
            habits,
            subscription_memory: Mutex::default(),
            consumer,
            last_used,
            caller: Mutex::new(caller.clone()),
            has_ended: watch::Sender::new(false),
            slot: slot.into(),
        };
        table.instances.insert(key, Arc::new(instance));
        if !std::mem::replace(&mut table.has_sweeper, true) {
            self.env.spawn(sweep(self.env.clone(), Arc::clone(&self.table), self.settings.instance_timeout));
        }
        Ok(())
    }

    pub(crate) fn find(&self, key: &InstanceKey, caller: &Caller) -> Result<Arc<RestInstance>, WebError> {
        let table = self.table.lock();
        let instance = table.instances.get(key).ok_or_else(not_found)?;
        (*instance.last_used.lock(), *instance.caller.lock()) = (self.env.now(), caller.clone());
        Ok(Arc::clone(instance))
    }

    /// Removes an instance and waits until it has left its group. It leaves the group even if the caller stops waiting.
    pub(crate) async fn remove(&self, key: &InstanceKey) -> Result<(), WebError> {
        let instance = self.table.lock().instances.remove(key).ok_or_else(not_found)?;
        _ = self.env.spawn(instance.end()).await;
        Ok(())
    }
}

impl RestInstance {
    /// Acquires the consumer, after waiting for earlier requests to finish.
    pub async fn turn(self: &Arc<Self>, env: &Env) -> Result<RestInstanceGuard, WebError> {
        let consumer = Arc::clone(&self.consumer).lock_owned().await;
        if *self.has_ended.borrow() {
            return Err(not_found());
        }
        Ok(RestInstanceGuard { consumer, instance: Arc::clone(self), env: env.clone() })
    }

    /// Completes when the instance starts closing, and returns the error for a read that this interrupts.
    pub async fn ended(&self) -> WebError {
        _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
        not_found()
    }

    async fn end(self: Arc<Self>) {
        self.has_ended.send_replace(true);
        self.slot.lock().force(0);
        self.consumer.lock().await.unsubscribe().await;
    }
}

impl Drop for RestInstanceGuard {
    fn drop(&mut self) {
        *self.instance.last_used.lock() = self.env.now();
    }
}

async fn sweep(env: Env, table: Arc<Mutex<InstanceTable>>, timeout: Duration) {
    loop {
        env.sleep(SWEEP_INTERVAL).await;
        let idle_for = |instance: &RestInstance| env.now() - *instance.last_used.lock();
        let quiet = |(key, it): (&InstanceKey, &Arc<RestInstance>)| {
            (idle_for(it) >= AUTH_EXPIRY_GRACE).then(|| (key.clone(), it.caller.lock().clone()))
        };
        let callers = Vec::from_iter(table.lock().instances.iter().filter_map(quiet));
        let mut logged_out = BTreeSet::new();
        for (key, caller) in callers {
            logged_out.extend(caller.check_login().await.is_err().then_some(key));
        }
        let mut table = table.lock();
        table.instances.retain(|key, instance| {
            let timeout = if logged_out.contains(key) { timeout.min(AUTH_EXPIRY_GRACE) } else { timeout };
            let is_idle = idle_for(instance) >= timeout && instance.consumer.try_lock().is_ok();
            if is_idle {
                tracing::info!(
                    "REST consumer {:?} in group {:?} expired after being idle for {timeout:?}",
                    key.name,
                    key.group
                );
                env.spawn(Arc::clone(instance).end());
            }
            !is_idle
        });
        if table.instances.is_empty() {
            table.has_sweeper = false;
            return;
        }
    }
}

fn not_found() -> WebError {
    WebError::new(40403, "Consumer instance not found.")
}
