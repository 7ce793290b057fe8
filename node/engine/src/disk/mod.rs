//! Writing files on a thread of its own, so that no client waits for a disk.
//!
//! A [`Disk`] is the serving thread's end: it hands over [`Job`]s, which are done in order, and takes [`Report`]s. A
//! report makes the descriptor of its [`Waker`] readable, which lies in the reactor's epoll instance. What has been
//! handed over and not been written is counted ([`Disk::pending_bytes`]): its producer bounds it.
//!
//! An error of a file is reported once, and what else is asked of that file is left undone, except to abandon it.

mod file;
mod owner;
mod thread;
mod waker;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use crate::rdb::Piece;

pub use file::sync_directory;
pub use owner::{DirectoryTaken, Owner};
pub use waker::Waker;

/// A file, by a number that is never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FileId(u64);

/// What a file is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// A new file in the place of what may be there.
    Create,
    /// To be written on from its end, or a new one.
    Append,
}

/// How an RDB file is written, whose end is its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RdbPlan {
    /// Whether strings are compressed.
    pub compress: bool,
    /// Whether there is a checksum, or zeros in its place.
    pub check: bool,
}

/// Whether the system is to keep a file in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageCache {
    /// It is read soon, as by the node's next start.
    Keep,
    /// It would take as much memory as the keys, for nobody. The same few pages are used again and again instead, which
    /// is faster too where a virtual machine has to ask its host for new ones.
    Release,
}

/// How a file is written.
#[derive(Clone, Debug)]
pub struct FilePlan {
    pub path: PathBuf,
    pub opening: Opening,
    /// `None`: it is of bytes alone.
    pub rdb: Option<RdbPlan>,
    /// Bytes after which the system is asked to write what it has, so that the last sync has not everything to do.
    pub sync_every_bytes: Option<u64>,
    /// What becomes of the parts that were written in this way.
    pub cache: PageCache,
}

/// What is to be written.
#[derive(Debug)]
pub enum Data {
    Bytes(Arc<Vec<u8>>),
    /// A part of an RDB file.
    Pieces(Vec<Piece>),
}

/// Something to be done.
#[derive(Debug)]
pub enum Job {
    Open(FileId, FilePlan),
    Write(FileId, Data),
    /// See that all that was written is on the disk; reported with the number.
    Sync(FileId, u64),
    /// Write the checksum if it is an RDB file, sync, close, and give the file this name, for good.
    Publish(FileId, PathBuf),
    /// Close a file and leave it as it is.
    Close(FileId),
    /// Close a file and remove it.
    Abandon(FileId),
    /// Remove a file that is not open; that there is none is no error.
    Remove(FileId, PathBuf),
}

/// What has come of a job.
#[derive(Debug)]
pub struct Report {
    pub file: FileId,
    pub outcome: Outcome,
}

/// The kinds of reports.
#[derive(Debug)]
pub enum Outcome {
    Synced(u64),
    /// With the bytes that the file has.
    Published(u64),
    Failed(DiskError),
}

/// What could not be done.
#[derive(Debug)]
pub struct DiskError {
    /// As in "cannot ... the file".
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

/// The serving thread's end of a thread that writes files. The thread is started by the first job.
#[derive(Debug)]
pub struct Disk {
    name: &'static str,
    waker: Option<Arc<Waker>>,
    last_id: u64,
    pending_bytes: Arc<AtomicU64>,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    jobs: Sender<Job>,
    reports: Receiver<Report>,
    thread: JoinHandle<()>,
}

impl Disk {
    /// A disk whose thread will have this name; without a waker, reports have to be asked for.
    pub fn new(name: &'static str, waker: Option<Arc<Waker>>) -> Self {
        Self { name, waker, last_id: 0, pending_bytes: Arc::default(), running: None }
    }

    /// A number for the next file.
    pub fn next_file(&mut self) -> FileId {
        self.last_id += 1;
        FileId(self.last_id)
    }

    /// Have something done.
    ///
    /// # Errors
    /// The system refused a thread.
    pub fn submit(&mut self, job: Job) -> io::Result<()> {
        let running = match &mut self.running {
            Some(running) => running,
            none => none.insert(Running::start(self.name, self.waker.clone(), &self.pending_bytes)?),
        };
        if let Job::Write(_, data) = &job {
            self.pending_bytes.fetch_add(data.allocated_bytes() as u64, Ordering::Relaxed);
        }
        running.jobs.send(job).map_err(|_| io::Error::other("the thread that writes files has ended"))
    }

    /// Bytes that were handed over and are not written yet.
    #[inline]
    pub fn pending_bytes(&self) -> u64 {
        self.pending_bytes.load(Ordering::Relaxed)
    }

    /// What has come of jobs since the last time.
    pub fn reports(&mut self) -> Vec<Report> {
        self.running.iter().flat_map(|running| running.reports.try_iter()).collect()
    }

    /// Wait for the next report; `None` when nothing was ever asked for.
    pub fn wait(&mut self) -> Option<Report> {
        self.running.as_ref()?.reports.recv().ok()
    }
}

impl Running {
    fn start(
        name: &'static str,
        waker: Option<Arc<Waker>>,
        pending_bytes: &Arc<AtomicU64>,
    ) -> io::Result<Self> {
        let (jobs, jobs_out) = channel();
        let (reports_in, reports) = channel();
        let worker = thread::Worker::new(jobs_out, reports_in, waker, Arc::clone(pending_bytes));
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || worker.run())?;
        Ok(Self { jobs, reports, thread })
    }
}

impl Drop for Disk {
    /// Waits until all that was asked for is done.
    fn drop(&mut self) {
        if let Some(Running { jobs, thread, .. }) = self.running.take() {
            drop(jobs);
            // The panic has been reported already.
            let _ = thread.join();
        }
    }
}

impl Data {
    /// Bytes of memory that are in use for it.
    pub fn allocated_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.capacity(),
            Self::Pieces(pieces) => pieces.iter().map(Piece::allocated_bytes).sum(),
        }
    }
}
