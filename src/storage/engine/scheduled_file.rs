//! A file that storage maintenance writes through the scheduler.
//!
//! It is synced in small steps, because the kernel would otherwise write it in one burst that stalls commits. Without
//! producers, each step is synced while the next one is written.
//!
//! Invariant: at most one sync is in progress, and its error is returned by a later call. The kernel reports a failed
//! write only once.

use std::io;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;

use super::blocking::{LazyJob, start_job};
use super::direct::HUGE_PAGE_BYTES;
use super::disk::DiskFile;
use super::io_budget::IoClass;
use super::scheduler::IoScheduler;
use super::volume::shrink_in_steps;

/// Each write has at most [`super::io_budget::SLICE_BYTES`].
pub(super) struct ScheduledFile {
    pub file: Arc<dyn DiskFile>,
    pub scheduler: Arc<IoScheduler>,
    pub class: IoClass,
    pub syncing: Mutex<Option<LazyJob<io::Result<()>>>>,
}

impl ScheduledFile {
    fn start_sync(&self) -> io::Result<()> {
        self.wait_for_sync()?;
        let file = self.file.clone();
        let sync: LazyJob<_> = Arc::new(LazyLock::new(Box::new(move || file.sync())));
        start_job(&self.scheduler.env, self.syncing.lock().insert(sync).clone());
        Ok(())
    }

    fn wait_for_sync(&self) -> io::Result<()> {
        let Some(sync) = self.syncing.lock().take() else { return Ok(()) };
        LazyLock::force(&sync).as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()))
    }
}

impl Drop for ScheduledFile {
    /// An abandoned draft is deleted next, and a sync in progress would keep its bytes on disk.
    fn drop(&mut self) {
        let _ = self.wait_for_sync();
    }
}

impl DiskFile for ScheduledFile {
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read(buffer, at)
    }

    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.scheduler.wait_for_turn(self.class, bytes.len());
        self.file.write(bytes, at)?;
        let ends_step = self.scheduler.may_block && (at + bytes.len() as u64).is_multiple_of(HUGE_PAGE_BYTES as u64);
        match self.scheduler.has_producers() {
            true if ends_step || self.scheduler.is_limited(self.class) => self.sync(),
            false if ends_step => self.start_sync(),
            _ => Ok(()),
        }
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        shrink_in_steps(&*self.file, length, &self.scheduler)?;
        self.file.set_length(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn sync(&self) -> io::Result<()> {
        self.wait_for_sync()?;
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;
    use ottla_base::env::Env;

    const STEP: u64 = HUGE_PAGE_BYTES as u64;

    /// Each sync waits for its outcome.
    struct GatedFile(Mutex<mpsc::Receiver<io::Result<()>>>);

    impl DiskFile for GatedFile {
        fn read(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
            Ok(0)
        }

        fn length(&self) -> io::Result<u64> {
            Ok(0)
        }

        fn write(&self, _: &[u8], _: u64) -> io::Result<()> {
            Ok(())
        }

        fn sync(&self) -> io::Result<()> {
            self.0.lock().recv_timeout(Duration::from_secs(60)).map_err(io::Error::other)?
        }
    }

    fn gated(capacity: usize) -> (ScheduledFile, mpsc::SyncSender<io::Result<()>>) {
        let (gate, outcomes) = mpsc::sync_channel(capacity);
        let scheduler = Arc::new(IoScheduler::new(&Env::real(), true));
        let file = Arc::new(GatedFile(Mutex::new(outcomes)));
        (ScheduledFile { file, scheduler, class: IoClass::Immediate, syncing: Mutex::default() }, gate)
    }

    #[tokio::test]
    async fn a_sync_beside_the_writes_reports_its_error_later() {
        let next_step: fn(&ScheduledFile) -> io::Result<()> = |file| file.write(&[0], 2 * STEP - 1);
        for later_call in [next_step, ScheduledFile::sync] {
            let (file, gate) = gated(0);
            file.write(&[0], STEP - 1).unwrap();
            file.write(&[0], STEP).unwrap();
            gate.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
            drop(gate);
            assert_eq!(later_call(&file).unwrap_err().kind(), io::ErrorKind::StorageFull);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn beside_producers_a_write_waits_for_its_own_sync() {
        let (file, gate) = gated(1);
        file.scheduler.note_commit(1, Duration::ZERO);
        gate.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
        assert_eq!(file.write(&[0], STEP - 1).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
