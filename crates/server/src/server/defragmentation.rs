//! Schedules active defragmentation, which moves keys out of nearly empty slabs.
//!
//! Defragmentation pauses during a snapshot, which may hold the address of a partly written value. Heap
//! allocations never move. MEMORY PURGE starts a pass regardless of the thresholds, and also trims the heap,
//! which is not incremental.

use pycluster_memory::DrainSelection;
use pycluster_system::clock::monotonic_us;

use super::Core;
use crate::observe::LatencyEvent;

/// The pacing state of active defragmentation.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefragmentationPace {
    /// Total time spent, in microseconds. `started_us` is the start of the current round.
    pub(crate) used_us: u64,
    pub started_us: Option<u64>,
    /// The current CPU budget, in percent.
    pub percent: u64,
    /// The earliest start of the next slice.
    next_us: u64,
    /// Whether MEMORY PURGE requested this round, which then runs regardless of the settings.
    is_forced: bool,
}

impl Core {
    /// Defragments for one time slice. Returns true if more work remains.
    pub(super) fn defragment_slice(&mut self, is_idle: bool) -> bool {
        let Self { keyspace, server, .. } = self;
        let (settings, pace) = (server.config.defragmentation, &mut server.memory.defragmentation);
        if !keyspace.is_defragmenting() {
            let percent_min = settings.threshold_lower.unsigned_abs();
            if !settings.active || !keyspace.is_fragmented(settings.ignore_bytes, percent_min) {
                return false;
            }
            keyspace.begin_defragmentation(DrainSelection::Emptiest);
            *pace = DefragmentationPace { used_us: pace.used_us, ..DefragmentationPace::default() };
        } else if !settings.active && !pace.is_forced {
            keyspace.end_defragmentation();
        }
        let start_us = monotonic_us();
        if start_us < pace.next_us {
            return true;
        }
        pace.started_us = pace.started_us.or(Some(start_us));
        let (used, unused) = keyspace.slab_usage();
        let unused_percent = 100 * unused / used.max(1);
        let is_urgent = is_idle || pace.is_forced;
        pace.percent =
            if is_urgent { settings.cycle_max as u64 } else { settings.cpu_percent(unused_percent) };
        let limit_us = settings.cycle_us.unsigned_abs();
        let more = keyspace.defragment_step(|| monotonic_us() - start_us < limit_us);
        let elapsed_us = monotonic_us() - start_us;
        pace.used_us += elapsed_us;
        pace.next_us = start_us + elapsed_us * 100 / pace.percent.max(1);
        if !keyspace.is_defragmenting() {
            *pace = DefragmentationPace { used_us: pace.used_us, ..DefragmentationPace::default() };
        }
        server.record_latency(LatencyEvent::ActiveDefragCycle, elapsed_us);
        more
    }
}

impl DefragmentationPace {
    /// Makes the current round run to completion regardless of the settings.
    pub fn force_full_round(&mut self) {
        self.is_forced = true;
    }
}
