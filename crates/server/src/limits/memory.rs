//! Enforces `maxmemory` by lazy freeing and eviction.
//!
//! The limit applies to everything that the engine has allocated, except transient memory that eviction
//! cannot reclaim: client buffers, restore buffers, script heaps, and output that is waiting for replicas or the
//! append-only file. State that outlives a command, such as subscriptions, watched keys and cached scripts, does count.
//!
//! Eviction blocks the event loop, so the excess caused by lowering the limit is freed in time slices. Memory
//! that commands and clients have added since the limit was lowered is freed before the next command runs,
//! however long that takes. A small overshoot is tolerated, so that a single large value delays other clients
//! by at most one slice.
//!
//! Eviction continues until usage is slightly below the limit, so that it does not restart for every new key.

use pycluster_protocol::CommandError;
use pycluster_store::evict::{Evictor, NoCandidate, Policy, time_budget_us, unevictable_bytes};
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::{Now, monotonic_us};

use super::compression;
use crate::clients::ClientKey;
use crate::observe::LatencyEvent;
use crate::server::Server;

/// Keys evicted, or batches freed, between two checks of the time budget.
const STEPS_PER_TIME_CHECK: usize = 16;
/// Keys or members freed lazily per step.
pub(super) const LAZY_FREES_PER_STEP: usize = 64;
/// Eviction time allowed for a whole batch of requests, as a multiple of the per-command budget. Other
/// clients wait during that time.
const BATCH_TIME_BUDGET_FACTOR: u64 = 10;
/// Once eviction has taken this long in a batch of requests, reading of large values pauses for the rest of
/// the batch.
const HIGH_PRESSURE_US: u64 = 2_000;
/// When the time budget runs out, usage may remain above the limit by 1/256 of the limit.
pub(super) const OVERSHOOT_TOLERANCE_SHIFT: u32 = 8;

/// Eviction continues below the limit by `limit >> HEADROOM_SHIFT`, at most `HEADROOM_BYTES_MAX`, so that not
/// every new key triggers it.
const HEADROOM_SHIFT: u32 = 14;
const HEADROOM_BYTES_MAX: u64 = 64 << 10;

/// A single request may cause at most half of the limit to be evicted.
const REQUEST_EVICTION_SHIFT: u32 = 1;
/// Requests up to this size always pass the size checks.
const ALWAYS_ALLOWED_REQUEST_BYTES: u64 = 1 << 20;

/// Reads allocate a little memory for stats and logs. Until the next write, these allocations may exceed the
/// limit by this many bytes, or by 1/8 of the limit if that is less.
const READ_OVERHEAD_BYTES_MAX: u64 = 1 << 20;
const READ_OVERHEAD_SHIFT: u32 = 3;

/// A planned import leaves 1/20 of the limit free for clients. If the import was expected to need more, it
/// leaves half of the expected remainder, and at least 1/128 of the limit.
const IMPORT_HEADROOM_DIVISOR: u64 = 20;
const IMPORT_HEADROOM_DIVISOR_MAX: u64 = 128;

/// The result of an eviction cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionOutcome {
    /// Memory usage is within the limit.
    WithinLimit,
    /// The time budget ran out. Commands still run, and the next command or the timer continues evicting.
    Unfinished,
}

/// Eviction state that persists between commands.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryPressure {
    batch_start_us: u64,
    /// Time spent evicting in the current batch of requests.
    spent_us: u64,
    /// Memory usage after the last eviction cycle, or at the last check that needed none.
    baseline_bytes: u64,
    /// The latest sampled estimate of the bytes in unevictable keys.
    unevictable_bytes: u64,
    /// The keyspace's change counter when usage was last known to be within the limit.
    dirty_at_last_fit: Option<u64>,
    /// Bytes above the limit that were allocated without any change to the data, since usage was last known
    /// to be within the limit.
    read_overhead_bytes: u64,
    /// Whether the last eviction cycle failed for lack of evictable keys.
    pub has_no_candidate: bool,
}

impl MemoryPressure {
    fn batch_eviction_us_mut(&mut self, batch_start_us: u64) -> &mut u64 {
        if self.batch_start_us != batch_start_us {
            (self.batch_start_us, self.spent_us) = (batch_start_us, 0);
        }
        &mut self.spent_us
    }

    /// Records that all writes so far fit within the limit, so that later growth is attributed to reads.
    #[inline]
    pub fn begin_read_overhead(&mut self, keyspace: &Keyspace) {
        self.dirty_at_last_fit = Some(keyspace.stats.dirty);
    }

