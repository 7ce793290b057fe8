//! An epoll wrapper with a high-resolution timer for scheduled operations.

use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

use crate::clock::to_timespec;

/// Maximum number of events per poll. Due operations are sent between polls and between events.
const EVENTS_MAX: usize = 256;
const TIMER_TOKEN: u64 = u64::MAX;
const ZERO_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

/// A readiness event for a socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadyEvent {
    /// The token with which the socket was registered.
    pub token: usize,
    /// The socket is readable, closed or in error. A read distinguishes these cases.
    pub readable: bool,
    /// The socket is writable, connected or in error.
    pub writable: bool,
}

/// Polls all sockets of a run for readiness.
pub(crate) struct Poller {
    epoll: OwnedFd,
    timer: OwnedFd,
    armed_ns: u64,
    spin: bool,
}

impl Poller {
    /// Creates a poller. With `spin`, it busy-polls instead of sleeping.
    pub(crate) fn new(spin: bool) -> Result<Self, Errno> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        epoll::add(&epoll, &timer, EventData::new_u64(TIMER_TOKEN), EventFlags::IN)?;
        Ok(Self { epoll, timer, armed_ns: 0, spin })
    }

    /// Registers a socket for read events, and for write events if `write` is true.
    pub(crate) fn add(&self, socket: BorrowedFd<'_>, token: usize, write: bool) -> Result<(), Errno> {
        epoll::add(&self.epoll, socket, EventData::new_u64(token as u64), interest_flags(write))
    }

    /// Enables or disables write events for a socket.
    pub(crate) fn set_write_interest(
        &self,
        socket: BorrowedFd<'_>,
        token: usize,
        write: bool,
    ) -> Result<(), Errno> {
        epoll::modify(&self.epoll, socket, EventData::new_u64(token as u64), interest_flags(write))
    }

    /// Waits for events until `deadline_ns` at the latest, and replaces the contents of `ready` with them.
    pub(crate) fn wait(&mut self, deadline_ns: u64, ready: &mut Vec<ReadyEvent>) -> Result<(), Errno> {
        ready.clear();
        let timeout = if self.spin {
            Some(&ZERO_TIMEOUT)
        } else {
            // Use a timerfd, because epoll's own timeout is rounded and is delayed by the thread's timer
            // slack.
            if self.armed_ns != deadline_ns {
                let at = Itimerspec { it_interval: ZERO_TIMEOUT, it_value: to_timespec(deadline_ns.max(1)) };
                timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &at)?;
                self.armed_ns = deadline_ns;
            }
            None
        };
        let mut buffer = [MaybeUninit::uninit(); EVENTS_MAX];
        let events = match epoll::wait(&self.epoll, &mut buffer, timeout) {
            Ok((events, _)) => events,
            Err(Errno::INTR) => return Ok(()),
            Err(error) => return Err(error),
        };
        for event in events {
            let flags = event.flags;
            match event.data.u64() {
                // An expired timer stays readable until it is rearmed.
                TIMER_TOKEN => self.armed_ns = 0,
                token => ready.push(ReadyEvent {
                    token: token as usize,
                    readable: flags.intersects(EventFlags::IN | EventFlags::ERR | EventFlags::HUP),
                    writable: flags.intersects(EventFlags::OUT | EventFlags::ERR | EventFlags::HUP),
                }),
            }
        }
        Ok(())
    }
}

fn interest_flags(write: bool) -> EventFlags {
    if write { EventFlags::IN | EventFlags::OUT } else { EventFlags::IN }
}
