//! A thin epoll wrapper that tags each readiness event with its source.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use pycluster_server::clients::ClientKey;
use rustix::event::epoll;

/// Maximum number of events per `epoll_wait` call.
const EVENTS_MAX: usize = 256;
const TIMER_TOKEN: u32 = u32::MAX;
const LISTENER_TOKEN: u32 = u32::MAX - 1;
const PYTHON_TOKEN: u32 = u32::MAX - 2;
const DEADLINE_TOKEN: u32 = u32::MAX - 3;
const WAKER_TOKEN: u32 = u32::MAX - 4;
const AOF_TOKEN: u32 = u32::MAX - 5;
const LINK_TOKEN: u32 = u32::MAX - 6;

/// The owner of a descriptor that is registered with epoll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Client(ClientKey),
    Listener(usize),
    Timer,
    /// The deadline timer.
    Deadline,
    /// A descriptor that Python is waiting on.
    Python,
    /// The waker. The disk thread uses it to report progress, and the reactor uses it to continue pending
    /// work such as a snapshot.
    Waker,
    /// The AOF writer thread has something to report.
    Aof,
    /// A pub/sub link to another node, identified by its link id.
    Link(u32),
}

impl Source {
    fn to_data(self) -> epoll::EventData {
        let key = match self {
            Self::Client(key) => key,
            Self::Listener(number) => ClientKey { index: LISTENER_TOKEN, generation: number as u32 },
            Self::Timer => ClientKey { index: TIMER_TOKEN, generation: 0 },
            Self::Deadline => ClientKey { index: DEADLINE_TOKEN, generation: 0 },
            Self::Python => ClientKey { index: PYTHON_TOKEN, generation: 0 },
            Self::Waker => ClientKey { index: WAKER_TOKEN, generation: 0 },
            Self::Aof => ClientKey { index: AOF_TOKEN, generation: 0 },
            Self::Link(number) => ClientKey { index: LINK_TOKEN, generation: number },
        };
        epoll::EventData::new_u64(key.to_u64())
    }

    fn from_data(data: epoll::EventData) -> Self {
        let key = ClientKey::from_u64(data.u64());
        match key.index {
            TIMER_TOKEN => Self::Timer,
            LISTENER_TOKEN => Self::Listener(key.generation as usize),
            PYTHON_TOKEN => Self::Python,
            DEADLINE_TOKEN => Self::Deadline,
            WAKER_TOKEN => Self::Waker,
            AOF_TOKEN => Self::Aof,
            LINK_TOKEN => Self::Link(key.generation),
            _ => Self::Client(key),
        }
    }
}

/// A readiness event.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    source: Source,
    flags: epoll::EventFlags,
}

impl Event {
    /// Creates a synthetic readable event for a client.
    pub(crate) fn synthetic_readable(key: ClientKey) -> Self {
        Self { source: Source::Client(key), flags: epoll::EventFlags::IN }
    }

    /// Returns the source of the event.
    pub(super) fn source(&self) -> Source {
        self.source
    }

    /// Returns whether the descriptor is readable.
    pub(crate) fn readable(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::IN)
    }

    /// Returns whether the descriptor is writable.
    pub(crate) fn writable(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::OUT)
    }

    /// Returns whether the peer has closed the connection or its sending side, or the socket has an error.
    pub(crate) fn hung_up(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::HUP | epoll::EventFlags::ERR | epoll::EventFlags::RDHUP)
    }
}

/// An epoll instance.
#[derive(Debug)]
pub(super) struct Poll {
    fd: OwnedFd,
}

impl Poll {
    /// Creates an epoll instance with close-on-exec set.
    ///
    /// # Errors
    /// Fails if the file descriptor limit is reached.
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self { fd: epoll::create(epoll::CreateFlags::CLOEXEC)? })
    }

    /// Returns the epoll descriptor, which is readable while any registered descriptor is ready.
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Registers a descriptor.
    ///
    /// # Errors
    /// Fails if the descriptor cannot be polled.
    pub(super) fn add(&self, fd: &impl AsFd, source: Source, read: bool, write: bool) -> io::Result<()> {
        Ok(epoll::add(&self.fd, fd, source.to_data(), interest_flags(read, write))?)
    }

    /// Changes the events for which a descriptor is registered.
    ///
    /// # Errors
    /// Fails if the descriptor is not registered.
    pub(super) fn modify(&self, fd: &impl AsFd, source: Source, read: bool, write: bool) -> io::Result<()> {
        Ok(epoll::modify(&self.fd, fd, source.to_data(), interest_flags(read, write))?)
    }

    /// Deregisters a descriptor.
    ///
    /// # Errors
    /// Fails if the descriptor is not registered.
    pub(super) fn remove(&self, fd: &impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.fd, fd)?)
    }

    /// Deregisters a descriptor that is about to be closed, ignoring errors. Closing is not enough, because
    /// Python may hold a duplicate that keeps the descriptor registered.
    pub(crate) fn remove_before_close(&self, fd: &impl AsFd) {
        // An error means that the descriptor was not registered.
        let _ = self.remove(fd);
    }

    /// Fills `events` with the ready events and returns their number. If `blocks` is true, waits for at least
    /// one.
    ///
    /// # Errors
    /// Fails if `epoll_wait` fails. An interruption by a signal is not an error and yields no events.
    pub(super) fn wait(&self, events: &mut Vec<Event>, blocks: bool) -> io::Result<usize> {
        let timeout = (!blocks).then_some(&rustix::event::Timespec { tv_sec: 0, tv_nsec: 0 });
        let mut raw = [const { MaybeUninit::uninit() }; EVENTS_MAX];
        let ready: &[epoll::Event] = match epoll::wait(&self.fd, &mut raw[..], timeout) {
            Ok((ready, _)) => ready,
            Err(rustix::io::Errno::INTR) => &[],
            Err(error) => return Err(error.into()),
        };
        events.clear();
        events.extend(
            ready.iter().map(|event| Event { source: Source::from_data(event.data), flags: event.flags }),
        );
        Ok(events.len())
    }
}

fn interest_flags(read: bool, write: bool) -> epoll::EventFlags {
    let mut flags = epoll::EventFlags::empty();
    flags.set(epoll::EventFlags::IN | epoll::EventFlags::RDHUP, read);
    flags.set(epoll::EventFlags::OUT, write);
    flags
}
