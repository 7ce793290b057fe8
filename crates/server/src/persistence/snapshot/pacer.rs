//! Limits the share of the data thread's time that a snapshot may use.

/// The longest slice while the node is idle. A request that arrives during a slice waits for it to end.
const IDLE_SLICE_US: u64 = 400;
/// The shorter slice that applies within `RECENT_TRAFFIC_WINDOW_US` of the last request, when more requests
/// are likely.
const RECENT_TRAFFIC_SLICE_US: u64 = 200;
const RECENT_TRAFFIC_WINDOW_US: u64 = 1_000;
/// The longest slice under client traffic, and the shortest slice that is worth running.
const BUSY_SLICE_US: u64 = 300;
const BUSY_SLICE_US_MIN: u64 = 20;
/// After a batch of this length, such as a slow command, one slice gets the whole share of that time. Short slices
/// would starve the snapshot.
const LONG_BATCH_US: u64 = 10_000;
/// The maximum credit and the maximum debt. The unit is a hundredth of a microsecond, so that percentages of
/// short intervals are not rounded away.
const CREDIT_MAX: i64 = 60_000;

/// Grants time slices from a token bucket: a share of the time under client traffic, and all of it when the
/// node is idle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pacer {
    /// When a client was last served, on the monotonic clock.
    served_us: u64,
    /// When the credit was last updated.
    updated_us: u64,
    /// The available time, in hundredths of a microsecond.
    credit: i64,
}

impl Pacer {
    /// Resets the credit to zero.
    pub(crate) fn restart(&mut self, now_us: u64) {
        (self.updated_us, self.credit) = (now_us, 0);
    }

    /// Returns how many microseconds the snapshot may run now. If clients were just served, `traffic` is the start of
    /// that batch, and the snapshot is limited to `share` percent of the time. Otherwise it needs no credit.
    pub(crate) fn slice_us(&mut self, now_us: u64, share: i64, traffic: Option<u64>) -> u64 {
        let elapsed_us = now_us.saturating_sub(self.updated_us);
        self.updated_us = now_us;
        let earned = |us: u64| (us.min(1_000_000) as i64) * share.clamp(1, 100);
        self.credit = (self.credit + earned(elapsed_us)).min(CREDIT_MAX);
        let Some(batch_start_us) = traffic else {
            let had_recent_traffic = now_us.saturating_sub(self.served_us) < RECENT_TRAFFIC_WINDOW_US;
            return if had_recent_traffic { RECENT_TRAFFIC_SLICE_US } else { IDLE_SLICE_US };
        };
        self.served_us = now_us;
        let batch_us = now_us.saturating_sub(batch_start_us).min(elapsed_us);
        if batch_us >= LONG_BATCH_US {
            return earned(batch_us).unsigned_abs() / 100;
        }
        let credit_us = u64::try_from(self.credit / 100).unwrap_or_default();
        if credit_us < BUSY_SLICE_US_MIN { 0 } else { credit_us.min(BUSY_SLICE_US) }
    }

    /// Charges `used_us` microseconds against the credit.
    pub(crate) fn charge(&mut self, used_us: u64) {
        // Cap the debt, so that time used while idle does not have to be repaid later.
        self.credit = (self.credit - 100 * used_us as i64).max(-CREDIT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates one second and returns the microseconds granted to the snapshot. Each iteration serves
    /// clients for `served_us`. With `idle`, an idle iteration follows each busy one.
    fn simulate_second(served_us: u64, idle: bool, share: i64) -> u64 {
        let mut pacer = Pacer::default();
        pacer.restart(10_000_000);
        let (mut now_us, mut granted_us) = (10_000_000, 0);
        while now_us < 11_000_000 {
            for traffic in [true, false] {
                if !traffic && !idle {
                    continue;
                }
                now_us += if traffic { served_us } else { 1 };
                let slice_us = pacer.slice_us(now_us, share, traffic.then(|| now_us - served_us));
                pacer.charge(slice_us);
                granted_us += slice_us;
                now_us += slice_us;
            }
        }
        granted_us
    }

    #[test]
    fn snapshot_gets_its_configured_time_share_under_load() {
        for share in [5, 25, 50] {
            let granted_us = simulate_second(100, false, share);
            let expected_us = share as u64 * 10_000;
            assert!(
                granted_us.abs_diff(expected_us) < 20_000,
                "{granted_us} us for a share of {share} percent"
            );
        }
    }

    #[test]
    fn slow_commands_do_not_starve_the_snapshot() {
        assert!((150_000..300_000).contains(&simulate_second(25_000, true, 25)));
    }

    #[test]
    fn request_after_a_wait_for_the_disk_is_followed_by_a_short_slice() {
        assert_eq!(Pacer::default().slice_us(1_000_000, 25, Some(999_990)), BUSY_SLICE_US);
    }

    #[test]
    fn snapshot_uses_idle_time_between_requests() {
        assert!(simulate_second(40, true, 5) > 800_000);
    }
}