    /// Stops tolerating read overhead above the limit.
    #[inline]
    pub fn end_read_overhead(&mut self) {
        (self.dirty_at_last_fit, self.read_overhead_bytes) = (None, 0);
    }

    /// Whether eviction reached `HIGH_PRESSURE_US` in the last batch that needed it.
    #[inline]
    pub fn was_high(&self) -> bool {
        self.spent_us >= HIGH_PRESSURE_US
    }

    /// Whether eviction has reached `HIGH_PRESSURE_US` in the current batch.
    #[inline]
    pub fn is_high(&self, now: Now) -> bool {
        self.was_high() && self.batch_start_us == now.monotonic_us
    }
}

/// Records that usage is within the limit, or that this node does not enforce the limit.
pub(crate) fn record_within_limit(keyspace: &Keyspace, server: &mut Server) {
    (server.memory.pressure.baseline_bytes, server.memory.pressure.spent_us) =
        (charged_bytes(keyspace, server), 0);
    server.memory.pressure.begin_read_overhead(keyspace);
}

/// Records that the limit may have been lowered, so that the memory now in use may be freed in time slices.
pub(crate) fn record_limit_change(keyspace: &Keyspace, server: &mut Server) {
    server.clients.set_buffer_accounting(server.config.maxmemory > 0);
    server.memory.pressure.end_read_overhead();
    (server.memory.pressure.baseline_bytes, server.memory.pressure.spent_us) =
        (charged_bytes(keyspace, server), 0);
}

/// Returns the memory in use, excluding client and restore buffers, script heaps and the allowance for compression.
#[inline]
pub fn charged_bytes(keyspace: &Keyspace, server: &Server) -> u64 {
    keyspace.used_bytes().saturating_sub(transient_bytes(server) + keyspace.restore_buffer_bytes())
}

#[inline]
fn transient_bytes(server: &Server) -> u64 {
    server.clients.buffers.bytes()
        + (server.scripting.scripts.interpreter_bytes() + server.scripting.functions.interpreter_bytes())
            as u64
        + server.memory.allowance.uncharged_bytes()
}

/// Whether usage exceeds the limit and this node is currently allowed to evict.
#[inline]
pub fn is_exceeded(keyspace: &Keyspace, server: &Server) -> bool {
    let limit_bytes = server.config.maxmemory;
    let allowed_bytes = limit_bytes.saturating_add(server.memory.pressure.read_overhead_bytes);
    limit_bytes > 0
        // The first comparison spares a node below its limit the measurement of the restore buffers.
        && keyspace.used_bytes().saturating_sub(transient_bytes(server)) > allowed_bytes
        && charged_bytes(keyspace, server) > allowed_bytes
        && may_evict(server)
}

/// A replica leaves eviction to its primary, and a paused node must not change data.
#[inline]
fn may_evict(server: &Server) -> bool {
    !server.ownership.topology.is_replica()
        && !server.replication.is_replica()
        && !server.waiting.pauses.freezes_keys()
        && !server.scripting.scripts.is_busy()
}

/// Re-estimates the size of the unevictable keys. This is skipped while usage is below half of the limit,
/// where the estimate has no effect.
pub(crate) fn update_unevictable_estimate(keyspace: &Keyspace, server: &mut Server) {
    let (limit_bytes, policy) = (server.config.maxmemory, server.config.maxmemory_policy);
    let is_relevant = limit_bytes > 0 && keyspace.used_bytes() > limit_bytes >> REQUEST_EVICTION_SHIFT;
    server.memory.pressure.unevictable_bytes =
        if is_relevant { unevictable_bytes(keyspace, policy, &mut server.rng) } else { 0 };
}

/// Returns the maximum bytes that may be evicted for one client: half of the limit, but no more than eviction
/// can actually free. Under `noeviction`, this is the whole limit.
fn client_eviction_bytes_max(server: &Server) -> u64 {
    let limit_bytes = server.config.maxmemory;
    if server.config.maxmemory_policy == Policy::NoEviction {
        return limit_bytes;
    }
    let fixed_bytes = overhead_bytes(server) + server.memory.pressure.unevictable_bytes;
    limit_bytes.saturating_sub(fixed_bytes).min(limit_bytes >> REQUEST_EVICTION_SHIFT)
}

/// Returns the memory that remains in use without any keys.
fn overhead_bytes(server: &Server) -> u64 {
    server.memory.startup_bytes + server.stream.log.len().min(backlog_bytes_max(server))
}

fn backlog_bytes_max(server: &Server) -> u64 {
    if server.replication.has_backlog { server.config.backlog_bytes() } else { 0 }
}

