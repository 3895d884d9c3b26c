//! Fault injection: a test can make the next requests of an API return an error, respond late, or not respond at all.
//!
//! An injected error follows the same path as an authorizer denial (`denials`), which knows where each response has an
//! error field. The fault counts as hit when a check first returns its error, so a request that does not name the
//! fault's topic does not consume it.
//!
//! Invariants: only `ottla dev` nodes have a fault table. Requests from brokers and their services never trigger a
//! fault. A request triggers at most one fault. The parts of a request that an injected error covers are not executed.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_wire::header::WireRequestHeader;

/// The maximum number of faults in a table. Exhausted faults are evicted to make space for new ones.
pub const REQUEST_FAULTS_MAX: usize = 1000;

/// The effect of a fault on a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FaultEffect {
    /// The request is rejected, either as a whole or for this topic only.
    Error { code: ErrorCode, topic: Option<String> },
    /// The response is sent no earlier than this long after the request arrived.
    Delay(Duration),
    /// The connection is closed instead of sending the response.
    Drop,
}

/// A fault: an effect, and the requests that it applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestFault {
    pub api_key: i16,
    pub effect: FaultEffect,
    pub node: Option<BrokerId>,
    pub client_id: Option<String>,
    /// The number of remaining requests that the fault applies to. `None` means all requests until the table is
    /// cleared.
    pub left: Option<u32>,
}

/// A fault in the table.
#[derive(Clone, Debug)]
pub struct InjectedFault {
    pub id: u64,
    pub fault: RequestFault,
    /// The number of requests that have triggered the fault.
    pub hits: u64,
}

/// The faults of a cluster, in the order in which they were added and in which they apply.
#[derive(Default)]
pub struct RequestFaults {
    /// The last assigned fault ID, and the faults.
    table: Mutex<(u64, Vec<InjectedFault>)>,
    /// Changes when the table is cleared, which ends the delays.
    cleared: watch::Sender<()>,
}

impl RequestFaults {
    /// Adds a fault. Returns `None` if the table is full and no fault is exhausted.
    pub fn add(&self, fault: RequestFault) -> Option<InjectedFault> {
        let (last_id, faults) = &mut *self.table.lock();
        if faults.len() >= REQUEST_FAULTS_MAX {
            faults.remove(faults.iter().position(|injected| injected.fault.left == Some(0))?);
        }
        *last_id += 1;
        faults.push(InjectedFault { id: *last_id, fault, hits: 0 });
        faults.last().cloned()
    }

    /// Returns all faults, including exhausted ones.
    pub fn list(&self) -> Vec<InjectedFault> {
        self.table.lock().1.clone()
    }

    /// Removes all faults, and releases delayed responses.
    pub fn clear(&self) {
        self.table.lock().1.clear();
        self.cleared.send_replace(());
    }
}

/// A client request on a node that has a fault table.
pub(crate) struct FaultTarget {
    faults: Arc<RequestFaults>,
    api_key: i16,
    node: BrokerId,
    client_id: Arc<str>,
    /// The error that was injected into this request, and the topic that it is limited to.
    error: OnceLock<(ErrorCode, Option<String>)>,
}

impl FaultTarget {
    /// Returns `None` if no fault matches this request.
    pub(crate) fn of(faults: &Arc<RequestFaults>, node: BrokerId, request: &WireRequestHeader) -> Option<FaultTarget> {
        let faults = Arc::clone(faults);
        let client_id = Arc::clone(&request.client_id);
        let target = FaultTarget { faults, api_key: request.api_key, node, client_id, error: OnceLock::new() };
        let is_awaited = target.faults.table.lock().1.iter().any(|injected| target.meets(&injected.fault));
        is_awaited.then_some(target)
    }

    /// Fails the request, or its part for `topic`, if an error fault applies.
    pub(crate) fn check(&self, topic: Option<&str>) -> Result<(), ErrorCode> {
        self.check_for(topic, |_| true)
    }

    /// As [`FaultTarget::check`], but only with an error that is `wanted`.
    pub(crate) fn check_for(&self, topic: Option<&str>, wanted: impl Fn(ErrorCode) -> bool) -> Result<(), ErrorCode> {
        let covers = |limit: &Option<String>| limit.is_none() || limit.as_deref() == topic;
        let applies = |effect: &FaultEffect| !matches!(effect, FaultEffect::Error { topic, .. } if !covers(topic));
        let is_wanted = |effect: &FaultEffect| matches!(effect, FaultEffect::Error { code, .. } if wanted(*code));
        if self.error.get().is_none()
            && let Some(FaultEffect::Error { code, topic }) = self.take(applies, is_wanted)
        {
            self.error.get_or_init(|| (code, topic));
        }
        self.error.get().filter(|(_, limit)| covers(limit)).map_or(Ok(()), |(code, _)| Err(*code))
    }

