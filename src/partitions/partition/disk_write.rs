//! Waiting for the engine to complete a write.

use tokio::sync::oneshot;

use ottla_storage::engine::StorageFailure;

/// A queued write. Dropping this does not cancel it.
pub(super) struct DiskWrite(oneshot::Receiver<bool>);

impl DiskWrite {
    /// Returns the completion callback for the engine, and the handle that waits for it.
    pub(super) fn new() -> (impl FnOnce(Result<(), StorageFailure>) + Send + 'static, DiskWrite) {
        DiskWrite::after(|_| {})
    }

    /// Like `new`, but runs `then` before the wait ends.
    pub(super) fn after(
        then: impl FnOnce(&Result<(), StorageFailure>) + Send + 'static,
    ) -> (impl FnOnce(Result<(), StorageFailure>) + Send + 'static, DiskWrite) {
        let (sender, receiver) = oneshot::channel();
        let done = move |outcome| {
            then(&outcome);
            // The task that waited may have ended.
            let _ = sender.send(outcome.is_ok());
        };
        (done, DiskWrite(receiver))
    }

    /// Resolves when the write is on disk, or has failed.
    pub(super) async fn succeeded(self) -> bool {
        self.0.await.unwrap_or(false)
    }
}