/// Returns the maximum bytes that a command may add: the free memory, or the amount that may be evicted for
/// it. Nothing is evicted inside a transaction or script, so the memory added by its earlier commands counts
/// too.
pub fn added_bytes_max(keyspace: &Keyspace, server: &Server) -> u64 {
    let before_bytes = server.config.maxmemory.max(server.memory.pressure.baseline_bytes);
    request_bytes_max(keyspace, server, 0, charged_bytes(keyspace, server).saturating_sub(before_bytes))
}

/// Returns the maximum size of a request. Of that request, `received_bytes` have already arrived and been
/// charged. The client has already queued `queued_bytes`.
pub fn request_bytes_max(
    keyspace: &Keyspace,
    server: &Server,
    received_bytes: u64,
    queued_bytes: u64,
) -> u64 {
    let limit_bytes = server.config.maxmemory;
    if limit_bytes == 0 {
        return u64::MAX;
    }
    // Right after a flush, the memory of the old keys is available although it has not been freed yet.
    let free_bytes = if keyspace.has_lazy_free_pending() && keyspace.total_len() == 0 {
        limit_bytes.saturating_sub(overhead_bytes(server))
    } else {
        (limit_bytes + received_bytes).saturating_sub(counted_bytes(keyspace, server))
    };
    let displaced_bytes = client_eviction_bytes_max(server).saturating_sub(queued_bytes);
    free_bytes.max(displaced_bytes).max(ALWAYS_ALLOWED_REQUEST_BYTES)
}

/// Like [`request_bytes_max`], for a shard that only the memory of its hosts limits.
#[inline]
pub fn request_bytes_max_on_host(server: &Server, received_bytes: u64) -> u64 {
    server.memory.host.request_bytes_max(received_bytes).max(ALWAYS_ALLOWED_REQUEST_BYTES)
}

/// Whether a value of `total_bytes` may be stored, of which `added_bytes` are new.
#[inline]
pub fn may_store(keyspace: &Keyspace, server: &Server, total_bytes: u64, added_bytes: u64) -> bool {
    let limit_bytes = server.config.maxmemory;
    if limit_bytes == 0 {
        return added_bytes <= ALWAYS_ALLOWED_REQUEST_BYTES
            || added_bytes <= server.memory.host.added_bytes_max();
    }
    total_bytes <= ALWAYS_ALLOWED_REQUEST_BYTES
        || total_bytes <= limit_bytes && added_bytes <= added_bytes_max(keyspace, server)
}

/// Returns the error for a write that does not fit in `maxmemory`, or without that limit in the hosts' memory.
#[cold]
pub fn out_of_memory_error(server: &Server) -> CommandError {
    if server.config.maxmemory == 0 { server.memory.host.error() } else { CommandError::OUT_OF_MEMORY }
}

/// Returns the error message for a value that [`may_store`] has refused.
#[cold]
pub fn refusal(keyspace: &Keyspace, server: &Server, total_bytes: u64, added_bytes: u64) -> String {
    let limit_bytes = server.config.maxmemory;
    if limit_bytes == 0 {
        return format!(
            "OOM the value needs {added_bytes} more bytes, but the hosts have only {} to spare for one command; use \
             a smaller value or add memory",
            server.memory.host.added_bytes_max()
        );
    }
    let cause = if total_bytes > limit_bytes {
        format!("the value needs {total_bytes} bytes, but 'maxmemory' is {limit_bytes}")
    } else {
        let available_bytes = added_bytes_max(keyspace, server);
        format!(
            "the value needs {added_bytes} more bytes, but only {available_bytes} are available to one \
             command under a 'maxmemory' of {limit_bytes}"
        )
    };
    format!("OOM {cause}; use a smaller value or raise 'maxmemory'")
}

/// Whether a client may queue `queued_bytes` in a pending transaction.
#[inline]
pub fn may_queue(keyspace: &Keyspace, server: &Server, queued_bytes: u64) -> bool {
    let limit_bytes = server.config.maxmemory;
    limit_bytes == 0
        || queued_bytes <= ALWAYS_ALLOWED_REQUEST_BYTES
        || queued_bytes <= client_eviction_bytes_max(server)
        // More memory is free than the eviction for the last request would have left.
        || counted_bytes(keyspace, server) + ALWAYS_ALLOWED_REQUEST_BYTES <= limit_bytes
}

/// Makes the import from `client`, whose estimated size is `expected_bytes`, fail before it causes evictions.
pub fn plan_import(keyspace: &Keyspace, server: &mut Server, client: ClientKey, expected_bytes: u64) {
    let planned_bytes = counted_bytes(keyspace, server).saturating_add(expected_bytes);
    server.ownership.imports.set_planned_bytes(client, planned_bytes);
}

