//! Routes for requests that brokers forward to the active controller, for use while brokers leave or fail.
//!
//! A broker that was removed or is isolated may still respond, with an error. Every retriable error therefore advances
//! [`Destination::Any`]: from the client's usual broker through each broker that was live at the start, and then around
//! again.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::client::KafkaClient;
use crate::error::{BrokerAddress, ClientError};
use crate::metadata::advertised;
use crate::routes::{Destination, Routes};
use ottla_base::env::BoxFuture;

struct BrokerRotation {
    usual: Arc<dyn Routes>,
    /// `None` is the broker that `usual` chooses.
    turns: Vec<Option<BrokerAddress>>,
    failures: AtomicUsize,
}

impl KafkaClient {
    /// Returns a client that switches to another of the currently live brokers after each retriable error. It starts
    /// with the bootstrap address, so it also works where the advertised addresses are unreachable.
    pub async fn rotating(&self) -> Result<KafkaClient, ClientError> {
        let live = self.metadata(Some(&[])).await?.brokers;
        let live = live.iter().map(|broker| Some(advertised(broker.node_id.0, &broker.host, broker.port)));
        let usual = Arc::clone(&self.routes);
        let turns = std::iter::once(None).chain(live).collect();
        Ok(KafkaClient { routes: Arc::new(BrokerRotation { usual, turns, failures: 0.into() }), ..self.clone() })
    }
}

impl Routes for BrokerRotation {
    fn find<'a>(&'a self, to: Destination<'a>, timeout: Duration) -> BoxFuture<'a, Result<BrokerAddress, ClientError>> {
        Box::pin(async move {
            match (to, &self.turns[self.failures.load(Ordering::Relaxed) % self.turns.len()]) {
                (Destination::Any, Some(broker)) => Ok(broker.clone()),
                _ => self.usual.find(to, timeout).await.inspect_err(|error| self.invalidate(to, error)),
            }
        })
    }

    fn invalidate(&self, to: Destination<'_>, error: &ClientError) {
        self.failures.fetch_add(usize::from(matches!(to, Destination::Any)), Ordering::Relaxed);
        self.usual.invalidate(to, error);
    }
}
