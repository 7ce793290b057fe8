//! Runs the background work of value compression, and keeps that work from causing evictions.
//!
//! Each process trains its own dictionaries, so the same keys take slightly more or less memory after a load,
//! a restore, a promotion or a rotation. Keys that fitted before must not be evicted for that. The node therefore grants
//! itself an *allowance* above `maxmemory`, which shrinks again as later writes evict keys. The difference
//! is usually a few percent, but has no small bound if a dictionary misses a rare kind of value. A large
//! allowance therefore lasts only while the machine or cgroup has memory to spare.

use pycluster_config::{Config, format_memory};
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::{Keyspace, bulk_compression_us};
use pycluster_system::clock::monotonic_us;
use pycluster_system::log_lines;
use pycluster_system::spare_memory::SpareMemory;

use super::memory::{OVERSHOOT_TOLERANCE_SHIFT, counted_bytes};
use crate::observe::{LatencyEvent, process};
use crate::replication::LinkState;
use crate::server::Server;

/// The length of a slice in microseconds, under load and when idle.
const SLICE_US: u64 = 250;
const SLICE_IDLE_US: u64 = 500;
/// An allowance of more than 1/8 of `maxmemory` is logged, and again whenever it doubles.
const WARNING_SHIFT: u32 = 3;
/// While memory is short, the allowance is at most 1/32 of `maxmemory`.
const SHORTAGE_SHIFT: u32 = 5;
const SHORTAGE_CHECK_INTERVAL_US: u64 = 100_000;
/// RESTORE may exceed `maxmemory` by 1/16.
const RESTORE_ALLOWANCE_SHIFT: u32 = 4;
/// An allowance includes 1/256 of `maxmemory` as free space, so that existing keys can still be overwritten.
const SLACK_SHIFT: u32 = 8;
/// During an import it keeps 1/32, so that a planned import can end before its buffers cause evictions.
const IMPORT_SLACK_SHIFT: u32 = 5;
/// Each evicted byte repays 1/8 of a byte.
const REPAYMENT_SHIFT: u32 = 3;

/// The memory of value compression that does not count towards `maxmemory`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Allowance {
    pub bytes: u64,
    /// The memory of the dictionaries, buffers and samples, which comes and goes regardless of the keys.
    working_bytes: u64,
    /// Whether the limit of another process has admitted the keys, because this node is or was a replica.
    is_inherited: bool,
    /// The `maxmemory` for which the allowance was granted.
    limit_bytes: u64,
    /// The net growth of the values since the node began to catch up. It is negative if they have shrunk.
    catch_up_growth_bytes: i64,
    /// The allowance that was last logged as large, or 0.
    logged_bytes: u64,
    /// When the spare memory was last measured, on the monotonic clock.
    shortage_checked_us: u64,
    /// Whether RESTORE has run since the last update.
    has_restored: bool,
    /// Whether background work was pending at the last update.
    was_working: bool,
    /// The start of the batch of requests in which a slice last ran instead of an eviction.
    slice_batch_us: u64,
}

impl Allowance {
    #[inline]
    pub(super) fn uncharged_bytes(&self) -> u64 {
        self.bytes + self.working_bytes
    }

    /// Reduces the allowance after an eviction that has freed `evicted_bytes`.
    pub(super) fn repay(&mut self, evicted_bytes: u64) {
        self.bytes = self.bytes.saturating_sub(evicted_bytes >> REPAYMENT_SHIFT);
    }

    /// Returns the change of the allowance after a catch-up has grown the values by `growth_bytes`.
    ///
    /// A better dictionary shrinks some values and grows others. Only the net growth is granted: otherwise clients
    /// would fill the memory that one kind of value frees, while the allowance paid for the other kind.
    fn record_catch_up(&mut self, growth_bytes: i64) -> i64 {
        let granted_bytes = self.catch_up_growth_bytes.max(0);
        self.catch_up_growth_bytes += growth_bytes;
        self.catch_up_growth_bytes.max(0) - granted_bytes
    }
}