/// Returns the bytes that the import from `client` may still add, or `None` if the import may cause evictions
/// or memory is unlimited.
pub fn import_free_bytes(keyspace: &Keyspace, server: &Server, client: ClientKey) -> Option<u64> {
    let limit_bytes = server.config.maxmemory;
    let planned_bytes = server.ownership.imports.planned_bytes(client).filter(|_| limit_bytes > 0)?;
    let headroom_bytes = (limit_bytes.saturating_sub(planned_bytes) / 2)
        .clamp(limit_bytes / IMPORT_HEADROOM_DIVISOR_MAX, limit_bytes / IMPORT_HEADROOM_DIVISOR);
    Some((limit_bytes - headroom_bytes).saturating_sub(counted_bytes(keyspace, server)))
}

/// Returns the bytes in use that count towards the limit.
pub(crate) fn counted_bytes(keyspace: &Keyspace, server: &Server) -> u64 {
    let uncounted_bytes = uncounted_bytes(keyspace, server);
    keyspace.used_bytes().saturating_sub(uncounted_bytes)
}

/// Returns the bytes in use that do not count towards the limit.
pub(crate) fn uncounted_bytes(keyspace: &Keyspace, server: &Server) -> u64 {
    transient_bytes(server) + outgoing_bytes(keyspace, server) + keyspace.restore_buffer_bytes()
}

/// Returns the bytes waiting to be written to replicas, other nodes or files. Evicting keys would only
/// increase this pending output.
fn outgoing_bytes(keyspace: &Keyspace, server: &Server) -> u64 {
    keyspace.snapshot_retained_bytes()
        + keyspace.effects.eviction_bytes()
        + server.persistence.snapshots.pending_bytes()
        + server.pending_export_bytes()
        + server.stream.log.len().saturating_sub(backlog_bytes_max(server))
        + server.persistence.aof.queued_bytes()
}

/// Frees lazily deleted data and the keys of foreign slots, then evicts keys, until usage is within the limit
/// or the time budget runs out.
///
/// # Errors
/// [`NoCandidate`] if usage exceeds the limit and the policy allows no existing key to be evicted.
#[cold]
pub fn enforce_limit(
    keyspace: &mut Keyspace,
    server: &mut Server,
    evictor: &mut dyn Evictor,
) -> Result<EvictionOutcome, NoCandidate> {
    if keyspace.is_compression_active() && compression::defers_eviction(keyspace, server) {
        return Ok(EvictionOutcome::Unfinished);
    }
    if tolerate_read_overhead(keyspace, server) {
        return Ok(EvictionOutcome::WithinLimit);
    }
    let config = &server.config;
    let policy = config.maxmemory_policy;
    evictor.configure(policy, usize::try_from(config.maxmemory_samples).unwrap_or(1));
    let limit_bytes = config.maxmemory;
    let budget_us = time_budget_us(u32::try_from(config.maxmemory_eviction_tenacity).unwrap_or_default());
    let batch_start_us = server.now.monotonic_us;
    let spent_us = *server.memory.pressure.batch_eviction_us_mut(batch_start_us);
    let allowed_us = budget_us
        .map(|budget_us| budget_us.min((budget_us * BATCH_TIME_BUDGET_FACTOR).saturating_sub(spent_us)));
    // Memory usage peaks just before eviction.
    server.monitoring.stats.memory_peak_bytes =
        server.monitoring.stats.memory_peak_bytes.max(keyspace.used_bytes());
    let baseline_bytes = server.memory.pressure.baseline_bytes;
    let start_us = monotonic_us();
    let target_bytes = limit_bytes - (limit_bytes >> HEADROOM_SHIFT).min(HEADROOM_BYTES_MAX);
    let transient_bytes = transient_bytes(server) + keyspace.restore_buffer_bytes();
    let (mut steps, start_bytes) = (0, keyspace.used_bytes());
    let result = loop {
        // Other threads free output at any time. Reading it first errs on the side of not evicting.
        let outgoing_bytes = outgoing_bytes(keyspace, server);
        let used_bytes = keyspace.used_bytes().saturating_sub(transient_bytes);
        let counted_bytes = used_bytes.saturating_sub(outgoing_bytes);
        if counted_bytes <= if steps == 0 { limit_bytes } else { target_bytes } {
            break Ok(EvictionOutcome::WithinLimit);
        }
        let over_bytes = counted_bytes.saturating_sub(limit_bytes);
        if steps > 0
            && steps % STEPS_PER_TIME_CHECK == 0
            && (used_bytes <= baseline_bytes || over_bytes <= limit_bytes >> OVERSHOOT_TOLERANCE_SHIFT)
            && allowed_us.is_some_and(|allowed_us| monotonic_us() - start_us >= allowed_us)
        {
            break Ok(if over_bytes == 0 {
                EvictionOutcome::WithinLimit
            } else {
                EvictionOutcome::Unfinished
            });
        }
        steps += 1;
        if !free_some(keyspace, server, evictor) && !evict_by_search(keyspace, policy) {
            break if over_bytes == 0 { Ok(EvictionOutcome::WithinLimit) } else { Err(NoCandidate) };
        }
    };
    server.memory.allowance.repay(start_bytes.saturating_sub(keyspace.used_bytes()));
    let elapsed_us = monotonic_us() - start_us;
    *server.memory.pressure.batch_eviction_us_mut(batch_start_us) += elapsed_us;
    server.memory.pressure.baseline_bytes = charged_bytes(keyspace, server);
    server.memory.pressure.dirty_at_last_fit =
        (result == Ok(EvictionOutcome::WithinLimit)).then_some(keyspace.stats.dirty);
    server.memory.pressure.has_no_candidate = result.is_err();
    server.monitoring.stats.eviction.record(result != Ok(EvictionOutcome::WithinLimit), server.now);
    server.record_latency(LatencyEvent::EvictionCycle, elapsed_us);
    result
}

