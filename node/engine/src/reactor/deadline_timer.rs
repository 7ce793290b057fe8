//! A timer for the nearest deadline: of a client that waits, of a key, or of the turn.

use std::io;
use std::os::fd::OwnedFd;

use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};

/// Fires once, at the nearest deadline of a client that waits or a key that expires: the timer of [`super::cron`] is too coarse for that.
#[derive(Debug)]
pub(super) struct DeadlineTimer {
    pub timer: OwnedFd,
    armed_us: Option<u64>,
}

impl DeadlineTimer {
    /// A timer that is not set.
    pub fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Self { timer: rustix::time::timerfd_create(TimerfdClockId::Monotonic, flags)?, armed_us: None })
    }

    /// Fire at `next_us`, on the monotonic clock in microseconds.
    #[inline]
    pub fn arm(&mut self, next_us: Option<u64>) -> io::Result<()> {
        // A deadline that is gone may make it fire in vain, which is rarer than deadlines that go.
        match next_us {
            Some(next_us) if self.armed_us.is_none_or(|armed_us| next_us < armed_us) => self.set(next_us),
            _ => Ok(()),
        }
    }

    fn set(&mut self, next_us: u64) -> io::Result<()> {
        let tv_sec = i64::try_from(next_us / 1_000_000).unwrap_or(i64::MAX);
        // Zero would unset it.
        let tv_nsec = (next_us % 1_000_000 * 1_000).max(1) as i64;
        let never = Timespec { tv_sec: 0, tv_nsec: 0 };
        let setting = Itimerspec { it_interval: never, it_value: Timespec { tv_sec, tv_nsec } };
        rustix::time::timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &setting)?;
        self.armed_us = Some(next_us);
        Ok(())
    }

    /// Note that the timer has fired.
    pub fn fired(&mut self) {
        // Reading resets the timer; that it has been read already is no harm.
        let _ = rustix::io::read(&self.timer, &mut [0u8; 8]);
        self.armed_us = None;
    }
}
