//! Starts saves to the dump file and records their results.
//!
//! As in Valkey, FLUSHALL aborts a save or a full sync. With save points, its reply waits up to 5 s until the
//! RDB file is empty.

use std::{fmt, io};

use pycluster_store::keyspace::Keyspace;
use pycluster_system::log_lines;

use super::{begin_file_snapshot, cancel_snapshot};
use crate::persistence::disk::PageCachePolicy;
use crate::persistence::snapshot::{Purpose, SaveError};
use crate::server::Server;

/// Starts a background save to the dump file.
///
/// # Errors
/// See [`SaveError`]. Nothing has changed, except that an I/O error counts as a failed save.
pub fn begin_bgsave(keyspace: &mut Keyspace, server: &mut Server) -> Result<(), SaveError> {
    let name = server.config.dbfilename.clone();
    begin_bgsave_as(keyspace, server, &name, PageCachePolicy::Release)
}

/// Like [`begin`], but saves to the file `name` in the node's directory.
///
/// # Errors
/// Same as [`begin`].
pub fn begin_bgsave_as(
    keyspace: &mut Keyspace,
    server: &mut Server,
    name: &str,
    cache: PageCachePolicy,
) -> Result<(), SaveError> {
    if let Some(running) = &server.persistence.snapshots.running {
        return Err(SaveError::Busy(running.purpose));
    }
    let now = server.now;
    server.persistence.saves.record_attempt(now);
    let path = server.config.directory().join(name);
    let locked = server.persistence.file_locks.lock_rdb(&server.config).map_err(io::Error::other);
    locked.and_then(|()| begin_file_snapshot(keyspace, server, Purpose::Save, path, cache)).map_err(
        |error| {
            server.persistence.saves.record_start_failure();
            SaveError::Io(error)
        },
    )?;
    server.persistence.saves.begin(now, keyspace.stats.dirty);
    Ok(())
}

/// Starts a save if one is scheduled, a save point has been reached, or a full sync has outdated the file.
pub(super) fn begin_if_due(keyspace: &mut Keyspace, server: &mut Server) {
    let saves = &server.persistence.saves;
    if server.persistence.snapshots.running.is_some() || !saves.backoff_elapsed(server.now) {
        return;
    }
    let is_scheduled = saves.scheduled;
    let changes = saves.unsaved_changes(keyspace.stats.dirty);
    let elapsed_us = server.now.monotonic_us.saturating_sub(saves.last_saved_at.monotonic_us);
    let is_reached = || server.config.save.is_any_reached(elapsed_us, changes, server.stagger_phase());
    // With an AOF, the rewrite after a full sync stores the data.
    let is_outdated = saves.is_sync_unsaved && !server.config.save.is_empty() && !server.config.aof.enabled;
    if !is_scheduled && !is_outdated && !is_reached() {
        return;
    }
    match begin_bgsave(keyspace, server) {
        Ok(()) if is_scheduled => {}
        Ok(()) => server.persistence.saves.allow_preemption(),
        Err(SaveError::Io(error)) => log_failure(&error),
        Err(SaveError::Busy(_)) => {}
    }
}

/// Cancels a running automatic save, so that a full sync can start.
pub(super) fn preempt_automatic_save(keyspace: &mut Keyspace, server: &mut Server) {
    if server.persistence.saves.is_preemptible() {
        cancel_snapshot(keyspace, server, Purpose::Save);
        server.persistence.saves.record_preemption();
    }
}

/// Records the result of a save and replies to the clients that wait for it.
pub(super) fn on_finished(server: &mut Server, result: Result<(), String>) {
    if let Err(error) = &result
        && server.persistence.saves.is_running()
    {
        log_failure(error);
    }
    server.persistence.saves.end(&mut server.clients, result.is_ok(), server.now);
}

fn log_failure(error: &dyn fmt::Display) {
    log_lines::add(&format!("saving failed: {error}"));
}
