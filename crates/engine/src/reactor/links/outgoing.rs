//! Outgoing links, on which this node sends pub/sub messages to other nodes.

use std::io;
use std::os::fd::OwnedFd;

use pycluster_server::Core;
use pycluster_server::cluster::links::{ClosedLink, Link, LinkState, encode_hello};
use rustix::io::Errno;
use rustix::net::{self, SendAncillaryBuffer, SendFlags};

use crate::reactor::Reactor;
use crate::reactor::poll::Source;

#[derive(Debug)]
pub(super) struct OutgoingLink {
    pub socket: OwnedFd,
    /// Whether the socket is registered with epoll for writability.
    pub(crate) awaits_writable: bool,
}

impl Reactor {
    /// Registers a stream, connected to the socket `name`, as the outgoing link for the nodes reached through
    /// that socket.
    ///
    /// # Errors
    /// Fails if the socket cannot be made non-blocking, written to or added to epoll.
    pub(crate) fn add_outgoing_link(
        &mut self,
        core: &mut Core,
        socket: OwnedFd,
        name: &str,
    ) -> io::Result<()> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        let Some(link) = core.server.peers.find(name) else {
            // Those nodes have left or have no subscriptions.
            return Ok(());
        };
        if let LinkState::Up(link_id) = link.state {
            self.close_outgoing_link(link_id);
        }
        let first = encode_hello(&core.server.identity.node_id);
        if net::send(&socket, &first, SendFlags::NOSIGNAL | SendFlags::DONTWAIT)? != first.len() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        let link_id = self.links.next_id();
        self.poll.add(&socket, Source::Link(link_id), true, false)?;
        self.links.outgoing.insert(link_id, OutgoingLink { socket, awaits_writable: false });
        link.mark_connected(link_id);
        self.flush_link(core, link_id);
        Ok(())
    }

    /// Removes a node that has left. Returns true if its link was closed because no other node uses it.
    pub(crate) fn remove_peer(&mut self, core: &mut Core, node_id: &str) -> bool {
        let Some(mut link) = core.server.peers.remove(node_id) else { return false };
        if let LinkState::Up(link_id) = link.state {
            if let Some(outgoing) = self.links.outgoing.get(&link_id) {
                link.push_end();
                // After a failure, the receiver misses the end frame and reports the gap.
                let _ = flush(&outgoing.socket, &mut link);
            }
            self.close_outgoing_link(link_id);
        }
        true
    }

    /// Ends the links of a node that exits in order, so that their receivers keep their subscribers.
    pub(in crate::reactor) fn end_links(&mut self, core: &mut Core) {
        core.server.peers.iter_mut().for_each(Link::push_end);
    }

    /// Continues to send after [`Reactor::end_links`]. Returns whether a connected link still has unsent frames.
    pub(in crate::reactor) fn flush_ended_links(&mut self, core: &mut Core) -> bool {
        for link_id in self.links.outgoing.keys().copied().collect::<Vec<_>>() {
            self.flush_link(core, link_id);
        }
        self.links.outgoing.values().any(|outgoing| outgoing.awaits_writable)
    }

    fn close_outgoing_link(&mut self, link_id: u32) {
        if let Some(outgoing) = self.links.outgoing.remove(&link_id) {
            self.poll.remove_before_close(&outgoing.socket);
        }
    }

    /// Sends the messages that are queued for other nodes.
    #[inline]
    pub(in crate::reactor) fn flush_links(&mut self, core: &mut Core) {
        if std::mem::take(&mut core.server.peers.has_unsent) {
            core.server.peers.has_unsent_first = false;
            self.flush_all_links(core);
        }
    }

    fn flush_all_links(&mut self, core: &mut Core) {
        let mut link_ids = Vec::new();
        for link in core.server.peers.iter_mut().filter(|link| !link.queue.is_empty()) {
            match link.state {
                LinkState::Up(link_id) => link_ids.push(link_id),
                // The queue filled up before the link was established.
                LinkState::Connecting if link.is_full => link.mark_lost(),
                LinkState::Connecting | LinkState::Lost => {}
            }
        }
        for link_id in link_ids {
            let awaits_writable =
                self.links.outgoing.get(&link_id).is_some_and(|outgoing| outgoing.awaits_writable);
            // While the socket is full, let the batch grow: a short batch costs the forwarding process as
            // much as a long one.
            if !awaits_writable || core.server.peers.find_by_number(link_id).is_some_and(|link| link.is_full)
            {
                self.flush_link(core, link_id);
            }
        }
    }

    /// Sends as much of a link's queue as its socket accepts.
    pub(super) fn flush_link(&mut self, core: &mut Core, link_id: u32) {
        let Some(outgoing) = self.links.outgoing.get_mut(&link_id) else { return };
        let Some(link) = core.server.peers.find_by_number(link_id) else { return };
        let flushed = flush(&outgoing.socket, link);
        let awaits_writable = !link.queue.is_empty();
        let ended = match flushed {
            Err(error) => Some(error.to_string()),
            Ok(()) if link.is_full => {
                Some(format!("the send queue is full, with {} bytes unread", link.queue.len()))
            }
            Ok(()) if awaits_writable != outgoing.awaits_writable => {
                outgoing.awaits_writable = awaits_writable;
                let changed =
                    self.poll.modify(&outgoing.socket, Source::Link(link_id), true, awaits_writable);
                changed.err().map(|error| error.to_string())
            }
            Ok(()) => None,
        };
        if let Some(reason) = ended {
            self.fail_outgoing_link(core, link_id, &reason);
        }
    }

    pub(super) fn fail_outgoing_link(&mut self, core: &mut Core, link_id: u32, reason: &str) {
        self.close_outgoing_link(link_id);
        let peers = &mut core.server.peers;
        let Some(link) = peers.find_by_number(link_id) else { return };
        link.mark_lost();
        let (name, reason) = (link.name.clone(), reason.to_owned());
        peers.record_closed(ClosedLink { name, is_outgoing: true, reason });
    }
}

fn flush(socket: &OwnedFd, link: &mut Link) -> io::Result<()> {
    link.close_batch();
    while !link.queue.is_empty() {
        let slices = link.queue.io_slices();
        let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
        match net::sendmsg(socket, &slices, &mut SendAncillaryBuffer::default(), flags) {
            Ok(count) => link.queue.advance(count),
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
