//! Client pauses: CLIENT PAUSE, and the write pauses that the node imposes itself.
//!
//! Each pause starts and ends independently, so CLIENT UNPAUSE cannot let a write through during a
//! switchover.

use bitflags::bitflags;
use pycluster_store::keyspace::Keyspace;

use super::{Clients, WaitReason};

bitflags! {
    /// The reasons for which the node pauses writes. Each lasts until it is explicitly lifted.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct WritePause: u8 {
        /// A switchover to another node is in progress.
        const SWITCHOVER = 1;
        /// The node is shutting down and waits for its replicas to catch up.
        const SHUTDOWN = 2;
        /// The node is saving its final snapshot before it shuts down.
        const FINAL_SAVE = 4;
        /// Migrated slots are being transferred to their new owner. Only writes to those slots are paused.
        const SLOT_MIGRATION = 8;
        /// Subscriptions are moving. Only the commands that may publish are paused.
        const MESSAGES = 16;
        /// Subscriptions are moving to this node, on which any write may publish a keyspace event.
        const EVENTS = 32;
        /// The AOF's or a snapshot's queue is full. On a replica, the primary's stream is paused instead of the clients.
        const DISK = 64;
    }
}

/// An active CLIENT PAUSE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientPause {
    /// When the pause ends, on the monotonic clock.
    pub until_us: u64,
    /// If false, read-only commands are still served.
    pub all: bool,
}

/// All active pauses.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pauses {
    pub client: Option<ClientPause>,
    pub writes: WritePause,
}

impl Pauses {
    /// Returns whether any pause is active.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.client.is_some() || !self.writes.is_empty()
    }

    /// Returns whether a pause also stops expiry and eviction.
    #[inline]
    pub fn freezes_keys(&self) -> bool {
        self.client.is_some() || !self.writes.difference(WritePause::MESSAGES).is_empty()
    }

    /// Returns whether writes to migrating slots are paused.
    pub fn are_slots_paused(&self) -> bool {
        self.writes.contains(WritePause::SLOT_MIGRATION)
    }

    /// Pauses writes for an internal reason.
    pub fn pause_writes(&mut self, reason: WritePause, keyspace: &mut Keyspace) {
        self.writes.insert(reason);
        keyspace.expiry_paused = self.freezes_keys();
    }

    /// Lifts the pause for `reason`. Clients resume unless another pause applies.
    pub fn resume_writes(&mut self, reason: WritePause, clients: &mut Clients, keyspace: &mut Keyspace) {
        self.writes.remove(reason);
        self.wake_clients(clients, keyspace);
    }

    /// Ends CLIENT PAUSE. Clients resume unless another pause applies.
    pub fn end_client_pause(&mut self, clients: &mut Clients, keyspace: &mut Keyspace) {
        self.client = None;
        self.wake_clients(clients, keyspace);
    }

    /// Wakes all paused clients so that they retry their commands.
    pub(crate) fn wake_clients(&self, clients: &mut Clients, keyspace: &mut Keyspace) {
        keyspace.expiry_paused = self.freezes_keys();
        // A client is paused again if another pause still applies to it.
        let waiting = clients.others().filter(|client| client.session.waiting == WaitReason::Pause);
        let keys: Vec<_> = waiting.map(|client| client.key).collect();
        for key in keys {
            clients.schedule_processing(key);
        }
    }
}
