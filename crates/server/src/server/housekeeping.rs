//! Periodic background work: active expiry, lazy freeing, eviction and statistics sampling.
//!
//! All work runs in time slices well under a millisecond, to keep client latency low. While work remains,
//! slices run every [`BUSY_INTERVAL_MS`]. Otherwise they run `hz` times per second, so an idle node uses
//! almost no CPU.

use pycluster_store::keyspace::ExpiryMode;
use pycluster_system::clock::monotonic_us;

use super::Core;
use crate::limits::memory::{self as memory_limit, EvictionOutcome};
use crate::limits::{compression, coordination as coordination_limit, host_memory};
use crate::observe::LatencyEvent;
use crate::replication::LinkState;

/// Milliseconds between slices while work remains.
pub const BUSY_INTERVAL_MS: u64 = 1;
/// The length of a lazy-free slice in microseconds, under load and when idle.
const LAZY_FREE_SLICE_US: u64 = 250;
const LAZY_FREE_SLICE_IDLE_US: u64 = 500;
/// Keys or members freed between clock checks.
const FREES_PER_CLOCK_CHECK: usize = 64;
/// Sessions of idempotency tokens that expire in one slice.
const SESSIONS_PER_SLICE: usize = 1_000;
/// Minimum interval between expiry slices, unless expiry is behind. Keys that expire in between are removed
/// together.
const EXPIRE_INTERVAL_US: u64 = 4_000;
/// The share of time for expiry at the lowest `active-expire-effort`.
const EXPIRE_TIME_FRACTION: f64 = 0.25;
/// The increase of that share per level of `active-expire-effort`.
const EXPIRE_FRACTION_PER_EFFORT: f64 = 0.02;

/// When housekeeping must run next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextTick {
    /// At the next regular timer tick.
    Regular,
    /// After [`BUSY_INTERVAL_MS`].
    Busy,
}

/// The state kept between ticks.
#[derive(Clone, Copy, Debug)]
pub struct Housekeeping {
    /// Whether active expiry is enabled (DEBUG SET-ACTIVE-EXPIRE).
    pub active_expiry: bool,
    /// The number of processed commands at the last tick.
    commands_seen: u64,
    /// When the last expiry slice ran, on the monotonic clock. `expiry_is_behind` is whether it left work
    /// unfinished.
    last_expiry_us: u64,
    expiry_is_behind: bool,
}

impl Default for Housekeeping {
    fn default() -> Self {
        Self { active_expiry: true, commands_seen: 0, last_expiry_us: 0, expiry_is_behind: false }
    }
}

impl Core {
    /// Runs one timer tick.
    pub fn tick(&mut self) -> NextTick {
        self.take_samples();
        if self.server.scripting.scripts.is_busy() {
            // A running script's partial changes must not be saved or exposed.
            return NextTick::Regular;
        }
        if self.server.ownership.imports.is_active() {
            // Import links may have been blocked by a script.
            self.server.persistence.snapshots.release_waiters(&mut self.server.clients);
        }
        if !self.server.persistence.loading.is_active() {
            self.save_if_due();
            self.schedule_rewrite_if_due();
        }
        let commands = self.server.monitoring.stats.commands_processed;
        let is_idle = self.server.housekeeping.commands_seen == commands;
        self.server.housekeeping.commands_seen = commands;
        host_memory::measure_if_due(&self.keyspace, &mut self.server, is_idle);
        if self.server.persistence.loading.is_active() {
            return if self.is_load_delayed() || self.run_load_slice() {
                NextTick::Busy
            } else {
                NextTick::Regular
            };
        }
        self.run_hot_keys_slice(is_idle);
        self.update_slot_horizons();
        let busy = [
            self.run_expire_slice(),
            self.run_local_expire_slice(),
            self.run_lazy_free_slice(is_idle),
            coordination_limit::run_slice(&mut self.keyspace, &self.server.config, self.server.now.unix_us),
            compression::run_slice(&mut self.keyspace, &mut self.server, is_idle),
            self.run_eviction_slice(),
            self.run_reclaim_slice(is_idle),
            self.run_advisor_slice(),
            self.remove_foreign_keys_step(),
            self.run_peer_cleanup_slice(),
            self.expire_token_sessions(),
            self.run_search_slice(is_idle),
        ];
        if busy.contains(&true) { NextTick::Busy } else { NextTick::Regular }
    }

    fn take_samples(&mut self) {
        self.server.measure_after_oom_error(&self.keyspace);
        let stats = &mut self.server.monitoring.stats;
        let counters = [
            stats.commands_processed,
            stats.bytes_in,
            stats.bytes_out,
            stats.replication_bytes_in,
            stats.replication_bytes_out,
            stats.batches,
            stats.batch_times.sum_us,
        ];
        stats.rates.sample(counters, self.server.now.monotonic_us);
        stats.memory_peak_bytes = stats.memory_peak_bytes.max(self.keyspace.used_bytes());
    }

