//! Pub/sub links between nodes. Outgoing links carry the messages that other nodes subscribe to, and incoming
//! links carry messages for this node.
//!
//! A link is any connected stream. Python creates the links and replaces those that close.

mod incoming;
mod outgoing;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use pycluster_server::Core;
use rustix::io::Errno;
use rustix::net::{self, RecvFlags};

use self::incoming::IncomingLink;
use self::outgoing::OutgoingLink;
use super::Reactor;
use super::poll::Event;

/// All links, indexed by link id.
#[derive(Debug, Default)]
pub(super) struct Links {
    outgoing: HashMap<u32, OutgoingLink>,
    incoming: HashMap<u32, IncomingLink>,
    /// Incoming links with received but undelivered messages.
    unread: Vec<u32>,
    last_id: u32,
}

impl Links {
    fn next_id(&mut self) -> u32 {
        self.last_id = self.last_id.wrapping_add(1);
        self.last_id
    }

    /// Returns whether any link has undelivered messages.
    #[inline]
    pub(crate) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }
}

impl Reactor {
    #[inline(never)]
    pub(super) fn handle_link_event(&mut self, core: &mut Core, link_id: u32, event: Event) {
        if self.links.incoming.contains_key(&link_id) {
            return self.receive_from_link(core, link_id);
        }
        let Some(outgoing) = self.links.outgoing.get(&link_id) else { return };
        if event.readable() || event.hung_up() {
            let reason = match net::recv(&outgoing.socket, &mut [0u8; 1][..], RecvFlags::DONTWAIT) {
                Ok((0, _)) => "the peer closed the link".to_owned(),
                Ok(_) => "the peer sent data on a one-way link".to_owned(),
                Err(Errno::AGAIN | Errno::INTR) => return,
                Err(error) => error.to_string(),
            };
            return self.fail_outgoing_link(core, link_id, &reason);
        }
        self.flush_link(core, link_id);
    }
}
