//! BGREWRITEAOF: writes a snapshot as the new AOF base.

use std::io;

use pycluster_store::keyspace::Keyspace;
use pycluster_system::log_lines;

use crate::limits::memory::{charged_bytes, counted_bytes};
use crate::persistence::aof::{BaseFormat, Event, SpaceNeed, aof_paths};
use crate::persistence::disk::PageCachePolicy;
use crate::persistence::snapshot::Purpose;
use crate::server::{Core, Server, snapshots};

impl Core {
    /// Starts a scheduled rewrite, or the snapshot of a prepared one, unless a snapshot or script is running.
    /// Must be called between commands, so that the snapshot and the new incremental file start at the same
    /// stream offset.
    #[inline]
    pub fn rewrite_if_scheduled(&mut self) {
        let aof = &self.server.persistence.aof;
        if (aof.rewrites.scheduled || aof.is_prepared())
            && self.server.persistence.snapshots.running.is_none()
            && !self.server.scripting.scripts.is_busy()
            && !self.server.persistence.loading.is_active()
            && !self.server.replication.is_loading_snapshot
        {
            advance_rewrite(&mut self.keyspace, &mut self.server);
        }
    }

    /// Schedules a rewrite if the AOF has grown enough, is costly to load, lacks a base, may have lost data in a
    /// failed fsync, or is running out of space.
    pub fn schedule_rewrite_if_due(&mut self) {
        if self.server.persistence.aof.is_postponed() {
            prepare_rewrite(&self.keyspace, &mut self.server);
        }
        self.server.sample_aof_footprint(&self.keyspace);
        self.server.schedule_rewrite_for_space(&self.keyspace);
        let is_costly = self.server.needs_rewrite_for_load(&self.keyspace);
        let Server { persistence, config, now, .. } = &mut self.server;
        let aof = &mut persistence.aof;
        if aof.rewrites.scheduled || aof.rewrites.is_running() || aof.failure().is_some() {
            return;
        }
        if !aof.is_enabled() {
            let failed_to_resume = config.aof.enabled && !aof.rewrites.last_succeeded;
            aof.rewrites.scheduled = failed_to_resume && aof.rewrites.backoff_elapsed(*now);
            return;
        }
        let sizes = aof.stats();
        let base_bytes = sizes.base_bytes.max(1);
        let growth_percent = u128::from(sizes.current_bytes) * 100 / u128::from(base_bytes);
        let threshold_percent = 100 + config.aof.rewrite_percentage as u128;
        let grown = sizes.current_bytes > config.aof.rewrite_min_bytes && growth_percent >= threshold_percent;
        let is_due = config.aof.rewrite_percentage > 0 && (grown || is_costly);
        let wanted = is_due || aof.rewrites.needs_repair || aof.awaits_first_rewrite();
        aof.rewrites.scheduled = wanted && aof.rewrites.backoff_elapsed(*now);
    }

    /// Handles events from the AOF writer thread.
    pub fn handle_aof_events(&mut self) {
        let Self { keyspace, server, .. } = self;
        // Local clients or the primary may be waiting for the data that has become durable.
        server.replication.acks_changed = true;
        server.send_ack();
        server.reject_postponed_writes_if_failed(keyspace);
        for event in server.persistence.aof.take_events() {
            match event {
                Event::Prepared(_, Ok(files)) => server.persistence.aof.set_prepared(files),
                Event::Postponed(_) => server.persistence.aof.postpone_rewrite(),
                Event::Measured(free_bytes) => {
                    server.persistence.aof.rewrites.footprint.free_bytes = Some(free_bytes);
                    // Under load, the volume could be full before the next tick.
                    server.schedule_rewrite_for_space(keyspace);
                }
                Event::Converted(Ok(())) => server.persistence.aof.install_base(BaseFormat::Aof),
                Event::Prepared(_, Err(error)) | Event::Converted(Err(error)) => {
                    fail_rewrite(server, &error.to_string());
                }
                Event::Installed(_, result) => on_base_installed(server, result),
                Event::RewriteNeeded => server.persistence.aof.rewrites.request_repair(),
            }
        }
    }
}

