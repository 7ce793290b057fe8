//! Passes the clients of a port from a *predecessor* to its *successor*, which may be in another process.
//!
//! The predecessor stops parsing requests. Once a client has nothing in flight on a shared link, its
//! worker turns it into a [`Parcel`] (`worker/handoff.rs`). A parcel that the successor does not accept returns to
//! that worker, which drains the client.

mod channel;
mod predecessor;
pub(crate) mod record;
mod successor;

pub(crate) use channel::{Channel, SOCKETS_MAX};
pub(crate) use predecessor::pass_clients;
pub(crate) use successor::while_receiving;

use std::sync::Mutex;
use std::sync::mpsc::Sender;

use pycluster_resp::SendQueue;

use super::connection::Connection;
use record::ClientRecord;

/// A client that belongs to no worker.
pub(crate) struct Parcel {
    pub record: ClientRecord,
    /// The client's connection, followed by one for each of the record's links.
    pub connections: Vec<Connection>,
    /// The index of the worker that counts the client as its own.
    pub worker: usize,
}

/// A worker's queues of parcels. They hold at most the port's clients.
#[derive(Default)]
pub(crate) struct Mailbox {
    pub inbox: Mutex<Vec<Parcel>>,
    /// The worker takes this when the drain begins. It exists only if there is a successor.
    pub outbox: Mutex<Option<Sender<Parcel>>>,
}

/// Removes and returns the unsent bytes of a queue.
pub(crate) fn take_unsent(queue: &mut SendQueue) -> Vec<u8> {
    let mut unsent = Vec::with_capacity(queue.len());
    while !queue.is_empty() {
        let start = unsent.len();
        queue.io_slices().iter().for_each(|slice| unsent.extend_from_slice(slice));
        queue.advance(unsent.len() - start);
    }
    unsent
}