/// Applies `value-compression` to the keyspace.
pub(crate) fn apply_setting(keyspace: &mut Keyspace, server: &mut Server) {
    keyspace.set_compression(server.config.value_compression);
    let allowance = &mut server.memory.allowance;
    allowance.working_bytes = keyspace.compression_status().working_bytes;
    let before_bytes = std::mem::replace(&mut allowance.limit_bytes, server.config.maxmemory);
    // A higher limit absorbs the allowance, and a lower limit applies in full.
    let raised_bytes = allowance.limit_bytes.checked_sub(before_bytes);
    allowance.bytes = raised_bytes.map_or(0, |bytes| allowance.bytes.saturating_sub(bytes));
}

/// The state of [`follow_loaded_files`].
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadCompression {
    /// Whether the files were written with compression although they do not record it, as in release 0.5.0.
    pub is_assumed: bool,
    is_switched_on: bool,
}

/// Switches compression on if a standalone node loads files that were written with it and exceed `maxmemory` without
/// it. `is_recorded` is the setting at the current position in the files. In a cluster, the map decides.
pub(crate) fn follow_loaded_files(
    keyspace: &mut Keyspace,
    server: &mut Server,
    is_recorded: bool,
    is_done: bool,
) {
    let LoadCompression { is_assumed, is_switched_on } = server.persistence.loading.compression;
    if server.ownership.is_member || server.config.value_compression && !is_switched_on {
        return;
    }
    let limit_bytes = server.config.maxmemory;
    let is_needed = (is_recorded || is_assumed)
        && (is_switched_on || limit_bytes > 0 && counted_bytes(keyspace, server) > limit_bytes);
    if is_needed != is_switched_on {
        server.persistence.loading.compression.is_switched_on = is_needed;
        server.config.value_compression = is_needed;
        apply_setting(keyspace, server);
        keyspace.compress_loaded(0);
        server.persistence.aof.set_compression(&server.stream.log, is_needed);
    }
    if is_needed && is_done {
        log_lines::add(
            "switched 'value-compression' on, because the data was saved with it and exceeds 'maxmemory' without it",
        );
    }
}

/// Records that a key comes from a backup or another server, where the same keys may have fitted.
pub fn record_restore(keyspace: &mut Keyspace, server: &mut Server, payload_bytes: usize) {
    server.memory.allowance.has_restored = true;
    keep_up_with_bulk_write(keyspace, server, payload_bytes);
}

/// Does the share of the background work that belongs to `bytes` of a restore or an import. With only the regular
/// slices, a new kind of value could fill the memory before a dictionary covers it.
pub fn keep_up_with_bulk_write(keyspace: &mut Keyspace, server: &mut Server, bytes: usize) {
    if !server.config.value_compression || server.persistence.loading.is_active() {
        return;
    }
    let free_bytes = match server.config.maxmemory {
        0 => u64::MAX,
        limit_bytes => limit_bytes.saturating_sub(counted_bytes(keyspace, server)),
    };
    keyspace.expect_bulk_writes(free_bytes);
    if keyspace.has_compression_work() {
        work(keyspace, server, bulk_compression_us(bytes));
    }
}

/// Works for one time slice. Returns true if more remains.
pub(crate) fn run_slice(keyspace: &mut Keyspace, server: &mut Server, is_idle: bool) -> bool {
    // The keyspace of a full sync has missed the changes of the setting during the transfer.
    keyspace.set_compression(server.config.value_compression);
    if !keyspace.is_compression_active() {
        server.memory.allowance = Allowance { limit_bytes: server.config.maxmemory, ..Allowance::default() };
        return false;
    }
    update_allowance(keyspace, server);
    if !keyspace.compression_status().is_catching_up {
        limit_allowance_in_shortage(server);
    }
    if keyspace.has_compression_work() {
        work(keyspace, server, if is_idle { SLICE_IDLE_US } else { SLICE_US });
    }
    keyspace.has_compression_work()
}

