//! Settings of active defragmentation: when it runs and how much CPU time it may use.

/// The settings `activedefrag` and `active-defrag-*`. Fragmentation is the unused memory between keys, as a
/// percentage of the memory that the keys use.
#[derive(Clone, Copy, Debug)]
pub struct DefragmentationSettings {
    pub active: bool,
    /// This many fragmented bytes are tolerated without starting defragmentation.
    pub ignore_bytes: u64,
    /// The fragmentation at which defragmentation starts (lower) and at which it uses its maximum CPU share
    /// (upper).
    pub threshold_lower: i64,
    pub(crate) threshold_upper: i64,
    /// The CPU share, in percent, at the lower and the upper threshold.
    pub(crate) cycle_min: i64,
    pub cycle_max: i64,
    /// The length of one cycle in microseconds, during which clients are not served.
    pub cycle_us: i64,
}

impl Default for DefragmentationSettings {
    fn default() -> Self {
        Self {
            active: true,
            ignore_bytes: 10 << 20,
            threshold_lower: 10,
            threshold_upper: 100,
            cycle_min: 1,
            cycle_max: 25,
            cycle_us: 250,
        }
    }
}

impl DefragmentationSettings {
    /// Returns the allowed CPU share, in percent, at the given fragmentation.
    pub fn cpu_percent(&self, fragmentation: u64) -> u64 {
        let (lower, upper) = (self.threshold_lower, self.threshold_upper.max(self.threshold_lower + 1));
        let above = i64::try_from(fragmentation).unwrap_or(i64::MAX).clamp(lower, upper) - lower;
        let range = (self.cycle_max - self.cycle_min).max(0);
        (self.cycle_min + range * above / (upper - lower)) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_share_grows_with_fragmentation() {
        let settings = DefragmentationSettings::default();
        let percents = [0, 10, 55, 100, u64::MAX].map(|unused| settings.cpu_percent(unused));
        assert_eq!(percents, [1, 1, 13, 25, 25]);
        let flat = DefragmentationSettings { threshold_upper: 0, cycle_max: 0, ..settings };
        assert_eq!(flat.cpu_percent(50), 1);
    }
}
