//! Scheduling, backoff and statistics for AOF rewrites (`BGREWRITEAOF`), in which a snapshot becomes the new
//! base.

use pycluster_system::clock::Now;

use super::footprint::Footprint;
use crate::replication::exponential_delay;

/// After this many consecutive failures, automatic rewrites back off exponentially.
const BACKOFF_AFTER_FAILURES: u64 = 3;
const BACKOFF_INITIAL_S: u64 = 60;
const BACKOFF_MAX_S: u64 = 3_600;
/// The delay between attempts before the exponential backoff starts.
const RETRY_DELAY_S: u64 = 1;
/// Rewrites that only make the next load cheaper run for at most a third of the time.
const DUTY_CYCLE_DIVISOR: i64 = 3;

/// The state and statistics of AOF rewrites.
#[derive(Debug)]
pub struct RewriteState {
    /// The size of the base after the last rewrite, or at startup.
    pub base_bytes: u64,
    /// The start time of the running rewrite.
    started_at: Option<Now>,
    /// A rewrite should start as soon as no other snapshot is in progress.
    pub scheduled: bool,
    /// The next rewrite precedes a shutdown, so its base stays in the page cache for the next start.
    pub is_final: bool,
    /// The files may be missing data, so a rewrite should start as soon as the disk is writable again.
    pub(crate) needs_repair: bool,
    pub last_succeeded: bool,
    /// The duration of the last rewrite, in seconds.
    pub(crate) last_duration_s: Option<i64>,
    /// The number of rewrites started, and the number of consecutive failures.
    pub count: u64,
    pub failures: u64,
    last_started_at: Now,
    pub footprint: Footprint,
}

impl Default for RewriteState {
    fn default() -> Self {
        Self {
            base_bytes: 0,
            started_at: None,
            scheduled: false,
            is_final: false,
            needs_repair: false,
            last_succeeded: true,
            last_duration_s: None,
            count: 0,
            failures: 0,
            last_started_at: Now::default(),
            footprint: Footprint::default(),
        }
    }
}

impl RewriteState {
    /// Returns true if a rewrite is in progress.
    pub fn is_running(&self) -> bool {
        self.started_at.is_some()
    }

    /// Returns the seconds since the running rewrite started.
    pub(crate) fn elapsed_s(&self, now: Now) -> Option<i64> {
        self.started_at.map(|started_at| now.seconds_since(started_at))
    }

    /// Records the start of a rewrite.
    pub fn begin(&mut self, now: Now) {
        self.scheduled = false;
        self.needs_repair = false;
        self.started_at = Some(now);
        self.last_started_at = now;
        self.count += 1;
    }

    /// Cancels any scheduled or running rewrite.
    pub fn cancel(&mut self) {
        self.scheduled = false;
        self.started_at = None;
    }

    /// Requests a rewrite because the files may be missing data.
    pub(crate) fn request_repair(&mut self) {
        self.needs_repair = true;
    }

    /// Returns true if the backoff after failed rewrites has elapsed, so an automatic rewrite may start.
    pub fn backoff_elapsed(&self, now: Now) -> bool {
        let delay_s = match self.failures {
            0 => return true,
            failures if failures < BACKOFF_AFTER_FAILURES => RETRY_DELAY_S,
            failures => {
                exponential_delay(BACKOFF_INITIAL_S, BACKOFF_MAX_S, failures - BACKOFF_AFTER_FAILURES)
            }
        };
        now.seconds_since(self.last_started_at) >= delay_s as i64
    }

    /// Returns true if the last rewrite was long enough ago for one that only makes the next load cheaper.
    pub(crate) fn cooldown_elapsed(&self, now: Now) -> bool {
        let since_s = now.seconds_since(self.last_started_at);
        self.last_duration_s.is_none_or(|duration_s| since_s >= DUTY_CYCLE_DIVISOR * (duration_s + 1))
    }

    /// Records the outcome of the running rewrite.
    pub fn end(&mut self, succeeded: bool, now: Now) {
        self.last_duration_s = self.elapsed_s(now);
        self.started_at = None;
        self.last_succeeded = succeeded;
        self.failures = if succeeded { 0 } else { self.failures + 1 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_rewrites_back_off_exponentially() {
        let mut rewrites = RewriteState::default();
        let at = |seconds: u64| Now { unix_us: 0, monotonic_us: seconds * 1_000_000 };
        assert!(rewrites.backoff_elapsed(at(0)));
        for (failures, delay_s) in [(1, 1), (2, 1), (3, 60), (4, 120), (5, 240), (30, 3_600)] {
            rewrites.failures = failures;
            assert!(
                !rewrites.backoff_elapsed(at(delay_s - 1)) && rewrites.backoff_elapsed(at(delay_s)),
                "{failures}"
            );
        }
        rewrites.end(true, Now::default());
        assert!(rewrites.backoff_elapsed(at(0)) && rewrites.last_succeeded);
    }

    #[test]
    fn cooldown_grows_with_the_duration_of_the_last_rewrite() {
        let mut rewrites = RewriteState::default();
        let at = |seconds: u64| Now { unix_us: 0, monotonic_us: seconds * 1_000_000 };
        assert!(rewrites.cooldown_elapsed(at(0)));
        rewrites.begin(at(100));
        rewrites.end(true, at(119));
        assert!(!rewrites.cooldown_elapsed(at(159)) && rewrites.cooldown_elapsed(at(160)));
    }
}
