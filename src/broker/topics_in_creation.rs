//! Topics whose creation this broker has requested from the controller, until they exist.
//!
//! Invariants: only one creation request for a topic is in flight, however many clients need it. A guard ends the
//! creation when it is dropped, so that a cancelled or panicking creation never blocks the next.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use ottla_base::ids::TopicName;

/// The names of the topics being created. Cheap to clone: clones share the same set.
#[derive(Clone, Default)]
pub struct InflightTopicCreations(Arc<CreationState>);

#[derive(Default)]
struct CreationState {
    names: Mutex<BTreeSet<TopicName>>,
    released: Notify,
}

/// The exclusive claim to create one topic.
pub struct CreationGuard {
    topics: InflightTopicCreations,
    name: TopicName,
}

impl InflightTopicCreations {
    /// Claims the creation of `name`; `None` if it is already being created.
    pub fn claim(&self, name: &str) -> Option<CreationGuard> {
        let name = TopicName::from(name);
        let claimed = self.0.names.lock().insert(Arc::clone(&name));
        claimed.then(|| CreationGuard { topics: self.clone(), name })
    }

    /// Waits until `name` is not being created.
    pub async fn released(&self, name: &str) {
        loop {
            // Create this before checking the set, so that a release in between still wakes it.
            let released = self.0.released.notified();
            if !self.0.names.lock().contains(name) {
                return;
            }
            released.await;
        }
    }
}

impl CreationGuard {
    /// The topic that may be created.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl Drop for CreationGuard {
    fn drop(&mut self) {
        self.topics.0.names.lock().remove(&self.name);
        self.topics.0.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use super::*;

    #[tokio::test]
    async fn a_topic_is_claimed_once_at_a_time() {
        let topics = InflightTopicCreations::default();
        let claim = topics.claim("a").expect("it is free");
        assert!(topics.claim("a").is_none());
        assert!(topics.claim("b").is_some());

        let mut waiting = std::pin::pin!(topics.released("a"));
        let first_look = std::future::poll_fn(|task| Poll::Ready(waiting.as_mut().poll(task))).await;
        assert!(first_look.is_pending());
        drop(claim);
        waiting.await;
        assert!(topics.claim("a").is_some());
    }
}
