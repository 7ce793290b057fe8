//! Keeping `maxmemory`: freeing and evicting until no more is in use.
//!
//! The limit applies to everything that the engine has allocated, except memory that eviction cannot reclaim and that is
//! released by itself: client buffers, the heaps of scripts, and output that is waiting for replicas or the append-only file.
//! State that outlives a command, such as subscriptions, watched keys and cached scripts, does count.
//!
//! Evicting takes time, during which nobody is served. What is above the limit because it was lowered is therefore freed
//! in slices. What commands and clients have added since is freed before the next command runs, however long that takes,
//! but for a small part of the limit: one large value that comes alone costs others no more than a slice.

use crate::clock::{Now, monotonic_us};
use crate::evict::{Evictor, NoCandidate, Policy, lasting_bytes, time_budget_us};
use crate::keyspace::Keyspace;
use crate::observe::LatencyEvent;
use crate::server::Server;

/// Keys evicted, or batches freed, between two looks at the clock.
const STEPS_PER_CHECK: usize = 16;
/// Keys or members freed in a step.
const FREED_PER_STEP: usize = 64;
/// Times the budget of one command that all commands of a batch may take: the others wait meanwhile.
const BUDGETS_PER_BATCH: u64 = 10;
/// Microseconds of evicting in a batch of requests after which no more of large values is received in it.
const HIGH_US: u64 = 2_000;
/// The part of the limit by which it may be exceeded when time is up: one 256th.
const SLACK_SHIFT: u32 = 8;

/// Evicting stops this far below the limit, so that not every new key begins it anew: a part of the limit, up to some bytes.
const AHEAD_SHIFT: u32 = 14;
const AHEAD_BYTES_MAX: u64 = 64 << 10;

/// The part of the limit that one request may have evicted for it: one half.
const DISPLACED_SHIFT: u32 = 1;
/// What a request may take in any case.
const REQUEST_BYTES_MIN: u64 = 1 << 20;

/// Reads allocate a little for statistics and logs. Until the next write, the limit may be exceeded by so much for that, or by
/// an eighth if that is less.
const READ_OVERHEAD_BYTES_MAX: u64 = 1 << 20;
const READ_OVERHEAD_SHIFT: u32 = 3;

/// How far it went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// No more memory is in use than may be.
    Enough,
    /// Time was up first. Commands go on, and so does the next one with this, or the timer.
    Unfinished,
}

/// What is known of the limit from one command to the next.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pressure {
    batch_us: u64,
    /// Time that was spent on evicting in the present batch of requests.
    spent_us: u64,
    /// Bytes that were in use when something was last done about the limit, or there was no need to.
    reached_bytes: u64,
    /// Bytes of keys that may not be evicted, as far as the last look at some has shown.
    lasting_bytes: u64,
    /// The keyspace's count of changes when the limit was last known to be kept.
    kept_at_dirty: Option<u64>,
    /// Bytes above the limit that were allocated since then without any change to the data.
    read_overhead_bytes: u64,
    /// The last attempt has found nothing to evict.
    pub has_no_candidate: bool,
}

impl Pressure {
    fn spent_in_batch(&mut self, batch_us: u64) -> &mut u64 {
        if self.batch_us != batch_us {
            (self.batch_us, self.spent_us) = (batch_us, 0);
        }
        &mut self.spent_us
    }

    /// Record that the writes so far have kept the limit, so that later growth is the overhead of reads.
    #[inline]
    pub fn begin_read_overhead(&mut self, keyspace: &Keyspace) {
        self.kept_at_dirty = Some(keyspace.stats.dirty);
    }

    /// Stop tolerating memory above the limit.
    #[inline]
    pub fn end_read_overhead(&mut self) {
        (self.kept_at_dirty, self.read_overhead_bytes) = (None, 0);
    }

    /// Whether making room has taken long in the last batch in which there was need to.
    #[inline]
    pub fn was_high(&self) -> bool {
        self.spent_us >= HIGH_US
    }

    /// Whether it has in the present batch.
    #[inline]
    pub fn is_high(&self, now: Now) -> bool {
        self.was_high() && self.batch_us == now.monotonic_us
    }
}

/// Record that the limit is kept, or is not this node's to enforce.
pub fn note_limit_kept(keyspace: &Keyspace, server: &mut Server) {
    (server.pressure.reached_bytes, server.pressure.spent_us) = (charged_bytes(keyspace, server), 0);
    server.pressure.begin_read_overhead(keyspace);
}

/// Record that the limit may have been lowered. The memory that is in use now may be freed in slices.
pub fn note_limit_changed(keyspace: &Keyspace, server: &mut Server) {
    server.clients.count_buffers(server.config.maxmemory > 0);
    server.pressure.end_read_overhead();
    (server.pressure.reached_bytes, server.pressure.spent_us) = (charged_bytes(keyspace, server), 0);
}

