//! The queue of requests to this node's controller.
//!
//! Invariant: every request gets exactly one response: its decision, `NOT_CONTROLLER` (it had no effect) or
//! `REQUEST_TIMED_OUT` (it may take effect).

use tokio::sync::{mpsc, oneshot, watch};

use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::{ApiError, ErrorCode};

/// The capacity of the queue. Further requests wait for a free slot.
pub const REQUESTS_MAX: usize = 1024;

/// A queued request of any type.
pub trait Queued: Send {
    fn decide(&mut self, round: &mut Round);
    /// Responds to the request once the outcome of its round is known.
    fn release(self: Box<Self>, outcome: Result<(), ApiError>);
}

struct QueuedChange<R: ControllerRequest> {
    request: Option<R>,
    response: Option<Result<R::Answer, ApiError>>,
    reply: oneshot::Sender<Result<R::Answer, ApiError>>,
}

impl<R: ControllerRequest> Queued for QueuedChange<R> {
    fn decide(&mut self, round: &mut Round) {
        self.response = self.request.take().map(|request| round.gated(|round| request.decide(round)));
    }

    fn release(self: Box<Self>, outcome: Result<(), ApiError>) {
        let QueuedChange { response, reply, .. } = *self;
        // The sender may have stopped waiting.
        let _ = reply.send(outcome.and_then(|()| response.ok_or_else(not_controller)?));
    }
}

/// The error returned by a node that is not the active controller.
pub fn not_controller() -> ApiError {
    ApiError::new(ErrorCode::NotController, "This is not the correct controller for this cluster.")
}

/// A handle for submitting requests to this node's controller. Cheap to clone.
#[derive(Clone)]
pub struct RequestQueue {
    pub queue: mpsc::Sender<Box<dyn Queued>>,
    /// The controller epoch while this controller is active.
    pub active: watch::Receiver<Option<i32>>,
}

impl RequestQueue {
    /// Submits a request and waits until the round that decides it has been applied.
    pub async fn request<R: ControllerRequest>(&self, request: R) -> Result<R::Answer, ApiError> {
        let (reply, response) = oneshot::channel();
        let queued = Box::new(QueuedChange { request: Some(request), response: None, reply });
        self.queue.send(queued).await.map_err(|_| not_controller())?;
        response.await.map_err(|_| not_controller())?
    }

    /// True if this controller is active: its claim has been applied, and it still leads as far as it knows.
    pub fn is_active(&self) -> bool {
        self.active.borrow().is_some()
    }
}
