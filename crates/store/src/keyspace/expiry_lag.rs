//! A histogram of the delay between a key's expiry time and its removal.

use std::fmt;

/// Number of buckets. The first is for lags under 1 ms, each further one doubles in width, and the last is
/// unbounded.
const BUCKET_COUNT: usize = 26;

/// Counts of expired keys by the milliseconds between their expiry time and their removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LagHistogram([u64; BUCKET_COUNT]);

impl LagHistogram {
    /// Records a key that was removed `lag_ms` after its expiry time.
    #[inline]
    pub(super) fn record(&mut self, lag_ms: i64) {
        let bucket = i64::BITS - lag_ms.max(0).leading_zeros();
        self.0[(bucket as usize).min(BUCKET_COUNT - 1)] += 1;
    }

    /// Returns the lower bound in milliseconds and the count of each non-empty bucket.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        let counts = self.0.iter().copied().enumerate();
        counts.filter(|(_, count)| *count > 0).map(|(bucket, count)| ((1 << bucket) >> 1, count))
    }
}

impl fmt::Display for LagHistogram {
    /// Formats the histogram for INFO, for example `0=120,1=7,8=1`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (lag_ms, count)) in self.buckets().enumerate() {
            let comma = if index > 0 { "," } else { "" };
            write!(f, "{comma}{lag_ms}={count}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_labelled_with_their_lower_bound() {
        let mut histogram = LagHistogram::default();
        assert_eq!(histogram.to_string(), "");
        for lag_ms in [-5, 0, 1, 2, 3, 4, 7, 8, 1_023, 1_024, i64::MAX] {
            histogram.record(lag_ms);
        }
        assert_eq!(histogram.to_string(), "0=2,1=1,2=2,4=2,8=1,512=1,1024=1,16777216=1");
    }
}
