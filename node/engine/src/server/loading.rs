//! Loading data from a file into the keyspace, in slices, while clients are shown to wait.

use std::path::PathBuf;
use std::{fmt, io};

use super::Core;
use crate::aof::StartError;
use crate::clock::{Now, monotonic_us};
use crate::rdb::read::RdbError;

/// Microseconds of a slice. Clients who ask meanwhile wait that long to hear that data is being loaded.
const SLICE_US: u64 = 4_000;

/// Why a file could not be loaded.
#[derive(Debug)]
pub struct LoadError {
    pub path: PathBuf,
    pub cause: LoadCause,
}

/// What was wrong.
#[derive(Debug)]
pub enum LoadCause {
    /// The system refused to read it.
    Io(io::Error),
    /// It is no RDB file, or a damaged one.
    Rdb(RdbError),
    /// What the append-only file is made of can't be loaded, or not be gone on with.
    Aof(StartError),
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match &self.cause {
            LoadCause::Io(error) => write!(f, "cannot read {path}: {error}"),
            LoadCause::Rdb(error) => write!(f, "cannot load {path}: {error}"),
            LoadCause::Aof(error) => write!(f, "cannot load {path}: {error}"),
        }
    }
}

impl std::error::Error for LoadError {}

/// What a job of loading has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Bytes that there are to be loaded, as far as is known.
    pub total_bytes: u64,
    pub loaded_bytes: u64,
    pub keys_loaded: u64,
    /// Keys that were left out because their time was over.
    pub keys_expired: u64,
    /// Bytes of memory that the server used which wrote the file, if the file says so.
    pub writer_used_bytes: u64,
    /// Function libraries that were skipped because they are invalid.
    pub ignored: u64,
}

/// A file, or several, being loaded.
pub trait Job: Send {
    /// Load a piece of it that takes no more than a millisecond or two; true when that was the last one.
    ///
    /// # Errors
    /// The file can't be read, or is damaged. What was loaded so far is of no use.
    fn step(&mut self, core: &mut Core) -> Result<bool, LoadError>;

    /// What has been done so far.
    fn progress(&self) -> Progress;
}

/// Loading, as the server knows of it.
#[derive(Default)]
pub struct Loading {
    job: Option<Box<dyn Job>>,
    started: Option<Now>,
    /// Of the job that runs, or else of the last one.
    pub progress: Progress,
    failure: Option<LoadError>,
}

impl fmt::Debug for Loading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Loading {{ {:?} since {:?} }}", self.progress, self.started)
    }
}

impl Loading {
    /// Whether data is being loaded, so that it is not to be seen yet.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.started.is_some()
    }

    /// When loading has begun, if it goes on.
    pub fn started(&self) -> Option<Now> {
        self.started
    }

    /// Begin with a job.
    pub fn begin(&mut self, job: Box<dyn Job>, now: Now) {
        self.progress = job.progress();
        self.job = Some(job);
        self.started = Some(now);
    }

    /// Why loading has ended before its end. The data is not to be seen even so: loading stays active.
    pub fn take_failure(&mut self) -> Option<LoadError> {
        self.failure.take()
    }
}

impl Core {
    /// Go on loading for a slice; true when there is more to load.
    pub fn load_slice(&mut self) -> bool {
        let Some(mut job) = self.server.loading.job.take() else { return false };
        let start_us = monotonic_us();
        let result = loop {
            match job.step(self) {
                Ok(false) if monotonic_us() - start_us < SLICE_US => {}
                result => break result,
            }
        };
        let loading = &mut self.server.loading;
        loading.progress = job.progress();
        match result {
            Ok(false) => {
                loading.job = Some(job);
                return true;
            }
            Ok(true) => loading.started = None,
            Err(error) => loading.failure = Some(error),
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{NewExpiry, NewValue};
    use crate::testing::Node;

    /// Stores a key in each of so many steps.
    struct Steps(u64);

    impl Job for Steps {
        fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
            let name = self.0.to_string();
            let key = core.keyspace.hash_key(name.as_bytes());
            core.keyspace.database_mut(0).set(&key, NewValue::Int(1), NewExpiry::None);
            self.0 -= 1;
            Ok(self.0 == 0)
        }

        fn progress(&self) -> Progress {
            Progress { total_bytes: 100, loaded_bytes: 100 - self.0, ..Progress::default() }
        }
    }

    #[test]
    fn commands_on_data_get_an_error_until_it_is_loaded() {
        let mut node = Node::alone();
        let loading = "-LOADING Valkey is loading the dataset in memory\r\n";
        let now = node.core.server.now;
        node.core.server.loading.begin(Box::new(Steps(100)), now);
        node.expect(&[("GET 1", loading), ("PING", loading), ("MULTI", "+OK\r\n"), ("GET 1", loading)]);
        node.expect(&[("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n")]);
        let shown = node.run("INFO persistence");
        assert!(shown.contains("\r\nloading:1\r\n") && shown.contains("\r\nloading_total_bytes:100\r\n"));
        assert!(shown.contains("\r\nloading_loaded_perc:0.00\r\n"), "{shown}");
        while node.core.load_slice() {}
        node.expect(&[("GET 1", "$1\r\n1\r\n"), ("DBSIZE", ":100\r\n")]);
        assert!(node.run("INFO persistence").contains("\r\nloading:0\r\n"));
    }
}
