//! The background work of search: backfills, and the expiry of cursors.

use pycluster_store::keyspace::Keyspace;

use super::{Core, Server};
use crate::limits::{memory as memory_limit, rebuild_reserve};

/// The length of a backfill slice in microseconds, under load and when idle.
const BACKFILL_SLICE_US: u64 = 400;
const BACKFILL_SLICE_IDLE_US: u64 = 800;

impl Core {
    /// Runs one slice of the backfills, and lets waiting queries check them. Returns true if more remains.
    pub(super) fn run_search_slice(&mut self, is_idle: bool) -> bool {
        let Self { keyspace, server, .. } = self;
        if !keyspace.search.cursors.is_empty() {
            keyspace.search.cursors.expire(server.now.unix_ms());
        }
        let slice_us = if is_idle { BACKFILL_SLICE_IDLE_US } else { BACKFILL_SLICE_US };
        let can_continue = server.continue_backfills(keyspace, slice_us);
        let has_waiters = std::mem::take(&mut keyspace.search.has_waiters);
        if has_waiters {
            server.persistence.snapshots.release_waiters(&mut server.clients);
        }
        self.record_indexing();
        can_continue || has_waiters
    }

    /// Updates the state of the indexes that a replica reports to its primary.
    pub fn record_indexing(&mut self) {
        if let Some(upstream) = &mut self.server.replication.upstream {
            upstream.is_indexing = self.keyspace.search.is_backfilling();
        }
    }
}

impl Server {
    /// Continues the backfills for about `limit_us`. Returns true if more remains and can be done now. If
    /// nothing can be evicted, they pause until memory is available.
    pub fn continue_backfills(&self, keyspace: &mut Keyspace, limit_us: u64) -> bool {
        if !keyspace.search.is_backfilling() || self.lacks_memory_for_backfills(keyspace) {
            return false;
        }
        keyspace.backfill_indexes(limit_us);
        keyspace.search.is_backfilling()
    }

    /// Returns whether backfills are paused, because memory is full and nothing can be evicted.
    pub fn lacks_memory_for_backfills(&self, keyspace: &Keyspace) -> bool {
        self.memory.pressure.has_no_candidate
            && memory_limit::is_exceeded(keyspace, self)
            && !rebuild_reserve::allows_overshoot(keyspace, self)
    }
}
