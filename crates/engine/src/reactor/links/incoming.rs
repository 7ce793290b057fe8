//! Incoming links, on which this node receives pub/sub messages from other nodes.

use std::io;
use std::os::fd::OwnedFd;

use pycluster_protocol::SubscriptionKind;
use pycluster_server::cluster::links::{ClosedLink, Frame, parse};
use pycluster_server::{Core, Server};
use pycluster_system::clock::monotonic_us;
use rustix::io::Errno;
use rustix::net::{self, RecvFlags};

use crate::reactor::poll::Source;
use crate::reactor::{READ_BYTES_MAX, Reactor};

/// The time slice for delivering one link's messages before clients are served again.
const LINK_TIME_SLICE_US: u64 = 300;

/// The number of messages delivered between clock checks.
const MESSAGES_PER_CLOCK_CHECK: usize = 8;

/// Input buffer capacity that is retained even if most of it is unused.
const INPUT_RETAINED_BYTES_MAX: usize = 4 * READ_BYTES_MAX;

#[derive(Debug)]
pub(super) struct IncomingLink {
    pub socket: OwnedFd,
    /// The sender's node id. It is empty until the hello frame arrives.
    pub(crate) sender: String,
    /// Received bytes that have not been delivered yet.
    pub input: Vec<u8>,
    /// Messages have arrived without a later end frame, so the sender may have further ones.
    is_used: bool,
}

impl Reactor {
    /// Registers a stream on which another node sends messages to this node.
    ///
    /// # Errors
    /// Fails if the socket cannot be made non-blocking or added to epoll.
    pub(crate) fn add_incoming_link(&mut self, socket: OwnedFd) -> io::Result<()> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        let link_id = self.links.next_id();
        self.poll.add(&socket, Source::Link(link_id), true, false)?;
        self.links.incoming.insert(
            link_id,
            IncomingLink { socket, sender: String::new(), input: Vec::new(), is_used: false },
        );
        Ok(())
    }

    /// Continues delivery on the links that used up their time slice.
    #[inline]
    pub(in crate::reactor) fn serve_unread_links(&mut self, core: &mut Core) {
        if self.links.has_unread() {
            for link_id in std::mem::take(&mut self.links.unread) {
                self.deliver_from_link(core, link_id);
            }
        }
    }

    pub(super) fn receive_from_link(&mut self, core: &mut Core, link_id: u32) {
        if self.links.unread.contains(&link_id) {
            return;
        }
        let Some(incoming) = self.links.incoming.get_mut(&link_id) else { return };
        match net::recv(&incoming.socket, &mut self.read_buffer[..], RecvFlags::DONTWAIT) {
            Ok((0, _)) if incoming.input.is_empty() => self.close_incoming_link(core, link_id, ""),
            Ok((0, _)) => {
                self.close_incoming_link(core, link_id, "the peer closed the link in the middle of a frame")
            }
            Ok((count, _)) => {
                incoming.input.extend_from_slice(&self.read_buffer[..count]);
                self.deliver_from_link(core, link_id);
            }
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) => self.close_incoming_link(core, link_id, &error.to_string()),
        }
    }

    /// Delivers the link's complete messages until its time slice ends.
    fn deliver_from_link(&mut self, core: &mut Core, link_id: u32) {
        let Some(incoming) = self.links.incoming.get_mut(&link_id) else { return };
        match deliver_messages(&mut core.server, incoming) {
            Ok(DeliveryProgress::All) => {}
            Ok(DeliveryProgress::Some) => self.links.unread.push(link_id),
            Err(reason) => self.close_incoming_link(core, link_id, &reason),
        }
    }

    fn close_incoming_link(&mut self, core: &mut Core, link_id: u32, reason: &str) {
        if let Some(incoming) = self.links.incoming.remove(&link_id) {
            self.poll.remove_before_close(&incoming.socket);
            let has_partial_frame = !incoming.sender.is_empty() && !incoming.input.is_empty();
            if incoming.is_used || has_partial_frame {
                core.server.disconnect_subscribers("the link from a publishing node was interrupted");
            }
            let reason = reason.to_owned();
            core.server.peers.record_closed(ClosedLink { name: incoming.sender, is_outgoing: false, reason });
        }
    }
}

enum DeliveryProgress {
    All,
    /// The time slice ended, and more complete frames may remain.
    Some,
}

fn deliver_messages(server: &mut Server, incoming: &mut IncomingLink) -> Result<DeliveryProgress, String> {
    let (start_us, mut at, mut count) = (monotonic_us(), 0, 0);
    let delivered = loop {
        let frame = parse(&incoming.input[at..]).map_err(|error| error.to_string())?;
        let Some((frame, length)) = frame else { break DeliveryProgress::All };
        incoming.is_used = !matches!(frame, Frame::Hello { .. } | Frame::End);
        match frame {
            Frame::Hello { node_id } if incoming.sender.is_empty() && !node_id.is_empty() => {
                incoming.sender = String::from_utf8_lossy(node_id).into_owned();
            }
            Frame::Message { .. } | Frame::Batch { .. } | Frame::Gap { .. } | Frame::End
                if incoming.sender.is_empty() =>
            {
                return Err("the peer sent a message before its hello frame".to_owned());
            }
            Frame::Hello { .. } => return Err("the peer sent a second hello frame".to_owned()),
            // Batch frames matter only to the process that forwards the messages.
            Frame::Batch { .. } | Frame::End => {}
            Frame::Gap { subscription: Some((topic, name)) } => server.disconnect_subscribers_of(topic, name),
            Frame::Gap { subscription: None } => {
                server.disconnect_subscribers("a link between the nodes has lost messages");
            }
            Frame::Message { topic: SubscriptionKind::Shard, channel, message } => {
                server.publish_in_shard(channel, message);
            }
            Frame::Message { channel, message, .. } => {
                server.publish(channel, message);
            }
        }
        at += length;
        count += 1;
        if count % MESSAGES_PER_CLOCK_CHECK == 0 && monotonic_us() - start_us >= LINK_TIME_SLICE_US {
            break DeliveryProgress::Some;
        }
    };
    incoming.input.drain(..at);
    if incoming.input.is_empty()
        || incoming.input.capacity() > INPUT_RETAINED_BYTES_MAX.max(2 * incoming.input.len())
    {
        // Free the buffer of an idle link, and shrink it after an unusually long message.
        incoming.input.shrink_to_fit();
    }
    Ok(delivered)
}
