//! Loads the AOF at startup and then resumes appending to it.

use std::path::Path;

use pycluster_config::Config;
use pycluster_server::Core;
use pycluster_server::persistence::aof::{DataOrigin, Directory, StartError, aof_paths};
use pycluster_server::persistence::snapshot::Purpose;
use pycluster_server::server::snapshots::cancel_snapshot;
use pycluster_server::server::{Job, LoadError, LoadErrorCause, Progress, aof};
use pycluster_system::log_lines;

use super::aof_files::{AofLoad, LoadedPosition};

/// The startup job that loads the AOF's files and then starts the writer thread.
pub(crate) struct AofStartupJob {
    /// If true, the node resumes the replication history of the loaded data.
    resume_replication: bool,
    /// `None` once the job has finished.
    directory: Option<Directory>,
    load: AofLoad,
}

impl AofStartupJob {
    /// Opens the AOF directory. With `resume_replication`, replication resumes from the position at the end
    /// of the files. If `dump` is given, that RDB file replaces all of the AOF's files.
    ///
    /// # Errors
    /// Fails if the manifest is corrupt or lists a missing file, or if `dump` cannot be made the base.
    pub(crate) fn open(
        config: &Config,
        resume_replication: bool,
        dump: Option<&Path>,
    ) -> Result<Self, StartError> {
        if let Some(dump) = dump {
            Directory::open_unchecked(aof_paths(config)).adopt_rdb_file(dump).map_err(StartError::Open)?;
        }
        let (directory, origin) = Directory::open(aof_paths(config)).map_err(StartError::Directory)?;
        match origin {
            DataOrigin::Manifest | DataOrigin::New => {}
            DataOrigin::LegacyAof => log_lines::add(
                "found a single-file append only file from before Redis 7: using it as the base",
            ),
            DataOrigin::Dump => {
                log_lines::add("found an RDB file but no append only file: using the RDB file as the base")
            }
        }
        let (files, owner) = (directory.replay_paths(), directory.manifest().owner());
        let load = AofLoad::new(files, config.aof.load_truncated, owner).map_err(StartError::Load)?;
        Ok(Self { resume_replication, directory: Some(directory), load })
    }

    /// Resumes replication and appending after the files have been loaded.
    fn finish(&mut self, core: &mut Core) -> Result<(), StartError> {
        let Some(directory) = self.directory.take() else { return Ok(()) };
        if let Some(truncated) = &self.load.truncated {
            log_lines::add(&truncated.to_string());
        }
        if let Some(LoadedPosition { position, tail }) =
            self.load.take_position().filter(|_| self.resume_replication)
        {
            let keeps_backlog = position.is_resumable || core.server.replication.is_replica();
            let tail =
                tail.filter(|_| keeps_backlog).map(|tail| tail.read(core.server.config.backlog_bytes()));
            core.restore_replication_history(position, tail.unwrap_or_default());
        }
        if !core.server.config.aof.enabled {
            // The AOF is disabled. It was loaded only because it is more recent than the RDB file.
            return Ok(());
        }
        let Core { keyspace, server, .. } = core;
        server.skip_unreplicated_changes(keyspace);
        let (fsync, offset) = (server.config.aof.fsync, server.stream.log.end());
        let is_exclusive = directory.manifest().has_no_foreign_writes();
        server.persistence.aof.resume(directory, fsync, offset).map_err(StartError::Open)?;
        server.update_stream_enabled(keyspace);
        server.set_aof_timestamp();
        server.persistence.aof.compression = Some(self.load.was_compressed);
        server.persistence.aof.set_compression(&server.stream.log, server.config.value_compression);
        server.persistence.aof.write_file_header(server.replication_info(keyspace), server.stream_db());
        if !is_exclusive {
            server.persistence.aof.mark_exclusive();
        }
        Ok(())
    }

    fn advance(&mut self, core: &mut Core) -> Result<bool, StartError> {
        if self.load.step(core).map_err(StartError::Load)? {
            return Ok(false);
        }
        self.finish(core).map(|()| true)
    }
}

impl Job for AofStartupJob {
    fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
        self.advance(core).map_err(|error| {
            let paths = aof_paths(&core.server.config);
            LoadError { path: paths.dir.join(paths.folder), cause: LoadErrorCause::Aof(error) }
        })
    }

    fn progress(&self) -> Progress {
        Progress {
            total_bytes: self.load.total_bytes,
            loaded_bytes: self.load.loaded_bytes,
            keys_loaded: self.load.keys_loaded,
            was_compressed: self.load.was_compressed,
            ..Progress::default()
        }
    }
}

/// Loads the AOF synchronously, without serving clients, and then resumes appending to it.
///
/// # Errors
/// See [`StartError`].
pub(crate) fn start_aof(core: &mut Core) -> Result<(), StartError> {
    let mut start = AofStartupJob::open(&core.server.config, false, None)?;
    while !start.advance(core)? {}
    Ok(())
}

/// Flushes the AOF and reloads the keyspace from it (`DEBUG LOADAOF`).
///
/// # Errors
/// See [`StartError`]. The data loaded before the error remains, and appending stays off.
pub(crate) fn reload_aof(core: &mut Core) -> Result<(), StartError> {
    let Core { keyspace, server, .. } = core;
    aof::abort_rewrite(keyspace, server);
    cancel_snapshot(keyspace, server, Purpose::Save);
    stop_aof(core);
    let Core { keyspace, server, .. } = core;
    let expiry_mode = keyspace.expiry_mode;
    keyspace.clear_for_reload();
    server.scripting.libraries.clear();
    let result = start_aof(core);
    core.keyspace.expiry_mode = expiry_mode;
    result
}

/// Stops appending, and blocks until the AOF is written and fsynced.
pub(crate) fn stop_aof(core: &mut Core) {
    let Core { keyspace, server, .. } = core;
    server.persistence.aof.cancel_rewrite();
    server.persistence.aof.stop(&server.stream.log, server.replication_info(keyspace));
    server.persistence.aof.drain(&server.stream.log);
}
