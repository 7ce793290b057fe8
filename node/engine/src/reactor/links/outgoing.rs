//! Outgoing links, on which this node sends pub/sub messages to other nodes.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{self, SendAncillaryBuffer, SendFlags};

use crate::links::{EndedLink, Link, LinkState, hello};
use crate::reactor::Reactor;
use crate::reactor::poll::Source;
use crate::server::Core;

#[derive(Debug)]
pub(super) struct Outgoing {
    pub socket: OwnedFd,
    /// Whether the socket is registered with epoll for writability.
    pub awaits_room: bool,
}

impl Reactor {
    /// Registers a stream, connected to the socket `name`, as the outgoing link for the nodes reached through
    /// that socket.
    ///
    /// # Errors
    /// Fails if the socket cannot be made non-blocking, written to or added to epoll.
    pub fn send_on(&mut self, core: &mut Core, socket: OwnedFd, name: &str) -> io::Result<()> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        let Some(link) = core.server.peers.find(name) else {
            // Those nodes have left or have no subscriptions.
            return Ok(());
        };
        if let LinkState::Up(number) = link.state {
            self.close_outgoing(number);
        }
        let first = hello(&core.server.identity.node_id);
        if net::send(&socket, &first, SendFlags::NOSIGNAL | SendFlags::DONTWAIT)? != first.len() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        let number = self.links.next_number();
        self.poll.add(&socket, Source::Link(number), true, false)?;
        self.links.outgoing.insert(number, Outgoing { socket, awaits_room: false });
        link.state = LinkState::Up(number);
        self.flush_link(core, number);
        Ok(())
    }

    /// Removes a node that has left. Returns true if its link was closed because no other node uses it.
    pub fn forget_peer(&mut self, core: &mut Core, node_id: &str) -> bool {
        let Some(link) = core.server.peers.forget(node_id) else { return false };
        if let LinkState::Up(number) = link.state {
            self.close_outgoing(number);
        }
        true
    }

    fn close_outgoing(&mut self, number: u32) {
        if let Some(outgoing) = self.links.outgoing.remove(&number) {
            self.poll.forget(&outgoing.socket);
        }
    }

    /// Sends the messages that are queued for other nodes.
    #[inline]
    pub(in crate::reactor) fn flush_links(&mut self, core: &mut Core) {
        if std::mem::take(&mut core.server.peers.has_unsent) {
            self.flush_all_links(core);
        }
    }

    fn flush_all_links(&mut self, core: &mut Core) {
        let mut numbers = Vec::new();
        for link in core.server.peers.iter_mut().filter(|link| !link.queue.is_empty()) {
            match link.state {
                LinkState::Up(number) => numbers.push(number),
                // The queue filled up before the link was established.
                LinkState::Awaited if link.is_full => link.lose(),
                LinkState::Awaited | LinkState::Lost => {}
            }
        }
        for number in numbers {
            let awaits_room = self.links.outgoing.get(&number).is_some_and(|outgoing| outgoing.awaits_room);
            // While the socket is full, let the batch grow: a short batch costs the forwarding process as
            // much as a long one.
            if !awaits_room || core.server.peers.find_by_number(number).is_some_and(|link| link.is_full) {
                self.flush_link(core, number);
            }
        }
    }

    /// Sends as much of a link's queue as its socket accepts.
    pub(super) fn flush_link(&mut self, core: &mut Core, number: u32) {
        let Some(outgoing) = self.links.outgoing.get_mut(&number) else { return };
        let Some(link) = core.server.peers.find_by_number(number) else { return };
        let flushed = flush(&outgoing.socket, link);
        let awaits_room = !link.queue.is_empty();
        let ended = match flushed {
            Err(error) => Some(error.to_string()),
            Ok(()) if link.is_full => {
                Some(format!("the send queue is full, with {} bytes unread", link.queue.len()))
            }
            Ok(()) if awaits_room != outgoing.awaits_room => {
                outgoing.awaits_room = awaits_room;
                let changed = self.poll.change(&outgoing.socket, Source::Link(number), true, awaits_room);
                changed.err().map(|error| error.to_string())
            }
            Ok(()) => None,
        };
        if let Some(reason) = ended {
            self.end_outgoing(core, number, &reason);
        }
    }

    pub(super) fn end_outgoing(&mut self, core: &mut Core, number: u32, reason: &str) {
        self.close_outgoing(number);
        let peers = &mut core.server.peers;
        let Some(link) = peers.find_by_number(number) else { return };
        link.lose();
        let (name, reason) = (link.name.clone(), reason.to_owned());
        peers.end(EndedLink { name, is_outgoing: true, reason });
    }
}

fn flush(socket: &OwnedFd, link: &mut Link) -> io::Result<()> {
    link.close_batch();
    while !link.queue.is_empty() {
        let pieces = link.queue.io_slices();
        let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
        match net::sendmsg(socket, &pieces, &mut SendAncillaryBuffer::default(), flags) {
            Ok(count) => link.queue.advance(count),
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
