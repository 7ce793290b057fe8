//! Runs slow post-processing of a finished snapshot on a background thread, before the snapshot becomes the
//! AOF base.

use std::fmt;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use pycluster_store::rdb::read::LoadOptions;

use super::Aof;
use super::convert::convert_to_commands;
use super::directory::Directory;
use super::manifest::BaseFormat;
use super::messages::{Event, WriterRequest};

/// A background file operation that produces one [`Event`]. It has exclusive access to its files until then.
pub struct Task {
    is_finished: Arc<AtomicBool>,
    is_cancelled: Arc<AtomicBool>,
    thread: JoinHandle<Event>,
}

impl Task {
    /// Runs `work` on a new thread. `work` must poll its argument, which is a cancellation flag. `wake`
    /// becomes readable when the work has finished.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn spawn(
        wake: Arc<OwnedFd>,
        work: impl FnOnce(&AtomicBool) -> Event + Send + 'static,
    ) -> io::Result<Self> {
        let (is_finished, is_cancelled) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let (finished, cancelled) = (is_finished.clone(), is_cancelled.clone());
        let run = move || {
            let event = work(&cancelled);
            finished.store(true, Ordering::Release);
            // The write fails only if the eventfd counter is full, in which case it is already readable.
            let _ = rustix::io::write(&*wake, &1u64.to_ne_bytes());
            event
        };
        let thread = thread::Builder::new().name("aof-base".to_owned()).spawn(run)?;
        Ok(Self { is_finished, is_cancelled, thread })
    }

    /// Returns true if the work has finished, so [`Task::cancel_and_join`] will not block.
    pub fn is_finished(&self) -> bool {
        self.is_finished.load(Ordering::Acquire)
    }

    /// Joins the thread and returns its event. Unfinished work is cancelled, which takes a few milliseconds.
    pub(crate) fn cancel_and_join(self) -> Event {
        self.is_cancelled.store(true, Ordering::Relaxed);
        let panicked =
            |_| Event::Installed(Err(io::Error::other("the thread that prepares the new AOF base panicked")));
        self.thread.join().unwrap_or_else(panicked)
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").field("is_over", &self.is_finished).finish_non_exhaustive()
    }
}

impl Aof {
    /// Installs a finished base. If the AOF is enabled, the writer thread installs the base and keeps the
    /// current incremental file. Otherwise a background task makes the base the only file in `directory`.
    ///
    /// # Errors
    /// Fails if the thread or the eventfd cannot be created.
    pub(crate) fn install_base(
        &mut self,
        format: BaseFormat,
        directory: impl FnOnce() -> Directory,
    ) -> io::Result<()> {
        if self.is_enabled() {
            self.send(WriterRequest::Install(format));
            return Ok(());
        }
        let (wake, mut directory) = (self.waker()?, directory());
        self.task = Some(Task::spawn(wake, move |_| {
            let result = directory.install_base(format, 0, false);
            if result.is_ok() {
                directory.delete_history_files();
            }
            Event::Installed(result)
        })?);
        Ok(())
    }

    /// Starts converting the finished snapshot at `path` into a file of commands.
    ///
    /// # Errors
    /// Fails if the thread or the eventfd cannot be created.
    pub(crate) fn convert_to_commands(
        &mut self,
        path: PathBuf,
        options: LoadOptions,
        databases: usize,
    ) -> io::Result<()> {
        let (wake, timestamp_line) = (self.waker()?, self.timestamps.format_annotation());
        self.task = Some(Task::spawn(wake, move |is_cancelled| {
            Event::Converted(convert_to_commands(&path, timestamp_line, options, databases, is_cancelled))
        })?);
        Ok(())
    }

    /// Cancels the background task, if there is one.
    pub fn cancel_task(&mut self) {
        self.task.take().map(Task::cancel_and_join);
    }
}
