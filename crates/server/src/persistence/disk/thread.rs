//! The disk thread, which executes jobs and sends reports.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender};

use pycluster_system::waker::Waker;

use super::file::OutputFile;
use super::{DiskError, FileId, FileOptions, Job, JobReport, LatencyGauge, Outcome, WritePayload};

/// Added to the data thread's nice value, which gives this thread a third of the data thread's scheduling
/// weight.
const NICE_INCREMENT: i32 = 5;

/// While at most this many bytes are queued, the thread yields after each write. On a shared core, a request
/// would otherwise wait milliseconds for the time slice to end. With a larger queue, the thread keeps
/// running.
const YIELD_QUEUE_BYTES_MAX: u64 = 17 << 20;

/// A producer that paused for backpressure is woken when the queue drops below this size.
const LOW_WATER_BYTES: u64 = 2 << 20;

/// The state of the disk thread.
pub(super) struct Worker {
    jobs: Receiver<Job>,
    reports: Sender<JobReport>,
    waker: Option<Arc<Waker>>,
    pending_bytes: Arc<AtomicU64>,
    pub(super) latency: Arc<LatencyGauge>,
    /// The open files. For a file that has failed, only the path is kept.
    files: HashMap<FileId, Result<OutputFile, PathBuf>>,
}

impl Worker {
    pub(super) fn new(
        jobs: Receiver<Job>,
        reports: Sender<JobReport>,
        waker: Option<Arc<Waker>>,
        pending_bytes: Arc<AtomicU64>,
    ) -> Self {
        Self { jobs, reports, waker, pending_bytes, latency: Arc::default(), files: HashMap::new() }
    }

    /// Executes jobs until all senders are dropped.
    pub(super) fn run(mut self) {
        // Give the data thread priority when no core is free. This is optional and may be denied, so errors
        // are ignored.
        let _ = rustix::process::nice(NICE_INCREMENT);
        while let Ok(job) = self.jobs.recv() {
            self.run_job(job);
        }
    }

    fn run_job(&mut self, job: Job) {
        match job {
            Job::Open(file, options) => self.open(file, options),
            Job::Write(file, data) => self.write(file, data),
            Job::Sync(file, number) => {
                if self.with_open_file(file, "sync", OutputFile::sync) {
                    self.report(file, Outcome::Synced(number));
                }
            }
            Job::Publish(file, to) => self.sync_and_rename(file, &to),
            Job::Close(file) => {
                self.with_open_file(file, "write", OutputFile::flush);
                self.files.remove(&file);
            }
            Job::Abandon(file) => {
                let path =
                    self.files.remove(&file).map(|file| file.map_or_else(|path| path, |file| file.path));
                if let Some(path) = path {
                    self.remove(file, path);
                }
            }
            Job::Remove(file, path) => self.remove(file, path),
        }
    }

    fn open(&mut self, file: FileId, options: FileOptions) {
        let path = options.path.clone();
        let opened = OutputFile::open(options, Arc::clone(&self.latency)).map_err(|error| {
            self.report_failure(file, "open", path.clone(), error);
            path
        });
        self.files.insert(file, opened);
    }

    fn write(&mut self, file: FileId, data: WritePayload) {
        // This memory must not count towards `maxmemory` either.
        self.pending_bytes.fetch_add(data.compression_bytes() as u64, Ordering::Relaxed);
        let bytes = (data.allocated_bytes() + data.compression_bytes()) as u64;
        self.with_open_file(file, "write", |output| match &data {
            WritePayload::Bytes(bytes) => output.write_bytes(bytes),
            WritePayload::Pieces(pieces) => output.write_pieces(pieces),
        });
        drop(data);
        let before = self.pending_bytes.fetch_sub(bytes, Ordering::Relaxed);
        if before >= LOW_WATER_BYTES && before - bytes < LOW_WATER_BYTES {
            self.wake();
        }
        if before <= YIELD_QUEUE_BYTES_MAX {
            std::thread::yield_now();
        }
    }

    /// Runs an operation on an open file. Returns false if the file is not open or the operation fails.
    fn with_open_file(
        &mut self,
        file: FileId,
        action: &'static str,
        run: impl FnOnce(&mut OutputFile) -> io::Result<()>,
    ) -> bool {
        let Some(Ok(output)) = self.files.get_mut(&file) else { return false };
        let Err(error) = run(output) else { return true };
        let path = output.path.clone();
        self.files.insert(file, Err(path.clone()));
        self.report_failure(file, action, path, error);
        false
    }

    fn sync_and_rename(&mut self, file: FileId, to: &Path) {
        match self.files.remove(&file) {
            Some(Ok(output)) => {
                let path = output.path.clone();
                match output.sync_and_rename(to) {
                    Ok(bytes) => self.report(file, Outcome::Published(bytes)),
                    Err((action, error)) => {
                        self.files.insert(file, Err(path.clone()));
                        self.report_failure(file, action, path, error);
                    }
                }
            }
            // The error was already reported. Keep the path so that the file can still be abandoned.
            Some(failed) => drop(self.files.insert(file, failed)),
            None => {}
        }
    }

    fn remove(&self, file: FileId, path: PathBuf) {
        match std::fs::remove_file(&path) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => self.report_failure(file, "remove", path, error),
        }
    }

    fn report_failure(&self, file: FileId, action: &'static str, path: PathBuf, error: io::Error) {
        self.report(file, Outcome::Failed(DiskError { action, path, error }));
    }

    fn report(&self, file: FileId, outcome: Outcome) {
        // The receiver is gone if the node is shutting down.
        let _ = self.reports.send(JobReport { file, outcome });
        self.wake();
    }

    fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake();
        }
    }
}
