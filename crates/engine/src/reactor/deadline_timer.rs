//! A timer for the earliest deadline: a client timeout, a key expiry or the end of the event-loop iteration.

use std::io;
use std::os::fd::OwnedFd;

use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};

/// A one-shot timer for client timeouts and key expiries, for which the periodic timer in [`super::cron`] is
/// too coarse.
#[derive(Debug)]
pub(super) struct DeadlineTimer {
    pub(crate) timer: OwnedFd,
    armed_us: Option<u64>,
}

impl DeadlineTimer {
    /// Creates a disarmed timer.
    pub(super) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Self { timer: rustix::time::timerfd_create(TimerfdClockId::Monotonic, flags)?, armed_us: None })
    }

    /// Arms the timer to fire no later than `next_us`, on the monotonic clock in microseconds.
    #[inline]
    pub(crate) fn arm(&mut self, next_us: Option<u64>) -> io::Result<()> {
        // Never move the timer later. A cancelled deadline may cause a spurious wakeup, but those are rarer
        // than cancellations.
        match next_us {
            Some(next_us) if self.armed_us.is_none_or(|armed_us| next_us < armed_us) => self.set(next_us),
            _ => Ok(()),
        }
    }

    fn set(&mut self, next_us: u64) -> io::Result<()> {
        let tv_sec = i64::try_from(next_us / 1_000_000).unwrap_or(i64::MAX);
        // An all-zero value would disarm the timer.
        let tv_nsec = (next_us % 1_000_000 * 1_000).max(1) as i64;
        let never = Timespec { tv_sec: 0, tv_nsec: 0 };
        let setting = Itimerspec { it_interval: never, it_value: Timespec { tv_sec, tv_nsec } };
        rustix::time::timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &setting)?;
        self.armed_us = Some(next_us);
        Ok(())
    }

    /// Resets the timer after it has fired.
    pub(crate) fn reset_after_firing(&mut self) {
        // Reading resets the timerfd. An error only means that it was already read.
        let _ = rustix::io::read(&self.timer, &mut [0u8; 8]);
        self.armed_us = None;
    }
}
