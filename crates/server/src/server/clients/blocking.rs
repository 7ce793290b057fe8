//! Unblocks clients on request (CLIENT UNBLOCK) or on disconnect.

use pycluster_protocol::proxy_link::UNBLOCKED_NOTICE;

use crate::changes::UnblockReason;
use crate::clients::{Client, SessionFlags, WaitReason};
use crate::server::Server;

impl Server {
    /// Schedules the client with this id to be unblocked. Returns false if it is not blocked.
    pub fn unblock_client(&mut self, id: u64, release: UnblockReason) -> bool {
        let Some(key) = self.waiting.blocking.client(id) else {
            return self.replication.release_wait(&self.clients, id, release);
        };
        let Some(client) = self.clients.get_mut(key) else { return false };
        if client.session.waiting != WaitReason::Keys {
            return false;
        }
        let is_blocked = client
            .session
            .blocked
            .as_mut()
            .is_some_and(|blocked| !std::mem::replace(&mut blocked.released, true));
        if is_blocked {
            if client.session.flags.contains(SessionFlags::DEDICATED_LINK) {
                client.reply.raw(UNBLOCKED_NOTICE);
            }
            self.waiting.blocking.schedule_unblock(key, release);
        }
        is_blocked
    }

    /// Cancels the wait of a client that has disconnected while blocked.
    pub fn cancel_wait(&mut self, client: &mut Client) {
        self.replication.waits.remove(client.key);
        self.waiting.blocking.unblock(&mut self.changes, &mut client.session);
        client.session.waiting = WaitReason::No;
    }
}
