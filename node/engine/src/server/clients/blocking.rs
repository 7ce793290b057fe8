//! Unblocks clients on request (CLIENT UNBLOCK) or on disconnect.

use crate::changes::Release;
use crate::clients::{Client, Waiting};
use crate::server::Server;

impl Server {
    /// Schedules the client with this id to be unblocked. Returns false if it is not blocked.
    pub fn release(&mut self, id: u64, release: Release) -> bool {
        let Some(key) = self.blocking.client(id) else {
            return self.replication.release_wait(&self.clients, id, release);
        };
        let Some(client) = self.clients.get_mut(key) else { return false };
        if client.session.waiting != Waiting::Keys {
            return false;
        }
        let waits = client
            .session
            .blocked
            .as_mut()
            .is_some_and(|blocked| !std::mem::replace(&mut blocked.released, true));
        if waits {
            self.blocking.release(key, release);
        }
        waits
    }

    /// Cancels the wait of a client that has disconnected while blocked.
    pub fn give_up_wait(&mut self, client: &mut Client) {
        self.replication.waits.remove(client.key);
        self.blocking.end(&mut self.changes, &mut client.session);
        client.session.waiting = Waiting::No;
    }
}