/// Bytes in use without client buffers and the heaps of scripts.
#[inline]
pub fn charged_bytes(keyspace: &Keyspace, server: &Server) -> u64 {
    keyspace.used_bytes().saturating_sub(transient_bytes(server))
}

#[inline]
fn transient_bytes(server: &Server) -> u64 {
    server.clients.buffers.bytes()
        + (server.scripts.machine_bytes() + server.functions.machine_bytes()) as u64
}

/// Whether more memory is in use than may be, and it is this node's to do something about it.
#[inline]
pub fn is_exceeded(keyspace: &Keyspace, server: &Server) -> bool {
    let limit_bytes = server.config.maxmemory;
    limit_bytes > 0
        && charged_bytes(keyspace, server) > limit_bytes.saturating_add(server.pressure.read_overhead_bytes)
        // A replica's keys are its primary's to evict, and a paused node changes nothing.
        && !server.topology.is_replica()
        && !server.replication.is_replica()
        && !server.pauses.are_any()
        && !server.scripts.are_busy()
}

/// Look anew how much the keys take that may not be evicted. Below half of the limit, that decides nothing.
pub fn measure_lasting(keyspace: &Keyspace, server: &mut Server) {
    let (limit_bytes, policy) = (server.config.maxmemory, server.config.maxmemory_policy);
    let matters = limit_bytes > 0 && keyspace.used_bytes() > limit_bytes >> DISPLACED_SHIFT;
    server.pressure.lasting_bytes =
        if matters { lasting_bytes(keyspace, policy, &mut server.rng) } else { 0 };
}

/// How many bytes one client may have evicted for it: half of the limit, and no more than evicting all would make room for.
/// Where nothing is evicted, all of the limit.
fn displaced_bytes_max(server: &Server) -> u64 {
    let limit_bytes = server.config.maxmemory;
    if server.config.maxmemory_policy == Policy::NoEviction {
        return limit_bytes;
    }
    let backlog_bytes = server.stream.log.len().min(backlog_bytes_max(server));
    let staying_bytes = server.startup_bytes + backlog_bytes + server.pressure.lasting_bytes;
    limit_bytes.saturating_sub(staying_bytes).min(limit_bytes >> DISPLACED_SHIFT)
}

fn backlog_bytes_max(server: &Server) -> u64 {
    if server.replication.backlog { server.config.backlog_bytes() } else { 0 }
}

/// How many bytes may be added at once: what is free, or as much as others may be evicted for. Nothing is evicted within a
/// transaction or script, so what its commands have added before counts too.
pub fn added_bytes_max(keyspace: &Keyspace, server: &Server) -> u64 {
    let before_bytes = server.config.maxmemory.max(server.pressure.reached_bytes);
    request_bytes_max(keyspace, server, 0, charged_bytes(keyspace, server).saturating_sub(before_bytes))
}

/// How long a request may be of which `received_bytes` have come and are charged already. The client has queued
/// `queued_bytes` before.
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
    let free_bytes = (limit_bytes + received_bytes).saturating_sub(charged_bytes(keyspace, server));
    let displaced_bytes = displaced_bytes_max(server).saturating_sub(queued_bytes);
    free_bytes.max(displaced_bytes).max(REQUEST_BYTES_MIN)
}

/// Whether a value of `total_bytes` may be stored, of which `added_bytes` are new.
#[inline]
pub fn may_store(keyspace: &Keyspace, server: &Server, total_bytes: u64, added_bytes: u64) -> bool {
    let limit_bytes = server.config.maxmemory;
    limit_bytes == 0
        || total_bytes <= REQUEST_BYTES_MIN
        || total_bytes <= limit_bytes && added_bytes <= added_bytes_max(keyspace, server)
}

/// Whether a client may have so many bytes in a transaction that is not run yet.
#[inline]
pub fn may_queue(keyspace: &Keyspace, server: &Server, queued_bytes: u64) -> bool {
    let limit_bytes = server.config.maxmemory;
    limit_bytes == 0
        || queued_bytes <= REQUEST_BYTES_MIN
        || queued_bytes <= displaced_bytes_max(server)
        // What is free is more than evicting for the last request has left.
        || charged_bytes(keyspace, server) + REQUEST_BYTES_MIN <= limit_bytes
}

/// Bytes in use that do not count towards the limit.
pub fn uncounted_bytes(keyspace: &Keyspace, server: &Server) -> u64 {
    transient_bytes(server) + outgoing_bytes(keyspace, server)
}

