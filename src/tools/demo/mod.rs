//! The sample shop of `ottla dev --demo`: orders with schemas, a lagging consumer group, and a job queue.
//!
//! * `setup` creates the topics, schemas and group settings.
//! * `storefront` produces the records.
//! * `consumers` and `mailer` are the two consumer groups and the share group.
//!
//! Invariants: every topic has a retention limit, and none is created after startup, so disk usage is bounded. A topic
//! with records keeps its settings, so the demo can resume in a reused data directory and never deletes the user's
//! records. The shop uses ordinary connections and retries silently after an error, because users inject faults and
//! change its topics.

mod consumers;
mod error;
mod mailer;
mod names;
mod setup;
mod storefront;

use std::sync::Arc;

use crate::remote_registry::RemoteRegistry;
use consumers::Pace;
use names::BILLING_GROUP;
use ottla_base::env::Env;
use ottla_client::{Address, Connector, KafkaClient};
use storefront::Storefront;

pub use error::DemoError;
pub use names::{DEAD_LETTERS, LAGGING_GROUP, ORDERS, QUEUE_GROUP};

/// A shop whose topics exist and have records.
pub struct DemoShop {
    storefront: Storefront,
}

impl DemoShop {
    /// Creates whatever is missing, and backfills the last few minutes of orders unless recent ones exist. Needs a
    /// stack of [`ottla_schemas::STACK_BYTES`].
    pub async fn prepare(client: &KafkaClient, registry: Arc<RemoteRegistry>) -> Result<DemoShop, DemoError> {
        let partitions = setup::create_topics(client).await?;
        setup::configure_queue(client).await?;
        let storefront = Storefront { partitions, schemas: setup::register_schemas(registry).await? };
        storefront.backfill(client).await?;
        Ok(DemoShop { storefront })
    }

    /// Runs the shop in tasks of `env`, until those are aborted. `brokers` are plaintext listeners.
    pub fn start(self, env: &Env, brokers: &[Address]) {
        let client = |id: &str| KafkaClient::new(Connector::plaintext(env), brokers.to_vec(), id);
        env.spawn(self.storefront.run(client("shop-storefront")));
        env.spawn(consumers::run(BILLING_GROUP, Pace::KeepsUp, client(BILLING_GROUP), client(BILLING_GROUP)));
        env.spawn(consumers::run(LAGGING_GROUP, Pace::Lags, client(LAGGING_GROUP), client(LAGGING_GROUP)));
        env.spawn(mailer::run(client(QUEUE_GROUP)));
    }
}
