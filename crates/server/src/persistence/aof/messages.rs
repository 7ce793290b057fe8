//! Messages and shared state between the data thread and the AOF writer thread.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};

use pycluster_config::FsyncPolicy;

use super::directory::Directory;
use super::manifest::BaseFormat;

/// A request to the writer thread. Requests are processed in order.
#[derive(Debug)]
pub(super) enum WriterRequest {
    /// Append a chunk of the stream that ends at offset `end`.
    Append { bytes: Vec<u8>, end: u64 },
    /// Apply this `appendfsync` policy from now on.
    SetFsync(FsyncPolicy),
    /// Suspend or resume fsync. It is suspended to reduce disk load while a snapshot is being written.
    SuspendFsync(bool),
    /// Record in the manifest that no other server has appended since the latest position marker.
    MarkExclusive,
    /// Rotate to a new incremental file. The reply is [`Event::Rotated`].
    Rotate,
    /// Install the temporary base as the base. The reply is [`Event::Installed`].
    Install(BaseFormat),
    /// Delete the temporary base of a failed rewrite.
    AbortRewrite,
}

/// A notification from a background AOF thread to the data thread.
#[derive(Debug)]
pub enum Event {
    Rotated(io::Result<()>),
    /// The snapshot has been converted from RDB to commands.
    Converted(io::Result<()>),
    /// The new base was installed. Contains its size in bytes.
    Installed(io::Result<u64>),
    /// Data that was written but not fsynced may have been lost. A rewrite is needed to make all data durable
    /// again.
    RewriteNeeded,
}

/// The writer thread's progress, which the data thread can read at any time.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The stream offsets up to which data has been written, and up to which it has been fsynced.
    pub written: AtomicU64,
    pub synced: AtomicU64,
    /// Total size of the base and the incremental files.
    pub(crate) size_bytes: AtomicU64,
    /// The number of times a due fsync was postponed by a rewrite.
    pub(crate) delayed_syncs: AtomicU64,
    pub(crate) syncing: AtomicBool,
    failed: AtomicBool,
    failure: Mutex<Option<String>>,
    changed: Condvar,
}

impl Progress {
    /// Returns the error message if the AOF is currently unwritable.
    pub(super) fn failure(&self) -> Option<String> {
        if !self.failed.load(Ordering::Acquire) {
            return None;
        }
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_failure(&self, error: Option<&io::Error>) {
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        *failure = error.map(describe_io_error);
        self.failed.store(error.is_some(), Ordering::Release);
        self.changed.notify_all();
    }

    /// Records that the stream has been written up to offset `end`.
    pub(crate) fn set_written(&self, end: u64) {
        // Hold the lock so that a thread that is about to wait cannot miss the notification.
        let _failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        self.written.store(end, Ordering::Release);
        self.changed.notify_all();
    }

    /// Blocks until the stream has been written up to `offset`, or the writer has failed.
    pub(crate) fn wait_written(&self, offset: u64) {
        self.wait_for(&self.written, offset);
    }

    /// Blocks until the stream has been fsynced up to `offset`, or the writer has failed.
    pub(crate) fn wait_synced(&self, offset: u64) {
        self.wait_for(&self.synced, offset);
    }

    fn wait_for(&self, counter: &AtomicU64, offset: u64) {
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        while counter.load(Ordering::Acquire) < offset && failure.is_none() {
            failure = self.changed.wait(failure).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Records that the stream is durable up to offset `end`.
    pub(crate) fn set_synced(&self, end: u64) {
        let _failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        self.synced.store(end, Ordering::Release);
        self.changed.notify_all();
    }
}

/// Returns the error's message without the "(os error N)" suffix.
pub(super) fn describe_io_error(error: &io::Error) -> String {
    let text = error.to_string();
    match error.raw_os_error() {
        Some(number) => text.strip_suffix(&format!(" (os error {number})")).unwrap_or(&text).to_owned(),
        None => text,
    }
}

/// The initial state of the writer thread.
#[derive(Debug)]
pub(super) struct WriterOptions {
    pub directory: Directory,
    /// If true, the existing files are obsolete and the first rewrite replaces them.
    pub(crate) replace_files: bool,
    pub fsync: FsyncPolicy,
    /// The stream offset of the first byte that will be appended.
    pub offset: u64,
}
