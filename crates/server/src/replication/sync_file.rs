//! The temporary file in which a replica keeps the snapshot of a full sync until it has dropped its old data.
//!
//! A thread creates, writes, reads and closes the file, so that the data thread never waits for the disk.

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, TryRecvError, channel, sync_channel};
use std::time::{Duration, Instant};

use pycluster_system::waker::Waker;

/// Backpressure: the primary's link is not read while this many bytes await the thread.
const QUEUED_BYTES_MAX: u64 = 2 << 20;
/// The thread reads the file in chunks of this size, and at most `READ_AHEAD_CHUNKS` ahead of the loader.
const CHUNK_BYTES: u64 = 64 << 10;
const READ_AHEAD_CHUNKS: usize = 16;
/// The disk counts as stalled if the full sync has waited this long for it.
const STALL: Duration = Duration::from_secs(3);

/// The progress of the thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Creating,
    Writing,
    /// The entire snapshot is in the file.
    Reading,
}

/// The data thread's handle to the file. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct SyncFile {
    phase: Phase,
    /// The start of the current wait for the thread.
    behind_since: Option<Instant>,
    /// `None` once the snapshot is complete.
    input: Option<Sender<Vec<u8>>>,
    queued_bytes: Arc<AtomicU64>,
    phases: Receiver<io::Result<Phase>>,
    output: Receiver<io::Result<Vec<u8>>>,
}

impl SyncFile {
    /// Starts to create a file for `needed_bytes` in `directory`. `waker` is signalled when the thread advances.
    pub(super) fn create(
        directory: PathBuf,
        needed_bytes: u64,
        waker: Option<Arc<Waker>>,
    ) -> io::Result<Self> {
        let ((input, chunks), (reports, phases)) = (channel(), channel());
        let (loader, output) = sync_channel(READ_AHEAD_CHUNKS);
        let queued_bytes = Arc::<AtomicU64>::default();
        let worker = Worker { chunks, queued_bytes: Arc::clone(&queued_bytes), reports, loader, waker };
        let builder = std::thread::Builder::new().name("pycluster-sync".to_owned());
        builder.spawn(move || worker.run(&directory, needed_bytes))?;
        Ok(Self {
            phase: Phase::Creating,
            behind_since: None,
            input: Some(input),
            queued_bytes,
            phases,
            output,
        })
    }

    /// Collects the thread's reports, and returns its phase or its error.
    pub(super) fn poll(&mut self) -> io::Result<Phase> {
        while self.phase != Phase::Reading {
            match self.phases.try_recv() {
                Ok(phase) => self.phase = phase?,
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => return Err(thread_exited()),
            }
        }
        Ok(self.phase)
    }

    /// Queues a part of the snapshot. [`Self::poll`] reports a failure.
    pub(super) fn write(&mut self, bytes: Vec<u8>) {
        self.queued_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        // The thread has reported its error if it has exited.
        let _ = self.input.as_ref().map(|input| input.send(bytes));
    }

    /// Marks the end of the snapshot.
    pub(super) fn finish(&mut self) {
        self.input = None;
    }

    /// Returns whether the full sync must wait for the thread.
    pub(super) fn is_behind(&self) -> bool {
        match self.phase {
            Phase::Creating => true,
            Phase::Writing => {
                self.input.is_none() || self.queued_bytes.load(Ordering::Relaxed) >= QUEUED_BYTES_MAX
            }
            Phase::Reading => false,
        }
    }

    /// Returns true whenever the full sync has waited for the thread for another [`STALL`].
    pub(super) fn check_stall(&mut self) -> bool {
        self.behind_since = self.is_behind().then(|| self.behind_since.unwrap_or_else(Instant::now));
        self.behind_since.take_if(|since| since.elapsed() >= STALL).is_some()
    }

    /// Returns the next part of the snapshot, or `None` if it does not arrive within `timeout`.
    pub(crate) fn read(&mut self, timeout: Duration) -> io::Result<Option<Vec<u8>>> {
        match self.output.recv_timeout(timeout) {
            Ok(chunk) => chunk.map(Some),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err(thread_exited()),
        }
    }
}

fn thread_exited() -> io::Error {
    io::Error::other("the thread of the snapshot's file has exited")
}

/// The state of the thread. A send fails only if the full sync has ended, which ends the thread too.
struct Worker {
    chunks: Receiver<Vec<u8>>,
    queued_bytes: Arc<AtomicU64>,
    reports: Sender<io::Result<Phase>>,
    loader: SyncSender<io::Result<Vec<u8>>>,
    waker: Option<Arc<Waker>>,
}

impl Worker {
    fn run(self, directory: &Path, needed_bytes: u64) {
        match self.write_file(directory, needed_bytes) {
            Ok(file) => {
                self.report(Ok(Phase::Reading));
                self.read_file(&file);
            }
            Err(error) => self.report(Err(error)),
        }
    }

    fn write_file(&self, directory: &Path, needed_bytes: u64) -> io::Result<File> {
        let mut file = create_unlinked_file(directory, needed_bytes)?;
        self.report(Ok(Phase::Writing));
        for chunk in &self.chunks {
            file.write_all(&chunk)?;
            let bytes = chunk.len() as u64;
            let before = self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
            if before >= QUEUED_BYTES_MAX && before - bytes < QUEUED_BYTES_MAX {
                self.wake();
            }
        }
        file.rewind()?;
        Ok(file)
    }

    fn read_file(&self, file: &File) {
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES as usize);
            let result = match file.take(CHUNK_BYTES).read_to_end(&mut chunk) {
                Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                result => result.map(|_| chunk),
            };
            // The loader does not receive the error that follows a complete snapshot.
            let is_last = result.is_err();
            if self.loader.send(result).is_err() || is_last {
                return;
            }
        }
    }

    fn report(&self, phase: io::Result<Phase>) {
        let _ = self.reports.send(phase);
        self.wake();
    }

    fn wake(&self) {
        self.waker.iter().for_each(|waker| waker.wake());
    }
}

/// Creates a file without a name, so that no crash can leave it behind.
fn create_unlinked_file(directory: &Path, needed_bytes: u64) -> io::Result<File> {
    // The types of these constants and fields differ between platforms.
    if i128::from(rustix::fs::statfs(directory)?.f_type) == i128::from(libc::TMPFS_MAGIC) {
        return Err(io::Error::other("a tmpfs keeps its files in memory"));
    }
    let space = rustix::fs::statvfs(directory)?;
    if space.f_bavail.saturating_mul(space.f_frsize) < needed_bytes {
        return Err(io::Error::other("too little disk space is free"));
    }
    let path = directory.join(format!("temp-sync-{}.rdb", std::process::id()));
    let file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}
