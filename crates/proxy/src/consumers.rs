//! Keeps a push from overtaking the disconnect of a *consumer*, which is a client that has sent a blocking write.
//!
//! The push and the cancellation use different links, and may belong to different workers. All workers therefore
//! register their consumers with one more epoll instance. It is ready from a consumer's EOF until the proxy closes the
//! socket, which happens after the node has cancelled the command. Meanwhile, a push needs a round (`worker/rounds.rs`).

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};

use pycluster_protocol::{CommandSpec, Flags, Group};
use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;

use crate::connection::Connection;

/// The sockets of a port's consumers.
pub(crate) struct Consumers {
    poll: OwnedFd,
    is_used: AtomicBool,
}

impl Consumers {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { poll: epoll::create(epoll::CreateFlags::CLOEXEC)?, is_used: AtomicBool::new(false) })
    }

    /// Watches a connection until its socket is closed or [`Self::remove`] is called.
    pub(crate) fn add(&self, connection: &Connection) -> Result<(), Errno> {
        self.is_used.store(true, Ordering::SeqCst);
        // A TLS client can leave with an alert that only its worker can decrypt, so it always counts as ready.
        let mut events = EventFlags::RDHUP;
        events.set(EventFlags::OUT, !connection.transport.is_plaintext());
        epoll::add(&self.poll, &connection.socket, EventData::new_u64(0), events)
    }

    /// Stops watching a connection that leaves for the successor.
    pub(crate) fn remove(&self, connection: &Connection) {
        // This fails only for a socket that is not registered.
        let _ = epoll::delete(&self.poll, &connection.socket);
    }

    /// Returns whether a consumer may have disconnected while its command is still blocked on a node.
    pub(crate) fn may_have_disconnected(&self) -> bool {
        let mut events = [MaybeUninit::uninit()];
        self.is_used.load(Ordering::SeqCst)
            && !epoll::wait(&self.poll, &mut events[..], Some(&Timespec::default()))
                .is_ok_and(|(ready, _)| ready.is_empty())
    }
}

/// Returns whether a command can add an element to a list, a sorted set or a stream.
#[inline]
pub(crate) fn may_wake_consumer(spec: &CommandSpec) -> bool {
    match spec.group {
        Group::List | Group::SortedSet | Group::Stream | Group::Geo => {
            let is_pop =
                spec.flags.contains(Flags::BLOCKING) && !matches!(spec.name, "blmove" | "brpoplpush");
            spec.flags.contains(Flags::WRITE) && !is_pop
        }
        Group::Scripting => !spec.flags.contains(Flags::READONLY),
        Group::Generic | Group::Server => {
            matches!(
                spec.name,
                "rename" | "renamenx" | "copy" | "move" | "restore" | "restorefrom" | "sort" | "swapdb"
            )
        }
        _ => false,
    }
}
