//! Loads files at startup, in time slices, while clients get LOADING errors.

use std::path::Path;

use pycluster_server::server::{Job, LoadError, LoadErrorCause, Progress};
use pycluster_system::clock::Now;

use super::{Engine, EngineError};
use crate::loading::{AofStartupJob, RdbFile};

impl Engine {
    /// Starts loading an RDB file. Loading continues in later calls to [`Engine::turn`], and clients get
    /// LOADING errors until it finishes.
    ///
    /// # Errors
    /// The file can't be opened, or the engine is closed.
    pub fn load_rdb(&mut self, path: &Path) -> Result<(), EngineError> {
        let server = &self.core.server;
        // Only a primary drops expired keys, and a cluster member does not know its role yet.
        let now_ms = server.now.unix_ms();
        let is_primary = !server.identity.cluster && !server.replication.is_replica();
        let expired_before_ms = if is_primary { now_ms } else { i64::MIN };
        let job = RdbFile::open(path, server.config.load_options(expired_before_ms))?;
        self.load(Box::new(job))
    }

    /// Starts loading the AOF. If `appendonly` is on, appending resumes once it is loaded. If `dump` is
    /// given, it first replaces all files of the AOF.
    ///
    /// # Errors
    /// The manifest is corrupt, a file listed in it is missing, or the engine is closed.
    pub fn load_aof(&mut self, dump: Option<&Path>) -> Result<(), EngineError> {
        let config = &self.core.server.config;
        let job = AofStartupJob::open(config, true, dump).map_err(|error| LoadError {
            path: config.directory().join(&config.aof.dir_name),
            cause: LoadErrorCause::Aof(error),
        })?;
        self.load(Box::new(job))
    }

    /// Starts an arbitrary loading job.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn load(&mut self, job: Box<dyn Job>) -> Result<(), EngineError> {
        self.ensure_open()?;
        let now = Now::read();
        self.core.server.persistence.loading.begin(job, now);
        Ok(self.reactor.schedule_early_tick()?)
    }

    /// Treats the files of the startup load as written with `value-compression`, although they do not record it.
    pub fn assume_compressed_files(&mut self) {
        self.core.server.persistence.loading.compression.is_assumed = true;
    }

    /// Treats the snapshot of the startup load as possibly older than writes that clients have seen.
    pub fn assume_outdated_snapshot(&mut self) {
        self.core.keyspace.outdated_journals = Some(Vec::new());
    }

    /// Returns whether the data files are being loaded. That excludes the snapshot of a full sync.
    pub fn is_loading(&self) -> bool {
        self.core.server.persistence.loading.is_active() && !self.core.server.replication.is_loading_snapshot
    }

    /// Returns the progress of the current or most recent loading job.
    pub fn loading_progress(&self) -> Progress {
        self.core.server.persistence.loading.progress
    }
}
