//! Estimates what the AOF costs in disk space, and in time and memory at the next start. Decides when a rewrite
//! must reduce that cost.

/// A smaller log is not worth a rewrite.
pub(super) const SMALL_LOG_BYTES: u64 = 1 << 20;
/// The files of an empty dataset need this much space.
const REWRITE_BYTES_MIN: u64 = 16 << 10;
/// Space is short below this many snapshots plus this many times the bytes that a rewrite would free. However many
/// nodes share the volume, their logs thus shrink with the free space.
const SNAPSHOTS_MARGIN: u64 = 4;
const FREED_BYTES_MARGIN: u64 = 8;
/// A replay may take two seconds, or 20 s per GB of data, which is several times the cost of a rewrite.
const REPLAY_US_MIN: u64 = 2_000_000;
const MEMORY_BYTES_PER_REPLAY_US: u64 = 50;
/// In addition to the current data, a load may take as much again, but only this fraction of the spare memory,
/// because all nodes of a host load at once.
const SPARE_MEMORY_DIVISOR: u64 = 32;
/// The host's reserve covers an excess of this size, or of this fraction of the data.
const LOAD_EXCESS_BYTES_MIN: u64 = 8 << 20;
const LOAD_EXCESS_DIVISOR: u64 = 16;

/// The sizes of the AOF and of the data, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    pub base_bytes: u64,
    /// The incremental files.
    pub log_bytes: u64,
    /// The estimated size of a new base.
    pub snapshot_bytes: u64,
}

/// The measurements since the last rewrite.
#[derive(Debug, Default)]
pub struct Footprint {
    /// The space that is available to a rewrite, once it has been measured.
    pub free_bytes: Option<u64>,
    /// When the data thread last requested that measurement, on the monotonic clock.
    pub(crate) measured_at_us: u64,
    /// The time that the logged commands have taken, which their replay would take again.
    pub replay_us: u64,
    /// The total time of all write commands, and the end of the stream, at the last sample.
    sampled: (u64, u64),
    /// The peak size of the data since the base, which a load would reach again, and since the latest rewrite
    /// began its snapshot.
    peak_bytes: (u64, u64),
    /// The earliest time of the next call of `is_load_costly`, on the monotonic clock.
    pub(crate) next_check_us: u64,
    /// The keyspace's memory when the base was written or loaded.
    base_memory_bytes: Option<u64>,
    /// The keyspace's memory and `replay_us` when the latest rewrite began its snapshot.
    at_snapshot: (u64, u64),
    /// The conditions of the last rewrite for space, until a rewrite succeeds.
    attempt: Option<Attempt>,
    /// A rewrite has succeeded during the current write error, so another would not end it either.
    is_error_incurable: bool,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    free_bytes: u64,
    had_write_error: bool,
}

impl Footprint {
    /// Records the keyspace's memory, and the total time of all write commands, which `CONFIG RESETSTAT` resets.
    /// That time does not count while nothing is logged, as with `SORT` without `STORE`.
    pub(crate) fn sample(&mut self, memory_bytes: u64, write_us: u64, stream_end: u64) {
        self.base_memory_bytes.get_or_insert(memory_bytes);
        let (previous_us, previous_end) = std::mem::replace(&mut self.sampled, (write_us, stream_end));
        if stream_end != previous_end {
            self.replay_us += write_us.checked_sub(previous_us).unwrap_or(write_us);
        }
    }

    /// Records the size of the data, without the buffers that a load does not need.
    pub(crate) fn record_data_size(&mut self, data_bytes: u64) {
        self.peak_bytes = (self.peak_bytes.0.max(data_bytes), self.peak_bytes.1.max(data_bytes));
    }

    /// Returns whether loading the AOF would take much more time or memory than loading a snapshot of `data_bytes`.
    pub(crate) fn is_load_costly(&self, data_bytes: u64, measure_spare_bytes: impl FnOnce() -> u64) -> bool {
        let excess_bytes = self.peak_bytes.0.saturating_sub(data_bytes);
        self.replay_us > REPLAY_US_MIN.max(data_bytes / MEMORY_BYTES_PER_REPLAY_US)
            || excess_bytes > LOAD_EXCESS_BYTES_MIN.max(data_bytes / LOAD_EXCESS_DIVISOR)
                && excess_bytes > data_bytes.min(measure_spare_bytes() / SPARE_MEMORY_DIVISOR)
    }

