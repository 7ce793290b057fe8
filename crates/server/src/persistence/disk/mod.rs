//! Writes files on a background thread, so that clients never wait for the disk.
//!
//! [`Disk`] is the data thread's handle. It submits [`Job`]s, which run in order, and receives
//! [`JobReport`]s. Each report signals a [`Waker`] that is registered in the reactor's epoll instance. The
//! queue is unbounded: the producer must apply backpressure based on [`Disk::pending_bytes`].
//!
//! An error is reported once per file. Later jobs for that file are skipped, except for [`Job::Abandon`].

mod file;
mod header_record;
mod latency;
mod lock;
mod thread;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use pycluster_store::rdb::Piece;

pub(crate) use file::{RDB_FILE_MEMORY_BYTES, sync_directory};
pub(crate) use latency::LatencyGauge;
pub use lock::DirectoryLockedError;
pub(crate) use lock::FileLocks;
use pycluster_system::waker::Waker;

/// Identifies a file. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FileId(u64);

/// The mode in which a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Create the file, truncating any existing one.
    Create,
    /// Append to the file, creating it if necessary.
    Append,
}

/// Options for writing an RDB file, which ends with a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RdbOptions {
    /// Compress strings.
    pub compress: bool,
    /// Compute the checksum. If false, zeros are written instead.
    pub checksum: bool,
}

/// Whether written data should stay in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageCachePolicy {
    /// Keep the data cached, because the file will be read soon, for example at the next startup.
    Keep,
    /// Drop the data from the cache, because caching would use as much memory as the dataset for no benefit.
    /// Reusing a few pages is also faster in a virtual machine, which has to request new pages from its host.
    Release,
}

/// Options for writing a file.
#[derive(Clone, Debug)]
pub struct FileOptions {
    pub path: PathBuf,
    pub mode: OpenMode,
    /// `None` for a plain file that is not in RDB format.
    pub rdb: Option<RdbOptions>,
    /// Start writeback after every so many bytes, so that the final fsync is short.
    pub(crate) sync_every_bytes: Option<u64>,
    /// Whether ranges stay in the page cache after that writeback.
    pub cache: PageCachePolicy,
    /// The file that records the header of the published file, if it exists.
    pub(crate) header_record: PathBuf,
}

/// The payload of a write job.
#[derive(Debug)]
pub enum WritePayload {
    Bytes(Arc<Vec<u8>>),
    /// Encoded pieces of an RDB file.
    Pieces(Vec<Piece>),
}

/// A request to the disk thread.
#[derive(Debug)]
pub enum Job {
    Open(FileId, FileOptions),
    Write(FileId, WritePayload),
    /// Make all written data durable. The number is echoed in [`Outcome::Synced`].
    Sync(FileId, u64),
    /// Write the checksum if this is an RDB file, then fsync, close and durably rename the file to this path.
    Publish(FileId, PathBuf),
    /// Close the file and keep it.
    Close(FileId),
    /// Close the file and delete it.
    Abandon(FileId),
    /// Delete a file that is not open. A missing file is not an error.
    Remove(FileId, PathBuf),
}

/// The result of a job.
#[derive(Debug)]
pub struct JobReport {
    pub file: FileId,
    pub outcome: Outcome,
}

#[derive(Debug)]
pub enum Outcome {
    Synced(u64),
    /// Contains the file's size in bytes.
    Published(u64),
    Failed(DiskError),
}

/// A failed file operation.
#[derive(Debug)]
pub struct DiskError {
    /// The verb for the message "cannot ... PATH".
    pub action: &'static str,
    pub path: PathBuf,
    pub error: io::Error,
}

impl std::fmt::Display for DiskError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "cannot {} {}: {}", self.action, self.path.display(), self.error)
    }
}

impl std::error::Error for DiskError {}

/// The data thread's handle to a disk thread. The thread is spawned when the first job is submitted.
#[derive(Debug)]
pub struct Disk {
    name: &'static str,
    waker: Option<Arc<Waker>>,
    last_id: u64,
    pending_bytes: Arc<AtomicU64>,
    running: Option<ThreadHandle>,
}

#[derive(Debug)]
struct ThreadHandle {
    jobs: Sender<Job>,
    reports: Receiver<JobReport>,
    thread: JoinHandle<()>,
    latency: Arc<LatencyGauge>,
}

impl Disk {
    /// Creates a handle whose thread will be called `name`. Without a waker, the caller must poll for
    /// reports.
    pub fn new(name: &'static str, waker: Option<Arc<Waker>>) -> Self {
        Self { name, waker, last_id: 0, pending_bytes: Arc::default(), running: None }
    }

    /// Allocates a new file ID.
    pub(crate) fn next_file_id(&mut self) -> FileId {
        self.last_id += 1;
        FileId(self.last_id)
    }

    /// Queues a job.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned or has exited.
    pub(crate) fn submit(&mut self, job: Job) -> io::Result<()> {
        let running = match &mut self.running {
            Some(running) => running,
            none => none.insert(ThreadHandle::start(self.name, self.waker.clone(), &self.pending_bytes)?),
        };
        if let Job::Write(_, data) = &job {
            self.pending_bytes.fetch_add(data.allocated_bytes() as u64, Ordering::Relaxed);
        }
        running.jobs.send(job).map_err(|_| io::Error::other("the disk writer thread has exited"))
    }

    /// Returns the number of bytes that are queued but not yet written.
    #[inline]
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.pending_bytes.load(Ordering::Relaxed)
    }

    /// Returns the duration of the slowest recent or running write or fsync.
    pub(crate) fn latency_us(&self, now_us: u64) -> u64 {
        self.running.as_ref().map_or(0, |running| running.latency.latency_us(now_us))
    }

    /// Returns the reports received since the last call.
    pub(crate) fn take_reports(&mut self) -> Vec<JobReport> {
        self.running.iter().flat_map(|running| running.reports.try_iter()).collect()
    }

    /// Blocks until the next report. Returns `None` if no job was ever submitted.
    pub fn wait(&mut self) -> Option<JobReport> {
        self.running.as_ref()?.reports.recv().ok()
    }
}

impl ThreadHandle {
    fn start(
        name: &'static str,
        waker: Option<Arc<Waker>>,
        pending_bytes: &Arc<AtomicU64>,
    ) -> io::Result<Self> {
        let (jobs, job_receiver) = channel();
        let (report_sender, reports) = channel();
        let worker = thread::Worker::new(job_receiver, report_sender, waker, Arc::clone(pending_bytes));
        let latency = Arc::clone(&worker.latency);
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || worker.run())?;
        Ok(Self { jobs, reports, thread, latency })
    }
}

impl Drop for Disk {
    /// Blocks until all queued jobs have finished.
    fn drop(&mut self) {
        if let Some(ThreadHandle { jobs, thread, .. }) = self.running.take() {
            drop(jobs);
            // If the thread panicked, the panic has already been reported.
            let _ = thread.join();
        }
    }
}

impl WritePayload {
    /// Returns the memory that compressing the payload's longest string can take.
    fn compression_bytes(&self) -> usize {
        let Self::Pieces(pieces) = self else { return 0 };
        2 * pieces.iter().filter(|piece| matches!(piece, Piece::Shared(_))).map(Piece::len).max().unwrap_or(0)
    }

    /// Returns the amount of memory that the payload occupies.
    pub fn allocated_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.capacity(),
            Self::Pieces(pieces) => pieces.iter().map(Piece::allocated_bytes).sum(),
        }
    }
}