/// Bytes that wait to be written to replicas, other nodes or files. Evicting would add to them.
fn outgoing_bytes(keyspace: &Keyspace, server: &Server) -> u64 {
    keyspace.image_only_bytes()
        + server.images.pending_bytes()
        + server.exported_bytes_waiting()
        + server.stream.log.len().saturating_sub(backlog_bytes_max(server))
        + server.aof.sizes().waiting_bytes
}

/// Free what was removed, then evict, until the limit is kept or time is up.
///
/// # Errors
/// [`NoCandidate`] when more memory is in use and the policy allows to evict no key that is there.
#[cold]
pub fn make_room(
    keyspace: &mut Keyspace,
    server: &mut Server,
    evictor: &mut dyn Evictor,
) -> Result<Room, NoCandidate> {
    if tolerate_read_overhead(keyspace, server) {
        return Ok(Room::Enough);
    }
    let config = &server.config;
    let policy = config.maxmemory_policy;
    evictor.configure(policy, usize::try_from(config.maxmemory_samples).unwrap_or(1));
    let limit_bytes = config.maxmemory;
    let budget_us = time_budget_us(u32::try_from(config.maxmemory_eviction_tenacity).unwrap_or_default());
    let batch_us = server.now.monotonic_us;
    let spent_us = *server.pressure.spent_in_batch(batch_us);
    let allowed_us =
        budget_us.map(|budget_us| budget_us.min((budget_us * BUDGETS_PER_BATCH).saturating_sub(spent_us)));
    // It is never higher than here, before something is done about it.
    server.stats.memory_peak_bytes = server.stats.memory_peak_bytes.max(keyspace.used_bytes());
    let reached_bytes = server.pressure.reached_bytes;
    let start_us = monotonic_us();
    let goal_bytes = limit_bytes - (limit_bytes >> AHEAD_SHIFT).min(AHEAD_BYTES_MAX);
    let transient_bytes = transient_bytes(server);
    let mut steps = 0;
    let result = loop {
        let used_bytes = keyspace.used_bytes().saturating_sub(transient_bytes);
        let counted_bytes = used_bytes.saturating_sub(outgoing_bytes(keyspace, server));
        if counted_bytes <= if steps == 0 { limit_bytes } else { goal_bytes } {
            break Ok(Room::Enough);
        }
        let over_bytes = counted_bytes.saturating_sub(limit_bytes);
        if steps > 0
            && steps % STEPS_PER_CHECK == 0
            && (used_bytes <= reached_bytes || over_bytes <= limit_bytes >> SLACK_SHIFT)
            && allowed_us.is_some_and(|allowed_us| monotonic_us() - start_us >= allowed_us)
        {
            break Ok(if over_bytes == 0 { Room::Enough } else { Room::Unfinished });
        }
        steps += 1;
        // What was removed already is freed before anything else has to go.
        if keyspace.has_garbage() {
            keyspace.free_step(FREED_PER_STEP);
        } else if evictor.evict_one(keyspace, &mut server.rng).is_err() && !evict_rare(keyspace, policy) {
            break if over_bytes == 0 { Ok(Room::Enough) } else { Err(NoCandidate) };
        }
    };
    let elapsed_us = monotonic_us() - start_us;
    *server.pressure.spent_in_batch(batch_us) += elapsed_us;
    server.pressure.reached_bytes = charged_bytes(keyspace, server);
    server.pressure.kept_at_dirty = (result == Ok(Room::Enough)).then_some(keyspace.stats.dirty);
    server.pressure.has_no_candidate = result.is_err();
    server.stats.eviction.note(result != Ok(Room::Enough), server.now);
    server.note_latency(LatencyEvent::EvictionCycle, elapsed_us);
    result
}

/// Whether the excess over the limit is small and has arisen without a write. The next write evicts for it.
fn tolerate_read_overhead(keyspace: &Keyspace, server: &mut Server) -> bool {
    server.pressure.read_overhead_bytes = 0;
    if server.pressure.kept_at_dirty != Some(keyspace.stats.dirty) {
        return false;
    }
    let limit_bytes = server.config.maxmemory;
    let counted_bytes = keyspace.used_bytes().saturating_sub(uncounted_bytes(keyspace, server));
    let excess_bytes = counted_bytes.saturating_sub(limit_bytes);
    let is_tolerated = excess_bytes <= (limit_bytes >> READ_OVERHEAD_SHIFT).min(READ_OVERHEAD_BYTES_MAX);
    if is_tolerated {
        server.pressure.read_overhead_bytes = excess_bytes;
    }
    is_tolerated
}

/// Evict a key that is hard to find, as most others are protected.
fn evict_rare(keyspace: &mut Keyspace, policy: Policy) -> bool {
    policy != Policy::NoEviction && keyspace.has_protected() && keyspace.evict_any(policy.is_volatile_only())
}
