//! The job that loads an RDB file incrementally.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use pycluster_resp::parse_i64;
use pycluster_server::Core;
use pycluster_server::replication::loaded_position;
use pycluster_server::scripts::Libraries;
use pycluster_server::server::{Job, LoadError, LoadErrorCause, Progress};
use pycluster_store::rdb::COMPRESSION_AUX_FIELD;
use pycluster_store::rdb::read::{LoadOptions, Loader, RdbError};

/// The size of each read, and the number of bytes parsed per step.
const READ_BYTES: usize = 1 << 20;
const STEP_BYTES: usize = 64 << 10;

/// An RDB file that is being loaded.
pub(crate) struct RdbFile {
    path: PathBuf,
    file: File,
    total_bytes: u64,
    loader: Loader,
    /// The read buffer. `at` is the number of its bytes that have been parsed.
    buffer: Vec<u8>,
    at: usize,
    /// The number of function libraries in the file that were invalid and were dropped.
    invalid_libraries: u64,
}

impl RdbFile {
    /// Opens a file for loading.
    ///
    /// # Errors
    /// Fails if the file cannot be opened.
    pub(crate) fn open(path: &Path, options: LoadOptions) -> Result<Self, LoadError> {
        let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (total_bytes, file) =
            opened.map_err(|error| LoadError { path: path.to_owned(), cause: LoadErrorCause::Io(error) })?;
        let loader = Loader::new(options);
        Ok(Self {
            path: path.to_owned(),
            file,
            total_bytes,
            loader,
            buffer: Vec::new(),
            at: 0,
            invalid_libraries: 0,
        })
    }

    fn fill_buffer(&mut self) -> Result<(), LoadError> {
        self.buffer.clear();
        self.at = 0;
        let read = (&self.file).take(READ_BYTES as u64).read_to_end(&mut self.buffer);
        match read {
            Ok(0) => self.loader.finish().map_err(|error| self.rdb_error(error)),
            Ok(_) => Ok(()),
            Err(error) => Err(LoadError { path: self.path.clone(), cause: LoadErrorCause::Io(error) }),
        }
    }

    fn rdb_error(&self, error: RdbError) -> LoadError {
        LoadError { path: self.path.clone(), cause: LoadErrorCause::Rdb(error) }
    }
}

impl Job for RdbFile {
    fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
        if self.at == self.buffer.len() {
            self.fill_buffer()?;
        }
        let end = self.buffer.len().min(self.at + STEP_BYTES);
        let consumed = self.loader.feed(&self.buffer[self.at..end], &mut core.keyspace);
        self.at += consumed.map_err(|error| self.rdb_error(error))?;
        if !self.loader.is_finished() {
            return Ok(false);
        }
        self.loader.check_length(self.total_bytes).map_err(|error| self.rdb_error(error))?;
        self.loader.log_skipped_module_data(self.path.display());
        (core.server.scripting.libraries, self.invalid_libraries) =
            Libraries::from_sources(self.loader.take_libraries());
        core.server.load_disconnects(&self.loader);
        core.server.load_subscriptions(&self.loader);
        if let Some(position) = loaded_position(&self.loader) {
            core.restore_replication_history(position, Vec::new());
        }
        Ok(true)
    }

    fn progress(&self) -> Progress {
        let counts = self.loader.counts();
        let used_bytes = self.loader.aux_value(b"used-mem").and_then(parse_i64);
        Progress {
            writer_used_bytes: used_bytes.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0),
            was_compressed: self.loader.aux_value(COMPRESSION_AUX_FIELD.as_bytes()).is_some(),
            total_bytes: self.total_bytes,
            loaded_bytes: self.loader.offset(),
            keys_loaded: counts.keys,
            keys_expired: counts.expired,
            ignored: self.invalid_libraries,
        }
    }
}
