//! `Core`: the server state together with the keyspace.

use pycluster_store::evict::Evictor;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::Now;

use super::Server;
use crate::clients::WritePause;
use crate::cluster::ownership::Topology;

/// All state that commands operate on.
pub struct Core {
    pub keyspace: Keyspace,
    pub server: Server,
    pub evictor: Box<dyn Evictor + Send>,
}

impl Core {
    /// Re-reads the clock if a slow command has made the cached time stale.
    #[inline]
    pub fn refresh_time(&mut self) {
        if self.server.is_time_stale {
            self.set_now(Now::read());
        }
    }

    /// Installs a new topology and applies it to the keys and to paused clients.
    pub fn set_topology(&mut self, topology: Topology) {
        self.record_reassigned_slots(&topology);
        let Self { keyspace, server, .. } = self;
        keyspace.set_open_slots(topology.open_slots().collect());
        server.set_topology(topology);
        server.discard_withheld_output();
        server.end_export_of_lost_slots(keyspace);
        server.reconcile_foreign_slots(keyspace);
        server.advance_subscription_moves(keyspace);
        if server.waiting.pauses.writes.intersects(WritePause::SLOT_MIGRATION | WritePause::DISK) {
            // Wake paused clients, so that those whose slots have moved are redirected.
            server.waiting.pauses.wake_clients(&mut server.clients, keyspace);
        }
        self.update_slot_horizons();
    }

    /// Sets the cached time for the next batch of requests.
    #[inline]
    pub fn set_now(&mut self, now: Now) {
        self.server.now = now;
        self.server.is_time_stale = false;
        self.server.set_aof_timestamp();
        self.server.ownership.lease.refresh();
        self.keyspace.access_clock.set_time(now.monotonic_us / 1_000);
    }
}
