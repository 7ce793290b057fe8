//! Messages and shared state between the data thread and the AOF's threads.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};

use pycluster_config::FsyncPolicy;
use pycluster_system::waker::Waker;

use super::directory::{AofPaths, Directory};
use super::manifest::BaseFormat;
use super::open_files::OpenFiles;
use super::syncer::JobResult;
use super::task::Task;
use super::volume::SpaceNeed;
use crate::persistence::disk::LatencyGauge;

/// Backpressure threshold: writes are postponed while the chunks in memory exceed this size.
const QUEUED_BYTES_MAX: u64 = 64 << 20;

/// Identifies a rewrite, so that the late events of a cancelled rewrite are ignored.
pub(super) type RewriteId = u64;

/// A request to the writer thread. Requests take effect in order.
pub(super) enum WriterRequest {
    /// Start appending. The directory is absent until the first rewrite.
    Start(Box<OpenFiles>, Option<Directory>),
    /// Write, fsync and close the files.
    Stop,
    Append(Chunk),
    /// Apply this `appendfsync` policy from now on.
    SetFsync(FsyncPolicy),
    /// Suspend or resume fsync. It is suspended to reduce disk load while a snapshot is being written.
    SuspendFsync(bool),
    /// Record in the manifest that no other server has appended since the latest position marker.
    MarkExclusive,
    /// Create what a rewrite needs, in the directory at these paths or else in the current one. The reply is
    /// [`Event::Prepared`] or [`Event::Postponed`].
    PrepareRewrite(RewriteId, Option<AofPaths>, SpaceNeed),
    /// Measure the free space. The reply is [`Event::Measured`].
    MeasureSpace,
    /// Also append to this file, which follows the base that is now being written.
    BeginRewrite(File),
    /// Install the files of the rewrite. The reply is [`Event::Installed`].
    Install(RewriteId, BaseFormat),
    /// Delete the files of the rewrite, once the task that uses them has ended.
    AbortRewrite(Option<Task>),
    /// Drop the sender once all earlier requests are durable or have failed.
    Drain(Sender<()>),
    /// The sync thread has finished its job.
    JobDone(JobResult),
    Exit,
}

/// A notification from a background AOF thread to the data thread.
#[derive(Debug)]
pub enum Event {
    Prepared(RewriteId, io::Result<RewriteFiles>),
    /// Another node's rewrite is using the free space, so the request must be repeated.
    Postponed(RewriteId),
    /// This many bytes are available to a rewrite.
    Measured(u64),
    /// The snapshot has been converted from RDB to commands.
    Converted(io::Result<()>),
    /// The new base was installed. Contains its size in bytes.
    Installed(RewriteId, io::Result<u64>),
    /// Data that was written but not fsynced may have been lost. A rewrite is needed to make all data durable
    /// again.
    RewriteNeeded,
}

/// The temporary files of a rewrite.
#[derive(Debug)]
pub struct RewriteFiles {
    pub(super) base_path: PathBuf,
    /// Absent while the AOF is disabled.
    pub(super) incremental: Option<File>,
}

/// The state that all threads share. It outlives a restart of the AOF.
#[derive(Debug)]
pub(super) struct Shared {
    /// Signalled when a background thread has an event or progress to report.
    pub waker: Waker,
    queued_bytes: AtomicU64,
    pub write_latency: LatencyGauge,
    pub sync_latency: LatencyGauge,
}

impl Shared {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            waker: Waker::new()?,
            queued_bytes: AtomicU64::new(0),
            write_latency: LatencyGauge::default(),
            sync_latency: LatencyGauge::default(),
        }))
    }

    /// Returns the total size of the chunks in memory.
    #[inline]
    pub(super) fn queued_bytes(&self) -> u64 {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn is_queue_full(&self) -> bool {
        self.queued_bytes() > QUEUED_BYTES_MAX
    }
}

/// Bytes to append. They count towards the queue's limit until the chunk is dropped.
pub(super) struct Chunk {
    pub bytes: Vec<u8>,
    /// The stream offset at the end of the chunk.
    pub end: u64,
    shared: Arc<Shared>,
}

impl Chunk {
    pub(super) fn new(bytes: Vec<u8>, end: u64, shared: &Arc<Shared>) -> Self {
        shared.queued_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Self { bytes, end, shared: Arc::clone(shared) }
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        let size_bytes = self.bytes.len() as u64;
        // Free the memory first, because it counts towards `maxmemory` once it has left the queue.
        self.bytes = Vec::new();
        let before = self.shared.queued_bytes.fetch_sub(size_bytes, Ordering::Relaxed);
        if before > QUEUED_BYTES_MAX && before - size_bytes <= QUEUED_BYTES_MAX {
            self.shared.waker.wake();
        }
    }
}

/// The progress since the AOF was last started, which the data thread can read at any time.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The stream offsets up to which data has been written, and up to which it has been fsynced.
    pub written: AtomicU64,
    pub synced: AtomicU64,
    /// The stream offset up to which the data is written or has disk space.
    pub allocated: AtomicU64,
    /// The end of the latest write whose reply waits for `allocated` or `written`.
    pub awaited: AtomicU64,
    /// Total size of the base and the incremental files.
    pub(crate) size_bytes: AtomicU64,
    /// The number of times that a due fsync was delayed by the disk or by `no-appendfsync-on-rewrite`.
    pub(crate) delayed_syncs: AtomicU64,
    pub(crate) syncing: AtomicBool,
    failed: AtomicBool,
    failure: Mutex<Option<String>>,
}

impl Progress {
    /// Returns the error message if the AOF is currently unwritable.
    pub(super) fn failure(&self) -> Option<String> {
        if !self.failed.load(Ordering::Acquire) {
            return None;
        }
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_failure(&self, error: Option<&io::Error>) {
        *self.failure.lock().unwrap_or_else(PoisonError::into_inner) = error.map(describe_io_error);
        self.failed.store(error.is_some(), Ordering::Release);
    }

    /// Records that the stream is durable up to offset `end`, and wakes the data thread if that is new.
    pub(super) fn advance_synced(&self, end: u64, shared: &Shared) {
        if self.synced.fetch_max(end, Ordering::AcqRel) < end {
            shared.waker.wake();
        }
    }
}

/// Returns the error's message without the "(os error N)" suffix.
fn describe_io_error(error: &io::Error) -> String {
    let text = error.to_string();
    match error.raw_os_error() {
        Some(number) => text.strip_suffix(&format!(" (os error {number})")).unwrap_or(&text).to_owned(),
        None => text,
    }
}
