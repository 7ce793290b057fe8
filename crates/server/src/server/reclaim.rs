//! Keeps resident memory close to `maxmemory`, by three measures of increasing cost.
//!
//! 1. Free pages are cached only while the limit leaves space for them.
//! 2. Defragmentation runs in the background, at the share of time that its settings allow. At the limit, every
//!    byte by which the process grows also earns it time, so it keeps pace with any rate of writes.
//! 3. If the process still grows because of memory that defragmentation cannot move, a cache evicts early.

use pycluster_memory::{
    CACHE_BYTES_DEFAULT, DrainSelection, grown_bytes, release_cached_pages, set_cache_limit,
};
use pycluster_store::keyspace::Fragmentation;
use pycluster_system::clock::monotonic_us;

use super::Core;
use crate::limits::memory as memory_limit;
use crate::observe::LatencyEvent;

/// The footprint is measured again after the process has grown by this much.
const GROWTH_STEP_BYTES: u64 = 64 << 10;
/// The margin above `maxmemory` that data, fragmentation and cached pages share. Cached pages fill the gaps
/// between large values of varying sizes, which avoids a page fault for each page written.
const CACHED_EXCESS: Margin = Margin { divisor: 14, bytes_min: 4 << 20 };
/// The bytes of cached pages that are always allowed. After `IDLE_US` without commands, a node releases the
/// rest.
const CACHE_BYTES_MIN: u64 = 1 << 20;
const IDLE_US: u64 = 500_000;
/// The cached pages that one slice releases.
const RELEASE_SLICE_BYTES: u64 = 2 << 20;
/// A round starts once the footprint exceeds the limit by `TOLERATED_EXCESS`, if it can reclaim `ROUND_GAIN`.
const TOLERATED_EXCESS: Margin = Margin { divisor: 32, bytes_min: 2 << 20 };
const ROUND_GAIN: Margin = Margin { divisor: 64, bytes_min: 1 << 20 };
/// Growth by this many bytes adds a microsecond to the defragmentation budget, plus one for each percent of
/// further excess.
const GROWTH_BYTES_PER_US: u64 = 256;
/// A slice uses this fraction of the time budget, up to the eviction time limit of a batch of requests.
const EARNED_SLICE_DIVISOR: u64 = 4;
const EARNED_SLICE_US_MAX: u64 = 5_000;
/// The excess that defragmentation may leave before keys are evicted early.
const EARLY_EVICTION_EXCESS: Margin = Margin { divisor: 16, bytes_min: 8 << 20 };
/// The reserve rises by this many bytes per byte of growth. Scattered keys free a page only once most of their neighbours are gone too.
const EARLY_EVICTION_FACTOR: u64 = 16;

/// A fraction of `maxmemory` with a lower bound.
struct Margin {
    divisor: u64,
    bytes_min: u64,
}

impl Margin {
    fn bytes(&self, limit_bytes: u64) -> u64 {
        (limit_bytes / self.divisor).max(self.bytes_min)
    }
}

/// The memory that counts towards `maxmemory`, and the free memory that stays resident with it.
#[derive(Clone, Copy)]
struct Footprint {
    /// `maxmemory`, or `u64::MAX` if there is no limit.
    limit_bytes: u64,
    counted_bytes: u64,
    fragmentation: Fragmentation,
    /// Writes are refused until the process returns memory to the host.
    is_host_short: bool,
}

impl Footprint {
    /// Returns how far the data and `fragmented_bytes` exceed the limit and `margin`. Data above the limit is left to
    /// eviction.
    fn excess_bytes(&self, fragmented_bytes: u64, margin: &Margin) -> u64 {
        let bytes = self.counted_bytes.min(self.limit_bytes) + fragmented_bytes;
        bytes.saturating_sub(self.limit_bytes).saturating_sub(margin.bytes(self.limit_bytes))
    }

    /// Returns the part of the limit that a cache leaves unused, to make up for immovable fragmentation. It rises
    /// only while the process grows, because evicting immovable data merely turns it into more fragmentation.
    fn reserve_bytes(&self, mut reserve_bytes: u64, growth_bytes: u64) -> u64 {
        let (limit_bytes, pinned_bytes) = (self.limit_bytes, self.fragmentation.unreclaimed_bytes);
        if growth_bytes > 0 && self.excess_bytes(pinned_bytes, &EARLY_EVICTION_EXCESS) > 0 {
            let free_bytes = limit_bytes.saturating_sub(self.counted_bytes);
            reserve_bytes = reserve_bytes.max(free_bytes) + growth_bytes * EARLY_EVICTION_FACTOR;
        }
        reserve_bytes
            .min(pinned_bytes.saturating_sub(EARLY_EVICTION_EXCESS.bytes(limit_bytes)))
            .min(limit_bytes / 2)
    }

