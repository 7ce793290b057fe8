//! A log-linear histogram of a command's execution times.

/// Number of buckets per power of two.
const STEPS: usize = 1 << STEP_BITS;
const STEP_BITS: u32 = 4;
/// Durations of 2^36 ns (69 s) or more fall into the last bucket.
const BITS_MAX: u32 = 36;
const RANGES: usize = (BITS_MAX - STEP_BITS + 1) as usize * STEPS;
/// The exponent of the smallest power of two, in nanoseconds, that LATENCY HISTOGRAM reports.
const FIRST_SHOWN_BITS: u32 = 10;

/// Call counts by duration, with a relative precision of 1/16. Uses 4 KiB.
#[derive(Clone, Debug)]
pub struct LatencyHistogram {
    calls: u64,
    counts: Box<[u64; RANGES]>,
}

impl Default for LatencyHistogram {
    fn default() -> Self {
        Self { calls: 0, counts: Box::new([0; RANGES]) }
    }
}

impl LatencyHistogram {
    /// Records a call that took `ns` nanoseconds.
    #[inline]
    pub fn record(&mut self, ns: u64) {
        self.calls += 1;
        self.counts[range_of(ns)] += 1;
    }

    /// Returns the number of recorded calls.
    pub fn calls(&self) -> u64 {
        self.calls
    }

    /// Returns the duration at `percentile` (0 to 100), in nanoseconds.
    pub fn percentile_ns(&self, percentile: f64) -> u64 {
        let rank = (percentile / 100.0 * self.calls as f64).ceil().max(1.0) as u64;
        let mut seen = 0;
        for (range, count) in self.counts.iter().enumerate() {
            seen += count;
            if seen >= rank {
                return last_of(range);
            }
        }
        0
    }

    /// Returns `(upper bound in microseconds, cumulative calls)` for power-of-two buckets starting at about 1
    /// µs. Empty buckets are omitted.
    pub fn doublings(&self) -> Vec<(u64, u64)> {
        let mut shown = Vec::new();
        let (mut seen, mut range) = (0, 0);
        for bits in FIRST_SHOWN_BITS..=BITS_MAX {
            let before = seen;
            while range < RANGES && last_of(range) < 1 << bits {
                seen += self.counts[range];
                range += 1;
            }
            if seen > before {
                // Redis reports the upper end of the bucket that contains the power of two, and has 128
                // buckets per power.
                let end_ns = (1u64 << bits) + (1 << (bits - 7)) - 1;
                shown.push((end_ns / 1_000, seen));
            }
        }
        shown
    }
}

fn range_of(ns: u64) -> usize {
    let ns = ns.min((1 << BITS_MAX) - 1);
    if ns < STEPS as u64 {
        return ns as usize;
    }
    let bits = ns.ilog2() - STEP_BITS;
    (bits as usize + 1) * STEPS + (ns >> bits) as usize % STEPS
}

/// Returns the largest duration that falls into a bucket.
fn last_of(range: usize) -> u64 {
    let (row, step) = (range / STEPS, (range % STEPS) as u64);
    if row == 0 {
        return step;
    }
    ((STEPS as u64 + step + 1) << (row - 1)) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_duration_maps_to_the_tightest_bucket() {
        for ns in (0..5_000).chain([1 << 20, (1 << 20) - 1, (1 << 36) - 1]) {
            let range = range_of(ns);
            assert!(last_of(range) >= ns, "{ns}");
            assert!(range == 0 || last_of(range - 1) < ns, "{ns}");
            assert!(last_of(range) as f64 <= ns as f64 * 17.0 / 16.0, "{ns}");
        }
        assert_eq!(range_of(u64::MAX), RANGES - 1);
    }

    #[test]
    fn percentiles_are_accurate_to_one_sixteenth() {
        let mut histogram = LatencyHistogram::default();
        (1..=1_000).for_each(|us| histogram.record(us * 1_000));
        for (percentile, us) in [(50.0, 500.0), (99.0, 990.0), (99.9, 999.0), (100.0, 1_000.0), (0.0, 1.0)] {
            let shown = histogram.percentile_ns(percentile) as f64 / 1_000.0;
            assert!((us..=us * 17.0 / 16.0).contains(&shown), "p{percentile} is {shown}");
        }
    }

    #[test]
    fn cumulative_buckets_use_the_same_bounds_as_redis() {
        let mut histogram = LatencyHistogram::default();
        [500, 900, 3_000, 30_000, 30_000, 5_000_000].iter().for_each(|ns| histogram.record(*ns));
        assert_eq!(histogram.doublings(), [(1, 2), (4, 3), (33, 5), (8_454, 6)]);
        assert_eq!(histogram.calls(), 6);
    }
}