/// Gives up a primary's large allowance if the machine or cgroup has no memory to spare.
fn limit_allowance_in_shortage(server: &mut Server) {
    let (allowance, now_us) = (&mut server.memory.allowance, server.now.monotonic_us);
    let bytes_max = server.config.maxmemory >> SHORTAGE_SHIFT;
    if allowance.bytes <= bytes_max
        || allowance.is_inherited
        || now_us < allowance.shortage_checked_us + SHORTAGE_CHECK_INTERVAL_US
    {
        return;
    }
    allowance.shortage_checked_us = now_us;
    if SpareMemory::read().spare_bytes() == 0 {
        log_lines::add(&format!(
            "the compressed data exceeds 'maxmemory' by {}, and the machine or cgroup is short of memory, so the node {}",
            format_memory(allowance.bytes),
            describe_consequence(server.config.maxmemory_policy)
        ));
        allowance.bytes = bytes_max;
    }
}

/// Lets compression free memory before an eviction. Returns true if the eviction should wait for more of it.
pub(super) fn defers_eviction(keyspace: &mut Keyspace, server: &mut Server) -> bool {
    update_allowance(keyspace, server);
    if !keyspace.compression_status().is_catching_up {
        return false;
    }
    let batch_start_us = server.now.monotonic_us;
    if std::mem::replace(&mut server.memory.allowance.slice_batch_us, batch_start_us) != batch_start_us {
        work(keyspace, server, SLICE_US);
    }
    let limit_bytes = server.config.maxmemory;
    let over_bytes = counted_bytes(keyspace, server).saturating_sub(limit_bytes);
    (1..=limit_bytes >> OVERSHOOT_TOLERANCE_SHIFT).contains(&over_bytes)
}

fn work(keyspace: &mut Keyspace, server: &mut Server, limit_us: u64) {
    let is_catching_up = keyspace.compression_status().is_catching_up;
    let start_us = monotonic_us();
    let growth_bytes = keyspace.compression_step(|| monotonic_us() - start_us < limit_us);
    let elapsed_us = monotonic_us() - start_us;
    let allowance = &mut server.memory.allowance;
    let granted_bytes = if is_catching_up { allowance.record_catch_up(growth_bytes) } else { growth_bytes };
    (allowance.bytes, allowance.was_working) = (allowance.bytes.saturating_add_signed(granted_bytes), true);
    update_allowance(keyspace, server);
    let stats = &mut server.monitoring.stats;
    stats.compression_us += elapsed_us;
    stats.compression_slice_us_max = stats.compression_slice_us_max.max(elapsed_us);
    server.record_latency(LatencyEvent::CompressionCycle, elapsed_us);
}

