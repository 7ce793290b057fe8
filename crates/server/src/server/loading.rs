//! Loads files into the keyspace in time slices, while clients get LOADING errors.

use std::path::PathBuf;
use std::{fmt, io};

use pycluster_store::rdb::read::RdbError;
use pycluster_system::clock::{Now, monotonic_us};

use super::Core;
use crate::limits::compression::{LoadCompression, follow_loaded_files};
use crate::persistence::aof::StartError;

/// The length of a slice. Clients wait up to this long for their LOADING error.
const SLICE_US: u64 = 4_000;

/// An error from loading a file.
#[derive(Debug)]
pub struct LoadError {
    pub path: PathBuf,
    pub cause: LoadErrorCause,
}

/// The cause of a [`LoadError`].
#[derive(Debug)]
pub enum LoadErrorCause {
    /// The file could not be read.
    Io(io::Error),
    /// The file is not an RDB file, or is corrupt.
    Rdb(RdbError),
    /// The AOF's files can't be loaded or reopened for appending.
    Aof(StartError),
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match &self.cause {
            LoadErrorCause::Io(error) => write!(f, "cannot read {path}: {error}"),
            LoadErrorCause::Rdb(error) => write!(f, "cannot load {path}: {error}"),
            LoadErrorCause::Aof(error) => write!(f, "cannot load {path}: {error}"),
        }
    }
}

impl std::error::Error for LoadError {}

/// The progress of a loading job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The total number of bytes to load, as far as it is known.
    pub total_bytes: u64,
    pub loaded_bytes: u64,
    pub keys_loaded: u64,
    /// Keys skipped because they had expired.
    pub keys_expired: u64,
    /// The memory usage of the server that wrote the file, if the file records it.
    pub writer_used_bytes: u64,
    /// Whether `value-compression` was on when the latest loaded data was written.
    pub was_compressed: bool,
    /// Function libraries that were skipped because they are invalid.
    pub ignored: u64,
}

/// A job that loads one or more files incrementally.
pub trait Job: Send {
    /// Loads the next chunk, taking at most a millisecond or two. Returns true when loading is complete.
    ///
    /// # Errors
    /// The file is unreadable or corrupt. The data loaded so far must not be used.
    fn step(&mut self, core: &mut Core) -> Result<bool, LoadError>;

    /// Returns the progress so far.
    fn progress(&self) -> Progress;
}

/// The server's loading state.
#[derive(Default)]
pub struct Loading {
    job: Option<Box<dyn Job>>,
    started: Option<Now>,
    /// The progress of the current or most recent job.
    pub progress: Progress,
    pub compression: LoadCompression,
    failure: Option<LoadError>,
}

impl fmt::Debug for Loading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Loading {{ {:?} since {:?} }}", self.progress, self.started)
    }
}

impl Loading {
    /// Returns whether data is being loaded, and so must not be served yet.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.started.is_some()
    }

    /// Returns when loading started, if it is in progress.
    pub(crate) fn start_time(&self) -> Option<Now> {
        self.started
    }

    /// Starts a job.
    pub fn begin(&mut self, job: Box<dyn Job>, now: Now) {
        self.progress = job.progress();
        self.job = Some(job);
        self.started = Some(now);
    }

    /// Takes the error that aborted loading. Loading stays active, so that the partial data is never served.
    pub fn take_failure(&mut self) -> Option<LoadError> {
        self.failure.take()
    }
}

impl Core {
    /// Returns whether `key-load-delay` holds back the next slice.
    pub(super) fn is_load_delayed(&self) -> bool {
        let (loading, delay) = (&self.server.persistence.loading, self.server.config.key_load_delay);
        let (keys, delay_abs) = (loading.progress.keys_loaded + 1, delay.unsigned_abs());
        let needed_us = if delay >= 0 { keys.saturating_mul(delay_abs) } else { keys / delay_abs };
        loading
            .started
            .is_some_and(|at| self.server.now.monotonic_us.saturating_sub(at.monotonic_us) < needed_us)
    }

    /// Continues loading for one time slice. Returns true if more remains.
    pub fn run_load_slice(&mut self) -> bool {
        let Some(mut job) = self.server.persistence.loading.job.take() else { return false };
        let (start_us, is_from_files) = (monotonic_us(), !self.server.replication.is_loading_snapshot);
        self.server.update_effect_recording(&mut self.keyspace);
        let result = loop {
            let step = job.step(self);
            if is_from_files {
                let (is_recorded, is_done) = (job.progress().was_compressed, matches!(step, Ok(true)));
                follow_loaded_files(&mut self.keyspace, &mut self.server, is_recorded, is_done);
            }
            match step {
                Ok(false) if monotonic_us() - start_us < SLICE_US => {}
                result => break result,
            }
        };
        let loading = &mut self.server.persistence.loading;
        loading.progress = job.progress();
        match result {
            Ok(false) => {
                loading.job = Some(job);
                return true;
            }
            Ok(true) => loading.started = None,
            Err(error) => loading.failure = Some(error),
        }
        self.server.update_effect_recording(&mut self.keyspace);
        if !self.server.persistence.loading.is_active() {
            self.server.mark_outdated_journals(&mut self.keyspace);
        }
        false
    }
}