    /// Removes expired keys and hash fields. Returns true if the slice ran out of time.
    pub fn run_expire_slice(&mut self) -> bool {
        let now = self.server.now;
        let is_due =
            self.keyspace.earliest_expiry_ms().is_some_and(|earliest_ms| earliest_ms <= now.unix_ms());
        if !is_due || !self.may_expire() {
            self.server.housekeeping.expiry_is_behind = false;
            return false;
        }
        let effort = (self.server.config.active_expire_effort - 1).clamp(0, 9) as f64;
        let share = EXPIRE_TIME_FRACTION + EXPIRE_FRACTION_PER_EFFORT * effort;
        let limit_us = (BUSY_INTERVAL_MS as f64 * 1_000.0 * share) as u64;
        let start_us = monotonic_us();
        let keys_left = self.keyspace.expire_step(now.unix_ms(), || monotonic_us() - start_us < limit_us);
        let fields_start_us = monotonic_us();
        let fields_left =
            self.keyspace.expire_fields_step(now.unix_ms(), || monotonic_us() - fields_start_us < limit_us);
        let unfinished = keys_left || fields_left;
        let elapsed_us = monotonic_us() - start_us;
        self.server.housekeeping.last_expiry_us = now.monotonic_us;
        self.server.housekeeping.expiry_is_behind = unfinished;
        let expiry = &mut self.server.monitoring.stats.expiry;
        expiry.used_us += elapsed_us;
        expiry.time_cap_reached += u64::from(unfinished);
        self.server.record_latency(LatencyEvent::ExpireCycle, elapsed_us);
        unfinished
    }

    /// Returns when [`run_expire_slice`](Self::run_expire_slice) must run next, in microseconds on the
    /// monotonic clock. Regular ticks are too far apart for timely expiry. While expiry is behind, busy ticks
    /// drive it, and no extra timer is needed.
    #[inline]
    pub fn next_expiry_us(&self) -> Option<u64> {
        let expiry_ms = self.keyspace.earliest_expiry_ms()?;
        let Housekeeping { last_expiry_us, expiry_is_behind, .. } = self.server.housekeeping;
        if expiry_is_behind || !self.may_expire() {
            return None;
        }
        let now = self.server.now;
        let wait_us = expiry_ms.saturating_mul(1_000).saturating_sub(now.unix_us);
        let due_us = now.monotonic_us.saturating_add_signed(wait_us.max(0));
        Some(due_us.max(last_expiry_us + EXPIRE_INTERVAL_US))
    }

    /// On a writable replica, removes expired keys written by its own clients. Returns true if the slice
    /// removed keys and ran out of time.
    fn run_local_expire_slice(&mut self) -> bool {
        if !self.may_modify_data() || !self.server.replication.is_replica() {
            return false;
        }
        let start_us = monotonic_us();
        let limit_us = (BUSY_INTERVAL_MS as f64 * 1_000.0 * EXPIRE_TIME_FRACTION) as u64;
        let before = self.keyspace.stats.expired;
        let now_ms = self.server.now.unix_ms();
        let unfinished = self.keyspace.expire_local_step(now_ms, || monotonic_us() - start_us < limit_us);
        unfinished && self.keyspace.stats.expired > before
    }

    /// Returns whether active expiry may remove keys.
    pub(super) fn may_expire(&self) -> bool {
        self.may_modify_data() && self.keyspace.expiry_mode == ExpiryMode::Remove
    }

    fn may_modify_data(&self) -> bool {
        let server = &self.server;
        // A running script's partial changes must not be exposed, and data that is being loaded is
        // incomplete.
        let is_stable = !server.scripting.scripts.is_busy() && !server.persistence.loading.is_active();
        is_stable && server.housekeeping.active_expiry && !server.waiting.pauses.freezes_keys()
    }

    /// Lazily frees deleted data for one time slice. Returns true if more remains.
    fn run_lazy_free_slice(&mut self, is_idle: bool) -> bool {
        if !self.keyspace.has_lazy_free_pending() {
            return false;
        }
        let limit_us = if is_idle { LAZY_FREE_SLICE_IDLE_US } else { LAZY_FREE_SLICE_US };
        let start_us = monotonic_us();
        while self.keyspace.free_step(FREES_PER_CLOCK_CHECK) {
            if monotonic_us() - start_us >= limit_us {
                return true;
            }
        }
        false
    }

    /// Drops some expired sessions of idempotency tokens. Returns true if more may remain.
    fn expire_token_sessions(&mut self) -> bool {
        // The part of the stream that a disconnected replica has missed may renew a session.
        if self.server.replication.upstream.as_ref().is_some_and(|upstream| upstream.link != LinkState::Up) {
            return false;
        }
        self.keyspace.once.expire(
            self.server.now.unix_ms(),
            self.server.config.once_limits(),
            SESSIONS_PER_SLICE,
        )
    }

    /// Frees stale peer subscriptions for one time slice. Returns true if more remain.
    fn run_peer_cleanup_slice(&mut self) -> bool {
        let start_us = monotonic_us();
        while self.server.peers.cleanup_step() {
            if monotonic_us() - start_us >= LAZY_FREE_SLICE_US {
                return true;
            }
        }
        false
    }

    /// Continues the eviction that commands did not have time to finish. Returns true if more remains.
    fn run_eviction_slice(&mut self) -> bool {
        let Self { keyspace, server, evictor } = self;
        keyspace.prune_restore_buffers();
        memory_limit::update_unevictable_estimate(keyspace, server);
        if server.clients.buffers.may_have_reply_only_values() {
            server.clients.measure_reply_only_values(None);
        }
        if !memory_limit::is_exceeded(keyspace, server) {
            server.monitoring.stats.eviction.record(false, server.now);
            memory_limit::record_within_limit(keyspace, server);
            return false;
        }
        memory_limit::enforce_limit(keyspace, server, evictor.as_mut()) == Ok(EvictionOutcome::Unfinished)
    }
}
