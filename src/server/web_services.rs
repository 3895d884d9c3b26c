//! Binds the ports of the console, the schema registry and the REST proxy, and connects these services to the broker.
//!
//! Invariant: a service whose listener is not set opens no port and runs no code. The registry also serves the proxy,
//! the console and topics with schema validation, and is created when one of them first needs it.

use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};

use super::console_port::ConsolePort;
use ottla_api::{Services, in_process_client};
use ottla_base::env::spawn_critical;
use ottla_broker::deadlines::millis;
use ottla_broker::diagnostics::groups::run_lag_sampler;
use ottla_broker::principal::Principal;
use ottla_config::{HttpAddress, PublicUrl, later_settings};
use ottla_metrics as table;
use ottla_monitoring::ServiceSeries;
use ottla_registry::{RegistryDependencies, SchemaRegistry};
use ottla_rest::{RestProxy, RestSettings};
use ottla_web::WebListener;

pub(super) type LazyRegistry = LazyLock<SchemaRegistry, Box<dyn FnOnce() -> SchemaRegistry + Send>>;

pub(super) struct WebServices {
    registry: Arc<LazyRegistry>,
    registry_listener: Option<Arc<WebListener>>,
    proxy: Option<(Arc<WebListener>, Arc<RestProxy>)>,
    console: Option<ConsolePort>,
}

impl WebServices {
    /// Binds the ports. Clients wait in the kernel's accept queue until [`WebServices::open`]. The error is a sentence
    /// for the operator.
    ///
    /// The console's default port is used only if `is_program` is true. A broker embedded in another program must
    /// configure the port explicitly.
    pub(super) async fn bind(
        services: &Arc<Services>,
        registry: Arc<LazyRegistry>,
        cluster_id: &str,
        is_program: bool,
    ) -> Result<Arc<WebServices>, String> {
        let config = services.config.load_full();
        let broker = config.broker();
        let later = later_settings(&config);
        let registry_listener = listener(services, "registry", &broker.ottla_registry_listener).await?;
        let proxy = listener(services, "rest", &broker.ottla_rest_listener).await?.map(|listener| {
            let settings = RestSettings {
                instance_timeout: millis(broker.ottla_rest_consumer_instance_timeout_ms),
                request_timeout: millis(broker.ottla_rest_consumer_request_timeout_ms),
                instances_max: broker.ottla_rest_consumer_instances_max.unsigned_abs() as usize,
                response_bytes_max: broker.ottla_rest_consumer_request_bytes_max.unsigned_abs() as usize,
                reads_committed: later.ottla_rest_consumer_isolation_level.eq_ignore_ascii_case("read_committed"),
                url: PublicUrl::parse(&later.ottla_rest_url).map(|url| url.origin + &url.prefix),
            };
            (listener, RestProxy::new(&services.env, cluster_id.to_owned(), SchemaRegistry::clone(&registry), settings))
        });
        let of_console = Arc::clone(&registry);
        let of_console = Box::new(move || SchemaRegistry::clone(&of_console));
        let console = ConsolePort::bind(services, cluster_id, of_console, is_program).await?;
        Ok(Arc::new(WebServices { registry, registry_listener, proxy, console }))
    }

    pub(super) fn open(&self, services: &Arc<Services>) {
        if let Some(listener) = &self.registry_listener {
            self.registry.start();
            spawn_critical(
                &services.env,
                "schema registry listener",
                Arc::clone(listener).serve(Arc::new(SchemaRegistry::clone(&self.registry))),
            );
        }
        if let Some((listener, proxy)) = &self.proxy {
            spawn_critical(&services.env, "REST proxy listener", Arc::clone(listener).serve(proxy.clone()));
        }
        if let Some(console) = &self.console {
            console.open(&services.env);
            let sampled = Arc::clone(services);
            services.env.spawn(async move { run_lag_sampler(&sampled.group_lags).await });
        }
    }

    /// Makes the REST proxy's consumers leave their groups.
    pub(super) async fn stop(&self) {
        if let Some((_, proxy)) = &self.proxy {
            proxy.stop().await;
        }
    }

