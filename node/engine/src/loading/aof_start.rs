//! Loads the AOF at startup and then resumes appending to it.

use std::path::Path;

use super::aof_files::{AofLoad, LoadedPlace};
use crate::aof::{Directory, Origin, StartError, place};
use crate::config::Config;
use crate::image::Purpose;
use crate::log_lines;
use crate::server::aof;
use crate::server::images::cancel;
use crate::server::{Core, Job, LoadCause, LoadError, Progress};

/// The startup job that loads the AOF's files and then starts the writer thread.
pub struct AofStart {
    /// If true, the node resumes the replication history of the loaded data.
    resumes: bool,
    /// `None` once the job has finished.
    directory: Option<Directory>,
    load: AofLoad,
}

impl AofStart {
    /// Opens the AOF directory. With `resumes`, replication resumes from the position at the end of the
    /// files. If `dump` is given, that RDB file replaces all of them.
    ///
    /// # Errors
    /// Fails if the manifest is corrupt or lists a missing file, or if `dump` cannot be made the base.
    pub fn open(config: &Config, resumes: bool, dump: Option<&Path>) -> Result<Self, StartError> {
        if let Some(dump) = dump {
            Directory::fresh(place(config)).adopt_dump(dump).map_err(StartError::Begin)?;
        }
        let (directory, origin) = Directory::open(place(config)).map_err(StartError::Directory)?;
        match origin {
            Origin::Manifest | Origin::New => {}
            Origin::OldFile => log_lines::add(
                "found a single-file append only file from before Redis 7: using it as the base",
            ),
            Origin::Dump => {
                log_lines::add("found an RDB file but no append only file: using the RDB file as the base")
            }
        }
        let (files, is_ours) = (directory.replayed(), directory.manifest().is_ours());
        let load = AofLoad::new(files, config.aof.load_truncated, is_ours).map_err(StartError::Load)?;
        Ok(Self { resumes, directory: Some(directory), load })
    }

    /// Resumes replication and appending after the files have been loaded.
    fn finish(&mut self, core: &mut Core) -> Result<(), StartError> {
        let Some(directory) = self.directory.take() else { return Ok(()) };
        if let Some(cut) = &self.load.cut {
            log_lines::add(&cut.to_string());
        }
        if let Some(LoadedPlace { place, tail }) = self.load.take_place().filter(|_| self.resumes) {
            let backlog_bytes = core.server.config.backlog_bytes();
            core.resume(place, &tail.map(|tail| tail.read(backlog_bytes)).unwrap_or_default());
        }
        if !core.server.config.aof.on {
            // The AOF is disabled. It was loaded only because it is more recent than the RDB file.
            return Ok(());
        }
        let Core { keyspace, server, .. } = core;
        server.pass_unrecorded(keyspace);
        let (fsync, offset) = (server.config.aof.fsync, server.stream.log.end());
        server.aof.begin(directory, false, fsync, offset).map_err(StartError::Begin)?;
        server.update_stream(keyspace);
        server.set_timestamp();
        server.aof.begin_file(server.replication_info(keyspace), server.stream_db());
        Ok(())
    }

    fn advance(&mut self, core: &mut Core) -> Result<bool, StartError> {
        if self.load.step(core).map_err(StartError::Load)? {
            return Ok(false);
        }
        self.finish(core).map(|()| true)
    }
}

impl Job for AofStart {
    fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
        self.advance(core).map_err(|error| {
            let place = place(&core.server.config);
            LoadError { path: place.dir.join(place.folder), cause: LoadCause::Aof(error) }
        })
    }

    fn progress(&self) -> Progress {
        Progress {
            total_bytes: self.load.total_bytes,
            loaded_bytes: self.load.loaded_bytes,
            keys_loaded: self.load.keys_loaded,
            ..Progress::default()
        }
    }
}

impl Core {
    /// Loads the AOF synchronously, without serving clients, and then resumes appending to it.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start_aof(&mut self) -> Result<(), StartError> {
        let mut start = AofStart::open(&self.server.config, false, None)?;
        while !start.advance(self)? {}
        Ok(())
    }

    /// Flushes the AOF and reloads the keyspace from it (`DEBUG LOADAOF`).
    ///
    /// # Errors
    /// See [`StartError`]. The data loaded before the error remains, and appending stays off.
    pub fn reload_aof(&mut self) -> Result<(), StartError> {
        let Self { keyspace, server, .. } = self;
        aof::abandon(keyspace, server);
        cancel(keyspace, server, Purpose::Save);
        server.aof.end(&server.stream.log, server.replication_info(keyspace));
        let expiry_mode = keyspace.expiry_mode;
        keyspace.clear_all();
        server.libraries.clear();
        let result = self.start_aof();
        self.keyspace.expiry_mode = expiry_mode;
        result
    }

    /// Flushes and fsyncs the AOF, then stops appending.
    pub fn stop_aof(&mut self) {
        let Self { keyspace, server, .. } = self;
        server.aof.stop_task();
        server.aof.end(&server.stream.log, server.replication_info(keyspace));
    }
}
