//! Exponential backoff for replicas that repeatedly disconnect during a full sync.

const US_PER_MS: u64 = 1_000;
/// The delay before the third consecutive full sync. It doubles with each further failure, up to the maximum.
const DELAY_MIN_US: u64 = 250 * US_PER_MS;
const DELAY_MAX_US: u64 = 8_000 * US_PER_MS;
/// A replica's failure count is reset after this long without a new failure.
const RESET_AFTER_US: u64 = 60_000 * US_PER_MS;
/// Maximum number of tracked replicas. The one whose last failure is oldest is dropped first.
const TRACKED_REPLICAS_MAX: usize = 100;
/// Number of consecutive failures after which backoff starts and a message is logged.
const BACKOFF_AFTER_FAILURES: u32 = 2;

/// Returns `initial` doubled `doublings` times, but at most `max`.
pub(crate) fn exponential_delay(initial: u64, max: u64, doublings: u64) -> u64 {
    initial.saturating_mul(1 << doublings.min(63)).min(max)
}

/// The consecutive failed full syncs of one replica.
#[derive(Debug)]
struct FailedSyncs {
    replica: String,
    failures: u32,
    last_failure_us: u64,
    is_reported: bool,
}

/// Failed full syncs, by the replica's listening address.
#[derive(Debug, Default)]
pub struct FullSyncBackoff(Vec<FailedSyncs>);

/// The backoff for a replica's next full sync.
#[derive(Debug, PartialEq, Eq)]
pub struct Backoff {
    pub failures: u32,
    pub delay_us: u64,
    /// Whether to log the failures. True only the first time that backoff applies.
    pub should_log: bool,
}

impl FullSyncBackoff {
    /// Records that a replica disconnected before it had loaded the snapshot.
    pub(crate) fn record_failure(&mut self, replica: &str, now_us: u64) {
        if let Some(attempts) = self.0.iter_mut().find(|attempts| attempts.replica == replica) {
            attempts.failures = attempts.failures.saturating_add(1);
            attempts.last_failure_us = now_us;
            return;
        }
        if self.0.len() == TRACKED_REPLICAS_MAX {
            let oldest = (0..TRACKED_REPLICAS_MAX).min_by_key(|index| self.0[*index].last_failure_us);
            oldest.map(|index| self.0.swap_remove(index));
        }
        let replica = replica.to_owned();
        self.0.push(FailedSyncs { replica, failures: 1, last_failure_us: now_us, is_reported: false });
    }

    /// Resets the backoff of a replica that has loaded the snapshot.
    pub fn record_success(&mut self, replica: &str) {
        self.0.retain(|attempts| attempts.replica != replica);
    }

    /// Returns the backoff for a replica that requests a full sync, or `None` if it has no recent failure.
    pub fn next_backoff(&mut self, replica: &str, now_us: u64) -> Option<Backoff> {
        self.0.retain(|attempts| now_us.saturating_sub(attempts.last_failure_us) < RESET_AFTER_US);
        let attempts = self.0.iter_mut().find(|attempts| attempts.replica == replica)?;
        let should_back_off = attempts.failures >= BACKOFF_AFTER_FAILURES;
        let doublings = attempts.failures.saturating_sub(BACKOFF_AFTER_FAILURES).into();
        let delay_us =
            if should_back_off { exponential_delay(DELAY_MIN_US, DELAY_MAX_US, doublings) } else { 0 };
        let should_log = should_back_off && !std::mem::replace(&mut attempts.is_reported, should_back_off);
        Some(Backoff { failures: attempts.failures, delay_us, should_log })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_with_each_failure_up_to_the_maximum() {
        let mut retries = FullSyncBackoff::default();
        assert_eq!(retries.next_backoff("a:1", 0), None);
        let mut delays = Vec::new();
        for attempt in 1..=40 {
            retries.record_failure("a:1", attempt);
            let retry = retries.next_backoff("a:1", attempt).unwrap();
            assert_eq!(retry.should_log, attempt == 2);
            delays.push(retry.delay_us / US_PER_MS);
        }
        assert_eq!(delays[..8], [0, 250, 500, 1_000, 2_000, 4_000, 8_000, 8_000]);
        assert_eq!(delays[39], 8_000);
        assert_eq!(retries.next_backoff("b:1", 40), None);
        retries.record_success("a:1");
        assert_eq!(retries.next_backoff("a:1", 40), None);
    }

    #[test]
    fn failure_records_expire_and_are_bounded() {
        let mut retries = FullSyncBackoff::default();
        retries.record_failure("a:1", 0);
        assert_eq!(retries.next_backoff("a:1", RESET_AFTER_US), None);
        (0..=TRACKED_REPLICAS_MAX as u64)
            .for_each(|number| retries.record_failure(&format!("a:{number}"), number));
        assert_eq!(retries.0.len(), TRACKED_REPLICAS_MAX);
        assert_eq!(retries.next_backoff("a:0", 1_000), None);
        assert!(retries.next_backoff("a:1", 1_000).is_some());
    }
}
