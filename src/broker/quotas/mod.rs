//! Client quotas: the effective quotas, the usage of each client, and throttle times (KIP-13, 124, 219, 546, 599, 612).
//!
//! ```text
//! image ──► limits by resource ──► account of a client ──► its meter ──► throttle time
//! ```
//!
//! `api::throttling` throttles clients that exceed a quota.
//!
//! Invariants: a resource without any quota is not measured. Quotas apply to each broker separately.

mod addresses;
mod limits;
mod meters;
mod window;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::time::Instant;

use addresses::{AddressLimits, AddressMeters};
use limits::QuotaLimits;
use meters::{AccountMeters, Meter};
use ottla_base::env::Env;
use ottla_config::BrokerSettings;
use ottla_metadata::{
    CONSUMER_BYTE_RATE, CONTROLLER_MUTATION_RATE, ClientQuotas, PRODUCER_BYTE_RATE, REQUEST_PERCENTAGE,
};

pub use limits::QuotaAccount;
pub use meters::Reading;
pub use window::Windows;

/// What a quota limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of Fetch responses.
    Fetch,
    /// Time spent on requests, in percent of a thread.
    Request,
    /// Partitions created and deleted.
    ControllerMutation,
}

impl Resource {
    pub const ALL: [Resource; 4] =
        [Resource::Produce, Resource::Fetch, Resource::Request, Resource::ControllerMutation];

    /// The name in Kafka's metrics (`QuotaType`).
    pub const fn name(self) -> &'static str {
        match self {
            Resource::Produce => "Produce",
            Resource::Fetch => "Fetch",
            Resource::Request => "Request",
            Resource::ControllerMutation => "ControllerMutation",
        }
    }

    /// The name of its quota.
    pub const fn key(self) -> &'static str {
        match self {
            Resource::Produce => PRODUCER_BYTE_RATE,
            Resource::Fetch => CONSUMER_BYTE_RATE,
            Resource::Request => REQUEST_PERCENTAGE,
            Resource::ControllerMutation => CONTROLLER_MUTATION_RATE,
        }
    }
}

/// The quotas of one image.
#[derive(Default)]
struct EffectiveQuotas {
    quotas: ClientQuotas,
    by_resource: [QuotaLimits; 4],
    addresses: AddressLimits,
}

/// The effective quotas and the usage of all clients.
pub struct Quotas {
    env: Env,
    created_at: Instant,
    windows: Windows,
    mutation_windows: Windows,
    effective: ArcSwap<EffectiveQuotas>,
    meters: [AccountMeters; 4],
    addresses: AddressMeters,
}

/// A client's meter and its bound.
pub struct BoundedMeter {
    meter: Arc<Meter>,
    bound: Option<f64>,
}

impl Quotas {
    /// Starts with no quotas.
    pub fn new(env: &Env, settings: &BrokerSettings) -> Arc<Quotas> {
        let windows = Windows::of(settings.quota_window_num, settings.quota_window_size_seconds);
        let mutation_windows =
            Windows::of(settings.controller_quota_window_num, settings.controller_quota_window_size_seconds);
        Arc::new(Quotas {
            env: env.clone(),
            created_at: env.now(),
            windows,
            mutation_windows,
            effective: ArcSwap::default(),
            meters: Default::default(),
            addresses: AddressMeters::default(),
        })
    }

    /// Applies the quotas of an image. Quotas for host names take effect once the names are resolved.
    pub fn follow(self: &Arc<Self>, quotas: &ClientQuotas) {
        if self.effective.load().quotas.is_same(quotas) {
            return;
        }
        let (addresses, names) = AddressLimits::of(quotas);
        let by_resource = Resource::ALL.map(|resource| QuotaLimits::of(quotas, resource.key()));
        self.effective.store(Arc::new(EffectiveQuotas { quotas: quotas.clone(), by_resource, addresses }));
        if names.is_empty() {
            return;
        }
        let of_task = Arc::clone(self);
        let quotas = quotas.clone();
        self.env.spawn(async move {
            for (name, rate) in names {
                match of_task.env.net().resolve(&name).await {
                    Ok(found) => of_task.add_addresses(&quotas, &found, rate),
                    Err(failure) => {
                        let why = "cannot resolve the host name in a client quota, so the quota has no effect";
                        tracing::warn!(name, %failure, "{why}");
                    }
                }
            }
        });
    }

