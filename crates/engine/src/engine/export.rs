//! Engine methods for migrating slots to another node.

use std::os::fd::BorrowedFd;

use pycluster_resp::slot::SlotSet;
use pycluster_server::cluster::export::{Export, ExportState, Link};

use super::{Engine, EngineError};

impl Engine {
    /// Streams the keys of `slots`, and then every change to them, over a connection on which
    /// `CLUSTER IMPORTLINK` was answered with `+OK`. `received` holds any bytes read after that reply.
    ///
    /// # Errors
    /// This node does not serve these slots, an export is already running, the descriptor is unusable, or the
    /// engine is closed.
    pub fn export_slots(
        &mut self,
        fd: BorrowedFd<'_>,
        slots: SlotSet,
        received: &[u8],
    ) -> Result<(), EngineError> {
        self.ensure_open()?;
        let tls = self.take_pending_tls(fd);
        let server = &self.core.server;
        if server.ownership.export.as_deref().is_some_and(|export| !export.is_closed()) {
            return Err(EngineError::Invalid("a slot export is already running".to_owned()));
        }
        if server.replication.is_replica() {
            return Err(EngineError::Invalid("this node is not the primary of its shard".to_owned()));
        }
        if let Some(slot) = slots.iter().find(|slot| !server.ownership.topology.owns(*slot)) {
            return Err(EngineError::Invalid(format!("this node does not serve slot {}", slot.get())));
        }
        let (socket, policy) = (fd.try_clone_to_owned()?, server.config.maxmemory_policy);
        let keyspace = &mut self.core.keyspace;
        let link = Link::open(socket, tls, received, Some(self.reactor.waker()))?;
        let export = Export::new(slots, keyspace, policy).with_link(link);
        self.core.server.begin_export(keyspace, export);
        self.continue_export()
    }

    /// Returns the progress of the export, or `None` if there is no export.
    pub fn export_state(&self) -> Option<ExportState> {
        self.core.server.export_state()
    }

    /// Pauses writes to the exported slots.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn pause_slots(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.pause_exported_slots(&mut self.core.keyspace);
        self.continue_export()
    }

    /// Resumes writes to the exported slots. The export continues.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn resume_slots(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.resume_exported_slots(&mut self.core.keyspace);
        self.continue_export()
    }

    /// Ends the export, if any, and lifts its write pause.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn end_export(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.end_export(&mut self.core.keyspace);
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    fn continue_export(&mut self) -> Result<(), EngineError> {
        self.core.advance_export(true);
        self.reactor.waker().wake();
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }
}