    /// Logs where the services listen.
    pub(super) fn announce(&self) {
        for (_, name, listener) in self.listeners() {
            tracing::info!("{name}: {}", listener.describe());
        }
    }

    /// The metric series of the services that are in use.
    pub(super) fn readings(&self) -> Vec<ServiceSeries> {
        let mut readings = Vec::new();
        let mut note = |metric, labels: &[&str], value: u64| {
            readings.push(ServiceSeries {
                metric,
                labels: labels.iter().map(|label| (*label).to_owned()).collect(),
                value,
            });
        };
        for (service, _, listener) in self.listeners() {
            let figures = listener.figures();
            note(&table::HTTP_CONNECTIONS, &[service], figures.connections as u64);
            figures
                .answers
                .iter()
                .for_each(|(status, n)| note(&table::HTTP_REQUESTS, &[service, &status.to_string()], *n));
        }
        if let Some(figures) = LazyLock::get(&self.registry).and_then(SchemaRegistry::figures) {
            note(&table::REGISTRY_SUBJECTS, &[], figures.subjects as u64);
            note(&table::REGISTRY_VERSIONS, &[], figures.versions as u64);
            note(&table::REGISTRY_BYTES, &[], figures.bytes as u64);
            note(&table::REGISTRY_SKIPPED, &[], figures.skipped_records);
            note(&table::REGISTRY_REFUSED, &[], figures.rejected_records);
        }
        if let Some(figures) = self.proxy.as_ref().map(|(_, proxy)| proxy.figures()) {
            note(&table::REST_INSTANCES, &[], figures.instances);
            note(&table::REST_RECORDS, &["produced"], figures.produced_records);
            note(&table::REST_RECORDS, &["failed"], figures.failed_records);
            note(&table::REST_RECORDS, &["consumed"], figures.consumed_records);
        }
        readings
    }

    /// The active listeners, each with its name in metrics and its name in the log.
    fn listeners(&self) -> impl Iterator<Item = (&'static str, &'static str, &WebListener)> {
        let registry = self.registry_listener.iter().map(|listener| ("registry", "schema registry", &**listener));
        let console = self.console.iter().map(|console| ("console", "console", &*console.listener));
        console.chain(registry).chain(self.proxy.iter().map(|(listener, _)| ("rest", "REST proxy", &**listener)))
    }
}

/// Sets up this node's schema registry, which Produce uses for schema validation from now on.
pub(super) fn registry(services: &Arc<Services>, cluster_id: &str) -> Arc<LazyRegistry> {
    let running = Arc::downgrade(services);
    let here = (Ipv4Addr::LOCALHOST, 0).into();
    let client =
        move |id: &str| Some(in_process_client(&running.upgrade()?, Principal::of_service("ottla-registry"), here, id));
    let parts = RegistryDependencies {
        env: services.env.clone(),
        config: Arc::clone(&services.config),
        images: services.metadata.watch(),
        cluster_id: cluster_id.to_owned(),
        client: Arc::new(client),
    };
    let registry: Arc<LazyRegistry> = Arc::new(LazyLock::new(Box::new(|| SchemaRegistry::new(parts))));
    let of_check = registry.clone();
    services
        .schema_check
        .get_or_init(|| Box::new(move |topic, strategies, batch| of_check.check_batch(topic, strategies, batch)));
    registry
}

/// Binds the port that `ottla.{service}.listener` specifies. Nodes share their settings, so a controller-only node
/// ignores it.
async fn listener(
    services: &Arc<Services>,
    service: &'static str,
    wanted: &str,
) -> Result<Option<Arc<WebListener>>, String> {
    let Some(address) = HttpAddress::parse(wanted) else { return Ok(None) };
    if !services.config.load().has_role("broker") {
        tracing::info!("ottla.{service}.listener is ignored: this node is not a broker");
        return Ok(None);
    }
    let client_id = if service == "rest" { "ottla-rest" } else { "ottla-registry" };
    let bound = WebListener::bind(services, &address, client_id).await;
    bound.map(|listener| Some(Arc::new(listener))).map_err(|why| format!("ottla.{service}.listener={wanted}: {why}"))
}
