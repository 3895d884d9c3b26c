//! The shop of `ottla dev --demo`: orders with schemas, a consumer group that lags, and a job queue.
//!
//! * `setup` creates the topics, schemas and group settings.
//! * `storefront` produces the records.
//! * `consumers` and `mailer` are the two consumer groups and the share group.
//!
//! Invariants: every topic has a retention, and none is created after startup, so disk usage is bounded. A topic with
//! records keeps its settings, so the demo continues in a kept directory and deletes no record of the user.
//! The shop uses ordinary connections, and retries silently after an error, because users inject faults and change its
//! topics.

mod consumers;
mod mailer;
mod setup;
mod storefront;

use std::fmt;
use std::sync::Arc;

use crate::records::SchemaLoadFailure;
use crate::remote_registry::RemoteRegistry;
use consumers::Pace;
use ottla_base::env::Env;
use ottla_client::{Address, ClientError, Connector, KafkaClient};
use storefront::Storefront;

pub const ORDERS: &str = "shop.orders";
pub const DEAD_LETTERS: &str = "dlq.shop.emails";
pub const LAGGING_GROUP: &str = "shop-analytics";
pub const QUEUE_GROUP: &str = "shop-mailers";
const PAYMENTS: &str = "shop.payments";
const STOCK: &str = "shop.stock";
const EMAILS: &str = "shop.emails";
const LATER_EMAILS: &str = "shop.emails.later";
const BILLING_GROUP: &str = "shop-billing";

/// A shop whose topics exist and have records.
pub struct DemoShop {
    storefront: Storefront,
}

/// Why the shop could not be set up.
#[derive(Debug)]
pub enum DemoError {
    Cluster(ClientError),
    /// A topic has one of the shop's names, and records that are not the shop's.
    ForeignTopic(&'static str),
    Schema {
        subject: String,
        failure: SchemaLoadFailure,
    },
}

impl DemoShop {
    /// Creates what is missing, and produces the orders of the last minutes unless there are some. Needs a stack of
    /// [`ottla_schemas::STACK_BYTES`].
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

impl From<ClientError> for DemoError {
    fn from(error: ClientError) -> DemoError {
        DemoError::Cluster(error)
    }
}

impl fmt::Display for DemoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DemoError::Cluster(error) => write!(f, "cannot set up the shop's topics: {error}"),
            DemoError::ForeignTopic(topic) => write!(
                f,
                "topic {topic} already has records, and lacks the demo's retention settings, which would delete \
                 them. Use another --data-dir or --seed, or delete the topic"
            ),
            DemoError::Schema { subject, failure } => {
                write!(f, "cannot register subject {subject}: {}", String::from(failure.clone()))
            }
        }
    }
}
