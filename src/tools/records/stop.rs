//! Lets a command stop a running producer or consumer early.

use tokio::sync::watch;

/// A request to stop. It cannot be withdrawn once made, and clones share it.
#[derive(Clone, Default)]
pub struct StopRequest(watch::Sender<bool>);

impl StopRequest {
    pub fn make(&self) {
        self.0.send_replace(true);
    }

    /// Returns the output of `work`, or `None` if a stop is requested first or was already requested.
    pub async fn unless_requested<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut made = self.0.subscribe();
        tokio::select! {
            biased;
            _ = made.wait_for(|is_made| *is_made) => None,
            output = work => Some(output),
        }
    }
}