    fn cache_limit_bytes(&self) -> u64 {
        if self.is_host_short {
            return CACHE_BYTES_MIN;
        }
        let ceiling_bytes = self.limit_bytes.saturating_add(CACHED_EXCESS.bytes(self.limit_bytes));
        let free_bytes = ceiling_bytes.saturating_sub(self.counted_bytes + self.fragmentation.bytes);
        free_bytes.clamp(CACHE_BYTES_MIN, CACHE_BYTES_DEFAULT.max(self.counted_bytes / 8))
    }
}

/// The pacing state of defragmentation.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefragmentationPace {
    /// Total time spent, in microseconds.
    pub(crate) used_us: u64,
    /// The value of `grown_bytes` at the last check.
    grown_bytes: u64,
    /// The time of the last tick that followed a command.
    active_us: u64,
    /// The part of `maxmemory` that early eviction keeps free.
    reserve_bytes: u64,
    pub(crate) round: Round,
}

/// The pacing state of the current round.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Round {
    pub(crate) started_us: Option<u64>,
    /// The CPU share of the background slices, in percent.
    pub(crate) percent: u64,
    /// The earliest start of the next background slice.
    next_us: u64,
    /// The unused time budget that the growth of the process has added.
    earned_us: u64,
    /// Whether MEMORY PURGE requested this round, which then runs regardless of the settings.
    is_forced: bool,
}

impl DefragmentationPace {
    /// Makes the current round run to completion regardless of the settings.
    pub fn force_full_round(&mut self) {
        self.round.is_forced = true;
    }
}

impl Core {
    /// Reclaims memory in proportion to the growth of the process. Call it between batches of requests.
    #[inline]
    pub fn reclaim_if_grown(&mut self) {
        let pace = &self.server.memory.defragmentation;
        if grown_bytes() - pace.grown_bytes >= GROWTH_STEP_BYTES
            || pace.round.earned_us > 0
            || pace.reserve_bytes > 0
        {
            self.reclaim_for_growth();
        }
    }

    #[cold]
    fn reclaim_for_growth(&mut self) {
        let pace = &mut self.server.memory.defragmentation;
        let growth_bytes =
            grown_bytes().saturating_sub(std::mem::replace(&mut pace.grown_bytes, grown_bytes()));
        let footprint = self.measure_footprint();
        let settings = self.server.config.defragmentation;
        if !settings.active
            || self.server.scripting.scripts.is_busy()
            || self.server.persistence.loading.is_active()
        {
            self.server.memory.defragmentation.round.earned_us = 0;
            return;
        }
        let reserve_bytes = &mut self.server.memory.defragmentation.reserve_bytes;
        *reserve_bytes = footprint.reserve_bytes(*reserve_bytes, growth_bytes);
        if *reserve_bytes > 0 {
            let target_bytes = footprint.limit_bytes - *reserve_bytes;
            memory_limit::evict_early(
                &mut self.keyspace,
                &mut self.server,
                self.evictor.as_mut(),
                target_bytes,
            );
        }
        let excess_bytes = footprint.excess_bytes(footprint.fragmentation.bytes, &TOLERATED_EXCESS);
        if excess_bytes == 0 || !self.continue_or_begin_round(footprint) {
            self.server.memory.defragmentation.round.earned_us = 0;
            return;
        }
        let round = &mut self.server.memory.defragmentation.round;
        round.earned_us +=
            growth_bytes / GROWTH_BYTES_PER_US * (1 + 100 * excess_bytes / footprint.limit_bytes);
        if round.earned_us == 0 {
            return;
        }
        let limit_us = (round.earned_us / EARNED_SLICE_DIVISOR).min(EARNED_SLICE_US_MAX);
        self.defragment_for(limit_us.max(settings.cycle_us.unsigned_abs()));
    }

    /// Releases cached pages and defragments for one background slice each. Returns true if more work remains.
    pub(super) fn run_reclaim_slice(&mut self, is_idle: bool) -> bool {
        let footprint = self.measure_footprint();
        let (now_us, pace) = (self.server.now.monotonic_us, &mut self.server.memory.defragmentation);
        if !is_idle {
            pace.active_us = now_us;
        }
        let kept_bytes = if now_us.saturating_sub(pace.active_us) >= IDLE_US {
            CACHE_BYTES_MIN
        } else {
            footprint.cache_limit_bytes()
        };
        release_cached_pages(kept_bytes, RELEASE_SLICE_BYTES)
            | self.run_defragmentation_slice(footprint, is_idle)
    }

