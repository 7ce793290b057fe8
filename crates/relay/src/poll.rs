//! An epoll wrapper. Each connection is registered once, edge-triggered, for all event types.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::event::{Timespec, epoll};
use rustix::io::Errno;

const EVENTS_MAX: usize = 256;

/// Identifies the socket that an event belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Control,
    /// A listening socket, by listener index.
    Listener(usize),
    /// The client socket of a pair, by pair index.
    Client(usize),
    /// The upstream socket of a pair, by pair index.
    Upstream(usize),
}

impl Source {
    fn to_data(self) -> epoll::EventData {
        let (kind, index) = match self {
            Self::Control => (0, 0),
            Self::Listener(index) => (1, index),
            Self::Client(index) => (2, index),
            Self::Upstream(index) => (3, index),
        };
        epoll::EventData::new_u64((index as u64) << 2 | kind)
    }

    fn from_data(data: epoll::EventData) -> Self {
        let index = (data.u64() >> 2) as usize;
        match data.u64() & 3 {
            0 => Self::Control,
            1 => Self::Listener(index),
            2 => Self::Client(index),
            _ => Self::Upstream(index),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    pub source: Source,
    flags: epoll::EventFlags,
}

impl Event {
    pub(crate) fn is_readable(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::IN) || self.has_hung_up()
    }

    /// Returns true if the peer has closed its write half.
    pub(crate) fn has_hung_up(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::RDHUP) || self.is_lost()
    }

    /// Returns true if the connection is closed in both directions or has failed.
    pub(crate) fn is_lost(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::HUP | epoll::EventFlags::ERR)
    }
}

#[derive(Debug)]
pub(crate) struct Poll {
    fd: OwnedFd,
}

impl Poll {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { fd: epoll::create(epoll::CreateFlags::CLOEXEC)? })
    }

    /// Registers a connection for all events, edge-triggered.
    pub(crate) fn register(&self, socket: &impl AsFd, source: Source) -> io::Result<()> {
        let flags =
            epoll::EventFlags::IN | epoll::EventFlags::OUT | epoll::EventFlags::RDHUP | epoll::EventFlags::ET;
        Ok(epoll::add(&self.fd, socket, source.to_data(), flags)?)
    }

    /// Registers a socket for read events, level-triggered.
    pub(crate) fn register_readable(&self, socket: &impl AsFd, source: Source) -> io::Result<()> {
        Ok(epoll::add(&self.fd, socket, source.to_data(), epoll::EventFlags::IN)?)
    }

    /// Deregisters a socket that stays open because other processes share it.
    pub(crate) fn deregister(&self, socket: &impl AsFd) {
        // Ignore the error if the socket was not registered.
        let _ = epoll::delete(&self.fd, socket);
    }

    /// Waits for events until the timeout expires.
    pub(crate) fn wait(&self, timeout: Option<Duration>, events: &mut Vec<Event>) -> io::Result<()> {
        let timeout = timeout.map(|timeout| Timespec {
            tv_sec: timeout.as_secs() as i64,
            tv_nsec: i64::from(timeout.subsec_nanos()),
        });
        let mut raw = [const { MaybeUninit::uninit() }; EVENTS_MAX];
        events.clear();
        match epoll::wait(&self.fd, &mut raw[..], timeout.as_ref()) {
            Ok((ready, _)) => events.extend(
                ready.iter().map(|event| Event { source: Source::from_data(event.data), flags: event.flags }),
            ),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}
