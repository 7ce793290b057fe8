//! Replaces a replica's data once the snapshot of a full sync is complete.
//!
//! A snapshot in a file is loaded after the old data has been freed. The node has the snapshot's replication
//! position from the start of that load, which needs no primary and is finished before a promotion or a final save.

use std::io;
use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::Duration;

use pycluster_store::dialect::Dialect;
use pycluster_store::keyspace::{ExpiryMode, Keyspace};
use pycluster_system::log_lines;

use crate::clients::Session;
use crate::persistence::snapshot::Purpose;
use crate::replication::{
    FullSync, History, LinkState, Log, ReplicationEvent, SyncFile, free_in_background, loaded_position,
};
use crate::server::snapshots::cancel_snapshot;
use crate::server::{Core, Job, LoadError, LoadErrorCause, Progress};

/// How long a step waits for the old data to be freed, or for the file.
const STEP_WAIT: Duration = Duration::from_micros(500);

impl Core {
    /// Replaces the keyspace with the data received in a full sync, or starts to load that data from its file.
    pub fn complete_sync(&mut self, session: &mut Session, mut sync: FullSync) {
        self.adopt_position(session, &sync);
        let Some(file) = sync.take_file() else { return self.install_snapshot(sync) };
        let (total_bytes, options) = (sync.received_bytes, self.server.config.load_options(i64::MIN));
        let mut load =
            FullSync::new(options, self.keyspace.empty_like(), sync.replication_id.clone(), sync.offset);
        load.is_from_pycluster = sync.is_from_pycluster;
        load.skip_header(total_bytes);
        sync.abort();
        log_lines::add(&format!(
            "received a snapshot of {total_bytes} bytes to disk; dropping the old data and loading the snapshot"
        ));
        let job = SyncLoad {
            freeing: self.replace_keyspace(self.keyspace.empty_like()),
            source: Some((file, load)),
            directory: self.server.config.directory().to_path_buf(),
            progress: Progress { total_bytes, ..Progress::default() },
        };
        self.server.persistence.loading.begin(Box::new(job), self.server.now);
        self.server.replication.is_loading_snapshot = true;
        self.server.monitoring.stats.full_syncs_to_disk += 1;
        self.server.replication.queue_event(ReplicationEvent::SnapshotReceived);
    }

    /// Discards the old data's replication history, and continues at the snapshot's position.
    fn adopt_position(&mut self, session: &mut Session, sync: &FullSync) {
        self.server.persistence.saves.is_sync_unsaved |= self.has_data();
        let Self { keyspace, server, .. } = self;
        server.invalidate_history_offsets(sync.offset);
        server.pause_aof(keyspace);
        cancel_snapshot(keyspace, server, Purpose::Save);
        session.db = sync.stream_db().unwrap_or(0);
        server.replication.close_replicas(&mut server.clients);
        let (version, shard) =
            loaded_position(sync.loader()).map(|at| (at.version, at.shard)).unwrap_or_default();
        server.replication.history = History::new(sync.replication_id.clone());
        (server.replication.version, server.replication.data_shard) = (version, shard);
        server.replication.notified_offset = sync.offset;
        server.replication.needs_full_sync = false;
        server.stream.log = Log::starting_at(sync.offset);
        server.replication.progress.reset();
    }

    /// Starts to serve a snapshot that has been loaded.
    fn install_snapshot(&mut self, mut sync: FullSync) {
        sync.loader().log_skipped_module_data("full sync");
        self.server.scripting.libraries = sync.take_libraries();
        self.server.load_disconnects(sync.loader());
        if !sync.is_from_pycluster && sync.keyspace.dialect == Dialect::Pycluster {
            // Redis 7.2.4 records the same version as pycluster.
            sync.keyspace.dialect = Dialect::Redis7;
        }
        self.replace_keyspace(sync.keyspace);
        self.server.persistence.saves.is_sync_unsaved |= self.has_data();
        let server = &mut self.server;
        server.replication.is_loading_snapshot = false;
        // The link may have closed during the load.
        if let Some(upstream) =
            server.replication.upstream.as_mut().filter(|upstream| upstream.client.is_some())
        {
            upstream.link = LinkState::Up;
            upstream.ack_requested = true;
        }
        server.resume_aof(&mut self.keyspace);
        server.replication.queue_event(ReplicationEvent::Synced);
    }

    /// Returns the thread that frees the previous keyspace.
    fn replace_keyspace(&mut self, keyspace: Keyspace) -> Option<JoinHandle<()>> {
        let freeing = free_in_background(std::mem::replace(&mut self.keyspace, keyspace));
        self.keyspace.expiry_mode = ExpiryMode::Hide;
        self.server.on_keyspace_replaced(&mut self.keyspace);
        self.server.disconnect_stream_subscribers("this replica needed a full sync");
        freeing
    }

    /// Returns whether the node has keys, function libraries or search indexes.
    fn has_data(&self) -> bool {
        self.keyspace.total_len() > 0
            || self.server.scripting.libraries.iter().next().is_some()
            || !self.keyspace.search.catalog().is_unused()
    }
}

/// The job that loads a snapshot from its file. A failure stops the node, whose data files are unchanged.
struct SyncLoad {
    freeing: Option<JoinHandle<()>>,
    /// The file and its parser, until the load ends.
    source: Option<(SyncFile, FullSync)>,
    directory: PathBuf,
    progress: Progress,
}

impl Job for SyncLoad {
    fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
        if self.freeing.as_ref().is_some_and(|thread| !thread.is_finished()) {
            std::thread::sleep(STEP_WAIT);
            return Ok(false);
        }
        let Some((file, sync)) = &mut self.source else { return Ok(true) };
        let result = file.read(STEP_WAIT).and_then(|chunk| {
            sync.feed(&chunk.unwrap_or_default()).map_err(|error| io::Error::other(error.to_string()))
        });
        (self.progress.loaded_bytes, self.progress.keys_loaded) =
            (sync.received_bytes, sync.loader().counts().keys);
        if let Err(error) = result {
            let path = self.directory.join("(the snapshot of a full sync)");
            return Err(LoadError { path, cause: LoadErrorCause::Io(error) });
        }
        let Some((_, sync)) = self.source.take_if(|(_, sync)| sync.is_done()) else { return Ok(false) };
        core.install_snapshot(sync);
        Ok(true)
    }

    fn progress(&self) -> Progress {
        self.progress
    }
}
