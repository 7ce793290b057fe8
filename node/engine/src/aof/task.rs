//! Runs slow post-processing of a finished snapshot on a background thread, before the snapshot becomes the
//! AOF base.

use std::fmt;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use super::Aof;
use super::directory::Directory;
use super::manifest::BaseFormat;
use super::order::{Event, Order};
use super::translate::translate;
use crate::rdb::read::LoadOptions;

/// A background file operation that produces one [`Event`]. It has exclusive access to its files until then.
pub(super) struct Task {
    is_over: Arc<AtomicBool>,
    is_unwanted: Arc<AtomicBool>,
    thread: JoinHandle<Event>,
}

impl Task {
    /// Runs `work` on a new thread. `work` must poll its argument, which is a cancellation flag. `wake`
    /// becomes readable when the work has finished.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn begin(
        wake: Arc<OwnedFd>,
        work: impl FnOnce(&AtomicBool) -> Event + Send + 'static,
    ) -> io::Result<Self> {
        let (is_over, is_unwanted) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let (over, unwanted) = (is_over.clone(), is_unwanted.clone());
        let run = move || {
            let event = work(&unwanted);
            over.store(true, Ordering::Release);
            // The write fails only if the eventfd counter is full, in which case it is already readable.
            let _ = rustix::io::write(&*wake, &1u64.to_ne_bytes());
            event
        };
        let thread = thread::Builder::new().name("aof-base".to_owned()).spawn(run)?;
        Ok(Self { is_over, is_unwanted, thread })
    }

    /// Returns true if the work has finished, so [`Task::end`] will not block.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Joins the thread and returns its event. Unfinished work is cancelled, which takes a few milliseconds.
    pub fn end(self) -> Event {
        self.is_unwanted.store(true, Ordering::Relaxed);
        let panicked =
            |_| Event::Installed(Err(io::Error::other("the thread that prepares the new AOF base panicked")));
        self.thread.join().unwrap_or_else(panicked)
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").field("is_over", &self.is_over).finish_non_exhaustive()
    }
}

impl Aof {
    /// Installs a finished base. If the AOF is enabled, the writer thread does so and keeps the current
    /// incremental file. Otherwise a background task makes the base the only file in `directory`.
    ///
    /// # Errors
    /// Fails if the thread or the eventfd cannot be created.
    pub fn install(&mut self, format: BaseFormat, directory: impl FnOnce() -> Directory) -> io::Result<()> {
        if self.is_on() {
            self.send(Order::Install(format));
            return Ok(());
        }
        let (wake, mut directory) = (self.waker()?, directory());
        self.task = Some(Task::begin(wake, move |_| {
            let result = directory.install_base(format, 0, false);
            if result.is_ok() {
                directory.delete_history();
            }
            Event::Installed(result)
        })?);
        Ok(())
    }

    /// Starts converting the finished snapshot at `path` into a file of commands.
    ///
    /// # Errors
    /// Fails if the thread or the eventfd cannot be created.
    pub fn translate(&mut self, path: PathBuf, options: LoadOptions, databases: usize) -> io::Result<()> {
        let (wake, line) = (self.waker()?, self.seconds.line());
        self.task = Some(Task::begin(wake, move |is_unwanted| {
            Event::Translated(translate(&path, line, options, databases, is_unwanted))
        })?);
        Ok(())
    }

    /// Cancels the background task, if there is one.
    pub fn stop_task(&mut self) {
        self.task.take().map(Task::end);
    }
}
