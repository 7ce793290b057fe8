//! A log-linear histogram of a command's execution times.

/// Number of buckets per power of two.
const SUB_BUCKETS: usize = 1 << SUB_BUCKET_BITS;
const SUB_BUCKET_BITS: u32 = 4;
/// Durations of 2^36 ns (69 s) or more fall into the last bucket.
const DURATION_BITS_MAX: u32 = 36;
const BUCKET_COUNT: usize = (DURATION_BITS_MAX - SUB_BUCKET_BITS + 1) as usize * SUB_BUCKETS;
/// The exponent of the smallest power of two, in nanoseconds, that LATENCY HISTOGRAM reports.
const FIRST_REPORTED_EXPONENT: u32 = 10;

/// Call counts by duration, with a relative precision of 1/16. Uses 4 KiB.
#[derive(Clone, Debug)]
pub struct LatencyHistogram {
    calls: u64,
    counts: Box<[u64; BUCKET_COUNT]>,
}

impl Default for LatencyHistogram {
    fn default() -> Self {
        Self { calls: 0, counts: Box::new([0; BUCKET_COUNT]) }
    }
}

impl LatencyHistogram {
    /// Records a call that took `ns` nanoseconds.
    #[inline]
    pub fn record(&mut self, ns: u64) {
        self.calls += 1;
        self.counts[bucket_of(ns)] += 1;
    }

    /// Returns the number of recorded calls.
    pub fn calls(&self) -> u64 {
        self.calls
    }

    /// Returns the duration at `percentile` (0 to 100), in nanoseconds.
    pub(crate) fn percentile_ns(&self, percentile: f64) -> u64 {
        let rank = (percentile / 100.0 * self.calls as f64).ceil().max(1.0) as u64;
        let mut seen = 0;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen += count;
            if seen >= rank {
                return bucket_upper_bound(bucket);
            }
        }
        0
    }

    /// Returns `(upper bound in microseconds, cumulative calls)` for power-of-two buckets starting at about 1
    /// µs. Empty buckets are omitted.
    pub fn cumulative_buckets(&self) -> Vec<(u64, u64)> {
        let mut reported = Vec::new();
        let (mut seen, mut bucket) = (0, 0);
        for bits in FIRST_REPORTED_EXPONENT..=DURATION_BITS_MAX {
            let before = seen;
            while bucket < BUCKET_COUNT && bucket_upper_bound(bucket) < 1 << bits {
                seen += self.counts[bucket];
                bucket += 1;
            }
            if seen > before {
                // Redis reports the upper end of the bucket that contains the power of two, and has 128
                // buckets per power.
                let end_ns = (1u64 << bits) + (1 << (bits - 7)) - 1;
                reported.push((end_ns / 1_000, seen));
            }
        }
        reported
    }
}

fn bucket_of(ns: u64) -> usize {
    let ns = ns.min((1 << DURATION_BITS_MAX) - 1);
    if ns < SUB_BUCKETS as u64 {
        return ns as usize;
    }
    let bits = ns.ilog2() - SUB_BUCKET_BITS;
    (bits as usize + 1) * SUB_BUCKETS + (ns >> bits) as usize % SUB_BUCKETS
}

/// Returns the largest duration that falls into a bucket.
fn bucket_upper_bound(bucket: usize) -> u64 {
    let (row, step) = (bucket / SUB_BUCKETS, (bucket % SUB_BUCKETS) as u64);
    if row == 0 {
        return step;
    }
    ((SUB_BUCKETS as u64 + step + 1) << (row - 1)) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_duration_maps_to_the_tightest_bucket() {
        for ns in (0..5_000).chain([1 << 20, (1 << 20) - 1, (1 << 36) - 1]) {
            let bucket = bucket_of(ns);
            assert!(bucket_upper_bound(bucket) >= ns, "{ns}");
            assert!(bucket == 0 || bucket_upper_bound(bucket - 1) < ns, "{ns}");
            assert!(bucket_upper_bound(bucket) as f64 <= ns as f64 * 17.0 / 16.0, "{ns}");
        }
        assert_eq!(bucket_of(u64::MAX), BUCKET_COUNT - 1);
    }

    #[test]
    fn percentiles_are_accurate_to_one_sixteenth() {
        let mut histogram = LatencyHistogram::default();
        (1..=1_000).for_each(|us| histogram.record(us * 1_000));
        for (percentile, us) in [(50.0, 500.0), (99.0, 990.0), (99.9, 999.0), (100.0, 1_000.0), (0.0, 1.0)] {
            let reported = histogram.percentile_ns(percentile) as f64 / 1_000.0;
            assert!((us..=us * 17.0 / 16.0).contains(&reported), "p{percentile} is {reported}");
        }
    }

    #[test]
    fn cumulative_buckets_use_the_same_bounds_as_redis() {
        let mut histogram = LatencyHistogram::default();
        [500, 900, 3_000, 30_000, 30_000, 5_000_000].iter().for_each(|ns| histogram.record(*ns));
        assert_eq!(histogram.cumulative_buckets(), [(1, 2), (4, 3), (33, 5), (8_454, 6)]);
        assert_eq!(histogram.calls(), 6);
    }
}
