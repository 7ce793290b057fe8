//! Clock access. All other modules take the time as an argument, in nanoseconds.

use rustix::time::{ClockId, Timespec, clock_gettime};

pub(crate) const SECOND_NS: u64 = 1_000_000_000;
pub(crate) const MILLISECOND_NS: u64 = 1_000_000;

/// Returns the time in nanoseconds on `CLOCK_MONOTONIC`, the clock that the timerfd uses too.
pub(crate) fn monotonic_ns() -> u64 {
    to_ns(clock_gettime(ClockId::Monotonic))
}

/// Returns this thread's CPU time in nanoseconds, to report the load generator's own overhead.
pub(crate) fn thread_cpu_ns() -> u64 {
    to_ns(clock_gettime(ClockId::ThreadCPUTime))
}

/// Converts nanoseconds to a `Timespec`. The casts cannot overflow, because `ns` is close to a clock reading.
pub(crate) fn to_timespec(ns: u64) -> Timespec {
    Timespec { tv_sec: (ns / SECOND_NS) as i64, tv_nsec: (ns % SECOND_NS) as _ }
}

fn to_ns(time: Timespec) -> u64 {
    // Both clocks start near zero and are never negative.
    time.tv_sec as u64 * SECOND_NS + time.tv_nsec as u64
}