    pub(crate) fn begin_snapshot(&mut self, memory_bytes: u64) {
        self.at_snapshot = (memory_bytes, self.replay_us);
        self.peak_bytes.1 = 0;
    }

    /// Records that the snapshot has become the base.
    pub(crate) fn install_base(&mut self) {
        let (memory_bytes, replay_us) = std::mem::take(&mut self.at_snapshot);
        self.base_memory_bytes = Some(memory_bytes);
        self.is_error_incurable = self.attempt.take().is_some_and(|attempt| attempt.had_write_error);
        self.replay_us -= replay_us;
        self.peak_bytes.0 = self.peak_bytes.1;
    }

    /// Estimates a new base from the current one and the change in memory since.
    pub(crate) fn sizes(&self, base_bytes: u64, total_bytes: u64, memory_bytes: u64) -> Sizes {
        let base_memory_bytes = self.base_memory_bytes.unwrap_or(memory_bytes);
        let snapshot_bytes = match memory_bytes.checked_sub(base_memory_bytes) {
            Some(added_bytes) => (base_bytes + added_bytes).min(total_bytes),
            None => (base_bytes as f64 * memory_bytes as f64 / base_memory_bytes as f64) as u64,
        };
        Sizes { base_bytes, log_bytes: total_bytes.saturating_sub(base_bytes), snapshot_bytes }
    }

    /// Returns whether the free space can call for a rewrite.
    pub(crate) fn needs_measurement(&self, total_bytes: u64, has_write_error: bool) -> bool {
        total_bytes >= SMALL_LOG_BYTES || has_write_error || self.attempt.is_some()
    }

