//! Runs slow post-processing of a finished snapshot on its own thread, where it cannot delay an fsync.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use super::messages::Shared;

/// A background file operation. It has exclusive access to its files until it has been joined.
#[derive(Debug)]
pub(super) struct Task {
    is_finished: Arc<AtomicBool>,
    is_cancelled: Arc<AtomicBool>,
    thread: JoinHandle<io::Result<()>>,
}

impl Task {
    /// Runs `work` on a new thread, and wakes the data thread at the end. `work` must poll its argument, which
    /// is a cancellation flag.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(super) fn spawn(
        shared: Arc<Shared>,
        work: impl FnOnce(&AtomicBool) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (is_finished, is_cancelled) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let (finished, cancelled) = (is_finished.clone(), is_cancelled.clone());
        let run = move || {
            let result = work(&cancelled);
            finished.store(true, Ordering::Release);
            shared.waker.wake();
            result
        };
        let thread = thread::Builder::new().name("aof-base".to_owned()).spawn(run)?;
        Ok(Self { is_finished, is_cancelled, thread })
    }

    /// Returns true if the work has finished, so [`Task::join`] will not block.
    pub(super) fn is_finished(&self) -> bool {
        self.is_finished.load(Ordering::Acquire)
    }

    /// Cancels unfinished work, waits for the thread and returns its result.
    pub(super) fn join(self) -> io::Result<()> {
        self.is_cancelled.store(true, Ordering::Relaxed);
        let panicked = |_| Err(io::Error::other("the thread that prepares the new AOF base panicked"));
        self.thread.join().unwrap_or_else(panicked)
    }
}