/// Evicts down to `target_bytes`, which is below the limit, for at most the eviction time of a batch of requests.
/// A lack of evictable keys is not an error, because the data still fits.
pub(crate) fn evict_early(
    keyspace: &mut Keyspace,
    server: &mut Server,
    evictor: &mut dyn Evictor,
    target_bytes: u64,
) {
    let config = &server.config;
    if !may_evict(server)
        || config.maxmemory_policy == Policy::NoEviction
        || counted_bytes(keyspace, server) <= target_bytes
    {
        return;
    }
    evictor.configure(config.maxmemory_policy, usize::try_from(config.maxmemory_samples).unwrap_or(1));
    let budget_us = time_budget_us(u32::try_from(config.maxmemory_eviction_tenacity).unwrap_or_default());
    let (start_us, evicted_before) = (monotonic_us(), keyspace.stats.evicted);
    while counted_bytes(keyspace, server) > target_bytes
        && budget_us.is_none_or(|budget_us| monotonic_us() - start_us <= budget_us * BATCH_TIME_BUDGET_FACTOR)
        && free_some(keyspace, server, evictor)
    {}
    server.monitoring.stats.keys_evicted_early += keyspace.stats.evicted - evicted_before;
    server.record_latency(LatencyEvent::EvictionCycle, monotonic_us() - start_us);
}

/// Frees a batch of deleted data, or evicts one key if there is none. Returns false if the evictor found no key.
#[inline]
fn free_some(keyspace: &mut Keyspace, server: &mut Server, evictor: &mut dyn Evictor) -> bool {
    if keyspace.has_lazy_free_pending() {
        keyspace.free_step(LAZY_FREES_PER_STEP);
    } else if server.ownership.imports.has_slots_to_purge() {
        // Purge slots that have just migrated away, or that were loaded from a snapshot older than their
        // migration.
        server.purge_foreign_batch(keyspace);
    } else {
        return evictor.evict_one(keyspace, &mut server.rng).is_ok();
    }
    true
}

/// Whether the excess over the limit is small and was not caused by a write. If so, eviction is deferred to
/// the next write.
fn tolerate_read_overhead(keyspace: &Keyspace, server: &mut Server) -> bool {
    server.memory.pressure.read_overhead_bytes = 0;
    if server.memory.pressure.dirty_at_last_fit != Some(keyspace.stats.dirty) {
        return false;
    }
    let limit_bytes = server.config.maxmemory;
    let excess_bytes = counted_bytes(keyspace, server).saturating_sub(limit_bytes);
    let is_tolerated = excess_bytes <= (limit_bytes >> READ_OVERHEAD_SHIFT).min(READ_OVERHEAD_BYTES_MAX);
    if is_tolerated {
        server.memory.pressure.read_overhead_bytes = excess_bytes;
    }
    is_tolerated
}

/// Falls back to a full search for an evictable key when most keys are protected.
fn evict_by_search(keyspace: &mut Keyspace, policy: Policy) -> bool {
    policy != Policy::NoEviction && keyspace.evict_any(policy.is_volatile_only())
}
