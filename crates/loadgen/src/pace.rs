//! Computes when operations are due. Pure arithmetic on nanoseconds, without I/O.

use crate::clock::SECOND_NS;
use crate::config::{Config, Pace, RunLength};

/// The send times of an open loop, evenly spaced regardless of the server's progress.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    start_ns: u64,
    interval_ns: f64,
    issued: u64,
    total: u64,
}

impl Schedule {
    /// Creates a schedule that covers the warm-up and the measurement. The first operation is due at
    /// `start_ns`.
    pub(crate) fn new(rate_per_s: f64, config: &Config, start_ns: u64) -> Self {
        let warmup = (config.warmup.as_secs_f64() * rate_per_s).round() as u64;
        let measured = match config.length {
            RunLength::Ops(ops) => ops,
            RunLength::Time(time) => ((time.as_secs_f64() * rate_per_s).round() as u64).max(1),
        };
        let interval_ns = SECOND_NS as f64 / rate_per_s;
        Self { start_ns, interval_ns, issued: 0, total: warmup.saturating_add(measured) }
    }

    /// Returns when the next operation is due, or `None` if all have been issued.
    pub(crate) fn next_due_ns(&self) -> Option<u64> {
        // Multiply instead of accumulating, because a running sum would drift.
        (self.issued < self.total).then(|| self.start_ns + (self.issued as f64 * self.interval_ns) as u64)
    }

    /// Takes the next operation if it is due by `now_ns`, and returns its scheduled time.
    pub(crate) fn take(&mut self, now_ns: u64) -> Option<u64> {
        let due_ns = self.next_due_ns().filter(|&due_ns| due_ns <= now_ns)?;
        self.issued += 1;
        Some(due_ns)
    }
}

/// The remaining time or operation count of a closed loop.
#[derive(Clone, Debug)]
pub(crate) struct Quota {
    measure_from_ns: u64,
    end_ns: u64,
    ops_left: u64,
}

impl Quota {
    /// Creates a quota whose warm-up starts at `start_ns`. Warm-up operations do not count against it.
    pub(crate) fn new(config: &Config, start_ns: u64) -> Self {
        let measure_from_ns = start_ns + config.warmup.as_nanos() as u64;
        match config.length {
            RunLength::Ops(ops) => Self { measure_from_ns, end_ns: u64::MAX, ops_left: ops },
            RunLength::Time(time) => {
                Self { measure_from_ns, end_ns: measure_from_ns + time.as_nanos() as u64, ops_left: u64::MAX }
            }
        }
    }

    /// Takes up to `want` operations at `now_ns`. Returns 0 when the run is over.
    pub(crate) fn take(&mut self, want: u32, now_ns: u64) -> u32 {
        if now_ns >= self.end_ns {
            return 0;
        }
        if now_ns < self.measure_from_ns {
            return want;
        }
        let taken = u64::from(want).min(self.ops_left) as u32;
        self.ops_left -= u64::from(taken);
        taken
    }
}

/// The source of operations for an open or a closed loop.
pub(crate) enum OpSource {
    Open(Schedule),
    Closed { quota: Quota, pipeline: u32 },
}

impl OpSource {
    pub(crate) fn new(config: &Config, start_ns: u64) -> Self {
        match config.pace {
            Pace::Open { rate_per_s } => Self::Open(Schedule::new(rate_per_s, config, start_ns)),
            Pace::Closed { pipeline } => Self::Closed { quota: Quota::new(config, start_ns), pipeline },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn config(length: RunLength) -> Config {
        Config { length, warmup: Duration::from_secs(1), ..Config::new("localhost", 1) }
    }

    #[test]
    fn operations_are_scheduled_evenly_without_drift() {
        let mut schedule = Schedule::new(30_000.0, &config(RunLength::Time(Duration::from_secs(9))), 500);
        let mut last_ns = 0;
        let mut count = 0_u64;
        while let Some(due_ns) = schedule.take(u64::MAX) {
            last_ns = due_ns;
            count += 1;
        }
        assert_eq!(count, 300_000);
        let exact_ns = 500 + 299_999 * 100_000 / 3;
        assert!(last_ns.abs_diff(exact_ns) <= 1, "{last_ns} instead of {exact_ns}");
    }

    #[test]
    fn operation_is_not_issued_before_it_is_due() {
        let mut schedule = Schedule::new(1_000.0, &config(RunLength::Ops(10)), 0);
        assert_eq!(schedule.take(0), Some(0));
        assert_eq!(schedule.take(999_999), None);
        assert_eq!(schedule.take(1_000_000), Some(1_000_000));
    }

    #[test]
    fn lagging_driver_skips_no_scheduled_operation() {
        let mut schedule = Schedule::new(1_000.0, &config(RunLength::Ops(10)), 0);
        let dues: Vec<u64> = std::iter::from_fn(|| schedule.take(3_500_000)).collect();
        assert_eq!(dues, [0, 1_000_000, 2_000_000, 3_000_000]);
    }

    #[test]
    fn operation_quota_starts_after_the_warmup() {
        let mut quota = Quota::new(&config(RunLength::Ops(20)), 0);
        assert_eq!(quota.take(16, SECOND_NS - 1), 16);
        assert_eq!(
            [quota.take(16, SECOND_NS), quota.take(16, SECOND_NS), quota.take(16, SECOND_NS)],
            [16, 4, 0]
        );
    }

    #[test]
    fn time_quota_ends_at_its_deadline() {
        let mut quota = Quota::new(&config(RunLength::Time(Duration::from_secs(2))), 0);
        assert_eq!(quota.take(16, 3 * SECOND_NS - 1), 16);
        assert_eq!(quota.take(16, 3 * SECOND_NS), 0);
    }
}
