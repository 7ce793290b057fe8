//! Exponential backoff for replicas that repeatedly disconnect during a full sync.

const MS_US: u64 = 1_000;
/// The delay before the third consecutive full sync. It doubles with each further failure, up to the maximum.
const DELAY_MIN_US: u64 = 250 * MS_US;
const DELAY_MAX_US: u64 = 8_000 * MS_US;
/// A replica's failure count is reset after this long without a new failure.
const FORGOTTEN_AFTER_US: u64 = 60_000 * MS_US;
/// Maximum number of tracked replicas. The one whose last failure is oldest is dropped first.
const REPLICAS_MAX: usize = 100;
/// Number of consecutive failures after which backoff starts and a message is logged.
const TELLING: u32 = 2;

/// The consecutive failed full syncs of one replica.
#[derive(Debug)]
struct Attempts {
    replica: String,
    failed: u32,
    failed_us: u64,
    is_reported: bool,
}

/// Failed full syncs, by the replica's listening address.
#[derive(Debug, Default)]
pub struct Retries(Vec<Attempts>);

/// The backoff for a replica's next full sync.
#[derive(Debug, PartialEq, Eq)]
pub struct Retry {
    pub failed: u32,
    pub delay_us: u64,
    /// Whether to log the failures. True only the first time that backoff applies.
    pub is_news: bool,
}

impl Retries {
    /// Records that a replica disconnected before it had loaded the snapshot.
    pub fn failed(&mut self, replica: &str, now_us: u64) {
        if let Some(attempts) = self.0.iter_mut().find(|attempts| attempts.replica == replica) {
            attempts.failed = attempts.failed.saturating_add(1);
            attempts.failed_us = now_us;
            return;
        }
        if self.0.len() == REPLICAS_MAX {
            let oldest = (0..REPLICAS_MAX).min_by_key(|index| self.0[*index].failed_us);
            oldest.map(|index| self.0.swap_remove(index));
        }
        let replica = replica.to_owned();
        self.0.push(Attempts { replica, failed: 1, failed_us: now_us, is_reported: false });
    }

    /// Resets the backoff of a replica that has loaded the snapshot.
    pub fn succeeded(&mut self, replica: &str) {
        self.0.retain(|attempts| attempts.replica != replica);
    }

    /// Returns the backoff for a replica that requests a full sync, or `None` if it has no recent failure.
    pub fn asks(&mut self, replica: &str, now_us: u64) -> Option<Retry> {
        self.0.retain(|attempts| now_us.saturating_sub(attempts.failed_us) < FORGOTTEN_AFTER_US);
        let attempts = self.0.iter_mut().find(|attempts| attempts.replica == replica)?;
        let is_telling = attempts.failed >= TELLING;
        let doublings = attempts.failed.saturating_sub(TELLING).min(u64::BITS / 4);
        let delay_us = if is_telling { (DELAY_MIN_US << doublings).min(DELAY_MAX_US) } else { 0 };
        let is_news = is_telling && !std::mem::replace(&mut attempts.is_reported, is_telling);
        Some(Retry { failed: attempts.failed, delay_us, is_news })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_with_each_failure_up_to_the_maximum() {
        let mut retries = Retries::default();
        assert_eq!(retries.asks("a:1", 0), None);
        let mut delays = Vec::new();
        for attempt in 1..=40 {
            retries.failed("a:1", attempt);
            let retry = retries.asks("a:1", attempt).unwrap();
            assert_eq!(retry.is_news, attempt == 2);
            delays.push(retry.delay_us / MS_US);
        }
        assert_eq!(delays[..8], [0, 250, 500, 1_000, 2_000, 4_000, 8_000, 8_000]);
        assert_eq!(delays[39], 8_000);
        assert_eq!(retries.asks("b:1", 40), None);
        retries.succeeded("a:1");
        assert_eq!(retries.asks("a:1", 40), None);
    }

    #[test]
    fn failures_expire_and_the_number_of_tracked_replicas_is_bounded() {
        let mut retries = Retries::default();
        retries.failed("a:1", 0);
        assert_eq!(retries.asks("a:1", FORGOTTEN_AFTER_US), None);
        (0..=REPLICAS_MAX as u64).for_each(|number| retries.failed(&format!("a:{number}"), number));
        assert_eq!(retries.0.len(), REPLICAS_MAX);
        assert_eq!(retries.asks("a:0", 1_000), None);
        assert!(retries.asks("a:1", 1_000).is_some());
    }
}