/// Grants the allowance after a load, a restore or a promotion, and reduces it to the need when background work ends.
fn update_allowance(keyspace: &mut Keyspace, server: &mut Server) {
    let has_loaded = keyspace.update_compression(server.now.monotonic_us);
    let (status, limit_bytes) = (keyspace.compression_status(), server.config.maxmemory);
    let mut allowance = Allowance { working_bytes: status.working_bytes, ..server.memory.allowance };
    let has_restored = std::mem::take(&mut allowance.has_restored);
    server.memory.allowance = Allowance { bytes: 0, ..allowance };
    let used_bytes = counted_bytes(keyspace, server);
    keyspace.keep_edits_compressed(limit_bytes > 0 && used_bytes + status.totals.saved_bytes > limit_bytes);
    if limit_bytes == 0 || !server.config.value_compression {
        return;
    }
    let excess_bytes = used_bytes.saturating_sub(limit_bytes);
    let needed_bytes = if excess_bytes == 0 { 0 } else { excess_bytes + (limit_bytes >> SLACK_SHIFT) };
    let is_replica = server.ownership.topology.is_replica() || server.replication.is_replica();
    if std::mem::replace(&mut allowance.is_inherited, is_replica) || is_replica || has_loaded {
        (allowance.bytes, allowance.catch_up_growth_bytes) = (needed_bytes, 0);
    }
    let is_importing = server.ownership.imports.is_active();
    if !status.is_catching_up {
        allowance.catch_up_growth_bytes = 0;
    } else if is_importing {
        // A planned import must not cause evictions, although it may have filled the memory that was freed.
        allowance.catch_up_growth_bytes = allowance.catch_up_growth_bytes.max(0);
    }
    if has_restored {
        allowance.bytes = allowance.bytes.max(needed_bytes.min(limit_bytes >> RESTORE_ALLOWANCE_SHIFT));
    }
    let is_working = keyspace.has_compression_work();
    if std::mem::replace(&mut allowance.was_working, is_working) && !is_working {
        let import_bytes = (used_bytes + (limit_bytes >> IMPORT_SLACK_SHIFT)).saturating_sub(limit_bytes);
        allowance.bytes = allowance.bytes.min(if is_importing { import_bytes } else { needed_bytes });
    }
    if !status.is_catching_up && !is_replica {
        if allowance.bytes <= limit_bytes >> WARNING_SHIFT {
            allowance.logged_bytes = 0;
        } else if allowance.bytes / 2 >= allowance.logged_bytes {
            allowance.logged_bytes = allowance.bytes;
            log_lines::add(&format!(
                "the compressed data exceeds 'maxmemory' by {}; raise 'maxmemory', or lower it to free that memory now",
                format_memory(excess_bytes)
            ));
        }
        // Data that compression hardly shrinks cannot have fitted because of a better dictionary.
        allowance.bytes = allowance.bytes.min(status.totals.saved_bytes);
    }
    server.memory.allowance = allowance;
}

/// Describes the problem and its remedy, if the decompressed values would not fit under the `changed` settings.
pub fn describe_decompression_risk(keyspace: &Keyspace, server: &Server, changed: &Config) -> Option<String> {
    let saved_bytes = keyspace.compression_status().totals.saved_bytes;
    let needed_bytes = counted_bytes(keyspace, server) + server.memory.allowance.bytes + saved_bytes;
    let (needed, machine_bytes) = (format_memory(needed_bytes), process::system_memory_bytes());
    let is_syncing =
        server.replication.upstream.as_ref().is_some_and(|upstream| upstream.link != LinkState::Up);
    if server.persistence.loading.is_active() || is_syncing && changed.maxmemory > 0 {
        Some(
            "the node has not loaded all its data, which may not fit uncompressed; try again later"
                .to_owned(),
        )
    } else if saved_bytes == 0 || keyspace.total_len() == 0 {
        // Flushed keys are freed, not decompressed.
        None
    } else if changed.maxmemory > 0 && needed_bytes > changed.maxmemory {
        Some(format!(
            "the uncompressed data needs {needed} but 'maxmemory' is {}, at which the node {}; raise 'maxmemory'",
            format_memory(changed.maxmemory),
            describe_consequence(changed.maxmemory_policy)
        ))
    } else if needed_bytes > machine_bytes {
        let machine = format_memory(machine_bytes);
        Some(format!("the uncompressed data needs {needed} but the machine has {machine}; delete keys"))
    } else {
        None
    }
}

fn describe_consequence(policy: Policy) -> &'static str {
    if policy == Policy::NoEviction { "rejects writes" } else { "evicts keys" }
}

#[cfg(test)]
mod tests {
    use super::Allowance;

    /// Returns the change of the allowance after each slice of one catch-up.
    fn changes<const N: usize>(growth_bytes: [i64; N]) -> [i64; N] {
        let mut allowance = Allowance::default();
        growth_bytes.map(|bytes| allowance.record_catch_up(bytes))
    }

    #[test]
    fn shrinking_values_repay_what_the_same_catch_up_has_granted() {
        assert_eq!(changes([300, 200, -400, -400]), [300, 200, -400, -100]);
    }

    #[test]
    fn growing_values_first_use_the_memory_that_the_same_catch_up_has_freed() {
        assert_eq!(changes([-500, 300, -100, 400]), [0, 0, 0, 100]);
    }
}
