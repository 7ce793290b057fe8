//! A thin layer over epoll that names what a readiness event belongs to.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::epoll;

use crate::clients::ClientKey;

/// Events taken from the kernel at once.
const EVENTS_MAX: usize = 256;
const TIMER: u32 = u32::MAX;
const LISTENER: u32 = u32::MAX - 1;
const PYTHON: u32 = u32::MAX - 2;
const DEADLINE: u32 = u32::MAX - 3;
const WAKER: u32 = u32::MAX - 4;
const AOF: u32 = u32::MAX - 5;
const LINK: u32 = u32::MAX - 6;

/// What a descriptor in the epoll instance is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Client(ClientKey),
    Listener(usize),
    Timer,
    /// The timer of clients that wait.
    Deadline,
    /// A descriptor that Python waits for.
    Python,
    /// What wakes the reactor: a disk's report, or itself, to go on with an image in the next turn.
    Waker,
    /// The thread of the append-only file has something to be looked at.
    Aof,
    /// A link with another node, by its number.
    Link(u32),
}

impl Source {
    fn to_data(self) -> epoll::EventData {
        let key = match self {
            Self::Client(key) => key,
            Self::Listener(number) => ClientKey { index: LISTENER, stamp: number as u32 },
            Self::Timer => ClientKey { index: TIMER, stamp: 0 },
            Self::Deadline => ClientKey { index: DEADLINE, stamp: 0 },
            Self::Python => ClientKey { index: PYTHON, stamp: 0 },
            Self::Waker => ClientKey { index: WAKER, stamp: 0 },
            Self::Aof => ClientKey { index: AOF, stamp: 0 },
            Self::Link(number) => ClientKey { index: LINK, stamp: number },
        };
        epoll::EventData::new_u64(key.to_u64())
    }

    fn from_data(data: epoll::EventData) -> Self {
        let key = ClientKey::from_u64(data.u64());
        match key.index {
            TIMER => Self::Timer,
            LISTENER => Self::Listener(key.stamp as usize),
            PYTHON => Self::Python,
            DEADLINE => Self::Deadline,
            WAKER => Self::Waker,
            AOF => Self::Aof,
            LINK => Self::Link(key.stamp),
            _ => Self::Client(key),
        }
    }
}

/// A descriptor that is ready.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    source: Source,
    flags: epoll::EventFlags,
}

impl Event {
    /// What a client's socket would say if it had something.
    pub fn input(key: ClientKey) -> Self {
        Self { source: Source::Client(key), flags: epoll::EventFlags::IN }
    }

    /// Which descriptor it is.
    pub fn source(&self) -> Source {
        self.source
    }

    /// There is something to read.
    pub fn readable(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::IN)
    }

    /// There is room to write.
    pub fn writable(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::OUT)
    }

    /// The peer has gone, or will at least not send any more.
    pub fn hung_up(&self) -> bool {
        self.flags.intersects(epoll::EventFlags::HUP | epoll::EventFlags::ERR | epoll::EventFlags::RDHUP)
    }
}

/// An epoll instance.
#[derive(Debug)]
pub struct Poll {
    fd: OwnedFd,
}

impl Poll {
    /// A new instance, closed on exec.
    ///
    /// # Errors
    /// The system's limit on descriptors is reached.
    pub fn new() -> io::Result<Self> {
        Ok(Self { fd: epoll::create(epoll::CreateFlags::CLOEXEC)? })
    }

    /// The descriptor, readable while any in it is ready.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Watch a descriptor.
    ///
    /// # Errors
    /// The descriptor can't be polled.
    pub fn add(&self, fd: &impl AsFd, source: Source, read: bool, write: bool) -> io::Result<()> {
        Ok(epoll::add(&self.fd, fd, source.to_data(), interest(read, write))?)
    }

    /// Watch a descriptor for something else.
    ///
    /// # Errors
    /// The descriptor is not watched.
    pub fn change(&self, fd: &impl AsFd, source: Source, read: bool, write: bool) -> io::Result<()> {
        Ok(epoll::modify(&self.fd, fd, source.to_data(), interest(read, write))?)
    }

    /// No longer watch a descriptor.
    ///
    /// # Errors
    /// The descriptor is not watched.
    pub fn remove(&self, fd: &impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.fd, fd)?)
    }

    /// No longer watch a descriptor that is about to be closed: another that Python may still have of the same stream
    /// would keep it watched.
    pub fn forget(&self, fd: &impl AsFd) {
        // One that is not watched any more needs nothing.
        let _ = self.remove(fd);
    }

    /// Put the events that there are at the front of `events`; if `blocks`, wait until there is one.
    ///
    /// # Errors
    /// The system refused; an interruption by a signal is no error but no event.
    pub fn wait(&self, events: &mut Vec<Event>, blocks: bool) -> io::Result<usize> {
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

fn interest(read: bool, write: bool) -> epoll::EventFlags {
    let mut flags = epoll::EventFlags::empty();
    flags.set(epoll::EventFlags::IN | epoll::EventFlags::RDHUP, read);
    flags.set(epoll::EventFlags::OUT, write);
    flags
}
