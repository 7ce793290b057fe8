//! Graceful shutdown: lets the replicas catch up, then saves the data.

use pycluster_server::Core;
use pycluster_server::clients::{ReplicaState, WritePause};
use pycluster_server::persistence::disk::PageCachePolicy;
use pycluster_server::persistence::snapshot::Purpose;
use pycluster_server::replication::{InSyncReplicas, RemoteReplicas};
use pycluster_server::server::aof::abort_rewrite;
use pycluster_server::server::snapshots::{begin_bgsave_as as begin_save_as, cancel_snapshot};
use pycluster_system::clock::Now;

use super::{Engine, EngineError};

impl Engine {
    /// Pauses writes for `reason`, requests acknowledgements from the replicas and returns the current stream
    /// offset. If the node is shutting down, `shutdown_in_ms` is how long it waits for the replicas.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn pause_writes(
        &mut self,
        reason: WritePause,
        shutdown_in_ms: Option<u64>,
    ) -> Result<u64, EngineError> {
        self.ensure_open()?;
        self.abort_script();
        let Core { keyspace, server, .. } = &mut self.core;
        if let Some(remaining_ms) = shutdown_in_ms {
            server.lifecycle.shutdown_deadline_us = Some(Now::read().monotonic_us + remaining_ms * 1_000);
        }
        server.replication.acknowledgement_wanted = true;
        server.announce_departure();
        if reason == WritePause::SWITCHOVER {
            server.send_subscriptions();
            // Append the acknowledgement request now, so that it is the last entry in the stream.
            server.flush_stream();
        }
        server.waiting.pauses.pause_writes(reason, keyspace);
        self.reactor.waker().wake();
        Ok(server.stream.log.end())
    }

    /// Lifts the write pause for `reason`. Clients resume unless another pause is in effect.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn resume_writes(&mut self, reason: WritePause) -> Result<(), EngineError> {
        self.ensure_open()?;
        if reason != WritePause::SWITCHOVER {
            self.core.server.replication.is_stream_ended = false;
            self.core.server.lifecycle.shutdown_deadline_us = None;
        }
        self.core.server.waiting.pauses.resume_writes(
            reason,
            &mut self.core.server.clients,
            &mut self.core.keyspace,
        );
        self.core.server.withdraw_departure();
        self.reactor.waker().wake();
        Ok(())
    }

    /// Sets the in-sync replicas. Only their acknowledgements confirm writes. While `next` is set, a write
    /// also needs the same number of acknowledgements from that set.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn set_in_sync_replicas(&mut self, replicas: InSyncReplicas) -> Result<(), EngineError> {
        // Each new version of the shard's entry arrives here, including one that deposes this node.
        self.core.server.discard_withheld_output();
        self.ensure_open()?;
        let server = &mut self.core.server;
        if replicas.next.is_none() {
            server.replication.in_sync_since_offset = server.stream.log.end();
        }
        server.replication.in_sync = replicas;
        server.replication.acks_changed = true;
        self.reactor.waker().wake();
        Ok(())
    }

    /// Sets the in-sync replicas on other hosts. Call only on a primary: empty sets release the waiting replies.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn set_remote_replicas(&mut self, replicas: RemoteReplicas) -> Result<(), EngineError> {
        self.ensure_open()?;
        let Core { keyspace, server, .. } = &mut self.core;
        if server.replication.remote != replicas {
            if !replicas.is_empty() {
                // Only the writes in the stream wait, and the replicas may not have connected yet.
                server.create_backlog(keyspace);
            }
            let replication = &mut server.replication;
            replication.next_remote_since_offset = server.stream.log.end();
            replication.acknowledgement_wanted |= !replicas.next.is_empty();
            replication.remote = replicas;
            replication.acks_changed = true;
            self.reactor.waker().wake();
        }
        Ok(())
    }

    /// Sets the times that `server.last_loss()` returns to scripts.
    pub fn set_last_loss(&mut self, loss_unix_ms: i64, rollback_unix_ms: i64) {
        let replication = &mut self.core.server.replication;
        (replication.loss_unix_ms, replication.rollback_unix_ms) = (loss_unix_ms, rollback_unix_ms);
    }

    /// Returns whether the `next` set of [`Engine::set_remote_replicas`] has every answered write.
    pub fn is_next_remote_set_confirmed(&self) -> bool {
        self.core.server.replication.is_next_remote_set_confirmed(&self.core.server.clients)
    }

    /// Returns whether enough of the replicas with these run ids have every confirmed write.
    pub fn is_confirmed_by(&self, run_ids: &Vec<Vec<u8>>) -> bool {
        let count = self.core.server.config.replication.ack_replicas;
        self.core.server.replication.is_confirmed_by(&self.core.server.clients, run_ids, count as usize)
    }

    /// Returns whether every replica has acknowledged the stream up to `offset`. A replica in a full sync
    /// counts as lagging, because, without this node's knowledge, it may already have loaded the snapshot and
    /// be serving that data.
    pub fn is_replicated(&self, offset: u64) -> bool {
        let server = &self.core.server;
        // A replica does not wait: the data belongs to its primary, whose stream keeps advancing.
        server.replication.is_replica()
            || server.replication.replicas(&server.clients).all(|(_, link)| {
                // A replica that connected with SYNC never sends acknowledgements.
                !link.uses_psync || (link.state == ReplicaState::Online && link.acknowledged >= offset)
            })
    }

    /// Starts the final save before shutdown, cancelling any running save. No more writes are accepted.
    /// `name` is the file name in the node's directory, and defaults to `dbfilename`.
    ///
    /// # Errors
    /// The save could not be started, in which case writes resume; or the engine is closed.
    pub fn begin_final_save(&mut self, name: Option<&str>) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.abort_script();
        self.finish_snapshot_load()?;
        let Core { keyspace, server, .. } = &mut self.core;
        server.now = Now::read();
        cancel_snapshot(keyspace, server, Purpose::Save);
        cancel_snapshot(keyspace, server, Purpose::Rewrite);
        let name = name.map_or_else(|| server.config.dbfilename.clone(), ToOwned::to_owned);
        // The snapshot's header lists the proxies' subscriptions only if this pause is active.
        server.waiting.pauses.pause_writes(WritePause::FINAL_SAVE, keyspace);
        if let Err(error) = begin_save_as(keyspace, server, &name, PageCachePolicy::Keep) {
            self.resume_writes(WritePause::SHUTDOWN | WritePause::FINAL_SAVE)?;
            return Err(EngineError::Invalid(error.to_string()));
        }
        server.announce_departure();
        // End the stream, so that the file covers everything that replicas were ever sent.
        server.replication.is_stream_ended = true;
        self.reactor.waker().wake();
        Ok(())
    }

    /// Schedules a rewrite before shutdown. Cancels any running save, and any running rewrite except the one that
    /// creates the missing AOF base.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn begin_final_rewrite(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.abort_script();
        self.finish_snapshot_load()?;
        let Core { keyspace, server, .. } = &mut self.core;
        server.now = Now::read();
        cancel_snapshot(keyspace, server, Purpose::Save);
        if server.persistence.aof.is_loadable() {
            abort_rewrite(keyspace, server);
        }
        let rewrites = &mut server.persistence.aof.rewrites;
        rewrites.scheduled |= !rewrites.is_running();
        rewrites.is_final = rewrites.scheduled;
        self.reactor.waker().wake();
        Ok(())
    }

    /// Ends the AOF, and starts a final save to `name` at the same replication position. The node must exit
    /// afterwards, whether or not the save succeeds.
    ///
    /// # Errors
    /// The save could not be started, or the engine is closed.
    pub fn begin_save_at_aof_end(&mut self, name: &str) -> Result<(), EngineError> {
        self.begin_final_save(Some(name))?;
        let Core { keyspace, server, .. } = &mut self.core;
        server.pause_aof(keyspace);
        Ok(())
    }

    /// Returns whether the AOF still lacks its first base file.
    pub fn is_aof_base_missing(&self) -> bool {
        let server = &self.core.server;
        server.persistence.aof.awaits_first_rewrite()
            || (server.config.aof.enabled && server.replication.is_loading_snapshot)
    }

    /// Returns whether an AOF rewrite is scheduled or running, and the AOF has no disk error.
    pub fn is_rewriting(&self) -> bool {
        let aof = &self.core.server.persistence.aof;
        (aof.rewrites.scheduled || aof.rewrites.is_running()) && aof.failure().is_none()
    }

    /// Returns whether a save is in progress.
    pub fn is_saving(&self) -> bool {
        self.core.server.persistence.saves.is_running()
    }

    /// Returns whether the last save succeeded. If it failed, lifts the write pause of
    /// [`Engine::begin_final_save`].
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn end_final_save(&mut self) -> Result<bool, EngineError> {
        self.ensure_open()?;
        let succeeded = self.core.server.persistence.saves.last_succeeded;
        if !succeeded {
            self.resume_writes(WritePause::SHUTDOWN | WritePause::FINAL_SAVE)?;
        }
        Ok(succeeded)
    }
}