    /// Defragments for one slice if a round is due, and returns true if the round continues. A replay fragments the memory faster
    /// than clients do, so it waits for the round.
    pub fn defragment_during_replay(&mut self) -> bool {
        let footprint = self.measure_footprint();
        self.continue_or_begin_round(footprint) && {
            self.defragment_for(self.server.config.defragmentation.cycle_us.unsigned_abs());
            self.keyspace.is_defragmenting()
        }
    }

    fn run_defragmentation_slice(&mut self, footprint: Footprint, is_idle: bool) -> bool {
        if !self.continue_or_begin_round(footprint) {
            return false;
        }
        let (settings, round) =
            (self.server.config.defragmentation, &mut self.server.memory.defragmentation.round);
        let start_us = monotonic_us();
        if start_us < round.next_us {
            return true;
        }
        round.percent = if is_idle || round.is_forced {
            settings.cycle_max as u64
        } else {
            settings.cpu_percent(100 * footprint.fragmentation.bytes / footprint.counted_bytes.max(1))
        };
        let elapsed_us = self.defragment_for(settings.cycle_us.unsigned_abs());
        let round = &mut self.server.memory.defragmentation.round;
        round.next_us = start_us + elapsed_us * 100 / round.percent.max(1);
        self.keyspace.is_defragmenting()
    }

    /// Starts a round if the settings or the limit require one. Returns true if a round is in progress.
    fn continue_or_begin_round(&mut self, footprint: Footprint) -> bool {
        let (settings, round) =
            (self.server.config.defragmentation, &mut self.server.memory.defragmentation.round);
        if self.keyspace.is_defragmenting() {
            if !settings.active && !round.is_forced {
                self.keyspace.end_defragmentation();
            }
            return true;
        }
        *round = Round::default();
        let Footprint { limit_bytes, counted_bytes, fragmentation, is_host_short } = footprint;
        let gain_bytes = fragmentation.bytes - fragmentation.unreclaimed_bytes;
        let threshold_bytes = counted_bytes.saturating_mul(settings.threshold_lower.unsigned_abs()) / 100;
        let is_due = fragmentation.is_reclaimable(settings.ignore_bytes.max(threshold_bytes))
            || footprint.excess_bytes(fragmentation.bytes, &TOLERATED_EXCESS) > 0
                && gain_bytes > ROUND_GAIN.bytes(limit_bytes)
            || is_host_short && gain_bytes > ROUND_GAIN.bytes(counted_bytes);
        if settings.active && is_due {
            // Keys are evicted early only for fragmentation that even the most thorough round has left.
            let is_severe = fragmentation.bytes > EARLY_EVICTION_EXCESS.bytes(limit_bytes);
            self.keyspace.begin_defragmentation(if is_severe {
                DrainSelection::Compact
            } else {
                DrainSelection::Emptiest
            });
        }
        self.keyspace.is_defragmenting()
    }

    /// Continues the round for about `limit_us`, and returns the time taken.
    fn defragment_for(&mut self, limit_us: u64) -> u64 {
        let start_us = monotonic_us();
        let has_more = self.keyspace.defragment_step(|| monotonic_us() - start_us < limit_us);
        let elapsed_us = monotonic_us() - start_us;
        let pace = &mut self.server.memory.defragmentation;
        pace.used_us += elapsed_us;
        pace.round.started_us.get_or_insert(start_us);
        pace.round.earned_us = pace.round.earned_us.saturating_sub(elapsed_us);
        if !has_more {
            pace.round = Round::default();
        }
        self.server.record_latency(LatencyEvent::ActiveDefragCycle, elapsed_us);
        elapsed_us
    }

    /// Measures the footprint, and adapts the limit of the cached pages to it.
    fn measure_footprint(&mut self) -> Footprint {
        let limit_bytes = self.server.config.maxmemory;
        let footprint = Footprint {
            limit_bytes: if limit_bytes == 0 { u64::MAX } else { limit_bytes },
            counted_bytes: memory_limit::counted_bytes(&self.keyspace, &self.server),
            fragmentation: self.keyspace.fragmentation(),
            is_host_short: self.server.memory.host.is_short(),
        };
        set_cache_limit(footprint.cache_limit_bytes());
        footprint
    }
}