    /// Returns whether a rewrite should start now to free space or to end a write error, and records that attempt.
    pub(crate) fn attempts_rewrite(
        &mut self,
        sizes: Sizes,
        has_write_error: bool,
        is_backoff_over: bool,
    ) -> bool {
        let Some(free_bytes) = self.free_bytes else { return false };
        self.is_error_incurable &= has_write_error;
        let Sizes { base_bytes, log_bytes, snapshot_bytes } = sizes;
        // The estimate can be too high. Once writes are refused, an attempt that fails costs little.
        let needed_bytes = if has_write_error { snapshot_bytes / 4 } else { snapshot_bytes };
        let freed_bytes = log_bytes + base_bytes.saturating_sub(snapshot_bytes);
        // The lower limit bounds the write amplification.
        let is_short = freed_bytes >= SMALL_LOG_BYTES.max(base_bytes.min(snapshot_bytes) / 4)
            && free_bytes < SNAPSHOTS_MARGIN * snapshot_bytes + FREED_BYTES_MARGIN * freed_bytes;
        let has_improved = self.attempt.is_some_and(|attempt| {
            free_bytes / 2 > attempt.free_bytes || (attempt.had_write_error && !has_write_error)
        });
        // A failed attempt is repeated even without a need, because INFO reports the failure until then.
        let is_due = (is_short || (has_write_error && !self.is_error_incurable) || self.attempt.is_some())
            && free_bytes >= needed_bytes + REWRITE_BYTES_MIN
            && (is_backoff_over || has_improved);
        if is_due {
            self.attempt = Some(Attempt { free_bytes, had_write_error: has_write_error });
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn sizes([base, log, snapshot]: [u64; 3]) -> Sizes {
        Sizes { base_bytes: base * MIB, log_bytes: log * MIB, snapshot_bytes: snapshot * MIB }
    }

    fn with_free_space(free_mib: u64) -> Footprint {
        Footprint { free_bytes: Some(free_mib * MIB), ..Footprint::default() }
    }

    #[test]
    fn rewrite_starts_while_it_still_fits_and_only_if_it_frees_space() {
        for (base_log_snapshot, free_mib, is_due) in [
            ([0, 5, 0], 80, false),
            ([0, 11, 0], 80, true),
            ([0, 0, 0], 1, false),
            ([100, 30, 100], 1_000, false),
            ([100, 30, 100], 500, true),
            ([100, 10, 100], 200, false),
            ([100, 90, 100], 90, false),
            ([100, 0, 1], 50, true),
        ] {
            let attempts = with_free_space(free_mib).attempts_rewrite(sizes(base_log_snapshot), false, true);
            assert_eq!(attempts, is_due, "{base_log_snapshot:?} with {free_mib} MiB free");
        }
    }

    #[test]
    fn failed_rewrite_backs_off_until_space_is_freed_or_the_write_error_ends() {
        let (mut footprint, sizes) = (with_free_space(0), sizes([4, 0, 4]));
        assert!(!footprint.attempts_rewrite(sizes, true, true));
        footprint.free_bytes = Some(2 * MIB);
        assert!(footprint.attempts_rewrite(sizes, true, true));
        assert!(!footprint.attempts_rewrite(sizes, true, false));
        footprint.free_bytes = Some(100 * MIB);
        assert!(footprint.attempts_rewrite(sizes, true, false));
        assert!(footprint.attempts_rewrite(sizes, false, false));
        footprint.install_base();
        assert!(!footprint.attempts_rewrite(sizes, false, true));
    }

    #[test]
    fn write_error_that_outlasts_a_rewrite_causes_no_further_one() {
        let (mut footprint, sizes) = (with_free_space(100), sizes([0, 0, 0]));
        assert!(footprint.attempts_rewrite(sizes, true, true));
        footprint.install_base();
        let attempts =
            [true, false, true].map(|has_error| footprint.attempts_rewrite(sizes, has_error, true));
        assert_eq!(attempts, [false, false, true]);
    }

    #[test]
    fn snapshot_estimate_follows_the_memory() {
        let mut footprint = Footprint::default();
        footprint.sample(300, 0, 0);
        let estimates = [30, 300, 320, 900].map(|memory| footprint.sizes(100, 150, memory).snapshot_bytes);
        assert_eq!(estimates, [10, 100, 120, 150]);
    }

    #[test]
    fn replay_time_covers_the_commands_since_the_base_despite_resetstat() {
        let mut footprint = Footprint::default();
        footprint.sample(0, 500, 1);
        footprint.begin_snapshot(0);
        footprint.sample(0, 530, 2);
        footprint.install_base();
        footprint.sample(0, 7, 3);
        // These commands have logged nothing.
        footprint.sample(0, 900, 3);
        assert_eq!(footprint.replay_us, 37);
    }

    #[test]
    fn tolerated_replay_time_grows_with_the_data() {
        for (data_mib, replay_s, is_costly) in
            [(10, 1, false), (10, 3, true), (1_000, 15, false), (1_000, 25, true)]
        {
            let footprint = Footprint { replay_us: replay_s * 1_000_000, ..Footprint::default() };
            assert_eq!(
                footprint.is_load_costly(data_mib * MIB, || 0),
                is_costly,
                "{data_mib} MiB, {replay_s} s"
            );
        }
    }

    #[test]
    fn tolerated_peak_shrinks_with_the_spare_memory() {
        for (peak_mib, data_mib, spare_mib, is_costly) in [
            (8, 1, 0, false),
            (20, 1, 64_000, true),
            (1_000, 600, 64_000, false),
            (1_000, 400, 64_000, true),
            (1_000, 900, 1_000, true),
            (1_000, 950, 0, false),
        ] {
            let mut footprint = Footprint::default();
            footprint.record_data_size(peak_mib * MIB);
            let result = footprint.is_load_costly(data_mib * MIB, || spare_mib * MIB);
            assert_eq!(result, is_costly, "{peak_mib} to {data_mib} MiB with {spare_mib} MiB spare");
        }
    }

    #[test]
    fn peak_counts_until_a_later_snapshot_has_become_the_base() {
        let mut footprint = Footprint::default();
        footprint.record_data_size(900 * MIB);
        footprint.begin_snapshot(0);
        footprint.record_data_size(100 * MIB);
        assert!(footprint.is_load_costly(100 * MIB, || 0));
        footprint.install_base();
        assert!(!footprint.is_load_costly(100 * MIB, || 0) && footprint.is_load_costly(MIB, || 0));
    }
}