#[cold]
fn advance_rewrite(keyspace: &mut Keyspace, server: &mut Server) {
    if server.persistence.aof.rewrites.scheduled {
        server.resume_aof(keyspace);
    }
    let (position, db) = (server.replication_info(keyspace), server.stream_db());
    let aof = &mut server.persistence.aof;
    if let Some(path) = aof.begin_files(&server.stream.log, position, db) {
        server.sample_aof_footprint(keyspace);
        let (memory_bytes, data_bytes) = (charged_bytes(keyspace, server), counted_bytes(keyspace, server));
        server.persistence.aof.rewrites.footprint.begin_snapshot(memory_bytes);
        server.persistence.aof.rewrites.footprint.record_data_size(data_bytes);
        let is_final = std::mem::take(&mut server.persistence.aof.rewrites.is_final);
        let cache = if is_final { PageCachePolicy::Keep } else { PageCachePolicy::Release };
        if let Err(error) = snapshots::begin_file_snapshot(keyspace, server, Purpose::Rewrite, path, cache) {
            fail_rewrite(server, &error.to_string());
        }
    } else if aof.rewrites.scheduled && !aof.rewrites.is_running() {
        aof.rewrites.begin(server.now);
        prepare_rewrite(keyspace, server);
    }
}

fn prepare_rewrite(keyspace: &Keyspace, server: &mut Server) {
    let snapshot_bytes =
        server.aof_sizes(keyspace).map_or(keyspace.used_bytes(), |sizes| sizes.snapshot_bytes);
    let need = SpaceNeed { snapshot_bytes, has_siblings: server.ownership.is_member };
    if let Err(error) = server.persistence.aof.prepare_rewrite(aof_paths(&server.config), need) {
        fail_rewrite(server, &error.to_string());
    }
}

/// Continues the rewrite after its snapshot has been written and renamed, or has failed.
pub(crate) fn on_snapshot_finished(server: &mut Server, result: Result<(), String>) {
    let aof = &mut server.persistence.aof;
    let started = result.and_then(|()| {
        if server.config.aof.use_rdb_preamble {
            aof.install_base(BaseFormat::Rdb);
            return Ok(());
        }
        // The snapshot is a point-in-time view, so keep the keys that have expired since.
        let options = server.config.load_options(i64::MIN);
        aof.convert_to_commands(options, server.config.databases as usize).map_err(|error| error.to_string())
    });
    if let Err(reason) = started {
        fail_rewrite(server, &reason);
    }
}

fn fail_rewrite(server: &mut Server, reason: &str) {
    log_lines::add(&format!("rewriting the append only file failed: {reason}"));
    server.persistence.aof.fail_rewrite(server.now);
}

fn on_base_installed(server: &mut Server, result: io::Result<u64>) {
    match result {
        Ok(base_bytes) => {
            server.persistence.aof.rewrites.base_bytes = base_bytes;
            server.persistence.aof.rewrites.footprint.install_base();
            server.persistence.aof.rewrites.end(true, server.now);
            server.persistence.saves.is_sync_unsaved &= !server.persistence.aof.is_enabled();
            server.persistence.aof.finish_first_rewrite();
        }
        Err(error) => {
            log_lines::add(&format!("cannot install the rewritten append only file: {error}"));
            server.persistence.aof.fail_rewrite(server.now);
        }
    }
}

/// Aborts a running rewrite because the AOF is being stopped or restarted.
pub fn abort_rewrite(keyspace: &mut Keyspace, server: &mut Server) {
    snapshots::cancel_snapshot(keyspace, server, Purpose::Rewrite);
    server.persistence.aof.cancel_rewrite();
}