    /// Adds the addresses of a host name, unless the quotas have changed in the meantime.
    fn add_addresses(&self, quotas: &ClientQuotas, found: &[IpAddr], rate: f64) {
        let current = self.effective.load();
        if !current.quotas.is_same(quotas) {
            return;
        }
        let mut addresses = current.addresses.clone();
        found.iter().for_each(|address| addresses.add(*address, rate));
        let by_resource = Resource::ALL.map(|resource| QuotaLimits::of(quotas, resource.key()));
        self.effective.store(Arc::new(EffectiveQuotas { quotas: quotas.clone(), by_resource, addresses }));
    }

    /// True if any quota is set for this resource.
    pub fn watch(&self, resource: Resource) -> bool {
        !self.effective.load().by_resource[resource as usize].is_empty()
    }

    /// The meter and the bound of a client; `None` if nothing is set for this resource.
    pub fn measured(&self, resource: Resource, user: &Arc<str>, client: &Arc<str>) -> Option<BoundedMeter> {
        let effective = self.effective.load();
        let limits = &effective.by_resource[resource as usize];
        if limits.is_empty() {
            return None;
        }
        let account = limits.account(user, client);
        let bound = limits.bound(&account);
        Some(BoundedMeter { meter: self.meters[resource as usize].of(&account, self.now_ms()), bound })
    }

    /// The account to which a client's usage is charged, and its quota; `None` if it has none.
    pub fn bound_of(&self, resource: Resource, user: &Arc<str>, client: &Arc<str>) -> Option<(QuotaAccount, f64)> {
        let limits = &self.effective.load().by_resource[resource as usize];
        let account = limits.account(user, client);
        limits.bound(&account).map(|bound| (account, bound))
    }

    /// Records that a client has used `value`; returns its throttle time in milliseconds.
    pub fn record(&self, resource: Resource, measured: &BoundedMeter, value: f64) -> u64 {
        let wait_ms = measured.meter.record(self.windows, value, measured.bound, self.now_ms());
        match resource {
            // Requests queue up meanwhile, so Kafka limits this throttle time to one window.
            Resource::Request => wait_ms.min(self.windows.window_ms),
            _ => wait_ms,
        }
    }

    /// Reverts usage that was recorded earlier.
    pub fn take_back(&self, measured: &BoundedMeter, value: f64) {
        measured.meter.record(self.windows, -value, None, self.now_ms());
    }

    /// Records that partitions are created or deleted; returns the throttle time in milliseconds. With `strict` a time
    /// above 0 means that nothing may be created or deleted.
    pub fn mutate(&self, measured: &BoundedMeter, partitions: usize, strict: bool) -> u64 {
        let Some(bound) = measured.bound else { return 0 };
        measured.meter.take(self.mutation_windows, partitions as f64, bound, strict, self.now_ms())
    }

    /// Records the throttle time of a client for the metrics.
    pub fn throttled(&self, measured: &BoundedMeter, wait_ms: u64) {
        measured.meter.throttled(wait_ms, self.now_ms());
    }

    /// The largest burst that a client can use without being certain to be throttled.
    pub fn burst(&self, measured: &BoundedMeter) -> Option<f64> {
        measured.bound.map(|bound| bound * self.windows.whole_seconds())
    }

    /// Records a new connection; returns how long it has to wait if it is above the creation rate of its address.
    pub fn connected(&self, address: IpAddr) -> Option<Duration> {
        let effective = self.effective.load();
        if effective.addresses.is_empty() {
            return None;
        }
        let bound = effective.addresses.bound(address)?;
        let wait_ms = self.addresses.connected(address, self.windows, bound, self.now_ms());
        (wait_ms > 0).then(|| Duration::from_millis(wait_ms))
    }

    /// The usage of every account for a resource, in order.
    pub fn readings(&self, resource: Resource) -> Vec<(QuotaAccount, Reading)> {
        let effective = self.effective.load();
        let limits = &effective.by_resource[resource as usize];
        let windows = match resource {
            Resource::ControllerMutation => self.mutation_windows,
            _ => self.windows,
        };
        self.meters[resource as usize].read(windows, |account| limits.bound(account), self.now_ms())
    }

    fn now_ms(&self) -> u64 {
        (self.env.now() - self.created_at).as_millis() as u64
    }

    /// Applies a quota without an image, for tests: connections per second from an address.
    #[doc(hidden)]
    pub fn limit_address(self: &Arc<Self>, address: &str, rate: f64) {
        use ottla_metadata::{CONNECTION_CREATION_RATE, ClusterImage, MetadataRecord, QuotaEntity, QuotaValue};
        let entity = QuotaEntity::Ip(Some(address.to_owned()));
        let key = CONNECTION_CREATION_RATE.to_owned();
        let value = Some(QuotaValue(rate));
        let image = ClusterImage::default().replay(&[MetadataRecord::ClientQuota { entity, key, value }]);
        self.follow(&image.client_quotas);
    }
}