    /// Returns a copy whose injected error applies to all topics, or `None` if no error was injected.
    pub(crate) fn for_all_topics(&self) -> Option<Arc<FaultTarget>> {
        let faults = Arc::clone(&self.faults);
        let client_id = Arc::clone(&self.client_id);
        let error = OnceLock::from((self.error.get()?.0, None));
        Some(Arc::new(FaultTarget { faults, client_id, error, ..*self }))
    }

    /// Takes the delay or drop fault that applies to a finished response, together with a receiver that is notified
    /// when the table is cleared.
    pub(crate) fn take_for_response(&self) -> Option<(FaultEffect, watch::Receiver<()>)> {
        let cleared = self.faults.cleared.subscribe();
        let applies = |effect: &FaultEffect| !matches!(effect, FaultEffect::Error { .. });
        Some((self.take(applies, |_| self.error.get().is_none())?, cleared))
    }

    /// Finds the first fault that matches this request and satisfies `applies`. If it also satisfies `is_wanted`,
    /// records a hit and returns its effect.
    fn take(
        &self,
        applies: impl Fn(&FaultEffect) -> bool,
        is_wanted: impl Fn(&FaultEffect) -> bool,
    ) -> Option<FaultEffect> {
        let (_, faults) = &mut *self.faults.table.lock();
        let first = faults.iter_mut().find(|injected| self.meets(&injected.fault) && applies(&injected.fault.effect));
        let injected = first.filter(|injected| is_wanted(&injected.fault.effect))?;
        injected.hits += 1;
        injected.fault.left = injected.fault.left.map(|left| left - 1);
        Some(injected.fault.effect.clone())
    }

    fn meets(&self, fault: &RequestFault) -> bool {
        fault.api_key == self.api_key
            && fault.left != Some(0)
            && fault.node.is_none_or(|node| node == self.node)
            && fault.client_id.as_deref().is_none_or(|id| id == &*self.client_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: ErrorCode = ErrorCode::KafkaStorageError;

    fn error(topic: Option<&str>, left: Option<u32>) -> RequestFault {
        let effect = FaultEffect::Error { code: FULL, topic: topic.map(str::to_owned) };
        RequestFault { api_key: 0, effect, node: None, client_id: None, left }
    }

    fn request(faults: &Arc<RequestFaults>) -> FaultTarget {
        let faults = Arc::clone(faults);
        let error = OnceLock::new();
        FaultTarget { faults, api_key: 0, node: BrokerId(1), client_id: "app".into(), error }
    }

    #[test]
    fn an_error_counts_once_for_each_request_that_names_its_topic() {
        let faults = Arc::new(RequestFaults::default());
        faults.add(error(Some("orders"), Some(2)));
        let checked = |topics: &[&str]| {
            let request = request(&faults);
            topics.iter().map(|topic| request.check(Some(topic)).is_err()).collect::<Vec<_>>()
        };
        assert_eq!(checked(&["other"]), [false]);
        assert_eq!(checked(&["other", "orders", "orders", "other"]), [false, true, true, false]);
        assert_eq!(checked(&["orders"]), [true]);
        assert_eq!(checked(&["orders"]), [false]);
        assert_eq!(faults.list()[0].hits, 2);
    }

    #[test]
    fn a_fault_is_for_its_api_node_and_client_only() {
        let any = error(None, None);
        for (fault, expected) in [
            (RequestFault { api_key: 1, ..any.clone() }, Ok(())),
            (RequestFault { node: Some(BrokerId(2)), ..any.clone() }, Ok(())),
            (RequestFault { client_id: Some("other".into()), ..any.clone() }, Ok(())),
            (RequestFault { node: Some(BrokerId(1)), client_id: Some("app".into()), ..any }, Err(FULL)),
        ] {
            let faults = Arc::new(RequestFaults::default());
            faults.add(fault);
            assert_eq!(request(&faults).check(None), expected);
        }
    }

    #[test]
    fn each_request_meets_the_next_fault_only() {
        let faults = Arc::new(RequestFaults::default());
        let drop = RequestFault { effect: FaultEffect::Drop, ..error(None, Some(1)) };
        for fault in [drop.clone(), error(None, Some(1)), drop] {
            faults.add(fault);
        }
        let met = [(); 4].map(|()| {
            let request = request(&faults);
            (request.check(None).is_err(), request.take_for_response().is_some())
        });
        assert_eq!(met, [(false, true), (true, false), (false, true), (false, false)]);
    }

    #[test]
    fn only_spent_faults_make_room_in_a_full_table() {
        let faults = Arc::new(RequestFaults::default());
        (0..REQUEST_FAULTS_MAX).for_each(|_| assert!(faults.add(error(None, Some(1))).is_some()));
        assert!(faults.add(error(None, None)).is_none());
        assert_eq!(request(&faults).check(None), Err(FULL));
        assert!(faults.add(error(None, None)).is_some());
        assert_eq!((faults.list().len(), faults.list()[0].id), (REQUEST_FAULTS_MAX, 2));
    }
}
