//! The last things a node does: its replicas get everything, and its data is saved.

use super::{Engine, EngineError};
use crate::clients::{ReplicaState, WritePause};
use crate::clock::Now;
use crate::disk::PageCache;
use crate::image::Purpose;
use crate::replication::Copies;
use crate::server::Core;
use crate::server::images::{begin_as as begin_save_as, cancel};

impl Engine {
    /// Pause writes for this reason, and ask replicas how far they are; returns the offset that the stream is at.
    /// `ends_in_ms`: how long the node waits for them before it ends, if it does.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn pause_writes(&mut self, reason: WritePause, ends_in_ms: Option<u64>) -> Result<u64, EngineError> {
        self.open()?;
        self.end_script();
        let Core { keyspace, server, .. } = &mut self.core;
        if let Some(left_ms) = ends_in_ms {
            server.ends_at_us = Some(Now::read().monotonic_us + left_ms * 1_000);
        }
        server.replication.acknowledgement_wanted = true;
        if reason == WritePause::HANDOVER {
            // That question is the last thing in the stream.
            server.stream_turn();
        }
        server.pauses.pause_writes(reason, keyspace);
        self.reactor.waker().wake();
        Ok(server.stream.log.end())
    }

    /// End the pause of writes for this reason; clients go on if there is no other.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn resume_writes(&mut self, reason: WritePause) -> Result<(), EngineError> {
        self.open()?;
        if reason != WritePause::HANDOVER {
            self.core.server.replication.ended = false;
            self.core.server.ends_at_us = None;
        }
        self.core.server.pauses.resume_writes(reason, &mut self.core.server.clients, &mut self.core.keyspace);
        self.reactor.waker().wake();
        Ok(())
    }

    /// Confirm writes by these runs' copies alone, and by as many of `next` too while there are any.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn set_copies(&mut self, copies: Copies) -> Result<(), EngineError> {
        self.open()?;
        let server = &mut self.core.server;
        if copies.next.is_none() {
            server.replication.copies_since = server.stream.log.end();
        }
        server.replication.copies = copies;
        server.replication.acknowledged = true;
        self.reactor.waker().wake();
        Ok(())
    }

    /// Whether enough of these runs have all that was ever confirmed.
    pub fn is_confirmed_by(&self, runs: &Vec<Vec<u8>>) -> bool {
        let count = self.core.server.config.replication.ack_replicas;
        self.core.server.replication.is_confirmed_by(&self.core.server.clients, runs, count as usize)
    }

    /// Whether every replica has acknowledged the stream up to `offset`. One that gets its first copy has not: it may have
    /// loaded that and serve it, before this node hears so.
    pub fn is_replicated(&self, offset: u64) -> bool {
        let server = &self.core.server;
        // What a replica has is not its own to hold, and its primary's stream goes on.
        server.replication.is_replica()
            || server.replication.replicas(&server.clients).all(|(_, link)| {
                // Who comes with SYNC has no way to say.
                !link.uses_psync || (link.state == ReplicaState::Online && link.acknowledged >= offset)
            })
    }

    /// Save the keyspace, as the last thing before the end: no client changes anything from now on. A save that was
    /// being made is given up. `name` is that of the file in the node's directory; `None`: the dump's.
    ///
    /// # Errors
    /// The save could not be begun, and clients are served as before; or the engine is closed.
    pub fn begin_final_save(&mut self, name: Option<&str>) -> Result<(), EngineError> {
        self.open()?;
        self.end_script();
        let Core { keyspace, server, .. } = &mut self.core;
        server.now = Now::read();
        cancel(keyspace, server, Purpose::Save);
        cancel(keyspace, server, Purpose::Rewrite);
        let name = name.map_or_else(|| server.config.dbfilename.clone(), ToOwned::to_owned);
        if let Err(error) = begin_save_as(keyspace, server, &name, PageCache::Keep) {
            self.resume_writes(WritePause::SHUTDOWN | WritePause::FINAL_SAVE)?;
            return Err(EngineError::Invalid(error.to_string()));
        }
        server.pauses.pause_writes(WritePause::FINAL_SAVE, keyspace);
        // Whoever follows is to find in the file all that it was ever sent.
        server.replication.ended = true;
        self.reactor.waker().wake();
        Ok(())
    }

    /// Have the append-only file get the base that it still lacks, as soon as can be: a start would find older data, or
    /// none. A save that was being made is given up.
    ///
    /// # Errors
    /// The engine is closed.
    pub fn begin_final_rewrite(&mut self) -> Result<(), EngineError> {
        self.open()?;
        self.end_script();
        let Core { keyspace, server, .. } = &mut self.core;
        server.now = Now::read();
        cancel(keyspace, server, Purpose::Save);
        server.aof.rewrites.scheduled |= !server.aof.rewrites.is_running();
        self.reactor.waker().wake();
        Ok(())
    }

    /// Whether the append-only file lacks its first base.
    pub fn is_aof_beginning(&self) -> bool {
        self.core.server.aof.is_beginning()
    }

    /// Whether a rewrite of the append-only file is under way, and the disk takes it.
    pub fn is_rewriting(&self) -> bool {
        let aof = &self.core.server.aof;
        (aof.rewrites.scheduled || aof.rewrites.is_running()) && aof.failure().is_none()
    }

    /// Whether a save is being made.
    pub fn is_saving(&self) -> bool {
        self.core.server.saves.is_running()
    }

    /// Whether the save that was made last has succeeded; if not, clients are served again as before
    /// [`Engine::begin_final_save`].
    ///
    /// # Errors
    /// The engine is closed, or the system refused to set a timer.
    pub fn end_final_save(&mut self) -> Result<bool, EngineError> {
        self.open()?;
        let succeeded = self.core.server.saves.last_succeeded;
        if !succeeded {
            self.resume_writes(WritePause::SHUTDOWN | WritePause::FINAL_SAVE)?;
        }
        Ok(succeeded)
    }
}
