//! Probes brokers that may have crashed, so that they are fenced before their sessions expire.
//!
//! When a process exits, its connections close and nothing listens on its port. So the controller connects to each
//! broker whose connection closed, whose heartbeat is late, or that has not yet sent a heartbeat to a new controller.
//! If the connection is refused twice, the process has exited and the broker is fenced immediately. Any other outcome
//! is inconclusive: a machine that is powered off or unreachable does not refuse connections.
//!
//! Invariant: fencing is always safe; a broker that was fenced by mistake returns with its next heartbeat.

use std::io::ErrorKind;
use std::time::Duration;

use crate::controller::tasks::ControllerTasks;
use ottla_base::ids::BrokerId;

/// The interval between checks for late heartbeats.
const PAUSE: Duration = Duration::from_millis(500);

/// How long a connection attempt may take, and the pause before the second one.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl ControllerTasks {
    /// Probes brokers that may have crashed, and fences those that have. Runs forever.
    pub async fn probe_suspect_brokers(self) {
        let mut active = self.requests.active.clone();
        let overdue = self.settings.heartbeat_interval * 5 / 4;
        let mut pause = PAUSE;
        loop {
            pause = (pause * 2).min(PAUSE);
            tokio::select! {
                biased;
                // An exiting process may close this connection before its listening port, so probe again soon.
                () = self.sessions.connection_closed() => pause = RETRY_PAUSE / 2,
                // The previous controller's process may have exited.
                changed = active.changed() => if changed.is_err() { return },
                () = self.env().sleep(pause) => {}
            }
            if !self.requests.is_active() {
                continue;
            }
            let now = self.env().now();
            let suspects = self.sessions.suspects(&self.published.image(), overdue, now);
            let probes = suspects.into_iter().map(async |(id, epoch)| {
                let is_gone = self.is_gone(id).await && self.sessions.end(id, epoch, now);
                if is_gone {
                    tracing::warn!(broker = %id, "fencing the broker before its session expires, because it \
                        refuses connections");
                }
                is_gone
            });
            if futures_util::future::join_all(probes).await.contains(&true) {
                self.fence_expired_brokers().await;
            }
        }
    }

    /// True if it is certain that no process is listening on the broker's endpoint.
    async fn is_gone(&self, id: BrokerId) -> bool {
        self.is_connection_refused(id).await && {
            self.env().sleep(RETRY_PAUSE).await;
            self.is_connection_refused(id).await
        }
    }

    async fn is_connection_refused(&self, id: BrokerId) -> bool {
        let image = self.published.image();
        let endpoints = image.brokers.by_id(id).map(|broker| &broker.endpoints[..]).unwrap_or_default();
        let endpoint = endpoints.iter().find(|endpoint| endpoint.listener == self.settings.broker_listener);
        let Some(endpoint) = endpoint else { return false };
        let connected = self.env().net().connect(&endpoint.host, endpoint.port);
        let connected = self.env().timeout(CONNECT_TIMEOUT, connected).await;
        matches!(connected, Some(Err(failure)) if failure.kind() == ErrorKind::ConnectionRefused)
    }
}
