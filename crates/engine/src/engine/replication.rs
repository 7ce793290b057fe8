//! Engine methods for changing the replication role and attaching the link to the primary.

use std::os::fd::BorrowedFd;

use pycluster_server::replication::{Handshake, ReplicationEvent};
use pycluster_tls::Transport;

use super::{Engine, EngineError};

impl Engine {
    /// Makes this node a replica of the primary at this address. [`Engine::attach_primary_link`] supplies the
    /// connection.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn set_primary(&mut self, host: &str, port: u16) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.abort_script();
        self.core.set_primary(host, port);
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    /// Attaches the link to the primary after PSYNC has been answered. `received` holds any bytes read after
    /// that reply.
    ///
    /// # Errors
    /// This node is not a replica, the descriptor is unusable, or the engine is closed.
    pub fn attach_primary_link(
        &mut self,
        fd: BorrowedFd<'_>,
        handshake: Handshake,
        received: &[u8],
    ) -> Result<(), EngineError> {
        self.ensure_open()?;
        if !self.core.server.replication.is_replica() {
            return Err(EngineError::Invalid("this node is not a replica".to_owned()));
        }
        self.finish_snapshot_load()?;
        let (socket, tls) = (fd.try_clone_to_owned()?, self.take_pending_tls(fd));
        self.abort_script();
        let transport = tls.map_or(Transport::Plaintext, |stream| Transport::Tls(Box::new(stream)));
        Ok(self.reactor.attach_primary_link(&mut self.core, socket, transport, handshake, received)?)
    }

    /// Records that the data belongs to the primary named in this version of the shard's cluster map entry.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn set_data_version(&mut self, version: u64, shard: &str) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.set_data_version(version, shard);
        Ok(())
    }

    /// Makes this replica's next link start with a full sync.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn require_full_sync(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.require_full_sync(&mut self.core.keyspace);
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    /// Promotes this node to primary (`REPLICAOF NO ONE`). Blocks while the snapshot of a full sync is loaded.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn become_primary(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.abort_script();
        self.finish_snapshot_load()?;
        self.core.become_primary();
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    /// Blocks until the keyspace has the data of the node's replication position.
    pub(super) fn finish_snapshot_load(&mut self) -> Result<(), EngineError> {
        if self.reactor.finish_snapshot_load(&mut self.core) {
            return Ok(());
        }
        // The next iteration reports the cause and stops the node.
        Err(EngineError::Invalid("the snapshot of a full sync cannot be loaded".to_owned()))
    }

    /// Returns whether replication events are pending for Python.
    pub fn has_events(&self) -> bool {
        self.core.server.replication.has_events()
    }

    /// Takes the replication events since the last call.
    pub fn take_events(&mut self) -> Vec<ReplicationEvent> {
        self.core.server.replication.take_events()
    }
}
